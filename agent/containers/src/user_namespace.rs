//! User namespaces, in which an ordinary user may create mounts and other namespaces.

use std::{
    fs::{self, File},
    io::{self, Read as _},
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
    Ids, MappedIds,
    init::{exit, fork, in_child},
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
    /// Numbers of user ids and group ids that follow those, from further ranges of the user.
    #[serde(default)]
    pub further: [u32; 2],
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
        let [users, groups] = own_ranges();
        let others = users.first().zip(groups.first()).map(|(users, groups)| [*users, *groups]);
        UserNamespace {
            others: others.filter(|_| MAPPERS.into_iter().all(is_installed)),
            further: [users, groups].map(|all| all.iter().skip(1).map(|it| it.count).sum()),
        }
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
        let mut ranges = others.map(|first| vec![first]);
        if self.further != [0; 2] {
            ranges = own_ranges();
        }
        let (me, own) = (getpid(), [geteuid().as_raw(), getegid().as_raw()]);
        let (wait, entered) = pipe2(OFlag::O_CLOEXEC).map_err(|errno| text(&errno.into()))?;
        // The ids can only be assigned by a process outside, and only after the namespace exists.
        match fork().map_err(|errno| text(&errno.into()))? {
            ForkResult::Child => {
                drop(entered);
                let _ = File::from(wait).read(&mut [0]); // ends when the other end is closed
                let assigned = assign(me, own, ranges);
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
            Some([users, groups])
                if !of_machine
                    && uid.saturating_sub(users.count) <= self.further[0]
                    && gid.saturating_sub(groups.count) <= self.further[1] =>
            {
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
        in_child(|| self.enter().and_then(|()| work()))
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
fn assign(process: Pid, own: [u32; 2], others: [Vec<IdRange>; 2]) -> Result<(), ()> {
    for ((program, own), ranges) in MAPPERS.into_iter().zip(own).zip(others) {
        let mut command = Command::new(program);
        command.arg(process.to_string());
        let mut inside = 0_u32;
        for IdRange { first, count } in [IdRange { first: own, count: 1 }].into_iter().chain(ranges)
        {
            command.args([inside, first, count].map(|number| number.to_string()));
            inside = inside.saturating_add(count);
        }
        let status = command.status();
        if !status.is_ok_and(|status| status.success()) {
            return Err(());
        }
    }
    Ok(())
}

/// Returns the ranges of user ids and of group ids that the current user may assign.
fn own_ranges() -> [Vec<IdRange>; 2] {
    let (uid, user) = (geteuid(), User::from_uid(geteuid()).ok().flatten());
    let name = user.map_or(String::new(), |user| user.name);
    SUBORDINATES.map(|file| subordinate(&read_text(file).unwrap_or_default(), &name, uid.as_raw()))
}

/// Returns the ranges of a user in the content of `/etc/subuid` or `/etc/subgid`, until they have all ids of a usual
/// image. The largest is the first, because earlier releases have used only that one for their files. The kernel
/// refuses overlapping ones.
fn subordinate(text: &str, name: &str, uid: u32) -> Vec<IdRange> {
    let ranges = text.lines().filter_map(|line| {
        let mut fields = line.trim().split(':');
        let user = fields.next()?;
        let (first, count) = (fields.next()?.parse().ok()?, fields.next()?.parse().ok()?);
        let is_own = !name.is_empty() && user == name || user.parse() == Ok(uid);
        is_own.then_some(IdRange { first, count })
    });
    let mut ranges: Vec<IdRange> = ranges.filter(|range| range.count > 0).collect();
    ranges.sort_by_key(|range| range.count);
    let end = |range: &IdRange| range.first.saturating_add(range.count);
    let (mut joined, mut count) = (Vec::new(), 0_u32);
    for range in ranges.into_iter().rev() {
        let is_apart = |other: &IdRange| end(other) <= range.first || end(&range) <= other.first;
        if count < MappedIds::COUNT && joined.iter().all(is_apart) {
            count = count.saturating_add(range.count);
            joined.push(range);
        }
    }
    joined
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
    fn ranges_of_the_user_are_found_by_name_or_id_and_joined() {
        let text = "alice:1000:5\nbob:100000:65536\nalice:200000:65536\n1002:7:9\nbad\nbob:1:x\n\
                    carol:5000:1000\ncarol:5500:900\ncarol:6000:70\n";
        let range = |first, count| IdRange { first, count };
        assert_eq!(subordinate(text, "alice", 1000), [range(200_000, 65_536)]);
        assert_eq!(
            subordinate(text, "carol", 1002),
            [range(5000, 1000), range(6000, 70), range(7, 9)]
        );
        assert_eq!(subordinate(text, "", 1003), []);
    }
}
