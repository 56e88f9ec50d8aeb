//! Tests requests for tasks: offers that fit them, and explanations why they wait.

use api::agent::RunTask;
use api::explain::{ExplainQuery, Explanation};
use api::master::{Decline, Explain, SetRequests};
use api::scheduler::{Offers, Rescind, Update};
use test_rig::assert_contains;
use types::{Filters, FrameworkId, REQUEST_LABEL, Resources, TaskRequest, TaskState};

use crate::world::*;

fn request(name: &str, cpus: f64, count: u32) -> TaskRequest {
    TaskRequest::new(name, Resources::new().cpus(cpus).mem_mib(128), count)
}

fn set(framework_id: &FrameworkId, requests: Vec<TaskRequest>) -> SetRequests {
    SetRequests { framework_id: framework_id.clone(), requests }
}

/// Returns what the master explains about a name. Empty: everything that waits.
async fn explain(world: &World, name: &str) -> Result<Vec<Explanation>, String> {
    let query = ExplainQuery {
        name: (!name.is_empty()).then(|| name.to_owned()),
        ..ExplainQuery::default()
    };
    world.node.ask(&world.master, Explain { query }).await.unwrap()
}

async fn summary(world: &World, name: &str) -> String {
    let explained = explain(world, name).await;
    explained.unwrap().remove(0).summary
}

#[test]
fn requested_tasks_are_offered_their_resources() {
    world(|world| async move {
        let (mut scheduler, id) = world.scheduler("jobs").await;
        let waiting = vec![request("job 1", 1.0, 3)];
        scheduler.say(&world.master, set(&id, waiting.clone()));
        scheduler.said().await;
        assert_eq!(
            summary(&world, "").await,
            "no agent is registered: start one with `tepui agent`"
        );
        let (mut agent, _) = world.agent("agent").await;
        let offer = scheduler.expect::<Offers>().await.offers.remove(0);
        let offered = offer.request.clone().unwrap();
        assert_eq!((&*offered.request, offered.count), ("job 1", 3));
        assert_eq!(offer.resources.to_string(), "cpus:3; mem:384");
        // Two of the three tasks are launched: there is room for the last one.
        let tasks = ["a", "b"].map(|name| {
            let mut task = task(name, &offer);
            task.labels = task.labels.with(REQUEST_LABEL, "job 1");
            task
        });
        world.accept(&scheduler, &id, &[&offer], tasks.into());
        for _ in 0..2 {
            agent.expect::<RunTask>().await;
        }
        let offer = scheduler.expect::<Offers>().await.offers.remove(0);
        assert_eq!(offer.request.as_ref().unwrap().count, 1);
        let explained = explain(&world, "1").await.unwrap().remove(0);
        assert_eq!((explained.running, explained.waiting), (2, 1));
        let decline = Decline {
            framework_id: id.clone(),
            offer_ids: vec![offer.id.clone()],
            filters: Filters::default(),
        };
        scheduler.say(&world.master, decline);
        scheduler.say(&world.master, set(&id, Vec::new()));
        scheduler.expect_nothing(SECOND * 60).await;
        let explained = explain(&world, "job 1").await.unwrap().remove(0);
        assert_eq!(explained.summary, "none of its tasks waits");
    });
}

#[test]
fn new_tasks_get_offers_after_a_refusal() {
    world(|world| async move {
        let (_agent, _) = world.agent("agent").await;
        let (mut scheduler, id) = world.scheduler("jobs").await;
        let offer = scheduler.expect::<Offers>().await.offers.remove(0);
        let decline = |offer: &types::Offer| Decline {
            framework_id: id.clone(),
            offer_ids: vec![offer.id.clone()],
            filters: Filters::refuse(SECOND * 3_600),
        };
        scheduler.say(&world.master, decline(&offer));
        scheduler.say(&world.master, set(&id, vec![request("job 1", 1.0, 1)]));
        let offer = scheduler.expect::<Offers>().await.offers.remove(0);
        scheduler.say(&world.master, decline(&offer));
        scheduler.said().await;
        let why = summary(&world, "job 1").await;
        assert_contains!(
            why,
            "was declined by the framework, although there is room; the next offer follows in "
        );
        scheduler.say(&world.master, set(&id, vec![request("job 1", 1.0, 2)]));
        let offer = scheduler.expect::<Offers>().await.offers.remove(0);
        assert_eq!(offer.request.unwrap().count, 2);
    });
}

#[test]
fn invalid_requests_are_ignored() {
    world(|world| async move {
        let (_agent, _) = world.agent("agent").await;
        let (mut scheduler, id) = world.scheduler("jobs").await;
        scheduler.expect::<Offers>().await;
        let foreign = TaskRequest { role: "other".parse().unwrap(), ..request("job 1", 1.0, 1) };
        let empty = TaskRequest::new("job 1", Resources::new(), 1);
        let many = vec![request("job 1", 1.0, 1); 101];
        for requests in [vec![foreign], vec![empty], many] {
            scheduler.say(&world.master, set(&id, requests));
        }
        let other = FrameworkId::new("other").unwrap();
        scheduler.say(&world.master, set(&other, vec![request("job 1", 1.0, 1)]));
        scheduler.expect_nothing(SECOND).await;
        assert!(explain(&world, "job 1").await.is_err());
    });
}

#[test]
fn full_agent_and_ended_tasks_are_explained() {
    world(|world| async move {
        let mut running = Running::new(&world).await;
        let (scheduler, id) = world.scheduler("jobs").await;
        scheduler.say(&world.master, set(&id, vec![request("job 7", 4.0, 1)]));
        scheduler.said().await;
        let explained = explain(&world, "7").await.unwrap().remove(0);
        let expected = "needs 4 cpus and 128 MB of memory, but the only agent is full: host needs 1 more free cpu";
        assert_eq!(explained.summary, expected);
        assert!(!explained.impossible);
        let remedies = explained.remedies.iter().map(|remedy| &*remedy.code);
        assert_eq!(remedies.collect::<Vec<_>>(), ["WAIT", "SMALLER_TASKS"]);
        let task = summary(&world, "t").await;
        assert!(task.starts_with("is running on host for "), "{task}");
        let of = (&running.framework_id, "t");
        world.update(&running.agent, &running.agent_id, of, TaskState::Failed);
        running.scheduler.skip_to::<Update>().await;
        let explained = explain(&world, "t").await.unwrap().remove(0);
        assert!(explained.summary.starts_with("has failed"), "{explained}");
        let unknown = explain(&world, "nothing").await.unwrap_err();
        assert_contains!(unknown, "nothing that waits or has run is called nothing");
    });
}

#[test]
fn constraints_on_tasks_of_other_frameworks_are_met_and_explained() {
    world(|world| async move {
        let running = Running::new(&world).await;
        let (mut scheduler, id) = world.scheduler("services").await;
        let web = TaskRequest {
            constraints: vec!["hostname:WITHOUT:t".parse().unwrap()],
            ..TaskRequest::new("app /web", Resources::new().cpus(0.5), 1)
        };
        scheduler.say(&world.master, set(&id, vec![web]));
        scheduler.said().await;
        let why = summary(&world, "web").await;
        assert!(why.ends_with("but the only agent has a task t"), "{why}");
        let of = (&running.framework_id, "t");
        world.update(&running.agent, &running.agent_id, of, TaskState::Finished);
        let offer = scheduler.expect::<Offers>().await.offers.remove(0);
        let offered = offer.request.unwrap();
        assert_eq!((&*offered.request, offered.checked.len()), ("app /web", 1));
    });
}

#[test]
fn gang_waits_for_enough_machines() {
    world(|world| async move {
        let (mut scheduler, id) = world.scheduler("jobs").await;
        let gang = TaskRequest {
            gang: true,
            constraints: vec!["@agent:MAX_PER:1".parse().unwrap()],
            ..request("job 1", 1.0, 3)
        };
        scheduler.say(&world.master, set(&id, vec![gang]));
        scheduler.said().await;
        let _two = (world.agent("a").await, world.agent("b").await);
        let explained = explain(&world, "1").await.unwrap().remove(0);
        let text = "there is room for 2 of 3 tasks, and they start together";
        assert_eq!(explained.summary, text);
        assert!(explained.impossible);
        scheduler.expect_nothing(SECOND).await;
        let (third, _) = world.agent("c").await;
        assert_eq!(scheduler.expect::<Offers>().await.offers.len(), 3);
        third.end().await;
        for _ in 0..3 {
            scheduler.expect::<Rescind>().await;
        }
    });
}
