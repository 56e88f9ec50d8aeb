//! Moves fields between encoded structs without knowing their types. A struct is a map in MessagePack.

use crate::record::encode;

/// Names and values of some fields, as they are encoded in a struct.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct EncodedFields {
    count: u32,
    bytes: Vec<u8>,
}

/// Returns the number of entries of an encoded map, and the entries. `None`: the value is not a map.
fn split(map: &[u8]) -> Option<(u32, &[u8])> {
    match map {
        [marker @ 0x80..=0x8f, entries @ ..] => Some((u32::from(marker & 0x0f), entries)),
        [0xde, a, b, entries @ ..] => Some((u16::from_be_bytes([*a, *b]).into(), entries)),
        [0xdf, a, b, c, d, entries @ ..] => Some((u32::from_be_bytes([*a, *b, *c, *d]), entries)),
        _ => None,
    }
}

impl EncodedFields {
    /// Returns one field with an encoded value.
    pub(crate) fn one(name: &str, value: &[u8]) -> EncodedFields {
        EncodedFields::of(&[(&encode(&name), value)])
    }

    /// Returns the fields with these encoded names and values.
    pub(crate) fn of(entries: &[(&[u8], &[u8])]) -> EncodedFields {
        let bytes = entries.iter().flat_map(|(name, value)| [*name, *value]).flatten();
        EncodedFields { count: entries.len() as u32, bytes: bytes.copied().collect() }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Returns a struct with these fields after its own. A value that is not a struct is returned unchanged.
    pub(crate) fn added_to(&self, encoded: &[u8]) -> Vec<u8> {
        let Some((count, entries)) = split(encoded).filter(|_| self.count > 0) else {
            return encoded.to_vec();
        };
        [&[0xdf][..], &(count + self.count).to_be_bytes(), entries, &self.bytes].concat()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::record::decode;

    #[test]
    fn field_is_added_to_maps_of_all_sizes() {
        for size in [0, 1, 15, 16, 70_000] {
            let mut map: BTreeMap<String, u64> =
                (0..size).map(|it| (format!("own{it}"), it)).collect();
            let added = EncodedFields::one("reply", &encode(&7)).added_to(&encode(&map));
            map.insert("reply".to_owned(), 7);
            assert_eq!(decode::<BTreeMap<String, u64>>(&added).unwrap(), map);
        }
    }
}
