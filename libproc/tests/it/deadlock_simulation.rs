//! Processes whose `async` handlers ask each other at random, on several nodes. A record of all waits shows which
//! of them are deadlocks.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use libproc::prelude::*;
use libproc::sim::{self, Simulation};
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng};

const HOSTS: [&str; 3] = ["a", "b", "c"];
/// Number of processes, which are distributed over the hosts.
const PROCESSES: usize = 8;
const MS: Duration = Duration::from_millis(1);

/// The actual waits of a simulation, which no node knows.
struct Truth {
    random: StdRng,
    /// Number of the last job.
    last: u64,
    /// Unanswered jobs, with the process that awaits them and the one that was asked.
    awaited: BTreeMap<u64, (usize, usize)>,
    /// Jobs that have been part of a circle.
    stuck: BTreeSet<u64>,
    begun: BTreeSet<u64>,
    answered: BTreeSet<u64>,
    /// Number of jobs that have failed as deadlocks.
    failed: u64,
    /// Errors of asks that were left to tasks, which cannot be part of a deadlock.
    errors_of_tasks: Vec<AskError>,
}

thread_local! {
    static TRUTH: RefCell<Option<Truth>> = const { RefCell::new(None) };
}

fn truth<T>(change: impl FnOnce(&mut Truth) -> T) -> T {
    TRUTH.with_borrow_mut(|truth| change(truth.as_mut().expect("a simulation is running")))
}

impl Truth {
    /// Returns true if the process `from` waits for `to`, directly or through others.
    fn waits(&self, from: usize, to: usize) -> bool {
        let mut reached = BTreeSet::from([from]);
        loop {
            let next = |(one, other): &(usize, usize)| reached.contains(one).then_some(*other);
            let more: Vec<usize> = self.awaited.values().filter_map(next).collect();
            let before = reached.len();
            reached.extend(more);
            if reached.contains(&to) || reached.len() == before {
                return reached.contains(&to);
            }
        }
    }

    fn awaits(&mut self, job: u64, from: usize, to: usize) {
        if self.answered.contains(&job) {
            return;
        }
        self.awaited.insert(job, (from, to));
        let in_circle = |(_, (from, to)): &(&u64, &(usize, usize))| self.waits(*to, *from);
        let stuck = self.awaited.iter().filter(in_circle);
        let stuck: Vec<u64> = stuck.map(|(job, _)| *job).collect();
        self.stuck.extend(stuck);
    }

    fn received(&mut self, job: u64, answer: &Result<(), AskError>) {
        self.awaited.remove(&job);
        if let Err(error) = answer {
            assert_eq!(*error, AskError::Deadlock, "job {job}");
            assert!(self.stuck.contains(&job), "job {job} was no deadlock");
            assert!(!self.begun.contains(&job), "job {job} was handled");
            self.failed += 1;
        }
    }
}

struct Worker {
    number: usize,
    all: Vec<Pid<Working>>,
}

process! {
    protocol Working for Worker with ctx {
        fn Meet(&mut self, all: Vec<Pid<Working>>) { self.all = all }
        /// Asks up to two others, and does something else before it awaits their answers.
        async fn Work(&mut self, job: u64, depth: u32) {
            let most = if depth == 0 { 0 } else { 2 };
            let (others, pause, leaves) = truth(|truth| {
                assert!(truth.begun.insert(job));
                let count = truth.random.random_range(0..=most);
                let other = |truth: &mut Truth| {
                    truth.last += 1;
                    (truth.last, truth.random.random_range(0..PROCESSES))
                };
                let others: Vec<_> = (0..count).map(|_| other(truth)).collect();
                (others, truth.random.random_range(0..40), truth.random.random_bool(0.2))
            });
            let mut asks = Vec::new();
            for (job, other) in others {
                let asked = ctx.ask(&self.all[other], Work { job, depth: depth - 1 });
                asks.push((job, other, asked));
            }
            if pause % 2 == 0 {
                tokio::time::sleep(MS * pause).await;
            }
            if leaves && let Some((_, _, asked)) = asks.pop() {
                tokio::spawn(async move {
                    let error = asked.await.err();
                    truth(|truth| truth.errors_of_tasks.extend(error));
                });
            }
            let answers = asks.into_iter().map(|(job, other, asked)| {
                truth(|truth| truth.awaits(job, self.number, other));
                async move {
                    let answer = asked.await;
                    truth(|truth| truth.received(job, &answer));
                }
            });
            join_all(answers).await;
            truth(|truth| {
                truth.awaited.remove(&job);
                truth.answered.insert(job);
            });
        }
    }
}

/// Returns the number of deadlocks.
fn run(seed: u64) -> u64 {
    TRUTH.set(Some(Truth {
        random: StdRng::seed_from_u64(seed),
        last: 0,
        awaited: BTreeMap::new(),
        stuck: BTreeSet::new(),
        begun: BTreeSet::new(),
        answered: BTreeSet::new(),
        failed: 0,
        errors_of_tasks: Vec::new(),
    }));
    Simulation::new(seed).run(async |world| {
        let mut all = Vec::new();
        for host in HOSTS {
            world.start(host).await;
        }
        for number in 0..PROCESSES {
            let node = world.node(HOSTS[number % HOSTS.len()]).await;
            let worker = Worker { number, all: Vec::new() };
            all.push(node.spawn(&format!("worker-{number}"), worker));
        }
        let here = world.here().await;
        for worker in &all {
            let all = all.clone();
            here.ask(worker, Meet { all }).await.expect("it is running");
        }
        let mut jobs = Vec::new();
        for worker in all.iter().cycle().take(3 * PROCESSES) {
            let job = truth(|truth| {
                truth.last += 1;
                truth.last
            });
            jobs.push(here.ask_within(worker, Work { job, depth: 3 }, MS * 20_000));
            world.sleep(MS * 3).await;
        }
        for answer in join_all(jobs).await {
            assert_eq!(answer, Ok(()), "a deadlock was not found");
        }
    });
    truth(|truth| {
        let errors = &truth.errors_of_tasks;
        assert!(errors.is_empty(), "{errors:?}");
        truth.failed
    })
}

#[test]
fn exactly_the_deadlocks_are_found() {
    let mut found = 0;
    for seed in sim::seeds(12) {
        found += run(seed);
    }
    assert!(found > 0);
}

#[derive(Default)]
struct Link {
    next: Option<Pid<Passing>>,
}

process! {
    protocol Passing for Link with ctx {
        fn Follow(&mut self, next: Pid<Passing>) { self.next = Some(next) }
        /// Asks the next process, and sleeps before it awaits the answer.
        async fn Pass(&mut self, times: u32, pause: Duration) -> Result<u32, AskError> {
            let Some(next) = self.next.clone().filter(|_| times > 0) else { return Ok(0) };
            let asked = ctx.ask(&next, Pass { times: times - 1, pause });
            tokio::time::sleep(pause).await;
            Ok(asked.await?? + 1)
        }
    }
}

#[test]
fn deadlock_over_several_nodes_is_found_soon() {
    for nodes in [1_u32, 2, 3, 5] {
        Simulation::new(1).run(async move |world| {
            let mut links = Vec::new();
            for number in 0..nodes {
                let node = world.start(&format!("node-{number}")).await;
                links.push(node.spawn("link", Link::default()));
            }
            let here = world.here().await;
            for (number, link) in links.iter().enumerate() {
                let next = links[(number + 1) % links.len()].clone();
                here.ask(link, Follow { next }).await.expect("it is running");
            }
            for pause in [Duration::ZERO, MS * 300] {
                let pass = |times| here.ask(&links[0], Pass { times, pause });
                assert_eq!(pass(nodes - 1).await, Ok(Ok(nodes - 1)));
                let began = world.elapsed();
                assert_eq!(pass(nodes).await, Ok(Err(AskError::Deadlock)));
                let took = world.elapsed().saturating_sub(began);
                assert!(took < pause + MS * 300, "{nodes} nodes, {pause:?}: {took:?}");
            }
        });
    }
}
