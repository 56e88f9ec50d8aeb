//! Labels: key-value pairs with additional information.

use std::sync::Arc;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::ParseError;
use crate::recurring::recurring;

/// Maximum number of labels of an object.
pub const MAX_LABELS: usize = 1_000;

/// Maximum size in bytes of all keys and values of an object.
pub const MAX_LABELS_BYTES: usize = 256 << 10;

/// A label: a key with an optional value.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Label {
    /// Key of the label.
    pub key: String,
    /// Value of the label.
    pub value: Option<String>,
}

/// Labels in their original order. Keys may occur several times. Cheap to clone.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Labels(Option<Arc<Vec<Label>>>); // `None` if empty

impl Labels {
    /// Creates an empty list.
    pub const fn new() -> Self {
        Self(None)
    }

    /// Adds a label with a value.
    #[must_use]
    pub fn with(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        Arc::make_mut(self.0.get_or_insert_default())
            .push(Label { key: key.into(), value: Some(value.into()) });
        self
    }

    /// Returns the value of the first label with this key.
    pub fn get(&self, key: &str) -> Option<&str> {
        self.iter().find(|label| label.key == key)?.value.as_deref()
    }

    /// Returns whether the list is empty.
    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// Returns the number of labels.
    pub fn len(&self) -> usize {
        self.as_slice().len()
    }

    /// Returns the labels, in order.
    pub fn iter(&self) -> impl Iterator<Item = &Label> {
        self.as_slice().iter()
    }

    fn as_slice(&self) -> &[Label] {
        self.0.as_deref().map_or(&[], Vec::as_slice)
    }
}

impl TryFrom<Vec<Label>> for Labels {
    type Error = ParseError;

    fn try_from(labels: Vec<Label>) -> Result<Self, ParseError> {
        if labels.len() > MAX_LABELS {
            return Err(ParseError::TooMany { max: MAX_LABELS });
        }
        let bytes = |label: &Label| label.key.len() + label.value.as_ref().map_or(0, String::len);
        let length = labels.iter().map(bytes).sum();
        if length > MAX_LABELS_BYTES {
            return Err(ParseError::TooLong { length, max: MAX_LABELS_BYTES });
        }
        Ok(Self((!labels.is_empty()).then(|| Arc::new(labels))))
    }
}

impl From<Labels> for Vec<Label> {
    fn from(labels: Labels) -> Self {
        labels.0.map(Arc::unwrap_or_clone).unwrap_or_default()
    }
}

impl Serialize for Labels {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.as_slice().serialize(serializer)
    }
}

recurring!(Labels, "a list of labels", read);

fn read<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Labels, D::Error> {
    Labels::try_from(Vec::deserialize(deserializer)?).map_err(D::Error::custom)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_label_with_a_key_is_returned() {
        let labels = Labels::new().with("tier", "web").with("tier", "db");
        assert_eq!(labels.get("tier"), Some("web"));
        assert_eq!(labels.get("rack"), None);
        assert_eq!(labels.len(), 2);
    }

    #[test]
    fn labels_are_limited() {
        let label = Label { key: "k".into(), value: None };
        assert!(Labels::try_from(vec![label.clone(); MAX_LABELS]).is_ok());
        assert!(Labels::try_from(vec![label; MAX_LABELS + 1]).is_err());
        let long = Label { key: "k".repeat(MAX_LABELS_BYTES + 1), value: None };
        assert!(Labels::try_from(vec![long]).is_err());
    }
}
