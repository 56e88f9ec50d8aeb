//! The format of CDI files, version 1.1.0 and earlier, in JSON and YAML.

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde::Deserialize;
use serde::de::IgnoredAny;

use crate::edits::{Edits, Hook, Mount, Node};
use crate::rules::{Access, Kind, Number};
use crate::{Device, DeviceName};

/// Versions of the specification. The first three have the same format.
const VERSIONS: [&str; 10] =
    ["0.1.0", "0.2.0", "0.3.0", "0.4.0", "0.5.0", "0.6.0", "0.7.0", "0.8.0", "1.0.0", "1.1.0"];

/// Annotation with the model of a device.
const MODEL: &str = "model";

/// The only hook that a container runs: once its files are mounted.
const CREATE_CONTAINER: &str = "createContainer";

/// Hooks of the OCI runtime specification.
const HOOKS: [&str; 6] =
    ["prestart", "createRuntime", CREATE_CONTAINER, "startContainer", "poststart", "poststop"];

/// Reason why a CDI file is invalid.
#[derive(Debug, thiserror::Error)]
pub(crate) enum InvalidFile {
    /// The file has another syntax, or unknown fields.
    #[error("{0}")]
    Syntax(String),
    /// The version is unknown.
    #[error("unknown cdiVersion {0:?}: the latest known version is {latest}", latest = VERSIONS[9])]
    Version(String),
    /// The file uses a field of a later version.
    #[error("{field} requires cdiVersion {needed} or later")]
    TooOld {
        /// Field or syntax.
        field: &'static str,
        /// First version that has it.
        needed: &'static str,
    },
    /// The file has no devices.
    #[error("the file has no devices")]
    NoDevices,
    /// Two devices have the same name.
    #[error("the device {0:?} is defined twice")]
    Duplicate(String),
    /// A name is invalid.
    #[error(transparent)]
    Name(#[from] crate::InvalidName),
    /// A value is invalid.
    #[error("invalid {field} {value:?}")]
    Value {
        /// Field.
        field: &'static str,
        /// Value of the field.
        value: String,
    },
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct File {
    cdi_version: String,
    kind: String,
    #[serde(default)]
    annotations: BTreeMap<String, String>,
    devices: Vec<FileDevice>,
    #[serde(default)]
    container_edits: FileEdits,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct FileDevice {
    name: String,
    #[serde(default)]
    annotations: BTreeMap<String, String>,
    #[serde(default)]
    container_edits: FileEdits,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct FileEdits {
    env: Vec<String>,
    device_nodes: Vec<FileNode>,
    net_devices: Vec<IgnoredAny>,
    hooks: Vec<FileHook>,
    mounts: Vec<FileMount>,
    intel_rdt: Option<IgnoredAny>,
    additional_gids: Vec<u32>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct FileNode {
    path: String,
    host_path: String,
    #[serde(rename = "type")]
    kind: String,
    major: u32,
    minor: u32,
    file_mode: Option<u32>,
    permissions: String,
    uid: Option<u32>,
    gid: Option<u32>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct FileMount {
    host_path: String,
    container_path: String,
    options: Vec<String>,
    #[serde(rename = "type")]
    kind: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct FileHook {
    hook_name: String,
    path: String,
    args: Vec<String>,
    env: Vec<String>,
    timeout: Option<u32>,
}

/// Parses a CDI file, and returns its devices.
///
/// # Errors
/// The file is invalid.
pub(crate) fn parse(text: &str, is_json: bool) -> Result<Vec<Device>, InvalidFile> {
    let file: File = if is_json {
        serde_json::from_str(text).map_err(|error| InvalidFile::Syntax(error.to_string()))?
    } else {
        // Other readers of these files follow YAML 1.1, where the mode 0660 is octal.
        let options = serde_saphyr::options! { legacy_octal_numbers: true };
        serde_saphyr::from_str_with_options(text, options)
            .map_err(|error| InvalidFile::Syntax(error.without_snippet().to_string()))?
    };
    file.check_version()?;
    let common = file.container_edits.convert()?;
    let mut devices: Vec<Device> = Vec::new();
    for device in file.devices {
        let name = DeviceName::new(&file.kind, &device.name)?;
        if devices.iter().any(|other| other.name == name) {
            return Err(InvalidFile::Duplicate(device.name));
        }
        let own = device.container_edits.convert()?;
        devices.push(Device {
            name,
            model: device.annotations.get(MODEL).cloned(),
            unsupported: own.unsupported.or(common.unsupported),
            own: own.edits,
            common: common.edits.clone(),
        });
    }
    if devices.is_empty() {
        return Err(InvalidFile::NoDevices);
    }
    Ok(devices)
}

impl File {
    /// Checks that the version is known, and has all fields that the file uses.
    fn check_version(&self) -> Result<(), InvalidFile> {
        let version = self.cdi_version.trim_start_matches('v');
        let index = |version: &str| VERSIONS.iter().position(|known| *known == version);
        let Some(version) = index(version) else {
            return Err(InvalidFile::Version(self.cdi_version.clone()));
        };
        let devices = &self.devices;
        let all = devices.iter().map(|device| &device.container_edits);
        let all: Vec<&FileEdits> = all.chain([&self.container_edits]).collect();
        let edits = |uses: fn(&FileEdits) -> bool| all.iter().any(|edits| uses(edits));
        let annotated = devices.iter().any(|device| !device.annotations.is_empty());
        let is_dotted = |(_, class): (&str, &str)| class.contains('.');
        let uses = [
            ("netDevices", "1.1.0", edits(|it| !it.net_devices.is_empty())),
            ("intelRdt", "0.7.0", edits(|it| it.intel_rdt.is_some())),
            ("additionalGids", "0.7.0", edits(|it| !it.additional_gids.is_empty())),
            ("annotations", "0.6.0", annotated || !self.annotations.is_empty()),
            (
                "a kind with a dot after the slash",
                "0.6.0",
                self.kind.split_once('/').is_some_and(is_dotted),
            ),
            (
                "a device name that begins with a digit",
                "0.5.0",
                devices
                    .iter()
                    .any(|device| device.name.starts_with(|first: char| first.is_ascii_digit())),
            ),
            (
                "hostPath of a device node",
                "0.5.0",
                edits(|it| it.device_nodes.iter().any(|node| !node.host_path.is_empty())),
            ),
            (
                "type of a mount",
                "0.4.0",
                edits(|it| it.mounts.iter().any(|mount| !mount.kind.is_empty())),
            ),
        ];
        let mut uses = uses.into_iter().filter(|(_, _, used)| *used);
        match uses.find(|(_, needed, _)| index(needed).is_some_and(|needed| version < needed)) {
            Some((field, needed, _)) => Err(InvalidFile::TooOld { field, needed }),
            None => Ok(()),
        }
    }
}

/// Changes of a container, and why they cannot be made.
struct Converted {
    edits: Edits,
    unsupported: Option<&'static str>,
}

impl FileEdits {
    fn convert(&self) -> Result<Converted, InvalidFile> {
        let nodes = self.device_nodes.iter().map(FileNode::convert);
        let run = self.hooks.iter();
        let run = run.filter(|hook| hook.hook_name == CREATE_CONTAINER);
        let edits = Edits {
            environment: variables(&self.env)?,
            nodes: nodes.collect::<Result<_, _>>()?,
            mounts: self.mounts.iter().map(FileMount::convert).collect::<Result<_, _>>()?,
            hooks: run.map(FileHook::convert).collect::<Result<_, _>>()?,
            groups: self.additional_gids.iter().copied().filter(|gid| *gid != 0).collect(),
        };
        let unknown = |hook: &&FileHook| !HOOKS.contains(&hook.hook_name.as_str());
        if let Some(hook) = self.hooks.iter().find(unknown) {
            return invalid("hookName", &hook.hook_name);
        }
        let others = self.hooks.iter().any(|hook| hook.hook_name != CREATE_CONTAINER);
        let is_bind = |mount: &FileMount| {
            ["", "none", "bind"].contains(&mount.kind.as_str())
                || mount.options.iter().any(|option| option == "bind" || option == "rbind")
        };
        let reasons = [
            (others, "it has a hook other than createContainer"),
            (!self.net_devices.is_empty(), "it has network interfaces (netDevices)"),
            (self.intel_rdt.is_some(), "it has settings for Intel RDT (intelRdt)"),
            (!self.mounts.iter().all(is_bind), "it has a mount that is not a bind mount"),
            (
                self.device_nodes.iter().any(|node| node.kind == "p"),
                "it has a named pipe as a device node",
            ),
        ];
        let reason = reasons.into_iter().find(|(applies, _)| *applies);
        Ok(Converted { edits, unsupported: reason.map(|(_, reason)| reason) })
    }
}

fn invalid<T>(field: &'static str, value: &str) -> Result<T, InvalidFile> {
    let value = value.to_owned();
    Err(InvalidFile::Value { field, value })
}

/// Parses an absolute path.
fn path(field: &'static str, text: &str) -> Result<PathBuf, InvalidFile> {
    if text.starts_with('/') { Ok(PathBuf::from(text)) } else { invalid(field, text) }
}

fn variables(list: &[String]) -> Result<BTreeMap<String, String>, InvalidFile> {
    let one = |text: &String| match text.split_once('=') {
        Some((name, value)) if !name.is_empty() => Ok((name.to_owned(), value.to_owned())),
        Some(_) | None => invalid("env", text),
    };
    list.iter().map(one).collect()
}

impl FileNode {
    fn convert(&self) -> Result<Node, InvalidFile> {
        let kind = match self.kind.as_str() {
            "c" | "u" => Some(Kind::Char),
            "b" => Some(Kind::Block),
            "" | "p" => None,
            other => return invalid("type of a device node", other),
        };
        // Without a major number, both numbers are those of the file on the machine.
        let number = kind.filter(|_| self.major != 0).map(|kind| Number {
            kind,
            major: self.major,
            minor: self.minor,
        });
        let host_path = if self.host_path.is_empty() { &self.path } else { &self.host_path };
        Ok(Node {
            path: path("path of a device node", &self.path)?,
            host_path: path("hostPath of a device node", host_path)?,
            number,
            mode: self.file_mode,
            uid: self.uid,
            gid: self.gid,
            access: match self.permissions.as_str() {
                "" => Access::ALL,
                "none" => Access::default(),
                text => match text.parse() {
                    Ok(access) => access,
                    Err(_) => return invalid("permissions", text),
                },
            },
        })
    }
}

impl FileMount {
    fn convert(&self) -> Result<Mount, InvalidFile> {
        Ok(Mount {
            source: path("hostPath of a mount", &self.host_path)?,
            target: path("containerPath", &self.container_path)?,
            read_only: self.options.iter().any(|option| option == "ro"),
        })
    }
}

impl FileHook {
    fn convert(&self) -> Result<Hook, InvalidFile> {
        let arguments =
            if self.args.is_empty() { vec![self.path.clone()] } else { self.args.clone() };
        Ok(Hook {
            path: path("path of a hook", &self.path)?,
            arguments,
            environment: variables(&self.env)?,
            timeout: self.timeout.filter(|seconds| *seconds > 0),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The structure of a file from NVIDIA's `nvidia-ctk cdi generate`.
    const NVIDIA: &str = r#"---
cdiVersion: 0.5.0
containerEdits:
  deviceNodes:
  - path: /dev/nvidiactl
  env:
  - NVIDIA_VISIBLE_DEVICES=void
  hooks:
  - args:
    - nvidia-cdi-hook
    - update-ldcache
    - --folder
    - /usr/lib/x86_64-linux-gnu
    hookName: createContainer
    path: /usr/bin/nvidia-cdi-hook
  mounts:
  - containerPath: /usr/bin/nvidia-smi
    hostPath: /usr/bin/nvidia-smi
    options:
    - ro
    - nosuid
    - nodev
    - bind
devices:
- containerEdits:
    deviceNodes:
    - path: /dev/nvidia0
  name: "0"
kind: nvidia.com/gpu
"#;

    #[test]
    fn nvidia_file_is_read() {
        let devices = parse(NVIDIA, false).unwrap();
        let [device] = &devices[..] else { panic!("{devices:?}") };
        assert_eq!(device.name.to_string(), "nvidia.com/gpu=0");
        assert_eq!(device.own.nodes[0].path, PathBuf::from("/dev/nvidia0"));
        assert_eq!(device.common.hooks[0].arguments.len(), 4);
        assert!(device.common.mounts[0].read_only && device.unsupported.is_none());
        assert_eq!(device.common.environment["NVIDIA_VISIBLE_DEVICES"], "void");
    }

    fn json(version: &str, edits: &str) -> Result<Vec<Device>, InvalidFile> {
        let text = format!(
            r#"{{"cdiVersion": "{version}", "kind": "a.b/c", "containerEdits": {{}},
                "devices": [{{"name": "x", "containerEdits": {edits}}}]}}"#
        );
        parse(&text, true)
    }

    #[test]
    fn json_file_has_the_same_fields() {
        let edits = r#"{"deviceNodes": [{"path": "/dev/x", "type": "c", "major": 1, "minor": 5,
                        "permissions": "rw", "fileMode": 432, "gid": 7}], "additionalGids": [0, 44]}"#;
        let device = &json("0.7.0", edits).unwrap()[0];
        assert_eq!(device.own.rules()[0].to_string(), "c 1:5 rw");
        assert_eq!(device.own.groups, [44]);
    }

    #[test]
    fn mode_with_a_leading_zero_is_octal() {
        let with = |mode: &str| {
            let node = format!("{{path: /dev/x, type: c, major: 1, minor: 5, fileMode: {mode}}}");
            let device = format!("{{name: 007, containerEdits: {{deviceNodes: [{node}]}}}}");
            let text = format!("{{cdiVersion: 0.7.0, kind: a.b/c, devices: [{device}]}}");
            format!("{:?}", parse(&text, false).unwrap())
        };
        assert_eq!([with("0660"), with("0o660")], [with("432"), with("432")]);
        assert!(with("432").contains("007"));
    }

    #[test]
    fn invalid_files_are_rejected_with_the_reason() {
        let error = |version, edits| json(version, edits).unwrap_err().to_string();
        let gids = r#"{"additionalGids": [1]}"#;
        assert_eq!(error("0.5.0", gids), "additionalGids requires cdiVersion 0.7.0 or later");
        assert!(error("9.0.0", "{}").contains("1.1.0"));
        assert!(error("1.0.0", r#"{"unknown": 1}"#).contains("unknown field"));
        assert_eq!(error("1.0.0", r#"{"env": ["=x"]}"#), r#"invalid env "=x""#);
        let relative = r#"{"deviceNodes": [{"path": "dev/x"}]}"#;
        assert!(error("1.0.0", relative).contains("dev/x"));
        assert!(parse("kind: [", false).is_err());
    }

    #[test]
    fn devices_that_need_unsupported_edits_have_a_reason() {
        let hook = r#"{"hooks": [{"hookName": "poststop", "path": "/x"}]}"#;
        let device = &json("1.0.0", hook).unwrap()[0];
        assert_eq!(device.unsupported, Some("it has a hook other than createContainer"));
        let network = r#"{"netDevices": [{"hostInterfaceName": "a", "name": "b"}]}"#;
        assert!(json("1.1.0", network).unwrap()[0].unsupported.is_some());
    }
}
