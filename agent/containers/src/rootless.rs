//! Containers of ordinary users. They have a user namespace, in which the user is root and may
//! create the other namespaces and the mounts.

use std::{
    convert::Infallible,
    ffi::CString,
    fs::File,
    io::{self, Write as _},
    os::{
        fd::{AsRawFd as _, IntoRawFd as _, OwnedFd},
        unix::{ffi::OsStrExt as _, net::UnixStream},
    },
    path::Path,
};

use networks::{Network, Reach, ServerLink, SocketServer};
use nix::{
    errno::Errno,
    libc,
    mount::{MsFlags, mount},
    sched::{CloneFlags, unshare},
    sys::{
        prctl,
        signal::{SigHandler, SigSet, SigmaskHow, Signal, raise, signal, sigprocmask},
        wait::{WaitStatus, waitpid},
    },
    unistd::{
        ForkResult, Pid, dup2_stderr, dup2_stdin, dup2_stdout, getpid, getppid, setpgid, setsid,
    },
};

use crate::{
    Container, UserNamespace,
    first_program::FirstProgram,
    init::{Existing, close_all, close_all_but, exit, fork, hold},
    mounts::{DEVICES, hold as open_path},
};

/// Encloses the id of the init process in the answer of its parent.
const MARK: char = '\0';
/// Offset of exit codes for signals, as in shells.
const SIGNALED: i32 = 128;

/// Creates the user namespace of a container and starts its first process there. Waits for that
/// process, since only a child can be in a new process namespace, and ends the same way as its program.
pub(crate) fn hold_in(
    user: &UserNamespace,
    container: &Container,
    others: Existing<'_>,
    maker: Pid,
    question: OwnedFd,
    program: Option<FirstProgram<'_>>,
) -> ! {
    let runs_program = program.is_some();
    let _ = setpgid(Pid::from_raw(0), Pid::from_raw(0)); // so that it does not get signals to its parent's group
    let mut others = others;
    let served = start_socket_server(container).map(|link| others.sockets = link);
    let created =
        served.and_then(|()| user.enter()).and_then(|()| match container.namespaces.pid {
            true => unshare(CloneFlags::CLONE_NEWPID)
                .map_err(|errno| message("create a process namespace", errno)),
            false => Ok(()),
        });
    let _ = prctl::set_pdeathsig(Signal::SIGKILL); // after the change of credentials, which can reset it
    if getppid() != maker {
        exit(1);
    }
    if runs_program {
        // Signals that are meant for the program must not end this process.
        let _ = sigprocmask(SigmaskHow::SIG_BLOCK, Some(&SigSet::all()), None);
    }
    let me = getpid();
    let forked = created.and_then(|()| fork().map_err(|errno| message("start a process", errno)));
    let (mut question, why) = match forked {
        Ok(ForkResult::Child) => hold(container, others, me, question, program),
        Ok(ForkResult::Parent { child }) => {
            let _ = File::from(question).write_all(format!("{MARK}{child}{MARK}").as_bytes());
            close_all();
            if runs_program {
                end_as(child);
            }
            let _ = waitpid(child, None);
            exit(0)
        }
        Err(why) => (File::from(question), why),
    };
    let _ = question.write_all(why.as_bytes());
    exit(1)
}

/// Starts the process that creates sockets in the network of the container, and ends with the calling process. `None`:
/// the container does not need it.
fn start_socket_server(container: &Container) -> Result<Option<ServerLink>, String> {
    // The other container has started it already.
    let network = container.network.as_ref().filter(|_| container.beside.is_none());
    let Some((network, server)) = network.and_then(|it| Some((it, it.socket_server()?))) else {
        return Ok(None);
    };
    let (own, link) =
        ServerLink::new().map_err(|error| format!("could not open a socket: {error}"))?;
    let maker = getpid();
    match fork().map_err(|errno| message("start a process", errno))? {
        ForkResult::Parent { .. } => Ok(Some(own)),
        ForkResult::Child => {
            drop(own);
            let reach = match container.changes.gateway_hosts.is_empty() {
                _ if network.sockets.is_none() => Reach::Itself,
                true => Reach::Others,
                false => Reach::OthersAndMachine,
            };
            let _ = serve_sockets(server, link, network, reach, maker); // the container reports the reason
            exit(1)
        }
    }
}

/// Runs the socket server of a container. Returns only after a failure.
fn serve_sockets(
    server: &SocketServer,
    link: UnixStream,
    network: &Network,
    reach: Reach,
    maker: Pid,
) -> io::Result<Infallible> {
    let _ = setsid(); // signals to the group of the container are not meant for this process
    let _ = sigprocmask(SigmaskHow::SIG_BLOCK, Some(&SigSet::all()), None);
    let _ = prctl::set_pdeathsig(Signal::SIGKILL);
    if getppid() != maker {
        exit(1);
    }
    let _ = prctl::set_name(c"sockets");
    keep_only(&link)?;
    server.serve(&link, network, reach)
}

/// Closes all files except for this connection. Otherwise connections of the parent would stay open.
fn keep_only(link: &UnixStream) -> io::Result<()> {
    let nothing = File::options().read(true).write(true).open("/dev/null")?;
    dup2_stdin(&nothing)?;
    dup2_stdout(&nothing)?;
    dup2_stderr(&nothing)?;
    let _ = nothing.into_raw_fd(); // closed by the next call
    close_all_but(link.as_raw_fd());
    Ok(())
}

/// Separates the id of the init process from its own answer. They may arrive in any order.
pub(crate) fn split_answer(text: &str) -> (Option<Pid>, String) {
    let parts: Vec<&str> = text.split(MARK).collect();
    match parts[..] {
        [before, pid, after] => (pid.parse().ok().map(Pid::from_raw), format!("{before}{after}")),
        _ => (None, text.to_owned()),
    }
}

/// Continues in a child process, which is in the process namespace that the caller has joined. The
/// caller waits for it and ends the same way.
pub(crate) fn continue_in_child() -> Result<(), String> {
    // Signals are sent to the whole process group, and only the program should react to them.
    let _ = sigprocmask(SigmaskHow::SIG_BLOCK, Some(&SigSet::all()), None);
    match fork().map_err(|errno| message("start a process", errno))? {
        ForkResult::Child => {
            let _ = prctl::set_pdeathsig(Signal::SIGKILL);
            Ok(())
        }
        ForkResult::Parent { child } => {
            close_all();
            end_as(child)
        }
    }
}

#[expect(unsafe_code, reason = "signal handlers can only be set with unsafe code")]
fn end_as(child: Pid) -> ! {
    loop {
        match waitpid(child, None) {
            Ok(WaitStatus::Exited(_, code)) => exit(code),
            Ok(WaitStatus::Signaled(_, number, _)) => {
                let _ = prctl::set_dumpable(false); // the program has written its core dump already
                // SAFETY: `SIG_DFL` runs no code of this process.
                let _ = unsafe { signal(number, SigHandler::SigDfl) };
                let _ = raise(number);
                let _ = sigprocmask(SigmaskHow::SIG_SETMASK, Some(&SigSet::empty()), None);
                exit(SIGNALED + number as i32)
            }
            Ok(_) | Err(Errno::EINTR) => {}
            Err(_) => exit(SIGNALED),
        }
    }
}

/// Files of the machine that containers share, because only real root can create them.
#[derive(Debug)]
pub(crate) struct SystemFiles {
    /// Directory `/sys`.
    pub(crate) sys: OwnedFd,
    /// Files of the [`DEVICES`].
    pub(crate) devices: Vec<OwnedFd>,
}

impl SystemFiles {
    /// Opens the files, before the root of the container hides them.
    pub(crate) fn open() -> Result<SystemFiles, String> {
        let devices = DEVICES.iter();
        let devices = devices.map(|(name, ..)| open_path(&Path::new("/dev").join(name)));
        Ok(SystemFiles {
            sys: open_path(Path::new("/sys"))?,
            devices: devices.collect::<Result<_, _>>()?,
        })
    }
}

/// Mounts an open file or directory read-only, with all mounts below it. A user namespace may
/// neither leave these out nor change other options of the mount.
#[expect(unsafe_code, reason = "neither nix nor rustix has a wrapper")]
pub(crate) fn bind_read_only(held: &OwnedFd, target: &Path) -> io::Result<()> {
    let source = format!("/proc/self/fd/{}", held.as_raw_fd());
    let (none, bind) = (None::<&str>, MsFlags::MS_BIND | MsFlags::MS_REC);
    mount(Some(source.as_str()), target, none, bind, none)?;
    let path = CString::new(target.as_os_str().as_bytes())?;
    let attributes = libc::mount_attr {
        attr_set: libc::MOUNT_ATTR_RDONLY,
        attr_clr: 0,
        propagation: 0,
        userns_fd: 0,
    };
    // SAFETY: the path and the attributes live until the call returns, and are only read.
    let changed = unsafe {
        libc::syscall(
            libc::SYS_mount_setattr,
            libc::AT_FDCWD,
            path.as_ptr(),
            libc::AT_RECURSIVE,
            &raw const attributes,
            size_of::<libc::mount_attr>(),
        )
    };
    Errno::result(changed)?;
    Ok(())
}

fn message(what: &str, errno: Errno) -> String {
    format!("could not {what}: {}", io::Error::from(errno))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_of_both_processes_are_separated_in_any_order() {
        let pid = Some(Pid::from_raw(17));
        assert_eq!(split_answer("\x0017\0ready"), (pid, "ready".to_owned()));
        assert_eq!(split_answer("ready\x0017\0"), (pid, "ready".to_owned()));
        assert_eq!(split_answer("failed"), (None, "failed".to_owned()));
    }
}
