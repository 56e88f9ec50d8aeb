//! Types whose `Serialize` and `Deserialize` do not agree.

use std::collections::{BTreeMap, HashMap};
use std::fmt::Debug;
use std::net::IpAddr;

use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Value, json};
use values::{Fields, Purpose, decode, encode, is_extended};

use crate::{present, released};

/// Asserts that a value comes back, and returns its bytes.
#[track_caller]
fn kept<T: Serialize + DeserializeOwned + PartialEq + Debug>(value: &T) -> Vec<u8> {
    let bytes = encode(value, Purpose::Stored).unwrap();
    assert_eq!(decode::<T>(&bytes).unwrap(), *value);
    bytes
}

#[track_caller]
fn refusal<T: Serialize + DeserializeOwned>(value: &T) -> String {
    encode(value, Purpose::Stored).unwrap_err().to_string()
}

types! {
    struct Cart {
        #[serde(skip_serializing_if = "Vec::is_empty")]
        items: Vec<u8>,
        #[serde(skip_serializing_if = "String::is_empty")]
        note: String,
    }
    #[serde(tag = "type")]
    enum Tagged<T> { Only { value: T, after: u8 } }
}

fn tagged<T>(value: T) -> Tagged<T> {
    Tagged::Only { value, after: 1 }
}

#[test]
fn required_fields_that_are_skipped_when_empty_come_back() {
    let cart = |number: usize| Cart { items: vec![1; number % 2], note: "a".repeat(number % 3) };
    let carts = ((0..2000).map(cart).collect::<Vec<_>>(), tagged(cart(0)));
    assert!(!is_extended(&kept(&carts)));
    assert_eq!(decode(&released(&carts)).ok(), Some(carts));
}

#[test]
fn patches_keep_their_three_meanings_in_bytes_that_all_releases_read() {
    types! {
        struct Patch {
            #[serde(default, deserialize_with = "present")]
            nickname: Option<Option<u8>>,
            #[serde(default, deserialize_with = "present")]
            age: Option<u8>,
        }
    }
    let patches = [None, Some(None), Some(Some(1))].map(|nickname| Patch { nickname, age: None });
    assert!(!is_extended(&kept(&patches)));
    assert!(!is_extended(&kept(&tagged(patches[0].clone()))));
}

#[test]
fn skipped_fields_are_reset() {
    types! {
        struct Cached {
            id: u32,
            #[serde(skip)]
            cache: u8,
            #[serde(skip_deserializing)]
            total: u32,
            #[serde(default, skip_serializing)]
            secret: u32,
        }
    }
    let cached = |id| Cached { id, cache: 1, total: id + 2, secret: 3 };
    let value = (
        (0..100).map(|id| (id.to_string(), cached(id))).collect::<HashMap<_, _>>(),
        tagged(cached(1)),
    );
    assert_eq!(encode(&value, Purpose::Stored).unwrap(), released(&value));
}

#[test]
fn required_field_that_is_never_written_is_only_accepted_in_messages() {
    types! { struct User { name: u8, #[serde(skip_serializing)] password: String } }
    let user = User { name: 1, password: "secret".into() };
    assert_eq!(refusal(&user), "missing field `password`");
    assert_eq!(encode(&user, Purpose::Arguments).unwrap(), released(&user));
    assert_eq!(decode::<User>(&encode(&user, Purpose::Reply).unwrap()).unwrap().password, "");
}

#[test]
fn value_that_would_change_is_refused_with_its_field() {
    fn lower<'de, D: Deserializer<'de>>(from: D) -> Result<String, D::Error> {
        String::deserialize(from).map(|text| text.to_lowercase())
    }
    fn five() -> Option<u8> {
        Some(5)
    }
    types! {
        struct Mail { #[serde(deserialize_with = "lower")] mail: String }
        struct Limit { #[serde(default = "five", skip_serializing_if = "Option::is_none")] limit: Option<u8> }
        struct Renamed { #[serde(rename(serialize = "userId"))] user_id: Option<u8> }
        #[serde(untagged)]
        enum Number { Small(u8), Large(u64) }
        #[serde(untagged)]
        enum Host { Name(String), Address(IpAddr) }
        #[serde(untagged)]
        enum Peer { Address(IpAddr), Name(String) }
    }
    for (found, expected) in [
        (refusal(&[Mail { mail: "Ada".into() }]), r#"field `0.mail`: "Ada" becomes "ada""#),
        (refusal(&Limit { limit: None }), "`limit` is left out, and becomes 5"),
        (refusal(&Renamed { user_id: Some(1) }), "field `userId`: 1 becomes None"),
        (refusal(&tagged(Number::Large(1))), "field `value`: 1 becomes another type"),
        (refusal(&tagged(Host::Address([10, 0, 0, 1].into()))), "field `value`: "),
        (refusal(&tagged(Peer::Name("10.0.0.1".into()))), "field `value`: "),
        (refusal(&tagged(1_u128)), "field `value`: u128 is not supported"),
    ] {
        assert!(found.starts_with(expected), "{found}");
    }
}

#[test]
fn types_that_rely_on_json_come_back() {
    fn through_json<'de, T: DeserializeOwned, D: Deserializer<'de>>(
        from: D,
    ) -> Result<T, D::Error> {
        serde_json::from_value(Value::deserialize(from)?).map_err(D::Error::custom)
    }
    fn lenient<'de, D: Deserializer<'de>>(from: D) -> Result<Option<IpAddr>, D::Error> {
        Ok(through_json(from).ok())
    }
    types! {
        struct Legacy {
            #[serde(deserialize_with = "through_json")]
            scores: BTreeMap<u8, serde_bytes::ByteBuf>,
            others: BTreeMap<i8, u128>,
        }
        struct Lenient { #[serde(deserialize_with = "lenient")] from: Option<IpAddr> }
    }
    let bytes =
        kept(&Legacy { scores: [(1, vec![200].into())].into(), others: [(-1, u128::MAX)].into() });
    assert_eq!(values::changes(&bytes, values::decoder::<Legacy>).unwrap(), []);
    kept(&tagged(Lenient { from: Some([10, 0, 0, 1].into()) }));
}

#[test]
fn numbers_that_json_lacks_come_back() {
    let bytes = encode(&(f64::NAN, f32::NEG_INFINITY, -0.0_f64), Purpose::Stored).unwrap();
    assert_eq!(format!("{:?}", decode::<(f64, f32, f64)>(&bytes).unwrap()), "(NaN, -inf, -0.0)");
}

#[test]
fn negated_zero_amount_is_accepted() {
    for scale in [0, 2, 28] {
        let amounts = [-rust_decimal::Decimal::new(0, scale), 5.into()];
        let decoder = values::decoder::<Tagged<[rust_decimal::Decimal; 2]>>;
        assert_eq!(values::changes(&kept(&tagged(amounts)), decoder).unwrap(), []);
    }
}

#[test]
fn deep_value_is_refused_without_overflowing_the_stack() {
    let nested = |depth| (0..depth).fold(Value::Null, |inner, _| Value::Array(vec![inner]));
    kept(&tagged((nested(250), Some(()))));
    assert_eq!(
        refusal(&tagged(nested(600))),
        "field `value`: it is nested more than 256 levels deep"
    );
    assert_eq!(decode::<Value>(&released(&nested(400))).unwrap(), nested(400));
}

#[test]
fn fields_of_different_forms_are_combined() {
    types! { struct Both { visit: Tagged<IpAddr>, reply: IpAddr } }
    let ip = IpAddr::from([10, 0, 0, 1]);
    let first = Fields::one("reply", &kept(&ip))
        .added_to(&kept(&BTreeMap::from([("visit".to_owned(), tagged(ip))])));
    let second = Fields::one("visit", &kept(&tagged(ip)))
        .added_to(&released(&BTreeMap::from([("reply", ip)])));
    for bytes in [first, second] {
        assert!(is_extended(&bytes));
        assert_eq!(decode::<Both>(&bytes).unwrap(), Both { visit: tagged(ip), reply: ip });
        assert_eq!(values::changes(&bytes, values::decoder::<Both>).unwrap(), []);
    }
}

#[test]
fn json_shows_maps_with_any_keys() {
    let grid = BTreeMap::from([((1, 2), (0.1_f32, IpAddr::from([10, 0, 0, 1])))]);
    let json: Value = serde_json::from_slice(&values::write_json(&grid).unwrap()).unwrap();
    assert_eq!(json, json!({"[1,2]": [0.1, "10.0.0.1"]}));
}
