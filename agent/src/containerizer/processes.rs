//! Finds the processes of a container below the process that has started it.

use std::fs;

use containers::{Namespaces, read_text};
use small_code::SortIndirect;

/// Maximum number of generations between the first process of a container and one in its
/// namespaces.
pub(crate) const GENERATIONS: usize = 3;

/// Returns the descendants of a process: first its children, the oldest first, then theirs.
pub(crate) fn descendants(pid: u32, generations: usize) -> Vec<u32> {
    let (mut all, mut last) = (Vec::new(), vec![pid]);
    for _ in 0..generations {
        last = last.into_iter().flat_map(children).collect();
        all.extend(&last);
    }
    all
}

/// Returns the children of all threads of a process, the oldest first.
fn children(pid: u32) -> Vec<u32> {
    let threads = fs::read_dir(format!("/proc/{pid}/task"));
    let threads = threads.into_iter().flatten().flatten();
    let lists =
        threads.filter_map(|thread| fs::read_to_string(thread.path().join("children")).ok());
    let mut children: Vec<u32> = lists
        .flat_map(|list| {
            let pids = list.split_whitespace().filter_map(|pid| pid.parse().ok());
            pids.collect::<Vec<u32>>()
        })
        .collect();
    children.sort_indirect();
    children
}

/// Returns one of these processes that is in the namespaces of a container: the first process there, which lives as
/// long as the container, or else any. `None`: none has entered them.
pub(super) fn process_inside(
    processes: impl IntoIterator<Item = u32>,
    namespaces: Namespaces,
) -> Option<u32> {
    let kind = match namespaces {
        Namespaces { pid: true, .. } => "pid",
        Namespaces { mount: true, .. } => "mnt",
        Namespaces { net: true, .. } => "net",
        Namespaces { .. } => "uts",
    };
    let namespace = |pid: &str| fs::read_link(format!("/proc/{pid}/ns/{kind}")).ok();
    let outside = namespace("self")?;
    let is_inside = |pid: &u32| namespace(&pid.to_string()).is_some_and(|it| it != outside);
    let inside: Vec<u32> = processes.into_iter().filter(is_inside).collect();
    let first = inside.iter().find(|pid| is_first(**pid));
    first.or(inside.first()).copied()
}

/// Returns whether a process has the id 1 in its own process namespace.
fn is_first(pid: u32) -> bool {
    let status = read_text(format!("/proc/{pid}/status")).unwrap_or_default();
    let mut lines = status.lines();
    let ids = lines.find_map(|line| line.strip_prefix("NSpid:"));
    ids.and_then(|ids| ids.split_whitespace().next_back()) == Some("1")
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::CommandExt as _;
    use std::process::{Command, Stdio};

    use super::*;

    #[test]
    fn descendants_are_found_by_generation() {
        let mut command = Command::new("sh");
        let command = command.args(["-c", "sleep 60 & wait"]).stdin(Stdio::null());
        let mut shell = command.process_group(0).spawn().unwrap();
        let me = std::process::id();
        while children(shell.id()).is_empty() {
            std::thread::yield_now();
        }
        let found = descendants(me, 2);
        let position = |pid| found.iter().position(|found| *found == pid);
        let sleep = children(shell.id())[0];
        assert!(position(shell.id()).unwrap() < position(sleep).unwrap());
        assert!(!descendants(me, 1).contains(&sleep));
        let all = Namespaces { pid: true, ..Namespaces::default() };
        assert_eq!(process_inside(found, all), None);
        assert!(!is_first(me));
        let group = nix::unistd::Pid::from_raw(shell.id() as i32);
        nix::sys::signal::killpg(group, nix::sys::signal::Signal::SIGKILL).unwrap();
        shell.wait().unwrap();
    }

    /// A health check can have a lower id than the program that it checks.
    #[test]
    fn first_process_of_a_container_is_preferred() {
        let script = "sleep 60 & exec sleep 60";
        let mut command = Command::new("unshare");
        let command = command.args(["--pid", "--fork", "--kill-child", "sh", "-c", script]);
        let Ok(mut container) = command.stdin(Stdio::null()).spawn() else {
            return println!("NOT TRIED: this needs the program unshare");
        };
        let processes = loop {
            let found = descendants(container.id(), 2);
            if found.len() == 2 {
                break found;
            }
            if container.try_wait().unwrap().is_some() {
                return println!("NOT TRIED: process namespaces cannot be created");
            }
            std::thread::yield_now();
        };
        let namespaces = Namespaces { pid: true, ..Namespaces::default() };
        let last_first = processes.iter().rev().copied();
        assert_eq!(process_inside(last_first, namespaces), Some(processes[0]));
        container.kill().unwrap();
        container.wait().unwrap();
    }
}
