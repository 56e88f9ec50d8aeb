//! Failures of three masters that elect a leader through their replicated log.

use std::time::Duration;

use api::master::GetAgents;
use cluster_sim::{Cluster, Shape, Workload, seeds, simulate};
use types::{FrameworkInfo, TaskState};

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);
/// Maximum time until another master leads: the election timeout, its random part, and a few
/// messages.
const ELECTION: Duration = Duration::from_secs(2);

fn three() -> Shape {
    Shape { masters: 3, ..Shape::default() }
}

/// Starts twenty long-running tasks, and waits until they run.
async fn steady(cluster: &Cluster) -> Workload {
    let storm = Workload::steady(20, 600).patient(20 * MINUTE);
    cluster.start("storm", FrameworkInfo::new("storm"), storm.scheduler());
    let all = || cluster.running() == 20;
    cluster.eventually("all tasks run", MINUTE, all).await;
    storm
}

async fn leader(cluster: &Cluster) -> String {
    let leads = || cluster.leading_host().is_some();
    cluster.eventually("a master leads", MINUTE, leads).await;
    cluster.leading_host().expect("it was there")
}

/// Waits until another master leads, and returns its host.
async fn follower_of(cluster: &Cluster, before: &str) -> String {
    let other = || cluster.leading_host().is_some_and(|host| host != before);
    cluster.eventually("another leads", ELECTION, other).await;
    leader(cluster).await
}

/// Checks that no task was replaced, and that all of them finish.
async fn nothing_was_lost(cluster: &Cluster, storm: &Workload) {
    cluster.settle().await;
    assert_eq!(cluster.running(), 20);
    cluster.eventually("all is done", 20 * MINUTE, || storm.is_done()).await;
    cluster.settle().await;
    cluster.tape("storm", |tape| {
        assert_eq!(tape.count(TaskState::Finished), 20);
        assert_eq!(tape.tasks().len(), 20);
    });
}

#[test]
fn crashed_leader_is_replaced_and_tasks_continue() {
    for seed in seeds(1) {
        simulate(seed, three(), async |cluster| {
            let storm = steady(&cluster).await;
            for _ in 0..3 {
                let before = leader(&cluster).await;
                cluster.crash(&before).await;
                follower_of(&cluster, &before).await;
                cluster.restart(&before).await;
                cluster.settle().await;
                assert_eq!(cluster.running(), 20);
            }
            nothing_was_lost(&cluster, &storm).await;
        });
    }
}

#[test]
fn isolated_leader_steps_down_before_another_leads() {
    for seed in seeds(1) {
        simulate(seed, three(), async |cluster| {
            let storm = steady(&cluster).await;
            // First isolate the leader completely, then only from the other masters, so that agents
            // can reach two masters.
            for alone in [true, false] {
                let before = leader(&cluster).await;
                let masters = cluster.shape().master_hosts();
                match alone {
                    true => cluster.isolate(&before),
                    false => masters
                        .iter()
                        .filter(|host| **host != before)
                        .for_each(|host| cluster.cut(&before, host)),
                }
                follower_of(&cluster, &before).await;
                cluster.sleep(MINUTE / 2).await;
                cluster.rejoin(&before);
                // The next election needs this master, whose attempts to connect first have to time out.
                cluster.sleep(10 * SECOND).await;
                cluster.settle().await;
                assert_eq!(cluster.running(), 20);
            }
            nothing_was_lost(&cluster, &storm).await;
        });
    }
}

#[test]
fn tasks_of_an_agent_lost_with_the_leader_are_replaced_like_those_of_others() {
    for seed in seeds(2) {
        simulate(seed, three(), async |cluster| {
            let storm = Workload::steady(12, 3_600).patient(Duration::ZERO);
            cluster.start("storm", FrameworkInfo::new("storm"), storm.scheduler());
            let all_run = || cluster.running() == 12;
            cluster.eventually("all tasks run", MINUTE, all_run).await;
            let before = leader(&cluster).await;
            cluster.crash("agent-1").await;
            cluster.retire("agent-1");
            cluster.crash(&before).await;
            assert!(cluster.running() < 12);
            // 75 s of missed pings, and some seconds for the election and the agents.
            cluster.eventually("the tasks are replaced", 90 * SECOND, all_run).await;
        });
    }
}

#[test]
fn no_agent_is_given_up_while_the_machines_of_a_cluster_boot() {
    for seed in seeds(1) {
        simulate(seed, three(), async |cluster| {
            let _storm = steady(&cluster).await;
            let (masters, agents) = (cluster.shape().master_hosts(), cluster.shape().agent_hosts());
            for host in masters.iter().chain(&agents) {
                cluster.crash(host).await;
            }
            for host in &masters {
                cluster.restart(host).await;
            }
            for (running, host) in agents.iter().enumerate() {
                cluster.sleep(MINUTE).await;
                let known = cluster.ask(GetAgents {}).await.expect("a master leads");
                let awaited = known.iter().filter(|agent| agent.condition.awaited);
                assert_eq!(awaited.count(), agents.len() - running, "{known:?}");
                cluster.restart(host).await;
            }
        });
    }
}

#[test]
fn registry_survives_a_crash_of_all_masters() {
    for seed in seeds(1) {
        simulate(seed, three(), async |cluster| {
            let storm = steady(&cluster).await;
            let masters = cluster.shape().master_hosts();
            for host in &masters {
                cluster.crash(host).await;
            }
            // One agent does not return. Only the registry knows about it, and its framework must
            // be notified.
            cluster.crash("agent-1").await;
            cluster.retire("agent-1");
            for host in &masters {
                cluster.restart(host).await;
            }
            let left = cluster.running();
            let unreachable = || {
                let told = cluster.tape("storm", |tape| {
                    let lost = |told: &&cluster_sim::tape::Told| {
                        told.last().is_some_and(|state| state == TaskState::Unreachable)
                    };
                    tape.tasks().values().filter(lost).count()
                });
                told == 20 - left
            };
            cluster.eventually("the framework is notified", 15 * MINUTE, unreachable).await;
            drop(storm);
        });
    }
}
