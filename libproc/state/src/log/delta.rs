//! Differences between two versions of a large value.
//!
//! A common prefix and suffix are copied as they are. Between them, blocks of the old value are
//! searched at every offset of the new one with a rolling hash, as in rsync ("The rsync algorithm",
//! Tridgell and Mackerras, 1996). Existing crates also compress, use many times the memory, or bind
//! to C libraries.

use std::collections::HashMap;
use std::hash::{BuildHasherDefault, Hasher};

use bytes::{BufMut as _, Bytes, BytesMut};

/// Minimum size in bytes of values that are compared. Smaller ones are logged whole, which takes less time
/// than the search for their differences.
pub(super) const VALUE_MIN: usize = 2 << 10;

/// Size in bytes of the blocks that are searched in the new value.
const BLOCK: usize = 64;

/// Number of bytes compared at once, which is faster than comparing single bytes.
const STRIDE: usize = 256;

/// Kinds of edits. A copy is followed by offset and length in the old value, an insertion by its
/// length and the data.
const COPY: u8 = 0;
const INSERT: u8 = 1;

/// Length in bytes of an edit without inserted data.
#[cfg(test)]
const COPY_BYTES: usize = 1 + 8 + 8;
const INSERT_BYTES: usize = 1 + 8;

/// Returns the edits that turn `old` into `new`. `None` if they would be longer than half of `new`.
pub(super) fn diff(old: &[u8], new: &[u8]) -> Option<Bytes> {
    if new.len() < VALUE_MIN || old.len() < VALUE_MIN {
        return None;
    }
    let limit = new.len() / 2;
    let shorter = old.len().min(new.len());
    let prefix = common_start(old, new);
    let rest = shorter - prefix;
    let suffix = common_end(&old[old.len() - rest..], &new[new.len() - rest..]);
    let (old_end, new_end) = (old.len() - suffix, new.len() - suffix);
    let mut edits = Edits::new(limit);
    edits.copy(0, prefix);
    blocks(&old[prefix..old_end], &new[prefix..new_end], prefix, &mut edits)?;
    edits.copy(old_end, suffix);
    edits.finish()
}

/// Returns the length of the common prefix in bytes.
fn common_start(a: &[u8], b: &[u8]) -> usize {
    let chunks = a.as_chunks::<STRIDE>().0.iter().zip(b.as_chunks::<STRIDE>().0);
    let equal = STRIDE * chunks.take_while(|(a, b)| a == b).count();
    let rest = a[equal..].iter().zip(&b[equal..]);
    equal + rest.take_while(|(a, b)| a == b).count()
}

/// Returns the length of the common suffix in bytes.
fn common_end(a: &[u8], b: &[u8]) -> usize {
    let chunks = a.rchunks_exact(STRIDE).zip(b.rchunks_exact(STRIDE));
    let equal = STRIDE * chunks.take_while(|(a, b)| a == b).count();
    let (a, b) = (&a[..a.len() - equal], &b[..b.len() - equal]);
    let rest = a.iter().rev().zip(b.iter().rev());
    equal + rest.take_while(|(a, b)| a == b).count()
}

/// Adds edits for the part between common prefix and suffix. `base` is the offset of `old` in the
/// whole old value. Returns `None` if the edits exceed the limit.
fn blocks(old: &[u8], new: &[u8], base: usize, edits: &mut Edits) -> Option<()> {
    // Only the first of several equal blocks is kept.
    let mut known: HashMap<u32, usize, BuildHasherDefault<Spread>> = HashMap::default();
    if new.len() >= BLOCK {
        for (number, block) in old.as_chunks::<BLOCK>().0.iter().enumerate() {
            known.entry(Rolling::of(block).value()).or_insert(number * BLOCK);
        }
    }
    // Everything before `done` is covered by edits.
    let mut done = 0;
    let mut at = 0;
    let mut rolling = None;
    while !known.is_empty() && at + BLOCK <= new.len() {
        let hash: &mut Rolling = rolling.get_or_insert_with(|| Rolling::of(&new[at..at + BLOCK]));
        let found = known.get(&hash.value()).copied();
        let found = found.filter(|from| old[*from..from + BLOCK] == new[at..at + BLOCK]);
        let Some(from) = found else {
            if at + BLOCK < new.len() {
                hash.roll(new[at], new[at + BLOCK]);
            }
            at += 1;
            if at - done > edits.room() {
                return None;
            }
            continue;
        };
        let before = common_end(&old[..from], &new[done..at]);
        let after = common_start(&old[from + BLOCK..], &new[at + BLOCK..]);
        edits.insert(&new[done..at - before])?;
        edits.copy(base + from - before, before + BLOCK + after);
        at += BLOCK + after;
        done = at;
        rolling = None;
    }
    edits.insert(&new[done..])
}

/// Hashes the checksums of blocks. The table is queried for every byte, so the hash is minimal: a
/// writer that provokes collisions slows down only itself.
#[derive(Default)]
struct Spread(u64);

impl Hasher for Spread {
    fn write(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.write_u32(u32::from(*byte));
        }
    }

    fn write_u32(&mut self, sum: u32) {
        // The odd number nearest to 2^64 divided by the golden ratio.
        self.0 = (self.0 ^ u64::from(sum)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    }

    fn finish(&self) -> u64 {
        self.0.rotate_left(32)
    }
}

/// Rolling checksum of rsync over a block: two sums of 16 bits.
struct Rolling {
    a: u32,
    b: u32,
}

impl Rolling {
    fn of(block: &[u8]) -> Rolling {
        let (mut a, mut b) = (0_u32, 0_u32);
        for byte in block {
            a = a.wrapping_add(u32::from(*byte));
            b = b.wrapping_add(a);
        }
        Rolling { a, b }
    }

    fn roll(&mut self, out: u8, into: u8) {
        let (out, into) = (u32::from(out), u32::from(into));
        self.a = self.a.wrapping_sub(out).wrapping_add(into);
        self.b = self.b.wrapping_sub(out.wrapping_mul(BLOCK as u32)).wrapping_add(self.a);
    }

    fn value(&self) -> u32 {
        (self.b << 16) ^ self.a
    }
}

/// Encoded edits.
struct Edits {
    bytes: BytesMut,
    limit: usize,
    /// Offset and length of a copy that the next one may extend.
    copying: Option<(usize, usize)>,
}

impl Edits {
    fn new(limit: usize) -> Edits {
        Edits { bytes: BytesMut::new(), limit, copying: None }
    }

    fn room(&self) -> usize {
        self.limit.saturating_sub(self.bytes.len())
    }

    fn copy(&mut self, from: usize, count: usize) {
        if count == 0 {
            return;
        }
        if let Some((start, so_far)) = &mut self.copying
            && *start + *so_far == from
        {
            *so_far += count;
            return;
        }
        self.put_copy();
        self.copying = Some((from, count));
    }

    fn put_copy(&mut self) {
        if let Some((from, count)) = self.copying.take() {
            self.bytes.put_u8(COPY);
            self.bytes.put_u64_le(from as u64);
            self.bytes.put_u64_le(count as u64);
        }
    }

    /// Adds an insertion. Returns `None` if the edits exceed the limit.
    fn insert(&mut self, bytes: &[u8]) -> Option<()> {
        if bytes.is_empty() {
            return Some(());
        }
        self.put_copy();
        if bytes.len() + INSERT_BYTES > self.room() {
            return None;
        }
        self.bytes.put_u8(INSERT);
        self.bytes.put_u64_le(bytes.len() as u64);
        self.bytes.put_slice(bytes);
        Some(())
    }

    fn finish(mut self) -> Option<Bytes> {
        self.put_copy();
        (self.bytes.len() <= self.limit).then(|| self.bytes.freeze())
    }
}

/// Applies the edits of [`diff`]. Returns `None` if they do not fit the old value, or if the result
/// exceeds `max` bytes.
pub(super) fn apply(old: &[u8], mut edits: &[u8], max: usize) -> Option<Bytes> {
    let mut new = BytesMut::new();
    while let Some((kind, rest)) = edits.split_first() {
        let (first, rest) = number(rest)?;
        let (part, rest) = match *kind {
            COPY => {
                let (count, rest) = number(rest)?;
                let end = first.checked_add(count)?;
                (old.get(first..end)?, rest)
            }
            INSERT => rest.split_at_checked(first)?,
            _ => return None,
        };
        if part.len() > max - new.len() {
            return None;
        }
        new.put_slice(part);
        edits = rest;
    }
    Some(new.freeze())
}

fn number(bytes: &[u8]) -> Option<(usize, &[u8])> {
    let (number, rest) = bytes.split_first_chunk()?;
    let number = u64::from_le_bytes(*number);
    Some((usize::try_from(number).ok()?, rest))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const MAX: usize = 1 << 20;

    /// Pseudorandom bytes, which have no repeated blocks.
    fn noise(count: usize) -> Vec<u8> {
        let mut state = 1_u64;
        let next = |_| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (state >> 33) as u8
        };
        (0..count).map(next).collect()
    }

    #[test]
    fn size_of_edits_matches_size_of_changes() {
        let old = noise(100_000);
        let mut new = old.clone();
        new[50_000] ^= 1;
        new.splice(10_000..10_000, *b"inserted");
        new.drain(80_000..81_000);
        let edits = diff(&old, &new).unwrap();
        assert!(edits.len() < 8 * COPY_BYTES + 3 * BLOCK, "{}", edits.len());
        assert_eq!(apply(&old, &edits, MAX).unwrap(), new);
    }

    #[test]
    fn moved_part_is_copied() {
        let old = noise(100_000);
        let new = [&old[60_000..], &old[..60_000]].concat();
        let edits = diff(&old, &new).unwrap();
        assert!(edits.len() < 300, "{}", edits.len());
        assert_eq!(apply(&old, &edits, MAX).unwrap(), new);
    }

    #[test]
    fn unrelated_value_is_logged_whole() {
        let (old, new) = (vec![0; 5_000], noise(5_000));
        assert_eq!(diff(&old, &new), None);
        assert_eq!(diff(b"short", b"shorter"), None);
    }

    #[test]
    fn unchanged_value_is_one_copy() {
        let old = noise(5_000);
        assert_eq!(diff(&old, &old).unwrap().len(), COPY_BYTES);
    }

    #[test]
    fn edits_exceeding_size_limit_are_rejected() {
        let old = noise(5_000);
        let edits = diff(&old, &old).unwrap();
        assert_eq!(apply(&old, &edits, 4_999), None);
        assert_eq!(apply(&old[..4_000], &edits, MAX), None);
    }

    proptest! {
        #[test]
        fn edits_make_the_new_value(
            seed in any::<u8>(),
            changes in proptest::collection::vec((0..6_000_usize, any::<u8>(), 0..3_u8), 0..20),
        ) {
            let old: Vec<u8> = noise(6_000).iter().map(|byte| byte % (seed | 1)).collect();
            let mut new = old.clone();
            for (at, byte, kind) in changes {
                let at = at.min(new.len() - 1);
                match kind {
                    0 => new[at] = byte,
                    1 => new.insert(at, byte),
                    _ => drop(new.remove(at)),
                }
            }
            if let Some(edits) = diff(&old, &new) {
                prop_assert_eq!(apply(&old, &edits, MAX).unwrap(), new);
            }
        }

        #[test]
        fn invalid_edits_are_rejected(
            edits in proptest::collection::vec(any::<u8>(), 0..100),
        ) {
            // Invalid edits neither panic nor exceed the limit.
            let made = apply(&noise(2_000), &edits, 3_000);
            prop_assert!(made.is_none_or(|made| made.len() <= 3_000));
        }
    }
}
