//! Decodes containers: lists, maps, struct fields and enum variants.

use serde::de::{DeserializeSeed, Expected, MapAccess, SeqAccess};

use super::error::{DecodeError, Error};
use super::field::Field;
use super::values::{Decoder, Found, text};

impl<'de> Decoder<'de> {
    /// Enters a container with `left` elements or entries. Must be followed by
    /// [`close`](Container::close).
    #[inline]
    pub(super) fn open(&mut self, left: u32) -> Result<Container<'_, 'de>, Error> {
        self.depth = self.depth.checked_sub(1).ok_or_else(too_deep)?;
        Ok(Container { decoder: self, length: left, left, names: &[], unnamed: None })
    }

    /// Enters the list at the current position.
    pub(super) fn list(&mut self, expected: &dyn Expected) -> Result<Container<'_, 'de>, Error> {
        match self.find()? {
            Found::List(length) => self.open(length),
            other => Err(other.unexpected(expected)),
        }
    }

    /// Enters the struct at the current position, whose fields have these `names`.
    #[inline]
    pub(super) fn fields(
        &mut self,
        names: &'static [&'static str],
        expected: &dyn Expected,
    ) -> Result<Container<'_, 'de>, Error> {
        // The usual case: up to 15 fields with names.
        if let [marker @ 0x80..=0x8f, rest @ ..] = self.rest {
            self.rest = rest;
            let fields = self.open(u32::from(marker & 0x0f))?;
            return Ok(Container { names, ..fields });
        }
        self.other_fields(names, expected)
    }

    fn other_fields(
        &mut self,
        names: &'static [&'static str],
        expected: &dyn Expected,
    ) -> Result<Container<'_, 'de>, Error> {
        // A struct encoded without field names gets them here, so that a type needs only the code
        // for named fields.
        let (length, unnamed) = match self.find()? {
            Found::Map(length) => (length, None),
            Found::List(length) => (length, Some(0)),
            other => return Err(other.unexpected(expected)),
        };
        let fields = self.open(length)?;
        Ok(Container { names, unnamed, ..fields })
    }

    /// Enters the enum variant at the current position.
    pub(super) fn choice(&mut self, expected: &dyn Expected) -> Result<Choice<'_, 'de>, Error> {
        match self.find()? {
            Found::Text(name) => text(name).map(Choice::Name),
            // The visitor reads the name and content of the variant itself, so there are no
            // elements to count.
            Found::Map(1) => self.open(0).map(Choice::Full),
            other => Err(other.unexpected(expected)),
        }
    }

    /// Returns the string at the current position.
    pub(super) fn text(&mut self, expected: &dyn Expected) -> Result<&'de str, Error> {
        match self.find()? {
            Found::Text(bytes) => text(bytes),
            other => Err(other.unexpected(expected)),
        }
    }
}

/// An enum variant being decoded.
pub(super) enum Choice<'a, 'de> {
    /// A variant without content.
    Name(&'de str),
    /// A variant with content. Its name comes next.
    Full(Container<'a, 'de>),
}

/// The remaining part of a container.
pub(super) struct Container<'a, 'de> {
    pub(super) decoder: &'a mut Decoder<'de>,
    length: u32,
    left: u32,
    /// Names of the fields that may follow, in the order of declaration. Comparing with these is
    /// faster than checking each name for valid UTF-8, which would take 20 % of the time.
    names: &'static [&'static str],
    /// Position of the next field, for structs encoded without field names.
    unnamed: Option<u32>,
}

impl<'de> Container<'_, 'de> {
    /// Leaves the container. Returns `value` if all elements were read.
    #[inline]
    pub(super) fn close<T>(self, value: Result<T, Error>) -> Result<T, Error> {
        self.decoder.depth += 1;
        match value {
            Ok(_) if self.left > 0 => Err(too_long(self.length - self.left)),
            value => value,
        }
    }

    /// Returns the next field if it can be identified without parsing its name.
    #[inline]
    fn known_field(&mut self) -> Option<Field> {
        let left = self.left.checked_sub(1)?;
        let field = match self.unnamed {
            None => Field::Name(self.known_name()?),
            Some(index) => self.unnamed_field(index),
        };
        self.left = left;
        Some(field)
    }

    #[cold]
    fn unnamed_field(&mut self, index: u32) -> Field {
        self.unnamed = Some(index + 1);
        // `names` may contain aliases, and another version of the struct may have more or fewer
        // fields. In these cases use positions, which hand-written types do not always support.
        let all = index + self.left;
        match self.names.get(index as usize) {
            Some(name) if self.names.len() == all as usize => Field::Name(name),
            _ => Field::Index(index),
        }
    }

    /// Consumes the next name and returns it if it is one of the following fields. Earlier fields
    /// were omitted.
    #[inline]
    fn known_name(&mut self) -> Option<&'static str> {
        let [marker @ 0xa0..=0xbf, rest @ ..] = self.decoder.rest else {
            return None;
        };
        let (name, rest) = rest.split_at_checked(usize::from(marker & 0x1f))?;
        let index = self.names.iter().position(|known| is_same(known.as_bytes(), name))?;
        let known = self.names[index];
        self.names = &self.names[index + 1..];
        self.decoder.rest = rest;
        Some(known)
    }

    #[inline]
    fn next<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<Option<T::Value>, Error> {
        if self.left == 0 {
            return Ok(None);
        }
        self.left -= 1;
        some(seed.deserialize(&mut *self.decoder))
    }
}

impl<'de> SeqAccess<'de> for Container<'_, 'de> {
    type Error = Error;

    #[inline]
    fn next_element_seed<T: DeserializeSeed<'de>>(
        &mut self,
        seed: T,
    ) -> Result<Option<T::Value>, Error> {
        self.next(seed)
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.left as usize)
    }
}

impl<'de> MapAccess<'de> for Container<'_, 'de> {
    type Error = Error;

    #[inline]
    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, Error> {
        match self.known_field() {
            Some(field) => some(seed.deserialize(field)),
            None => self.next(seed),
        }
    }

    #[inline]
    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, Error> {
        seed.deserialize(&mut *self.decoder)
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.left as usize)
    }
}

#[cold]
fn too_deep() -> Error {
    DecodeError::DepthLimitExceeded.into()
}

#[cold]
fn too_long(expected: u32) -> Error {
    DecodeError::LengthMismatch(expected).into()
}

/// Compares two short names. `==` would call the C library, which takes longer than the comparison.
#[inline]
fn is_same(one: &[u8], other: &[u8]) -> bool {
    if one.len() != other.len() {
        return false;
    }
    // Without iterators, which are not inlined across codegen units.
    let mut index = 0;
    while index < one.len() {
        if one[index] != other[index] {
            return false;
        }
        index += 1;
    }
    true
}

/// Like `value.map(Some)`, but without a closure that would be compiled for each type.
#[inline]
fn some<T>(value: Result<T, Error>) -> Result<Option<T>, Error> {
    match value {
        Ok(value) => Ok(Some(value)),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_differ_by_any_byte_and_by_their_length() {
        for length in 1..32 {
            let name = vec![b'a'; length];
            assert!(is_same(&name, &name) && !is_same(&name, &name[1..]));
            for index in 0..length {
                let mut other = name.clone();
                other[index] = b'b';
                assert!(!is_same(&name, &other), "byte {index} of {length}");
            }
        }
    }
}
