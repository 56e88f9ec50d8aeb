//! Tests the scheduler driver without Java and without a master.

use super::*;
use crate::wire::Writer;
use crate::wire::noun::id_of;

fn core(acknowledgements: Acknowledgements) -> SchedulerCore {
    let info = Writer::default().bytes(1, "user").bytes(2, "name").finish();
    SchedulerCore::new(info, Vec::new(), acknowledgements).unwrap()
}

fn step(core: &mut SchedulerCore, input: Input<Ask>) -> Vec<String> {
    let outputs = core.step(input, Instant::now());
    outputs.iter().map(ToString::to_string).collect()
}

fn event(kind: u64, field: u32, body: Writer) -> Input<Ask> {
    Input::Heard(Writer::default().number(1, kind).bytes(field, body).finish())
}

fn subscribed() -> Input<Ask> {
    let body = Writer::default().bytes(1, id_of("f")).bytes(3, id_of("m"));
    event(1, 2, body)
}

fn offers(ids: &[&str]) -> Input<Ask> {
    let offers = ids.iter().map(|id| Writer::default().bytes(1, id_of(id)));
    event(2, 3, Writer::default().each(1, offers))
}

fn update() -> Input<Ask> {
    let status = Writer::default().bytes(1, id_of("t")).number(2, 1);
    let status = status.bytes(5, id_of("a")).bytes(11, [7u8; 16]);
    event(4, 5, Writer::default().bytes(1, status))
}

fn lost() -> Input<Ask> {
    Input::Ended(Ended::Lost("the master closed the stream".to_owned()))
}

fn launch() -> Call {
    let task = Writer::default().bytes(1, "name").bytes(2, id_of("t"));
    let task = task.bytes(3, id_of("a")).finish();
    Call::Accept {
        offer_ids: vec![id_of("o")],
        operations: vec![operation::launch(&[task])],
        filters: None,
    }
}

#[test]
fn framework_is_reregistered_after_a_lost_connection() {
    let mut core = core(Acknowledgements::Implicit);
    assert_eq!(step(&mut core, Input::Started), ["SUBSCRIBE"]);
    assert_eq!(step(&mut core, lost()), ["SUBSCRIBE"], "the framework was never connected");
    assert_eq!(step(&mut core, subscribed()), ["registered f m"]);
    assert_eq!(step(&mut core, lost()), ["disconnected", "SUBSCRIBE"]);
    assert_eq!(step(&mut core, lost()), ["SUBSCRIBE"]);
    assert_eq!(step(&mut core, subscribed()), ["reregistered m"]);
}

#[test]
fn status_is_acknowledged_after_the_callback() {
    let mut implicit = core(Acknowledgements::Implicit);
    step(&mut implicit, subscribed());
    let outputs = step(&mut implicit, update());
    assert_eq!(outputs.len(), 2);
    assert!(outputs[0].starts_with("statusUpdate"));
    assert_eq!(outputs[1], "ACKNOWLEDGE if running");
    let mut explicit = core(Acknowledgements::Explicit);
    step(&mut explicit, subscribed());
    assert_eq!(step(&mut explicit, update()).len(), 1);
}

#[test]
fn launch_without_a_master_returns_lost_tasks() {
    let mut core = core(Acknowledgements::Implicit);
    let outputs = step(&mut core, Input::Asked(Ask::Call(launch())));
    assert_eq!(outputs.len(), 1);
    assert!(outputs[0].starts_with("statusUpdate"), "{outputs:?}");
    step(&mut core, subscribed());
    assert_eq!(step(&mut core, Input::Asked(Ask::Call(launch()))), ["ACCEPT"]);
}

#[test]
fn suppression_of_offers_is_repeated_for_a_new_master() {
    let mut core = core(Acknowledgements::Implicit);
    let suppress = || Input::Asked(Ask::Call(Call::Suppress(Vec::new())));
    assert!(step(&mut core, suppress()).is_empty());
    assert_eq!(step(&mut core, subscribed()), ["SUPPRESS", "registered f m"]);
    step(&mut core, lost());
    assert_eq!(step(&mut core, subscribed()), ["SUPPRESS", "reregistered m"]);
    let revive = Input::Asked(Ask::Call(Call::Revive(Vec::new())));
    assert_eq!(step(&mut core, revive), ["REVIVE"]);
    step(&mut core, lost());
    assert_eq!(step(&mut core, subscribed()), ["reregistered m"]);
}

#[test]
fn aborted_driver_keeps_the_stream_and_declines_offers() {
    let mut core = core(Acknowledgements::Implicit);
    step(&mut core, subscribed());
    assert_eq!(step(&mut core, offers(&["o1", "o2"])), ["resourceOffers [2]"]);
    assert_eq!(step(&mut core, Input::Aborted), ["DECLINE", "SUPPRESS", "Settled"]);
    assert_eq!(step(&mut core, offers(&["o3"])), ["DECLINE"]);
    let stopped = step(&mut core, Input::Stopped(Leaving::Finally));
    assert_eq!(stopped, ["TEARDOWN", "Leave", "Settled", "End"]);
}

#[test]
fn stop_with_failover_sends_no_teardown() {
    let mut core = core(Acknowledgements::Implicit);
    step(&mut core, subscribed());
    let stopped = step(&mut core, Input::Stopped(Leaving::Failover));
    assert_eq!(stopped, ["Leave", "Settled", "End"]);
}

#[test]
fn rejected_framework_receives_the_reason_and_stops() {
    let mut core = core(Acknowledgements::Implicit);
    let refused = Input::Ended(Ended::Refused("401 Unauthorized".to_owned()));
    assert_eq!(step(&mut core, refused), ["abort, error \"401 Unauthorized\"", "End"]);
}
