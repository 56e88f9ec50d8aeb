//! The initial state of entities that have stored only events or timers.
//!
//! An entity stores its default state with its first change. Releases up to 0.1.6 did not, so a new `Default` would
//! change their entities. The first later host of a kind therefore records its default in the variable `defaults/KIND`.
//!
//! Format 1 is only the encoded state, as 0.1.7 reads it. Later formats begin with [`NUMBERED`] and a byte with their
//! number.

use serde::Serialize;
use serde::de::DeserializeOwned;
use values::{Fields, Purpose};

/// Latest format number of the stored variable `defaults/KIND`.
pub(crate) const FORMAT: u32 = 1;
/// Bytes with which no encoded state begins.
const NUMBERED: &[u8] = &[0xc1, 0];

/// Returns the format of the variable with this value.
pub(crate) fn format_of(value: &[u8]) -> u32 {
    value.strip_prefix(NUMBERED).and_then(<[u8]>::first).map_or(1, |number| (*number).into())
}

pub(crate) fn name_of(kind: &str) -> String {
    format!("defaults/{kind}")
}

fn encoded<A: Default + Serialize + DeserializeOwned>(state: &A) -> Option<Vec<u8>> {
    values::encode(state, Purpose::Stored).ok()
}

/// Returns the value of the variable: the default state without its random fields, which entities must not share.
/// `None`: there is nothing to record.
pub(crate) fn to_record<A: Default + Serialize + DeserializeOwned>() -> Option<Vec<u8>> {
    let default = || std::panic::catch_unwind(|| encoded(&A::default())).ok()?;
    let (first, second) = (default()?, default()?);
    match Fields::of(&first).zip(Fields::of(&second)) {
        Some((first, second)) => Some(first.shared_with(&second).to_struct()),
        None => (first == second).then_some(first),
    }
}

/// Returns the state before the first event. `recorded`: the value of the variable, if it applies.
pub(crate) fn initial<A: Default + Serialize + DeserializeOwned>(
    recorded: Option<&[u8]>,
) -> Result<A, values::Error> {
    let default = A::default();
    let Some((recorded, own)) = recorded.and_then(|recorded| Some((recorded, encoded(&default)?)))
    else {
        return Ok(default);
    };
    let Some((recorded, fields)) = Fields::of(recorded).zip(Fields::of(&own)) else {
        return if recorded == own { Ok(default) } else { values::decode(recorded) };
    };
    let unchanged = recorded.clone().shared_with(&fields);
    let changed = recorded.filter(&|name| fields.has(name) && !unchanged.has(name));
    // Decoding would reset the skipped fields.
    if changed.is_empty() { Ok(default) } else { values::decode(&changed.added_to(&own)) }
}
