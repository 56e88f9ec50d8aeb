//! Log level of a running program, which operators can raise temporarily.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use thiserror::Error;

use super::DurationInfo;
use super::target::parameter;

/// Maximum duration: a year.
const LONGEST: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// Changes the log level of the program, and restores the initial one.
#[derive(Clone)]
pub struct LogSwitch(Arc<Inner>);

struct Inner {
    turn: Box<dyn Fn(Option<u32>) -> Result<(), String> + Send + Sync>,
    /// Number of changes. When a change expires, it is only reverted if it was the last one.
    times: AtomicU64,
}

impl fmt::Debug for LogSwitch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("LogSwitch")
    }
}

/// The reason why the log level was not changed.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum LogFault {
    /// The duration is invalid. The text follows the name of the field.
    #[error("{0}")]
    Lasting(String),
    /// The program does not support changing the log level.
    #[error("this program cannot change its log level")]
    Fixed,
    /// Changing the log level failed.
    #[error("{0}")]
    Failed(String),
}

/// A temporary change of the log level.
#[derive(Debug)]
#[must_use = "call `end` when the time is over"]
pub struct TurnedUp {
    log: LogSwitch,
    time: u64,
    lasting: Duration,
}

impl LogSwitch {
    /// Creates a switch from a function that sets the log level. Zero is the normal level, higher
    /// ones log more. `None` restores the initial level.
    pub fn new(turn: impl Fn(Option<u32>) -> Result<(), String> + Send + Sync + 'static) -> Self {
        Self(Arc::new(Inner { turn: Box::new(turn), times: AtomicU64::new(0) }))
    }

    /// Handles `SET_LOGGING_LEVEL`: changes the log level for the duration `said`.
    ///
    /// # Errors
    ///
    /// Fails when there is no switch, the duration is negative or longer than a year, or the level
    /// cannot be changed.
    pub fn turn_up(
        log: Option<&LogSwitch>,
        level: u32,
        said: DurationInfo,
    ) -> Result<TurnedUp, LogFault> {
        let lasting = lasting(said).map_err(LogFault::Lasting)?;
        let log = log.ok_or(LogFault::Fixed)?.clone();
        (log.0.turn)(Some(level)).map_err(LogFault::Failed)?;
        let time = log.0.times.fetch_add(1, Ordering::Relaxed) + 1;
        Ok(TurnedUp { log, time, lasting })
    }
}

impl TurnedUp {
    /// Returns the duration of the change.
    pub fn lasting(&self) -> Duration {
        self.lasting
    }

    /// Restores the initial level, unless it was changed again in the meantime.
    ///
    /// # Errors
    ///
    /// The reason why this failed.
    pub fn end(self) -> Result<(), String> {
        if self.log.0.times.load(Ordering::Relaxed) == self.time {
            (self.log.0.turn)(None)
        } else {
            Ok(())
        }
    }
}

/// Parses the query of `/logging/toggle`: a level and a duration. Returns `None` if the query only
/// asks for the current level.
///
/// # Errors
///
/// The missing or invalid parameter.
pub fn toggled(query: &str) -> Result<Option<(u32, DurationInfo)>, String> {
    let (level, duration) = match (parameter(query, "level"), parameter(query, "duration")) {
        (None, None) => return Ok(None),
        (None, Some(_)) => return Err("Expecting 'level=value' in query.".to_owned()),
        (Some(_), None) => return Err("Expecting 'duration=value' in query.".to_owned()),
        (Some(level), Some(duration)) => (level, duration),
    };
    let shown: String = level.chars().take(16).collect();
    let level = level.parse();
    let level = level.map_err(|_| {
        format!("Invalid level '{shown}': expected 0 (normal) to 2 (most detailed)")
    })?;
    let lasting = types::parse_duration(&duration);
    let lasting = lasting.map_err(|error| format!("Invalid duration: {error}"))?;
    let nanoseconds = i64::try_from(lasting.as_nanos()).unwrap_or(i64::MAX);
    Ok(Some((level, DurationInfo { nanoseconds })))
}

/// Converts the duration of a change.
fn lasting(said: DurationInfo) -> Result<Duration, String> {
    let lasting = Duration::try_from(said).map_err(|unfit| unfit.text)?;
    if lasting <= LONGEST { Ok(lasting) } else { Err("is longer than a year".to_owned()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logging_query_requires_level_and_duration() {
        let second = DurationInfo { nanoseconds: 1_000_000_000 };
        assert_eq!(toggled("level=2&duration=1secs"), Ok(Some((2, second))));
        assert_eq!(toggled("jsonp=f"), Ok(None));
        for (bad, says) in [
            ("level=1", "'duration=value'"),
            ("duration=1secs", "'level=value'"),
            ("level=-1&duration=1secs", "level '-1'"),
            ("level=1&duration=1", "duration"),
        ] {
            let refused = toggled(bad).unwrap_err();
            assert!(refused.contains(says), "{bad}: {refused}");
        }
    }
}
