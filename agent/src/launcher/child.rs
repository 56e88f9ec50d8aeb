//! Steps of a forked process until it runs the executor.

use std::{
    ffi::CString,
    fs::File,
    io::{self, Write},
    os::fd::OwnedFd,
    panic::{AssertUnwindSafe, catch_unwind},
    path::Path,
};

use nix::{
    errno::Errno,
    fcntl::{OFlag, open, openat},
    sys::{
        prctl,
        signal::{SigSet, SigmaskHow, sigprocmask},
        stat::Mode,
    },
    unistd::{
        self, Gid, Uid, User, dup2_stderr, dup2_stdin, dup2_stdout, execvp, fchdir, fchown,
        geteuid, initgroups, setgid, setsid, setuid,
    },
};

use containers::{ProcessPlacement, TaskUmask};
use executor::TaskCommand;

use super::{
    ExecutorStart, Io, LaunchRequest, Program, What, attended, deleted_output,
    executors::ANSWER_BYTES_MAX, raw, zygote::RunExecutor,
};

/// Exit status if the executor could not be set up (EX_OSERR of `sysexits.h`).
const EXIT_SETUP: i32 = 71;
/// Exit status if a built-in executor panicked, as for other programs in Rust.
const EXIT_PANIC: i32 = 101;

/// A checked launch request. Errors in it are detected before the fork, so that they can be
/// reported at once.
#[derive(Debug)]
pub(super) struct Prepared {
    request: LaunchRequest,
    sandbox: OwnedFd,
    /// User to switch to. `None`: the current one.
    user: Option<User>,
}

impl Prepared {
    /// Checks a request. May take long, since it queries the name service for the user.
    ///
    /// # Errors
    /// The request is invalid. The text contains the reason.
    pub(super) fn new(request: LaunchRequest) -> Result<Prepared, String> {
        // Only the last component may be replaced by a task, so only that must not be a link.
        let flags = OFlag::O_DIRECTORY | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC | OFlag::O_RDONLY;
        let sandbox = open(&request.sandbox, flags, Mode::empty()).map_err(|errno| {
            let path = request.sandbox.display();
            match errno {
                Errno::ENOENT => format!("sandbox {path} was deleted: start the task again"),
                _ => format!("sandbox {path}: {}", text(errno)),
            }
        })?;
        let user = match &request.user {
            Some(name) => other_user(name)?,
            None => None,
        };
        Ok(Prepared { request, sandbox, user })
    }

    /// Returns whether the child reports through a pipe when it has been set up, and its program could be executed.
    pub(super) fn reports(&self) -> bool {
        // The agent closes its pipes after the report, so the process must have opened them.
        !matches!(self.request.what, What::Builtin { .. }) || self.request.io != Io::Files
    }

    /// Returns whether a supervisor waits for the program.
    pub(super) fn is_attended(&self) -> bool {
        match &self.request.what {
            What::Task(_) => true,
            What::Command(_) => !matches!(self.request.place, ProcessPlacement::Here),
            What::Builtin { .. } => false,
        }
    }

    /// Runs the executor in a forked process. `inherited` are descriptors of the zygote to close.
    /// `answer` receives an error if the program cannot be executed, and is closed otherwise.
    pub(super) fn become_executor(
        self,
        run: RunExecutor,
        inherited: &[i32],
        mut answer: Option<OwnedFd>,
    ) -> ! {
        let is_task = matches!(self.request.what, What::Task(_));
        let failure = match self.set_up(inherited) {
            Ok(()) => match self.request.what {
                What::Builtin { start } => {
                    drop((self.sandbox, answer.take()));
                    raw::ignore_broken_pipes(true);
                    let LaunchRequest { container_id, sandbox, environment, place, .. } =
                        self.request;
                    let start = ExecutorStart { container_id, sandbox, environment, place, start };
                    let ended = catch_unwind(AssertUnwindSafe(|| run(start)));
                    let _ = io::stdout().flush(); // the disk may be full
                    deleted_output::restore();
                    raw::exit(ended.unwrap_or(EXIT_PANIC))
                }
                What::Command(program) if matches!(self.request.place, ProcessPlacement::Here) => {
                    TaskUmask::set().keep();
                    execute(program)
                }
                What::Command(program) | What::Task(program) => {
                    drop(self.sandbox);
                    let command = TaskCommand {
                        shell: program.shell,
                        value: program.value,
                        arguments: program.arguments,
                        environment: self.request.environment,
                        directory: None,
                        output: None,
                    };
                    attended::run(&self.request.place, &command, is_task, &mut answer)
                }
            },
            Err(failure) => failure,
        };
        match answer {
            Some(pipe) => {
                let length = failure.len().min(ANSWER_BYTES_MAX);
                let _ = File::from(pipe).write_all(&failure.as_bytes()[..length]); // fails if the zygote has exited
            }
            None => eprintln!("executor: {failure}"),
        }
        raw::exit(EXIT_SETUP)
    }

    fn set_up(&self, inherited: &[i32]) -> Result<(), String> {
        let step = |what: &str, errno| format!("{what}: {}", text(errno));
        setsid().map_err(|errno| step("setsid", errno))?;
        // So that all descendants can be found.
        prctl::set_child_subreaper(true).map_err(|errno| step("child subreaper", errno))?;
        sigprocmask(SigmaskHow::SIG_SETMASK, Some(&SigSet::empty()), None)
            .map_err(|errno| step("signal mask", errno))?;
        raw::ignore_broken_pipes(false);
        for descriptor in inherited {
            let _ = unistd::close(*descriptor); // inherited from the zygote
        }
        raw::replace_environment(&self.request.environment);
        fchdir(&self.sandbox).map_err(|errno| step("change to sandbox", errno))?;
        let (stdin, stdout, stderr) = self.open_io()?;
        if let Some(stdin) = &stdin {
            dup2_stdin(stdin).map_err(|errno| step("stdin", errno))?;
        }
        dup2_stdout(&stdout).map_err(|errno| step("stdout", errno))?;
        dup2_stderr(&stderr).map_err(|errno| step("stderr", errno))?;
        if let Some(user) = self.user.as_ref().filter(|_| !self.request.place.has_mounts()) {
            containers::name_team_id(&user.name)?;
        }
        for limit in &self.request.limits {
            limit.set().map_err(|errno| step(&format!("limit {:?}", limit.kind), errno))?;
        }
        let Some(user) = &self.user else {
            return Ok(());
        };
        // A running container may have shared its sandbox with the group of its image's user.
        nix::sys::stat::fstat(&self.sandbox)
            .and_then(|found| match found.st_uid == user.uid.as_raw() {
                true => Ok(()),
                false => give(&self.sandbox, user.uid, user.gid),
            })
            .and_then(|()| give(&stdout, user.uid, user.gid))
            .and_then(|()| give(&stderr, user.uid, user.gid))
            .and_then(|()| match &stdin {
                Some(stdin) => give(stdin, user.uid, user.gid),
                None => Ok(()),
            })
            .map_err(|errno| step("change the owner of the sandbox", errno))?;
        if !matches!(self.request.place, ProcessPlacement::Here) {
            return Ok(()); // the program switches to the user in the container
        }
        let name = CString::new(user.name.as_str()).expect("it was found by a C string");
        initgroups(&name, user.gid)
            .and_then(|()| setgid(user.gid))
            .and_then(|()| setuid(user.uid)) // last, because it drops the right to change groups
            .map_err(|errno| step(&format!("become {}", user.name), errno))
    }

    /// Opens standard input, output and error.
    fn open_io(&self) -> Result<(Option<OwnedFd>, OwnedFd, OwnedFd), String> {
        let by_path = |path: &Path, flags| {
            let opened = open(path, flags | OFlag::O_CLOEXEC, Mode::empty());
            opened.map_err(|errno| format!("open {}: {}", path.display(), text(errno)))
        };
        match &self.request.io {
            Io::Files => Ok((None, self.open_output("stdout")?, self.open_output("stderr")?)),
            // The first terminal that a session leader opens becomes its controlling terminal.
            Io::Terminal(path) => {
                let open = || by_path(path, OFlag::O_RDWR);
                Ok((Some(open()?), open()?, open()?))
            }
            Io::Pipes { stdin, stdout, stderr } => {
                let stdin = by_path(stdin, OFlag::O_RDONLY)?;
                let stdout = by_path(stdout, OFlag::O_WRONLY)?;
                Ok((Some(stdin), stdout, by_path(stderr, OFlag::O_WRONLY)?))
            }
        }
    }

    /// Opens an output file for appending. The sandbox may contain files of an earlier task, so
    /// links are not followed and pipes do not block.
    fn open_output(&self, name: &str) -> Result<OwnedFd, String> {
        let flags = OFlag::O_WRONLY
            | OFlag::O_CREAT
            | OFlag::O_APPEND
            | OFlag::O_NOFOLLOW
            | OFlag::O_NONBLOCK
            | OFlag::O_CLOEXEC;
        openat(&self.sandbox, name, flags, Mode::from_bits_truncate(0o644))
            .map_err(|errno| format!("open {name}: {}", text(errno)))
    }
}

/// Executes a program. Returns only on failure, with the reason.
fn execute(program: Program) -> String {
    let Program { shell, value, arguments } = program;
    let (program, arguments) = match (shell, arguments.is_empty()) {
        (true, _) => ("/bin/sh".to_string(), vec!["sh".to_string(), "-c".to_string(), value]),
        (false, true) => (value.clone(), vec![value]),
        (false, false) => (value, arguments),
    };
    let strings: Result<Vec<CString>, _> = arguments.into_iter().map(CString::new).collect();
    let (Ok(name), Ok(strings)) = (CString::new(program.as_str()), strings) else {
        return format!("execute {program:?}: it or its arguments contain a NUL byte");
    };
    let Err(errno) = execvp(&name, &strings);
    format!("execute {program:?}: {}", text(errno))
}

/// Looks up a user to switch to. `None`: it is the current one.
fn other_user(name: &str) -> Result<Option<User>, String> {
    let user = containers::account_named(name)
        .map_err(|errno| format!("user {name:?}: {}", text(errno)))?
        .ok_or_else(|| format!("user {name:?}: unknown"))?;
    let me = geteuid();
    match user.uid == me {
        true => Ok(None),
        false if me.is_root() => Ok(Some(user)),
        false => Err(format!("could not switch to user {name:?}: the agent does not run as root")),
    }
}

fn give(file: &OwnedFd, uid: Uid, gid: Gid) -> nix::Result<()> {
    fchown(file, Some(uid), Some(gid))
}

/// Converts an error number to an error with a message.
fn text(errno: Errno) -> io::Error {
    errno.into()
}
