//! Persistent volumes of an app: directories of an agent that keep their data when the instance ends.

use serde::{Deserialize, Serialize};
use small_code::SortIndirect;
use types::Constraint;

use super::{
    App, Disabled, DiskChoice, DiskKind, Flaw, UnreachableStrategy, UpgradeStrategy, Volume,
};

/// Size and disk of a persistent volume.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Persistent {
    /// Kind of the disk.
    #[serde(rename = "type", default)]
    pub kind: DiskKind,
    /// Size in MiB. On a disk of the kind `mount`, the minimum size.
    pub size: u64,
    /// Size of the largest disk of the kind `mount` to use, in MiB. `None`: any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_size: Option<u64>,
    /// Constraints on the root directory of the disk, such as `["path", "LIKE", "/mnt/ssd-.*"]`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub constraints: Vec<Vec<String>>,
}

/// A persistent volume, and where the container has it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataVolume {
    /// Name, unique in the app.
    pub name: String,
    /// Path in the container: absolute, or relative to the sandbox.
    pub path: String,
    /// Size in MiB.
    pub size_mib: u64,
    /// Disks that the volume may use.
    #[serde(default)]
    pub disk: DiskChoice,
}

impl DataVolume {
    /// Returns the volume of a list that has the same name.
    pub(crate) fn among<'a>(&self, volumes: &'a [DataVolume]) -> Option<&'a DataVolume> {
        volumes.iter().find(|it| it.name == self.name)
    }
}

impl Persistent {
    fn disk(&self) -> DiskChoice {
        let constraints = self.constraints.iter().map(|words| words.join(":"));
        DiskChoice { kind: self.kind, max_mib: self.max_size, constraints: constraints.collect() }
    }

    /// Returns the name of a field that contradicts the others, with the reason.
    fn flaw(&self) -> Option<(&'static str, String)> {
        if self.size == 0 {
            return Some(("size", "expected 1 or more MiB".to_owned()));
        }
        let is_small = self.max_size.is_some_and(|max| max < self.size);
        if is_small || self.max_size.is_some() && self.kind != DiskKind::Mount {
            let text =
                "only volumes of the type mount have a maximum size, which is at least `size`";
            return Some(("maxSize", text.to_owned()));
        }
        if !self.constraints.is_empty() && self.kind == DiskKind::Root {
            let text = "only volumes of the types path and mount have constraints";
            return Some(("constraints", text.to_owned()));
        }
        let parsed = self.disk().constraints.into_iter().map(|it| it.parse());
        let wrong = parsed.filter_map(|it: Result<Constraint, _>| match it {
            Ok(it) if it.field() == "path" && it.is_of_agent() => None,
            Ok(_) => Some("expected [\"path\", \"LIKE\", PATTERN]".to_owned()),
            Err(error) => Some(error.to_string()),
        });
        Some(("constraints", wrong.into_iter().next()?))
    }
}

impl App {
    /// Returns whether instances have persistent or named volumes, and therefore numbered slots.
    pub fn keeps_data(&self) -> bool {
        self.volumes().iter().any(|it| it.persistent.is_some() || it.external.is_some())
    }

    /// Returns the persistent volumes. A volume whose `hostPath` is the `containerPath` of a persistent one says where
    /// that is mounted.
    pub fn data_volumes(&self) -> Vec<DataVolume> {
        let volume = |volume: &Volume| {
            let name = &volume.container_path;
            let mut others = self.volumes().iter();
            let mount = others.find(|it| it.host_path.as_ref() == Some(name));
            let persistent = volume.persistent.as_ref()?;
            Some(DataVolume {
                name: name.trim_matches('/').replace('/', "_"),
                path: mount.unwrap_or(volume).container_path.clone(),
                size_mib: persistent.size,
                disk: persistent.disk(),
            })
        };
        self.volumes().iter().filter_map(volume).collect()
    }

    /// Raises the sizes of persistent volumes to those of the existing ones, `present`.
    pub(crate) fn enlarge_volumes(&mut self, present: &[DataVolume]) {
        let named = self.data_volumes();
        let volumes = self.container.iter_mut().flat_map(|it| &mut it.volumes);
        let volumes = volumes.filter_map(|it| it.persistent.as_mut());
        for (volume, named) in volumes.zip(named) {
            if let Some(present) = named.among(present)
                && volume.kind != DiskKind::Mount
            {
                volume.size = volume.size.max(present.size_mib);
            }
        }
    }

    /// Returns whether a volume only says where a persistent one is mounted.
    pub(crate) fn is_mount_of_data(&self, volume: &Volume) -> bool {
        let mut others = self.volumes().iter();
        others.any(|it| {
            it.persistent.is_some() && Some(&it.container_path) == volume.host_path.as_ref()
        })
    }

    pub(crate) fn volumes(&self) -> &[Volume] {
        self.container.as_ref().map_or(&[], |it| &it.volumes)
    }

    /// Sets the strategies for upgrades and unreachable agents of an app with persistent volumes, unless its definition
    /// has them: an instance ends before its successor starts, and none is replaced on another machine.
    pub(crate) fn with_data_strategies(mut self, [upgrade, unreachable]: [bool; 2]) -> App {
        if !self.keeps_data() {
            return self;
        }
        if !upgrade {
            self.upgrade_strategy =
                UpgradeStrategy { minimum_health_capacity: 0.5, maximum_over_capacity: 0.0 };
        }
        if !unreachable {
            self.unreachable_strategy = UnreachableStrategy::Disabled(Disabled::Disabled);
        }
        self
    }

    /// Returns the errors in the volumes, and in fields that cannot be combined with persistent ones.
    pub(super) fn flaws_of_volumes(&self) -> Vec<Flaw> {
        let mut flaws = Vec::new();
        let mut flaw = |path: String, error: &str| flaws.push(Flaw::new(path, error));
        for (place, volume) in self.volumes().iter().enumerate() {
            let at = |field: &str| format!("/container/volumes({place})/{field}");
            let Some(persistent) = &volume.persistent else {
                let mut mounts = self.volumes()[..place].iter();
                let is_twice = self.is_mount_of_data(volume)
                    && mounts.any(|it| it.host_path == volume.host_path);
                if is_twice {
                    flaw(at("hostPath"), "a persistent volume can be mounted at one path only");
                }
                continue;
            };
            let path = &volume.container_path;
            if path.split('/').any(|part| part == "..") || path.trim_matches('/').is_empty() {
                flaw(at("containerPath"), "expected a path without `..`, such as data");
            }
            if volume.host_path.is_some() || volume.secret.is_some() {
                flaw(at("persistent"), "a persistent volume has neither hostPath nor secret");
            }
            if volume.mode != "RW" {
                flaw(at("mode"), "a persistent volume has the mode RW");
            }
            if let Some((field, error)) = persistent.flaw() {
                flaw(at(&format!("persistent/{field}")), &error);
            }
        }
        if !self.keeps_data() {
            return flaws;
        }
        let mut names: Vec<String> = self.data_volumes().into_iter().map(|it| it.name).collect();
        names.sort_indirect();
        if names.windows(2).any(|pair| pair[0] == pair[1]) {
            flaw(
                "/container/volumes".to_owned(),
                "two persistent volumes have the same containerPath",
            );
        }
        if self.upgrade_strategy.maximum_over_capacity > 0.0 {
            let error =
                "persistent volumes allow no additional instances: set maximumOverCapacity to 0";
            flaw("/upgradeStrategy".to_owned(), error);
        }
        if !matches!(self.unreachable_strategy, UnreachableStrategy::Disabled(_)) {
            let error = "an instance with persistent volumes is not replaced while its agent is away: set \"disabled\"";
            flaw("/unreachableStrategy".to_owned(), error);
        }
        flaws
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::app::{Flaws, read_app, update_app};
    use crate::path::PathId;

    fn read(volumes: Value, more: Value) -> Result<App, Flaws> {
        let container = json!({"type": "MESOS", "volumes": volumes});
        let mut app = json!({"id": "/db", "cmd": "run", "container": container});
        crate::view::extend(&mut app, more);
        read_app(app, &PathId::root())
    }

    fn data() -> Value {
        json!({"containerPath": "data", "persistent": {"type": "root", "size": 512}})
    }

    #[test]
    fn persistent_volumes_are_mounted_where_another_volume_says() {
        let mount = json!({"containerPath": "/var/lib/mysql", "hostPath": "data"});
        let residency = json!({"residency": {"taskLostBehavior": "WAIT_FOREVER"}});
        let app = read(json!([data(), mount]), residency).unwrap();
        let expected = DataVolume {
            name: "data".to_owned(),
            path: "/var/lib/mysql".to_owned(),
            size_mib: 512,
            disk: DiskChoice::default(),
        };
        assert_eq!(app.data_volumes(), [expected]);
        assert_eq!(app.upgrade_strategy.maximum_over_capacity, 0.0);
        let told = crate::view::definition_json(&app, crate::version::Version(1));
        assert_eq!(told["residency"]["taskLostBehavior"], "WAIT_FOREVER");
        assert_eq!(told["unreachableStrategy"], "disabled");
        assert_eq!(update_app(&app, told).unwrap(), app);
        let plain = read(json!([data()]), json!({})).unwrap();
        assert_eq!(plain.data_volumes()[0].path, "data");
    }

    /// The definitions in Marathon's documentation of persistent volumes have these fields.
    #[test]
    fn documented_forms_of_marathon_are_accepted() {
        let app = |volumes: Value| {
            json!({
                "id": "/store", "cpus": 1, "mem": 256, "disk": 0, "instances": 1,
                "networks": [{"mode": "container/bridge"}], "env": {"PGDATA": "pgdata"},
                "container": {
                    "type": "DOCKER", "docker": {"image": "store", "forcePullImage": false}, "volumes": volumes,
                    "portMappings": [{"containerPort": 5432, "hostPort": 0, "servicePort": 10000, "protocol": "tcp"}],
                },
                "residency": {"taskLostBehavior": "WAIT_FOREVER"},
                "upgradeStrategy": {"minimumHealthCapacity": 0, "maximumOverCapacity": 0},
            })
        };
        let volume = |persistent: Value| json!({"containerPath": "pgdata", "mode": "RW", "persistent": persistent});
        let read = |volumes: Value| {
            let app = read_app(app(volumes), &PathId::root()).unwrap();
            app.data_volumes().remove(0)
        };
        let plain = read(json!([volume(json!({"type": "root", "size": 10, "constraints": []}))]));
        assert_eq!((plain.size_mib, plain.disk), (10, DiskChoice::default()));
        let constraints = json!([["path", "LIKE", "/mnt/ssd-.+"]]);
        let own = json!({"type": "mount", "size": 500, "maxSize": 900, "constraints": constraints});
        let own = read(json!([volume(own)])).disk;
        assert_eq!((own.kind, own.max_mib), (DiskKind::Mount, Some(900)));
        let mount = json!({"containerPath": "/var/lib/store", "hostPath": "pgdata", "mode": "RW"});
        let mounted = read(json!([volume(json!({"type": "root", "size": 9})), mount]));
        assert_eq!(mounted.path, "/var/lib/store");
    }

    #[test]
    fn fields_that_would_lose_data_are_rejected() {
        for (volumes, more, path) in [
            (json!([data(), data()]), json!({}), "/container/volumes"),
            (
                json!([{"containerPath": "data", "persistent": {"size": 0}}]),
                json!({}),
                "/container/volumes(0)/persistent/size",
            ),
            (
                json!([{"containerPath": "../data", "persistent": {"size": 1}}]),
                json!({}),
                "/container/volumes(0)/containerPath",
            ),
            (
                json!([{"containerPath": "data", "persistent": {"size": 1, "type": "block"}}]),
                json!({}),
                "/container/volumes(0)/persistent/type",
            ),
            (
                json!([{"containerPath": "data", "persistent": {"size": 1, "maxSize": 2}}]),
                json!({}),
                "/container/volumes(0)/persistent/maxSize",
            ),
            (
                json!([{"containerPath": "data", "persistent": {
                    "size": 1, "type": "path", "constraints": [["rack", "LIKE", "a"]],
                }}]),
                json!({}),
                "/container/volumes(0)/persistent/constraints",
            ),
            (
                json!([data()]),
                json!({"upgradeStrategy": {"minimumHealthCapacity": 1}}),
                "/upgradeStrategy",
            ),
            (
                json!([data()]),
                json!({"unreachableStrategy": {"inactiveAfterSeconds": 1, "expungeAfterSeconds": 2}}),
                "/unreachableStrategy",
            ),
            (
                json!([data()]),
                json!({"residency": {"taskLostBehavior": "RELAUNCH_AFTER_TIMEOUT"}}),
                "/residency/taskLostBehavior",
            ),
            (json!([]), json!({"residency": {"taskLostBehavior": "WAIT_FOREVER"}}), "/residency"),
        ] {
            let Flaws(flaws) = read(volumes, more).unwrap_err();
            assert_eq!(flaws[0].path, path, "{flaws:?}");
        }
    }
}
