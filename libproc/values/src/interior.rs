//! Finds the parts of a value that can change through a shared reference.
//!
//! No trait marks such types, and serde writes only their content. But a serializer sees the type of each part.

use std::any::type_name;
use std::collections::BTreeSet;

use serde::ser::{self, Serialize, Serializer};

use crate::error::Error;
use crate::parts::width_of;

/// Parts of the names of the types that have interior mutability and implement `Serialize`.
const MUTABLE: [&str; 5] = ["Cell<", "Mutex<", "RwLock<", "OnceLock<", "::atomic::"];

/// Returns true if a serialized part of this value is a cell, a lock or an atomic, or if it cannot be serialized.
pub fn has_interior_mutability<T: Serialize>(value: &T) -> bool {
    Search::default().part(value).is_err()
}

/// A serializer that fails at the first such part.
#[derive(Default)]
struct Search {
    /// Addresses and lengths of the names that were searched already.
    plain: BTreeSet<(usize, usize)>,
}

impl Search {
    fn part<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        self.check(type_name::<T>())?;
        value.serialize(self)
    }

    fn check(&mut self, name: &'static str) -> Result<(), Error> {
        let is_new = self.plain.insert((name.as_ptr().addr(), name.len()));
        match is_new && MUTABLE.iter().any(|part| name.contains(part)) {
            true => Err(Error::other(&name)),
            false => Ok(()),
        }
    }
}

type Name = &'static str;

/// Implements methods that have nothing to search, and return `$result`.
macro_rules! ignoring {
    ($this:ident => $result:expr, $type:ty: $($method:ident($($argument:ty),*))*) => { $(
        fn $method($this $(, _: $argument)*) -> Result<$type, Error> {
            Ok($result)
        }
    )* };
}

/// Implements methods that search their last argument.
macro_rules! searching {
    ($this:ty: $($method:ident($($argument:ty),*))*) => { $(
        fn $method<T: Serialize + ?Sized>(self: $this, $(_: $argument,)* value: &T) -> Result<(), Error> {
            self.part(value)
        }
    )* };
}

impl Serializer for &mut Search {
    type Ok = ();
    type Error = Error;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = Self;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    ignoring! { self => (), ():
        serialize_u8(u8) serialize_u16(u16) serialize_u32(u32) serialize_u64(u64) serialize_u128(u128)
        serialize_i8(i8) serialize_i16(i16) serialize_i32(i32) serialize_i64(i64) serialize_i128(i128)
        serialize_f32(f32) serialize_f64(f64) serialize_bool(bool) serialize_char(char)
        serialize_str(&str) serialize_bytes(&[u8]) serialize_none() serialize_unit()
        serialize_unit_struct(Name) serialize_unit_variant(Name, u32, Name)
    }
    ignoring! { self => self, Self:
        serialize_seq(Option<usize>) serialize_map(Option<usize>) serialize_tuple(usize)
        serialize_struct(Name, usize) serialize_tuple_struct(Name, usize)
        serialize_struct_variant(Name, u32, Name, usize) serialize_tuple_variant(Name, u32, Name, usize)
    }
    searching! { Self:
        serialize_some() serialize_newtype_struct(Name) serialize_newtype_variant(Name, u32, Name)
    }

    fn collect_seq<I: IntoIterator<Item: Serialize>>(self, items: I) -> Result<(), Error> {
        match width_of(type_name::<I::Item>()) {
            Some(_) => Ok(()),
            None => items.into_iter().try_for_each(|item| self.part(&item)),
        }
    }

    fn collect_str<T: ?Sized>(self, _: &T) -> Result<(), Error> {
        Ok(())
    }
}

macro_rules! containers {
    ($($trait:ident { $($methods:tt)* })*) => { $(
        impl ser::$trait for &mut Search {
            type Ok = ();
            type Error = Error;
            searching! { &mut Self: $($methods)* }
            ignoring! { self => (), (): end() }
        }
    )* };
}

containers! {
    SerializeSeq { serialize_element() }
    SerializeTuple { serialize_element() }
    SerializeTupleStruct { serialize_field() }
    SerializeTupleVariant { serialize_field() }
    SerializeMap { serialize_key() serialize_value() }
    SerializeStruct { serialize_field(Name) }
    SerializeStructVariant { serialize_field(Name) }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::collections::BTreeMap;
    use std::sync::Mutex;
    use std::sync::atomic::AtomicU64;

    use serde::Serialize;

    use super::has_interior_mutability;

    #[derive(Serialize)]
    #[serde(tag = "type")]
    enum Stage {
        Empty,
        Counted { visits: AtomicU64 },
        Locked { names: Box<Mutex<Vec<String>>> },
    }

    #[derive(Default, Serialize)]
    struct State {
        numbers: Vec<u64>,
        stages: BTreeMap<String, Stage>,
        #[serde(skip)]
        _cache: RefCell<u8>,
    }

    #[test]
    fn only_serialized_cells_locks_and_atomics_are_found() {
        let with = |stage| State { stages: [("a".into(), stage)].into(), ..State::default() };
        assert!(!has_interior_mutability(&with(Stage::Empty)));
        assert!(has_interior_mutability(&with(Stage::Counted { visits: 1.into() })));
        assert!(has_interior_mutability(&with(Stage::Locked { names: Box::default() })));
        assert!(has_interior_mutability(&(1, Some(vec![RefCell::new(1)]))));
    }
}
