//! Large tasks that smaller ones overtake.
//!
//! A round skips a request that does not fit, so a stream of smaller tasks can take all room that becomes free. A request
//! that was overtaken joins the line of the gangs, and agents are kept for one of its tasks.
//!
//! These agents are only closed to the frameworks that have overtaken it, and only kept if the tasks of these frameworks are
//! all that is in the way. So no agent is idle for a task that would have to wait for the end of a service.

use std::collections::BTreeSet;

use types::{Priority, Resources, Role, TaskRequest};

use crate::Allocator;
use crate::agents::{Agent, AgentIndex};
use crate::frameworks::FrameworkIndex;
use crate::gangs::Turn;
use crate::preemption::top_of;
use crate::requests::Request;
use crate::round::Choice;

/// A request: its framework, and its position in the list of the framework.
pub(crate) type RequestIndex = (FrameworkIndex, usize);

/// The tasks that have to wait for an overtaken request.
#[derive(Debug)]
pub(crate) struct Overtakers {
    frameworks: BTreeSet<FrameworkIndex>,
    /// Priority of the overtaken request.
    priority: Priority,
    /// First-level role of the overtaken request.
    top: Role,
}

impl Overtakers {
    /// Returns `None` for a gang, for which all frameworks wait.
    pub(crate) fn of(request: &Request) -> Option<Self> {
        (!request.tasks.gang).then(|| Self {
            frameworks: request.overtaken_by.clone(),
            priority: request.tasks.priority,
            top: top_of(&request.tasks.role),
        })
    }

    /// Returns whether tasks have to wait. `is_guaranteed`: their role is below its guarantee. That does not exempt the role
    /// of the overtaken request, which falls below its guarantee because of the waiting.
    pub(crate) fn contain(
        &self,
        framework: Option<FrameworkIndex>,
        tasks: &TaskRequest,
        is_guaranteed: bool,
    ) -> bool {
        framework.is_some_and(|framework| self.frameworks.contains(&framework))
            && is_transient(tasks)
            && tasks.priority <= self.priority
            && (!is_guaranteed || top_of(&tasks.role) == self.top)
    }
}

/// Returns whether tasks are expected to end. Those that are spread, such as the instances of services, are not.
fn is_transient(tasks: &TaskRequest) -> bool {
    !tasks.spread
}

impl Request {
    /// Returns the resources of an agent that the request can wait for: all for a gang, otherwise the free ones and those of
    /// the frameworks that have overtaken it.
    pub(crate) fn attainable(&self, agent: &Agent) -> Resources {
        if self.tasks.gang {
            return agent.total.clone();
        }
        let allocated = agent.allocated.iter();
        let theirs = allocated.filter(|(client, _)| self.overtaken_by.contains(&client.framework));
        theirs.fold(agent.free.clone(), |sum, (_, more)| sum + more)
    }
}

impl Allocator {
    /// Records that a choice overtakes the requests that came before it, and were too large for the free resources.
    pub(crate) fn note_overtaken(&mut self, index: AgentIndex, choice: &Choice) {
        let chosen = self.chosen(choice);
        if !chosen.is_some_and(|request| is_transient(&request.tasks)) {
            return;
        }
        let agent = self.agents.get(index);
        for (framework, place) in &choice.skipped {
            let requests = self.frameworks.get_mut(*framework).requests.as_mut();
            let Some(request) = requests.and_then(|requests| requests.get_mut(*place)) else {
                continue;
            };
            let overtaker = choice.client.framework;
            let is_known = request.turn.is_some() && request.overtaken_by.contains(&overtaker);
            if is_known || !request.is_allowed(agent) {
                continue;
            }
            request.overtaken_by.insert(overtaker);
            if request.turn.is_none() && request.tasks.fit(&request.attainable(agent), 1).0 > 0 {
                let turn = request.turn.insert(Turn::first(self.now_ms));
                let next = self.holds.next_ms.into_iter().chain([turn.from_ms]);
                self.holds.next_ms = next.min();
            }
        }
    }

    /// Takes an overtaken request out of the line, because one of its tasks was offered room.
    pub(crate) fn end_overtaking(&mut self, (framework, place): RequestIndex) {
        let requests = self.frameworks.get_mut(framework).requests.as_mut();
        let request = requests.and_then(|requests| requests.get_mut(place));
        let Some(request) = request.filter(|request| !request.tasks.gang) else {
            return;
        };
        request.overtaken_by.clear();
        if request.turn.take().is_some() {
            self.release_unneeded_holds(framework);
        }
    }
}
