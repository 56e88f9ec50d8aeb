//! Bytes in messages that are not copied on arrival.

use std::cell::RefCell;
use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::num::NonZeroU64;
use std::ops::Deref;

use bytes::Bytes;
use serde::de::{Deserialize, Deserializer, Error, SeqAccess, Visitor};
use serde::ser::{Serialize, Serializer};
use triomphe::Arc;

use crate::calls::{handle_of_number, number_of_handle};

/// Maximum length, in bytes, at which a blob is copied. That is about as cheap, and does not keep
/// the read buffer alive.
const COPIED: usize = 64;
/// Minimum length, in bytes, at which the encoding of a call refers to a blob instead of copying it.
const LARGE: usize = 128 << 10;
/// Beginning of the bytes that stand for a blob in a call within one node. Its number follows. Together they are longer
/// than a blob that is copied, and therefore never delay the decoding of those.
const HANDLE: &[u8; COPIED] = b"libproc: this is not a blob, but refers to the one with number: ";
/// Maximum capacity reserved for a list of numbers before it is read, in bytes.
const TRUSTED: usize = 4096;

/// Bytes as part of a message. Cloning is cheap, and receiving them from another node does not copy
/// them.
///
/// A received blob of more than 64 bytes shares the read buffer it arrived in, and keeps that
/// buffer in memory: up to 128 KiB, or one larger message. To store a few of many blobs for a long
/// time, store a [`detached`](Blob::detached) copy.
///
/// Encoded like `serde_bytes::ByteBuf`.
///
/// Consists of two words, which fit into registers. A larger value is copied several times while a
/// message is decoded, and each copy waits until the one before has reached the processor's cache.
#[derive(Clone)]
pub struct Blob {
    /// `None`: empty.
    buffer: Option<Arc<Buffer>>,
    /// For a part of a read buffer: its start in the upper and its length in the lower half. For a
    /// short copy: its length. Unused otherwise.
    ///
    /// Never zero, so that an `Option<Blob>` has two words too, and an answer holds it without an allocation.
    place: NonZeroU64,
}

enum Buffer {
    /// The bytes of one blob and its clones.
    Whole(Bytes),
    /// A read buffer, of which each blob is a part.
    Read(Bytes),
    /// A copy of a short blob.
    Short([u8; COPIED]),
}

impl Blob {
    /// Returns a copy that does not keep a read buffer in memory.
    #[must_use]
    pub fn detached(&self) -> Blob {
        Blob::from(self.to_vec())
    }

    #[inline]
    fn new(buffer: Option<Arc<Buffer>>, place: u64) -> Blob {
        Blob { buffer, place: NonZeroU64::new(place).unwrap_or(NonZeroU64::MIN) }
    }

    /// Copies `bytes`, which must not be empty.
    fn short(bytes: &[u8]) -> Blob {
        let mut copy = [0; COPIED];
        copy[..bytes.len()].copy_from_slice(bytes);
        Blob::new(Some(Arc::new(Buffer::Short(copy))), bytes.len() as u64)
    }

    #[inline]
    fn range(&self) -> std::ops::Range<usize> {
        let start = (self.place.get() >> 32) as usize;
        start..start + self.place.get() as u32 as usize
    }
}

impl Default for Blob {
    #[inline]
    fn default() -> Blob {
        Blob::new(None, 0)
    }
}

impl Deref for Blob {
    type Target = [u8];
    #[inline]
    fn deref(&self) -> &[u8] {
        match self.buffer.as_deref() {
            None => &[],
            Some(Buffer::Whole(bytes)) => bytes,
            Some(Buffer::Read(bytes)) => &bytes[self.range()],
            Some(Buffer::Short(bytes)) => &bytes[self.range()],
        }
    }
}

impl AsRef<[u8]> for Blob {
    fn as_ref(&self) -> &[u8] {
        self
    }
}

impl PartialEq for Blob {
    fn eq(&self, other: &Blob) -> bool {
        **self == **other
    }
}

impl Eq for Blob {}

impl PartialOrd for Blob {
    fn partial_cmp(&self, other: &Blob) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Blob {
    fn cmp(&self, other: &Blob) -> Ordering {
        (**self).cmp(other)
    }
}

impl Hash for Blob {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (**self).hash(state);
    }
}

impl From<Vec<u8>> for Blob {
    fn from(bytes: Vec<u8>) -> Blob {
        Blob::from(Bytes::from(bytes))
    }
}

impl From<Bytes> for Blob {
    fn from(bytes: Bytes) -> Blob {
        let buffer = (!bytes.is_empty()).then(|| Arc::new(Buffer::Whole(bytes)));
        Blob::new(buffer, 0)
    }
}

impl From<Blob> for Bytes {
    fn from(blob: Blob) -> Bytes {
        match blob.buffer.as_deref() {
            None => Bytes::new(),
            Some(Buffer::Whole(bytes)) => bytes.clone(),
            Some(Buffer::Read(bytes)) => bytes.slice(blob.range()),
            Some(Buffer::Short(bytes)) => Bytes::copy_from_slice(&bytes[blob.range()]),
        }
    }
}

impl fmt::Debug for Blob {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&Bytes::from(self.clone()), f)
    }
}

impl Serialize for Blob {
    #[inline]
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let bytes: &[u8] = self;
        if bytes.len() > COPIED
            && let Some(number) = number_of_handle(self, (bytes.as_ptr().addr(), bytes.len()))
        {
            return serializer.serialize_bytes(&[HANDLE, &number.to_le_bytes()[..]].concat());
        }
        let _lent = (bytes.len() >= LARGE).then(|| lend(self));
        serializer.serialize_bytes(bytes)
    }
}

/// Lets [`lent_bytes`] find a blob, until the returned guard is dropped.
#[cold]
fn lend(blob: &Blob) -> impl Drop + use<> {
    struct Lent;
    impl Drop for Lent {
        #[cold]
        fn drop(&mut self) {
            LENT.take();
        }
    }
    LENT.set(Some(blob.clone()));
    Lent
}

/// Returns `bytes` for a serializer to keep. They are copied, unless they are those of the large blob that is being
/// serialized.
#[must_use]
pub fn lent_bytes(bytes: &[u8]) -> Bytes {
    let lent = LENT.take().filter(|blob| std::ptr::eq::<[u8]>(&**blob, bytes));
    lent.map_or_else(|| Bytes::copy_from_slice(bytes), Bytes::from)
}

impl<'de> Deserialize<'de> for Blob {
    #[inline]
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Blob, D::Error> {
        deserializer.deserialize_byte_buf(Reading)
    }
}

struct Reading;

impl<'de> Visitor<'de> for Reading {
    type Value = Blob;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("bytes")
    }

    #[inline]
    fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<Blob, E> {
        Ok(part(bytes))
    }

    fn visit_byte_buf<E: Error>(self, bytes: Vec<u8>) -> Result<Blob, E> {
        Ok(of_handle(&bytes).unwrap_or_else(|| bytes.into()))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Blob, E> {
        self.visit_bytes(text.as_bytes())
    }

    // Formats without a type for bytes, such as JSON, encode them as a list of numbers.
    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Blob, A::Error> {
        let room = list.size_hint().unwrap_or(0).min(TRUSTED);
        let mut bytes = Vec::with_capacity(room);
        while let Some(byte) = list.next_element()? {
            bytes.push(byte);
        }
        Ok(bytes.into())
    }
}

/// Bytes being decoded on a thread.
#[derive(Default)]
struct Arrived {
    bytes: Bytes,
    /// `bytes`, as blobs share them. `None`: no blob has been decoded yet.
    buffer: Option<Arc<Buffer>>,
    /// Blobs that are returned in place of equal bytes from another source.
    known: Vec<Blob>,
}

thread_local! {
    /// The large blob that is being serialized on this thread.
    static LENT: RefCell<Option<Blob>> = const { RefCell::new(None) };
    /// Bytes being decoded on this thread that blobs may share.
    static ARRIVED: RefCell<Arrived> = const {
        RefCell::new(Arrived { bytes: Bytes::new(), buffer: None, known: Vec::new() })
    };
}

/// Makes blobs that are decoded on this thread share `arrived`, until the returned guard is
/// dropped.
pub(crate) fn share(arrived: &Bytes) -> impl Drop + use<> {
    Shared(ARRIVED.replace(Arrived { bytes: arrived.clone(), ..Arrived::default() }))
}

/// Makes blobs that are decoded on this thread share the memory of an equal one among `known`, until the returned guard
/// is dropped.
#[must_use]
pub fn share_equal(known: Vec<Blob>) -> impl Drop {
    Shared(ARRIVED.replace(Arrived { known, ..Arrived::default() }))
}

/// Restores the bytes that were shared before.
struct Shared(Arrived);

impl Drop for Shared {
    fn drop(&mut self) {
        ARRIVED.set(std::mem::take(&mut self.0));
    }
}

#[inline]
pub(crate) fn part(bytes: &[u8]) -> Blob {
    if bytes.len() <= COPIED {
        return match bytes {
            [] => Blob::default(),
            _ => Blob::short(bytes),
        };
    }
    ARRIVED.with_borrow_mut(|Arrived { bytes: all, buffer, known }| {
        // Bytes from another source are outside the buffer.
        let start = bytes.as_ptr().addr().wrapping_sub(all.as_ptr().addr());
        let end = start.wrapping_add(bytes.len());
        if start > end || end > all.len().min(u32::MAX as usize) {
            return known_or_copied(known, bytes);
        }
        let buffer = buffer.get_or_insert_with(|| read_buffer(all));
        Blob::new(Some(buffer.clone()), (start as u64) << 32 | bytes.len() as u64)
    })
}

#[cold]
#[inline(never)]
fn read_buffer(bytes: &Bytes) -> Arc<Buffer> {
    Arc::new(Buffer::Read(bytes.clone()))
}

#[cold]
fn known_or_copied(known: &[Blob], bytes: &[u8]) -> Blob {
    let equal = || known.iter().find(|blob| ***blob == *bytes).cloned();
    of_handle(bytes).or_else(equal).unwrap_or_else(|| Blob::from(bytes.to_vec()))
}

/// Returns the blob for which these bytes stand in a call within one node.
fn of_handle(bytes: &[u8]) -> Option<Blob> {
    let number = bytes.strip_prefix(HANDLE)?.try_into().ok()?;
    handle_of_number(usize::from_le_bytes(number))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg(target_pointer_width = "64")]
    fn answer_holds_a_blob_without_an_allocation() {
        assert!(!crate::asker::answer(Blob::default()).is_heap());
    }

    fn lies_in(part: &[u8], whole: &[u8]) -> bool {
        whole.as_ptr_range().contains(&part.as_ptr())
    }

    #[test]
    fn long_blobs_share_the_read_buffer() {
        for (length, shared) in [(0, false), (COPIED, false), (COPIED + 1, true)] {
            let sent = Blob::from(vec![7; length]);
            let body = Bytes::from(rmp_serde::to_vec_named(&sent).expect("encoding succeeds"));
            let read = || -> Blob { crate::body::decode(&body).expect("decoding succeeds") };
            let sharing = share(&body);
            assert_eq!(read(), sent);
            assert_eq!(lies_in(&read(), &body), shared, "{length}");
            assert!(!lies_in(&read().detached(), &body));
            let elsewhere = body.to_vec();
            let other: Blob = crate::body::decode(&elsewhere).expect("decoding succeeds");
            assert!(other == sent && !lies_in(&other, &elsewhere) && !lies_in(&other, &body));
            drop(sharing);
            assert!(!lies_in(&read(), &body));
        }
    }

    #[test]
    fn blobs_are_encoded_like_other_bytes() {
        let bytes: Vec<u8> = (0..=255).cycle().take(1000).collect();
        let body = rmp_serde::to_vec(&serde_bytes::Bytes::new(&bytes)).expect("encoding succeeds");
        let blob: Blob = rmp_serde::from_slice(&body).expect("decoding succeeds");
        assert_eq!(*blob, bytes);
        assert_eq!(rmp_serde::to_vec(&blob).expect("encoding succeeds"), body);
        let text = serde_json::to_string(&blob).expect("encoding succeeds");
        assert_eq!(serde_json::from_str::<Blob>(&text).expect("decoding succeeds"), blob);
        assert!(serde_json::from_str::<Blob>("[256]").is_err());
    }
}
