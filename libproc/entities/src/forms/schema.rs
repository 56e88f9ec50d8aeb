//! Which data a type can decode: the names of its fields and variants, at all levels.
//!
//! During a rolling upgrade, nodes run different versions of an entity. A version that does not know
//! a stored field would drop it from the next snapshot. So each record has the names that its
//! writers know, and a node replaces events by a snapshot only if it knows all of them.
//!
//! serde passes the names to the deserializer. A probe decodes a type from a deserializer without
//! data, again and again, and each time follows another field.
//!
//! A type can read a renamed field under its previous name too, with serde's `alias`. A version that
//! only knows the previous name would find the field missing. So the schema marks these names.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::iter::once;

use serde::de::value::{Error, MapDeserializer, SeqDeserializer, StrDeserializer};
use serde::de::{
    DeserializeOwned, DeserializeSeed, Deserializer, EnumAccess, Error as _, IntoDeserializer,
    VariantAccess, Visitor,
};
use serde::forward_to_deserialize_any;
use serde_bytes::ByteBuf;
use small_code::SortedSet;

/// Maximum number of names that are followed. A type with more of them has an unknown schema.
const NAMES_MAX: usize = 2000;

/// The hashed names of a type's fields and variants. Empty if unknown.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Schema(SortedSet<u32>);

/// The schemas that a version of an entity stores.
#[derive(Debug, Clone, Default)]
pub(crate) struct Schemas {
    /// Stored with events. Marks the previous names of fields in events.
    pub(crate) events: Schema,
    /// Stored with a snapshot. Marks those of fields in the state, too.
    pub(crate) snapshot: Schema,
}

impl Schemas {
    /// Returns the schemas of an entity with this state and these events.
    pub(crate) fn of<State: DeserializeOwned, Event: DeserializeOwned>() -> Schemas {
        let names = names_of::<State>("state").zip(names_of::<Event>("event"));
        let Some((state, event)) = names else {
            return Schemas::default();
        };
        let mut events: SortedSet<u32> = state.all.iter().chain(&event.all).copied().collect();
        events.extend(event.previous.iter().copied().map(mark));
        let mut snapshot = events.clone();
        snapshot.extend(state.previous.iter().copied().map(mark));
        Schemas { events: Schema(events), snapshot: Schema(snapshot) }
    }
}

/// Returns the mark for the previous name of a renamed field. Must not change: it is part of the stored
/// data.
fn mark(name: u32) -> u32 {
    name.rotate_left(16) ^ 0x616c_6961
}

impl Schema {
    /// Returns true if the writers of `other` have renamed a field that this version only knows under
    /// its previous name.
    pub(crate) fn lacks_renamed(&self, other: &Schema) -> bool {
        let is_renamed = |name: &u32| {
            let mark = mark(*name);
            other.0.contains(&mark) && !self.0.contains(&mark)
        };
        self.0.iter().any(is_renamed)
    }

    /// Returns true if data with the schema `other` can be decoded without losing a field.
    pub(crate) fn covers(&self, other: &Schema) -> bool {
        self.0.is_empty() || other.0.is_subset(&self.0)
    }

    pub(crate) fn is_unknown(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn with(&self, other: &Schema) -> Schema {
        Schema(self.0.iter().chain(&other.0).copied().collect())
    }

    pub(crate) fn to_bytes(&self) -> ByteBuf {
        let names = self.0.iter().flat_map(|name| name.to_le_bytes());
        ByteBuf::from(names.collect::<Vec<u8>>())
    }

    pub(crate) fn from_bytes(bytes: &[u8]) -> Schema {
        let (names, _) = bytes.as_chunks::<4>();
        Schema(names.iter().map(|name| u32::from_le_bytes(*name)).collect())
    }
}

/// Hashed names of the fields and variants of a type.
#[derive(Default)]
struct TypeNames {
    all: SortedSet<u32>,
    /// Names under which a field is read, but not written.
    previous: SortedSet<u32>,
}

/// Returns the names that a type can decode. `None` if there are too many.
fn names_of<T: DeserializeOwned>(root: &str) -> Option<TypeNames> {
    let mut names = TypeNames::default();
    let mut routes = VecDeque::from([Vec::new()]);
    while let Some(route) = routes.pop_front() {
        let walk = Walk { route, ..Walk::default() };
        let path = hash(0, root);
        // Always an error: there is no data.
        let _ = T::deserialize(Probe { walk: Some(&walk), path });
        names.all.extend(walk.found.take());
        for next in 0..walk.choices.get() {
            // serde lists the names of one field next to each other.
            let pair = Walk { route: walk.route.clone(), pair: Some(next), ..Walk::default() };
            let both = T::deserialize(Probe { walk: Some(&pair), path });
            let previous = both.err().map(|error| pair.previous_names(&error));
            names.previous.extend(previous.into_iter().flatten());
            routes.push_back(walk.route.iter().copied().chain([next]).collect());
        }
        if names.all.len() > NAMES_MAX {
            return None;
        }
    }
    Some(names)
}

fn short(path: u64) -> u32 {
    (path ^ (path >> 32)) as u32
}

/// One attempt to decode a type.
#[derive(Default)]
struct Walk {
    /// Index of the field or variant to follow, at each level.
    route: Vec<usize>,
    /// Names of the types on the way. Tells recursive types.
    types: RefCell<Vec<&'static str>>,
    found: RefCell<SortedSet<u32>>,
    /// Number of fields or variants at the end of the route.
    choices: Cell<usize>,
    /// Index of a field at the end of the route. Provides this field and the next one, which fails if
    /// both are names of the same field.
    pair: Option<usize>,
    /// The names of this pair, with the hash of the names up to there.
    tried: Cell<Option<(u64, [&'static str; 2])>>,
}

impl Walk {
    /// Returns those of the two names that the type does not write, if both belong to one field.
    fn previous_names(&self, error: &Error) -> Vec<u32> {
        let text = error.to_string();
        let field = text.strip_prefix("duplicate field `");
        let written = field.and_then(|field| field.strip_suffix('`'));
        let (Some(written), Some((path, names))) = (written, self.tried.get()) else {
            return Vec::new();
        };
        let previous = names.into_iter().filter(|name| *name != written);
        previous.map(|name| short(hash(path, name))).collect()
    }
}

/// A deserializer without data. Outside the route it provides empty values.
#[derive(Clone, Copy)]
struct Probe<'a> {
    walk: Option<&'a Walk>,
    /// Hash of the names up to here.
    path: u64,
}

/// Must not change: it is part of the stored data.
fn hash(path: u64, name: &str) -> u64 {
    libproc::__private::fnv1a_seeded(path, name.bytes().chain([0]))
}

fn no_data<T>() -> Result<T, Error> {
    Err(Error::custom("no data"))
}

impl<'a> Probe<'a> {
    const EMPTY: Probe<'static> = Probe { walk: None, path: 0 };

    /// Returns the index to follow at a type with these names, and the probe for it. At the end of
    /// the route, records the names.
    fn choose(self, of: &'static str, names: &[&str]) -> Result<(usize, Probe<'a>), Error> {
        let Some(walk) = self.walk else {
            return Ok((0, self));
        };
        let mut types = walk.types.borrow_mut();
        if !of.is_empty() && types.contains(&of) {
            return no_data();
        }
        let next = walk.route.get(types.len()).copied();
        types.push(of);
        let Some(next) = next else {
            let name = |name: &&str| short(hash(self.path, name));
            walk.found.borrow_mut().extend(names.iter().map(name));
            walk.choices.set(names.len());
            return no_data();
        };
        let path = hash(self.path, names[next]);
        Ok((next, Probe { path, ..self }))
    }

    fn empty<T>(self, value: impl FnOnce() -> Result<T, Error>) -> Result<T, Error> {
        match self.walk {
            Some(_) => no_data(),
            None => value(),
        }
    }
}

impl<'de> IntoDeserializer<'de> for Probe<'_> {
    type Deserializer = Self;
    fn into_deserializer(self) -> Self {
        self
    }
}

impl<'de> Deserializer<'de> for Probe<'_> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.empty(|| visitor.visit_u64(0))
    }
    forward_to_deserialize_any! { i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.empty(|| visitor.visit_bool(false))
    }
    fn deserialize_char<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.empty(|| visitor.visit_char('0'))
    }
    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.empty(|| visitor.visit_str(""))
    }
    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_str(visitor)
    }
    fn deserialize_identifier<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_str(visitor)
    }
    fn deserialize_bytes<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.empty(|| visitor.visit_bytes(&[]))
    }
    fn deserialize_byte_buf<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_bytes(visitor)
    }
    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.empty(|| visitor.visit_unit())
    }
    fn deserialize_unit_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.deserialize_unit(visitor)
    }
    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_unit(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.walk {
            Some(_) => visitor.visit_some(self),
            None => visitor.visit_none(),
        }
    }
    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }
    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let items = self.walk.map(|_| self);
        visitor.visit_seq(SeqDeserializer::new(items.into_iter()))
    }
    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let entries = self.walk.map(|_| (Probe::EMPTY, self));
        visitor.visit_map(MapDeserializer::new(entries.into_iter()))
    }

    fn deserialize_tuple<V: Visitor<'de>>(
        self,
        length: usize,
        visitor: V,
    ) -> Result<V::Value, Error> {
        let names: Vec<String> = (0..length).map(|index| index.to_string()).collect();
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        let (next, probe) = self.choose("", &names)?;
        let item = |index| if index == next { probe } else { Probe::EMPTY };
        visitor.visit_seq(SeqDeserializer::new((0..length).map(item)))
    }
    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        length: usize,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.deserialize_tuple(length, visitor)
    }
    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        let Some(walk) = self.walk else {
            let all = fields.iter().map(|field| (*field, self));
            return visitor.visit_map(MapDeserializer::new(all));
        };
        if let Some(pair) = walk.pair
            && walk.types.borrow().len() == walk.route.len()
        {
            let Some([first, second]) = fields.get(pair..pair + 2) else {
                return no_data(); // the last field
            };
            walk.tried.set(Some((self.path, [first, second])));
            let both = [first, second].map(|name| (*name, Probe::EMPTY));
            return visitor.visit_map(MapDeserializer::new(both.into_iter()));
        }
        let (next, probe) = self.choose(name, fields)?;
        visitor.visit_map(MapDeserializer::new(once((fields[next], probe))))
    }
    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        let (next, probe) = self.choose(name, variants)?;
        let Some(variant) = variants.get(next) else {
            return no_data();
        };
        visitor.visit_enum(Variant(variant, probe))
    }
}

/// A variant of an enum, and the probe for its content.
struct Variant<'a>(&'static str, Probe<'a>);

impl<'de, 'a> EnumAccess<'de> for Variant<'a> {
    type Error = Error;
    type Variant = Probe<'a>;
    fn variant_seed<V: DeserializeSeed<'de>>(
        self,
        seed: V,
    ) -> Result<(V::Value, Probe<'a>), Error> {
        let name: StrDeserializer<'_, Error> = self.0.into_deserializer();
        Ok((seed.deserialize(name)?, self.1))
    }
}

impl<'de> VariantAccess<'de> for Probe<'_> {
    type Error = Error;
    fn unit_variant(self) -> Result<(), Error> {
        self.empty(|| Ok(()))
    }
    fn newtype_variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Result<T::Value, Error> {
        seed.deserialize(self)
    }
    fn tuple_variant<V: Visitor<'de>>(self, length: usize, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_tuple(length, visitor)
    }
    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.deserialize_struct("", fields, visitor)
    }
}

#[cfg(test)]
mod tests {

    use std::collections::BTreeMap;

    use serde::Deserialize;

    use super::*;

    /// Defines the same types in two versions. The second one has the tokens in brackets, too.
    macro_rules! versions {
        ($($name:ident { $($field:ident: $ty:ty),* } [$($more:tt)*])*) => {
            mod old { use super::*; $(#[derive(Deserialize)] #[allow(dead_code, reason = "decoded only")] pub(super) struct $name { $($field: $ty),* })* }
            mod new { use super::*; $(#[derive(Deserialize)] #[allow(dead_code, reason = "decoded only")] pub(super) struct $name { $($field: $ty,)* $($more)* })* }
        };
    }
    versions! {
        Item { price: u64 } [discount: Option<u64>]
        Cart { items: BTreeMap<String, Vec<(u32, Item)>>, owner: String } []
        Tree { children: Vec<Tree>, name: String } [color: u8]
    }

    fn covers<A: DeserializeOwned, B: DeserializeOwned>() -> bool {
        let schema = Schemas::of::<A, ()>().snapshot;
        schema.covers(&Schemas::of::<B, ()>().snapshot)
    }

    #[derive(Deserialize)]
    #[allow(dead_code, reason = "decoded only")]
    struct User {
        #[serde(default)]
        age: u8,
        #[serde(default)]
        mail: String,
    }
    #[derive(Deserialize)]
    #[allow(dead_code, reason = "decoded only")]
    struct RenamedUser {
        #[serde(default)]
        age: u8,
        #[serde(default, alias = "e_mail", alias = "mail")]
        email: String,
        #[serde(default)]
        added: u8,
    }

    #[test]
    fn renamed_field_is_missing_for_the_previous_version() {
        type Nested<User> = BTreeMap<String, Vec<(u8, User)>>;
        let (old, new) =
            (Schemas::of::<Nested<User>, ()>(), Schemas::of::<Nested<RenamedUser>, ()>());
        assert!(old.snapshot.lacks_renamed(&new.snapshot));
        assert!(!new.snapshot.lacks_renamed(&old.snapshot));
        assert!(!new.snapshot.lacks_renamed(&new.snapshot));
        assert!(new.snapshot.covers(&old.snapshot));
        // Its events have not changed, and the last snapshot may have the previous name.
        assert!(!old.snapshot.lacks_renamed(&new.events));
        let (old, new) = (Schemas::of::<(), User>(), Schemas::of::<(), RenamedUser>());
        assert!(old.snapshot.lacks_renamed(&new.events));
    }

    #[derive(Deserialize)]
    #[allow(dead_code, reason = "decoded only")]
    struct TwiceRenamedUser {
        #[serde(default)]
        age: u8,
        #[serde(default, alias = "email", alias = "mail")]
        address: String,
        #[serde(default)]
        added: u8,
    }

    #[test]
    fn field_can_be_renamed_twice() {
        let of = |schemas: Schemas| schemas.snapshot;
        let first = of(Schemas::of::<User, ()>());
        let second = of(Schemas::of::<RenamedUser, ()>());
        let third = of(Schemas::of::<TwiceRenamedUser, ()>());
        assert!(first.lacks_renamed(&third) && second.lacks_renamed(&third));
        assert!(!third.lacks_renamed(&first) && !third.lacks_renamed(&second));
    }

    #[derive(Deserialize)]
    #[allow(dead_code, reason = "decoded only")]
    enum Order {
        Sent { to: String },
        Paid(User),
    }
    #[derive(Deserialize)]
    #[allow(dead_code, reason = "decoded only")]
    enum RenamedOrder {
        Sent {
            #[serde(alias = "to")]
            address: String,
            #[serde(default)]
            added: u8,
        },
        Paid(User),
    }

    #[test]
    fn field_of_a_variant_can_be_renamed() {
        let old = Schemas::of::<Vec<Order>, ()>().snapshot;
        let new = Schemas::of::<Vec<RenamedOrder>, ()>().snapshot;
        assert!(old.lacks_renamed(&new) && !new.lacks_renamed(&old));
    }

    #[test]
    fn newer_type_covers_older_one_only() {
        assert!(covers::<new::Item, old::Item>() && !covers::<old::Item, new::Item>());
        // The added field is inside a tuple, a list and a map.
        assert!(covers::<new::Cart, old::Cart>() && !covers::<old::Cart, new::Cart>());
        assert!(covers::<new::Tree, old::Tree>() && !covers::<old::Tree, new::Tree>());
    }

    #[derive(Deserialize)]
    #[allow(dead_code, reason = "decoded only")]
    enum Event {
        Added(String, u32),
        Moved { to: old::Item },
        Ended,
    }
    #[derive(Deserialize)]
    #[allow(dead_code, reason = "decoded only")]
    enum NewEvent {
        Added(String, u32),
        Moved { to: new::Item },
        Ended,
    }

    #[test]
    fn fields_of_variants_are_compared() {
        assert!(covers::<NewEvent, Event>() && !covers::<Event, NewEvent>());
        assert!(!covers::<Event, old::Item>());
        assert!(!Schemas::of::<new::Item, ()>().snapshot.lacks_renamed(&Schema::default()));
    }

    #[test]
    fn unknown_schema_is_compatible() {
        let schema = Schemas::of::<Event, old::Item>().snapshot;
        assert_eq!(Schema::from_bytes(&schema.to_bytes()), schema);
        assert!(schema.covers(&Schema::default()) && Schema::default().covers(&schema));
    }
}
