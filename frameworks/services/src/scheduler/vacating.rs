//! Instances on agents that are being drained or do not answer.

use std::collections::BTreeSet;

use api::master::{AgentState, AgentSummary};
use api::work::Wait;
use sdk::Calls;
use sdk::placement::Need;
use small_code::{Collect as _, SortedMap};
use types::AgentId;

use super::service::{Service, variable};
use super::{ServiceScheduler, why};
use crate::app::Completes;
use crate::instance::{Instance, InstanceId};
use crate::path::PathId;

/// Time after which an agent without a connection to the master counts as missing, in milliseconds.
/// Agents that are restarted or follow a new master are back earlier.
const MISSING_MS: u64 = 10_000;

/// Agents without a connection to the master.
#[derive(Debug, Default)]
pub(super) struct Missing {
    /// Time since which each of them has not been connected, by the steady clock.
    since_ms: SortedMap<AgentId, u64>,
    /// Those that have not been connected for too long.
    missing: BTreeSet<AgentId>,
    /// Agents of restored instances, until the master lists them as connected or reports a running task there.
    pub(super) unconfirmed: BTreeSet<AgentId>,
}

impl Missing {
    /// Compares the agents that have instances with those that are connected. Returns the agents
    /// that are missing from now on, or no longer.
    fn update(
        &mut self,
        used: &BTreeSet<&AgentId>,
        connected: &BTreeSet<&AgentId>,
        now_ms: u64,
    ) -> BTreeSet<AgentId> {
        self.unconfirmed.retain(|id| !connected.contains(id));
        let away = used.difference(connected).copied();
        let since = |id: &AgentId| (id.clone(), *self.since_ms.get(id).unwrap_or(&now_ms));
        self.since_ms = away.map(since).collect::<SortedMap<_, _>>();
        let is_long = |since_ms: &u64| now_ms >= since_ms.saturating_add(MISSING_MS);
        let missing = self.since_ms.iter().filter(|(_, since_ms)| is_long(since_ms));
        let missing = missing.map(|(id, _)| id.clone()).collect_set();
        let before = std::mem::replace(&mut self.missing, missing);
        before.symmetric_difference(&self.missing).cloned().collect_set()
    }

    /// Returns whether an agent has not been connected for too long.
    pub(super) fn contains(&self, id: &AgentId) -> bool {
        self.missing.contains(id)
    }
}

/// Replacements for the instances of an app that have to leave their agents.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Replacements {
    /// Number of instances that have to leave.
    needed: usize,
    /// Number of instances that can already take their place.
    ready: usize,
}

impl ServiceScheduler {
    /// Has instances on draining agents replaced, and notes which agents are missing.
    pub(super) fn leave_drained(&mut self, agents: &[AgentSummary], calls: &mut Calls) {
        let mut connected = BTreeSet::new();
        let mut draining = BTreeSet::new();
        for agent in agents {
            match agent.state {
                AgentState::Active | AgentState::Deactivated => {
                    connected.insert(&agent.agent_id);
                }
                AgentState::Draining | AgentState::Drained => {
                    connected.insert(&agent.agent_id);
                    draining.insert(&agent.agent_id);
                }
                AgentState::Disconnected | AgentState::Unreachable => {}
            }
        }
        let running = self.instances.values().filter(|it| !it.complete);
        let used = running.map(|it| &it.place.agent_id);
        let now_ms = calls.steady_ms();
        let changed = self.missing.update(&used.collect_set(), &connected, now_ms);
        let mut apps = BTreeSet::new();
        for (id, instance) in self.instances.iter_mut().filter(|(_, it)| !it.complete) {
            let agent = &instance.place.agent_id;
            if changed.contains(agent) {
                apps.insert(instance.app.clone());
            }
            // The state of a drain is unknown while its agent is disconnected.
            let wanted = self.services.get(&instance.app).and_then(|it| it.wanted.as_ref());
            let stays = wanted
                .is_some_and(|it| it.app.runs_once() && it.app.completes == Some(Completes::Must));
            let leaving = draining.contains(agent) && !stays;
            if connected.contains(agent) && instance.leaving != leaving {
                instance.leaving = leaving;
                calls.store(variable::instance(*id), &*instance);
                apps.insert(instance.app.clone());
            }
        }
        for app in apps {
            self.touch(&app, calls);
        }
    }

    /// Returns whether the agent of an instance does not answer.
    pub(crate) fn is_missing(&self, instance: &Instance) -> bool {
        self.missing.contains(&instance.place.agent_id)
    }

    /// Returns whether clients cannot rely on an instance: its agent does not answer, or only the stored state says
    /// that it runs. For reports only: decisions use [`is_missing`](Self::is_missing).
    pub(crate) fn is_in_doubt(&self, instance: &Instance) -> bool {
        self.is_missing(instance) || self.missing.unconfirmed.contains(&instance.place.agent_id)
    }

    /// Returns the apps with instances on an agent, and for each what the end of these instances
    /// waits for.
    pub fn vacating(&self, agent_id: &AgentId) -> Vec<(PathId, Vec<String>)> {
        why::lines_of_apps(&self.vacating_reasons(agent_id), 0)
    }

    /// Like [`vacating`](Self::vacating), with codes.
    pub(crate) fn vacating_reasons(&self, agent_id: &AgentId) -> Vec<(PathId, Vec<Wait>)> {
        let here = self.instances.values();
        let here = here.filter(|it| it.place.agent_id == *agent_id && !it.complete);
        let apps = here.map(|instance| &instance.app).collect_set();
        let waits = |app: &PathId| {
            let service = self.services.get(app)?;
            let is_ending = |id: &InstanceId| {
                let instance = self.instances.get(id);
                instance.is_some_and(|it| it.killing && it.place.agent_id == *agent_id)
            };
            let mut waits = Vec::new();
            waits.extend(
                self.replacements(service).map(|it| Wait::new(Wait::DRAINING, it.to_string())),
            );
            waits.extend(self.waits_for_room(service));
            let ending = service.members.iter().filter(|id| is_ending(id)).count();
            if ending > 0 {
                waits.push(Wait::new(
                    Wait::ENDING,
                    format!("{} ending", why::some(ending, "instance")),
                ));
            }
            if waits.is_empty() {
                waits.push(Wait::new(Wait::OTHER, "replacements to start"));
            }
            Some((app.clone(), waits))
        };
        apps.into_iter().filter_map(waits).collect()
    }

    /// Returns the apps with instances on an agent that have no room elsewhere even if all other agents were idle, and
    /// the number of instances that would stop.
    pub fn stranded(&self, agent_id: &AgentId) -> Vec<(PathId, u32)> {
        let here = self.instances.values();
        let here = here.filter(|it| it.place.agent_id == *agent_id && !it.killing && !it.complete);
        let apps = here.map(|instance| &instance.app).collect_set();
        let stops = |app: &PathId| {
            let app = &self.service(app)?.wanted.as_ref()?.app;
            if app.keeps_data() {
                let members = self.instances.values();
                let here = members.filter(|it| it.app == app.id && it.place.agent_id == *agent_id);
                return Some((app.id.clone(), here.count() as u32)); // their data stays here
            }
            let spec = app.task_spec();
            let need = Need {
                resources: &spec.need,
                ports: self.ports_of(app),
                constraints: &spec.constraints().cloned().collect::<Vec<_>>(),
            };
            let elsewhere = self.survey.placeable(need, app.instances, agent_id);
            let stops = app.instances - elsewhere;
            (stops > 0).then(|| (app.id.clone(), stops))
        };
        apps.into_iter().filter_map(stops).collect()
    }

    /// Returns the progress of replacing the instances that have to leave; `None` if none has to.
    pub(super) fn replacing(&self, service: &Service) -> Option<String> {
        let replacements = self.replacements(service)?;
        let members = service.members.iter();
        let mut leaving = members.filter_map(|id| self.instances.get(id).filter(|it| it.leaving));
        let host = &leaving.next()?.place.hostname;
        Some(format!("{host} is being drained: {replacements}"))
    }

    fn replacements(&self, service: &Service) -> Option<Replacements> {
        let wanted = service.wanted.as_ref().filter(|it| !it.app.keeps_data())?;
        let wanted = wanted.app.instances as usize;
        let members = service.members.iter();
        let members = members.filter_map(|id| self.instances.get(id).filter(|it| !it.killing));
        let (leaving, others): (Vec<&Instance>, Vec<_>) = members.partition(|it| it.leaving);
        let ready = others.iter().filter(|it| it.is_ready() && !self.is_missing(it));
        let ready = ready.count();
        count(wanted, leaving.len(), ready)
    }
}

/// Counts the replacements of an app: instances on other agents beyond those that were there anyway.
fn count(wanted: usize, leaving: usize, ready_elsewhere: usize) -> Option<Replacements> {
    let needed = leaving.min(wanted);
    let ready = ready_elsewhere.saturating_sub(wanted - needed);
    (needed > 0).then_some(Replacements { needed, ready: ready.min(needed) })
}

impl std::fmt::Display for Replacements {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} of {} replacements healthy", self.ready, self.needed)
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn replacements_are_counted_beyond_instances_that_stay() {
        let text = |wanted, leaving, ready| {
            let count = count(wanted, leaving, ready);
            count.map_or_else(String::new, |count| count.to_string())
        };
        assert_eq!(text(2, 2, 1), "1 of 2 replacements healthy");
        assert_eq!(text(3, 1, 2), "0 of 1 replacements healthy");
        assert_eq!(text(3, 1, 3), "1 of 1 replacements healthy");
        assert_eq!(text(3, 0, 3), "");
        assert_eq!(text(0, 2, 0), "", "the app is suspended: nothing replaces them");
        assert_eq!(text(3, 1, 1), "0 of 1 replacements healthy", "another one is not ready");
    }

    #[test]
    fn agent_is_missing_after_a_while() {
        let (a, b): (AgentId, AgentId) = ("a".parse().unwrap(), "b".parse().unwrap());
        let mut missing = Missing::default();
        let used = BTreeSet::from([&a, &b]);
        missing.update(&used, &BTreeSet::from([&a]), 1_000);
        missing.update(&used, &BTreeSet::from([&a]), 6_000);
        assert!(!missing.contains(&b), "it may just be restarting");
        missing.update(&used, &BTreeSet::from([&a]), 11_000);
        assert!(missing.contains(&b) && !missing.contains(&a));
        let back = missing.update(&used, &used, 16_000);
        assert_eq!(back, BTreeSet::from([b.clone()]));
        assert!(!missing.contains(&b));
    }
}
