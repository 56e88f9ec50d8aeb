//! A running container, in which processes can be started.
//!
//! The namespaces are held by the first process, an [`Init`]. It either executes the program of an
//! image, or sleeps. Other programs in the container are children of the process outside that starts
//! them, and join the namespaces before they are executed. So they have an exit status and receive
//! all signals, which the first process of a namespace does not.

use std::{
    collections::BTreeSet,
    ffi::OsString,
    fs::{self, File},
    io::{self, ErrorKind, Read, Write},
    os::{
        fd::{AsFd as _, OwnedFd},
        unix::process::CommandExt,
    },
    process::Command,
    sync::atomic::{AtomicI32, Ordering},
};

use networks::{Connection, Network};
use nix::{
    fcntl::OFlag,
    libc,
    sched::{CloneFlags, setns},
    unistd::{Pid, gethostname, getpgid, pipe2},
};

use crate::{
    Cgroup, Container, Memory, ProcessPlacement, TaskUmask,
    first_program::{self, FirstProgram},
    init::{self, Init},
    joining::Joining,
    signals::signal_process,
};

/// Maximum length of an error message in bytes. A pipe accepts that much at once.
const REASON_BYTES_MAX: usize = 4096;

/// Variable with the home directory of the user.
const HOME: &str = "HOME";
/// Variable with the host name, which other container engines set.
const HOSTNAME: &str = "HOSTNAME";
/// Variable that makes `tini` reap orphans although it is not the first process of the container.
const TINI_SUBREAPER: &str = "TINI_SUBREAPER";

/// A running container. Dropping it ends the container, unless it existed before.
#[derive(Debug)]
pub struct Room {
    container: Container,
    /// First process of the container. `None`: it has no namespaces, or its program was not started yet.
    init: Option<Init>,
    /// Number of the signal whose default action ends the first program. 0: there was none.
    ended_by: AtomicI32,
    /// Holds the ports of the container on the machine. `None`: it has none.
    connection: Option<Connection>,
    /// Number of processes that ran out of memory before this was opened.
    killed_before: u64,
}

impl Room {
    /// Creates or finds a container. `None`: there is none to create.
    ///
    /// # Errors
    /// The container could not be created. The text contains the reason.
    pub fn open(place: &ProcessPlacement) -> Result<Option<Room>, String> {
        match place {
            ProcessPlacement::Here => Ok(None),
            ProcessPlacement::New(container) => Room::make(container).map(Some),
            ProcessPlacement::Inside(inside) => {
                let container = Container {
                    program_is_first: false, // another program is
                    ..inside.container.clone()
                };
                let init = match container.namespace_flags().is_empty() {
                    true => None,
                    false => Some(Init::find(inside.pid)?),
                };
                Ok(Some(Room::of(container, init, None)))
            }
        }
    }

    /// Creates a container. If its program is to be the first process, [`Room::spawn`] creates the namespaces.
    ///
    /// # Errors
    /// The container could not be created. The text contains the reason.
    pub fn make(container: &Container) -> Result<Room, String> {
        if let Some(cgroup) = &container.cgroup {
            cgroup.make()?;
        }
        let network = container.network.as_ref();
        // The first process of a container in a user namespace creates the network itself.
        let is_own = container.beside.is_none() && container.user_namespace.is_none();
        let network = network.filter(|_| is_own);
        let connection = network.map(Network::connect).transpose()?;
        let container = &Container {
            network: container.network.clone().map(Network::completed),
            ..container.clone()
        };
        let init = match container.namespace_flags().is_empty() || container.program_is_first {
            true => None,
            false => {
                let namespace = connection.as_ref().map(|connection| connection.as_fd());
                Some(Init::start(container, namespace, None)?)
            }
        };
        Ok(Room::of(container.clone(), init, connection))
    }

    fn of(container: Container, init: Option<Init>, connection: Option<Connection>) -> Room {
        let memory = container.cgroup.as_ref().and_then(Cgroup::memory);
        let killed_before = memory.map_or(0, |memory| memory.oom_kills);
        Room { container, init, ended_by: AtomicI32::new(0), connection, killed_before }
    }

    /// Returns the description of the container.
    pub fn container(&self) -> &Container {
        &self.container
    }

    /// Returns the id of the first process, if there is one. Only its creator may reap it.
    pub fn init(&self) -> Option<u32> {
        self.init.as_ref().map(Init::pid)
    }

    /// Starts `command` in the container, with its working directory, user and umask. Returns the id of the child
    /// process to wait for.
    ///
    /// # Errors
    /// The program could not be started.
    pub fn spawn(&mut self, command: &mut Command) -> io::Result<u32> {
        if self.container.program_is_first && self.init.is_none() {
            return self.spawn_first(command);
        }
        let (reasons, reason) = pipe2(OFlag::O_CLOEXEC | OFlag::O_NONBLOCK)?;
        let joining =
            Joining::new(&self.container, self.init.as_ref()).map_err(io::Error::other)?;
        if let (Some(init), Some(_)) = (&self.init, &self.container.image) {
            add_variables(command, &self.container, &joining, init.pid());
            add_variable(command, TINI_SUBREAPER, Some("1".into()));
        }
        before_execution(command, move || joining.join(), reason.into());
        let Container { namespaces, user_namespace, .. } = &self.container;
        let elsewhere = match &self.init {
            // In a user namespace, the child joins the process namespace by itself.
            Some(init) if namespaces.pid && user_namespace.is_none() => {
                Some(PidNamespaceGuard::enter(init)?)
            }
            Some(_) | None => None,
        };
        let umask = TaskUmask::set();
        let spawned = command.spawn();
        drop((elsewhere, umask));
        let error = match spawned {
            Ok(program) => return Ok(program.id()),
            Err(error) => error,
        };
        let mut text = [0; REASON_BYTES_MAX];
        // Empty unless a step in the container has failed.
        match File::from(reasons).read(&mut text) {
            Ok(length @ 1..) => Err(io::Error::other(String::from_utf8_lossy(&text[..length]))),
            Ok(_) | Err(_) if self.container.image.is_some() => Err(explain(command, &error)),
            Ok(_) | Err(_) => Err(error),
        }
    }

    /// Moves the calling process into the container, with its working directory and user. The process must have a
    /// single thread.
    ///
    /// # Errors
    /// The container has exited, or its user does not exist.
    pub fn enter(&self) -> Result<(), String> {
        Joining::new(&self.container, self.init.as_ref())?.join()
    }

    /// Creates the namespaces and the mounts of the container, and starts `command` as the first process.
    fn spawn_first(&mut self, command: &mut Command) -> io::Result<u32> {
        let joining = Joining::of_first(&self.container).map_err(io::Error::other)?;
        let namespace = self.connection.as_ref();
        let namespace = namespace.map(|connection| connection.as_fd());
        let program = FirstProgram { command, joining };
        let init = Init::start(&self.container, namespace, Some(program));
        let init = init.map_err(io::Error::other)?;
        Ok(self.init.insert(init).child())
    }

    /// Sends a signal to the program that is the first process of the container. It has the same effect as on other
    /// processes. Returns false if the container has no such program.
    pub fn signal(&self, signal: i32) -> bool {
        let Some(init) = &self.init else { return false };
        if !self.container.program_is_first {
            return false;
        }
        let cgroup = self.container.cgroup.as_ref();
        match first_program::end_by(signal, init, cgroup) {
            Ok(true) => self.ended_by.store(signal, Ordering::Relaxed),
            Ok(false) | Err(_) => drop(signal_process(init.pid(), signal)), // may have exited
        }
        true
    }

    /// Returns the signal that ended a program, given the signal that killed its process.
    pub fn cause_of(&self, killed_by: i32) -> i32 {
        match self.ended_by.load(Ordering::Relaxed) {
            signal @ 1.. if killed_by == libc::SIGKILL => signal,
            _ => killed_by,
        }
    }

    /// Returns the memory usage if the kernel has killed a process because memory ran out.
    pub fn out_of_memory(&self) -> Option<Memory> {
        let memory = self.container.cgroup.as_ref()?.memory()?;
        (memory.oom_kills > self.killed_before).then_some(memory)
    }

    /// Returns whether orphaned processes stay in the container, because it has its own process
    /// namespace.
    pub fn adopts(&self) -> bool {
        self.container.namespaces.pid
    }

    /// Returns whether the process group has other members than its leader.
    pub fn has_more_of(&self, group: Pid) -> bool {
        let mut members = group_members(group, self.container.cgroup.as_ref());
        members.any(|pid| pid != group.as_raw() as u32)
    }

    /// Kills the init process without waiting. Returns a file descriptor that becomes readable when it has exited.
    /// `None`: the container has no such process.
    pub fn kill_init(&self) -> Option<OwnedFd> {
        self.init.as_ref().filter(|it| it.kill())?.as_fd().try_clone_to_owned().ok()
    }

    /// Kills all processes in a container that has its own process namespace. Blocks until their parents have reaped
    /// them, so a caller with other children in it has to await [`Room::kill_init`] first.
    pub fn end(&mut self) {
        self.init = None;
        self.connection = None;
    }
}

/// Returns the live processes of a group in a container.
pub(crate) fn group_members(group: Pid, cgroup: Option<&Cgroup>) -> impl Iterator<Item = u32> {
    let pids = match cgroup.filter(|cgroup| !cgroup.seats.is_empty()) {
        Some(cgroup) => cgroup.processes(),
        None => all_processes(),
    };
    let is_member = move |pid: &u32| getpgid(Some(Pid::from_raw(*pid as i32))) == Ok(group);
    pids.into_iter().filter(is_member).filter(|pid| !is_zombie(*pid))
}

fn is_zombie(pid: u32) -> bool {
    let stat = fs::read(format!("/proc/{pid}/stat")).unwrap_or_default();
    // The name of the program, in parentheses, may itself contain parentheses.
    let name_end = stat.iter().rposition(|byte| *byte == b')');
    name_end.is_some_and(|end| stat[end..].starts_with(b") Z"))
}

/// Sets the variables that other container engines set. `inside` is the id of a process in the container.
pub(crate) fn add_variables(
    command: &mut Command,
    container: &Container,
    joining: &Joining,
    inside: u32,
) {
    let home = joining.home(inside);
    add_variable(command, HOME, home.map(OsString::from));
    let hostname = container.hostname.clone().map(OsString::from);
    add_variable(command, HOSTNAME, hostname.or_else(|| gethostname().ok()));
}

/// Sets a variable unless the task or its image has set it.
fn add_variable(command: &mut Command, name: &str, value: Option<OsString>) {
    let is_set = command.get_envs().any(|(known, _)| known == name);
    if let (false, Some(value)) = (is_set, value) {
        command.env(name, value);
    }
}

/// Explains why a program of an image could not be executed.
pub(crate) fn explain(command: &Command, error: &io::Error) -> io::Error {
    let program = command.get_program().display();
    let text = match error.kind() {
        ErrorKind::NotFound => format!(
            "the image does not contain the program '{program}', or not the interpreter that its first line names"
        ),
        ErrorKind::PermissionDenied => format!(
            "the program '{program}' of the image is not executable for its user: add 'RUN chmod 755 {program}' to the \
             Dockerfile"
        ),
        _ => format!("could not execute '{program}' of the image: {error}"),
    };
    io::Error::new(error.kind(), text)
}

/// Makes a process enter the container before it executes `command`, and report errors.
#[expect(unsafe_code, reason = "only unsafe code can run between fork and exec")]
pub(crate) fn before_execution(
    command: &mut Command,
    enter: impl Fn() -> Result<(), String> + Send + Sync + 'static,
    mut reason: File,
) {
    let join = move || {
        enter().map_err(|text| {
            let length = text.len().min(REASON_BYTES_MAX);
            let _ = reason.write_all(&text.as_bytes()[..length]); // otherwise only the error number is reported
            io::Error::from_raw_os_error(libc::ECANCELED)
        })
    };
    // SAFETY: the closure makes system calls and allocates memory. The C library keeps its
    // allocator usable after a fork, and no other lock is needed.
    unsafe { command.pre_exec(join) };
}

fn all_processes() -> BTreeSet<u32> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let names = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    names.collect()
}

/// While this exists, new children start in the process namespace of a container.
struct PidNamespaceGuard {
    own: File,
}

impl PidNamespaceGuard {
    fn enter(init: &Init) -> io::Result<PidNamespaceGuard> {
        let own = init::own_pid_namespace()?;
        setns(init, CloneFlags::CLONE_NEWPID)?;
        Ok(PidNamespaceGuard { own })
    }
}

impl Drop for PidNamespaceGuard {
    fn drop(&mut self) {
        // Fails only for a foreign namespace.
        let _ = setns(&self.own, CloneFlags::CLONE_NEWPID);
    }
}
