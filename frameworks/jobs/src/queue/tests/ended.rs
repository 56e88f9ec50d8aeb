//! Killed jobs, and those that are forgotten because there are too many.

use sdk::Call;
use state::Encoded;

use super::*;
use crate::job::Run;
use crate::queue::RECORDS_MAX;
use crate::queue::leftovers::NEXT_PART;
use crate::spec::ARRAY_MAX;

fn stores(calls: &mut Calls) -> Vec<String> {
    let names = calls.take().into_iter().filter_map(|call| match call {
        Call::Store { name, .. } | Call::Expunge { name } => Some(name),
        _ => None,
    });
    names.collect()
}

#[test]
fn kill_of_a_job_without_a_name_is_logged_with_its_command() {
    let (mut queue, mut calls) = (Queue::new(Limits::default()), Calls::default());
    for spec in [shell("true"), keyed("report", &[])] {
        queue.submit(vec![spec], &mut calls).unwrap();
    }
    let action = |target: &str| queue.kill_action(target.parse().unwrap());
    assert_eq!(action("1").on, "1");
    assert_eq!(action("1").label.as_deref(), Some("true"));
    assert_eq!(action("2").label.as_deref(), Some("report"));
}

#[test]
fn kill_of_a_million_runs_is_one_record() {
    let (mut queue, mut calls) = (Queue::new(Limits::default()), Calls::default());
    let mut report = array(ARRAY_MAX, "true");
    report.after = vec![After { job: JobRef::Id(JobId(1)), on: On::Success }];
    for spec in [array(ARRAY_MAX, "true"), report] {
        queue.submit(vec![spec], &mut calls).unwrap();
    }
    calls.take();
    let whole = "1".parse().unwrap();
    assert_eq!(queue.kill_all(whole, &mut calls), Some(ARRAY_MAX.into()));
    assert_eq!(queue.open(), 0);
    check(&queue);
    // The queue remembers a million runs of ended jobs, so it forgets the first job at once.
    assert_eq!(queue.job(JobId(1)).map(|job| job.id), None);
    assert_eq!(outcome(&queue, JobId(2), 7), Outcome::Skipped);
    let stored = stores(&mut calls);
    assert!(stored.len() <= 2 + RECORDS_MAX as usize + 1, "{}", stored.len());
    assert_eq!(queue.kill_all("2".parse().unwrap(), &mut calls), Some(0));
    assert_eq!(queue.kill_all(whole, &mut calls), None);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    /// Jobs with few runs store each killed run, larger ones store the kill. In both cases no run starts after the
    /// kill, and each has its result, also if the queue crashes before or after the launched runs have ended.
    #[test]
    fn runs_of_a_killed_job_never_start_again(
        seed in 0_u64..1_000_000,
        runs in prop_oneof![Just(30), Just(RECORDS_MAX + 300)],
        line in prop_oneof![Just("sleep 1000"), Just("sleep 3"), Just("sleep 2; false")],
        before_s in 0_u64..30,
        after_ms in 0_u64..2_000,
        crashing in prop_oneof![Just(0.0), Just(0.1)],
    ) {
        let mut stage = stage(seed);
        let mut spec = array(runs, line);
        spec.retries.most = 3;
        let id = stage.visit(|queue, calls| queue.submit(vec![spec], calls)).unwrap()[0];
        stage.run(Duration::from_secs(before_s));
        let open = stage.framework().open();
        let target = Target { job: id, index: None };
        let killed = stage.visit(|queue, calls| queue.kill_all(target, calls));
        prop_assert_eq!(killed, Some(open));
        let phases = |queue: &Queue| queue.jobs[&id].runs.iter().map(Run::phase).collect::<Vec<_>>();
        let (launched, expected) = (stage.tasks().len(), phases(stage.framework()));
        prop_assert_eq!(stage.framework().counts().0, 0);
        stage.crash();
        prop_assert_eq!(phases(stage.framework()), expected);
        stage.set_crashing(crashing);
        stage.run(Duration::from_millis(after_ms));
        stage.crash();
        prop_assert!(stage.until(HOUR, |queue| queue.open() == 0));
        stage.run(HOUR);
        stage.crash();
        check(stage.framework());
        prop_assert_eq!(stage.tasks().len(), launched);
        prop_assert_eq!(stage.framework().jobs[&id].open, 0);
    }
}

#[test]
fn runs_of_large_forgotten_jobs_are_deleted_in_parts() {
    let limits = Limits { ended_max: 1, ..Limits::default() };
    let runs = 3 * RECORDS_MAX + 1;
    let (mut queue, mut calls) = (Queue::new(limits), Calls::default());
    let specs = vec![array(runs, "true"), shell("true")];
    queue.submit(specs, &mut calls).unwrap();
    let mut kept: BTreeMap<String, Encoded> = BTreeMap::new();
    // Each run has a record of its own, because each was killed by itself.
    for place in 0..runs {
        queue.kill(RunId { job: JobId(1), place }, &mut calls);
    }
    let mut store = |calls: &mut Calls| {
        let (mut changes, mut continues) = (0, false);
        for call in calls.take() {
            match call {
                Call::Store { name, value } => drop(kept.insert(name, value)),
                Call::Expunge { name } => {
                    kept.remove(&name);
                    changes += 1;
                }
                Call::After { token, .. } => continues = token == NEXT_PART,
                _ => {}
            }
        }
        assert!(changes <= RECORDS_MAX + 1, "{changes}");
        (kept.clone(), continues)
    };
    store(&mut calls);
    queue.kill_all("2".parse().unwrap(), &mut calls);
    assert!(store(&mut calls).1);
    queue.woken(NEXT_PART, &mut calls);
    let (left, continues) = store(&mut calls);
    assert!(continues && left.len() > RECORDS_MAX as usize);

    // Another queue finds the rest after a crash.
    let mut queue = Queue::new(limits);
    queue.recover(left.into_iter().collect(), &mut calls).unwrap();
    assert_eq!(queue.jobs.keys().collect::<Vec<_>>(), [&JobId(2)]);
    while store(&mut calls).1 {
        queue.woken(NEXT_PART, &mut calls);
    }
    let left: Vec<String> = store(&mut calls).0.into_keys().collect();
    assert_eq!(left, ["job/0000000000000002", "next", "run/0000000000000002/00000000"]);
}

#[test]
fn oldest_ended_jobs_are_forgotten_when_there_are_too_many() {
    let limits = Limits { ended_max: 5, ..Limits::default() };
    let mut stage = Stage::new(1, move || Queue::new(limits))
        .agent("a", Resources::new().cpus(1.0).mem_mib(64));
    for _ in 0..9 {
        stage.visit(|queue, calls| queue.submit(vec![shell("sleep 1")], calls)).unwrap();
    }
    assert!(stage.until(HOUR, |queue| queue.open() == 0));
    stage.crash();
    let left: Vec<_> = stage.framework().jobs.keys().map(|id| id.0).collect();
    assert_eq!(left, [5, 6, 7, 8, 9]);
    let next = stage.visit(|queue, calls| queue.submit(vec![shell("true")], calls)).unwrap();
    assert_eq!(next, [JobId(10)], "no name is given twice");
}
