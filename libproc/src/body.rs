//! Message bodies: MessagePack, with a decoder that is driven by the expected type.
//!
//! A general serde decoder calls the visitor method for whatever it finds, so each decoded type is
//! compiled with code for every kind of value. This decoder only calls methods that the type can
//! accept, which makes programs about 20 % smaller.
//!
//! Each nested container uses stack space. The nesting is counted, so that a few malicious
//! kilobytes cannot overflow the stack.

mod container;
mod encoder;
mod error;
mod field;
mod own_bytes;
mod somes;
mod values;

use serde::de::value::BorrowedStrDeserializer;
use serde::de::{self, DeserializeOwned, DeserializeSeed, EnumAccess, VariantAccess, Visitor};
use serde::ser::Serialize;

use container::{Choice, Container};
use encoder::Encoder;
use error::{DecodeError, Error};
use own_bytes::{WITH_ITS_BYTES, with_its_bytes};
use somes::SOME;
use values::{Decoder, Found, text, unknown};

/// Maximum nesting of containers. Real messages rarely exceed ten levels.
const DEPTH_MAX: u32 = 64;
/// MessagePack marker for nil.
const NIL: u8 = 0xc0;

/// Decodes a value that was encoded with or without field names, as messages are. See
/// [`Wire`](crate::Wire).
///
/// # Errors
/// If the bytes are not a valid `T`, or contain more than 64 levels of nested containers.
#[inline]
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, DecodeError> {
    match bytes {
        [.., SOME] => decode_with_trailer(bytes),
        _ => decode_within(bytes, DEPTH_MAX),
    }
}

/// Ignores a trailer that does not fit `T`: the sender may have another version of the type.
#[cold]
fn decode_with_trailer<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, DecodeError> {
    if let Some(expanded) = somes::expanded(bytes)
        && let value @ Ok(_) = decode_within(&expanded, DEPTH_MAX)
    {
        return value;
    }
    decode_within(bytes, DEPTH_MAX)
}

/// Decodes a value from a trusted source, such as the program's own storage, with up to `depth`
/// levels of nested containers. Ignores the bytes after the value.
///
/// # Errors
/// As for [`decode`].
#[inline(never)] // as the only caller of `deserialize`, it can inline that
pub fn decode_within<T: DeserializeOwned>(bytes: &[u8], depth: u32) -> Result<T, DecodeError> {
    match T::deserialize(&mut Decoder { rest: bytes, depth }) {
        Ok(value) => Ok(value),
        Err(error) => Err(error.into_inner()),
    }
}

/// Returns the bytes after the first value. They are empty if that value is invalid.
pub fn after_value(bytes: &[u8]) -> &[u8] {
    let mut decoder = Decoder { rest: bytes, depth: 0 };
    if decoder.skip().is_ok() { decoder.rest } else { &[] }
}

/// Returns true if the first value has at most `depth` levels of nested containers.
pub fn is_nested_within(bytes: &[u8], depth: u32) -> bool {
    // Each level takes at least one byte.
    if bytes.len() <= depth as usize {
        return true;
    }
    let mut decoder = Decoder { rest: bytes, depth: 0 };
    // Number of values that are missing at each level.
    let mut missing = vec![1_u64];
    while let Some(last) = missing.last_mut() {
        if *last == 0 {
            missing.pop();
            continue;
        }
        *last -= 1;
        match decoder.find() {
            Ok(Found::List(length)) => missing.push(length.into()),
            Ok(Found::Map(length)) => missing.push(2 * u64::from(length)),
            Ok(_) => {}
            Err(_) => break,
        }
        if missing.len() > depth as usize + 1 {
            return false;
        }
    }
    true
}

/// Appends a value with field names, so that fields can be added later. Returns false if its type
/// cannot be encoded.
#[inline]
pub fn encode<T: Serialize>(value: &T, bytes: &mut Vec<u8>) -> bool {
    let (start, mut encoder) = (bytes.len(), Encoder::new(bytes));
    let is_encoded = value.serialize(&mut encoder).is_ok();
    if is_encoded && !encoder.somes.is_empty() {
        encoder.append_trailer(start);
    }
    is_encoded
}

/// Like [`encode`], but decodes a value that contains `Some(None)` or the like. Returns false if that loses a `Some`.
#[inline]
pub fn encode_checked<T: Serialize + DeserializeOwned>(value: &T, bytes: &mut Vec<u8>) -> bool {
    let (start, mut encoder) = (bytes.len(), Encoder::new(bytes));
    value.serialize(&mut encoder).is_ok()
        && (encoder.somes.is_empty() || encoder.append_checked_trailer(start, round_trip::<T>))
}

#[cold]
fn round_trip<T: Serialize + DeserializeOwned>(body: &[u8], copy: &mut Encoder<'_>) -> bool {
    match &decode_with_trailer::<T>(body) {
        Ok(value) => value.serialize(copy).is_ok(),
        Err(_) => false,
    }
}

/// Implements deserializer methods for types that accept only certain kinds of values.
///
/// These methods are compiled once per decoded type, so they are kept small. They avoid `?`, which
/// would add three functions to each.
macro_rules! made_of {
    ($($method:ident),* by $decoder:ident for $visitor:ident: $kinds:tt) => {
        $(made_of!(@$method, $decoder, $visitor, $kinds);)*
    };
    (@$method:ident, $decoder:ident, $visitor:ident, {$($found:pat => $value:expr,)*}) => {
        #[inline]
        fn $method<V: Visitor<'de>>(self, $visitor: V) -> Result<V::Value, Error> {
            let $decoder = self;
            match $decoder.find() {
                $(Ok($found) => $value,)*
                #[allow(unreachable_patterns, reason = "what may be anything has all of them")]
                Ok(other) => Err(other.unexpected(&$visitor)),
                Err(error) => Err(error),
            }
        }
    };
}

impl<'de> de::Deserializer<'de> for &mut Decoder<'de> {
    type Error = Error;

    made_of!(deserialize_bool by decoder for visitor: {
        Found::Truth(truth) => visitor.visit_bool(truth),
    });

    made_of!(
        deserialize_i8, deserialize_i16, deserialize_i32, deserialize_i64,
        deserialize_u8, deserialize_u16, deserialize_u32, deserialize_u64
        by decoder for visitor: {
        Found::Positive(number) => visitor.visit_u64(number),
        Found::Negative(number) => visitor.visit_i64(number),
    });

    // 128-bit integers are encoded as bytes.
    made_of!(deserialize_i128 by decoder for visitor: {
        Found::Positive(number) => visitor.visit_i128(number.into()),
        Found::Negative(number) => visitor.visit_i128(number.into()),
        Found::Bytes(bytes) => visitor.visit_i128(i128::from_be_bytes(sixteen(bytes)?)),
    });
    made_of!(deserialize_u128 by decoder for visitor: {
        Found::Positive(number) => visitor.visit_u128(number.into()),
        Found::Bytes(bytes) => visitor.visit_u128(u128::from_be_bytes(sixteen(bytes)?)),
    });

    made_of!(deserialize_f32, deserialize_f64 by decoder for visitor: {
        Found::Double(number) => visitor.visit_f64(number),
        Found::Single(number) => visitor.visit_f32(number),
        Found::Positive(number) => visitor.visit_u64(number),
        Found::Negative(number) => visitor.visit_i64(number),
    });

    #[inline]
    fn deserialize_bytes<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.short_bytes() {
            Some(bytes) => visitor.visit_borrowed_bytes(bytes),
            None => other_bytes(self, visitor),
        }
    }

    #[inline]
    fn deserialize_byte_buf<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_bytes(visitor)
    }

    made_of!(deserialize_unit by decoder for visitor: {
        Found::Nil | Found::List(0) => visitor.visit_unit(),
    });

    made_of!(deserialize_map by decoder for visitor: {
        Found::Map(length) => map(decoder.open(length), visitor),
    });

    made_of!(deserialize_any by decoder for visitor: {
        Found::Nil => visitor.visit_unit(),
        Found::Some => visitor.visit_some(decoder),
        Found::Truth(truth) => visitor.visit_bool(truth),
        Found::Positive(number) => visitor.visit_u64(number),
        Found::Negative(number) => visitor.visit_i64(number),
        Found::Single(number) => visitor.visit_f32(number),
        Found::Double(number) => visitor.visit_f64(number),
        Found::Text(bytes) => match text(bytes) {
            Ok(text) => visitor.visit_borrowed_str(text),
            Err(error) => Err(error),
        },
        Found::Bytes(bytes) => visitor.visit_borrowed_bytes(bytes),
        Found::List(length) => seq(decoder.open(length), visitor),
        Found::Map(length) => map(decoder.open(length), visitor),
    });

    #[inline]
    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.text(&visitor) {
            Ok(text) => visitor.visit_borrowed_str(text),
            Err(error) => Err(error),
        }
    }

    #[inline]
    fn deserialize_char<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_str(visitor)
    }

    #[inline]
    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_str(visitor)
    }

    #[inline]
    fn deserialize_identifier<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_str(visitor)
    }

    #[inline]
    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        seq(self.list(&visitor), visitor)
    }

    #[inline]
    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.rest {
            [NIL, rest @ ..] => {
                self.rest = rest;
                return visitor.visit_none();
            }
            [SOME, rest @ ..] => {
                self.rest = rest;
                if !self.is_nil_ahead() {
                    return Err(unknown(SOME));
                }
            }
            _ => {}
        }
        visitor.visit_some(self)
    }

    #[inline]
    fn deserialize_unit_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.deserialize_unit(visitor)
    }

    #[inline]
    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        match name {
            WITH_ITS_BYTES => with_its_bytes(self, visitor),
            _ => visitor.visit_newtype_struct(self),
        }
    }

    #[inline]
    fn deserialize_tuple<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_seq(visitor)
    }

    #[inline]
    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: usize,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.deserialize_seq(visitor)
    }

    #[inline]
    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        names: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        map(self.fields(names, &visitor), visitor)
    }

    /// An enum variant is encoded as its name, or as a map from the name to its content.
    #[inline]
    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        match self.choice(&visitor) {
            Ok(Choice::Name(name)) => visitor.visit_enum(BorrowedStrDeserializer::new(name)),
            Ok(Choice::Full(choice)) => {
                let value = visitor.visit_enum(&mut *choice.decoder);
                choice.close(value)
            }
            Err(error) => Err(error),
        }
    }

    #[inline]
    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.skip() {
            Ok(()) => visitor.visit_unit(),
            Err(error) => Err(error),
        }
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

/// Decodes bytes in any form. Not inlined, so that short ones do not pay for its stack frame.
#[inline(never)]
fn other_bytes<'de, V: Visitor<'de>>(
    decoder: &mut Decoder<'de>,
    visitor: V,
) -> Result<V::Value, Error> {
    match decoder.find() {
        Ok(Found::Bytes(bytes) | Found::Text(bytes)) => visitor.visit_borrowed_bytes(bytes),
        Ok(Found::List(length)) => seq(decoder.open(length), visitor),
        Ok(other) => Err(other.unexpected(&visitor)),
        Err(error) => Err(error),
    }
}

/// Decodes the elements of a list.
#[inline]
fn seq<'de, V: Visitor<'de>>(
    list: Result<Container<'_, 'de>, Error>,
    visitor: V,
) -> Result<V::Value, Error> {
    match list {
        Ok(mut list) => {
            let value = visitor.visit_seq(&mut list);
            list.close(value)
        }
        Err(error) => Err(error),
    }
}

/// Decodes the entries of a map or the fields of a struct.
#[inline]
fn map<'de, V: Visitor<'de>>(
    map: Result<Container<'_, 'de>, Error>,
    visitor: V,
) -> Result<V::Value, Error> {
    match map {
        Ok(mut map) => {
            let value = visitor.visit_map(&mut map);
            map.close(value)
        }
        Err(error) => Err(error),
    }
}

fn sixteen(bytes: &[u8]) -> Result<[u8; 16], Error> {
    bytes.try_into().map_err(|_| DecodeError::OutOfRange.into())
}

impl<'de> EnumAccess<'de> for &mut Decoder<'de> {
    type Error = Error;
    type Variant = Self;

    #[inline]
    fn variant_seed<V: DeserializeSeed<'de>>(self, seed: V) -> Result<(V::Value, Self), Error> {
        match seed.deserialize(&mut *self) {
            Ok(name) => Ok((name, self)),
            Err(error) => Err(error),
        }
    }
}

impl<'de> VariantAccess<'de> for &mut Decoder<'de> {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        <() as de::Deserialize>::deserialize(self)
    }

    #[inline]
    fn newtype_variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Result<T::Value, Error> {
        seed.deserialize(self)
    }

    #[inline]
    fn tuple_variant<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value, Error> {
        de::Deserializer::deserialize_seq(self, visitor)
    }

    #[inline]
    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        de::Deserializer::deserialize_struct(self, "", fields, visitor)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::fmt::Debug;

    use serde::{Deserialize, Serialize};

    use super::*;

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum Nest {
        In(Box<Nest>),
        Out,
    }

    #[test]
    fn deep_nesting_is_rejected_without_stack_overflow() {
        let openings: [&[u8]; 4] = [&[0x91], &[0x81, 0xa2, b'I', b'n'], &[0xdc, 0, 1], &[0x92, 1]];
        for opening in openings {
            let body = opening.repeat(100_000);
            assert!(decode::<Nest>(&body).is_err());
            assert!(decode::<serde_json::Value>(&body).is_err());
            assert!(decode::<de::IgnoredAny>(&body).is_err());
        }
    }

    #[test]
    fn maximum_nesting_is_decoded() {
        let most = DEPTH_MAX as usize;
        let nest = |depth| (0..depth).fold(Nest::Out, |nest, _| Nest::In(Box::new(nest)));
        for (depth, allowed) in [(0, true), (1, true), (most, true), (most + 1, false)] {
            let body = rmp_serde::to_vec_named(&nest(depth)).expect("encoding succeeds");
            match decode::<Nest>(&body) {
                Ok(read) => assert!(allowed && read == nest(depth)),
                Err(error) => assert!(!allowed && matches!(error, DecodeError::DepthLimitExceeded)),
            }
            let list = [vec![0x91; depth], vec![7]].concat();
            assert_eq!(decode::<serde_json::Value>(&list).is_ok(), allowed);
        }
        // Siblings do not count towards the depth.
        let beside = vec![nest(most - 1), nest(most - 1), nest(0), nest(most - 1)];
        let body = rmp_serde::to_vec(&beside).expect("encoding succeeds");
        assert_eq!(decode::<Vec<Nest>>(&body).expect("it is not deep"), beside);
    }

    #[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
    struct Many {
        number: u64,
        #[serde(rename = "Text")]
        text: String,
        #[serde(default)]
        list: Vec<Option<(i8, f64, f32, bool)>>,
        choices: Vec<Choice>,
        map: BTreeMap<i32, Vec<u8>>,
        unit: (),
        #[serde(with = "serde_bytes")]
        bytes: Vec<u8>,
        long: (i128, u128, char),
    }

    #[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
    enum Choice {
        Bare,
        One(Bare),
        Two(u16, Alone),
        With { inner: Box<Option<Choice>> },
    }

    #[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
    struct Bare;

    #[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
    struct Alone(i64);

    #[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
    #[serde(tag = "kind")]
    enum Tagged {
        Some {
            number: i64,
            #[serde(flatten)]
            rest: BTreeMap<String, serde_json::Value>,
        },
    }

    /// Creates a value with strings, lists and bytes of `length`, and numbers near a power of two.
    fn many(length: usize) -> Many {
        let number = 1i64 << (length % 63);
        let numbers = [number - 1, number, -number, -number - 1].map(Alone);
        let choices = numbers.into_iter().map(|alone| Choice::Two(7, alone));
        let inner = Box::new(Some(Choice::Bare));
        Many {
            number: u64::MAX >> (length % 64),
            text: "é".repeat(length / 2),
            list: vec![None, Some((-7, 0.5, 0.25, true))],
            choices: choices
                .chain([Choice::Bare, Choice::One(Bare), Choice::With { inner }])
                .collect(),
            map: (0..length.min(300) as i32)
                .map(|key| (key * 100 - 40_000, vec![1; length % 20]))
                .collect(),
            unit: (),
            bytes: vec![7; length],
            long: (i128::MIN, u128::MAX, 'é'),
        }
    }

    /// Decodes `bytes`, and checks that `rmp_serde` returns the same.
    fn read<T: DeserializeOwned + PartialEq + Debug>(bytes: &[u8]) -> Option<T> {
        let here = decode::<T>(bytes).ok();
        assert_eq!(here, rmp_serde::from_slice(bytes).ok());
        here
    }

    #[test]
    fn all_serde_types_round_trip() {
        for length in (0..70).chain([255, 256, 300, 65_535, 65_536]) {
            let (many, mut own) = (many(length), Vec::new());
            assert!(encode(&many, &mut own));
            assert_eq!(Some(own), rmp_serde::to_vec_named(&many).ok());
            for body in [rmp_serde::to_vec_named(&many), rmp_serde::to_vec(&many)] {
                let body = body.expect("encoding succeeds");
                assert_eq!(read(&body).as_ref(), Some(&many));
                assert!(decode::<de::IgnoredAny>(&body).is_ok());
                assert!(decode::<de::IgnoredAny>(&body[..body.len() - 1]).is_err());
            }
        }
    }

    #[test]
    fn named_fields_are_decoded_in_any_order() {
        #[derive(Debug, PartialEq, Deserialize)]
        struct Few {
            unit: (),
            number: u64,
        }
        let body = rmp_serde::to_vec_named(&many(3)).expect("encoding succeeds");
        let (unit, number) = ((), many(3).number);
        assert_eq!(read(&body), Some(Few { unit, number }));
        assert_eq!(read::<BTreeMap<String, u64>>(&body), None);
    }

    #[test]
    fn unnamed_fields_are_decoded_by_position() {
        #[derive(Debug, PartialEq, Deserialize)]
        struct Renamed {
            #[serde(alias = "a", alias = "z")]
            first: u8,
            #[serde(default)]
            second: u8,
        }
        let renamed = |first, second| Some(Renamed { first, second });
        let found = |body: &[u8]| decode::<Renamed>(body).ok();
        assert_eq!(found(&[0x92, 1, 2]), renamed(1, 2));
        assert_eq!(found(&[0x91, 1]), renamed(1, 0), "of an older version");
        assert_eq!(found(&[0x95, 1, 2, 3, 4, 5]), renamed(1, 2), "of a later one");
        assert_eq!(found(&[0x90]), None);
        let time = std::time::Duration::new(7, 8);
        let body = rmp_serde::to_vec(&time).expect("encoding succeeds");
        assert_eq!(read(&body), Some(time));
    }

    #[test]
    fn untyped_value_is_decoded_as_found() {
        let rest = BTreeMap::from([("more".to_owned(), serde_json::json!([null, true, "x", 7.5]))]);
        let tagged = Tagged::Some { number: -7, rest };
        let body = rmp_serde::to_vec_named(&tagged).expect("encoding succeeds");
        assert_eq!(read(&body), Some(tagged));
    }

    #[test]
    fn truncated_body_is_rejected() {
        let body = rmp_serde::to_vec_named(&many(40)).expect("encoding succeeds");
        for end in 0..body.len() {
            assert_eq!(read::<Many>(&body[..end]), None);
        }
    }

    #[test]
    fn wrong_type_is_rejected_with_expected_type() {
        let body = rmp_serde::to_vec(&"text").expect("encoding succeeds");
        let error = decode::<u64>(&body).expect_err("a string is not a number");
        assert_eq!(error.to_string(), "invalid type: string \"text\", expected u64");
        assert!(decode::<Vec<u8>>(&[0xc1]).is_err());
        assert!(decode::<(u8, u8)>(&[0x93, 1, 2, 3]).is_err());
    }
}
