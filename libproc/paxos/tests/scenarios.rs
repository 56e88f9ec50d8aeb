//! Scenarios with several replicas.

mod common;

use common::Cluster;
use paxos::*;

#[test]
fn empty_replicas_start_a_log_and_elect_a_leader() {
    let mut cluster = Cluster::new(3);
    cluster.pass(3_000);
    let leader = cluster.leader();
    for node in 1..=3 {
        assert_eq!(cluster.replica(node).status(), Status::Voting);
        assert_eq!(cluster.replica(node).leader(), Some(NodeId(leader)));
    }
}

#[test]
fn all_replicas_learn_appends_in_order() {
    let mut cluster = Cluster::new(3);
    cluster.pass(3_000);
    let leader = cluster.leader();
    for (ticket, text) in [(1, "a"), (2, "b"), (3, "c")] {
        cluster.append(leader, ticket, text);
    }
    cluster.pass(300);
    for node in 1..=3 {
        assert_eq!(cluster.chosen(node), ["a", "b", "c"], "replica {node}");
    }
    let acks: Vec<Output> = cluster
        .take(leader)
        .into_iter()
        .filter(|output| matches!(output, Output::Appended { .. }))
        .collect();
    let acked = |n| Output::Appended { ticket: Ticket(n), position: Position(n) };
    assert_eq!(acks, [acked(1), acked(2), acked(3)]);
}

#[test]
fn disconnected_leader_is_replaced_without_data_loss() {
    let mut cluster = Cluster::new(3);
    cluster.pass(3_000);
    let old = cluster.leader();
    cluster.append(old, 1, "kept");
    cluster.settle();
    cluster.cut.insert(NodeId(old));
    cluster.append(old, 2, "lost");
    cluster.pass(3_000);
    assert_eq!(cluster.replica(old).leading(), None);
    assert!(cluster.take(old).contains(&Output::Unknown { ticket: Ticket(2) }));
    let new = cluster.leader();
    assert_ne!(new, old);
    cluster.append(new, 3, "after");
    cluster.cut.clear();
    cluster.pass(3_000);
    for node in 1..=3 {
        let learned: Vec<u64> = vec![cluster.replica(node).commit().0];
        assert_eq!(learned, [2], "replica {node}");
    }
    assert_eq!(cluster.chosen(new), ["kept", "after"]);
}

/// Returns three replicas with a leader and three entries that all have learned.
fn three_with_entries() -> (Cluster, u64) {
    let mut cluster = Cluster::new(3);
    cluster.pass(3_000);
    let leader = cluster.leader();
    for (ticket, text) in [(1, "a"), (2, "b"), (3, "c")] {
        cluster.append(leader, ticket, text);
    }
    cluster.pass(300);
    (cluster, leader)
}

#[test]
fn replica_with_lost_disk_votes_in_another_life() {
    let (mut cluster, leader) = three_with_entries();
    let lost = leader % 3 + 1;
    let before = cluster.replica(lost).member();
    cluster.restart_with(lost, |disk| {
        disk.clear();
        None
    });
    assert_eq!(cluster.replica(lost).status(), Status::Empty);
    cluster.pass(5_000);
    let replica = cluster.replica(lost);
    assert_eq!(replica.status(), Status::Voting);
    assert!(replica.member().life > before.life);
    assert!(replica.config().is_some_and(|config| config.has(replica.member())));
    assert_eq!(cluster.chosen(lost), ["a", "b", "c"]);
}

#[test]
fn lost_entry_is_recovered() {
    let (mut cluster, leader) = three_with_entries();
    let hurt = leader % 3 + 1;
    cluster
        .restart_with(hurt, |_| Some(Damage::Entries(vec![Span::new(Position(2), Position(2))])));
    assert_eq!(cluster.replica(hurt).status(), Status::Repairing);
    cluster.pass(2_000);
    assert_eq!(cluster.replica(hurt).status(), Status::Voting);
}

#[test]
fn members_can_change_while_writing() {
    let (mut cluster, leader) = three_with_entries();
    cluster.start(NodeId(4), (1..=3).map(NodeId).collect(), Vec::new(), None);
    cluster.pass(1_000);
    assert_eq!(cluster.replica(4).status(), Status::Recovering);
    cluster.step(leader, Input::Change { ticket: Ticket(9), change: Change::Add(NodeId(4)) });
    cluster.append(leader, 10, "d");
    cluster.pass(2_000);
    assert_eq!(cluster.replica(4).status(), Status::Voting);
    let removed = leader % 3 + 1;
    let change = Change::Remove(NodeId(removed));
    cluster.step(leader, Input::Change { ticket: Ticket(11), change });
    cluster.pass(2_000);
    let done = cluster.take(leader);
    for ticket in [9, 11] {
        let changed = |output: &Output| matches!(output, Output::Changed { ticket: t, .. } if *t == Ticket(ticket));
        assert!(done.iter().any(changed), "ticket {ticket} in {done:?}");
    }
    assert_eq!(cluster.chosen(4), ["a", "b", "c", "d"]);
    assert_eq!(cluster.replica(leader).config().map(|config| config.members().len()), Some(3));
}

#[test]
fn late_replica_receives_snapshot_of_truncated_entries() {
    let (mut cluster, leader) = three_with_entries();
    let late = leader % 3 + 1;
    let gone = cluster.stop(late);
    let snapshot = Snapshot { through: Position(3), state: "abc".into() };
    for node in (1..=3).filter(|node| *node != late) {
        cluster.step(node, Input::Snapshot(snapshot.clone()));
    }
    cluster.append(leader, 4, "d");
    cluster.step(leader, Input::Truncate { ticket: Ticket(5), to: Position(4) });
    cluster.pass(300);
    let blank = gone.disk.into_iter().take(0).collect();
    cluster.start(NodeId(late), (1..=3).map(NodeId).collect(), blank, None);
    cluster.pass(5_000);
    let installed = cluster.take(late).into_iter().find_map(|output| match output {
        Output::Install(base) => Some(base),
        _ => None,
    });
    let base = installed.expect("it begins at a base");
    assert_eq!((base.begin, base.snapshot), (Position(4), Some(snapshot)));
    assert_eq!(cluster.replica(late).status(), Status::Voting);
}

#[test]
fn follower_reads_acknowledged_entries() {
    let (mut cluster, leader) = three_with_entries();
    let follower = leader % 3 + 1;
    cluster.append(leader, 4, "d");
    cluster.settle();
    cluster.step(follower, Input::Read { ticket: Ticket(6) });
    cluster.settle();
    let readable = Output::Readable { ticket: Ticket(6), position: Position(4) };
    assert!(cluster.take(follower).contains(&readable));
}

#[test]
fn stalled_disks_neither_end_leadership_nor_delay_reads() {
    let (mut cluster, leader) = three_with_entries();
    let ballot = cluster.replica(leader).leading();
    let followers: Vec<u64> = (1..=3).filter(|node| *node != leader).collect();
    cluster.stalled.extend(followers.iter().copied().map(NodeId));
    cluster.append(leader, 4, "d");
    cluster.pass(10 * cluster.options.election_ms.0);
    assert_eq!(cluster.replica(leader).leading(), ballot);
    let acknowledged = Output::Appended { ticket: Ticket(4), position: Position(4) };
    assert!(!cluster.take(leader).contains(&acknowledged));
    cluster.step(followers[0], Input::Read { ticket: Ticket(5) });
    cluster.settle();
    let readable = Output::Readable { ticket: Ticket(5), position: Position(3) };
    assert!(cluster.take(followers[0]).contains(&readable));
    cluster.stalled.clear();
    cluster.settle();
    assert!(cluster.take(leader).contains(&acknowledged));
}

#[test]
fn log_is_not_started_again_while_one_disk_remains() {
    let (mut cluster, _) = three_with_entries();
    for node in [1, 2] {
        cluster.restart_with(node, |disk| {
            disk.clear();
            None
        });
    }
    cluster.pass(20_000);
    for node in [1, 2] {
        assert_eq!(cluster.replica(node).status(), Status::Recovering);
    }
    assert_eq!(cluster.replica(3).commit(), Position(3));
}

/// Continues the log from one replica.
fn continue_alone(cluster: &mut Cluster, node: u64) -> Vec<Output> {
    let ticket = Ticket(77);
    cluster.step(node, Input::ContinueAlone { ticket });
    cluster.settle();
    let outputs = cluster.nodes[&NodeId(node)].out.iter();
    let mine = outputs.filter(|output| match output {
        Output::Changed { ticket: of, .. } | Output::Refused { ticket: of, .. } => *of == ticket,
        _ => false,
    });
    mine.cloned().collect()
}

#[test]
fn log_continues_from_any_survivor_and_lost_replicas_join() {
    for survivor in 1..=3 {
        let (mut cluster, _) = three_with_entries();
        let lost = (1..=3).filter(|node| *node != survivor);
        for node in lost.clone() {
            cluster.restart_with(node, |disk| {
                disk.clear();
                None
            });
        }
        cluster.pass(5_000);
        assert_eq!(cluster.replica(survivor).leader(), None);
        let done = continue_alone(&mut cluster, survivor);
        assert!(matches!(done[..], [Output::Changed { .. }]), "{done:?}");
        cluster.pass(10_000);
        let leader = cluster.leader();
        cluster.append(leader, 4, "d");
        cluster.pass(500);
        for node in lost {
            assert_eq!(cluster.replica(node).status(), Status::Voting);
            assert_eq!(cluster.chosen(node), ["a", "b", "c", "d"], "replica {node}");
        }
        // Restarts from disk as a member of the new generation.
        cluster.restart(survivor);
        cluster.pass(3_000);
        assert_eq!(cluster.replica(survivor).status(), Status::Voting);
        let config = cluster.replica(survivor).config().expect("it is known");
        assert_eq!((config.members().len(), config.epoch().generation()), (3, 1));
    }
}

#[test]
fn survivor_keeps_entries_that_it_has_accepted() {
    let (mut cluster, leader) = three_with_entries();
    // One entry reached only the leader. The next change of members did, too.
    let others: Vec<u64> = (1..=3).filter(|node| *node != leader).collect();
    cluster.cut.extend(others.iter().copied().map(NodeId));
    cluster.append(leader, 4, "d");
    cluster.pass(3_000);
    others.iter().for_each(|node| drop(cluster.stop(*node)));
    assert_eq!(cluster.chosen(leader), ["a", "b", "c"]);
    let done = continue_alone(&mut cluster, leader);
    assert!(matches!(done[..], [Output::Changed { .. }]), "{done:?}");
    cluster.pass(1_000);
    assert_eq!(cluster.chosen(leader), ["a", "b", "c", "d"]);
    assert_eq!(cluster.leader(), leader);
}

#[test]
fn log_with_a_leader_is_not_continued_from_one_replica() {
    let (mut cluster, leader) = three_with_entries();
    for node in [leader, leader % 3 + 1] {
        let done = continue_alone(&mut cluster, node);
        let refused = Output::Refused { ticket: Ticket(77), failure: Failure::HasLeader };
        assert_eq!(done, [refused]);
    }
}

#[test]
fn replica_that_was_declared_lost_stops_when_it_returns() {
    let (mut cluster, leader) = three_with_entries();
    let survivor = leader % 3 + 1;
    let others: Vec<u64> = (1..=3).filter(|node| *node != survivor).collect();
    // These entries never reach the survivor.
    cluster.cut.insert(NodeId(survivor));
    cluster.append(leader, 4, "lost");
    cluster.pass(3_000);
    let disks = others.iter().map(|node| (*node, cluster.stop(*node).disk));
    let disks: Vec<(u64, Vec<Record>)> = disks.collect();
    cluster.cut.clear();
    continue_alone(&mut cluster, survivor);
    cluster.pass(1_000);
    cluster.append(survivor, 5, "kept");
    cluster.pass(100);
    for (node, disk) in disks {
        cluster.start(NodeId(node), (1..=3).map(NodeId).collect(), disk, None);
    }
    cluster.pass(10_000);
    for node in others {
        let stopped = Output::Halted(Violation::LeftBehind);
        assert!(cluster.take(node).contains(&stopped), "replica {node}");
    }
    assert_eq!(cluster.leader(), survivor);
    assert_eq!(cluster.chosen(survivor), ["a", "b", "c", "kept"]);
}

#[test]
fn replica_of_another_log_is_rejected() {
    let (mut cluster, _) = three_with_entries();
    let from = Member { node: NodeId(2), life: Life(1) };
    let stranger = Envelope {
        cluster: ClusterId(2),
        epoch: Epoch(1),
        from,
        to: NodeId(1),
        message: Message::Prepare { ballot: Ballot::MAX, from: Position(1) },
    };
    let promise = cluster.replica(1).promise();
    cluster.step(1, Input::Receive(stranger));
    let refusal = RejectReason::Cluster;
    let told = Output::Stranger { from, cluster: ClusterId(2), refusal };
    assert!(cluster.take(1).contains(&told));
    assert_eq!(cluster.replica(1).promise(), promise);
}

#[test]
fn replica_of_another_cluster_does_not_stop_a_member() {
    let (mut cluster, _) = three_with_entries();
    for (node, stops) in [(9, false), (2, true)] {
        let from = Member { node: NodeId(node), life: Life(1) };
        let recovered = Envelope {
            cluster: ClusterId(1),
            epoch: Epoch(1 << 32),
            from,
            to: NodeId(1),
            message: Message::Refused { refusal: RejectReason::Stranger },
        };
        cluster.step(1, Input::Receive(recovered));
        let stopped = Output::Halted(Violation::LeftBehind);
        assert_eq!(cluster.take(1).contains(&stopped), stops, "from {node}");
    }
}

#[test]
fn replica_that_rejected_a_candidate_uses_a_higher_ballot() {
    let (mut cluster, leader) = three_with_entries();
    let hurt = leader % 3 + 1;
    cluster
        .restart_with(hurt, |_| Some(Damage::Entries(vec![Span::new(Position(1), Position(1))])));
    cluster.settle();
    let other = 6 - leader - hurt;
    let ballot = Ballot { round: 1_000, node: NodeId(other), incarnation: Incarnation(1) };
    let prepare = Envelope {
        cluster: ClusterId(1),
        epoch: Epoch(1),
        from: cluster.replica(other).member(),
        to: NodeId(hurt),
        message: Message::Prepare { ballot, from: Position(1) },
    };
    cluster.step(hurt, Input::Receive(prepare));
    cluster.settle();
    assert!(cluster.replica(hurt).promise() < ballot);
    cluster.step(hurt, Input::Campaign);
    assert!(cluster.replica(hurt).promise() > ballot);
}

#[test]
fn two_windows_are_requested_at_a_time() {
    let options = Options { fetch: 1, window: 96, ..Options::default() };
    let mut cluster = Cluster::with(3, Quorums::Majority, options);
    cluster.pass(3_000);
    let leader = cluster.leader();
    let late = leader % 3 + 1;
    cluster.cut.insert(NodeId(late));
    for ticket in 1..=300 {
        cluster.append(leader, ticket, "entry");
        cluster.settle();
    }
    cluster.cut.clear();
    cluster.now = cluster.now.plus(Millis(100));
    cluster.step(leader, Input::Tick { random: 0 });
    deliver(&mut cluster, late);
    deliver(&mut cluster, leader);
    cluster.wire.retain(|envelope| matches!(envelope.message, Message::Fetched { .. }));
    assert_eq!(cluster.wire.len(), 192);
    cluster.wire.make_contiguous().reverse();
    deliver(&mut cluster, late);
    assert_eq!(cluster.replica(late).commit(), Position(192));
    cluster.pass(300);
    assert_eq!(cluster.replica(late).commit(), Position(300));
}

/// Delivers the messages for `to`.
fn deliver(cluster: &mut Cluster, to: u64) {
    let (mine, rest): (Vec<Envelope>, Vec<Envelope>) =
        cluster.wire.drain(..).partition(|envelope| envelope.to == NodeId(to));
    cluster.wire.extend(rest);
    for envelope in mine {
        cluster.step(to, Input::Receive(envelope));
    }
}
