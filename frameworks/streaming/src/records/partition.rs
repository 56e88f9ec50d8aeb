//! Assigns keys to reduces. Uses Hadoop's hash functions, so that the output files have the same
//! keys as there.

use serde::{Deserialize, Serialize};

use super::key_fields::KeyParts;

/// Assigns keys to partitions, one for each reduce.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Partitioner {
    /// Hash of the whole key.
    Hash,
    /// Hash of parts of the key.
    Parts(KeyParts),
}

impl Partitioner {
    /// Returns the partition of a key.
    pub(crate) fn partition(&self, key: &[u8], partitions: u32) -> u32 {
        let hash = match self {
            Partitioner::Hash => hash(1, key),
            Partitioner::Parts(parts) => {
                let bytes = parts.parts.iter().map(|part| parts.cut(part, key));
                bytes.fold(0, hash)
            }
        };
        (hash & i32::MAX).cast_unsigned() % partitions.max(1)
    }
}

/// Java's hash of a byte array, whose bytes are signed.
fn hash(first: i32, bytes: &[u8]) -> i32 {
    let step =
        |hash: i32, byte: &u8| hash.wrapping_mul(31).wrapping_add(i32::from(byte.cast_signed()));
    bytes.iter().fold(first, step)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hashes_are_those_of_hadoop() {
        // `WritableComparator.hashBytes` returns 31 + 97 for "a". Bytes above 127 are negative.
        assert_eq!(hash(1, b"a"), 128);
        assert_eq!(hash(1, &[0xff]), 30);
        assert_eq!(Partitioner::Hash.partition(b"a", 10), 8);
    }

    #[test]
    fn keys_with_the_same_parts_have_the_same_partition() {
        let parts = KeyParts::parse("-k1,1", "\t").unwrap();
        let partitioner = Partitioner::Parts(parts);
        let partition = |key: &str| partitioner.partition(key.as_bytes(), 1_000);
        assert_eq!(partition("a\t1"), partition("a\t2"));
        assert_ne!(partition("a\t1"), partition("b\t1"));
    }
}
