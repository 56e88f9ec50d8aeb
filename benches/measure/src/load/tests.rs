//! Tests of loads. Those of schedules use a simulated clock.

use std::collections::BTreeMap;
use std::future::{pending, ready};

use super::round::Tally;
use super::*;

const MS: Duration = Duration::from_millis(1);

/// Simulates a load. `end` maps the start of an operation to its end, in milliseconds.
fn simulate(load: Load, mut end: impl FnMut(u32) -> u32) -> Measurement {
    let (mut tally, mut running, mut now) = (Tally::new("get", load), BTreeMap::new(), 0);
    while !tally.is_finished(MS * now) {
        while let Some(operation) = tally.start(MS * now) {
            running.insert((end(now), operation.number), operation);
        }
        match running.first_entry().filter(|it| it.key().0 <= now) {
            Some(ended) => tally.succeed(ended.remove(), MS * now),
            None => now += 1,
        }
    }
    tally.finish().expect("no operation fails")
}

fn short(load: Load) -> Load {
    load.warm_up(MS).rounds(2).round_time(MS)
}

#[test]
fn every_round_has_the_true_rate_at_any_latency() {
    for latency in [1, 10, 700, 1000, 3300] {
        for (load, rate) in [
            (Load::in_flight(4), 4000.0 / f64::from(latency)),
            (Load::in_flight(4).warm_up(Duration::ZERO), 4000.0 / f64::from(latency)),
            (Load::per_second(100), 100.0),
            (Load::per_second(100).warm_up(Duration::ZERO), 100.0),
            (Load::per_second(1).round_time(MS), 1.0),
        ] {
            let result = simulate(load, |now| now + latency);
            assert!(
                result.rounds.iter().all(|it| (it.per_second / rate - 1.0).abs() < 1e-6),
                "{result}"
            );
            assert!(result.warnings().is_empty(), "{result}");
        }
    }
    let cold = simulate(Load::per_second(2).warm_up(Duration::ZERO), |now| now + 1);
    assert_eq!(cold.per_second().high, 2.0);
}

#[test]
fn rare_slow_operations_do_not_interrupt_the_load() {
    for (load, rate) in [(Load::in_flight(16), 16.0 / 0.0189), (Load::per_second(500), 500.0)] {
        let mut count = 0;
        let result = simulate(load, |now| {
            count += 1;
            now + if count % 100 == 0 { 900 } else { 10 }
        });
        assert!((result.rate() / rate - 1.0).abs() < 0.02, "{result}");
    }
}

#[test]
fn stall_at_the_end_of_a_round_counts_for_all_operations_that_it_delays() {
    for (limit, from) in [(1, 1990), (1, 5900), (1000, 1990), (1000, 5900)] {
        let end = |now: u32| if now < from { now + 1 } else { now.max(from + 500) + 1 };
        let result = simulate(Load::per_second(100).max_in_flight(limit), end);
        assert!(result.latency.at(0.99) > 400_000_000, "{result}");
    }
}

#[test]
fn stall_does_not_move_the_rounds_of_a_fixed_rate() {
    for (from, rate, longest_ms) in
        [(500, 110.0, 1500), (2500, 100.0, 2000), (5500, 90.0, 2000), (5990, 99.8, 2000)]
    {
        let end = |now: u32| if (from..from + 2000).contains(&now) { from + 2000 } else { now + 1 };
        let result = simulate(Load::per_second(100), end);
        assert_eq!(result.rate(), rate, "{result}");
        assert!((result.latency.at(1.0) / 1_000_000).abs_diff(longest_ms) < 20, "{result}");
    }
}

#[test]
fn latency_of_the_warm_up_is_not_recorded() {
    let result = simulate(Load::per_second(100), |now| now + if now == 0 { 3000 } else { 1 });
    assert!(result.latency.at(1.0) < 2_000_000, "{result}");
}

#[test]
fn overload_accumulates_and_is_reported() {
    let queued = simulate(Load::per_second(100), |now| now * 2 + 20);
    assert_eq!(queued.warnings(), ["get did not reach 100 per second, only 50 /s."]);
    assert!(queued.latency.at(1.0) > 6_000_000_000, "{queued}");
    let limited = simulate(Load::per_second(100).max_in_flight(1), |now| now + 100).to_string();
    assert!(limited.contains("limit of 1 in flight"), "{limited}");
    assert!(limited.contains("440 operations never started"), "{limited}");
}

#[test]
fn allowed_failures_are_reported_and_not_timed() {
    let load = Load::in_flight(2).allow_failures().warm_up(Duration::ZERO).rounds(1);
    let mut tally = Tally::new("get", load);
    let [first, _] = [(); 2].map(|()| tally.start(Duration::ZERO).expect("two may start"));
    tally.succeed(first, MS);
    tally.fail(&"busy", MS * 1000);
    let result = tally.finish().expect("failures are allowed");
    assert_eq!((result.rate(), result.latency.count()), (1.0, 1));
    assert!(result.to_string().contains("First error: busy"), "{result}");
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
