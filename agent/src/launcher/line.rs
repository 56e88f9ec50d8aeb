//! The zygote's side of the connection to its agent.

use std::{
    io::{ErrorKind, Write},
    os::{
        fd::{AsFd, AsRawFd, BorrowedFd, RawFd},
        unix::net::UnixStream,
    },
};

use nix::poll::PollFlags;

use super::wire::{Frames, Report, Request, WireError, encode};

/// Maximum size of unread reports in bytes. Beyond that, no more requests are read.
const OUTPUT_BYTES_MAX: usize = 1024 * 1024;

/// Result of reading from the agent.
pub(super) enum ReadOutcome {
    /// A request.
    Request(Request),
    /// Nothing to read at the moment.
    Nothing,
    /// The agent has closed the connection.
    Gone,
    /// An invalid message.
    Nonsense(WireError),
}

/// A non-blocking connection to an agent.
pub(super) struct Line {
    socket: UnixStream,
    requests: Frames,
    output: Vec<u8>,
}

impl Line {
    pub(super) fn new(socket: UnixStream) -> Line {
        let (requests, output) = (Frames::default(), Vec::new());
        Line { socket, requests, output }
    }

    pub(super) fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }

    /// Returns the descriptor, which children must close.
    pub(super) fn descriptor(&self) -> RawFd {
        self.socket.as_raw_fd()
    }

    /// Returns the events to poll for. Requests are not read while too many reports are unread.
    pub(super) fn wanted(&self) -> PollFlags {
        let mut wanted = PollFlags::empty();
        wanted.set(PollFlags::POLLIN, !self.is_full());
        wanted.set(PollFlags::POLLOUT, !self.output.is_empty());
        wanted
    }

    pub(super) fn is_empty(&self) -> bool {
        self.output.is_empty()
    }

    fn is_full(&self) -> bool {
        self.output.len() >= OUTPUT_BYTES_MAX
    }

    /// Reads the next request.
    pub(super) fn hear(&mut self) -> ReadOutcome {
        if self.is_full() {
            return ReadOutcome::Nothing;
        }
        loop {
            match self.requests.next() {
                Ok(Some(request)) => return ReadOutcome::Request(request),
                Ok(None) => {}
                Err(error) => return ReadOutcome::Nonsense(error),
            }
            match self.requests.read_from(&mut self.socket) {
                Ok(0) => return ReadOutcome::Gone,
                Ok(_) => {}
                Err(error) if error.kind() == ErrorKind::WouldBlock => return ReadOutcome::Nothing,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(_) => return ReadOutcome::Gone, // the agent exited without reading all reports
            }
        }
    }

    /// Sends reports as far as the agent reads them. Errors are detected when reading.
    pub(super) fn say(&mut self, reports: Vec<Report>) {
        for report in reports {
            // Fails only for container ids that are too long, whose launch would have failed too.
            if let Ok(frame) = encode(&report) {
                self.output.extend_from_slice(&frame);
            }
        }
        while !self.output.is_empty() {
            match self.socket.write(&self.output) {
                Ok(length) => drop(self.output.drain(..length)),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) if error.kind() == ErrorKind::WouldBlock => return,
                Err(_) => self.output.clear(),
            }
        }
    }
}
