//! Tests of constraints.

use super::*;
use crate::{FrameworkId, OfferId, Resources, Role};

fn offer(attributes: &str) -> Offer {
    Offer {
        id: OfferId::new("offer").unwrap(),
        framework_id: FrameworkId::new("framework").unwrap(),
        agent_id: AgentId::new("agent").unwrap(),
        hostname: "localhost".to_owned(),
        role: Role::any(),
        resources: Resources::new(),
        attributes: attributes.parse().unwrap(),
        executor_ids: Vec::new(),
        agent_address: String::new(),
        unavailability: None,
        request: None,
    }
}

fn allows(constraint: &str, value: &str, others: &[&str]) -> bool {
    let others: Vec<_> = others.iter().map(|o| Some((*o).to_owned())).collect();
    let constraint: Constraint = constraint.parse().unwrap();
    constraint.allows(Some(value), &others)
}

#[test]
fn operators_match_marathon() {
    assert!(allows("rack:UNIQUE", "a", &["b"]) && !allows("rack:UNIQUE", "a", &["a"]));
    assert!(allows("rack:CLUSTER:a", "a", &["b"]) && !allows("rack:CLUSTER:a", "b", &[]));
    assert!(allows("rack:CLUSTER", "a", &["a"]) && !allows("rack:CLUSTER", "a", &["b"]));
    assert!(allows("rack:LIKE:eu-.*", "eu-1", &[]) && !allows("rack:LIKE:eu", "eu-1", &[]));
    assert!(allows("rack:UNLIKE:us.*", "eu", &[]) && !allows("rack:UNLIKE:us.*", "us1", &[]));
    assert!(allows("rack:MAX_PER:2", "a", &["a"]));
    assert!(!allows("rack:MAX_PER:2", "a", &["a", "a"]));
    assert!(allows("rack:IS:a", "a", &[]) && !allows("rack:IS:a", "b", &[]));
    assert!(allows("level:IS:0.80", "0.8", &[]) && allows("level:CLUSTER:2.0", "2", &[]));
    assert!(!allows("level:IS:0.81", "0.8", &[]) && !allows("host:IS:1", "01a", &[]));
    assert!(allows("cpus:AT_LEAST:9", "10", &[]) && !allows("cpus:AT_LEAST:9", "8.5", &[]));
    assert!(allows("rack:GROUP_BY", "b", &["a"]) && allows("rack:GROUP_BY", "a", &["a", "b"]));
    assert!(!allows("rack:GROUP_BY:3", "a", &["a", "b"]));
    assert!(allows("rack:GROUP_BY:3", "c", &["a", "b"]));
}

#[test]
fn marathon_field_names_are_accepted() {
    let offer = offer("@region:north;@zone:cellar;rack:r1");
    for (field, value) in [
        ("hostname", "localhost"),
        ("@hostname", "localhost"),
        ("@region", "north"),
        ("@zone", "cellar"),
        ("@agent", "agent"),
        ("rack", "r1"),
    ] {
        let constraint = Constraint::new(field, "IS", Some(value)).unwrap();
        assert_eq!(constraint.values(&offer), [value], "{field}");
    }
}

/// Returns whether a constraint allows an agent with some attributes, while siblings run on
/// others.
fn fits(constraint: &str, attributes: &str, siblings: &[&str]) -> bool {
    let constraint: Constraint = constraint.parse().unwrap();
    let mut others = Siblings::default();
    for sibling in siblings {
        others.add(&constraint, &offer(sibling));
    }
    constraint.fits(&offer(attributes), &others)
}

#[test]
fn attribute_given_twice_counts_with_both_values() {
    let both = "disk:ssd;disk:big;size:1;size:9";
    for allowed in [
        "disk:IS:ssd",
        "disk:IS:big",
        "disk:LIKE:b.*",
        "disk:CLUSTER:big",
        "disk:UNLIKE:old",
        "size:AT_LEAST:5",
    ] {
        assert!(fits(allowed, both, &[]), "{allowed}");
    }
    for forbidden in ["disk:IS:old", "disk:UNLIKE:ssd", "disk:UNLIKE:big"] {
        assert!(!fits(forbidden, both, &[]), "{forbidden}");
    }
    assert!(!fits("disk:UNIQUE", both, &["disk:big"]));
    assert!(!fits("disk:UNIQUE", "disk:big", &[both]));
    assert!(fits("disk:UNIQUE", both, &["disk:old"]));
    assert!(!fits("disk:MAX_PER:2", both, &["disk:big", "disk:big"]));
    assert!(fits("disk:CLUSTER", both, &["disk:big", both]));
    assert!(fits("disk:CLUSTER", "disk:big", &["disk:big", both]));
    assert!(!fits("disk:CLUSTER", "disk:ssd", &["disk:big", both]));
    assert!(!fits("disk:GROUP_BY", both, &["disk:big", "disk:big", "disk:old"]));
}

#[test]
fn even_spread_allows_as_many_tasks_as_others_have_and_one_more() {
    let constraint: Constraint = "rack:GROUP_BY:2".parse().unwrap();
    let (r1, r2) = (offer("rack:r1"), offer("rack:r2"));
    let mut siblings = Siblings::default();
    let room = |siblings: &Siblings, on: &Offer| constraint.room_on(on.into(), siblings);
    assert_eq!(room(&siblings, &r1), 1, "the other rack has none");
    siblings.add_on(&constraint, (&r1).into(), 4);
    assert_eq!((room(&siblings, &r1), room(&siblings, &r2)), (0, 5));
    siblings.add_on(&constraint, (&r2).into(), 4);
    assert_eq!((room(&siblings, &r1), room(&siblings, &r2)), (1, 1));
    siblings.remove_on(&constraint, (&r1).into(), 4);
    assert_eq!((room(&siblings, &r1), room(&siblings, &r2)), (5, 0));
    let any: Constraint = "rack:GROUP_BY".parse().unwrap();
    assert_eq!(any.room_on((&r1).into(), &Siblings::default()), u32::MAX);
}

#[test]
fn counted_siblings_allow_the_same_as_a_list() {
    let racks = ["r1", "r2", "r3"];
    for text in ["rack:GROUP_BY", "rack:GROUP_BY:3"] {
        let constraint: Constraint = text.parse().unwrap();
        for counts in (0..64).map(|number| [number % 4, number / 4 % 4, number / 16]) {
            let (mut siblings, mut others) = (Siblings::default(), Vec::new());
            for (rack, count) in racks.into_iter().zip(counts) {
                let on = offer(&format!("rack:{rack}"));
                siblings.add_on(&constraint, (&on).into(), 3);
                siblings.remove_on(&constraint, (&on).into(), 3 - count);
                others.extend(std::iter::repeat_n(Some(rack.to_owned()), count));
            }
            for rack in racks {
                let fits = constraint.fits(&offer(&format!("rack:{rack}")), &siblings);
                let allows = constraint.allows(Some(rack), &others);
                assert_eq!(fits, allows, "{text} on {rack}: {counts:?}");
            }
        }
    }
}

#[test]
fn offers_show_whether_an_agent_runs_images() {
    let runs = |attributes: &str| {
        let constraint = Constraint::runs_images();
        constraint.fits(&offer(attributes), &Siblings::default())
    };
    assert!(runs("rack:r1") && !runs("@images:no;rack:r1"));
    assert_eq!(Constraint::for_secrets([]), []);
    assert_eq!(Constraint::for_secrets(["A"]).len(), 1);
    let both = Constraint::for_secrets(["A", "/run/a"]);
    assert_eq!(both[1], Constraint::runs_images());
}

#[test]
fn missing_attribute_meets_only_negative_constraints() {
    let allows = |text: &str| {
        let constraint: Constraint = text.parse().unwrap();
        constraint.allows(None, &[])
    };
    assert!(allows("gpu:UNLIKE:old"));
    for text in ["gpu:LIKE:.*", "gpu:IS:x", "gpu:UNIQUE", "gpu:CLUSTER", "gpu:MAX_PER:1"] {
        assert!(!allows(text), "{text}");
    }
}

#[test]
fn invalid_constraints_are_errors_with_the_expected_form() {
    for text in [
        "",
        "rack",
        ":UNIQUE",
        "rack:NEAR",
        "rack:LIKE",
        "rack:WITH",
        "rack:LIKE:(",
        "rack:MAX_PER:0",
        "rack:GROUP_BY:x",
        "rack:UNIQUE:1",
        "rack:LIKE:(((a{1,1000}){1,1000}){1,1000})",
    ] {
        assert!(text.parse::<Constraint>().is_err(), "{text}");
    }
    let constraint: Constraint = "rack:LIKE:a:b".parse().unwrap();
    assert_eq!(constraint.to_string(), "rack:LIKE:a:b");
}

#[test]
fn with_and_without_look_for_tasks_of_other_kinds() {
    assert!(fits_with("zone:WITH:cache", "zone:z1;zone:z2", &["zone:z2"]));
    assert!(!fits_with("zone:WITH:cache", "zone:z1", &["zone:z2"]));
    assert!(!fits_with("zone:WITH:cache", "", &["zone:z2", ""]));
    assert!(fits_with("zone:WITHOUT:batch", "zone:z1", &["zone:z2"]));
    assert!(fits_with("zone:WITHOUT:batch", "", &["zone:z2", ""]));
    assert!(!fits_with("zone:WITHOUT:batch", "zone:z1;zone:z2", &["zone:z2"]));
}

/// Returns whether a constraint allows an agent with some attributes, while the tasks that it names run on others.
fn fits_with(constraint: &str, attributes: &str, others: &[&str]) -> bool {
    let constraint: Constraint = constraint.parse().unwrap();
    let mut named = Siblings::default();
    for other in others {
        named.add(&constraint, &offer(other));
    }
    constraint.fits_agent((&offer(attributes)).into(), &named)
}

#[test]
fn only_the_master_checks_constraints_on_tasks_of_other_kinds() {
    let constraint: Constraint = "zone:WITH:cache".parse().unwrap();
    let mut offer = offer("zone:z1");
    assert!(!constraint.fits(&offer, &Siblings::default()));
    offer.request = Some(crate::OfferedTasks {
        request: "job 1".to_owned(),
        count: 1,
        checked: vec![constraint.clone()],
        lent: false,
        time_limit: None,
    });
    assert!(constraint.fits(&offer, &Siblings::default()));
    let other: Constraint = "zone:WITH:db".parse().unwrap();
    assert!(!other.fits(&offer, &Siblings::default()));
}
