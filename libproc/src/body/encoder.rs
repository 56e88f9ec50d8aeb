//! The encoder. It writes the same bytes as `rmp_serde`, and records each `Some` that they do not show.

use std::fmt::Error;

use serde::ser::{self, Serialize, Serializer};

use super::NIL;

type Outcome = Result<(), Error>;

pub(super) struct Encoder<'a> {
    pub(super) bytes: &'a mut Vec<u8>,
    /// For each `Some` around a nil, the index of that nil in `bytes`. Ascending.
    pub(super) somes: Vec<usize>,
}

#[derive(Clone, Copy)]
pub(super) enum Shape {
    List,
    Map,
}

impl<'a> Encoder<'a> {
    #[inline]
    pub(super) fn new(bytes: &'a mut Vec<u8>) -> Encoder<'a> {
        Encoder { bytes, somes: Vec::new() }
    }

    #[inline]
    fn marked<const N: usize>(&mut self, marker: u8, data: [u8; N]) {
        let mut all = [marker; 9];
        all[1..=N].copy_from_slice(&data);
        self.bytes.extend_from_slice(&all[..=N]);
    }

    pub(super) fn unsigned(&mut self, number: u64) {
        match number {
            0..0x80 => self.bytes.push(number as u8),
            0x80..0x100 => self.marked(0xcc, [number as u8]),
            0x100..0x1_0000 => self.marked(0xcd, (number as u16).to_be_bytes()),
            0x1_0000..0x1_0000_0000 => self.marked(0xce, (number as u32).to_be_bytes()),
            _ => self.marked(0xcf, number.to_be_bytes()),
        }
    }

    fn signed(&mut self, number: i64) {
        match number {
            0.. => self.unsigned(number as u64),
            -0x20..0 => self.bytes.push(number as u8),
            -0x80..-0x20 => self.marked(0xd0, [number as u8]),
            -0x8000..-0x80 => self.marked(0xd1, (number as i16).to_be_bytes()),
            -0x8000_0000..-0x8000 => self.marked(0xd2, (number as i32).to_be_bytes()),
            _ => self.marked(0xd3, number.to_be_bytes()),
        }
    }

    /// Writes a length of 16 bits after `marker`, or one of 32 bits after the next marker.
    fn long(&mut self, marker: u8, length: usize) {
        match u16::try_from(length) {
            Ok(length) => self.marked(marker, length.to_be_bytes()),
            Err(_) => self.marked(marker + 1, (length as u32).to_be_bytes()),
        }
    }

    #[inline]
    fn text(&mut self, text: &str) {
        match text.len() {
            length @ 0..0x20 => self.bytes.push(0xa0 | length as u8),
            length @ 0x20..0x100 => self.marked(0xd9, [length as u8]),
            length => self.long(0xda, length),
        }
        self.bytes.extend_from_slice(text.as_bytes());
    }

    fn binary(&mut self, bytes: &[u8]) {
        match u8::try_from(bytes.len()) {
            Ok(length) => self.marked(0xc4, [length]),
            Err(_) => self.long(0xc5, bytes.len()),
        }
        self.bytes.extend_from_slice(bytes);
    }

    #[inline]
    pub(super) fn header(&mut self, shape: Shape, length: usize) {
        match (shape, length) {
            (Shape::List, 0..16) => self.bytes.push(0x90 | length as u8),
            (Shape::Map, 0..16) => self.bytes.push(0x80 | length as u8),
            (Shape::List, _) => self.long(0xdc, length),
            (Shape::Map, _) => self.long(0xde, length),
        }
    }

    /// Inserts the header of a container whose content begins at `start`.
    fn insert_header(&mut self, start: usize, shape: Shape, length: usize) {
        let end = self.bytes.len();
        self.header(shape, length);
        let size = self.bytes.len() - end;
        self.bytes[start..].rotate_right(size);
        let moved = self.somes.iter_mut().rev().take_while(|index| **index >= start);
        moved.for_each(|index| *index += size);
    }

    fn variant(&mut self, name: &str) {
        self.header(Shape::Map, 1);
        self.text(name);
    }

    #[inline]
    fn open(&mut self, shape: Shape, length: Option<usize>) -> Collection<'_, 'a> {
        if let Some(length) = length {
            self.header(shape, length);
        }
        Collection { start: length.is_none().then_some(self.bytes.len()), length: 0, encoder: self }
    }
}

/// Implements serializer methods that cannot fail.
macro_rules! scalars {
    ($encoder:ident: $($method:ident($($name:tt: $type:ty),*) => $write:expr,)*) => { $(
        #[inline]
        fn $method(self, $($name: $type),*) -> Outcome {
            let $encoder = self;
            $write;
            Ok(())
        }
    )* };
}

impl<'e, 'a> Serializer for &'e mut Encoder<'a> {
    type Ok = ();
    type Error = Error;
    type SerializeSeq = Collection<'e, 'a>;
    type SerializeMap = Collection<'e, 'a>;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    scalars! { encoder:
        serialize_bool(value: bool) => encoder.bytes.push(0xc2 | u8::from(value)),
        serialize_i8(value: i8) => encoder.signed(value.into()),
        serialize_i16(value: i16) => encoder.signed(value.into()),
        serialize_i32(value: i32) => encoder.signed(value.into()),
        serialize_i64(value: i64) => encoder.signed(value),
        serialize_i128(value: i128) => encoder.binary(&value.to_be_bytes()),
        serialize_u8(value: u8) => encoder.unsigned(value.into()),
        serialize_u16(value: u16) => encoder.unsigned(value.into()),
        serialize_u32(value: u32) => encoder.unsigned(value.into()),
        serialize_u64(value: u64) => encoder.unsigned(value),
        serialize_u128(value: u128) => encoder.binary(&value.to_be_bytes()),
        serialize_f32(value: f32) => encoder.marked(0xca, value.to_be_bytes()),
        serialize_f64(value: f64) => encoder.marked(0xcb, value.to_be_bytes()),
        serialize_char(value: char) => encoder.text(value.encode_utf8(&mut [0; 4])),
        serialize_str(value: &str) => encoder.text(value),
        serialize_bytes(value: &[u8]) => encoder.binary(value),
        serialize_none() => encoder.bytes.push(NIL),
        serialize_unit() => encoder.bytes.push(NIL),
        serialize_unit_struct(_: &'static str) => encoder.header(Shape::List, 0),
        serialize_unit_variant(_: &'static str, _: u32, name: &'static str) => encoder.text(name),
    }

    #[inline]
    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Outcome {
        let start = self.bytes.len();
        let outcome = value.serialize(&mut *self);
        if let Some(&NIL) = self.bytes.get(start) {
            self.somes.push(start);
        }
        outcome
    }

    #[inline]
    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        name: &'static str,
        value: &T,
    ) -> Outcome {
        match name {
            rmp_serde::MSGPACK_EXT_STRUCT_NAME => Err(Error), // no receiver decodes extension types
            _ => value.serialize(self),
        }
    }

    #[inline]
    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        _: u32,
        name: &'static str,
        value: &T,
    ) -> Outcome {
        self.variant(name);
        value.serialize(self)
    }

    #[inline]
    fn serialize_seq(self, length: Option<usize>) -> Result<Collection<'e, 'a>, Error> {
        Ok(self.open(Shape::List, length))
    }

    #[inline]
    fn serialize_map(self, length: Option<usize>) -> Result<Collection<'e, 'a>, Error> {
        Ok(self.open(Shape::Map, length))
    }

    #[inline]
    fn serialize_tuple(self, length: usize) -> Result<Self, Error> {
        self.header(Shape::List, length);
        Ok(self)
    }

    #[inline]
    fn serialize_tuple_struct(self, _: &'static str, length: usize) -> Result<Self, Error> {
        self.serialize_tuple(length)
    }

    fn serialize_tuple_variant(
        self,
        _: &'static str,
        _: u32,
        name: &'static str,
        length: usize,
    ) -> Result<Self, Error> {
        self.variant(name);
        self.serialize_tuple(length)
    }

    #[inline]
    fn serialize_struct(self, _: &'static str, length: usize) -> Result<Self, Error> {
        self.header(Shape::Map, length);
        Ok(self)
    }

    fn serialize_struct_variant(
        self,
        _: &'static str,
        _: u32,
        name: &'static str,
        length: usize,
    ) -> Result<Self, Error> {
        self.variant(name);
        self.serialize_struct(name, length)
    }

    #[inline]
    fn is_human_readable(&self) -> bool {
        false
    }
}

/// Implements the traits for the fields of tuples and structs.
macro_rules! fields {
    ($($trait:ident::$method:ident($($name:ident)?),)*) => { $(
        impl ser::$trait for &mut Encoder<'_> {
            type Ok = ();
            type Error = Error;

            #[inline]
            fn $method<T: Serialize + ?Sized>(&mut self, $($name: &'static str,)? value: &T) -> Outcome {
                $(self.text($name);)?
                value.serialize(&mut **self)
            }

            #[inline]
            fn end(self) -> Outcome {
                Ok(())
            }
        }
    )* };
}

fields! {
    SerializeTuple::serialize_element(),
    SerializeTupleStruct::serialize_field(),
    SerializeTupleVariant::serialize_field(),
    SerializeStruct::serialize_field(name),
    SerializeStructVariant::serialize_field(name),
}

/// A list or map that is being encoded.
pub(super) struct Collection<'e, 'a> {
    encoder: &'e mut Encoder<'a>,
    /// Index at which the header is missing. `None`: the length was known in advance.
    start: Option<usize>,
    length: usize,
}

impl Collection<'_, '_> {
    #[inline]
    fn close(self, shape: Shape) -> Outcome {
        if let Some(start) = self.start {
            self.encoder.insert_header(start, shape, self.length);
        }
        Ok(())
    }
}

impl ser::SerializeSeq for Collection<'_, '_> {
    type Ok = ();
    type Error = Error;

    #[inline]
    fn serialize_element<T: Serialize + ?Sized>(&mut self, value: &T) -> Outcome {
        self.length += 1;
        value.serialize(&mut *self.encoder)
    }

    #[inline]
    fn end(self) -> Outcome {
        self.close(Shape::List)
    }
}

impl ser::SerializeMap for Collection<'_, '_> {
    type Ok = ();
    type Error = Error;

    #[inline]
    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Outcome {
        self.length += 1;
        key.serialize(&mut *self.encoder)
    }

    #[inline]
    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Outcome {
        value.serialize(&mut *self.encoder)
    }

    #[inline]
    fn end(self) -> Outcome {
        self.close(Shape::Map)
    }
}
