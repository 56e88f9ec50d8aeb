//! How long a new master waits for the agents of its predecessor. Pure.
//!
//! After a failover, agents that still run reregister within seconds: those that are missing are
//! probably lost, like agents that miss their pings. After a power failure of the whole cluster,
//! machines boot at their own pace, and the first ones must not get the tasks of all others. So the
//! short time only applies once half of the agents have returned, and restarts with each further
//! return.

use std::time::Duration;

use libproc::Upid;
use small_code::SortedMap;
use types::AgentId;

use crate::Options;

/// Percentage of agents that must have returned before the others are given up early.
const RETURNED_PERCENT: usize = 50;

/// Time after the start, or after an agent has returned, in which further agents are expected. An agent doubles the
/// pauses between its attempts, so its return can take as long as the outage of the master.
const NEXT_RETURN: Duration = Duration::from_secs(10);

/// Agents that were registered with the previous master. Times are relative to the start of this
/// master.
#[derive(Debug, Default)]
pub(crate) struct AwaitedAgents {
    /// Agents that this master expects, including those that have returned.
    expected: usize,
    /// Addresses of the agents. A new agent at the same address shows that the previous one does not
    /// return.
    at: SortedMap<Upid, AgentId>,
    last_return: Duration,
}

impl AwaitedAgents {
    pub(crate) fn new(agents: impl IntoIterator<Item = (Upid, AgentId)>) -> Self {
        let at: SortedMap<Upid, AgentId> = agents.into_iter().collect();
        Self { expected: at.len(), at, last_return: Duration::ZERO }
    }

    /// Records that an agent has reregistered.
    pub(crate) fn returned(&mut self, now: Duration) {
        self.last_return = now;
    }

    /// Returns whether missing agents will probably return soon.
    pub(crate) fn are_returning(&self, now: Duration) -> bool {
        now.saturating_sub(self.last_return) < NEXT_RETURN
    }

    /// Records that an operator has marked a missing agent gone. It does not count as returned.
    pub(crate) fn removed(&mut self) {
        self.expected = self.expected.saturating_sub(1);
    }

    /// Returns the agent that had this address under the previous master.
    pub(crate) fn former_at(&self, upid: &Upid) -> Option<&AgentId> {
        self.at.get(upid)
    }

    /// Returns when the `missing` agents are given up.
    pub(crate) fn deadline(&self, missing: usize, options: &Options) -> Duration {
        let returned = self.expected.saturating_sub(missing);
        let most_returned = returned * 100 >= self.expected * RETURNED_PERCENT;
        let limit = usize::from(options.recovery_agent_removal_limit_percent);
        // If more agents are missing than may be removed, this master will exit. Wait for them as
        // long as possible.
        let removable = missing * 100 <= self.expected * limit;
        if options.waits_for_all_agents() || !most_returned || !removable {
            return options.agent_reregister_timeout;
        }
        let quiet = self.last_return.saturating_add(options.agent_silence());
        quiet.min(options.agent_reregister_timeout)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SILENCE: Duration = Duration::from_secs(75);
    const LIMIT: Duration = Duration::from_secs(600);

    fn awaited(count: usize) -> AwaitedAgents {
        let agent = |number: usize| {
            let address = format!("agent@10.0.0.{number}:5051");
            (address.parse().unwrap(), format!("a{number}").parse().unwrap())
        };
        AwaitedAgents::new((1..=count).map(agent))
    }

    fn seconds(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn agent_lost_with_the_master_is_given_up_after_the_ping_timeouts() {
        let options = Options::default();
        for count in [2, 3, 10, 200] {
            let mut agents = awaited(count);
            agents.returned(seconds(2));
            assert_eq!(agents.deadline(1, &options), SILENCE + seconds(2), "{count}");
        }
    }

    #[test]
    fn agents_of_a_cold_start_have_time_to_boot() {
        let options = Options::default();
        let mut agents = awaited(10);
        assert_eq!(agents.deadline(10, &options), LIMIT, "no agent is running");
        agents.returned(seconds(120));
        assert_eq!(agents.deadline(6, &options), LIMIT, "four of ten are running");
        agents.returned(seconds(200));
        assert_eq!(agents.deadline(5, &options), seconds(275));
        agents.returned(seconds(260));
        assert_eq!(agents.deadline(4, &options), seconds(335), "each return extends the time");
        agents.returned(seconds(590));
        assert_eq!(agents.deadline(3, &options), LIMIT, "but not beyond the maximum");
    }

    #[test]
    fn explicit_timeout_applies_to_all_agents() {
        let mut agents = awaited(10);
        agents.returned(seconds(2));
        let minutes = Options { agent_reregister_timeout: seconds(120), ..Options::default() };
        assert_eq!(agents.deadline(1, &minutes), seconds(120));
        let same_as_default = Options { wait_for_all_agents: true, ..Options::default() };
        assert_eq!(agents.deadline(1, &same_as_default), LIMIT);
        let few = Options { recovery_agent_removal_limit_percent: 20, ..Options::default() };
        assert_eq!(agents.deadline(2, &few), seconds(77));
        assert_eq!(agents.deadline(3, &few), LIMIT, "more than may be removed");
    }

    #[test]
    fn agents_marked_gone_do_not_count_as_returned() {
        let mut agents = awaited(4);
        agents.returned(seconds(1));
        agents.removed();
        agents.removed();
        assert_eq!(agents.deadline(1, &Options::default()), seconds(76));
        let mut agents = awaited(4);
        agents.removed();
        agents.removed();
        assert_eq!(agents.deadline(2, &Options::default()), LIMIT);
    }
}
