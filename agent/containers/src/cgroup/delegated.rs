//! Control groups that an ordinary user may use: those below the topmost group that systemd or another manager has
//! delegated to the user, and that contains the current process.
//!
//! The group of the process itself would not do. It changes when the process moves down to make room for containers,
//! and systemd cannot start a unit again in a group that has containers below it.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use nix::unistd::{AccessFlags, access};

use super::hierarchy::{Controller, Hierarchies, Version, mount};
use crate::read_text;

/// Files that the owner of a delegated group may write.
const DELEGATED: [&str; 3] = ["", "cgroup.procs", "cgroup.subtree_control"];

impl Hierarchies {
    /// Returns the controllers that are delegated to the current user, with the delegated
    /// group in place of the root. Requires version 2.
    pub fn delegated() -> Hierarchies {
        let read = |file| read_text(file).unwrap_or_default();
        let own = read("/proc/self/cgroup");
        delegated(&own, &read("/proc/self/mountinfo"))
    }
}

/// Returns the directory of the group of this process in version 2.
fn own_group(own: &str, mountinfo: &str) -> Option<PathBuf> {
    let mut mounts = mountinfo.lines().filter_map(mount);
    let root = mounts.find_map(|(kind, at, _)| (kind == "cgroup2").then_some(at))?;
    let own = own.lines().find_map(|line| line.strip_prefix("0::/"))?;
    Some(root.join(own))
}

/// Returns the delegated controllers, given the content of `/proc/self/cgroup` and
/// `/proc/self/mountinfo`.
fn delegated(own: &str, mountinfo: &str) -> Hierarchies {
    let is_ours = |group: &&Path| {
        DELEGATED.iter().all(|file| access(&file_in(group, file), AccessFlags::W_OK).is_ok())
    };
    let topmost = |own: PathBuf| own.ancestors().take_while(is_ours).last().map(Path::to_owned);
    let Some(group) = own_group(own, mountinfo).and_then(topmost) else {
        return Hierarchies::default();
    };
    let enabled = fs::read_to_string(group.join("cgroup.controllers")).unwrap_or_default();
    let has = |name| enabled.split_whitespace().any(|enabled| enabled == name);
    let found = Controller::ALL.into_iter();
    let found = found.filter(|controller| controller.name_v2().is_some_and(has));
    let found = found.map(|controller| (controller, (Version::V2, group.clone())));
    Hierarchies(found.collect::<BTreeMap<_, _>>())
}

fn file_in(group: &Path, file: &str) -> PathBuf {
    match file {
        "" => group.to_owned(),
        _ => group.join(file),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delegated_group_of_the_process_replaces_the_root() {
        let root = tempfile::tempdir().unwrap();
        let group = root.path().join("user.slice/app");
        fs::create_dir_all(&group).unwrap();
        let mounts = format!("30 25 0:26 / {} rw - cgroup2 cgroup2 rw", root.path().display());
        let own = "1:name=systemd:/\n0::/user.slice/app\n";
        assert_eq!(delegated(own, &mounts), Hierarchies::default());
        for (file, content) in [
            ("cgroup.controllers", "memory pids\n"),
            ("cgroup.procs", ""),
            ("cgroup.subtree_control", ""),
        ] {
            fs::write(group.join(file), content).unwrap();
        }
        let found = delegated(own, &mounts);
        fs::create_dir(group.join("rest")).unwrap();
        for file in &DELEGATED[1..] {
            fs::write(group.join("rest").join(file), "").unwrap();
        }
        assert_eq!(delegated("0::/user.slice/app/rest\n", &mounts), found);
        let expected = Some((Version::V2, group.as_path()));
        assert_eq!(found.get(Controller::Memory), expected);
        assert_eq!(found.get(Controller::Cpu), None);
        assert_eq!(delegated("2:cpu:/\n", &mounts), Hierarchies::default());
    }
}
