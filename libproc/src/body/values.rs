//! MessagePack values: a marker followed by data.

use std::io;

use serde::de::{self, Unexpected};

use super::NIL;
use super::error::{DecodeError, Error};
use super::somes::SOME;

/// The remaining bytes, and the number of container levels that may still be entered.
pub(super) struct Decoder<'de> {
    pub(super) rest: &'de [u8],
    pub(super) depth: u32,
}

/// A decoded value, or the length of a container.
pub(super) enum Found<'de> {
    Nil,
    /// A `Some` around the next value.
    Some,
    Truth(bool),
    Positive(u64),
    Negative(i64),
    Single(f32),
    Double(f64),
    Text(&'de [u8]),
    Bytes(&'de [u8]),
    List(u32),
    /// Number of entries.
    Map(u32),
}

impl<'de> Decoder<'de> {
    /// Reads the next value, or the header of the next container.
    pub(super) fn find(&mut self) -> Result<Found<'de>, Error> {
        let [marker] = self.array()?;
        Ok(match marker {
            0x00..=0x7f => Found::Positive(marker.into()),
            0x80..=0x8f => Found::Map(u32::from(marker & 0x0f)),
            0x90..=0x9f => Found::List(u32::from(marker & 0x0f)),
            0xa0..=0xbf => Found::Text(self.bytes(u32::from(marker & 0x1f))?),
            NIL => Found::Nil,
            0xc2 | 0xc3 => Found::Truth(marker == 0xc3),
            0xc4 | 0xd9 => {
                let length = u8::from_be_bytes(self.array()?).into();
                self.long(marker, length)?
            }
            0xc5 | 0xda => {
                let length = u16::from_be_bytes(self.array()?).into();
                self.long(marker, length)?
            }
            0xc6 | 0xdb => {
                let length = u32::from_be_bytes(self.array()?);
                self.long(marker, length)?
            }
            0xca => Found::Single(f32::from_be_bytes(self.array()?)),
            0xcb => Found::Double(f64::from_be_bytes(self.array()?)),
            0xcc => Found::Positive(u8::from_be_bytes(self.array()?).into()),
            0xcd => Found::Positive(u16::from_be_bytes(self.array()?).into()),
            0xce => Found::Positive(u32::from_be_bytes(self.array()?).into()),
            0xcf => Found::Positive(u64::from_be_bytes(self.array()?)),
            0xd0 => Found::Negative(i8::from_be_bytes(self.array()?).into()),
            0xd1 => Found::Negative(i16::from_be_bytes(self.array()?).into()),
            0xd2 => Found::Negative(i32::from_be_bytes(self.array()?).into()),
            0xd3 => Found::Negative(i64::from_be_bytes(self.array()?)),
            0xdc => Found::List(u16::from_be_bytes(self.array()?).into()),
            0xdd => Found::List(u32::from_be_bytes(self.array()?)),
            0xde => Found::Map(u16::from_be_bytes(self.array()?).into()),
            0xdf => Found::Map(u32::from_be_bytes(self.array()?)),
            0xe0..=0xff => Found::Negative((marker as i8).into()),
            SOME if self.is_nil_ahead() => Found::Some,
            // Extension types, which are never encoded here, and the reserved marker.
            0xc1 | 0xc7..=0xc9 | 0xd4..=0xd8 => return Err(unknown(marker)),
        })
    }

    /// Reads bytes if they come next and are at most 255.
    #[inline]
    pub(super) fn short_bytes(&mut self) -> Option<&'de [u8]> {
        let [0xc4, length, rest @ ..] = self.rest else {
            return None;
        };
        let (bytes, rest) = rest.split_at_checked(usize::from(*length))?;
        self.rest = rest;
        Some(bytes)
    }

    /// Reads a string or bytes of the given length. `marker` tells which.
    fn long(&mut self, marker: u8, length: u32) -> Result<Found<'de>, Error> {
        let bytes = self.bytes(length)?;
        Ok(match marker {
            0xc4..=0xc6 => Found::Bytes(bytes),
            _ => Found::Text(bytes),
        })
    }

    #[inline]
    fn bytes(&mut self, length: u32) -> Result<&'de [u8], Error> {
        let split = self.rest.split_at_checked(length as usize);
        let (bytes, rest) = split.ok_or_else(cut_short)?;
        self.rest = rest;
        Ok(bytes)
    }

    #[inline]
    fn array<const N: usize>(&mut self) -> Result<[u8; N], Error> {
        let (bytes, rest) = self.rest.split_first_chunk().ok_or_else(cut_short)?;
        self.rest = rest;
        Ok(*bytes)
    }

    /// Skips a complete value. Counts nested elements instead of recursing into them.
    pub(super) fn skip(&mut self) -> Result<(), Error> {
        let mut values = 1u64;
        while values > 0 {
            values = values - 1
                + match self.find()? {
                    Found::List(length) => length.into(),
                    Found::Map(length) => 2 * u64::from(length),
                    Found::Some => 1,
                    _ => 0,
                };
        }
        Ok(())
    }
}

#[cold]
fn cut_short() -> Error {
    DecodeError::InvalidDataRead(io::ErrorKind::UnexpectedEof.into()).into()
}

#[cold]
pub(super) fn unknown(marker: u8) -> Error {
    DecodeError::Syntax(format!("{marker:#04x} is not a supported MessagePack marker")).into()
}

impl Found<'_> {
    /// Returns the error for an unexpected value.
    #[cold]
    pub(super) fn unexpected(&self, expected: &dyn de::Expected) -> Error {
        let unexpected = match *self {
            Found::Nil => Unexpected::Unit,
            Found::Some => Unexpected::Option,
            Found::Truth(truth) => Unexpected::Bool(truth),
            Found::Positive(number) => Unexpected::Unsigned(number),
            Found::Negative(number) => Unexpected::Signed(number),
            Found::Single(number) => Unexpected::Float(number.into()),
            Found::Double(number) => Unexpected::Float(number),
            Found::Text(text) => match str::from_utf8(text) {
                Ok(text) => Unexpected::Str(text),
                Err(_) => Unexpected::Bytes(text),
            },
            Found::Bytes(bytes) => Unexpected::Bytes(bytes),
            Found::List(_) => Unexpected::Seq,
            Found::Map(_) => Unexpected::Map,
        };
        de::Error::invalid_type(unexpected, expected)
    }
}

#[inline]
pub(super) fn text(text: &[u8]) -> Result<&str, Error> {
    str::from_utf8(text).map_err(|error| DecodeError::Utf8Error(error).into())
}
