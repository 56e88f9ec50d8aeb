//! Fingerprints of messages. They tell a repeated request from another one with the same id.
//!
//! The encoded bytes of a message are not suitable: equal hash maps and sets have different orders, and the next
//! version of a program may have another field. So a fingerprint has a digest for each field, in which the order of
//! maps and sets does not count, and two fingerprints are compared in the fields that both have. In nested structs, a
//! field with an empty value counts as missing, so that one with `#[serde(default)]` can be added there too.
//!
//! The digests must not change: they are part of the stored data.

use std::any::type_name;

use libproc::Wire;
use serde::de::value::Error;
use serde::ser::{self, Serialize, Serializer};
use serde_bytes::ByteBuf;

/// Size of an entry in bytes, and of the digest of the name with which it begins.
const ENTRY: usize = 8;
const NAME: usize = 2;
/// Digest of `None`, `false`, zero, and empty texts and collections.
const EMPTY: u64 = 0;

/// An entry for the type of a message, and one for each of its fields. Empty: the message is unknown.
#[derive(Debug, Clone, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(transparent)]
pub(crate) struct Fingerprint(ByteBuf);

impl Fingerprint {
    pub(crate) fn of<M: Wire>(message: &M) -> Fingerprint {
        let mut fingerprint = Fingerprint(ByteBuf::with_capacity(3 * ENTRY));
        fingerprint.push("", of_bytes(M::NAME.as_bytes()));
        match message.serialize(Digester(Some(&mut fingerprint))) {
            // Not empty if the message is not encoded as a struct, as with `#[serde(flatten)]`.
            Ok(EMPTY) => {}
            Ok(digest) => fingerprint.push("*", digest),
            Err(_) => fingerprint.0.truncate(ENTRY),
        }
        fingerprint
    }

    pub(crate) fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    pub(crate) fn is_unknown(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns true if the messages have different types, or different values in a field that both have.
    pub(crate) fn differs_from(&self, other: &Fingerprint) -> bool {
        let theirs = || other.0.as_chunks::<ENTRY>().0.iter();
        (self.0.as_chunks::<ENTRY>().0.iter())
            .any(|own| theirs().any(|it| it[..NAME] == own[..NAME]) && theirs().all(|it| it != own))
    }

    fn push(&mut self, name: &str, digest: u64) {
        let name = of_bytes(name.as_bytes()).to_le_bytes();
        self.0.extend(&name[..NAME]);
        self.0.extend(&digest.to_le_bytes()[NAME..]);
    }
}

/// Combines two numbers so that each bit of the result depends on all of theirs, and on their order.
fn mix(first: u64, second: u64) -> u64 {
    let mut mixed = first.wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ second ^ 0x6a09_e667_f3bc_c908;
    // The finalizer of SplitMix64.
    mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}

fn of_bytes(bytes: &[u8]) -> u64 {
    bytes.chunks(8).fold(bytes.len() as u64, |digest, chunk| {
        let mut word = [0; 8];
        word[..chunk.len()].copy_from_slice(chunk);
        mix(digest, u64::from_le_bytes(word))
    })
}

fn of_number(number: u128) -> u64 {
    match number {
        0 => EMPTY,
        _ => mix((number >> 64) as u64, number as u64),
    }
}

fn of_value<T: Serialize + ?Sized>(value: &T) -> Result<u64, Error> {
    value.serialize(Digester(None))
}

/// Returns true for the name of a collection whose equal values may iterate in different orders. serde passes
/// sets as sequences, so only their types distinguish them from lists.
fn is_unordered(type_name: &str) -> bool {
    let path = type_name.split('<').next().unwrap_or_default();
    !path.contains(['[', '(']) && (path.ends_with("Set") || path.ends_with("Heap"))
}

/// Returns the digest of a value. For the message itself, adds the fields to its fingerprint instead.
struct Digester<'a>(Option<&'a mut Fingerprint>);

/// The digest of a collection, a tuple or a struct so far.
#[derive(Default)]
struct Parts<'a> {
    digest: u64,
    /// Digest of the last key of a map.
    key: u64,
    /// Receives the fields of the message. `None`: the value is nested in it.
    fingerprint: Option<&'a mut Fingerprint>,
}

impl Parts<'_> {
    fn of_variant(variant: &str) -> Self {
        Parts { digest: of_bytes(variant.as_bytes()), ..Parts::default() }
    }

    fn add_unordered(&mut self, key: u64, value: u64) {
        self.digest = self.digest.wrapping_add(mix(key, value));
    }

    fn add_field(&mut self, name: &str, value: u64) {
        match &mut self.fingerprint {
            Some(fingerprint) => fingerprint.push(name, value),
            None if value == EMPTY => {}
            None => self.add_unordered(of_bytes(name.as_bytes()), value),
        }
    }
}

/// Implements methods for values without parts.
macro_rules! digests {
    ($($method:ident($($name:tt: $type:ty),*) => $digest:expr;)*) => { $(
        fn $method(self, $($name: $type),*) -> Result<u64, Error> {
            Ok($digest)
        }
    )* };
}

/// Implements methods that begin a value with parts.
macro_rules! beginnings {
    ($($method:ident($($name:tt: $type:ty),*) => $parts:expr;)*) => { $(
        fn $method(self, $($name: $type),*) -> Result<Parts<'a>, Error> {
            Ok($parts)
        }
    )* };
}

impl<'a> Serializer for Digester<'a> {
    type Ok = u64;
    type Error = Error;
    type SerializeSeq = Parts<'a>;
    type SerializeTuple = Parts<'a>;
    type SerializeTupleStruct = Parts<'a>;
    type SerializeTupleVariant = Parts<'a>;
    type SerializeMap = Parts<'a>;
    type SerializeStruct = Parts<'a>;
    type SerializeStructVariant = Parts<'a>;

    digests! {
        serialize_bool(value: bool) => of_number(value.into());
        serialize_u8(value: u8) => of_number(value.into());
        serialize_u16(value: u16) => of_number(value.into());
        serialize_u32(value: u32) => of_number(value.into());
        serialize_u64(value: u64) => of_number(value.into());
        serialize_u128(value: u128) => of_number(value);
        serialize_i8(value: i8) => of_number(i128::from(value).cast_unsigned());
        serialize_i16(value: i16) => of_number(i128::from(value).cast_unsigned());
        serialize_i32(value: i32) => of_number(i128::from(value).cast_unsigned());
        serialize_i64(value: i64) => of_number(i128::from(value).cast_unsigned());
        serialize_i128(value: i128) => of_number(value.cast_unsigned());
        // Adding zero turns -0.0 into 0.0.
        serialize_f32(value: f32) => of_number((f64::from(value) + 0.0).to_bits().into());
        serialize_f64(value: f64) => of_number((value + 0.0).to_bits().into());
        serialize_char(value: char) => of_number(u32::from(value).into());
        serialize_str(value: &str) => of_bytes(value.as_bytes());
        serialize_bytes(value: &[u8]) => of_bytes(value);
        serialize_none() => EMPTY;
        serialize_unit() => EMPTY;
        serialize_unit_struct(_: &'static str) => EMPTY;
        serialize_unit_variant(_: &'static str, _: u32, variant: &'static str) => of_bytes(variant.as_bytes());
    }

    beginnings! {
        serialize_seq(_: Option<usize>) => Parts::default();
        serialize_tuple(_: usize) => Parts::default();
        serialize_tuple_struct(_: &'static str, _: usize) => Parts::default();
        serialize_map(_: Option<usize>) => Parts::default();
        serialize_tuple_variant(_: &'static str, _: u32, variant: &'static str, _: usize) => Parts::of_variant(variant);
        serialize_struct_variant(_: &'static str, _: u32, variant: &'static str, _: usize) => Parts::of_variant(variant);
    }

    fn serialize_struct(self, _: &'static str, _: usize) -> Result<Parts<'a>, Error> {
        Ok(Parts { fingerprint: self.0, ..Parts::default() })
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<u64, Error> {
        Ok(mix(1, of_value(value)?))
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        value: &T,
    ) -> Result<u64, Error> {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
        value: &T,
    ) -> Result<u64, Error> {
        Ok(mix(of_bytes(variant.as_bytes()), of_value(value)?))
    }

    fn collect_seq<I: IntoIterator<Item: Serialize>>(self, items: I) -> Result<u64, Error> {
        let is_unordered = is_unordered(type_name::<I>());
        items.into_iter().try_fold(EMPTY, |digest, item| {
            Ok(match is_unordered {
                true => digest.wrapping_add(mix(EMPTY, of_value(&item)?)),
                false => mix(digest, of_value(&item)?),
            })
        })
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

/// Implements the traits for parts whose order counts.
macro_rules! ordered {
    ($($trait:ident::$method:ident),*) => { $(
        impl ser::$trait for Parts<'_> {
            type Ok = u64;
            type Error = Error;
            fn $method<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
                of_value(value).map(|value| self.digest = mix(self.digest, value))
            }
            fn end(self) -> Result<u64, Error> {
                Ok(self.digest)
            }
        }
    )* };
}

ordered!(
    SerializeSeq::serialize_element,
    SerializeTuple::serialize_element,
    SerializeTupleStruct::serialize_field,
    SerializeTupleVariant::serialize_field
);

/// Implements the traits for fields with names.
macro_rules! named {
    ($($trait:ident),*) => { $(
        impl ser::$trait for Parts<'_> {
            type Ok = u64;
            type Error = Error;
            fn serialize_field<T: Serialize + ?Sized>(&mut self, name: &'static str, value: &T) -> Result<(), Error> {
                of_value(value).map(|value| self.add_field(name, value))
            }
            fn skip_field(&mut self, name: &'static str) -> Result<(), Error> {
                self.add_field(name, EMPTY);
                Ok(())
            }
            fn end(self) -> Result<u64, Error> {
                Ok(self.digest)
            }
        }
    )* };
}

named!(SerializeStruct, SerializeStructVariant);

impl ser::SerializeMap for Parts<'_> {
    type Ok = u64;
    type Error = Error;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), Error> {
        of_value(key).map(|key| self.key = key)
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        of_value(value).map(|value| self.add_unordered(self.key, value))
    }

    fn end(self) -> Result<u64, Error> {
        Ok(self.digest)
    }
}

#[cfg(test)]
mod tests;
