//! Files and directories of a project that reach the agents as uploads.
//!
//! Each is an archive with one top entry, which agents unpack in the sandbox. The conversion only mounts these entries.
//! The caller packs the archives, and [adds](App::fetch_copy) them to the apps.

use std::path::{Path, PathBuf};

use serde_json::Value;
use small_code::{SortedMap, SortedSet};
use types::UploadDigest;

use super::converting::Converter;
use super::mounts::Mounts;
use super::project::Project;
use super::stored_files::hash;
use super::values::text_of;
use crate::app::{App, External, Fetch, Flaw};
use crate::project::{mount_around, plain};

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

/// The volume of a directory that is inside a mounted one.
pub(super) struct InnerMount {
    volume: External,
    /// Path of the outer directory in the container.
    outer: String,
    target: String,
    is_read_only: bool,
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

impl Project {
    /// Returns the path that a mount of a service names. `None`: it is a volume.
    fn mounted_path(&self, mount: &Value) -> Option<PathBuf> {
        let source = text_of(&mount["source"])?;
        if mount["type"] == "bind" { Some(source.into()) } else { self.bound_directory(&source) }
    }

    /// Makes the mounts of a directory read-only, and those inside it, if they have files and no `x-tepui`.
    pub fn mount_read_only(&mut self, directory: &Path, has_files: &dyn Fn(&Path) -> bool) {
        let before = self.clone();
        let selected = self.content.get_mut("services").and_then(Value::as_object_mut);
        let services =
            self.all.values_mut().chain(selected.into_iter().flat_map(|it| it.values_mut()));
        for mount in
            services.filter_map(|service| service.get_mut("volumes")?.as_array_mut()).flatten()
        {
            let path = before.mounted_path(mount).filter(|_| mount[CHOICE].is_null());
            if path.is_some_and(|path| path.starts_with(directory) && has_files(&path)) {
                mount["read_only"] = true.into();
            }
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
    pub(super) fn find_written_paths(&self) -> SortedMap<PathBuf, bool> {
        let mut written = SortedMap::new();
        let mounts = self.project.all.values().filter_map(|it| it["volumes"].as_array());
        for mount in mounts.flatten().filter(|mount| mount["read_only"] != true) {
            let path = self.project.mounted_path(mount);
            let choice = Choice::of(mount, "").ok().flatten();
            let path = path.filter(|path| self.is_ours(path) && !self.is_file(path));
            if let Some(path) = path.filter(|_| choice != Some(Choice::Copy)) {
                *written.entry(path).or_default() |= choice == Some(Choice::Keep);
            }
        }
        written
    }

    /// Warns if a path leads into a written directory, but is not part of its volume. `may_share`: false if it is
    /// always copied.
    pub(super) fn warn_if_unshared(&mut self, path: &Path, may_share: bool, at: &str) {
        if self.target.is_local {
            return;
        }
        let real = self.files.resolved(path);
        let mut written = self.written_paths.keys();
        let Some(directory) = written.find(|it| match path.starts_with(it) {
            true => !may_share,
            false => real.starts_with(self.files.resolved(it)),
        }) else {
            return;
        };
        let (shown, directory) = (path.display(), directory.display());
        let text = match may_share {
            true => format!(
                "{shown} and {directory} are joined by a symbolic link, which volumes do not follow: the service does not see \
                 what others write there. Use the path without the link in all mounts"
            ),
            false => format!(
                "{shown} is copied from this machine: the service never sees what is written to {directory}. To share it, \
                 mount that directory, or one inside it, in `volumes`. If no service changes it, move it out of there"
            ),
        };
        self.findings.warnings.push(Flaw::new(at, text));
    }

    pub(super) fn is_file(&self, path: &Path) -> bool {
        self.files.exists(path) && !self.files.is_directory(path)
    }

    fn volume_of(&self, directory: &Path) -> String {
        self.project.volume_of_path(&self.portable(directory))
    }

    /// Returns the innermost directory around a path that has a volume.
    fn with_volume<'p>(&self, path: &'p Path) -> Option<&'p Path> {
        let mut above = path.ancestors().filter(|it| self.is_ours(it));
        above.find(|it| self.existing.contains(&self.volume_of(it)))
    }

    /// Returns the name of the existing volume that contains a directory.
    pub(super) fn volume_around(&self, path: &Path) -> Option<String> {
        self.with_volume(path).map(|it| self.volume_of(it))
    }

    /// Returns whether a written directory inside the written directory `outer` gets a volume of its own, so that an
    /// edit of `outer` does not affect it.
    fn is_separate(&self, inner: &Path, outer: &Path) -> bool {
        let may_be_edited = self.files.exists(outer) && !self.files.is_empty_directory(outer);
        // Agents cannot create a missing mount point in a volume that is mounted read-only.
        let mounts = self.project.all.values().filter_map(|it| it["volumes"].as_array()).flatten();
        let mut read = mounts
            .filter(|it| it["read_only"] == true)
            .filter_map(|it| self.project.mounted_path(it));
        let is_between =
            |path: PathBuf| path != inner && inner.starts_with(&path) && path.starts_with(outer);
        may_be_edited && (self.files.exists(inner) || !read.any(is_between))
    }

    /// Returns the directory whose volume contains a directory: the innermost one that has a volume already, so that
    /// data stays where it is when mounts change, or else the innermost [separate](Self::is_separate) one. `None`: no
    /// service writes there, and the directory has no volume or does not `stay` in it.
    fn root_of<'p>(&self, path: &'p Path, stays: bool) -> Option<&'p Path> {
        let mut written = path.ancestors().filter(|it| self.written_paths.contains_key(*it));
        let outermost = written.clone().last();
        self.with_volume(path).filter(|_| stays || outermost.is_some()).or_else(|| {
            let outermost = outermost?;
            written.find(|it| *it == outermost || self.is_separate(it, outermost))
        })
    }

    /// Notes the [root](Self::root_of) of a directory, and returns the mount of its volume.
    pub(super) fn note_written(&mut self, path: &Path, stays: bool) -> Option<External> {
        let root = self.root_of(path, stays)?;
        let name = self.volume_of(root);
        let keeps = if self.written_paths.contains_key(root) {
            root.ancestors().any(|it| self.written_paths.get(it) == Some(&true))
        } else {
            let related = |it: &Path| it.starts_with(root) || root.starts_with(it);
            self.written_paths.iter().filter(|(it, _)| related(it)).all(|(_, keeps)| *keeps)
        };
        let is_mounted = self.target.is_local;
        self.written
            .insert(name.clone(), WrittenDirectory { path: root.into(), keeps, is_mounted });
        let mut volume = External::named(name);
        let below = path.strip_prefix(root).ok().map(|it| it.display().to_string());
        volume.subpath = below.filter(|it| !it.is_empty());
        volume.no_copy = true; // a mounted directory hides the files of the image
        Some(volume)
    }

    /// Notes the directories inside a written one that have volumes of their own.
    pub(super) fn note_inner_volumes(&mut self, path: &Path, outer: &str, is_read_only: bool) {
        let named = self.existing.iter().filter_map(|name| self.project.path_of_volume(name));
        let named = named.map(|it| self.project.directory.join(it));
        let mut inner = named.chain(self.written_paths.keys().cloned()).collect::<SortedSet<_>>();
        inner.retain(|it| it != path && self.root_of(it, true) == Some(it.as_path()));
        for directory in &inner {
            let Ok(below) = directory.strip_prefix(path) else { continue };
            let target = Path::new(outer).join(below).display().to_string();
            if let Some(volume) =
                self.note_written(directory, false).filter(|_| !self.target.is_local)
            {
                let outer = outer.to_owned();
                self.inner_mounts.push(InnerMount { volume, outer, target, is_read_only });
            }
        }
    }

    /// Adds the [inner volumes](Self::note_inner_volumes) to their app, except where another of its mounts hides them.
    pub(super) fn with_inner_mounts(&mut self, mut app: App) -> App {
        let mut mounts = std::mem::take(&mut self.inner_mounts);
        mounts.retain(|inner| {
            let around = mount_around(&app, &inner.target);
            around.is_some_and(|it| Path::new(&it.container_path) == Path::new(&inner.outer))
        });
        for mount in mounts {
            app.add_external(mount.volume, &mount.target, mount.is_read_only);
        }
        app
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
