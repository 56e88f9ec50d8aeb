//! Files and directories of a project that reach the agents as uploads.
//!
//! Each is an archive with one top entry, which agents unpack in the sandbox. The conversion only mounts these entries. The
//! caller packs the archives, and [adds](App::fetch_copy) them to the apps.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use serde_json::Value;
use types::UploadDigest;

use super::converting::Converter;
use super::earlier::plain;
use super::mounts::Mounts;
use super::stored_files::hash;
use super::values::text_of;
use crate::app::{App, External, Fetch, Flaw};

/// Key of a mount that decides what becomes of a writable directory.
const CHOICE: &str = "x-tepui";
/// Maximum number of characters of a file's name in the name of its copy.
const NAME_MAX: usize = 40;

/// The content of a copy.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Copied {
    /// A file or directory of this machine.
    Path(PathBuf),
    /// A file with this content and mode.
    Bytes(Vec<u8>, u32),
}

/// A directory of the project to which services write. It becomes a named volume, which is filled once.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct WrittenDirectory {
    /// Path on this machine. It may be missing.
    pub path: PathBuf,
    /// True if later changes on this machine are meant to have no effect.
    pub keeps: bool,
    /// True if the services mount the directory itself, because all agents run on this machine.
    pub is_mounted: bool,
}

/// Value of [`CHOICE`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Choice {
    Copy,
    Keep,
}

impl Choice {
    /// Reads the choice of a mount. `None`: it has none.
    pub(super) fn of(mount: &Value, at: &str) -> Result<Option<Choice>, Flaw> {
        match &mount[CHOICE] {
            Value::Null => Ok(None),
            value if value == "copy" => Ok(Some(Choice::Copy)),
            value if value == "keep" => Ok(Some(Choice::Keep)),
            _ => Err(Flaw::new(format!("{at}/{CHOICE}"), "expected copy or keep")),
        }
    }
}

/// Returns the top entry of the archive that fills a volume.
pub fn filling_of(volume: &str) -> String {
    format!("files.{volume}")
}

impl App {
    /// Makes agents unpack the archive of a copy in the sandbox. `name`: its top entry.
    pub fn fetch_copy(&mut self, name: &str, digest: UploadDigest) {
        self.fetch_upload(digest.uri(&format!("{name}.tar")), true);
    }

    /// Makes agents fetch an upload into the sandbox. The same archive is unpacked only once.
    pub fn fetch_upload(&mut self, uri: String, extract: bool) {
        if !extract || self.fetch.iter().all(|it| it.uri != uri) {
            self.fetch.push(Fetch {
                uri,
                extract,
                executable: false,
                cache: false,
                dest_path: None,
            });
        }
    }
}

impl Converter<'_> {
    /// Returns whether a path belongs to the user, and not to the machines of the cluster.
    pub(super) fn is_ours(&self, path: &Path) -> bool {
        path.starts_with(&self.project.directory)
            || self.home().is_some_and(|it| path.starts_with(it))
    }

    fn home(&self) -> Option<&Path> {
        let home = self.project.variables.get("HOME").map(Path::new);
        home.filter(|home| home.parent().is_some())
    }

    /// Returns a path in a form that is the same in each checkout of the project.
    fn portable(&self, path: &Path) -> PathBuf {
        let mut above = self.project.directory.ancestors().enumerate();
        let (steps, common) = above.find(|(_, it)| path.starts_with(it)).unwrap_or((0, path));
        let home = self.home().filter(|home| steps > 0 && home.starts_with(common));
        if let Some(rest) = home.and_then(|home| path.strip_prefix(home).ok()) {
            return Path::new("~").join(rest);
        }
        Path::new(&"../".repeat(steps)).join(path.strip_prefix(common).unwrap_or(path))
    }

    /// Returns the directories of the user that any service can write to, each with whether a mount of it has `keep`.
    pub(super) fn find_written_paths(&self) -> BTreeMap<PathBuf, bool> {
        let mut written = BTreeMap::new();
        let mounts = self.project.all.values().filter_map(|it| it["volumes"].as_array());
        for mount in mounts.flatten().filter(|mount| mount["read_only"] != true) {
            let source = text_of(&mount["source"]);
            let path = match mount["type"].as_str() {
                Some("bind") => source.map(PathBuf::from),
                _ => source.and_then(|volume| self.bound_directory(&volume)),
            };
            let choice = Choice::of(mount, "").ok().flatten();
            let path = path.filter(|path| self.is_ours(path) && !self.is_file(path));
            if let Some(path) = path.filter(|_| choice != Some(Choice::Copy)) {
                *written.entry(path).or_default() |= choice == Some(Choice::Keep);
            }
        }
        written
    }

    pub(super) fn is_file(&self, path: &Path) -> bool {
        self.files.exists(path) && !self.files.is_directory(path)
    }

    /// Notes the outermost written directory that contains a directory. Returns the mount of its volume. `None`: no service
    /// writes there.
    pub(super) fn note_written(&mut self, path: &Path) -> Option<External> {
        let root = path.ancestors().filter(|it| self.written_paths.contains_key(*it)).last()?;
        let name = self.project.volume_of_path(&self.portable(root));
        let (keeps, is_mounted) = (self.written_paths[root], self.target.is_local);
        self.written
            .insert(name.clone(), WrittenDirectory { path: root.into(), keeps, is_mounted });
        let mut volume = External::named(name);
        let below = path.strip_prefix(root).ok().map(|it| it.display().to_string());
        volume.subpath = below.filter(|it| !it.is_empty());
        volume.no_copy = true; // a mounted directory hides the files of the image
        Some(volume)
    }

    /// Mounts a copy of a file or directory, which each container gets anew.
    pub(super) fn mount_copy(
        &mut self,
        mounts: &mut Mounts,
        copied: Copied,
        target: &str,
        is_read_only: bool,
    ) {
        let (shown, identity) = match &copied {
            Copied::Path(path) => {
                let path = self.portable(path);
                (path.file_name().map(ToOwned::to_owned), path.display().to_string().into_bytes())
            }
            Copied::Bytes(content, mode) => (None, [&mode.to_be_bytes(), &content[..]].concat()),
        };
        let shown = plain(&shown.unwrap_or_default().to_string_lossy());
        let shown: String = shown.chars().take(NAME_MAX).collect();
        let name = format!("copy.{}.{shown}", hash(&identity));
        let name = name.trim_end_matches('.');
        mounts.add_path(Path::new(name), target, is_read_only);
        self.copies.insert(name.to_owned(), copied);
    }
}
