//! The serializer. It writes what `rmp_serde` does, and records what these bytes do not show.

use std::cell::Cell;

use serde::ser::{self, Serialize, Serializer};

use crate::error::Error;
use crate::parts::{ELEMENT_OVERHEAD, ENTRY_OVERHEAD, Gaps, LONG, MAP_OVERHEAD, width_of};
use crate::token::{self, Form, NIL, PREFIX, READ_DEPTH, SOME, Token};
use crate::tree::{hash, name_of};

/// A value of any type with `Serialize`. Keeps the rest of this crate from being compiled for each type.
pub trait Value {
    #[doc(hidden)]
    fn write(&self, writer: &mut Writer) -> Result<(), Error>;
}

impl<T: Serialize> Value for T {
    fn write(&self, writer: &mut Writer) -> Result<(), Error> {
        self.serialize(writer)
    }
}

/// The serializer, and afterwards its result.
#[doc(hidden)]
pub struct Writer {
    pub(crate) bytes: Vec<u8>,
    form: Form,
    annotates: bool,
    /// Number of further containers that may be nested.
    depth_left: usize,
    /// Checksum of the types that were written. Tells the variants of most untagged enums apart.
    pub(crate) types: usize,
    /// True if the bytes have the prefix [`SOME`].
    pub(crate) has_some: bool,
    /// True if the other form may have other bytes.
    pub(crate) depends_on_form: Cell<bool>,
    /// Names of the fields that `skip_serializing_if` has left out. Only recorded together with annotations.
    pub(crate) skipped: Vec<&'static str>,
    /// The long texts and lists, of which `bytes` has only the beginning. `None`: `bytes` is complete.
    pub(crate) gaps: Option<Box<Gaps>>,
}

/// Writes the next element of a list. Returns false if there is none.
pub(crate) type Next<'a> = &'a mut dyn FnMut(&mut Writer) -> Result<bool, Error>;

/// Maximum number of nested containers in a new value. Twice that of `serde_json`, and within the stack of a debug
/// build.
const WRITE_DEPTH: usize = 256;

pub(crate) fn plain(value: &dyn Value, form: Form) -> Result<Writer, Error> {
    Writer::new(form).write(value)
}

/// Writes a value with the annotations of its types.
pub(crate) fn annotated(value: &dyn Value, form: Form) -> Result<Writer, Error> {
    Writer { annotates: true, depth_left: READ_DEPTH, ..Writer::new(form) }.write(value)
}

impl Writer {
    #[inline]
    pub(crate) fn new(form: Form) -> Writer {
        Writer {
            bytes: Vec::with_capacity(32),
            form,
            annotates: false,
            depth_left: WRITE_DEPTH,
            types: 0,
            has_some: false,
            depends_on_form: Cell::new(false),
            skipped: Vec::new(),
            gaps: None,
        }
    }

    #[inline]
    pub(crate) fn write(mut self, value: &dyn Value) -> Result<Writer, Error> {
        value.write(&mut self)?;
        Ok(self)
    }

    fn put(&mut self, token: Token<'_>) -> Result<(), Error> {
        token.write(&mut self.bytes);
        Ok(())
    }

    fn annotate(&mut self, annotation: u8) {
        if self.annotates {
            Token::Prefix(annotation).write(&mut self.bytes);
        }
    }

    fn note_type(&mut self, name: &'static str) -> &mut Writer {
        // The address is cheaper than a hash. If equal names have different ones, the annotations decide.
        let address = name.as_ptr().addr() ^ name.len();
        self.types = self.types.wrapping_add(address.wrapping_mul(address.rotate_left(17)));
        if self.annotates {
            for byte in &hash(name.as_bytes()).to_be_bytes()[..3] {
                self.annotate(token::TYPE_NAME | byte);
            }
        }
        self
    }

    fn is_readable(&self) -> bool {
        self.depends_on_form.set(true);
        self.form == Form::Readable
    }

    /// Writes a number of 128 bits. `short`: its token if it fits into 64.
    fn put_wide(
        &mut self,
        annotation: u8,
        bytes: [u8; 16],
        short: Option<Token<'_>>,
    ) -> Result<(), Error> {
        self.annotate(annotation);
        self.put(short.filter(|_| self.is_readable()).unwrap_or(Token::Bytes(&bytes)))
    }

    fn descend(&mut self) -> Result<(), Error> {
        let too_deep =
            || Error::other(&format_args!("it is nested more than {WRITE_DEPTH} levels deep"));
        self.depth_left = self.depth_left.checked_sub(1).ok_or_else(too_deep)?;
        Ok(())
    }

    fn begin(&mut self, header: Token<'static>) -> Result<Container<'_>, Error> {
        self.descend()?;
        let start = self.bytes.len();
        header.write(&mut self.bytes);
        Ok(Container { writer: self, header, start, key_start: start, parts: 0 })
    }

    /// Writes a list of at least `length` elements, whose type has the name `element`.
    fn list(&mut self, element: &str, length: usize, next: Next<'_>) -> Result<(), Error> {
        if length >= LONG
            && self.gaps.is_some()
            && let Some(width) = width_of(element)
        {
            return self.long_list(element, length * width, next);
        }
        self.add_overhead(
            || if width_of(element).is_some() { 0 } else { length * ELEMENT_OVERHEAD },
        );
        let mut list = self.begin(Token::List(length))?;
        while next(list.writer)? {
            list.parts += 1;
        }
        list.finish()
    }

    /// Begins a variant with content: a map from its name to the content.
    fn variant(&mut self, type_name: &'static str, variant: &str) -> &mut Writer {
        self.note_type(type_name).annotate(token::STRUCT);
        Token::Map(1).write(&mut self.bytes);
        Token::Text(variant.as_bytes()).write(&mut self.bytes);
        self
    }

    fn some(&mut self, value: &dyn Value) -> Result<(), Error> {
        let start = self.bytes.len();
        value.write(self)?;
        let mut content = &self.bytes[start..];
        token::prefixes(&mut content);
        if content == [NIL] {
            self.bytes.splice(start..start, [PREFIX, SOME]);
            self.has_some = true;
        }
        Ok(())
    }

    fn newtype(&mut self, name: &'static str, value: &dyn Value) -> Result<(), Error> {
        if name == token::EXTENSION {
            let pair = plain(value, self.form)?.bytes;
            let mut rest = &pair[..];
            return match [(); 3].map(|()| Token::read(&mut rest).ok()) {
                [_, Some(Token::Unsigned(kind)), Some(Token::Bytes(data))] => {
                    self.put(Token::Extension(kind as i8, data))
                }
                [_, Some(Token::Signed(kind)), Some(Token::Bytes(data))] => {
                    self.put(Token::Extension(kind as i8, data))
                }
                _ => Err(Error::other(&"an extension type must have a number and bytes")),
            };
        }
        value.write(self.note_type(name))
    }

    fn content(&mut self, variant: &str, value: &dyn Value) -> Result<(), Error> {
        self.descend()?;
        value.write(self).map_err(|error| error.within(variant))?;
        self.depth_left += 1;
        Ok(())
    }
}

/// A list or a map that is being written.
#[doc(hidden)]
pub struct Container<'a> {
    writer: &'a mut Writer,
    /// Has the announced length, which is corrected at the end.
    header: Token<'static>,
    /// Positions of the header and of the last key, in bytes.
    start: usize,
    key_start: usize,
    parts: usize,
}

impl Container<'_> {
    fn element(&mut self, value: &dyn Value) -> Result<(), Error> {
        self.parts += 1;
        value.write(self.writer)
    }

    fn field(&mut self, name: &str, value: &dyn Value) -> Result<(), Error> {
        self.parts += 2;
        Token::Text(name.as_bytes()).write(&mut self.writer.bytes);
        let start = self.writer.bytes.len();
        value.write(self.writer).map_err(|error| error.within(name))?;
        if let Some(gaps) = &mut self.writer.gaps
            && self.start == 0
        {
            gaps.separate(start..self.writer.bytes.len());
        }
        Ok(())
    }

    fn value_of_key(&mut self, value: &dyn Value) -> Result<(), Error> {
        self.element(value)
            .map_err(|error| error.within(&name_of(&self.writer.bytes[self.key_start..])))
    }

    fn finish(self) -> Result<(), Error> {
        self.writer.depth_left += 1;
        if self.parts != self.header.parts() {
            let header = match self.header {
                Token::Map(_) => Token::Map(self.parts / 2),
                _ => Token::List(self.parts),
            };
            let announced = self.start..self.start + self.header.to_bytes().len();
            if let Some(gaps) = &mut self.writer.gaps {
                gaps.shift(announced.end, self.start + header.to_bytes().len());
            }
            self.writer.bytes.splice(announced, header.to_bytes());
        }
        Ok(())
    }
}

macro_rules! integers {
    ($($method:ident($type:ty) => $token:ident,)*) => { $(
        fn $method(self, value: $type) -> Result<(), Error> {
            self.note_type(stringify!($type)).put(Token::$token(value.into()))
        }
    )* };
}

type Name = &'static str;

impl<'a> Serializer for &'a mut Writer {
    type Ok = ();
    type Error = Error;
    type SerializeSeq = Container<'a>;
    type SerializeTuple = Container<'a>;
    type SerializeTupleStruct = Container<'a>;
    type SerializeTupleVariant = Container<'a>;
    type SerializeMap = Container<'a>;
    type SerializeStruct = Container<'a>;
    type SerializeStructVariant = Container<'a>;

    integers! {
        serialize_u8(u8) => Unsigned,
        serialize_u16(u16) => Unsigned,
        serialize_u32(u32) => Unsigned,
        serialize_u64(u64) => Unsigned,
        serialize_i8(i8) => Signed,
        serialize_i16(i16) => Signed,
        serialize_i32(i32) => Signed,
        serialize_i64(i64) => Signed,
    }

    fn is_human_readable(&self) -> bool {
        self.is_readable()
    }

    fn serialize_u128(self, value: u128) -> Result<(), Error> {
        self.put_wide(token::U128, value.to_be_bytes(), value.try_into().ok().map(Token::Unsigned))
    }

    fn serialize_i128(self, value: i128) -> Result<(), Error> {
        self.put_wide(token::I128, value.to_be_bytes(), value.try_into().ok().map(Token::Signed))
    }

    fn serialize_bool(self, value: bool) -> Result<(), Error> {
        self.put(Token::Bool(value))
    }

    fn serialize_f32(self, value: f32) -> Result<(), Error> {
        self.put(Token::F32(value))
    }

    fn serialize_f64(self, value: f64) -> Result<(), Error> {
        self.put(Token::F64(value))
    }

    fn serialize_char(self, value: char) -> Result<(), Error> {
        self.note_type("char").serialize_str(value.encode_utf8(&mut [0; 4]))
    }

    fn serialize_str(self, value: &str) -> Result<(), Error> {
        if value.len() >= LONG && self.gaps.is_some() {
            return self.long_text(value);
        }
        self.put(Token::Text(value.as_bytes()))
    }

    fn collect_str<T: std::fmt::Display + ?Sized>(self, value: &T) -> Result<(), Error> {
        // Only the name of the type tells chrono's `DateTime<Local>` from one whose offset is a part of the value.
        if self.annotates && std::any::type_name::<T>().ends_with("chrono::offset::local::Local>") {
            self.annotate(token::LOCAL_TIME);
        }
        self.serialize_str(&value.to_string())
    }

    fn serialize_bytes(self, value: &[u8]) -> Result<(), Error> {
        if value.len() >= LONG && self.gaps.is_some() {
            return self.long_bytes(value);
        }
        self.put(Token::Bytes(value))
    }

    fn serialize_none(self) -> Result<(), Error> {
        self.put(Token::Nil)
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<(), Error> {
        self.some(&value)
    }

    fn serialize_unit(self) -> Result<(), Error> {
        self.put(Token::Nil)
    }

    fn serialize_unit_struct(self, name: Name) -> Result<(), Error> {
        let token = if self.is_readable() { Token::Nil } else { Token::List(0) };
        self.note_type(name).put(token)
    }

    fn serialize_unit_variant(self, name: Name, _: u32, variant: Name) -> Result<(), Error> {
        self.note_type(name).serialize_str(variant)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        name: Name,
        value: &T,
    ) -> Result<(), Error> {
        self.newtype(name, &value)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        name: Name,
        _: u32,
        variant: Name,
        value: &T,
    ) -> Result<(), Error> {
        self.variant(name, variant).content(variant, &value)
    }

    fn serialize_seq(self, length: Option<usize>) -> Result<Container<'a>, Error> {
        self.begin(Token::List(length.unwrap_or(0)))
    }

    fn collect_seq<I: IntoIterator<Item: Serialize>>(self, items: I) -> Result<(), Error> {
        let mut items = items.into_iter();
        let length = items.size_hint().0;
        self.list(std::any::type_name::<I::Item>(), length, &mut |writer| match items.next() {
            Some(item) => item.serialize(writer).map(|()| true),
            None => Ok(false),
        })
    }

    fn serialize_tuple(self, length: usize) -> Result<Container<'a>, Error> {
        self.begin(Token::List(length))
    }

    fn serialize_tuple_struct(self, name: Name, length: usize) -> Result<Container<'a>, Error> {
        self.note_type(name).serialize_tuple(length)
    }

    fn serialize_tuple_variant(
        self,
        name: Name,
        _: u32,
        variant: Name,
        length: usize,
    ) -> Result<Container<'a>, Error> {
        self.variant(name, variant).serialize_tuple(length)
    }

    fn serialize_map(self, length: Option<usize>) -> Result<Container<'a>, Error> {
        let length = length.unwrap_or(0);
        self.add_overhead(|| length.min(1) * MAP_OVERHEAD + length * ENTRY_OVERHEAD);
        self.begin(Token::Map(length))
    }

    fn serialize_struct(self, name: Name, length: usize) -> Result<Container<'a>, Error> {
        self.note_type(name).annotate(token::STRUCT);
        self.begin(Token::Map(length))
    }

    fn serialize_struct_variant(
        self,
        name: Name,
        _: u32,
        variant: Name,
        length: usize,
    ) -> Result<Container<'a>, Error> {
        self.variant(name, variant).serialize_struct(name, length)
    }
}

macro_rules! lists {
    ($($trait:ident::$method:ident),*) => { $(
        impl ser::$trait for Container<'_> {
            type Ok = ();
            type Error = Error;

            fn $method<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
                self.element(&value)
            }

            fn end(self) -> Result<(), Error> {
                self.finish()
            }
        }
    )* };
}

lists!(
    SerializeSeq::serialize_element,
    SerializeTuple::serialize_element,
    SerializeTupleStruct::serialize_field,
    SerializeTupleVariant::serialize_field
);

macro_rules! structs {
    ($($trait:ident),*) => { $(
        impl ser::$trait for Container<'_> {
            type Ok = ();
            type Error = Error;

            fn serialize_field<T: Serialize + ?Sized>(&mut self, name: Name, value: &T) -> Result<(), Error> {
                self.field(name, &value)
            }

            fn skip_field(&mut self, name: Name) -> Result<(), Error> {
                if self.writer.annotates && !self.writer.skipped.contains(&name) {
                    self.writer.skipped.push(name);
                }
                Ok(())
            }

            fn end(self) -> Result<(), Error> {
                self.finish()
            }
        }
    )* };
}

structs!(SerializeStruct, SerializeStructVariant);

impl ser::SerializeMap for Container<'_> {
    type Ok = ();
    type Error = Error;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), Error> {
        self.key_start = self.writer.bytes.len();
        self.element(&key)
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        self.value_of_key(&value)
    }

    fn end(self) -> Result<(), Error> {
        self.finish()
    }
}
