//! Replicas with slow disks or little CPU time make progress. Each run is determined by its seed.

mod common;

use std::collections::VecDeque;

use common::Cluster;
use paxos::*;

/// Resolution of the simulated time, in milliseconds.
const STEP: u64 = 10;
/// Duration of a run, in milliseconds.
const RUN: u64 = 120_000;

/// Limits of one machine: average durations in milliseconds.
#[derive(Clone, Copy, Default)]
struct Limits {
    flush: u64,
    /// The machine runs for a twentieth of this time between two pauses.
    pause: u64,
}

#[derive(Clone, Copy, Default)]
struct Machine {
    resumes_at: u64,
    pauses_at: u64,
    /// End of the current flush, and its number of records.
    flush: Option<(u64, usize)>,
}

#[derive(Debug, Default)]
struct Progress {
    /// Acknowledged appends of a client that sends one at a time.
    writes: u64,
    elections: u64,
}

/// Runs replicas 1 to 3 under their limits.
fn run(cluster: &mut Cluster, limits: [Limits; 3], seed: u64) -> Progress {
    let mut state = seed;
    let mut random = move || {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        state >> 33
    };
    let (mut machines, mut progress) = ([Machine::default(); 3], Progress::default());
    let mut is_writing = false;
    for _ in 0..RUN / STEP {
        cluster.now = cluster.now.plus(Millis(STEP));
        let now = cluster.now.0;
        for (node, (machine, limits)) in (1..).zip(machines.iter_mut().zip(limits)) {
            let id = NodeId(node);
            if limits.pause > 0 && now >= machine.pauses_at {
                machine.resumes_at = now + limits.pause / 2 + random() % limits.pause;
                machine.pauses_at = machine.resumes_at + limits.pause / 20;
            }
            if now < machine.resumes_at || !cluster.nodes.contains_key(&id) {
                continue;
            }
            // The worst order after a pause: timers fire before messages are read.
            if cluster.replica(node).deadline() <= cluster.now {
                cluster.step(node, Input::Tick { random: random() });
            }
            cluster.wire.retain(|envelope| cluster.nodes.contains_key(&envelope.to));
            let arrived: VecDeque<Envelope>;
            (arrived, cluster.wire) =
                cluster.wire.drain(..).partition(|envelope| envelope.to == id);
            for envelope in arrived {
                cluster.step(node, Input::Receive(envelope));
            }
            if let Some((_, count)) = machine.flush.take_if(|(end, _)| *end <= now) {
                let site = cluster.nodes.get_mut(&id).expect("it runs");
                let last = site.unwritten[count - 1].0;
                site.disk.extend(site.unwritten.drain(..count).map(|(_, record)| record));
                cluster.step(node, Input::Persisted(last));
            }
            if !is_writing && cluster.replica(node).leader() == Some(id) {
                is_writing = true;
                cluster.append(node, now, "data");
            }
            let count = cluster.nodes[&id].unwritten.len();
            if machine.flush.is_none() && count > 0 {
                let duration = limits.flush * (75 + random() % 50) / 100;
                machine.flush = Some((now + duration, count));
            }
            for output in cluster.take(node) {
                progress.writes += u64::from(matches!(output, Output::Appended { .. }));
                progress.elections += u64::from(matches!(output, Output::Elected { .. }));
                is_writing &= !matches!(
                    output,
                    Output::Appended { .. } | Output::Refused { .. } | Output::Unknown { .. }
                );
            }
        }
    }
    progress
}

#[test]
fn replicas_with_slow_disks_replace_a_failed_leader() {
    for flushes in [[0, 1_000, 1_000], [0, 3_000, 3_000], [0, 10, 3_000], [0, 3_000, 1_000]] {
        for seed in 1..=5 {
            let mut cluster = Cluster::led_by_first();
            cluster.stop(1);
            let progress = run(&mut cluster, flushes.map(|flush| Limits { flush, pause: 0 }), seed);
            assert!(
                progress.writes >= 10 && progress.elections <= 3,
                "{flushes:?}, seed {seed}: {progress:?}"
            );
        }
    }
}

#[test]
fn replicas_with_little_cpu_time_make_progress() {
    for pauses in [[500; 3], [1_000; 3], [2_000; 3], [0, 1_000, 1_000], [0, 0, 2_000]] {
        for seed in 1..=5 {
            let limits = pauses.map(|pause| Limits { flush: 0, pause });
            let progress = run(&mut Cluster::led_by_first(), limits, seed);
            assert!(
                progress.writes >= 20 && progress.elections <= 6,
                "{pauses:?}, seed {seed}: {progress:?}"
            );
        }
    }
}

#[test]
fn failover_is_fast_as_soon_as_the_limits_have_ended() {
    for seed in 1..=5 {
        let mut cluster = Cluster::led_by_first();
        run(&mut cluster, [Limits { flush: 1_000, pause: 2_000 }; 3], seed);
        let Options { election_ms, jitter_ms, .. } = cluster.options;
        let failover = election_ms.0 + jitter_ms.0;
        cluster.pass(2 * failover);
        let leader = cluster.leader();
        cluster.stop(leader);
        cluster.pass(failover);
        assert_ne!(cluster.leader(), leader, "seed {seed}");
    }
}
