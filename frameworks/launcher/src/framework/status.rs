//! The status of a task, from its runs, the updates of its attempt, and the states of the agents.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr};

use durable::tasks::{Phase, Place, Status};
use jobs::job::{Active, Job, Run, RunState};
use sdk::TaskUpdate;
use small_code::{SortedMap, SortedSet};
use types::AgentId;

use super::record::OfProgram;
use super::serving;

/// The phases of launched copies. A gang has the first one that any of its copies has.
const PRECEDENCE: [Phase; 5] =
    [Phase::Unreachable, Phase::Draining, Phase::Unhealthy, Phase::Starting, Phase::Ready];

/// The facts about a task that the queue lacks. Not stored.
#[derive(Default)]
pub(super) struct Watch {
    /// Attempt and result of the last health check of each copy.
    health: SortedMap<u32, (u32, bool)>,
    /// The copies that were launched before a restart, and have had no update since. `None`: there were none.
    unreconciled: Option<BTreeSet<u32>>,
    /// `None`: the program has confirmed no status.
    pub(super) confirmed: Option<Status>,
}

fn place(run: &Run) -> Option<Place> {
    let (agent, ports) = match run.active() {
        Some(active) => (&active.place, serving::ports(&active.used)),
        None => (run.over()?.place.as_ref()?, Vec::new()),
    };
    let address =
        agent.address.parse::<SocketAddr>().map_or(Ipv4Addr::UNSPECIFIED.into(), |it| it.ip());
    Some(Place::new(agent.hostname.clone(), address, ports))
}

impl Watch {
    pub(super) fn of(runs: &[Run]) -> Watch {
        let launched = (0..).zip(runs).filter(|(_, run)| run.active().is_some());
        let copies = BTreeSet::from_iter(launched.map(|(copy, _)| copy));
        Watch { unreconciled: (!copies.is_empty()).then_some(copies), ..Watch::default() }
    }

    /// Records an update of the present attempt of a copy.
    pub(super) fn observe(&mut self, (copy, attempt): (u32, u32), update: &TaskUpdate) {
        if let Some(copies) = &mut self.unreconciled {
            copies.remove(&copy);
        }
        self.health.extend(update.healthy.map(|is_healthy| (copy, (attempt, is_healthy))));
    }

    /// Returns the present status. `draining` is `None` until the master has listed its agents. Returns `None`
    /// before the first launch, while the task is being killed, and while a restarted launcher lacks facts.
    pub(super) fn status(
        &self,
        job: &Job<OfProgram>,
        draining: Option<&SortedSet<AgentId>>,
    ) -> Option<Status> {
        let is_waiting = |run: &&Run| matches!(run.state, RunState::Queued | RunState::Retrying(_));
        if let Some(run) = job.runs.iter().find(is_waiting) {
            return (run.attempt > 0).then(|| Status::new(run.attempt, Phase::Waiting, Vec::new()));
        }
        if self.unreconciled.as_ref().is_some_and(|copies| !copies.is_empty() || draining.is_none())
        {
            return None;
        }
        let is_checked = job.origin.added.task.options.health.is_some();
        let phase = |active: &Active, is_healthy: Option<bool>| match is_healthy {
            _ if active.unseen_ms.is_some() => Phase::Unreachable,
            _ if draining.is_some_and(|all| all.contains(&active.place.agent_id)) => {
                Phase::Draining
            }
            Some(false) => Phase::Unhealthy,
            None if is_checked || active.started_ms.is_none() => Phase::Starting,
            Some(true) | None => Phase::Ready,
        };
        let phases = Vec::from_iter((0..).zip(&job.runs).filter_map(|(copy, run): (u32, _)| {
            let health = self.health.get(&copy).filter(|(attempt, _)| *attempt == run.attempt);
            let active = run.active().filter(|it| !it.killing || it.unseen_ms.is_some())?;
            Some(phase(active, health.map(|it| it.1)))
        }));
        let phase = PRECEDENCE.into_iter().find(|phase| phases.contains(phase))?;
        Some(Status::new(
            job.runs[0].attempt + 1,
            phase,
            job.runs.iter().filter_map(place).collect(),
        ))
    }
}
