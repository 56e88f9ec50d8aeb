//! Values larger than a log entry, and storages larger than the log may become.

use std::sync::Arc;

use libproc::Node;
use replog::store::MemoryDisk;
use replog::{Log, LogOptions, NodeId, Place};
use state::{LogStorage, LogStorageOptions, State, Writing};

use crate::hosts::*;

#[test]
fn large_value_is_split_into_entries() {
    simulation(11).run(async |world| {
        start(&world).await;
        let here = world.here().await;
        let state = shared(&world, &here, "a");
        let large: Vec<u32> =
            (0..600_000_u32).map(|number| number.wrapping_mul(2_654_435_761)).collect();
        let variable = state.fetch::<Vec<u32>>("large").await.unwrap();
        let stored = state.store(variable.mutate(large.clone())).await.unwrap();
        let fetched = shared(&world, &here, "b").fetch::<Vec<u32>>("large").await;
        assert_eq!(Some(fetched.unwrap()), stored);
    });
}

#[test]
fn log_size_is_bounded_by_size_of_variables() {
    simulation(12).run(async |world| {
        let disks = start(&world).await;
        let here = world.here().await;
        let storage = storage(&world, &here, "a", Writing::Exclusive);
        let state = State::new(storage.clone());
        for round in 0..60_u8 {
            for name in 0..10 {
                // The value is different each time, so that no difference is logged.
                let value: Vec<u16> = (0..1000)
                    .map(|at: u32| (at.wrapping_mul(40_503 + u32::from(round) * 7919) >> 3) as u16)
                    .collect();
                let variable = state.fetch::<Vec<u16>>(&format!("{name}")).await.unwrap();
                state.store(variable.mutate(value)).await.unwrap().unwrap();
            }
        }
        world.sleep(3 * SECOND).await;
        assert!(storage.growth() < 128 << 10, "{}", storage.growth());
        for (host, disk) in &disks {
            let bytes = bytes_on(disk);
            assert!(bytes < 512 << 10, "{host}: {bytes} bytes");
        }
        // Both a new client and one that has not read for long see all variables.
        let fresh = shared(&world, &here, "b");
        assert_eq!(fresh.names().await.unwrap().len(), 10);
        let (mine, theirs) = (
            state.fetch::<Vec<u16>>("7").await.unwrap(),
            fresh.fetch::<Vec<u16>>("7").await.unwrap(),
        );
        assert_eq!(mine, theirs);
        assert!(fresh.store(theirs.mutate(vec![1])).await.unwrap().is_some());
    });
}

#[test]
fn reader_recovers_after_truncation() {
    simulation(13).run(async |world| {
        start(&world).await;
        let here = world.here().await;
        let (writer, reader) = (shared(&world, &here, "a"), shared(&world, &here, "b"));
        let first = writer.fetch::<Vec<u8>>("x").await.unwrap();
        let mut x = writer.store(first.mutate(vec![0])).await.unwrap().unwrap();
        assert_eq!(reader.fetch::<Vec<u8>>("x").await.unwrap(), x);
        for round in 0..100_u32 {
            let value: Vec<u8> =
                (0..4000_u32).map(|at| (at.wrapping_mul(round + 31) >> 4) as u8).collect();
            x = writer.store(x.mutate(value)).await.unwrap().unwrap();
        }
        world.sleep(3 * SECOND).await;
        let status = by(&world, &here, "b").status().await.unwrap();
        assert!(status.begin.0 > 10, "{status:?}");
        assert_eq!(reader.fetch::<Vec<u8>>("x").await.unwrap(), x);
        assert!(reader.store(x.mutate(vec![1])).await.unwrap().is_some());
    });
}

/// Starts a log with one replica on a disk in memory, without simulation.
async fn alone(node: &Node) -> (Log, MemoryDisk) {
    let disk = MemoryDisk::new();
    let place = Place::Disk(Arc::new(disk.clone()));
    let replicas = [(NodeId(1), node.address())].into();
    let mut options = LogOptions::new("state", NodeId(1), replicas, place);
    options.store.segment_bytes = 16 << 20;
    (Log::open(node, options).await.unwrap(), disk)
}

#[test]
fn small_changes_of_large_values_are_logged_as_differences() {
    const VALUES: usize = 25;
    const VALUE: usize = 4 << 20;
    libproc::run_alone(async {
        let node = Node::bind("127.0.0.1:0").await?;
        let (log, disk) = alone(&node).await;
        let storage = LogStorage::new(&node, log.clone(), LogStorageOptions::default());
        let state = State::new(storage.clone());
        let mut values = Vec::new();
        for number in 0..VALUES {
            let name = format!("{number:02}");
            let value = noise(VALUE, number as u64);
            let variable = state.fetch::<serde_bytes::ByteBuf>(&name).await.unwrap();
            values.push(state.store(variable.mutate(value)).await.unwrap().unwrap());
        }
        assert!(storage.weight() > 100_000_000);
        let grown = storage.growth();
        for round in 0..100 {
            let at = round % VALUES;
            let mut value = values[at].value().unwrap().clone();
            let place = round * 7919;
            value[place] ^= 0xff;
            value[VALUE / 2 + place] ^= 0xff;
            let variable = values[at].clone().mutate(value);
            values[at] = state.store(variable).await.unwrap().unwrap();
        }
        // A hundred changes of two bytes, in values of megabytes.
        let grown = storage.growth() - grown;
        assert!(grown < 100 * 512, "{grown} bytes");
        // Whole values are replaced several times: the log must not keep all of them.
        for round in 0..3 {
            for (number, variable) in values.iter_mut().enumerate() {
                let value = noise(VALUE, (100 * (round + 1) + number) as u64);
                let changed = variable.clone().mutate(value);
                *variable = state.store(changed).await.unwrap().unwrap();
            }
        }
        let weight = storage.weight();
        let bytes = bytes_on(&disk);
        assert!(bytes < 3 * weight + (64 << 20), "{bytes} bytes");
        // A new client reads all variables.
        let fresh = State::new(LogStorage::new(&node, log, LogStorageOptions::default()));
        for variable in &values {
            let fetched = fresh.fetch::<serde_bytes::ByteBuf>(variable.name()).await;
            assert!(fetched.unwrap() == *variable, "{}", variable.name());
        }
        node.shutdown().await;
        Ok(())
    })
    .unwrap();
}

/// Pseudorandom bytes from xorshift64*, as a better generator takes minutes in debug builds.
fn noise(count: usize, seed: u64) -> serde_bytes::ByteBuf {
    let mut bytes = vec![0; count];
    let mut state = seed.wrapping_add(1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    for chunk in bytes.chunks_mut(8) {
        state ^= state >> 12;
        state ^= state << 25;
        state ^= state >> 27;
        let word = state.wrapping_mul(0x2545_f491_4f6c_dd1d).to_le_bytes();
        chunk.copy_from_slice(&word[..chunk.len()]);
    }
    bytes.into()
}
