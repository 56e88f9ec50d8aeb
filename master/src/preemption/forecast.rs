//! Says where tasks would start, without starting them.

use std::collections::BTreeMap;

use allocator::{AgentCheck, PlacementRules as _, Preemption, QuotaCheck, RequestEntry, preempt};
use api::agent::TaskOf;
use api::master::PlanTasks;
use api::plan::{PlannedRoom, PlannedStop, TaskPlan};
use libproc::prelude::*;
use types::{AgentId, FrameworkId, TaskRequest};

use super::Preemptions;
use super::candidates::Placements;
use crate::explain::request;
use crate::process::MasterProcess;
use crate::snapshot::Snapshot;

impl Handler<PlanTasks> for MasterProcess {
    type Result = Later<Result<TaskPlan, String>>;
    fn handle(
        &mut self,
        PlanTasks { request }: PlanTasks,
        ctx: &mut Context<Self>,
    ) -> Self::Result {
        let (answer, later) = Later::new();
        let viewer = self.requester(ctx);
        if let Err(error) = request.validate() {
            answer.send(Err(error.to_string()));
            return later;
        }
        if !self.allocator_client.is_open() {
            answer.send(Err("the master is starting: try again".to_owned()));
            return later;
        }
        let nobody = FrameworkId::new("plan").expect("a plain word");
        self.allocator_client.visit(move |allocator, _| {
            let entry = RequestEntry::from(request);
            let checks = allocator.check_request(&nobody, &entry);
            let quotas = allocator.check_quotas(&entry.tasks);
            allocator.master().run(move |master, _| {
                let is_starting = master.offers_wait_for.is_some();
                let shows = |of: &TaskOf| master.shows_task(&viewer, &of.framework_id, &of.task_id);
                let plan = master.whole_snapshot().plan(&nobody, &entry.tasks, &checks, shows);
                answer.send(Ok(TaskPlan {
                    reason: match plan.waiting {
                        0 => String::new(),
                        _ => {
                            let seen = master.snapshot_for(viewer).visible();
                            seen.reason(&nobody, entry.tasks, (checks, quotas), is_starting)
                        }
                    },
                    ..plan
                }));
            });
        });
        later
    }
}

impl Snapshot {
    /// Returns where the tasks of a request would start. Tasks that `shows` excludes are not named.
    fn plan(
        &self,
        nobody: &FrameworkId,
        request: &TaskRequest,
        checks: &[AgentCheck],
        shows: impl Fn(&TaskOf) -> bool,
    ) -> TaskPlan {
        let mut placed = Placements::new(self, request, &BTreeMap::new());
        let free = free_rooms(request, checks, &mut placed);
        let now = free.iter().map(|(agent, tasks)| PlannedRoom {
            hostname: self.host(agent),
            tasks: *tasks,
            stopped: Vec::new(),
        });
        let now: Vec<PlannedRoom> = now.collect();
        let mut waiting = request.count - free.iter().map(|(_, tasks)| tasks).sum::<u32>();
        let taken = Preemptions::with_rooms(nobody, request, &free);
        let claim = self.claim_of(nobody, request, &self.shares(), &taken.amounts());
        let preemptions = match claim.filter(|_| waiting > 0) {
            Some(claim) => {
                let candidates = self.candidates_for(&claim, checks.to_vec(), &taken);
                let wanted = waiting.min(claim.most);
                let is_even = placed.is_even();
                preempt(&request.amounts(), wanted, candidates, is_even, &mut placed)
            }
            None => Vec::new(),
        };
        let later = preemptions.into_iter().map(|it| {
            let Preemption { agent, tasks, stopped } = it;
            let stop = |of: TaskOf| {
                if !shows(&of) {
                    return PlannedStop::default();
                }
                let framework = self.cluster.framework(&of.framework_id);
                PlannedStop {
                    task: of.task_id.to_string(),
                    framework: framework.map(|it| it.info.name.clone()).unwrap_or_default(),
                }
            };
            waiting -= tasks;
            PlannedRoom {
                hostname: self.host(&agent),
                tasks,
                stopped: stopped.into_iter().map(stop).collect(),
            }
        });
        let later: Vec<PlannedRoom> = later.collect();
        TaskPlan { now, later, waiting, reason: String::new() }
    }

    /// Returns why tasks would wait.
    fn reason(
        &self,
        nobody: &FrameworkId,
        request: TaskRequest,
        checks: (Vec<AgentCheck>, QuotaCheck),
        is_starting: bool,
    ) -> String {
        let facts = self.request_facts(nobody, request, checks, is_starting);
        let explanation = request::explain(&facts);
        if explanation.agents_with_room == 0 {
            return explanation.summary;
        }
        let first = explanation.reasons.into_iter().next();
        first.map_or_else(|| "the agents with room are full then".to_owned(), |it| it.text)
    }
}

impl Snapshot {
    /// Limits the room on each agent to the tasks of a gang that start there together with the others: constraints can
    /// compare them.
    pub(crate) fn rooms_for_gang(
        &self,
        request: &TaskRequest,
        checks: Vec<AgentCheck>,
    ) -> Vec<AgentCheck> {
        let alone = Placements::new(self, request, &BTreeMap::new());
        let mut placed = Placements::new(self, request, &BTreeMap::new());
        let rooms = free_rooms(request, &checks, &mut placed).into_iter();
        let rooms: BTreeMap<AgentId, u32> = rooms.collect();
        let limited = checks.into_iter().map(|check| {
            let most = alone.capacity_of(&check.agent);
            AgentCheck {
                room: rooms.get(&check.agent).copied().unwrap_or(0),
                fits: check.fits.min(most),
                capacity: check.capacity.min(most),
                ..check
            }
        });
        limited.collect()
    }
}

/// Returns the agents with room now, and the number of tasks that each would get.
fn free_rooms(
    request: &TaskRequest,
    checks: &[AgentCheck],
    placed: &mut Placements<'_>,
) -> Vec<(AgentId, u32)> {
    let mut with_room: Vec<&AgentCheck> = checks.iter().filter(|it| it.room > 0).collect();
    with_room.sort_by_key(|check| std::cmp::Reverse(check.room));
    let mut rooms: Vec<(&AgentCheck, u32)> = with_room.into_iter().map(|it| (it, 0)).collect();
    let (mut left, mut has_more) = (request.count, true);
    while std::mem::take(&mut has_more) {
        for (check, here) in &mut rooms {
            if left == 0 {
                break;
            }
            let most = left.min(check.room - *here);
            let tasks = placed.room_on(&check.agent).min(most);
            placed.add(&check.agent, tasks);
            *here += tasks;
            left -= tasks;
            has_more |= tasks > 0 && placed.is_even();
        }
    }
    let rooms = rooms.into_iter().filter(|(_, tasks)| *tasks > 0);
    rooms.map(|(check, tasks)| (check.agent.clone(), tasks)).collect()
}
