//! Mathematical properties of resources.

use proptest::collection::vec;
use proptest::prelude::*;
use types::{
    DiskInfo, Persistence, Range, Ranges, Reservation, Resource, ResourceName, ResourceQuantities,
    Resources, Role, Scalar, Set, Value,
};

fn name() -> impl Strategy<Value = &'static str> {
    prop_oneof![Just("cpus"), Just("mem"), Just("disk"), Just("gpus"), Just("ports"), Just("disks")]
}

fn value(name: &str) -> BoxedStrategy<Value> {
    match name {
        "ports" => vec((0u64..40, 0u64..4), 0..5)
            .prop_map(|pairs| {
                let ranges = pairs.into_iter().map(|(begin, n)| Range { begin, end: begin + n });
                Value::Ranges(Ranges::try_from(ranges.collect::<Vec<_>>()).unwrap())
            })
            .boxed(),
        "disks" => {
            vec("[a-d]", 0..4).prop_map(|words| Value::Set(Set::try_from(words).unwrap())).boxed()
        }
        "gpus" => (0u64..4).prop_map(|units| Value::Scalar(Scalar::from_units(units))).boxed(),
        _ => (0u64..9_000).prop_map(|t| Value::Scalar(Scalar::from_thousandths(t))).boxed(),
    }
}

fn reservations() -> impl Strategy<Value = Vec<Reservation>> {
    let role = |text: &str| Role::new(text).unwrap();
    prop_oneof![
        3 => Just(vec![]),
        1 => Just(vec![Reservation::fixed(role("a"))]),
        1 => Just(vec![Reservation::dynamic(role("a"), Some("ops".into()))]),
        1 => Just(vec![Reservation::fixed(role("a")), Reservation::dynamic(role("a/b"), None)]),
    ]
}

fn plain() -> impl Strategy<Value = Resource> {
    (name(), reservations()).prop_flat_map(|(name, reservations)| {
        value(name).prop_map(move |value| Resource {
            reservations: reservations.clone(),
            ..Resource::new(ResourceName::new(name).unwrap(), value)
        })
    })
}

fn without_reservations(resources: &Resources) -> Resources {
    let mut sum = Resources::new();
    for resource in resources.iter() {
        let reservations = vec![];
        let resource = Resource { reservations, ..resource.clone() };
        sum.insert(resource).unwrap();
    }
    sum
}

fn volume() -> impl Strategy<Value = Resource> {
    ("[u-w]", any::<bool>()).prop_map(|(id, shared)| {
        let persistence = Some(Persistence { id, principal: None });
        Resource {
            disk: Some(Box::new(DiskInfo { persistence, ..DiskInfo::default() })),
            reservations: vec![Reservation::dynamic(Role::new("a").unwrap(), None)],
            shared,
            ..Resource::scalar(ResourceName::DISK, Scalar::from_units(3))
        }
    })
}

fn plains() -> impl Strategy<Value = Resources> {
    vec(plain(), 0..8).prop_map(|list| Resources::try_from(list).unwrap())
}

fn resources() -> impl Strategy<Value = Resources> {
    vec(prop_oneof![5 => plain(), 1 => volume()], 0..8)
        .prop_map(|list| Resources::try_from(list).unwrap())
}

/// Returns true if no range or set of `a` overlaps one of `b`. Overlapping elements are contained
/// only once in a sum.
fn apart(a: &Resources, b: &Resources) -> bool {
    let members = |r: &Resource| r.value.as_scalar().is_none();
    (a - b).filter(members) == a.filter(members)
}

proptest! {
    #[test]
    fn subtraction_reverts_addition(a in resources(), b in resources()) {
        prop_assume!(apart(&a, &b));
        prop_assert_eq!(&(&a + &b) - &b, a);
    }

    #[test]
    fn addition_is_commutative_and_associative(a in resources(), b in resources(), c in resources()) {
        prop_assert_eq!(&a + &b, &b + &a);
        prop_assert_eq!(&(&a + &b) + &c, &a + &(&b + &c));
    }

    #[test]
    fn a_sum_contains_its_parts(a in resources(), b in resources()) {
        let sum = &a + &b;
        prop_assert!(sum.contains(&a));
        prop_assert!(sum.contains(&b));
        prop_assert!(sum.contains(&Resources::new()));
    }

    #[test]
    fn resources_containing_each_other_are_equal(a in plains(), b in plains()) {
        prop_assert_eq!(a.contains(&b) && b.contains(&a), a == b);
    }

    #[test]
    fn contained_part_and_difference_add_up(a in resources(), b in resources()) {
        match a.checked_sub(&b) {
            Some(rest) => prop_assert_eq!(rest + &b, a),
            None => prop_assert!(!a.contains(&b)),
        }
    }

    #[test]
    fn difference_is_never_negative(a in resources(), b in resources()) {
        let difference = &a - &b;
        prop_assert!(a.contains(&difference));
        prop_assert!(difference.iter().all(|resource| !resource.value.is_empty()));
    }

    #[test]
    fn order_of_list_does_not_matter(list in vec(plain(), 0..8)) {
        let forward = Resources::try_from(list.clone()).unwrap();
        let mut one_by_one = Resources::new();
        for resource in list.into_iter().rev() {
            one_by_one.insert(resource).unwrap();
        }
        prop_assert_eq!(forward, one_by_one);
    }

    #[test]
    fn resources_round_trip_as_text(a in plains()) {
        let text_only = |r: &Resource| match r.reservations.as_slice() {
            [] => true,
            [one] => *one == Reservation::fixed(one.role.clone()),
            _ => false,
        };
        let a = a.filter(text_only);
        prop_assert_eq!(a.to_string().parse::<Resources>().unwrap(), a);
    }

    #[test]
    fn resources_round_trip_as_json(a in resources()) {
        prop_assert_eq!(Resources::from_json(&a.to_json().to_string()).unwrap(), a);
    }

    #[test]
    fn resources_round_trip_in_messages(a in resources()) {
        let bytes = rmp_serde::to_vec_named(&a).unwrap();
        prop_assert_eq!(rmp_serde::from_slice::<Resources>(&bytes).unwrap(), a);
    }

    #[test]
    fn count_matches_repeated_subtraction(a in plains(), need in plains()) {
        let (mut left, mut times) = (a.clone(), 0);
        while !need.is_empty() {
            let Some(rest) = left.checked_sub(&need) else { break };
            left = rest;
            times += 1;
            prop_assert!(times <= 9_000);
        }
        prop_assert_eq!(a.count(&need), times);
    }

    #[test]
    fn find_returns_sufficient_resources_of_the_pool(pool in plains(), need in plains()) {
        let (need, role) = (need.unreserved(), Role::new("a").unwrap());
        match pool.find(&need, &role) {
            Some(found) => {
                prop_assert!(pool.contains(&found));
                prop_assert_eq!(without_reservations(&found), need);
            }
            None => prop_assert!(!without_reservations(&pool.allocatable_to(&role)).contains(&need)),
        }
    }

    #[test]
    fn quantities_add_up_as_resources_do(a in plains(), b in plains()) {
        let mut sum = ResourceQuantities::from(&a);
        sum += &b;
        prop_assert_eq!(&sum, &ResourceQuantities::from(&(&a + &b)));
        sum -= &b;
        prop_assert_eq!(sum, ResourceQuantities::from(&a));
    }

    #[test]
    fn parsers_do_not_panic(text in ".{0,60}", other in r"[a-d:;()\[\]{}0-9,. -]{0,40}") {
        for text in [text, other] {
            let _ = text.parse::<Resources>();
            let _ = Resources::from_json(&text);
            let _ = text.parse::<types::Attributes>();
            let _ = text.parse::<Role>();
            let _ = types::TaskId::new(text.as_str());
            let _ = types::parse_duration(&text);
            let _ = types::parse_bytes(&text);
        }
    }
}
