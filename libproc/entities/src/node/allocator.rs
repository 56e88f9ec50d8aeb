//! Makes the allocator of glibc return freed memory to the kernel. By default, it keeps that memory for the thread that
//! has allocated it, where it still counts against the host's limit. So a state that is replaced by the arguments of a
//! call, which another thread has decoded, would count twice.

use std::cell::Cell;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::node::memory::{limit, used_percent};

/// Hosts with a memory limit below this number of bytes return freed memory early.
const SMALL_LIMIT: usize = 1 << 30;
/// Freed memory is returned to the kernel once the process uses this percentage of its memory limit.
const TIGHT_PERCENT: usize = 50;
/// Interval at which freed memory is returned if the process does not grow.
const RELEASE_INTERVAL: Duration = Duration::from_secs(1);
/// A thread reads the memory again after it has written states of this many bytes, and at most at this interval.
const READING_BYTES: usize = 1 << 20;
const READING_INTERVAL: Duration = Duration::from_millis(5);

/// The last time at which freed memory was returned.
#[derive(Clone, Copy)]
struct Release {
    time: Instant,
    /// Percentage of the kernel's limit that remained in use.
    percent: usize,
}

impl Release {
    /// Returns true if the process has since taken an eighth of the remaining memory, or if the interval is over.
    fn is_outdated(self, percent: usize, now: Instant) -> bool {
        percent > self.percent + 100_usize.saturating_sub(self.percent) / 8
            || now >= self.time + RELEASE_INTERVAL
    }
}

/// Makes a host with a small memory limit return large blocks as soon as they are freed. Call this before a store is
/// opened: once a thread's heap has grown, glibc keeps allocating from it, even after [`release_free_memory`].
pub fn configure_allocator() {
    if limit() < SMALL_LIMIT {
        release_free_memory();
    }
}

/// Returns freed memory if that is due for a process that uses `percent` of the kernel's limit. Returns true if it was.
pub fn release_if_due(percent: usize) -> bool {
    static LAST: Mutex<Option<Release>> = Mutex::new(None);
    let mut last = LAST.lock();
    let is_due =
        percent >= TIGHT_PERCENT && last.is_none_or(|it| it.is_outdated(percent, Instant::now()));
    if is_due {
        release_free_memory();
        *last = Some(Release { time: Instant::now(), percent: used_percent() });
    }
    is_due
}

/// Called when an entity writes a state that takes `bytes` of memory, because it may have freed as much.
pub(crate) fn note_write(bytes: usize) {
    thread_local! {
        /// The bytes written since this thread last measured the memory, and the time of that measurement.
        static WRITTEN: Cell<usize> = const { Cell::new(0) };
        static READ: Cell<Option<Instant>> = const { Cell::new(None) };
    }
    WRITTEN.set(WRITTEN.get().saturating_add(bytes));
    if WRITTEN.get() >= READING_BYTES
        && READ.get().is_none_or(|it| it.elapsed() >= READING_INTERVAL)
    {
        release_if_due(used_percent());
        WRITTEN.set(0);
        READ.set(Some(Instant::now()));
    }
}

/// Returns the memory that is free now. From then on, large blocks are returned as soon as they are freed.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
#[expect(unsafe_code, reason = "the standard library has no settings for the allocator")]
fn release_free_memory() {
    use std::ffi::c_int;

    const M_TRIM_THRESHOLD: c_int = -1;
    const M_MMAP_THRESHOLD: c_int = -3;
    /// The initial value of both thresholds in bytes. Unless they are set, glibc raises them after large blocks.
    const THRESHOLD: c_int = 128 << 10;
    // SAFETY: both functions take only numbers, and lock the allocator.
    unsafe extern "C" {
        safe fn mallopt(parameter: c_int, value: c_int) -> c_int;
        safe fn malloc_trim(pad: usize) -> c_int;
    }
    mallopt(M_TRIM_THRESHOLD, THRESHOLD);
    mallopt(M_MMAP_THRESHOLD, THRESHOLD);
    malloc_trim(0);
}

#[cfg(not(all(target_os = "linux", target_env = "gnu")))]
fn release_free_memory() {}

#[cfg(all(test, target_os = "linux", target_env = "gnu"))]
mod tests {
    use std::hint::black_box;

    use super::*;
    use crate::node::memory::memory_percent;

    #[test]
    fn memory_is_released_sooner_the_less_is_left() {
        let time = Instant::now();
        let next = |percent| (0..).find(|it| Release { time, percent }.is_outdated(*it, time));
        assert_eq!([50, 80, 95, 120].map(next), [57, 83, 96, 121].map(Some));
        assert!(Release { time, percent: 80 }.is_outdated(70, time + RELEASE_INTERVAL));
    }

    #[test]
    fn free_memory_between_used_blocks_of_another_thread_is_released() {
        const BLOCKS: usize = 2000;
        const BYTES: usize = 60_000;
        let used_percent = || memory_percent(BLOCKS * BYTES).unwrap();
        let keep_few_blocks = || {
            let blocks = black_box(vec![vec![1_u8; BYTES]; BLOCKS]);
            Vec::from_iter(blocks.into_iter().step_by(50))
        };
        let _kept = std::thread::spawn(keep_few_blocks).join().unwrap();
        let before = used_percent();
        release_free_memory();
        let after = used_percent();
        assert!(after + 50 < before, "the memory in use has gone from {before} % to {after} %");
    }
}
