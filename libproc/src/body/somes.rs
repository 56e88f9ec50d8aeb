//! Preserves a `Some` around a nil, as in `Some(None)` and `Some(())`. MessagePack has the same byte for `None`.
//!
//! A body with such values gets a trailer: [`TRAILER`], a list with one number for each `Some`, and [`SOME`]. A number
//! is the distance in bytes of its nil from the previous one, or from the start. Releases up to 0.1.7 ignore all bytes
//! after the value, so they still accept the body.
//!
//! The receiver decodes a copy of the body, with a [`SOME`] inserted at each of these places.

use small_code::SortedSet;

use super::encoder::{Encoder, Shape};
use super::values::{Decoder, Found};
use super::{DEPTH_MAX, NIL};

/// The marker that MessagePack does not use.
pub(super) const SOME: u8 = 0xc1;
/// Start of a trailer. The crate `values` uses the second bytes 0 to 4.
const TRAILER: [u8; 2] = [SOME, 5];

/// Decodes a body, and encodes the result. Returns false if either fails.
pub(super) type RoundTrip = fn(&[u8], &mut Encoder<'_>) -> bool;

impl Encoder<'_> {
    /// Appends the trailer of the body that begins at `start`.
    #[cold]
    pub(super) fn append_trailer(&mut self, start: usize) {
        self.bytes.extend_from_slice(&TRAILER);
        self.header(Shape::List, self.somes.len());
        let mut previous = start;
        for index in std::mem::take(&mut self.somes) {
            self.unsigned((index - previous) as u64);
            previous = index;
        }
        self.bytes.push(SOME);
    }

    /// Appends a trailer for the fields that need one. Returns false if a `Some` would be lost anyway.
    ///
    /// A field can restore its own `Some` with `deserialize_with`, as is usual in patches. It must not get a second
    /// one.
    #[cold]
    pub(super) fn append_checked_trailer(&mut self, start: usize, round_trip: RoundTrip) -> bool {
        let (count, mut bytes) = (self.somes.len(), Vec::new());
        let mut copy = Encoder::new(&mut bytes);
        if round_trip(&self.bytes[start..], &mut copy) && !copy.somes.is_empty() {
            let mut field = fields(copy.bytes, 0);
            let restored: SortedSet<_> = copy.somes.iter().map(|index| field(*index)).collect();
            let mut field = fields(self.bytes, start);
            self.somes.retain(|index| !restored.contains(&field(*index)));
        }
        if self.somes.is_empty() {
            return copy.somes.len() >= count;
        }
        self.append_trailer(start);
        copy.bytes.clear();
        copy.somes.clear();
        // Only the number is compared, because the copy of a hash map has another order.
        round_trip(&self.bytes[start..], &mut copy) && copy.somes.len() >= count
    }
}

/// Returns a function that finds the field name before the value at an index. Call it with ascending indexes.
fn fields<'a>(bytes: &'a [u8], start: usize) -> impl FnMut(usize) -> Option<&'a [u8]> {
    let (mut decoder, mut name) = (Decoder { rest: &bytes[start..], depth: 0 }, None);
    move |index| {
        while bytes.len() - decoder.rest.len() < index {
            name = match decoder.find().ok()? {
                Found::Text(text) => Some(text),
                _ => None,
            };
        }
        name
    }
}

/// Returns the body with a [`SOME`] at each place that its trailer lists. `None`: it has no valid trailer.
#[cold]
pub(super) fn expanded(body: &[u8]) -> Option<Vec<u8>> {
    let mut decoder = Decoder { rest: body, depth: 0 };
    decoder.skip().ok()?;
    let mut value = &body[..body.len() - decoder.rest.len()];
    decoder.rest = decoder.rest.strip_prefix(&TRAILER)?;
    let Ok(Found::List(count)) = decoder.find() else { return None };
    let mut expanded = Vec::with_capacity(body.len());
    for _ in 0..count {
        let Ok(Found::Positive(distance)) = decoder.find() else { return None };
        expanded.extend_from_slice(value.split_off(..usize::try_from(distance).ok()?)?);
        expanded.push(SOME);
    }
    expanded.extend_from_slice(value);
    Some(expanded)
}

impl Decoder<'_> {
    /// Returns true if a nil follows, after any further [`SOME`]. Their number is limited, because each uses stack
    /// space.
    #[cold]
    pub(super) fn is_nil_ahead(&self) -> bool {
        self.rest.iter().take(DEPTH_MAX as usize).find(|byte| **byte != SOME) == Some(&NIL)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;
    use std::fmt::Debug;

    use serde::de::DeserializeOwned;
    use serde::{Deserialize, Deserializer, Serialize};
    use serde_json::Value;

    use super::*;
    use crate::body::{decode, encode, encode_checked};

    /// Checks that a value arrives unchanged, and begins with the bytes of earlier releases. Returns its trailer.
    fn trailer<T: Serialize + DeserializeOwned + PartialEq + Debug>(value: &T) -> Vec<u8> {
        let mut frame = vec![NIL; 3];
        assert!(encode_checked(value, &mut frame), "{value:?}");
        assert_eq!(decode::<T>(&frame[3..]).ok().as_ref(), Some(value));
        let plain = rmp_serde::to_vec_named(value).expect("encoding succeeds");
        frame[3..].strip_prefix(&plain[..]).expect("the value keeps its bytes").to_vec()
    }

    fn encoded(value: &impl Serialize) -> Vec<u8> {
        let mut body = Vec::new();
        assert!(encode(value, &mut body));
        body
    }

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Chain(Option<Box<Chain>>);

    fn chain(length: u32) -> Chain {
        (0..length).fold(Chain(None), |rest, _| Chain(Some(Box::new(rest))))
    }

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(tag = "kind")]
    enum Tagged {
        Open {
            limit: Option<Option<u8>>,
            #[serde(flatten)]
            rest: HashMap<String, Option<Value>>,
        },
    }

    fn tagged(fields: u8) -> Tagged {
        let field = |number: u8| (number.to_string(), (number % 3 == 1).then_some(Value::Null));
        Tagged::Open { limit: Some(None), rest: (0..fields).map(field).collect() }
    }

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(bound(deserialize = "T: Deserialize<'de>"))]
    struct Patch<T> {
        #[serde(default, deserialize_with = "present", skip_serializing_if = "Option::is_none")]
        name: Option<Option<T>>,
    }

    fn present<'de, T: Deserialize<'de>, D: Deserializer<'de>>(
        from: D,
    ) -> Result<Option<T>, D::Error> {
        T::deserialize(from).map(Some)
    }

    #[test]
    fn some_around_nil_arrives_unchanged() {
        let nested = [None, Some(None), Some(Some(None)), Some(Some(Some(7)))];
        assert_eq!(trailer(&nested), [0xc1, 5, 0x93, 2, 1, 0, 0xc1]);
        trailer(&Some(()));
        trailer(&Ok::<_, ()>(Some(Value::Null)));
        trailer(&chain(DEPTH_MAX));
        trailer(&(Some(()), "x".repeat(70_000), tagged(3), tagged(40), Some(())));
    }

    #[test]
    fn other_values_have_no_trailer() {
        assert!(trailer(&(None::<()>, Some([()]), Some(NIL), SOME)).is_empty());
        assert!(trailer(&serde_bytes::ByteBuf::from(encoded(&Some(())))).is_empty());
    }

    #[test]
    fn field_that_restores_its_some_gets_no_second_one() {
        let patch = Patch::<u8> { name: Some(None) };
        assert!(trailer(&patch).is_empty());
        assert!(trailer(&Patch::<Value> { name: Some(None) }).is_empty());
        assert_eq!(decode(&encoded(&patch)).ok().as_ref(), Some(&patch));
        trailer(&(Some(()), patch, tagged(3)));
    }

    #[test]
    fn value_that_would_lose_a_some_is_rejected() {
        assert!(!encode_checked(&chain(DEPTH_MAX + 1), &mut Vec::new()));
        assert!(!encode_checked(&Patch { name: Some(Some(())) }, &mut Vec::new()));
    }

    #[test]
    fn other_version_of_a_type_accepts_the_trailer() {
        #[derive(Debug, PartialEq, Deserialize)]
        struct Earlier<T> {
            limit: Option<T>,
        }
        let body = encoded(&tagged(5));
        assert_eq!(decode(&body).ok(), Some(Earlier { limit: Some(None::<u8>) }));
        assert_eq!(decode(&body).ok(), Some(Earlier { limit: None::<u8> }));
    }

    #[test]
    fn invalid_trailer_is_ignored() {
        let deep = [vec![0xdc, 0xff, 0xff], vec![0; 0xffff]].concat();
        for list in [&[0x91, 1][..], &[0x91, 9], &[0x92, 0], &[0xdd, 255, 255, 255, 255], &deep] {
            let body = [&[NIL][..], &TRAILER, list, &[SOME]].concat();
            assert_eq!(decode(&body).ok(), Some(chain(0)));
            assert_eq!(decode(&body).ok(), Some(Value::Null));
        }
    }
}
