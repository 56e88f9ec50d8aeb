use super::Decision::{Allow, Cancel, Reject};
use super::Transition::{Admitting, Leaving, MarkingGone, Returning, Verifying};
use super::*;

fn id(name: &str) -> AgentId {
    name.parse().unwrap()
}

fn address(port: u16) -> Upid {
    format!("agent@127.0.0.1:{port}").parse().unwrap()
}

fn at(name: &str, port: u16) -> AgentKey {
    AgentKey::At(id(name), address(port))
}

/// Begins `current` for the agent `a` at port 1, then `next` for another id and port. Returns what happens.
fn outcome(current: Transition, next: Transition, name: &str, port: u16) -> Decision {
    let key = |transition, name, port| {
        if transition == Admitting { AgentKey::New(address(port)) } else { at(name, port) }
    };
    let mut all = Transitions::new();
    let first = all.begin(key(current, "a", 1), current).unwrap();
    let checked = all.check(&key(next, name, port), next);
    let second = all.begin(key(next, name, port), next);
    assert_eq!(checked.as_ref().err(), second.as_ref().err());
    let is_canceled = all.end(first.ticket).is_none();
    let decision = match second {
        Err(conflict) => {
            assert_eq!((conflict, is_canceled), (Conflict(current), false));
            Reject
        }
        Ok(second) => {
            assert_eq!(second.canceled.is_some(), is_canceled && current == Returning(()));
            assert_eq!(all.end(second.ticket), Some(next));
            if is_canceled { Cancel } else { Allow }
        }
    };
    assert!(all.by_number.is_empty() && all.by_id.0.is_empty() && all.by_address.0.is_empty());
    decision
}

/// Checks a table whose rows are the current transitions, and whose columns are the next ones in the same order. It
/// compiles only with a row and a column for each transition.
macro_rules! assert_pairs {
    ($name:expr, $port:expr; $($current:ident $(($report:tt))? => $row:expr,)*) => {{
        let all = [$($current $(($report))?),*];
        for current in all {
            let expected = match current { $($current $(($report))? => $row,)* };
            let found = all.map(|next| outcome(current, next, $name, $port));
            assert_eq!(found, expected, "{current:?}, then {all:?} for {}", $name);
        }
    }};
}

#[test]
fn pairs_at_one_address() {
    for name in ["a", "b"] {
        assert_pairs! { name, 1;
            Verifying     => [Reject, Cancel, Reject, Allow,  Allow],
            Admitting     => [Reject, Reject, Reject, Reject, Reject],
            Returning(()) => [Reject, Cancel, Reject, Reject, Reject],
            Leaving       => [Reject, Reject, Reject, Reject, Reject],
            MarkingGone   => [Reject, Reject, Reject, Reject, Reject],
        }
    }
}

#[test]
fn pairs_with_one_id_at_two_addresses() {
    assert_pairs! { "a", 2;
        Verifying     => [Allow,  Allow, Cancel, Allow,  Allow],
        Admitting     => [Allow,  Allow, Allow,  Allow,  Allow],
        Returning(()) => [Reject, Allow, Reject, Reject, Reject],
        Leaving       => [Reject, Allow, Reject, Reject, Reject],
        MarkingGone   => [Reject, Allow, Reject, Reject, Reject],
    }
}

#[test]
fn pairs_of_different_agents_are_independent() {
    assert_pairs! { "b", 2;
        Verifying     => [Allow; 5],
        Admitting     => [Allow; 5],
        Returning(()) => [Allow; 5],
        Leaving       => [Allow; 5],
        MarkingGone   => [Allow; 5],
    }
}

#[test]
fn rejected_transition_cancels_nothing() {
    let mut all = Transitions::new();
    let claim = all.begin(at("a", 2), Verifying).unwrap();
    assert_eq!(all.of(&id("a")), None);
    all.begin(AgentKey::Absent(id("a")), Leaving).unwrap();
    assert!(all.is_leaving(&id("a")));
    assert_eq!(all.begin(at("a", 1), Returning(())).unwrap_err(), Conflict(Leaving));
    assert_eq!(all.end(claim.ticket), Some(Verifying));
}

#[test]
fn canceled_return_does_not_end_a_later_one() {
    let mut all = Transitions::new();
    let first = all.begin(at("a", 1), Returning("first")).unwrap();
    assert!(all.queue_merge(first.ticket, 1));
    assert_eq!(all.begin(AgentKey::New(address(1)), Admitting).unwrap().canceled, Some("first"));
    let second = all.begin(at("a", 2), Returning("second")).unwrap();
    let queued = all.take_portion(1).remove(0);
    assert_eq!(all.end_return(queued), None);
    assert_eq!(all.report_mut(&id("a")), Some(&mut "second"));
    assert_eq!(all.end_return(second.ticket), Some("second"));
}
