//! Ends the OS processes of actors if a program without a cluster is killed. On a cluster, the agent does that.
//!
//! The *guard* is a second process with the program's executable. Its standard input has the ids of the threads of
//! actors, and ends when the program ends. By then their children have another parent, so the guard keeps a list of
//! them.

use std::collections::BTreeSet;
use std::io::{self, Write as _};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;
use std::{env, fs, thread};

use parking_lot::Mutex;
use rustix::process::{Pid, getppid};

use crate::os_thread::{OsThread, children_of, kill_tree, parse_id};

/// Variable that makes the executable a guard. Its value is the id of the program's process.
const VARIABLE: &str = "TEPUI_RUN_GUARD";
/// Name of the guard in `ps`.
const NAME: &str = "tepui-run-guard";
/// Interval at which the guard lists the children.
const INTERVAL: Duration = Duration::from_millis(100);

/// The guard of this process, and the number of runs that need it.
static GUARD: Mutex<Option<(Child, usize)>> = Mutex::new(None);

/// Keeps the guard running until it is dropped.
pub(crate) struct Guarded(());

impl Guarded {
    /// `None`: this program cannot start itself again, or cannot find its children.
    pub(crate) fn begin() -> Option<Guarded> {
        let mut guard = GUARD.lock();
        if guard.is_none() && durable::hosting::can_start_guards() && OsThread::current().is_some()
        {
            let warn = |error: &io::Error| {
                tracing::warn!(%error, "the processes of actors will outlive this program if it is killed");
            };
            *guard = spawn().inspect_err(warn).ok().map(|child| (child, 0));
        }
        guard.as_mut()?.1 += 1;
        Some(Guarded(()))
    }
}

impl Drop for Guarded {
    fn drop(&mut self) {
        let unused = GUARD.lock().take_if(|(_, runs)| {
            *runs -= 1;
            *runs == 0
        });
        if let Some((mut guard, _)) = unused {
            // Both only fail if the guard has ended already.
            let _ = guard.kill().and_then(|()| guard.wait());
        }
    }
}

/// Tells the guard, if there is one, that this thread runs actors.
pub(crate) fn watch(thread: Pid) {
    if let Some(input) = GUARD.lock().as_mut().and_then(|(guard, _)| guard.stdin.as_mut()) {
        let _ = input.write_all(format!("{}\n", thread.as_raw_nonzero()).as_bytes()); // the guard may have been killed
    }
}

fn spawn() -> io::Result<Child> {
    Command::new("/proc/self/exe")
        .arg0(NAME)
        .env(VARIABLE, std::process::id().to_string())
        .process_group(0) // Ctrl-C must not end it
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
}

/// Runs before `main`, which may parse arguments, bind ports or load a model before it calls this crate.
// SAFETY: the section holds pointers to C functions, and this one needs nothing that Rust's runtime sets up.
#[cfg(target_os = "linux")]
#[expect(unsafe_code, reason = "only a constructor runs before `main`")]
#[unsafe(link_section = ".init_array.00200")]
#[used]
static CONSTRUCTOR: extern "C" fn() = run_if_guard;

extern "C" fn run_if_guard() {
    let Ok(program) = env::var(VARIABLE) else { return };
    // Anyone who can start the executable can set the variable.
    if let Some(program) = parse_id(&program).filter(|_| durable::hosting::can_start_guards()) {
        let _ = fs::write("/proc/self/comm", NAME); // `ps` would show `exe`
        guard(program);
    }
    std::process::exit(0);
}

/// Facts about a process, from `/proc/PID/stat`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Process {
    id: i32,
    /// In clock ticks since the boot. Tells it from a later process with its id.
    started: u64,
    session: i32,
}

impl Process {
    /// Returns a process, and the id of its parent.
    fn read(id: Pid) -> Option<(Process, i32)> {
        let stat = fs::read(format!("/proc/{}/stat", id.as_raw_nonzero())).ok()?;
        let stat = String::from_utf8_lossy(&stat);
        let fields = Vec::from_iter(stat.rsplit_once(')')?.1.split_whitespace());
        let (parent, session) = (fields.get(1)?.parse().ok()?, fields.get(3)?.parse().ok()?);
        let started = fields.get(19)?.parse().ok()?;
        Some((Process { id: id.as_raw_pid(), started, session }, parent))
    }
}

/// The children of a program at one time.
#[derive(Default)]
struct Children {
    of_actors: BTreeSet<Process>,
    /// Those of its other threads, which outlive it as on a cluster.
    others: BTreeSet<Process>,
    /// The time of the list, in clock ticks since the boot.
    time: u64,
}

/// Returns the time in the clock ticks of `/proc`, which has 100 in a second.
fn ticks() -> u64 {
    let uptime = fs::read_to_string("/proc/uptime").unwrap_or_default();
    let seconds = uptime.split(' ').next().unwrap_or_default();
    seconds.replace('.', "").parse().unwrap_or(u64::MAX)
}

impl Children {
    /// Adds the present children. Keeps the earlier ones that still run, because a program that is ending has no list.
    fn update(&mut self, program: Pid, actors: &mut BTreeSet<String>) {
        let runs = |process: &Process| {
            Pid::from_raw(process.id).and_then(Process::read).is_some_and(|it| it.0 == *process)
        };
        self.of_actors.retain(runs);
        self.others.retain(runs);
        let threads = format!("/proc/{}/task", program.as_raw_nonzero());
        actors.retain(|id| Path::new(&threads).join(id).exists());
        for thread in fs::read_dir(&threads).into_iter().flatten().flatten() {
            let is_actor = thread.file_name().to_str().is_some_and(|id| actors.contains(id));
            for (child, _) in children_of(&thread.path()).into_iter().filter_map(Process::read) {
                // A thread inherits the children of one that ends, so only the first parent counts.
                if !self.others.contains(&child) {
                    if is_actor {
                        self.of_actors.insert(child)
                    } else {
                        self.others.insert(child)
                    };
                }
            }
        }
    }

    /// Returns the processes to kill. Among the orphans of the program's session, these include the ones that have
    /// started since the last list.
    fn orphans(&self, own: Process, adopter: i32) -> impl Iterator<Item = Process> {
        let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
        let all = entries.filter_map(|it| Process::read(parse_id(it.file_name().to_str()?)?));
        all.filter_map(move |(process, parent)| {
            let is_orphan = parent == adopter && process.session == own.session && process != own;
            let is_new = process.started >= self.time && !self.others.contains(&process);
            (self.of_actors.contains(&process) || is_orphan && is_new).then_some(process)
        })
    }
}

fn guard(program: Pid) {
    let (sender, lines) = mpsc::channel();
    thread::spawn(move || {
        io::stdin().lines().map_while(Result::ok).try_for_each(|it| sender.send(it))
    });
    let Some((own, _)) = Process::read(rustix::process::getpid()) else { return };
    let (mut actors, mut children) =
        (BTreeSet::new(), Children { time: own.started, ..Children::default() });
    let mut listed = own.started;
    loop {
        match lines.recv_timeout(INTERVAL) {
            Ok(thread) => actors.extend(lines.try_iter().chain([thread])),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => break,
        }
        // The program may end during this list, so only the previous one is certainly complete.
        children.time = std::mem::replace(&mut listed, ticks());
        children.update(program, &mut actors);
    }
    // The input is closed before the children are adopted. A program that has replaced its executable keeps them.
    let is_adopted = |_| {
        thread::sleep(INTERVAL / 10);
        getppid() != Some(program)
    };
    let adopter = (0..100).any(is_adopted).then(getppid).flatten().map_or(0, Pid::as_raw_pid);
    for orphan in Vec::from_iter(children.orphans(own, adopter)) {
        Pid::from_raw(orphan.id).map(kill_tree);
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader, Read as _};

    use super::*;

    const CHILD: &str = "ORPHANS_TEST_CHILD";

    #[test]
    fn process_of_an_actor_ends_with_its_killed_program() {
        if env::var_os(CHILD).is_some() {
            let _guarded = Guarded::begin().unwrap();
            OsThread::current().unwrap().guarded();
            let mut child =
                Command::new("sh").args(["-c", "echo started; exec sleep 100"]).spawn().unwrap();
            child.wait().unwrap();
            return;
        }
        let test = "orphans::tests::process_of_an_actor_ends_with_its_killed_program";
        let mut command = Command::new(env::current_exe().unwrap());
        command.args(["--exact", "--nocapture", test]).env(CHILD, "1").stdout(Stdio::piped());
        let mut program = command.spawn().unwrap();
        let mut output = BufReader::new(program.stdout.take().unwrap());
        assert!(output.by_ref().lines().any(|line| line.unwrap().ends_with("started")));
        program.kill().unwrap();
        program.wait().unwrap();
        // The pipe stays open while the process runs.
        let (sender, closed) = mpsc::channel();
        thread::spawn(move || sender.send(output.read_to_end(&mut Vec::new())));
        closed.recv_timeout(Duration::from_secs(60)).unwrap().unwrap();
    }
}
