//! Supervises a program: a process that waits for it and exits with the same status.
//!
//! The supervisor is the process that was forked for the program. It reaps orphans of the program,
//! copies its output to the log files, and stays outside of its container, so that it can report the exit status.

use std::{io, mem, os::fd::OwnedFd, thread, time::Duration};

use containers::{OutputPipes, ProcessPlacement, Room, TaskUmask};
use executor::TaskCommand;
use nix::sys::signal::{SigSet, SigmaskHow, Signal, sigprocmask};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use nix::unistd::getpgrp;

use super::{ExitStatus, deleted_output, raw};

/// Notifies the supervisor that the program was asked to end. Remaining processes then keep the
/// rest of the grace period. The program itself gets its usual stop signal.
pub(super) const ASKED: Signal = Signal::SIGPWR;

/// Polling interval for remaining processes in a container.
const REST_EVERY: Duration = Duration::from_millis(50);

/// Offset of exit codes for signals, as in shells.
const SIGNALED: i32 = 128;

/// Runs a program in `place`. Returns only on failure, with the reason. On success, closes `answer`
/// and exits when the program has ended. `is_task`: false for executors and for commands beside a task.
pub(super) fn run(
    place: &ProcessPlacement,
    command: &TaskCommand,
    is_task: bool,
    answer: &mut Option<OwnedFd>,
) -> String {
    let place = &*place.for_command(command.shell, &command.value);
    let mut room = match Room::open(place) {
        Ok(room) => room,
        Err(error) => return error,
    };
    // The first process of a container is not in the group of this process, which passes signals on to it.
    let first = room.is_some() && place.program_is_first();
    let awaited = if first { SigSet::all() } else { Signal::SIGCHLD.into() };
    let signals = match SignalFd::with_flags(&awaited, SfdFlags::SFD_CLOEXEC) {
        Ok(signals) => signals,
        Err(errno) => return format!("wait for signals: {}", io::Error::from(errno)),
    };
    let mut pipes = OutputPipes::default();
    let spawned = command.prepare(place).and_then(|mut program| {
        if is_task {
            pipes = OutputPipes::of_task(&mut program, io::stdout(), io::stderr())?;
        } else if place.has_image() {
            pipes = OutputPipes::untimed(&mut program, io::stdout(), io::stderr())?;
        }
        match &mut room {
            Some(room) => room.spawn(&mut program),
            None => {
                let _umask = TaskUmask::set();
                program.spawn().map(|program| program.id())
            }
        }
    });
    let program = match spawned {
        Ok(program) => program,
        Err(error) if place.has_image() => return error.to_string(),
        Err(error) => return format!("execute {:?}: {error}", command.value),
    };
    // Signals are sent to the whole process group, and only the program should react to them. None
    // is sent before `answer` is closed.
    let _ = sigprocmask(SigmaskHow::SIG_BLOCK, Some(&SigSet::all()), None);
    drop(answer.take());
    let status = end_of(program, room.as_ref().filter(|_| first), &signals, &mut pipes);
    let mut copies = None;
    if raw::is_pending(ASKED) {
        copies = mem::take(&mut pipes).in_background().ok();
        raw::wait_for_group(); // ends with the grace period at the latest
        while let Some(room) = &room
            && room.adopts()
            && room.has_more_of(getpgrp())
        {
            thread::sleep(REST_EVERY);
        }
    }
    drop(room); // kills the remaining processes in the container
    match copies {
        Some(copies) => copies.finish(),
        None => pipes.finish(),
    }
    deleted_output::restore();
    end_as(status)
}

/// Waits for a program. Meanwhile copies its output and reaps orphans. `first_of`: the container whose first process it
/// is, and which gets the signals of this process.
fn end_of(
    program: u32,
    first_of: Option<&Room>,
    signals: &SignalFd,
    pipes: &mut OutputPipes,
) -> ExitStatus {
    loop {
        match raw::wait_for_any() {
            Ok(Some((pid, status, _))) if pid.as_raw() as u32 == program => {
                return match (status, first_of) {
                    (ExitStatus::Signaled(signal), Some(room)) => {
                        ExitStatus::Signaled(room.cause_of(signal))
                    }
                    (status, _) => status,
                };
            }
            Ok(Some(_)) => {}
            Ok(None) => {
                pipes.copy_until(signals);
                if let (Ok(Some(signal)), Some(room)) = (signals.read_signal(), first_of)
                    && ![ASKED, Signal::SIGCHLD].map(|own| own as u32).contains(&signal.ssi_signo)
                {
                    room.signal(signal.ssi_signo as i32);
                }
            }
            Err(_) => return ExitStatus::Unknown,
        }
    }
}

fn end_as(status: ExitStatus) -> ! {
    match status {
        ExitStatus::Exited(code) => raw::leave(code),
        ExitStatus::Signaled(number) => {
            if let Ok(signal) = Signal::try_from(number) {
                raw::die_of(signal);
            }
            raw::leave(SIGNALED + number) // for signals that do not end this process
        }
        ExitStatus::OutOfMemory(_) | ExitStatus::Unknown => raw::leave(SIGNALED),
    }
}
