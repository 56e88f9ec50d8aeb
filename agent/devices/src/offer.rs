//! Selects the devices that an agent offers, and the resources to which they belong.

use std::collections::BTreeSet;
use std::num::NonZero;
use std::path::Path;
use std::str::FromStr;

use crate::{Device, DeviceName, InvalidName, Offered, Registry, Unusable};

/// Class of GPUs in the kinds of devices, such as `nvidia.com/gpu`.
const GPU: &str = "gpu";
/// Resource of GPUs.
const GPUS: &str = "gpus";
/// Name that CDI files give to all devices together.
const ALL: &str = "all";

/// Devices that an operator declares as a resource, such as `gpu-share:nvidia.com/gpu=3*4`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Declaration {
    /// Name of the resource.
    pub resource: String,
    /// Devices, and the number of tasks that share each of them.
    pub devices: Vec<(DeviceName, NonZero<u32>)>,
}

/// The text does not declare devices.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidDeclaration {
    /// The syntax is wrong.
    #[error("{0:?}: expected RESOURCE:KIND=NAME,NAME, such as gpu-share:nvidia.com/gpu=3*4")]
    Syntax(String),
    /// The name of a device is invalid.
    #[error(transparent)]
    Name(#[from] InvalidName),
}

/// Devices cannot be offered as declared.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NotOffered {
    /// A device cannot be used.
    #[error(transparent)]
    Unusable(#[from] Unusable),
    /// A device is declared for several resources.
    #[error("the device {0} is declared twice")]
    Twice(DeviceName),
}

impl FromStr for Declaration {
    type Err = InvalidDeclaration;

    fn from_str(text: &str) -> Result<Declaration, InvalidDeclaration> {
        let syntax = || InvalidDeclaration::Syntax(text.to_owned());
        let (resource, devices) = text.split_once(':').ok_or_else(syntax)?;
        let (kind, names) = devices.split_once('=').ok_or_else(syntax)?;
        let one = |name: &str| {
            let (name, times) = match name.split_once('*') {
                Some((name, times)) => (name, times.trim().parse().map_err(|_| syntax())?),
                None => (name, NonZero::<u32>::MIN),
            };
            Ok((DeviceName::new(kind.trim(), name.trim())?, times))
        };
        let devices = names.split(',').map(one);
        let devices = devices.collect::<Result<Vec<_>, InvalidDeclaration>>()?;
        let resource = resource.trim().to_owned();
        if resource.is_empty() {
            return Err(syntax());
        }
        Ok(Declaration { resource, devices })
    }
}

/// Returns the devices that an agent offers: those that are declared, and all other GPUs as `gpus`
/// if that resource is not declared.
///
/// # Errors
/// A declared device cannot be used.
pub fn offer(
    registry: &Registry,
    declarations: &[Declaration],
    with_gpus: bool,
) -> Result<Vec<Offered>, NotOffered> {
    let mut offered: Vec<Offered> = Vec::new();
    for Declaration { resource, devices } in declarations {
        for (device, times) in devices {
            registry.get(device)?;
            if offered.iter().any(|other| other.device == *device) {
                return Err(NotOffered::Twice(device.clone()));
            }
            offered.push(Offered {
                resource: resource.clone(),
                device: device.clone(),
                times: times.get(),
            });
        }
    }
    if !with_gpus || offered.iter().any(|one| one.resource == GPUS) {
        return Ok(offered);
    }
    let declared: BTreeSet<&Path> =
        offered.iter().filter_map(|one| registry.get(&one.device).ok()).flat_map(files).collect();
    let is_free = |device: &&Device| files(device).is_disjoint(&declared);
    let free: Vec<Offered> = whole_gpus(registry)
        .into_iter()
        .filter(is_free)
        .map(|device| Offered { resource: GPUS.to_owned(), device: device.name.clone(), times: 1 })
        .collect();
    offered.extend(free);
    Ok(offered)
}

/// Returns the device files that belong to this device alone.
fn files(device: &Device) -> BTreeSet<&Path> {
    let nodes = device.own.nodes.iter();
    nodes.map(|node| node.host_path.as_path()).collect()
}

/// Returns the GPUs of a machine, each once. CDI files often list a GPU under several names, such as
/// its index and its serial number, and all of them together as `all`. Parts of GPUs are left out.
fn whole_gpus(registry: &Registry) -> Vec<&Device> {
    let is_gpu = |device: &&Device| {
        let class = device.name.kind().split_once('/').map(|(_, class)| class);
        let name = device.name.name();
        let is_part = name.contains(':') || name.starts_with("MIG-");
        class == Some(GPU) && !is_part && device.unsupported.is_none()
    };
    let mut gpus: Vec<&Device> = Vec::new();
    for device in registry.devices().iter().filter(is_gpu) {
        let same = gpus.iter().position(|other| files(other) == files(device));
        match same {
            // An index is the most readable name.
            Some(at) if rank(device) < rank(gpus[at]) => gpus[at] = device,
            Some(_) => {}
            None => gpus.push(device),
        }
    }
    let all = gpus.clone();
    gpus.retain(|device| {
        let others = all.iter().filter(|other| other.name != device.name);
        let has_others = others.filter(|other| files(other).is_subset(&files(device)));
        device.name.name() != ALL || has_others.count() == 0
    });
    gpus
}

/// Returns a smaller number for a more readable name.
fn rank(device: &Device) -> u8 {
    let name = device.name.name();
    match name.parse::<u32>() {
        Ok(_) => 0,
        Err(_) if name != ALL => 1,
        Err(_) => 2,
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn registry(devices: &[(&str, &[u32])]) -> Registry {
        let folder = tempfile::tempdir().unwrap();
        let mut text = "cdiVersion: 0.6.0\nkind: nvidia.com/gpu\ndevices:\n".to_owned();
        for (name, numbers) in devices {
            let nodes: Vec<String> =
                numbers.iter().map(|number| format!("{{path: /dev/nvidia{number}}}")).collect();
            text += &format!(
                "- {{name: {name:?}, containerEdits: {{deviceNodes: [{}]}}}}\n",
                nodes.join(", ")
            );
        }
        fs::write(folder.path().join("nvidia.yaml"), text).unwrap();
        let registry = Registry::read(&[folder.path().to_owned()], folder.path());
        assert_eq!(registry.problems(), [""; 0]);
        registry
    }

    fn offered(registry: &Registry, declared: &[&str]) -> Result<Vec<String>, NotOffered> {
        let declared: Vec<Declaration> =
            declared.iter().map(|text| text.parse().unwrap()).collect();
        let all = offer(registry, &declared, true)?.into_iter();
        Ok(all.map(|one| format!("{} {} {}", one.resource, one.device.name(), one.times)).collect())
    }

    #[test]
    fn every_gpu_is_offered_once() {
        let all: &[(&str, &[u32])] =
            &[("GPU-aa", &[0]), ("0", &[0]), ("1", &[1]), ("GPU-bb", &[1]), ("all", &[0, 1])];
        let registry = registry(all);
        assert_eq!(offered(&registry, &[]).unwrap(), ["gpus 0 1", "gpus 1 1"]);
        assert_eq!(offer(&registry, &[], false).unwrap(), []);
        let shared = offered(&registry, &["gpu-share:nvidia.com/gpu=1*4"]).unwrap();
        assert_eq!(shared, ["gpu-share 1 4", "gpus 0 1"]);
        let only = offered(&registry, &["gpus:nvidia.com/gpu=1"]).unwrap();
        assert_eq!(only, ["gpus 1 1"]);
    }

    #[test]
    fn single_gpu_is_offered_under_its_index() {
        let all: &[(&str, &[u32])] = &[("all", &[0]), ("GPU-aa", &[0]), ("0", &[0])];
        assert_eq!(offered(&registry(all), &[]).unwrap(), ["gpus 0 1"]);
    }

    #[test]
    fn wrong_declarations_are_rejected() {
        let registry = registry(&[("0", &[0])]);
        let error = |declared: &[&str]| offered(&registry, declared).unwrap_err().to_string();
        assert!(error(&["x:nvidia.com/gpu=7"]).contains("nvidia.com/gpu=7"));
        let twice = error(&["x:nvidia.com/gpu=0", "y:nvidia.com/gpu=0"]);
        assert_eq!(twice, "the device nvidia.com/gpu=0 is declared twice");
        for wrong in ["", "x", "x:0", ":a.b/c=0", "x:a.b/c=0*0", "x:a.b/c=0*y", "x:a.b/c="] {
            assert!(wrong.parse::<Declaration>().is_err(), "{wrong}");
        }
    }
}
