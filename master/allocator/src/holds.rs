//! Free resources that are kept for one request, until there is room for its tasks.
//!
//! The master asks for a hold before it stops tasks with a low priority, so that other requests do not get their
//! resources. Whole agents are kept for gangs, and for large tasks that smaller ones have overtaken.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use types::{AgentId, FrameworkId, OfferedTasks, Priority, Resources, TaskRequest};

use crate::Allocator;
use crate::agents::AgentIndex;
use crate::frameworks::FrameworkIndex;
use crate::gangs::GangHold;
use crate::quotas::Stage;
use crate::requests::{Request, SpreadLevel};
use crate::roles::ClientIndex;
use crate::round::Choice;

/// Room on an agent to keep for tasks of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hold {
    /// The framework.
    pub framework: FrameworkId,
    /// Name of its request.
    pub request: String,
    /// The agent.
    pub agent: AgentId,
    /// Number of tasks.
    pub tasks: u32,
    /// Maximum time to keep the room, in milliseconds.
    pub time_ms: u64,
}

/// Resources of an agent that are kept for a request.
#[derive(Debug)]
struct Held {
    framework: FrameworkIndex,
    /// The request. Its `count` is the number of tasks for which room is kept.
    tasks: TaskRequest,
    /// What these tasks need, without ports.
    resources: Resources,
    until_ms: u64,
}

impl Held {
    fn is_for(&self, framework: FrameworkIndex, request: &Request) -> bool {
        self.framework == framework && request.has_name(&self.tasks.name)
    }

    fn set_count(&mut self, count: u32) {
        self.tasks.count = count;
        self.resources = self.tasks.need_of(count);
    }
}

/// All holds.
#[derive(Debug, Default)]
pub(crate) struct Holds {
    by_agent: BTreeMap<AgentIndex, Vec<Held>>,
    /// Frameworks that may need less room than is kept for them.
    outdated: BTreeSet<FrameworkIndex>,
    /// The gang for which whole agents are kept.
    pub(crate) gang: Option<GangHold>,
    /// Time of the next change, in milliseconds.
    pub(crate) next_ms: Option<u64>,
}

impl Holds {
    fn on(&self, agent: AgentIndex) -> &[Held] {
        self.by_agent.get(&agent).map_or(&[], Vec::as_slice)
    }

    /// Returns the free resources of an agent that are not kept for tasks of a request.
    pub(crate) fn leave<'a>(&self, agent: AgentIndex, free: &'a Resources) -> Cow<'a, Resources> {
        self.leave_to(None, agent, free)
    }

    /// Returns the free resources of an agent that are not kept for tasks of other requests than this one.
    pub(crate) fn leave_to<'a>(
        &self,
        request: Option<(FrameworkIndex, &Request)>,
        agent: AgentIndex,
        free: &'a Resources,
    ) -> Cow<'a, Resources> {
        let is_own = |held: &&Held| request.is_some_and(|(own, request)| held.is_for(own, request));
        let mut others = self.on(agent).iter().filter(|held| !is_own(held));
        match others.next() {
            None => Cow::Borrowed(free),
            Some(first) => {
                let left = free - &first.resources;
                Cow::Owned(others.fold(left, |left, held| left - &held.resources))
            }
        }
    }

    /// Returns whether room on an agent is kept for tasks of a request, because others are stopped for them.
    pub(crate) fn has_room(
        &self,
        agent: AgentIndex,
        framework: FrameworkIndex,
        request: &Request,
    ) -> bool {
        let mut held = self.on(agent).iter();
        held.any(|held| held.is_for(framework, request))
    }

    /// Returns the gang for which an agent is kept.
    pub(crate) fn gang_on(&self, agent: AgentIndex) -> Option<&GangHold> {
        let gang = self.gang.as_ref();
        gang.filter(|gang| gang.agents.contains(&agent))
    }

    /// Returns the gang for which an agent is kept, if a request has to wait for it: unless the gang
    /// [admits](GangHold::admits) its tasks, room was made for them, or it does not [bind](GangHold::binds) them.
    pub(crate) fn gang_before(
        &self,
        agent: AgentIndex,
        framework: Option<FrameworkIndex>,
        request: &Request,
        is_guaranteed: bool,
        now_ms: u64,
    ) -> Option<&GangHold> {
        let gang = self.gang_on(agent);
        let gang = gang.filter(|gang| gang.binds(framework, &request.tasks, is_guaranteed))?;
        let is_own = framework.is_some_and(|framework| gang.is_for(framework, request));
        let has_room = framework.is_some_and(|owner| self.has_room(agent, owner, request));
        let waits = !is_own && !has_room && !gang.admits(&request.tasks, now_ms);
        waits.then_some(gang)
    }

    /// Returns whether a request can use an agent only until a gang starts.
    pub(crate) fn is_only_lent(
        &self,
        agent: AgentIndex,
        framework: FrameworkIndex,
        request: &Request,
    ) -> bool {
        self.gang_on(agent).is_some_and(|gang| {
            let waits = !gang.is_for(framework, request) && !gang.is_behind(&request.tasks);
            let is_bound = gang.binds(Some(framework), &request.tasks, false);
            waits && is_bound && !self.has_room(agent, framework, request)
        })
    }

    /// Returns framework and name of a request, other than this one, for which a part of an agent is kept.
    pub(crate) fn holder(
        &self,
        agent: AgentIndex,
        framework: Option<FrameworkIndex>,
        request: &Request,
    ) -> Option<(FrameworkIndex, &str)> {
        let is_own =
            |held: &&Held| framework.is_some_and(|framework| held.is_for(framework, request));
        let other = self.on(agent).iter().find(|held| !is_own(held))?;
        Some((other.framework, &other.tasks.name))
    }

    /// Forgets a removed agent.
    pub(crate) fn remove_agent(&mut self, agent: AgentIndex) {
        self.by_agent.remove(&agent);
        if let Some(gang) = &mut self.gang {
            gang.agents.remove(&agent);
        }
    }

    /// Ends holds whose time is over. Returns their agents.
    fn expire(&mut self, now_ms: u64) -> Vec<AgentIndex> {
        let mut agents = Vec::new();
        self.by_agent.retain(|agent, all| {
            let before = all.len();
            all.retain(|held| held.until_ms > now_ms);
            agents.extend((all.len() < before).then_some(*agent));
            !all.is_empty()
        });
        agents
    }
}

/// Reduces the numbers of tasks for which room is `kept` to those that are `waiting`. If a request has a new name, its room
/// gets that name, too.
pub fn keep_for_waiting<'a>(
    kept: impl Iterator<Item = &'a mut TaskRequest>,
    mut waiting: Vec<TaskRequest>,
) {
    for kept in kept {
        let alike = |it: &&mut TaskRequest| it.is_like(kept);
        let has_name = waiting.iter().any(|it| it.name == kept.name && it.is_like(kept));
        let mut alike = waiting.iter_mut().filter(alike);
        let Some(request) = alike.find(|it| !has_name || it.name == kept.name) else {
            kept.count = 0;
            continue;
        };
        kept.count = kept.count.min(request.count);
        request.count -= kept.count;
        kept.name.clone_from(&request.name);
    }
}

impl Allocator {
    /// Keeps room on an agent for tasks of a request, in addition to earlier holds for it there. Does nothing if the
    /// framework or the request is unknown.
    pub fn hold(&mut self, hold: &Hold, now_ms: u64) {
        let (Some(framework), Some(agent)) =
            (self.frameworks.find(&hold.framework), self.agents.find(&hold.agent))
        else {
            return;
        };
        let requests = self.frameworks.get(framework).requests.iter().flatten();
        let mut requests = requests.filter(|request| request.has_name(&hold.request));
        let Some(request) = requests.next() else {
            return;
        };
        let until_ms = now_ms.saturating_add(hold.time_ms);
        let all = self.holds.by_agent.entry(agent).or_default();
        match all.iter_mut().find(|it| it.is_for(framework, request)) {
            Some(held) => {
                held.set_count(held.tasks.count.saturating_add(hold.tasks));
                held.until_ms = held.until_ms.max(until_ms);
            }
            None => all.push(Held {
                framework,
                tasks: TaskRequest { count: hold.tasks, ..request.tasks.clone() },
                resources: request.tasks.need_of(hold.tasks),
                until_ms,
            }),
        }
        self.holds.next_ms = self.holds.next_ms.into_iter().chain([until_ms]).min();
        self.holds.outdated.insert(framework);
        self.agents.add_candidate(agent);
    }

    /// Ends holds whose time is over, and decides for which gang agents are kept.
    pub(crate) fn update_holds(&mut self) {
        self.release_outdated_holds();
        for agent in self.holds.expire(self.now_ms) {
            self.agents.add_candidate(agent);
        }
        let next = self.holds.by_agent.values().flatten();
        self.holds.next_ms = next.map(|held| held.until_ms).min();
        self.update_gangs();
    }

    /// Ends a hold, or a part of it, because its request was offered room on the agent. Those of a gang end when all its
    /// tasks are offered room.
    pub(crate) fn use_hold(
        &mut self,
        agent: AgentIndex,
        framework: FrameworkIndex,
        offered: &OfferedTasks,
    ) {
        if self.holds.by_agent.is_empty() {
            return;
        }
        let mut requests = self.frameworks.get(framework).requests.iter().flatten();
        let named = requests.find(|request| request.has_name(&offered.request));
        if named.is_some_and(|request| request.tasks.gang) {
            return;
        }
        let held = self.holds.by_agent.get_mut(&agent).into_iter().flatten();
        let mut own =
            held.filter(|held| held.framework == framework && held.tasks.name == offered.request);
        if let Some(held) = own.next() {
            held.set_count(held.tasks.count.saturating_sub(offered.count));
        }
        self.holds.outdated.insert(framework);
    }

    /// Ends holds for more tasks than wait, of frameworks that were offered room or got further holds. This compares all holds
    /// with all requests, so it is done once for many offers.
    pub(crate) fn release_outdated_holds(&mut self) {
        for framework in std::mem::take(&mut self.holds.outdated) {
            self.release_unneeded_holds(framework);
        }
    }

    /// Ends the holds of a framework for more tasks than wait.
    pub(crate) fn release_unneeded_holds(&mut self, framework: FrameworkIndex) {
        let held = self.holds.by_agent.values().flatten();
        let mut holders = held
            .map(|held| held.framework)
            .chain(self.holds.gang.as_ref().map(|gang| gang.framework));
        if !holders.any(|holder| holder == framework) {
            return;
        }
        let owner = self.frameworks.get(framework);
        let requests = owner.requests.as_deref().filter(|_| owner.active);
        let requests = requests.unwrap_or_default();
        let waiting = requests
            .iter()
            .map(|request| TaskRequest { count: request.left(), ..request.tasks.clone() });
        let all = self.holds.by_agent.values_mut().flatten();
        let own = all.filter(|held| held.framework == framework);
        keep_for_waiting(own.map(|held| &mut held.tasks), waiting.collect());
        let mut agents = Vec::new();
        self.holds.by_agent.retain(|agent, all| {
            for held in all.iter_mut().filter(|held| held.framework == framework) {
                let resources = held.tasks.need_of(held.tasks.count);
                if resources != held.resources {
                    held.resources = resources;
                    agents.push(*agent);
                }
            }
            all.retain(|held| held.tasks.count > 0);
            !all.is_empty()
        });
        let waits = |gang: &GangHold| {
            let mut named = requests.iter().filter(|request| request.has_name(&gang.request));
            named.any(|request| request.is_in_line() && request.left() > 0)
        };
        let gang = &mut self.holds.gang;
        let gang = gang.take_if(|gang| gang.framework == framework && !waits(gang));
        agents.extend(gang.into_iter().flat_map(|gang| gang.agents));
        for agent in agents {
            self.agents.add_candidate(agent);
        }
    }

    /// Returns whether an agent can be offered to others than the gang for which it is kept, if there is one: to roles
    /// below their guarantee, to urgent requests, and for tasks that end before the gang can start. An agent that is kept for an
    /// overtaken task is open to other frameworks.
    pub(crate) fn is_open(&self, agent: AgentIndex, stage: Option<Stage>) -> bool {
        let gang = self.holds.gang_on(agent).filter(|gang| gang.only.is_none());
        gang.is_none_or(|gang| {
            let is_early = gang.starts_ms > Some(self.now_ms);
            match stage {
                Some(Stage::Guarantees) => true,
                Some(Stage::Lending) => is_early,
                Some(Stage::FairShare) | None => is_early || self.has_priorities && !gang.is_urgent,
            }
        })
    }

    /// Chooses a request for which resources of an agent are kept, if there is room for a task now.
    pub(crate) fn choose_held(&self, index: AgentIndex, stage: Option<Stage>) -> Option<Choice> {
        let gang = self.holds.gang_on(index);
        let most = |gang: &GangHold| if gang.only.is_some() { 1 } else { u32::MAX };
        let gang = gang.map(|gang| (gang.framework, &gang.request, most(gang)));
        let level = SpreadLevel::unlimited();
        let held = self.holds.on(index).iter();
        let held = held.map(|held| (held.framework, &held.tasks.name, held.tasks.count));
        held.chain(gang).find_map(|(framework, name, most)| {
            let requests = self.frameworks.get(framework).requests.as_ref()?;
            let place = requests.iter().position(|request| request.has_name(name))?;
            let request = requests.get(place)?;
            if request.is_stuck {
                return None;
            }
            let at = (index, self.agents.get(index));
            let most = most.min(request.most_on(at, &level, self.now_ms));
            let (tasks, part) = self.room_for((framework, request), index, stage, most)?;
            let node = self.roles.find(&request.tasks.role)?;
            let is_low = request.tasks.priority == Priority::Low;
            Some(Choice {
                client: ClientIndex { framework, node },
                part: Some(part),
                request: Some((place, tasks)),
                lent: is_low && stage == Some(Stage::Lending),
                skipped: Vec::new(),
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn room_is_kept_for_waiting_tasks_only() {
        let request = |name: &str, need: &str, count| {
            TaskRequest::new(name, need.parse::<Resources>().unwrap(), count)
        };
        let trimmed = |waiting: &[TaskRequest]| {
            let mut kept = [request("job 1", "cpus:1", 2), request("job 1", "cpus:1", 3)];
            keep_for_waiting(kept.iter_mut(), waiting.to_vec());
            kept.map(|kept| (kept.name, kept.count))
        };
        let kept =
            |name: &str, first, second| [(name.to_owned(), first), (name.to_owned(), second)];
        assert_eq!(trimmed(&[request("job 1", "cpus:1", 4)]), kept("job 1", 2, 2));
        let renamed = [request("job 1", "cpus:2", 9), request("job 2", "cpus:1", 9)];
        assert_eq!(trimmed(&renamed), kept("job 2", 2, 3));
        assert_eq!(trimmed(&renamed[..1]), kept("job 1", 0, 0));
    }
}
