//! A framework that changes reservations and volumes while masters, agents and links fail.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use api::master::GetAgents;
use cluster_sim::{Cluster, Outcome, Shape, check, faults, seeds, simulate};
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use sdk::prelude::*;
use types::Scalar;

const MINUTE: Duration = Duration::from_secs(60);
/// The period in which faults start.
const FAULTS: Duration = Duration::from_secs(150);

/// Reserves, uses and releases resources and volumes at random. Clones share their state.
#[derive(Clone)]
struct Keeper(Arc<Mutex<State>>);

struct State {
    role: Role,
    rng: StdRng,
    /// All operations, with their final state.
    operations: BTreeMap<OperationId, Option<OperationState>>,
    /// True if offers are kept and not used.
    rests: bool,
}

/// Roles of the frameworks. Their volumes have the same ids.
const ROLES: [&str; 2] = ["db", "web"];

impl Keeper {
    fn new(role: Role, seed: u64) -> Keeper {
        Keeper(Arc::new(Mutex::new(State {
            role,
            rng: StdRng::seed_from_u64(seed),
            operations: BTreeMap::new(),
            rests: false,
        })))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap()
    }
}

impl State {
    fn need(&self) -> Resources {
        let reservation = Reservation::dynamic(self.role.clone(), None);
        let plain = Resources::new().cpus(0.5).mem_mib(64);
        plain.push_reservation(&reservation).unwrap()
    }

    fn named(&mut self, operation: Operation) -> (Operation, Option<OperationId>) {
        let id = OperationId::new(format!("operation-{}", self.operations.len())).unwrap();
        self.operations.insert(id.clone(), None);
        (operation, Some(id))
    }

    /// Returns disk space with a reservation, and a volume there with a new id.
    fn new_volume(&mut self) -> (Resources, Resources) {
        let reservation = Reservation::dynamic(self.role.clone(), None);
        let space = Resources::new().disk_mib(10).push_reservation(&reservation);
        let id = format!("volume-{}", self.operations.len());
        let volume = Resource::persistent_volume(id, 10, "data", reservation).unwrap();
        (space.unwrap(), Resources::try_from(vec![volume]).unwrap())
    }

    fn use_offer(&mut self, offer: &Offer, calls: &mut Calls) {
        let held = offer.resources.held();
        let plain = held.filter(|it| !it.is_persistent_volume());
        let volume = held.iter().find(|it| it.is_persistent_volume());
        let mut volume = volume.map(|it| Resources::try_from(vec![it.clone()]).unwrap());
        let mut need = self.need();
        let mut operations = Vec::new();
        match self.rng.random_range(0..7) {
            0 => {}
            1 if !plain.is_empty() => {
                operations.push(self.named(Operation::Unreserve { resources: plain }));
            }
            2 if volume.is_some() => {
                let volumes = volume.take().unwrap_or_default();
                operations.push(self.named(Operation::Destroy { volumes }));
            }
            3 if volume.is_none() => {
                let (resources, volumes) = self.new_volume();
                if offer.resources.contains(&resources.pop_reservation()) {
                    operations.push(self.named(Operation::Reserve { resources }));
                    let created = volumes.clone();
                    operations.push(self.named(Operation::Create { volumes: created }));
                    volume = Some(volumes);
                }
            }
            4 if volume.is_some() => {
                let before = volume.clone().unwrap_or_default();
                let resize = Operation::Resize {
                    volume: before.iter().next().unwrap().clone(),
                    size: Scalar::from_units(self.rng.random_range(5..10)),
                };
                // Fails for the same size, or if the space for a larger one is not reserved.
                if let Ok(after) = offer.resources.apply(&resize) {
                    volume = Some(after.filter(|it| it.persistence_id() == id_of(&before)));
                    operations.push(self.named(resize));
                }
            }
            _ if !held.contains(&need) && offer.resources.contains(&need.pop_reservation()) => {
                let resources = need.clone();
                operations.push(self.named(Operation::Reserve { resources }));
            }
            _ => {}
        }
        if !operations.is_empty() {
            calls.operate_with_ids(&[offer], operations, Filters::default());
        }
        let left = calls.left_of(offer).resources;
        if let Some(volume) = volume.filter(|volume| left.contains(volume)) {
            need += &volume;
        }
        let room = left.contains(&need);
        let seconds = self.rng.random_range(0..20);
        let task = room.then(|| Task::command(format!("sleep {seconds}"), &need));
        calls.accept(offer, task);
    }
}

/// Returns the id of the only volume in a list.
fn id_of(volume: &Resources) -> Option<&str> {
    volume.iter().next()?.persistence_id()
}

impl Framework for Keeper {
    fn on_offers(&mut self, offers: Vec<Offer>, calls: &mut Calls) {
        let mut state = self.state();
        if !state.rests {
            offers.iter().for_each(|offer| state.use_offer(offer, calls));
        }
    }

    fn on_update(&mut self, _: TaskUpdate, _: &mut Calls) {}

    fn on_operation(&mut self, status: OperationStatus, _: &mut Calls) {
        let before =
            self.state().operations.insert(status.operation_id.clone(), Some(status.state));
        assert_eq!(before, Some(None), "{status:?}");
    }
}

/// Returns whether everything is offered, so that master, allocator and agents have the same resources.
async fn all_is_offered(cluster: &Cluster) -> bool {
    let agents = cluster.ask(GetAgents {}).await;
    agents.is_ok_and(|agents| agents.iter().all(|agent| agent.offered == agent.total))
}

async fn reserve_and_release(cluster: Cluster) {
    let mut rng = StdRng::seed_from_u64(cluster.seed());
    let keepers = ROLES.map(|role| Keeper::new(Role::new(role).unwrap(), rng.random()));
    for keeper in &keepers {
        let (role, scheduler) = (keeper.state().role.clone(), keeper.clone());
        let info = FrameworkInfo::new(role.as_str()).role(role.clone());
        cluster.start(role.as_str(), info, move || scheduler.clone());
    }
    let (masters, agents) = (cluster.shape().master_hosts(), cluster.shape().agent_hosts());
    let episodes = faults::episodes(rng.random(), &masters, &agents, 10, FAULTS);
    faults::play(&cluster, &episodes).await;
    cluster.settle().await;
    for keeper in &keepers {
        let is_known = || keeper.state().operations.values().all(Option::is_some);
        keeper.state().rests = true;
        cluster.eventually("all operations have a final state", 20 * MINUTE, is_known).await;
    }
    cluster.settle().await;
    for keeper in &keepers {
        let states = keeper.state().operations.clone();
        let finished = states.values().filter(|it| **it == Some(OperationState::Finished));
        assert!(finished.count() > 5, "{states:?}");
    }
    for _ in 0..600 {
        if all_is_offered(&cluster).await {
            return;
        }
        cluster.sleep(Duration::from_secs(1)).await;
    }
    panic!("{:?}", cluster.ask(GetAgents {}).await);
}

fn run(seed: u64) -> Outcome {
    let mut shape = Shape {
        checkpoints: true,
        // Many crashes happen between a change on disk and its record.
        checkpoint_delay: Duration::from_millis(400),
        agents: 2,
        ..Shape::default()
    };
    shape.resources = shape.resources.disk_mib(1_000);
    shape.master.agent_reregister_timeout = 2 * MINUTE;
    // In the end, the frameworks keep their offers. A booking that waits for those keeps the rest of its agent from
    // being offered, so it must lapse before the master takes the offers back.
    shape.master.gang_hold = MINUTE / 2;
    simulate(seed, shape, reserve_and_release)
}

#[test]
fn reservations_are_consistent_despite_random_faults() {
    for seed in seeds(2) {
        run(seed);
    }
}

#[test]
fn seed_with_reservations_is_reproducible() {
    check(seeds(1), run);
}
