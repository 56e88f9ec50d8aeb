//! The baseline for appends: writes to a preallocated file, each followed by a flush.

use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};

use crate::measure::latency::Latency;

/// Size of the file in bytes. It is overwritten repeatedly.
const FILE: u64 = 16 << 20;

/// Writes and flushes one entry after another. Returns the number per second and their latencies.
pub(crate) fn measure(place: &Path, size: usize, time: Duration) -> Result<(f64, Latency)> {
    measure_together(place, size, time, 1)
}

/// Like [`measure`], with this number of threads that each write a file. Returns the number per
/// second of one thread.
pub(super) fn measure_together(
    place: &Path,
    size: usize,
    time: Duration,
    writers: usize,
) -> Result<(f64, Latency)> {
    let paths = (0..writers).map(|writer| place.join(format!("floor-{writer}")));
    let files = paths.clone().map(|path| create(&path));
    let files = files.collect::<Result<Vec<File>>>()?;
    let (mut per_second, mut latency) = (0.0, Latency::new());
    std::thread::scope(|scope| {
        let threads = files.iter().map(|file| scope.spawn(move || write(file, size, time)));
        for thread in threads.collect::<Vec<_>>() {
            let (rate, own) = thread.join().map_err(|_| anyhow!("a writer panicked"))??;
            per_second += rate / writers as f64;
            latency.merge(&own);
        }
        anyhow::Ok(())
    })?;
    for path in paths {
        fs::remove_file(path)?;
    }
    Ok((per_second, latency))
}

fn create(path: &Path) -> Result<File> {
    fs::write(path, vec![0; FILE as usize])?;
    let file = File::options().write(true).open(path)?;
    file.sync_all()?;
    Ok(file)
}

fn write(file: &File, size: usize, time: Duration) -> Result<(f64, Latency)> {
    let data = vec![7; size];
    let mut latency = Latency::new();
    let (began, mut at) = (Instant::now(), 0);
    while began.elapsed() < time {
        let since = Instant::now();
        file.write_all_at(&data, at)?;
        file.sync_data()?;
        latency.record_since(since);
        at += size as u64;
        if at + size as u64 > FILE {
            at = 0;
        }
    }
    let per_second = latency.count() as f64 / began.elapsed().as_secs_f64();
    Ok((per_second, latency))
}
