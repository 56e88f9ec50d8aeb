//! Whether the user of a unit can use a file.

use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use nix::unistd::{Group, User, getgrouplist};

/// Permission to read a file, as a bit of its mode.
pub(super) const READ: u32 = 4;
/// Permission to write a file, or to create files in a directory.
pub(super) const WRITE: u32 = 2;
/// Permission to reach the files in a directory.
const PASS: u32 = 1;

/// A user with their groups.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Account {
    pub(super) name: String,
    uid: u32,
    groups: Vec<u32>,
}

impl Account {
    /// Returns a user of this machine. `None`: the user does not exist.
    pub(super) fn find(name: &str) -> Option<Account> {
        let user = User::from_name(name).ok().flatten()?;
        let text = std::ffi::CString::new(name).ok()?;
        let groups = getgrouplist(&text, user.gid).unwrap_or_else(|_| vec![user.gid]);
        Some(Account {
            name: name.to_owned(),
            uid: user.uid.as_raw(),
            groups: groups.into_iter().map(nix::unistd::Gid::as_raw).collect(),
        })
    }

    pub(super) fn is_root(&self) -> bool {
        self.uid == 0
    }

    /// Checks that this user can reach a file and use it. Returns why not, with a command that
    /// corrects it.
    pub(super) fn check(&self, path: &Path, wanted: u32) -> Result<(), String> {
        let shown = path.display();
        let mut parents: Vec<&Path> = path.ancestors().skip(1).collect();
        parents.reverse();
        for parent in parents.into_iter().filter(|parent| !parent.as_os_str().is_empty()) {
            if self.has(parent, PASS) == Some(false) {
                let parent = parent.display();
                let group = self.group();
                return Err(format!(
                    "the user {} cannot enter {parent}: run `chgrp {group} {parent} && chmod g+x \
                     {parent}`",
                    self.name
                ));
            }
        }
        match fs::metadata(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                return Err(format!("{shown} does not exist"));
            }
            // Only root sees files in private directories.
            Err(_) => return Ok(()),
            Ok(_) => {}
        }
        match self.has(path, wanted) {
            Some(false) => Err(format!(
                "the user {name} cannot {} {shown}: run `chown {name} {shown}`",
                if wanted == READ { "read" } else { "write to" },
                name = self.name
            )),
            Some(true) | None => Ok(()),
        }
    }

    /// Returns whether this user has a permission. `None`: the file cannot be examined.
    fn has(&self, path: &Path, wanted: u32) -> Option<bool> {
        let file = fs::metadata(path).ok()?;
        Some(self.may(file.uid(), file.gid(), file.mode(), wanted))
    }

    /// Returns whether this user has a permission for a file with these attributes.
    fn may(&self, owner: u32, group: u32, mode: u32, wanted: u32) -> bool {
        let bits = match () {
            () if self.is_root() => return true,
            () if owner == self.uid => mode >> 6,
            () if self.groups.contains(&group) => mode >> 3,
            () => mode,
        };
        bits & wanted == wanted
    }

    fn group(&self) -> String {
        let first = self.groups.first().copied().unwrap_or_default();
        let group = Group::from_gid(first.into()).ok().flatten();
        group.map_or_else(|| first.to_string(), |group| group.name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn most_specific_permission_applies() {
        let user = |uid, groups: &[u32]| Account { name: "a".into(), uid, groups: groups.to_vec() };
        assert!(user(7, &[7]).may(7, 0, 0o600, READ));
        assert!(!user(7, &[7]).may(0, 7, 0o604, READ));
        assert!(user(7, &[7]).may(0, 7, 0o640, READ));
        assert!(!user(7, &[7]).may(0, 0, 0o640, READ));
        assert!(user(0, &[0]).may(7, 7, 0, READ | WRITE));
    }

    #[test]
    fn missing_file_is_named() {
        let root = Account::find("root").unwrap();
        let error = root.check(Path::new("/no/such"), READ).unwrap_err();
        assert_eq!(error, "/no/such does not exist");
    }
}
