//! Work items and rolling updates of the SDK on a simulated cluster with faults.

use std::time::Duration;

use cluster_sim::{Cluster, Scheduler, Shape, faults, seeds, simulate};
use sdk::prelude::*;
use sdk::rolling::{Limits, Rollout};
use sdk::work::{Policy, WorkQueue};
use state::{MemoryStorage, State};

const SECOND: Duration = Duration::from_secs(1);
const ITEMS: usize = 60;

/// Runs commands, or keeps servers running if there is a rollout.
struct QueueRunner {
    queue: WorkQueue<String>,
    rollout: Option<Rollout<String>>,
}

impl QueueRunner {
    fn new() -> QueueRunner {
        let policy = Policy { unreachable_timeout: 30 * SECOND, ..Policy::default() };
        QueueRunner { queue: WorkQueue::new("works").policy(policy), rollout: None }
    }

    fn add_all(&mut self, calls: &mut Calls) {
        for number in 0..ITEMS {
            let command = format!("sleep {}", 1 + number % 7);
            self.queue.add(format!("{number}: ü/?"), command, calls);
        }
    }

    fn succeeded(&self) -> usize {
        let ended = self.queue.items().filter_map(|item| item.ended());
        ended.filter(|ended| ended.is_success()).count()
    }

    fn set_rollout(&mut self, rollout: Rollout<String>, calls: &mut Calls) {
        calls.store("rollout", &rollout);
        self.rollout = Some(rollout);
    }

    fn is_updated(&self) -> bool {
        let instances = self.queue.instances();
        let rollout = self.rollout.as_ref();
        rollout.is_some_and(|rollout| rollout.is_done(&instances))
    }
}

impl Framework for QueueRunner {
    fn on_restored(&mut self, mut kept: Kept, calls: &mut Calls) -> Result<(), StateError> {
        self.rollout = kept.take("rollout")?;
        self.queue.on_restored(&mut kept, calls)
    }

    fn on_subscribed(&mut self, _: Subscribed, calls: &mut Calls) {
        self.queue.on_subscribed(calls);
    }

    fn demand(&self) -> Option<u64> {
        Some(self.queue.demand())
    }

    fn on_offers(&mut self, offers: Vec<Offer>, calls: &mut Calls) {
        let need = Resources::new().cpus(0.5).mem_mib(64);
        self.queue.on_offers(offers, calls, |item, _| Some(Task::command(&item.work, &need)));
    }

    fn on_update(&mut self, update: TaskUpdate, calls: &mut Calls) {
        self.queue.on_update(&update, calls);
    }

    fn on_timer(&mut self, token: u64, calls: &mut Calls) {
        self.queue.on_timer(token, calls);
    }

    fn after_turn(&mut self, calls: &mut Calls) {
        if let Some(rollout) = &mut self.rollout {
            self.queue.roll_out(rollout, calls);
        }
    }
}

fn start(cluster: &Cluster) -> Scheduler<QueueRunner> {
    let state = State::new(MemoryStorage::default());
    let info = FrameworkInfo::new("works");
    cluster.start_kept("works", info, Some(state), QueueRunner::new)
}

/// Makes a change, and retries until it is stored.
async fn change(
    cluster: &Cluster,
    works: &Scheduler<QueueRunner>,
    change: impl Fn(&mut QueueRunner, &mut Calls) + Clone + Send + 'static,
) {
    while works.ask(change.clone()).await.is_none() {
        cluster.sleep(Duration::from_millis(100)).await;
    }
}

/// Waits until a condition holds for the framework.
async fn until(cluster: &Cluster, works: &Scheduler<QueueRunner>, is_so: fn(&QueueRunner) -> bool) {
    for _ in 0..3_600 {
        if works.ask(move |works, _| is_so(works)).await == Some(true) {
            return;
        }
        cluster.sleep(SECOND).await;
    }
    let state = works.ask(|works, _| format!("{:?}", works.queue)).await;
    panic!("it did not happen: {state:?}");
}

#[test]
fn crashes_of_the_framework_repeat_no_item() {
    for seed in seeds(2) {
        simulate(seed, Shape::default(), async |cluster| {
            let works = start(&cluster);
            change(&cluster, &works, QueueRunner::add_all).await;
            for round in 0..6 {
                cluster.sleep(Duration::from_millis(700 + 300 * round)).await;
                cluster.crash("works").await;
                cluster.sleep(Duration::from_millis(200)).await;
                cluster.restart("works").await;
            }
            until(&cluster, &works, |works| works.succeeded() == ITEMS).await;
            cluster.settle().await;
            cluster.tape("works", |tape| {
                assert_eq!(tape.count(TaskState::Finished), ITEMS, "each once");
                assert_eq!(tape.tasks().len(), ITEMS, "no task was launched again");
            });
        });
    }
}

#[test]
fn all_items_succeed_despite_random_faults() {
    for seed in seeds(2) {
        simulate(seed, Shape::default(), async move |cluster| {
            let works = start(&cluster);
            change(&cluster, &works, QueueRunner::add_all).await;
            let masters = cluster.shape().master_hosts();
            let others = ["agent-1", "agent-2", "agent-3", "works"].map(str::to_owned);
            let episodes = faults::episodes(seed, &masters, &others, 8, 60 * SECOND);
            faults::play(&cluster, &episodes).await;
            cluster.heal().await;
            until(&cluster, &works, |works| works.succeeded() == ITEMS).await;
        });
    }
}

#[test]
fn rolling_update_completes_despite_crashes() {
    for seed in seeds(1) {
        simulate(seed, Shape::default(), async |cluster| {
            let works = start(&cluster);
            let limits = Limits { batch: 2, extra_max: 2, ..Limits::default() };
            for (old, new) in [("sleep 70000", "sleep 70000"), ("sleep 70000", "sleep 80000")] {
                let rollout = Rollout::new(old.to_owned(), new.to_owned(), 6).limits(limits);
                let set = move |works: &mut QueueRunner, calls: &mut Calls| {
                    works.set_rollout(rollout.clone(), calls);
                };
                change(&cluster, &works, set).await;
                cluster.sleep(Duration::from_millis(300)).await;
                cluster.crash("works").await;
                cluster.sleep(SECOND).await;
                cluster.restart("works").await;
                until(&cluster, &works, QueueRunner::is_updated).await;
            }
            let versions = works.ask(|works, _| {
                let instances = works.queue.instances();
                instances.into_iter().map(|it| it.version).collect::<Vec<_>>()
            });
            assert_eq!(versions.await.unwrap(), ["sleep 80000"; 6]);
        });
    }
}
