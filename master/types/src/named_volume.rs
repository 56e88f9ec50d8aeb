//! Volumes with a name in a role, which any number of tasks on their machine can mount.

use std::collections::BTreeSet;
use std::fmt;
use std::path::{Component, Path};
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::Role;

/// Maximum length of the name of a volume, in bytes.
pub const MAX_VOLUME_NAME_BYTES: usize = 255;
/// Maximum number of writers in a label. Bounds the list of all volumes, which is one message.
const WRITERS_MAX: usize = 8;
/// Maximum number of former names in a label. Bounds the size of the list of all volumes.
const FORMER_NAMES_MAX: usize = 4;

/// The name and history of a volume. Its agent stores them with the files, and the masters keep a copy.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct VolumeLabel {
    /// Name of the volume, unique in its role.
    pub name: String,
    /// Compose project that owns the volume. `None`: it was created by name.
    pub project: Option<String>,
    /// True from a rename until a project declares the new name. That project then owns the volume.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_renamed: bool,
    /// The last names that the volume had before a rename, the oldest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub former_names: Vec<String>,
    /// The services that have last written the files, one for each name of an image, the oldest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub writers: Vec<VolumeWriter>,
    /// User of the operating system whose tasks may mount the volume, besides root. `None`: all users.
    pub user: Option<String>,
    /// Client that has created the volume. `None`: unknown.
    pub creator: Option<String>,
    /// Paths at which its project mounts the volume.
    pub paths: Vec<String>,
    /// Services with which its project has mounted it last. Of many, only some are listed.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub services: BTreeSet<VolumeService>,
    /// Source of the first content, as its creator has described it. `None`: the image.
    pub origin: Option<String>,
    /// True if the size of the volume limits its files. Otherwise the size follows them.
    pub is_limited: bool,
    /// True if another volume has taken its place, so tasks no longer find it by its id.
    pub is_abandoned: bool,
    /// Number of changes of the fields above. The copy with the higher number is the valid one.
    pub revision: u64,
    /// Number of tasks that have started with the volume. A disk with a lower number is an older copy.
    pub starts: u64,
}

/// A service that writes to a volume. Another version of its image, or another user, may be unable to read the files.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct VolumeWriter {
    /// ID of its app.
    pub app: String,
    /// Name of its image, in the same form for all spellings.
    pub image: String,
    /// Digest of the image. Empty unless release 0.1.5 has recorded it.
    pub digest: String,
    /// Directories that the image declares as volumes. Empty unless release 0.1.5 has recorded them.
    pub volumes: Vec<String>,
    /// True if it runs as the user of its task, and not as that of its image.
    pub as_submitter: bool,
}

/// A service that mounts a volume. Its text is `db`, or `db.2` for the volume of an instance.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct VolumeService {
    /// Name of the service in its Compose file, or else the ID of its app.
    pub name: String,
    /// Number of the instance that has the volume for itself. `None`: all instances mount it.
    pub instance: Option<u32>,
}

impl VolumeService {
    /// Describes a service, or one of its instances.
    pub fn new(name: impl Into<String>, instance: Option<u32>) -> VolumeService {
        VolumeService { name: name.into(), instance }
    }
}

impl fmt::Display for VolumeService {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)?;
        self.instance.map_or(Ok(()), |number| write!(f, ".{number}"))
    }
}

impl VolumeLabel {
    /// Creates the label of a volume without a limit.
    pub fn new(name: impl Into<String>) -> VolumeLabel {
        VolumeLabel { name: name.into(), ..VolumeLabel::default() }
    }

    /// Gives the volume another name, and records the present one.
    pub fn rename(&mut self, name: String) {
        self.former_names.retain(|it| *it != name);
        self.former_names.push(std::mem::replace(&mut self.name, name));
        self.former_names.drain(..self.former_names.len().saturating_sub(FORMER_NAMES_MAX));
    }

    /// Records a writer in place of those with the same app or image. Keeps only the latest ones.
    pub fn add_writer(&mut self, writer: &VolumeWriter) {
        let is_same = |it: &VolumeWriter| {
            (&it.image, &it.digest, it.as_submitter)
                == (&writer.image, &writer.digest, writer.as_submitter)
        };
        self.writers.retain(|it| is_same(it) || it.app != writer.app && it.image != writer.image);
        if !self.writers.iter().any(is_same) {
            self.writers.push(writer.clone());
            self.writers.drain(..self.writers.len().saturating_sub(WRITERS_MAX));
        }
    }

    /// Returns whether a task of this user may mount the volume. `None`: the user of the agent.
    pub fn allows(&self, user: Option<&str>) -> bool {
        self.user.is_none() || matches!(user, None | Some("root")) || self.user.as_deref() == user
    }
}

/// The mount of a named volume in a container.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct VolumeMount {
    /// Name of the volume.
    pub name: String,
    /// Id of the volume, which a rename does not change. `None`: the volume that has the name when the task starts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// Path in the container: absolute, or relative to the sandbox.
    pub path: String,
    /// True if the task cannot write to the volume.
    pub read_only: bool,
    /// Directory in the volume to mount, created if missing. `None`: the whole volume.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub subpath: Option<String>,
    /// True if an empty volume does not get the files of the image.
    pub no_copy: bool,
    /// Directory in the sandbox whose files a new volume gets, once. `None`: an empty volume gets those of the image.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fill_from: Option<String>,
}

/// The reason why the name or the mount of a volume is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
#[non_exhaustive]
pub enum InvalidMount {
    /// The name is invalid.
    #[error(
        "invalid volume name {0:?}: use at most {MAX_VOLUME_NAME_BYTES} letters, digits, '_', '.' and '-', and begin with a \
         letter or digit"
    )]
    Name(String),
    /// The text does not have the form of a mount.
    #[error("expected NAME:/PATH or NAME:/PATH:OPTIONS, found {0:?}")]
    Format(String),
    /// The option is unknown.
    #[error("unknown option {0:?} of a volume: expected ro, rw, nocopy or subpath=DIRECTORY")]
    Option(String),
    /// The path in the container is invalid.
    #[error("a volume cannot be mounted at {0:?}: use a path below /, without '..'")]
    Path(String),
    /// A path in the volume or in the sandbox is invalid.
    #[error("invalid directory {0:?} for a volume: use a relative path without '..'")]
    Directory(String),
}

/// Checks the name of a volume. The rule is that of Docker.
///
/// # Errors
/// The name is empty, too long, or has other characters.
pub fn check_volume_name(name: &str) -> Result<(), InvalidMount> {
    let is_valid = name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name.len() <= MAX_VOLUME_NAME_BYTES
        && name.chars().all(|it| it.is_ascii_alphanumeric() || "_.-".contains(it));
    if is_valid { Ok(()) } else { Err(InvalidMount::Name(name.chars().take(300).collect())) }
}

impl VolumeMount {
    /// Creates a writable mount of a whole volume.
    pub fn new(name: impl Into<String>, path: impl Into<String>) -> VolumeMount {
        VolumeMount { name: name.into(), path: path.into(), ..VolumeMount::default() }
    }

    /// Checks the name and the paths.
    ///
    /// # Errors
    /// The name is invalid, or a path leads out of the container, the volume or the sandbox.
    pub fn validate(&self) -> Result<(), InvalidMount> {
        let is_below = |path: &str| {
            let parts = || Path::new(path).components();
            parts().any(|part| matches!(part, Component::Normal(_)))
                && parts().all(|part| part != Component::ParentDir)
                && !path.contains('\0')
        };
        check_volume_name(&self.name)?;
        if !is_below(&self.path) {
            return Err(InvalidMount::Path(self.path.clone()));
        }
        let mut directories = self.subpath.iter().chain(&self.fill_from);
        match directories.find(|path| path.starts_with('/') || !is_below(path)) {
            Some(path) => Err(InvalidMount::Directory(path.clone())),
            None => Ok(()),
        }
    }
}

impl FromStr for VolumeMount {
    type Err = InvalidMount;

    /// Parses `NAME:/PATH`, or `NAME:/PATH:OPTIONS` with `ro`, `rw`, `nocopy` and `subpath=DIRECTORY`.
    fn from_str(text: &str) -> Result<VolumeMount, InvalidMount> {
        let (name, rest) =
            text.split_once(':').ok_or_else(|| InvalidMount::Format(text.to_owned()))?;
        let (path, options) = rest.split_once(':').unwrap_or((rest, "rw"));
        let mut mount = VolumeMount::new(name, path);
        for option in options.split(',') {
            match (option, option.strip_prefix("subpath=")) {
                ("ro" | "rw", _) => mount.read_only = option == "ro",
                ("nocopy", _) => mount.no_copy = true,
                (_, Some(subpath)) => mount.subpath = Some(subpath.to_owned()),
                (_, None) => return Err(InvalidMount::Option(option.to_owned())),
            }
        }
        mount.validate()?;
        Ok(mount)
    }
}

impl fmt::Display for VolumeMount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.name, self.path)?;
        let subpath = self.subpath.as_ref().map(|subpath| format!("subpath={subpath}"));
        let options =
            [self.read_only.then_some("ro"), self.no_copy.then_some("nocopy"), subpath.as_deref()];
        for (index, option) in options.into_iter().flatten().enumerate() {
            write!(f, "{}{option}", if index == 0 { ':' } else { ',' })?;
        }
        Ok(())
    }
}

impl Role {
    /// Returns the role that has the named volumes of this one. Nothing can be reserved for `*`, so it uses `services`.
    #[must_use]
    pub fn for_volumes(&self) -> Role {
        if self.is_any() { Role::new("services").expect("a valid role") } else { self.clone() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mounts_have_the_format_of_docker() {
        for text in ["data:/data", "a.1_b:cache:ro", "data:/d:ro,nocopy,subpath=a/b"] {
            assert_eq!(text.parse::<VolumeMount>().unwrap().to_string(), text);
        }
        for (text, named) in [
            ("data", "NAME:/PATH"),
            ("-data:/d", "volume name"),
            ("a/b:/d", "volume name"),
            ("data:/", "mounted at"),
            ("data:/a/../b", "mounted at"),
            ("data:/d:10GB", "unknown option"),
            ("data:/d:subpath=../other", "relative path"),
            ("data:/d:subpath=/etc", "relative path"),
        ] {
            let error = text.parse::<VolumeMount>().unwrap_err().to_string();
            assert!(error.contains(named), "{text}: {error}");
        }
    }
}
