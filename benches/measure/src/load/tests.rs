//! Tests of loads. Those of schedules use a simulated clock.

use std::collections::VecDeque;
use std::future::{pending, ready};

use super::round::Tally;
use super::*;

const MS: Duration = Duration::from_millis(1);

/// Simulates one round. `end` maps the start of an operation to its end, in milliseconds.
fn simulate(load: Load, mut end: impl FnMut(u32) -> u32) -> Measurement {
    let (mut tally, mut running) = (Tally::new(load), VecDeque::new());
    for now in 0..5000 {
        while let Some((due, _)) = running.pop_front_if(|(_, end)| *end <= now) {
            tally.succeed(due, MS * now);
        }
        while let Some(due) = tally.start(MS * now) {
            running.push_back((due, end(now)));
        }
    }
    let mut all = Measurement::new("get", load);
    all.add(tally, false).expect("no operation fails");
    all
}

fn short(load: Load) -> Load {
    load.warm_up(MS).rounds(2).round_time(MS)
}

#[test]
fn closed_loop_keeps_its_number_in_flight() {
    assert_eq!(simulate(Load::in_flight(4), |now| now + 10).per_second().median, 400.0);
}

#[test]
fn stall_counts_for_all_operations_that_it_delays() {
    let result = simulate(Load::per_second(100).max_in_flight(1), |now| now.max(500) + 1);
    assert_eq!(result.latency.count(), 100);
    assert!(result.latency.at(0.75) > 250_000_000, "{result}");
}

#[test]
fn long_latency_does_not_lower_the_rate() {
    assert!(!simulate(Load::per_second(100), |now| now + 700).missed_rate());
}

#[test]
fn missed_rate_is_reported() {
    let limited = simulate(Load::per_second(100).max_in_flight(1), |now| now + 100);
    assert!(limited.to_string().contains("80 operations skipped"), "{limited}");
    let queued = simulate(Load::per_second(100), |now| now * 2 + 20);
    assert!(queued.to_string().contains("did not reach 100 per second"), "{queued}");
}

#[test]
fn allowed_failures_are_reported_and_not_timed() {
    let load = Load::in_flight(3).allow_failures();
    let (mut tally, mut result) = (Tally::new(load), Measurement::new("get", load));
    tally.succeed(Duration::ZERO, MS);
    tally.fail(2, &"busy");
    result.add(tally, false).expect("failures are allowed");
    assert_eq!(result.per_second().median, 1.0);
    assert!(result.to_string().contains("2 operations failed"), "{result}");
}

#[tokio::test]
async fn failures_and_endless_operations_are_errors() {
    for load in [Load::in_flight(2), Load::per_second(1000), Load::in_flight(1).allow_failures()] {
        let load = short(load).timeout(MS);
        let nested = || ready(Ok::<_, String>(Err::<(), _>("overdrawn")));
        for (result, text) in [
            (load.run("get", || ready(Err::<(), _>("busy"))).await, "busy"),
            (load.run("get", pending::<Result<(), String>>).await, "timed out"),
            (load.run("get", nested).await, "try_run"),
            (load.try_run("get", nested).await, "overdrawn"),
            (load.max_in_flight(0).try_run("get", nested).await, "between 1 and"),
        ] {
            let error = result.expect_err(text).to_string();
            assert!(error.contains(text), "{error}");
        }
    }
}

#[tokio::test]
async fn result_of_a_spawned_task_prints_the_same_after_serialization() {
    let run = short(Load::in_flight(2)).run("get", || tokio::spawn(async {}));
    let result = tokio::spawn(run).await.expect("no panic").expect("no failure");
    assert_eq!(result.rounds.len(), 2);
    let mut json = serde_json::to_value(Report::new([result.clone()])).expect("it is serializable");
    assert_eq!(json["rows"][0]["name"], "2 in flight");
    let again: Measurement =
        serde_json::from_value(json["measurements"][0].take()).expect("it is deserializable");
    assert_eq!(again.to_string(), result.to_string());
}
