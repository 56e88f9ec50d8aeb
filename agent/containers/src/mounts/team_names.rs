//! Copies of `/etc/passwd` and `/etc/group` in which `nobody` has the id of a team. Programs such as `ssh` and `initdb`
//! fail if their user has no name.

use std::fs::{self, File};
use std::io::Read as _;
use std::path::Path;

use nix::fcntl::{AT_FDCWD, OFlag, OpenHow, ResolveFlag, openat2};
use nix::mount::MsFlags;
use nix::sched::{CloneFlags, unshare};

use super::attach;
use super::names::NameFiles;
use crate::TeamId;

/// Id of `nobody` and of its group.
const NOBODY: &str = "65534";
/// Maximum size of a file that is copied, in bytes.
const BYTES_MAX: u64 = 16 << 20;

/// Returns the copies for a user, from the files below the present root. `None`: the user is not the account of a team.
pub(super) fn files(user: Option<&str>) -> Option<NameFiles> {
    let id = TeamId::of_account(user?)?;
    let copy = |name| Some((name, renumbered(&read(name)?, id)?));
    Some(NameFiles::with(["passwd", "group"].into_iter().filter_map(copy).collect()))
}

/// Moves this process to a mount namespace with the copies, if `user` is the account of a team. No effect if the
/// machine does not allow mount namespaces. The working directory must be the sandbox.
///
/// # Errors
/// A file could not be mounted.
pub fn name_team_id(user: &str) -> Result<(), String> {
    let Some(files) = files(Some(user)) else { return Ok(()) };
    let sandbox =
        std::env::current_dir().map_err(|error| format!("could not find the sandbox: {error}"))?;
    let slave = MsFlags::MS_REC | MsFlags::MS_SLAVE;
    let is_private = unshare(CloneFlags::CLONE_NEWNS).is_ok()
        && attach(None, Path::new("/"), None, slave, None).is_ok();
    if is_private { files.cover(&sandbox) } else { Ok(()) }
}

/// Reads a file in `/etc`. Follows no links, because those of an image could lead to files of the machine.
fn read(name: &str) -> Option<String> {
    let path = Path::new("/etc").join(name);
    fs::symlink_metadata(&path).ok().filter(|it| it.is_file() && it.len() <= BYTES_MAX)?;
    let how = OpenHow::new()
        .flags(OFlag::O_RDONLY | OFlag::O_CLOEXEC)
        .resolve(ResolveFlag::RESOLVE_NO_SYMLINKS);
    let mut text = Vec::new();
    File::from(openat2(AT_FDCWD, &path, how).ok()?).read_to_end(&mut text).ok()?;
    Some(String::from_utf8_lossy(&text).into_owned())
}

/// Prepends the entry of `nobody` or its group with another id. `None`: the file lacks that entry.
fn renumbered(text: &str, id: TeamId) -> Option<String> {
    let line = text.lines().find(|line| line.split(':').nth(2) == Some(NOBODY))?;
    Some(format!("{}\n{text}", line.replace(NOBODY, &id.get().to_string())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entry_of_the_team_precedes_all_others() {
        let id = TeamId::new(2_010_000_000).unwrap();
        let passwd = "sync:x:4:65534::/bin:/bin/sync\nnobody:x:65534:65534::/:/bin/false\n";
        let expected = format!("nobody:x:2010000000:2010000000::/:/bin/false\n{passwd}");
        assert_eq!(renumbered(passwd, id), Some(expected));
        assert_eq!(renumbered("root:x:0:\n", id), None);
    }
}
