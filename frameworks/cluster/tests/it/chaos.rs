//! Randomly generated clusters, frameworks and faults.

use std::time::Duration;

use api::master::TeardownFramework;
use cluster_sim::{Cluster, Outcome, Shape, Workload, check, faults, seeds, simulate};
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use types::{FrameworkCapability, FrameworkInfo, Role, TaskState};

const MINUTE: Duration = Duration::from_secs(60);
/// The period in which faults start.
const FAULTS: Duration = Duration::from_secs(150);
const ROLES: [&str; 3] = ["*", "batch", "batch/night"];

/// A framework and its planned fate.
#[derive(Clone)]
struct Player {
    name: String,
    info: FrameworkInfo,
    storm: Workload,
    items: usize,
    /// When an operator tears it down.
    torn_down: Option<Duration>,
}

impl Player {
    fn new(number: usize, rng: &mut StdRng) -> Player {
        let name = format!("storm-{number}");
        let role = ROLES[rng.random_range(0..ROLES.len())];
        let mut info = FrameworkInfo::new(&name).role(Role::new(role).unwrap());
        if rng.random_bool(0.25) {
            info.capabilities.remove(&FrameworkCapability::PartitionAware);
        }
        if rng.random_bool(0.2) {
            info.failover_timeout = Duration::from_secs(rng.random_range(1..90));
        }
        let items = rng.random_range(20..80);
        let torn_down = rng.random_bool(0.15).then(|| FAULTS.mul_f64(rng.random()));
        let storm = Workload::new(items, rng.random());
        Player { name, info, storm, items, torn_down }
    }

    fn has_ended(&self, cluster: &Cluster) -> bool {
        self.storm.is_done() || cluster.is_retired(&self.name)
    }
}

/// Tears down a framework, and retries until the master confirms it.
async fn tear_down(cluster: Cluster, player: Player, after: Duration) {
    cluster.sleep(after).await;
    loop {
        if let Some(framework_id) = cluster.tape(&player.name, |tape| tape.id().cloned())
            && cluster.ask(TeardownFramework { framework_id }).await.is_ok()
        {
            return;
        }
        cluster.sleep(Duration::from_secs(1)).await;
    }
}

/// Returns a random cluster for this seed.
fn shape(seed: u64) -> Shape {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut shape = Shape { agents: rng.random_range(2..=4), ..Shape::default() };
    // The master soon removes agents that no longer exist.
    shape.master.agent_reregister_timeout = 2 * MINUTE;
    if rng.random_bool(0.3) {
        shape.master.offer_timeout = Some(Duration::from_secs(5));
    }
    if rng.random_bool(0.3) {
        shape.master.agent_ping_timeout = Duration::from_secs(4);
    }
    shape
}

/// Runs frameworks under load while hosts and links fail. Afterwards, all work must be completed.
async fn chaos(cluster: Cluster) {
    let mut rng = StdRng::seed_from_u64(cluster.seed());
    let count = rng.random_range(2..=4);
    let players: Vec<_> = (0..count).map(|number| Player::new(number, &mut rng)).collect();
    for player in &players {
        cluster.start(&player.name, player.info.clone(), player.storm.scheduler());
        if let Some(after) = player.torn_down {
            tokio::task::spawn_local(tear_down(cluster.clone(), player.clone(), after));
        }
    }
    let masters = cluster.shape().master_hosts();
    let mut others = cluster.hosts();
    others.retain(|host| !masters.contains(host));
    let count = rng.random_range(4..=16);
    faults::play(&cluster, &faults::episodes(rng.random(), &masters, &others, count, FAULTS)).await;
    cluster.heal().await;
    for player in &players {
        let what = format!("{} is done", player.name);
        cluster.eventually(&what, 20 * MINUTE, || player.has_ended(&cluster)).await;
    }
    cluster.settle().await;
    cluster.eventually("nothing runs", MINUTE, || cluster.running() == 0).await;
    let probe = Workload::steady(1, 0);
    cluster.start("probe", FrameworkInfo::new("probe"), probe.scheduler());
    cluster.eventually("a task runs afterwards", MINUTE, || probe.is_done()).await;
    for player in players.iter().filter(|player| player.storm.is_done()) {
        let finished = cluster.tape(&player.name, |tape| tape.count(TaskState::Finished));
        assert_eq!(finished, player.items + player.storm.surplus(), "{}", player.name);
    }
}

fn run(seed: u64) -> Outcome {
    simulate(seed, shape(seed), chaos)
}

/// Also checks that a seed is reproducible.
#[test]
fn work_is_completed_despite_random_faults() {
    check(seeds(1), run);
}

/// Runs the same test with three masters and elections.
fn run_with_three_masters(seed: u64) -> Outcome {
    let shape = Shape { masters: 3, ..shape(seed) };
    simulate(seed, shape, chaos)
}

#[test]
fn three_masters_never_have_two_leaders_under_random_faults() {
    check(seeds(1), run_with_three_masters);
}
