//! Offers: resources of an agent that a framework may use until it accepts or declines them.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::{
    AgentId, Attributes, ExecutorId, FrameworkId, OfferId, OfferedTasks, Resources, Role,
    Unavailability,
};

/// Default time for which declined resources are not offered again.
pub const DEFAULT_REFUSE: Duration = Duration::from_secs(5);

/// Maximum time for which declined resources are not offered again: a year.
pub const MAX_REFUSE: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// Resources of one agent, offered to a framework for one of its roles.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Offer {
    /// Unique id.
    pub id: OfferId,
    /// The framework that receives the offer.
    pub framework_id: FrameworkId,
    /// The agent that has the resources.
    pub agent_id: AgentId,
    /// Hostname of the agent.
    pub hostname: String,
    /// The role to which the resources are allocated.
    pub role: Role,
    /// The offered resources.
    pub resources: Resources,
    /// Attributes of the agent.
    pub attributes: Attributes,
    /// Executors of the framework that are running on the agent.
    pub executor_ids: Vec<ExecutorId>,
    /// Address on which the agent listens, as `ip:port`.
    pub agent_address: String,
    /// Planned maintenance of the machine. `None`: not scheduled.
    pub unavailability: Option<Unavailability>,
    /// Tasks that the offer has room for. `None`: the framework has not requested any, or the master has an earlier
    /// version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub request: Option<OfferedTasks>,
}

/// How long declined resources must not be offered to the framework again.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Filters {
    /// The duration, at most a year. Default: five seconds. Zero: they may be offered again
    pub refuse: Duration,
}

impl Filters {
    /// Declined resources may be offered again immediately.
    pub const NONE: Filters = Filters { refuse: Duration::ZERO };

    /// Sets the time for which declined resources are not offered again, at most a year.
    pub fn refuse(time: Duration) -> Self {
        Self { refuse: time.min(MAX_REFUSE) }
    }

    /// Converts a number of seconds as sent by frameworks. Negative and invalid numbers result in
    /// the default of five seconds, large ones in a year.
    pub fn from_seconds(seconds: f64) -> Self {
        if seconds.is_nan() || seconds < 0.0 {
            return Self::default();
        }
        Self { refuse: Duration::try_from_secs_f64(seconds).unwrap_or(MAX_REFUSE).min(MAX_REFUSE) }
    }

    /// Returns the time in milliseconds, at most a year.
    pub fn refuse_ms(&self) -> u64 {
        self.refuse.min(MAX_REFUSE).as_millis() as u64
    }
}

impl Default for Filters {
    fn default() -> Self {
        Self { refuse: DEFAULT_REFUSE }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refuse_time_is_limited_to_a_year() {
        assert_eq!(Filters::default().refuse_ms(), 5_000);
        assert_eq!(Filters::from_seconds(0.0), Filters::NONE);
        assert_eq!(Filters::from_seconds(0.5).refuse_ms(), 500);
        assert_eq!(Filters::from_seconds(-1.0), Filters::default());
        assert_eq!(Filters::from_seconds(f64::NAN), Filters::default());
        assert_eq!(Filters::from_seconds(1e300).refuse, MAX_REFUSE);
        assert_eq!(Filters::from_seconds(f64::INFINITY).refuse, MAX_REFUSE);
        assert_eq!(Filters::refuse(Duration::MAX).refuse, MAX_REFUSE);
        assert_eq!(Filters { refuse: Duration::MAX }.refuse_ms(), 31_536_000_000);
    }
}
