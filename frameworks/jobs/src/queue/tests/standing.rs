//! What the queue tells about a job must agree with what it then does.

use sdk::Framework as _;
use sdk::testing::{offer, update};
use types::{Priority, TITLE_LABEL, TaskId};

use super::*;
use crate::queue::{Change, Standing, Why};
use crate::spec::Part;

fn queue_with(specs: &[Spec]) -> (Queue, Calls) {
    let (mut queue, mut calls) = (Queue::new(Limits::default()), Calls::default());
    queue.submit(specs.to_vec(), &mut calls).unwrap();
    (queue, calls)
}

fn standing(queue: &Queue, target: &str, calls: &Calls) -> Standing {
    queue.standing(target.parse().unwrap(), calls).unwrap()
}

/// Launches all runs that may start. Returns their tasks in the order of their launch.
fn launch_all(queue: &mut Queue, calls: &mut Calls) -> Vec<types::TaskInfo> {
    let room = offer("agent", Resources::new().cpus(1_000.0).mem_mib(1_000_000));
    let tasks = queue.fill(&room, calls).tasks;
    tasks.into_iter().map(|task| calls.describe(task, &room)).collect()
}

/// Returns the jobs of the runs of the same user that start before the first run of a job.
fn started_before(mut queue: Queue, job: JobId, calls: &mut Calls) -> Vec<JobId> {
    let tasks = launch_all(&mut queue, calls);
    let jobs = tasks.iter().map(|task| RunId::of_task(&task.task_id).unwrap().0.job);
    let jobs: Vec<JobId> = jobs.collect();
    let before = &jobs[..jobs.iter().position(|it| *it == job).expect("the job starts")];
    let user = |id: &JobId| &queue.jobs[id].spec.user;
    before.iter().filter(|other| user(other) == user(&job)).copied().collect()
}

fn random_job() -> impl Strategy<Value = Spec> {
    let priority = prop_oneof![Just(-20_i8), Just(-19), Just(0), Just(0), Just(3)];
    let urgency = prop_oneof![4 => Just(Priority::Normal), 1 => Just(Priority::High)];
    (0..2, 1_u32..5, 1_u8..3, priority, urgency).prop_map(
        |(user, runs, cpus, priority, urgency)| {
            let mut spec = Spec { user: format!("user-{user}"), priority, ..array(runs, "true") };
            (spec.task.need, spec.task.urgency) = (Resources::new().cpus(cpus.into()), urgency);
            spec
        },
    )
}

proptest! {
    #[test]
    fn runs_ahead_start_first_and_the_advised_priority_passes_them(
        specs in proptest::collection::vec(random_job(), 1..12),
        chosen in any::<prop::sample::Index>(),
    ) {
        let job = JobId(chosen.index(specs.len()) as u64 + 1);
        let changed = |priority| {
            let (mut queue, mut calls) = queue_with(&specs);
            queue.update(job, &Change { priority, ..Change::default() }, &mut calls).unwrap();
            (queue, calls)
        };
        let before = |priority| {
            let (queue, mut calls) = changed(priority);
            started_before(queue, job, &mut calls)
        };
        let (queue, calls) = queue_with(&specs);
        let (mut jobs, fewest) = (before(None), before(Some(-20)).len());
        let Some(ahead) = standing(&queue, &job.to_string(), &calls).ahead else {
            prop_assert_eq!(jobs, []);
            return Ok(());
        };
        prop_assert_eq!(ahead.runs, jobs.len() as u64);
        let (priority, passed) = ahead.overtaking.unzip();
        prop_assert_eq!(before(priority).len(), fewest, "no priority passes more runs");
        prop_assert_eq!(passed, Some(ahead.runs - fewest as u64).filter(|runs| *runs > 0));
        jobs.dedup();
        prop_assert_eq!(&ahead.jobs[..], &jobs[..jobs.len().min(3)]);
        prop_assert_eq!(ahead.has_more_jobs, jobs.len() > 3);

        // The master offers room for one task of the request.
        let gets_room = |priority| {
            let (mut queue, mut calls) = changed(priority);
            let request = standing(&queue, &job.to_string(), &calls).request.unwrap();
            let request = serde_json::from_value(json!({"request": request, "count": 1})).unwrap();
            let need = queue.jobs[&job].spec.task.need.clone();
            queue.fill(&Offer { request: Some(request), ..offer("agent", need) }, &mut calls);
            queue.jobs[&job].active == 1
        };
        prop_assert_eq!(gets_room(None), !ahead.take_its_room);
        prop_assert!(fewest > 0 || gets_room(priority));
    }
}

#[test]
fn run_of_an_array_is_behind_the_earlier_ones() {
    let (queue, calls) = queue_with(&[array(100, "true"), shell("true")]);
    assert_eq!(standing(&queue, "1", &calls).ahead, None);
    let ahead = standing(&queue, "1_80", &calls).ahead.unwrap();
    assert_eq!((ahead.runs, ahead.jobs, ahead.overtaking), (79, vec![JobId(1)], None));
    let last = standing(&queue, "2", &calls);
    assert_eq!((last.waiting, last.request.as_deref()), (1, Some("job 1")));
    assert_eq!(last.ahead.unwrap().overtaking, Some((-1, 100)));
    assert_eq!(queue.standing("1_101".parse().unwrap(), &calls), None);
}

#[test]
fn array_at_its_limit_takes_the_room_of_a_later_job() {
    let mut larger = shell("true");
    larger.task.need = Resources::new().cpus(2_000.0);
    let (mut queue, mut calls) = queue_with(&[Spec { at_once: 2, ..array(5, "true") }, larger]);
    launch_all(&mut queue, &mut calls);
    let ahead = standing(&queue, "2", &calls).ahead.unwrap();
    assert_eq!((ahead.runs, ahead.take_its_room), (3, true));
}

#[test]
fn stalled_jobs_are_listed_with_their_reasons() {
    let after = |all: &[(u64, On)]| {
        let after = all.iter().map(|(job, on)| After { job: JobRef::Id(JobId(*job)), on: *on });
        Spec { after: after.collect(), ..shell("true") }
    };
    let (mut queue, mut calls) = queue_with(&[shell("true"), Spec { held: true, ..shell("true") }]);
    let later = [
        after(&[(1, On::Success)]),
        after(&[(1, On::Failure)]),
        after(&[(1, On::Any), (2, On::Any)]),
        after(&[(1, On::Success), (2, On::Any), (3, On::Success)]),
    ];
    for job in &later {
        queue.submit(vec![job.clone()], &mut calls).unwrap();
    }
    let stalled = queue.stalled(&calls).jobs;
    let lines = stalled.iter().map(|it| format!("{} {}", it.target, it.why.as_ref().unwrap()));
    let expected = [
        "2 is held until `tepui jobs release 2`",
        "3 waits for job 1 to succeed",
        "4 waits for job 1 to fail",
        "5 waits for the jobs 1, 2 to end",
        "6 waits for the jobs 1, 3 to succeed, and for job 2 to end",
    ];
    assert_eq!(lines.collect::<Vec<_>>(), expected);
    assert_eq!(queue.requests()[1].waits_for.as_deref(), Some("job 1 to succeed"));

    queue.update(JobId(2), &Change { held: Some(false), ..Change::default() }, &mut calls).unwrap();
    assert!(matches!(standing(&queue, "2", &calls).why, Some(Why::Resources { .. })));
    queue.submit(vec![later[0].clone(); 100], &mut calls).unwrap();
    let stalled = queue.stalled(&calls);
    assert_eq!((stalled.jobs.len(), stalled.more), (100, 4));
}

#[test]
fn runs_on_an_unreachable_agent_end_as_announced() {
    let once = Spec { at_most_once: true, ..shell("true") };
    let (mut queue, mut calls) =
        queue_with(&[array(3, "true"), once, shell("true"), shell("true"), shell("true")]);
    let tasks = launch_all(&mut queue, &mut calls);
    queue.kill_all("3".parse().unwrap(), &mut calls);
    queue.run_mut(RunId { job: JobId(4), place: 0 }).unwrap().losses = 10;
    for task in &tasks[1..] {
        queue.on_update(update(&task.task_id, TaskState::Unreachable), &mut calls);
    }
    queue.on_update(update(&TaskId::new("job-5-0-0").unwrap(), TaskState::Running), &mut calls);
    let later = queue.unreachable(RunId { job: JobId(2), place: 0 }, 60_000);
    assert_eq!(later.unwrap().within_ms, 240_000);
    let array = standing(&queue, "1", &calls);
    let text = "localhost is unreachable: unless it returns, run 1_2 and 1 more are repeated within 5 minutes, \
                or when an operator runs `tepui admin gone agent`";
    assert_eq!((array.running, array.unreachable[0].to_string().as_str()), (1, text));
    let shown = queue.show_for(array.target, 1, &calls).unwrap();
    assert!(shown.run[1].reason.as_ref().unwrap().contains("run 1_3 is repeated within 5 minutes"));

    let stalled = queue.stalled(&calls).jobs;
    let outcomes: Vec<_> = stalled.iter().map(|it| it.unreachable[0].outcome).collect();
    assert_eq!(outcomes, [None, Some(Outcome::Lost), Some(Outcome::Killed), Some(Outcome::Lost)]);
    queue.limits.patience = Duration::ZERO;
    for announced in stalled.iter().map(|it| &it.unreachable[0]) {
        let id = queue.runs_of(announced.first)[0];
        queue.woken(id.token(), &mut calls);
        let run = queue.run(id).unwrap();
        assert_eq!((run.active(), run.over().map(|it| it.outcome)), (None, announced.outcome));
    }
}

#[test]
fn tasks_have_the_names_of_their_runs() {
    let array = Spec { array: Some(Array { first: 24, last: 24 }), ..shell("true") };
    let (mut queue, mut calls) = queue_with(&[array, shell("true")]);
    let tasks = launch_all(&mut queue, &mut calls);
    let titles: Vec<_> = tasks.iter().map(|task| task.labels.get(TITLE_LABEL)).collect();
    assert_eq!(titles, [Some("job 1_24"), Some("job 2")]);
}

#[test]
fn range_kills_only_its_runs() {
    let (mut queue, mut calls) = queue_with(&[array(9, "true")]);
    let mut kill =
        |first, last, step| queue.kill_range(JobId(1), Part { first, last, step }, &mut calls);
    assert_eq!([kill(7, 5, 1), kill(1, 5, 0), kill(0, 1_000, 1), kill(0, u32::MAX, 1)], [None; 4]);
    assert_eq!(
        [kill(0, 6, 3), kill(6, 1_005, 1), kill(u32::MAX, u32::MAX, 9)],
        [2, 3, 0].map(Some)
    );
    let left: Vec<u32> = queue.jobs[&JobId(1)].queued().map(|run| run.place + 1).collect();
    assert_eq!(left, [1, 2, 4, 5]);
}
