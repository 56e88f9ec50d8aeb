//! Tests that compare all outputs of a session.

use api::master::ReconcileTask;
use api::scheduler::RejectionCause;
use rand::SeedableRng;
use types::{AgentId, CommandInfo, MasterInfo, Resources, Source, TaskId, TaskInfo, UpdateId};
use types::{Filters, FrameworkCapability, Operation, Reason};

use super::*;
use crate::calls::Stop;
use crate::testing;

/// A session with its last outputs.
struct Scene {
    session: MasterSession,
}

fn framework_id() -> FrameworkId {
    FrameworkId::new("framework").unwrap()
}

fn subscribed() -> Input {
    let master = MasterInfo {
        id: "m".into(),
        hostname: "localhost".into(),
        address: "127.0.0.1:5050".into(),
        version: "0.1.0".into(),
        takes_requests: false,
    };
    Input::Subscribed(Subscribed { framework_id: framework_id(), master })
}

fn task(id: &str, offer: &Offer) -> TaskInfo {
    let command = CommandInfo::shell("true");
    TaskInfo::command(task_id(id), offer.agent_id.clone(), command, Resources::new().cpus(1.0))
}

fn task_id(id: &str) -> TaskId {
    TaskId::new(id).unwrap()
}

fn accept(offer: &Offer, id: &str) -> Call {
    Call::Accept {
        offer_ids: vec![offer.id.clone()],
        operations: vec![Operation::Launch { tasks: vec![task(id, offer)] }],
        filters: Filters::default(),
    }
}

#[test]
fn second_task_with_the_same_id_is_refused_and_the_first_is_reported() {
    let mut session = MasterSession::new(FrameworkInfo::new("f"), None, StdRng::seed_from_u64(1));
    session.step(0, Input::Start);
    session.step(0, subscribed());
    let offer = Offer { framework_id: framework_id(), ..offer() };
    session.step(0, Input::Offers(vec![offer.clone()]));
    let twins = Call::Accept {
        offer_ids: vec![offer.id.clone()],
        operations: vec![Operation::Launch {
            tasks: vec![task("same", &offer), task("same", &offer)],
        }],
        filters: Filters::default(),
    };
    let outputs = session.step(0, Input::Called(twins));
    let sent = outputs.iter().find_map(|output| match output {
        Output::Tell(ToMaster::Accept(accept)) => Some(accept),
        _ => None,
    });
    let [Operation::Launch { tasks }] = &sent.unwrap().operations[..] else {
        panic!("{sent:?}");
    };
    assert_eq!(tasks.len(), 1);
    let refused = outputs.into_iter().find_map(|output| match output {
        Output::Again(input) => Some(input),
        _ => None,
    });
    let states = [refused.unwrap()]
        .into_iter()
        .chain([TaskState::Running, TaskState::Finished].map(|state| {
            let status = TaskStatus::new(task_id("same"), state, Source::Executor, 0);
            Input::Updated(status.acknowledged_as(UpdateId::random()))
        }))
        .flat_map(|input| session.step(0, input))
        .filter_map(|output| match output {
            Output::Show(Event::Update(update)) => Some(update.state),
            _ => None,
        });
    let expected = [TaskState::Error, TaskState::Running, TaskState::Finished];
    assert_eq!(states.collect::<Vec<_>>(), expected);
}

fn offer() -> Offer {
    testing::offer("a", Resources::new().cpus(4.0))
}

fn question(id: &str) -> ReconcileTask {
    ReconcileTask { task_id: task_id(id), agent_id: AgentId::new("a").ok() }
}

fn tell_questions(tasks: Vec<ReconcileTask>) -> Output {
    Output::Tell(ToMaster::Reconcile(Reconcile { framework_id: framework_id(), tasks }))
}

fn is_subscribe(output: &Output) -> bool {
    matches!(output, Output::Tell(ToMaster::Subscribe(..)))
}

impl Scene {
    fn new(info: FrameworkInfo) -> Scene {
        let patience = Some(Duration::from_secs(5));
        Scene { session: MasterSession::new(info, patience, StdRng::seed_from_u64(7)) }
    }

    fn step(&mut self, input: Input) -> Vec<Output> {
        self.session.step(1_000, input)
    }

    fn running() -> Scene {
        let mut scene = Scene::new(FrameworkInfo::new("f"));
        scene.step(Input::Start);
        scene.step(subscribed());
        scene
    }

    /// Creates a session with the running task `t` on the agent `a`.
    fn launched() -> Scene {
        let (mut scene, offer) = (Scene::running(), offer());
        scene.step(Input::Offers(vec![offer.clone()]));
        scene.step(Input::Called(accept(&offer, "t")));
        scene
    }

    /// Returns the pause until the next attempt to subscribe, and its input.
    fn next_attempt(outputs: &[Output]) -> (Duration, Input) {
        let wake = outputs.iter().find_map(|output| match output {
            Output::Wake(after, wake @ Wake::Subscribe(_)) => Some((*after, Input::Woken(*wake))),
            _ => None,
        });
        wake.expect("a subscription is scheduled")
    }
}

#[test]
fn subscription_is_repeated_with_growing_pauses() {
    let mut scene = Scene::new(FrameworkInfo::new("f"));
    let mut outputs = scene.step(Input::Start);
    assert_eq!(outputs[0], Output::Link);
    assert!(is_subscribe(&outputs[1]));
    assert_eq!(outputs[3], Output::Wake(Duration::from_secs(5), Wake::GiveUp));
    let mut longest_ms = 100;
    for _ in 0..12 {
        let (after, wake) = Scene::next_attempt(&outputs);
        let after_ms = after.as_millis() as u64;
        assert!((longest_ms / 2..=longest_ms).contains(&after_ms), "{after_ms} of {longest_ms}");
        longest_ms = (longest_ms * 2).min(15_000);
        outputs = scene.step(wake);
        assert!(is_subscribe(&outputs[1]));
    }
}

#[test]
fn scheduler_resubscribes_several_times_within_failover_timeout() {
    let mut info = FrameworkInfo::new("f");
    info.failover_timeout = Duration::from_secs(10);
    let mut scene = Scene::new(info);
    let mut outputs = scene.step(Input::Start);
    for _ in 0..12 {
        let (after, wake) = Scene::next_attempt(&outputs);
        assert!(after <= Duration::from_millis(2_500), "{after:?}");
        outputs = scene.step(wake);
    }
}

#[test]
fn outdated_timer_is_ignored() {
    let mut scene = Scene::new(FrameworkInfo::new("f"));
    let first = Scene::next_attempt(&scene.step(Input::Start)).1;
    scene.step(Input::Broken);
    assert_eq!(scene.step(first), []);
    assert_eq!(Scene::running().step(Input::Woken(Wake::Subscribe(1))), []);
}

#[test]
fn session_gives_up_only_before_first_subscription() {
    let mut scene = Scene::new(FrameworkInfo::new("f"));
    scene.step(Input::Start);
    let end = scene.step(Input::Woken(Wake::GiveUp));
    assert_eq!(end, [Output::End(None, Ending::NoAnswer)]);
    let mut scene = Scene::new(FrameworkInfo::new("f"));
    scene.step(Input::Start);
    scene.step(Input::Broken);
    let end = scene.step(Input::Woken(Wake::GiveUp));
    assert_eq!(end, [Output::End(None, Ending::NoMaster)]);
    let mut scene = Scene::running();
    scene.step(Input::Broken);
    assert_eq!(scene.step(Input::Woken(Wake::GiveUp)), []);
}

#[test]
fn lost_master_invalidates_offers_and_framework_keeps_its_id() {
    let (mut scene, offer) = (Scene::running(), offer());
    scene.step(Input::Offers(vec![offer.clone()]));
    let outputs = scene.step(Input::Broken);
    assert_eq!(outputs[0], Output::Show(Event::Rescinded(offer.id)));
    assert_eq!(outputs[1], Output::Show(Event::Disconnected));
    let (after, wake) = Scene::next_attempt(&outputs);
    assert!(after <= Duration::from_millis(100));
    let outputs = scene.step(wake);
    let Output::Tell(ToMaster::Subscribe(info, _)) = &outputs[1] else {
        panic!("{outputs:?}");
    };
    assert_eq!(info.id, Some(framework_id()));
}

#[test]
fn restarted_framework_reconciles_its_tasks() {
    let info = FrameworkInfo { id: Some(framework_id()), ..FrameworkInfo::new("f") };
    let mut scene = Scene::new(info);
    scene.step(Input::Start);
    let outputs = scene.step(subscribed());
    assert!(matches!(outputs[0], Output::Show(Event::Subscribed(_))));
    assert_eq!(outputs[1..], [tell_questions(vec![])]);
}

#[test]
fn subscription_with_wrong_id_is_ignored() {
    let other = FrameworkId::new("other").ok();
    let mut scene = Scene::new(FrameworkInfo { id: other, ..FrameworkInfo::new("f") });
    scene.step(Input::Start);
    assert_eq!(scene.step(subscribed()), []);
}

#[test]
fn foreign_and_repeated_offers_are_ignored() {
    let (mut scene, ours) = (Scene::running(), offer());
    let framework_id = FrameworkId::new("other").unwrap();
    let theirs = Offer { framework_id, ..offer() };
    let outputs = scene.step(Input::Offers(vec![ours.clone(), theirs, ours.clone()]));
    assert_eq!(outputs, [Output::Show(Event::Offers(vec![ours.clone()]))]);
    assert_eq!(scene.step(Input::Offers(vec![ours])), []);
}

#[test]
fn update_is_delivered_once_and_then_acknowledged() {
    let mut scene = Scene::launched();
    let update_id = UpdateId::random();
    let agent_id = AgentId::new("a").unwrap();
    let running = testing::update(&task_id("t"), TaskState::Running);
    let running = running.on(agent_id.clone()).acknowledged_as(update_id);
    let acknowledge = Output::Tell(ToMaster::Acknowledge(Acknowledge {
        framework_id: framework_id(),
        agent_id,
        task_id: task_id("t"),
        update_id,
    }));
    let shown = Output::Show(Event::Update(running.clone()));
    assert_eq!(scene.step(Input::Updated(running.clone())), [shown, acknowledge.clone()]);
    assert_eq!(scene.step(Input::Updated(running)), [acknowledge]);
}

#[test]
fn update_without_id_is_not_acknowledged() {
    let mut scene = Scene::launched();
    let lost = testing::update(&task_id("t"), TaskState::Dropped);
    let shown = [Output::Show(Event::Update(lost.clone()))];
    assert_eq!(scene.step(Input::Updated(lost)), shown);
}

#[test]
fn tasks_and_kills_are_repeated_after_lost_master() {
    let mut scene = Scene::launched();
    let wake = Scene::next_attempt(&scene.step(Input::Broken)).1;
    let kill = Call::Kill { task_id: task_id("t"), kill_policy: None };
    assert_eq!(scene.step(Input::Called(kill)), []);
    scene.step(wake);
    let outputs = scene.step(subscribed());
    let kill = Kill {
        framework_id: framework_id(),
        task_id: task_id("t"),
        agent_id: AgentId::new("a").ok(),
        kill_policy: None,
    };
    let expected = [tell_questions(vec![question("t")]), Output::Tell(ToMaster::Kill(kill))];
    assert_eq!(outputs[1..], expected);

    // The master only learns about the task when its agent has reregistered.
    let answer = |state| Input::Updated(TaskStatus::new(task_id("t"), state, Source::Master, 0));
    assert!(!scene.step(answer(TaskState::Unreachable)).contains(&expected[1]));
    assert!(scene.step(answer(TaskState::Running)).contains(&expected[1]));
    assert!(!scene.step(answer(TaskState::Killing)).contains(&expected[1]));
}

#[test]
fn task_without_updates_is_reconciled() {
    let (mut scene, offer) = (Scene::running(), offer());
    scene.step(Input::Offers(vec![offer.clone()]));
    let tick = Output::Wake(TICK, Wake::Tick);
    let outputs = scene.step(Input::Called(accept(&offer, "t")));
    assert!(matches!(&outputs[..], [Output::Tell(ToMaster::Accept(_)), wake] if *wake == tick));
    assert_eq!(scene.step(Input::Woken(Wake::Tick)), std::slice::from_ref(&tick));
    let outputs = scene.step(Input::Woken(Wake::Tick));
    assert_eq!(outputs, [tell_questions(vec![question("t")]), tick]);
    scene.step(Input::Updated(testing::update(&task_id("t"), TaskState::Running)));
    assert_eq!(scene.step(Input::Woken(Wake::Tick)), []);
}

#[test]
fn task_on_invalid_offer_is_dropped() {
    let (mut scene, dead, alive) = (Scene::running(), offer(), offer());
    scene.step(Input::Offers(vec![dead.clone(), alive.clone()]));
    scene.step(Input::Rescinded(dead.id.clone()));
    let Call::Accept { mut offer_ids, operations, filters } = accept(&dead, "t") else {
        unreachable!("made above");
    };
    offer_ids.push(alive.id.clone());
    let call = Call::Accept { offer_ids, operations, filters };
    let outputs = scene.step(Input::Called(call));
    let given_back = Output::Tell(ToMaster::Decline(Decline {
        framework_id: framework_id(),
        offer_ids: vec![alive.id],
        filters: Filters::NONE,
    }));
    let dropped = TaskStatus::new(task_id("t"), TaskState::Dropped, Source::Master, 1_000)
        .because(Reason::InvalidOffers, "the offer is no longer valid")
        .on(dead.agent_id);
    assert_eq!(outputs, [given_back, Output::Again(Input::Dropped(dropped.clone()))]);
    let shown = scene.step(Input::Dropped(dropped.clone()));
    assert_eq!(shown, [Output::Show(Event::Update(dropped))]);
}

#[test]
fn launch_without_master_is_lost_without_partition_awareness() {
    let mut info = FrameworkInfo::new("f");
    info.capabilities.remove(&FrameworkCapability::PartitionAware);
    let (mut scene, offer) = (Scene::new(info), offer());
    let outputs = scene.step(Input::Called(accept(&offer, "t")));
    let [Output::Again(Input::Dropped(status))] = &outputs[..] else {
        panic!("{outputs:?}");
    };
    assert_eq!(status.state, TaskState::Lost);
    assert_eq!(status.reason, Some(Reason::MasterDisconnected));
}

#[test]
fn suppression_continues_with_next_master() {
    let mut scene = Scene::running();
    scene.step(Input::Called(Call::Suppress { roles: vec![] }));
    let wake = Scene::next_attempt(&scene.step(Input::Broken)).1;
    let outputs = scene.step(wake);
    let suppressed = |output: &Output| match output {
        Output::Tell(ToMaster::Subscribe(_, suppressed)) => suppressed.clone(),
        _ => panic!("{output:?}"),
    };
    assert_eq!(suppressed(&outputs[1]), [Role::any()]);
    scene.step(Input::Called(Call::Revive { roles: vec![] }));
    let outputs = scene.step(Scene::next_attempt(&outputs).1);
    assert_eq!(suppressed(&outputs[1]), []);
}

#[test]
fn revive_before_subscription_is_sent_afterwards() {
    let mut scene = Scene::new(FrameworkInfo::new("f"));
    scene.step(Input::Called(Call::Suppress { roles: vec![] }));
    scene.step(Input::Start);
    scene.step(Input::Called(Call::Revive { roles: vec![] }));
    let revive = Output::Tell(ToMaster::Revive(Revive {
        framework_id: framework_id(),
        roles: vec![Role::any()],
    }));
    assert_eq!(scene.step(subscribed()).last(), Some(&revive));
}

#[test]
fn used_offer_is_neither_rescinded_nor_used_again() {
    let (mut scene, offer) = (Scene::running(), offer());
    scene.step(Input::Offers(vec![offer.clone()]));
    let decline = Call::Decline { offer_ids: vec![offer.id.clone()], filters: Filters::NONE };
    assert_eq!(scene.step(Input::Called(decline.clone())).len(), 1);
    assert_eq!(scene.step(Input::Called(decline)), []);
    assert_eq!(scene.step(Input::Rescinded(offer.id)), []);
}

#[test]
fn finished_framework_is_torn_down_and_leaving_one_is_not() {
    let done = Call::Stop(Stop::Done(ExitCode(3)));
    let end = Output::End(Some(framework_id()), Ending::Code(ExitCode(3)));
    let mut scene = Scene::running();
    assert_eq!(scene.step(Input::Called(done.clone())), [end]);
    assert_eq!(scene.step(Input::Broken), []);
    let leave = Call::Stop(Stop::Leave(ExitCode::SUCCESS));
    let end = Output::End(None, Ending::Code(ExitCode::SUCCESS));
    assert_eq!(Scene::running().step(Input::Called(leave)), [end]);
    let mut unknown = Scene::new(FrameworkInfo::new("f"));
    unknown.step(Input::Start);
    let end = Output::End(None, Ending::Code(ExitCode(3)));
    assert_eq!(unknown.step(Input::Called(done)), [end]);
}

#[test]
fn rejection_is_shown_and_ends_the_framework() {
    let outputs = Scene::running().step(Input::Rejected(Rejected::from_reason("gone")));
    let shown = Output::Show(Event::Error("gone".into()));
    assert_eq!(outputs, [shown, Output::End(None, Ending::Rejected("gone".into()))]);
}

#[test]
fn framework_with_stored_state_starts_again_under_new_id() {
    let removed =
        || Rejected { reason: "in other words".to_owned(), cause: RejectionCause::Removed };
    let mut scene = Scene::new(FrameworkInfo::new("f"));
    scene.session.restored(FrameworkId::new("former").ok());
    scene.step(Input::Start);
    let outputs = scene.step(Input::Rejected(removed()));
    let Output::Tell(ToMaster::Subscribe(info, _)) = &outputs[1] else {
        panic!("{outputs:?}");
    };
    assert_eq!(info.id, None);
    // The master answers both subscriptions with the old id.
    assert_eq!(scene.step(Input::Rejected(removed())), []);
    let outputs = scene.step(subscribed());
    assert!(matches!(outputs[0], Output::Show(Event::Subscribed(_))));
    // An operator has removed the framework while it was subscribed, so it ends.
    let outputs = scene.step(Input::Rejected(removed()));
    assert!(matches!(outputs[1], Output::End(None, Ending::Rejected(_))));
}

#[test]
fn offers_before_the_subscription_are_declined() {
    let mut scene = Scene::new(FrameworkInfo::new("f"));
    scene.step(Input::Start);
    let status = testing::update(&task_id("t"), TaskState::Running);
    assert_eq!(scene.step(Input::Updated(status)), []);
    let missed = offer();
    let declined = Decline {
        framework_id: missed.framework_id.clone(),
        offer_ids: vec![missed.id.clone()],
        filters: Filters::refuse(RETURNED),
    };
    let declined = Output::Tell(ToMaster::Decline(declined));
    assert_eq!(scene.step(Input::Offers(vec![missed])), [declined]);
}

#[test]
fn refused_operation_without_id_is_only_logged() {
    let mut scene = Scene::running();
    scene.session.is_standalone = true;
    scene.session.refusals.subscribed(true);
    let offer = offer();
    scene.step(Input::Offers(vec![offer.clone()]));
    let operations = vec![Operation::Reserve { resources: offer.resources }];
    let call = Call::Accept { offer_ids: vec![offer.id], operations, filters: Filters::NONE };
    let sent = scene.step(Input::Called(call));
    let [Output::Tell(ToMaster::Accept(accept))] = &sent[..] else { panic!("{sent:?}") };
    let outputs = scene.step(Input::Operated(OperationStatus {
        operation_id: accept.operation_ids[0].clone().unwrap(),
        state: OperationState::Error,
        message: Some("no".to_owned()),
        agent_id: Some(offer.agent_id),
        converted: Resources::new(),
    }));
    assert_eq!(outputs, [Output::Warn("RESERVE was refused: no".to_owned())]);
}

#[test]
fn refused_request_is_logged_once() {
    let valid = TaskRequest::new("a", Resources::new().cpus(1.0), 1);
    let foreign = TaskRequest { role: Role::new("other").unwrap(), ..valid.clone() };
    for invalid in [foreign, TaskRequest::new("a", Resources::new(), 1)] {
        let mut scene = Scene::running();
        let warnings = [&invalid, &valid, &invalid].map(|request| {
            let outputs = scene.step(Input::Requested(vec![request.clone()]));
            outputs.iter().filter(|output| matches!(output, Output::Warn(_))).count()
        });
        assert_eq!(warnings, [1, 0, 0]);
    }
}
