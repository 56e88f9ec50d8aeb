//! Decides which stored values a version of a program may lose or alter. Performs no I/O.
//!
//! Each difference between a stored value and what the version reads is refused, with two exceptions:
//!
//! - The first build with a raised version may change the values of lower versions.
//! - A rebuild of a program that 0.1.6 has served may continue what that release did not notice.
//!
//! Such a build records its changes as [`Accepted`], and later builds may make only the same ones.

use libproc::__private::fnv1a;
use serde::{Deserialize, Serialize};
use small_code::{SortedMap, SortedSet};
use values::{Change, Decoder, Difference, Fields};

use crate::forms::record::{Record, decode, encode};
use crate::forms::stored_state::StoredState;

/// Number of signatures at one place, and of places, from which all count as accepted. Limits the stored size.
const SIGNATURES_MAX: usize = 64;
const PLACES_MAX: usize = 1000;
/// Maximum number of unreadable entities and posts of one kind.
const UNREADABLE_MAX: usize = 10_000;
/// The source of findings in published events. It is stored as a part of [`Accepted`].
pub(crate) const PUBLISHES: &str = "publishes";
/// Prefix of the stored place of a finding in a value of a lower version.
const EARLIER: &str = "earlier ";

/// A stored value that a version loses or alters.
pub(crate) struct Finding {
    /// `state`, `event`, [`PUBLISHES`], or the name of a message.
    source: String,
    /// True if a lower version has stored the value.
    pub(crate) is_earlier: bool,
    pub(crate) difference: Difference,
}

impl Finding {
    /// Returns a finding in the arguments of a post or a step. A raised version may convert them, but not drop them.
    pub(crate) fn in_message(name: &str, difference: Difference) -> Finding {
        Finding {
            source: name.to_owned(),
            is_earlier: matches!(difference.change, Change::Altered(_)),
            difference,
        }
    }

    /// Returns a finding in a published event. A raised version may also drop its values: unlike a post, an event can
    /// remain stored for ever.
    pub(crate) fn in_published_event(difference: Difference) -> Finding {
        Finding { source: PUBLISHES.to_owned(), is_earlier: true, difference }
    }

    /// Returns the name of the field if its value is lost. `None`: it is altered.
    pub(crate) fn lost_field(&self) -> Option<&str> {
        match &self.difference.change {
            Change::Lost(field) => Some(field),
            _ => None,
        }
    }

    /// Returns true for a lost field at the top of the state, which can be stored again beside the known ones.
    pub(crate) fn can_be_preserved(&self) -> bool {
        self.source == "state" && self.lost_field() == Some(&self.difference.path)
    }

    fn place(&self) -> String {
        let age = if self.is_earlier { EARLIER } else { "" };
        format!("{age}{} {}", self.source, self.difference.pattern)
    }
}

impl std::fmt::Display for Finding {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "a value in {:?}, which this version would ", self.difference.path)?;
        match &self.difference.change {
            Change::Altered(text) => write!(f, "change ({text})"),
            _ => f.write_str("lose"),
        }
    }
}

/// The types that one version of a kind stores.
#[derive(Debug, Clone, Copy)]
pub(crate) struct StoredTypes {
    pub(crate) version: u32,
    pub(crate) state: Decoder<'static>,
    pub(crate) event: Decoder<'static>,
}

impl StoredTypes {
    /// Returns what these types lose or alter in a stored entity that they can decode.
    pub(crate) fn findings(&self, record: &Record, past: &StoredState) -> Vec<Finding> {
        let raised_at = match self.version > record.version {
            true => u64::MAX,
            false => record.raised_at.unwrap_or(if record.version > 0 { u64::MAX } else { 0 }),
        };
        let state = past
            .snapshot
            .iter()
            .map(|state| ("state", record.before <= raised_at, &state[..], self.state));
        let events = (record.before..).zip(&past.events);
        let events =
            events.map(|(number, event)| ("event", number < raised_at, &event[..], self.event));
        let mut findings = Vec::new();
        for (source, is_earlier, stored, decoder) in state.chain(events) {
            let differences = values::changes(stored, decoder).unwrap_or_default().into_iter();
            findings.extend(differences.map(|difference| Finding {
                source: source.to_owned(),
                is_earlier,
                difference,
            }));
        }
        findings
    }
}

/// Returns the fields at the top of a stored state that were found to be lost.
pub(crate) fn unknown_fields(past: &StoredState, findings: &[Finding]) -> Fields {
    let is_unknown = |name: &str| {
        findings
            .iter()
            .any(|finding| finding.can_be_preserved() && finding.lost_field() == Some(name))
    };
    past.snapshot.as_deref().and_then(Fields::of).unwrap_or_default().filter(&is_unknown)
}

/// The changes that hosts of a kind may make. Stored in the variable `accepted/KIND`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Accepted {
    /// Highest version that has served after a check.
    pub(crate) version: u32,
    /// The [signatures](Difference::signature) at each place.
    changes: SortedMap<String, SortedSet<u64>>,
    /// Hashed names of the records and posts that an earlier release has stored and could not read itself.
    unreadable: SortedSet<u64>,
}

impl Accepted {
    /// Latest format number of the stored variable `accepted/KIND`.
    pub(crate) const FORMAT: u32 = 1;

    /// Returns the value of the variable.
    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        Fields::one("format", &encode(&Self::FORMAT)).added_to(&encode(self))
    }

    /// Returns the format of the variable with this value. 0.1.7 has stored format 1 without its number.
    pub(crate) fn format_of(value: &[u8]) -> u32 {
        #[derive(Deserialize)]
        struct Numbered {
            format: u32,
        }
        decode::<Numbered>(value).map_or(1, |numbered| numbered.format)
    }

    pub(crate) fn covers(&self, finding: &Finding) -> bool {
        match self.changes.get(&finding.place()) {
            Some(known) => {
                known.len() >= SIGNATURES_MAX || known.contains(&finding.difference.signature)
            }
            None => self.changes.len() >= PLACES_MAX && finding.is_earlier,
        }
    }

    pub(crate) fn merge(&mut self, other: &Accepted) {
        self.version = self.version.max(other.version);
        self.unreadable.extend(&other.unreadable);
        for (place, signatures) in &other.changes {
            self.changes.entry(place.clone()).or_default().extend(signatures);
        }
    }

    /// Returns the places of the changes, for the log.
    pub(crate) fn places(&self) -> Vec<String> {
        self.changes.keys().map(|place| describe(place)).collect()
    }
}

/// Returns a readable form of a stored [place](Finding::place).
fn describe(place: &str) -> String {
    let place = place.strip_prefix(EARLIER).unwrap_or(place);
    let (source, field) = place.split_once(' ').unwrap_or((place, ""));
    let source = match source {
        "state" => "the state".to_owned(),
        "event" => "stored events".to_owned(),
        PUBLISHES => "published events".to_owned(),
        message => format!("the arguments of {message}"),
    };
    if field.is_empty() { source } else { format!("`{field}` in {source}") }
}

/// Judges the findings of one kind during a check.
pub(crate) struct Judge {
    pub(crate) earlier: Accepted,
    /// The further changes that this check has accepted.
    pub(crate) added: Accepted,
    pub(crate) is_version_raised: bool,
    /// True if only releases up to 0.1.6 have served the kind, and possibly with the same types.
    may_be_rebuild: bool,
    /// True if, in addition, their types are known to have had the same names.
    is_rebuild: bool,
}

impl Judge {
    /// `earlier`: `None` if the store has no such variable. `has_served`: types with the same names have, or `None`
    /// if that is unknown.
    pub(crate) fn new(version: u32, earlier: Option<Accepted>, has_served: Option<bool>) -> Judge {
        let may_be_rebuild = earlier.is_none() && has_served != Some(false);
        let (is_rebuild, earlier) =
            (may_be_rebuild && has_served.is_some(), earlier.unwrap_or_default());
        Judge {
            is_version_raised: version > earlier.version,
            may_be_rebuild,
            is_rebuild,
            earlier,
            added: Accepted::default(),
        }
    }

    pub(crate) fn accepts(&mut self, finding: &Finding) -> bool {
        if self.earlier.covers(finding) || self.added.covers(finding) {
            return true;
        }
        let is_allowed = self.is_version_raised && finding.is_earlier
            || self.may_be_rebuild && finding.lost_field().is_none();
        if is_allowed {
            self.added
                .changes
                .entry(finding.place())
                .or_default()
                .insert(finding.difference.signature);
        }
        is_allowed
    }

    /// Returns true if the program may start although it cannot decode this variable. `may_be_own`: the error does not
    /// point to a change of the types.
    pub(crate) fn tolerates_unreadable(&mut self, name: &str, may_be_own: bool) -> bool {
        if self.is_rebuild && may_be_own && self.added.unreadable.len() < UNREADABLE_MAX {
            self.added.unreadable.insert(fnv1a(name));
        }
        [&self.earlier, &self.added]
            .iter()
            .any(|accepted| accepted.unreadable.contains(&fnv1a(name)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn places_are_described_by_field_and_source() {
        assert_eq!(describe("earlier publishes a"), "`a` in published events");
        assert_eq!(describe("state first name"), "`first name` in the state");
        assert_eq!(describe("earlier Pay sum"), "`sum` in the arguments of Pay");
        assert_eq!(describe("event "), "stored events");
    }
}
