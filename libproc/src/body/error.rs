//! The error that is passed up while a value is decoded.

use std::fmt;

pub(super) use rmp_serde::decode::Error as DecodeError;

/// A boxed [`DecodeError`]. Without the box, each result would have at least four words, and would be copied in small
/// parts even on success.
#[derive(Debug)]
pub(super) struct Error(Box<DecodeError>);

impl Error {
    #[cold]
    #[inline(never)]
    pub(super) fn into_inner(self) -> DecodeError {
        *self.0
    }
}

impl From<DecodeError> for Error {
    #[cold]
    #[inline(never)]
    fn from(error: DecodeError) -> Error {
        Error(Box::new(error))
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl std::error::Error for Error {}

impl serde::de::Error for Error {
    #[cold]
    fn custom<T: fmt::Display>(message: T) -> Error {
        DecodeError::Syntax(message.to_string()).into()
    }
}
