//! Tests urgent requests in random clusters that are full: schedulers launch what they are offered, and want more.

use std::collections::BTreeMap;
use std::time::Duration;

use api::agent::{KillTask, RunTask};
use api::master::SetRequests;
use api::scheduler::{Offers, Update};
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use types::{
    AgentId, AgentInfo, CommandInfo, FrameworkId, Labels, Offer, PRIORITY_LABEL, Priority,
    Resources, TaskId, TaskInfo, TaskRequest, TaskState,
};

use crate::world::*;

/// Time between two steps of the simulation.
const STEP: Duration = Duration::from_millis(100);
/// Time that a task needs to end after it is asked to.
const GRACE: Duration = Duration::from_secs(3);
/// Time within which room is made, in addition to that.
const SOON: Duration = Duration::from_secs(4);

/// A simulated machine with its tasks.
struct Machine {
    stand: Agent,
    id: AgentId,
    cpus: u32,
    tasks: BTreeMap<TaskId, Running>,
    /// CPUs of the tasks that were stopped.
    stopped: Vec<u32>,
}

#[derive(Clone)]
struct Running {
    framework_id: FrameworkId,
    cpus: u32,
    priority: Priority,
    /// Number of steps until the task ends. `None`: it was not asked to.
    ends_in: Option<u32>,
}

/// A scheduler that launches whatever it is offered.
struct Tenant {
    stand: Scheduler,
    id: FrameworkId,
    requests: Vec<TaskRequest>,
    /// Tasks that it has launched, with the position of their request.
    launched: BTreeMap<TaskId, usize>,
    /// Number of tasks of each message with offers.
    offered: Vec<u32>,
}

struct Cluster {
    world: World,
    machines: Vec<Machine>,
    tenants: Vec<Tenant>,
    launched: u32,
}

fn request(name: &str, priority: Priority, cpus: u32, count: u32) -> TaskRequest {
    TaskRequest {
        priority,
        ..TaskRequest::new(name, Resources::new().cpus(f64::from(cpus)), count)
    }
}

fn cpus(resources: &Resources) -> u32 {
    resources.total_cpus().units() as u32
}

impl Machine {
    fn used(&self, is_counted: impl Fn(&Running) -> bool) -> u32 {
        let tasks = self.tasks.values().filter(|task| is_counted(task));
        tasks.map(|task| task.cpus).sum()
    }

    fn free(&self) -> u32 {
        self.cpus - self.used(|_| true)
    }

    fn step(&mut self, world: &World) {
        for message in self.stand.take() {
            if let Some(run) = message.downcast_ref::<RunTask>() {
                let framework_id = run.framework.id.clone().unwrap();
                let id = run.task.task_id.clone();
                world.update(
                    &self.stand,
                    &self.id,
                    (&framework_id, id.as_str()),
                    TaskState::Running,
                );
                let task = Running {
                    framework_id,
                    cpus: cpus(&run.task.resources),
                    priority: Priority::of(&run.task.labels),
                    ends_in: None,
                };
                self.tasks.insert(id, task);
            } else if let Some(kill) = message.downcast_ref::<KillTask>()
                && let Some(task) = self.tasks.get_mut(&kill.task_id)
            {
                assert_eq!(task.priority, Priority::Low);
                self.stopped.push(task.cpus);
                task.ends_in = Some((GRACE.as_millis() / STEP.as_millis()) as u32);
            }
        }
        let ends = self.tasks.extract_if(.., |_, task| {
            let left = task.ends_in.as_mut();
            left.is_some_and(|left| {
                *left -= 1;
                *left == 0
            })
        });
        for (id, task) in ends {
            let of = (&task.framework_id, id.as_str());
            world.update(&self.stand, &self.id, of, TaskState::Killed);
        }
    }
}

impl Tenant {
    fn ask(&self, world: &World) {
        let requests =
            SetRequests { framework_id: self.id.clone(), requests: self.requests.clone() };
        self.stand.say(&world.master, requests);
    }

    fn waiting(&self) -> u32 {
        self.requests.iter().map(|request| request.count).sum()
    }

    fn step(&mut self, world: &World, launched: &mut u32) {
        let before = self.waiting();
        for message in self.stand.take() {
            if let Some(Offers { offers }) = message.downcast_ref::<Offers>() {
                let tasks = offers.iter().filter_map(|offer| offer.request.as_ref());
                self.offered.push(tasks.map(|tasks| tasks.count).sum());
                for offer in offers {
                    self.launch(offer, world, launched);
                }
            } else if let Some(Update { status, .. }) = message.downcast_ref::<Update>() {
                if status.update_id.is_some() {
                    world.acknowledge(&self.stand, &self.id, status);
                }
                // It starts again elsewhere.
                if status.state.is_terminal()
                    && let Some(place) = self.launched.remove(&status.task_id)
                {
                    self.requests[place].count += 1;
                }
            }
        }
        if self.waiting() != before {
            self.ask(world);
        }
    }

    fn launch(&mut self, offer: &Offer, world: &World, launched: &mut u32) {
        let Some(offered) = &offer.request else {
            return;
        };
        let mut places = self.requests.iter_mut().enumerate();
        let Some((place, request)) = places.find(|(_, it)| it.name == offered.request) else {
            return;
        };
        let tasks = (0..offered.count.min(request.count)).map(|_| {
            *launched += 1;
            let id = TaskId::new(format!("task-{launched}")).unwrap();
            self.launched.insert(id.clone(), place);
            TaskInfo {
                labels: Labels::new().with(PRIORITY_LABEL, request.priority.as_str()),
                ..TaskInfo::command(
                    id,
                    offer.agent_id.clone(),
                    CommandInfo::shell("sleep 60"),
                    request.need.clone(),
                )
            }
        });
        let tasks: Vec<TaskInfo> = tasks.collect();
        request.count -= tasks.len() as u32;
        world.accept(&self.stand, &self.id, &[offer], tasks);
    }
}

impl Cluster {
    /// Fills random machines with tasks, most of them preemptible. Further ones wait.
    async fn full(world: World, random: &mut StdRng) -> Self {
        let mut tenants = Vec::new();
        for name in ["steady", "batch", "urgent"] {
            let (stand, id) = world.scheduler(name).await;
            let tenant = Tenant {
                stand,
                id,
                requests: Vec::new(),
                launched: BTreeMap::new(),
                offered: Vec::new(),
            };
            tenant.ask(&world);
            tenant.stand.said().await;
            tenants.push(tenant);
        }
        let mut machines = Vec::new();
        for number in 0..random.random_range(1..6) {
            let name = format!("machine-{number}");
            let cpus = random.random_range(2..9);
            let resources = Resources::new().cpus(f64::from(cpus));
            let (stand, id) = world.agent_of(&name, AgentInfo::new(&name, 5051, resources)).await;
            machines.push(Machine { stand, id, cpus, tasks: BTreeMap::new(), stopped: Vec::new() });
        }
        let steady = request("steady", Priority::Normal, 1, random.random_range(0..6));
        let low = |name: &str, cpus, count| request(name, Priority::Low, cpus, count);
        let (few, many) = (random.random_range(0..4), 100);
        let mut cluster = Self { world, machines, tenants, launched: 0 };
        cluster.ask("steady", vec![steady]).await;
        let low = vec![low("large", 3, few), low("small", 1, many)];
        cluster.ask("batch", low).await;
        assert!(cluster.machines.iter().all(|machine| machine.free() == 0));
        cluster
    }

    async fn run(&mut self, time: Duration) {
        for _ in 0..time.as_millis() / STEP.as_millis() {
            tokio::time::sleep(STEP).await;
            for machine in &mut self.machines {
                machine.step(&self.world);
            }
            for tenant in &mut self.tenants {
                tenant.step(&self.world, &mut self.launched);
            }
        }
    }

    /// Replaces the requests of a scheduler, and runs the cluster for some time.
    async fn ask(&mut self, tenant: &str, requests: Vec<TaskRequest>) {
        let names = ["steady", "batch", "urgent"];
        let place = names.iter().position(|name| *name == tenant).unwrap();
        self.tenants[place].requests = requests;
        self.tenants[place].ask(&self.world);
        self.run(SOON).await;
    }

    /// Returns the number of tasks with some cpus for which there is room if all preemptible ones are stopped.
    fn most(&self, cpus: u32) -> u32 {
        let lasting = |machine: &Machine| machine.used(|task| task.priority != Priority::Low);
        let rooms = self.machines.iter();
        rooms.map(|machine| (machine.cpus - lasting(machine)) / cpus).sum()
    }
}

/// Runs a test in clusters that depend on a seed.
fn in_clusters(test: impl AsyncFn(Cluster, StdRng)) {
    for seed in 0..40 {
        println!("seed {seed}");
        world(|world| async {
            let mut random = StdRng::seed_from_u64(seed);
            let cluster = Cluster::full(world, &mut random).await;
            test(cluster, random).await;
        });
    }
}

/// Urgent requests without any room come first, more of them than are checked at least each second.
fn impossible() -> Vec<TaskRequest> {
    let huge =
        (0..9).map(|number| request(&format!("huge {number}"), Priority::High, 100 + number, 1));
    huge.collect()
}

#[test]
fn urgent_request_that_fits_starts_and_stops_no_task_in_vain() {
    in_clusters(async |mut cluster, mut random| {
        cluster.ask("urgent", impossible()).await;
        let cpus = random.random_range(1..4);
        let most = cluster.most(cpus);
        if most == 0 {
            return;
        }
        let wanted = TaskRequest {
            gang: random.random(),
            ..request("migration", Priority::High, cpus, random.random_range(1..=most))
        };
        let mut requests = impossible();
        requests.push(wanted.clone());
        cluster.ask("urgent", requests).await;
        cluster.run(GRACE).await;
        let urgent = &cluster.tenants[2];
        assert_eq!(urgent.launched.len() as u32, wanted.count, "{wanted:?}");
        if wanted.gang {
            assert_eq!(urgent.offered, [wanted.count]);
        }
        for machine in &cluster.machines {
            let used = machine.used(|task| task.priority == Priority::High);
            let stopped: u32 = machine.stopped.iter().sum();
            let is_needed = |task: &u32| stopped - task < used;
            assert!(machine.stopped.iter().all(is_needed), "{:?} for {used}", machine.stopped);
        }
    });
}

#[test]
fn room_of_a_withdrawn_request_is_free_for_others() {
    in_clusters(async |mut cluster, _| {
        let most = cluster.most(1);
        let wanted = request("migration", Priority::High, 1, most);
        cluster.ask("urgent", vec![wanted]).await;
        let stopped = |machine: &Machine| machine.stopped.len() as u32;
        assert!(cluster.machines.iter().map(stopped).sum::<u32>() > 0 || most == 0);
        cluster.ask("urgent", Vec::new()).await;
        assert!(cluster.machines.iter().all(|machine| machine.free() == 0));
        assert!(cluster.tenants[2].launched.is_empty());
    });
}
