//! The store keeps acknowledged records through crashes, and reports damage.
#![allow(clippy::unwrap_used, reason = "a test may panic")]

mod common;

use std::collections::BTreeMap;
use std::sync::Arc;

use common::store::*;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use replog::store::{
    Disk as _, Finding, Key, LogStore, MemoryDisk, SegmentedStore, StoreError, survey,
};

#[test]
fn reopened_store_contains_appended_records() {
    let disk = MemoryDisk::new();
    let mut store = make(&disk);
    store.append(&[meta(1, b"promise"), slot(0, b"a")]).unwrap();
    store.append(&[slot(1, b"b"), meta(1, b"later")]).unwrap();
    drop(store);
    let opened = open(&disk);
    assert_eq!(opened.damage, []);
    let expected = [(Key::Meta(1), "later"), (Key::Slot(0), "a"), (Key::Slot(1), "b")];
    assert_eq!(texts(&opened.store), expected.map(|(key, text)| (key, text.to_owned())).into());
}

#[test]
fn truncation_deletes_whole_segments() {
    let disk = MemoryDisk::new();
    let mut store = make(&disk);
    store.append(&[meta(1, b"kept")]).unwrap();
    for number in 0..400 {
        store.append(&[slot(number, &[7; 200])]).unwrap();
    }
    let before = segments(&disk).len();
    assert!(before > 8, "{before}");
    store.truncate(390).unwrap();
    assert!(segments(&disk).len() <= 2, "{:?}", segments(&disk));
    drop(store);
    let opened = open(&disk);
    assert_eq!(opened.damage, []);
    let keys: Vec<Key> = texts(&opened.store).into_keys().collect();
    let slots = (390..400).map(Key::Slot);
    assert_eq!(keys, [Key::Meta(1)].into_iter().chain(slots).collect::<Vec<_>>());
}

#[test]
fn large_batch_spans_several_segments() {
    let disk = MemoryDisk::new();
    let mut store = make(&disk);
    let batch: Vec<_> = (0..100).map(|number| slot(number, &[1; 500])).collect();
    store.append(&batch).unwrap();
    drop(store);
    let opened = open(&disk);
    assert_eq!((opened.damage.len(), texts(&opened.store).len()), (0, 100));
}

#[test]
fn oversized_record_is_rejected() {
    let disk = MemoryDisk::new();
    let mut store = make(&disk);
    let batch = [slot(0, b"small"), slot(1, &[0; 20_000])];
    let refused = store.append(&batch).unwrap_err();
    assert!(matches!(refused, StoreError::TooLarge { .. }), "{refused}");
    assert!(!refused.is_fatal());
    store.append(&[slot(0, b"other")]).unwrap();
    drop(store);
    assert_eq!(texts(&open(&disk).store)[&Key::Slot(0)], "other");
}

#[test]
fn store_on_full_disk_loses_nothing_and_recovers() {
    let disk = MemoryDisk::new();
    let mut store = make(&disk);
    disk.fault(|faults| faults.full = true);
    let mut acknowledged = 0;
    let refused = loop {
        match store.append(&[slot(acknowledged, &[3; 300])]) {
            Ok(()) => acknowledged += 1,
            Err(error) => break error,
        }
    };
    assert!(matches!(refused, StoreError::Full { .. }), "{refused}");
    assert!(!refused.is_fatal());
    // Small records still fit into the current segment.
    store.append(&[slot(acknowledged, b"small")]).unwrap();
    disk.fault(|faults| faults.full = false);
    store.append(&[slot(acknowledged + 1, &[3; 300])]).unwrap();
    drop(store);
    let opened = open(&disk);
    assert_eq!(opened.damage, []);
    assert_eq!(texts(&opened.store).len() as u64, acknowledged + 2);
}

#[test]
fn store_rejects_everything_after_failed_write() {
    for fault in [0, 1] {
        let disk = MemoryDisk::new();
        let mut store = make(&disk);
        store.append(&[slot(0, b"a")]).unwrap();
        disk.fault(|faults| match fault {
            0 => faults.sync_fails = true,
            _ => faults.write_fails = true,
        });
        let failed = store.append(&[slot(1, b"b")]).unwrap_err();
        assert!(failed.is_fatal(), "{failed}");
        disk.fault(|faults| (faults.sync_fails, faults.write_fails) = (false, false));
        for result in [store.append(&[slot(1, b"b")]), store.update_watermark(), store.truncate(1)]
        {
            assert!(matches!(result, Err(StoreError::Poisoned)));
        }
    }
}

#[test]
fn flipped_bit_is_reported_with_its_slot() {
    let disk = MemoryDisk::new();
    let mut store = make(&disk);
    for number in 0..5 {
        store.append(&[slot(number, b"some words")]).unwrap();
    }
    drop(store);
    let first = &segments(&disk)[0];
    let body = find(&disk, first, b"some words")[2];
    disk.flip(first, body * 8 + 3);
    let surveyed = survey(&disk).unwrap();
    assert!(!surveyed.is_sound());
    let opened = open(&disk);
    assert_eq!(opened.damage.len(), 1);
    assert_eq!(opened.damage[0].key, Some(Key::Slot(2)));
    assert_eq!(surveyed.findings, [Finding::Damaged(opened.damage[0].clone())]);
    assert_eq!(texts(&opened.store).len(), 4);
}

#[test]
fn superblock_protects_last_record() {
    for settled in [false, true] {
        let disk = MemoryDisk::new();
        let mut store = make(&disk);
        store.append(&[slot(0, b"first words")]).unwrap();
        store.append(&[slot(1, b"last words")]).unwrap();
        if settled {
            store.update_watermark().unwrap();
        }
        drop(store);
        let file = &segments(&disk)[0];
        let body = find(&disk, file, b"last words")[0];
        disk.flip(file, body * 8);
        let opened = open(&disk);
        assert_eq!(opened.damage.len(), usize::from(settled));
        assert_eq!(opened.torn > 0, !settled);
    }
}

#[test]
fn truncated_and_missing_files_are_reported_as_damage() {
    type Blow = fn(&MemoryDisk, &[String]);
    let blows: [Blow; 4] = [
        |disk, files| disk.change(&files[1], |bytes| bytes.truncate(5_000)),
        |disk, files| disk.lose(&files[1]),
        |disk, files| disk.lose(files.last().unwrap()),
        |disk, _| disk.lose("superblock"),
    ];
    for (number, blow) in blows.into_iter().enumerate() {
        let disk = MemoryDisk::new();
        let mut store = make(&disk);
        for number in 0..100 {
            store.append(&[slot(number, &[9; 300])]).unwrap();
        }
        store.update_watermark().unwrap();
        drop(store);
        blow(&disk, &segments(&disk));
        let mut opened = open(&disk);
        assert!(opened.damage.iter().any(|damage| damage.key.is_none()), "blow {number}");
        // The store can be written to, and the damage is reported until it is handled.
        opened.store.append(&[slot(200, b"later")]).unwrap();
        drop(opened);
        let mut opened = open(&disk);
        assert!(!opened.damage.is_empty(), "blow {number}");
        assert_eq!(texts(&opened.store)[&Key::Slot(200)], "later");
        opened.store.damage_noted().unwrap();
        drop(opened);
        assert_eq!(open(&disk).damage, [], "blow {number}");
        assert!(survey(&disk).unwrap().is_sound(), "blow {number}");
    }
}

#[test]
fn lost_write_is_detected_after_the_next_one() {
    for lost in [true, false] {
        let disk = MemoryDisk::new();
        let mut store = make(&disk);
        store.append(&[slot(0, b"a")]).unwrap();
        disk.fault(|faults| match lost {
            true => faults.lose_next = true,
            false => faults.misdirect_next = Some(1024),
        });
        store.append(&[slot(1, b"b")]).unwrap();
        store.append(&[slot(2, b"c")]).unwrap();
        store.append(&[slot(3, b"d")]).unwrap();
        drop(store);
        let opened = open(&disk);
        assert!(!opened.damage.is_empty(), "lost: {lost}");
        assert!(!texts(&opened.store).contains_key(&Key::Slot(1)));
        assert_eq!(texts(&opened.store)[&Key::Slot(3)], "d");
    }
}

#[test]
fn replaced_record_is_not_reported_as_damaged() {
    let disk = MemoryDisk::new();
    let mut store = make(&disk);
    store.append(&[slot(0, b"old words")]).unwrap();
    store.append(&[slot(0, b"replaced")]).unwrap();
    drop(store);
    let file = &segments(&disk)[0];
    let body = find(&disk, file, b"old words")[0];
    disk.flip(file, body * 8);
    assert_eq!(open(&disk).damage, []);
    let findings = survey(&disk).unwrap().findings;
    assert!(matches!(findings[..], [Finding::Known(_)]), "{findings:?}");
}

#[test]
fn foreign_directory_is_rejected() {
    let disk = MemoryDisk::new();
    drop(make(&disk));
    for identity in [identity(2, 1), identity(1, 2)] {
        let Err(refused) = SegmentedStore::open(Arc::new(disk.clone()), identity) else {
            panic!("it was opened");
        };
        assert!(matches!(refused, StoreError::Foreign { .. }), "{refused}");
    }
    let stranger = MemoryDisk::new();
    stranger.plant("shopping.txt", b"eggs");
    let refused = open_or_init(&stranger).err().expect("it is no log");
    assert!(refused.to_string().contains("shopping.txt"), "{refused}");
    // A segment of another log in the same directory.
    let other = MemoryDisk::new();
    drop(make(&other));
    let name = &segments(&other)[0];
    disk.plant(name, &other.bytes(name).unwrap());
    let refused = open_or_init(&disk).err().expect("its salt is another");
    assert!(matches!(refused, StoreError::Foreign { .. }), "{refused}");
}

#[test]
fn unsupported_format_version_is_rejected() {
    let disk = MemoryDisk::new();
    drop(make(&disk));
    disk.change("superblock", |bytes| {
        for slot in bytes.chunks_mut(4096) {
            slot[8] = 2;
            let crc = crc32fast::hash(&slot[..4092]);
            slot[4092..].copy_from_slice(&crc.to_le_bytes());
        }
    });
    let refused = open_or_init(&disk).err().expect("it is of a later version");
    assert!(matches!(refused, StoreError::Version { found: 2, .. }), "{refused}");
}

#[test]
fn interrupted_creation_is_repeated() {
    let disk = MemoryDisk::new();
    drop(make(&disk));
    disk.lose("superblock");
    let opened = open_or_init(&disk).unwrap();
    assert!(opened.is_new);
    assert_eq!(opened.damage, []);
}

/// Runs random appends, crashes and faults, and checks all guarantees of a store.
fn ordeal(seed: u64) {
    let mut chance = StdRng::seed_from_u64(seed);
    let disk = MemoryDisk::new();
    let mut store = make(&disk);
    // For each key, the last acknowledged value.
    let mut acknowledged: BTreeMap<Key, Vec<u8>> = BTreeMap::new();
    let mut begin = 0;
    for step in 0..60 {
        let batch: Vec<_> = (0..chance.random_range(1..6))
            .map(|_| {
                let length = chance.random_range(0..700);
                let mut body = format!("{seed}/{step}/").into_bytes();
                body.resize(body.len() + length, chance.random());
                match chance.random_bool(0.1) {
                    true => meta(chance.random_range(0..3), &body[..body.len().min(40)]),
                    false => slot(begin + chance.random_range(0..40), &body),
                }
            })
            .collect();
        let crashes = chance.random_bool(0.15);
        if crashes {
            // Power fails during the write, so it reaches the disk only in part.
            disk.fault(|faults| faults.sync_fails = true);
            store.append(&batch).expect_err("the sync fails");
            drop(store);
            disk.crash(&mut chance);
            disk.fault(|faults| faults.sync_fails = false);
            let opened = open(&disk);
            assert_eq!(opened.damage, [], "seed {seed}, step {step}: a torn write is no damage");
            store = opened.store;
            let mut found = bodies(&store);
            // Truncated records may reappear. No reader asks for them.
            found.retain(|key, _| !matches!(key, Key::Slot(slot) if *slot < begin));
            for (key, body) in &acknowledged {
                let written = batch.iter().filter(|record| record.key == *key);
                let mut possible = written.map(|record| &record.body).chain([body]);
                let there = found.get(key);
                assert!(
                    there.is_some_and(|there| possible.any(|body| body == there)),
                    "seed {seed}, step {step}: {key:?} is lost"
                );
            }
            for (key, body) in &found {
                let written = batch.iter().filter(|record| record.key == *key);
                let mut possible = written.map(|record| &record.body);
                let known = acknowledged.get(key) == Some(body);
                assert!(
                    known || possible.any(|possible| possible == body),
                    "seed {seed}, step {step}: {key:?} was never written"
                );
            }
            acknowledged = found;
            continue;
        }
        store.append(&batch).unwrap();
        for record in batch {
            acknowledged.insert(record.key, record.body);
        }
        if chance.random_bool(0.1) {
            begin += chance.random_range(0..30);
            store.truncate(begin).unwrap();
            acknowledged.retain(|key, _| !matches!(key, Key::Slot(slot) if *slot < begin));
        }
        if chance.random_bool(0.2) {
            store.update_watermark().unwrap();
        }
    }
    store.update_watermark().unwrap();
    drop(store);
    spoil(seed, &disk, &acknowledged, &mut chance);
}

/// Damages copies of a store in various ways. All data that is missing afterwards must have been
/// reported.
fn spoil(seed: u64, disk: &MemoryDisk, acknowledged: &BTreeMap<Key, Vec<u8>>, chance: &mut StdRng) {
    for blow in 0..20 {
        let disk = disk.copy();
        let mut files = disk.names().unwrap();
        files.retain(|name| name != "superblock");
        let file = &files[chance.random_range(0..files.len())];
        let length = disk.bytes(file).unwrap().len();
        match chance.random_range(0..7) {
            0 => disk.flip(file, chance.random_range(0..length * 8)),
            _ if length < 4096 => disk.change(file, |bytes| bytes.truncate(length / 2)),
            1 => disk.change(file, |bytes| {
                let at = chance.random_range(0..length / 512) * 512;
                bytes[at..at + 512].fill(0);
            }),
            2 => disk.change(file, |bytes| {
                let at = chance.random_range(0..length - 64);
                chance.fill(&mut bytes[at..at + 64]);
            }),
            3 => disk.change(file, |bytes| bytes.truncate(chance.random_range(0..length))),
            // Only the first files were copied, or one file was replaced by another.
            4 => {
                let kept = chance.random_range(0..files.len());
                files[kept..].iter().for_each(|file| disk.lose(file));
            }
            5 => {
                let other = disk.bytes(&files[chance.random_range(0..files.len())]);
                disk.plant(file, &other.unwrap());
            }
            _ => disk.lose(file),
        }
        disk.fault(|faults| faults.full = blow % 4 == 0);
        let opened = match open_or_init(&disk) {
            Ok(opened) => opened,
            // Refusing to open a damaged store loses nothing.
            Err(StoreError::Foreign { .. } | StoreError::Full { .. }) => continue,
            Err(error) => panic!("seed {seed}, blow {blow}: {error}"),
        };
        let found = bodies(&opened.store);
        let unknown = opened.damage.iter().any(|damage| damage.key.is_none());
        for (key, body) in acknowledged {
            let reported = opened.damage.iter().any(|damage| damage.key == Some(*key));
            assert!(
                found.get(key) == Some(body) || reported || unknown,
                "seed {seed}, blow {blow}: {key:?} is silently lost"
            );
        }
    }
}

#[test]
fn store_reports_all_losses_after_random_faults() {
    for seed in 0..300 {
        ordeal(seed);
    }
}

#[test]
fn damage_in_sealed_segment_is_found_by_verification() {
    let disk = MemoryDisk::new();
    let mut store = make(&disk);
    for number in 0..200 {
        store.append(&[slot(number, format!("words {number:03} ").repeat(20).as_bytes())]).unwrap();
    }
    store.update_watermark().unwrap();
    drop(store);
    let sealed = segments(&disk).len() - 1;
    assert!(sealed > 4, "{sealed}");
    let file = &segments(&disk)[1];
    let body = find(&disk, file, b"words 040 ")[0];
    disk.flip(file, body * 8 + 1);
    let opened = open_quickly(&disk);
    assert_eq!((opened.damage.len(), opened.unread.len()), (0, sealed));
    let reader = opened.store.reader();
    let read = reader.read(Key::Slot(40));
    assert!(matches!(read, Err(StoreError::Damaged(_))), "{read:?}");
    let found: Vec<_> =
        opened.unread.iter().map(|number| reader.verify(*number).unwrap()).collect();
    let found = found.concat();
    assert_eq!(found.len(), 1);
    assert_eq!((found[0].key, &found[0].file), (Some(Key::Slot(40)), file));
    drop(opened);
    // If hints are missing or damaged, the segments are read completely, and their hints are
    // written again.
    let hints: Vec<String> = names_of_hints(&disk);
    assert_eq!(hints.len(), sealed);
    disk.flip(&hints[0], 77);
    disk.lose(&hints[2]);
    assert_eq!(open_quickly(&disk).unread.len(), sealed - 2);
    assert_eq!(open_quickly(&disk).unread.len(), sealed);
    // After any damage, all segments are read completely.
    disk.change(&segments(&disk)[3], |bytes| bytes.truncate(9_000));
    let opened = open_quickly(&disk);
    assert!(opened.damage.iter().any(|damage| damage.key == Some(Key::Slot(40))));
    assert_eq!(opened.unread, [0; 0]);
}

#[test]
fn hints_are_deleted_with_their_segments() {
    let disk = MemoryDisk::new();
    let mut store = make(&disk);
    for number in 0..200 {
        store.append(&[slot(number, &[7; 200])]).unwrap();
    }
    store.truncate(199).unwrap();
    assert_eq!(names_of_hints(&disk).len(), segments(&disk).len() - 1);
    disk.plant("hint-00000000000000ff", b"of nothing");
    drop(store);
    drop(open(&disk));
    assert!(disk.bytes("hint-00000000000000ff").is_none());
}

fn names_of_hints(disk: &MemoryDisk) -> Vec<String> {
    let names = disk.names().unwrap().into_iter();
    names.filter(|name| name.starts_with("hint-")).collect()
}

#[test]
fn possibly_outdated_metadata_is_reported_until_handled() {
    let disk = MemoryDisk::new();
    let mut store = make(&disk);
    store.append(&[meta(1, b"old promise")]).unwrap();
    store.append(&[meta(1, b"new promise")]).unwrap();
    store.append(&[slot(0, b"entry")]).unwrap();
    drop(store);
    let file = &segments(&disk)[0];
    let at = find(&disk, file, b"new promise")[0];
    // The header is damaged too, so the lost record is unknown.
    disk.change(file, |bytes| bytes[at - 32..at].fill(7));
    for _ in 0..2 {
        let opened = open(&disk);
        assert_eq!(opened.lost.len(), 1);
        assert!(!opened.lost[0].metas_are_whole);
    }
    let mut opened = open(&disk);
    opened.store.append(&[meta(2, b"in doubt")]).unwrap();
    opened.store.damage_noted().unwrap();
    drop(opened);
    assert_eq!(open(&disk).damage, []);
}
