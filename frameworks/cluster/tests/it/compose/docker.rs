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
    /// Paths at which its project has mounted it last.
    paths: BTreeSet<&'static str>,
    /// Paths at which its project has ever mounted it.
    all_paths: BTreeSet<&'static str>,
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
}

impl Docker {
    /// Creates the missing volumes of a container.
    pub(super) fn create(&mut self, project: &'static str, mounts: &Mounts) {
        for (path, name) in mounts {
            self.created += 1;
            let (data, paths) = (self.created, BTreeSet::<&'static str>::new());
            let new = Volume { data, project, all_paths: paths.clone(), paths, is_written: false };
            let volume = self.volumes.entry(name.clone()).or_insert(new);
            volume.paths.extend((volume.project == project).then_some(path));
            volume.all_paths.extend(&volume.paths);
        }
    }

    pub(super) fn up(&mut self, file: &File, removes_orphans: bool) {
        let project = file.project;
        self.containers.retain(|(of, _), _| *of != project || !removes_orphans);
        let mut mounted = BTreeSet::new();
        for (name, service) in &file.services {
            let mounts: Vec<Mounts> =
                (1..=service.replicas).map(|it| file.mounts(name, it)).collect();
            for name in
                mounts.iter().flat_map(Mounts::values).filter(|it| mounted.insert((*it).clone()))
            {
                let own = self.volumes.get_mut(name).filter(|it| it.project == project);
                own.into_iter().for_each(|volume| volume.paths.clear());
            }
            mounts.iter().for_each(|it| self.create(project, it));
            self.containers.insert((project, name), Containers { mounts, is_running: true });
        }
        for name in mounted {
            self.volumes.get_mut(&name).unwrap().is_written = true;
        }
    }

    /// Returns whether `up` would create a volume at a path at which the project stops using one with data. `is_last`: it has
    /// used it there last, and not only at some time.
    pub(super) fn leaves_data(&self, file: &File, removes_orphans: bool, is_last: bool) -> bool {
        let mut after = self.clone();
        after.up(file, removes_orphans);
        let mut used: BTreeSet<String> = after.mounted().cloned().collect();
        // Instances that are scaled away keep their volumes.
        let numbered = |name: &String| {
            (1..=3).map(|it| name.replace(".1_", &format!(".{it}_"))).collect::<Vec<_>>()
        };
        used.extend(after.mounted().flat_map(numbered));
        let new = after.volumes.iter().filter(|(name, _)| !self.volumes.contains_key(*name));
        let paths: BTreeSet<&str> = new.flat_map(|(_, it)| it.paths.iter().copied()).collect();
        let left = self
            .volumes
            .iter()
            .filter(|(name, it)| it.project == file.project && !used.contains(*name));
        let written = left.map(|(_, it)| it).filter(|it| it.is_written);
        let mut before = written.flat_map(|it| if is_last { &it.paths } else { &it.all_paths });
        before.any(|it| paths.contains(it))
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
