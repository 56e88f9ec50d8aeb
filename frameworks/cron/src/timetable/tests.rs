//! Runs the scheduler in a simulated cluster whose clock is set at random.

use std::collections::BTreeMap;
use std::time::Duration;

use sdk::testing::Stage;
use types::{Resources, TaskState};

use super::{Existing, Limits, Refused, Timetable};
use crate::job::{Cause, Outcome};
use crate::spec::{Missed, Spec, When};

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);
const HOUR: Duration = Duration::from_secs(3_600);

fn every(period: &str) -> When {
    When::Schedule { repeating: format!("R//{period}"), zone: None }
}

fn after(parents: &[&str]) -> When {
    When::After(parents.iter().map(|parent| (*parent).to_owned()).collect())
}

fn job(name: &str, when: When, command: &str) -> Spec {
    Spec::new(name, when, command)
}

fn stage() -> Stage<Timetable> {
    Stage::new(1, || Timetable::new(Limits::default()))
        .agent("agent-1", Resources::new().cpus(4.0).mem_mib(4_096))
}

fn add(stage: &mut Stage<Timetable>, spec: Spec) {
    let added = stage.visit(|timetable, calls| timetable.add(spec, Existing::Stays, calls));
    added.unwrap();
}

fn successes(stage: &Stage<Timetable>, name: &str) -> u64 {
    stage.framework().job(name).unwrap().progress.successes
}

#[test]
fn due_job_runs_and_starts_dependent_jobs() {
    let mut stage = stage();
    add(&mut stage, job("tick", every("PT10M"), "sleep 5"));
    add(&mut stage, job("tock", after(&["tick"]), "true"));
    stage.run(HOUR - SECOND);
    assert_eq!((successes(&stage, "tick"), successes(&stage, "tock")), (6, 6));
    let ticks = stage.tasks().values().filter(|a| a.task.name == "tick");
    let mut ticks: Vec<_> = ticks.collect();
    ticks.sort_by_key(|actual| actual.launched_ms);
    for (place, actual) in ticks.iter().enumerate() {
        let due_ms = place as u64 * 600_000;
        let id = format!("ct:{}:0:tick:", due_ms.max(1));
        assert_eq!(actual.task.task_id.as_str(), id);
        assert!(actual.launched_ms - due_ms < 10, "{id} is late");
    }
}

#[test]
fn task_ids_contain_no_arguments() {
    let mut stage = stage();
    add(
        &mut stage,
        Spec {
            arguments: vec!["--password=zebra".to_owned()],
            ..job("tick", every("PT10M"), "true")
        },
    );
    stage.run(SECOND);
    let ids: Vec<&str> = stage.tasks().values().map(|it| it.task.task_id.as_str()).collect();
    assert_eq!(ids, ["ct:1:0:tick:"]);
}

#[test]
fn every_first_runs_after_its_period_also_when_added_again() {
    let mut stage = stage();
    let hourly = |text: &str| {
        let when = When::Schedule { repeating: text.to_owned(), zone: None };
        job("job", when, "true")
    };
    add(&mut stage, hourly("@every 1h"));
    stage.run(HOUR - MINUTE);
    assert_eq!(successes(&stage, "job"), 0);
    let change = |stage: &mut Stage<Timetable>, text| {
        let spec = hourly(text);
        let changed = stage.visit(|timetable, calls| timetable.add(spec, Existing::Changes, calls));
        changed.unwrap();
    };
    change(&mut stage, "@every 60m");
    stage.run(2 * MINUTE);
    assert_eq!(successes(&stage, "job"), 1);
    change(&mut stage, "@every 2h");
    stage.run(2 * HOUR - MINUTE);
    assert_eq!(successes(&stage, "job"), 1);
    stage.run(2 * MINUTE);
    assert_eq!(successes(&stage, "job"), 2);
}

#[test]
fn crontab_job_runs_at_all_times_unless_disabled() {
    let mut stage = stage();
    let when = |text: &str| When::Schedule { repeating: text.to_owned(), zone: None };
    stage.run(MINUTE);
    add(&mut stage, job("often", when("*/10 * * * *"), "true"));
    add(&mut stage, job("hourly", when("@hourly"), "true"));
    stage.run(HOUR);
    assert_eq!((successes(&stage, "often"), successes(&stage, "hourly")), (6, 1));
    stage.visit(|timetable, calls| timetable.set_disabled("often", true, calls));
    stage.run(HOUR);
    stage.visit(|timetable, calls| timetable.set_disabled("often", false, calls));
    stage.run(HOUR);
    let often = &stage.framework().job("often").unwrap().progress;
    assert_eq!((often.successes, often.missed), (12, 0));
}

#[test]
fn job_with_several_parents_runs_once_for_all() {
    let mut stage = stage();
    add(&mut stage, job("often", every("PT1M"), "true"));
    add(&mut stage, job("seldom", every("PT20M"), "true"));
    add(&mut stage, job("both", after(&["often", "seldom"]), "true"));
    stage.run(HOUR - SECOND);
    assert_eq!(successes(&stage, "both"), 3);
    assert!(stage.visit(|timetable, calls| timetable.remove("seldom", calls)));
    stage.run(SECOND);
    assert_eq!(successes(&stage, "both"), 60, "what it waited for is gone");
}

#[test]
fn failed_run_is_retried_and_then_counted() {
    let mut stage = stage();
    add(&mut stage, job("fails", every("P1D"), "false"));
    add(&mut stage, job("never", after(&["fails"]), "true"));
    let soft = Spec { soft_error: true, ..job("soft", every("P1D"), "false") };
    add(&mut stage, soft);
    add(&mut stage, job("anyway", after(&["soft"]), "true"));
    stage.run(HOUR);
    let fails = stage.framework().job("fails").unwrap();
    assert_eq!((fails.progress.errors, fails.runs.len()), (1, 0));
    let ids: Vec<&str> = stage.tasks().keys().map(|id| id.as_str()).collect();
    assert!(ids.contains(&"ct:1:2:fails:") && !ids.contains(&"ct:1:3:fails:"), "{ids:?}");
    assert_eq!((successes(&stage, "never"), successes(&stage, "anyway")), (0, 1));
}

#[test]
fn shell_commands_ignore_the_arguments_of_their_job() {
    let mut stage = stage();
    for (name, shell) in [("line", true), ("program", false)] {
        let spec =
            Spec { shell, arguments: vec!["-v".to_owned()], ..job(name, every("P1D"), "echo") };
        add(&mut stage, spec);
    }
    stage.run(MINUTE);
    let command = |name: &str| {
        let mut tasks = stage.tasks().values();
        let actual = tasks.find(|actual| actual.task.name == name).unwrap();
        actual.task.command.clone().unwrap()
    };
    assert_eq!(command("line").value, "echo");
    assert_eq!(command("program").arguments, ["echo", "-v"]);
}

#[test]
fn job_without_times_left_is_disabled_and_can_be_run_manually() {
    let mut stage = stage();
    let twice = When::Schedule { repeating: "R2//PT3S".to_owned(), zone: None };
    add(&mut stage, job("twice", twice, "true"));
    stage.run(MINUTE);
    let shown = stage.framework().show("twice").unwrap();
    assert!(shown.progress.disabled && shown.schedule.unwrap().starts_with("R0/"));
    assert_eq!(shown.waits.as_deref(), Some("has run as often as its schedule says"));
    let arguments = Some("--now".to_owned());
    assert!(stage.visit(|timetable, calls| timetable.run_now("twice", arguments, calls)));
    stage.run(MINUTE);
    let past = &stage.framework().job("twice").unwrap().past;
    assert_eq!(past.len(), 3);
    let (_, last) = past.back().unwrap();
    assert_eq!((last.cause, last.outcome), (Cause::Hand, Outcome::Succeeded));
    assert!(last.task_id.as_ref().unwrap().as_str().ends_with(":twice:"));
}

#[test]
fn late_runs_are_handled_as_the_job_says() {
    let mut stage = stage();
    let whole = |name: &str, when, command: &str| {
        let mut job = job(name, when, command);
        job.task.need = Resources::new().cpus(4.0);
        job
    };
    add(&mut stage, whole("hog", every("P1D"), "sleep 3100"));
    for (name, missed) in [("skip", Missed::Skip), ("last", Missed::Last), ("all", Missed::All)] {
        add(&mut stage, Spec { missed, ..whole(name, every("PT10M"), "true") });
    }
    stage.run(HOUR - SECOND);
    let counts = |name: &str| {
        let progress = &stage.framework().job(name).unwrap().progress;
        (progress.successes, progress.missed)
    };
    assert_eq!((counts("skip"), counts("last"), counts("all")), ((0, 6), (1, 5), (6, 0)));
}

#[test]
fn only_the_last_late_run_of_a_finished_schedule_starts() {
    let mut stage = stage();
    let mut hog = job("hog", every("P1D"), "sleep 600");
    hog.task.need = Resources::new().cpus(4.0);
    let when = When::Schedule { repeating: "R5//PT5S".to_owned(), zone: None };
    let mut five = Spec { missed: Missed::Last, ..job("five", when, "true") };
    five.task.need = hog.task.need.clone();
    add(&mut stage, hog);
    stage.run(5 * SECOND);
    add(&mut stage, five);
    stage.run(HOUR);
    let progress = &stage.framework().job("five").unwrap().progress;
    assert_eq!((progress.successes, progress.missed), (1, 4));
}

#[test]
fn runs_overlap_only_if_the_job_is_concurrent() {
    let mut stage = stage();
    let slow = |name: &str| job(name, every("PT10S"), "sleep 25");
    add(&mut stage, slow("one"));
    add(&mut stage, Spec { concurrent: true, ..slow("many") });
    stage.run(MINUTE - SECOND);
    let timetable = stage.framework();
    let active = ["one", "many"].map(|name| timetable.active(timetable.job(name).unwrap()));
    assert_eq!(active, [1, 2]);
}

#[test]
fn invalid_jobs_are_rejected_with_the_reason() {
    let mut stage = stage();
    add(&mut stage, job("a", every("P1D"), "true"));
    add(&mut stage, job("b", after(&["a"]), "true"));
    add(&mut stage, job("c", after(&["b"]), "true"));
    let mut refuse = |spec: Spec, existing| {
        stage.visit(|timetable, calls| timetable.add(spec, existing, calls)).unwrap_err()
    };
    assert_eq!(
        refuse(job("a", every("P1D"), "true"), Existing::Stays),
        Refused::Duplicate("a".to_owned())
    );
    assert_eq!(
        refuse(job("d", after(&["x"]), "true"), Existing::Stays),
        Refused::NoSuchJob("x".to_owned())
    );
    let cycle = refuse(job("a", after(&["c"]), "true"), Existing::Changes);
    assert_eq!(cycle.to_string(), "the jobs depend on each other in a circle: a → b → c → a");
    let own = refuse(job("d", after(&["d"]), "true"), Existing::Stays);
    assert_eq!(own.to_string(), "the jobs depend on each other in a circle: d → d");
    let over = When::Schedule { repeating: "R3/1970-01-01T00:00:00Z/PT1S".to_owned(), zone: None };
    stage.run(HOUR);
    let mut refuse = |spec: Spec| {
        stage.visit(|timetable, calls| timetable.add(spec, Existing::Stays, calls)).unwrap_err()
    };
    assert!(matches!(refuse(job("d", over, "true")), Refused::Over(_)));
    assert!(matches!(refuse(job("d", every("1D"), "true")), Refused::Schedule(_)));
}

#[test]
fn changed_job_keeps_its_history_and_repeats_no_time() {
    let mut stage = stage();
    let hourly = |command: &str, period: &str| {
        let repeating = format!("R/1970-01-01T00:00:00Z/{period}");
        job("job", When::Schedule { repeating, zone: None }, command)
    };
    add(&mut stage, hourly("true", "PT1H"));
    stage.run(3 * HOUR + SECOND);
    for (command, period) in [("sleep 2", "PT1H"), ("sleep 3", "PT30M")] {
        let spec = hourly(command, period);
        let changed = stage.visit(|timetable, calls| timetable.add(spec, Existing::Changes, calls));
        changed.unwrap();
        stage.run(5 * SECOND);
        assert_eq!(successes(&stage, "job"), 4, "{period}");
    }
    stage.run(HOUR);
    assert_eq!(successes(&stage, "job"), 6);
    // The tasks of the new job have other ids, although it has the same name.
    assert!(stage.visit(|timetable, calls| timetable.remove("job", calls)));
    add(&mut stage, Spec { epsilon: 2 * HOUR, ..hourly("true", "PT1H") });
    stage.run(MINUTE);
    assert_eq!(successes(&stage, "job"), 2);
}

#[test]
fn disabled_and_killed_jobs_do_not_run() {
    let mut stage = stage();
    add(&mut stage, job("job", every("PT1M"), "sleep 1000"));
    stage.run(2 * SECOND);
    assert_eq!(stage.visit(|timetable, calls| timetable.kill("job", calls)), Some(1));
    assert_eq!(
        stage.visit(|timetable, calls| timetable.set_disabled("job", true, calls)),
        Some(true)
    );
    stage.run(10 * MINUTE);
    assert_eq!(
        stage.visit(|timetable, calls| timetable.set_disabled("job", false, calls)),
        Some(true)
    );
    stage.run(MINUTE);
    let job = stage.framework().job("job").unwrap();
    assert_eq!((job.past.len(), job.runs.len(), job.progress.missed), (1, 1, 0));
    assert_eq!(job.past[0].1.outcome, Outcome::Killed);
    assert_eq!(stage.visit(|timetable, calls| timetable.kill("none", calls)), None);
}

/// Returns the number of successful runs for each scheduled time.
fn runs_by_due(stage: &Stage<Timetable>) -> BTreeMap<u64, u32> {
    let mut runs = BTreeMap::new();
    for (id, actual) in stage.tasks() {
        if actual.state == TaskState::Finished {
            let due: u64 = id.as_str().split(':').nth(1).unwrap().parse().unwrap();
            *runs.entry(due).or_insert(0) += 1;
        }
    }
    runs
}

#[test]
fn each_time_has_one_run_despite_crashes_and_clock_changes() {
    for seed in 0..8 {
        let make = || Timetable::new(Limits::default());
        let resources = Resources::new().cpus(4.0).mem_mib(4_096);
        let mut stage = Stage::new(seed, make).agent("agent-1", resources.clone());
        stage = stage.agent("agent-2", resources);
        stage.set_clock(1_000 * HOUR);
        let start = 1_000 * HOUR.as_millis() as u64 + 60_000;
        let repeating = format!("R/{}/PT1M", crate::schedule::timestamp(start));
        let when = When::Schedule { repeating, zone: None };
        let spec = Spec { missed: Missed::All, ..job("job", when, "sleep 3") };
        stage.visit(|timetable, calls| timetable.add(spec, Existing::Stays, calls)).unwrap();
        stage.set_crashing(0.05);
        let jumps = [0, 600, 30, 900, 0, 300];
        let mut ahead = 1_000 * HOUR;
        for jump in jumps.iter().cycle().skip(seed as usize % 6).take(6) {
            ahead = 1_000 * HOUR + *jump * SECOND;
            stage.set_clock(ahead);
            stage.run(5 * MINUTE);
            stage.lose_master();
        }
        stage.set_crashing(0.0);
        stage.run(30 * MINUTE); // past all changes of the clock
        let end = stage.now_ms() + ahead.as_millis() as u64;
        let runs = runs_by_due(&stage);
        let dues: Vec<u64> = (start..end - 10_000).step_by(60_000).collect();
        let had: Vec<u64> = runs.keys().copied().take(dues.len()).collect();
        assert_eq!(had, dues, "seed {seed}: a time was lost");
        assert!(
            runs.values().all(|times| *times == 1),
            "seed {seed}: a time had two runs: {runs:?}"
        );
    }
}

#[test]
fn retries_are_on_time_when_the_clock_is_set() {
    for ahead in [Duration::ZERO, 3 * HOUR] {
        let make = || Timetable::new(Limits::default());
        let resources = Resources::new().cpus(1.0).mem_mib(1_024);
        let mut stage = Stage::new(0, make).agent("agent-1", resources);
        stage.set_clock(HOUR + MINUTE);
        stage.run(SECOND);
        let retries = sdk::retry::Retries { most: 5, first: 10 * SECOND, longest: 10 * SECOND };
        let spec = Spec { retries, ..job("job", every("PT12H"), "false") };
        stage.visit(|timetable, calls| timetable.add(spec, Existing::Stays, calls)).unwrap();
        stage.run(2 * SECOND);
        let tried = stage.tasks().len();
        assert!(tried > 0, "the first attempt is made at once");
        stage.set_clock(ahead);
        stage.run(5 * SECOND);
        assert_eq!(stage.tasks().len(), tried, "tried again too early");
        stage.run(7 * SECOND);
        assert_eq!(stage.tasks().len(), tried + 1);
    }
}

#[test]
fn long_backlog_runs_in_order_without_blocking_the_scheduler() {
    let mut stage = stage();
    let spec = Spec { missed: Missed::All, ..job("job", every("PT1S"), "true") };
    add(&mut stage, spec);
    stage.set_clock(2_000 * SECOND);
    stage.run(MINUTE);
    assert!(successes(&stage, "job") > 1_000);
    stage.run(10 * MINUTE);
    let job = stage.framework().job("job").unwrap();
    let late = job.progress.next - job.progress.successes;
    assert!(late < 5, "{late} times still wait");
    assert_eq!(job.progress.missed, 0);
}

#[test]
fn running_job_can_be_killed_after_a_change_of_its_arguments() {
    let mut stage = stage();
    let daily = When::Schedule { repeating: "R/1970-01-01T00:00:00Z/P1D".to_owned(), zone: None };
    let sleep = |seconds: &str| Spec {
        shell: false,
        arguments: vec![seconds.to_owned()],
        ..job("job", daily.clone(), "sleep")
    };
    add(&mut stage, sleep("1000"));
    stage.run(SECOND);
    let changed =
        stage.visit(|timetable, calls| timetable.add(sleep("2000"), Existing::Changes, calls));
    changed.unwrap();
    stage.crash();
    stage.visit(|timetable, calls| timetable.kill("job", calls));
    stage.run(SECOND);
    let job = stage.framework().job("job").unwrap();
    assert_eq!((job.runs.len(), job.past.len()), (0, 1));
    assert_eq!(job.past[0].1.outcome, Outcome::Killed);
}
