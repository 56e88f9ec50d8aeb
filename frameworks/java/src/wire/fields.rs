//! Decodes the fields of protobuf messages by number.

use bytes::{Buf, Bytes};
use prost::encoding::{WireType, decode_key, decode_varint};

/// The reason why a message could not be decoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the message is malformed: {0}")]
pub(crate) struct Malformed(String);

#[derive(Debug, Clone, PartialEq)]
enum Value {
    Number(u64),
    Double(f64),
    Bytes(Bytes),
}

/// The fields of a message, in their original order.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Fields(Vec<(u32, Value)>);

impl Fields {
    /// Decodes the fields of a message, but not those of nested messages.
    ///
    /// # Errors
    /// Fails if the message is truncated, or contains a group, which is obsolete.
    pub(crate) fn read(message: &Bytes) -> Result<Fields, Malformed> {
        let mut rest = message.clone();
        let mut fields = Vec::new();
        while rest.has_remaining() {
            let malformed = |error: prost::DecodeError| Malformed(error.to_string());
            let (field, wire_type) = decode_key(&mut rest).map_err(malformed)?;
            let value = match wire_type {
                WireType::Varint => Value::Number(decode_varint(&mut rest).map_err(malformed)?),
                WireType::SixtyFourBit => {
                    let value = rest.try_get_f64_le();
                    Value::Double(value.map_err(|error| Malformed(error.to_string()))?)
                }
                WireType::ThirtyTwoBit => {
                    let value = rest.try_get_u32_le();
                    Value::Number(value.map_err(|error| Malformed(error.to_string()))?.into())
                }
                WireType::LengthDelimited => {
                    let length = decode_varint(&mut rest).map_err(malformed)?;
                    let length = usize::try_from(length).unwrap_or(usize::MAX);
                    if length > rest.len() {
                        return Err(Malformed(format!("field {field} is truncated")));
                    }
                    Value::Bytes(rest.split_to(length))
                }
                WireType::StartGroup | WireType::EndGroup => {
                    return Err(Malformed(format!("field {field} is a group")));
                }
            };
            fields.push((field, value));
        }
        Ok(Fields(fields))
    }

    fn last(&self, field: u32) -> Option<&Value> {
        let mut backwards = self.0.iter().rev();
        backwards.find(|(number, _)| *number == field).map(|(_, value)| value)
    }

    /// Returns an integer or enum value.
    pub(crate) fn number(&self, field: u32) -> Option<u64> {
        match self.last(field)? {
            Value::Number(value) => Some(*value),
            Value::Double(_) | Value::Bytes(_) => None,
        }
    }

    /// Returns a floating-point number.
    pub(crate) fn double(&self, field: u32) -> Option<f64> {
        match self.last(field)? {
            Value::Double(value) => Some(*value),
            Value::Number(_) | Value::Bytes(_) => None,
        }
    }

    /// Returns a nested message or bytes.
    pub(crate) fn bytes(&self, field: u32) -> Option<Bytes> {
        match self.last(field)? {
            Value::Bytes(value) => Some(value.clone()),
            Value::Number(_) | Value::Double(_) => None,
        }
    }

    /// Returns a string. Invalid UTF-8 is replaced.
    pub(crate) fn text(&self, field: u32) -> Option<String> {
        let bytes = self.bytes(field)?;
        Some(String::from_utf8_lossy(&bytes).into_owned())
    }

    /// Returns all elements of a repeated field.
    pub(crate) fn all(&self, field: u32) -> Vec<Bytes> {
        let of_field = self.0.iter().filter(|(number, _)| *number == field);
        let bytes = of_field.filter_map(|(_, value)| match value {
            Value::Bytes(value) => Some(value.clone()),
            Value::Number(_) | Value::Double(_) => None,
        });
        bytes.collect()
    }

    /// Decodes a nested message. Returns no fields if it is missing.
    ///
    /// # Errors
    /// Fails if it is malformed.
    pub(crate) fn within(&self, field: u32) -> Result<Fields, Malformed> {
        match self.bytes(field) {
            Some(bytes) => Fields::read(&bytes),
            None => Ok(Fields::default()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::Writer;

    #[test]
    fn last_value_of_a_repeated_scalar_counts() {
        let within = Writer::default().number(1, 300);
        let message = Writer::default()
            .bytes(1, "first")
            .double(2, 1.5)
            .bytes(3, &within)
            .bytes(1, "last")
            .finish();
        let fields = Fields::read(&message).unwrap();
        assert_eq!(fields.text(1).as_deref(), Some("last"));
        assert_eq!(fields.all(1), ["first", "last"]);
        assert_eq!(fields.double(2), Some(1.5));
        assert_eq!(fields.within(3).unwrap().number(1), Some(300));
        assert_eq!((fields.number(9), fields.number(1)), (None, None));
    }

    #[test]
    fn truncated_messages_are_rejected() {
        let message = Writer::default().bytes(1, "text").finish();
        for length in 1..message.len() {
            assert!(Fields::read(&message.slice(..length)).is_err(), "{length}");
        }
    }
}
