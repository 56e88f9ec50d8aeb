//! The stored form of posted messages, and of the other work that an entity must be running for.
//!
//! | variable | meaning |
//! | --- | --- |
//! | `work/KIND/KEY/mail/SENDER/EPOCH/N` | a letter: added by the commit of its sender, removed by that of its receiver |
//! | `work/KIND/KEY/unfinished` | the entity has stored events, and has not completed what follows them |
//! | `failed/KIND/KEY/mail/SENDER/EPOCH/N` | a letter whose handler has panicked, was cut off, or keeps ending its host |
//!
//! The order of the names is the order in which each sender has posted.

use std::collections::BTreeMap;

use libproc::__private::fnv1a;
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;
use state::{Change, Entry, Version};

use crate::error::{Kind, decode_kind};
use crate::level::Level;
use crate::record::{FORMAT, encode, encode_with, set};
use crate::stuck::shortened;

pub(crate) const WORK: &str = "work/";
pub(crate) const FAILED: &str = "failed/";
/// Sender of the requests of operators.
pub(crate) const OPERATOR: &str = "(operator)";
const UNFINISHED: &str = "unfinished";
/// Reason why [`Posted::of`] returns `None`.
pub(crate) const LATER_FORMAT: &str = "it is damaged, or has the format of a later release";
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
    /// Why the letter has failed, or why its receiver cannot decode it. `None`: neither.
    #[serde(default)]
    pub(crate) error: Option<String>,
    /// True if its `async` handler has stored something, and has not completed.
    #[serde(default)]
    pub(crate) is_begun: bool,
    /// When it was posted or retried, in milliseconds since 1970. 0: an earlier release has written it.
    #[serde(default)]
    pub(crate) posted_ms: u64,
    /// Number of its [counted attempts](crate::attempts).
    #[serde(default)]
    pub(crate) attempts: u32,
    /// Receives the reply. `None`: it is discarded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) then: Option<Continuation>,
}

/// A message that is posted when a reply or the result of a step is known.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Continuation {
    #[serde(deserialize_with = "decode_kind")]
    pub(crate) kind: Kind,
    /// Escaped key of its receiver.
    pub(crate) key: String,
    pub(crate) message: String,
    /// The message without the field for the reply.
    pub(crate) body: ByteBuf,
    pub(crate) field: String,
}

impl Continuation {
    /// Returns the whole message.
    pub(crate) fn body_with(&self, reply: &[u8]) -> Vec<u8> {
        values::Fields::one(&self.field, reply).added_to(&self.body)
    }

    /// Returns its approximate stored size in bytes.
    pub(crate) fn size(&self) -> usize {
        self.kind.len() + self.key.len() + self.message.len() + self.body.len() + self.field.len()
    }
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
    [WORK, kind, "/", key, "/mail/"].concat()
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

/// Returns the kind and the key in the name of a record, or of a variable in this module.
pub(crate) fn entity_of(name: &str) -> (&str, &str) {
    (name.split('/').nth(1).unwrap_or_default(), key_of(name))
}

/// Returns true for the name of a letter that waits or has failed.
pub(crate) fn is_letter(name: &str) -> bool {
    (name.starts_with(WORK) || name.starts_with(FAILED)) && name.split('/').nth(3) == Some("mail")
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
    pub(crate) fn new(
        from: String,
        message: impl Into<String>,
        body: Vec<u8>,
        posted_ms: u64,
    ) -> Letter {
        Letter {
            format: Level::One.number(),
            from,
            message: message.into(),
            body: body.into(),
            error: None,
            is_begun: false,
            posted_ms,
            attempts: 0,
            then: None,
        }
    }

    /// Adds the receiver of the reply.
    pub(crate) fn followed_by(self, then: Option<Continuation>) -> Letter {
        Letter { then, ..self }
    }

    /// Sets the format for a store of this level. Releases that would discard a reply do not handle its letter.
    pub(crate) fn at_level(self, level: Level) -> Letter {
        let content = if self.then.is_some() { Level::Two } else { Level::One };
        Letter { format: level.format(content), ..self }
    }

    /// Returns the change that posts this letter. It has this `number` in this `epoch` of its sender.
    pub(crate) fn post(&self, to: (&str, &str), epoch: u64, number: u64) -> Change {
        let name = name_of(&self.from, to, epoch, number);
        set(&name, Version::fresh(), encode_with(160 + self.body.len(), self), None)
    }

    /// Like [`post`](Letter::post), for a letter that has failed before it was stored.
    pub(crate) fn post_failed(
        self,
        error: &str,
        to: (&str, &str),
        epoch: u64,
        number: u64,
    ) -> Change {
        let name = name_of(&self.from, to, epoch, number).replacen(WORK, FAILED, 1);
        set(
            &name,
            Version::fresh(),
            encode(&Letter { error: Some(error.to_owned()), ..self }),
            None,
        )
    }
}

/// Returns the name of the letter with this `number` in this `epoch` of its sender.
pub(crate) fn name_of(from: &str, (kind, key): (&str, &str), epoch: u64, number: u64) -> String {
    let mut name = letters_to(kind, key);
    name.reserve_exact(3 * 17);
    // Like `{:016x}`, which takes several times as long.
    for part in [fnv1a(from), epoch, number] {
        for shift in (0..16).rev() {
            name.push(b"0123456789abcdef"[(part >> (4 * shift)) as usize % 16].into());
        }
        name.push('/');
    }
    name.pop();
    name
}

impl Posted {
    /// Returns `None` if the letter is damaged, or has the format of a later release.
    pub(crate) fn of(entry: &Entry) -> Option<Posted> {
        let letter: Letter = libproc::decode(&entry.value).ok()?;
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
        (begun.version, begun.letter.is_begun, begun.letter.error) = (Version::fresh(), true, None);
        let change = set(&self.name, begun.version, encode(&begun.letter), Some(self.version));
        (change, begun)
    }

    /// Returns the change that counts an attempt, and the variable after this change.
    pub(crate) fn attempted(&self) -> (Change, Entry) {
        let attempts = self.letter.attempts.saturating_add(1);
        let value = encode(&Letter { attempts, error: None, ..self.letter.clone() }).into();
        let entry = Entry { name: self.name.clone(), version: Version::fresh(), value };
        (Change::Set { entry: entry.clone(), expected: Some(self.version) }, entry)
    }

    /// Returns the change that records why the receiver cannot decode the letter. `None`: it is recorded already.
    pub(crate) fn refused(&self, error: &str) -> Option<Change> {
        let letter = Letter { error: Some(shortened(error)), attempts: 0, ..self.letter.clone() };
        let change = || set(&self.name, Version::fresh(), encode(&letter), Some(self.version));
        (letter != self.letter).then(change)
    }

    /// Returns the changes that move a letter to the failed ones.
    pub(crate) fn failed(&self, error: &str) -> [Change; 2] {
        self.moved(FAILED, &Letter { error: Some(error.to_owned()), ..self.letter.clone() })
    }

    /// Returns the changes that post a failed letter again.
    pub(crate) fn retried(&self, posted_ms: u64) -> [Change; 2] {
        let letter = self.letter.clone();
        self.moved(WORK, &Letter { error: None, is_begun: false, posted_ms, attempts: 0, ..letter })
    }

    fn moved(&self, prefix: &str, letter: &Letter) -> [Change; 2] {
        let (_, rest) = self.name.split_once('/').unwrap_or_default();
        [self.removal(), set(&format!("{prefix}{rest}"), Version::fresh(), encode(letter), None)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_sort_in_the_order_of_each_sender() {
        let name = |from: &str, key, epoch, number| {
            let letter = Letter::new(from.to_owned(), "Add", Vec::new(), 0);
            letter.post(("cart", key), epoch, number).name().to_owned()
        };
        let posted = [(1, 9), (1, 10), (1, 256), (2, 0), (16, 0)];
        let names = posted.map(|(epoch, number)| name("cart/b", "a", epoch, number));
        assert!(names.is_sorted() && names[4] < after_sender(&names[0]));
        let sender = fnv1a("cart/b");
        assert_eq!(names[1], format!("work/cart/a/mail/{sender:016x}/{:016x}/{:016x}", 1, 10));
        let other = name("cart/c", "a", 1, 0);
        assert!(other < names[0] || other > after_sender(&names[0]));
        assert!(unfinished("cart", "a") < after_key("cart", "a"));

        let all = [other, unfinished("cart", "a"), unfinished("cart", "mail")];
        let keys = BTreeMap::from([("a", true), ("mail", false)]);
        assert_eq!(keys_with_work(&all), keys);
    }
}
