//! The *guard* of an attempt: a process between the host and the command, which ends and reaps all its descendants.
//!
//! The guard is the program's own executable, because an image may contain no other. It adopts the orphans of its task,
//! so the host only waits for its guards, and never reaps a child that the program's own code has started.
//!
//! The guard's standard input is a socket. The host writes a [`Launch`] as a line of JSON, and later a byte to stop the
//! task. If the input ends, as after `kill -9` of the host, the guard kills the task at once.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::LazyLock;
use std::time::Duration;
use std::{fs, io};

use rustix::process::{self, Pid, Signal, WaitOptions};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::signal::unix::{self, SignalKind};
use tokio::time::{Instant, timeout};

use super::descendants::descendants;
use crate::methods::tasks::Task;

/// Variable that makes the executable a guard.
const VARIABLE: &str = "TEPUI_TASK_GUARD";
/// Variables that a task gets from the program.
const INHERITED: [&str; 5] = ["PATH", "HOME", "USER", "LANG", "TZ"];
/// Default time between SIGTERM and SIGKILL, as on a cluster.
const GRACE: Duration = Duration::from_secs(3);
/// Maximum time for killed processes to exit. Those of another user cannot be killed.
const KILLING: Duration = Duration::from_secs(3);
/// Interval at which SIGKILL is repeated, for processes that have started meanwhile.
const REPEAT: Duration = Duration::from_millis(20);

/// The command of an attempt.
#[derive(Serialize, Deserialize)]
pub(super) struct Launch {
    /// Never empty.
    pub(super) argv: Vec<String>,
    pub(super) env: BTreeMap<String, String>,
    /// The directory of the attempt, which the guard removes. Its path need not be valid UTF-8.
    pub(super) directory: OsString,
    /// True if the host needs files of the directory after the command, and then removes it itself.
    pub(super) keeps_files: bool,
    pub(super) current_dir: OsString,
    /// Time between SIGTERM and SIGKILL.
    pub(super) grace: Duration,
}

impl Launch {
    pub(super) fn new(Task { argv, env, options, .. }: &Task, directory: &Path) -> Launch {
        let mut env = env.clone();
        env.insert("MESOS_SANDBOX".to_owned(), directory.display().to_string());
        Launch {
            argv: argv.clone(),
            env,
            directory: directory.into(),
            keeps_files: !options.kept.is_empty(),
            current_dir: options.chdir.as_ref().map_or(directory, Path::new).into(),
            grace: options.stop_timeout.unwrap_or(GRACE),
        }
    }

    /// Starts the command in a new process group. `prepare` adds further settings.
    pub(super) fn spawn(&self, prepare: fn(&mut Command) -> &mut Command) -> io::Result<Child> {
        let Launch { argv, env, current_dir, .. } = self;
        fs::metadata(current_dir).map_err(|error| {
            io::Error::other(format!("cannot change to {}: {error}", current_dir.display()))
        })?;
        prepare(&mut Command::new(&argv[0]))
            .args(&argv[1..])
            .env_clear()
            .envs(INHERITED.iter().filter_map(|name| Some((name, std::env::var_os(name)?))))
            .envs(env)
            .current_dir(current_dir)
            .process_group(0)
            .stdin(Stdio::null())
            .spawn()
            .map_err(|error| io::Error::other(format!("cannot start `{}`: {error}", argv[0])))
    }
}

/// A message from a guard to its host, as JSON.
#[derive(Serialize, Deserialize)]
pub(super) enum Report {
    /// The command runs in this process group and this directory, whose path need not be valid UTF-8.
    Started(i32, OsString),
    /// The command has not started, for this reason.
    Failed(String),
    /// The command has ended with this status of `wait`.
    Ended(i32),
    /// The guard has received SIGTERM, and has stopped the task. systemd sends it to all processes of a service.
    Terminated,
}

type Host = BufReader<tokio::net::UnixStream>;

/// Runs before `main`, which may parse arguments, bind ports or load a model before it calls this crate.
// SAFETY: the section holds pointers to C functions, and this one needs nothing that Rust's runtime sets up.
#[expect(unsafe_code, reason = "only a constructor runs before `main`")]
#[cfg_attr(target_vendor = "apple", unsafe(link_section = "__DATA,__mod_init_func"))]
#[cfg_attr(not(target_vendor = "apple"), unsafe(link_section = ".init_array.00200"))]
#[used]
static CONSTRUCTOR: extern "C" fn() = run_if_guard;

extern "C" fn run_if_guard() {
    if std::env::var_os(VARIABLE).is_none() {
        return;
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    if let Err(error) = runtime.and_then(|runtime| runtime.block_on(serve())) {
        eprintln!("cannot guard a task, as {VARIABLE} requests: {error}");
        std::process::exit(1);
    }
    std::process::exit(0);
}

fn is_setuid() -> bool {
    process::getuid() != process::geteuid() || process::getgid() != process::getegid()
}

/// Returns true if `/proc/self/exe` has the code of the guard, and has not merely loaded it.
fn is_in_executable() -> io::Result<bool> {
    let address = run_if_guard as *const () as usize;
    let is_own = |line: &&str| {
        let mut range = line.split(['-', ' ']).map(|it| usize::from_str_radix(it, 16).ok());
        (range.next().flatten()..range.next().flatten()).contains(&Some(address))
    };
    let (maps, executable) = (fs::read("/proc/self/maps")?, fs::read_link("/proc/self/exe")?);
    let maps = String::from_utf8_lossy(&maps);
    Ok(maps.lines().find(is_own).is_some_and(|line| line.ends_with(&*executable.to_string_lossy())))
}

/// Returns true if this program can start guards.
pub fn is_available() -> bool {
    static IS_AVAILABLE: LazyLock<bool> = LazyLock::new(|| {
        !is_setuid() && (cfg!(not(target_os = "linux")) || is_in_executable().unwrap_or(false))
    });
    *IS_AVAILABLE
}

/// Starts a guard, and returns it with the host's end of its socket. Its output is that of the task.
pub(super) fn spawn() -> io::Result<(Child, UnixStream)> {
    let (near, far) = UnixStream::pair()?;
    // The path of the executable may already lead to the next version.
    let executable = match cfg!(target_os = "linux") {
        true => "/proc/self/exe".into(),
        false => std::env::current_exe()?,
    };
    let guard = Command::new(executable)
        .arg0("tepui-task-guard")
        .arg("--tepui-task-guard") // fails an interpreter that has loaded the program as a library
        .env(VARIABLE, "1")
        .process_group(0) // Ctrl-C must not end it
        .stdin(OwnedFd::from(far))
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()?;
    Ok((guard, near))
}

async fn serve() -> io::Result<()> {
    // Anyone who can start the executable can set the variable.
    if is_setuid() {
        return Err(io::Error::other("remove the setuid and setgid bits of the executable"));
    }
    #[cfg(target_os = "linux")]
    process::set_child_subreaper(Some(process::getpid()))?;
    let _ = fs::write("/proc/self/comm", "tepui-task-guard"); // `ps` would show `exe`
    let _broken_pipes = unix::signal(SignalKind::pipe())?; // the guard must outlive its host
    let socket = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    socket.set_nonblocking(true)?;
    let (mut host, mut line) = (Host::new(socket.try_into()?), String::new());
    host.read_line(&mut line).await?;
    let launch = serde_json::from_str(&line)?;
    let ended = run(&launch, &mut host).await;
    let input = host.get_ref().try_read(&mut [0]).map_err(|error| error.kind());
    let has_input_ended = matches!(input, Ok(0) | Err(io::ErrorKind::ConnectionReset));
    if has_input_ended || !launch.keeps_files {
        let _ = fs::remove_dir_all(&launch.directory);
    }
    send(&mut host, ended.unwrap_or_else(|error| Report::Failed(error.to_string()))).await;
    Ok(())
}

/// No effect if the host has exited.
async fn send(host: &mut Host, report: Report) {
    let _ = host.write_all(serde_json::json!(report).to_string().as_bytes()).await;
}

/// Lets Linux kill the first process of a command if the guard is killed. Its children do not inherit this.
fn end_with_guard(command: &mut Command) -> &mut Command {
    #[cfg(target_os = "linux")]
    {
        let guard = process::getpid();
        let request = move || {
            process::set_parent_process_death_signal(Some(Signal::KILL))?;
            // The guard may have been killed before the request.
            if process::getppid() == Some(guard) {
                Ok(())
            } else {
                Err(rustix::io::Errno::SRCH.into())
            }
        };
        #[expect(unsafe_code, reason = "only the child can request the signal")]
        // SAFETY: the closure makes two system calls, and neither allocates nor locks.
        unsafe {
            command.pre_exec(request);
        }
    }
    command
}

/// Runs a command. Removes its processes before it returns.
async fn run(launch: &Launch, host: &mut Host) -> io::Result<Report> {
    let exits = unix::signal(SignalKind::child())?;
    let mut terminations = unix::signal(SignalKind::terminate())?;
    let child = launch.spawn(end_with_guard)?;
    let mut processes = Processes { leader: Pid::from_child(&child), status: None, exits };
    send(host, Report::Started(processes.leader.as_raw_pid(), launch.directory.clone())).await;
    let (has_grace, is_terminated) = tokio::select! {
        biased;
        _ = terminations.recv() => (true, true),
        () = processes.wait_for_leader() => (false, false),
        request = host.read_u8() => (request.is_ok(), false),
    };
    if has_grace {
        processes.signal(Signal::TERM);
        tokio::select! {
            _ = timeout(launch.grace, processes.wait_for_all()) => {}
            () = async { while host.read_u8().await.is_ok() {} } => {}
        }
    }
    processes.kill().await;
    Ok(match is_terminated {
        true => Report::Terminated,
        false => Report::Ended(processes.status.unwrap_or(Signal::KILL.as_raw())),
    })
}

/// The processes of a task: all descendants of its guard.
struct Processes {
    /// The first process, whose id is also that of the task's process group.
    leader: Pid,
    /// The leader's status of `wait`. `None`: it has not been reaped.
    status: Option<i32>,
    exits: unix::Signal,
}

impl Processes {
    /// Reaps the children that have exited. Returns true if others remain.
    fn reap(&mut self) -> bool {
        loop {
            match process::wait(WaitOptions::NOHANG) {
                Ok(Some((pid, status))) if pid == self.leader => {
                    self.status = Some(status.as_raw());
                }
                Ok(Some(_)) => {}
                Ok(None) => return true,
                Err(_) => return false,
            }
        }
    }

    async fn wait_for_leader(&mut self) {
        while self.reap() && self.status.is_none() {
            self.exits.recv().await;
        }
    }

    async fn wait_for_all(&mut self) {
        while self.reap() {
            self.exits.recv().await;
        }
    }

    /// Sends a signal once to each process, unless it has exited or belongs to another user.
    fn signal(&self, signal: Signal) {
        let mut outside = descendants();
        outside.retain(|pid| process::getpgid(Some(*pid)).is_ok_and(|group| group != self.leader));
        // Unlike the list, this also reaches a process that is just being forked.
        let _ = process::kill_process_group(self.leader, signal);
        outside.into_iter().for_each(|pid| _ = process::kill_process(pid, signal));
    }

    async fn kill(&mut self) {
        if cfg!(not(target_os = "linux")) {
            // The guard adopts no orphans here, so the group can have members that `reap` does not report.
            self.signal(Signal::KILL);
        }
        let began = Instant::now();
        while self.reap() && began.elapsed() < KILLING {
            self.signal(Signal::KILL);
            let _ = timeout(REPEAT, self.wait_for_all()).await;
        }
    }
}
