//! Reservations: dedicate resources to a role.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{Labels, Role};

/// How a reservation was made.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum ReservationKind {
    /// Configured on the agent. Can only be changed there.
    Static,
    /// Created by an operation. Can be removed by another one.
    Dynamic,
}

/// Dedicates resources to a role and the roles below it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Reservation {
    /// How the reservation was made.
    pub kind: ReservationKind,
    /// The role. Never `*`.
    pub role: Role,
    /// Principal that made the reservation. `None`: unknown.
    pub principal: Option<String>,
    /// Additional information.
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
