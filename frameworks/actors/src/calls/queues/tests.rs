//! Tests of the queues. Each call is its ticket, and each actor has a name of one letter.

use super::*;

fn route(name: char) -> Route {
    let key: Upid = format!("{name}@1.1.1.1:1").parse().unwrap();
    Route { address: key.clone(), key }
}

#[derive(Default)]
struct Rig(Queues<Ticket>, Owner);

impl Rig {
    fn call(&mut self, names: &str, bytes: usize, repeat: Repeat) -> String {
        self.0.add(&Vec::from_iter(names.chars().map(route)), (bytes, repeat, self.1), |ticket| {
            ticket
        });
        self.actions()
    }

    fn call_any(&mut self) -> String {
        self.0.add_for_any(
            (1, &|| vec![route('a'), route('b')], 0),
            (1, Repeat::Lost, self.1),
            |ticket| ticket,
        );
        self.actions()
    }

    fn answer(&mut self, ticket: Ticket) -> String {
        self.0.answered(ticket).unwrap();
        self.actions()
    }

    fn fail(&mut self, ticket: Ticket, error: AskError) -> String {
        self.0.failed(ticket, &Attempt { to: route('a').key, sent: Instant::now() }, error);
        self.actions()
    }

    fn locate(&mut self, name: char, error: Option<SpawnError>) -> String {
        self.0.located(&route(name).key, error.map_or(Ok(route(name).key), Err));
        self.actions()
    }

    /// Describes the actions, with `3a` for sending the call 3 to `a`.
    fn actions(&mut self) -> String {
        let describe = |action: Action<Ticket>| match action {
            Action::Send(all) => {
                all.iter().map(|it| format!("{}{}", it.call, it.to.id())).collect()
            }
            Action::Locate(search) => format!("find {}", search.route.key.id()),
            Action::Fail(ticket, _) => format!("fail {ticket}"),
        };
        Vec::from_iter(self.0.actions.drain(..).map(describe)).join(", ")
    }

    fn assert_empty(&self) {
        let Queues { calls, lanes, pools, waiting_bytes, .. } = &self.0;
        assert_eq!((calls.len(), lanes.len(), pools.len(), *waiting_bytes), (0, 0, 0, 0));
    }
}

#[test]
fn full_window_delays_only_its_own_actor_until_a_call_is_deferred() {
    let mut rig = Rig::default();
    let calls = [("a", WINDOW), ("a", 1), ("b", 1)];
    assert_eq!(calls.map(|(to, bytes)| rig.call(to, bytes, Repeat::Lost)), ["0a", "", "2b"]);
    assert_eq!(rig.0.waiting_bytes(), 1 + OVERHEAD);
    rig.0.progressed(0, State::Deferred);
    assert_eq!([1, 2, 0].map(|ticket| rig.answer(ticket)), ["1a", "", ""]);
    rig.assert_empty();
}

#[test]
fn repeated_calls_precede_newer_ones_and_a_lost_told_call_fails() {
    let mut rig = Rig::default();
    let repeats = [Repeat::Absent, Repeat::Lost, Repeat::Absent];
    assert_eq!(repeats.map(|repeat| rig.call("a", 1, repeat)), ["0a", "1a", "2a"]);
    assert_eq!(rig.fail(2, AskError::NoProcess), "");
    assert_eq!(rig.call("a", 1, Repeat::Lost), "");
    assert_eq!([0, 1].map(|ticket| rig.fail(ticket, AskError::Lost)), ["fail 0", "find a"]);
    assert_eq!(rig.locate('a', None), "1a, 2a, 3a");
}

#[test]
fn attempt_that_may_be_at_work_is_not_repeated() {
    let mut rig = Rig::default();
    for (ticket, error) in (0..).zip([AskError::Timeout, AskError::Overloaded]) {
        rig.call("a", 1, Repeat::Lost);
        assert_eq!(rig.fail(ticket, error), format!("fail {ticket}"));
    }
    assert_eq!([WINDOW, 1].map(|bytes| rig.call("a", bytes, Repeat::Lost)), ["2a", ""]);
    assert_eq!(rig.fail(2, AskError::Unreachable), "find a");
    assert_eq!(rig.locate('a', Some(SpawnError::Answer(AskError::Unreachable))), "fail 2, 3a");
    for _ in 0..3 {
        assert_eq!([rig.fail(3, AskError::Lost), rig.locate('a', None)], ["find a", "3a"]);
    }
    assert_eq!(rig.fail(3, AskError::Lost), "fail 3");
    rig.assert_empty();
}

#[test]
fn members_share_a_message_unless_one_is_far_behind() {
    let mut rig = Rig::default();
    assert_eq!([(); 3].map(|()| rig.call("ab", TEAM_WINDOW, Repeat::Absent)), ["0a1b", "", ""]);
    assert_eq!([0, 2, 1, 3].map(|ticket| rig.answer(ticket)), ["2a3b", "4a", "", "5b"]);
}

#[test]
fn pool_uses_idle_members_and_keeps_its_place_before_later_calls() {
    let mut rig = Rig::default();
    assert_eq!([(); 4].map(|()| rig.call_any()), ["0a", "1b", "", ""]);
    assert_eq!(rig.call("ab", 1, Repeat::Lost), "");
    assert_eq!([1, 2].map(|ticket| rig.answer(ticket)), ["2b", "3b, 5b4a"]);
    assert_eq!([0, 3, 4, 5].map(|ticket| rig.answer(ticket)), [""; 4]);
    rig.assert_empty();
}

#[test]
fn pool_fails_only_when_its_last_member_has_ended() {
    let mut rig = Rig::default();
    assert_eq!(rig.call_any(), "0a");
    assert_eq!(rig.fail(0, AskError::NoProcess), "find a, 0b");
    assert_eq!([rig.locate('a', Some(SpawnError::Ending)), rig.call_any()], ["", ""]);
    assert_eq!(rig.fail(0, AskError::Unreachable), "find b");
    assert_eq!(rig.locate('b', Some(SpawnError::Ending)), "fail 0, fail 1");
    rig.assert_empty();
}

#[test]
fn pool_waits_neither_for_deferred_replies_nor_for_other_callers() {
    let mut rig = Rig::default();
    assert_eq!([(); 4].map(|()| rig.call_any()), ["0a", "1b", "", ""]);
    rig.0.progressed(0, State::Deferred);
    assert_eq!(rig.actions(), "2a");
    rig.1 = Some(7);
    assert_eq!([rig.call("a", 1, Repeat::Lost), rig.call_any()], ["4a", "5b"]);
}

#[test]
fn idle_member_of_a_pool_is_called_at_its_new_address() {
    let mut rig = Rig::default();
    assert_eq!(rig.call_any(), "0a");
    rig.0.redirect(|_| Some(route('c').address));
    assert_eq!([rig.call_any(), rig.call("a", 1, Repeat::Lost)], ["1c", "2a"]);
}

#[test]
fn pool_does_not_wait_for_the_restart_of_a_lost_member() {
    let mut rig = Rig::default();
    assert_eq!([rig.call_any(), rig.fail(0, AskError::Unreachable)], ["0a", "find a"]);
    rig.0.return_to_pools(&route('a').key);
    assert_eq!(rig.actions(), "0b");
}
