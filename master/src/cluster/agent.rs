//! A registered agent: its resources, tasks and offers.

use std::collections::BTreeMap;
use std::sync::Arc;

use api::agent::{Agenting, TaskOf};
use api::master::{AgentProblem, AgentState};
use imbl::OrdSet;
use libproc::Pid;
use small_code::SortedSet;
use types::{AgentId, AgentInfo, ExecutorId, FrameworkId, Holding, OfferId};
use types::{Resources, Role};

use super::{Deactivation, Form, Record, Rendered};

/// Resources in use on an agent, by framework and role.
pub(crate) type UsedBy = BTreeMap<FrameworkId, BTreeMap<Role, Resources>>;

/// A registered agent.
#[derive(Debug, Clone)]
pub(crate) struct Agent {
    pub(crate) id: AgentId,
    pub(crate) info: AgentInfo,
    pub(crate) pid: Pid<Agenting>,
    pub(crate) version: String,
    /// True while the connection to the agent exists.
    pub(crate) connected: bool,
    /// Since when the connection is lost, in milliseconds since 1970. `None`: it exists.
    pub(crate) disconnected_ms: Option<u64>,
    /// Time of its first unanswered ping, in milliseconds since 1970. `None`: it was not given up for missed pings.
    pub(crate) silent_since_ms: Option<u64>,
    /// Problems that the agent has reported.
    pub(crate) problems: Vec<AgentProblem>,
    /// Time by which its clock is ahead of ours. `None`: it has not reported its time.
    pub(crate) clock_ahead_ms: Option<i64>,
    pub(crate) registered_ms: u64,
    /// When it reregistered last.
    pub(crate) reregistered_ms: Option<u64>,
    /// Number of its registration. Answers to pings of an earlier one are ignored.
    pub(crate) session: u64,
    /// Consecutive pings without an answer in time.
    pub(crate) missed_pings: u32,
    /// Number of the command that added the agent to the allocator. Earlier allocations are
    /// ignored.
    pub(crate) announced: u64,
    /// Reservations and volumes of the agent, from its last report.
    pub(crate) holdings: Arc<Vec<Holding>>,
    pub(super) tasks: OrdSet<TaskOf>,
    /// Number of its tasks that have not ended.
    pub(super) live_tasks: u32,
    pub(super) executors: SortedSet<(FrameworkId, ExecutorId)>,
    pub(super) offers: OrdSet<OfferId>,
    pub(super) used: Resources,
    pub(super) offered: Resources,
    /// True if some of its tasks use the same named resources, such as ports. Then the end of a
    /// task requires a new sum.
    pub(super) overlaps: bool,
    rendered: Rendered,
}

impl Record for Agent {
    fn touched(&mut self) {
        self.rendered = Rendered::default();
    }
}

impl Agent {
    /// Creates an agent without tasks.
    pub(crate) fn new(id: AgentId, info: AgentInfo, pid: Pid<Agenting>, version: String) -> Self {
        Self {
            id,
            info,
            pid,
            version,
            connected: true,
            disconnected_ms: None,
            silent_since_ms: None,
            problems: Vec::new(),
            clock_ahead_ms: None,
            registered_ms: 0,
            reregistered_ms: None,
            session: 0,
            missed_pings: 0,
            announced: 0,
            holdings: Arc::default(),
            tasks: OrdSet::new(),
            live_tasks: 0,
            executors: SortedSet::new(),
            offers: OrdSet::new(),
            used: Resources::new(),
            offered: Resources::new(),
            overlaps: false,
            rendered: Rendered::default(),
        }
    }

    /// Returns the serialized agent in a format, calling `write` only after a change. It includes
    /// used and offered resources, but not whether the agent is deactivated.
    pub(crate) fn rendered(&self, form: Form, write: impl FnOnce() -> Vec<u8>) -> &[u8] {
        self.rendered.get(form, write)
    }

    /// Returns its tasks, including those that have ended but are not acknowledged.
    pub(crate) fn tasks(&self) -> impl ExactSizeIterator<Item = &TaskOf> {
        self.tasks.iter()
    }

    /// Returns the number of its tasks that have not ended.
    pub(crate) fn live_tasks(&self) -> u32 {
        self.live_tasks
    }

    /// Returns the ids of the executors of a framework.
    pub(crate) fn executors_of(&self, framework: &FrameworkId) -> Vec<ExecutorId> {
        let own = self.executors.iter().filter(|(of, _)| of == framework);
        own.map(|(_, executor)| executor.clone()).collect()
    }

    /// Returns its open offers.
    pub(crate) fn offers(&self) -> impl Iterator<Item = &OfferId> {
        self.offers.iter()
    }

    /// Returns the resources that tasks and executors use.
    pub(crate) fn used(&self) -> &Resources {
        &self.used
    }

    /// Returns the resources in open offers.
    pub(crate) fn offered(&self) -> &Resources {
        &self.offered
    }

    /// Returns the resources that are neither used nor offered.
    pub(crate) fn free(&self) -> Resources {
        &self.info.resources - &self.used - &self.offered
    }

    /// Returns whether it gets no new tasks because of a problem.
    pub(crate) fn is_blocked(&self) -> bool {
        self.problems.iter().any(|problem| problem.blocks_tasks)
    }

    /// Returns its state for operators.
    pub(crate) fn state(&self, deactivation: Option<&Deactivation>) -> AgentState {
        match deactivation.map(|it| it.drain) {
            _ if !self.connected => AgentState::Disconnected,
            None => AgentState::Active,
            Some(None) => AgentState::Deactivated,
            Some(Some(drain)) if drain.drained => AgentState::Drained,
            Some(Some(_)) => AgentState::Draining,
        }
    }
}
