//! Protocol between agent and zygote: MessagePack with a length prefix and a maximum size.

use std::{io, path::PathBuf, time::Duration};

use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::{Destroy, ExitStatus, LaunchRequest};

/// Maximum size of a message in bytes. The environment of a process is at most a few hundred KiB on
/// Linux.
pub(super) const FRAME_BYTES_MAX: usize = 1024 * 1024;

/// Size of the length prefix, an `u32` in little endian.
const PREFIX_BYTES: usize = 4;

/// Message from the agent to the zygote.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Request {
    /// Start an executor. The reply contains `token`. `mem_mib` is the memory that its tasks have requested.
    Launch {
        token: u64,
        request: Box<LaunchRequest>,
        #[serde(default)]
        mem_mib: u64,
    },
    /// End a container.
    Destroy { container_id: String, how: Destroy },
    /// Send a signal to the process group of a container.
    Signal { container_id: String, signal: i32 },
    /// Listen for later agents at `path`. After the exit of this agent, wait that long for the next
    /// one.
    Listen { path: PathBuf, patience: Duration },
    /// Report the running and exited executors to this agent, which replaces the previous one.
    Adopt,
    /// The exit status of this container has been stored, and can be forgotten.
    Settled { container_id: String },
}

/// Message from the zygote to the agent.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Report {
    /// The executor with this `token` was started.
    Launched { token: u64, pid: u32 },
    /// The executor with this `token` was not started.
    Refused { token: u64, error: String },
    /// A process was forked for this `token`, but could not execute its program.
    NotExecuted { token: u64, error: String },
    /// An executor and all of its processes have exited.
    Exited {
        container_id: String,
        pid: u32,
        status: ExitStatus,
        /// `None`: the zygote is of an earlier release.
        #[serde(default)]
        usage: Option<types::TaskUsage>,
    },
    /// The zygote listens for later agents, unless there is an `error`.
    Listening { error: Option<String> },
    /// An executor with checkpoints. If it has exited, `Exited` follows after `EndOfList`.
    Runs { container_id: String, pid: u32, sandbox: PathBuf },
    /// The end of the list of executors.
    #[serde(rename = "Introduced")] // the name in released versions
    EndOfList,
}

/// Reason why a message is invalid.
#[derive(Debug, thiserror::Error)]
pub(super) enum WireError {
    #[error("a message of {0} bytes exceeds the maximum of {FRAME_BYTES_MAX}")]
    TooLarge(usize),
    #[error("a message is invalid")]
    Malformed(#[source] rmp_serde::decode::Error),
}

/// Encodes a message with its length.
///
/// # Errors
/// The message exceeds the maximum size.
pub(super) fn encode<T: Serialize>(message: &T) -> Result<Vec<u8>, WireError> {
    let mut frame = vec![0; PREFIX_BYTES];
    rmp_serde::encode::write_named(&mut frame, message)
        .expect("these types encode and a vector takes every byte");
    let length = frame.len() - PREFIX_BYTES;
    if length > FRAME_BYTES_MAX {
        return Err(WireError::TooLarge(length));
    }
    frame[..PREFIX_BYTES].copy_from_slice(&(length as u32).to_le_bytes());
    Ok(frame)
}

/// Splits received bytes into messages.
#[derive(Debug, Default)]
pub(super) struct Frames {
    bytes: Vec<u8>,
    /// Number of bytes that have already been decoded.
    taken: usize,
}

impl Frames {
    /// Reads once, and returns the number of bytes. Zero: end of the stream.
    pub(super) fn read_from(&mut self, reader: &mut impl io::Read) -> io::Result<usize> {
        let mut chunk = [0; 16 * 1024];
        let length = reader.read(&mut chunk)?;
        self.buffer().extend_from_slice(&chunk[..length]);
        Ok(length)
    }

    /// Returns the buffer for received bytes.
    pub(super) fn buffer(&mut self) -> &mut Vec<u8> {
        self.bytes.drain(..self.taken);
        self.taken = 0;
        &mut self.bytes
    }

    /// Returns the next message. `None`: it is not complete yet.
    ///
    /// # Errors
    /// The data is invalid, and the stream cannot be used any more.
    pub(super) fn next<T: DeserializeOwned>(&mut self) -> Result<Option<T>, WireError> {
        let rest = &self.bytes[self.taken..];
        let Some((prefix, rest)) = rest.split_first_chunk::<PREFIX_BYTES>() else {
            return Ok(None);
        };
        let length = u32::from_le_bytes(*prefix) as usize;
        if length > FRAME_BYTES_MAX {
            return Err(WireError::TooLarge(length));
        }
        let Some(frame) = rest.get(..length) else {
            return Ok(None);
        };
        let message = libproc::decode(frame).map_err(WireError::Malformed)?;
        self.taken += PREFIX_BYTES + length;
        Ok(Some(message))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn exited(name: &str) -> Report {
        Report::Exited {
            container_id: name.into(),
            pid: 7,
            status: ExitStatus::Signaled(9),
            usage: None,
        }
    }

    #[test]
    fn message_is_decoded_from_any_fragments() {
        let mut stream = encode(&exited("a")).unwrap();
        stream.extend(encode(&exited("b")).unwrap());
        let (mut frames, mut names) = (Frames::default(), vec![]);
        for byte in stream {
            frames.buffer().push(byte);
            while let Some(Report::Exited { container_id, .. }) = frames.next().unwrap() {
                names.push(container_id);
            }
        }
        assert_eq!(names, ["a", "b"]);
    }

    #[test]
    fn oversized_frame_is_rejected_by_its_length() {
        let mut frames = Frames::default();
        frames.buffer().extend_from_slice(&u32::MAX.to_le_bytes());
        assert!(matches!(frames.next::<Report>(), Err(WireError::TooLarge(_))));
    }

    #[test]
    fn malformed_message_is_an_error() {
        let mut frames = Frames::default();
        frames.buffer().extend_from_slice(&[3, 0, 0, 0, 0xc1, 0xff, 0x00]);
        assert!(matches!(frames.next::<Report>(), Err(WireError::Malformed(_))));
    }

    #[test]
    fn oversized_message_is_not_encoded() {
        let report = exited(&"x".repeat(FRAME_BYTES_MAX));
        assert!(matches!(encode(&report), Err(WireError::TooLarge(_))));
    }
}
