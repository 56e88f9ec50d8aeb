//! Control groups within that of a container, for tasks with limits of their own.
//!
//! In version 2, a group with limited groups in it cannot contain processes directly. Processes
//! without a group of their own are moved to one for the rest.

use std::{
    fs,
    io::{ErrorKind, Write as _},
    path::Path,
};

use super::{Cgroup, Version, text, write};

/// Maximum number of attempts to move processes, which may start others meanwhile.
const MOVES_MAX: usize = 10;
/// Name of the group for processes without a group of their own.
const REST: &str = "rest";

impl Cgroup {
    /// Enables limits for the groups in this one.
    ///
    /// # Errors
    /// A file could not be written.
    pub fn divide(&self) -> Result<(), String> {
        self.of_version_2().map_or(Ok(()), |(directory, names)| enable(directory, &names))
    }

    /// Enables limits in this group and in all above it.
    pub(super) fn divide_from_the_top(&self) -> Result<(), String> {
        let Some((directory, names)) = self.of_version_2() else { return Ok(()) };
        let groups = directory.ancestors().take_while(|it| it.join("cgroup.procs").exists());
        Vec::from_iter(groups).into_iter().rev().try_for_each(|group| enable(group, &names))
    }

    /// Returns the directory in version 2, and the names of its controllers.
    fn of_version_2(&self) -> Option<(&Path, Vec<&'static str>)> {
        let seats = self.seats.iter().filter(|(_, seat)| seat.version == Version::V2);
        let (_, seat) = seats.clone().next()?;
        let mut names = Vec::from_iter(seats.filter_map(|(controller, _)| controller.name_v2()));
        names.dedup();
        Some((&seat.directory, names))
    }
}

/// Enables controllers for the groups in a group of version 2, after it has moved its processes to the [`REST`].
///
/// The kernel would accept `cpu` and `pids` beside processes, but then refuse processes in all groups below.
pub(super) fn enable(directory: &Path, controllers: &[&str]) -> Result<(), String> {
    let control = directory.join("cgroup.subtree_control");
    let enabled = fs::read_to_string(&control).unwrap_or_default();
    let missing =
        controllers.iter().filter(|name| !enabled.split_whitespace().any(|it| it == **name));
    let request = Vec::from_iter(missing.map(|name| format!("+{name}"))).join(" ");
    if request.is_empty() {
        return Ok(());
    }
    // Only the root of the machine has no type, and may keep its processes.
    if directory.join("cgroup.type").exists() {
        empty(directory)?;
    }
    write(&control, &request)
}

fn empty(directory: &Path) -> Result<(), String> {
    for _ in 0..MOVES_MAX {
        let all = fs::read_to_string(directory.join("cgroup.procs")).unwrap_or_default();
        if all.is_empty() {
            break;
        }
        let rest = make_rest(directory)?.join("cgroup.procs");
        for process in all.lines() {
            let _ = write(&rest, process); // it may have exited
        }
    }
    Ok(())
}

/// Moves the calling process into a group, or into its [`REST`] if processes cannot be in the group
/// directly.
pub(super) fn enter(directory: &Path) -> Result<(), String> {
    let processes = directory.join("cgroup.procs");
    let enabled = fs::read_to_string(directory.join("cgroup.subtree_control")).unwrap_or_default();
    if enabled.trim().is_empty() {
        let opened = fs::File::options().write(true).open(&processes);
        match opened.and_then(|mut file| file.write_all(b"0")) {
            Err(error) if error.kind() == ErrorKind::ResourceBusy => {} // it was divided meanwhile
            entered => return entered.map_err(|error| text("enter", &processes, &error)),
        }
    }
    write(&make_rest(directory)?.join("cgroup.procs"), "0")
}

fn make_rest(directory: &Path) -> Result<std::path::PathBuf, String> {
    let rest = directory.join(REST);
    match fs::create_dir(&rest) {
        Err(error) if error.kind() != ErrorKind::AlreadyExists => Err(text("make", &rest, &error)),
        Ok(()) | Err(_) => Ok(rest),
    }
}
