//! Refuses agents of releases before `d9303896`.
//!
//! They get no answer, because `Refused` would end their tasks. While they repeat their registration, the master also
//! does not give them up, so that schedulers do not replace their tasks.

use std::time::Duration;

use libproc::Upid;
use libproc::env::Instant;
use small_code::SortedMap;
use types::AgentInfo;

/// Time after its last registration in which an agent counts as running. It repeats them at least once a minute.
const RUNS_FOR: Duration = Duration::from_secs(150);

/// The refused agents, each with its host name and the time of its last registration.
#[derive(Debug, Default)]
pub(crate) struct TooOldAgents(SortedMap<Upid, (String, Instant)>);

impl TooOldAgents {
    /// Records a registration. Returns whether it is refused.
    pub(crate) fn refuse(&mut self, agent: &Upid, info: &AgentInfo) -> bool {
        if info.applies_rules {
            self.0.remove(agent);
            return false;
        }
        let name = format!("{:.255}", info.hostname);
        if !self.contains(agent) {
            tracing::error!(%agent, "{}", api::problems::too_old(&format!("agent {name}")));
            self.0.retain(|_, (_, last)| last.elapsed() < RUNS_FOR);
        }
        self.0.insert(agent.clone(), (name, Instant::now()));
        true
    }

    /// Returns whether a refused agent runs at this address.
    pub(crate) fn contains(&self, agent: &Upid) -> bool {
        self.0.get(agent).is_some_and(|(_, last)| last.elapsed() < RUNS_FOR)
    }

    /// Returns the host names of those that run.
    pub(crate) fn names(&self) -> Vec<String> {
        let running = self.0.iter().filter(|(agent, _)| self.contains(agent));
        running.map(|(_, (name, _))| name.clone()).collect()
    }
}
