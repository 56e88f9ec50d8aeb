//! Which messages count as the same request.

use std::collections::{HashMap, HashSet};

use libproc::protocol;
use serde::{Deserialize, Serialize};

use super::Fingerprint;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
enum Payment {
    Cash,
    Later,
    Card(String),
    Split { cash: u32, card: u32 },
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Item {
    name: String,
}

protocol! {
    protocol Ordering {
        message Order {
            amount: i64,
            weight: f64,
            route: Vec<String>,
            tags: Vec<HashSet<u32>>,
            counts: HashMap<u32, u32>,
            payment: Payment,
            #[serde(default, skip_serializing_if = "Option::is_none")]
            discount: Option<u32>,
        };
        message Add { item: Item, count: u32 };
        message Remove { item: Item, count: u32 };
    }
}

fn order() -> Order {
    Order {
        amount: 5,
        weight: 0.0,
        route: vec!["a".into(), "b".into()],
        tags: vec![(0..50).collect()],
        counts: (0..50).map(|key| (key, key)).collect(),
        payment: Payment::Cash,
        discount: None,
    }
}

fn add(name: &str, count: u32) -> Add {
    let item = Item { name: name.into() };
    Add { item, count }
}

#[test]
fn equal_messages_match_although_their_bytes_differ() {
    let other = Order { weight: -0.0, ..order() };
    assert_eq!(Fingerprint::of(&order()), Fingerprint::of(&other));
}

#[test]
fn each_change_of_a_message_is_found() {
    let changes: [fn(&mut Order); 16] = [
        |_| {},
        |it| it.amount = 0,
        |it| it.amount = -5,
        |it| it.weight = 0.1,
        |it| it.route.reverse(),
        |it| it.route = vec!["ab".into()],
        |it| it.route.push(String::new()),
        |it| it.route[0].push('\0'),
        |it| it.tags[0].retain(|tag| *tag > 0),
        |it| it.counts.extend([(1, 2), (2, 1)]),
        |it| it.counts.retain(|key, _| *key > 0),
        |it| it.payment = Payment::Later,
        |it| it.payment = Payment::Card(String::new()),
        |it| it.payment = Payment::Split { cash: 5, card: 0 },
        |it| it.payment = Payment::Split { cash: 0, card: 5 },
        |it| it.discount = Some(0),
    ];
    let fingerprints = changes.map(|change| {
        let mut order = order();
        change(&mut order);
        Fingerprint::of(&order)
    });
    for (one, own) in fingerprints.iter().enumerate() {
        for (other, theirs) in fingerprints.iter().enumerate() {
            assert_eq!(own.differs_from(theirs), one != other, "{one}, {other}");
        }
    }
    let Add { item, count } = add("pear", 1);
    let remove = Fingerprint::of(&Remove { item, count });
    assert!(remove.differs_from(&Fingerprint::of(&add("pear", 1))));
    assert!(!remove.differs_from(&Fingerprint::default()));
}

#[test]
fn repeat_matches_after_an_upgrade_that_adds_fields() {
    #[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
    struct Item {
        is_gift: bool,
        name: String,
    }
    protocol! { protocol Upgraded { message Add { priority: u8, count: u64, item: Item }; } }
    let earlier = Fingerprint::of(&add("pear", 1));
    for (count, is_gift, differs) in [(1, false, false), (2, false, true), (1, true, true)] {
        let name = "pear".to_owned();
        let (item, priority) = (Item { is_gift, name }, 7);
        let later = Fingerprint::of(&Add { priority, count, item });
        assert_eq!(later.differs_from(&earlier), differs);
        assert_eq!(earlier.differs_from(&later), differs);
    }
}

#[test]
fn stored_fingerprint_does_not_change() {
    let bytes = Fingerprint::of(&order()).0;
    assert_eq!(super::of_bytes(&bytes), 5_991_666_365_570_947_122);
}
