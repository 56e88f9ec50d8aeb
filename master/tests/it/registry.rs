//! Tests masters that start with a stored registry.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ::master::Options;
use api::agent::{Registered, Reregistered};
use api::master::{AgentProblem, AgentState, FrameworkState, ReconcileTask, ReportHealth};
use api::scheduler::{Failure, Rejected, Subscribed, Update};
use libproc::Node;
use state::{Change, Entry, MemoryStorage, State, Storage, StorageError};
use tokio::sync::Notify;
use types::TaskState;

use crate::failover::info_with;
use crate::world::*;

const TEN_MINUTES: Duration = Duration::from_secs(600);

/// Options of a master. The seed gives each master ids of its own.
pub(crate) fn life(seed: u64) -> Options {
    Options { seed: Some(seed), ..options() }
}

#[test]
fn agent_that_is_too_old_is_refused_and_keeps_its_tasks() {
    world(|mut world| async move {
        let state = State::new(MemoryStorage::default());
        world.master_from(&state, life(10)).await;
        let running = Running::new(&world).await;
        let report = running.report(framework_info("framework"), TaskState::Running);
        let id = running.agent_id;
        running.agent.end().await;
        running.scheduler.end().await;

        world.master_from(&state, life(11)).await;
        let mut agent = AgentStand::start(&world.node, "agent", Mute::No).await;
        let mut new = AgentStand::start(&world.node, "new", Mute::No).await;
        let old = types::AgentInfo { applies_rules: false, ..agent_info() };
        for _ in 0..15 {
            world.register(&new, old.clone());
            agent.say(
                &world.master,
                api::master::Reregister {
                    info: types::AgentInfo { id: Some(id.clone()), ..old.clone() },
                    agent: agent.pid.clone(),
                    version: "0.1.0".into(),
                    frameworks: Vec::new(),
                    executors: Vec::new(),
                    tasks: Vec::new(),
                    claim: None,
                    conversions: Vec::new(),
                },
            );
            agent.expect_nothing(SECOND * 60).await;
        }
        assert!(new.take().is_empty());
        let [awaited] = &world.get_agents().await[..] else { panic!("expected one agent") };
        assert!(awaited.condition.awaited, "{awaited:?}");
        let refusals = async || {
            let list = world.node.ask(&world.master, api::master::GetProblems {}).await.unwrap();
            list.problems.iter().filter(|problem| problem.code == "agent-too-old").count()
        };
        assert_eq!(refusals().await, 2);

        world.reregister(&agent, &id, report);
        agent.expect::<Reregistered>().await;
        assert_eq!(world.tasks().await["t"], TaskState::Running);
        tokio::time::sleep(SECOND * 180).await;
        assert_eq!(refusals().await, 0);
    });
}

#[test]
fn missing_agent_becomes_unreachable_and_frameworks_are_notified() {
    world(|mut world| async move {
        let state = State::new(MemoryStorage::default());
        world.master_from(&state, life(10)).await;
        let running = Running::of(&world, info_with(None, TEN_MINUTES * 6)).await;
        let (agent_id, scheduler, framework_id) = running.end_agent().await;
        scheduler.end().await;
        world.master_from(&state, life(11)).await;
        let kill = api::master::KillTask { task_id: "t".parse().unwrap(), framework_id: None };
        let killed = world.node.ask(&world.master, kill).await.unwrap();
        assert_eq!(
            killed.unwrap_err(),
            "no running task has the id t. An agent has not connected to this master yet: try again"
        );
        let info = info_with(Some(&framework_id), TEN_MINUTES * 6);
        let (mut scheduler, _) = world.scheduler_of("again", info).await;
        let ask = || api::master::Reconcile {
            framework_id: framework_id.clone(),
            tasks: vec![ReconcileTask {
                task_id: "t".parse().unwrap(),
                agent_id: Some(agent_id.clone()),
            }],
        };
        // The agent may still register again.
        scheduler.say(&world.master, ask());
        scheduler.expect_nothing(TEN_MINUTES - Duration::from_secs(5)).await;
        let failure = scheduler.expect::<Failure>().await;
        assert_eq!(failure.agent_id, agent_id);
        assert_eq!(failure.executor_id, None);
        scheduler.say(&world.master, ask());
        let status = scheduler.expect::<Update>().await.status;
        assert_eq!(status.state, TaskState::Unreachable);
        assert!(status.unreachable_since_ms.is_some());
        // The next master knows it, too. The agent can register again all the same.
        world.master_from(&state, life(12)).await;
        let mut agent = world.returning_agent(&agent_id, Default::default()).await;
        assert_eq!(agent.expect::<Reregistered>().await.agent_id, agent_id);
    });
}

#[test]
fn agent_that_reregisters_in_time_stays() {
    world(|mut world| async move {
        let state = State::new(MemoryStorage::default());
        world.master_from(&state, life(10)).await;
        let (agent, agent_id) = world.agent("agent").await;
        agent.end().await;
        world.master_from(&state, life(11)).await;
        let mut agent = world.returning_agent(&agent_id, Default::default()).await;
        agent.expect::<Reregistered>().await;
        let (mut scheduler, _) = world.scheduler("framework").await;
        scheduler.skip_to::<api::scheduler::Offers>().await;
        scheduler.expect_nothing(TEN_MINUTES * 2).await;
    });
}

#[test]
fn agent_lost_with_the_master_becomes_unreachable_after_the_ping_timeouts() {
    world(|mut world| async move {
        let state = State::new(MemoryStorage::default());
        world.master_from(&state, life(10)).await;
        let mut ids = Vec::new();
        for name in ["a", "b", "c"] {
            let (agent, id) = world.agent(name).await;
            agent.end().await;
            ids.push(id);
        }
        world.master_from(&state, life(11)).await;
        let (mut scheduler, _) = world.scheduler("framework").await;
        let mut returned = Vec::new();
        for (name, id) in ["a", "b"].into_iter().zip(&ids) {
            let mut agent = AgentStand::start(&world.node, name, Mute::No).await;
            world.reregister(&agent, id, Default::default());
            agent.expect::<Reregistered>().await;
            returned.push(agent);
        }
        let lost_id = ids.remove(2);
        tokio::time::sleep(Duration::from_secs(70)).await;
        let state_of_lost = async |world: &World| {
            let agents = world.get_agents().await;
            agents.iter().find(|agent| agent.agent_id == lost_id).unwrap().state
        };
        assert_eq!(state_of_lost(&world).await, AgentState::Disconnected);
        assert_eq!(scheduler.skip_to::<Failure>().await.agent_id, lost_id);
        assert_eq!(state_of_lost(&world).await, AgentState::Unreachable);
    });
}

#[test]
fn new_agent_replaces_an_awaited_one_at_its_address() {
    world(|mut world| async move {
        let state = State::new(MemoryStorage::default());
        world.master_from(&state, life(10)).await;
        let (agent, former) = world.agent("agent").await;
        agent.end().await;
        world.master_from(&state, life(11)).await;
        let (mut scheduler, _) = world.scheduler("framework").await;
        let (_agent, id) = world.agent("agent").await;
        assert_ne!(id, former);
        assert_eq!(scheduler.skip_to::<Failure>().await.agent_id, former);
    });
}

#[test]
fn agent_with_a_full_disk_is_not_offered() {
    world(|world| async move {
        let (agent, agent_id) = world.agent("agent").await;
        let report = |problems| ReportHealth {
            agent_id: agent_id.clone(),
            clock_ms: 0,
            problems,
            unreachable: Vec::new(),
        };
        let full = AgentProblem {
            code: "disk-full".to_owned(),
            text: "the disk is full".to_owned(),
            blocks_tasks: true,
        };
        agent.say(&world.master, report(vec![full.clone()]));
        let (mut scheduler, _) = world.scheduler("framework").await;
        scheduler.expect_nothing(TEN_MINUTES).await;
        let condition = world.get_agents().await.remove(0).condition;
        assert_eq!(condition.problems, std::slice::from_ref(&full));
        assert!(condition.clock_ahead_ms < Some(0));
        agent.say(&world.master, report(Vec::new()));
        scheduler.expect::<api::scheduler::Offers>().await;
        agent.say(&world.master, report(vec![full]));
        scheduler.expect::<api::scheduler::Rescind>().await;
        scheduler.expect_nothing(TEN_MINUTES).await;
    });
}

#[test]
fn unreachable_forwarder_is_a_problem_only_while_its_agent_is_connected() {
    world(|world| async move {
        let running = Running::new(&world).await;
        let (agent, agent_id) = world.agent("other").await;
        let task = api::agent::TaskOf::new(&running.framework_id, &running.task.task_id);
        let peer = api::master::UnreachablePeer::new(([10, 0, 0, 1], 5049).into(), task, false);
        let problems_after_report = async || {
            let report = ReportHealth {
                agent_id: agent_id.clone(),
                clock_ms: 0,
                problems: Vec::new(),
                unreachable: vec![peer.clone()],
            };
            agent.say(&world.master, report);
            agent.said().await;
            let agents = world.get_agents().await.into_iter();
            let problems = agents.flat_map(|agent| agent.condition.problems);
            problems.collect::<Vec<_>>()
        };
        let problems = problems_after_report().await;
        assert!(problems[0].text.contains("10.0.0.1:5049"), "{problems:?}");
        running.agent.end().await;
        tokio::time::sleep(SECOND).await;
        assert_eq!(problems_after_report().await, []);
    });
}

#[test]
fn failover_timeout_continues_with_next_master() {
    world(|mut world| async move {
        let state = State::new(MemoryStorage::default());
        world.master_from(&state, life(10)).await;
        let hour = TEN_MINUTES * 6;
        let (scheduler, id) = world.scheduler_of("framework", info_with(None, hour)).await;
        scheduler.end().await;
        tokio::time::sleep(hour / 2).await;
        world.master_from(&state, life(11)).await;
        let state_of = async |world: &World| world.get_frameworks().await[0].state;
        assert_eq!(world.get_frameworks().await[0].info.id, Some(id));
        assert_eq!(state_of(&world).await, FrameworkState::Recovered);
        // The hour starts again with the new master, as the wall clock does not follow virtual
        // time.
        tokio::time::sleep(hour + Duration::from_secs(1)).await;
        assert_eq!(state_of(&world).await, FrameworkState::Completed);
    });
}

#[test]
fn completed_framework_cannot_subscribe_to_next_master() {
    world(|mut world| async move {
        let state = State::new(MemoryStorage::default());
        world.master_from(&state, life(10)).await;
        let (scheduler, id) = world.scheduler("framework").await;
        let framework_id = id.clone();
        scheduler.say(&world.master, api::master::Teardown { framework_id });
        scheduler.said().await;
        world.get_master().await;
        scheduler.end().await;
        world.master_from(&state, life(11)).await;
        let mut late = SchedulerStand::start(&world.node, "late", Mute::No).await;
        world.subscribe(&late, info_with(Some(&id), TEN_MINUTES));
        let rejected = late.expect::<Rejected>().await;
        assert_eq!(rejected.reason, "Framework has been removed");
    });
}

#[test]
fn replaced_master_ends_without_a_write() {
    world(|mut world| async move {
        let state = State::new(MemoryStorage::default());
        let elsewhere = Node::bind("127.0.0.1:0").await.unwrap();
        let old = ::master::start_from(&elsewhere, life(10), &state).await.unwrap();
        world.master_from(&state, life(11)).await;
        let exit = elsewhere.exit_of(old.upid());
        let mut agent = AgentStand::start(&elsewhere, "agent", Mute::No).await;
        let register = api::master::Register {
            info: agent_info(),
            agent: agent.pid.clone(),
            version: "1".to_owned(),
        };
        agent.say(&old, register);
        exit.await;
        agent.expect_nothing(Duration::from_secs(1)).await;
        assert_eq!(state.names().await.unwrap(), ["registry"]);
        elsewhere.shutdown().await;
    });
}

/// A storage that delays its writes.
pub(crate) struct Slow {
    pub(crate) storage: MemoryStorage,
    pub(crate) open: Arc<(AtomicBool, Notify)>,
}

impl Storage for Slow {
    fn get(&self, name: &str) -> Coming<Option<Entry>> {
        self.storage.get(name)
    }

    fn names(&self) -> Coming<Vec<String>> {
        self.storage.names()
    }

    fn commit(&self, changes: Vec<Change>) -> Coming<bool> {
        let (storage, open) = (self.storage.clone(), self.open.clone());
        Box::pin(async move {
            let opened = open.1.notified();
            if !open.0.load(Ordering::SeqCst) {
                opened.await;
            }
            storage.commit(changes).await
        })
    }
}

type Coming<T> = std::pin::Pin<Box<dyn Future<Output = Result<T, StorageError>> + Send>>;

#[test]
fn registration_is_stored_before_the_response() {
    world(|mut world| async move {
        let open = Arc::new((AtomicBool::new(true), Notify::new()));
        let storage = MemoryStorage::default();
        let state = State::new(Slow { storage: storage.clone(), open: open.clone() });
        world.master_from(&state, life(10)).await;
        open.0.store(false, Ordering::SeqCst);
        let mut agents = Vec::new();
        for id in ["a", "b", "c"] {
            let agent = AgentStand::start(&world.node, id, Mute::No).await;
            world.register(&agent, agent_info());
            agents.push(agent);
        }
        for agent in &mut agents {
            agent.expect_nothing(Duration::from_secs(1)).await;
        }
        open.0.store(true, Ordering::SeqCst);
        open.1.notify_waiters();
        for agent in &mut agents {
            agent.expect::<Registered>().await;
        }
        let mut names = State::new(storage).names().await.unwrap();
        names.retain(|name| !name.contains("changes/")); // the history is stored afterwards
        assert_eq!(names.len(), 4, "{names:?}");
    });
}

#[test]
fn hanging_registry_write_ends_the_master() {
    world(|mut world| async move {
        let open = Arc::new((AtomicBool::new(true), Notify::new()));
        let state = State::new(Slow { storage: MemoryStorage::default(), open: open.clone() });
        world.master_from(&state, life(10)).await;
        let exit = world.node.exit_of(world.master.upid());
        open.0.store(false, Ordering::SeqCst);
        let agent = AgentStand::start(&world.node, "agent", Mute::No).await;
        world.register(&agent, agent_info());
        exit.await;
        let another = State::new(MemoryStorage::default());
        world.master_from(&another, life(11)).await;
    });
}

#[test]
fn framework_of_previous_master_keeps_its_tasks() {
    world(|mut world| async move {
        let state = State::new(MemoryStorage::default());
        world.master_from(&state, life(10)).await;
        let running = Running::of(&world, info_with(None, TEN_MINUTES)).await;
        let report = running.report(info_with(None, TEN_MINUTES), TaskState::Running);
        let (agent_id, scheduler, framework_id) = running.end_agent().await;
        scheduler.end().await;
        world.master_from(&state, life(11)).await;
        let mut agent = world.returning_agent(&agent_id, report).await;
        agent.expect::<Reregistered>().await;
        let mut scheduler = SchedulerStand::start(&world.node, "again", Mute::No).await;
        world.subscribe(&scheduler, info_with(Some(&framework_id), TEN_MINUTES));
        let subscribed = scheduler.expect::<Subscribed>().await;
        assert_eq!(subscribed.framework_id, framework_id);
        assert_eq!(world.tasks().await["t"], TaskState::Running);
        agent.expect_nothing(TEN_MINUTES * 3).await;
    });
}
