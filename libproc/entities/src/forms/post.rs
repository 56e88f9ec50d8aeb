//! The stored form of posts, and of the other work that an entity must be running for.
//!
//! | variable | meaning |
//! | --- | --- |
//! | `work/KIND/KEY/mail/SENDER/EPOCH/N` | a post: added by the commit of its sender, removed by that of its receiver |
//! | `work/KIND/KEY/unfinished` | the entity has stored events, and has not completed what follows them |
//! | `failed/KIND/KEY/mail/SENDER/EPOCH/N` | a post whose handler has panicked, was cut off, or keeps ending its host |
//!
//! The order of the names is the order in which each sender has posted.

use libproc::__private::fnv1a;
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;
use small_code::SortedMap;
use state::{Change, Entry, Version};

use crate::forms::key::{Kind, decode_kind};
use crate::forms::level::Level;
use crate::forms::outcome::SharedArgument;
use crate::forms::record::{FORMAT, encode, encode_with, set};
use crate::forms::timer_mark::TimerMark;
use crate::forms::trace::StoredTrace;

pub(crate) const WORK: &str = "work/";
pub(crate) const FAILED: &str = "failed/";
/// Sender of the requests of operators.
pub(crate) const OPERATOR: &str = "(operator)";
const UNFINISHED: &str = "unfinished";
/// Reason why [`StoredPost::of`] returns `None`.
pub(crate) const LATER_FORMAT: &str = "it is damaged, or has the format of a later release";
/// Sorts after everything that follows a `/` in these names.
const END: char = '~';

/// A stored message from one entity to another.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Post {
    pub(crate) format: u32,
    /// Kind and key of the sender, as `KIND/KEY`.
    pub(crate) from: String,
    /// Name of the message in its protocol.
    pub(crate) message: String,
    pub(crate) body: ByteBuf,
    /// Why the post has failed, or why its receiver cannot decode it. `None`: neither.
    #[serde(default)]
    pub(crate) error: Option<String>,
    /// True if its `async` handler has stored something, and has not completed.
    #[serde(default)]
    pub(crate) is_begun: bool,
    /// When it was posted or retried, in milliseconds since 1970. 0: an earlier release has written it.
    #[serde(default)]
    pub(crate) posted_ms: u64,
    /// Number of its [counted attempts](crate::instance::posts::attempts).
    #[serde(default)]
    pub(crate) attempts: u32,
    /// Receives the reply. `None`: it is discarded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) then: Option<Box<Continuation>>,
    /// Set for a timer of the receiver, and for the reply to its own work. `None`: the post cannot be cancelled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) mark: Option<Box<TimerMark>>,
    /// `None`: the body is the whole message.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) shared: Option<Box<SharedArgument>>,
    #[serde(default, skip_serializing_if = "StoredTrace::is_none")]
    pub(crate) trace: StoredTrace,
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
    /// The mark for the reply. `None`: the work has not left its entity, or the reply is for another one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) mark: Option<Box<TimerMark>>,
}

impl Continuation {
    /// Returns true if the reply needs a mark when the entity with this kind and escaped key requests it.
    pub(crate) fn needs_mark(&self, sender: (&str, &str), level: Level) -> bool {
        level >= Level::Four && (self.kind, self.key.as_str()) == sender
    }

    /// Returns the whole message.
    pub(crate) fn body_with(&self, reply: &[u8]) -> Vec<u8> {
        values::Fields::one(&self.field, reply).added_to(&self.body)
    }

    /// Returns its approximate stored size in bytes.
    pub(crate) fn size(&self) -> usize {
        self.kind.len() + self.key.len() + self.message.len() + self.body.len() + self.field.len()
    }
}

/// A post in the store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct StoredPost {
    pub(crate) name: String,
    version: Version,
    pub(crate) post: Post,
}

/// Returns the prefix of the variables that record pending work for entities of a kind.
pub(crate) fn work_of(kind: &str) -> String {
    format!("{WORK}{kind}/")
}

/// Returns the beginning of the names of all failed posts to a kind.
pub(crate) fn failed_of(kind: &str) -> String {
    format!("{FAILED}{kind}/")
}

pub(crate) fn unfinished(kind: &str, key: &str) -> String {
    format!("{WORK}{kind}/{key}/{UNFINISHED}")
}

/// Returns the beginning of the names of the posts to an entity.
pub(crate) fn posts_to(kind: &str, key: &str) -> String {
    [WORK, kind, "/", key, "/mail/"].concat()
}

/// Returns the part of a post's name that all posts with the same sender and receiver have in common.
pub(crate) fn sender_of(name: &str) -> &str {
    name.rsplitn(3, '/').last().unwrap_or(name)
}

/// Returns a position after all posts with the same sender and receiver as this one.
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

/// Returns true for the name of a post that waits or has failed.
pub(crate) fn is_post(name: &str) -> bool {
    (name.starts_with(WORK) || name.starts_with(FAILED)) && name.split('/').nth(3) == Some("mail")
}

/// Returns a position after all work of an entity.
pub(crate) fn after_key(kind: &str, key: &str) -> String {
    format!("{WORK}{kind}/{key}/{END}")
}

/// Returns the keys in names of work, each with true if the entity has posts.
pub(crate) fn keys_with_work(names: &[String]) -> SortedMap<&str, bool> {
    let mut keys = SortedMap::new();
    for name in names {
        *keys.entry(key_of(name)).or_default() |= !name.ends_with(UNFINISHED);
    }
    keys
}

impl Post {
    pub(crate) fn new(
        from: String,
        message: impl Into<String>,
        body: Vec<u8>,
        posted_ms: u64,
    ) -> Post {
        Post {
            format: Level::One.number(),
            from,
            message: message.into(),
            body: body.into(),
            error: None,
            is_begun: false,
            posted_ms,
            attempts: 0,
            then: None,
            mark: None,
            shared: None,
            trace: StoredTrace::NONE,
        }
    }

    /// Adds the receiver of the reply.
    pub(crate) fn followed_by(self, then: Option<Continuation>) -> Post {
        Post { then: then.map(Box::new), ..self }
    }

    /// Returns the whole message. `outcome` is the value of its shared argument, if it has one.
    pub(crate) fn body_with(&self, outcome: Option<&[u8]>) -> Vec<u8> {
        match self.shared.as_ref().zip(outcome) {
            Some((shared, value)) => values::Fields::one(&shared.field, value).added_to(&self.body),
            None => self.body.to_vec(),
        }
    }

    /// Sets the format for a store of this level. Releases that would discard a reply do not handle its post.
    pub(crate) fn at_level(self, level: Level) -> Post {
        let content = if self.then.is_some() { Level::Two } else { Level::One };
        Post { format: level.format(content), ..self }
    }

    /// Returns the change that stores this post. It has this `number` in this `epoch` of its sender.
    pub(crate) fn addition(&self, to: (&str, &str), epoch: u64, number: u64) -> Change {
        let name = name_of(&self.from, to, epoch, number);
        set(&name, Version::fresh(), encode_with(160 + self.body.len(), self), None)
    }

    /// Like [`addition`](Post::addition), for a post that has failed before it was stored.
    pub(crate) fn addition_as_failed(
        self,
        error: &str,
        to: (&str, &str),
        epoch: u64,
        number: u64,
    ) -> Change {
        let name = name_of(&self.from, to, epoch, number).replacen(WORK, FAILED, 1);
        set(&name, Version::fresh(), encode(&Post { error: Some(error.to_owned()), ..self }), None)
    }
}

/// Returns the name of the post with this `number` in this `epoch` of its sender.
pub(crate) fn name_of(from: &str, (kind, key): (&str, &str), epoch: u64, number: u64) -> String {
    let mut numbers = [[b'/'; 17]; 3];
    // Like `{:016x}`, which takes several times as long.
    for (digits, part) in numbers.iter_mut().zip([fnv1a(from), epoch, number]) {
        for (place, digit) in digits[1..].iter_mut().enumerate() {
            *digit = b"0123456789abcdef"[(part >> (60 - 4 * place)) as usize % 16];
        }
    }
    let numbers = str::from_utf8(numbers.as_flattened()).expect("the digits are ASCII");
    [WORK, kind, "/", key, "/mail", numbers].concat()
}

impl StoredPost {
    /// Returns `None` if the post is damaged, or has the format of a later release.
    pub(crate) fn of(entry: &Entry) -> Option<StoredPost> {
        let post: Post = libproc::decode(&entry.value).ok()?;
        (post.format <= FORMAT).then(|| StoredPost {
            name: entry.name.clone(),
            version: entry.version,
            post,
        })
    }

    pub(crate) fn removal(&self) -> Change {
        let (name, expected) = (self.name.clone(), self.version);
        Change::Expunge { name, expected }
    }

    /// Returns the change that marks the post as begun, and the post after this change.
    pub(crate) fn begun(&self) -> (Change, StoredPost) {
        let mut begun = self.clone();
        (begun.version, begun.post.is_begun, begun.post.error) = (Version::fresh(), true, None);
        let change = set(&self.name, begun.version, encode(&begun.post), Some(self.version));
        (change, begun)
    }

    /// Returns the change that counts an attempt, and the variable after this change.
    pub(crate) fn attempted(&self) -> (Change, Entry) {
        let attempts = self.post.attempts.saturating_add(1);
        let value = encode(&Post { attempts, error: None, ..self.post.clone() }).into();
        let entry = Entry { name: self.name.clone(), version: Version::fresh(), value };
        (Change::Set { entry: entry.clone(), expected: Some(self.version) }, entry)
    }

    /// Returns the change that records why the receiver cannot decode the post. `None`: it is recorded already.
    pub(crate) fn refused(&self, error: &str) -> Option<Change> {
        let post = Post { error: Some(shortened(error)), attempts: 0, ..self.post.clone() };
        let change = || set(&self.name, Version::fresh(), encode(&post), Some(self.version));
        (post != self.post).then(change)
    }

    /// Returns the changes that move a post to the failed ones.
    pub(crate) fn failed(&self, error: &str) -> [Change; 2] {
        self.moved(FAILED, &Post { error: Some(error.to_owned()), ..self.post.clone() })
    }

    /// Returns the changes that retry a failed post.
    pub(crate) fn retried(&self, posted_ms: u64) -> [Change; 2] {
        let post = self.post.clone();
        self.moved(WORK, &Post { error: None, is_begun: false, posted_ms, attempts: 0, ..post })
    }

    fn moved(&self, prefix: &str, post: &Post) -> [Change; 2] {
        let (_, rest) = self.name.split_once('/').unwrap_or_default();
        [self.removal(), set(&format!("{prefix}{rest}"), Version::fresh(), encode(post), None)]
    }
}

/// Maximum length of a stored error, in characters.
const ERROR_MAX: usize = 1000;

/// Returns the part of an error that is stored.
pub(crate) fn shortened(error: &str) -> String {
    error.chars().take(ERROR_MAX).collect()
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn names_sort_in_the_order_of_each_sender() {
        let name = |from: &str, key, epoch, number| {
            let post = Post::new(from.to_owned(), "Add", Vec::new(), 0);
            post.addition(("cart", key), epoch, number).name().to_owned()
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
        let keys = SortedMap::from([("a", true), ("mail", false)]);
        assert_eq!(keys_with_work(&all), keys);
    }
}
