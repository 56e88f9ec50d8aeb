//! Says where tasks would start, without starting them.

use allocator::{KeptRoom, Outlook, RequestEntry};
use api::authority::Requester;
use api::master::PlanTasks;
use api::plan::{PlannedRoom, PlannedStop, TaskPlan};
use libproc::prelude::*;
use types::{AgentId, FrameworkId, TaskId, TaskRequest};

use super::request;
use crate::process::MasterProcess;

impl Handler<PlanTasks> for MasterProcess {
    type Result = Later<Result<TaskPlan, String>>;
    fn handle(&mut self, message: PlanTasks, ctx: &mut Context<Self>) -> Self::Result {
        let PlanTasks { request } = message;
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
        let forbidden_users = self.forbidden_users(&viewer);
        let entry = RequestEntry { forbidden_users, ..request.clone().into() };
        self.allocator_client.ask(Box::new(move |line, now_ms, master| {
            let kept = line.kept_rooms(now_ms);
            let outlook = line.plan(nobody(), entry, now_ms);
            master.run(move |master, _| {
                answer.send(Ok(master.task_plan(viewer, request, outlook, &kept)));
            });
        }));
        later
    }
}

impl MasterProcess {
    fn task_plan(
        &self,
        viewer: Requester,
        request: TaskRequest,
        outlook: Outlook,
        kept: &[KeptRoom],
    ) -> TaskPlan {
        let snapshot = self.snapshot_for(viewer.clone()).visible();
        let room = |(agent, tasks): &(AgentId, u32)| PlannedRoom {
            hostname: snapshot.host(agent),
            tasks: *tasks,
            stopped: Vec::new(),
        };
        let stopped = |(framework, task): &(FrameworkId, TaskId)| {
            let framework = self.cluster.framework(framework);
            let shown = framework.filter(|it| self.shows_task(&viewer, &it.id, task));
            shown.map_or_else(PlannedStop::default, |it| PlannedStop {
                task: task.to_string(),
                framework: it.info.name.clone(),
            })
        };
        let plan = &outlook.plan;
        let now: Vec<PlannedRoom> = plan.now.iter().map(room).collect();
        let mut later: Vec<PlannedRoom> = plan.later.iter().map(room).collect();
        for stop in &plan.stops {
            // Members of a gang, and tasks that use the limit of the role, can run on other agents.
            let place = plan.later.iter().position(|(agent, _)| *agent == stop.agent);
            if let Some(room) = later.get_mut(place.unwrap_or(0)) {
                room.stopped.extend(stop.tasks.iter().map(stopped));
            }
        }
        let waiting = request.count - now.iter().chain(&later).map(|it| it.tasks).sum::<u32>();
        if waiting == 0 {
            return TaskPlan { now, later, waiting, reason: String::new() };
        }
        let outlook = Outlook { stopping: Vec::new(), ..outlook };
        let facts =
            snapshot.request_facts(&nobody(), request, outlook, self.offers_wait_for.is_some());
        TaskPlan { now, later, waiting, reason: request::explain(&facts.with_kept(kept)).summary }
    }
}

/// Returns the id of the framework that a plan is made for.
fn nobody() -> FrameworkId {
    FrameworkId::new("plan").expect("a plain word")
}
