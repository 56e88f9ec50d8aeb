//! Health checks of images.

use std::time::Duration;

use serde::{Deserialize, Deserializer, Serialize};

/// Health check of a task that stands for the one of its image, in the form of a shell line for agents that do not
/// replace it.
pub const CHECK_OF_IMAGE: &str = "eval \"${TEPUI_HEALTHCHECK:?the image has no health check}\"";

/// As [`CHECK_OF_IMAGE`], but tasks whose image has no health check count as healthy.
pub const OPTIONAL_CHECK_OF_IMAGE: &str = "eval \"${TEPUI_HEALTHCHECK:-true}\"";

/// Variable of tasks in images with a health check: its [`ImageHealthCheck`] as JSON, with the test in the form `CMD`.
pub const IMAGE_CHECK_VARIABLE: &str = "TEPUI_HEALTHCHECK_CONFIG";

/// Health check of an image, as Docker describes it. Times are in nanoseconds; 0 stands for the default of Docker.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ImageHealthCheck {
    /// `CMD` with a program and its arguments, or `CMD-SHELL` with a shell line. Empty or `NONE`: no check.
    #[serde(deserialize_with = "null")]
    pub test: Vec<String>,
    /// Time between two checks. Default: 30 s.
    #[serde(deserialize_with = "null")]
    interval: i64,
    /// Time after which a check has failed. Default: 30 s.
    #[serde(deserialize_with = "null")]
    timeout: i64,
    /// Time after the start during which failures do not count. Default: 0 s.
    #[serde(deserialize_with = "null")]
    start_period: i64,
    /// Time between two checks during the start period. Default: 5 s.
    #[serde(deserialize_with = "null")]
    start_interval: i64,
    /// Number of consecutive failures after which the task is unhealthy. Default: 3.
    #[serde(deserialize_with = "null")]
    retries: i64,
}

/// Times of a health check.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HealthCheckTimes {
    /// Time between two checks.
    pub interval: Duration,
    /// Time after which a check has failed.
    pub timeout: Duration,
    /// Time after the start during which failures do not count.
    pub start_period: Duration,
    /// Time between two checks until the first success, within the start period.
    pub start_interval: Duration,
    /// Number of consecutive failures after which the task is unhealthy.
    pub retries: u32,
}

impl Default for HealthCheckTimes {
    /// Returns the defaults of Docker.
    fn default() -> HealthCheckTimes {
        HealthCheckTimes {
            interval: Duration::from_secs(30),
            timeout: Duration::from_secs(30),
            start_period: Duration::ZERO,
            start_interval: Duration::from_secs(5),
            retries: 3,
        }
    }
}

impl ImageHealthCheck {
    /// Returns the program of the check with its arguments. `None`: the image has no check. `shell` runs shell lines.
    pub fn words(&self, shell: &[String]) -> Option<Vec<String>> {
        let (kind, words) = self.test.split_first()?;
        match kind.as_str() {
            _ if words.is_empty() => None,
            "CMD" => Some(words.to_vec()),
            "CMD-SHELL" if shell.is_empty() => {
                let shell = ["/bin/sh", "-c"].map(str::to_owned);
                Some([&shell, words].concat())
            }
            "CMD-SHELL" => Some([shell, words].concat()),
            _ => None,
        }
    }

    /// Returns the check in the form `CMD`, which needs no `shell`. `None`: the image has no check.
    pub fn resolved(&self, shell: &[String]) -> Option<ImageHealthCheck> {
        let words = self.words(shell)?;
        Some(ImageHealthCheck { test: [vec!["CMD".to_owned()], words].concat(), ..*self })
    }

    /// Returns the times of the check.
    pub fn times(&self) -> HealthCheckTimes {
        let or = |nanoseconds: i64, default| match u64::try_from(nanoseconds) {
            Ok(0) | Err(_) => default,
            Ok(nanoseconds) => Duration::from_nanos(nanoseconds),
        };
        let default = HealthCheckTimes::default();
        HealthCheckTimes {
            interval: or(self.interval, default.interval),
            timeout: or(self.timeout, default.timeout),
            start_period: or(self.start_period, default.start_period),
            start_interval: or(self.start_interval, default.start_interval),
            retries: match u32::try_from(self.retries) {
                Ok(0) | Err(_) => default.retries,
                Ok(retries) => retries,
            },
        }
    }
}

/// Reads `null` as the default value, since programs in Go write it so.
fn null<'de, D: Deserializer<'de>, T: Default + Deserialize<'de>>(from: D) -> Result<T, D::Error> {
    Option::deserialize(from).map(Option::unwrap_or_default)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(json: &str) -> ImageHealthCheck {
        serde_json::from_str(json).unwrap()
    }

    #[test]
    fn missing_times_are_those_of_docker() {
        for none in [
            "{}",
            r#"{"Test": ["CMD", "a"], "Interval": null}"#,
            r#"{"Interval": 0, "Retries": 0}"#,
        ] {
            assert_eq!(read(none).times(), HealthCheckTimes::default(), "{none}");
        }
        let times = read(
            r#"{"Interval": 5000000000, "Timeout": 1500000000, "StartPeriod": 120000000000, "StartInterval": 1000000000,
                "Retries": 7}"#,
        );
        let expected = HealthCheckTimes {
            interval: Duration::from_secs(5),
            timeout: Duration::from_millis(1_500),
            start_period: Duration::from_secs(120),
            start_interval: Duration::from_secs(1),
            retries: 7,
        };
        assert_eq!(times.times(), expected);
    }

    #[test]
    fn checks_run_a_program_or_a_shell() {
        let words = |test: &str, shell: &[&str]| {
            let shell: Vec<String> = shell.iter().map(|&it| it.to_owned()).collect();
            let words = read(&format!(r#"{{"Test": {test}}}"#)).words(&shell);
            words.unwrap_or_default().join("|")
        };
        assert_eq!(words(r#"["CMD", "/app", "a b"]"#, &[]), "/app|a b");
        assert_eq!(words(r#"["CMD-SHELL", "a || exit 1"]"#, &[]), "/bin/sh|-c|a || exit 1");
        assert_eq!(words(r#"["CMD-SHELL", "a"]"#, &["/bin/bash", "-ec"]), "/bin/bash|-ec|a");
        for none in ["[]", r#"["NONE"]"#, r#"["CMD"]"#, r#"["CMD-SHELL"]"#] {
            assert_eq!(words(none, &[]), "");
        }
    }
}
