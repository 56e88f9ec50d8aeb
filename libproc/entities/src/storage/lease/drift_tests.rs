//! A lease between two nodes whose clocks run at different rates, with renewals and reads at random times.

use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};

use super::*;

/// Interval at which both nodes act, in real milliseconds.
const STEP_MS: u64 = 10;

/// Returns true if another node takes over while the owner may still act. The owner is cut off at a random time. The
/// rates of the clocks are in percent of real time.
fn has_two_owners(seed: u64, owner_rate: u64, other_rate: u64) -> bool {
    let (mut chance, start) = (StdRng::seed_from_u64(seed), Instant::now());
    let clock = |rate: u64, ms: u64| start + Duration::from_micros(ms * rate * 10);
    let lease = Lease::new(SocketAddr::from(([10, 0, 0, 1], 1)), start);
    let (mut sightings, mut version) = (Sightings::default(), Version::fresh());
    let (cut, mut sent) = (chance.random_range(0..20_000), None);
    for ms in (0..).map(|step| step * STEP_MS) {
        let owner = clock(owner_rate, ms);
        if ms < cut && sent.is_none() && chance.random_ratio(1, 100) {
            sent = Some(owner);
        }
        if let Some(sent) = sent.take_if(|_| chance.random_ratio(1, 5)) {
            version = Version::fresh();
            lease.renewed(sent, LENGTH);
        }
        let reads = chance.random_ratio(1, 10);
        if reads && sightings.has_expired(&lease.id, version, LENGTH, clock(other_rate, ms)) {
            return lease.is_valid_at(owner);
        }
    }
    unreachable!("a lease that is not renewed expires")
}

#[test]
fn only_one_node_acts_unless_clocks_differ_beyond_the_limit() {
    let overlaps = |owner, other| (0..100).any(|seed| has_two_owners(seed, owner, other));
    for (owner, other) in [(100, 100), (90, 100), (100, 110), (90, 110), (110, 90)] {
        assert!(!overlaps(owner, other), "{owner} % and {other} %");
    }
    assert!(overlaps(70, 100));
    assert!(overlaps(100, 140));
    assert!(overlaps(1, 100), "the owner's machine is suspended");
}
