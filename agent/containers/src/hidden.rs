//! Keeps files of the machine hidden from running containers when they are replaced.
//!
//! A mount hides each file. It belongs to the entry in the directory, so the kernel removes it when another file is
//! renamed to that name, as most programs do to replace a key. [`HiddenFiles`] notices this, and hides the new file in
//! all containers in which it is visible: at its own path and in volumes.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    ffi::{OsStr, OsString},
    fs::{self, File},
    io,
    mem::MaybeUninit,
    os::{
        fd::{AsFd, BorrowedFd, OwnedFd},
        unix::{ffi::OsStrExt as _, ffi::OsStringExt as _, fs::MetadataExt as _},
    },
    path::{Component, Path, PathBuf},
};

use nix::{
    sched::{CloneFlags, setns},
    sys::wait::waitpid,
    unistd::{ForkResult, geteuid},
};
use rustix::fs::inotify::{self, CreateFlags, WatchFlags};

use crate::{
    init::{exit, fork},
    mounts::cover,
};

/// Maximum number of symbolic links in a path, as in Linux.
const LINKS_MAX: usize = 40;
/// Size of the buffer for events in bytes. One of them has up to 272.
const EVENTS_BYTES: usize = 4096;

/// Files and directories that are hidden in containers.
#[derive(Debug)]
pub struct HiddenFiles {
    inotify: OwnedFd,
    /// Paths on the machine, which may contain symbolic links.
    paths: BTreeSet<PathBuf>,
    /// Names that lead to the files, for each watched directory.
    watched: HashMap<i32, BTreeSet<OsString>>,
}

/// A file system object, wherever it is mounted.
struct Object {
    /// Device and inode.
    id: (u64, u64),
    /// Device of the mount, as `major:minor`.
    device: String,
    /// Path from the root of its file system.
    path: PathBuf,
}

/// A line of `/proc/PID/mountinfo`.
#[derive(Debug, PartialEq, Eq)]
struct Mount {
    device: String,
    /// Directory of the file system that is mounted.
    root: PathBuf,
    point: PathBuf,
}

impl HiddenFiles {
    /// Prepares to watch files.
    ///
    /// # Errors
    /// The user has too many watching programs.
    pub fn new() -> io::Result<HiddenFiles> {
        Ok(HiddenFiles {
            inotify: inotify::init(CreateFlags::NONBLOCK | CreateFlags::CLOEXEC)?,
            paths: BTreeSet::new(),
            watched: HashMap::new(),
        })
    }

    /// Watches more files, which need not exist.
    pub fn add(&mut self, paths: &[PathBuf]) {
        let known = self.paths.len();
        self.paths.extend(paths.iter().cloned());
        if self.paths.len() > known {
            self.watch();
        }
    }

    /// Watches all directories through which the paths lead.
    fn watch(&mut self) {
        let lookups = self.paths.iter().flat_map(|path| lookups(path));
        for (directory, name) in lookups.collect::<BTreeSet<_>>() {
            let flags = WatchFlags::CREATE | WatchFlags::MOVED_TO | WatchFlags::ONLYDIR;
            // Fails for a missing directory, which is noticed when it is created.
            if let Ok(id) = inotify::add_watch(&self.inotify, &directory, flags) {
                self.watched.entry(id).or_default().insert(name);
            }
        }
    }

    /// Reads pending events. Returns whether one of the files may have been replaced.
    pub fn were_replaced(&mut self) -> bool {
        let mut buffer = [MaybeUninit::uninit(); EVENTS_BYTES];
        let mut events = inotify::Reader::new(&self.inotify, &mut buffer);
        let mut replaced = false;
        while let Ok(event) = events.next() {
            let names = self.watched.get(&event.wd());
            let name = event.file_name().map(|name| OsStr::from_bytes(name.to_bytes()));
            // Without a name: events were lost.
            replaced |= name.is_none_or(|name| names.is_some_and(|names| names.contains(name)));
        }
        if replaced {
            self.watch(); // links and directories may lead elsewhere now
        }
        replaced
    }

    /// Hides the files in the containers of these processes, where they are visible. The calling process must have a
    /// single thread.
    pub fn hide_in(&self, processes: impl IntoIterator<Item = u32>) {
        let own = mounts_of("self");
        let objects = self.paths.iter().filter_map(|path| Object::find(path, &own));
        let objects: Vec<Object> = objects.collect();
        let namespace = |pid: &str| fs::read_link(format!("/proc/{pid}/ns/mnt")).ok();
        let of_machine = namespace("self");
        let mut containers = BTreeMap::new();
        for process in processes {
            let process = process.to_string();
            if let Some(found) =
                namespace(&process).filter(|found| Some(found) != of_machine.as_ref())
            {
                containers.entry(found).or_insert(process);
            }
        }
        for process in containers.values() {
            let mounts = mounts_of(process);
            let places = objects.iter().flat_map(|object| object.places(&mounts));
            let places: Vec<(PathBuf, (u64, u64))> = places.collect();
            if places.is_empty() {
                continue;
            }
            match fork() {
                Ok(ForkResult::Child) => exit(hide(process, &places).is_err().into()),
                Ok(ForkResult::Parent { child }) => drop(waitpid(child, None)),
                Err(_) => {} // the next change tries it again
            }
        }
    }
}

impl AsFd for HiddenFiles {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.inotify.as_fd()
    }
}

/// Enters the mount namespace of a process, and hides files there.
fn hide(process: &str, places: &[(PathBuf, (u64, u64))]) -> io::Result<()> {
    let open = |kind: &str| File::open(format!("/proc/{process}/ns/{kind}"));
    let (user, mount) = (open("user")?, open("mnt")?);
    // The mounts of root's containers do not belong to their user namespace.
    let own = File::open("/proc/self/ns/user")?;
    if !geteuid().is_root() && user.metadata()?.ino() != own.metadata()?.ino() {
        setns(user, CloneFlags::CLONE_NEWUSER)?;
    }
    setns(mount, CloneFlags::CLONE_NEWNS)?;
    for (place, id) in places {
        // Another mount may cover the file already.
        if fs::metadata(place).is_ok_and(|found| (found.dev(), found.ino()) == *id) {
            cover(place).map_err(io::Error::other)?;
        }
    }
    Ok(())
}

impl Object {
    /// Finds a file of the machine. `None`: it does not exist.
    fn find(path: &Path, mounts: &[Mount]) -> Option<Object> {
        let path = path.canonicalize().ok()?;
        let found = path.metadata().ok()?;
        let around = mounts.iter().filter(|mount| path.starts_with(&mount.point));
        // The last one covers those before it.
        let mount = around.max_by_key(|mount| mount.point.as_os_str().len())?;
        Some(Object {
            id: (found.dev(), found.ino()),
            device: mount.device.clone(),
            path: below(&mount.root, path.strip_prefix(&mount.point).ok()?),
        })
    }

    /// Returns the paths at which a container with these mounts may see the file.
    fn places(&self, mounts: &[Mount]) -> impl Iterator<Item = (PathBuf, (u64, u64))> {
        let of_device = mounts.iter().filter(|mount| mount.device == self.device);
        of_device.filter_map(|mount| {
            let rest = self.path.strip_prefix(&mount.root).ok()?;
            Some((below(&mount.point, rest), self.id))
        })
    }
}

/// Joins two paths. Unlike `join`, adds no slash if the second one is empty.
fn below(directory: &Path, rest: &Path) -> PathBuf {
    match rest.as_os_str().is_empty() {
        true => directory.to_owned(),
        false => directory.join(rest),
    }
}

/// Returns the mounts that a process sees, in the order in which they were mounted.
fn mounts_of(process: &str) -> Vec<Mount> {
    let text = fs::read(format!("/proc/{process}/mountinfo")).unwrap_or_default();
    text.split(|byte| *byte == b'\n').filter_map(parse_mount).collect()
}

/// Returns whether a file system is mounted at a directory.
pub fn is_mount_point(directory: &Path) -> bool {
    let directory = fs::canonicalize(directory);
    directory.is_ok_and(|it| mounts_of("self").iter().any(|mount| mount.point == it))
}

fn parse_mount(line: &[u8]) -> Option<Mount> {
    let mut fields = line.split(|byte| *byte == b' ').skip(2);
    Some(Mount {
        device: String::from_utf8(fields.next()?.to_vec()).ok()?,
        root: unescaped(fields.next()?),
        point: unescaped(fields.next()?),
    })
}

/// Decodes spaces and other characters, which the kernel writes as `\040`.
fn unescaped(text: &[u8]) -> PathBuf {
    let (mut path, mut rest) = (Vec::new(), text);
    while let Some((first, after)) = rest.split_first() {
        let digits = after.get(..3).filter(|_| *first == b'\\');
        let digits = digits.and_then(|digits| std::str::from_utf8(digits).ok());
        match digits.and_then(|digits| u8::from_str_radix(digits, 8).ok()) {
            Some(byte) => {
                path.push(byte);
                rest = &after[3..];
            }
            None => {
                path.push(*first);
                rest = after;
            }
        }
    }
    OsString::from_vec(path).into()
}

/// Returns each directory in which the kernel looks up a name to find an absolute path, with the name. Includes those
/// behind symbolic links.
fn lookups(path: &Path) -> Vec<(PathBuf, OsString)> {
    let (mut lookups, mut at, mut links) = (Vec::new(), PathBuf::from("/"), 0);
    let mut left: Vec<PathBuf> = vec![path.to_owned()];
    while let Some(path) = left.pop() {
        let mut parts = path.components();
        let Some(part) = parts.next() else { continue };
        left.push(parts.as_path().to_owned());
        match part {
            Component::RootDir => at = PathBuf::from("/"),
            Component::ParentDir => {
                at.pop();
            }
            Component::CurDir | Component::Prefix(_) => {}
            Component::Normal(name) => {
                lookups.push((at.clone(), name.to_owned()));
                match fs::read_link(at.join(name)) {
                    Ok(target) if links < LINKS_MAX => {
                        links += 1;
                        left.push(target);
                    }
                    Ok(_) => return lookups,
                    Err(_) => at.push(name),
                }
            }
        }
    }
    lookups
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn replacing_a_file_or_a_link_to_it_is_noticed() {
        let place = tempfile::tempdir().unwrap();
        let place = place.path().canonicalize().unwrap();
        let at = |name: &str| place.join(name);
        for version in ["1", "2"] {
            fs::create_dir(at(version)).unwrap();
            fs::write(at(version).join("key"), version).unwrap();
        }
        symlink("1", at("current")).unwrap();
        fs::create_dir(at("tls")).unwrap();
        symlink("../current/key", at("tls/key")).unwrap();
        let mut hidden = HiddenFiles::new().unwrap();
        hidden.add(&[at("tls/key"), at("missing/key")]);
        let replace = |from: &str, to: &str| fs::rename(at(from), at(to)).unwrap();
        assert!(!hidden.were_replaced());
        fs::write(at("other"), "").unwrap();
        fs::write(at("1/other"), "").unwrap();
        assert!(!hidden.were_replaced(), "other files do not matter");
        fs::write(at("new"), "").unwrap();
        replace("new", "1/key");
        assert!(hidden.were_replaced());
        // As Kubernetes replaces volumes.
        symlink("2", at("next")).unwrap();
        replace("next", "current");
        assert!(hidden.were_replaced());
        fs::write(at("new"), "").unwrap();
        replace("new", "2/key");
        assert!(hidden.were_replaced(), "the new directory is watched");
        fs::create_dir(at("missing")).unwrap();
        assert!(hidden.were_replaced());
        fs::write(at("missing/key"), "").unwrap();
        assert!(hidden.were_replaced());
        assert!(!hidden.were_replaced());
    }

    #[test]
    fn file_is_found_in_volumes() {
        let lines = [
            r"21 1 8:1 / / rw - ext4 /dev/sda1 rw",
            r"22 21 8:2 /@ /srv rw shared:1 - btrfs /dev/sda2 rw",
            r"23 21 8:2 /@/my\040keys /etc/keys rw - btrfs /dev/sda2 rw",
        ];
        let mounts = lines.map(|line| parse_mount(line.as_bytes()).unwrap());
        let object =
            Object { id: (1, 2), device: "8:2".to_owned(), path: "/@/my keys/a.key".into() };
        let places: Vec<PathBuf> = object.places(&mounts).map(|(place, _)| place).collect();
        assert_eq!(places, [Path::new("/srv/my keys/a.key"), Path::new("/etc/keys/a.key")]);
    }
}
