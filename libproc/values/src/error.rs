//! The reason why a value cannot be encoded or decoded, with the path of its field.

use std::fmt::{self, Display};

use serde::{de, ser};

/// Maximum length in bytes of a path or a reason, which can contain the data of users.
const TEXT_MAX: usize = 300;

/// A value cannot be encoded or decoded.
#[derive(Debug, Clone)]
pub struct Error(pub(crate) Box<Details>);

#[derive(Debug, Clone)]
pub(crate) struct Details {
    pub(crate) cause: Cause,
    pub(crate) reason: String,
    /// Names of the fields from the top of the value, separated by dots.
    pub(crate) path: String,
    /// Position of the innermost value that was being decoded, in bytes. `None`: not an error of the reader.
    pub(crate) offset: Option<usize>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cause {
    MissingField(&'static str),
    UnknownVariant,
    InvalidType,
    /// The reader has found the prefix [`INVALID`](crate::token::INVALID) in a struct that reads these fields.
    InvalidField(&'static [&'static str]),
    Other,
}

impl Error {
    #[cold]
    pub(crate) fn new(cause: Cause, reason: &dyn Display) -> Error {
        Error(Box::new(Details {
            cause,
            reason: reason.to_string(),
            path: String::new(),
            offset: None,
        }))
    }

    pub(crate) fn other(reason: &dyn Display) -> Error {
        Error::new(Cause::Other, reason)
    }

    /// Returns an error that [points to a changed program](Error::is_other_type).
    #[must_use]
    pub fn other_type(reason: &dyn Display) -> Error {
        Error::new(Cause::InvalidType, reason)
    }

    /// Adds the name of an enclosing field.
    #[cold]
    pub(crate) fn within(mut self, name: &str) -> Error {
        self.0.path = joined(name, &self.0.path);
        self
    }

    /// Returns true if the type of a field or the name of a variant differs, as after a change of the program.
    #[must_use]
    pub fn is_other_type(&self) -> bool {
        matches!(self.0.cause, Cause::InvalidType | Cause::UnknownVariant)
    }

    /// Returns true if the bytes lack a field that the type requires.
    #[must_use]
    pub fn is_missing_field(&self) -> bool {
        matches!(self.0.cause, Cause::MissingField(_))
    }
}

/// Joins two parts of a path, which may be empty.
pub(crate) fn joined(outer: &str, inner: &str) -> String {
    let dot = if outer.is_empty() || inner.is_empty() { "" } else { "." };
    [outer, dot, inner].concat()
}

/// Returns the beginning and the end of a long text.
pub(crate) fn shortened(text: &str, max_bytes: usize) -> String {
    if text.len() <= max_bytes {
        return text.to_owned();
    }
    let (head, tail) = (
        text.floor_char_boundary(max_bytes / 2),
        text.ceil_char_boundary(text.len() - max_bytes / 2),
    );
    format!("{}…{}", &text[..head], &text[tail..])
}

impl Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.0.path.is_empty() {
            write!(f, "field `{}`: ", shortened(&self.0.path, TEXT_MAX))?;
        }
        f.write_str(&shortened(&self.0.reason, TEXT_MAX))
    }
}

impl std::error::Error for Error {}

impl ser::Error for Error {
    fn custom<T: Display>(reason: T) -> Error {
        Error::other(&reason)
    }
}

impl de::Error for Error {
    fn custom<T: Display>(reason: T) -> Error {
        Error::other(&reason)
    }

    fn invalid_type(found: de::Unexpected<'_>, expected: &dyn de::Expected) -> Error {
        Error::new(Cause::InvalidType, &de::value::Error::invalid_type(found, expected))
    }

    fn invalid_value(found: de::Unexpected<'_>, expected: &dyn de::Expected) -> Error {
        // A number out of range, or a text that is not a `char`: the type has become narrower.
        Error::new(Cause::InvalidType, &de::value::Error::invalid_value(found, expected))
    }

    fn invalid_length(length: usize, expected: &dyn de::Expected) -> Error {
        Error::new(Cause::InvalidType, &de::value::Error::invalid_length(length, expected))
    }

    fn unknown_variant(variant: &str, expected: &'static [&'static str]) -> Error {
        Error::new(Cause::UnknownVariant, &de::value::Error::unknown_variant(variant, expected))
    }

    fn missing_field(field: &'static str) -> Error {
        Error::new(Cause::MissingField(field), &de::value::Error::missing_field(field))
    }
}
