//! Agents that are disconnected or crash.

use std::time::Duration;

use agent::checkpoints::Store;
use api::master::{AgentState, GetAgents};
use cluster_sim::{Cluster, Shape, Workload, seeds, simulate};
use types::{AgentId, FrameworkInfo, TaskState};

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);

/// Starts a framework whose tasks run on all agents for an hour.
async fn with_tasks(cluster: &Cluster, count: usize) -> Workload {
    let storm = Workload::steady(count, 3_600);
    cluster.start("storm", FrameworkInfo::new("storm"), storm.scheduler());
    let all = || cluster.running() == count;
    cluster.eventually("all tasks run", MINUTE, all).await;
    cluster.settle().await;
    storm
}

/// Returns the number of tasks running on a host.
fn running_on(cluster: &Cluster, host: &str) -> usize {
    cluster.truth(|truth| truth.running().values().filter(|task| task.host == host).count())
}

fn count(cluster: &Cluster, state: TaskState) -> usize {
    cluster.tape("storm", |tape| tape.count(state))
}

async fn agents_in(cluster: &Cluster, state: AgentState) -> usize {
    let agents = cluster.ask(GetAgents {}).await.expect("the master answers");
    agents.iter().filter(|agent| agent.state == state).count()
}

#[test]
fn agent_keeps_its_tasks_over_a_short_partition() {
    for seed in seeds(2) {
        simulate(seed, Shape::default(), async |cluster| {
            with_tasks(&cluster, 24).await;
            let there = running_on(&cluster, "agent-1");
            cluster.cut("master", "agent-1");
            cluster.sleep(MINUTE / 2).await;
            assert_eq!(agents_in(&cluster, AgentState::Disconnected).await, 1);
            cluster.settle().await;
            assert_eq!((cluster.running(), running_on(&cluster, "agent-1")), (24, there));
            assert_eq!(count(&cluster, TaskState::Running), 24);
            assert_eq!(agents_in(&cluster, AgentState::Active).await, 3);
        });
    }
}

#[test]
fn agent_keeps_its_tasks_after_being_unreachable() {
    for seed in seeds(2) {
        simulate(seed, Shape::default(), async |cluster| {
            // Tasks must not be replaced while they are unreachable, or the count would grow.
            drop(with_tasks(&cluster, 24).await.patient(60 * MINUTE));
            let there = running_on(&cluster, "agent-1");
            assert!(there > 0);
            cluster.cut("master", "agent-1");
            cluster.sleep(3 * MINUTE).await;
            assert_eq!(agents_in(&cluster, AgentState::Unreachable).await, 1);
            assert_eq!(count(&cluster, TaskState::Unreachable), there);
            cluster.settle().await;
            assert_eq!((cluster.running(), running_on(&cluster, "agent-1")), (24, there));
            assert_eq!(count(&cluster, TaskState::Running), 24);
        });
    }
}

#[test]
fn one_way_partitions_are_detected_in_both_directions() {
    for seed in seeds(2) {
        for (from, to) in [("master", "agent-1"), ("agent-1", "master")] {
            simulate(seed, Shape::default(), async move |cluster| {
                with_tasks(&cluster, 24).await;
                cluster.cut_one_way(from, to);
                cluster.sleep(MINUTE).await;
                assert_eq!(agents_in(&cluster, AgentState::Disconnected).await, 1);
                cluster.settle().await;
                assert_eq!(cluster.running(), 24);
            });
        }
    }
}

#[test]
fn crashed_agent_returns_with_free_resources() {
    for seed in seeds(2) {
        simulate(seed, Shape::default(), async |cluster| {
            with_tasks(&cluster, 24).await;
            let lost = running_on(&cluster, "agent-1");
            cluster.crash("agent-1").await;
            assert_eq!(cluster.running(), 24 - lost);
            cluster.sleep(Duration::from_secs(5)).await;
            cluster.settle().await;
            assert_eq!(count(&cluster, TaskState::Gone), lost);
            let again = || cluster.running() == 24;
            cluster.eventually("the lost tasks run again", MINUTE, again).await;
        });
    }
}

#[test]
fn tasks_of_a_lost_agent_are_replaced_elsewhere() {
    for seed in seeds(2) {
        simulate(seed, Shape::default(), async |cluster| {
            let storm = Workload::steady(16, 120);
            cluster.start("storm", FrameworkInfo::new("storm"), storm.scheduler());
            cluster.eventually("all run", MINUTE, || cluster.running() == 16).await;
            cluster.crash("agent-1").await;
            cluster.retire("agent-1");
            cluster.eventually("all is done", 10 * MINUTE, || storm.is_done()).await;
            assert_eq!(agents_in(&cluster, AgentState::Unreachable).await, 1);
            cluster.settle().await;
        });
    }
}

#[test]
fn connection_reset_loses_nothing() {
    for seed in seeds(2) {
        simulate(seed, Shape::default(), async |cluster| {
            with_tasks(&cluster, 24).await;
            for _ in 0..5 {
                for host in ["agent-1", "agent-2", "storm"] {
                    cluster.reset("master", host);
                }
                cluster.sleep(Duration::from_secs(1)).await;
            }
            cluster.settle().await;
            assert_eq!(count(&cluster, TaskState::Running), 24);
        });
    }
}

#[test]
fn tasks_of_an_unregistered_agent_are_replaced_elsewhere() {
    for seed in seeds(2) {
        simulate(seed, Shape::default(), async |cluster| {
            let storm = Workload::steady(8, 30);
            cluster.start("storm", FrameworkInfo::new("storm"), storm.scheduler());
            cluster.eventually("all run", MINUTE, || cluster.running() == 8).await;
            cluster.stop_agent("agent-1", true).await;
            assert_eq!(running_on(&cluster, "agent-1"), 0);
            cluster.eventually("all is done", 5 * MINUTE, || storm.is_done()).await;
            cluster.settle().await;
            assert_eq!(agents_in(&cluster, AgentState::Active).await, 2);
            cluster.crash("agent-1").await;
            cluster.restart("agent-1").await;
            cluster.settle().await;
            assert_eq!(agents_in(&cluster, AgentState::Active).await, 3);
        });
    }
}

#[test]
fn copied_machine_does_not_disturb_the_original() {
    for seed in seeds(3) {
        let shape =
            Shape { agents: 1, masters: if seed % 2 == 0 { 1 } else { 3 }, ..Shape::default() };
        simulate(seed, shape, async move |cluster| {
            let disk = Store::memory();
            cluster.start_agent("original", &disk);
            let id_on = async |host: &str| {
                let agents = cluster.ask(GetAgents {}).await.unwrap_or_default();
                let mut agents = agents.into_iter();
                let agent = agents.find(|agent| agent.hostname == host);
                agent.map(|agent| (agent.agent_id, agent.state))
            };
            while id_on("original").await.is_none() {
                cluster.sleep(SECOND).await;
            }
            let tasks = Workload::steady(12, 3_600).patient(60 * MINUTE);
            cluster.start("tasks", FrameworkInfo::new("tasks"), tasks.scheduler());
            let all = || cluster.running() == 12;
            cluster.eventually("all tasks run", MINUTE, all).await;
            let (id, there) = (id_on("original").await, running_on(&cluster, "original"));
            assert!(there > 0);
            let copy = disk.copied().expect("it is in memory");
            cluster.start_agent("copy", &copy);
            // The copy also tries while the original is cut off, and after a change of the master.
            let leader = cluster.leading_host().expect("a master leads");
            cluster.cut(&leader, "original");
            cluster.sleep(Duration::from_secs(seed % 7 * 30)).await;
            cluster.crash("copy").await;
            cluster.crash(&leader).await;
            cluster.sleep(SECOND * 5).await;
            cluster.heal().await;
            let deadline = 15 * 60;
            for second in 0.. {
                let (original, copy) = (id_on("original").await, id_on("copy").await);
                let is_active = |agent: &Option<(AgentId, AgentState)>| {
                    agent.as_ref().is_some_and(|(_, state)| *state == AgentState::Active)
                };
                if is_active(&original) && is_active(&copy) {
                    assert_eq!(original, id);
                    assert_ne!(copy, id);
                    break;
                }
                assert!(second < deadline, "seed {seed}: {original:?} {copy:?}");
                cluster.sleep(SECOND).await;
            }
            cluster.sleep(MINUTE).await;
            assert_eq!(running_on(&cluster, "original"), there);
            assert_eq!(cluster.running(), 12);
            assert_eq!(cluster.truth(|truth| truth.started()), 12);
        });
    }
}
