//! The deserializer. It accepts the same plain MessagePack as `rmp_serde`, so earlier releases can read whatever it has
//! verified without a prefix.

use serde::de::value::SeqDeserializer;
use serde::de::{self, Deserialize, DeserializeSeed, Deserializer, Unexpected, Visitor};
use serde::forward_to_deserialize_any;

use crate::error::{Cause, Error};
use crate::token::{self, Form, NIL, PREFIX, READ_DEPTH, SOME, Token};

type Names = &'static [&'static str];

pub(crate) struct Reader<'de> {
    length: usize,
    rest: &'de [u8],
    form: Form,
    depth_left: usize,
    has_buffered_address: bool,
}

impl<'de> Reader<'de> {
    pub(crate) fn new(bytes: &'de [u8]) -> Reader<'de> {
        Reader {
            length: bytes.len(),
            rest: bytes,
            form: Form::Compact,
            depth_left: READ_DEPTH,
            has_buffered_address: false,
        }
    }

    pub(crate) fn read<T: Deserialize<'de>>(&mut self) -> Result<T, Error> {
        self.value(std::marker::PhantomData)
    }

    /// Returns true if serde may have buffered a compact IP address. It cannot decode one from its buffer, and hides
    /// this error in untagged enums and flattened options.
    pub(crate) fn has_buffered_address(&self) -> bool {
        self.has_buffered_address
    }

    fn value<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Error> {
        let (start, outer) = (self.rest.len(), self.enter_form());
        let mut value = seed.deserialize(&mut *self);
        self.form = outer;
        if let Err(error) = &mut value {
            error.0.offset.get_or_insert(self.length - start);
        }
        value
    }

    /// Switches to the form of the next value, and returns the previous one.
    fn enter_form(&mut self) -> Form {
        let outer = self.form;
        while let Some(form) = Form::of(self.rest) {
            (self.form, self.rest) = (form, &self.rest[2..]);
        }
        outer
    }

    fn token(&mut self) -> Result<Token<'de>, Error> {
        Token::read(&mut self.rest)
    }

    /// Consumes these bytes if they come next.
    fn consume(&mut self, bytes: &[u8]) -> bool {
        self.rest.strip_prefix(bytes).map(|rest| self.rest = rest).is_some()
    }

    /// Reads a number or a boolean. In the readable form it may be a text, like the keys of JSON.
    fn number(&mut self) -> Result<Token<'de>, Error> {
        let token = self.token()?;
        let (Token::Text(text), Form::Readable) = (token, self.form) else { return Ok(token) };
        let text = str::from_utf8(text).unwrap_or_default();
        let integer =
            text.parse().map(Token::Unsigned).or_else(|_| text.parse().map(Token::Signed));
        Ok(integer.or_else(|_| text.parse().map(Token::Bool)).unwrap_or(token))
    }

    fn wide_number(&mut self, expected: &dyn de::Expected) -> Result<i128, Error> {
        match self.number()? {
            Token::Unsigned(value) => Ok(value.into()),
            Token::Signed(value) => Ok(value.into()),
            token @ Token::Bytes(bytes) => {
                bytes.try_into().map(i128::from_be_bytes).map_err(|_| mismatch(token, expected))
            }
            token => Err(mismatch(token, expected)),
        }
    }

    fn open(&mut self, left: usize, fields: Option<Names>) -> Result<Parts<'_, 'de>, Error> {
        self.depth_left = self.depth_left.checked_sub(1).ok_or_else(too_deep)?;
        Ok(Parts { reader: self, left, fields })
    }

    fn list<V: Visitor<'de>>(&mut self, length: usize, visitor: V) -> Result<V::Value, Error> {
        let mut parts = self.open(length, None)?;
        let value = visitor.visit_seq(&mut parts);
        parts.close_with(value)
    }

    fn map<V: Visitor<'de>>(
        &mut self,
        length: usize,
        fields: Option<Names>,
        visitor: V,
    ) -> Result<V::Value, Error> {
        let mut parts = self.open(length, fields)?;
        let value = visitor.visit_map(&mut parts);
        parts.close_with(value)
    }

    fn any<V: Visitor<'de>>(&mut self, visitor: V) -> Result<V::Value, Error> {
        match self.token()? {
            Token::List(length) => self.list(length, visitor),
            Token::Map(length) => self.map(length, None, visitor),
            Token::Prefix(SOME) => self.some(visitor),
            Token::Text(bytes) => match str::from_utf8(bytes) {
                Ok(text) => visitor.visit_borrowed_str(text),
                Err(_) => visitor.visit_borrowed_bytes(bytes),
            },
            Token::Bytes(bytes) => visitor.visit_borrowed_bytes(bytes),
            Token::Extension(kind, bytes) => {
                let parts = [ExtensionPart::Kind(kind), ExtensionPart::Data(bytes)];
                visitor.visit_newtype_struct(SeqDeserializer::new(parts.into_iter()))
            }
            token => visit_number(token, visitor),
        }
    }

    fn some<V: Visitor<'de>>(&mut self, visitor: V) -> Result<V::Value, Error> {
        let parts = self.open(0, None)?;
        let value = visitor.visit_some(&mut *parts.reader);
        parts.close_with(value)
    }
}

pub(crate) fn too_deep() -> Error {
    Error::other(&format_args!("it is nested more than {READ_DEPTH} levels deep"))
}

fn visit_number<'de, V: Visitor<'de>>(token: Token<'de>, visitor: V) -> Result<V::Value, Error> {
    match token {
        Token::Nil => visitor.visit_unit(),
        Token::Bool(value) => visitor.visit_bool(value),
        // A visitor that was written for `rmp_serde` may accept only the smallest type.
        Token::Unsigned(value @ 0..0x100) => visitor.visit_u8(value as u8),
        Token::Unsigned(value @ 0..0x1_0000) => visitor.visit_u16(value as u16),
        Token::Unsigned(value @ 0..0x1_0000_0000) => visitor.visit_u32(value as u32),
        Token::Unsigned(value) => visitor.visit_u64(value),
        Token::Signed(value @ -0x80..0) => visitor.visit_i8(value as i8),
        Token::Signed(value @ -0x8000..0) => visitor.visit_i16(value as i16),
        Token::Signed(value @ -0x8000_0000..0) => visitor.visit_i32(value as i32),
        Token::Signed(value) => visitor.visit_i64(value),
        Token::F32(value) => visitor.visit_f32(value),
        Token::F64(value) => visitor.visit_f64(value),
        token => Err(mismatch(token, &visitor)),
    }
}

fn mismatch(token: Token<'_>, expected: &dyn de::Expected) -> Error {
    let found = match token {
        Token::Text(text) => str::from_utf8(text).map_or(Unexpected::Bytes(text), Unexpected::Str),
        Token::Bytes(bytes) | Token::Extension(_, bytes) => Unexpected::Bytes(bytes),
        Token::List(_) => Unexpected::Seq,
        Token::Map(_) => Unexpected::Map,
        Token::Nil => Unexpected::Unit,
        Token::Bool(value) => Unexpected::Bool(value),
        Token::Prefix(SOME) => Unexpected::Option,
        Token::Prefix(_) => Unexpected::Other("an unknown encoding"),
        Token::Unsigned(_) | Token::Signed(_) | Token::F32(_) | Token::F64(_) => {
            Unexpected::Other("number")
        }
    };
    de::Error::invalid_type(found, expected)
}

macro_rules! methods {
    ($($method:ident)* => |$reader:ident, $visitor:ident| $body:expr) => { $(
        fn $method<V: Visitor<'de>>(self, $visitor: V) -> Result<V::Value, Error> {
            let $reader = self;
            $body
        }
    )* };
}

impl<'de> Deserializer<'de> for &mut Reader<'de> {
    type Error = Error;

    methods! {
        deserialize_bool deserialize_f32 deserialize_f64 deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64
        deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64
        => |reader, visitor| visit_number(reader.number()?, visitor)
    }

    methods! {
        deserialize_bytes deserialize_byte_buf deserialize_unit deserialize_map deserialize_identifier deserialize_str
        deserialize_string deserialize_char
        => |reader, visitor| reader.any(visitor)
    }

    fn is_human_readable(&self) -> bool {
        self.form == Form::Readable
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.has_buffered_address |= matches!(self.rest, [0x81, 0xa2, b'V', b'4' | b'6', ..]);
        self.any(visitor)
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        token::skip(&mut self.rest)?;
        visitor.visit_unit()
    }

    fn deserialize_i128<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let value = self.wide_number(&visitor)?;
        visitor.visit_i128(value)
    }

    fn deserialize_u128<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let value = self.wide_number(&visitor)?;
        visitor.visit_u128(value.cast_unsigned())
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.consume(&[NIL]) {
            return visitor.visit_none();
        }
        self.consume(&[PREFIX, SOME]);
        visitor.visit_some(self)
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        if self.consume(&[0x90]) { visitor.visit_unit() } else { self.any(visitor) }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        // `serde_json::value::RawValue` asks for a newtype, and expects the map that it has written.
        let is_raw_json = self.form == Form::Readable && name.starts_with("$serde_json");
        if is_raw_json || name == token::EXTENSION {
            self.any(visitor)
        } else {
            visitor.visit_newtype_struct(self)
        }
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if let [0xc4..=0xc6, ..] = self.rest
            && let Token::Bytes(bytes) = self.token()?
        {
            return visitor.visit_seq(SeqDeserializer::new(bytes.iter().copied()));
        }
        self.any(visitor)
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_seq(visitor)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: usize,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.deserialize_seq(visitor)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: Names,
        visitor: V,
    ) -> Result<V::Value, Error> {
        if let [0x80..=0x8f | 0xde | 0xdf, ..] = self.rest
            && let Token::Map(length) = self.token()?
        {
            return self.map(length, Some(fields), visitor);
        }
        self.any(visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: Names,
        visitor: V,
    ) -> Result<V::Value, Error> {
        let has_content = self.consume(&[0x81]);
        let mut parts = self.open(has_content.into(), None)?;
        let value = visitor.visit_enum(&mut parts);
        parts.close_with(value)
    }
}

/// The elements of a list, the entries of a map, or the content of a variant.
struct Parts<'a, 'de> {
    reader: &'a mut Reader<'de>,
    left: usize,
    /// The names that a struct reads. `None`: this is not a struct.
    fields: Option<Names>,
}

impl<'de> Parts<'_, 'de> {
    /// Avoids closures and `?`, which would add several functions for each decoded type.
    #[inline]
    fn close_with<T>(self, value: Result<T, Error>) -> Result<T, Error> {
        if value.is_ok()
            && let Err(error) = self.close()
        {
            return Err(error);
        }
        value
    }

    fn close(self) -> Result<(), Error> {
        self.reader.depth_left += 1;
        match self.left {
            0 => Ok(()),
            left => {
                Err(Error::other_type(&format_args!("it has {left} more elements than its type")))
            }
        }
    }

    fn content(&mut self) -> Result<&mut Reader<'de>, Error> {
        match std::mem::take(&mut self.left) {
            0 => Err(de::Error::invalid_type(Unexpected::UnitVariant, &"a variant with content")),
            _ => Ok(self.reader),
        }
    }
}

impl<'de> de::SeqAccess<'de> for Parts<'_, 'de> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        if self.left == 0 {
            return Ok(None);
        }
        self.left -= 1;
        self.reader.value(seed).map(Some)
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.left.min(self.reader.rest.len()))
    }
}

impl<'de> de::MapAccess<'de> for Parts<'_, 'de> {
    type Error = Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        de::SeqAccess::next_element_seed(self, seed)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Error> {
        match (self.fields, self.reader.rest) {
            (Some(fields), [PREFIX, token::INVALID, ..]) => {
                Err(Error::new(Cause::InvalidField(fields), &"an unknown encoding"))
            }
            _ => self.reader.value(seed),
        }
    }

    fn size_hint(&self) -> Option<usize> {
        de::SeqAccess::size_hint(self)
    }
}

impl<'de> de::EnumAccess<'de> for &mut Parts<'_, 'de> {
    type Error = Error;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self), Error> {
        Ok((seed.deserialize(&mut *self.reader)?, self))
    }
}

impl<'de> de::VariantAccess<'de> for &mut Parts<'_, 'de> {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        if self.left == 0 { Ok(()) } else { self.content()?.read() }
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Error> {
        self.content()?.value(seed)
    }

    fn tuple_variant<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value, Error> {
        self.content()?.deserialize_seq(visitor)
    }

    fn struct_variant<V: Visitor<'de>>(self, fields: Names, visitor: V) -> Result<V::Value, Error> {
        self.content()?.value(StructSeed(fields, visitor))
    }
}

/// Decodes the fields of a variant as a value of their own, so that errors have their position.
struct StructSeed<V>(Names, V);

impl<'de, V: Visitor<'de>> DeserializeSeed<'de> for StructSeed<V> {
    type Value = V::Value;

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<V::Value, D::Error> {
        from.deserialize_struct("", self.0, self.1)
    }
}

/// An element of the pair as which `rmp_serde` presents an extension type.
enum ExtensionPart<'de> {
    Kind(i8),
    Data(&'de [u8]),
}

impl<'de> de::IntoDeserializer<'de, Error> for ExtensionPart<'de> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

impl<'de> Deserializer<'de> for ExtensionPart<'de> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self {
            ExtensionPart::Kind(kind) => visitor.visit_i8(kind),
            ExtensionPart::Data(bytes) => visitor.visit_borrowed_bytes(bytes),
        }
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit unit_struct
        newtype_struct seq tuple tuple_struct map struct enum identifier ignored_any
    }
}
