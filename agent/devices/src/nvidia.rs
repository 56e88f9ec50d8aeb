//! NVIDIA's GPUs: their device files, for machines without CDI files, and their models.

use std::fs;
use std::path::{Path, PathBuf};

use crate::edits::{Edits, Node};
use crate::rules::Access;
use crate::{Device, DeviceName};

/// Kind of the devices in NVIDIA's own CDI files.
pub(crate) const KIND: &str = "nvidia.com/gpu";

/// Device files that all GPUs of a machine share.
const COMMON: [&str; 4] = ["nvidiactl", "nvidia-modeset", "nvidia-uvm", "nvidia-uvm-tools"];

/// Directory in which the driver describes each GPU.
const GPUS: &str = "proc/driver/nvidia/gpus";

/// Words of a model that name the vendor or a former product line.
const VENDOR: [&str; 2] = ["NVIDIA", "Tesla"];

/// Returns the GPUs whose device files exist in `dev` below `root`.
pub(crate) fn devices(root: &Path) -> Vec<Device> {
    let dev = root.join("dev");
    let node = |name: &str| Node {
        host_path: dev.join(name),
        ..Node::of_machine(Path::new("/dev").join(name), Access::ALL)
    };
    let common = COMMON.iter().filter(|name| dev.join(name).exists());
    let common = Edits { nodes: common.map(|name| node(name)).collect(), ..Edits::default() };
    let entries = fs::read_dir(&dev).into_iter().flatten().flatten();
    let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
    let mut minors: Vec<u32> = names.filter_map(|name| minor(&name)).collect();
    minors.sort_unstable();
    let device = |minor: u32| {
        let name = DeviceName::new(KIND, &minor.to_string()).ok()?;
        Some(Device {
            name,
            model: None,
            own: Edits { nodes: vec![node(&format!("nvidia{minor}"))], ..Edits::default() },
            common: common.clone(),
            unsupported: None,
        })
    };
    minors.into_iter().filter_map(device).collect()
}

/// Returns the number in the name of a GPU's device file, such as `nvidia0`.
fn minor(name: &str) -> Option<u32> {
    name.strip_prefix("nvidia")?.parse().ok()
}

/// Adds the models that the driver reports to devices without one.
pub(crate) fn add_models(devices: &mut [Device], root: &Path) {
    let entries = fs::read_dir(root.join(GPUS)).into_iter().flatten().flatten();
    let described = entries.filter_map(|entry| {
        let text = fs::read_to_string(entry.path().join("information")).ok()?;
        Some((field(&text, "Device Minor")?.parse::<u32>().ok()?, model(&text)?))
    });
    let described: Vec<(u32, String)> = described.collect();
    for device in devices.iter_mut().filter(|device| device.model.is_none()) {
        let is_its_file = |path: &PathBuf, wanted: u32| {
            let name = path.file_name().and_then(|name| name.to_str());
            name.and_then(minor) == Some(wanted)
        };
        let own = &device.own.nodes;
        let mut described = described.iter();
        let found =
            described.find(|(minor, _)| own.iter().any(|node| is_its_file(&node.path, *minor)));
        device.model = found.map(|(_, model)| model.clone());
    }
}

/// Returns a line of the driver's description, such as `Model: NVIDIA H200`.
fn field<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    let mut lines = text.lines().filter_map(|line| line.split_once(':'));
    let (_, value) = lines.find(|(key, _)| key.trim() == name)?;
    Some(value.trim())
}

/// Returns the model without the vendor, in a form that is valid as an attribute.
fn model(text: &str) -> Option<String> {
    let words = field(text, "Model")?.split_whitespace();
    let words: Vec<&str> = words.filter(|word| !VENDOR.contains(word)).collect();
    (!words.is_empty()).then(|| words.join("-"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Registry;

    #[test]
    fn gpus_without_cdi_files_are_found_with_their_model() {
        let root = tempfile::tempdir().unwrap();
        let dev = root.path().join("dev");
        fs::create_dir(&dev).unwrap();
        for name in ["nvidia10", "nvidia2", "nvidiactl", "nvidia-uvm", "null"] {
            fs::write(dev.join(name), "").unwrap();
        }
        for (bus, minor, model) in [("a", 2, "NVIDIA H200"), ("b", 10, "Tesla V100 SXM2")] {
            let directory = root.path().join(GPUS).join(bus);
            fs::create_dir_all(&directory).unwrap();
            let text = format!("Model: \t\t {model}\nIRQ:   \t\t 7\nDevice Minor: \t {minor}\n");
            fs::write(directory.join("information"), text).unwrap();
        }
        let registry = Registry::read(&[], root.path());
        let found = registry.devices().iter();
        let found: Vec<_> =
            found.map(|device| (device.name.name(), device.model.as_deref().unwrap())).collect();
        assert_eq!(found, [("2", "H200"), ("10", "V100-SXM2")]);
        assert_eq!(registry.devices()[0].common.nodes.len(), 2);
    }
}
