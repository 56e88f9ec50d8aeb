//! Measures transfers: logs their progress, ends those that stall, and stops before the disk is
//! full.

use std::io::{self, Read};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// Interval of progress messages.
const TELL: Duration = Duration::from_secs(10);
/// Interval at which the progress is checked.
const LOOK: Duration = Duration::from_millis(500);
/// The free disk space is checked each time that this many bytes have been transferred. Smaller
/// transfers are never checked.
const STEP: u64 = 64 << 20;
/// Fraction of the disk that is kept free, and its maximum in bytes.
const RESERVE_PART: u64 = 20;
const RESERVE_MAX: u64 = 4 << 30;

/// Exit status of a process whose transfer has stalled.
const EXIT_STALLED: i32 = 1;

/// Counts the bytes that a process transfers.
#[derive(Debug, Default)]
pub struct Meter {
    moved: AtomicU64,
    /// Changes while the process waits for others, so that it does not count as stalled.
    signs: AtomicU64,
}

impl Meter {
    /// Creates a meter with a thread that logs the progress to standard error, prefixed with `who`.
    /// Ends the process if no bytes are transferred for `stall`.
    pub fn watched(who: &'static str, stall: Duration) -> Arc<Meter> {
        let meter = Arc::new(Meter::default());
        let watched = meter.clone();
        let watch = move || watched.watch(who, stall);
        // If the thread cannot start, transfers work without messages and timeout.
        let _ = std::thread::Builder::new().spawn(watch);
        meter
    }

    fn watch(&self, who: &str, stall: Duration) {
        let (mut last, mut since, mut told) = ((0, 0), Instant::now(), (0, Instant::now()));
        loop {
            std::thread::sleep(LOOK);
            let moved = self.moved.load(Ordering::Relaxed);
            let seen = (moved, self.signs.load(Ordering::Relaxed));
            if seen != last {
                (last, since) = (seen, Instant::now());
            } else if since.elapsed() >= stall {
                eprintln!("{who}: timed out: no data received for {stall:?}");
                std::process::exit(EXIT_STALLED);
            }
            if moved != told.0 && told.1.elapsed() >= TELL {
                eprintln!("{who}: downloaded {} MB so far", moved / 1_000_000);
                told = (moved, Instant::now());
            }
        }
    }

    /// Sleeps without counting as stalled.
    pub(crate) fn wait(&self, pause: Duration) {
        let until = Instant::now() + pause;
        while let Some(left) = until.checked_duration_since(Instant::now())
            && !left.is_zero()
        {
            self.others_work();
            std::thread::sleep(left.min(LOOK));
        }
    }

    /// Reports that the process is waiting for another one.
    pub(crate) fn others_work(&self) {
        self.signs.fetch_add(1, Ordering::Relaxed);
    }

    /// Wraps a reader. The bytes are expected to be written to the disk of `onto`.
    pub fn measure<'a, R>(&'a self, inner: R, onto: &'a Path) -> Metered<'a, R> {
        Metered { inner, meter: self, onto }
    }

    /// Counts bytes that were written to the disk of `onto`.
    ///
    /// # Errors
    /// The disk is nearly full.
    pub fn moved(&self, bytes: u64, onto: &Path) -> io::Result<()> {
        let before = self.moved.fetch_add(bytes, Ordering::Relaxed);
        if before / STEP == (before + bytes) / STEP {
            return Ok(());
        }
        let disk = rustix::fs::statvfs(onto)?;
        let (size, free) = (disk.f_frsize * disk.f_blocks, disk.f_frsize * disk.f_bavail);
        match free < (size / RESERVE_PART).min(RESERVE_MAX) {
            true => Err(io::Error::new(
                io::ErrorKind::StorageFull,
                "the disk is nearly full: free some space, or use another work directory",
            )),
            false => Ok(()),
        }
    }
}

/// A reader whose bytes are counted.
pub struct Metered<'a, R> {
    inner: R,
    meter: &'a Meter,
    onto: &'a Path,
}

impl<R: Read> Read for Metered<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.inner.read(buffer)?;
        self.meter.moved(length as u64, self.onto)?;
        Ok(length)
    }
}
