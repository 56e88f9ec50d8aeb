//! Device files of a container, and what else its devices need: mounts of the machine's files, and
//! hooks.

use std::{
    ffi::OsStr,
    fs, io,
    os::{
        fd::{AsRawFd, OwnedFd},
        unix::{
            fs::{FileTypeExt as _, MetadataExt as _, PermissionsExt as _, chown, symlink},
            process::CommandExt as _,
        },
    },
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::Duration,
};

use devices::{Access, Edits, Hook, Kind, Node, Number, Rule, permits};
use nix::{
    errno::Errno,
    mount::MsFlags,
    sys::stat::{Mode, SFlag, makedev, mknod},
    unistd::{chdir, fchdir, pivot_root},
};
use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    process::{Pid, PidfdFlags, pidfd_open},
};
use serde_json::json;

use super::{attach, bind, hold, is_directory, make_point};
use crate::Container;

/// Directory for device files.
const DEV: &str = "/dev";
/// Permissions of a device file that all users may use.
const EVERYBODY: u32 = 0o666;
/// Version of the OCI runtime specification that hooks get.
const OCI_VERSION: &str = "1.0.2";

/// Files of the machine that the devices of a container need. They are opened before its root
/// changes.
pub(super) struct Held<'a> {
    edits: &'a Edits,
    /// Device files, if they exist on the machine.
    nodes: Vec<Option<OwnedFd>>,
    mounts: Vec<OwnedFd>,
    /// Root directory of the machine, if there are hooks.
    machine: Option<OwnedFd>,
}

impl Held<'_> {
    pub(super) fn of(edits: &Edits) -> Result<Held<'_>, String> {
        let nodes = edits.nodes.iter().map(|node| hold(&node.host_path).ok());
        let mounts = edits.mounts.iter().map(|mount| hold(&mount.source));
        let has_hooks = !edits.hooks.is_empty();
        Ok(Held {
            edits,
            nodes: nodes.collect(),
            mounts: mounts.collect::<Result<_, _>>()?,
            machine: has_hooks.then(|| hold(Path::new("/"))).transpose()?,
        })
    }

    /// Creates the device files and mounts in a container with an image, which is now the root.
    pub(super) fn mount(&self) -> Result<(), String> {
        let top = Path::new("/");
        for (node, held) in self.edits.nodes.iter().zip(&self.nodes) {
            // Refuses links in the image that lead to files of the machine.
            make_point(top, node.path.parent().unwrap_or(top), true, None)?;
            let _ = fs::remove_file(&node.path); // the image's own, or a basic device
            let path = make_point(top, &node.path, false, None)?;
            make_node(&path, node, held.as_ref())?;
        }
        for (mount, held) in self.edits.mounts.iter().zip(&self.mounts) {
            let target = make_point(top, &mount.target, is_directory(held), None)?;
            bind(held, &target, mount.read_only)?;
        }
        Ok(())
    }

    /// Runs the hooks of a container with an image. They see the files of the machine, and those of
    /// the container in a directory below. `old_root`: where the files of the machine are, relative to the image.
    pub(super) fn run_hooks(&self, container: &Container, old_root: &Path) -> Result<(), String> {
        let Some(machine) = &self.machine else {
            return Ok(());
        };
        let step = |what: &str, errno: Errno| {
            let error = io::Error::from(errno);
            format!("could not {what} for the hooks of a device: {error}")
        };
        // The sandbox is already mounted in the container. Here, a temporary file system hides it.
        fchdir(machine).map_err(|errno| step("return to the machine", errno))?;
        let bundle = &container.sandbox;
        let here = bundle.strip_prefix("/").unwrap_or(bundle);
        attach(Some("tmpfs"), here, Some("tmpfs"), super::QUIET, Some("mode=700,size=64k"))?;
        let root = here.join("rootfs");
        fs::create_dir(&root)
            .map_err(|error| format!("could not make {}: {error}", root.display()))?;
        pivot_root(".", &root).map_err(|errno| step("change the root", errno))?;
        chdir("/").map_err(|errno| step("enter the machine", errno))?;
        let mut hooks = self.edits.hooks.iter();
        let ran = write_bundle(bundle).and_then(|()| hooks.try_for_each(|hook| run(hook, bundle)));
        chdir(&bundle.join("rootfs"))
            .and_then(|()| pivot_root(".", old_root))
            .map_err(|errno| step("return to the container", errno))?;
        ran
    }
}

/// Writes the part of the OCI configuration that hooks use to find the files of the container.
fn write_bundle(bundle: &Path) -> Result<(), String> {
    let config = json!({
        "ociVersion": OCI_VERSION,
        "root": {"path": bundle.join("rootfs")},
    });
    let file = bundle.join("config.json");
    fs::write(&file, config.to_string())
        .map_err(|error| format!("could not write {}: {error}", file.display()))
}

/// Runs a hook, and waits for it.
fn run(hook: &Hook, bundle: &Path) -> Result<(), String> {
    let state = json!({
        "ociVersion": OCI_VERSION,
        "id": bundle.file_name().map(OsStr::to_string_lossy),
        "status": "creating",
        "pid": std::process::id(),
        "bundle": bundle,
    });
    let run = || {
        let (name, arguments) = match hook.arguments.split_first() {
            Some((name, arguments)) => (OsStr::new(name), arguments),
            None => (hook.path.as_os_str(), &[][..]),
        };
        let mut child = Command::new(&hook.path)
            .arg0(name)
            .args(arguments)
            .env_clear()
            .envs(&hook.environment)
            .current_dir(bundle)
            .stdin(Stdio::piped())
            .spawn()?;
        if let Some(mut input) = child.stdin.take() {
            // Fails if the hook does not read its input.
            let _ = io::Write::write_all(&mut input, state.to_string().as_bytes());
        }
        if let Some(limit) = hook.timeout
            && !ends_within(child.id(), Duration::from_secs(limit.into()))?
        {
            child.kill()?;
            child.wait()?;
            return Err(io::Error::other(format!("it did not end within {limit} s")));
        }
        match child.wait()? {
            status if status.success() => Ok(()),
            status => {
                Err(io::Error::other(format!("{status}; its output is in the log of the task")))
            }
        }
    };
    run().map_err(|error: io::Error| {
        format!("the hook {} of a device failed: {error}", hook.path.display())
    })
}

/// Returns whether a child process ends within this time.
fn ends_within(pid: u32, limit: Duration) -> io::Result<bool> {
    let pid = Pid::from_raw(pid as i32).ok_or(io::ErrorKind::InvalidInput)?;
    let process = pidfd_open(pid, PidfdFlags::empty())?;
    let limit = Timespec { tv_sec: limit.as_secs() as i64, tv_nsec: 0 };
    let ended = poll(&mut [PollFd::new(&process, PollFlags::IN)], Some(&limit))?;
    Ok(ended > 0)
}

/// Creates the device files of a container that sees the files of the machine. It gets its own
/// `/dev`, without devices that it may not open.
///
/// Mounts that have another path in the container are made too. Hooks are not run, since they would
/// change the files of the machine.
pub(super) fn in_place(container: &Container) -> Result<(), String> {
    let edits = &container.devices;
    if !edits.nodes.is_empty() {
        let limits = container.cgroup.as_ref().map(|cgroup| &cgroup.limits);
        let rules = limits.and_then(|limits| limits.devices.as_deref());
        own_dev(rules)
            .map_err(|error| format!("could not make a /dev for the container: {error}"))?;
    }
    for node in &edits.nodes {
        if !node.path.starts_with(DEV) {
            return Err(format!(
                "the device file {} is outside of /dev, which requires a task with an image",
                node.path.display()
            ));
        }
        let _ = fs::remove_file(&node.path); // copied from the machine
        make_node(&make_point(Path::new("/"), &node.path, false, None)?, node, None)?;
    }
    let elsewhere = edits.mounts.iter().filter(|mount| mount.source != mount.target);
    for mount in elsewhere {
        bind(&hold(&mount.source)?, &mount.target, mount.read_only)?;
    }
    Ok(())
}

/// Mounts a new `/dev` with the files of the current one, except for devices that the rules forbid.
fn own_dev(rules: Option<&[Rule]>) -> io::Result<()> {
    let machine = hold(Path::new(DEV)).map_err(io::Error::other)?;
    let options = Some("mode=755,size=64k");
    attach(Some("tmpfs"), Path::new(DEV), Some("tmpfs"), MsFlags::MS_NOSUID, options)
        .map_err(io::Error::other)?;
    let from = PathBuf::from(format!("/proc/self/fd/{}", machine.as_raw_fd()));
    let file_system = fs::metadata(&from)?.dev();
    let may_open = |number: Number| {
        let [read, write] = [(true, false), (false, true)].map(|(read, write)| Access {
            read,
            write,
            create: false,
        });
        rules.is_none_or(|rules| permits(rules, number, read) || permits(rules, number, write))
    };
    copy_files(&from, Path::new(DEV), file_system, &may_open)
}

/// Copies device files, symbolic links and directories. Everything else is mounted, and so are other
/// file systems.
fn copy_files(
    from: &Path,
    to: &Path,
    file_system: u64,
    may_open: &dyn Fn(Number) -> bool,
) -> io::Result<()> {
    for entry in fs::read_dir(from)? {
        let (from, to) = {
            let name = entry?.file_name();
            (from.join(&name), to.join(&name))
        };
        let Ok(found) = fs::symlink_metadata(&from) else {
            continue; // removed meanwhile
        };
        let kind = found.file_type();
        let number = if kind.is_char_device() {
            Some(Number::of(Kind::Char, found.rdev()))
        } else if kind.is_block_device() {
            Some(Number::of(Kind::Block, found.rdev()))
        } else {
            None
        };
        match number {
            Some(number) if may_open(number) => {
                let node = Node {
                    number: Some(number),
                    mode: Some(found.mode() & 0o7777),
                    uid: Some(found.uid()),
                    gid: Some(found.gid()),
                    ..Node::of_machine(from.clone(), Access::ALL)
                };
                make_node(&to, &node, None).map_err(io::Error::other)?;
            }
            Some(_) => {}
            None if kind.is_symlink() => symlink(fs::read_link(&from)?, &to)?,
            None if kind.is_dir() && found.dev() == file_system => {
                fs::create_dir(&to)?;
                fs::set_permissions(&to, found.permissions())?;
                copy_files(&from, &to, file_system, may_open)?;
            }
            None => {
                if kind.is_dir() {
                    fs::create_dir(&to)?;
                } else {
                    fs::File::create_new(&to)?;
                }
                let mounted = hold(&from).and_then(|held| bind(&held, &to, false));
                mounted.map_err(io::Error::other)?;
            }
        }
    }
    Ok(())
}

/// Creates a device file. `held` is the file on the machine, which is mounted if the process may not
/// create device files.
fn make_node(path: &Path, node: &Node, held: Option<&OwnedFd>) -> Result<(), String> {
    let failed = |error: io::Error| format!("could not make {}: {error}", path.display());
    let number = node.find_number().map_err(failed)?;
    let kind = match number.kind {
        Kind::Char => SFlag::S_IFCHR,
        Kind::Block => SFlag::S_IFBLK,
    };
    // The container's own rules decide who may use the device, unless the owner is given.
    let mode = match (node.mode, node.uid.or(node.gid)) {
        (Some(mode), Some(_)) => mode,
        (mode, _) => mode.unwrap_or(0) | EVERYBODY,
    };
    let _ = fs::remove_file(path); // the target of a mount
    let device = makedev(number.major.into(), number.minor.into());
    match (mknod(path, kind, Mode::empty(), device), held) {
        (Ok(()), _) => {}
        (Err(Errno::EPERM), Some(held)) => {
            fs::File::create_new(path).map_err(failed)?;
            return bind(held, path, false);
        }
        (Err(errno), _) => return Err(failed(errno.into())),
    }
    chown(path, node.uid, node.gid)
        .and_then(|()| fs::set_permissions(path, fs::Permissions::from_mode(mode)))
        .map_err(failed)
}
