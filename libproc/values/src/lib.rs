//! Encodes the values of entities: states, events, arguments and replies. An internal crate of `entities`, without I/O.
//!
//! serde does not guarantee that a type can read what it writes. So [`encode`] decodes its result, compares it with the
//! original, and returns the first of these forms that comes back unchanged:
//!
//! | form | bytes | needed for |
//! | --- | --- | --- |
//! | plain | MessagePack as `rmp_serde` writes it, which all releases read | most values |
//! | adjusted | plain, without some `None` fields, or with empty values for skipped ones | patches |
//! | [extended](is_extended) | MessagePack with prefixes, which begin with its unused byte `0xc1` | see below |
//!
//! One prefix tells `Some(None)` from `None`. Another selects serde's human-readable representation, which addresses
//! need under `flatten`, `tag` and `untagged`. `rmp_serde` supports neither, so this crate has its own reader and
//! writer.
//!
//! Values are compared by what their `Serialize` writes, because they need not have `PartialEq`. The order of elements
//! does not count: no encoding changes it, and serde writes hash sets like lists.

#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a test may panic"))]

mod compare;
mod error;
mod fields;
mod interior;
mod json;
mod pairing;
mod parts;
mod reader;
mod repair;
mod round_trip;
mod token;
mod tree;
mod writer;

use std::net::{IpAddr, SocketAddr};

use serde::Serialize;
use serde::de::DeserializeOwned;

pub use compare::{Change, Difference, changes};
pub use error::Error;
pub use fields::Fields;
pub use interior::has_interior_mutability;
pub use json::{attach_json, attached_json, to_json, write_json};
pub use parts::{Parts, encode_parts, size_and_overhead_of, size_of};
pub use round_trip::Purpose;
pub use writer::Value;

/// Decodes a type that the caller does not know. See [`decoder`].
pub type Decoder<'a> = fn(&[u8]) -> Result<Box<dyn Value + 'a>, Error>;

/// The [`Decoder`] of `T`.
///
/// # Errors
/// If the bytes do not fit `T`.
pub fn decoder<'a, T: Serialize + DeserializeOwned + 'a>(
    bytes: &[u8],
) -> Result<Box<dyn Value + 'a>, Error> {
    Ok(Box::new(decode_unrepaired::<T>(bytes)?))
}

/// Returns bytes from which [`decode`] returns an equal value.
///
/// # Errors
/// If there are none. The error names the field.
pub fn encode<T: Serialize + DeserializeOwned>(
    value: &T,
    purpose: Purpose,
) -> Result<Vec<u8>, Error> {
    round_trip::encode(value, decoder::<T>, purpose)
}

/// Returns the copy that [`decode`] makes of the result of [`encode`], and that result.
///
/// # Errors
/// As for these functions.
pub fn copy<T: Serialize + DeserializeOwned>(
    value: &T,
    purpose: Purpose,
) -> Result<(T, Vec<u8>), Error> {
    // The usual value needs no further copy than the one that verifies it.
    if let Ok(plain) = writer::plain(value, token::Form::Compact)
        && !plain.has_some
        && let Ok(copy) = decode_unrepaired::<T>(&plain.bytes)
        && round_trip::is_same(value, &plain, &copy, writer::plain)
    {
        return Ok((copy, plain.bytes));
    }
    let bytes = encode(value, purpose)?;
    Ok((decode(&bytes)?, bytes))
}

/// Like [`encode`] with [`Purpose::Reply`]. If a decoded copy would lack a value, as with `skip_deserializing`, the
/// JSON of the original is [attached](attached_json).
///
/// # Errors
/// See [`encode`].
pub fn encode_with_json<T: Serialize + DeserializeOwned>(reply: &T) -> Result<Vec<u8>, Error> {
    let mut found = round_trip::find(reply, decoder::<T>, Purpose::Reply)?;
    if found.is_lossy {
        attach_json(&mut found.bytes, &write_json(reply)?);
    }
    Ok(found.bytes)
}

/// Decodes a value. Also reads values that earlier releases have stored and could not read, if the bytes are complete.
///
/// # Errors
/// If the bytes do not fit `T`. The error names the field.
pub fn decode<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> Result<T, Error> {
    let mut reader = reader::Reader::new(bytes);
    match reader.read() {
        Ok(value) if !reader.has_buffered_address() => Ok(value),
        _ => decode_unrepaired(&repair::repaired(bytes, decoder::<T>)?),
    }
}

/// Like [`decode`], without the repair of values of earlier releases, which needs `Serialize`.
///
/// # Errors
/// If the bytes do not fit `T`.
pub fn decode_unrepaired<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Error> {
    reader::Reader::new(bytes).read()
}

/// Returns true if a type would store the same values that it reads from these bytes: it adds and converts none.
#[must_use]
pub fn is_complete(stored: &[u8], decoder: Decoder<'_>) -> bool {
    let Ok(value) = decoder(stored) else { return false };
    let is_same = |bytes: Vec<u8>| compare::is_reordered(stored, &bytes);
    writer::plain(&*value, token::Form::Compact).is_ok_and(|written| is_same(written.bytes))
        || round_trip::encode(&*value, decoder, Purpose::Stored).is_ok_and(is_same)
}

/// Returns true if releases up to 0.1.6 cannot decode these bytes.
#[must_use]
pub fn is_extended(bytes: &[u8]) -> bool {
    bytes.first() == Some(&token::PREFIX)
}

/// Returns the paths of the first three fields that can be the reason for the [extended](is_extended) form.
#[must_use]
pub fn extended_fields(bytes: &[u8]) -> Vec<String> {
    let Ok(root) = tree::Node::parse(bytes) else { return Vec::new() };
    let is_readable = token::Form::of(bytes) == Some(token::Form::Readable);
    let is_address =
        |text: &str| text.parse::<IpAddr>().is_ok() || text.parse::<SocketAddr>().is_ok();
    let nodes = root.walk().skip(1).map(|place| place.node);
    let causes = nodes.filter(|node| {
        node.somes() > Some(0) || is_readable && node.text().is_some_and(is_address)
    });
    causes.take(3).map(|node| root.path_to(node.offset)).collect()
}

/// Returns bytes that only serve to notice changes of a value which [`encode`] refuses. They cannot be decoded.
#[must_use]
pub fn outline(value: &dyn Value) -> Vec<u8> {
    let written = writer::annotated(value, token::Form::Compact).map(|written| written.bytes);
    [&[token::PREFIX, token::INVALID], &written.unwrap_or_default()[..]].concat()
}
