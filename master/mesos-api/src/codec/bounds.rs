//! The position of a decoder in a message, and limits for its size.

use std::cell::{Cell, RefCell};
use std::fmt;

use thiserror::Error;

/// Maximum size of a message in bytes. Sufficient for launching many tasks with megabytes of data.
pub const MAX_MESSAGE_BYTES: usize = 48 << 20;

/// Maximum memory in bytes for all lists and maps of a message. Two encoded bytes can require an
/// element of a kilobyte.
pub const MAX_MEMORY_BYTES: usize = 256 << 20;

/// Maximum nesting depth. The deepest normal message has 14 levels: a launch with a volume of a
/// container. Ids of nested containers can add more.
pub const MAX_DEPTH: u32 = 64;

/// The reason why a message is invalid.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{text}")]
pub struct Fault {
    /// Kind of the error.
    pub kind: FaultKind,
    /// Path of the field, such as `accept.operations[0].launch`. Empty for the whole message.
    pub field: String,
    /// Description for users, including the field.
    pub text: String,
}

/// Kind of an error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FaultKind {
    /// The text is not valid JSON or protobuf.
    Syntax,
    /// The value of a field is invalid.
    Value,
    /// A required field is missing.
    Missing,
    /// The message is too large or nested too deeply.
    Limit,
    /// The type of the message is `UNKNOWN`.
    Unknown,
}

/// Marks that decoding has stopped. The reason is stored in [`Bounds`], or in the parser.
#[derive(Debug)]
pub struct Stopped;

/// Limits for one message, shared by all of its decoders.
#[derive(Debug)]
pub struct Bounds {
    memory_bytes: Cell<usize>,
    fault: RefCell<Option<Fault>>,
}

impl Bounds {
    pub(crate) fn new() -> Self {
        Self { memory_bytes: Cell::new(MAX_MEMORY_BYTES), fault: RefCell::new(None) }
    }

    /// Returns the stored error. Needed because the errors of a serde deserializer can only carry a
    /// text.
    pub(crate) fn into_fault(self) -> Option<Fault> {
        self.fault.into_inner()
    }
}

/// Position of a decoder in a message. The path is only formatted if there is an error.
#[derive(Debug, Clone, Copy)]
pub struct Position<'a> {
    above: Option<&'a Position<'a>>,
    step: Step<'a>,
    depth: u32,
    bounds: &'a Bounds,
}

/// Former name of [`Position`].
#[deprecated(note = "renamed to `Position`")]
pub type Place<'a> = Position<'a>;

#[derive(Debug, Clone, Copy)]
enum Step<'a> {
    Root,
    Field(&'static str),
    Item(usize),
    Key(&'a str),
}

impl<'a> Position<'a> {
    pub(crate) fn root(bounds: &'a Bounds) -> Self {
        Self { above: None, step: Step::Root, depth: 0, bounds }
    }

    pub(crate) fn field(&'a self, name: &'static str) -> Position<'a> {
        Self { above: Some(self), step: Step::Field(name), depth: self.depth + 1, ..*self }
    }

    pub(crate) fn item(&'a self, index: usize) -> Position<'a> {
        Self { above: Some(self), step: Step::Item(index), ..*self }
    }

    pub(crate) fn key(&'a self, key: &'a str) -> Position<'a> {
        Self { above: Some(self), step: Step::Key(key), ..*self }
    }

    /// Returns an error if the nesting is too deep.
    pub(crate) fn check_depth(&self) -> Result<(), Fault> {
        if self.depth > MAX_DEPTH {
            let text = format!("The message is nested deeper than {MAX_DEPTH} levels");
            return Err(self.fault(FaultKind::Limit, text));
        }
        Ok(())
    }

    /// Accounts for the memory of an element in a list.
    pub(crate) fn charge(&self, bytes: usize) -> Result<(), Fault> {
        match self.bounds.memory_bytes.get().checked_sub(bytes) {
            Some(left) => {
                self.bounds.memory_bytes.set(left);
                Ok(())
            }
            None => {
                let text =
                    format!("The message needs more than {MAX_MEMORY_BYTES} bytes of memory");
                Err(self.fault(FaultKind::Limit, text))
            }
        }
    }

    /// Creates the error for an invalid value. `why` follows the name of the field.
    pub(crate) fn convert(&self, why: impl fmt::Display) -> Fault {
        self.fault(FaultKind::Value, format!("Field '{self}' {why}"))
    }

    /// Creates the error for an unexpected JSON type.
    pub(crate) fn unexpected(&self, json: &str) -> Fault {
        let text = match self.step {
            Step::Root => "Expecting a JSON object".to_owned(),
            Step::Field(_) | Step::Item(_) | Step::Key(_) => {
                format!("Not expecting a JSON {json} for field '{self}'")
            }
        };
        self.fault(FaultKind::Value, text)
    }

    /// Creates the error for a missing required field of the message at this position.
    pub(crate) fn missing(&self, name: &'static str) -> Fault {
        let at = self.field(name);
        at.fault(FaultKind::Missing, format!("Missing required fields: {at}"))
    }

    /// Creates the error for invalid protobuf data.
    pub(crate) fn garbled(&self, error: &prost::DecodeError) -> Fault {
        let text = match self.step {
            Step::Root => error.to_string(),
            Step::Field(_) | Step::Item(_) | Step::Key(_) => format!("Field '{self}': {error}"),
        };
        self.fault(FaultKind::Syntax, text)
    }

    /// Stores the error and stops decoding.
    pub(crate) fn stop(&self, fault: Fault) -> Stopped {
        self.bounds.fault.replace(Some(fault));
        Stopped
    }

    fn fault(&self, kind: FaultKind, text: String) -> Fault {
        Fault { kind, field: self.to_string(), text }
    }
}

impl fmt::Display for Position<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        /// Maximum number of characters of a map key in an error message.
        const MAX_KEY_CHARACTERS: usize = 40;
        if let Some(above) = self.above {
            above.fmt(f)?;
        }
        match self.step {
            Step::Root => Ok(()),
            Step::Field(name) => {
                let first = self.above.is_none_or(|above| matches!(above.step, Step::Root));
                write!(f, "{}{name}", if first { "" } else { "." })
            }
            Step::Item(index) => write!(f, "[{index}]"),
            Step::Key(key) => {
                let key: String = key.chars().take(MAX_KEY_CHARACTERS).collect();
                write!(f, "[{key:?}]")
            }
        }
    }
}
