//! Lists the processes of this machine, from `/proc`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

/// An OS process.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Process {
    /// Process id.
    pub pid: i32,
    /// Process id of its parent.
    pub parent: i32,
    /// State letter of the kernel, such as `Z` for a zombie.
    pub state: char,
    /// Name of its program.
    pub name: String,
}

/// Returns all processes, except those that exit during the call.
pub fn all() -> BTreeMap<i32, Process> {
    pids().filter_map(|pid| Some((pid, read(pid)?))).collect()
}

/// Returns the ids of all processes.
pub fn pids() -> impl Iterator<Item = i32> {
    let entries = fs::read_dir("/proc").expect("/proc is there").flatten();
    entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok())
}

fn read(pid: i32) -> Option<Process> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    let (head, rest) = stat.rsplit_once(')')?;
    let (_, name) = head.split_once('(')?;
    let mut fields = rest.split_whitespace();
    let state = fields.next()?.chars().next()?;
    let parent = fields.next()?.parse().ok()?;
    Some(Process { pid, parent, state, name: name.to_owned() })
}

/// Returns the children of a process.
pub fn children(pid: i32) -> Vec<i32> {
    all().values().filter(|process| process.parent == pid).map(|process| process.pid).collect()
}

/// Returns all descendants of these processes.
pub fn below(roots: &[i32]) -> Vec<Process> {
    let all = all();
    let mut found: BTreeSet<i32> = roots.iter().copied().collect();
    loop {
        let before = found.len();
        let new = all.values().filter(|process| found.contains(&process.parent));
        found.extend(new.map(|process| process.pid).collect::<Vec<_>>());
        if found.len() == before {
            break;
        }
    }
    found.retain(|pid| !roots.contains(pid));
    found.iter().filter_map(|pid| all.get(pid).cloned()).collect()
}

/// Returns the processes whose environment sets `name` to `value`.
pub fn with_variable(name: &str, value: &str) -> Vec<i32> {
    let wanted = format!("{name}={value}");
    let has = |pid: &i32| variables(*pid).any(|variable| variable == wanted);
    pids().filter(has).collect()
}

/// Returns an environment variable of a process.
pub fn variable(pid: i32, name: &str) -> Option<String> {
    let prefix = format!("{name}=");
    variables(pid).find_map(|variable| Some(variable.strip_prefix(&prefix)?.to_owned()))
}

fn variables(pid: i32) -> impl Iterator<Item = String> {
    strings(pid, "environ").into_iter()
}

/// Returns the command line of a process. It is empty if the process has exited, also for a zombie.
pub fn words(pid: i32) -> Vec<String> {
    strings(pid, "cmdline")
}

fn strings(pid: i32, file: &str) -> Vec<String> {
    let bytes = fs::read(format!("/proc/{pid}/{file}")).unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes);
    text.split_terminator('\0').map(str::to_owned).collect()
}

/// Returns the resident memory of a process, in KiB.
pub fn memory_kib(pid: i32) -> u64 {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let number = line.and_then(|line| line.split_whitespace().next()?.parse().ok());
    number.unwrap_or_else(|| panic!("process {pid} is gone, or says nothing of its memory"))
}
