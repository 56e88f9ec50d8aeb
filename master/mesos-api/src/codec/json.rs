//! The JSON format of the API. Accepts the same variations as Apache Mesos, because clients rely on
//! them.
//!
//! - `null` is the same as a missing field. Unknown fields are ignored.
//! - A single value is accepted instead of a list.
//! - Numbers and booleans may be strings. Integers may be written as `5.0`.
//! - Unknown enum values are ignored. For a required field, this means that it is missing.
//! - Old field names such as `slave_id` are accepted for `agent_id`. If both exist, `agent_id` is
//!   used.
//!
//! An array instead of a single value is an error, and so is a number instead of an enum value.
//!
//! The text is parsed in one pass by `source`, which passes each value to its `Slot`.

mod source;
mod writing;

use std::borrow::Cow;

use super::bounds::{Bounds, Fault, FaultKind, Position, Stopped};
use super::field::{Holder, List, Map, One, Values};
use super::value::Part;
use super::{Fields, first_missing, position};

pub(crate) use source::deserialize;
pub(crate) use writing::serialize;
pub(super) use writing::{to_value, write};

/// The entries of a JSON object that is being parsed.
trait Entries<'de> {
    /// Parses the name of the next entry. Its value must be parsed or skipped next.
    fn name(&mut self) -> Result<Option<Cow<'de, str>>, Stopped>;

    /// Parses the value of the entry into `slot`.
    fn value(&mut self, slot: &mut dyn Slot) -> Result<(), Stopped>;

    /// Skips the value of the entry.
    fn skip(&mut self) -> Result<(), Stopped>;
}

/// The items of a JSON array that is being parsed.
trait Items {
    /// Parses the next item into `slot`. Returns `false` at the end.
    fn item(&mut self, slot: &mut dyn Slot) -> Result<bool, Stopped>;
}

/// Destination of a JSON value. All values pass through this trait, so that errors can contain the
/// field.
trait Slot {
    /// Receives a value that is neither an object nor an array.
    fn token(&mut self, token: Token<'_>) -> Result<(), Stopped>;

    /// Receives an object.
    fn entries(&mut self, entries: &mut dyn Entries<'_>) -> Result<(), Stopped>;

    /// Receives an array.
    fn items(&mut self, items: &mut dyn Items) -> Result<(), Stopped>;
}

/// Parses a message.
pub(super) fn read(message: &mut dyn Fields, text: &[u8]) -> Result<(), Fault> {
    let bounds = Bounds::new();
    let at = Position::root(&bounds);
    let mut whole = Whole::new(message, &at);
    match (source::read(text, &mut whole), whole.is_there) {
        (Ok(()), true) => Ok(()),
        (Ok(()), false) => Err(at.unexpected("null")),
        (Err(error), _) => Err(bounds.into_fault().unwrap_or_else(|| Fault {
            kind: FaultKind::Syntax,
            field: String::new(),
            text: error.to_string(),
        })),
    }
}

/// Parses the fields of a message from a JSON object.
fn read_fields(
    message: &mut dyn Fields,
    entries: &mut dyn Entries<'_>,
    at: &Position<'_>,
) -> Result<(), Stopped> {
    at.check_depth().map_err(|fault| at.stop(fault))?;
    let table = message.table();
    let (mut seen, mut next) = (0, 0);
    while let Some(name) = entries.name()? {
        let today = name.strip_prefix("slave_").map(|rest| format!("agent_{rest}"));
        let name = today.as_deref().unwrap_or(&name);
        let known = position(table, next, |field| field.name == name).and_then(|index| {
            next = index + 1;
            let field = &table[index];
            let is_older_name = today.is_some() && seen >> index & 1 == 1;
            let holder = message.holder(field.tag).filter(|_| !is_older_name)?;
            Some((index, field, holder))
        });
        let Some((index, field, holder)) = known else {
            entries.skip()?;
            continue;
        };
        let there = read_field(holder, entries, &at.field(field.name))?;
        seen |= u64::from(there) << index;
    }
    match first_missing(table, seen) {
        Some(name) => Err(at.stop(at.missing(name))),
        None => Ok(()),
    }
}

/// Parses the value of an entry into a field. Returns `false` if the value is missing.
fn read_field(
    holder: Holder<'_>,
    entries: &mut dyn Entries<'_>,
    at: &Position<'_>,
) -> Result<bool, Stopped> {
    let bytes = holder.bytes;
    match holder.values {
        Values::One(one, there) => {
            let mut value = Single::new(Opening::One(one, there), at);
            entries.value(&mut value)?;
            if value.is_there {
                at.charge(bytes).map_err(|fault| at.stop(fault))?;
            }
            Ok(value.is_there)
        }
        Values::Many(list) => {
            list.truncate(0); // the last occurrence is used
            entries.value(&mut Many { list, bytes, at })?;
            Ok(true)
        }
        Values::Named(map) => {
            let mut named = Named { map, bytes, at, is_there: false };
            entries.value(&mut named)?;
            Ok(named.is_there)
        }
    }
}

/// A JSON value that is neither an object nor an array.
#[derive(Debug, Clone, PartialEq)]
pub enum Token<'a> {
    /// `null`.
    Null,
    /// A boolean.
    Bool(bool),
    /// A non-negative integer.
    Unsigned(u64),
    /// A negative integer.
    Signed(i64),
    /// Any other number.
    Float(f64),
    /// A string.
    Text(Cow<'a, str>),
}

impl Token<'_> {
    /// Returns the name of the JSON type.
    pub fn name(&self) -> &'static str {
        match self {
            Token::Null => "null",
            Token::Bool(_) => "boolean",
            Token::Unsigned(_) | Token::Signed(_) | Token::Float(_) => "number",
            Token::Text(_) => "string",
        }
    }

    pub(crate) fn integer(&self, at: &Position<'_>) -> Result<i128, Fault> {
        /// Higher than any supported integer. All integers up to this limit are exact in an `i128`.
        const MAX: f64 = 18_446_744_073_709_551_616.0;
        let whole = |number: f64| match number {
            _ if number.fract() != 0.0 => Err(at.convert("is not a whole number")),
            _ if number.abs() > MAX => Err(at.convert("is out of range")),
            _ => Ok(number as i128),
        };
        match self {
            Token::Unsigned(number) => Ok(i128::from(*number)),
            Token::Signed(number) => Ok(i128::from(*number)),
            Token::Float(number) => whole(*number),
            Token::Text(text) => match (text.trim().parse(), text.trim().parse()) {
                (Ok(number), _) => Ok(number),
                (Err(_), Ok(number)) => whole(number),
                (Err(_), Err(_)) => Err(at.convert("is not a number")),
            },
            Token::Null | Token::Bool(_) => Err(at.unexpected(self.name())),
        }
    }
}

/// Receives the top-level value, which must be a message.
struct Whole<'m, 'p> {
    message: &'m mut dyn Fields,
    at: &'p Position<'p>,
    /// False if there was no value, or only `null`.
    is_there: bool,
}

impl<'m, 'p> Whole<'m, 'p> {
    fn new(message: &'m mut dyn Fields, at: &'p Position<'p>) -> Self {
        Whole { message, at, is_there: false }
    }
}

impl Slot for Whole<'_, '_> {
    fn token(&mut self, token: Token<'_>) -> Result<(), Stopped> {
        match token {
            Token::Null => Ok(()),
            other => Err(self.at.stop(self.at.unexpected(other.name()))),
        }
    }

    fn entries(&mut self, entries: &mut dyn Entries<'_>) -> Result<(), Stopped> {
        read_fields(self.message, entries, self.at)?;
        self.is_there = true;
        Ok(())
    }

    fn items(&mut self, _: &mut dyn Items) -> Result<(), Stopped> {
        Err(self.at.stop(self.at.unexpected("array")))
    }
}

/// Where a value is created when it is parsed.
enum Opening<'a> {
    /// A field with a single value. True if it already has one.
    One(&'a mut dyn One, bool),
    Item(&'a mut dyn List),
    Entry(&'a mut dyn Map, &'a str),
}

/// Receives a single value. `null` creates none.
struct Single<'a> {
    opening: Opening<'a>,
    at: &'a Position<'a>,
    is_there: bool,
}

impl<'a> Single<'a> {
    fn new(opening: Opening<'a>, at: &'a Position<'a>) -> Self {
        Single { opening, at, is_there: false }
    }
}

impl Slot for Single<'_> {
    fn token(&mut self, token: Token<'_>) -> Result<(), Stopped> {
        if token == Token::Null {
            return Ok(());
        }
        let taken = match &mut self.opening {
            Opening::One(one, there) => {
                let known = take(one.open(false), token, self.at);
                if let Ok(false) = known
                    && !*there
                {
                    one.clear();
                }
                known
            }
            Opening::Item(list) => {
                let count = list.count();
                let known = take(list.add(), token, self.at);
                if let Ok(false) = known {
                    list.truncate(count);
                }
                known
            }
            Opening::Entry(map, name) => {
                let there = map.has(name);
                let known = take(map.open(name), token, self.at);
                if let Ok(false) = known
                    && !there
                {
                    map.remove(name);
                }
                known
            }
        };
        self.is_there = taken.map_err(|fault| self.at.stop(fault))?;
        Ok(())
    }

    fn entries(&mut self, entries: &mut dyn Entries<'_>) -> Result<(), Stopped> {
        let part = match &mut self.opening {
            Opening::One(one, _) => one.open(true),
            Opening::Item(list) => list.add(),
            Opening::Entry(map, name) => map.open(name),
        };
        let Part::Message(message) = part else {
            return Err(self.at.stop(self.at.unexpected("object")));
        };
        read_fields(message, entries, self.at)?;
        self.is_there = true;
        Ok(())
    }

    fn items(&mut self, _: &mut dyn Items) -> Result<(), Stopped> {
        Err(self.at.stop(self.at.unexpected("array")))
    }
}

/// Stores a value that is neither an object nor an array. Returns `false` for an unknown enum
/// value.
fn take(part: Part<'_>, token: Token<'_>, at: &Position<'_>) -> Result<bool, Fault> {
    match (part, token) {
        (Part::Plain(plain), token) => plain.take(token, at).map(|()| true),
        // Agents were called slaves before, as in `SOURCE_SLAVE`.
        (Part::Name(slot), Token::Text(name)) => {
            Ok(slot.set_name(&name) || slot.set_name(&name.replace("SLAVE", "AGENT")))
        }
        (Part::Name(_) | Part::Message(_), token) => Err(at.unexpected(token.name())),
    }
}

/// Receives the values of a list. A single value need not be in an array.
struct Many<'a> {
    list: &'a mut dyn List,
    bytes: usize,
    at: &'a Position<'a>,
}

impl Many<'_> {
    fn single(&mut self) -> Single<'_> {
        Single::new(Opening::Item(self.list), self.at)
    }
}

impl Slot for Many<'_> {
    fn token(&mut self, token: Token<'_>) -> Result<(), Stopped> {
        self.single().token(token)
    }

    fn entries(&mut self, entries: &mut dyn Entries<'_>) -> Result<(), Stopped> {
        self.single().entries(entries)
    }

    fn items(&mut self, items: &mut dyn Items) -> Result<(), Stopped> {
        loop {
            let at = self.at.item(self.list.count());
            let mut item = Single::new(Opening::Item(self.list), &at);
            if !items.item(&mut item)? {
                return Ok(());
            }
            let charged = at.charge(self.bytes);
            charged.map_err(|fault| at.stop(fault))?;
        }
    }
}

/// Receives the values of a map. `null` creates none.
struct Named<'a> {
    map: &'a mut dyn Map,
    bytes: usize,
    at: &'a Position<'a>,
    is_there: bool,
}

impl Slot for Named<'_> {
    fn token(&mut self, token: Token<'_>) -> Result<(), Stopped> {
        match token {
            Token::Null => Ok(()),
            other => Err(self.at.stop(self.at.unexpected(other.name()))),
        }
    }

    fn entries(&mut self, entries: &mut dyn Entries<'_>) -> Result<(), Stopped> {
        self.map.clear(); // the last occurrence is used
        self.is_there = true;
        while let Some(name) = entries.name()? {
            let at = self.at.key(&name);
            entries.value(&mut Single::new(Opening::Entry(self.map, &name), &at))?;
            let charged = at.charge(self.bytes);
            charged.map_err(|fault| at.stop(fault))?;
        }
        Ok(())
    }

    fn items(&mut self, _: &mut dyn Items) -> Result<(), Stopped> {
        Err(self.at.stop(self.at.unexpected("array")))
    }
}
