//! MPI programs on a simulated cluster. They compete for all resources, and lose agents.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

use std::collections::BTreeMap;
use std::time::Duration;

use cluster_sim::{Cluster, Scheduler, Shape, seeds, simulate};
use mpi::{Evidence, Gang, News, Plan, Program, Verdict};
use sdk::prelude::*;
use sdk::retry::Retries;
use tokio::sync::mpsc::{self, UnboundedReceiver};

const SECOND: Duration = Duration::from_secs(1);

/// Returns a cluster with large time steps, because nothing here depends on milliseconds.
fn shape() -> Shape {
    Shape { step: Duration::from_millis(50), ..Shape::default() }
}

/// A program and the channel to its simulated launcher.
struct Played {
    gang: Scheduler<Gang>,
    news: UnboundedReceiver<News>,
}

/// Starts a program whose ranks need one CPU each. The cluster has twelve.
fn start(cluster: &Cluster, name: &str, ranks: u32, retries: u32) -> Played {
    let (tell, news) = mpsc::unbounded_channel();
    let plan = Plan {
        retries: Retries { most: retries, ..Retries::default() },
        ..Plan::new(name, Program::Shell("pi".into()), ranks)
    };
    plan.check().unwrap();
    let seed = cluster.seed().wrapping_mul(31) + name.len() as u64;
    let make = move || Gang::new(plan.clone(), seed, tell.clone());
    let gang = cluster.start(name, FrameworkInfo::new(name), make);
    Played { gang, news }
}

/// Simulates the launcher of a program whose ranks run for this number of seconds. Returns the
/// result.
async fn run(mut played: Played, seconds: u32) -> Verdict {
    // The simulated agent only understands this part of the script.
    let proxy = format!("true; sleep {seconds}; true");
    loop {
        match played.news.recv().await.expect("the program reports its end") {
            News::Placed { round, ranks } => {
                let commands = vec![proxy.clone(); ranks.len()];
                let launch = move |gang: &mut Gang, calls: &mut Calls| {
                    gang.launch(round, &commands, calls);
                };
                assert!(played.gang.visit(launch));
            }
            News::Ended(_) => {
                let judge = |gang: &mut Gang, calls: &mut Calls| {
                    gang.judge(&Evidence::default(), calls);
                };
                assert!(played.gang.visit(judge));
            }
            News::Over(verdict) => return verdict,
            _ => {}
        }
    }
}

/// Returns the number of tasks for each start of a program. Task ids contain the number of the
/// start.
fn launched(cluster: &Cluster, name: &str) -> BTreeMap<String, usize> {
    let mut starts = BTreeMap::new();
    cluster.tape(name, |tape| {
        for task_id in tape.tasks().keys() {
            let (start, _) = task_id.as_str().rsplit_once('-').unwrap();
            *starts.entry(start.to_owned()).or_default() += 1;
        }
    });
    starts
}

#[test]
fn programs_that_need_the_whole_cluster_run_one_after_another() {
    for seed in seeds(2) {
        simulate(seed, shape(), async |cluster| {
            let names = ["a", "bb", "ccc"];
            let programs = names.map(|name| start(&cluster, name, 12, 0));
            let [a, b, c] = programs.map(|program| run(program, 20));
            let (a, b, c) = tokio::join!(a, b, c);
            for verdict in [a, b, c] {
                assert_eq!((verdict.code, verdict.reason), (0, None));
            }
            for name in names {
                let starts = launched(&cluster, name);
                assert_eq!(
                    starts.values().collect::<Vec<_>>(),
                    [&3],
                    "started once, on all agents"
                );
            }
            cluster.settle().await;
        });
    }
}

#[test]
fn program_is_restarted_after_losing_an_agent() {
    for seed in seeds(1) {
        simulate(seed, shape(), async |cluster| {
            let program = start(&cluster, "pi", 6, 1);
            let running = cluster.clone();
            let crash = async {
                let all_run = || running.running() == 2;
                running.eventually("all ranks run", 60 * SECOND, all_run).await;
                let hosts = running.truth(|truth| {
                    let running = truth.running().values();
                    running.map(|task| task.host.clone()).collect::<Vec<_>>()
                });
                running.crash(&hosts[0]).await;
            };
            let (verdict, ()) = tokio::join!(run(program, 150), crash);
            assert_eq!((verdict.code, verdict.reason), (0, None));
            assert_eq!(launched(&cluster, "pi").len(), 2, "the program was started twice");
        });
    }
}
