//! The directory of a local cluster: named by its user, temporary, or the usual one, which is kept while a volume has
//! data.

use std::fs::{self, File, Permissions};
use std::io::Write as _;
use std::net::{IpAddr, Ipv4Addr};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};
use archives::{Access, OutputFile};
use nix::unistd::geteuid;
use rand::Rng as _;

/// What happens to the directory when the cluster ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fate {
    /// Never deleted.
    Kept,
    /// Always deleted.
    Deleted,
    /// It is kept if a volume has data, and the next cluster on the same port continues there.
    KeptWithData,
}

/// The directory of a local cluster.
#[derive(Debug)]
pub struct Directory {
    path: PathBuf,
    fate: Fate,
    /// Keeps other clusters out of the usual directory. Those in other network namespaces can have the same port.
    _lock: Option<File>,
}

/// Returns the usual directory of the cluster at an address. `None`: the user has no home directory.
pub fn usual_path(ip: IpAddr, port: u16) -> Option<PathBuf> {
    let variable = |name| {
        let path = std::env::var_os(name).map(PathBuf::from);
        path.filter(|path| path.is_absolute())
    };
    let all = match variable("XDG_DATA_HOME") {
        Some(data) => data.join("tepui/up"),
        // Tasks of other users cannot enter the home directory of root.
        None if geteuid().is_root() => PathBuf::from("/var/lib/tepui-up"),
        None => variable("HOME")?.join(".local/share/tepui/up"),
    };
    Some(match ip == Ipv4Addr::LOCALHOST {
        true => all.join(port.to_string()),
        false => all.join(format!("{}-{port}", ip.to_string().replace(':', "."))),
    })
}

/// Returns whether a volume of an agent in the directory of a cluster has files, or may have some.
fn has_data(cluster: &Path) -> bool {
    let entries = |path: PathBuf| {
        let entries = fs::read_dir(path).into_iter().flatten().flatten();
        entries.map(|entry| entry.path())
    };
    // Each volume that a task has used has the label `labels/ROLE/ID.json`. Its files can be on another disk.
    entries(cluster.to_owned()).any(|agent| {
        let (labels, roles) = (agent.join("volumes/labels"), agent.join("volumes/roles"));
        let labelled = entries(labels.clone()).flat_map(entries);
        let labelled = labelled.filter_map(|label| {
            Some(roles.join(label.strip_prefix(&labels).ok()?.with_extension("")))
        });
        let mut volumes = entries(roles.clone()).flat_map(entries).chain(labelled);
        volumes.any(|volume| fs::read_dir(volume).map_or(true, |mut it| it.next().is_some()))
    })
}

impl Directory {
    /// Creates the directory `wanted`, or a temporary one.
    ///
    /// # Errors
    /// Fails if it cannot be created.
    pub fn make(wanted: Option<&Path>, keep: bool) -> Result<Directory> {
        let directory = match wanted {
            Some(path) => {
                let made = fs::create_dir_all(path).and_then(|()| fs::canonicalize(path));
                let path = made.with_context(|| format!("could not make {}", path.display()))?;
                Directory { path, fate: Fate::Kept, _lock: None }
            }
            None => {
                let template = std::env::temp_dir().join("tepui-up-XXXXXX");
                let path = nix::unistd::mkdtemp(&template);
                let path =
                    path.with_context(|| format!("could not make {}", template.display()))?;
                open_to_tasks(&path)
                    .with_context(|| format!("could not open {}", path.display()))?;
                Directory { path, fate: if keep { Fate::Kept } else { Fate::Deleted }, _lock: None }
            }
        };
        directory.with_logs()
    }

    /// Opens the usual directory. What an earlier cluster has left there is deleted, unless a volume has data and
    /// `is_fresh` is false.
    ///
    /// # Errors
    /// Fails if another cluster uses it, it is a symbolic link, or it cannot be created.
    pub fn usual(path: &Path, is_fresh: bool) -> Result<Directory> {
        // The target of a link can contain other files, which must not be deleted.
        if path.is_symlink() {
            bail!("{} is a symbolic link", path.display());
        }
        let failed = || format!("could not make {}", path.display());
        fs::create_dir_all(path).with_context(failed)?;
        let path = fs::canonicalize(path).with_context(failed)?;
        // The file stays beside the directory, so that all clusters lock the same one.
        let lock = File::create(path.with_added_extension("lock")).with_context(failed)?;
        if lock.try_lock().is_err() {
            bail!("another cluster uses {}", path.display());
        }
        if is_fresh || !has_data(&path) {
            agent::sandbox::remove(&path)?;
            fs::create_dir(&path).with_context(failed)?;
        }
        let private = fs::set_permissions(&path, Permissions::from_mode(0o700));
        let opened = private.and_then(|()| open_to_tasks(&path));
        opened.with_context(failed)?;
        let directory = Directory { path, fate: Fate::KeptWithData, _lock: Some(lock) };
        directory.with_logs()
    }

    fn with_logs(self) -> Result<Directory> {
        let logs = self.make_for("logs")?;
        let own = fs::set_permissions(&logs, Permissions::from_mode(0o700));
        own.with_context(|| format!("could not close {}", logs.display()))?;
        Ok(self)
    }

    /// Returns the path of the directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns what happens to the directory at the end.
    pub fn fate(&self) -> Fate {
        self.fate
    }

    /// Returns whether the directory is the usual one, and a volume in it has data.
    pub fn keeps_data(&self) -> bool {
        self.fate == Fate::KeptWithData && has_data(&self.path)
    }

    /// Creates a subdirectory.
    ///
    /// # Errors
    /// Fails if it cannot be created.
    pub fn make_for(&self, name: &str) -> Result<PathBuf> {
        let path = self.path.join(name);
        let made = fs::create_dir_all(&path);
        made.with_context(|| format!("could not make {}", path.display()))?;
        Ok(path)
    }

    /// Returns the file with the keys for secrets, and creates it if it is missing.
    pub(crate) fn key_file(&self) -> Result<PathBuf> {
        let path = self.path.join("secrets.key");
        if !path.exists() {
            let written = OutputFile::create_new(&path, Access::Private).and_then(|mut file| {
                writeln!(file, "{}", new_key())?;
                file.finish()
            });
            written.with_context(|| format!("could not write {}", path.display()))?;
        }
        Ok(path)
    }

    /// Returns the path of the log of a process.
    pub fn log(&self, name: &str) -> PathBuf {
        self.path.join("logs").join(format!("{name}.log"))
    }

    /// Deletes the directory, unless it is kept.
    ///
    /// # Errors
    /// Fails if it cannot be deleted.
    pub fn remove(self) -> Result<()> {
        if self.fate == Fate::Kept || self.keeps_data() {
            return Ok(());
        }
        let removed = agent::sandbox::remove(&self.path);
        removed.with_context(|| format!("could not remove {}", self.path.display()))
    }
}

/// Returns a random key of 256 bits, as hexadecimal digits.
pub fn new_key() -> String {
    let key: [u8; 32] = libproc::env::rng().random();
    key.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Lets tasks of other users pass through the directory to their sandboxes. Only agents of root run
/// such tasks.
fn open_to_tasks(path: &Path) -> std::io::Result<()> {
    match geteuid().is_root() {
        true => fs::set_permissions(path, Permissions::from_mode(0o711)),
        false => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_temporary_directory_is_deleted() {
        let temporary = Directory::make(None, false).unwrap();
        let path = temporary.path().to_owned();
        assert!(path.join("logs").is_dir());
        temporary.remove().unwrap();
        assert!(!path.exists());

        let parent = tempfile::tempdir().unwrap();
        let wanted = parent.path().join("a/b");
        let kept = Directory::make(Some(&wanted), false).unwrap();
        kept.remove().unwrap();
        assert!(wanted.is_dir());
    }

    #[test]
    fn usual_directory_is_kept_while_a_volume_has_data() {
        let parent = tempfile::tempdir().unwrap();
        let path = parent.path().join("5050");
        let volume = path.join("agent-2/volumes/roles/services/db.1.data-1");
        let first = Directory::usual(&path, false).unwrap();
        assert!(Directory::usual(&path, true).is_err());
        fs::create_dir_all(&volume).unwrap();
        first.remove().unwrap();
        assert!(!path.exists(), "the volume was empty");

        fs::create_dir_all(volume.join("orders")).unwrap();
        Directory::usual(&path, false).unwrap().remove().unwrap();
        assert!(volume.join("orders").exists());
        let fresh = Directory::usual(&path, true).unwrap();
        assert!(!volume.exists() && !fresh.keeps_data());

        // The files of this volume are on another disk.
        let labels = fresh.make_for("agent-1/volumes/labels/services").unwrap();
        fs::write(labels.join("db.1.data-1.json"), "{}").unwrap();
        assert!(fresh.keeps_data());
    }

    #[test]
    fn target_of_a_link_is_not_deleted() {
        let parent = tempfile::tempdir().unwrap();
        let (link, disk) = (parent.path().join("5050"), parent.path().join("disk"));
        fs::create_dir_all(disk.join("photos")).unwrap();
        std::os::unix::fs::symlink(&disk, &link).unwrap();
        assert!(Directory::usual(&link, false).is_err());
        assert!(disk.join("photos").exists());
    }
}
