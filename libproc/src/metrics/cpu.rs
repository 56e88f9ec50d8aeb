//! Processor time of a thread, as measured by the operating system.
//!
//! Read only on request, so that it costs the thread nothing.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// Linux reports processor time in units of 1/100 s.
const TICK: Duration = Duration::from_millis(10);
/// Minimum period for computing a ratio. Contains many ticks.
const SPAN: Duration = Duration::from_secs(1);

/// The processor time of a thread.
pub(crate) struct ThreadCpu {
    /// Path of the thread's `stat` file.
    path: String,
    /// The last two measurements that were at least [`SPAN`] apart.
    samples: Mutex<[Sample; 2]>,
}

#[derive(Clone, Copy)]
struct Sample {
    at: Instant,
    used: Duration,
}

impl ThreadCpu {
    /// Returns the processor time of the current thread. `None` if the system does not report it.
    pub(crate) fn of_this_thread() -> Option<ThreadCpu> {
        let thread = std::fs::read_link("/proc/thread-self").ok()?;
        let path = format!("/proc/{}/stat", thread.to_str()?);
        let (at, used) = (Instant::now(), used(&path)?);
        let samples = Mutex::new([Sample { at, used }; 2]);
        Some(ThreadCpu { path, samples })
    }

    /// Returns the processor time used so far. `None` if the thread has ended.
    pub(crate) fn used(&self) -> Option<Duration> {
        used(&self.path)
    }

    /// Returns how busy the thread was during the last second or more, from 0 to 1.
    pub(crate) fn ratio(&self) -> Option<f64> {
        let sample = Sample { at: Instant::now(), used: self.used()? };
        let mut samples = self.samples.lock();
        if sample.at.duration_since(samples[1].at) >= SPAN {
            *samples = [samples[1], sample];
        }
        let passed = sample.at.duration_since(samples[0].at).max(TICK);
        let busy = sample.used.saturating_sub(samples[0].used);
        Some((busy.as_secs_f64() / passed.as_secs_f64()).min(1.0))
    }
}

fn used(path: &str) -> Option<Duration> {
    ticks(&std::fs::read_to_string(path).ok()?).map(|ticks| TICK * ticks)
}

/// Returns the ticks in user and kernel mode: fields 14 and 15, counted from behind the thread
/// name, which may contain any characters.
fn ticks(stat: &str) -> Option<u32> {
    let (_, fields) = stat.rsplit_once(')')?;
    let mut fields = fields.split_ascii_whitespace().skip(11);
    let mut next = || fields.next()?.parse::<u32>().ok();
    next()?.checked_add(next()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn thread_name_with_special_characters_is_parsed() {
        let stat = "17 (a) b) R 1 17 17 0 -1 4194560 99 0 0 0 250 40 0 0 20 0 1 0 5 6 7";
        assert_eq!(ticks(stat), Some(290));
        assert_eq!(ticks("17 (a"), None);
    }

    #[test]
    fn busy_ratio_is_between_0_and_1() {
        let Some(cpu) = ThreadCpu::of_this_thread() else {
            return; // the system does not report it
        };
        let ratio = cpu.ratio().expect("the thread is running");
        assert!((0.0..=1.0).contains(&ratio), "{ratio}");
    }
}
