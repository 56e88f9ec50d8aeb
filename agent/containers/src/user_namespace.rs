//! User namespaces, in which an ordinary user may create mounts and other namespaces.

use std::{
    fs::{self, File},
    io::{self, Read as _, Write as _},
    path::Path,
    process::Command,
};

use nix::{
    errno::Errno,
    fcntl::OFlag,
    mount::mount,
    sched::{CloneFlags, unshare},
    sys::wait::{WaitStatus, waitpid},
    unistd::{ForkResult, Pid, User, getegid, geteuid, getpid, pipe2},
};
use serde::{Deserialize, Serialize};

use crate::{
    Ids,
    init::{exit, fork},
    joining::become_user,
    mounts::QUIET,
    text::read_text,
};

/// Programs that assign the ids of `/etc/subuid` and `/etc/subgid` to a user namespace.
const MAPPERS: [&str; 2] = ["newuidmap", "newgidmap"];
/// Files with the additional ids of users.
const SUBORDINATES: [&str; 2] = ["/etc/subuid", "/etc/subgid"];

/// Ids in the user namespace of a container. Its root is the user who creates it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserNamespace {
    /// Ranges of user ids and group ids on the machine for the ids from 1 in the container. `None`:
    /// it has only root.
    pub others: Option<[IdRange; 2]>,
}

/// A range of ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdRange {
    /// First id.
    pub first: u32,
    /// Number of ids.
    pub count: u32,
}

impl UserNamespace {
    /// Returns the namespace that the current user may create for containers, with other users if
    /// possible.
    ///
    /// # Errors
    /// The kernel or a security policy does not allow it.
    pub fn detect() -> Result<UserNamespace, String> {
        let (all, only_root) = (UserNamespace::with_others(), UserNamespace::default());
        match all.others.is_some() && all.run(try_mounts).is_ok() {
            true => Ok(all),
            false => only_root.run(try_mounts).map(|()| only_root),
        }
    }

    /// Returns the namespace with all ids that the current user may assign.
    fn with_others() -> UserNamespace {
        let (uid, name) = (geteuid(), User::from_uid(geteuid()).ok().flatten());
        let name = name.map_or(String::new(), |user| user.name);
        let range = |file| {
            let text = read_text(file).unwrap_or_default();
            subordinate(&text, &name, uid.as_raw())
        };
        let [users, groups] = SUBORDINATES.map(range);
        let others = users.zip(groups).map(|(users, groups)| [users, groups]);
        UserNamespace { others: others.filter(|_| MAPPERS.into_iter().all(is_installed)) }
    }

    /// Moves the calling process to a new user namespace, as its root. The process must have a
    /// single thread.
    ///
    /// # Errors
    /// The kernel or a security policy does not allow it.
    pub fn enter(&self) -> Result<(), String> {
        let Some(others) = self.others else {
            return enter_as((0, 0)).map_err(|error| text(&error));
        };
        let (me, own) = (getpid(), [geteuid().as_raw(), getegid().as_raw()]);
        let (wait, entered) = pipe2(OFlag::O_CLOEXEC).map_err(|errno| text(&errno.into()))?;
        // The ids can only be assigned by a process outside, and only after the namespace exists.
        match fork().map_err(|errno| text(&errno.into()))? {
            ForkResult::Child => {
                drop(entered);
                let _ = File::from(wait).read(&mut [0]); // ends when the other end is closed
                let assigned = assign(me, own, others);
                exit(i32::from(assigned.is_err()))
            }
            ForkResult::Parent { child } => {
                let unshared = unshare(CloneFlags::CLONE_NEWUSER);
                drop(entered);
                let assigned = waitpid(child, None);
                unshared.map_err(|errno| text(&errno.into()))?;
                match assigned {
                    Ok(WaitStatus::Exited(_, 0)) => Ok(()),
                    _ => Err(format!(
                        "could not assign the ids of {} to a container with newuidmap",
                        SUBORDINATES[0]
                    )),
                }
            }
        }
    }

    /// Switches to a user in the namespace of a container, which the calling process has joined. A
    /// user without ids of its own, or one `of_machine`, gets the rights of the namespace's root.
    pub(crate) fn become_user(&self, ids: &Ids, of_machine: bool) -> Result<(), String> {
        let Ids { uid, gid, groups } = ids;
        match self.owner(ids, of_machine) {
            _ if (*uid, *gid) == (0, 0) => Ok(()),
            (0, 0) => enter_as((*uid, *gid)).map_err(|error| text(&error)),
            _ => become_user(*uid, *gid, groups),
        }
    }

    /// Returns the ids in the namespace that own the files of a user. See
    /// [`UserNamespace::become_user`].
    pub(crate) fn owner(&self, ids: &Ids, of_machine: bool) -> (u32, u32) {
        let Ids { uid, gid, .. } = *ids;
        match self.others {
            Some([users, others]) if !of_machine && uid <= users.count && gid <= others.count => {
                (uid, gid)
            }
            _ => (0, 0),
        }
    }

    /// Calls `work` as root of the namespace, in a child process.
    ///
    /// # Errors
    /// The namespace could not be created, or `work` failed.
    pub fn run(&self, work: impl FnOnce() -> Result<(), String>) -> Result<(), String> {
        let (answer, question) = pipe2(OFlag::O_CLOEXEC).map_err(|errno| text(&errno.into()))?;
        match fork().map_err(|errno| text(&errno.into()))? {
            ForkResult::Child => {
                let result = self.enter().and_then(|()| work());
                if let Err(why) = &result {
                    let _ = File::from(question).write_all(why.as_bytes());
                }
                exit(i32::from(result.is_err()))
            }
            ForkResult::Parent { child } => {
                drop(question);
                let mut why = String::new();
                let read = File::from(answer).read_to_string(&mut why);
                match (waitpid(child, None), read) {
                    (Ok(WaitStatus::Exited(_, 0)), Ok(_)) => Ok(()),
                    _ => Err(why),
                }
            }
        }
    }
}

/// Tests whether the root of a user namespace may create the other namespaces and the mounts of a
/// container.
fn try_mounts() -> Result<(), String> {
    let namespaces = CloneFlags::CLONE_NEWNS | CloneFlags::CLONE_NEWPID | CloneFlags::CLONE_NEWIPC;
    unshare(namespaces).map_err(|errno| text(&errno.into()))?;
    match fork().map_err(|errno| text(&errno.into()))? {
        ForkResult::Child => {
            let (proc, none) = (Some("proc"), None::<&str>);
            let mounted = mount(proc, "/proc", proc, QUIET, none);
            exit(i32::from(mounted.is_err()))
        }
        ForkResult::Parent { child } => match waitpid(child, None) {
            Ok(WaitStatus::Exited(_, 0)) => Ok(()),
            _ => Err("could not mount /proc, parts of which are hidden here".to_owned()),
        },
    }
}

/// Moves the calling process to a new user namespace in which it has these ids. Other users and
/// groups do not exist there.
///
/// # Errors
/// The kernel or a security policy does not allow it.
pub(crate) fn enter_as((uid, gid): (u32, u32)) -> io::Result<()> {
    let (own_uid, own_gid) = (geteuid(), getegid());
    unshare(CloneFlags::CLONE_NEWUSER)?;
    fs::write("/proc/self/setgroups", "deny")?;
    fs::write("/proc/self/uid_map", format!("{uid} {own_uid} 1"))?;
    fs::write("/proc/self/gid_map", format!("{gid} {own_gid} 1"))
}

/// Removes a directory with files that an ordinary user cannot remove: those of other users in its
/// containers, and directories without write permission.
///
/// # Errors
/// A file could not be removed.
pub fn remove_files_of_containers(directory: &Path) -> io::Result<()> {
    let remove = || fs::remove_dir_all(directory).map_err(|error| error.to_string());
    let removed = UserNamespace::with_others().run(remove);
    let removed = removed.or_else(|_| UserNamespace::default().run(remove));
    removed.map_err(io::Error::other)
}

/// Assigns ids to the user namespace of `process`: `own` become root, and `others` follow.
fn assign(process: Pid, own: [u32; 2], others: [IdRange; 2]) -> Result<(), ()> {
    for ((program, own), IdRange { first, count }) in MAPPERS.into_iter().zip(own).zip(others) {
        let mut command = Command::new(program);
        let ids = [0, own, 1, 1, first, count].map(|number| number.to_string());
        let status = command.arg(process.to_string()).args(ids).status();
        if !status.is_ok_and(|status| status.success()) {
            return Err(());
        }
    }
    Ok(())
}

/// Returns the largest range of a user in the content of `/etc/subuid` or `/etc/subgid`.
fn subordinate(text: &str, name: &str, uid: u32) -> Option<IdRange> {
    let ranges = text.lines().filter_map(|line| {
        let mut fields = line.trim().split(':');
        let user = fields.next()?;
        let (first, count) = (fields.next()?.parse().ok()?, fields.next()?.parse().ok()?);
        let is_own = !name.is_empty() && user == name || user.parse() == Ok(uid);
        is_own.then_some(IdRange { first, count })
    });
    ranges.filter(|range| range.count > 0).max_by_key(|range| range.count)
}

fn is_installed(program: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path).any(|directory| directory.join(program).is_file())
}

fn text(error: &io::Error) -> String {
    let errno = error.raw_os_error().map(Errno::from_raw);
    let reason = match errno {
        Some(Errno::ENOSPC | Errno::EUSERS) => "too many of them exist".to_owned(),
        _ => error.to_string(),
    };
    format!("could not create a user namespace: {reason}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn largest_range_of_the_user_is_found_by_name_or_id() {
        let text = "alice:1000:5\nbob:100000:65536\nalice:200000:65536\n1002:7:9\nbad\nbob:1:x\n";
        let range = |first, count| Some(IdRange { first, count });
        assert_eq!(subordinate(text, "alice", 1000), range(200_000, 65_536));
        assert_eq!(subordinate(text, "carol", 1002), range(7, 9));
        assert_eq!(subordinate(text, "", 1003), None);
    }
}
