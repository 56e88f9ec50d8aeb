//! Tasks that constraints of other requests name, such as `zone:WITH:cache`, and where they run.

use std::collections::BTreeMap;

use types::constraint::Operator;
use types::{AgentId, Constraint, Siblings};

use crate::Allocator;
use crate::agents::AgentIndex;

/// Number of running tasks on each agent, for each name that a constraint contains.
#[derive(Debug, Clone, Default)]
pub(crate) struct NamedTasks {
    running: BTreeMap<String, BTreeMap<AgentIndex, u32>>,
    /// True if requests have to count these tasks again.
    pub(crate) is_outdated: bool,
    /// True if a constraint of a request names other tasks.
    pub(crate) is_used: bool,
}

impl NamedTasks {
    /// Sets the tasks of an agent. Returns true if they have changed.
    fn set(&mut self, agent: AgentIndex, tasks: &BTreeMap<String, u32>) -> bool {
        let mut has_changed = false;
        self.running.retain(|name, agents| {
            let is_over = tasks.get(name).is_none_or(|count| *count == 0);
            has_changed |= is_over && agents.remove(&agent).is_some();
            !agents.is_empty()
        });
        for (name, count) in tasks.iter().filter(|(_, count)| **count > 0) {
            let agents = self.running.entry(name.clone()).or_default();
            has_changed |= agents.insert(agent, *count) != Some(*count);
        }
        self.is_outdated |= has_changed;
        has_changed
    }

    /// Forgets the tasks of a removed agent.
    pub(crate) fn remove_agent(&mut self, agent: AgentIndex) {
        self.set(agent, &BTreeMap::new());
        self.is_outdated = true; // room may have been offered there for a named task
    }
}

impl Allocator {
    /// Sets how many tasks run on an agent, by the names that constraints with WITH and WITHOUT contain. If the numbers
    /// have changed, all agents become candidates.
    pub fn set_named_tasks(&mut self, agent: &AgentId, tasks: &BTreeMap<String, u32>) {
        let Some(agent) = self.agents.find(agent) else {
            return;
        };
        if self.named_tasks.set(agent, tasks) {
            self.agents.add_all_candidates();
        }
    }

    /// Counts the tasks again that constraints of requests name, if they have changed.
    pub(crate) fn update_neighbors(&mut self) {
        if !std::mem::take(&mut self.named_tasks.is_outdated) {
            return;
        }
        let requests = self.frameworks.iter().flat_map(|it| &it.requests).flatten();
        let constraints = requests.flat_map(|request| &request.tasks.constraints);
        let mut named: Vec<Constraint> = Vec::new();
        for constraint in constraints.filter(|it| it.other_task().is_some()) {
            if !named.contains(constraint) {
                named.push(constraint.clone());
            }
        }
        let was_used = std::mem::replace(&mut self.named_tasks.is_used, !named.is_empty());
        if !was_used && named.is_empty() {
            return;
        }
        let counted: Vec<Siblings> = named.iter().map(|it| self.count_named(it)).collect();
        let requests = self.frameworks.iter_mut().flat_map(|it| &mut it.requests);
        for request in requests.flatten() {
            let constraints = request.tasks.constraints.iter().enumerate();
            let neighbors = constraints.filter_map(|(index, constraint)| {
                let place = named.iter().position(|it| it == constraint)?;
                Some((index, counted.get(place)?.clone()))
            });
            let neighbors: Vec<_> = neighbors.collect();
            request.others.retain(|(place, _)| request.tasks.constraints[*place].is_of_siblings());
            request.others.extend(neighbors);
        }
    }

    /// Returns where the tasks are that a constraint names. For WITHOUT, tasks count as soon as room is offered for
    /// them, so that both do not start at the same time.
    fn count_named(&self, constraint: &Constraint) -> Siblings {
        let mut found = Siblings::default();
        let mut add = |agent: &AgentIndex, count: &u32| {
            if let Some(agent) = self.agents.find_by_index(*agent) {
                found.add_on(constraint, agent.properties(), *count as usize);
            }
        };
        let name = constraint.other_task().unwrap_or_default();
        for (agent, count) in self.named_tasks.running.get(name).into_iter().flatten() {
            add(agent, count);
        }
        if constraint.operator() == Operator::Without {
            let requests = self.frameworks.iter().flat_map(|it| &it.requests).flatten();
            for request in requests.filter(|request| request.is_named_by(constraint)) {
                let offered = request.offered.by_agent().iter();
                offered.for_each(|(agent, count)| add(agent, count));
            }
        }
        found
    }
}
