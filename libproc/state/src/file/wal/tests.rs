//! Simulates crashes, power failures, failed flushes and damage under the log.

use std::collections::BTreeSet;

use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};

use super::*;
use crate::Entry;

const SECTOR: usize = 512;
/// Number of histories. About one in 250 has two torn writes whose sectors together form a valid frame.
const SEEDS: u64 = 1000;

/// Each fault has the effect of a mistake that the log could make.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Fault {
    SkippedFlush,
    LostWatermark,
    /// A frame whose flush has failed is not written again.
    NoRewrite,
    /// The header of a discarded frame stays on the disk.
    NoErasure,
}

/// A file with the kernel's cache.
struct Disk(Mutex<Sectors>);

struct Sectors {
    cached: Vec<u8>,
    durable: Vec<u8>,
    dirty: BTreeSet<usize>,
    /// Probability that a flush writes only some sectors, and fails.
    fails: f64,
    fault: Option<Fault>,
    chance: StdRng,
}

impl Sectors {
    fn write_back(&mut self, probability: f64) {
        for sector in std::mem::take(&mut self.dirty) {
            let range = sector * SECTOR..(sector + 1) * SECTOR;
            if self.chance.random_bool(probability) {
                self.durable[range.clone()].copy_from_slice(&self.cached[range]);
            }
        }
    }

    fn lose_power(&mut self) {
        self.write_back(0.5);
        self.cached.copy_from_slice(&self.durable);
    }
}

impl DiskFile for Disk {
    fn length(&self) -> io::Result<u64> {
        Ok(END as u64)
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        buffer.copy_from_slice(&self.0.lock().cached[offset as usize..][..buffer.len()]);
        Ok(())
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let (mut disk, range) = (self.0.lock(), offset as usize..offset as usize + bytes.len());
        match disk.fault {
            Some(Fault::LostWatermark) if range.start == WATERMARK => {}
            Some(Fault::NoRewrite) if disk.cached[range.clone()] == *bytes => {}
            Some(Fault::NoErasure) if bytes == [0; frame::HEADER] => {}
            _ => {
                disk.dirty.extend(range.start / SECTOR..range.end.div_ceil(SECTOR));
                disk.cached[range].copy_from_slice(bytes);
            }
        }
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        let mut disk = self.0.lock();
        let fails = disk.fails;
        if disk.chance.random_bool(fails) {
            disk.write_back(0.5);
            return Err(io::ErrorKind::Other.into());
        }
        if disk.fault != Some(Fault::SkippedFlush) {
            disk.write_back(1.0);
        }
        Ok(())
    }
}

fn random_change(chance: &mut StdRng) -> (Change, Option<Bytes>) {
    let (name, version) =
        (chance.random_range(0..9).to_string(), Version::from_bytes(chance.random()));
    if chance.random_bool(0.2) {
        return (Change::Expunge { name, expected: version }, None);
    }
    let entry = Entry { name, version, value: vec![7; chance.random_range(0..4) * 500].into() };
    let record = entry.to_record().into();
    (Change::Set { entry, expected: None }, Some(record))
}

/// Runs one history, and returns the first property that it violates.
fn simulate(seed: u64, fault: Option<Fault>) -> Result<(), &'static str> {
    let mut chance = StdRng::seed_from_u64(seed);
    let disk = Arc::new(Disk(Mutex::new(Sectors {
        cached: vec![0; END],
        durable: vec![0; END],
        dirty: BTreeSet::new(),
        fails: 0.0,
        fault: None,
        chance: StdRng::seed_from_u64(!seed),
    })));
    Wal::create(disk.clone()).and_then(|()| disk.sync()).unwrap();
    disk.0.lock().fault = fault;
    let (mut base, mut confirmed, mut attempted) = (0, Recent::new(), Recent::new());
    for _ in 0..30 {
        let opened = Wal::open(disk.clone(), base).ok();
        let opened = opened.filter(|(_, found)| *found == confirmed || *found == attempted);
        let (mut wal, found) = opened.ok_or("confirmed commits survive")?;
        confirmed = found;
        if chance.random_bool(0.2) {
            wal.restart(|_| Ok(())).unwrap();
            (base, confirmed) = (wal.base, Recent::new());
        }
        attempted.clone_from(&confirmed);
        for _ in 0..chance.random_range(0..4) {
            let (changes, begin) = ([(); 2].map(|()| random_change(&mut chance)), wal.offset);
            let body = encode(changes.iter().map(|(change, _)| change)).unwrap();
            attempted.extend(changes.map(|(change, record)| (change.name().to_owned(), record)));
            disk.0.lock().fails = 0.3;
            let appended = wal.append(&body);
            disk.0.lock().fails = 0.0;
            if appended.is_err() {
                break;
            }
            confirmed.clone_from(&attempted);
            let at = begin + chance.random_range(0..frame::HEADER + body.len());
            disk.0.lock().cached[at] ^= 1;
            Wal::open(disk.clone(), base).err().ok_or("damage is reported")?;
            disk.0.lock().cached[at] ^= 1;
        }
        if chance.random() {
            disk.0.lock().lose_power();
        }
    }
    Ok(())
}

#[test]
fn confirmed_commits_survive_and_their_damage_is_reported() {
    libproc::sim::check(libproc::sim::seeds(SEEDS), |seed| {
        assert_eq!(simulate(seed, None), Ok(()))
    });
}

#[test]
fn planted_faults_are_found() {
    for (fault, property) in [
        (Fault::SkippedFlush, "confirmed commits survive"),
        (Fault::NoRewrite, "confirmed commits survive"),
        (Fault::NoErasure, "confirmed commits survive"),
        (Fault::LostWatermark, "damage is reported"),
    ] {
        assert!((0..SEEDS).any(|seed| simulate(seed, Some(fault)) == Err(property)), "{fault:?}");
    }
}
