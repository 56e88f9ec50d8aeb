//! Tests which tasks keep their room, with a framework that only waits for offers.

use api::agent::RunTask;
use api::explain::ExplainQuery;
use api::kept_room::{ANY_REQUEST, KEEP_ROOM_LABEL, KEPT_MAX};
use api::master::{ExecutorExited, Explain, SetRequests};
use api::scheduler::{Offers, Update};
use types::{AgentId, CommandInfo, ExecutorInfo, FrameworkId, Labels, PRIORITY_LABEL, Resources};
use types::{TaskInfo, TaskRequest, TaskState, TaskStatus};

use crate::world::*;

struct Crashed {
    agent: Agent,
    agent_id: AgentId,
    web: Scheduler,
    web_id: FrameworkId,
    batch: Scheduler,
    /// The last update of the task, which is not acknowledged yet.
    end: TaskStatus,
}

/// Fills an agent with a task that has the label, and lets it fail while a job waits.
async fn crash(world: &World, edit: fn(&mut TaskInfo)) -> Crashed {
    end_with(world, TaskState::Failed, edit).await
}

async fn end_with(world: &World, state: TaskState, edit: fn(&mut TaskInfo)) -> Crashed {
    let (mut web, web_id) = world.scheduler("web").await;
    let (mut agent, agent_id) = world.agent("agent").await;
    let offer = web.expect::<Offers>().await.offers.remove(0);
    let labels = Labels::new().with(KEEP_ROOM_LABEL, ANY_REQUEST);
    let mut task = TaskInfo { labels, resources: offer.resources.clone(), ..task("t", &offer) };
    edit(&mut task);
    world.accept(&web, &web_id, &[&offer], vec![task]);
    agent.expect::<RunTask>().await;
    let (mut batch, framework_id) = world.scheduler("batch").await;
    let requests = vec![TaskRequest::new("job 1", Resources::new().cpus(1.0), 4)];
    batch.say(&world.master, SetRequests { framework_id, requests });
    batch.expect_nothing(SECOND * 5).await;
    world.update(&agent, &agent_id, (&web_id, "t"), state);
    let end = web.expect::<Update>().await.status;
    Crashed { agent, agent_id, web, web_id, batch, end }
}

#[test]
fn framework_is_offered_the_room_of_its_task_and_executor() {
    world(|world| async move {
        let with_executor = |task: &mut TaskInfo| {
            let mut executor =
                ExecutorInfo::custom("e".parse().unwrap(), CommandInfo::shell("run"));
            executor.resources = Resources::new().cpus(1.0);
            task.resources -= &executor.resources;
            (task.command, task.executor) = (None, Some(executor));
        };
        let mut it = crash(&world, with_executor).await;
        let exited = ExecutorExited {
            agent_id: it.agent_id,
            framework_id: it.web_id.clone(),
            executor_id: "e".parse().unwrap(),
            exit: api::executor::Exit::Code(1),
        };
        it.agent.say(&world.master, exited);
        it.batch.expect_nothing(SECOND).await;
        let since = tokio::time::Instant::now();
        world.acknowledge(&it.web, &it.web_id, &it.end);
        let offer = it.web.skip_to::<Offers>().await.offers.remove(0);
        assert_eq!(offer.resources, agent_info().resources);
        assert!(since.elapsed() < SECOND);
    });
}

#[test]
fn kept_room_is_explained_and_expires() {
    world(|world| async move {
        let mut it = crash(&world, |_| {}).await;
        it.web.say(
            &world.master,
            api::master::Suppress { framework_id: it.web_id, roles: Vec::new() },
        );
        let query = ExplainQuery { name: Some("job 1".into()), ..ExplainQuery::default() };
        let explained = world.node.ask(&world.master, Explain { query }).await.unwrap().unwrap();
        let text =
            "needs 1 cpu, but the only agent keeps room for the replacement of an ended task";
        assert_eq!(explained[0].summary, text);
        assert!(explained[0].remedies[0].text.contains("within 20 seconds"), "{}", explained[0]);
        it.batch.expect_nothing(KEPT_MAX - SECOND).await;
        it.batch.expect::<Offers>().await;
    });
}

#[test]
fn batch_work_keeps_no_room() {
    let edits: [fn(&mut TaskInfo); 4] = [
        |_| {},
        |task| task.labels = Labels::new(),
        |task| task.labels = task.labels.clone().with(PRIORITY_LABEL, "low"),
        |task| task.max_completion_time = Some(SECOND * 60),
    ];
    let states = [TaskState::Finished].into_iter().chain([TaskState::Failed; 3]);
    for (edit, state) in edits.into_iter().zip(states) {
        world(|world| async move {
            let mut it = end_with(&world, state, edit).await;
            let since = tokio::time::Instant::now();
            it.batch.expect::<Offers>().await;
            assert!(since.elapsed() < SECOND);
        });
    }
}

#[test]
fn task_that_ended_while_its_agent_was_away_keeps_its_room() {
    world(|world| async move {
        let mut web = Running::new(&world).await;
        let framework_id = web.framework_id.clone();
        web.scheduler.say(&world.master, SetRequests { framework_id, requests: Vec::new() });
        web.task.labels = Labels::new().with(KEEP_ROOM_LABEL, ANY_REQUEST);
        web.task.resources = agent_info().resources;
        let report = web.report(framework_info("framework"), TaskState::Failed);
        // Agents repeat their request if the answer is late.
        for _ in 0..2 {
            world.reregister(&web.agent, &web.agent_id, report.clone());
            web.agent.skip_to::<api::agent::Reregistered>().await;
        }
        let (mut batch, _) = world.scheduler("batch").await;
        batch.expect_nothing(KEPT_MAX - SECOND).await;
        batch.expect::<Offers>().await;
    });
}
