//! Health checks and readiness checks of an app.

use serde::{Deserialize, Serialize};

use super::is_false;

/// A health check, which the agent of the instance performs.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct HealthCheck {
    /// Protocol of the check.
    pub protocol: HealthProtocol,
    /// Path of an HTTP check. Status codes from 200 to 399 mean healthy.
    pub path: Option<String>,
    /// Index of the port to check.
    pub port_index: Option<u32>,
    /// Port to check, instead of one of the instance's own.
    pub port: Option<u16>,
    /// Command to run next to the instance; exit code 0 means healthy.
    pub command: Option<CheckCommand>,
    /// Time after the start during which failures do not count, unless a check has succeeded.
    pub grace_period_seconds: f64,
    /// Time between two checks.
    pub interval_seconds: f64,
    /// Time after which a check has failed.
    pub timeout_seconds: f64,
    /// Consecutive failures after which the instance is killed; 0 for never.
    pub max_consecutive_failures: u32,
    /// Time from the start of the instance to the first check.
    pub delay_seconds: f64,
    /// True if the definition has no `delaySeconds`: the first check runs at once, and failures
    /// during the default delay are ignored. Marathon does not have this field.
    #[serde(skip_serializing_if = "is_false")]
    pub default_delay: bool,
    /// Accepted without effect: a status code from 100 to 199 is never the final one.
    pub ignore_http1xx: bool,
}

/// Command of a health check.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct CheckCommand {
    /// Shell command, run by `sh -c`.
    pub value: String,
}

/// Protocol of a health check.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
#[expect(
    missing_docs,
    reason = "self-explanatory; names with MESOS mean the same as those without"
)]
pub enum HealthProtocol {
    #[default]
    Http,
    Https,
    Tcp,
    Command,
    MesosHttp,
    MesosHttps,
    MesosTcp,
}

/// A readiness check, which finds out when a new instance can serve requests.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ReadinessCheck {
    /// Name of the check.
    pub name: String,
    /// `HTTP` or `HTTPS`.
    pub protocol: String,
    /// Path to request.
    pub path: String,
    /// Name of the port to check.
    pub port_name: String,
    /// Time between two checks.
    pub interval_seconds: f64,
    /// Time after which a check has failed.
    pub timeout_seconds: f64,
    /// Status codes that mean ready.
    pub http_status_codes_for_ready: Vec<u32>,
    /// Accepted without effect: responses are not stored.
    pub preserve_last_response: bool,
}

impl HealthCheck {
    /// Returns a check that runs a shell line with the default times of Docker. If the line stands for the check of the
    /// image, agents replace it and these times by those of the image.
    pub fn of_image(line: &str) -> HealthCheck {
        let value = line.to_owned();
        HealthCheck {
            protocol: HealthProtocol::Command,
            command: Some(CheckCommand { value }),
            delay_seconds: 0.0,
            interval_seconds: 30.0,
            grace_period_seconds: 30.0,
            timeout_seconds: 30.0,
            ..HealthCheck::default()
        }
    }

    /// Returns the check as the agent performs it. If the definition has no delay, the first check runs at once, so
    /// that upgrades are fast, and failures during the default delay are ignored.
    pub(crate) fn as_performed(&self) -> HealthCheck {
        let mut check = self.clone();
        if check.default_delay {
            check.grace_period_seconds = check.grace_period_seconds.max(check.delay_seconds);
            (check.delay_seconds, check.default_delay) = (0.0, false);
        }
        check
    }
}

impl Default for HealthCheck {
    /// Returns an HTTP check every minute that ends an instance after 3 failures, but not within
    /// its first 5 minutes.
    fn default() -> HealthCheck {
        HealthCheck {
            protocol: HealthProtocol::default(),
            path: None,
            port_index: None,
            port: None,
            command: None,
            grace_period_seconds: 300.0,
            interval_seconds: 60.0,
            timeout_seconds: 20.0,
            max_consecutive_failures: 3,
            delay_seconds: 15.0,
            default_delay: false,
            ignore_http1xx: false,
        }
    }
}

impl Default for ReadinessCheck {
    fn default() -> ReadinessCheck {
        ReadinessCheck {
            name: "readinessCheck".to_owned(),
            protocol: "HTTP".to_owned(),
            path: "/".to_owned(),
            port_name: "http-api".to_owned(),
            interval_seconds: 30.0,
            timeout_seconds: 10.0,
            http_status_codes_for_ready: vec![200],
            preserve_last_response: false,
        }
    }
}
