//! Settings of a queue, changes of waiting jobs, and what a restart keeps of them.

use api::agent::Agenting;
use api::master::{AgentState, AgentSummary};
use libproc::{Pid, Upid};
use sdk::{Call, Framework as _, Kept};
use types::{AgentId, Attributes, ResourceName};

use super::*;
use crate::job::{App, JobRecord};
use crate::queue::{Change, Settings, Why};

const JOB: JobId = JobId(1);

fn held(held: bool) -> Change {
    Change { held: Some(held), ..Change::default() }
}

/// Returns the values that the calls have stored.
fn stored(calls: &[Call]) -> Kept {
    let values = calls.iter().filter_map(|call| match call {
        Call::Store { name, value } => Some((name.clone(), value.clone())),
        _ => None,
    });
    let latest: BTreeMap<_, _> = values.collect();
    latest.into_iter().collect()
}

fn named(name: &str) -> Queue {
    Queue::new(Limits::default())
        .with_settings(Settings { name: Some(name.parse().unwrap()), ..Settings::default() })
}

#[test]
fn held_runs_wait_through_retries_and_restarts() {
    let mut stage = stage(1);
    let mut spec = array(10, "sleep 10; exit 1");
    spec.retries.most = 1;
    stage.visit(|queue, calls| queue.submit(vec![spec], calls).unwrap());
    assert!(stage.until(HOUR, |queue| queue.counts().1 == 8));
    let waiting = stage.visit(|queue, calls| queue.update(JOB, &held(true), calls));
    assert_eq!(waiting, Ok(2));
    stage.run(HOUR);
    stage.crash();
    stage.run(HOUR);
    let queue = stage.framework();
    assert_eq!((queue.counts(), queue.open()), ((0, 0), 10));
    let run = RunId { job: JOB, place: 9 };
    assert_eq!(queue.why(run), Some(Why::Held(JOB)));
    stage.visit(|queue, calls| queue.update(JOB, &held(false), calls).unwrap());
    assert!(stage.until(HOUR, |queue| queue.open() == 0));
    let late = stage.visit(|queue, calls| queue.update(JOB, &held(true), calls));
    assert_eq!(late, Err(Refused::NothingWaits(JOB)));
}

#[test]
fn hold_of_an_operator_is_stored_in_a_format_of_its_own() {
    let (mut queue, mut calls) = (Queue::new(Limits::default()), Calls::default());
    let mut spec = shell("true");
    spec.task.run_as = Some("ann".to_owned());
    queue.submit(vec![spec], &mut calls).unwrap();
    for is_held in [true, false] {
        queue.update(JOB, &held(is_held), &mut calls).unwrap();
        let all = calls.take();
        assert_eq!(stored(&all).take_all_up_to::<JobRecord, 2>("job/").is_err(), is_held);
        queue = Queue::new(Limits::default());
        queue.on_restored(stored(&all), &mut calls).unwrap();
        assert_eq!(queue.job(JOB).unwrap().is_held_by_operator, is_held);
    }
}

#[test]
fn dependency_on_runs_of_an_array_names_the_whole_job() {
    let (mut queue, mut calls) = (Queue::new(Limits::default()), Calls::default());
    queue.submit(vec![keyed("my_array", &[]), keyed("1_2", &[])], &mut calls).unwrap();
    let mut after = |name: &str| {
        let specs = vec![keyed("beside", &[]), keyed("next", &[name])];
        queue.submit(specs, &mut calls)
    };
    for (runs, job) in
        [("1_1", "1"), ("1_[1-3]", "1"), ("my_array_*", "my_array"), ("beside_7", "beside")]
    {
        assert_eq!(after(runs), Err(Refused::AfterRuns { runs: runs.into(), job: job.into() }));
    }
    assert_eq!(after("9_1"), Err(Refused::NoSuchJob("9_1".into())));
    assert!(after("1_2").is_ok(), "a key can look like a run");
}

#[test]
fn job_keeps_the_user_of_a_removed_application() {
    let (mut queue, mut calls) = (Queue::new(Limits::default()), Calls::default());
    let app = App { id: "a".to_owned(), run_as: Some("ann".to_owned()), ..App::default() };
    queue.put_app(app, &mut calls).unwrap();
    queue.submit(vec![Spec { app: "a".to_owned(), ..shell("true") }], &mut calls).unwrap();
    queue.remove_app("a", &mut calls);
    assert_eq!(queue.user_of(JOB), Some("ann"));
}

#[test]
fn hold_outlasts_a_dependency() {
    let mut stage = stage(1);
    let second = Spec { held: true, ..keyed("second", &["first"]) };
    submit(&mut stage, vec![keyed("first", &[]), second]);
    stage.run(HOUR);
    assert_eq!(stage.framework().open(), 1);
}

#[test]
fn earlier_releases_refuse_the_jobs_that_they_would_misread() {
    let is_read = |mut queue: Queue, spec: Spec| {
        let mut calls = Calls::default();
        queue.submit(vec![spec], &mut calls).unwrap();
        stored(&calls.take()).take_all::<JobRecord>("job/").is_ok()
    };
    let plain = || Queue::new(Limits::default());
    assert!(is_read(plain(), shell("true")));
    assert!(!is_read(named("bio"), shell("true")));
    for field in [json!({"held": true}), json!({"chdir": "/a"}), json!({"output": "/a"})] {
        let mut job = field.clone();
        job["command"] = json!({"Shell": "true"});
        let spec = serde_json::from_value(job).unwrap();
        assert!(!is_read(plain(), spec), "{field}");
    }
}

#[test]
fn jobs_keep_their_task_ids_when_the_queue_gets_another_name() {
    let (mut queue, mut all) = (Queue::new(Limits::default()), Vec::new());
    let mut calls = Calls::default();
    for name in ["bio", "chem", "last"] {
        queue.submit(vec![shell("true")], &mut calls).unwrap();
        all.extend(calls.take());
        queue = named(name);
        queue.on_restored(stored(&all), &mut calls).unwrap();
    }
    let room = Resources::new().cpus(4.0).mem_mib(4_096);
    queue.on_offers(vec![sdk::testing::offer("agent", room)], &mut calls);
    let calls = calls.take();
    let tasks = calls.iter().flat_map(Call::tasks);
    let ids: Vec<&str> = tasks.map(|task| task.task_id.as_str()).collect();
    assert_eq!(ids, ["job-1-0-0", "bio-job-2-0-0", "chem-job-3-0-0"]);
}

#[test]
fn time_limits_apply_to_submissions_and_changes() {
    let mut calls = Calls::default();
    for (default_timeout, expected) in [(Some(HOUR), HOUR), (None, 2 * HOUR)] {
        let mut queue = Queue::new(Limits::default()).with_settings(Settings {
            default_timeout,
            max_timeout: Some(2 * HOUR),
            ..Settings::default()
        });
        queue.submit(vec![shell("true")], &mut calls).unwrap();
        assert_eq!(Queue::requests(&queue)[0].time_limit, Some(expected));
        let (wanted, most) = (3 * HOUR, 2 * HOUR);
        let mut long = shell("true");
        long.task.timeout = Some(wanted);
        let refused = Refused::Timeout { wanted, most };
        assert_eq!(queue.submit(vec![long], &mut calls), Err(refused.clone()));
        let longer = Change { timeout: Some(wanted), ..Change::default() };
        assert_eq!(queue.update(JOB, &longer, &mut calls), Err(refused));
    }
}

#[test]
fn changed_job_is_requested_with_its_new_needs_and_priority() {
    let (mut queue, mut calls) = (Queue::new(Limits::default()), Calls::default());
    let mut second = shell("true");
    second.keep_on_one_numa_node();
    let specs = vec![shell("true"), second];
    queue.submit(specs, &mut calls).unwrap();
    let mut change = Change {
        priority: Some(-1),
        amounts: vec![(ResourceName::CPUS, "2.5".parse().unwrap())],
        ..Change::default()
    };
    assert_eq!(queue.update(JobId(2), &change, &mut calls), Ok(1));
    change.priority = Some(99);
    assert!(queue.update(JobId(2), &change, &mut calls).is_err());
    let requests = Queue::requests(&queue);
    assert_eq!((requests.len(), &*requests[0].name), (2, "job 2"));
    assert_eq!(requests[0].need, Resources::new().cpus(2.5).mem_mib(32));
    let numa = "numa_cpus:AT_LEAST:3".parse().unwrap();
    assert_eq!(requests[0].constraints, [numa]);
}

#[test]
fn usage_counts_running_and_ended_attempts_and_survives_a_restart() {
    let mut stage = stage(1);
    let of = |user: &str, line: &str| Spec { user: user.to_owned(), ..array(2, line) };
    let specs = vec![of("ann", "sleep 1800"), of("bob", "sleep 9000")];
    stage.visit(|queue, calls| queue.submit(specs, calls).unwrap());
    stage.run(HOUR);
    stage.crash();
    let usage = stage.visit(|queue, calls| queue.usage(0, calls.now_ms()));
    let tenths = |hours: f64| (hours * 10.0).round() as u64;
    let sums = usage.iter().map(|it| (&*it.user, it.used));
    let sums = sums.map(|(user, used)| (user, used.attempts, tenths(used.cpu_hours)));
    assert_eq!(sums.collect::<Vec<_>>(), [("ann", 2, 10), ("bob", 2, 20)]);
}

#[test]
fn jobs_wait_for_absent_agents_but_not_for_machines_that_do_not_exist() {
    let agent = |name: &str, state, total: &str| AgentSummary {
        agent_id: AgentId::new(name).unwrap(),
        hostname: name.to_owned(),
        pid: Pid::<Agenting>::assume(Upid::new(api::AGENT, ([127, 0, 0, 1], 1).into()).unwrap()),
        state,
        total: total.parse().unwrap(),
        used: Resources::new(),
        offered: Resources::new(),
        attributes: Attributes::default(),
        tasks: 0,
        registered_ms: 0,
        condition: Default::default(),
    };
    let (mut queue, mut calls) = (Queue::new(Limits::default()), Calls::default());
    queue.set_agents(vec![
        agent("a", AgentState::Active, "cpus:8;mem:999"),
        agent("b", AgentState::Active, "cpus:2;mem:999"),
        agent("c", AgentState::Drained, "cpus:8;mem:999;gpus:1"),
    ]);
    let mut submit = |need: &str, nodes: u32, runs: u32| {
        let mut spec = array(runs, "true");
        (spec.task.need, spec.nodes) = (need.parse().unwrap(), nodes);
        queue.submit(vec![spec], &mut calls).map(drop)
    };
    assert_eq!(submit("cpus:1;gpus:1", 0, 1), Ok(()));
    assert!(submit("cpus:1;gpus:2", 0, 1).is_err());
    assert_eq!(submit("cpus:4", 2, 4), Ok(()));
    let too_few = |nodes, agents| Err(Refused::Machines { nodes, agents });
    assert_eq!(submit("cpus:4", 2, 8), too_few(2, 0));
    assert_eq!(submit("cpus:4", 3, 3), too_few(3, 2));
}
