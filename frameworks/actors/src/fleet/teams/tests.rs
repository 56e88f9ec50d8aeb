//! Decisions about teams, and programs that compete for a cluster.

use proptest::collection::vec;
use proptest::prelude::*;

use super::super::Limits;
use super::super::tests::{SECOND, agent, cpus, fleet, launched, offer};
use super::*;

const NOW: Duration = Duration::ZERO;

fn team(
    fleet: &mut Fleet,
    need: f64,
    constraints: &[&str],
    count: usize,
) -> Result<Vec<Output>, Impossible> {
    let constraints: Vec<Constraint> = constraints.iter().map(|c| c.parse().unwrap()).collect();
    let (kind, args) = (Arc::from("member"), vec![Arc::from([]); count]);
    let spawned = fleet.spawn_team(&kind, &cpus(need), &constraints, args, NOW);
    spawned.map(|(_, outputs)| outputs)
}

fn starts(outputs: &[Output]) -> Vec<(HostNumber, Vec<ActorNumber>)> {
    let start = |output: &Output| match output {
        Output::Start(host, actors) => Some((*host, actors.clone())),
        _ => None,
    };
    outputs.iter().filter_map(start).collect()
}

/// Returns the resources and the number of the tasks in the only request, which is a gang.
fn gang(fleet: &Fleet, now: Duration) -> (Resources, u32) {
    let [request] = fleet.requests(now).try_into().unwrap();
    assert!(request.gang);
    (request.need, request.count)
}

#[test]
fn team_takes_offers_only_for_all_members_and_starts_when_all_hosts_have_registered() {
    let mut fleet = fleet(Limits::default());
    team(&mut fleet, 0.5, &[], 4).unwrap();
    assert_eq!(gang(&fleet, NOW), (cpus(1.0), 2));
    assert_eq!(gang(&fleet, SMALLER_AFTER), (cpus(0.5), 4));
    assert_eq!(launched(&fleet.offers(vec![offer("a", 1.5)], NOW)), []);
    let both = vec![offer("a", 1.0), offer("b", 1.0)];
    assert_eq!(launched(&fleet.offers(both, NOW)).len(), 2);
    assert_eq!(fleet.requests(NOW), []);
    assert_eq!(starts(&fleet.joined(0, NOW).1), []);
    let all = [(0, vec![0, 1]), (1, vec![2, 3])];
    assert_eq!(starts(&fleet.joined(1, NOW).1), all);
}

#[test]
fn team_ends_if_the_master_can_never_grant_its_smallest_request() {
    let mut fleet = fleet(Limits::default());
    team(&mut fleet, 0.5, &[], 2).unwrap();
    assert_eq!(fleet.stalled_teams(SMALLER_AFTER), [""; 0]);
    let [name] = fleet.stalled_teams(STALLED_AFTER).try_into().unwrap();
    assert_eq!(fleet.requests(STALLED_AFTER)[0].name, name);
    let end = End::Impossible("its team can never start: over the quota".to_owned());
    let gone = [0, 1].map(|member| Output::Gone(member, end.clone()));
    assert_eq!(fleet.refuse_team(&name, "over the quota"), gone);
    assert_eq!(fleet.requests(STALLED_AFTER), []);
}

#[test]
fn team_requests_only_the_missing_hosts_and_holds_no_room_meanwhile() {
    let mut fleet = fleet(Limits::default());
    team(&mut fleet, 0.5, &[], 1).unwrap();
    fleet.offers(vec![offer("a", 1.0)], NOW);
    fleet.joined(0, NOW);
    assert_eq!(starts(&team(&mut fleet, 0.5, &[], 3).unwrap()), []);
    assert_eq!(gang(&fleet, NOW), (cpus(1.0), 1));
    let small = team(&mut fleet, 0.5, &[], 1).unwrap();
    assert_eq!(starts(&small), [(0, vec![4])]);
    assert_eq!(gang(&fleet, NOW), (cpus(1.0), 2));
}

#[test]
fn team_waits_as_a_whole_again_if_a_host_ends_before_it_starts() {
    let mut fleet = fleet(Limits::default());
    team(&mut fleet, 1.0, &[], 2).unwrap();
    fleet.offers(vec![offer("a", 1.0), offer("b", 1.0)], NOW);
    fleet.joined(0, NOW);
    assert_eq!(fleet.lost(1, "no such file", NOW), []);
    assert_eq!(gang(&fleet, SECOND), (cpus(1.0), 1));
    fleet.offers(vec![offer("c", 1.0)], SECOND);
    let all = [(0, vec![0]), (2, vec![1])];
    assert_eq!(starts(&fleet.joined(2, SECOND).1), all);
    assert_eq!((fleet.restarts(0), fleet.restarts(1)), (Ok(0), Ok(0)));

    // From now on, a member is replaced alone.
    fleet.lost(0, "killed", SECOND);
    assert!(!fleet.requests(SECOND)[0].gang);
    fleet.offers(vec![offer("d", 1.0)], SECOND);
    assert_eq!(starts(&fleet.joined(3, SECOND).1), [(3, vec![0])]);
}

#[test]
fn team_that_can_never_fit_is_refused_with_the_reason() {
    let refusal = |most, need, constraints: &[&str], count| {
        let mut fleet = fleet(Limits { most, ..Limits::default() });
        fleet.agents(vec![agent("a", 2.0), agent("b", 1.0)]);
        let refused = team(&mut fleet, need, constraints, count).err();
        refused.map(|why| why.to_string()).unwrap_or_default()
    };
    for (most, need, constraints, fits, why) in [
        (9, 0.5, &[][..], 6, "have room for 6, even when"),
        (9, 0.7, &[], 3, "have room for 3, even when"),
        (9, 0.5, &["hostname:IS:b"], 2, "have room for 2, even when"),
        (9, 0.1, &["hostname:UNIQUE"], 2, "UNIQUE allows 2"),
        (9, 0.5, &["hostname:MAX_PER:3"], 5, "MAX_PER:3 allows 5"),
        (9, 0.5, &["hostname:CLUSTER"], 4, "CLUSTER allows 4"),
        (2, 0.5, &[], 4, "needs 3 hosts, and the program may have 2"),
    ] {
        assert_eq!(refusal(most, need, constraints, fits), "");
        let refused = refusal(most, need, constraints, fits + 1);
        assert!(refused.contains(why), "{refused}");
    }
}

#[test]
fn team_is_refused_when_the_agents_become_known() {
    let mut fleet = fleet(Limits::default());
    team(&mut fleet, 1.0, &[], 3).unwrap();
    let outputs = fleet.agents(vec![agent("a", 2.0)]);
    let is_refused = |output: &Output| matches!(output, Output::Gone(_, End::Impossible(_)));
    assert!(outputs.len() == 3 && outputs.iter().all(is_refused));
    assert_eq!(fleet.requests(NOW), []);
}

#[test]
fn team_without_room_ends_as_a_whole() {
    let mut fleet = fleet(Limits::default());
    team(&mut fleet, 1.0, &[], 3).unwrap();
    let outputs = fleet.tick(Limits::default().patience);
    let is_late = |output: &Output| matches!(output, Output::Gone(_, End::NoRoom(why)) if why.contains("its 3 members"));
    assert!(outputs.len() == 3 && outputs.iter().all(is_late));
}

#[test]
fn constraints_between_members_apply_to_the_request_and_to_the_hosts() {
    let mut fleet = fleet(Limits::default());
    team(&mut fleet, 0.1, &["hostname:UNIQUE"], 2).unwrap();
    assert_eq!(gang(&fleet, NOW), (cpus(0.1), 2));
    assert_eq!(launched(&fleet.offers(vec![offer("a", 4.0)], NOW)), []);
    let hosts = launched(&fleet.offers(vec![offer("a", 4.0), offer("b", 0.1)], NOW));
    assert_eq!(hosts, [("a".to_owned(), 0), ("b".to_owned(), 1)]);
}

/// A program that runs its team for a few steps, and then ends.
struct Program {
    fleet: Fleet,
    members: usize,
    /// The agent and the resources of each host.
    hosts: Vec<(usize, Resources)>,
    /// Number of hosts that have registered.
    joined: usize,
    /// Remaining steps, once the team has started.
    steps: Option<u8>,
}

impl Program {
    /// Offers room for the tasks of its request as a master does: for a gang, all or nothing.
    fn offer(&mut self, free: &mut [Resources], now: Duration) {
        for request in self.fleet.requests(now) {
            let (mut offers, mut left) = (Vec::new(), request.count);
            for (agent, free) in free.iter().enumerate() {
                let count = free.count(&request.need).min(left);
                left -= count;
                offers.push(Offer {
                    resources: request.need_of(count),
                    ..offer(&agent.to_string(), 1.0)
                });
            }
            if request.gang && left > 0 {
                continue;
            }
            for output in self.fleet.offers(offers, now) {
                let Output::Launch { offer, hosts } = output else {
                    panic!("{output:?} before any host has registered");
                };
                let agent: usize = offer.hostname.parse().unwrap();
                for (_, total) in hosts {
                    assert!(free[agent].contains(&total));
                    free[agent] -= &total;
                    self.hosts.push((agent, total));
                }
            }
        }
    }

    fn step(&mut self, free: &mut [Resources], now: Duration) {
        match &mut self.steps {
            Some(0) => {
                for (agent, total) in self.hosts.drain(..) {
                    free[agent] += &total;
                }
            }
            Some(steps) => *steps -= 1,
            None if self.joined < self.hosts.len() => {
                let (_, outputs) = self.fleet.joined(self.joined as u64, now);
                self.joined += 1;
                let started: usize = starts(&outputs).iter().map(|(_, all)| all.len()).sum();
                let is_last = self.joined == self.hosts.len();
                assert_eq!(started, if is_last { self.members } else { 0 });
                self.steps = is_last.then_some(3);
            }
            None => self.offer(free, now),
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    /// Each team needs more than half of the cluster, up to all of it.
    #[test]
    fn teams_that_fit_one_after_the_other_all_start(
        agents in vec(15..40_u32, 1..5),
        teams in vec((2..15_u32, 51..=100_u32), 2..4),
        order in vec(any::<usize>(), 0..60),
    ) {
        let size = |tenths: u32| f64::from(tenths) / 10.0;
        let mut free: Vec<_> = agents.iter().map(|it| cpus(size(*it))).collect();
        let mut programs = Vec::new();
        for (need, percent) in teams {
            let room: u32 = agents.iter().map(|total| total / need).sum();
            let (mut fleet, members) = (fleet(Limits::default()), (room * percent).div_ceil(100) as usize);
            let known = agents.iter().enumerate().map(|(name, it)| agent(&name.to_string(), size(*it)));
            fleet.agents(known.collect());
            prop_assert!(team(&mut fleet, size(need), &[], room as usize + 1).is_err());
            team(&mut fleet, size(need), &[], members).unwrap();
            programs.push(Program { fleet, members, hosts: Vec::new(), joined: 0, steps: None });
        }
        let (count, mut now) = (programs.len(), NOW);
        for turn in order.into_iter().chain(0..400) {
            programs[turn % count].step(&mut free, now);
            now += SECOND / 10;
        }
        prop_assert!(programs.iter().all(|program| program.steps == Some(0)));
    }
}
