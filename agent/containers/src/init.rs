//! The first process of a container, which holds its namespaces.
//!
//! It creates the namespaces and mounts the files of the container. Then it either executes a program
//! (see [`FirstProgram`]) or sleeps, and other processes join the container. When it ends, the kernel
//! kills all other processes in its process namespace and removes the mounts. It is killed together
//! with the process that created it.

use std::{
    fs::{self, File, Permissions},
    io::{self, Read, Write},
    os::{
        fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd},
        unix::fs::{PermissionsExt as _, chown},
    },
    path::Path,
};

use networks::ServerLink;
use nix::{
    errno::Errno,
    fcntl::OFlag,
    libc,
    sched::{CloneFlags, setns, unshare},
    sys::{
        prctl,
        signal::{SigHandler, Signal, signal},
        wait::{Id, WaitPidFlag, WaitStatus, waitid, waitpid},
    },
    unistd::{self, ForkResult, Pid, getppid, pause, pipe2, setpgid, setsid},
};
use rustix::process;

use crate::container::SYSCTLS_OF_NETWORK;
use crate::forwarding;
use crate::{
    Container, MappedIds, MappedNamespace, Namespaces, first_program::FirstProgram, mounts,
    rootless, user,
};

/// Namespaces that several containers can share.
const COMMON: CloneFlags = CloneFlags::CLONE_NEWNET.union(CloneFlags::CLONE_NEWUTS);

/// The first process of a container. Dropping it kills the process, unless it runs a program or was
/// created by another process.
#[derive(Debug)]
pub(crate) struct Init {
    pid: Pid,
    /// File descriptor of the process, which also refers to its namespaces.
    process: OwnedFd,
    ours: bool,
    /// In a user namespace, the parent of the process.
    parent: Option<Pid>,
}

impl Namespaces {
    /// Converts them to flags of clone(2).
    pub(crate) fn flags(self) -> CloneFlags {
        let Namespaces { mount, pid, ipc, uts, net } = self;
        let all = [
            (mount, CloneFlags::CLONE_NEWNS),
            (pid, CloneFlags::CLONE_NEWPID),
            (ipc, CloneFlags::CLONE_NEWIPC),
            (uts, CloneFlags::CLONE_NEWUTS),
            (net, CloneFlags::CLONE_NEWNET),
        ];
        let asked = all.into_iter().filter(|(asked, _)| *asked);
        asked.map(|(_, flag)| flag).collect()
    }
}

impl Container {
    /// Returns the namespaces of the container as flags of clone(2). With an image, it also has its own view of control
    /// groups, where programs look for their limits.
    pub(crate) fn namespace_flags(&self) -> CloneFlags {
        let limited = self.image.is_some() && self.cgroup.is_some();
        let groups = match limited && self.namespaces.mount {
            true => CloneFlags::CLONE_NEWCGROUP,
            false => CloneFlags::empty(),
        };
        self.namespaces.flags() | groups
    }
}

impl Init {
    /// Starts the first process of a new container. `network`: its network namespace, if that exists. `program`: the
    /// program that it executes. `None`: it sleeps until it is killed.
    ///
    /// # Errors
    /// A namespace or a mount could not be created, or the program could not be executed.
    pub(crate) fn start(
        container: &Container,
        network: Option<BorrowedFd<'_>>,
        program: Option<FirstProgram<'_>>,
    ) -> Result<Init, String> {
        let system =
            |what: &'static str| move |error: io::Error| format!("could not {what}: {error}");
        let mapped = container.mapped_ids.map(MappedIds::create_namespace).transpose()?;
        let team = mounts::owners_for_team(container);
        let (answer, question) =
            pipe2(OFlag::O_CLOEXEC).map_err(|errno| system("open a pipe")(errno.into()))?;
        // Must happen before the fork: a new process namespace has other ids.
        let beside = container.beside.map(|pid| open_process(Pid::from_raw(pid as i32)));
        let beside = beside.transpose().map_err(system("find the other container"))?;
        let own = match container.namespaces.pid && container.user_namespace.is_none() {
            true => Some(own_pid_namespace().map_err(system("open the process namespace"))?),
            false => None,
        };
        if own.is_some() {
            unshare(CloneFlags::CLONE_NEWPID)
                .map_err(|errno| system("create a process namespace")(errno.into()))?;
        }
        let maker = unistd::getpid();
        let runs_program = program.is_some();
        let forked = fork();
        if let Ok(ForkResult::Child) = forked {
            let others = Existing { beside, network, sockets: None, mapped, team };
            match &container.user_namespace {
                Some(user) => rootless::hold_in(user, container, others, maker, question, program),
                None => hold(container, others, maker, question, program),
            }
        }
        if let Some(own) = own {
            // Fails only for a foreign namespace.
            let _ = setns(&own, CloneFlags::CLONE_NEWPID);
        }
        drop(question);
        let Ok(ForkResult::Parent { child }) = forked else {
            let errno = forked.err().unwrap_or(Errno::EAGAIN);
            return Err(system("start a process")(errno.into()));
        };
        let process = open_process(child).map_err(system("open a process"))?;
        let mut init = Init { pid: child, process, ours: true, parent: None };
        // Closed by the process when it sleeps or has executed its program.
        let mut text = String::new();
        let read = File::from(answer).read_to_string(&mut text);
        read.map_err(system("read the result of the init process"))?;
        if container.user_namespace.is_some()
            && let (Some(pid), answer) = rootless::split_answer(&text)
        {
            init.switch_to_child(pid).map_err(system("open a process"))?;
            text = answer;
        }
        match text.strip_prefix(READY) {
            Some("") => {
                init.ours = !runs_program; // the caller waits for the program
                Ok(init)
            }
            Some(why) => Err(why.to_owned()),
            None if text.is_empty() => Err("the init process of the container exited".to_owned()),
            None => Err(text),
        }
    }

    /// Refers to the first process in a user namespace instead of its parent. If a short program has already been
    /// reaped, the parent takes its place, because it exits with the program's code or signal.
    fn switch_to_child(&mut self, child: Pid) -> io::Result<()> {
        let error = match open_process(child) {
            Ok(process) => {
                (self.parent, self.pid, self.process) = (Some(self.pid), child, process);
                return Ok(());
            }
            Err(error) => error,
        };
        // Some versions of Linux return EINVAL or ENOENT instead of ESRCH while the process is being reaped.
        if !matches!(error.raw_os_error(), Some(libc::ESRCH | libc::EINVAL | libc::ENOENT)) {
            return Err(error);
        }
        // Until the parent has exited, other processes could join its namespaces instead of those of the container.
        let exited = WaitPidFlag::WEXITED | WaitPidFlag::WNOWAIT;
        while waitid(Id::Pid(self.pid), exited) == Err(Errno::EINTR) {}
        Ok(())
    }

    /// Finds the namespaces of an existing process.
    ///
    /// # Errors
    /// The process has exited.
    pub(crate) fn find(pid: u32) -> Result<Init, String> {
        let pid = Pid::from_raw(pid as i32);
        let process =
            open_process(pid).map_err(|error| format!("the container has exited: {error}"))?;
        Ok(Init { pid, process, ours: false, parent: None })
    }

    pub(crate) fn pid(&self) -> u32 {
        self.pid.as_raw() as u32
    }

    /// Returns the id of the child of the calling process that ends with this process, and in the same way.
    pub(crate) fn child(&self) -> u32 {
        self.parent.unwrap_or(self.pid).as_raw() as u32
    }

    /// Kills the process, unless it runs a program or was created by another process. Returns whether it did.
    pub(crate) fn kill(&self) -> bool {
        if self.ours {
            // Fails if it has exited. Its id may then be reused if it is not a child of this process.
            let _ = process::pidfd_send_signal(&self.process, process::Signal::KILL);
        }
        self.ours
    }
}

impl AsFd for Init {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.process.as_fd()
    }
}

impl Drop for Init {
    fn drop(&mut self) {
        if self.kill() {
            let _ = waitpid(self.parent.unwrap_or(self.pid), None); // may have been reaped
        }
    }
}

/// Sent by the first process when namespaces and mounts are ready, and the program is about to be executed.
const READY: &str = "ready";

/// Main function of the first process: creates everything, reports the result, and executes the program. Without one,
/// it sleeps until it is killed.
pub(crate) fn hold(
    container: &Container,
    others: Existing<'_>,
    maker: Pid,
    question: OwnedFd,
    program: Option<FirstProgram<'_>>,
) -> ! {
    let mut question = File::from(question);
    // So that it does not get signals to its parent's group.
    let _ = match program.is_some() {
        true => setsid().map(drop), // as the first program of a machine
        false => setpgid(Pid::from_raw(0), Pid::from_raw(0)),
    };
    let _ = prctl::set_pdeathsig(Signal::SIGKILL);
    // In a new process namespace, the id of the parent is not visible.
    if !container.namespaces.pid && getppid() != maker {
        exit(1);
    }
    let _ = prctl::set_name(c"container");
    let mapped = others.mapped.clone();
    let mut made = make(container, others);
    if let (Ok(()), Some(program)) = (&made, program) {
        let _ = question.write_all(READY.as_bytes());
        let why = program.execute(container, mapped.as_ref(), &question);
        let _ = question.write_all(why.as_bytes());
        exit(1);
    }
    if let (Ok(()), Some(mapped)) = (&made, mapped) {
        made = mapped.enter(); // other processes find the namespace through this one
        let _ = prctl::set_pdeathsig(Signal::SIGKILL); // the change of user has reset it
    }
    forget_children(); // after the hooks, whose exit status matters
    let forwards = container.changes.init && unistd::getpid().as_raw() == 1;
    if forwards {
        forwarding::block_signals();
    }
    let _ = question.write_all(made.as_ref().err().map_or(READY, String::as_str).as_bytes());
    if made.is_err() {
        exit(1);
    }
    drop(question);
    close_all();
    if forwards {
        forwarding::forward_signals();
    }
    loop {
        pause();
    }
}

/// What exists before the first process of a container.
#[derive(Debug)]
pub(crate) struct Existing<'a> {
    /// Process of another container, whose network and host name it joins.
    beside: Option<OwnedFd>,
    /// Network namespace to join.
    network: Option<BorrowedFd<'a>>,
    /// Process that connects the network of the container, if that belongs to an ordinary user.
    pub(crate) sockets: Option<ServerLink>,
    /// User namespace for [`Container::mapped_ids`].
    mapped: Option<MappedNamespace>,
    /// See [`mounts::owners_for_team`].
    team: Option<OwnedFd>,
}

fn make(container: &Container, existing: Existing<'_>) -> Result<(), String> {
    let Existing { beside, network, sockets, mapped, team } = existing;
    let flags = container.namespace_flags() - CloneFlags::CLONE_NEWPID;
    let common = match &beside {
        Some(beside) => {
            let common = flags & COMMON;
            setns(beside, common).map_err(|errno| {
                let error = io::Error::from(errno);
                format!("could not join the network of the other container: {error}")
            })?;
            common
        }
        None => CloneFlags::empty(),
    };
    let mut own = flags - common;
    if let Some(network) = network {
        setns(network, CloneFlags::CLONE_NEWNET).map_err(|errno| {
            let error = io::Error::from(errno);
            format!("could not join the network of the container: {error}")
        })?;
        own -= CloneFlags::CLONE_NEWNET;
    }
    if let (true, Some(cgroup)) = (own.contains(CloneFlags::CLONE_NEWCGROUP), &container.cgroup) {
        cgroup.enter()?; // the group of the process that creates the namespace becomes its root
    }
    unshare(own)
        .map_err(|errno| format!("could not create namespaces: {}", io::Error::from(errno)))?;
    if let (true, Some(name)) = (own.contains(CloneFlags::CLONE_NEWUTS), &container.hostname) {
        unistd::sethostname(name).map_err(|errno| {
            format!("could not set the host name {name:?}: {}", io::Error::from(errno))
        })?;
    }
    if own.contains(CloneFlags::CLONE_NEWNET) {
        networks::prepare_namespace()
            .map_err(|error| format!("could not enable the loopback interface: {error}"))?;
        if let Some(sockets) = sockets
            && let Some(warning) = sockets.await_network()?
        {
            let _ = writeln!(io::stderr(), "container: {warning}"); // the standard error of the task
        }
    }
    set_kernel_parameters(container)?;
    if container.namespaces.mount {
        mounts::furnish(container, mapped.as_ref(), team)?;
        let complete = || {
            give_sandbox(container);
            Ok(())
        };
        mapped.map_or_else(complete, |mapped| mapped.run(complete))?;
        if container.changes.read_only && container.image.is_some() {
            mounts::make_read_only()?;
        }
    }
    Ok(())
}

/// Sets the kernel parameters of the namespaces that belong to the container.
fn set_kernel_parameters(container: &Container) -> Result<(), String> {
    for (name, value) in own_kernel_parameters(container)? {
        let path = Path::new("/proc/sys").join(name.replace('.', "/"));
        fs::write(path, value).map_err(|error| format!("could not set {name}={value}: {error}"))?;
    }
    Ok(())
}

/// Returns the kernel parameters that the container has to set. Those of the network that it joins were set with
/// [`Container::common`].
fn own_kernel_parameters(container: &Container) -> Result<Vec<&(String, String)>, String> {
    container.changes.check_kernel_parameters(container.namespaces)?;
    let is_own = |(name, _): &&(String, String)| {
        !name.starts_with(SYSCTLS_OF_NETWORK) || container.beside.is_none()
    };
    Ok(container.changes.sysctls.iter().filter(is_own).collect())
}

/// Gives the sandbox to the user of the image, unless the task has a user of its own.
fn give_sandbox(container: &Container) {
    // An unknown user is reported when the program starts.
    if let Some(user) = container.image_user()
        && let Ok(ids) = user::find_here(user)
    {
        // Errors are ignored, because programs may not need the sandbox.
        match container.user_namespace.is_some() || container.mapped_ids.is_some() {
            false => drop(chown(mounts::SANDBOX, Some(ids.uid), Some(ids.gid))),
            true => share_sandbox(ids.gid),
        }
    }
}

/// Lets a group write to the sandbox. It keeps its owner, who could not read it from outside otherwise.
fn share_sandbox(gid: u32) {
    if chown(mounts::SANDBOX, None, Some(gid)).is_ok() {
        let _ = fs::set_permissions(mounts::SANDBOX, Permissions::from_mode(0o770));
    }
}

/// Opens the process namespace of this process.
pub(crate) fn own_pid_namespace() -> io::Result<File> {
    File::open("/proc/self/ns/pid")
}

#[expect(unsafe_code, reason = "a namespace is held by a process")]
pub(crate) fn fork() -> nix::Result<ForkResult> {
    // SAFETY: the child makes system calls, allocates memory, and reads and writes files. The C
    // library keeps its allocator usable after a fork, and no other lock is needed.
    unsafe { unistd::fork() }
}

/// Calls `work` in a child process, which can change its namespaces and its user.
pub(crate) fn in_child(work: impl FnOnce() -> Result<(), String>) -> Result<(), String> {
    let failed = |error: io::Error| format!("could not start a process: {error}");
    let (mut answer, mut question) = io::pipe().map_err(failed)?;
    let child = match fork().map_err(|errno| failed(errno.into()))? {
        ForkResult::Parent { child } => child,
        ForkResult::Child => {
            let result = work();
            if let Err(why) = &result {
                let _ = question.write_all(why.as_bytes());
            }
            exit(i32::from(result.is_err()))
        }
    };
    drop(question);
    let mut why = String::new();
    let read = answer.read_to_string(&mut why);
    match (waitpid(child, None), read) {
        (Ok(WaitStatus::Exited(_, 0)), Ok(_)) => Ok(()),
        _ if why.is_empty() => Err("a process that prepares the container was killed".to_owned()),
        _ => Err(why),
    }
}

#[expect(unsafe_code, reason = "signal handlers can only be set with unsafe code")]
fn forget_children() {
    // SAFETY: `SIG_IGN` runs no code. It makes the kernel reap orphans in the container.
    let _ = unsafe { signal(Signal::SIGCHLD, SigHandler::SigIgn) };
}

#[expect(unsafe_code, reason = "neither std nor nix has a wrapper")]
pub(crate) fn close_all() {
    // SAFETY: no file descriptor of this process is used afterwards.
    unsafe { libc::close_range(0, libc::c_uint::MAX, 0) };
}

/// Closes all file descriptors except for `kept` and those of standard input and output.
#[expect(unsafe_code, reason = "neither std nor nix has a wrapper")]
pub(crate) fn close_all_but(kept: i32) {
    let kept = kept.cast_unsigned();
    // SAFETY: no other file descriptor of this process is used afterwards.
    unsafe {
        libc::close_range(3, kept.saturating_sub(1), 0);
        libc::close_range(kept + 1, libc::c_uint::MAX, 0);
    }
}

#[expect(unsafe_code, reason = "the exit handlers belong to the parent process")]
pub(crate) fn exit(code: i32) -> ! {
    // SAFETY: the call does not return, and there are no other threads.
    unsafe { libc::_exit(code) }
}

fn open_process(pid: Pid) -> io::Result<OwnedFd> {
    let pid = process::Pid::from_raw(pid.as_raw()).ok_or(io::ErrorKind::InvalidInput)?;
    Ok(process::pidfd_open(pid, process::PidfdFlags::empty())?)
}

/// Returns the number of the descriptor, which children inherit.
pub(crate) fn number(init: &Init) -> i32 {
    init.process.as_raw_fd()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ImageChanges;

    #[test]
    fn exit_code_is_kept_if_the_program_was_reaped_before_it_was_opened() {
        let shell = |line| std::process::Command::new("sh").args(["-c", line]).spawn().unwrap();
        let (mut parent, mut program) = (shell("exit 6"), shell("exit 6"));
        program.wait().unwrap();
        let mut init = Init::find(parent.id()).unwrap();
        init.switch_to_child(Pid::from_raw(program.id() as i32)).unwrap();
        assert_eq!(init.child(), parent.id());
        assert_eq!(parent.try_wait().unwrap().and_then(|status| status.code()), Some(6));
    }

    #[test]
    fn kernel_parameters_of_a_shared_network_are_set_once() {
        let parameter = |name: &str| (name.to_owned(), "1".to_owned());
        let (network, memory) = (parameter("net.core.somaxconn"), parameter("kernel.shmmax"));
        let container = |beside, sysctls: &[(String, String)]| Container {
            namespaces: Namespaces { net: true, ipc: true, ..Namespaces::default() },
            beside,
            changes: ImageChanges { sysctls: sysctls.to_vec(), ..ImageChanges::default() },
            ..Container::default()
        };
        let both = [network.clone(), memory.clone()];
        let alone = container(None, &both);
        assert_eq!(own_kernel_parameters(&alone).unwrap(), [&network, &memory]);
        let common = alone.common().unwrap();
        assert_eq!(own_kernel_parameters(&common).unwrap(), [&network]);
        let member = container(Some(7), &both);
        assert_eq!(own_kernel_parameters(&member).unwrap(), [&memory]);

        let other = container(None, &[parameter("vm.swappiness")]);
        let refused = own_kernel_parameters(&other).unwrap_err();
        assert!(refused.contains("sysctl -w vm.swappiness=1"));
        let of_machine = Container { namespaces: Namespaces::default(), ..member };
        assert!(own_kernel_parameters(&of_machine).is_err());
    }
}
