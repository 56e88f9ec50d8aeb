//! Puts a continuous load on an asynchronous operation.

mod driver;
mod error;
mod report;
mod round;
#[cfg(test)]
mod tests;

use std::any::type_name;
use std::fmt::{self, Display};
use std::time::Duration;

use futures_util::FutureExt as _;
use serde::{Deserialize, Serialize};

pub use error::Error;
pub use report::{Measurement, Report};
pub use round::Round;

/// Default limit for operations in progress at a fixed rate. Bounds memory during an overload.
const PACED_IN_FLIGHT: usize = 10_000;
/// Maximum number of operations in progress.
const IN_FLIGHT_MAX: usize = 1_000_000;
/// Maximum operations per second. One task cannot start more.
const RATE_MAX: u64 = 100_000_000;

/// The settings of a measurement.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[must_use]
pub struct Load {
    in_flight: usize,
    /// `None`: an operation starts as soon as another has ended.
    per_second: Option<u64>,
    warm_up: Duration,
    rounds: usize,
    round_time: Duration,
    timeout: Duration,
    allows_failures: bool,
}

impl Load {
    /// Keeps `count` operations in progress (a closed loop).
    pub fn in_flight(count: usize) -> Load {
        Load {
            in_flight: count,
            per_second: None,
            warm_up: Duration::from_secs(1),
            rounds: 5,
            round_time: Duration::from_secs(1),
            timeout: Duration::from_secs(10),
            allows_failures: false,
        }
    }

    /// Starts operations at a fixed rate (an open loop). Latency counts from when an operation was due, which
    /// corrects for coordinated omission.
    pub fn per_second(rate: u64) -> Load {
        Load { per_second: Some(rate), ..Load::in_flight(PACED_IN_FLIGHT) }
    }

    /// Sets the maximum number of operations in progress (default at a fixed rate: 10,000).
    pub fn max_in_flight(self, in_flight: usize) -> Load {
        Load { in_flight, ..self }
    }

    /// Sets the duration of the load before the first round (default: 1 s, zero: no warm-up).
    pub fn warm_up(self, warm_up: Duration) -> Load {
        Load { warm_up, ..self }
    }

    /// Sets the number of rounds (default: 5).
    pub fn rounds(self, rounds: usize) -> Load {
        Load { rounds, ..self }
    }

    /// Sets the minimum duration of a round (default: 1 s). In a closed loop, slow operations extend it.
    pub fn round_time(self, round_time: Duration) -> Load {
        Load { round_time, ..self }
    }

    /// Sets how long each operation may take (default: 10 s). It is then dropped, and counts as failed.
    pub fn timeout(self, timeout: Duration) -> Load {
        Load { timeout, ..self }
    }

    /// Counts failed operations and continues, as long as one operation after the warm-up succeeds.
    pub fn allow_failures(self) -> Load {
        Load { allows_failures: true, ..self }
    }

    /// Measures `operation`, which reports call `name`. Dropping the future ends the load.
    ///
    /// # Errors
    /// Fails if a setting is invalid, or an operation fails or times out.
    pub async fn run<F, T, E>(
        self,
        name: &str,
        operation: impl FnMut() -> F,
    ) -> Result<Measurement, Error>
    where
        F: IntoFuture<Output = Result<T, E>>,
        E: Display,
    {
        // A trait bound cannot exclude a type, and `Ok(Err(_))` must not count as a success.
        if type_name::<T>().split('<').next() == type_name::<Result<(), ()>>().split('<').next() {
            return Err(Error::NestedResult);
        }
        self.check()?;
        driver::run(name, self, operation).await
    }

    /// Like [`run`](Load::run), for an actor's method that returns a `Result`. Both errors are failures.
    /// The call of an entity has only one `Result`, and needs `run`.
    ///
    /// # Errors
    /// As for [`run`](Load::run).
    pub async fn try_run<F, T, Inner, Outer>(
        self,
        name: &str,
        mut operation: impl FnMut() -> F,
    ) -> Result<Measurement, Error>
    where
        F: IntoFuture<Output = Result<Result<T, Inner>, Outer>>,
        Inner: fmt::Debug,
        Outer: Display,
    {
        let flatten = |result: F::Output| {
            result.map_err(|error| error.to_string())?.map_err(|error| format!("{error:?}"))
        };
        self.run(name, || operation().into_future().map(flatten)).await
    }

    fn check(&self) -> Result<(), Error> {
        let problem = if !(1..=IN_FLIGHT_MAX).contains(&self.in_flight) {
            format!("the number in flight must be between 1 and {IN_FLIGHT_MAX}")
        } else if self.per_second.is_some_and(|rate| !(1..=RATE_MAX).contains(&rate)) {
            format!("the rate must be between 1 and {RATE_MAX} per second")
        } else if self.rounds == 0 || self.round_time.is_zero() || self.timeout.is_zero() {
            "`rounds`, `round_time` and `timeout` must be above 0".to_owned()
        } else {
            return Ok(());
        };
        Err(Error::InvalidSetting(problem))
    }
}

impl Display for Load {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.per_second {
            Some(rate) => write!(f, "{rate} per second"),
            None => write!(f, "{} in flight", self.in_flight),
        }
    }
}
