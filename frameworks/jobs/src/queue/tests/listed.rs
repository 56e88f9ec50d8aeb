//! The requests of a queue with more groups of runs than the master takes.

use sdk::testing::offer;
use sdk::{Call, Framework, merge_requests};
use types::{MAX_REQUESTS, TaskRequest};

use super::*;
use crate::queue::requests::NEXT_PAGE;

fn gpu_job(mem_mib: u64, user: u64) -> Spec {
    let mut spec = shell("train");
    spec.task.need = format!("cpus:1;gpus:1;mem:{mem_mib}").parse().unwrap();
    spec.user = format!("user-{user}");
    spec
}

fn queue_with(specs: impl IntoIterator<Item = Spec>) -> (Queue, Calls) {
    let (mut queue, mut calls) = (Queue::new(Limits::default()), Calls::default());
    let specs = specs.into_iter().collect();
    queue.submit(specs, &mut calls).unwrap();
    (queue, calls)
}

/// Returns the requests as the master gets them.
fn sent(queue: &Queue) -> Vec<TaskRequest> {
    merge_requests(Framework::requests(queue, &Calls::default()).unwrap())
}

#[test]
fn small_job_starts_behind_5000_kinds_of_gpu_jobs() {
    for users in [1, 30, 500] {
        let gpu_jobs = (0..5_000).map(|number| gpu_job(9_000 - number, number % users));
        let mut small = shell("true");
        small.user = "user-0".to_owned();
        let (mut queue, mut calls) = queue_with(gpu_jobs.chain([small]));
        let requests = sent(&queue);
        assert_eq!(requests.len(), MAX_REQUESTS);
        assert_eq!(requests[0].name, "job 1", "the order is kept");
        assert!(requests.iter().any(|it| it.name == "job 5001"));
        assert_eq!(requests.iter().map(|it| it.count).sum::<u32>(), 5_001);
        let room = offer("agent", Resources::new().cpus(8.0).mem_mib(16_384));
        assert_eq!(queue.fill(&room, &mut calls).tasks.len(), 1);
    }
}

#[test]
fn arrays_at_their_limit_leave_the_list_to_others() {
    let limited = Spec { at_once: 1, ..array(3, "sleep 9") };
    let (mut queue, mut calls) = queue_with(vec![limited; 400]);
    let room = offer("agent", Resources::new().cpus(50.0).mem_mib(16_384));
    while sent(&queue)[0].waits_for.is_none() {
        assert_ne!(queue.fill(&room, &mut calls).tasks.len(), 0);
    }
    assert_eq!(queue.counts(), (800, 400));
    let counts: Vec<u32> = sent(&queue).iter().map(|it| it.count).collect();
    assert_eq!(counts, [800], "the master knows that runs wait");
}

#[test]
fn jobs_that_no_other_covers_are_listed_in_turns() {
    let on_host = |number: u32| {
        let mut spec = shell("true");
        spec.task.constraints = vec![format!("hostname:IS:n{number}").parse().unwrap()];
        spec
    };
    let (mut queue, mut calls) = queue_with((0..300).map(on_host));
    queue.on_agents(Vec::new(), &mut calls);
    let mut seen = std::collections::BTreeSet::new();
    for _ in 0..6 {
        let requests = sent(&queue);
        assert_eq!(requests[0].name, "job 1");
        let startable = requests.into_iter().filter(|it| it.waits_for.is_none());
        seen.extend(startable.map(|it| it.name));
        let is_timer = |call: &Call| matches!(call, Call::After { token: NEXT_PAGE, .. });
        assert!(calls.take().iter().any(is_timer));
        queue.on_timer(NEXT_PAGE, &mut calls);
    }
    assert_eq!(seen.len(), 300);
}

/// Returns the jobs whose runs the queue launches on an offer of 4 CPUs to a role.
fn launched_on(
    queue: &mut Queue,
    calls: &mut Calls,
    role: &str,
    request: serde_json::Value,
) -> Vec<u64> {
    let mut offer = offer("n1", Resources::new().cpus(4.0).mem_mib(4_096));
    (offer.role, offer.request) = (role.parse().unwrap(), serde_json::from_value(request).unwrap());
    calls.take();
    queue.on_offers(vec![offer], calls);
    let calls = calls.take();
    let runs = calls.iter().flat_map(Call::tasks).filter_map(|task| RunId::of_task(&task.task_id));
    runs.map(|(run, _)| run.job.0).collect()
}

#[test]
fn offer_for_several_runs_goes_to_the_user_of_its_request() {
    let of = |user: &str, runs| Spec { user: user.to_owned(), ..array(runs, "true") };
    let (mut queue, mut calls) = queue_with([of("ann", 9), of("bob", 2), of("bob", 9)]);
    let accounts = sent(&queue).into_iter().map(|it| (it.account.unwrap(), it.count));
    assert!(accounts.eq([("ann".to_owned(), 9), ("bob".to_owned(), 11)]));
    let mut launched =
        || launched_on(&mut queue, &mut calls, "*", json!({"request": "job 2", "count": 4}));
    assert_eq!((launched(), launched()), (vec![2, 2, 3, 3], vec![3; 4]));
}

#[test]
fn jobs_only_use_their_role_and_wait_if_the_queue_loses_it() {
    let bio: types::Role = "bio".parse().unwrap();
    let settings =
        crate::queue::Settings { roles: [(bio.clone(), Vec::new())].into(), ..Default::default() };
    let (mut queue, mut calls) =
        (Queue::new(Limits::default()).with_settings(settings), Calls::default());
    let specs = vec![array(9, "true"), Spec { role: Some(bio.clone()), ..array(9, "true") }];
    queue.submit(specs, &mut calls).unwrap();
    assert_eq!(launched_on(&mut queue, &mut calls, "bio", json!(null)), [2; 4]);
    assert_eq!(launched_on(&mut queue, &mut calls, "*", json!(null)), [1; 4]);
    assert!(sent(&queue).iter().any(|request| request.role == bio));
    let queue = queue.with_settings(Default::default());
    assert!(
        sent(&queue).iter().all(|request| request.role.is_any()),
        "the master would drop the list"
    );
    assert_eq!(queue.why(RunId { job: JobId(2), place: 8 }), Some(crate::queue::Why::Role(bio)));
}
