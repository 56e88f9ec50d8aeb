//! Sessions of clients that are not nodes, such as `tepui exec` with an access token.
//!
//! The client opens a WebSocket at `/agents/ADDRESS/session` of the master. Each binary message contains a
//! [`ToSession`] or a [`FromSession`]. For the agent, a process of the master is the client.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::agent::{Attach, Exec};
use crate::session::{Ended, Input, Resize, SessionError, Signal, Wrote};

/// Subprotocol of the WebSocket.
pub const PROTOCOL: &str = "tepui.session";

/// A message of the client.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum ToSession {
    /// Starts a process. Only as the first message. The master replaces the address of the client.
    Exec(Exec),
    /// Follows a task. Only as the first message. The master replaces the address of the client.
    Attach(Attach),
    /// Input, answered with [`FromSession::Received`]. At most one is unanswered.
    Input(Input),
    /// A new size of the terminal.
    Resize(Resize),
    /// A signal for the process.
    Signal(Signal),
}

/// A message for the client.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum FromSession {
    /// The session has started. True: the task has a terminal and receives the input of the client.
    Opened(Result<bool, SessionError>),
    /// The process can receive more input.
    Received,
    /// Output of the process.
    Wrote(Wrote),
    /// The process has ended. No output follows.
    Ended(Ended),
}

/// Encodes a message.
pub fn encode(message: &impl Serialize) -> Vec<u8> {
    rmp_serde::to_vec_named(message).expect("plain data encodes into memory")
}

/// Decodes a message. `None`: it is invalid.
pub fn decode<T: DeserializeOwned>(message: &[u8]) -> Option<T> {
    libproc::decode(message).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::session::Stream;

    #[test]
    fn messages_survive_the_connection() {
        let wrote = FromSession::Wrote(Wrote { stream: Stream::Stderr, data: vec![0, 255] });
        let refused = FromSession::Opened(Err(SessionError::Refused("no".to_owned())));
        for message in [wrote, refused, FromSession::Received] {
            assert_eq!(decode(&encode(&message)), Some(message));
        }
        assert_eq!(decode::<FromSession>(b"text"), None);
    }
}
