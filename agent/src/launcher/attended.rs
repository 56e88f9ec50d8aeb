//! Supervises a program: a process that waits for it and exits with the same status.
//!
//! The supervisor is the process that was forked for the program. It reaps orphans of the program,
//! and stays outside of its container, so that it can report the exit status.

use std::{io, os::fd::OwnedFd, thread, time::Duration};

use containers::{OutputCopies, ProcessPlacement, Room, TaskUmask};
use executor::TaskCommand;
use nix::sys::signal::{SigSet, SigmaskHow, Signal, sigprocmask};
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
/// and exits when the program has ended.
pub(super) fn run(
    place: &ProcessPlacement,
    command: &TaskCommand,
    answer: &mut Option<OwnedFd>,
) -> String {
    let place = &*place.for_command(command.shell, &command.value);
    let mut room = match Room::open(place) {
        Ok(room) => room,
        Err(error) => return error,
    };
    let mut copies = None;
    let spawned = command.prepare(place).and_then(|mut program| {
        if place.has_image() {
            copies = Some(OutputCopies::start(&mut program, place, io::stdout(), io::stderr())?);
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
    let status = match &room {
        Some(room) if place.program_is_first() => end_of_first(program, room),
        Some(_) | None => end_of(program),
    };
    if raw::is_pending(ASKED) {
        raw::wait_for_group(); // ends with the grace period at the latest
        while let Some(room) = &room
            && room.adopts()
            && room.has_more_of(getpgrp())
        {
            thread::sleep(REST_EVERY);
        }
    }
    drop(room); // kills the remaining processes in the container
    if let Some(copies) = copies {
        copies.finish();
    }
    deleted_output::restore();
    end_as(status)
}

/// Waits for a program, and reaps orphans meanwhile.
fn end_of(program: u32) -> ExitStatus {
    loop {
        match raw::wait_for_next() {
            Ok((pid, status)) if pid.as_raw() as u32 == program => return status,
            Ok(_) => {}
            Err(_) => return ExitStatus::Unknown,
        }
    }
}

/// Waits for the first process of a container, and passes on the signals that this process gets. That process is not in
/// the same group.
fn end_of_first(program: u32, room: &Room) -> ExitStatus {
    loop {
        match raw::wait_for_any() {
            Ok(Some((pid, status, _))) if pid.as_raw() as u32 == program => {
                return match status {
                    ExitStatus::Signaled(signal) => ExitStatus::Signaled(room.cause_of(signal)),
                    status => status,
                };
            }
            Ok(Some(_)) => {}
            Ok(None) => {
                let signal = raw::next_signal();
                if ![ASKED, Signal::SIGCHLD].map(|it| it as i32).contains(&signal) {
                    room.signal(signal);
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
