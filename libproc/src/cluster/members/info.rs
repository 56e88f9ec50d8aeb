//! Information that cluster members publish: name, role, and custom entries.

use serde::{Deserialize, Serialize};
use small_code::SortedMap;

/// Maximum length of a member's name, role or keys, in bytes.
pub const WORD_MAX: usize = 64;
/// Maximum number of custom entries per member.
pub const ENTRIES_MAX: usize = 16;
/// Maximum total size of name, role, keys and values, in bytes. They are sent with every gossip
/// packet.
pub const INFO_MAX: usize = 1024;

/// Information about a node for the other cluster members. All fields are optional.
///
/// ```
/// let info = libproc::MemberInfo::new()
///     .name("builder-7")
///     .role("worker")
///     .entry("zone", "north");
/// assert_eq!(info.get("zone"), Some("north"));
/// ```
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct MemberInfo {
    name: Box<str>,
    role: Box<str>,
    entries: SortedMap<Box<str>, Box<str>>,
}

impl MemberInfo {
    /// Creates empty information.
    #[must_use]
    pub fn new() -> MemberInfo {
        MemberInfo::default()
    }

    /// Sets the name of the node, for display. At most [`WORD_MAX`] bytes.
    #[must_use]
    pub fn name(mut self, name: &str) -> MemberInfo {
        self.name = name.into();
        self
    }

    /// Sets the role of the node, by which [`Placement`](crate::Placement::role) can select it. At
    /// most [`WORD_MAX`] bytes.
    #[must_use]
    pub fn role(mut self, role: &str) -> MemberInfo {
        self.role = role.into();
        self
    }

    /// Adds a custom entry. There can be [`ENTRIES_MAX`] entries, with keys of [`WORD_MAX`] bytes.
    /// All information together is limited to [`INFO_MAX`] bytes.
    #[must_use]
    pub fn entry(mut self, key: &str, value: &str) -> MemberInfo {
        self.entries.insert(key.into(), value.into());
        self
    }

    /// Returns the name, or an empty string.
    #[must_use]
    pub fn get_name(&self) -> &str {
        &self.name
    }

    /// Returns the role, or an empty string.
    #[must_use]
    pub fn get_role(&self) -> &str {
        &self.role
    }

    /// Returns the value of a custom entry.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<&str> {
        self.entries.get(key).map(|value| &**value)
    }

    /// Returns the custom entries, sorted by key.
    pub fn entries(&self) -> impl Iterator<Item = (&str, &str)> {
        self.entries.iter().map(|(key, value)| (&**key, &**value))
    }

    /// Returns true if all limits are respected.
    pub(crate) fn is_valid(&self) -> bool {
        let words = [&self.name, &self.role].into_iter();
        let lengths = self.entries.iter();
        let bytes: usize = lengths.map(|(key, value)| key.len() + value.len()).sum();
        words
            .chain(self.entries.keys())
            .all(|word| word.len() <= WORD_MAX && !word.contains(char::is_control))
            && self.entries.len() <= ENTRIES_MAX
            && bytes + self.name.len() + self.role.len() <= INFO_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn information_beyond_limits_is_invalid() {
        let long = "x".repeat(WORD_MAX + 1);
        assert!(MemberInfo::new().name("a").role("b").entry("c", &long).is_valid());
        assert!(!MemberInfo::new().name(&long).is_valid());
        assert!(!MemberInfo::new().role(&long).is_valid());
        assert!(!MemberInfo::new().entry(&long, "").is_valid());
        assert!(!MemberInfo::new().entry("a", &"x".repeat(INFO_MAX)).is_valid());
        assert!(!MemberInfo::new().name("a\nb").is_valid());
        let crowd =
            (0..=ENTRIES_MAX).fold(MemberInfo::new(), |info, n| info.entry(&n.to_string(), ""));
        assert!(!crowd.is_valid());
    }
}
