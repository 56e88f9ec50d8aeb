//! Programs that are the first process of their container, with the process id 1, as with `docker run`.
//!
//! The kernel does not apply the default action of signals to such a process: SIGTERM would have no effect on a program
//! without a handler for it. [`end_by`] applies that action instead, so that programs end as they do elsewhere.

use std::{
    fs::{self, File},
    io,
    os::{fd::AsFd as _, unix::process::CommandExt as _},
    process::Command,
    thread,
    time::Duration,
};

use nix::{
    libc,
    sys::{prctl, signal::Signal},
    unistd::{Pid, getpgid, write},
};
use rustix::process::{Signal as RawSignal, pidfd_send_signal};

use crate::{
    Cgroup, Container, MappedNamespace, TaskUmask,
    init::Init,
    joining::Joining,
    room::{add_variables, before_execution, explain, group_members},
    signals::{signal_group, signal_process},
    text::read_text,
};

/// Signals that do not end a process without a handler, and SIGKILL, which needs no help.
const OTHERS: [Signal; 9] = [
    Signal::SIGCHLD,
    Signal::SIGCONT,
    Signal::SIGKILL,
    Signal::SIGSTOP,
    Signal::SIGTSTP,
    Signal::SIGTTIN,
    Signal::SIGTTOU,
    Signal::SIGURG,
    Signal::SIGWINCH,
];

/// Polling interval for other processes of the program's group.
const REST_EVERY: Duration = Duration::from_millis(10);

/// A program to be executed by the first process of a container.
pub(crate) struct FirstProgram<'a> {
    pub(crate) command: &'a mut Command,
    pub(crate) joining: Joining,
}

impl FirstProgram<'_> {
    /// Executes the program in the container that this process has created. Returns only on failure, with the reason.
    /// `reason` receives the reason if a step before the execution fails.
    pub(crate) fn execute(
        self,
        container: &Container,
        mapped: Option<&MappedNamespace>,
        reason: &File,
    ) -> String {
        let FirstProgram { command, joining } = self;
        let joining = joining.with_namespace(mapped);
        let reason = match reason.try_clone() {
            Ok(reason) => reason,
            Err(error) => return error.to_string(),
        };
        add_variables(command, container, &joining, std::process::id());
        let enter = move || {
            joining.join()?;
            // Set again, because the change of user resets it.
            prctl::set_pdeathsig(Signal::SIGKILL).map_err(|errno| errno.to_string())
        };
        before_execution(command, enter, reason);
        explain_systemd(command);
        TaskUmask::set().keep();
        let error = command.exec();
        match error.raw_os_error() {
            Some(libc::ECANCELED) => String::new(), // the reason has been written
            _ => explain(command, &error).to_string(),
        }
    }
}

/// Writes to standard error why systemd is about to exit. It would report that only to a console, which containers
/// lack.
fn explain_systemd(command: &Command) {
    let program = fs::canonicalize(command.get_program());
    if program.is_ok_and(|path| path.file_name() == Some("systemd".as_ref())) {
        let why = "container: systemd does not run here, because it has to mount file systems and to create control \
                   groups. Add a command to the task that starts the server of the image without systemd\n";
        let _ = write(io::stderr(), why.as_bytes()); // without the lock of another thread
    }
}

/// Applies the default action of a signal to the first process of a container, if that ends processes and the process
/// has no handler. Returns false otherwise.
///
/// The process is killed when the other processes of its group have ended, which get the signal too. Until then, it is
/// stopped: a shell would continue with its next command.
pub(crate) fn end_by(signal: i32, init: &Init, cgroup: Option<&Cgroup>) -> io::Result<bool> {
    let pid = init.pid();
    let status = read_text(format!("/proc/{pid}/status"))?;
    if !is_ended_by(&status, signal) {
        return Ok(false);
    }
    let (process, cgroup) = (init.as_fd().try_clone_to_owned()?, cgroup.cloned());
    signal_process(pid, libc::SIGSTOP)?;
    let group = getpgid(Some(Pid::from_raw(pid as i32)))?;
    let _ = signal_group(group.as_raw() as u32, signal); // fails only if the group has exited
    let kill_last = move || {
        while group_members(group, cgroup.as_ref()).any(|member| member != pid) {
            thread::sleep(REST_EVERY);
        }
        let _ = pidfd_send_signal(&process, RawSignal::KILL); // may have been killed
    };
    if thread::Builder::new().spawn(kill_last).is_err() {
        let _ = pidfd_send_signal(init, RawSignal::KILL); // without waiting for the others
    }
    Ok(true)
}

/// Returns whether the default action of a signal would end a process. `status` is the content of its
/// `/proc/PID/status`.
fn is_ended_by(status: &str, signal: i32) -> bool {
    let is_unset = |name: &str| {
        let line = status.lines().find_map(|line| line.strip_prefix(name));
        let mask = line.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
        mask.is_some_and(|mask| mask >> (signal - 1) & 1 == 0)
    };
    let is_other = OTHERS.iter().any(|other| *other as i32 == signal);
    signal > 0 && !is_other && ["SigBlk:", "SigIgn:", "SigCgt:"].into_iter().all(is_unset)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signal_without_handler_ends_a_process_unless_its_default_action_is_harmless() {
        let status = "Name:\tsh\nSigBlk:\t0000000000000001\nSigIgn:\t0000000000000004\nSigCgt:\t0000000200000200\n";
        for (signal, expected) in [
            (Signal::SIGTERM as i32, true),
            (Signal::SIGHUP as i32, false),
            (Signal::SIGQUIT as i32, false),
            (Signal::SIGUSR1 as i32, false),
            (Signal::SIGCHLD as i32, false),
            (Signal::SIGKILL as i32, false),
            (34, false),
            (64, true),
        ] {
            assert_eq!(is_ended_by(status, signal), expected, "{signal}");
        }
        assert!(!is_ended_by("", Signal::SIGTERM as i32));
    }
}
