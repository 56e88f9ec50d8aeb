//! Finds and signals the processes of executors in the process table.
//!
//! Reading the table takes milliseconds on a busy machine. It is only done after failures, when the
//! agent or the zygote has exited.

use std::io;

use nix::{
    sys::signal::{Signal, kill, killpg},
    unistd::Pid,
};
use small_code::SortedSet;

/// A process with its parent and session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Process {
    pub(super) pid: Pid,
    pub(super) parent: Pid,
    pub(super) session: Pid,
}

/// Reads the process table without zombies. Processes that start or exit meanwhile may be missing.
pub(super) fn scan() -> io::Result<Vec<Process>> {
    crate::process_table::read(|pid, stat| parse_stat(Pid::from_raw(pid), stat))
}

/// Returns the processes that are in `roots`, belong to the session of one of them, or descend from
/// such a process.
pub(super) fn family(processes: &[Process], roots: &SortedSet<Pid>) -> SortedSet<Pid> {
    let mut family = SortedSet::new();
    loop {
        let before = family.len();
        for process in processes {
            let belongs = roots.contains(&process.pid)
                || roots.contains(&process.session)
                || family.contains(&process.parent);
            if belongs {
                family.insert(process.pid);
            }
        }
        if family.len() == before {
            return family;
        }
    }
}

/// Sends a signal to the process group of an executor, or only to the executor if it does not lead
/// a group yet.
///
/// The ids 0 and 1 are refused, since they would address the own group or all processes.
pub(super) fn signal(executor: Pid, signal: Signal) {
    if executor.as_raw() <= 1 {
        return;
    }
    if killpg(executor, signal).is_err() {
        let _ = kill(executor, signal); // may have exited
    }
}

/// Parses `/proc/<pid>/stat`. Returns `None` for a zombie. The second field is a name in
/// parentheses, which may itself contain spaces and parentheses.
fn parse_stat(pid: Pid, stat: &str) -> Option<Process> {
    let (_, after_name) = stat.rsplit_once(')')?;
    let fields: Vec<&str> = after_name.split_ascii_whitespace().collect();
    // The first field after the name is the third one, the state.
    let field = |number: usize| fields.get(number - 3).copied();
    let number = |field: Option<&str>| field?.parse::<i32>().ok();
    let (state, parent, session, threads) =
        (field(3)?, number(field(4))?, number(field(6))?, number(field(20))?);
    // If the first thread has ended while others run, the process also has the state of a zombie.
    let is_dead = matches!(state, "Z" | "X") && threads <= 1;
    (!is_dead).then(|| Process {
        pid,
        parent: Pid::from_raw(parent),
        session: Pid::from_raw(session),
    })
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::CommandExt as _;

    use super::*;

    fn process(pid: i32, parent: i32, session: i32) -> Process {
        Process {
            pid: Pid::from_raw(pid),
            parent: Pid::from_raw(parent),
            session: Pid::from_raw(session),
        }
    }

    #[test]
    fn process_name_may_contain_parentheses_and_spaces() {
        let stat = "42 (a) R 7 7 (b) S 10 11 12 0 -1 4194304 1 0 0 0 1 2 0 0 20 0 1 0 99";
        assert_eq!(parse_stat(Pid::from_raw(42), stat), Some(process(42, 10, 12)));
        assert_eq!(parse_stat(Pid::from_raw(42), "42 (cut"), None);
    }

    #[test]
    fn zombies_are_skipped_unless_a_thread_is_alive() {
        let stat = |threads| format!("42 (a) Z 10 11 12 0 -1 4 1 0 0 0 1 2 0 0 20 0 {threads} 0");
        assert_eq!(parse_stat(Pid::from_raw(42), &stat(1)), None);
        assert_eq!(parse_stat(Pid::from_raw(42), &stat(2)), Some(process(42, 10, 12)));
    }

    #[test]
    fn process_tree_includes_the_session_and_all_descendants() {
        let table = [
            process(31, 30, 31), // a session of its own, started by 30
            process(10, 1, 10),
            process(11, 10, 10),
            process(12, 1, 10), // its parent has exited, but the session remains
            process(30, 12, 10),
            process(50, 1, 50), // unrelated
        ];
        let family: Vec<i32> =
            family(&table, &[Pid::from_raw(10)].into()).into_iter().map(Pid::as_raw).collect();
        assert_eq!(family, [10, 11, 12, 30, 31]);
    }

    #[test]
    fn process_with_a_non_utf8_name_is_listed() {
        let directory = tempfile::tempdir().unwrap();
        // 14 bytes and two letters of two bytes each: the kernel cuts the first of them in half.
        let program = directory.path().join("fourteen-bytesüü");
        // A copy could not be executed while a child of another test has inherited its descriptor.
        std::os::unix::fs::symlink("/bin/sleep", &program).unwrap();
        let mut child = std::process::Command::new(&program)
            .arg0("sleep") // programs such as busybox choose their function by this name
            .arg("60")
            .spawn()
            .unwrap();
        let pid = Pid::from_raw(child.id() as i32);
        let found = scan().unwrap().iter().any(|process| process.pid == pid);
        child.kill().unwrap();
        child.wait().unwrap();
        assert!(found);
    }

    #[test]
    fn process_table_contains_this_process() {
        let me = Pid::this();
        let found = scan().unwrap().into_iter().find(|process| process.pid == me).unwrap();
        assert_eq!(found.parent, Pid::parent());
    }
}
