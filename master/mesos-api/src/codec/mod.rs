//! The codec of the public API: each message is defined once and has two encodings.
//!
//! [`message!`](macros) declares a struct with its fields and their numbers, and implements
//! [`Message`] for it. This provides protobuf (proto2: optional and required fields, unknown enum
//! values are ignored) and the JSON of Apache Mesos. The latter differs from the standard JSON
//! mapping of protobuf: field names are written as declared, 64-bit numbers as numbers, bytes as
//! base64, and defaults are included. Decoding accepts many variations (see [`json`]).
//!
//! Neither the derive macro of prost nor pbjson is suitable. The derive macro treats missing
//! required fields as empty, represents enums as any `i32`, and only limits the nesting depth.
//! pbjson needs protoc and uses the camelCase names of proto3. The codec does use prost for
//! varints, field keys and skipping unknown fields, and tests compare it with the derive macro.
//!
//! There are hundreds of messages, so the encoders and decoders are compiled only once for all of
//! them: each message provides a table of its fields, and access to their values.
//!
//! | file | content |
//! | --- | --- |
//! | [`bounds`] | position in a message, and size limits |
//! | [`value`] | single values: numbers, strings, bytes |
//! | [`field`] | fields: required, optional, repeated, maps |
//! | `protobuf` | protobuf encoding |
//! | [`json`] | JSON encoding |
//! | [`macros`] | declarations |

pub mod bounds;
pub mod field;
pub mod json;
pub mod macros;
mod protobuf;
pub mod value;

use std::fmt::Debug;

use bytes::Bytes;
use serde::ser::Serialize;

use bounds::Fault;
use field::Holder;
use value::Shown;

/// A message of the public API.
///
/// `Serialize` and `Deserialize` use the JSON of the API. [`Message::from_json`] does the same and
/// reports the field of an error.
pub trait Message: Fields + value::Value + Default + Debug + Serialize {
    /// Name in the API documentation, without the package.
    const NAME: &'static str;

    /// Encodes the message as protobuf.
    fn to_protobuf(&self) -> Bytes {
        protobuf::write(self)
    }

    /// Encodes the message as JSON without white space.
    fn to_json(&self) -> Bytes {
        json::write(self)
    }

    /// Returns the message as a JSON value, for pages that add further fields.
    fn to_value(&self) -> serde_json::Value {
        json::to_value(self)
    }

    /// Decodes a message from protobuf.
    ///
    /// # Errors
    ///
    /// The invalid or missing field, or the exceeded size limit.
    fn from_protobuf(input: &[u8]) -> Result<Self, Fault> {
        let mut message = Self::default();
        protobuf::read(&mut message, input)?;
        Ok(message)
    }

    /// Decodes a message from JSON.
    ///
    /// # Errors
    ///
    /// The position of a syntax error, the invalid or missing field, or the exceeded size limit.
    fn from_json(text: &[u8]) -> Result<Self, Fault> {
        let mut message = Self::default();
        json::read(&mut message, text)?;
        Ok(message)
    }
}

/// Access to the fields of any message by their protobuf numbers.
#[doc(hidden)]
pub trait Fields {
    /// Returns all fields in the order in which they are written.
    fn table(&self) -> &'static [Info];

    /// Returns the values of a field for encoding.
    fn show(&self, tag: u32) -> Shown<'_>;

    /// Returns a field for decoding, or `None` for unknown numbers.
    fn holder(&mut self, tag: u32) -> Option<Holder<'_>>;
}

/// Description of a field.
#[doc(hidden)]
#[derive(Debug)]
pub struct Info {
    /// Number in protobuf. Those of Apache Mesos are below 1000.
    pub tag: u32,
    /// Name in JSON.
    pub name: &'static str,
    /// True if the field is required.
    pub required: bool,
    /// True if an empty list is included in JSON.
    pub always: bool,
}

/// Returns the index of a field in the table. Most often it is the `next` one.
fn position(table: &[Info], next: usize, is_meant: impl Fn(&Info) -> bool) -> Option<usize> {
    let (before, after) = table.split_at(next);
    let behind = after.iter().position(&is_meant).map(|index| next + index);
    behind.or_else(|| before.iter().position(&is_meant))
}

/// Returns the name of the first required field whose bit in `seen` is not set. Fields are numbered by their position.
fn first_missing(table: &[Info], seen: u64) -> Option<&'static str> {
    let is_missing = |(index, field): &(usize, &Info)| field.required && seen >> index & 1 == 0;
    table.iter().enumerate().find(is_missing).map(|(_, field)| field.name)
}
