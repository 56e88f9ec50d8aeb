//! Wall clock and random numbers. In a simulation they are deterministic.
//!
//! Code that must be repeatable in a simulation has to use this module and not the standard
//! library.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

pub use tokio::time::Instant;

#[cfg(feature = "sim")]
thread_local! {
    /// Seed of the next generator in this thread's simulation.
    static SEED: std::cell::Cell<Option<u64>> = const { std::cell::Cell::new(None) };
    /// Seed for generators whose use must not shift the main random sequence.
    static APART: std::cell::Cell<Option<u64>> = const { std::cell::Cell::new(None) };
}

/// Returns the milliseconds since 1970-01-01 UTC.
#[must_use]
pub fn unix_ms() -> u64 {
    since_epoch().as_millis().try_into().unwrap_or(u64::MAX)
}

/// A clock in milliseconds since 1970 that does not jump when the system time is changed. For
/// delays, timeouts and ages. It reads the system time once, when it is started.
#[derive(Debug, Clone, Copy)]
pub struct SteadyClock {
    started: Instant,
    started_ms: u64,
}

impl SteadyClock {
    /// Starts a clock at the current system time, plus the time by which a test has advanced tokio's paused
    /// clock.
    #[must_use]
    pub fn start() -> SteadyClock {
        let started = Instant::now();
        let ahead = started.into_std().saturating_duration_since(std::time::Instant::now());
        let ahead = match crate::net::in_simulation() {
            true => Duration::ZERO, // its system time is simulated, too
            false => ahead,
        };
        SteadyClock { started, started_ms: unix_ms() + ahead.as_millis() as u64 }
    }

    /// Returns the time in milliseconds since 1970, ignoring changes of the system time since the
    /// start.
    #[must_use]
    pub fn now_ms(&self) -> u64 {
        let elapsed = self.started.elapsed().as_millis();
        let elapsed = u64::try_from(elapsed).unwrap_or(u64::MAX);
        self.started_ms.saturating_add(elapsed)
    }
}

fn since_epoch() -> Duration {
    #[cfg(feature = "sim")]
    if let Some(since_epoch) = turmoil::since_epoch() {
        return since_epoch;
    }
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

/// Iterates over a hash map or set. In a simulation the items are sorted by `key`, so that a replay
/// does the same; otherwise their order is arbitrary.
#[cfg_attr(
    not(feature = "sim"),
    expect(unused_variables, reason = "only a simulation has an order")
)]
pub(crate) fn in_order<T, K: Ord>(
    all: impl IntoIterator<Item = T>,
    key: impl Fn(&T) -> K,
) -> Vec<T> {
    #[cfg(feature = "sim")]
    return std::collections::BTreeMap::from_iter(all.into_iter().map(|one| (key(&one), one)))
        .into_values()
        .collect();
    #[cfg(not(feature = "sim"))]
    all.into_iter().collect()
}

/// Returns a random number generator. In a simulation it is seeded from the simulation's seed.
#[cfg(feature = "rand")]
#[must_use]
pub fn rng() -> rand::rngs::StdRng {
    use rand::SeedableRng as _;
    match next_seed() {
        Some(seed) => rand::rngs::StdRng::seed_from_u64(seed),
        None => rand::rngs::StdRng::from_os_rng(),
    }
}

/// Returns a random number, for a unique id. Like a number of [`rng`], but without a system call.
#[cfg(feature = "rand")]
#[must_use]
pub fn random() -> u128 {
    use rand::{Rng as _, SeedableRng as _};
    match next_seed() {
        Some(seed) => rand::rngs::StdRng::seed_from_u64(seed).random(),
        None => rand::random(),
    }
}

/// Returns the seed of the next random number generator. `None` outside a simulation.
pub(crate) fn next_seed() -> Option<u64> {
    #[cfg(feature = "sim")]
    return step(&SEED);
    #[cfg(not(feature = "sim"))]
    None
}

/// Returns a generator for ids of optional features such as tracing. Uses a separate seed, so that
/// enabling the feature does not change a simulation.
pub(crate) fn ids() -> fastrand::Rng {
    #[cfg(feature = "sim")]
    if let Some(seed) = step(&APART) {
        return fastrand::Rng::with_seed(seed);
    }
    fastrand::Rng::with_seed(u64::from_ne_bytes(from_system()))
}

/// Returns cryptographically secure random bytes.
pub(crate) fn secure_random<const N: usize>() -> [u8; N] {
    #[cfg(feature = "sim")]
    if let Some(seed) = step(&APART) {
        let mut bytes = [0; N];
        fastrand::Rng::with_seed(seed).fill(&mut bytes);
        return bytes;
    }
    from_system()
}

/// Returns random bytes of the operating system, also in a simulation.
pub(crate) fn from_system<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).expect("the system provides random numbers");
    bytes
}

/// Seeds every later [`rng`] of this thread from `seed`.
#[cfg(feature = "sim")]
pub fn seed(seed: u64) {
    SEED.set(Some(seed));
    APART.set(Some(!seed));
}

#[cfg(feature = "sim")]
fn step(next: &'static std::thread::LocalKey<std::cell::Cell<Option<u64>>>) -> Option<u64> {
    let seed = next.get()?;
    next.set(Some(seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1)));
    Some(seed)
}

/// Makes every later [`rng`] of this thread random again.
#[cfg(feature = "sim")]
pub(crate) fn unseed() {
    SEED.set(None);
}
