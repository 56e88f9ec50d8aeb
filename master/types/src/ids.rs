//! Ids, with a separate type for each kind of object.

use std::cell::RefCell;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use serde::de::{self, Deserialize, Deserializer, Visitor};
use serde::ser::{Serialize, Serializer};
use uuid::Uuid;

use crate::InvalidId;

/// Maximum length of an id in bytes. Ids are used as names of directories.
pub const MAX_ID_BYTES: usize = 255;

macro_rules! id {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        ///
        /// Contains 1 to 255 bytes, without slashes, backslashes and control characters. Cheap to
        /// clone.
        #[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(Arc<str>);

        impl $name {
            /// Creates an id from a text.
            ///
            /// # Errors
            ///
            /// Fails when the text cannot be used as the name of a directory.
            pub fn new(text: impl Into<Arc<str>>) -> Result<Self, InvalidId> {
                let text = text.into();
                check(&text)?;
                Ok(Self(text))
            }

            /// Creates a new unique id, a random UUID.
            pub fn random() -> Self {
                Self(Uuid::new_v4().to_string().into())
            }

            /// Returns the id as text.
            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(&self.0)
            }
        }

        impl AsRef<str> for $name {
            fn as_ref(&self) -> &str {
                &self.0
            }
        }

        impl FromStr for $name {
            type Err = InvalidId;

            fn from_str(text: &str) -> Result<Self, InvalidId> {
                Self::new(text)
            }
        }

        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.serialize_str(&self.0)
            }
        }

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                deserializer.deserialize_str(Text("an id")).map(Self)
            }
        }
    };
}

id! {
    /// Id of a framework. Kept when its scheduler is restarted.
    FrameworkId
}
id! {
    /// Id of an agent. Kept when the agent is restarted.
    AgentId
}
id! {
    /// Id of an offer.
    OfferId
}
id! {
    /// Id of a task, unique for its framework.
    TaskId
}
id! {
    /// Id of an executor, unique for its framework and agent.
    ExecutorId
}
id! {
    /// Id of a container, unique for its agent.
    ContainerId
}

/// Id of a status update, used to acknowledge it.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize,
)]
#[serde(transparent)]
pub struct UpdateId(Uuid);

impl UpdateId {
    /// Creates a new unique id.
    pub fn random() -> Self {
        Self(Uuid::new_v4())
    }

    /// Creates an id from a UUID.
    pub fn from_uuid(uuid: Uuid) -> Self {
        Self(uuid)
    }

    /// Returns the id as a UUID.
    pub fn as_uuid(&self) -> Uuid {
        self.0
    }
}

impl fmt::Display for UpdateId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl FromStr for UpdateId {
    type Err = InvalidId;

    fn from_str(text: &str) -> Result<Self, InvalidId> {
        let uuid = Uuid::try_parse(text)
            .map_err(|_| InvalidId::Uuid(text.chars().take(MAX_QUOTED_CHARACTERS).collect()))?;
        Ok(Self(uuid))
    }
}

/// Maximum number of characters of an invalid text that are quoted in an error.
const MAX_QUOTED_CHARACTERS: usize = 40;

/// Returns an error if the text cannot be used as the name of a directory.
pub(crate) fn check(text: &str) -> Result<(), InvalidId> {
    match text {
        "" => return Err(InvalidId::Empty),
        "." | ".." => return Err(InvalidId::Dots),
        _ => {}
    }
    if text.len() > MAX_ID_BYTES {
        return Err(InvalidId::TooLong { length: text.len(), max: MAX_ID_BYTES });
    }
    // Fast path for ids of printable ASCII characters, which the compiler can vectorize.
    let plain = |byte: &u8| (b' '..=b'~').contains(byte) & (*byte != b'/') & (*byte != b'\\');
    if text.as_bytes().iter().fold(true, |all, byte| all & plain(byte)) {
        return Ok(());
    }
    match text.chars().find(|c| c.is_control() || matches!(c, '/' | '\\')) {
        Some(character) => Err(InvalidId::Character(character)),
        None => Ok(()),
    }
}

/// Deserializes an id without allocating a `String` first. Contains the description for errors.
struct Text(&'static str);

impl Visitor<'_> for Text {
    type Value = Arc<str>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0)
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Arc<str>, E> {
        let Some(last) = text.bytes().last() else {
            return Err(E::custom(InvalidId::Empty));
        };
        RECENT.with_borrow_mut(|recent| {
            // Also uses the length, since most ids end with a digit and task ids would otherwise
            // displace all others.
            let id = &mut recent[(usize::from(last) + 13 * text.len()) % RECENT_IDS];
            if **id != *text {
                check(text).map_err(E::custom)?;
                *id = text.into();
            }
            Ok(Arc::clone(id))
        })
    }
}

/// Number of recently read ids cached by each thread.
const RECENT_IDS: usize = 128;

thread_local! {
    /// Recently read ids, by last byte and length. Messages contain the same few ids many times,
    /// such as the agent id of each task. Cached ids are validated and stored only once.
    static RECENT: RefCell<[Arc<str>; RECENT_IDS]> = RefCell::new(std::array::from_fn(|_| Arc::default()));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn id_is_a_valid_directory_name() {
        assert!(TaskId::new("a-1.b_2 ü").is_ok());
        assert_eq!(TaskId::new(""), Err(InvalidId::Empty));
        assert_eq!(TaskId::new("."), Err(InvalidId::Dots));
        assert_eq!(TaskId::new(".."), Err(InvalidId::Dots));
        assert_eq!(TaskId::new("a/b"), Err(InvalidId::Character('/')));
        assert_eq!(TaskId::new("a\\b"), Err(InvalidId::Character('\\')));
        assert_eq!(TaskId::new("a\nb"), Err(InvalidId::Character('\n')));
    }

    #[test]
    fn id_length_is_limited() {
        assert!(AgentId::new("a".repeat(255)).is_ok());
        assert_eq!(
            AgentId::new("a".repeat(256)),
            Err(InvalidId::TooLong { length: 256, max: 255 })
        );
    }

    #[test]
    fn deserialized_id_is_validated() {
        let id: TaskId = serde_json::from_str("\"web.1\"").unwrap();
        assert_eq!(id.as_str(), "web.1");
        assert!(serde_json::from_str::<TaskId>("\"../web\"").is_err());
        assert!(serde_json::from_str::<TaskId>("\"\"").is_err());
        assert!(serde_json::from_str::<TaskId>("7").is_err());
    }

    #[test]
    fn update_id_is_binary_in_messages_and_text_in_json() {
        let id = UpdateId::random();
        let bytes = rmp_serde::to_vec_named(&id).unwrap();
        assert_eq!(bytes.len(), 18);
        assert_eq!(rmp_serde::from_slice::<UpdateId>(&bytes).unwrap(), id);
        assert_eq!(id.to_string().parse(), Ok(id));
        assert!("seven".parse::<UpdateId>().is_err());
    }
}
