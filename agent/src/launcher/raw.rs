//! Unsafe system calls. They require a process with a single thread, except for those that wait or end the process.

use std::{
    collections::BTreeMap,
    env,
    io::{self, Write},
    os::unix::process::CommandExt,
    process::{Command, Stdio},
};

use nix::{
    errno::Errno,
    libc,
    sys::{
        prctl,
        signal::{self, SigHandler, SigmaskHow, Signal},
    },
    unistd::{self, ForkResult, Pid},
};
use rustix::process::{self, WaitOptions};
use types::TaskUsage;

use super::ExitStatus;

/// Forks this process.
///
/// # Errors
/// The process limit of the user or the system has been reached.
#[expect(unsafe_code, reason = "the purpose of a zygote is to fork")]
pub(super) fn fork() -> io::Result<ForkResult> {
    // SAFETY: `zygote::main` ensures that there is a single thread. So no other thread can hold a
    // lock that the child needs, and the child may run any code.
    Ok(unsafe { unistd::fork() }?)
}

/// Reaps a child that has exited. `None`: there is none.
///
/// Does not use nix, which reaps the child but only returns an error if a real-time signal has
/// killed it. Any task could stop the zygote that way.
///
/// # Errors
/// The system call fails, which is not expected.
#[expect(
    unsafe_code,
    reason = "neither nix nor rustix has wait4, which returns the usage of a child"
)]
pub(super) fn wait_for_any() -> io::Result<Option<(Pid, ExitStatus, TaskUsage)>> {
    let mut status = 0;
    // SAFETY: `rusage` consists of integers, so zeros are valid. Both pointers are valid during the call.
    let (pid, usage) = unsafe {
        let mut usage: libc::rusage = std::mem::zeroed();
        (libc::wait4(-1, &raw mut status, libc::WNOHANG, &raw mut usage), usage)
    };
    let pid = match Errno::result(pid) {
        Ok(0) | Err(Errno::ECHILD) => return Ok(None),
        Ok(pid) => Pid::from_raw(pid),
        Err(errno) => return Err(errno.into()),
    };
    // Stopped and continued children are not reported.
    let how = match libc::WIFEXITED(status) {
        true => ExitStatus::Exited(libc::WEXITSTATUS(status)),
        false => ExitStatus::Signaled(libc::WTERMSIG(status)),
    };
    Ok(Some((pid, how, executor::usage_of_process(&usage))))
}

/// Reaps all children in the process group of this process, including orphans that are adopted
/// meanwhile. Allocates no memory.
pub(super) fn wait_for_group() {
    let group = process::getpgrp();
    while let Ok(Some(_)) = process::waitpgid(group, WaitOptions::empty()) {}
}

/// Returns whether a blocked signal is pending.
#[expect(unsafe_code, reason = "nix has no function for pending signals")]
pub(super) fn is_pending(signal: Signal) -> bool {
    let mut pending = std::mem::MaybeUninit::uninit();
    // SAFETY: the set is initialized before it is read, and both calls get a pointer to it.
    unsafe {
        libc::sigpending(pending.as_mut_ptr()) == 0
            && libc::sigismember(pending.as_ptr(), signal as i32) == 1
    }
}

/// Replaces the environment of this process.
///
/// Names and values that are not allowed in an environment (with `=` or NUL) are left out.
#[expect(unsafe_code, reason = "built-in executors continue in the fork and read the environment")]
pub(super) fn replace_environment(variables: &BTreeMap<String, String>) {
    // SAFETY: there is no other thread that could read the environment meanwhile.
    unsafe {
        let _ = nix::env::clearenv(); // never fails on Linux
        for (name, value) in variables {
            let bad = name.is_empty() || name.contains(['=', '\0']) || value.contains('\0');
            if !bad {
                env::set_var(name, value);
            }
        }
    }
}

/// Resets all signals to their default handling, as programs expect. Otherwise, tasks of an agent
/// under `nohup` would ignore the same signals as the agent.
#[expect(unsafe_code, reason = "signal handlers can only be set with unsafe code")]
pub(super) fn default_signals() {
    // Rust uses these signals to report stack overflows. They are reset when a program is executed.
    let ours = [Signal::SIGSEGV, Signal::SIGBUS];
    for signal in Signal::iterator().filter(|signal| !ours.contains(signal)) {
        // SAFETY: `SIG_DFL` runs no code of this process. For SIGKILL and SIGSTOP, the call fails,
        // which has no effect.
        let _ = unsafe { signal::signal(signal, SigHandler::SigDfl) };
    }
}

/// Sets whether SIGPIPE is ignored. Rust programs ignore it; others expect the default handling.
#[expect(unsafe_code, reason = "signal handlers can only be set with unsafe code")]
pub(super) fn ignore_broken_pipes(ignore: bool) {
    let handler = if ignore { SigHandler::SigIgn } else { SigHandler::SigDfl };
    // SAFETY: neither setting runs code of this process.
    let _ = unsafe { signal::signal(Signal::SIGPIPE, handler) };
}

/// Ends this process by the default action of a signal, without a core dump, which the program has
/// already written. Returns if the signal does not end processes.
#[expect(unsafe_code, reason = "signal handlers can only be set with unsafe code")]
pub(super) fn die_of(signal: Signal) {
    let _ = prctl::set_dumpable(false);
    // SAFETY: `SIG_DFL` runs no code of this process.
    let _ = unsafe { signal::signal(signal, SigHandler::SigDfl) };
    let _ = signal::sigprocmask(SigmaskHow::SIG_UNBLOCK, Some(&signal.into()), None);
    let _ = signal::raise(signal);
}

/// Exits an executor after flushing its output.
pub(super) fn exit(code: i32) -> ! {
    let _ = io::stdout().flush(); // exit even if the disk is full
    leave(code)
}

/// Exits without running exit handlers, which belong to the zygote. Running them would also load
/// code pages that are not needed otherwise.
#[expect(unsafe_code, reason = "needed to skip exit handlers")]
pub(super) fn leave(code: i32) -> ! {
    // SAFETY: the call does not return, and the executor does not depend on its remaining threads.
    unsafe { libc::_exit(code) }
}

/// Starts a program once, so that the standard library caches what it looks up for that. Otherwise
/// each forked executor would repeat it.
pub(super) fn prepare_to_spawn() {
    // A directory cannot be executed, so this creates no process.
    let _ = Command::new("/").process_group(0).stdin(Stdio::null()).current_dir("/").spawn();
}
