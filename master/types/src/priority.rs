//! Priorities of tasks.

use serde::{Deserialize, Serialize};

use crate::Labels;

/// Label of a task with its priority. Without it, the priority is normal.
pub const PRIORITY_LABEL: &str = "tepui.priority";

/// Priority of a task among the tasks of its role.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(rename_all = "lowercase")]
pub enum Priority {
    /// The task starts after others of its role, but can use free resources that are guaranteed to other roles. It is
    /// stopped when its room is needed.
    Low,
    /// The task starts in the order of shares, and runs until it ends.
    #[default]
    Normal,
    /// The task starts before others of its role. If there is no room, low ones of the role are stopped.
    High,
}

impl Priority {
    /// Returns the priority in the labels of a task. Other values than `low` and `high` are normal.
    pub fn of(labels: &Labels) -> Self {
        match labels.get(PRIORITY_LABEL) {
            Some("low") => Priority::Low,
            Some("high") => Priority::High,
            Some(_) | None => Priority::Normal,
        }
    }

    /// Returns the value of the label.
    pub fn as_str(self) -> &'static str {
        match self {
            Priority::Low => "low",
            Priority::Normal => "normal",
            Priority::High => "high",
        }
    }

    /// Returns whether this is the default.
    pub fn is_normal(&self) -> bool {
        *self == Priority::Normal
    }
}

impl std::str::FromStr for Priority {
    type Err = crate::ParseError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let all = [Priority::Low, Priority::Normal, Priority::High];
        let named = all.into_iter().find(|it| it.as_str().eq_ignore_ascii_case(text));
        named.ok_or_else(|| crate::ParseError::expected("low, normal or high", text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn priority_is_a_label() {
        let of = |value: &str| Priority::of(&Labels::new().with(PRIORITY_LABEL, value));
        assert_eq!((of("low"), of("high")), (Priority::Low, Priority::High));
        assert_eq!((of("9"), Priority::of(&Labels::new())), Default::default());
        assert_eq!("HIGH".parse(), Ok(Priority::High));
        assert!("urgent".parse::<Priority>().is_err());
    }
}
