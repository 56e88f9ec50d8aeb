//! Reservations: dedicate resources to a role.

use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};

use serde::{Deserialize, Serialize};

use crate::{Label, Labels, Role};

/// How a reservation was made.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum ReservationKind {
    /// Configured on the agent. Can only be changed there.
    Static,
    /// Created by an operation. Can be removed by another one.
    Dynamic,
}

/// Dedicates resources to a role and the roles below it.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Reservation {
    /// How the reservation was made.
    pub kind: ReservationKind,
    /// The role. Never `*`.
    pub role: Role,
    /// Principal that made the reservation. `None`: unknown.
    pub principal: Option<String>,
    /// Additional information. As in Apache Mesos, the order does not distinguish reservations.
    pub labels: Labels,
}

impl Reservation {
    /// Creates a static reservation.
    pub fn fixed(role: Role) -> Self {
        Self { kind: ReservationKind::Static, role, principal: None, labels: Labels::new() }
    }

    /// Creates a dynamic reservation.
    pub fn dynamic(role: Role, principal: Option<String>) -> Self {
        Self { kind: ReservationKind::Dynamic, role, principal, labels: Labels::new() }
    }

    fn without_labels(&self) -> (ReservationKind, &Role, &Option<String>) {
        (self.kind, &self.role, &self.principal)
    }

    fn sorted_labels(&self) -> Vec<&Label> {
        let mut labels: Vec<&Label> = self.labels.iter().collect();
        labels.sort_unstable();
        labels
    }
}

impl Ord for Reservation {
    fn cmp(&self, other: &Self) -> Ordering {
        self.without_labels().cmp(&other.without_labels()).then_with(|| {
            // The usual cases need no allocation.
            match self.labels.cmp(&other.labels) {
                Ordering::Equal => Ordering::Equal,
                order if self.labels.iter().is_sorted() && other.labels.iter().is_sorted() => order,
                _ => self.sorted_labels().cmp(&other.sorted_labels()),
            }
        })
    }
}

impl PartialOrd for Reservation {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Reservation {
    fn eq(&self, other: &Self) -> bool {
        self.labels.len() == other.labels.len() && self.cmp(other).is_eq()
    }
}

impl Eq for Reservation {}

impl Hash for Reservation {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (self.without_labels(), self.sorted_labels()).hash(state);
    }
}

impl fmt::Display for Reservation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = match self.kind {
            ReservationKind::Static => "STATIC",
            ReservationKind::Dynamic => "DYNAMIC",
        };
        write!(f, "({kind},{}", self.role)?;
        if let Some(principal) = &self.principal {
            write!(f, ",{principal}")?;
        }
        if !self.labels.is_empty() {
            f.write_str(",{")?;
            for (i, label) in self.labels.iter().enumerate() {
                let comma = if i == 0 { "" } else { ", " };
                write!(f, "{comma}{}", label.key)?;
                if let Some(value) = &label.value {
                    write!(f, ": {value}")?;
                }
            }
            f.write_str("}")?;
        }
        f.write_str(")")
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeSet, HashSet};

    use super::*;

    #[test]
    fn order_of_labels_does_not_distinguish_reservations() {
        let all = ["abc", "cab", "bca", "ab", "ba", "aab", "abb", "bab", ""].map(|keys| {
            let labels = keys.chars().fold(Labels::new(), |labels, key| labels.with(key, "1"));
            Reservation { labels, ..Reservation::dynamic(Role::new("db").unwrap(), None) }
        });
        assert_eq!(all.iter().collect::<BTreeSet<_>>().len(), 5);
        assert_eq!(all.iter().collect::<HashSet<_>>().len(), 5);
    }
}
