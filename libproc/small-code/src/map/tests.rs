use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use proptest::prelude::*;

use super::{Entry, SortedMap};
use crate::SortedSet;

/// Large enough for the shortest chunks, so that a few keys cause splits.
type Value = [u64; 32];

/// Takes items from both ends, as the bits of `ends` say.
fn alternate<I: DoubleEndedIterator>(mut items: I, mut ends: u64) -> Vec<I::Item> {
    let next = || {
        ends = ends.rotate_left(1);
        if ends & 1 == 0 { items.next() } else { items.next_back() }
    };
    std::iter::from_fn(next).collect()
}

fn bound(key: u8, choice: u64) -> Bound<u8> {
    [Bound::Included(key), Bound::Excluded(key), Bound::Unbounded][(choice % 3) as usize]
}

proptest! {
    #[test]
    fn map_behaves_like_a_btree_map(steps in prop::collection::vec((0..32, 0..100u8, any::<u64>()), 0..300)) {
        let (mut ours, mut expected) = (SortedMap::<u8, Value>::new(), BTreeMap::<u8, Value>::new());
        macro_rules! both {
            ($map:ident => $result:expr) => {
                assert_eq!({ let $map = &mut ours; $result }, { let $map = &mut expected; $result })
            };
        }
        for (operation, key, random) in steps {
            let chosen = |other: &u8, _: &mut Value| (key..key + 20).contains(other);
            match operation {
                0 => both!(map => map.pop_first()),
                1 => both!(map => map.pop_last()),
                2 => both!(map => map.extract_if(.., chosen).take(9).collect::<Vec<_>>()),
                3 => both!(map => { map.retain(|key, value| !chosen(key, value)); map.len() }),
                4 => both!(map => map.first_entry().map(|entry| entry.remove_entry())),
                5 => both!(map => map.values_mut().fold(random, |last, value| std::mem::replace(&mut value[0], last))),
                6 => both!(map => Vec::from_iter(map.split_off(&(key + 80)))),
                7..9 => both!(map => map.remove(&key)),
                9..20 => both!(map => map.insert(key, [random; 32])),
                _ => both!(map => *map.entry(key).or_insert([random; 32])),
            }
            let range = (bound(key, random), bound(key + 1 + random as u8 % 40, random >> 8));
            both!(map => alternate(map.range(range), random));
            both!(map => alternate(map.iter(), random));
            both!(map => (map.get(&(key / 2)), map.keys().skip(1).len(), map.values().last()));
            assert_eq!(matches!(ours.entry(key), Entry::Occupied(_)), expected.contains_key(&key));
        }
        assert!(ours.into_iter().eq(expected));
    }

    #[test]
    fn text_and_encoding_equal_those_of_btrees(pairs in prop::collection::vec(any::<(u8, u8)>(), 0..200)) {
        let ours = (SortedMap::from_iter(pairs.clone()), SortedSet::from_iter(pairs.clone()));
        let expected = (BTreeMap::from_iter(pairs.clone()), BTreeSet::from_iter(pairs));
        assert_eq!(format!("{ours:?}"), format!("{expected:?}"));
        let bytes = rmp_serde::to_vec(&expected).expect("it can be encoded");
        assert_eq!(rmp_serde::to_vec(&ours).expect("it can be encoded"), bytes);
        assert_eq!(ours, rmp_serde::from_slice(&bytes).expect("it can be decoded"));
    }
}

#[test]
fn removed_entries_free_their_memory() {
    let mut map: SortedMap<u32, u32> = (0..10_000).map(|key| (key, key)).collect();
    map.retain(|key, _| key % 64 == 0);
    assert!(map.chunks.iter().map(Vec::capacity).sum::<usize>() < 2_500);
}
