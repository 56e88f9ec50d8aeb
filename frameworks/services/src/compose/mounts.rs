//! The mounts of a service, by their kinds.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use serde_json::Value;

use super::converting::{Awaited, Converter};
use super::findings::ignored;
use super::service::Service;
use super::values::{flag, mebibytes, text_of};
use super::volumes::{NamedVolume, plain};
use crate::app::{App, DataVolume, DiskChoice, Flaw};

/// Size of a volume that sets none, in MiB.
const VOLUME_MIB: f64 = 10_240.0;

/// What is mounted into the container of a service.
#[derive(Debug, Default)]
pub(super) struct Mounts {
    /// An app with only the volumes and secrets.
    pub(super) app: App,
    /// Options of `docker run`.
    pub(super) parameters: Vec<(&'static str, String)>,
    /// Name of each named volume, by its key.
    pub(super) names: BTreeMap<String, String>,
    /// True if the service can write to a directory of its machine, which two instances must not use at the same time.
    pub(super) writes_directory: bool,
}

impl Mounts {
    /// Adds a file or directory of the machine.
    pub(super) fn add_path(&mut self, path: &Path, target: &str, is_read_only: bool) {
        let path = path.display().to_string();
        self.app.add_directory(&path, target, is_read_only);
    }

    /// Adds a persistent volume of this size in MiB.
    fn add_data(&mut self, name: &str, size: Option<f64>, target: &str) {
        self.app.add_data(&DataVolume {
            name: plain(name),
            path: target.to_owned(),
            size_mib: size.unwrap_or(VOLUME_MIB).ceil().max(1.0) as u64,
            disk: DiskChoice::default(),
        });
    }

    /// Adds a directory in the sandbox, which gets the files of the image at each start. `place` distinguishes it from others.
    fn add_anonymous(&mut self, place: usize, target: &str) {
        // No persistent volume has a dot in its name.
        self.add_path(Path::new(&format!("volume.{place}")), target, false);
        self.parameters.push(("volume-copy", target.to_owned()));
    }

    /// Returns whether a path is inside of a mounted directory.
    fn covers(&self, path: &str) -> bool {
        let mut volumes = self.app.volumes().iter();
        volumes.any(|it| Path::new(path).starts_with(&it.container_path))
    }
}

impl Converter<'_> {
    /// Returns everything that is mounted into the container of a service.
    ///
    /// # Errors
    /// Returns the first mount that is invalid or not supported.
    pub(super) fn mounts(&mut self, service: Service<'_>, instances: u32) -> Result<Mounts, Flaw> {
        let mut mounts = Mounts::default();
        let mut anonymous = Vec::new();
        let volumes = service.get("volumes").and_then(Value::as_array);
        for (place, mount) in volumes.into_iter().flatten().enumerate() {
            let at = service.at(&format!("volumes({place})"));
            let source = mount.get("source").and_then(text_of);
            let target = mount.get("target").and_then(text_of).unwrap_or_default();
            let is_read_only = mount.get("read_only").is_some_and(|it| *it == true);
            match (mount.get("type").and_then(Value::as_str), source) {
                (Some("volume"), Some(name)) => {
                    if let Some(path) = self.bound_directory(&name) {
                        self.bind(&mut mounts, &path, &target, (is_read_only, true), &at)?;
                        continue;
                    }
                    let size = self.size_of(&name, &at)?;
                    let volume = NamedVolume {
                        key: name.clone(),
                        name: self.volume_name(&name),
                        service: service.name.to_owned(),
                        directory: self.common_directory(service, &name, &at)?,
                    };
                    mounts.names.insert(name.clone(), volume.name.clone());
                    self.volumes.push(volume.clone());
                    if let Some(path) = volume.directory {
                        if size.is_some() {
                            let text = "the volume is a directory of this machine, without a limit";
                            self.findings.warnings.push(ignored(&at, text));
                        }
                        if !self.files.exists(&path) {
                            self.directories.insert(path.clone());
                        }
                        mounts.add_path(&path, &target, is_read_only);
                        mounts.writes_directory |= !is_read_only;
                        mounts.parameters.push(("volume-copy", target));
                        continue;
                    }
                    mounts.add_data(&name, size, &target);
                    let mut warn = |text: &str| self.findings.warnings.push(ignored(&at, text));
                    if is_read_only {
                        warn("the service can write to its volume");
                    }
                    if instances > 1 {
                        warn("each instance has a volume of its own, instead of a common one");
                    }
                }
                (Some("volume"), None) => {
                    let text = format!(
                        "the files in {target} are lost with each container, also at `stop`, `restart` and updates: give the \
                         volume a name to keep them"
                    );
                    self.findings.warnings.push(Flaw::new(&at, text));
                    anonymous.push((place, target));
                }
                (Some("bind"), Some(path)) => {
                    let creates = mount.get("bind").and_then(|bind| bind.get("create_host_path"));
                    let creates = creates.map_or(Ok(true), |value| flag(value, &at))?;
                    let path = PathBuf::from(path);
                    self.bind(&mut mounts, &path, &target, (is_read_only, creates), &at)?;
                }
                (Some("tmpfs"), _) => {
                    let options = mount.get("tmpfs").unwrap_or(&Value::Null);
                    let size = options.get("size").map(|size| mebibytes(size, &at)).transpose()?;
                    let size = size.map(|size| format!("size={}m", size.ceil()));
                    let mode = options.get("mode").and_then(Value::as_u64);
                    let mode = mode.map(|mode| format!("mode={mode:o}"));
                    let options: Vec<String> = size.into_iter().chain(mode).collect();
                    let colon = if options.is_empty() { "" } else { ":" };
                    let mount = format!("{target}{colon}{}", options.join(","));
                    mounts.parameters.push(("tmpfs", mount));
                }
                _ => {
                    let text = "expected a volume with a `source`, a bind mount or a tmpfs: others need Docker";
                    return Err(Flaw::new(at, text));
                }
            }
        }
        let is_read_only = service.read(&["read_only"], flag)?.unwrap_or_default();
        for (place, target) in anonymous {
            // Otherwise the container already has the files of the image there, and can change them.
            if is_read_only || mounts.covers(&target) {
                mounts.add_anonymous(place, &target);
            }
        }
        self.add_secrets(&mut mounts, service)?;
        Ok(mounts)
    }

    /// Returns the name that Docker gives to the volume with this key.
    pub(super) fn volume_name(&self, key: &str) -> String {
        self.project.volume_name(key)
    }

    /// Returns the size of a volume in MiB. `None`: the file sets none.
    ///
    /// # Errors
    /// Fails if the file does not define the volume, or sets options that are not supported.
    fn size_of(&mut self, name: &str, at: &str) -> Result<Option<f64>, Flaw> {
        let Some(volume) = self.top("volumes", name).cloned() else {
            let text =
                format!("there is no volume {name}: add it to `volumes` at the end of the file");
            return Err(Flaw::new(at, text));
        };
        let driver = volume.get("driver").and_then(text_of).unwrap_or_default();
        if !["", "local", "default"].contains(&driver.as_str()) {
            let text = "drivers of Docker are not supported: remove it, or mount the directory on the machines and use its path";
            return Err(Flaw::new(format!("/volumes/{name}/driver"), text));
        }
        let mut size = None;
        let options = volume.get("driver_opts").and_then(Value::as_object);
        for (option, value) in options.into_iter().flatten() {
            let at = format!("/volumes/{name}/driver_opts/{option}");
            match option.as_str() {
                "size" => size = Some(mebibytes(value, &at)?),
                "type" | "o" | "device" => {
                    let text = "mount the file system on the machines, and use its path in place of the volume";
                    return Err(Flaw::new(at, text));
                }
                _ => self.findings.warnings.push(ignored(&at, "volumes only have a `size`")),
            }
        }
        Ok(size)
    }

    /// Returns the directory of this machine for a volume that is mounted at several places, or that a completing service
    /// uses. `None`: a single service has the volume, which becomes a persistent one.
    ///
    /// # Errors
    /// Fails if the services may run on different machines, or the home directory of the user is unknown.
    fn common_directory(
        &self,
        service: Service<'_>,
        name: &str,
        at: &str,
    ) -> Result<Option<PathBuf>, Flaw> {
        let users: Vec<&str> = self.users_of(name).collect();
        let completes = self.awaited.get(service.name) == Some(&Awaited::Complete);
        let directory = self.project.volumes_directory();
        let directory = directory.map(|directory| directory.join(plain(name)));
        // A volume keeps its directory when the file changes.
        let exists = directory.as_ref().is_some_and(|directory| self.files.exists(directory));
        if users.len() == 1 && !exists && !(completes && self.target.is_local) {
            return Ok(None);
        }
        if self.target.is_local {
            let missing = || {
                let text = format!(
                    "the volume {name} is a directory of this machine, in your home directory, which is unknown: set HOME"
                );
                Flaw::new(at, text)
            };
            return directory.map(Some).ok_or_else(missing);
        }
        let text = match users.iter().find(|user| **user != service.name) {
            Some(other) => format!(
                "{other} uses the volume {name}, too, and may run on another machine: share files through a server"
            ),
            None if users.len() > 1 => {
                format!("the volume {name} can be mounted at one path only")
            }
            None => format!(
                "the files of the volume {name} are in {} on this machine, and the service may run elsewhere: remove them, or use \
                 a cluster on this machine",
                directory.unwrap_or_default().display()
            ),
        };
        Err(Flaw::new(at, text))
    }

    /// Returns the service of each mount of a volume.
    pub(super) fn users_of<'b>(&'b self, name: &'b str) -> impl Iterator<Item = &'b str> {
        let services = self.project.all.iter();
        services.flat_map(move |(service, fields)| {
            let mounts = fields.get("volumes").and_then(Value::as_array);
            let is_it = move |mount: &&Value| mount["type"] == "volume" && mount["source"] == name;
            let mounts = mounts.into_iter().flatten().filter(is_it);
            mounts.map(|_| service.as_str())
        })
    }

    /// Returns the directory that a volume stands for: `driver_opts: {type: none, o: bind, device: /path}`.
    fn bound_directory(&self, volume: &str) -> Option<PathBuf> {
        let options = self.top("volumes", volume)?.get("driver_opts")?;
        let option = |name: &str| options.get(name).and_then(text_of).unwrap_or_default();
        let binds = option("o").split(',').any(|option| option == "bind");
        binds.then(|| self.project.directory.join(option("device")))
    }

    /// Returns an entry of a section of the file.
    pub(super) fn top(&self, section: &str, name: &str) -> Option<&Value> {
        self.project.content.get(section)?.get(name)
    }
}
