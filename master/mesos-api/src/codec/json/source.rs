//! Parses JSON with serde, using a single visitor for all values.

use std::borrow::Cow;
use std::fmt;

use serde::de::{self, DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};

use super::{Entries, Items, Slot, Token, Whole};
use crate::codec::Fields;
use crate::codec::bounds::{Bounds, Position, Stopped};

/// Parses a JSON text into `slot`.
pub(super) fn read(text: &[u8], slot: &mut dyn Slot) -> Result<(), serde_json::Error> {
    let mut deserializer = serde_json::Deserializer::from_slice(text);
    Any(slot).deserialize(&mut deserializer)?;
    deserializer.end()
}

/// Deserializes a message from any format.
pub(crate) fn deserialize<'de, D: Deserializer<'de>>(
    message: &mut dyn Fields,
    deserializer: D,
) -> Result<(), D::Error> {
    let bounds = Bounds::new();
    let at = Position::root(&bounds);
    let mut whole = Whole::new(message, &at);
    let read = Any(&mut whole).deserialize(deserializer);
    match (read, whole.is_there) {
        (Ok(()), true) => Ok(()),
        (Ok(()), false) => Err(de::Error::custom(at.unexpected("null").text)),
        (Err(error), _) => Err(match bounds.into_fault() {
            Some(fault) => de::Error::custom(fault.text),
            None => error,
        }),
    }
}

/// Passes any value to a slot.
struct Any<'s>(&'s mut dyn Slot);

impl Any<'_> {
    fn token<E: de::Error>(self, token: Token<'_>) -> Result<(), E> {
        self.0.token(token).map_err(stopped)
    }
}

/// Creates the error of the deserializer after a slot has stopped it. The reason is stored in
/// [`Bounds`].
fn stopped<E: de::Error>(_: Stopped) -> E {
    E::custom("the value cannot be taken")
}

impl<'de> DeserializeSeed<'de> for Any<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Any<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_unit<E: de::Error>(self) -> Result<(), E> {
        self.token(Token::Null)
    }

    fn visit_bool<E: de::Error>(self, value: bool) -> Result<(), E> {
        self.token(Token::Bool(value))
    }

    fn visit_u64<E: de::Error>(self, value: u64) -> Result<(), E> {
        self.token(Token::Unsigned(value))
    }

    fn visit_i64<E: de::Error>(self, value: i64) -> Result<(), E> {
        self.token(Token::Signed(value))
    }

    fn visit_f64<E: de::Error>(self, value: f64) -> Result<(), E> {
        self.token(Token::Float(value))
    }

    fn visit_str<E: de::Error>(self, value: &str) -> Result<(), E> {
        self.token(Token::Text(Cow::Borrowed(value)))
    }

    fn visit_string<E: de::Error>(self, value: String) -> Result<(), E> {
        self.token(Token::Text(Cow::Owned(value)))
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<(), A::Error> {
        let mut source = Source::new(map);
        let taken = self.0.entries(&mut source);
        taken.map_err(|why| source.error.unwrap_or_else(|| stopped(why)))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, items: A) -> Result<(), A::Error> {
        let mut source = Source::new(items);
        let taken = self.0.items(&mut source);
        taken.map_err(|why| source.error.unwrap_or_else(|| stopped(why)))
    }
}

/// An object or array that is being deserialized, and the error that ended this.
struct Source<A, E> {
    access: A,
    error: Option<E>,
}

impl<A, E> Source<A, E> {
    fn new(access: A) -> Self {
        let error = None;
        Source { access, error }
    }

    fn keep<T>(&mut self, read: Result<T, E>) -> Result<T, Stopped> {
        read.map_err(|error| {
            self.error = Some(error);
            Stopped
        })
    }
}

impl<'de, A: MapAccess<'de>> Entries<'de> for Source<A, A::Error> {
    fn name(&mut self) -> Result<Option<Cow<'de, str>>, Stopped> {
        let name = self.access.next_key_seed(Name);
        self.keep(name)
    }

    fn value(&mut self, slot: &mut dyn Slot) -> Result<(), Stopped> {
        let read = self.access.next_value_seed(Any(slot));
        self.keep(read)
    }

    fn skip(&mut self) -> Result<(), Stopped> {
        let read = self.access.next_value::<IgnoredAny>();
        self.keep(read).map(|_| ())
    }
}

impl<'de, A: SeqAccess<'de>> Items for Source<A, A::Error> {
    fn item(&mut self, slot: &mut dyn Slot) -> Result<bool, Stopped> {
        let read = self.access.next_element_seed(Any(slot));
        Ok(self.keep(read)?.is_some())
    }
}

/// Name of an entry. Borrowed unless it contains escape sequences.
struct Name;

impl<'de> DeserializeSeed<'de> for Name {
    type Value = Cow<'de, str>;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
        deserializer.deserialize_str(self)
    }
}

impl<'de> Visitor<'de> for Name {
    type Value = Cow<'de, str>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the name of an entry")
    }

    fn visit_borrowed_str<E: de::Error>(self, name: &'de str) -> Result<Self::Value, E> {
        Ok(Cow::Borrowed(name))
    }

    fn visit_str<E: de::Error>(self, name: &str) -> Result<Self::Value, E> {
        Ok(Cow::Owned(name.to_owned()))
    }
}
