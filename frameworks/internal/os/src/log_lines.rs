//! Writes log lines to standard error without ever blocking a daemon.
//!
//! The reader of the log may exit, stop reading, or have a full disk. Lines that would block are
//! dropped, and the next line that can be written is preceded by their number.

use std::io::{self, Write};
use std::os::fd::AsFd;

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use parking_lot::{Mutex, MutexGuard};

/// Bytes that a writable pipe accepts without blocking.
const PIECE: usize = 4096;
/// Maximum time to wait for a slow reader, in milliseconds. Applies to the first line that blocks;
/// later ones do not wait until the reader continues.
const PATIENCE_MS: u16 = 100;

static STDERR: Mutex<Lines<io::Stderr>> = Mutex::new(Lines { to: None, dropped: 0, torn: false });

/// Returns a writer for one log line.
pub fn writer() -> Writer {
    let mut lines = STDERR.lock();
    lines.to.get_or_insert_with(io::stderr);
    Writer(lines)
}

/// Standard error, locked for one line.
pub struct Writer(MutexGuard<'static, Lines<io::Stderr>>);

impl Write for Writer {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.0.line(line);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

struct Lines<W> {
    to: Option<W>,
    /// Number of lines dropped since the last written one.
    dropped: u64,
    /// True if the last line was written only partly.
    torn: bool,
}

impl<W: Write + AsFd> Lines<W> {
    fn line(&mut self, line: &[u8]) {
        let missing = self.dropped;
        let told = match missing {
            0 => true,
            _ => {
                let end = if self.torn { "\n" } else { "" };
                self.whole(format!("{end}({missing} lines of the log were dropped)\n").as_bytes())
            }
        };
        let written = told && self.whole(line);
        self.dropped = match (told, written) {
            (_, true) => 0,
            (true, false) => 1,
            (false, false) => missing + 1,
        };
    }

    /// Writes a text, or as much as does not block for long. Returns whether all of it was written.
    fn whole(&mut self, text: &[u8]) -> bool {
        let Some(to) = &mut self.to else { return false };
        let patience = if self.dropped == 0 { PATIENCE_MS } else { 0 };
        for (number, piece) in text.chunks(PIECE).enumerate() {
            if !takes(to, patience) || to.write_all(piece).is_err() {
                self.torn |= number > 0;
                return false;
            }
        }
        self.torn = false;
        true
    }
}

/// Returns whether something can be written within `patience_ms`.
fn takes(to: &impl AsFd, patience_ms: u16) -> bool {
    let mut asked = [PollFd::new(to.as_fd(), PollFlags::POLLOUT)];
    let ready = poll(&mut asked, PollTimeout::from(patience_ms));
    let can = |found: PollFlags| found.contains(PollFlags::POLLOUT);
    ready.is_ok() && asked[0].revents().is_some_and(can)
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;

    use super::*;

    fn lines<W>(to: W) -> Lines<W> {
        Lines { to: Some(to), dropped: 0, torn: false }
    }

    #[test]
    fn ended_reader_only_loses_its_lines() {
        let (reader, writer) = io::pipe().unwrap();
        let mut lines = lines(writer);
        lines.line(b"one\n");
        drop(reader);
        lines.line(b"two\n");
        lines.line(b"three\n");
        assert_eq!(lines.dropped, 2);
    }

    #[test]
    fn slow_reader_blocks_nothing_and_learns_how_much_it_missed() {
        let (mut reader, writer) = io::pipe().unwrap();
        let mut lines = lines(writer);
        let line = [b"x".repeat(9_999), b"\n".to_vec()].concat();
        while lines.dropped < 3 {
            lines.line(&line);
        }
        let mut read = vec![0; 40_000];
        reader.read_exact(&mut read).unwrap();
        lines.line(b"last\n");
        drop(lines);
        let mut rest = String::new();
        reader.read_to_string(&mut rest).unwrap();
        assert!(rest.ends_with("\n(3 lines of the log were dropped)\nlast\n"), "{rest}");
    }
}
