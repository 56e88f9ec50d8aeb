//! Struct fields that are identified without parsing their names.

use serde::de::{Deserializer, Visitor};
use serde::forward_to_deserialize_any;

use super::error::Error;

/// Identifies the field that a value belongs to.
pub(super) enum Field {
    Name(&'static str),
    /// Position of the field.
    Index(u32),
}

impl<'de> Deserializer<'de> for Field {
    type Error = Error;

    #[inline]
    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self {
            Field::Name(name) => visitor.visit_borrowed_str(name),
            Field::Index(index) => visitor.visit_u64(index.into()),
        }
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf option unit unit_struct
        newtype_struct seq tuple tuple_struct map struct enum identifier ignored_any
    }
}
