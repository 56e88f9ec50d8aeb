//! Maps with trusted integer keys.

use std::collections::HashMap;
use std::hash::{BuildHasherDefault, Hasher};

/// A map keyed by numbers that this node has assigned, such as table indices. Its hasher is fast and
/// not randomly seeded, because nobody can choose the keys to cause collisions, and so that a
/// simulation iterates in the same order each time.
pub(crate) type ByNumber<K, V> = HashMap<K, V, BuildHasherDefault<NumberHasher>>;

/// Multiplies the key with an odd constant, and combines the upper with the lower half of the
/// product. So consecutive numbers differ in all bits that a map uses.
#[derive(Default)]
pub(crate) struct NumberHasher(u64);

/// 2^64 divided by the golden ratio.
const FACTOR: u64 = 0x9e37_79b9_7f4a_7c15;

impl Hasher for NumberHasher {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.write_u64((*byte).into());
        }
    }

    fn write_u32(&mut self, number: u32) {
        self.write_u64(number.into());
    }

    fn write_u64(&mut self, number: u64) {
        let product = u128::from(self.0 ^ number) * u128::from(FACTOR);
        self.0 = (product >> 64) as u64 ^ product as u64;
    }

    fn write_usize(&mut self, number: usize) {
        self.write_u64(number as u64);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;
    use std::hash::BuildHasher;

    use super::*;

    #[test]
    fn consecutive_numbers_are_spread() {
        let hash = |number: u64| BuildHasherDefault::<NumberHasher>::default().hash_one(number);
        for start in [0, 7 << 32] {
            let hashes = || (start..start + 128).map(hash);
            // A map selects a place by the lowest bits, and compares the highest seven first.
            let places: HashSet<u64> = hashes().map(|hash| hash % 256).collect();
            let marks: HashSet<u64> = hashes().map(|hash| hash >> 57).collect();
            assert!(places.len() > 80 && marks.len() > 64, "{}, {}", places.len(), marks.len());
        }
    }
}
