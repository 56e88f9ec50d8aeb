//! Replicas on slow links use most of the bandwidth for new entries, and keep their leader.

mod common;

use std::collections::{BTreeMap, VecDeque};

use common::Cluster;
use paxos::*;

/// Bandwidths in bytes per millisecond: 20, 100 and 1,000 Mbit/s.
const RATES: [usize; 3] = [2_500, 12_500, 125_000];
const COUNT: u64 = 400;
static DATA: [u8; 256 << 10] = [0; 256 << 10];

/// Three replicas with ordered connections. Those of one sender share its bandwidth.
struct Network {
    cluster: Cluster,
    rate: usize,
    /// Messages with their unsent bytes, by sender and receiver.
    queues: BTreeMap<(NodeId, NodeId), VecDeque<(usize, Envelope)>>,
}

fn size(message: &Message) -> usize {
    let entries = match message {
        Message::Accept { actions, .. } => actions.len(),
        Message::Fetched { entries, .. } => entries.len(),
        Message::Promised { entries, .. } => entries.len(),
        _ => 0,
    };
    100 + entries * DATA.len()
}

impl Network {
    fn new(rate: usize) -> Network {
        Network { cluster: Cluster::led_by_first(), rate, queues: BTreeMap::new() }
    }

    /// Returns the position that the last of the new entries will have.
    fn append(&mut self, node: u64) -> Position {
        let append = |ticket| Append { ticket: Ticket(ticket), data: DATA[..].into() };
        self.cluster.step(node, Input::Append((0..COUNT).map(append).collect()));
        self.cluster.replica(node).commit().plus(COUNT)
    }

    /// Simulates a millisecond.
    fn step(&mut self) {
        let Network { cluster, rate, queues } = self;
        cluster.now = cluster.now.plus(Millis(1));
        queues.retain(|(_, to), queue| !queue.is_empty() && cluster.nodes.contains_key(to));
        for id in Vec::from_iter(cluster.nodes.keys().copied()) {
            if cluster.replica(id.0).deadline() <= cluster.now {
                cluster.step(id.0, Input::Tick { random: id.0 * 100 + cluster.now.0 });
            }
            cluster.flush(id);
            let own = Vec::from_iter(queues.iter_mut().filter(|((from, _), _)| *from == id));
            let share = *rate / own.len().max(1);
            for ((_, to), queue) in own {
                let mut room = share;
                while queue.front().is_some_and(|(unsent, _)| *unsent <= room) {
                    let (unsent, envelope) = queue.pop_front().expect("it has a front");
                    room -= unsent;
                    cluster.step(to.0, Input::Receive(envelope));
                }
                if let Some((unsent, _)) = queue.front_mut() {
                    *unsent -= room;
                }
            }
        }
        for envelope in cluster.wire.drain(..) {
            let queue = queues.entry((envelope.from.node, envelope.to)).or_default();
            queue.push_back((size(&envelope.message), envelope));
        }
    }

    /// Fails unless a condition holds within two seconds plus the time for sending this number of entries.
    #[track_caller]
    fn expect_within(&mut self, entries: u64, holds: impl Fn(&Cluster) -> bool) {
        let end = self.cluster.now.plus(Millis(2_000 + entries * (DATA.len() / self.rate) as u64));
        while !holds(&self.cluster) {
            assert!(self.cluster.now < end, "too slow at {} KB/s", self.rate);
            self.step();
        }
    }
}

#[test]
fn leader_sends_a_burst_once_to_each_follower() {
    for rate in RATES {
        let mut network = Network::new(rate);
        let last = network.append(1);
        network.expect_within(2 * COUNT * 11 / 10, |it| it.replica(1).commit() == last);
    }
}

#[test]
fn lagging_replica_catches_up() {
    for rate in RATES {
        let mut network = Network::new(rate);
        network.cluster.cut.insert(NodeId(3));
        let last = network.append(1);
        network.cluster.settle();
        network.expect_within(COUNT * 3 / 2, |it| it.replica(3).commit() == last);
    }
}

#[test]
fn leader_that_fails_during_a_burst_is_replaced() {
    for rate in RATES {
        let mut network = Network::new(rate);
        network.append(1);
        network.expect_within(COUNT, |it| it.replica(1).commit() > Position(50));
        network.cluster.stop(1);
        let leads = |it: &Cluster, node| it.replica(node).leader() == Some(NodeId(node));
        network.expect_within(40, |it| leads(it, 2) || leads(it, 3));
        let leader = network.cluster.leader();
        let last = network.append(leader);
        network.expect_within(COUNT * 11 / 10, |it| it.replica(leader).commit() == last);
    }
}

#[test]
fn late_replies_to_small_entries_do_not_prolong_leadership() {
    let mut cluster = Cluster::led_by_first();
    cluster.step(1, Input::Append(vec![Append { ticket: Ticket(1), data: DATA[..100].into() }]));
    for envelope in std::mem::take(&mut cluster.wire) {
        let follower = envelope.to;
        cluster.step(follower.0, Input::Receive(envelope));
        cluster.flush(follower);
    }
    let replies = std::mem::take(&mut cluster.wire);
    assert!(replies.iter().any(|it| matches!(it.message, Message::Accepted { .. })));
    cluster.cut.insert(NodeId(1));
    cluster.pass(350);
    for reply in replies {
        cluster.step(1, Input::Receive(reply));
    }
    cluster.pass(cluster.options.election_ms.0 - 350);
    assert_ne!(cluster.replica(1).leader(), Some(NodeId(1)));
}
