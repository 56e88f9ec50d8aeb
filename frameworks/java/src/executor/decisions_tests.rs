//! Tests the executor driver without Java and without an agent.

use super::*;
use crate::driver::Leaving;
use crate::wire::Writer;
use crate::wire::noun::id_of;

fn core(recovery_timeout: Option<Duration>, now: Instant) -> ExecutorCore {
    let environment = ExecutorEnvironment {
        agent: election::HostPort { host: "10.0.0.2".to_owned(), port: 5051 },
        framework_id: id_of("f"),
        executor_id: id_of("e"),
        token: None,
        grace: Duration::from_secs(3),
        recovery_timeout,
    };
    ExecutorCore::new(environment, now)
}

/// Returns the names of the actions. Calls are shown by their type.
fn step(core: &mut ExecutorCore, input: Input<Ask>, now: Instant) -> Vec<String> {
    let names = core.step(input, now).into_iter().map(|output| match output {
        Output::Call(call) => match Fields::read(&call).unwrap().number(3) {
            Some(2) => "UPDATE".to_owned(),
            Some(3) => "MESSAGE".to_owned(),
            kind => panic!("{kind:?} is not a call of an executor"),
        },
        Output::Subscribe(call, _) => {
            let subscribe = Fields::read(&call).unwrap().within(4).unwrap();
            let (tasks, updates) = (subscribe.all(1).len(), subscribe.all(2).len());
            format!("SUBSCRIBE with {tasks} tasks, {updates} updates")
        }
        output => output.to_string(),
    });
    names.collect()
}

fn event(kind: u64, field: u32, body: Writer) -> Input<Ask> {
    Input::Heard(Writer::default().number(1, kind).bytes(field, body).finish())
}

fn subscribed() -> Input<Ask> {
    let body = Writer::default().bytes(1, id_of("e")).bytes(2, id_of("f"));
    event(1, 2, body.bytes(3, id_of("a")))
}

fn launch(id: &str) -> Input<Ask> {
    let task = Writer::default().bytes(2, id_of(id));
    event(2, 4, Writer::default().bytes(1, task))
}

fn update(id: &str) -> Input<Ask> {
    Input::Asked(Ask::Update(Writer::default().bytes(1, id_of(id)).finish()))
}

fn lost() -> Input<Ask> {
    Input::Ended(Ended::Lost("the agent is gone".to_owned()))
}

#[test]
fn updates_are_resent_until_acknowledged() {
    let now = Instant::now();
    let mut core = core(Some(Duration::from_secs(60)), now);
    let started = step(&mut core, Input::Started, now);
    assert_eq!(started, ["SUBSCRIBE with 0 tasks, 0 updates"]);
    assert_eq!(step(&mut core, subscribed(), now), ["registered e f a"]);
    step(&mut core, launch("t"), now);
    assert_eq!(step(&mut core, update("t"), now), ["UPDATE"]);
    let again = step(&mut core, lost(), now);
    assert_eq!(again, ["SUBSCRIBE with 1 tasks, 1 updates"]);
    assert_eq!(step(&mut core, subscribed(), now), ["reregistered a"]);
    let uuid = *core.updates[0].uuid.as_bytes();
    let acknowledged = Writer::default().bytes(1, id_of("t")).bytes(2, uuid);
    step(&mut core, event(4, 3, acknowledged), now);
    let again = step(&mut core, lost(), now);
    assert_eq!(again, ["SUBSCRIBE with 0 tasks, 0 updates"]);
}

#[test]
fn updates_during_a_subscription_are_sent_after_it() {
    let now = Instant::now();
    let mut core = core(None, now);
    step(&mut core, Input::Started, now);
    assert!(step(&mut core, update("t"), now).is_empty());
    assert_eq!(step(&mut core, subscribed(), now), ["UPDATE", "registered e f a"]);
}

#[test]
fn executor_without_checkpoints_ends_with_its_agent() {
    let now = Instant::now();
    let mut core = core(None, now);
    step(&mut core, subscribed(), now);
    assert_eq!(step(&mut core, lost(), now), ["KillAfter(3s)", "shutdown"]);
    assert!(step(&mut core, launch("late"), now).is_empty());
}

#[test]
fn executor_with_checkpoints_waits_for_its_agent_up_to_a_limit() {
    let now = Instant::now();
    let mut core = core(Some(Duration::from_secs(60)), now);
    step(&mut core, subscribed(), now);
    assert_eq!(step(&mut core, lost(), now).len(), 1);
    let later = now + Duration::from_secs(59);
    assert_eq!(step(&mut core, lost(), later), ["SUBSCRIBE with 0 tasks, 0 updates"]);
    let too_late = now + Duration::from_secs(61);
    assert_eq!(step(&mut core, lost(), too_late), ["KillAfter(3s)", "shutdown"]);
}

#[test]
fn stop_waits_until_the_last_updates_are_acknowledged() {
    let now = Instant::now();
    let mut core = core(Some(Duration::from_secs(60)), now);
    step(&mut core, Input::Started, now);
    step(&mut core, update("t"), now);
    assert!(step(&mut core, Input::Stopped(Leaving::Finally), now).is_empty());
    assert_eq!(step(&mut core, subscribed(), now), ["UPDATE", "Leave", "Settled", "End"]);
}
