//! Fields of a message: required, optional, repeated or maps.

use std::collections::BTreeMap;

use prost::encoding::WireType;

use super::value::{Part, Shown, Value};

/// A field of a message. Its type determines how often the value occurs: `T` once, `Option<T>` at
/// most once, `Vec<T>` and `BTreeMap<String, T>` any number of times.
pub trait Field {
    /// True if the field is required.
    const REQUIRED: bool;

    /// Returns the values for encoding.
    #[doc(hidden)]
    fn show(&self) -> Shown<'_>;

    /// Returns the field for decoding.
    #[doc(hidden)]
    fn holder(&mut self) -> Holder<'_>;
}

/// A field that is being decoded.
#[doc(hidden)]
pub struct Holder<'a> {
    pub(crate) values: Values<'a>,
    /// Wire type of its values in protobuf.
    pub(crate) wire: WireType,
    /// Memory in bytes that each value needs in addition to the message.
    pub(crate) bytes: usize,
}

/// Values of a field.
#[doc(hidden)]
pub enum Values<'a> {
    /// A single value. True if it already exists, and a message must be merged with it.
    One(&'a mut dyn One, bool),
    Many(&'a mut dyn List),
    Named(&'a mut dyn Map),
}

/// A field with a single value.
#[doc(hidden)]
pub trait One {
    /// Returns the value for decoding, and creates it if necessary.
    fn open(&mut self, fresh: bool) -> Part<'_>;

    /// Removes the value, if the field is optional.
    fn clear(&mut self);
}

/// Values of a repeated field.
#[doc(hidden)]
pub trait List {
    fn count(&self) -> usize;
    fn show(&self, index: usize) -> Shown<'_>;
    fn add(&mut self) -> Part<'_>;
    fn truncate(&mut self, count: usize);
}

/// Values of a map.
#[doc(hidden)]
pub trait Map {
    fn show(&self) -> Vec<(&str, Shown<'_>)>;
    fn has(&self, name: &str) -> bool;
    fn open(&mut self, name: &str) -> Part<'_>;
    fn remove(&mut self, name: &str);
    fn clear(&mut self);
}

impl<T: Value> Field for T {
    const REQUIRED: bool = true;

    fn show(&self) -> Shown<'_> {
        Value::show(self)
    }

    fn holder(&mut self) -> Holder<'_> {
        Holder {
            // If the field occurs twice, the second value replaces the first one, which may be the
            // initial default.
            values: Values::One(self, false),
            wire: T::WIRE,
            bytes: T::BESIDE,
        }
    }
}

impl<T: Value> One for T {
    fn open(&mut self, fresh: bool) -> Part<'_> {
        self.part(fresh)
    }

    fn clear(&mut self) {}
}

impl<T: Value> Field for Option<T> {
    const REQUIRED: bool = false;

    fn show(&self) -> Shown<'_> {
        self.as_ref().map_or(Shown::Absent, Value::show)
    }

    fn holder(&mut self) -> Holder<'_> {
        let there = self.is_some();
        Holder { values: Values::One(self, there), wire: T::WIRE, bytes: T::BESIDE }
    }
}

impl<T: Value> One for Option<T> {
    fn open(&mut self, fresh: bool) -> Part<'_> {
        let fresh = fresh && self.is_some();
        self.get_or_insert_default().part(fresh)
    }

    fn clear(&mut self) {
        *self = None;
    }
}

impl<T: Value> Field for Vec<T> {
    const REQUIRED: bool = false;

    fn show(&self) -> Shown<'_> {
        Shown::List(self)
    }

    fn holder(&mut self) -> Holder<'_> {
        Holder { values: Values::Many(self), wire: T::WIRE, bytes: size_of::<T>() + T::BESIDE }
    }
}

impl<T: Value> List for Vec<T> {
    fn count(&self) -> usize {
        self.len()
    }

    fn show(&self, index: usize) -> Shown<'_> {
        self.get(index).map_or(Shown::Absent, Value::show)
    }

    fn add(&mut self) -> Part<'_> {
        self.push_mut(T::default()).part(false)
    }

    fn truncate(&mut self, count: usize) {
        Vec::truncate(self, count);
    }
}

impl<T: Value> Field for BTreeMap<String, T> {
    const REQUIRED: bool = false;

    fn show(&self) -> Shown<'_> {
        Shown::Map(self)
    }

    fn holder(&mut self) -> Holder<'_> {
        Holder {
            values: Values::Named(self),
            wire: T::WIRE,
            bytes: size_of::<(String, T)>() + T::BESIDE,
        }
    }
}

impl<T: Value> Map for BTreeMap<String, T> {
    fn show(&self) -> Vec<(&str, Shown<'_>)> {
        let pairs = self.iter();
        pairs.map(|(name, value)| (name.as_str(), value.show())).collect()
    }

    fn has(&self, name: &str) -> bool {
        self.contains_key(name)
    }

    fn open(&mut self, name: &str) -> Part<'_> {
        self.entry(name.to_owned()).or_default().part(true)
    }

    fn remove(&mut self, name: &str) {
        BTreeMap::remove(self, name);
    }

    fn clear(&mut self) {
        BTreeMap::clear(self);
    }
}
