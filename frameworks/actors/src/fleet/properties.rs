//! Property test: for any sequence of events, no actor runs twice at the same time and no host
//! exceeds its resources, and a team starts as a whole. After the last failure, all actors run again.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use proptest::collection::vec;
use proptest::prelude::*;
use sdk::testing::offer;
use types::Resources;

use super::*;

#[derive(Debug, Clone)]
enum Action {
    Spawn {
        count: usize,
        tenths: u64,
        is_team: bool,
    },
    Offer {
        agent: u8,
        cpus: u8,
    },
    Join(usize),
    /// The oldest notification arrives.
    Deliver,
    /// An actor fails.
    Fail(usize),
    Stop(usize),
    /// A host crashes, and this is reported immediately.
    Crash(usize),
    /// A host loses its connection, and ends by itself after this share of
    /// [`Limits::certainty`](super::Limits::certainty).
    Cut(usize, u8),
    Wait(u16),
}

fn action() -> impl Strategy<Value = Action> {
    prop_oneof![
        (1..6_usize, 1..15_u64, any::<bool>()).prop_map(|(count, tenths, is_team)| Action::Spawn {
            count,
            tenths,
            is_team
        }),
        (0..4_u8, 1..4_u8).prop_map(|(agent, cpus)| Action::Offer { agent, cpus }),
        any::<usize>().prop_map(Action::Join),
        any::<usize>().prop_map(Action::Join),
        Just(Action::Deliver),
        Just(Action::Deliver),
        any::<usize>().prop_map(Action::Fail),
        any::<usize>().prop_map(Action::Stop),
        any::<usize>().prop_map(Action::Crash),
        (any::<usize>(), 0..100_u8).prop_map(|(host, share)| Action::Cut(host, share)),
        (0..8_000_u16).prop_map(Action::Wait),
    ]
}

/// Notifications on their way to the fleet.
enum Notification {
    Started(HostNumber, Vec<ActorNumber>),
    Ended(HostNumber, ActorNumber, Option<String>),
    Lost(HostNumber),
}

/// The actual state of a host.
#[derive(Default)]
struct Actual {
    running: SortedSet<ActorNumber>,
    has_joined: bool,
    /// When it ends by itself.
    ends: Option<Duration>,
}

struct World {
    fleet: Fleet,
    now: Duration,
    hosts: SortedMap<HostNumber, Actual>,
    notifications: VecDeque<Notification>,
    wanted: SortedSet<ActorNumber>,
    /// The members of each team that has not started.
    teams: Vec<Range<ActorNumber>>,
}

impl World {
    fn new(least: u32) -> World {
        let limits = Limits {
            host: Resources::new().cpus(1.0),
            least,
            patience: Duration::from_secs(1_000_000),
            retries: Retries { most: 1_000, ..Limits::default().retries },
            ..Limits::default()
        };
        World {
            fleet: Fleet::new(limits),
            now: Duration::ZERO,
            hosts: SortedMap::new(),
            notifications: VecDeque::new(),
            wanted: SortedSet::new(),
            teams: Vec::new(),
        }
    }

    fn apply(&mut self, action: Action) {
        match action {
            Action::Spawn { count, tenths, is_team } => {
                let need = Resources::new().cpus(tenths as f64 / 10.0);
                let (kind, args) = (Arc::from("worker"), vec![Arc::from([]); count]);
                let spawn = if is_team { Fleet::spawn_team } else { Fleet::spawn };
                let spawned = spawn(&mut self.fleet, &kind, &need, &[], args, self.now);
                let (first, outputs) = spawned.unwrap();
                let numbers = first..first + count as u64;
                self.wanted.extend(numbers.clone());
                self.teams.extend(is_team.then_some(numbers));
                self.execute(outputs);
            }
            Action::Offer { agent, cpus } => self.offer(agent, cpus.into()),
            Action::Join(index) => {
                let coming = self.hosts.iter().filter(|(_, host)| !host.has_joined);
                let coming: Vec<_> = coming.map(|(number, _)| *number).collect();
                if let Some(number) = pick(&coming, index) {
                    self.join(number);
                }
            }
            Action::Deliver => self.deliver(),
            Action::Fail(index) => {
                let running = self.hosts.iter().flat_map(|(host, actual)| {
                    actual.running.iter().map(move |actor| (*host, *actor))
                });
                let running: Vec<_> = running.collect();
                if let Some((host, actor)) = pick(&running, index) {
                    self.end(host, actor, Some("failed".to_owned()));
                }
            }
            Action::Stop(index) => {
                let wanted: Vec<_> = self.wanted.iter().copied().collect();
                if let Some(actor) = pick(&wanted, index) {
                    let team = self.teams.iter().find(|team| team.contains(&actor));
                    for member in team.cloned().unwrap_or(actor..actor + 1) {
                        self.wanted.remove(&member);
                    }
                    let (_, outputs) = self.fleet.stop(actor, self.now);
                    self.execute(outputs);
                }
            }
            Action::Crash(index) => {
                if let Some(host) = self.any_host(index) {
                    self.hosts.remove(&host);
                    self.notifications.push_back(Notification::Lost(host));
                }
            }
            Action::Cut(index, share) => {
                let host = self.any_host(index);
                if let Some(host) = host.filter(|host| self.hosts[host].has_joined) {
                    let ends = self.now + self.fleet.limits.certainty * u32::from(share) / 100;
                    self.hosts.get_mut(&host).unwrap().ends.get_or_insert(ends);
                    let outputs = self.fleet.silent(host, self.now);
                    // The agent of an unreachable host is unreachable too.
                    assert!(outputs.iter().all(|o| matches!(o, Output::Kill(_))));
                }
            }
            Action::Wait(ms) => {
                self.now += Duration::from_millis(ms.into());
                let now = self.now;
                self.hosts.retain(|_, host| host.ends.is_none_or(|ends| ends > now));
                let outputs = self.fleet.tick(now);
                self.execute(outputs);
            }
        }
    }

    fn any_host(&self, index: usize) -> Option<HostNumber> {
        let hosts: Vec<_> = self.hosts.keys().copied().collect();
        pick(&hosts, index)
    }

    fn offer(&mut self, agent: u8, cpus: u32) {
        let offer = offer(&format!("agent-{agent}"), Resources::new().cpus(cpus.into()));
        let outputs = self.fleet.offers(vec![offer], self.now);
        self.execute(outputs);
    }

    fn join(&mut self, number: HostNumber) {
        let (taken, outputs) = self.fleet.joined(number, self.now);
        match taken {
            true => self.hosts.get_mut(&number).unwrap().has_joined = true,
            false => drop(self.hosts.remove(&number)),
        }
        self.execute(outputs);
    }

    fn deliver(&mut self) {
        let outputs = match self.notifications.pop_front() {
            Some(Notification::Started(host, actors)) => {
                let started = actors.into_iter().map(|actor| (actor, None)).collect();
                self.fleet.started(host, started, self.now)
            }
            Some(Notification::Ended(host, actor, why)) => {
                self.fleet.ended(host, vec![(actor, why)], self.now)
            }
            Some(Notification::Lost(host)) => self.fleet.lost(host, "crashed", self.now),
            None => return,
        };
        self.execute(outputs);
    }

    fn end(&mut self, host: HostNumber, actor: ActorNumber, why: Option<String>) {
        self.hosts.get_mut(&host).unwrap().running.remove(&actor);
        self.notifications.push_back(Notification::Ended(host, actor, why));
    }

    fn running(&self) -> SortedSet<ActorNumber> {
        let hosts = self.hosts.values();
        hosts.flat_map(|host| host.running.clone()).collect()
    }

    fn runs_on(&self, actor: ActorNumber) -> Vec<HostNumber> {
        let running = self.hosts.iter();
        let running = running.filter(|(_, host)| host.running.contains(&actor));
        running.map(|(number, _)| *number).collect()
    }

    /// Checks that one step starts or ends all members of a team that has not started, or none.
    fn check_teams(&mut self, outputs: &[Output]) {
        let (mut started, mut ended) = (SortedSet::new(), SortedSet::new());
        for output in outputs {
            match output {
                Output::Start(_, actors) => started.extend(actors.iter().copied()),
                Output::Gone(actor, _) => _ = ended.insert(*actor),
                _ => {}
            }
        }
        self.teams.retain(|team| {
            let counts = [&started, &ended].map(|actors| actors.range(team.clone()).count());
            let all = team.clone().count();
            assert!([[0, 0], [all, 0], [0, all]].contains(&counts), "{team:?}");
            counts == [0, 0]
        });
    }

    fn execute(&mut self, outputs: Vec<Output>) {
        self.check_teams(&outputs);
        for output in outputs {
            match output {
                Output::Launch { offer, hosts } => {
                    let mut taken = Resources::new();
                    for (number, total) in hosts {
                        taken += &total;
                        self.hosts.insert(number, Actual::default());
                    }
                    assert!(offer.resources.contains(&taken));
                }
                Output::Start(host, actors) => {
                    if !self.hosts.contains_key(&host) {
                        continue; // it has ended, and the notification is on its way
                    }
                    for actor in &actors {
                        assert!(self.runs_on(*actor).is_empty(), "{actor} runs twice");
                        let running = &mut self.hosts.get_mut(&host).unwrap().running;
                        running.insert(*actor);
                    }
                    self.notifications.push_back(Notification::Started(host, actors));
                }
                Output::Stop(host, actor) => {
                    let runs = |host: &Actual| host.running.contains(&actor);
                    if self.hosts.get(&host).is_some_and(runs) {
                        self.end(host, actor, None);
                    }
                }
                Output::Kill(host) => {
                    if self.hosts.remove(&host).is_some() {
                        self.notifications.push_back(Notification::Lost(host));
                    }
                }
                Output::Runs(..) | Output::Lost(_) => {}
                Output::Gone(actor, end) => {
                    assert!(
                        self.runs_on(actor).is_empty(),
                        "{actor} was reported as ended while it runs: {end}"
                    );
                    let was_wanted = self.wanted.remove(&actor);
                    let may_end = matches!(end, End::NoHosts(_)) || !was_wanted;
                    assert!(may_end, "{actor} was removed without a reason: {end}");
                }
            }
        }
        for host in self.fleet.hosts.values() {
            let mut used = Resources::new();
            for actor in &host.actors {
                used += self.fleet.classes[&self.fleet.actors[actor].class].need();
            }
            assert_eq!(&used + &host.free, host.total);
        }
    }

    /// Waits until all actors run, without further failures.
    fn settle(&mut self) {
        for _ in 0..200 {
            if self.running() == self.wanted {
                return;
            }
            self.apply(Action::Wait(2_000));
            while !self.notifications.is_empty() {
                self.deliver();
            }
            let coming = self.hosts.iter().filter(|(_, host)| !host.has_joined);
            let coming: Vec<_> = coming.map(|(number, _)| *number).collect();
            coming.into_iter().for_each(|number| self.join(number));
            if self.fleet.demand(self.now) > 0 {
                (0..4).for_each(|agent| self.offer(agent, 8));
            }
        }
    }
}

fn pick<T: Copy>(from: &[T], index: usize) -> Option<T> {
    from.get(index.checked_rem(from.len())?).copied()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    #[test]
    fn actors_never_run_twice_and_eventually_run(least in 0..4_u32, actions in vec(action(), 1..80)) {
        let mut world = World::new(least);
        for action in actions {
            world.apply(action);
        }
        world.settle();
        prop_assert_eq!(world.running(), world.wanted);
    }
}
