//! The state of the cluster as a client with limited permissions sees it.

use std::cell::RefCell;
use std::sync::Arc;

use api::access::{Object, Permission};
use api::agent::TaskOf;
use api::authority::{Requester, without_cron_arguments};
use small_code::{SortedMap, SortedSet};
use types::{AgentId, ExecutorId, FrameworkId, OfferId, Task};

use super::ended_tasks::EndedTasks;
use super::unreachable_tasks::UnreachableTasks;
use super::workload::Workload;
use super::{Agent, ClusterState, Framework, History, TaskEntry, Unreachable};

impl ClusterState {
    /// Returns a state that contains only an agent, without its tasks and offers.
    pub(crate) fn only_agent(&self, id: &AgentId) -> ClusterState {
        let mut only = ClusterState::new(self.limits);
        if let Some(agent) = self.agents.get(id) {
            only.agents.insert(id.clone(), agent.clone());
        }
        if let Some(deactivation) = self.deactivations.get(id) {
            only.deactivations.insert(id.clone(), deactivation.clone());
        }
        only
    }

    /// Returns a copy without what a client may not see: frameworks, tasks, executors, offers, reservations and
    /// commands. Agents remain with their sums.
    pub(crate) fn seen_by(&self, viewer: &Requester) -> ClusterState {
        let is_whole =
            viewer.sees_all() && (viewer.sees_all_commands() || !self.has_ids_with_arguments());
        let seen = if is_whole { self.clone() } else { self.without_hidden(viewer) };
        seen.with_commands_for(viewer)
    }

    fn has_ids_with_arguments(&self) -> bool {
        let frameworks = self.frameworks.values().chain(self.completed.iter());
        let mut tasks = frameworks
            .flat_map(|it| it.tasks().chain(it.unreachable.iter()).chain(it.completed.iter()));
        tasks.any(|entry| without_cron_arguments(entry.task.task_id.as_str()).is_some())
    }

    fn without_hidden(&self, viewer: &Requester) -> ClusterState {
        let mut seen = self.with_frameworks(viewer, |framework| framework.seen_by(viewer));
        for agent in self.agents.values() {
            let known = self.known_part(agent, &seen);
            let plain = known.as_ref().unwrap_or(agent).without_hidden(viewer);
            if let Some(agent) = plain.or(known) {
                seen.agents.insert(agent.id.clone(), agent);
            }
        }
        for lost in self.unreachable.values() {
            if let Some(agent) = lost.agent.without_hidden(viewer) {
                let since_ms = lost.since_ms;
                let lost = Unreachable { agent, since_ms };
                seen.unreachable.insert(lost.agent.id.clone(), lost);
            }
        }
        seen
    }

    /// Returns a copy with all agents, but only the frameworks and offers that a client may see. The frameworks have no
    /// tasks and executors. This takes much less time than [`seen_by`](Self::seen_by).
    pub(crate) fn outline_for(&self, viewer: &Requester) -> ClusterState {
        if viewer.sees_all() {
            return self.clone();
        }
        self.with_frameworks(viewer, |framework| {
            let seen = framework.in_visible_roles(viewer)?;
            Some(Framework {
                work: Workload::new(),
                unreachable: UnreachableTasks::new(),
                completed: EndedTasks::new(),
                ..seen
            })
        })
    }

    /// Returns a copy with only the offers that a client may see. `see` returns the visible part of each framework, or
    /// `None` to remove it.
    fn with_frameworks(
        &self,
        viewer: &Requester,
        see: impl Fn(&Framework) -> Option<Framework>,
    ) -> ClusterState {
        let mut seen = self.clone();
        for framework in self.frameworks.values() {
            match see(framework) {
                Some(framework) => drop(seen.frameworks.insert(framework.id.clone(), framework)),
                None => drop(seen.frameworks.remove(&framework.id)),
            }
        }
        seen.completed = History::new();
        for framework in self.completed.iter().filter_map(see) {
            seen.completed.push_back(framework);
        }
        for offer in self.offers.values() {
            let is_hidden = !seen.frameworks.contains_key(&offer.framework_id)
                || !viewer.sees(Permission::ViewRoles, &Object::of(&offer.role));
            if is_hidden {
                seen.offers.remove(&offer.id);
            }
        }
        seen
    }

    /// Returns an agent with only the tasks, executors and offers that are part of `seen`. `None`: all are. The sum of
    /// its used resources remains.
    fn known_part(&self, agent: &Agent, seen: &ClusterState) -> Option<Agent> {
        let mut tasks: Vec<&TaskOf> = Vec::new();
        // The tasks are sorted by framework, so each framework is looked up once.
        let all: Vec<&TaskOf> = agent.tasks.iter().collect();
        for same in all.chunk_by(|a, b| a.framework_id == b.framework_id) {
            let id = &same[0].framework_id;
            let Some(framework) = seen.frameworks.get(id) else {
                continue;
            };
            let is_whole = framework.tasks().len() == self.frameworks[id].tasks().len();
            let is_seen = |of: &&&TaskOf| is_whole || framework.task(&of.task_id).is_some();
            tasks.extend(same.iter().filter(is_seen));
        }
        let executor = |(framework, id): &&(FrameworkId, ExecutorId)| {
            let framework = seen.frameworks.get(framework);
            framework.is_some_and(|framework| framework.executor(&agent.id, id).is_some())
        };
        let offer = |id: &&OfferId| seen.offers.contains_key(*id);
        let is_whole = tasks.len() == all.len()
            && agent.executors.iter().all(|of| executor(&of))
            && agent.offers.iter().all(|id| offer(&id));
        if is_whole {
            return None;
        }
        let is_live = |of: &&&TaskOf| {
            let framework = &self.frameworks[&of.framework_id];
            let task = framework.task(&of.task_id);
            task.is_some_and(|task| !task.state.is_terminal())
        };
        let mut known = agent.clone();
        known.live_tasks = tasks.iter().filter(is_live).count() as u32;
        known.tasks = tasks.into_iter().cloned().collect();
        known.executors =
            agent.executors.iter().filter(executor).cloned().collect::<SortedSet<_>>();
        known.offers = agent.offers.iter().filter(offer).cloned().collect();
        Some(known)
    }
}

impl Agent {
    /// Returns a copy without the reservations and volumes that a client may not see: their resources are unreserved.
    /// `None`: the client sees all.
    fn without_hidden(&self, viewer: &Requester) -> Option<Agent> {
        let total = viewer.without_hidden(&self.info.resources);
        let used = viewer.without_hidden(&self.used);
        let offered = viewer.without_hidden(&self.offered);
        if total.is_none() && used.is_none() && offered.is_none() {
            return None;
        }
        let mut plain = self.clone();
        plain.info.resources = total.unwrap_or(plain.info.resources);
        plain.used = used.unwrap_or(plain.used);
        plain.offered = offered.unwrap_or(plain.offered);
        let own = self.holdings.iter();
        let own = own.filter(|it| viewer.without_hidden(&it.resources).is_none());
        plain.holdings = Arc::new(own.cloned().collect());
        Some(plain)
    }
}

impl Framework {
    /// Returns a copy with the roles, tasks and executors that a client may see. `None`: it may not see the framework.
    pub(crate) fn seen_by(&self, viewer: &Requester) -> Option<Framework> {
        let mut seen = self.in_visible_roles(viewer)?;
        let is_seen = self.tasks_seen_by(viewer);
        for TaskEntry { task, .. } in self.tasks() {
            if !is_seen(task) {
                seen.work.remove_task(&task.task_id);
            }
        }
        for TaskEntry { task, .. } in self.unreachable.iter() {
            if !is_seen(task) {
                seen.unreachable.remove(&task.task_id);
            }
        }
        seen.completed.retain(|entry: &TaskEntry| is_seen(&entry.task));
        for (key, executor) in self.work.executors() {
            let of = (&executor.info, &executor.role);
            if !viewer.sees_executor(Permission::ViewExecutors, &self.info, of) {
                seen.work.remove_executor(key);
            }
        }
        Some(seen)
    }

    /// Returns whether a client may see the framework.
    pub(crate) fn is_seen_by(&self, viewer: &Requester) -> bool {
        let mut roles = self.info.roles.iter();
        viewer.sees_all() || roles.any(|role| viewer.sees_framework_in(&self.info, role))
    }

    /// Returns a function that checks whether a client may see a task.
    pub(crate) fn tasks_seen_by(&self, viewer: &Requester) -> impl Fn(&Task) -> bool {
        let sees_all = viewer.sees_all();
        // Most tasks have the same role and user, and checking the rules takes long.
        let checked: RefCell<SortedMap<_, bool>> = RefCell::default();
        move |task: &Task| {
            if without_cron_arguments(task.task_id.as_str()).is_some() {
                return viewer.sees_task(&self.info, task);
            }
            if sees_all {
                return true;
            }
            let key = (task.role.clone(), task.user.clone());
            let mut checked = checked.borrow_mut();
            let is_seen = checked.entry(key);
            *is_seen.or_insert_with(|| viewer.sees_task(&self.info, task))
        }
    }

    /// Returns a copy with the roles that a client may see, and with all tasks. `None`: it may not see the framework.
    fn in_visible_roles(&self, viewer: &Requester) -> Option<Framework> {
        let info = viewer.visible_framework(&self.info)?;
        let mut seen = self.clone();
        if info.roles.len() < self.info.roles.len() {
            if let Some(all) = &self.requests {
                let requests = all.iter();
                let requests = requests.filter(|it| viewer.sees_framework_in(&self.info, &it.role));
                seen.requests = Some(requests.cloned().collect());
            }
            if let Some(constraints) = &mut seen.terms.original {
                let is_seen = |name: &str| info.roles.iter().any(|role| role.as_str() == name);
                constraints.role_constraints.retain(|role, _| is_seen(role));
            }
            seen.waits.clear(); // does not say which role waits
        }
        seen.info = info;
        Some(seen)
    }
}
