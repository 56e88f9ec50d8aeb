//! The stored form of posted messages, and of the other work that an entity must be running for.
//!
//! | variable | meaning |
//! | --- | --- |
//! | `work/KIND/KEY/mail/SENDER/EPOCH/N` | a letter: added by the commit of its sender, removed by that of its receiver |
//! | `work/KIND/KEY/unfinished` | the entity has stored events, and has not completed what follows them |
//! | `failed/KIND/KEY/mail/SENDER/EPOCH/N` | a letter whose handler has panicked, or was cut off |
//!
//! The order of the names is the order in which each sender has posted.

use std::collections::BTreeMap;

use libproc::__private::fnv1a;
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;
use state::{Change, Entry, Version};

use crate::record::{FORMAT, decode, encode, set};

const WORK: &str = "work/";
const FAILED: &str = "failed/";
const UNFINISHED: &str = "unfinished";
/// Sorts after everything that follows a `/` in these names.
const END: char = '~';

/// A posted message.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Letter {
    pub(crate) format: u32,
    /// Kind and key of the sender, as `KIND/KEY`.
    pub(crate) from: String,
    /// Name of the message in its protocol.
    pub(crate) message: String,
    pub(crate) body: ByteBuf,
    /// Message of the panic of its handler. `None`: the letter has not failed.
    #[serde(default)]
    pub(crate) error: Option<String>,
    /// True if its `async` handler has stored something, and has not completed.
    #[serde(default)]
    pub(crate) is_begun: bool,
}

/// A letter in the store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Posted {
    pub(crate) name: String,
    version: Version,
    pub(crate) letter: Letter,
}

/// Returns the prefix of the variables that record pending work for entities of a kind.
pub(crate) fn work_of(kind: &str) -> String {
    format!("{WORK}{kind}/")
}

/// Returns the beginning of the names of all failed letters to a kind.
pub(crate) fn failed_of(kind: &str) -> String {
    format!("{FAILED}{kind}/")
}

pub(crate) fn unfinished(kind: &str, key: &str) -> String {
    format!("{WORK}{kind}/{key}/{UNFINISHED}")
}

/// Returns the beginning of the names of the letters to an entity.
pub(crate) fn letters_to(kind: &str, key: &str) -> String {
    format!("{WORK}{kind}/{key}/mail/")
}

/// Returns the part of a letter's name that all letters with the same sender and receiver have in common.
pub(crate) fn sender_of(name: &str) -> &str {
    name.rsplitn(3, '/').last().unwrap_or(name)
}

/// Returns a position after all letters with the same sender and receiver as this one.
pub(crate) fn after_sender(name: &str) -> String {
    format!("{}/{END}", sender_of(name))
}

/// Returns the key in the name of a variable in this module.
pub(crate) fn key_of(name: &str) -> &str {
    name.split('/').nth(2).unwrap_or_default()
}

/// Returns a position after all work of an entity.
pub(crate) fn after_key(kind: &str, key: &str) -> String {
    format!("{WORK}{kind}/{key}/{END}")
}

/// Returns the keys in names of work, each with true if the entity has letters.
pub(crate) fn keys_with_work(names: &[String]) -> BTreeMap<&str, bool> {
    let mut keys = BTreeMap::new();
    for name in names {
        *keys.entry(key_of(name)).or_default() |= !name.ends_with(UNFINISHED);
    }
    keys
}

impl Letter {
    /// Returns the change that posts this letter. It has this `number` in this `epoch` of its sender.
    pub(crate) fn post(&self, (kind, key): (&str, &str), epoch: u64, number: u64) -> Change {
        let (letters, sender) = (letters_to(kind, key), fnv1a(&self.from));
        let name = format!("{letters}{sender:016x}/{epoch:016x}/{number:016x}");
        set(&name, Version::fresh(), encode(self), None)
    }
}

impl Posted {
    /// Returns `None` if the letter is damaged, or has the format of a later release.
    pub(crate) fn of(entry: &Entry) -> Option<Posted> {
        let letter: Letter = decode(&entry.value).ok()?;
        (letter.format <= FORMAT).then(|| Posted {
            name: entry.name.clone(),
            version: entry.version,
            letter,
        })
    }

    pub(crate) fn removal(&self) -> Change {
        let (name, expected) = (self.name.clone(), self.version);
        Change::Expunge { name, expected }
    }

    /// Returns the change that marks the letter as begun, and the letter after this change.
    pub(crate) fn begun(&self) -> (Change, Posted) {
        let mut begun = self.clone();
        (begun.version, begun.letter.is_begun) = (Version::fresh(), true);
        let change = set(&self.name, begun.version, encode(&begun.letter), Some(self.version));
        (change, begun)
    }

    /// Returns the changes that move a letter to the failed ones, or without an `error` back from there.
    pub(crate) fn moved(&self, error: Option<String>) -> [Change; 2] {
        let (_, rest) = self.name.split_once('/').unwrap_or_default();
        let name = format!("{}{rest}", if error.is_some() { FAILED } else { WORK });
        let letter = Letter {
            is_begun: self.letter.is_begun && error.is_some(),
            error,
            ..self.letter.clone()
        };
        [self.removal(), set(&name, Version::fresh(), encode(&letter), None)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_sort_in_the_order_of_each_sender() {
        let name = |from: &str, key, epoch, number| {
            let letter = Letter {
                format: FORMAT,
                from: from.to_owned(),
                message: "Add".to_owned(),
                body: ByteBuf::new(),
                error: None,
                is_begun: false,
            };
            letter.post(("cart", key), epoch, number).name().to_owned()
        };
        let posted = [(1, 9), (1, 10), (1, 256), (2, 0), (16, 0)];
        let names = posted.map(|(epoch, number)| name("cart/b", "a", epoch, number));
        assert!(names.is_sorted() && names[4] < after_sender(&names[0]));
        let other = name("cart/c", "a", 1, 0);
        assert!(other < names[0] || other > after_sender(&names[0]));
        assert!(unfinished("cart", "a") < after_key("cart", "a"));

        let all = [other, unfinished("cart", "a"), unfinished("cart", "mail")];
        let keys = BTreeMap::from([("a", true), ("mail", false)]);
        assert_eq!(keys_with_work(&all), keys);
    }
}
