//! Single values of fields: numbers, strings, bytes, enum values and messages.

use base64::Engine;
use base64::engine::DecodePaddingMode;
use base64::engine::general_purpose::{GeneralPurpose, GeneralPurposeConfig};
use bytes::Bytes;
use prost::encoding::WireType;

use super::Fields;
use super::bounds::{Fault, Position};
use super::field::{List, Map};
use super::json::Token;
use super::protobuf::{take, varint};

/// Standard base64. The padding is optional.
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &base64::alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// A single value of a field. Repeated fields have several.
///
/// Encoders and decoders are compiled only once for all types, using [`Shown`] and [`Part`].
pub trait Value: Sized + Clone + PartialEq + Default {
    /// Wire type in protobuf.
    #[doc(hidden)]
    const WIRE: WireType;

    /// Memory in bytes that a value needs in addition to its own size.
    #[doc(hidden)]
    const BESIDE: usize = 0;

    /// Returns the value for encoding.
    #[doc(hidden)]
    fn show(&self) -> Shown<'_>;

    /// Returns the value for decoding. `fresh`: a message is reset first.
    #[doc(hidden)]
    fn part(&mut self, fresh: bool) -> Part<'_>;
}

/// A value for encoding, independent of its type.
#[doc(hidden)]
#[derive(Clone, Copy)]
pub enum Shown<'a> {
    Absent,
    Bool(bool),
    Unsigned(u64),
    Signed(i64),
    Float(f64),
    Text(&'a str),
    Bytes(&'a [u8]),
    /// Name and number of an enum value.
    Name(&'static str, i32),
    Message(&'a dyn Fields),
    List(&'a dyn List),
    Map(&'a dyn Map),
}

/// A value that is being decoded.
#[doc(hidden)]
pub enum Part<'a> {
    Plain(&'a mut dyn Plain),
    Name(&'a mut dyn Name),
    Message(&'a mut dyn Fields),
}

/// A value that is neither an enum value nor a message.
#[doc(hidden)]
pub trait Plain {
    /// Decodes the value from protobuf.
    fn read(&mut self, input: &mut &[u8], at: &Position<'_>) -> Result<(), Fault>;

    /// Decodes the value from a JSON value other than an object, array or `null`.
    fn take(&mut self, token: Token<'_>, at: &Position<'_>) -> Result<(), Fault>;
}

/// An enum value. Unknown names and numbers do not change it.
#[doc(hidden)]
pub trait Name {
    /// Sets the value by its protobuf number. Returns `false` if that is unknown.
    fn set_number(&mut self, number: i32) -> bool;

    /// Sets the value by its JSON name. Returns `false` if that is unknown.
    fn set_name(&mut self, name: &str) -> bool;
}

/// Large fields that are rarely set are stored on the heap.
impl<T: Value> Value for Box<T> {
    const WIRE: WireType = T::WIRE;
    const BESIDE: usize = size_of::<T>() + T::BESIDE;

    fn show(&self) -> Shown<'_> {
        T::show(self)
    }

    fn part(&mut self, fresh: bool) -> Part<'_> {
        T::part(self, fresh)
    }
}

macro_rules! plain {
    ($($ty:ty: $wire:ident as $shown:expr;)*) => { $(
        impl Value for $ty {
            const WIRE: WireType = WireType::$wire;

            fn show(&self) -> Shown<'_> {
                $shown(self)
            }

            fn part(&mut self, _: bool) -> Part<'_> {
                Part::Plain(self)
            }
        }
    )* };
}

plain! {
    i32: Varint as |number: &i32| Shown::Signed((*number).into());
    i64: Varint as |number: &i64| Shown::Signed(*number);
    u32: Varint as |number: &u32| Shown::Unsigned((*number).into());
    u64: Varint as |number: &u64| Shown::Unsigned(*number);
    bool: Varint as |truth: &bool| Shown::Bool(*truth);
    f64: SixtyFourBit as |number: &f64| Shown::Float(*number);
    String: LengthDelimited as Shown::Text;
    Bytes: LengthDelimited as Shown::Bytes;
}

macro_rules! integers {
    ($($ty:ident)*) => { $(
        impl Plain for $ty {
            fn read(&mut self, input: &mut &[u8], at: &Position<'_>) -> Result<(), Fault> {
                *self = varint(input, at)? as $ty;
                Ok(())
            }

            fn take(&mut self, token: Token<'_>, at: &Position<'_>) -> Result<(), Fault> {
                let out_of_range = concat!("is out of the range of ", stringify!($ty));
                let number = $ty::try_from(token.integer(at)?);
                *self = number.map_err(|_| at.convert(out_of_range))?;
                Ok(())
            }
        }
    )* };
}

integers! { i32 i64 u32 u64 }

impl Plain for bool {
    fn read(&mut self, input: &mut &[u8], at: &Position<'_>) -> Result<(), Fault> {
        *self = varint(input, at)? != 0;
        Ok(())
    }

    fn take(&mut self, token: Token<'_>, at: &Position<'_>) -> Result<(), Fault> {
        *self = match token {
            Token::Bool(value) => value,
            Token::Text(text) if text == "true" => true,
            Token::Text(text) if text == "false" => false,
            other => return Err(at.unexpected(other.name())),
        };
        Ok(())
    }
}

impl Plain for f64 {
    fn read(&mut self, input: &mut &[u8], at: &Position<'_>) -> Result<(), Fault> {
        let Some((value, rest)) = input.split_first_chunk() else {
            return Err(at.convert("is longer than its message"));
        };
        *input = rest;
        *self = f64::from_le_bytes(*value);
        Ok(())
    }

    fn take(&mut self, token: Token<'_>, at: &Position<'_>) -> Result<(), Fault> {
        *self = match token {
            Token::Unsigned(number) => number as f64,
            Token::Signed(number) => number as f64,
            Token::Float(number) => number,
            Token::Text(text) => match text.trim().parse() {
                Ok(number) => number,
                Err(_) => return Err(at.convert("is not a number")),
            },
            Token::Null | Token::Bool(_) => return Err(at.unexpected(token.name())),
        };
        Ok(())
    }
}

impl Plain for String {
    fn read(&mut self, input: &mut &[u8], at: &Position<'_>) -> Result<(), Fault> {
        let text = std::str::from_utf8(take(input, at)?);
        *self = text.map_err(|_| at.convert("is not UTF-8"))?.to_owned();
        Ok(())
    }

    fn take(&mut self, token: Token<'_>, at: &Position<'_>) -> Result<(), Fault> {
        let Token::Text(text) = token else {
            return Err(at.unexpected(token.name()));
        };
        *self = text.into_owned();
        Ok(())
    }
}

impl Plain for Bytes {
    fn read(&mut self, input: &mut &[u8], at: &Position<'_>) -> Result<(), Fault> {
        *self = Bytes::copy_from_slice(take(input, at)?);
        Ok(())
    }

    fn take(&mut self, token: Token<'_>, at: &Position<'_>) -> Result<(), Fault> {
        let Token::Text(text) = token else {
            return Err(at.unexpected(token.name()));
        };
        let mut text = std::borrow::Cow::Borrowed(text.as_bytes());
        // Many clients insert line breaks.
        if text.iter().any(u8::is_ascii_whitespace) {
            text.to_mut().retain(|byte| !byte.is_ascii_whitespace());
        }
        let bytes = BASE64.decode(&text);
        let bytes = bytes.map_err(|error| at.convert(format_args!("is not base64: {error}")))?;
        *self = bytes.into();
        Ok(())
    }
}
