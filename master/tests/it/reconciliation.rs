//! Tests responses to frameworks that ask for the states of their tasks.

use std::time::Duration;

use api::agent::{AcknowledgeUpdate, Reregistered, TellAgain};
use api::master::{Reconcile, ReconcileTask, UpdateStatus};
use api::scheduler::{Failure, Offers, Subscribed, Update};
use state::{MemoryStorage, State};
use types::{AgentId, FrameworkCapability, FrameworkInfo, Reason, Source, TaskState};
use types::{TaskStatus, UpdateId};

use crate::world::*;

fn of_old() -> FrameworkInfo {
    let mut info = framework_info("old");
    info.capabilities.remove(&FrameworkCapability::PartitionAware);
    info
}

impl Running {
    fn ask(&self, world: &World, tasks: &[(&str, Option<&AgentId>)]) {
        let task = |(task, agent): &(&str, Option<&AgentId>)| ReconcileTask {
            task_id: task.parse().unwrap(),
            agent_id: agent.cloned(),
        };
        let reconcile = Reconcile {
            framework_id: self.framework_id.clone(),
            tasks: tasks.iter().map(task).collect(),
        };
        self.scheduler.say(&world.master, reconcile);
    }

    async fn answer(&mut self) -> (String, TaskState) {
        let status = self.scheduler.expect::<Update>().await.status;
        assert_eq!(status.reason, Some(Reason::Reconciliation));
        assert_eq!(status.source, Source::Master);
        assert_eq!(status.update_id, None);
        (status.task_id.to_string(), status.state)
    }
}

#[test]
fn empty_reconciliation_covers_all_tasks() {
    world(|world| async move {
        let mut running = Running::new(&world).await;
        let offers = running.scheduler.expect::<Offers>().await.offers;
        let more = vec![task("u", &offers[0])];
        let id = running.framework_id.clone();
        world.accept(&running.scheduler, &id, &[&offers[0]], more);
        running.scheduler.expect::<Offers>().await;
        running.ask(&world, &[]);
        assert_eq!(running.answer().await, ("t".into(), TaskState::Running));
        assert_eq!(running.answer().await, ("u".into(), TaskState::Staging));
        running.scheduler.expect_nothing(SECOND).await;
    });
}

#[test]
fn reconciliation_ignores_wrong_agent_id() {
    world(|world| async move {
        let mut running = Running::new(&world).await;
        running.scheduler.expect::<Offers>().await;
        let agent_id = running.agent_id.clone();
        running.ask(&world, &[("t", None), ("t", Some(&agent_id))]);
        assert_eq!(running.answer().await.1, TaskState::Running);
        assert_eq!(running.answer().await.1, TaskState::Running);
    });
}

#[test]
fn unacknowledged_end_is_answered_with_its_update() {
    world(|world| async move {
        let mut running = Running::new(&world).await;
        running.scheduler.expect::<Offers>().await;
        let of = (&running.framework_id, "t");
        world.update(&running.agent, &running.agent_id, of, TaskState::Finished);
        let update = running.scheduler.expect::<Update>().await.status;
        running.scheduler.expect::<Offers>().await;
        let agent_id = running.agent_id.clone();
        for asked in [&[][..], &[("t", Some(&agent_id))], &[("t", None)]] {
            running.scheduler.expect_nothing(SECOND * 10).await;
            running.ask(&world, asked);
            running.agent.expect::<TellAgain>().await;
            running.ask(&world, asked); // the agent has just repeated the update
            running.agent.expect_nothing(SECOND).await;
        }
        world.acknowledge(&running.scheduler, &running.framework_id, &update);
        running.agent.expect::<AcknowledgeUpdate>().await;
        running.ask(&world, &[("t", Some(&agent_id))]);
        assert_eq!(running.answer().await, ("t".into(), TaskState::Gone));
    });
}

/// Returns the answer about a task that has ended with this data, after its agent was lost.
async fn answer_after_loss(world: &World, data: &[u8], is_replaced: bool) -> TaskStatus {
    let mut running = Running::new(world).await;
    let (task_id, source) = ("t".parse().unwrap(), Source::Executor);
    let status = TaskStatus {
        exit_code: Some(3),
        data: data.to_vec(),
        ..TaskStatus::new(task_id, TaskState::Failed, source, 1)
    };
    let update = UpdateStatus {
        agent_id: running.agent_id.clone(),
        framework_id: running.framework_id.clone(),
        status: status.acknowledged_as(UpdateId::random()),
        latest: TaskState::Failed,
    };
    running.agent.say(&world.master, update);
    running.scheduler.skip_to::<Update>().await;
    let (agent_id, mut scheduler, framework_id) = running.end_agent().await;
    if is_replaced {
        world.agent("agent").await; // at the same address
    }
    scheduler.skip_to::<Failure>().await;
    let tasks = vec![ReconcileTask { task_id: "t".parse().unwrap(), agent_id: Some(agent_id) }];
    let reconcile = Reconcile { framework_id, tasks };
    scheduler.say(&world.master, reconcile);
    scheduler.skip_to::<Update>().await.status
}

#[test]
fn end_of_a_task_is_known_after_its_agent_is_lost() {
    for is_replaced in [false, true] {
        world(|world| async move {
            let status = answer_after_loss(&world, b"", is_replaced).await;
            let answer = (status.state, status.exit_code, status.update_id);
            assert_eq!(answer, (TaskState::Failed, Some(3), None));
        });
    }
}

#[test]
fn end_is_not_reported_without_its_data() {
    for (is_replaced, state) in [(false, TaskState::Unreachable), (true, TaskState::Gone)] {
        world(|world| async move {
            let status = answer_after_loss(&world, b"42", is_replaced).await;
            assert_eq!(status.state, state);
        });
    }
}

#[test]
fn missing_tasks_are_gone_or_unknown() {
    for (info, gone, unknown) in [
        (framework_info("new"), TaskState::Gone, TaskState::Unknown),
        (of_old(), TaskState::Lost, TaskState::Lost),
    ] {
        world(|world| async move {
            let mut running = Running::of(&world, info).await;
            running.scheduler.expect::<Offers>().await;
            let here = running.agent_id.clone();
            // An agent with an id of this master that it never assigned does not exist.
            let master = world.get_master().await.info.id;
            let nowhere: AgentId = format!("{master}-S99").parse().unwrap();
            running.ask(&world, &[("x", Some(&here)), ("y", Some(&nowhere)), ("z", None)]);
            assert_eq!(running.answer().await, ("x".into(), gone));
            assert_eq!(running.answer().await, ("y".into(), unknown));
            assert_eq!(running.answer().await, ("z".into(), unknown));
        });
    }
}

#[test]
fn tasks_of_unreachable_agents_are_unreachable() {
    for (info, state) in
        [(framework_info("new"), TaskState::Unreachable), (of_old(), TaskState::Lost)]
    {
        world(|world| async move {
            let Running { agent, agent_id, mut scheduler, framework_id, task } =
                Running::of(&world, info).await;
            agent.end().await;
            scheduler.skip_to::<Failure>().await;
            let (other, _) = world.agent("other").await;
            scheduler.expect::<Offers>().await;
            let mut running =
                Running { agent: other, agent_id: agent_id.clone(), scheduler, framework_id, task };
            running.ask(&world, &[("t", None), ("x", Some(&agent_id))]);
            for _ in 0..2 {
                let status = running.scheduler.expect::<Update>().await.status;
                assert_eq!(status.state, state);
                assert_eq!(status.reason, Some(Reason::Reconciliation));
                assert!(status.unreachable_since_ms.is_some());
            }
            running.ask(&world, &[]);
            running.scheduler.expect_nothing(SECOND).await;
        });
    }
}

#[test]
fn tasks_of_a_replaced_agent_have_ended() {
    world(|mut world| async move {
        let mut running = Running::new(&world).await;
        let info = || framework_info("framework");
        let report = running.report(info(), TaskState::Finished);
        world.another_master().await;
        // The agent reports the end of its task before the framework has subscribed again, and is then replaced.
        world.reregister(&running.agent, &running.agent_id, report);
        running.agent.expect::<Reregistered>().await;
        running.agent.end().await;
        let (agent, _) = world.agent("agent").await; // at the same address
        running.agent = agent;
        let again = FrameworkInfo { id: Some(running.framework_id.clone()), ..info() };
        world.subscribe(&running.scheduler, again);
        running.scheduler.skip_to::<Offers>().await;
        let former = running.agent_id.clone();
        running.ask(&world, &[("t", Some(&former)), ("x", Some(&former))]);
        assert_eq!(running.answer().await, ("t".into(), TaskState::Finished));
        let status = running.scheduler.expect::<Update>().await.status;
        // Not a reconciliation: the task may have run on the agent.
        let expected = (TaskState::Gone, Some(Reason::AgentRemoved));
        assert_eq!((status.state, status.reason), expected);
    });
}

#[test]
fn new_master_waits_before_it_reports_unknown_tasks() {
    world(|world| async move {
        let info = FrameworkInfo {
            id: Some("of-another-age".parse().unwrap()),
            ..framework_info("framework")
        };
        let mut running = Running::of(&world, info).await;
        running.scheduler.expect::<Offers>().await;
        let elsewhere: AgentId = "elsewhere".parse().unwrap();
        running.ask(&world, &[("x", Some(&elsewhere)), ("y", None)]);
        running.scheduler.expect_nothing(Duration::from_secs(590)).await;
        assert_eq!(running.answer().await, ("y".into(), TaskState::Unknown));
        assert_eq!(running.answer().await, ("x".into(), TaskState::Unknown));
        running.ask(&world, &[("y", None)]);
        assert_eq!(running.answer().await, ("y".into(), TaskState::Unknown));
    });
}

#[test]
fn new_master_reports_unknown_tasks_when_all_agents_have_returned() {
    world(|mut world| async move {
        let state = State::new(MemoryStorage::default());
        let life = |seed| ::master::Options { seed: Some(seed), ..options() };
        // No agent was ever registered.
        world.master_from(&state, life(10)).await;
        let info = |id: &str| FrameworkInfo {
            id: Some(id.parse().unwrap()),
            ..framework_info("framework")
        };
        let mut running = Running::of(&world, info("of-another-age")).await;
        running.scheduler.expect::<Offers>().await;
        let elsewhere: AgentId = "elsewhere".parse().unwrap();
        running.ask(&world, &[("x", Some(&elsewhere)), ("y", None)]);
        assert_eq!(running.answer().await, ("x".into(), TaskState::Unknown));
        assert_eq!(running.answer().await, ("y".into(), TaskState::Unknown));

        world.master_from(&state, life(11)).await;
        world.subscribe(&running.scheduler, info("of-another-age"));
        running.scheduler.skip_to::<Subscribed>().await;
        running.ask(&world, &[("x", Some(&elsewhere)), ("y", None)]);
        running.scheduler.expect_nothing(SECOND * 10).await;
        let report = running.report(info("of-another-age"), TaskState::Running);
        world.reregister(&running.agent, &running.agent_id, report);
        running.agent.skip_to::<Reregistered>().await;
        let mut answers = Vec::new();
        for _ in 0..2 {
            let status = running.scheduler.pick::<Update>().await.status;
            answers.push((status.task_id.to_string(), status.state));
        }
        let expected = ["y", "x"].map(|id| (id.to_owned(), TaskState::Unknown));
        assert_eq!(answers, expected);
    });
}
