//! The bytes of the encoding: MessagePack, and the prefixes that extend it. They are part of the stored data.

use crate::error::Error;

/// First byte of a prefix. The second one is a [`Form`], or one of the following constants.
pub(crate) const PREFIX: u8 = 0xc1;
/// No reader accepts the value.
pub(crate) const INVALID: u8 = 0;
/// The value is in a `Some`, although it is nil.
pub(crate) const SOME: u8 = 3;
/// The remaining bytes are JSON. Only sent, never stored. The next number is taken by the messages of `libproc`.
pub(crate) const JSON: u8 = 4;
/// Prefixes from this number on are annotations. They describe types for comparisons, and are never stored.
pub(crate) const STRUCT: u8 = 0x10;
pub(crate) const I128: u8 = 0x11;
pub(crate) const U128: u8 = 0x12;
/// The text is a time in the zone of this machine.
pub(crate) const LOCAL_TIME: u8 = 0x13;
/// Bit of the annotations that have seven bits of the hash of a type's name.
pub(crate) const TYPE_NAME: u8 = 0x80;

pub(crate) const NIL: u8 = 0xc0;
/// Name by which `rmp_serde` recognizes an extension type of MessagePack.
pub(crate) const EXTENSION: &str = "_ExtStruct";
/// Maximum number of nested containers that is read. Earlier releases could read as many.
pub(crate) const READ_DEPTH: usize = 1024;

/// Selects one of the two representations that types such as addresses and UUIDs have in serde.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Form {
    Compact = 1,
    Readable = 2,
}

impl Form {
    /// Returns the form that these bytes begin with. `None`: they have the form of their container.
    #[inline]
    pub(crate) fn of(bytes: &[u8]) -> Option<Form> {
        match bytes {
            [PREFIX, 1, ..] => Some(Form::Compact),
            [PREFIX, 2, ..] => Some(Form::Readable),
            _ => None,
        }
    }

    pub(crate) fn prefixed(self, bytes: &[u8]) -> Vec<u8> {
        [&[PREFIX, self as u8], bytes].concat()
    }

    pub(crate) fn other(self) -> Form {
        match self {
            Form::Compact => Form::Readable,
            Form::Readable => Form::Compact,
        }
    }
}

/// A value without parts, the beginning of a container with its length, or a prefix.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Token<'a> {
    Nil,
    Bool(bool),
    Unsigned(u64),
    Signed(i64),
    F32(f32),
    F64(f64),
    Text(&'a [u8]),
    Bytes(&'a [u8]),
    Extension(i8, &'a [u8]),
    List(usize),
    Map(usize),
    Prefix(u8),
}

#[inline]
fn take<'a>(rest: &mut &'a [u8], length: usize) -> Result<&'a [u8], Error> {
    let Some((taken, after)) = rest.split_at_checked(length) else {
        return Err(Error::other(&"the encoded value is incomplete"));
    };
    *rest = after;
    Ok(taken)
}

/// Reads a number with 2 to the power of `exponent` bytes.
fn number(rest: &mut &[u8], exponent: u8) -> Result<u64, Error> {
    Ok(take(rest, 1 << exponent)?.iter().fold(0, |number, byte| number << 8 | u64::from(*byte)))
}

fn sized<'a>(rest: &mut &'a [u8], exponent: u8) -> Result<&'a [u8], Error> {
    let length = number(rest, exponent)?;
    take(rest, length as usize)
}

impl<'a> Token<'a> {
    /// Removes the first token from `rest`.
    pub(crate) fn read(rest: &mut &'a [u8]) -> Result<Token<'a>, Error> {
        let marker = take(rest, 1)?[0];
        Ok(match marker {
            0..=0x7f => Token::Unsigned(marker.into()),
            0x80..=0x8f => Token::Map((marker & 0x0f).into()),
            0x90..=0x9f => Token::List((marker & 0x0f).into()),
            0xa0..=0xbf => Token::Text(take(rest, (marker & 0x1f).into())?),
            NIL => Token::Nil,
            PREFIX => Token::Prefix(take(rest, 1)?[0]),
            0xc2 | 0xc3 => Token::Bool(marker == 0xc3),
            0xc4..=0xc6 => Token::Bytes(sized(rest, marker - 0xc4)?),
            0xc7..=0xc9 | 0xd4..=0xd8 => {
                let length =
                    if marker < 0xd4 { number(rest, marker - 0xc7)? } else { 1 << (marker - 0xd4) };
                Token::Extension(number(rest, 0)? as i8, take(rest, length as usize)?)
            }
            0xca => Token::F32(f32::from_bits(number(rest, 2)? as u32)),
            0xcb => Token::F64(f64::from_bits(number(rest, 3)?)),
            0xcc..=0xcf => Token::Unsigned(number(rest, marker - 0xcc)?),
            0xd0..=0xd3 => {
                let unused_bits = 64 - (8 << (marker - 0xd0));
                Token::Signed(
                    (number(rest, marker - 0xd0)? << unused_bits).cast_signed() >> unused_bits,
                )
            }
            0xd9..=0xdb => Token::Text(sized(rest, marker - 0xd9)?),
            0xdc | 0xdd => Token::List(number(rest, marker - 0xdb)? as usize),
            0xde | 0xdf => Token::Map(number(rest, marker - 0xdd)? as usize),
            0xe0..=0xff => Token::Signed(marker.cast_signed().into()),
        })
    }

    /// Returns the number of values that follow as its parts.
    pub(crate) fn parts(self) -> usize {
        match self {
            Token::List(length) => length,
            Token::Map(length) => length.saturating_mul(2),
            Token::Prefix(_) => 1,
            _ => 0,
        }
    }

    /// Appends the shortest encoding.
    pub(crate) fn write(self, to: &mut Vec<u8>) {
        match self {
            Token::Nil => to.push(NIL),
            Token::Bool(value) => to.push(0xc2 | u8::from(value)),
            Token::Unsigned(value @ 0..0x80) => to.push(value as u8),
            Token::Unsigned(value) => put_shortest(to, 0xcc, 0, value),
            Token::Signed(value @ 0..) => Token::Unsigned(value.cast_unsigned()).write(to),
            Token::Signed(value @ -32..) => to.push(value as u8),
            Token::Signed(value) => {
                let exponent = exponent_for((!value).cast_unsigned() << 1);
                put(to, 0xd0 + exponent, exponent, value.cast_unsigned());
            }
            Token::F32(value) => put(to, 0xca, 2, value.to_bits().into()),
            Token::F64(value) => put(to, 0xcb, 3, value.to_bits()),
            Token::Text(text) => {
                match text.len() {
                    length @ 0..32 => to.push(0xa0 | length as u8),
                    length => put_shortest(to, 0xd9, 0, length as u64),
                }
                to.extend_from_slice(text);
            }
            Token::Bytes(bytes) => {
                put_shortest(to, 0xc4, 0, bytes.len() as u64);
                to.extend_from_slice(bytes);
            }
            Token::Extension(kind, bytes) => {
                put_shortest(to, 0xc7, 0, bytes.len() as u64);
                to.push(kind.cast_unsigned());
                to.extend_from_slice(bytes);
            }
            Token::List(length @ 0..16) => to.push(0x90 | length as u8),
            Token::List(length) => put_shortest(to, 0xdb, 1, length as u64),
            Token::Map(length @ 0..16) => to.push(0x80 | length as u8),
            Token::Map(length) => put_shortest(to, 0xdd, 1, length as u64),
            Token::Prefix(kind) => to.extend_from_slice(&[PREFIX, kind]),
        }
    }

    pub(crate) fn to_bytes(self) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.write(&mut bytes);
        bytes
    }
}

/// Returns the header of a text with this length, which must be at least 32 bytes.
pub(crate) fn text_header(length: usize) -> Vec<u8> {
    let mut header = Vec::new();
    put_shortest(&mut header, 0xd9, 0, length as u64);
    header
}

/// Returns the header of this number of bytes.
pub(crate) fn bytes_header(length: usize) -> Vec<u8> {
    let mut header = Vec::new();
    put_shortest(&mut header, 0xc4, 0, length as u64);
    header
}

fn exponent_for(number: u64) -> u8 {
    match number {
        0..0x100 => 0,
        0x100..0x1_0000 => 1,
        0x1_0000..0x1_0000_0000 => 2,
        _ => 3,
    }
}

/// Appends a number. Its marker is `base` plus the exponent of its size.
fn put_shortest(to: &mut Vec<u8>, base: u8, min_exponent: u8, number: u64) {
    let exponent = exponent_for(number).max(min_exponent);
    put(to, base + exponent, exponent, number);
}

fn put(to: &mut Vec<u8>, marker: u8, exponent: u8, number: u64) {
    to.push(marker);
    to.extend_from_slice(&number.to_be_bytes()[8 - (1 << exponent)..]);
}

/// Removes the first value from `rest`, and returns its bytes.
pub(crate) fn skip<'a>(rest: &mut &'a [u8]) -> Result<&'a [u8], Error> {
    let (start, mut pending) = (*rest, 1_usize);
    while pending > 0 {
        pending = (pending - 1).saturating_add(Token::read(rest)?.parts());
    }
    Ok(&start[..start.len() - rest.len()])
}

/// Removes the prefixes of the first value from `rest`, and returns them.
pub(crate) fn prefixes<'a>(rest: &mut &'a [u8]) -> &'a [u8] {
    let start = *rest;
    while let [PREFIX, _, after @ ..] = *rest {
        *rest = after;
    }
    &start[..start.len() - rest.len()]
}
