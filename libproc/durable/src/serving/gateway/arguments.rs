//! Finds the arguments of a method for the form on the page: decodes its message from no data, and notes what serde
//! asks for.

use std::cell::Cell;

use serde::de::value::{Error, MapDeserializer};
use serde::de::{DeserializeOwned, Deserializer, Error as _, IntoDeserializer, Visitor};
use serde::{Serialize, forward_to_deserialize_any};

/// How the form reads the input for an argument.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
enum Input {
    Text,
    Number,
    Boolean,
    Json,
}

#[derive(Debug, PartialEq, Eq, Serialize)]
pub(super) struct Argument {
    pub(super) name: &'static str,
    input: Input,
}

impl Argument {
    /// Returns true if this is the argument `name`, and a string.
    pub(super) fn is_text(&self, name: &str) -> bool {
        self.name == name && self.input == Input::Text
    }

    /// Returns true if this is the argument `name`, and neither a string nor a number nor a boolean.
    pub(super) fn is_other(&self, name: &str) -> bool {
        self.name == name && self.input == Input::Json
    }
}

/// Returns the fields of a message, with their aliases. `None`: it is not decoded as a struct.
pub(super) fn of<M: DeserializeOwned>() -> Option<Vec<Argument>> {
    let (names, input) = (Cell::new(None), Cell::new(Input::Json));
    let probe = |field| drop(M::deserialize(Message { field, names: &names, input: &input }));
    probe(None);
    let argument = |name: &&'static str| {
        probe(Some(*name));
        Argument { name, input: input.replace(Input::Json) }
    };
    Some(names.get()?.iter().map(argument).collect())
}

/// Returns an argument in an encoded message that is not among the `known` ones.
pub(super) fn unknown(known: Option<Vec<Argument>>, message: &[u8]) -> Option<String> {
    let (known, fields) = (known?, values::Fields::of(message)?);
    fields.names().find(|name| known.iter().all(|it| it.name != *name)).map(str::to_owned)
}

fn no_data<T>() -> Result<T, Error> {
    Err(Error::custom("no data"))
}

/// A message that has at most one field.
struct Message<'a> {
    field: Option<&'static str>,
    names: &'a Cell<Option<&'static [&'static str]>>,
    input: &'a Cell<Input>,
}

impl<'de> Deserializer<'de> for Message<'_> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Error> {
        no_data()
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        names: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.names.set(Some(names));
        let fields = self.field.into_iter().map(|name| (name, Field(self.input)));
        visitor.visit_map(MapDeserializer::new(fields))
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf option unit unit_struct
        newtype_struct seq tuple tuple_struct map enum identifier ignored_any
    }
}

/// The value of a field.
struct Field<'a>(&'a Cell<Input>);

impl<'de> IntoDeserializer<'de, Error> for Field<'_> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

macro_rules! note {
    ($input:ident: $($method:ident)*) => { $(
        fn $method<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Error> {
            self.0.set(Input::$input);
            no_data()
        }
    )* };
}

impl<'de> Deserializer<'de> for Field<'_> {
    type Error = Error;

    note!(Json: deserialize_any);
    note!(Boolean: deserialize_bool);
    note!(Text: deserialize_char deserialize_str deserialize_string);
    note!(Number: deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64 deserialize_i128);
    note!(Number: deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64 deserialize_u128);
    note!(Number: deserialize_f32 deserialize_f64);

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_some(self)
    }

    // A newtype is not looked into, because it may contain itself.
    forward_to_deserialize_any! {
        bytes byte_buf unit unit_struct newtype_struct seq tuple tuple_struct map struct enum identifier ignored_any
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(serde::Deserialize)]
    #[allow(dead_code, reason = "only the names and types are read")]
    struct Transfer {
        to: String,
        amount: Option<u64>,
        is_urgent: bool,
        lines: Vec<String>,
    }

    #[test]
    fn each_field_gets_the_input_of_its_type() {
        let found: Vec<_> =
            of::<Transfer>().unwrap().iter().map(|it| (it.name, it.input)).collect();
        let expected = [
            ("to", Input::Text),
            ("amount", Input::Number),
            ("is_urgent", Input::Boolean),
            ("lines", Input::Json),
        ];
        assert_eq!(found, expected);
        assert_eq!(of::<u8>(), None);
    }
}
