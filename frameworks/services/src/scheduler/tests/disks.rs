//! Seeded sequences of a database on machines whose disks are copied, moved and blocked, with restores of the
//! scheduler's state and updates that are never sent. Unlike the stage, this cluster lists its agents and knows the
//! data in each volume.

use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{Rng as _, SeedableRng as _};
use sdk::Call;
use state::Encoded;
use types::{Offer, TaskInfo};

use super::*;

/// A machine, and the tasks that run on it.
#[derive(Clone)]
struct Host {
    agent: AgentSummary,
    /// Number of the last write in each volume.
    data: BTreeMap<String, u64>,
    tasks: Vec<TaskInfo>,
}

struct World {
    scheduler: ServiceScheduler,
    kept: BTreeMap<String, Encoded>,
    hosts: Vec<Host>,
    /// Updates that the scheduler has not received yet.
    updates: Vec<TaskUpdate>,
    /// Number of agents so far.
    agents: u16,
    /// Number of the last write to the data that the database must have. `None`: a user has chosen other data.
    newest: Option<u64>,
    writes: u64,
    story: Vec<String>,
}

fn role() -> Role {
    Role::new("services").unwrap()
}

fn db(id: &str) -> Value {
    let volumes = json!([{"containerPath": "data", "persistent": {"size": 100}}]);
    json!({"id": id, "cmd": "serve", "cpus": 1, "mem": 32, "container": {"type": "MESOS", "volumes": volumes}})
}

fn volume_of(task: &TaskInfo) -> String {
    let mut ids = task.resources.iter().filter_map(|it| it.persistence_id());
    ids.next().unwrap().to_owned()
}

impl Host {
    fn takes_tasks(&self) -> bool {
        self.agent.state == AgentState::Active && self.agent.condition.problems.is_empty()
    }

    fn used(&self) -> Resources {
        self.tasks.iter().map(|it| &it.resources).sum()
    }
}

impl World {
    /// Returns a cluster of two machines in which the database runs.
    fn new(name: &str) -> World {
        let mut world = World {
            scheduler: ServiceScheduler::new(role()),
            kept: BTreeMap::new(),
            hosts: Vec::new(),
            updates: Vec::new(),
            agents: 0,
            newest: None,
            writes: 0,
            story: vec![name.to_owned()],
        };
        for _ in 0..2 {
            let all = Resources::new().cpus(4.0).mem_mib(1_024).disk_mib(10_000);
            world.boot(all.ports(31_000..=31_009), BTreeMap::new());
        }
        world.restart_scheduler();
        world.apply(db("/db")).unwrap();
        world.run();
        world
    }

    /// Adds a machine with a disk.
    fn boot(&mut self, total: Resources, data: BTreeMap<String, u64>) {
        self.agents += 1;
        let name = format!("a{}", self.agents);
        let agent = AgentSummary {
            pid: format!("agent@127.0.0.1:{}", self.agents).parse().unwrap(),
            hostname: name.clone(),
            ..summary(&name, AgentState::Active, total)
        };
        let tasks = Vec::new();
        self.hosts.push(Host { agent, data, tasks });
    }

    fn restart_scheduler(&mut self) {
        self.scheduler = ServiceScheduler::new(role());
        self.updates.clear();
        let kept = self.kept.clone().into_iter().collect();
        self.visit(|it, calls| it.on_restored(kept, calls).unwrap());
        self.visit(|it, calls| it.on_subscribed(sdk::testing::subscribed(), calls));
        self.offer(); // before the first list of agents
    }

    fn apply(&mut self, json: Value) -> Result<Deployed, Refused> {
        self.visit(|it, calls| {
            let change = read_any(it, &json.to_string())?;
            let force = true;
            it.change(Change { force, ..change }, calls)
        })
    }

    fn visit<R>(&mut self, visit: impl FnOnce(&mut ServiceScheduler, &mut Calls) -> R) -> R {
        self.visit_on(0, visit)
    }

    /// Runs a turn of the scheduler, in which it may accept an offer of the machine `host`.
    fn visit_on<R>(
        &mut self,
        host: usize,
        visit: impl FnOnce(&mut ServiceScheduler, &mut Calls) -> R,
    ) -> R {
        let mut calls = Calls::default();
        let result = visit(&mut self.scheduler, &mut calls);
        for call in calls.take() {
            for operation in call.operations().filter(|it| !it.launches()) {
                let total = &mut self.hosts[host].agent.total;
                *total = total.apply(operation).unwrap();
            }
            call.tasks().for_each(|task| self.launch(host, task));
            match call {
                Call::Store { name, value } => drop(self.kept.insert(name, value)),
                Call::Expunge { name } => drop(self.kept.remove(&name)),
                Call::Kill { task_id, .. } => self.kill(&task_id),
                Call::ReconcileOn { tasks } => tasks.iter().for_each(|it| self.answer(&it.0)),
                Call::Reconcile { .. } => {
                    let all = self.hosts.iter().flat_map(|it| it.tasks.clone());
                    for task in all.collect::<Vec<_>>() {
                        self.answer(&task.task_id);
                    }
                }
                _ => {}
            }
        }
        result
    }

    fn launch(&mut self, host: usize, task: &TaskInfo) {
        let data = self.hosts[host].data.entry(volume_of(task)).or_default();
        let is_newest = self.newest.is_none_or(|newest| newest == *data);
        assert!(is_newest, "started on older data: {:#?}", self.story);
        self.writes += 1;
        (*data, self.newest) = (self.writes, Some(self.writes));
        self.hosts[host].tasks.push(task.clone());
        self.answer(&task.task_id);
    }

    fn host_of(&self, task_id: &TaskId) -> Option<usize> {
        let has_it = |host: &Host| host.tasks.iter().any(|it| it.task_id == *task_id);
        self.hosts.iter().position(has_it)
    }

    fn is_reachable(&self, host: usize) -> bool {
        self.hosts[host].agent.state != AgentState::Unreachable
    }

    fn answer(&mut self, task_id: &TaskId) {
        let state = match self.host_of(task_id) {
            Some(host) if self.is_reachable(host) => TaskState::Running,
            Some(_) => TaskState::Unreachable,
            None => TaskState::Gone,
        };
        self.updates.push(update(task_id, state));
    }

    fn kill(&mut self, task_id: &TaskId) {
        if let Some(host) = self.host_of(task_id).filter(|it| self.is_reachable(*it)) {
            self.hosts[host].tasks.retain(|it| it.task_id != *task_id);
            self.updates.push(update(task_id, TaskState::Killed));
        }
    }

    fn offer(&mut self) {
        for number in 0..self.hosts.len() {
            let host = &self.hosts[number];
            let offer = Offer {
                role: role(),
                hostname: host.agent.hostname.clone(),
                ..sdk::testing::offer(
                    host.agent.agent_id.as_str(),
                    &host.agent.total - &host.used(),
                )
            };
            if host.takes_tasks() {
                self.visit_on(number, |it, calls| it.on_offers(vec![offer], calls));
            }
        }
    }

    fn deliver(&mut self) {
        while !self.updates.is_empty() {
            let update = self.updates.remove(0);
            self.visit(|it, calls| it.on_update(update, calls));
        }
    }

    /// Runs until the scheduler has done what it can.
    fn run(&mut self) {
        for _ in 0..4 {
            self.deliver();
            self.offer();
            self.deliver();
            let listed = |it: &Host| AgentSummary {
                used: it.used(),
                tasks: it.tasks.len() as u64,
                ..it.agent.clone()
            };
            let agents = self.hosts.iter().map(listed).collect();
            self.visit(|it, calls| it.on_agents(agents, calls));
        }
    }

    fn runs(&self) -> bool {
        let mut hosts = (0..self.hosts.len()).filter(|it| self.is_reachable(*it));
        hosts.any(|it| !self.hosts[it].tasks.is_empty())
    }

    /// Returns the machine and the volume with the newest data.
    fn newest(&self) -> (usize, String) {
        let mut hosts = self.hosts.iter().enumerate();
        let found = hosts.find_map(|(number, host)| {
            let (id, _) = host.data.iter().find(|it| Some(*it.1) == self.newest)?;
            Some((number, id.clone()))
        });
        found.unwrap()
    }

    /// Adds a machine with an older copy of a disk.
    fn copy(&mut self, host: usize) {
        let Host { agent, data, .. } = self.hosts[host].clone();
        self.boot(agent.total, data.into_keys().map(|id| (id, 0)).collect());
    }

    /// Removes the agent of a machine, which then starts a new one on the same disk.
    fn register_again(&mut self, host: usize) {
        let Host { agent, data, .. } = self.hosts.remove(host);
        self.run();
        self.boot(agent.total, data);
        self.hosts.last_mut().unwrap().agent.hostname = agent.hostname;
    }

    fn why(&mut self) -> String {
        self.visit(|it, calls| it.why(&path("/db"), calls).join("; "))
    }

    /// Does one thing at random.
    fn step(&mut self, rng: &mut StdRng, snapshot: &mut BTreeMap<String, Encoded>) {
        let home = self.newest().0;
        let host = *[home, rng.random_range(0..self.hosts.len())].choose(rng).unwrap();
        let steps = [
            "copy",
            "move",
            "register again",
            "cut",
            "block",
            "deactivate",
            "mend",
            "restart",
            "restart",
            "crash",
            "abandon",
            "save",
            "restore",
            "lose state",
            "fail over",
        ];
        let (step, name) = (*steps.choose(rng).unwrap(), &self.hosts[host].agent.hostname);
        self.story.push(format!("{step} {name}"));
        let is_reachable = self.is_reachable(host);
        match step {
            "copy" if self.hosts.len() < 6 => self.copy(host),
            // The master sends no updates in these three, as after a failover.
            "move" => {
                let Host { agent, data, .. } = self.hosts.remove(host);
                self.run();
                self.boot(agent.total, data);
            }
            "register again" => self.register_again(host),
            "cut" => self.hosts[host].agent.state = AgentState::Unreachable,
            "mend" => self.mend(),
            "block" => {
                self.hosts[host].agent.condition.problems = vec![api::master::AgentProblem {
                    code: "disk-full".to_owned(),
                    text: "its disk is full".to_owned(),
                    blocks_tasks: true,
                }]
            }
            "deactivate" if is_reachable => self.hosts[host].agent.state = AgentState::Deactivated,
            "crash" if is_reachable => {
                for task in self.hosts[host].tasks.clone() {
                    self.kill(&task.task_id);
                }
            }
            "abandon" if self.hosts.iter().all(Host::takes_tasks) => {
                let scale = |count| {
                    move |it: &mut ServiceScheduler, calls: &mut Calls| {
                        it.scale(&path("/db"), count, true, calls)
                    }
                };
                if self.runs() && self.visit(scale(0)).is_ok() {
                    self.run();
                    self.visit(|it, calls| it.abandon_slot(&path("/db"), 1, calls)).unwrap();
                    self.newest = None;
                    self.visit(scale(1)).unwrap();
                }
            }
            "save" => snapshot.clone_from(&self.kept),
            "restore" => {
                self.kept.clone_from(snapshot);
                // As `tepui snapshot restore` does if the present state is lost.
                self.kept.retain(|name, _| !name.starts_with("slot/db/1-"));
                self.restart_scheduler();
            }
            "lose state" => {
                self.kept.clear();
                self.restart_scheduler();
                drop(self.apply(db("/db")));
            }
            "fail over" => self.restart_scheduler(),
            _ => {}
        }
        // The scheduler has not seen the change of the machine yet.
        if step == "restart" || matches!(step, "block" | "deactivate") && rng.random_bool(0.5) {
            let ran = self.runs() && ready(&self.scheduler, "/db") == 1;
            drop(self.visit(|it, calls| it.restart(&[path("/db")], true, calls)));
            self.run();
            assert!(!ran || self.runs(), "no successor: {:#?}", self.story);
        }
        self.run();
    }

    fn mend(&mut self) {
        for host in &mut self.hosts {
            host.agent.state = AgentState::Active;
            host.agent.condition.problems.clear();
        }
    }
}

#[test]
fn database_only_starts_on_its_newest_data_and_recovers() {
    for seed in libproc::sim::seeds(100) {
        let mut rng = StdRng::seed_from_u64(seed);
        let mut world = World::new(&format!("TEPUI_SEED={seed}"));
        let mut snapshot = world.kept.clone();
        for _ in 0..8 {
            world.step(&mut rng, &mut snapshot);
        }
        world.mend();
        world.run();
        let why = match world.apply(db("/db")) {
            Err(refused) => refused.to_string(),
            Ok(_) => {
                world.run();
                world.why()
            }
        };
        if !why.is_empty() {
            let (host, volume) = world.newest();
            let agent = world.hosts[host].agent.clone();
            let command = format!("`tepui services reattach {volume}");
            assert!(why.contains(&command), "{why} {:#?}", world.story);
            let mut choose = |host: &str| {
                world.visit(|it, calls| it.reattach_to(&volume, None, Some(host), calls))
            };
            // A machine that has registered twice may have to be named by its id.
            let chosen = choose(&agent.hostname).or_else(|_| choose(agent.agent_id.as_str()));
            assert!(chosen.is_ok(), "{chosen:?} {:#?}", world.story);
            world.apply(db("/db")).unwrap();
            world.run();
        }
        let tasks = world.hosts.iter().map(|it| it.tasks.len()).sum::<usize>();
        let state = (tasks, ready(&world.scheduler, "/db"), world.why());
        assert_eq!(state, (1, 1, String::new()), "{:#?}", world.story);
    }
}

#[test]
fn restored_database_waits_for_a_machine_that_may_have_newer_data() {
    let mut world = World::new("restored");
    let home = world.newest().0;
    let task = world.hosts[home].tasks[0].task_id.clone();
    world.kill(&task);
    world.hosts[1 - home].agent.state = AgentState::Unreachable;
    let restored = crate::scheduler::RESTORED;
    let mark = Encoded::of(restored, &true).unwrap();
    world.kept.insert(restored.to_owned(), mark);
    world.restart_scheduler();
    world.run();
    assert!(!world.runs() && world.why().contains("`tepui admin gone a"), "{}", world.why());
    world.mend();
    world.run();
    assert!(world.runs() && !world.kept.contains_key(restored));
}

#[test]
fn original_is_recognized_under_a_new_agent_beside_a_copy() {
    let mut world = World::new("beside a copy");
    let (home, volume) = world.newest();
    let host = world.hosts[home].agent.hostname.clone();
    world.copy(home);
    world.run();
    world.register_again(home);
    world.run();
    assert!(
        !world.runs() && world.why().contains(&format!("--host={host}` keeps")),
        "{}",
        world.why()
    );
    let chosen = world.visit(|it, calls| it.reattach_to(&volume, None, Some(&host), calls));
    chosen.unwrap();
    world.run();
    assert!(world.runs());
}

#[test]
fn slot_is_absent_while_its_machine_is_away_or_removed() {
    let mut world = World::new("absent");
    let home = world.newest().0;
    let host = world.hosts[home].agent.hostname.clone();
    let absent = |world: &mut World| {
        world.run();
        let slots = world.scheduler.absent_slots().into_iter();
        let slots = slots.map(|it| format!("{}.{} {}", it.app, it.slot, it.hostname));
        slots.collect::<Vec<_>>()
    };
    world.hosts[home].agent.state = AgentState::Deactivated;
    assert_eq!(absent(&mut world), [""; 0]);
    world.hosts[home].agent.state = AgentState::Unreachable;
    assert_eq!(absent(&mut world), [format!("/db.1 {host}")]);
    world.hosts.remove(home);
    assert_eq!(absent(&mut world), [format!("/db.1 {host}")]);
    world.newest = None;
    let abandoned = world.visit(|it, calls| it.abandon_slot(&path("/db"), 1, calls));
    abandoned.unwrap();
    assert_eq!(absent(&mut world), [""; 0]);
}

#[test]
fn database_follows_a_new_agent_of_its_machine() {
    let mut world = World::new("registered again");
    world.register_again(world.newest().0);
    world.run();
    assert!(world.runs() && world.why().is_empty());
}

#[test]
fn database_keeps_running_while_its_role_has_no_room_for_a_change() {
    let larger = |path: &str, value: u64| {
        let mut app = db("/db");
        *app.pointer_mut(path).unwrap() = value.into();
        app
    };
    let size = "/container/volumes/0/persistent/size";
    for (app, more) in [(larger("/cpus", 2), "cpus:1"), (larger(size, 300), "disk:200")] {
        let mut world = World::new("limited");
        let first = world.hosts[world.newest().0].tasks.clone();
        world.apply(app).unwrap();
        assert_eq!(world.scheduler.watches_limits(), Some(role()));
        world.visit(|it, calls| it.on_limits("cpus:0.5;disk:100".parse().unwrap(), calls));
        world.run();
        assert_eq!(world.hosts[world.newest().0].tasks, first);
        assert!(world.why().contains(&format!("allows {more} more")), "{}", world.why());
        world.visit(|it, calls| it.on_limits("cpus:1;disk:200".parse().unwrap(), calls));
        world.run();
        assert!(world.runs() && world.hosts[world.newest().0].tasks != first);
    }
}

#[test]
fn database_follows_a_moved_disk_but_not_a_copied_one() {
    let mut world = World::new("moved");
    let Host { agent, data, .. } = world.hosts.remove(world.newest().0);
    world.boot(agent.total, data);
    world.run();
    assert!(world.runs());
    let (home, volume) = world.newest();
    world.copy(home);
    world.run();
    assert!(world.runs() && world.why().contains("--host=a4` uses the copy on a4"));
    world.hosts.remove(home);
    world.restart_scheduler();
    world.run();
    assert!(!world.runs());
    let unclear = world.visit(|it, calls| it.reattach(&volume, calls));
    let unclear = unclear.unwrap_err().to_string();
    assert!(unclear.ends_with("--host=a3 or --host=a4"), "{unclear}");
    world.newest = None;
    let chosen = world.visit(|it, calls| it.reattach_to(&volume, None, Some("a4"), calls));
    assert_eq!(chosen.unwrap().hostname, "a4");
    world.run();
    assert!(world.runs() && world.why().is_empty());
}

#[test]
fn deletion_spares_copies_and_is_repeated_if_the_agent_misses_it() {
    let mut world = World::new("deleted");
    let home = world.newest().0;
    let before = world.hosts[home].agent.total.clone();
    let deleted = Some(LeftVolumes::Deleted);
    let removed =
        world.visit(|it, calls| it.remove_with_volumes(&path("/db"), true, deleted, calls));
    removed.unwrap();
    world.run();
    world.hosts[home].agent.total = before.clone();
    world.boot(before.clone(), BTreeMap::new());
    world.run();
    assert!(world.hosts[home].agent.total.held().is_empty());
    assert_eq!(world.hosts[2].agent.total, before);
}

#[test]
fn renamed_app_gets_the_volume_of_the_former_one() {
    for is_forgotten in [false, true] {
        let mut world = World::new("renamed");
        let (volume, to) = (world.newest().1, path("/shop/postgres"));
        let reattach = |it: &mut ServiceScheduler, calls: &mut Calls| {
            it.reattach_to(&volume, Some(&to), None, calls)
        };
        assert!(matches!(world.visit(reattach), Err(Refused::VolumeInUse(..))));
        let kept = Some(LeftVolumes::Kept);
        let removed =
            world.visit(|it, calls| it.remove_with_volumes(&path("/db"), true, kept, calls));
        removed.unwrap();
        if is_forgotten {
            world.kept.clear();
            world.restart_scheduler();
        }
        world.run();
        if is_forgotten {
            assert!(matches!(world.apply(db("/db")), Err(Refused::Undecided(_))));
        }
        assert_eq!(world.visit(reattach).unwrap().name(), "shop_postgres.1");
        world.restart_scheduler();
        world.apply(db("/shop/postgres")).unwrap();
        world.run();
        assert!(world.runs());
        let listed = world.scheduler.volumes().into_iter();
        let listed: Vec<_> = listed.map(|it| (it.id, it.app, it.unused)).collect();
        assert_eq!(listed, [(volume, to, None)]);
    }
}

#[test]
fn constraint_must_not_exclude_the_machine_with_the_data() {
    let mut world = World::new("constraints");
    let on = |operator: &str, host: &str| {
        with(db("/db"), json!({"constraints": [["hostname", operator, host]]}))
    };
    let home = world.hosts[world.newest().0].agent.hostname.clone();
    for excluding in [on("IS", "a9"), on("UNLIKE", &home), on("CLUSTER", "a9")] {
        assert!(matches!(world.apply(excluding), Err(Refused::Excluded { .. })));
    }
    world.apply(on("IS", &home)).unwrap();
    world.run();
    assert_eq!(world.why(), "");
    // The disk moves to a machine with another name.
    let Host { agent, data, .. } = world.hosts.remove(world.newest().0);
    world.boot(agent.total, data);
    world.run();
    world.apply(with(on("IS", &home), json!({"mem": 64}))).unwrap();
    world.run();
    assert!(world.runs() && world.why().starts_with("db.1 stays with its data on a3"));
}

#[test]
fn restored_instance_is_not_shown_as_ready_until_it_is_confirmed() {
    let is_ready = |world: &mut World| {
        let view = world.visit(|it, calls| it.view(&it.services[&path("/db")], calls));
        view.unwrap().tasks[0].ready
    };
    let list = |world: &mut World, state| {
        let listed = |it: &Host| AgentSummary { state, ..it.agent.clone() };
        let agents = world.hosts.iter().map(listed).collect();
        world.visit(|it, calls| it.on_agents(agents, calls));
    };
    for by_update in [false, true] {
        let mut world = World::new("restored");
        let before = world.scheduler.instances.clone();
        world.restart_scheduler();
        assert!(!is_ready(&mut world));
        list(&mut world, AgentState::Disconnected);
        assert!(!is_ready(&mut world));
        assert!(world.why().contains("db.1 waits for"));
        match by_update {
            true => world.deliver(),
            false => list(&mut world, AgentState::Active),
        }
        assert!(is_ready(&mut world));
        assert_eq!(world.scheduler.instances, before);
    }
}
