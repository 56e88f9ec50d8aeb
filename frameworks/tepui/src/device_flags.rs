//! Options for the devices of an agent, such as GPUs.

use std::path::{Path, PathBuf};

use agent::DeviceOptions;
use anyhow::{Result, bail};
use clap::Args;
use devices::{Access, Declaration, DeviceName, Number, Registry, offer};
use serde::Deserialize;
use small_code::SortIndirect;
use types::{Resource, ResourceName, Resources, Scalar};

use crate::flags;

/// Kind of NVIDIA's GPUs.
const NVIDIA: &str = "nvidia.com/gpu";
/// Default directories of CDI files.
const CDI_DIRS: &str = "/etc/cdi,/var/run/cdi";

/// Options for devices.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Devices")]
pub(crate) struct DeviceFlags {
    /// Devices to offer as a resource: gpu-share:nvidia.com/gpu=3*4 lets 4 tasks share GPU 3, each
    /// with 1 of the resource gpu-share. Separate several resources by semicolons [default: all GPUs,
    /// as gpus]
    #[arg(long, value_name = "LIST", env = "TEPUI_DEVICES", value_parser = declarations)]
    devices: Option<Declarations>,
    /// Directories with CDI files, which describe the devices of this machine
    #[arg(
        long,
        value_name = "DIRECTORIES",
        env = "TEPUI_CDI_DIRS",
        value_delimiter = ',',
        default_value = CDI_DIRS
    )]
    cdi_dirs: Vec<PathBuf>,
    /// Names of the NVIDIA GPUs to offer, such as 0,2 [default: all]
    #[arg(long, value_name = "LIST", env = "MESOS_NVIDIA_GPU_DEVICES", value_parser = gpus)]
    nvidia_gpu_devices: Option<Declaration>,
    /// Device files that all containers may use, in addition to the usual ones, as JSON of Mesos:
    /// {"allowed_devices": [{"device": {"path": "/dev/kvm"}, "access": {"read": true, "write": true}}]}
    #[arg(long, value_name = "JSON", env = "MESOS_ALLOWED_DEVICES", value_parser = allowed)]
    allowed_devices: Option<AllowedDevices>,
}

/// Resources that consist of devices.
#[derive(Debug, Clone, Default)]
struct Declarations(Vec<Declaration>);

/// Device files, and how containers may use them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct AllowedDevices(Vec<(PathBuf, Access)>);

/// The devices of an agent.
#[derive(Debug, Clone, Default)]
pub(crate) struct Devices {
    pub(crate) options: DeviceOptions,
    /// Device files that all containers may use.
    pub(crate) allowed: Vec<(PathBuf, Access)>,
    /// Numbers of the devices that the agent assigns to tasks.
    pub(crate) assigned: Vec<Number>,
}

impl DeviceFlags {
    /// Finds the devices of this machine, and adds them to the resources of the agent. `named` are
    /// the resources that the operator has set.
    ///
    /// # Errors
    /// Fails if a device does not exist, or the operator has set another number of them.
    pub(crate) fn load(
        self,
        resources: Resources,
        named: &[ResourceName],
    ) -> Result<(Resources, Devices)> {
        let registry = Registry::read(&self.cdi_dirs, Path::new("/"));
        for problem in registry.problems() {
            tracing::warn!("{problem}");
        }
        let Declarations(mut declared) = self.devices.unwrap_or_default();
        declared.extend(self.nvidia_gpu_devices);
        let with_gpus = !named.contains(&ResourceName::GPUS);
        let found_gpus = with_gpus && declared.iter().all(|one| one.resource != "gpus");
        let mut offered = offer(&registry, &declared, with_gpus)?;
        let mut assigned = Vec::new();
        offered.retain(|one| {
            let device = registry.get(&one.device).map_err(|error| error.to_string());
            match device.and_then(|device| device.own.clone().resolve()) {
                Ok(edits) => {
                    assigned.extend(edits.nodes.iter().filter_map(|node| node.number));
                    true
                }
                Err(reason) => {
                    tracing::warn!(device = %one.device, reason, "the device is not offered");
                    false
                }
            }
        });
        let AllowedDevices(allowed) = self.allowed_devices.unwrap_or_default();
        let devices =
            Devices { options: DeviceOptions { registry, offered, found_gpus }, allowed, assigned };
        let models = devices.options.models();
        if models.len() > 1 {
            tracing::warn!(
                ?models,
                "this machine has GPUs of several models: offer each model as a resource of its own \
                 with --devices, so that tasks can choose"
            );
        }
        Ok((with_devices(resources, named, &devices.options)?, devices))
    }
}

/// Adds the devices of an agent to its resources.
fn with_devices(
    mut resources: Resources,
    named: &[ResourceName],
    devices: &DeviceOptions,
) -> Result<Resources> {
    let mut names: Vec<&str> = devices.offered.iter().map(|one| one.resource.as_str()).collect();
    names.sort_indirect();
    names.dedup();
    for name in names {
        let of_name = devices.offered.iter().filter(|one| one.resource == name);
        let count = Scalar::from_units(of_name.map(|one| u64::from(one.times)).sum());
        let name = ResourceName::new(name)?;
        let said = resources.scalar(&name);
        if !named.contains(&name) {
            resources.insert(Resource::scalar(name, count))?;
        } else if said != count {
            bail!(
                "--resources has {said} {name}, but the selected devices are {count}: remove {name} \
                 from --resources"
            );
        }
    }
    Ok(resources)
}

fn declarations(value: &str) -> Result<Declarations, String> {
    let text = flags::text(value)?;
    let all = text.split(';').map(str::trim);
    let all = all.filter(|one| !one.is_empty()).map(str::parse);
    let all = all.collect::<Result<Vec<Declaration>, _>>();
    all.map(Declarations).map_err(|error| error.to_string())
}

/// Parses the names of NVIDIA GPUs.
fn gpus(value: &str) -> Result<Declaration, String> {
    let text = flags::text(value)?;
    let names = text.split(',').map(|name| DeviceName::new(NVIDIA, name.trim()));
    let names = names.collect::<Result<Vec<_>, _>>();
    let names = names.map_err(|error| error.to_string())?;
    Ok(Declaration {
        resource: ResourceName::GPUS.to_string(),
        devices: names.into_iter().map(|name| (name, std::num::NonZero::<u32>::MIN)).collect(),
    })
}

/// Parses device files in the JSON of Mesos.
fn allowed(value: &str) -> Result<AllowedDevices, String> {
    #[derive(Deserialize)]
    struct List {
        allowed_devices: Vec<Allowed>,
    }
    #[derive(Deserialize)]
    struct Allowed {
        device: File,
        #[serde(default)]
        access: Ways,
    }
    #[derive(Deserialize)]
    struct File {
        path: PathBuf,
    }
    #[derive(Default, Deserialize)]
    #[serde(default)]
    struct Ways {
        read: bool,
        write: bool,
        mknod: bool,
    }
    let list: List =
        serde_json::from_str(&flags::text(value)?).map_err(|error| error.to_string())?;
    let one = |Allowed { device, access }: Allowed| {
        let access = Access { read: access.read, write: access.write, create: access.mknod };
        if access.is_none() {
            let path = device.path.display();
            return Err(format!("{path}: set `read`, `write` or `mknod` of `access` to true"));
        }
        Ok((device.path, access))
    };
    let list = list.allowed_devices.into_iter().map(one);
    list.collect::<Result<_, _>>().map(AllowedDevices)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Wrapped {
        #[command(flatten)]
        devices: DeviceFlags,
    }

    /// Loads the flags of a machine with two GPUs, and returns its resources.
    fn load(resources: &str, flags: &[&str]) -> Result<(String, Devices)> {
        let folder = tempfile::tempdir().unwrap();
        let gpu = |name: u32, minor: u32| {
            format!(
                "- name: '{name}'\n  annotations: {{model: H200}}\n  containerEdits:\n    \
                 deviceNodes: [{{path: /dev/gpu{name}, type: c, major: 1, minor: {minor}}}]\n"
            )
        };
        let text = format!(
            "cdiVersion: 0.6.0\nkind: nvidia.com/gpu\ndevices:\n{}{}",
            gpu(0, 5),
            gpu(1, 7)
        );
        fs::write(folder.path().join("gpus.yaml"), text).unwrap();
        let folder = format!("--cdi-dirs={}", folder.path().display());
        let flags = [&["x", &folder], flags].concat();
        let local::AgentResources { resources, named } = flags::agent_resources(resources).unwrap();
        let flags = Wrapped::try_parse_from(flags)?.devices;
        let (resources, devices) = flags.load(resources, &named)?;
        Ok((resources.to_string(), devices))
    }

    #[test]
    fn gpus_are_offered_unless_resources_declare_them() {
        let resources = |said: &str, flags: &[&str]| load(said, flags).unwrap().0;
        assert_eq!(resources("cpus:1", &[]), "cpus:1; gpus:2");
        assert_eq!(resources("cpus:1;gpus:0", &[]), "cpus:1");
        assert_eq!(resources("cpus:1;gpus:5", &[]), "cpus:1; gpus:5");
        let one = ["--nvidia-gpu-devices=1"];
        assert_eq!(resources("cpus:1;gpus:1", &one), "cpus:1; gpus:1");
        assert!(load("cpus:1;gpus:2", &one).is_err());
        let shared = resources("cpus:1", &["--devices=gpu-share:nvidia.com/gpu=1*4"]);
        assert_eq!(shared, "cpus:1; gpus:1; gpu-share:4");
        let devices = load("cpus:1;gpus:5", &[]).unwrap().1;
        assert!(devices.options.offered.is_empty() && devices.assigned.is_empty());
    }

    #[test]
    fn assigned_devices_have_a_model_and_numbers() {
        let devices = load("cpus:1", &[]).unwrap().1;
        let minors = devices.assigned.iter().map(|number| number.minor);
        assert_eq!(minors.collect::<Vec<_>>(), [5, 7]);
        assert_eq!(devices.options.models(), ["H200"].into());
        let missing = load("cpus:1", &["--devices=x:nvidia.com/gpu=7"]);
        let error = missing.unwrap_err().to_string();
        assert_eq!(error, "the device nvidia.com/gpu=7 is not defined in a CDI file");
    }

    #[test]
    fn allowed_devices_are_json_of_mesos() {
        let json =
            r#"{"allowed_devices": [{"device": {"path": "/dev/kvm"}, "access": {"read": true}}]}"#;
        let AllowedDevices(list) = allowed(json).unwrap();
        assert_eq!(
            (list[0].0.as_path(), list[0].1.to_string()),
            (Path::new("/dev/kvm"), "r".to_owned())
        );
        let none = r#"{"allowed_devices": [{"device": {"path": "/dev/kvm"}}]}"#;
        assert!(allowed(none).unwrap_err().contains("/dev/kvm"));
    }
}
