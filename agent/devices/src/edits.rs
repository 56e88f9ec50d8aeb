//! Changes to a container that give it access to devices.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::rules::{Access, Kind, Number, Rule};

/// Changes to a container that give it access to devices.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Edits {
    /// Environment variables.
    pub environment: BTreeMap<String, String>,
    /// Device files.
    pub nodes: Vec<Node>,
    /// Files and directories of the machine, such as the libraries of a driver.
    pub mounts: Vec<Mount>,
    /// Programs that prepare the files of the container.
    pub hooks: Vec<Hook>,
    /// Additional group ids of processes in the container.
    pub groups: Vec<u32>,
}

/// A device file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Node {
    /// Path in the container.
    pub path: PathBuf,
    /// Path on the machine.
    pub host_path: PathBuf,
    /// Type and number. `None`: those of the file on the machine.
    pub number: Option<Number>,
    /// Permissions of the file. `None`: all users of the container may use it.
    pub mode: Option<u32>,
    /// User id of its owner. `None`: root.
    pub uid: Option<u32>,
    /// Group id of its owner. `None`: root.
    pub gid: Option<u32>,
    /// How the container may use the device.
    pub access: Access,
}

/// A file or directory of the machine that is mounted in a container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mount {
    /// Path on the machine.
    pub source: PathBuf,
    /// Path in the container.
    pub target: PathBuf,
    /// Whether the mount is read-only.
    pub read_only: bool,
}

/// A program of the machine that runs before the processes of a container start. It gets the state
/// of the container as standard input, in the format of the OCI runtime specification.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hook {
    /// Path of the program.
    pub path: PathBuf,
    /// All of `argv`, including the name of the program.
    pub arguments: Vec<String>,
    /// Environment variables of the program.
    pub environment: BTreeMap<String, String>,
    /// Time limit in seconds. `None`: unlimited.
    pub timeout: Option<u32>,
}

impl Edits {
    /// Adds other changes. They replace variables, device files and mounts of the same name.
    pub fn merge(&mut self, other: &Edits) {
        let Edits { environment, nodes, mounts, hooks, groups } = other.clone();
        self.environment.extend(environment);
        self.nodes.retain(|old| nodes.iter().all(|new| new.path != old.path));
        self.nodes.extend(nodes);
        self.mounts.retain(|old| mounts.iter().all(|new| new.target != old.target));
        self.mounts.extend(mounts);
        let new = hooks.into_iter().filter(|hook| !self.hooks.contains(hook));
        let new: Vec<Hook> = new.collect();
        self.hooks.extend(new);
        self.groups.extend(groups);
    }

    /// Reads the numbers of device files that have none from the machine.
    ///
    /// # Errors
    /// A device file does not exist, or is not a device file.
    pub fn resolve(mut self) -> Result<Edits, String> {
        for node in &mut self.nodes {
            let number = node.find_number();
            let number = number
                .map_err(|error| format!("could not use {}: {error}", node.host_path.display()))?;
            node.number = Some(number);
        }
        Ok(self)
    }

    /// Returns the rules that allow the container to use its device files.
    pub fn rules(&self) -> Vec<Rule> {
        let rule = |node: &Node| Some(Rule::of(node.number?, node.access));
        self.nodes.iter().filter_map(rule).collect()
    }
}

impl Node {
    /// Returns a device file with the same path and number as on the machine.
    pub fn of_machine(path: PathBuf, access: Access) -> Node {
        Node {
            host_path: path.clone(),
            path,
            number: None,
            mode: None,
            uid: None,
            gid: None,
            access,
        }
    }

    /// Returns the type and number, which are read from the machine if necessary.
    ///
    /// # Errors
    /// The file does not exist, or is not a device file.
    pub fn find_number(&self) -> io::Result<Number> {
        if let Some(number) = self.number {
            return Ok(number);
        }
        let found = fs::metadata(&self.host_path)?;
        let kind = match found.file_type() {
            kind if kind.is_char_device() => Kind::Char,
            kind if kind.is_block_device() => Kind::Block,
            _ => return Err(io::Error::other("it is not a device file")),
        };
        Ok(Number::of(kind, found.rdev()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn device_numbers_are_read_from_the_machine() {
        let edits = |path: &str| Edits {
            nodes: vec![Node::of_machine(path.into(), Access::ALL)],
            ..Edits::default()
        };
        let null = edits("/dev/null").resolve().unwrap();
        assert_eq!(null.rules()[0].to_string(), "c 1:3 rwm");
        let error = edits("/etc").resolve().unwrap_err();
        assert_eq!(error, "could not use /etc: it is not a device file");
    }

    #[test]
    fn later_edits_replace_files_of_the_same_path() {
        let node = |path: &str, host: &str| Node {
            host_path: host.into(),
            ..Node::of_machine(path.into(), Access::ALL)
        };
        let mut edits = Edits {
            nodes: vec![node("/dev/a", "/dev/a"), node("/dev/b", "/dev/b")],
            ..Edits::default()
        };
        edits.merge(&Edits { nodes: vec![node("/dev/a", "/dev/c")], ..Edits::default() });
        assert_eq!(edits.nodes, [node("/dev/b", "/dev/b"), node("/dev/a", "/dev/c")]);
    }
}
