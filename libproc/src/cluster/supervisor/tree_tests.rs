//! Tests of the supervisor's decisions: what is started and stopped, and in which order.

use std::time::Duration;

use tokio::time::Instant;

use super::spec::{Backoff, Restart};
use super::tree::Output::{End, Start, Stop, Wait};
use super::tree::{Fault, Limit, Output, Phase, Strategy, Tree};

const WAIT: Duration = Duration::from_millis(50);

/// Creates a tree whose children are all running.
fn running(strategy: Strategy, restarts: &[Restart], now: Instant) -> Tree {
    let limit = Limit { restarts: 3, within: Duration::from_secs(10) };
    let mut tree = Tree::new(strategy, limit);
    for restart in restarts {
        tree.add(*restart, Backoff::new());
    }
    let mut outputs = tree.begin();
    for index in 0..restarts.len() {
        assert_eq!(outputs, [Start(index)], "in order, one after the other");
        outputs = tree.started(index, now);
    }
    assert_eq!(outputs, []);
    tree
}

fn exited(tree: &mut Tree, index: usize, fault: Fault, now: Instant) -> Vec<Output> {
    tree.exited(index, fault, "it failed", (now, 0.0))
}

const THREE: [Restart; 3] = [Restart::Permanent; 3];

#[test]
fn one_for_one_restarts_failed_child_after_delay() {
    let now = Instant::now();
    let mut tree = running(Strategy::One, &THREE, now);
    assert_eq!(exited(&mut tree, 1, Fault::Own, now), [Wait(1, WAIT)]);
    assert_eq!(tree.waited(1), [Start(1)]);
    assert_eq!(tree.started(1, now), []);
    // The delay doubles after another failure, unless the child has run well for some time.
    assert_eq!(exited(&mut tree, 1, Fault::Own, now), [Wait(1, WAIT * 2)]);
    assert_eq!(tree.waited(1), [Start(1)]);
    assert_eq!(tree.started(1, now), []);
    let later = now + Duration::from_secs(60);
    assert_eq!(exited(&mut tree, 1, Fault::Own, later), [Wait(1, WAIT)]);
    assert_eq!(tree.children[&1].restarts, 3);
}

#[test]
fn one_for_all_restarts_all_children_in_order() {
    let now = Instant::now();
    let mut tree = running(Strategy::All, &THREE, now);
    let outputs = exited(&mut tree, 1, Fault::Own, now);
    assert_eq!(outputs, [Wait(1, WAIT), Stop(2)]);
    assert_eq!(tree.waited(1), [], "not before the others have stopped");
    assert_eq!(exited(&mut tree, 2, Fault::None, now), [Stop(0)]);
    assert_eq!(exited(&mut tree, 0, Fault::None, now), [Start(0)]);
    assert_eq!(tree.started(0, now), [Start(1)]);
    assert_eq!(tree.started(1, now), [Start(2)]);
    assert_eq!(tree.started(2, now), []);
    let restarts = tree.children.values().map(|child| child.restarts);
    assert_eq!(restarts.collect::<Vec<_>>(), [0, 1, 0], "one failure");
}

#[test]
fn rest_for_one_restarts_later_children() {
    let now = Instant::now();
    let mut tree = running(Strategy::Rest, &THREE, now);
    let outputs = exited(&mut tree, 1, Fault::Own, now);
    assert_eq!(outputs, [Wait(1, WAIT), Stop(2)]);
    assert_eq!(exited(&mut tree, 2, Fault::None, now), []);
    assert_eq!(tree.waited(1), [Start(1)]);
    assert_eq!(tree.started(1, now), [Start(2)]);
    assert_eq!(tree.started(2, now), []);
    assert_eq!(exited(&mut tree, 2, Fault::Own, now), [Wait(2, WAIT)]);
}

#[test]
fn failure_during_restart_is_handled_in_order() {
    let now = Instant::now();
    let mut tree = running(Strategy::All, &THREE, now);
    let outputs = exited(&mut tree, 0, Fault::Own, now);
    assert_eq!(outputs, [Wait(0, WAIT), Stop(2)]);
    // The second child fails by itself before it is asked to stop.
    assert_eq!(exited(&mut tree, 1, Fault::Own, now), []);
    assert_eq!(exited(&mut tree, 2, Fault::None, now), []);
    assert_eq!(tree.waited(0), [Start(0)]);
    assert_eq!(tree.started(0, now), [Start(1)]);
}

#[test]
fn transient_child_is_not_restarted_after_regular_exit() {
    let now = Instant::now();
    let kinds = [Restart::Transient, Restart::Temporary, Restart::Temporary, Restart::Permanent];
    let mut tree = running(Strategy::All, &kinds, now);
    assert_eq!(exited(&mut tree, 0, Fault::None, now), []);
    assert_eq!(exited(&mut tree, 1, Fault::Own, now), []);
    assert_eq!(tree.children[&1].phase, Phase::Stopped);
    // Restarting all children includes the transient one. The temporary one is stopped permanently.
    let outputs = exited(&mut tree, 3, Fault::None, now);
    assert_eq!(outputs, [Wait(3, WAIT), Stop(2)]);
    assert_eq!(exited(&mut tree, 2, Fault::None, now), [Start(0)]);
    assert_eq!(tree.started(0, now), []);
    assert_eq!(tree.waited(3), [Start(3)]);
    assert_eq!(tree.children[&2].phase, Phase::Stopped);
}

#[test]
fn too_many_restarts_end_supervisor() {
    let mut now = Instant::now();
    let mut tree = running(Strategy::One, &THREE, now);
    for _ in 0..5 {
        // With enough time between them, any number of restarts is acceptable.
        now += Duration::from_secs(4);
        let outputs = exited(&mut tree, 0, Fault::Own, now);
        assert!(matches!(outputs[..], [Wait(0, _)]));
        assert_eq!(tree.waited(0), [Start(0)]);
        assert_eq!(tree.started(0, now), []);
    }
    assert_eq!(exited(&mut tree, 0, Fault::Own, now), [Stop(2)]);
    assert_eq!(exited(&mut tree, 2, Fault::None, now), [Stop(1)]);
    let why = "more than 3 restarts in 10s, the last: it failed".to_owned();
    assert_eq!(exited(&mut tree, 1, Fault::None, now), [End(Some(why))]);
}

#[test]
fn child_on_unreachable_node_is_retried_and_blocks_later_children() {
    let now = Instant::now();
    let limit = Limit { restarts: 3, within: Duration::from_secs(10) };
    for (strategy, others) in [(Strategy::Rest, false), (Strategy::One, true)] {
        let mut tree = Tree::new(strategy, limit);
        for _ in 0..2 {
            tree.add(Restart::Permanent, Backoff::new());
        }
        assert_eq!(tree.begin(), [Start(0)]);
        for round in 0..20 {
            let outputs = tree.not_started(0, Fault::Node, "far", (now, 0.0));
            let mut expected = vec![Wait(0, Backoff::new().wait(round, 0.0))];
            expected.extend((others && round == 0).then_some(Start(1)));
            assert_eq!(outputs, expected);
            if others && round == 0 {
                assert_eq!(tree.started(1, now), []);
            }
            assert_eq!(tree.waited(0), [Start(0)]);
        }
        let dependent = (!others).then_some(Start(1));
        assert_eq!(tree.started(0, now), Vec::from_iter(dependent));
    }
}

#[test]
fn first_start_waits_for_earlier_children_under_one_for_one() {
    let now = Instant::now();
    let mut tree = running(Strategy::One, &[], now);
    for _ in 0..2 {
        tree.add(Restart::Permanent, Backoff::new());
    }
    assert_eq!(tree.begin(), [Start(0)]);
    assert_eq!(tree.postponed(0), []);
    assert_eq!(tree.waited(0), [Start(0)]);
    let outputs = tree.not_started(0, Fault::Own, "it panicked", (now, 0.0));
    assert_eq!(outputs, [Wait(0, WAIT)]);
    assert_eq!(tree.waited(0), [Start(0)]);
    assert_eq!(exited(&mut tree, 0, Fault::Own, now), [Wait(0, WAIT * 2)]);
    assert_eq!(tree.waited(0), [Start(0)]);
    assert_eq!(tree.started(0, now), [Start(1)]);
}

#[test]
fn shutdown_stops_children_that_are_starting() {
    let now = Instant::now();
    let mut tree = running(Strategy::One, &THREE, now);
    exited(&mut tree, 1, Fault::Own, now);
    assert_eq!(tree.waited(1), [Start(1)]);
    assert_eq!(tree.shut_down(), [Stop(2)]);
    assert_eq!(exited(&mut tree, 2, Fault::None, now), []);
    assert_eq!(tree.started(1, now), [Stop(1)]);
    assert_eq!(exited(&mut tree, 1, Fault::None, now), [Stop(0)]);
    assert_eq!(exited(&mut tree, 0, Fault::None, now), [End(None)]);
}

#[test]
fn stopped_child_stays_stopped_until_started() {
    let now = Instant::now();
    let mut tree = running(Strategy::All, &THREE, now);
    assert_eq!(tree.stop_child(1), [Stop(1)]);
    assert_eq!(exited(&mut tree, 1, Fault::None, now), []);
    assert_eq!(exited(&mut tree, 0, Fault::Own, now), [Wait(0, WAIT), Stop(2)]);
    assert_eq!(exited(&mut tree, 2, Fault::None, now), []);
    assert_eq!(tree.waited(0), [Start(0)]);
    assert_eq!(tree.started(0, now), [Start(2)]);
    assert_eq!(tree.started(2, now), []);
    assert_eq!(tree.start_child(1), [Start(1)]);
}

#[test]
fn child_added_at_run_time_starts_immediately_and_can_be_removed() {
    let now = Instant::now();
    let mut tree = running(Strategy::One, &[], now);
    let first = tree.add_late(Restart::Temporary, Backoff::new());
    assert_eq!(tree.begin(), [Start(first)]);
    let second = tree.add_late(Restart::Transient, Backoff::new());
    assert_eq!(tree.begin(), [Start(second)], "the first is still being started");
    assert_eq!(tree.started(first, now), []);
    assert_eq!(tree.started(second, now), []);

    assert!(!tree.remove(first), "it lives");
    assert_eq!(exited(&mut tree, first, Fault::Own, now), []);
    assert!(tree.remove(first));
    // The child is removed while it waits for its restart.
    assert_eq!(exited(&mut tree, second, Fault::Own, now), [Wait(second, WAIT)]);
    assert_eq!(tree.stop_child(second), []);
    assert!(tree.remove(second));
    assert_eq!(tree.waited(second), [], "nobody is there to be started");
    assert_ne!(tree.add_late(Restart::Permanent, Backoff::new()), second);
}

#[test]
fn each_loss_of_a_node_counts_as_one_restart() {
    let (mut now, node) = (Instant::now(), std::net::SocketAddr::from(([10, 0, 0, 2], 1)));
    let mut tree = running(Strategy::One, &[Restart::Permanent; 12], now);
    for _ in 0..3 {
        now += WAIT;
        for index in 0..12 {
            tree.lost_with(index, node);
            assert!(matches!(exited(&mut tree, index, Fault::Own, now)[..], [Wait(..)]));
            assert_eq!(tree.waited(index), [Start(index)]);
            tree.started(index, now);
        }
    }
    tree.lost_with(0, node);
    exited(&mut tree, 0, Fault::Own, now + WAIT);
    assert!(tree.is_ending(), "the fourth loss exceeds the limit");
}
