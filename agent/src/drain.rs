//! State of a drain, and the rules for the tasks that it ends.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use types::{DrainConfig, FrameworkId, KillPolicy, Reason, TaskStatus};

/// A drain in progress.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Draining {
    pub(crate) config: DrainConfig,
    pub(crate) since_ms: u64,
    /// Frameworks whose tasks continue, because they end or replace these tasks themselves.
    #[serde(default)]
    pub(crate) spared: Vec<FrameworkId>,
}

/// Sets the reason, and puts its description before the existing message.
pub(crate) fn blame(status: &mut TaskStatus, reason: Reason, text: &str) {
    status.reason = Some(reason);
    status.message = Some(match &status.message {
        Some(how) => format!("{text}: {how}"),
        None => text.to_owned(),
    });
}

/// Returns the kill policy for a task, limited to a grace period of `longest`. `None`: its own
/// policy is short enough.
pub(crate) fn shortened(own: Option<KillPolicy>, longest: Option<Duration>) -> Option<KillPolicy> {
    let grace_period = longest?;
    let shorter = own.is_none_or(|own| grace_period < own.grace_period);
    shorter.then_some(KillPolicy { grace_period })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn drain_shortens_the_kill_grace_period() {
        let policy = |seconds| KillPolicy { grace_period: Duration::from_secs(seconds) };
        let ten = Some(Duration::from_secs(10));
        assert_eq!(shortened(Some(policy(60)), ten), Some(policy(10)));
        assert_eq!(shortened(None, ten), Some(policy(10)));
        assert_eq!(shortened(Some(policy(5)), ten), None);
        assert_eq!(shortened(Some(policy(60)), None), None);
    }
}
