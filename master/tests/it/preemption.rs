//! Tests that preemptible tasks make room for others.

use api::agent::{KillTask, RunTask};
use api::master::{PlanTasks, SetRequests};
use api::scheduler::{Offers, Update};
use types::{FrameworkId, PRIORITY_LABEL, Priority, Reason, Resources, TaskRequest, TaskState};

use crate::world::*;

fn request(name: &str, priority: Priority, count: u32) -> TaskRequest {
    TaskRequest {
        priority,
        ..TaskRequest::new(name, Resources::new().cpus(1.0).mem_mib(128), count)
    }
}

/// Registers a scheduler that has requested these tasks.
async fn scheduler(
    world: &World,
    name: &str,
    requests: Vec<TaskRequest>,
) -> (Scheduler, FrameworkId) {
    let (scheduler, framework_id) = world.scheduler(name).await;
    ask(world, &scheduler, &framework_id, requests);
    scheduler.said().await;
    (scheduler, framework_id)
}

fn ask(world: &World, scheduler: &Scheduler, id: &FrameworkId, requests: Vec<TaskRequest>) {
    let framework_id = id.clone();
    let requests = SetRequests { framework_id, requests };
    scheduler.say(&world.master, requests);
}

/// Fills the agent with four running tasks of a priority.
async fn run_four(
    world: &World,
    priority: Priority,
) -> (Agent, types::AgentId, Scheduler, FrameworkId) {
    let tasks = vec![request("job 1", priority, 4)];
    let (mut batch, batch_id) = scheduler(world, "batch", tasks).await;
    let (mut agent, agent_id) = world.agent("agent").await;
    let offer = batch.expect::<Offers>().await.offers.remove(0);
    let tasks = ["a", "b", "c", "d"].map(|name| {
        let mut task = task(name, &offer);
        task.labels = task.labels.with(PRIORITY_LABEL, priority.as_str());
        task
    });
    world.accept(&batch, &batch_id, &[&offer], tasks.into());
    for _ in 0..4 {
        let task = agent.expect::<RunTask>().await.task;
        let of = (&batch_id, task.task_id.as_str());
        world.update(&agent, &agent_id, of, TaskState::Running);
        batch.expect::<Update>().await;
    }
    ask(world, &batch, &batch_id, Vec::new());
    batch.said().await;
    (agent, agent_id, batch, batch_id)
}

#[test]
fn urgent_task_gets_the_room_of_a_preemptible_one() {
    world(|world| async move {
        let (mut urgent, urgent_id) = scheduler(&world, "urgent", Vec::new()).await;
        let (mut agent, agent_id, mut batch, batch_id) = run_four(&world, Priority::Low).await;
        let migration = request("job 9", Priority::High, 2);
        let plan = PlanTasks { request: migration.clone() };
        let plan = world.node.ask(&world.master, plan).await.unwrap().unwrap();
        assert_eq!((plan.now.len(), plan.later[0].stopped.len(), plan.waiting), (0, 2, 0));
        ask(&world, &urgent, &urgent_id, vec![migration]);
        for left in [1, 0] {
            let task_id = agent.expect::<KillTask>().await.task_id;
            let of = (&batch_id, task_id.as_str());
            world.update(&agent, &agent_id, of, TaskState::Killed);
            let status = batch.expect::<Update>().await.status;
            assert_eq!(status.reason, Some(Reason::ContainerPreempted));
            assert_eq!(status.message.unwrap(), "Stopped to make room for job 9 of urgent");
            let offer = urgent.expect::<Offers>().await.offers.remove(0);
            assert_eq!(offer.request.unwrap().count, 1, "{left} more");
        }
        agent.expect_nothing(SECOND * 30).await;
    });
}

#[test]
fn plan_spreads_tasks_evenly() {
    world(|world| async move {
        let _two = (world.agent("a").await, world.agent("b").await);
        let request = TaskRequest {
            constraints: vec!["@agent:GROUP_BY:2".parse().unwrap()],
            ..request("job 1", Priority::Normal, 6)
        };
        let plan = PlanTasks { request };
        let plan = world.node.ask(&world.master, plan).await.unwrap().unwrap();
        let tasks: Vec<u32> = plan.now.iter().map(|room| room.tasks).collect();
        assert_eq!((tasks, plan.waiting), (vec![3, 3], 0));
    });
}

#[test]
fn other_tasks_are_never_stopped() {
    world(|world| async move {
        let (urgent, urgent_id) = scheduler(&world, "urgent", Vec::new()).await;
        let (mut agent, ..) = run_four(&world, Priority::Normal).await;
        ask(&world, &urgent, &urgent_id, vec![request("job 9", Priority::High, 2)]);
        agent.expect_nothing(SECOND * 30).await;
    });
}

#[test]
fn preemptible_tasks_continue_while_nothing_urgent_waits() {
    world(|world| async move {
        let (other, other_id) = scheduler(&world, "other", Vec::new()).await;
        let (mut agent, ..) = run_four(&world, Priority::Low).await;
        for priority in [Priority::Low, Priority::Normal] {
            ask(&world, &other, &other_id, vec![request("job 9", priority, 2)]);
            agent.expect_nothing(SECOND * 30).await;
        }
    });
}
