//! Finds the arguments of a method, and adapts the input of clients to their types. To learn a type, it decodes the
//! method's message from incomplete data, and notes what serde asks for.

use std::cell::Cell;

use serde::de::value::{Error, MapDeserializer};
use serde::de::{
    DeserializeOwned, Deserializer, Error as _, IgnoredAny, IntoDeserializer, Visitor,
};
use serde::{Serialize, forward_to_deserialize_any};
use serde_json::Value;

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

/// Returns the JSON for the text of the argument `name` in a query, where strings need no quotes.
pub(super) fn json_of<M: DeserializeOwned>(known: &[Argument], name: &str, text: String) -> String {
    let quoted = Value::from(text.as_str()).to_string();
    let input = known.iter().find(|it| it.name == name).map(|it| it.input);
    if input == Some(Input::Text) || serde_json::from_str::<IgnoredAny>(&text).is_err() {
        return quoted;
    }
    // The decoder reaches the end of the unfinished object only if it has accepted the value.
    let fits = |json: &String| {
        let unfinished = format!("{{{}:{json} ", Value::from(name));
        serde_json::from_slice::<M>(unfinished.as_bytes()).is_err_and(|error| error.is_eof())
    };
    if fits(&text) {
        return text;
    }
    // A type that wraps a string can have a value such as `12`.
    let whole = without_zero_fractions(text.as_bytes()).and_then(|it| String::from_utf8(it).ok());
    [quoted].into_iter().chain(whole).find(fits).unwrap_or(text)
}

/// Rewrites numbers such as `619.0` as `619`. They are integers in JSON Schema, but not for serde. `None`: the JSON
/// has no such number.
pub(super) fn without_zero_fractions(json: &[u8]) -> Option<Vec<u8>> {
    let (mut rewritten, mut copied, mut at, mut is_in_string) = (Vec::new(), 0, 0, false);
    while let Some(byte) = json.get(at) {
        match byte {
            b'"' => is_in_string = !is_in_string,
            b'\\' => at += 1,
            b'0'..=b'9' if !is_in_string => {
                let length =
                    json[at..].iter().take_while(|it| b"0123456789.eE+-".contains(it)).count();
                let digits = json[at..].iter().take_while(|it| it.is_ascii_digit()).count();
                if let [b'.', b'0', rest @ ..] = &json[at + digits..at + length]
                    && rest.iter().all(|it| *it == b'0')
                {
                    rewritten.extend_from_slice(&json[copied..at + digits]);
                    copied = at + length;
                }
                at += length - 1;
            }
            _ => {}
        }
        at += 1;
    }
    (copied > 0).then(|| {
        rewritten.extend_from_slice(&json[copied..]);
        rewritten
    })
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
    fn only_zero_fractions_of_numbers_are_removed() {
        let json = br#"[619.0,-2.000,"\\",9007199254740993.0,"\" 1.0",0.5]"#;
        let expected = br#"[619,-2,"\\",9007199254740993,"\" 1.0",0.5]"#;
        assert_eq!(without_zero_fractions(json).unwrap(), expected);
        for kept in ["1", "1.", ".0", "1.01", "1.0e3", "1.5.0", "1e1.0", r#""1.0""#, "\\"] {
            assert_eq!(without_zero_fractions(kept.as_bytes()), None, "{kept}");
        }
    }

    #[test]
    fn each_argument_of_a_query_is_quoted_only_if_its_type_needs_it() {
        #[derive(serde::Deserialize, Serialize)]
        struct Id(String);
        #[derive(serde::Deserialize, Serialize)]
        struct Join {
            id: Option<Id>,
            seats: Vec<u8>,
        }
        for (name, text, expected) in [
            ("id", "12", r#""12""#),
            ("id", "12.0", r#""12.0""#),
            ("id", "[1]", r#""[1]""#),
            ("id", r#""ada""#, r#""ada""#),
            ("id", "null", "null"),
            ("seats", "[1]", "[1]"),
            ("seats", "[1.0]", "[1]"),
            ("seats", "[256]", "[256]"),
        ] {
            assert_eq!(json_of::<Join>(&of::<Join>().unwrap(), name, text.to_owned()), expected);
        }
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
