//! The state stays consistent under random events.

use std::sync::Arc;
use std::time::Duration;

use api::access::{Mode, Rules};
use api::authentication::Principal;
use api::authority::{Grants, Requester};
use api::master::FrameworkState;
use api::services::SERVICE;
use proptest::prelude::*;
use small_code::SortedSet;
use types::{AgentInfo, CommandInfo, ExecutorId, ExecutorInfo, FrameworkInfo, Offer, Reason};
use types::{DiscoveryInfo, Labels, REQUEST_LABEL, Visibility};
use types::{Resources, Role, Source, Task, TaskId, TaskInfo, TaskState, TaskStatus, UpdateId};

use super::*;
use crate::tasks::status::Word;

/// Small numbers, so that events affect the same members.
const AGENTS: u8 = 3;
const FRAMEWORKS: u8 = 3;
const TASKS: u8 = 4;

fn cluster() -> ClusterState {
    ClusterState::new(HistoryLimits {
        completed_frameworks: 2,
        completed_tasks: 3,
        unreachable_tasks: 2,
        removed_agents: 2,
    })
}

fn word(state: TaskState) -> Word {
    Word { state, reason: Reason::AgentRemoved, message: "", at_ms: 1 }
}

fn agent_id(n: u8) -> AgentId {
    format!("a{}", n % AGENTS).parse().unwrap()
}

fn framework_id(n: u8) -> FrameworkId {
    format!("f{}", n % FRAMEWORKS).parse().unwrap()
}

fn task_id(n: u8) -> TaskId {
    format!("t{}", n % TASKS).parse().unwrap()
}

fn executor_info(n: u8, framework: &FrameworkId) -> ExecutorInfo {
    let id = ExecutorId::new(format!("e{}", n % 2)).unwrap();
    let mut info = ExecutorInfo::custom(id, CommandInfo::shell("run"));
    info.framework_id = Some(framework.clone());
    info.resources = Resources::new().cpus(0.5);
    info
}

fn task(framework: u8, agent: u8, n: u8, state: TaskState) -> Task {
    let discovery = DiscoveryInfo {
        visibility: Visibility::Cluster,
        name: None,
        environment: None,
        location: None,
        version: None,
        ports: vec![],
        labels: Labels::new().with(SERVICE, "web"),
    };
    let info = TaskInfo {
        max_completion_time: n.is_multiple_of(2).then_some(Duration::from_secs(60)),
        labels: Labels::new().with(REQUEST_LABEL, format!("r{}", n % 3)),
        discovery: n.is_multiple_of(3).then_some(discovery),
        ..TaskInfo::command(
            task_id(n),
            agent_id(agent),
            CommandInfo::shell("true"),
            Resources::new().cpus(1.0).ports(100..=103),
        )
    };
    let mut task = Task::staging(&info, framework_id(framework), Role::any(), None);
    task.state = state;
    task
}

fn add_agent(cluster: &mut ClusterState, n: u8, address: u8) {
    let pid: libproc::Pid<api::agent::Agenting> =
        format!("agent{address}@127.0.0.1:1").parse().unwrap();
    if cluster.agent(&agent_id(n)).is_some() || cluster.agent_at(pid.upid()).is_some() {
        return;
    }
    let resources = Resources::new().cpus(4.0).ports(100..=199);
    let info = AgentInfo::new("host", 1, resources);
    cluster.add_agent(Agent::new(agent_id(n), info, pid, String::new()));
}

fn connect(cluster: &mut ClusterState, n: u8, address: u8) {
    let pid: libproc::Pid<api::scheduler::Scheduling> =
        format!("scheduler{address}@127.0.0.1:1").parse().unwrap();
    let id = framework_id(n);
    let taken = cluster.framework_at(pid.upid()).is_some_and(|f| f.id != id);
    if taken || cluster.is_completed(&id) {
        return;
    }
    if cluster.framework(&id).is_none() {
        let mut info = FrameworkInfo::new("f");
        if n.is_multiple_of(2) {
            info.capabilities.clear();
        }
        cluster.add_framework(Framework::new(id.clone(), info, FrameworkState::Recovered));
    }
    cluster.connect_framework(&id, pid);
}

fn take_offers_of(cluster: &mut ClusterState, of: impl Fn(&Offer) -> bool) {
    let ids: SortedSet<OfferId> =
        cluster.offers().filter(|o| of(o)).map(|o| o.id.clone()).collect();
    cluster.take_offers(&ids);
}

fn offer(cluster: &mut ClusterState, framework: u8, agent: u8, cpus: u8, number: usize) {
    let offer = Offer {
        id: format!("o{number}").parse().unwrap(),
        framework_id: framework_id(framework),
        agent_id: agent_id(agent),
        hostname: String::new(),
        role: Role::any(),
        resources: Resources::new().cpus(f64::from(cpus % 6)),
        attributes: types::Attributes::new(),
        executor_ids: vec![],
        agent_address: String::new(),
        unavailability: None,
        request: None,
    };
    // Most of these offers are impossible, and rejected.
    let _ = cluster.add_offer(offer);
}

fn launch(cluster: &mut ClusterState, framework: u8, agent: u8, n: u8) {
    let known = cluster.framework(&framework_id(framework));
    let free = cluster.agent(&agent_id(agent)).map(Agent::free);
    let task = task(framework, agent, n, TaskState::Staging);
    if known.is_some_and(|f| !f.may_run(&task.task_id))
        && free.is_some_and(|free| free.contains(&task.resources))
    {
        cluster.add_task(task);
    }
}

fn update(cluster: &mut ClusterState, framework: u8, agent: u8, n: u8, state: u8) {
    let states = TaskState::all();
    let state = states[usize::from(state) % states.len()];
    let id = UpdateId::from_uuid(uuid::Uuid::from_u128(u128::from(n)));
    let status = TaskStatus::new(task_id(n), state, Source::Executor, 1).acknowledged_as(id);
    cluster.update_task(&agent_id(agent), &framework_id(framework), &status, state);
}

fn readmit(cluster: &mut ClusterState, agent: u8, seed: u8) {
    let id = agent_id(agent);
    if cluster.agent(&id).is_none() {
        return;
    }
    take_offers_of(cluster, |offer| offer.agent_id == id);
    let states = TaskState::all();
    let pick = |i: u8| seed.rotate_left(u32::from(i)) ^ i.wrapping_mul(37);
    let executors = vec![executor_info(seed, &framework_id(pick(5)))];
    let tasks = (0..seed % 5).map(|i| {
        let state = states[usize::from(pick(i)) % states.len()];
        task(pick(i), agent, pick(i + 1), state)
    });
    let report = Report::new(vec![], executors, tasks.collect());
    cluster.readmit(&id, report, 1);
}

#[test]
fn reported_tasks_are_ordered_by_start_and_precede_launched_ones() {
    let mut cluster = cluster();
    add_agent(&mut cluster, 0, 0);
    let started = |n, at_ms, state| {
        let mut task = task(0, 0, n, state);
        let id = task.task_id.clone();
        task.remember(&TaskStatus::new(id, state, Source::Executor, at_ms));
        task
    };
    let running = [(0, 30), (1, 10)].map(|(n, at_ms)| started(n, at_ms, TaskState::Running));
    cluster.readmit(&agent_id(0), Report::new(vec![], vec![], running.into()), 1);
    let ended = [(2, 40), (3, 20)].map(|(n, at_ms)| started(n, at_ms, TaskState::Finished));
    cluster.recall(&agent_id(0), ended.into());
    let framework = cluster.framework(&framework_id(0)).unwrap();
    let mut entries: Vec<_> = framework.tasks().chain(framework.completed_tasks()).collect();
    entries.sort_by_key(|entry| entry.sequence);
    let ids: Vec<_> = entries.iter().map(|it| it.task.task_id.as_str()).collect();
    assert_eq!(ids, ["t1", "t3", "t0", "t2"]);
    assert!(entries.iter().all(|it| it.sequence < cluster.sequence));
}

/// Applies one event, which follows from four numbers.
fn happen(cluster: &mut ClusterState, (what, a, b, c): (u8, u8, u8, u8), number: usize) {
    let (agent, framework) = (agent_id(a), framework_id(b));
    match what {
        0 | 1 => add_agent(cluster, a, b % 4),
        2 => {
            take_offers_of(cluster, |offer| offer.agent_id == agent);
            cluster.lose_agent(&agent, word(TaskState::Unreachable));
        }
        3 => {
            take_offers_of(cluster, |offer| offer.agent_id == agent);
            cluster.remove_agent(&agent, word(TaskState::Gone));
        }
        4 => {
            take_offers_of(cluster, |offer| offer.agent_id == agent);
            if let Some(agent) = cluster.agent_mut(&agent) {
                agent.connected = c.is_multiple_of(2);
            }
        }
        5 | 6 => connect(cluster, b, c % 4),
        7 => {
            take_offers_of(cluster, |offer| offer.framework_id == framework);
            cluster.disconnect_framework(&framework);
        }
        8 if c < 40 => {
            take_offers_of(cluster, |offer| offer.framework_id == framework);
            cluster.remove_framework(&framework, word(TaskState::Killed));
        }
        9 | 10 => offer(cluster, b, a, c, number),
        11 => {
            let id = cluster.offers().nth(usize::from(c) % 3).map(|o| o.id.clone());
            id.map(|id| cluster.take_offer(&id));
        }
        12 | 13 => launch(cluster, b, a, c),
        14 | 15 => update(cluster, b, a, c, c / 4),
        16 => {
            let id = UpdateId::from_uuid(uuid::Uuid::from_u128(u128::from(c)));
            cluster.acknowledge(&agent, &framework, &task_id(c), id);
        }
        17 => {
            let free = cluster.agent(&agent).is_some_and(|a| !a.free().total_cpus().is_zero());
            if free {
                let info = executor_info(c, &framework);
                cluster.add_executor(&framework, &agent, info, Role::any());
            }
        }
        18 => {
            let id = executor_info(c, &framework).executor_id;
            cluster.remove_executor(&framework, &agent, &id);
        }
        19 => readmit(cluster, a, c),
        _ => cluster.kill_later(&framework, &task_id(c), None),
    }
}

proptest! {
    /// After each event, sums and indexes are compared with a full count.
    #[test]
    fn random_events_keep_sums_and_indexes_consistent(
        events in prop::collection::vec((0_u8..21, any::<u8>(), any::<u8>(), any::<u8>()), 1..300)
    ) {
        let mut cluster = cluster();
        for (number, event) in events.into_iter().enumerate() {
            happen(&mut cluster, event, number);
            cluster.check();
        }
    }
}

#[test]
fn offered_resources_are_not_offered_again() {
    let mut cluster = cluster();
    add_agent(&mut cluster, 0, 0);
    connect(&mut cluster, 1, 1);
    offer(&mut cluster, 1, 0, 3, 1);
    offer(&mut cluster, 1, 0, 3, 2);
    assert_eq!(cluster.offers().count(), 1);
    let agent = cluster.agent(&agent_id(0)).unwrap();
    assert_eq!(agent.free().total_cpus().to_string(), "1");
}

#[test]
fn hidden_reservations_are_shown_as_unreserved_resources() {
    let mut cluster = cluster();
    let reserved: Resources = "cpus(hidden):4; cpus:1".parse().unwrap();
    for n in 0..2 {
        let pid = format!("agent{n}@127.0.0.1:1").parse().unwrap();
        let info = AgentInfo::new("host", 1, reserved.clone());
        cluster.add_agent(Agent::new(agent_id(n), info, pid, String::new()));
    }
    connect(&mut cluster, 1, 1);
    cluster.add_task(Task {
        resources: "cpus(hidden):2".parse().unwrap(),
        ..task(1, 0, 0, TaskState::Running)
    });
    cluster.lose_agent(&agent_id(1), word(TaskState::Unreachable));

    let grants = Arc::<Grants>::default();
    grants.set_rules(Rules { mode: Mode::Enforce, ..Rules::default() });
    let guest = Requester::new(None, Some(&Principal("guest".to_owned())), &grants);
    let seen = cluster.seen_by(&guest);
    let agent = seen.agent(&agent_id(0)).unwrap();
    assert_eq!(agent.info.resources.to_string(), "cpus:5");
    assert_eq!(agent.used().to_string(), "cpus:2");
    let lost = seen.unreachable_agent(&agent_id(1)).unwrap();
    assert_eq!(lost.agent.info.resources.to_string(), "cpus:5");
}

#[test]
fn ended_task_frees_resources_once() {
    let mut cluster = cluster();
    add_agent(&mut cluster, 0, 0);
    connect(&mut cluster, 1, 1);
    launch(&mut cluster, 1, 0, 0);
    let (agent, framework) = (agent_id(0), framework_id(1));
    let source = Source::Executor;
    let status = TaskStatus::new(task_id(0), TaskState::Failed, source, 1);
    let mut update = || cluster.update_task(&agent, &framework, &status, TaskState::Failed);
    assert!(matches!(update(), Change::Ended(_)));
    assert_eq!(update(), Change::Over);
    assert!(cluster.agent(&agent).unwrap().used().is_empty());
}

#[test]
fn full_list_drops_oldest_item() {
    let mut cluster = cluster();
    connect(&mut cluster, 1, 1);
    for n in 0..4 {
        add_agent(&mut cluster, 0, 0);
        launch(&mut cluster, 1, 0, n);
        cluster.lose_agent(&agent_id(0), word(TaskState::Unreachable));
    }
    let framework = cluster.framework(&framework_id(1)).unwrap();
    let left: Vec<_> = framework.unreachable_tasks().map(|e| e.task.task_id.as_str()).collect();
    assert_eq!(left, ["t2", "t3"]);
    cluster.check();
}

#[test]
fn address_belongs_to_latest_agent() {
    let mut cluster = cluster();
    connect(&mut cluster, 1, 0);
    cluster.disconnect_framework(&framework_id(1));
    connect(&mut cluster, 2, 0);
    cluster.disconnect_framework(&framework_id(1));
    cluster.check();
    let pid = "scheduler0@127.0.0.1:1".parse().unwrap();
    let there = cluster.framework_at(&pid).map(|framework| framework.id.clone());
    assert_eq!(there, Some(framework_id(2)));
}

/// Creates a state with a task that has ended, while its framework only knows that it runs.
fn with_an_untold_end() -> ClusterState {
    let mut cluster = cluster();
    add_agent(&mut cluster, 0, 0);
    connect(&mut cluster, 0, 0);
    cluster.add_task(task(0, 0, 0, TaskState::Staging));
    let running = TaskStatus::new(task_id(0), TaskState::Running, Source::Agent, 1);
    let running = running.acknowledged_as(UpdateId::random());
    cluster.update_task(&agent_id(0), &framework_id(0), &running, TaskState::Finished);
    cluster
}

fn states(told: &[(FrameworkId, TaskStatus)]) -> Vec<TaskState> {
    told.iter().map(|(_, status)| status.state).collect()
}

#[test]
fn undelivered_final_state_is_sent_when_agent_is_removed() {
    let mut cluster = with_an_untold_end();
    let told = cluster.remove_agent(&agent_id(0), word(TaskState::Gone));
    assert_eq!(states(&told), [TaskState::Finished]);
}

#[test]
fn undelivered_end_is_lost_with_unreachable_agent() {
    let mut cluster = with_an_untold_end();
    let told = cluster.lose_agent(&agent_id(0), word(TaskState::Unreachable));
    assert_eq!(
        states(&told),
        [TaskState::Lost],
        "the framework does not know the unreachable state"
    );
    let mut cluster = with_an_untold_end();
    let finished = TaskStatus::new(task_id(0), TaskState::Finished, Source::Agent, 2);
    cluster.update_task(&agent_id(0), &framework_id(0), &finished, TaskState::Finished);
    let told = cluster.lose_agent(&agent_id(0), word(TaskState::Unreachable));
    assert_eq!(states(&told), [], "the framework has the final state");
}
