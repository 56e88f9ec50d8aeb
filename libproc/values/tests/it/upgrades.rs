//! Stored values, read by the types of another version.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::net::SocketAddr;

use serde_json::{Value, json};
use values::{Change, changes, decode, decoder};

use crate::released;

types! {
    struct Contact { #[serde(alias = "phone")] mobile: Option<String>, mail: Option<String> }
    #[serde(tag = "type")]
    enum Status { #[serde(alias = "Sent")] Shipped, Moved { city: Option<String> }, #[serde(other)] Unknown }
    enum Size { #[serde(alias = "Big")] Large, #[serde(alias = "Own")] Custom(u8) }
    #[derive(Eq, Hash)]
    struct Seat { row: u8, number: u8, #[serde(default)] is_free: bool }
    struct Customer {
        #[serde(flatten)]
        own: Contact,
        #[serde(default, alias = "friends")]
        others: HashMap<String, Vec<Contact>>,
        status: Option<Status>,
        size: Option<Size>,
        #[serde(default, alias = "notes")]
        anything: Value,
        #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
        tags: BTreeSet<String>,
        #[serde(default)]
        seats: HashSet<Seat>,
        #[serde(skip_deserializing)]
        derived: u32,
        #[serde(alias = "sum")]
        total: Option<f32>,
        wide: Option<u128>,
    }
}

fn found(stored: &Value) -> Vec<Change> {
    let found = changes(&released(stored), decoder::<Customer>).unwrap();
    found.into_iter().map(|difference| difference.change).collect()
}

#[test]
fn ignored_value_is_found_at_any_depth() {
    let many: Vec<_> = (0..300).map(|_| json!({"phone": "1"})).collect();
    for stored in [
        json!({"email": "a@example.org"}),
        json!({"email": 0}),
        json!({"others": {"bob": [{"mail": "b"}, {"email": "b"}]}}),
        json!({"friends": {"bob": [{"email": "b"}]}}),
        json!({"others": {"bob": [{"email": "b"}], "eve": many}}),
        json!({"status": {"type": "Moved", "email": "b"}}),
    ] {
        assert_eq!(found(&stored), [Change::Lost("email".into())], "{stored}");
    }
}

#[test]
fn altered_value_is_found() {
    for (stored, expected) in [
        (json!({"status": {"type": "Paid"}}), r#""Paid" becomes "Unknown""#),
        (json!({"tags": ["a", "a"]}), r#"["a","a"] becomes ["a"]"#),
        (json!({"total": 0.1}), "0.1 loses precision"),
        (json!({"total": 16_777_217}), "16777217 becomes 16777216.0"),
        (json!({"sum": 0.123_456_789}), "0.123456789 becomes 0.12345679"),
    ] {
        assert_eq!(found(&stored), [Change::Altered(expected.into())], "{stored}");
    }
}

#[test]
fn uuid_that_is_read_as_a_text_is_altered() {
    assert_eq!(changes(&released(&uuid::Uuid::nil()), decoder::<String>).unwrap().len(), 1);
}

#[test]
fn local_time_of_another_zone_is_unchanged_and_a_lost_offset_is_not() {
    use chrono::{DateTime, Local, Utc};
    let time = "2026-03-01T10:00:00+05:17";
    let stored = released(&json!({time: [time]}));
    assert_eq!(
        changes(&stored, decoder::<HashMap<DateTime<Local>, Vec<DateTime<Local>>>>).unwrap(),
        []
    );
    assert_eq!(changes(&released(&time), decoder::<DateTime<Utc>>).unwrap().len(), 1);
}

#[test]
fn fields_that_need_the_extended_form_are_named() {
    types! {
        struct Origin { peer: Option<SocketAddr> }
        struct Upload { name: String, #[serde(flatten)] origin: Origin, limits: Vec<Option<Option<u8>>> }
    }
    let fields = |peer, limits| {
        let upload = Upload { name: "a".into(), origin: Origin { peer }, limits };
        values::extended_fields(&values::encode(&upload, values::Purpose::Stored).unwrap())
    };
    assert_eq!(fields(None, vec![None, Some(None)]), ["limits.1"]);
    assert_eq!(fields(Some(([192, 0, 2, 1], 80).into()), vec![None]), ["peer"]);
}

#[test]
fn value_with_a_default_is_incomplete() {
    let is_complete = |seat| values::is_complete(&released(&[seat]), decoder::<Vec<Seat>>);
    assert!(is_complete(json!({"row": 1, "number": 2, "is_free": false})));
    assert!(!is_complete(json!({"row": 1, "number": 2})));
}

#[test]
fn aliases_added_fields_and_wider_types_change_nothing() {
    let seats: Vec<_> = (0..50).map(|number| json!({"row": 1, "number": number})).collect();
    for stored in [
        json!({}),
        json!({"email": null, "tags": [], "derived": 7}),
        json!({"phone": "1", "friends": {"bob": [{"phone": "2"}]}}),
        json!({"notes": {"any": ["thing"]}, "status": {"type": "Moved", "city": "Oslo"}}),
        json!({"status": {"type": "Sent"}, "size": "Big"}),
        json!({"size": {"Own": 3}, "seats": seats}),
        json!({"sum": 5, "wide": 7}),
    ] {
        assert_eq!(found(&stored), [], "{stored}");
    }
}

#[test]
fn added_required_field_and_other_type_are_errors() {
    let error = |stored| decode::<Customer>(&released(&stored)).unwrap_err();
    assert_eq!(
        error(json!({"seats": [{"row": 1}]})).to_string(),
        "field `seats.0`: missing field `number`"
    );
    let retyped = error(json!({"mail": 5}));
    assert!(
        retyped.is_other_type() && retyped.to_string().starts_with("field `mail`"),
        "{retyped}"
    );
}

#[test]
fn narrower_type_counts_as_another_type() {
    for error in [
        decode::<u8>(&released(&300)).unwrap_err(),
        decode::<u64>(&released(&-1)).unwrap_err(),
        decode::<char>(&released(&"ab")).unwrap_err(),
        decode::<(u8, u8)>(&released(&[1])).unwrap_err(),
        decode::<(u8,)>(&released(&[1, 2])).unwrap_err(),
    ] {
        assert!(error.is_other_type(), "{error}");
    }
}

#[test]
fn address_that_a_flattened_option_hides_is_recovered() {
    types! {
        struct Origin { peer: SocketAddr, extra: Value }
        struct Upload { #[serde(flatten)] origin: Option<Origin> }
    }
    let upload = Upload {
        origin: Some(Origin { peer: ([192, 0, 2, 1], 80).into(), extra: json!([1, 2, 3, 4]) }),
    };
    assert_eq!(decode::<Upload>(&released(&upload)).unwrap(), upload);
}
