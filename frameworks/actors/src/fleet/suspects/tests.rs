//! One actor among many ends every host on which it starts, or on which it has started.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::super::tests::{SECOND, cpus, fleet, offer};
use super::super::{End, Limits, Output};
use super::*;

const ACTORS: u64 = 50;
const CULPRIT: ActorNumber = 17;

/// Runs a program with at most `most` hosts for twenty minutes. Returns the most restarts of a healthy actor.
fn restarts_of_neighbours(most: u32, fails_at_start: bool) -> u64 {
    let mut fleet = fleet(Limits { most, ..Limits::default() });
    let (kind, args) = (Arc::from("worker"), vec![Arc::from([]); ACTORS as usize]);
    let spawned = fleet.spawn(&kind, &cpus(0.01), &[], args, Duration::ZERO);
    let (mut outputs, mut ended) = (spawned.unwrap().1, BTreeSet::new());
    for now in (0..2400).map(|step| step * SECOND / 2) {
        outputs.extend(fleet.tick(now));
        outputs.extend(fleet.offers(vec![offer("a", 8.0)], now));
        for output in std::mem::take(&mut outputs) {
            match output {
                Output::Launch { hosts, .. } => {
                    for (host, _) in hosts {
                        outputs.extend(fleet.joined(host, now).1);
                    }
                }
                Output::Start(host, actors) => {
                    let is_fatal = actors.contains(&CULPRIT);
                    if !(is_fatal && fails_at_start) {
                        let started = actors.into_iter().map(|actor| (actor, None));
                        outputs.extend(fleet.started(host, started.collect(), now));
                    }
                    if is_fatal {
                        outputs.extend(fleet.lost(host, "signal 11", now));
                    }
                }
                Output::Kill(host) => outputs.extend(fleet.lost(host, "killed", now)),
                Output::Gone(actor, end) => {
                    assert_eq!(end, End::Failed("its host was lost: signal 11".to_owned()));
                    ended.insert(actor);
                }
                _ => {}
            }
        }
    }
    assert_eq!(ended, BTreeSet::from([CULPRIT]));
    assert!(fleet.take_warning().is_some());
    let healthy = (0..ACTORS).filter(|actor| *actor != CULPRIT);
    let restarts = healthy.map(|actor| {
        assert!(fleet.whereabouts(actor).unwrap().is_some(), "{actor} runs");
        fleet.restarts(actor).unwrap()
    });
    restarts.max().unwrap()
}

#[test]
fn actor_that_ends_its_hosts_fails_and_its_neighbours_recover() {
    for fails_at_start in [true, false] {
        let restarts = restarts_of_neighbours(100, fails_at_start);
        assert!(restarts <= 6, "{restarts}");
    }
}

#[test]
fn actor_that_ends_the_only_host_at_its_start_is_found() {
    restarts_of_neighbours(1, true);
}
