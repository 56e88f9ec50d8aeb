//! Finds stored values that a type ignores, as after a field was renamed. Performs no I/O.
//!
//! The value is decoded and encoded again. A field that is then missing may still have been read, under an alias. So
//! its value is replaced by a probe: only a type that ignores the field accepts this, and does not write it back.
//! Unlike a deserializer that reports skipped fields, this also works with `#[serde(flatten)]` and `#[serde(tag = …)]`.

use std::collections::{HashMap, HashSet};

use serde::Serialize;
use serde::de::{DeserializeOwned, IgnoredAny};

use crate::encoded_fields::EncodedFields;
use crate::opening::StoredState;
use crate::record::decode;

/// MessagePack of `["probe:lost-value", true]`, and the text in it.
const PROBE: &[u8] = b"\x92\xb0probe:lost-value\xc3";
const PROBE_TEXT: &[u8] = b"probe:lost-value";
const NIL: &[u8] = b"\xc0";
const EMPTY_MAP: &[u8] = b"\x80";
/// Maximum number of probes for one value. Each one decodes all of it.
const PROBES_MAX: usize = 100;

/// Decodes a value, and encodes it again. Returns the text of the decoder's error if that fails.
#[doc(hidden)]
pub type Recode = fn(&[u8]) -> Result<Vec<u8>, String>;

/// The [`Recode`] of a state, an event or stored arguments.
#[doc(hidden)]
pub fn recode<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> Result<Vec<u8>, String> {
    let value: T = decode(bytes).map_err(|error| error.to_string())?;
    rmp_serde::to_vec_named(&value).map_err(|error| error.to_string())
}

/// Returns the name of a field that has a value in `stored`, and that `recode` ignores.
pub(crate) fn lost_field(stored: &[u8], recode: Recode) -> Option<String> {
    let written = recode(stored).ok()?;
    let mut probed = HashSet::new();
    let mut pending = vec![(stored, &written[..], 0_u32)];
    while let Some((before, after, depth)) = pending.pop() {
        if before == after {
            continue;
        }
        let kept: HashMap<_, _> = entries(after).into_iter().collect();
        for (name, value) in entries(before) {
            let kept = kept.get(name).copied();
            if kept.is_none()
                && value != NIL
                && probed.len() < PROBES_MAX
                && probed.insert((name, depth))
                && is_ignored(stored, value, recode)
            {
                return Some(decode(name).unwrap_or_else(|_| "(without a name)".to_owned()));
            }
            pending.push((value, kept.unwrap_or(NIL), depth + 1));
        }
        let kept = items(after).into_iter().chain(std::iter::repeat(NIL));
        pending.extend(items(before).into_iter().zip(kept).map(|(a, b)| (a, b, depth + 1)));
    }
    None
}

/// Returns the fields at the top of a stored state that `state` ignores, which can be stored again beside its own.
/// Fails with the name of a field if another value would be lost.
pub(crate) fn unknown_fields(
    past: &StoredState,
    state: Recode,
    event: Recode,
) -> Result<EncodedFields, String> {
    if let Some(field) = past.events.iter().find_map(|stored| lost_field(stored, event)) {
        return Err(field);
    }
    let Some(stored) = past.snapshot.as_deref() else { return Ok(EncodedFields::default()) };
    let written = state(stored).unwrap_or_default();
    let is_written = |name| entries(&written).iter().any(|(own, _)| *own == name);
    let (unknown, known): (Vec<_>, Vec<_>) = entries(stored)
        .into_iter()
        .partition(|(name, value)| !is_written(*name) && is_ignored(stored, value, state));
    let rest = match unknown.is_empty() {
        true => stored.to_vec(),
        false => EncodedFields::of(&known).added_to(EMPTY_MAP),
    };
    lost_field(&rest, state).map_or_else(|| Ok(EncodedFields::of(&unknown)), Err)
}

/// Returns true if `recode` ignores `value`, which is a part of `stored`.
fn is_ignored(stored: &[u8], value: &[u8], recode: Recode) -> bool {
    let start = value.as_ptr().addr() - stored.as_ptr().addr();
    let probed = [&stored[..start], PROBE, &stored[start + value.len()..]].concat();
    recode(&probed).is_ok_and(|it| !it.windows(PROBE_TEXT.len()).any(|text| text == PROBE_TEXT))
}

/// Returns the encoded keys and values of a map. Empty for other values.
fn entries(value: &[u8]) -> Vec<(&[u8], &[u8])> {
    let parts = match value {
        [0x80..=0x8f, rest @ ..] | [0xde, _, _, rest @ ..] | [0xdf, _, _, _, _, rest @ ..] => {
            split(rest)
        }
        _ => Vec::new(),
    };
    parts.chunks_exact(2).map(|entry| (entry[0], entry[1])).collect()
}

/// Returns the encoded items of an array. Empty for other values.
fn items(value: &[u8]) -> Vec<&[u8]> {
    match value {
        [0x90..=0x9f, rest @ ..] | [0xdc, _, _, rest @ ..] | [0xdd, _, _, _, _, rest @ ..] => {
            split(rest)
        }
        _ => Vec::new(),
    }
}

/// Splits a sequence of encoded values.
fn split(mut rest: &[u8]) -> Vec<&[u8]> {
    let mut values = Vec::new();
    loop {
        let start = rest;
        if rest.is_empty() || rmp_serde::from_read::<_, IgnoredAny>(&mut rest).is_err() {
            return values;
        }
        values.push(&start[..start.len() - rest.len()]);
    }
}

#[cfg(test)]
mod tests {
    use serde::Deserialize;
    use serde_json::{Value, json};

    use super::*;
    use crate::record::encode;

    #[derive(Serialize, Deserialize)]
    struct Contact {
        #[serde(alias = "phone")]
        mobile: Option<String>,
        mail: Option<String>,
    }

    #[derive(Serialize, Deserialize)]
    #[serde(tag = "type")]
    enum Tagged {
        Moved { city: Option<String> },
    }

    #[derive(Serialize, Deserialize)]
    struct Customer {
        #[serde(flatten)]
        own: Contact,
        #[serde(default, alias = "friends")]
        others: HashMap<String, Vec<Contact>>,
        last: Option<Tagged>,
        #[serde(default, alias = "notes")]
        anything: Value,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        tags: Vec<String>,
        #[serde(skip_deserializing)]
        derived: u32,
    }

    fn lost(stored: &Value) -> Option<String> {
        recode::<Customer>(&encode(stored)).unwrap();
        lost_field(&encode(stored), recode::<Customer>)
    }

    #[test]
    fn ignored_value_is_found_at_any_depth() {
        let many: Vec<_> = (0..300).map(|_| json!({"phone": "1"})).collect();
        for stored in [
            json!({"email": "a@example.org"}),
            json!({"email": 0}),
            json!({"others": {"bob": [{"mail": "b"}, {"email": "b"}]}}),
            json!({"friends": {"bob": [{"email": "b"}]}}),
            json!({"others": {"bob": [{"email": "b"}], "eve": many}}),
            json!({"last": {"type": "Moved", "email": "b"}}),
        ] {
            assert_eq!(lost(&stored).as_deref(), Some("email"), "{stored}");
        }
    }

    #[test]
    fn aliases_and_missing_values_are_not_lost() {
        for stored in [
            json!({}),
            json!({"email": null, "tags": [], "derived": 7}),
            json!({"phone": "1", "friends": {"bob": [{"phone": "2"}]}}),
            json!({"notes": {"any": ["thing"]}, "last": {"type": "Moved", "city": "Oslo"}}),
        ] {
            assert_eq!(lost(&stored), None, "{stored}");
        }
    }
}
