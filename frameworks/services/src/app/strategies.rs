//! Strategies of an app for upgrades, for unreachable instances, and for the choice of instances to end.

use serde::{Deserialize, Serialize};

/// Limits on the number of instances during an upgrade, as fractions of the intended number.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct UpgradeStrategy {
    /// Minimum number of healthy instances, old and new ones together.
    pub minimum_health_capacity: f64,
    /// Maximum number of additional instances.
    pub maximum_over_capacity: f64,
}

/// Policy for instances whose agent is unreachable.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum UnreachableStrategy {
    /// Replace the instances, and kill them if their agent returns later.
    Replaced(Patience),
    /// Keep the instances, however long their agent is unreachable.
    Disabled(Disabled),
}

/// Times after which an instance with an unreachable agent is replaced.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct Patience {
    /// Time until a replacement is started.
    pub inactive_after_seconds: f64,
    /// Time until the instance itself is given up: it is killed if its agent returns.
    pub expunge_after_seconds: f64,
}

/// The word `disabled`, in place of times.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[expect(missing_docs, reason = "the only value")]
pub enum Disabled {
    Disabled,
}

/// Which instances are ended first when there are too many.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
#[expect(missing_docs, reason = "self-explanatory")]
pub enum KillSelection {
    #[default]
    YoungestFirst,
    OldestFirst,
}

impl Default for UpgradeStrategy {
    /// Returns limits that keep all instances healthy and allow twice as many.
    fn default() -> UpgradeStrategy {
        UpgradeStrategy { minimum_health_capacity: 1.0, maximum_over_capacity: 1.0 }
    }
}

impl Default for UnreachableStrategy {
    /// Returns a strategy that replaces instances at once.
    fn default() -> UnreachableStrategy {
        UnreachableStrategy::Replaced(Patience::default())
    }
}
