//! The result of the rule.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{Backlog, StoreState};

/// The health of a program, with the reasons.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Report {
    /// Whether the program serves its clients.
    pub health: Health,
    /// Its problems and notices, at most one for each code.
    pub findings: Vec<Finding>,
    /// `None`: the store was not checked.
    pub store: Option<StoreState>,
    /// `None`: the waiting work was not counted.
    pub backlog: Option<Backlog>,
    /// See [`StoreReport::reply_bytes`](crate::StoreReport::reply_bytes).
    #[serde(default)]
    pub reply_bytes: Option<u64>,
}

impl Report {
    /// Returns the texts of the findings.
    pub fn reasons(&self) -> Vec<String> {
        self.findings.iter().map(|finding| finding.text.clone()).collect()
    }
}

/// A problem or a notice.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Finding {
    /// Kind of the finding.
    pub code: Code,
    /// One line with the cause and the next step.
    pub text: String,
}

/// The kinds of findings.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Code {
    /// No entity can run.
    StoreNotServing,
    /// Some requests to the store fail.
    StoreFailing,
    /// The data or the posts are near their limit.
    StoreNearlyFull,
    /// Idempotency keys take more of the store than is free.
    KeysFillStore,
    /// Posts, timers or starts of entities have failed.
    #[serde(rename = "entity-work-failed")]
    WorkFailed,
    /// Posts or timers are a minute late.
    #[serde(rename = "entity-work-overdue")]
    WorkOverdue,
    /// A handler blocks a thread of a host.
    HostBlocked,
    /// A host has stopped its entities, because it cannot reach the other hosts.
    HostCutOff,
    /// Hosts with entities cannot reach each other.
    HostsDivided,
    /// No launcher starts the tasks of the program, or its launcher is too old for some of them.
    LauncherAbsent,
    /// The method that chooses offers panics, or is too slow.
    OffersFailing,
    /// The store or its waiting work could not be checked.
    StoreUnchecked,
    /// A code of a later release.
    #[serde(other)]
    Other,
}

impl Code {
    /// Returns the stable name for scripts and alerts.
    pub fn as_str(self) -> &'static str {
        match self {
            Code::StoreNotServing => "store-not-serving",
            Code::StoreFailing => "store-failing",
            Code::StoreNearlyFull => "store-nearly-full",
            Code::KeysFillStore => "keys-fill-store",
            Code::WorkFailed => "entity-work-failed",
            Code::WorkOverdue => "entity-work-overdue",
            Code::HostBlocked => "host-blocked",
            Code::HostCutOff => "host-cut-off",
            Code::HostsDivided => "hosts-divided",
            Code::LauncherAbsent => "launcher-absent",
            Code::OffersFailing => "offers-failing",
            Code::StoreUnchecked => "store-unchecked",
            Code::Other => "other",
        }
    }

    /// Returns true if nothing is known to have failed.
    pub fn is_notice(self) -> bool {
        self == Code::StoreUnchecked
    }

    /// Returns true if replacing the host can help. It cannot repair a store, which fails for all hosts at once.
    pub fn fails_probe(self) -> bool {
        matches!(self, Code::HostBlocked | Code::HostCutOff)
    }
}

/// Whether a program serves its clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Health {
    /// All hosts and replicas are ready, and no work has failed.
    Healthy,
    /// Its hosts or replicas are being replaced, and nothing has failed.
    Deploying,
    /// It serves, but tasks are missing, a new version fails, work has failed, or the store is nearly full.
    Degraded,
    /// No host is ready, or the store does not serve.
    Down,
    /// It was scaled to no hosts.
    Stopped,
    /// The store or its waiting work could not be checked.
    #[serde(other)]
    Unknown,
}

impl fmt::Display for Health {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Health::Healthy => "healthy",
            Health::Deploying => "deploying",
            Health::Degraded => "degraded",
            Health::Down => "down",
            Health::Stopped => "stopped",
            Health::Unknown => "unknown",
        })
    }
}
