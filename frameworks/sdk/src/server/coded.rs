//! Refusals with codes, for messages. Programs decide by the code, and only display the text.

use std::any::Any;
use std::future::Future;

use libproc::{Accepts, Wire};
use serde::{Deserialize, Serialize};

/// The reason why a framework has refused a message.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{text}")]
#[non_exhaustive]
pub struct CodedError {
    /// One of the constants of this type. Later releases can send others.
    pub code: String,
    /// The reason and the next step, for people.
    pub text: String,
}

impl CodedError {
    /// The object does not exist.
    pub const NOT_FOUND: &str = "not_found";
    /// The object exists already, is in use, or is being changed.
    pub const CONFLICT: &str = "conflict";
    /// The client lacks a permission.
    pub const FORBIDDEN: &str = "forbidden";
    /// New volumes would be empty while data is left behind. The request can allow that.
    pub const NEW_VOLUMES: &str = "new_volumes";
    /// Something that the framework needs is not ready. The same request can succeed later.
    pub const TRY_AGAIN: &str = "try_again";
    /// The framework is shutting down. Its successor can be asked.
    pub const ENDING: &str = "ending";
    /// Any other reason.
    pub const REFUSED: &str = "refused";

    /// Creates a refusal.
    pub fn new(code: &str, text: impl Into<String>) -> CodedError {
        CodedError { code: code.to_owned(), text: text.into() }
    }

    /// Creates a refusal with the code [`REFUSED`](CodedError::REFUSED).
    pub fn refused(text: impl Into<String>) -> CodedError {
        CodedError::new(CodedError::REFUSED, text)
    }
}

/// For the messages of earlier releases, whose errors are texts.
impl From<CodedError> for String {
    fn from(error: CodedError) -> String {
        error.text
    }
}

/// The answer of [`Served::ask_coded`](super::Served::ask_coded). Its value has the type of the first message's value.
pub type CodedAnswer = Result<Box<dyn Any + Send>, CodedError>;

/// The connection of a client to a framework with the protocol `P`.
pub trait Transport<P> {
    /// The reason why a message has no answer.
    type Error;

    /// Sends a message, and returns its answer.
    fn ask<M: Wire>(&self, message: M) -> impl Future<Output = Result<M::Result, Self::Error>>
    where
        P: Accepts<M>;
}
