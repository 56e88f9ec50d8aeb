//! The changes of a commit in a [`Batch`](super::Batch): tuples, because the names of fields and variants
//! would take most of the time to encode and decode.

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize as _, Deserializer, Serializer};
use state::{Change, Entry, Version};

/// The name, the expected version, the new version and value, and true for a removal.
type Row<Name, Value> = (Name, Option<Version>, Option<(Version, Value)>, bool);

fn to_row(change: &Change) -> Row<&str, &Bytes> {
    let new = match change {
        Change::Set { entry, .. } => Some((entry.version, &entry.value)),
        Change::Expunge { .. } | Change::Check { .. } => None,
    };
    (change.name(), change.expected(), new, matches!(change, Change::Expunge { .. }))
}

fn from_row(row: Row<String, Bytes>) -> Change {
    match row {
        (name, expected, Some((version, value)), _) => {
            Change::Set { entry: Entry { name, version, value }, expected }
        }
        (name, Some(expected), None, true) => Change::Expunge { name, expected },
        (name, expected, None, _) => Change::Check { name, expected },
    }
}

pub(super) fn serialize<S: Serializer>(
    changes: &[Change],
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(changes.iter().map(to_row))
}

pub(super) fn deserialize<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Arc<[Change]>, D::Error> {
    Ok(Vec::<Row<String, Bytes>>::deserialize(deserializer)?.into_iter().map(from_row).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::forms::record::{encode, set};
    use crate::replicated::served::Request;

    #[test]
    fn each_kind_of_change_round_trips() {
        let (name, version) = ("a".to_owned(), Version::fresh());
        let changes = vec![
            set(&name, version, vec![7], None),
            set(&name, Version::fresh(), Vec::new(), Some(version)),
            Change::Expunge { name: name.clone(), expected: version },
            Change::Check { name: name.clone(), expected: Some(version) },
            Change::Check { name, expected: None },
        ];
        let request = Request::Commit(changes.into());
        assert_eq!(libproc::decode::<Request>(&encode(&request)).unwrap(), request);
    }
}
