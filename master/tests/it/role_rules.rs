//! Tests the rules for the tasks of roles, and changes of time limits.

use std::time::Duration;

use api::agent::{self, KillTask, RunTask};
use api::master::{GetRoleRules, GetRoleUsage, SetRequests, SetRoleRules, SetTimeLimit};
use api::role_rules::RoleRules;
use api::scheduler::{Offers, Update};
use api::work::SERVER_LABEL;
use state::{MemoryStorage, State};
use types::{CommandInfo, ExecutorInfo, FrameworkInfo, Labels, PRIORITY_LABEL, Priority, Reason};
use types::{Resources, Role, TaskInfo, TaskRequest, TaskState};

use crate::registry::life;
use crate::world::*;

const HOUR: Duration = Duration::from_secs(3_600);

fn at_most(limit: Duration) -> RoleRules {
    let mut rules = RoleRules::default();
    rules.max_timeout = Some(limit);
    rules
}

async fn set(world: &World, rules: RoleRules, force: bool) -> Result<(), String> {
    world.node.ask(&world.master, SetRoleRules { role: Role::any(), rules, force }).await.unwrap()
}

fn scheduler_info(kind: &str) -> FrameworkInfo {
    FrameworkInfo { labels: Labels::new().with(SERVER_LABEL, kind), ..framework_info(kind) }
}

/// Launches the changed task `t` of a new framework on a new agent.
async fn launch(
    world: &World,
    info: FrameworkInfo,
    change: impl FnOnce(&mut TaskInfo),
) -> (Agent, types::AgentId, Scheduler, types::FrameworkId) {
    let (agent, agent_id) = world.agent("agent").await;
    let (mut scheduler, id) = world.scheduler_of("framework", info).await;
    let offer = scheduler.expect::<Offers>().await.offers.remove(0);
    let mut task = task("t", &offer);
    change(&mut task);
    world.accept(&scheduler, &id, &[&offer], vec![task]);
    (agent, agent_id, scheduler, id)
}

#[test]
fn rules_survive_a_failover_and_give_tasks_a_time_limit() {
    world(|mut world| async move {
        let state = State::new(MemoryStorage::default());
        world.master_from(&state, life(10)).await;
        set(&world, at_most(HOUR), false).await.unwrap();
        world.master_from(&state, life(11)).await;
        assert_eq!(Running::new(&world).await.task.max_completion_time, Some(HOUR));
        set(&world, RoleRules::default(), false).await.unwrap();
        world.master_from(&state, life(12)).await;
        assert!(world.node.ask(&world.master, GetRoleRules {}).await.unwrap().is_empty());
    });
}

#[test]
fn launch_beyond_the_maximum_is_refused() {
    for (kind, limit, why) in
        [("other", Some(2 * HOUR), "set 1hrs or less"), ("services", None, "--allow-services")]
    {
        world(|world| async move {
            set(&world, at_most(HOUR), false).await.unwrap();
            let info = scheduler_info(kind);
            let (_agent, _, mut scheduler, _) =
                launch(&world, info, |task| task.max_completion_time = limit).await;
            let status = scheduler.pick::<Update>().await.status;
            assert_eq!(status.state, TaskState::Error);
            assert!(status.message.as_ref().unwrap().contains(why), "{status:?}");
        });
    }
}

#[test]
fn rules_that_would_end_a_running_service_need_force() {
    for (kind, why) in [("services", "would be refused"), ("marathon", "stopped after 1hrs")] {
        world(|world| async move {
            let _running = Running::of(&world, scheduler_info(kind)).await;
            let error = set(&world, at_most(HOUR), false).await.unwrap_err();
            assert!(error.contains(why), "{error}");
            let mut rules = at_most(HOUR);
            rules.allow_services = true;
            assert_eq!(set(&world, rules, false).await.is_ok(), kind == "services");
            assert_eq!(set(&world, at_most(HOUR), true).await, Ok(()));
        });
    }
}

#[test]
fn master_stops_an_overdue_task_of_a_custom_executor() {
    world(|world| async move {
        set(&world, at_most(HOUR), false).await.unwrap();
        let executor = ExecutorInfo::custom("e".parse().unwrap(), CommandInfo::shell("run"));
        let custom = |task: &mut TaskInfo| (task.command, task.executor) = (None, Some(executor));
        let (mut agent, agent_id, mut scheduler, id) =
            launch(&world, framework_info("spark"), custom).await;
        agent.pick::<RunTask>().await;
        world.update(&agent, &agent_id, (&id, "t"), TaskState::Running); // started in 1970
        scheduler.pick::<Update>().await;
        assert_eq!(agent.pick::<KillTask>().await.task_id.as_str(), "t");
        world.update(&agent, &agent_id, (&id, "t"), TaskState::Killed);
        let status = scheduler.pick::<Update>().await.status;
        assert_eq!(status.reason, Some(Reason::MaxCompletionTimeReached));
    });
}

#[test]
fn usage_survives_a_failover_and_leaves_out_queues() {
    for (kind, has_rules, rows) in [("cron", true, 1), ("cron", false, 0), ("jobs", true, 0)] {
        world(|mut world| async move {
            let state = State::new(MemoryStorage::default());
            world.master_from(&state, life(10)).await;
            let rules = if has_rules { at_most(HOUR) } else { RoleRules::default() };
            set(&world, rules.clone(), false).await.unwrap();
            let mut it = Running::of(&world, scheduler_info(kind)).await;
            world.update(&it.agent, &it.agent_id, (&it.framework_id, "t"), TaskState::Finished);
            it.scheduler.pick::<Update>().await;
            set(&world, rules, false).await.unwrap(); // stores the usage
            world.master_from(&state, life(11)).await;
            let usage = world.node.ask(&world.master, GetRoleUsage { since_ms: 0 }).await;
            assert_eq!(usage.unwrap().len(), rows, "{kind} {has_rules}");
        });
    }
}

#[test]
fn next_master_stops_scavengers() {
    world(|mut world| async move {
        let (state, mut rules) = (State::new(MemoryStorage::default()), RoleRules::default());
        rules.scavenge = true;
        world.master_from(&state, life(10)).await;
        set(&world, rules, false).await.unwrap();
        world.master_from(&state, life(11)).await;
        let low = Labels::new().with(PRIORITY_LABEL, Priority::Low.as_str());
        let (mut agent, _, scheduler, framework_id) =
            launch(&world, framework_info("batch"), |task| task.labels = low).await;
        let request = TaskRequest::new("normal", Resources::new().cpus(4.0), 1);
        scheduler.say(&world.master, SetRequests { framework_id, requests: vec![request] });
        assert_eq!(agent.pick::<KillTask>().await.task_id.as_str(), "t");
    });
}

#[test]
fn new_time_limit_reaches_agent_and_allocator() {
    world(|world| async move {
        let limited = |task: &mut TaskInfo| task.max_completion_time = Some(HOUR);
        let (mut agent, _, scheduler, framework_id) =
            launch(&world, framework_info("jobs"), limited).await;
        agent.pick::<RunTask>().await;
        let request = TaskRequest::new("large", Resources::new().cpus(4.0), 1);
        scheduler.say(&world.master, SetRequests { framework_id, requests: vec![request] });
        scheduler.said().await;
        let change = async |limit| {
            let set = SetTimeLimit { task_id: "t".parse().unwrap(), framework_id: None, limit };
            world.node.ask(&world.master, set).await.unwrap()
        };
        assert!(change(Duration::ZERO).await.is_err());
        assert_eq!(change(9 * HOUR).await, Ok(()));
        assert_eq!(agent.pick::<agent::SetTimeLimit>().await.limit, 9 * HOUR);
        assert_eq!(world.get_tasks(false).await[0].task.max_completion_time, Some(9 * HOUR));
        let query = Default::default();
        let explained = world.node.ask(&world.master, api::master::Explain { query }).await;
        let remedies = explained.unwrap().unwrap().remove(0).remedies;
        assert!(remedies.iter().any(|it| it.text.contains("within 9 hours")), "{remedies:?}");
    });
}
