//! Tests of reservations and volumes: frameworks and operators change them, agents confirm the changes.

use api::agent::{Convert, RunTask};
use api::claims::{VolumeSource, Wanted, WantedVolume};
use api::master::Claim;
use api::master::{Accept, ConversionOutcome, Converted, Decline, GetFrameworkPage, GetHoldings};
use api::master::{GetHoldingsPage, ReconcileOperation, ReconcileOperations, Reregister};
use api::scheduler::{Offers, UpdateOperation};
use mesos_api::convert::{Checks, TaskMount, describe};
use types::{AgentId, AgentInfo, Filters, FrameworkId, FrameworkInfo, Offer, Operation};
use types::{OperationId, OperationState, OperationStatus, Reservation, Resources, Role, TaskInfo};

use crate::world::*;

pub(crate) fn reserved(text: &str) -> Resources {
    let plain: Resources = text.parse().unwrap();
    let reservation = Reservation::dynamic(Role::new("db").unwrap(), None);
    plain.push_reservation(&reservation).unwrap()
}

fn reserve(resources: &str) -> Operation {
    Operation::Reserve { resources: reserved(resources) }
}

fn release(resources: &str) -> Operation {
    Operation::Unreserve { resources: reserved(resources) }
}

fn of_role(name: &str) -> FrameworkInfo {
    framework_info(name).role(Role::new("db").unwrap())
}

/// Returns the answer of an agent whose resources were `total`.
pub(crate) fn answer(agent_id: &AgentId, convert: &Convert, total: &mut Resources) -> Converted {
    let conversion = convert.operation.conversion().unwrap().unwrap();
    let after = &*total - &conversion.consumed + &conversion.converted;
    *total = after.clone();
    Converted {
        agent_id: agent_id.clone(),
        outcome: ConversionOutcome {
            number: convert.number,
            framework_id: convert.framework_id.clone(),
            operation_id: convert.operation_id.clone(),
            error: None,
            dropped: false,
        },
        total: after,
    }
}

impl World {
    /// Accepts an offer with these operations, whose ids are their numbers, beginning with 0.
    fn operate(
        &self,
        scheduler: &Scheduler,
        framework_id: &FrameworkId,
        offer: &Offer,
        operations: Vec<Operation>,
    ) {
        let ids = 0..operations.len();
        let accept = Accept {
            framework_id: framework_id.clone(),
            offer_ids: vec![offer.id.clone()],
            operation_ids: ids.map(|id| Some(id_of(id))).collect(),
            operations,
            filters: Filters::default(),
        };
        scheduler.say(&self.master, accept);
    }
}

fn id_of(number: usize) -> OperationId {
    OperationId::new(number.to_string()).unwrap()
}

async fn told(scheduler: &mut Scheduler) -> (String, OperationState, OperationStatus) {
    let status = scheduler.pick::<UpdateOperation>().await.status;
    (status.operation_id.to_string(), status.state, status)
}

/// Waits until the resources are offered.
async fn offered(scheduler: &mut Scheduler, resources: &Resources) {
    while scheduler.pick::<Offers>().await.offers[0].resources != *resources {}
}

#[test]
fn framework_reserves_and_launches_with_one_call() {
    world(|world| async move {
        let (mut agent, agent_id) = world.agent("agent").await;
        let (mut scheduler, id) = world.scheduler_of("framework", of_role("framework")).await;
        let offer = scheduler.expect::<Offers>().await.offers.remove(0);
        let resources = reserved("cpus:2;mem:512");
        let task = TaskInfo { resources: resources.clone(), ..task("t", &offer) };
        let launch = Operation::Launch { tasks: vec![task] };
        let operations = vec![reserve("cpus:2;mem:512"), launch, reserve("cpus:1")];
        world.operate(&scheduler, &id, &offer, operations);
        let (first, second) = (agent.expect::<Convert>().await, agent.expect::<RunTask>().await);
        assert_eq!(first.framework_id, Some(id.clone()));
        assert_eq!(second.task.resources, resources);
        let third = agent.expect::<Convert>().await;
        let mut total = agent_info().resources;
        for convert in [&first, &third] {
            agent.say(&world.master, answer(&agent_id, convert, &mut total));
        }
        let (operation, state, status) = told(&mut scheduler).await;
        assert_eq!((operation.as_str(), state), ("0", OperationState::Finished));
        assert_eq!(status.converted, resources);
        assert_eq!(told(&mut scheduler).await.0, "2");
        // The unused reservation is offered at once, because the framework has not declined it.
        let offers = scheduler.pick::<Offers>().await.offers;
        assert!(offers[0].resources.contains(&reserved("cpus:1")));
        let held = scheduler.ask(&world.master, GetHoldings {}).await;
        // Resources with the same reservation are listed together.
        let [held] = &held[0].holdings[..] else {
            panic!("{held:?}");
        };
        assert_eq!(held.holding.resources, reserved("cpus:3;mem:512"));
        assert_eq!(held.tasks.len(), 1);
        // Another role only gets the rest.
        let (mut other, _) = world.scheduler("other").await;
        let decline = Decline {
            framework_id: id,
            offer_ids: vec![offers[0].id.clone()],
            filters: Filters::refuse(10 * SECOND),
        };
        scheduler.say(&world.master, decline);
        offered(&mut other, &"cpus:1;mem:512".parse().unwrap()).await;
    });
}

#[test]
fn named_volume_is_mounted_only_by_its_role_and_not_destroyed_by_a_framework() {
    world(|world| async move {
        let info = AgentInfo::new("host", 5051, "cpus:4;mem:1024;disk:2048".parse().unwrap());
        let (mut agent, _) = world.agent_of("agent", info).await;
        let (mut other, other_id) = world.scheduler("other").await;
        let mut wanted = Wanted::new(Role::new("db").unwrap());
        wanted.volumes.push(WantedVolume::new("data"));
        wanted.dry_run = true;
        let planned = other.ask(&world.master, Claim { wanted: wanted.clone() }).await.unwrap();
        assert_eq!((planned[0].id.as_str(), planned[0].hostname.as_str()), ("", "host"));
        let mut external = wanted.clone();
        external.volumes[0].source = VolumeSource::Existing;
        assert!(other.ask(&world.master, Claim { wanted: external }).await.is_err());
        other.expect::<Offers>().await;
        wanted.dry_run = false;
        let volume = other.ask(&world.master, Claim { wanted }).await.unwrap().remove(0);
        let mounting = |id: &str, offer: &Offer| {
            let mount = types::VolumeMount::new("data", "/data");
            let container = mesos_api::ContainerInfo {
                kind: mesos_api::ContainerType::Mesos,
                volumes: vec![(&mount).into()],
                ..Default::default()
            };
            let opaque = describe(Checks::default(), Some(container)).unwrap();
            TaskInfo { opaque, ..task(id, offer) }
        };
        let offer = other.pick::<Offers>().await.offers.remove(0);
        let launch = Operation::Launch { tasks: vec![mounting("foreign", &offer)] };
        world.operate(&other, &other_id, &offer, vec![launch]);
        let refused = other.pick::<api::scheduler::Update>().await.status.message;
        assert!(format!("{refused:?}").contains("the role services has no volume data"));
        other.end().await;

        let (mut owner, id) = world.scheduler_of("owner", of_role("owner")).await;
        let offer = owner.pick::<Offers>().await.offers.remove(0);
        let destroy = Operation::Destroy { volumes: offer.resources.persistent_volumes() };
        let launch =
            Operation::Launch { tasks: vec![mounting("a", &offer), mounting("b", &offer)] };
        world.operate(&owner, &id, &offer, vec![destroy, launch]);
        let (_, state, status) = told(&mut owner).await;
        assert_eq!(state, OperationState::Error);
        assert!(status.message.unwrap().contains("`tepui volumes data --destroy`"));
        for _ in 0..2 {
            let task = agent.pick::<RunTask>().await.task;
            let mount = TaskMount::of_task(&task.opaque).unwrap().remove(0);
            assert_eq!(
                (mount.role, mount.mount.id),
                (Some(volume.role.clone()), Some(volume.id.clone()))
            );
        }
    });
}

#[test]
fn framework_learns_why_operations_have_no_effect() {
    world(|world| async move {
        let (mut agent, agent_id) = world.agent("agent").await;
        let (mut scheduler, id) = world.scheduler_of("framework", of_role("framework")).await;
        let offer = scheduler.expect::<Offers>().await.offers.remove(0);
        let operations = vec![release("cpus:1"), reserve("cpus:9"), reserve("cpus:1")];
        world.operate(&scheduler, &id, &offer, operations);
        for number in ["0", "1"] {
            let (operation, state, status) = told(&mut scheduler).await;
            assert_eq!((operation.as_str(), state), (number, OperationState::Error));
            let message = status.message.unwrap();
            assert!(message.contains("is available"), "{message}");
        }
        let convert = agent.expect::<Convert>().await;
        let mut failed = answer(&agent_id, &convert, &mut Resources::new());
        failed.outcome.error = Some("no disk".to_owned());
        failed.total = agent_info().resources;
        agent.say(&world.master, failed.clone());
        let (operation, state, status) = told(&mut scheduler).await;
        assert_eq!((operation.as_str(), state), ("2", OperationState::Failed));
        assert_eq!(status.message.as_deref(), Some("no disk"));
        world.reregister(&agent, &agent_id, Report::default());
        offered(&mut scheduler, &agent_info().resources).await;
        let asked = ["1", "9"].map(|id| ReconcileOperation {
            operation_id: OperationId::new(id).unwrap(),
            agent_id: Some(agent_id.clone()),
        });
        let reconcile = ReconcileOperations { framework_id: id, operations: asked.to_vec() };
        scheduler.say(&world.master, reconcile);
        assert_eq!(told(&mut scheduler).await.1, OperationState::Error);
        assert_eq!(told(&mut scheduler).await.1, OperationState::Unknown);
    });
}

#[test]
fn holdings_and_frameworks_are_listed_in_pages() {
    world(|world| async move {
        let info = || AgentInfo {
            resources: reserved("cpus:1") + Resources::new().cpus(3.0),
            ..agent_info()
        };
        let (_one, first) = world.agent_of("one", info()).await;
        let (_two, second) = world.agent_of("two", info()).await;
        let limit = 1;
        for (after, expected) in [
            (None, vec![first.clone()]),
            (Some(first), vec![second.clone()]),
            (Some(second), vec![]),
        ] {
            let page = GetHoldingsPage { after, limit };
            let page = world.node.ask(&world.master, page).await.unwrap();
            let ids: Vec<AgentId> = page.into_iter().map(|it| it.agent_id).collect();
            assert_eq!(ids, expected);
        }
        // Otherwise, the volumes of a large cluster would exceed the maximum length of a list.
        assert_eq!(world.get_master().await.total.to_string(), "cpus:8");

        let (_first, first) = world.scheduler("first").await;
        let (_second, second) = world.scheduler("second").await;
        for (after, expected) in
            [(None, vec!["first"]), (Some(first), vec!["second"]), (Some(second), vec![])]
        {
            let page = GetFrameworkPage { after, limit };
            let page = world.node.ask(&world.master, page).await.unwrap();
            let names: Vec<&str> = page.iter().map(|it| &*it.info.name).collect();
            assert_eq!(names, expected);
        }
    });
}

#[test]
fn agent_without_checkpoints_only_runs_tasks() {
    world(|world| async move {
        let info = types::AgentInfo { volumes: false, ..agent_info() };
        let (mut agent, _) = world.agent_of("agent", info).await;
        let (mut scheduler, id) = world.scheduler_of("framework", of_role("framework")).await;
        let offer = scheduler.expect::<Offers>().await.offers.remove(0);
        assert!(offer.attributes.iter().any(|it| it.name == "@volumes"));
        let tasks = vec![task("t", &offer)];
        let operations = vec![reserve("cpus:1"), Operation::Launch { tasks }];
        world.operate(&scheduler, &id, &offer, operations);
        let (_, state, status) = told(&mut scheduler).await;
        assert_eq!(state, OperationState::Error);
        assert!(status.message.unwrap().contains("no checkpoints"));
        agent.expect::<RunTask>().await;
    });
}

#[test]
fn returning_agent_settles_operations() {
    world(|world| async move {
        let (mut agent, agent_id) = world.agent("agent").await;
        let (mut scheduler, id) = world.scheduler_of("framework", of_role("framework")).await;
        let offer = scheduler.expect::<Offers>().await.offers.remove(0);
        let operations = vec![reserve("cpus:1"), reserve("cpus:2")];
        world.operate(&scheduler, &id, &offer, operations);
        let (first, second) = (agent.expect::<Convert>().await, agent.expect::<Convert>().await);
        let mut total = agent_info().resources;
        let applied = answer(&agent_id, &first, &mut total);
        let reregister = Reregister {
            info: types::AgentInfo {
                id: Some(agent_id.clone()),
                resources: total.clone(),
                ..agent_info()
            },
            agent: agent.pid.clone(),
            version: "1.0.0".into(),
            frameworks: vec![],
            executors: vec![],
            tasks: vec![],
            claim: None,
            conversions: vec![applied.outcome],
        };
        agent.say(&world.master, reregister);
        let (operation, state, _) = told(&mut scheduler).await;
        assert_eq!((operation.as_str(), state), ("0", OperationState::Finished));
        // The second one may have arrived after the report, so the agent is asked.
        let again = agent.skip_to::<Convert>().await;
        assert_eq!((again.number, again.repeated), (second.number, true));
        let mut unknown = answer(&agent_id, &again, &mut total.clone());
        unknown.outcome.error = Some("it did not arrive".to_owned());
        unknown.outcome.dropped = true;
        unknown.total = total.clone();
        agent.say(&world.master, unknown);
        let (operation, state, _) = told(&mut scheduler).await;
        assert_eq!((operation.as_str(), state), ("1", OperationState::Dropped));
        offered(&mut scheduler, &total).await;
    });
}
