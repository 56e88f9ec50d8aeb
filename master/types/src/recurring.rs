//! Cache for deserialized values that occur repeatedly, such as the labels and resources of many
//! tasks of a service. A value with the same encoding as a recent one becomes a copy of it.

use std::cell::RefCell;
use std::fmt;
use std::marker::PhantomData;
use std::ops::RangeInclusive;
use std::thread::LocalKey;

use serde::de::{DeserializeSeed, Deserializer, MapAccess, Visitor};

/// Requests the encoded bytes of a value together with the value: see
/// `libproc::body::WITH_ITS_BYTES`. Other formats ignore it.
const WITH_ITS_BYTES: &str = "value with its bytes";
/// Number of cached values per type and thread.
const RECENT: usize = 64;
/// Size in bytes of the encoded values that are cached. Smaller ones are decoded just as fast.
const LENGTHS: RangeInclusive<usize> = 8..=1024;

/// Recently decoded values with their encoding.
pub(crate) type Recent<T> = RefCell<[Option<(Box<[u8]>, T)>; RECENT]>;

/// A type whose values are cached.
pub(crate) trait Recurring: Clone + 'static {
    /// Description of the type for errors: "expected a list of labels".
    const EXPECTED: &'static str;

    fn recent() -> &'static LocalKey<Recent<Self>>;

    /// Decodes a value that is not cached.
    fn read<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error>;
}

pub(crate) fn deserialize<'de, T: Recurring, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<T, D::Error> {
    deserializer.deserialize_newtype_struct(WITH_ITS_BYTES, Read(PhantomData))
}

/// Returns the index of a value in the cache.
fn place(bytes: &[u8]) -> usize {
    let (words, _) = bytes.as_chunks::<8>();
    let hash = words.iter().chain(bytes.last_chunk()).fold(0, |hash, word| {
        (hash ^ u64::from_le_bytes(*word)).wrapping_mul(0x9e37_79b9_7f4a_7c15)
    });
    (hash >> 32) as usize % RECENT
}

struct Read<T>(PhantomData<T>);

impl<'de, T: Recurring> Visitor<'de> for Read<T> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(T::EXPECTED)
    }

    fn visit_newtype_struct<D: Deserializer<'de>>(self, deserializer: D) -> Result<T, D::Error> {
        T::read(deserializer)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<T, A::Error> {
        let bytes: &[u8] = map.next_key()?.unwrap_or_default();
        if !LENGTHS.contains(&bytes.len()) {
            return map.next_value_seed(self);
        }
        let place = place(bytes);
        let known = T::recent().with_borrow(|recent| match &recent[place] {
            Some((before, value)) if **before == *bytes => Some(value.clone()),
            _ => None,
        });
        if let Some(known) = known {
            return Ok(known);
        }
        let value = map.next_value_seed(self)?;
        let entry = Some((bytes.into(), value.clone()));
        T::recent().with_borrow_mut(|recent| recent[place] = entry);
        Ok(value)
    }
}

impl<'de, T: Recurring> DeserializeSeed<'de> for Read<T> {
    type Value = T;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<T, D::Error> {
        T::read(deserializer)
    }
}

/// Implements `Deserialize` for a type with a cache. `$read` decodes values that are not cached.
macro_rules! recurring {
    ($type:ident, $expected:literal, $read:path) => {
        impl<'de> serde::Deserialize<'de> for $type {
            fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                $crate::recurring::deserialize(deserializer)
            }
        }

        impl $crate::recurring::Recurring for $type {
            const EXPECTED: &'static str = $expected;

            fn recent() -> &'static std::thread::LocalKey<$crate::recurring::Recent<Self>> {
                thread_local! {
                    static RECENT: $crate::recurring::Recent<$type> =
                        std::cell::RefCell::new(std::array::from_fn(|_| None));
                }
                &RECENT
            }

            fn read<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                $read(deserializer)
            }
        }
    };
}
pub(crate) use recurring;
