//! Conversions between our types and the public API preserve all fields.

use api::{agent, executor, scheduler};
use mesos_api::convert::{ExecutorCall, ResourceFormat, SchedulerCall, resources_for};
use mesos_api::scheduler::{Call, Event};
use mesos_api::{
    self as v1, Encoding, ExecutorInfo, FrameworkInfo, Message, Offer, OfferOperation, Resource,
    Task, TaskInfo, TaskStatus,
};
use proptest::prelude::*;
use types::{FrameworkCapability, Operation, Role};

use crate::corpus;
use crate::nouns;

/// Converts a value to the public API, through both encodings, and back.
fn returns<N, M>(noun: N) -> Result<(), TestCaseError>
where
    N: Clone + PartialEq + std::fmt::Debug + TryFrom<M>,
    <N as TryFrom<M>>::Error: std::fmt::Debug,
    M: Message + for<'a> From<&'a N>,
{
    let message = M::from(&noun);
    for encoding in Encoding::ALL {
        let read: M = encoding.decode(&encoding.encode(&message)).unwrap();
        prop_assert_eq!(&read, &message);
        prop_assert_eq!(&N::try_from(read).unwrap(), &noun);
    }
    Ok(())
}

proptest! {
    #[test]
    fn task_infos_round_trip(task in nouns::task_info()) {
        returns::<_, TaskInfo>(task)?;
    }

    #[test]
    fn tasks_round_trip(task in nouns::task()) {
        returns::<_, Task>(task)?;
    }

    #[test]
    fn statuses_round_trip(status in nouns::status()) {
        returns::<_, TaskStatus>(status)?;
    }

    #[test]
    fn executors_round_trip(executor in nouns::executor()) {
        returns::<_, ExecutorInfo>(executor)?;
    }

    #[test]
    fn frameworks_round_trip(framework in nouns::framework()) {
        returns::<_, FrameworkInfo>(framework)?;
    }

    #[test]
    fn agents_round_trip(agent in nouns::agent()) {
        returns::<_, v1::AgentInfo>(agent)?;
    }

    #[test]
    fn masters_round_trip(master in nouns::master()) {
        returns::<_, v1::MasterInfo>(master)?;
    }

    #[test]
    fn operations_round_trip(operation in nouns::operation()) {
        returns::<_, OfferOperation>(operation)?;
    }

    #[test]
    fn offers_round_trip(offer in nouns::offer(), framework in nouns::framework()) {
        let mut framework = framework;
        framework.capabilities.insert(FrameworkCapability::MultiRole);
        framework.capabilities.insert(FrameworkCapability::ReservationRefinement);
        let message = Offer::for_framework(&offer, &framework);
        prop_assert_eq!(types::Offer::try_from(message), Ok(offer));
    }

    #[test]
    fn resources_round_trip_in_every_format(resources in nouns::resources()) {
        for format in [ResourceFormat::PostRefinement, ResourceFormat::Endpoint] {
            let messages = resources_for(&resources, format, Some(&Role::any()));
            prop_assert_eq!(&read_resources(messages), &resources);
        }
        let refined = resources.iter().any(|resource| resource.has_refined_reservation());
        if !refined {
            let messages = resources_for(&resources, ResourceFormat::PreRefinement, None);
            prop_assert!(messages.iter().all(|message| message.reservations.is_empty()));
            prop_assert_eq!(&read_resources(messages), &resources);
        }
    }
}

fn read_resources(messages: Vec<Resource>) -> types::Resources {
    let resources = messages.into_iter().map(|message| types::Resource::try_from(message).unwrap());
    types::Resources::try_from(resources.collect::<Vec<_>>()).unwrap()
}

/// Returns the tasks of the test calls, which have containers, checks and other fields.
fn tasks() -> Vec<TaskInfo> {
    let launches = corpus::calls().into_iter().filter_map(|call| call.accept);
    let operations = launches.flat_map(|accept| accept.operations);
    operations.filter_map(|operation| operation.launch).flat_map(|l| l.task_infos).collect()
}

#[test]
fn opaque_fields_are_preserved() {
    let tasks = tasks();
    assert!(tasks.iter().any(|task| task.health_check.is_some() && task.check.is_some()));
    assert!(
        tasks.iter().any(|task| { task.executor.as_ref().is_some_and(|e| e.container.is_some()) })
    );
    for task in tasks {
        let mut expected = task.clone();
        if let Some(uri) = expected.command.as_mut().and_then(|command| command.uris.first_mut()) {
            uri.executable = Some(uri.executable.unwrap_or_default());
        }
        let noun = types::TaskInfo::try_from(task).unwrap();
        assert_eq!(TaskInfo::from(&noun), expected);
        // The fields are also kept in the records of master and agent.
        let framework_id = types::FrameworkId::new("f").unwrap();
        let task = types::Task::staging(&noun, framework_id, Role::any(), None);
        let message = Task::from(&task);
        assert_eq!(message.container, expected.container);
        assert_eq!(message.health_check, expected.health_check);
        assert_eq!(message.discovery, expected.discovery);
        assert_eq!(message.kill_policy, expected.kill_policy);
        assert_eq!(message.limits, expected.limits);
    }
}

#[test]
fn status_keeps_networks_checks_and_limitation() {
    let events = include_str!("../fixtures/scheduler_events.jsonl").lines();
    let updates = events.filter_map(|line| Event::from_json(line.as_bytes()).unwrap().update);
    let mut seen = 0;
    for update in updates {
        let noun = types::TaskStatus::try_from(update.status.clone()).unwrap();
        assert_eq!(TaskStatus::from(&noun), update.status);
        seen += 1;
    }
    assert_eq!(seen, 2);
}

#[test]
fn framework_keeps_its_offer_filters() {
    let call = corpus::calls().remove(0);
    let message = call.subscribe.clone().unwrap().framework_info;
    assert!(!message.offer_filters.is_empty());
    let SchedulerCall::Subscribe(registration) = SchedulerCall::try_from(call).unwrap() else {
        panic!("the first of the corpus subscribes");
    };
    assert_eq!(FrameworkInfo::from(&registration.info), message);
    assert_eq!(registration.suppressed, [Role::new("web/front").unwrap()]);
}

#[test]
fn all_scheduler_calls_are_converted() {
    for call in corpus::calls() {
        let kind = call.kind.unwrap();
        match SchedulerCall::try_from(call).unwrap() {
            SchedulerCall::Accept(accept) => {
                for asked in accept.operations {
                    match asked.operation {
                        Ok(Operation::Launch { tasks }) => {
                            let ids: Vec<_> = tasks.into_iter().map(|task| task.task_id).collect();
                            assert_eq!(asked.tasks, ids);
                        }
                        Ok(_) => {}
                        Err(unfit) => {
                            let place = unfit.field.strip_prefix("accept.operations[").unwrap();
                            let field = place.split_once("].").unwrap().1;
                            // The volumes of these operations are shared, which is not supported.
                            let fields = ["grow_volume.addition", "shrink_volume.subtract"];
                            let fields = ["type", "reserve.source"].into_iter().chain(fields);
                            assert!(fields.into_iter().any(|it| it == field), "{unfit}");
                        }
                    }
                }
            }
            SchedulerCall::Kill(kill) => assert_eq!(kill.task_id.as_str(), "t1"),
            SchedulerCall::Other(_, body) => assert_eq!(body.kind(), kind),
            _ => {}
        }
    }
}

#[test]
fn conversion_errors_contain_the_field() {
    let call = |text: &str| {
        let call = Call::from_json(text.as_bytes()).unwrap();
        SchedulerCall::try_from(call).unwrap_err().to_string()
    };
    assert_eq!(
        call(
            r#"{"framework_id":{"value":"f"},"type":"ACKNOWLEDGE","acknowledge":{"uuid":"c2hvcnQ=",
                "agent_id":{"value":"a"},"task_id":{"value":"t"}}}"#
        ),
        "'acknowledge.uuid': Not a valid UUID"
    );
    assert_eq!(
        call(r#"{"framework_id":{"value":"f"},"type":"KILL","kill":{"task_id":{"value":"../t"}}}"#),
        "'kill.task_id.value': an id may not contain '/'"
    );
    let subscribe = |info: &str| {
        call(&format!(r#"{{"type":"SUBSCRIBE","subscribe":{{"framework_info":{info}}}}}"#))
    };
    assert_eq!(
        subscribe(
            r#"{"user":"u","name":"n","capabilities":{"type":"MULTI_ROLE"},"roles":["a","/b"]}"#
        ),
        "'subscribe.framework_info.roles[1]': a role may not be empty, nor begin, end or double \
         its slashes"
    );
    assert_eq!(
        subscribe(r#"{"user":"u","name":"n","failover_timeout":1e30}"#),
        "'subscribe.framework_info.failover_timeout': 1000000000000000000000000000000 is not a valid number of seconds"
    );
    let marked = "\u{feff}{\"user\":\"u\",\"name\":\"n\",\"failover_timeout\":-1}";
    let negative = Encoding::Json.decode::<FrameworkInfo>(marked.as_bytes());
    assert!(types::FrameworkInfo::try_from(negative.unwrap()).unwrap().failover_timeout.is_zero());
    let task = TaskInfo::from_json(
        br#"{"name":"t","task_id":{"value":"t"},"agent_id":{"value":"a"},
             "resources":[{"name":"cpus","type":"SCALAR","scalar":{"value":-1}}]}"#,
    );
    let unfit = types::TaskInfo::try_from(task.unwrap()).unwrap_err();
    assert_eq!(unfit.field, "resources[0].scalar.value");
    let command = r#"{"environment":{"variables":[{"name":"A","value":"a"},
                      {"name":"S","type":"SECRET","secret":{"type":"VALUE"}}]}}"#;
    let command = v1::CommandInfo::from_json(command.as_bytes()).unwrap();
    let unfit = types::CommandInfo::try_from(command).unwrap_err();
    assert_eq!(unfit.field, "environment.variables[1].secret");
}

#[test]
fn empty_resources_and_missing_role_are_accepted() {
    let task = TaskInfo::from_json(
        br#"{"name":"t","task_id":{"value":"1:2:1"},"agent_id":{"value":"a"},"resources":[
             {"name":"gpus","type":"SCALAR","scalar":{"value":0.0}},
             {"name":"cpus","type":"SCALAR","scalar":{"value":1},"role":"*"},
             {"name":"mem","type":"SCALAR","scalar":{"value":32},"role":"web",
              "reservation":{"principal":"p"}}]}"#,
    );
    let noun = types::TaskInfo::try_from(task.unwrap()).unwrap();
    let expected = "cpus:1; mem(reservations: [(DYNAMIC,web,p)]):32";
    assert_eq!(noun.resources.to_string(), expected);
}

#[test]
fn offer_format_depends_on_framework() {
    let offer = types::Offer {
        id: types::OfferId::new("o").unwrap(),
        framework_id: types::FrameworkId::new("f").unwrap(),
        agent_id: types::AgentId::new("a").unwrap(),
        hostname: "node1".to_owned(),
        role: Role::new("web").unwrap(),
        resources: "cpus:1;mem(web):5".parse().unwrap(),
        attributes: types::Attributes::new(),
        executor_ids: Vec::new(),
        agent_address: "10.0.0.1:5051".to_owned(),
        unavailability: None,
        request: None,
    };
    let mut framework = types::FrameworkInfo::new("f");
    framework.capabilities.clear();
    let old = serde_json::to_value(Offer::for_framework(&offer, &framework)).unwrap();
    assert_eq!(old.get("allocation_info"), None);
    assert_eq!(
        old["resources"],
        serde_json::json!([
            {"name": "cpus", "type": "SCALAR", "scalar": {"value": 1.0}, "role": "*"},
            {"name": "mem", "type": "SCALAR", "scalar": {"value": 5.0}, "role": "web"},
        ])
    );
    assert_eq!(old["url"]["address"]["port"], 5051);
    assert_eq!(old["url"]["path"], "/slave(1)");

    let framework = types::FrameworkInfo::new("f");
    let new = serde_json::to_value(Offer::for_framework(&offer, &framework)).unwrap();
    let web = serde_json::json!({"role": "web"});
    assert_eq!(new["allocation_info"], web);
    assert_eq!(new["resources"][0].get("role"), None);
    assert_eq!(new["resources"][1]["allocation_info"], web);
    let reservation = serde_json::json!([{"type": "STATIC", "role": "web"}]);
    assert_eq!(new["resources"][1]["reservations"], reservation);
}

#[test]
fn master_messages_are_converted_to_events() {
    let agent_id = types::AgentId::new("a").unwrap();
    let exit = Some(executor::Exit::Code(3));
    let failure = scheduler::Failure { agent_id, executor_id: None, exit };
    assert_eq!(
        Event::from(&failure).to_json(),
        r#"{"type":"FAILURE","failure":{"agent_id":{"value":"a"},"status":768}}"#
    );
    let rejected = scheduler::Rejected::from_reason("no");
    assert_eq!(Event::from(&rejected).to_json(), r#"{"type":"ERROR","error":{"message":"no"}}"#);
    let master = types::MasterInfo {
        id: "m".to_owned(),
        hostname: "localhost".to_owned(),
        address: "127.0.0.1:5050".to_owned(),
        version: "1.2.3".to_owned(),
        takes_requests: false,
    };
    let framework_id = types::FrameworkId::new("f").unwrap();
    let subscribed = scheduler::Subscribed { framework_id, master };
    let subscribed = serde_json::to_value(Event::from(&subscribed)).unwrap();
    let info = &subscribed["subscribed"]["master_info"];
    assert_eq!((&info["ip"], &info["pid"]), (&16_777_343.into(), &"master@127.0.0.1:5050".into()));
}

#[test]
fn executor_calls_are_converted() {
    let calls = include_str!("../fixtures/executor_calls.jsonl").lines();
    let calls = calls.map(|line| v1::executor::Call::from_json(line.as_bytes()).unwrap());
    let calls: Vec<_> = calls.map(|call| ExecutorCall::try_from(call).unwrap()).collect();
    let [ExecutorCall::Subscribe(again), ExecutorCall::Subscribe(first), rest @ ..] = &calls[..]
    else {
        panic!("two subscriptions come first: {calls:?}");
    };
    assert_eq!((again.tasks.len(), again.updates.len()), (1, 1));
    assert_eq!((first.tasks.len(), first.updates.len()), (0, 0));
    let [ExecutorCall::Update(update), ExecutorCall::Message(message), ExecutorCall::Heartbeat] =
        rest
    else {
        panic!("an update, a message and a heartbeat follow: {rest:?}");
    };
    let agent::ExecutorUpdate { executor_id, status, .. } = update;
    assert_eq!((executor_id.as_str(), status.task_id.as_str()), ("exec-1", "t1"));
    assert_eq!(message.data, b"hi");
}
