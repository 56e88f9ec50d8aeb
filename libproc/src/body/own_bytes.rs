//! Values that are decoded together with their encoded bytes.

use serde::de::value::BorrowedBytesDeserializer;
use serde::de::{DeserializeSeed, MapAccess, Visitor};

use super::error::Error;
use super::values::Decoder;

/// A type that deserializes as a newtype struct of this name receives a map with one entry: from
/// the encoded bytes to the value. It can skip decoding the value if it recognizes the bytes.
pub(super) const WITH_ITS_BYTES: &str = "value with its bytes";

pub(super) fn with_its_bytes<'de, V: Visitor<'de>>(
    decoder: &mut Decoder<'de>,
    visitor: V,
) -> Result<V::Value, Error> {
    let (all, depth) = (decoder.rest, decoder.depth);
    let mut ahead = Decoder { rest: all, depth };
    ahead.skip()?;
    let bytes = &all[..all.len() - ahead.rest.len()];
    let value = visitor.visit_map(WithBytes { bytes: Some(bytes), decoder })?;
    decoder.rest = ahead.rest;
    Ok(value)
}

struct WithBytes<'a, 'de> {
    bytes: Option<&'de [u8]>,
    decoder: &'a mut Decoder<'de>,
}

impl<'de> MapAccess<'de> for WithBytes<'_, 'de> {
    type Error = Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, Error> {
        let bytes = self.bytes.take().map(BorrowedBytesDeserializer::new);
        bytes.map(|bytes| seed.deserialize(bytes)).transpose()
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, Error> {
        seed.deserialize(&mut *self.decoder)
    }
}
