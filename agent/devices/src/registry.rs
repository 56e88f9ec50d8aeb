//! The devices that the CDI files of a machine define.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use crate::edits::Edits;
use crate::{DeviceName, cdi, nvidia};

/// Extensions of CDI files. Other files are ignored.
const EXTENSIONS: [&str; 2] = ["json", "yaml"];

/// A device that a CDI file defines.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Device {
    /// Name.
    pub name: DeviceName,
    /// Model, such as `H200`. `None`: unknown.
    pub model: Option<String>,
    /// Changes to a container that uses this device.
    pub own: Edits,
    /// Changes to a container that uses any device of the same file.
    pub common: Edits,
    /// Reason why containers cannot use the device. `None`: they can.
    pub unsupported: Option<&'static str>,
}

/// The devices of a machine.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Registry {
    devices: Vec<Device>,
    problems: Vec<String>,
}

/// A device cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Unusable {
    /// No CDI file defines it.
    #[error("the device {0} is not defined in a CDI file")]
    Unknown(DeviceName),
    /// The device needs changes to containers that are not supported.
    #[error("the device {0} is not supported: {1}")]
    Unsupported(DeviceName, &'static str),
}

impl Registry {
    /// Reads the CDI files in these directories. If several files define a device, that in the last
    /// directory applies. Without a file for NVIDIA's GPUs, their device files below `root` are
    /// used. Errors are available as [`problems`](Registry::problems).
    pub fn read(folders: &[PathBuf], root: &Path) -> Registry {
        let mut registry = Registry::default();
        for folder in folders {
            let files = match files(folder) {
                Ok(files) => files,
                Err(error) => {
                    let problem = format!("could not read {}: {error}", folder.display());
                    registry.problems.push(problem);
                    continue;
                }
            };
            let mut found: Vec<Device> = Vec::new();
            let mut twice = BTreeSet::new();
            for file in files {
                let is_json = file.extension().is_some_and(|extension| extension == "json");
                let text = fs::read_to_string(&file).map_err(|error| error.to_string());
                let parsed = text
                    .and_then(|text| cdi::parse(&text, is_json).map_err(|error| error.to_string()));
                match parsed {
                    Ok(devices) => {
                        let known =
                            |device: &&Device| found.iter().any(|it| it.name == device.name);
                        twice.extend(devices.iter().filter(known).map(|one| one.name.clone()));
                        found.extend(devices);
                    }
                    Err(error) => {
                        let problem =
                            format!("could not use the CDI file {}: {error}", file.display());
                        registry.problems.push(problem);
                    }
                }
            }
            for name in &twice {
                let problem =
                    format!("several files in {} define the device {name}", folder.display());
                registry.problems.push(problem);
            }
            registry.devices.retain(|old| found.iter().all(|new| new.name != old.name));
            found.retain(|device| !twice.contains(&device.name));
            registry.devices.extend(found);
        }
        let is_described = |device: &Device| device.name.kind() == nvidia::KIND;
        if registry.problems.is_empty() && !registry.devices.iter().any(is_described) {
            registry.devices.extend(nvidia::devices(root));
        }
        nvidia::add_models(&mut registry.devices, root);
        for device in &registry.devices {
            if let Some(reason) = device.unsupported {
                let problem = Unusable::Unsupported(device.name.clone(), reason).to_string();
                registry.problems.push(problem);
            }
        }
        registry
    }

    /// Returns all devices, in the order of the files.
    pub fn devices(&self) -> &[Device] {
        &self.devices
    }

    /// Returns descriptions of invalid files, and of devices that containers cannot use.
    pub fn problems(&self) -> &[String] {
        &self.problems
    }

    /// Finds a device that containers can use.
    ///
    /// # Errors
    /// The device does not exist, or is not supported.
    pub fn get(&self, name: &DeviceName) -> Result<&Device, Unusable> {
        let device = self.devices.iter().find(|device| device.name == *name);
        let device = device.ok_or_else(|| Unusable::Unknown(name.clone()))?;
        match device.unsupported {
            Some(reason) => Err(Unusable::Unsupported(name.clone(), reason)),
            None => Ok(device),
        }
    }

    /// Returns the changes to a container that uses these devices.
    ///
    /// # Errors
    /// A device does not exist, or is not supported.
    pub fn edits<'a>(
        &self,
        names: impl IntoIterator<Item = &'a DeviceName>,
    ) -> Result<Edits, Unusable> {
        let devices: Result<Vec<&Device>, Unusable> =
            names.into_iter().map(|name| self.get(name)).collect();
        let devices = devices?;
        let mut edits = Edits::default();
        // The changes for a single device take precedence.
        devices.iter().for_each(|device| edits.merge(&device.common));
        devices.iter().for_each(|device| edits.merge(&device.own));
        Ok(edits)
    }
}

/// Returns the CDI files in a directory, in order. A missing directory has none.
fn files(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let entries = match fs::read_dir(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    let mut files = Vec::new();
    for entry in entries {
        let path = entry?.path();
        let extension = path.extension().and_then(|extension| extension.to_str());
        if extension.is_some_and(|extension| EXTENSIONS.contains(&extension)) && !path.is_dir() {
            files.push(path);
        }
    }
    files.sort();
    Ok(files)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(folder: &Path, name: &str, device: &str, variable: &str) {
        let text = format!(
            "cdiVersion: 0.6.0\nkind: a.b/gpu\ncontainerEdits: {{env: [ALL=yes]}}\n\
             devices:\n- name: {device}\n  containerEdits: {{env: [FROM={variable}]}}\n"
        );
        fs::write(folder.join(name), text).unwrap();
    }

    fn from(registry: &Registry, device: &str) -> Result<String, Unusable> {
        let name = device.parse().unwrap();
        let edits = registry.edits([&name])?;
        assert_eq!(edits.environment["ALL"], "yes");
        Ok(edits.environment["FROM"].clone())
    }

    #[test]
    fn last_folder_takes_precedence_and_conflicts_are_reported() {
        let root = tempfile::tempdir().unwrap();
        let folders = ["etc", "run", "missing"].map(|name| root.path().join(name));
        folders[..2].iter().for_each(|folder| fs::create_dir(folder).unwrap());
        file(&folders[0], "a.yaml", "one", "etc");
        file(&folders[0], "b.yaml", "two", "etc");
        file(&folders[1], "a.yaml", "one", "run");
        fs::write(folders[1].join("notes.txt"), "ignored").unwrap();
        let registry = Registry::read(&folders, root.path());
        assert_eq!(registry.problems(), [""; 0]);
        assert_eq!(from(&registry, "a.b/gpu=one").unwrap(), "run");
        assert_eq!(from(&registry, "a.b/gpu=two").unwrap(), "etc");
        let missing = from(&registry, "a.b/gpu=three").unwrap_err();
        assert_eq!(missing, Unusable::Unknown("a.b/gpu=three".parse().unwrap()));

        file(&folders[1], "c.yaml", "one", "twice");
        fs::write(folders[1].join("bad.json"), "{").unwrap();
        let registry = Registry::read(&folders, root.path());
        assert!(from(&registry, "a.b/gpu=one").is_err() && registry.problems().len() == 2);
    }
}
