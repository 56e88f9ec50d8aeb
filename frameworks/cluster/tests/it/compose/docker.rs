//! A model of Docker Compose: which containers run, and which data each finds at its paths.
//!
//! It has one intended difference: the volume without a name of an instance also outlasts `down`.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

/// A service of a file.
#[derive(Debug, Clone, Default)]
pub(super) struct Service {
    /// Key of the volume at each path. `None`: it has no name.
    pub(super) mounts: BTreeMap<&'static str, Option<&'static str>>,
    pub(super) replicas: u32,
    /// Changes the definition, so that the instances are replaced.
    pub(super) revision: u32,
}

/// A Compose file.
#[derive(Debug, Clone, Default)]
pub(super) struct File {
    pub(super) project: &'static str,
    pub(super) services: BTreeMap<&'static str, Service>,
    /// The `name` of volumes, by their keys.
    pub(super) names: BTreeMap<&'static str, &'static str>,
}

/// Names of volumes, by their paths in a container.
pub(super) type Mounts = BTreeMap<&'static str, String>;

impl File {
    pub(super) fn json(&self) -> Value {
        let service = |(name, it): (&&str, &Service)| {
            let mount = |(path, key): (&&str, &Option<&str>)| {
                key.map_or_else(|| format!("/{path}"), |key| format!("{key}:/{path}"))
            };
            let service = json!({
                "image": "app", "network_mode": "host", "restart": "always", "scale": it.replicas,
                "environment": {"REVISION": it.revision},
                "volumes": it.mounts.iter().map(mount).collect::<Vec<_>>(),
            });
            ((*name).to_owned(), service)
        };
        let volume = |key: &str| match self.names.get(key) {
            Some(name) => (key.to_owned(), json!({"name": name})),
            None => (key.to_owned(), json!({})),
        };
        json!({
            "name": self.project,
            "services": Value::Object(self.services.iter().map(service).collect()),
            "volumes": Value::Object(self.keys().into_iter().map(volume).collect()),
        })
    }

    pub(super) fn keys(&self) -> BTreeSet<&'static str> {
        self.services.values().flat_map(|it| it.mounts.values()).flatten().copied().collect()
    }

    fn name_of(&self, key: &str) -> String {
        self.names.get(key).map_or_else(|| format!("{}_{key}", self.project), ToString::to_string)
    }

    /// Returns the volumes of a service, also those of instances that are scaled away.
    fn volumes_of(&self, service: &str) -> impl Iterator<Item = String> {
        (1..=3).flat_map(move |instance| self.mounts(service, instance).into_values())
    }

    fn volumes(&self) -> BTreeSet<String> {
        self.services.keys().flat_map(|service| self.volumes_of(service)).collect()
    }

    pub(super) fn mounts(&self, service: &str, instance: u32) -> Mounts {
        let name = |path: &str, key: Option<&str>| match key {
            Some(key) => self.name_of(key),
            None => format!("{}_{service}.{instance}_{path}", self.project),
        };
        self.services[service].mounts.iter().map(|(path, key)| (*path, name(path, *key))).collect()
    }
}

/// A volume of Docker.
#[derive(Debug, Clone)]
pub(super) struct Volume {
    /// Identifies the data. A new volume gets a new number.
    pub(super) data: usize,
    project: &'static str,
    /// Projects that have ever mounted it.
    users: BTreeSet<&'static str>,
    /// True once a container has run with it.
    is_written: bool,
}

/// The containers of a service.
#[derive(Debug, Clone)]
struct Containers {
    mounts: Vec<Mounts>,
    is_running: bool,
}

/// The volumes and containers of one Docker daemon.
#[derive(Debug, Clone, Default)]
pub(super) struct Docker {
    pub(super) volumes: BTreeMap<String, Volume>,
    /// By project and service.
    containers: BTreeMap<(&'static str, &'static str), Containers>,
    created: usize,
    /// For each project, the volumes of its file at its last `up`.
    last_used: BTreeMap<&'static str, BTreeSet<String>>,
    /// For each project, the data that nothing has used after its last `up`.
    unused: BTreeMap<&'static str, BTreeSet<usize>>,
    /// The volumes of the last containers of each project and service, also of instances that are scaled away.
    last_mounts: BTreeMap<(&'static str, &'static str), BTreeSet<String>>,
}

impl Docker {
    /// Creates the missing volumes of a container.
    pub(super) fn create(&mut self, project: &'static str, mounts: &Mounts) {
        for name in mounts.values() {
            self.created += 1;
            let new =
                Volume { data: self.created, project, users: BTreeSet::new(), is_written: false };
            self.volumes.entry(name.clone()).or_insert(new).users.insert(project);
        }
    }

    pub(super) fn up(&mut self, file: &File, removes_orphans: bool) {
        let project = file.project;
        self.containers.retain(|(of, _), _| *of != project || !removes_orphans);
        for (name, service) in &file.services {
            let mounts: Vec<Mounts> =
                (1..=service.replicas).map(|it| file.mounts(name, it)).collect();
            mounts.iter().for_each(|it| self.create(project, it));
            for name in mounts.iter().flat_map(Mounts::values) {
                self.volumes.get_mut(name).unwrap().is_written = true;
            }
            self.containers.insert((project, name), Containers { mounts, is_running: true });
            self.last_mounts.insert((project, name), file.volumes_of(name).collect());
        }
        self.last_used.insert(project, file.volumes());
        let unused = self.left_by(file).map(|(_, volume)| volume.data).collect();
        // Projects with similar names share one record.
        self.unused.retain(|other, _| other.replace('_', "-") != project.replace('_', "-"));
        self.unused.insert(project, unused);
    }

    /// Returns the data that a project has mounted, and that neither its file nor another project uses.
    fn left_by(&self, file: &File) -> impl Iterator<Item = (&String, &Volume)> {
        let (project, mut used) = (file.project, file.volumes());
        let others = self.containers.iter().filter(|((of, _), _)| *of != project);
        used.extend(others.flat_map(|(_, it)| &it.mounts).flat_map(Mounts::values).cloned());
        self.volumes.iter().filter(move |(name, volume)| {
            volume.is_written && volume.users.contains(project) && !used.contains(*name)
        })
    }

    /// Returns whether `up` would create a volume, and stop using one with data. `is_certain`: the last `up` has used
    /// that volume, so the command must be refused. Otherwise it may also be one that a changed or removed service has
    /// had.
    pub(super) fn leaves_data(&self, file: &File, removes_orphans: bool, is_certain: bool) -> bool {
        let (project, mut after) = (file.project, self.clone());
        after.up(file, removes_orphans);
        let is_changed = |service: &'static str| {
            self.containers.contains_key(&(project, service))
                && (removes_orphans || file.services.contains_key(service))
        };
        let is_left = |(name, volume): (&String, &Volume)| {
            if is_certain {
                let was_used = self.last_used.get(project).is_some_and(|all| all.contains(name));
                return was_used && volume.project == project;
            }
            let mut last = self
                .last_mounts
                .iter()
                .filter(|((of, service), _)| *of == project && is_changed(service));
            last.any(|(_, names)| names.contains(name))
                || self.unused.get(project).is_none_or(|all| !all.contains(&volume.data))
        };
        let exchanges = |service: &&'static str| {
            let own = &BTreeSet::from_iter(file.volumes_of(service));
            // Projects with similar names share their apps. A service that the file lacks may have been renamed.
            let is_same = |(of, name): &(&str, &str)| {
                (name == service || !file.services.contains_key(name))
                    && of.replace('_', "-") == project.replace('_', "-")
            };
            let last = self.last_mounts.iter().filter(|(key, _)| is_same(key));
            let mut last = last.flat_map(|((_, owner), names)| {
                let is_own = owner == service;
                let is_used = |name: &String| {
                    file.volumes().contains(name) || self.mounted().any(|it| it == name)
                };
                names
                    .iter()
                    .filter(move |name| if is_own { !own.contains(*name) } else { is_used(name) })
            });
            own.iter().any(|name| !self.volumes.contains_key(name))
                && last.any(|name| self.volumes.contains_key(name))
        };
        after.volumes.len() > self.volumes.len()
            && (self.left_by(file).any(is_left)
                || !is_certain && file.services.keys().any(exchanges))
    }

    fn mounted(&self) -> impl Iterator<Item = &String> {
        self.containers.values().flat_map(|it| &it.mounts).flat_map(Mounts::values)
    }

    pub(super) fn set_running(&mut self, project: &str, is_running: bool) {
        let own = self.containers.iter_mut().filter(|((of, _), _)| *of == project);
        own.for_each(|(_, it)| it.is_running = is_running);
    }

    pub(super) fn down(&mut self, file: &File, deletes: bool) {
        self.containers.retain(|(of, _), _| *of != file.project);
        self.unused.retain(|of, _| *of != file.project || !deletes);
        let used: BTreeSet<String> = self.mounted().cloned().collect();
        let declared: BTreeSet<String> =
            file.keys().into_iter().map(|it| file.name_of(it)).collect();
        let is_own = |name: &str| {
            file.services.keys().any(|it| name.starts_with(&format!("{}_{it}.", file.project)))
        };
        self.volumes.retain(|name, volume| {
            let is_covered =
                volume.project == file.project && (declared.contains(name) || is_own(name));
            !deletes || !is_covered || used.contains(name)
        });
    }

    /// Returns whether a project has containers of services that its file does not contain.
    pub(super) fn has_orphans(&self, file: &File) -> bool {
        self.containers
            .keys()
            .any(|(of, name)| *of == file.project && !file.services.contains_key(name))
    }

    /// Returns the running containers as `PROJECT/SERVICE.NUMBER`, with their mounts.
    pub(super) fn running(&self) -> BTreeMap<String, &Mounts> {
        let running = self.containers.iter().filter(|(_, it)| it.is_running);
        let instances = running.flat_map(|((project, service), it)| {
            (1..)
                .zip(&it.mounts)
                .map(move |(number, it)| (format!("{project}/{service}.{number}"), it))
        });
        instances.collect()
    }
}
