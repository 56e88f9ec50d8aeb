//! The hash function FNV-1a with 64 bits. Its values must never change: they are stored, and nodes of all versions
//! compare them.

/// Returns the hash of a text.
#[must_use]
pub fn fnv1a(text: &str) -> u64 {
    fnv1a_seeded(0, text.bytes())
}

/// Returns the hash of bytes. The seed 0 gives the standard function.
pub fn fnv1a_seeded(seed: u64, bytes: impl Iterator<Item = u8>) -> u64 {
    let step = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    bytes.fold(seed ^ 0xcbf2_9ce4_8422_2325, step)
}

#[cfg(test)]
mod tests {
    #[test]
    fn hash_has_the_standard_value() {
        assert_eq!(super::fnv1a("foobar"), 0x8594_4171_f739_67e8);
    }
}
