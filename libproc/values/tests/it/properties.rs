//! Random values of common types, under each of serde's attributes.

use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};
use std::fmt::Debug;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV6};
use std::time::{Duration, SystemTime};

use chrono::{DateTime, FixedOffset, TimeDelta};
use proptest::collection::{btree_map, hash_map, hash_set, vec, vec_deque};
use proptest::prelude::*;
use rust_decimal::Decimal;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;
use uuid::Uuid;
use values::{Purpose, changes, decode, decoder, encode, is_extended};

use crate::{present, released};

types! {
    struct Unit;
    struct Wrapper(Option<u8>);

    enum Leaf {
        Nothing,
        Numbers(u64, i64, i8, f32, f64, bool, char),
        Wide(u128, i128),
        Text(String),
        Bytes(#[serde(with = "serde_bytes")] Vec<u8>),
        Units((), Unit, Option<()>, Option<Wrapper>),
        Nested(Option<Option<Option<u8>>>),
        Ip(IpAddr),
        Bare { four: Ipv4Addr, six: Ipv6Addr, color: [u8; 4] },
        Socket(SocketAddr),
        Times(Duration, SystemTime),
        Id(Uuid),
        Dates(DateTime<FixedOffset>, chrono::NaiveDate, TimeDelta),
        Seconds(#[serde(with = "chrono::serde::ts_seconds_option")] Option<DateTime<chrono::Utc>>),
        Amount(Decimal),
        Set(HashSet<u16>, VecDeque<u8>),
        Maps(HashMap<i32, Option<u8>>, HashMap<Uuid, IpAddr>),
        Grid(BTreeMap<(u8, u8), bool>),
        Json(Option<serde_json::Value>),
        Outcome(Result<u8, String>, std::ops::Range<u8>, std::path::PathBuf),
    }

    #[serde(rename_all = "camelCase", deny_unknown_fields)]
    struct Renamed {
        #[serde(alias = "inner")]
        inner_value: Shape,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        some_tags: Vec<u8>,
    }
    struct Inner { inner: Shape }
    struct Flattened { count: u8, #[serde(flatten)] rest: Inner }
    struct Optional { #[serde(flatten)] rest: Option<Inner> }
    struct Extra { count: u8, #[serde(flatten)] rest: HashMap<String, Shape> }
    #[serde(tag = "type")]
    enum Internal { Fields { inner: Shape }, Newtype(Inner) }
    #[serde(tag = "type", content = "data")]
    enum Adjacent { Pair(u8, Shape) }
    #[serde(untagged)]
    enum Untagged { Count(u8), Fields { inner: Shape } }
    #[serde(transparent)]
    struct Transparent { inner: Shape }
    struct Patch { #[serde(default, deserialize_with = "present")] inner: Option<Option<Shape>> }

    enum Shape {
        Leaf(Box<Leaf>),
        Renamed(Box<Renamed>),
        Flattened(Box<Flattened>),
        Optional(Box<Optional>),
        Extra(Extra),
        Internal(Box<Internal>),
        Adjacent(Box<Adjacent>),
        Untagged(Box<Untagged>),
        Transparent(Box<Transparent>),
        Patch(Box<Patch>),
        List(Vec<Shape>),
    }
}

fn leaves() -> impl Strategy<Value = Leaf> {
    let id = || any::<u128>().prop_map(Uuid::from_u128);
    let date = |seconds: u32, nanos| DateTime::from_timestamp(seconds.into(), nanos).unwrap();
    prop_oneof![
        Just(Leaf::Nothing),
        (any::<(u64, i64, i8, bool, char)>(), 0..64, -1e9..1e9_f64).prop_map(
            |((a, b, c, d, e), shift, float)| Leaf::Numbers(
                a >> shift,
                b >> shift,
                c,
                float as f32,
                float,
                d,
                e
            )
        ),
        (any::<(u128, i128)>(), 0..128)
            .prop_map(|((a, b), shift)| Leaf::Wide(a >> shift, b >> shift)),
        vec(any::<char>(), 0..100).prop_map(|text| Leaf::Text(text.into_iter().collect())),
        vec(any::<u8>(), 0..300).prop_map(Leaf::Bytes),
        any::<(Option<()>, Option<Option<u8>>)>().prop_map(|(unit, inner)| Leaf::Units(
            (),
            Unit,
            unit,
            inner.map(Wrapper)
        )),
        any::<Option<Option<Option<u8>>>>().prop_map(Leaf::Nested),
        any::<IpAddr>().prop_map(Leaf::Ip),
        any::<(Ipv4Addr, Ipv6Addr, [u8; 4])>().prop_map(|(four, six, color)| Leaf::Bare {
            four,
            six,
            color
        }),
        any::<(IpAddr, u16)>().prop_map(|address| Leaf::Socket(address.into())),
        any::<(Ipv6Addr, u32)>()
            .prop_map(|(ip, scope)| Leaf::Socket(SocketAddrV6::new(ip, 80, 0, scope).into())),
        any::<u64>()
            .prop_map(Duration::from_nanos)
            .prop_map(|time| Leaf::Times(time, SystemTime::UNIX_EPOCH + time)),
        id().prop_map(Leaf::Id),
        (any::<u32>(), 0..1_000_000_000_u32, -12..12_i32).prop_map(
            move |(seconds, nanos, hours)| {
                let time = date(seconds, nanos)
                    .with_timezone(&FixedOffset::east_opt(hours * 3600).unwrap());
                Leaf::Dates(time, time.date_naive(), TimeDelta::hours(hours.into()))
            }
        ),
        any::<Option<u32>>()
            .prop_map(move |seconds| Leaf::Seconds(seconds.map(|seconds| date(seconds, 0)))),
        (any::<i64>(), 0..28_u32)
            .prop_map(|(digits, scale)| Leaf::Amount(Decimal::new(digits, scale))),
        (hash_set(any::<u16>(), 0..20), vec_deque(any::<u8>(), 0..6))
            .prop_map(|(set, queue)| Leaf::Set(set, queue)),
        (hash_map(any::<i32>(), any::<Option<u8>>(), 0..20), hash_map(id(), any::<IpAddr>(), 0..3))
            .prop_map(|(numbers, ids)| Leaf::Maps(numbers, ids)),
        btree_map(any::<(u8, u8)>(), any::<bool>(), 0..4).prop_map(Leaf::Grid),
        prop::sample::select(vec![None, Some(json!(null)), Some(json!({"a": [1, -2, 0.5, null]}))])
            .prop_map(Leaf::Json),
        any::<u8>().prop_map(|number| Leaf::Outcome(Ok(number), 0..number, "/a b".into())),
    ]
}

fn shapes() -> impl Strategy<Value = Shape> {
    leaves().prop_map(|leaf| Shape::Leaf(leaf.into())).prop_recursive(4, 16, 3, |inner| {
        (inner.clone(), inner, 0..13_u8, 0..2_u8).prop_map(|(inner, second, attribute, count)| {
            match attribute {
                0 => Shape::Renamed(
                    Renamed { inner_value: inner, some_tags: vec![7; count.into()] }.into(),
                ),
                1 => Shape::Flattened(Flattened { count, rest: Inner { inner } }.into()),
                2 => Shape::Optional(Optional { rest: Some(Inner { inner }) }.into()),
                3 => Shape::Extra(Extra {
                    count,
                    rest: [("a".into(), inner), ("b".into(), second)].into(),
                }),
                4 => Shape::Internal(Internal::Fields { inner }.into()),
                5 => Shape::Internal(Internal::Newtype(Inner { inner }).into()),
                6 => Shape::Adjacent(Adjacent::Pair(count, inner).into()),
                7 => Shape::Untagged(Untagged::Fields { inner }.into()),
                8 => Shape::Transparent(Transparent { inner }.into()),
                9 => Shape::Patch(Patch { inner: Some(Some(inner)) }.into()),
                10 => Shape::Patch(Patch { inner: (count == 0).then_some(None) }.into()),
                _ => Shape::List(vec![inner, second]),
            }
        })
    })
}

fn survives_json<T: Serialize + DeserializeOwned + PartialEq>(value: &T) -> bool {
    serde_json::to_vec(value)
        .and_then(|json| serde_json::from_slice::<T>(&json))
        .is_ok_and(|copy| copy == *value)
}

fn check<T: Serialize + DeserializeOwned + PartialEq + Debug>(value: &T) {
    let bytes = match encode(value, Purpose::Stored) {
        Ok(bytes) => bytes,
        Err(error) => {
            assert!(!survives_json(value), "{error}");
            // serde cannot buffer numbers of 128 bits.
            assert!(format!("{value:?}").contains("Wide("), "{error}");
            return assert!(error.to_string().starts_with("field `"), "{error}");
        }
    };
    assert_eq!(decode::<T>(&bytes).unwrap(), *value);
    assert_eq!(
        changes(&bytes, decoder::<T>).unwrap(),
        [],
        "the same program passes its upgrade check"
    );
    let by_release = |bytes: &[u8]| rmp_serde::from_slice::<T>(bytes).ok();
    assert_eq!(by_release(&bytes).as_ref(), (!is_extended(&bytes)).then_some(value));
    if by_release(&released(value)).as_ref() == Some(value) {
        assert_eq!(bytes, released(value), "values that were right keep their bytes");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 3000, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn value_comes_back_or_is_refused_with_its_field(value in shapes()) {
        check(&value);
    }

    #[test]
    fn released_bytes_are_read_if_the_value_survives_json(value in shapes()) {
        let stored = released(&value);
        if survives_json(&value) && !format!("{value:?}").contains("Optional(") {
            // Compares the lengths too, because the bytes lack the scope of an address, and hash maps have no order.
            let read = decode::<Shape>(&stored).unwrap();
            assert!(read == value || format!("{value:?}").contains('%') && released(&read).len() == stored.len());
        }
    }

    #[test]
    fn damaged_bytes_are_judged_like_the_released_decoder_does(value in leaves(), at: usize, byte in 0..0xc1_u8) {
        let mut bytes = released(&value);
        let at = at % bytes.len();
        bytes[at] = byte;
        let own = decode::<Leaf>(&bytes);
        if let Ok(expected) = rmp_serde::from_slice::<Leaf>(&bytes) {
            assert_eq!(released(&own.unwrap()).len(), released(&expected).len());
        }
    }
}
