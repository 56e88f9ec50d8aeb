//! Signals that ask a program to end.

use std::{fs, io};

use nix::{errno::Errno, libc};

use crate::ProcessPlacement;

impl ProcessPlacement {
    /// Returns the signal that asks a program there to end: that of the task or its image, or SIGTERM.
    pub fn stop_signal(&self) -> i32 {
        let container = match self {
            ProcessPlacement::Here => return libc::SIGTERM,
            ProcessPlacement::New(container) => container,
            ProcessPlacement::Inside(inside) => &inside.container,
        };
        let of_image = || container.image.as_ref()?.stop_signal;
        let signal = container.changes.stop_signal.or_else(of_image);
        signal.unwrap_or(libc::SIGTERM)
    }
}

/// Parses a signal of an image: `SIGINT`, `INT`, `2` or `SIGRTMIN+3`. `None`: unknown signal.
pub fn signal_number(text: &str) -> Option<i32> {
    let text = text.trim().to_ascii_uppercase();
    let name = text.strip_prefix("SIG").unwrap_or(&text);
    let (first, last) = (libc::SIGRTMIN(), libc::SIGRTMAX());
    let number = if let Some(rest) = name.strip_prefix("RTMIN") {
        first + i32::from(rest.strip_prefix('+').unwrap_or("0").parse::<u8>().ok()?)
    } else if let Some(rest) = name.strip_prefix("RTMAX") {
        last - i32::from(rest.strip_prefix('-').unwrap_or("0").parse::<u8>().ok()?)
    } else if let Ok(number) = name.parse() {
        number
    } else {
        format!("SIG{name}").parse::<nix::sys::signal::Signal>().ok()? as i32
    };
    (1..=last).contains(&number).then_some(number)
}

/// Name of the first process of the machine while systemd ends all others. The kernel keeps 15 bytes of it.
const SHUTDOWN: &[u8] = b"systemd-shutdow";

/// Returns whether systemd has sent this signal to all processes, because the machine shuts down. It is not sent again
/// then, since many programs exit at once if they are asked twice.
pub fn was_sent_to_all(signal: i32) -> bool {
    signal == libc::SIGTERM && fs::read("/proc/1/comm").is_ok_and(|name| is_shutdown(&name))
}

fn is_shutdown(first_process: &[u8]) -> bool {
    first_process.starts_with(SHUTDOWN)
}

/// Sends a signal, which may be a real-time one, to a process group. No effect if it [was sent to
/// all](was_sent_to_all).
///
/// # Errors
/// The group does not exist.
#[expect(unsafe_code, reason = "nix has no numbers of real-time signals")]
pub fn signal_group(group: u32, signal: i32) -> io::Result<()> {
    if was_sent_to_all(signal) {
        return Ok(());
    }
    // SAFETY: the call only takes numbers.
    let sent = unsafe { libc::killpg(group as i32, signal) };
    Errno::result(sent)?;
    Ok(())
}

/// Sends a signal, which may be a real-time one, to a process. No effect if it [was sent to all](was_sent_to_all).
///
/// # Errors
/// The process does not exist.
#[expect(unsafe_code, reason = "nix has no numbers of real-time signals")]
pub(crate) fn signal_process(pid: u32, signal: i32) -> io::Result<()> {
    if was_sent_to_all(signal) {
        return Ok(());
    }
    // SAFETY: the call only takes numbers.
    let sent = unsafe { libc::kill(pid as i32, signal) };
    Errno::result(sent)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signals_are_read_by_name_or_number() {
        let cases = [
            ("SIGINT", Some(2)),
            ("quit", Some(3)),
            ("15", Some(15)),
            ("SIGRTMIN+3", Some(libc::SIGRTMIN() + 3)),
            ("RTMAX-1", Some(libc::SIGRTMAX() - 1)),
            ("SIGNAL", None),
            ("0", None),
            ("", None),
            ("1000", None),
            ("RTMIN+2147483647", None),
        ];
        for (text, number) in cases {
            assert_eq!(signal_number(text), number, "{text}");
        }
    }

    #[test]
    fn shutdown_is_recognized_by_the_first_process() {
        assert!(is_shutdown(b"systemd-shutdow\n"));
        assert!(!is_shutdown(b"systemd\n"));
    }
}
