//! Health checks of services, with the times of Docker.

use serde_json::{Value, json};

use super::values::{Fields, flag, seconds, texts, whole};
use crate::app::{App, AwaitedState, Completes, Flaw, HealthCheck};

/// Shell line that stands for the health check of an image. Agents replace it.
pub const IMAGE_CHECK: &str = "eval \"${TEPUI_HEALTHCHECK:?the image has no health check}\"";
/// As [`IMAGE_CHECK`], but instances of an image without a health check count as healthy.
pub const OPTIONAL_IMAGE_CHECK: &str = "eval \"${TEPUI_HEALTHCHECK:-true}\"";
/// Variables with the health check of an image: as a shell line, and as JSON.
pub const CHECK_VARIABLES: [&str; 2] = ["TEPUI_HEALTHCHECK", "TEPUI_HEALTHCHECK_CONFIG"];

/// A health check, and the variables that describe it.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Check {
    pub(super) check: HealthCheck,
    pub(super) variables: Vec<(String, String)>,
}

/// Returns whether a service has its health check disabled.
///
/// # Errors
/// Fails if a field has an invalid value.
pub(super) fn is_disabled(fields: Option<&Fields>, at: &str) -> Result<bool, Flaw> {
    let get = |key: &str| fields?.get(key).filter(|value| !value.is_null());
    let test = get("test").map(|test| texts(test, &format!("{at}/test")));
    let test = test.transpose()?.unwrap_or_default();
    let disable = get("disable").map(|value| flag(value, &format!("{at}/disable")));
    Ok(test.first().is_some_and(|kind| kind == "NONE") || disable.transpose()? == Some(true))
}

/// Returns the health check of a service. `None`: it has none of its own. `is_needed`: other services wait until this
/// one is healthy, so that the check of the image is used.
///
/// # Errors
/// Fails if a field has an invalid value.
pub(super) fn check(
    fields: Option<&Fields>,
    is_needed: bool,
    at: &str,
) -> Result<Option<Check>, Flaw> {
    if is_disabled(fields, at)? {
        return match is_needed {
            true => {
                Err(Flaw::new(at, "other services wait until this one is healthy: add a `test`"))
            }
            false => Ok(None),
        };
    }
    let empty = Fields::new();
    let fields = fields.unwrap_or(&empty);
    let get = |key: &str| fields.get(key).filter(|value| !value.is_null());
    let test = get("test").map(|test| texts(test, &format!("{at}/test")));
    let test = test.transpose()?.unwrap_or_default();
    let nanoseconds = |key: &str| match get(key) {
        Some(value) => Ok::<_, Flaw>((seconds(value, &format!("{at}/{key}"))? * 1e9) as i64),
        None => Ok(0),
    };
    let times = json!({
        "Interval": nanoseconds("interval")?,
        "Timeout": nanoseconds("timeout")?,
        "StartPeriod": nanoseconds("start_period")?,
        "StartInterval": nanoseconds("start_interval")?,
        "Retries": get("retries").map_or(Ok(0), |value| whole(value, &format!("{at}/retries")))?,
    });
    let line = match test.split_first() {
        None if !is_needed && fields.keys().all(|key| key == "disable") => return Ok(None),
        None => return Ok(Some(with_times(&times, is_needed))),
        Some((kind, [line])) if kind == "CMD-SHELL" => line.clone(),
        Some((kind, words @ [_, ..])) if kind == "CMD" => {
            let line = shlex::try_join(words.iter().map(String::as_str));
            line.map_err(|error| Flaw::new(format!("{at}/test"), error))?
        }
        Some(_) => {
            let text = "expected a text, or a list that begins with CMD, CMD-SHELL or NONE";
            return Err(Flaw::new(format!("{at}/test"), text));
        }
    };
    let mut config = times;
    config["Test"] = json!(test);
    let [as_line, as_json] = CHECK_VARIABLES.map(str::to_owned);
    Ok(Some(Check {
        check: HealthCheck::of_image(IMAGE_CHECK),
        variables: vec![(as_line, line), (as_json, config.to_string())],
    }))
}

impl App {
    /// Returns whether a Compose service reports the state for which another one waits. One that was deployed before
    /// the file had this condition may not: it would count as healthy without a check.
    pub fn can_be_awaited(&self, state: AwaitedState) -> bool {
        let mut commands = self.health_checks.iter().filter_map(|it| it.command.as_ref());
        match state {
            AwaitedState::Started => true,
            AwaitedState::Healthy => commands.any(|it| it.value != OPTIONAL_IMAGE_CHECK),
            AwaitedState::Complete => self.completes == Some(Completes::Must),
        }
    }

    /// Returns whether instances fail to start unless their image has a health check.
    pub(crate) fn needs_check_of_image(&self) -> bool {
        let command = self.health_checks.first().and_then(|it| it.command.as_ref());
        command.is_some_and(|it| it.value == IMAGE_CHECK)
            && !self.env.contains_key(CHECK_VARIABLES[1])
    }
}

/// Returns the check of the image with other times, as far as they are set. `is_needed`: an image without a check is an
/// error.
fn with_times(times: &Value, is_needed: bool) -> Check {
    let mut check = HealthCheck::of_image(match is_needed {
        true => IMAGE_CHECK,
        false => OPTIONAL_IMAGE_CHECK,
    });
    let seconds = |name: &str| times[name].as_i64().filter(|it| *it > 0).map(|it| it as f64 / 1e9);
    for (field, time) in [
        (&mut check.interval_seconds, seconds("Interval")),
        (&mut check.grace_period_seconds, seconds("StartPeriod")),
        (&mut check.timeout_seconds, seconds("Timeout")),
    ] {
        *field = time.unwrap_or(*field);
    }
    if let Some(retries) = times["Retries"].as_u64().filter(|it| *it > 0) {
        check.max_consecutive_failures = retries as u32;
    }
    Check { check, variables: Vec::new() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(fields: Value, is_needed: bool) -> Result<Option<Check>, String> {
        let fields = fields.as_object().cloned();
        check(fields.as_ref(), is_needed, "/healthcheck").map_err(|flaw| flaw.path)
    }

    #[test]
    fn tests_are_described_by_variables() {
        let fields = json!({"test": ["CMD", "pg_isready", "-U", "a b"], "interval": "5s", "retries": 5, "start_period": "1m"});
        let check = read(fields, false).unwrap().unwrap();
        assert_eq!(check.variables[0].1, "pg_isready -U 'a b'");
        let config: Value = serde_json::from_str(&check.variables[1].1).unwrap();
        assert_eq!(
            (&config["Test"][0], &config["Interval"]),
            (&json!("CMD"), &json!(5_000_000_000_i64))
        );
        assert_eq!((&config["Retries"], &config["Timeout"]), (&json!(5), &json!(0)));
        let shell = read(json!({"test": ["CMD-SHELL", "a || exit 1"]}), false);
        assert_eq!(shell.unwrap().unwrap().variables[0].1, "a || exit 1");
    }

    #[test]
    fn check_of_the_image_is_used_if_others_need_it() {
        assert_eq!(read(Value::Null, false), Ok(None));
        let needed = read(Value::Null, true).unwrap().unwrap();
        assert_eq!(needed.check, HealthCheck::of_image(IMAGE_CHECK));
        assert_eq!(needed.variables, []);
        let faster = read(json!({"interval": "2s"}), false).unwrap().unwrap();
        assert_eq!(json!(faster.check.interval_seconds), 2.0);
        assert_eq!(
            faster.check.command.unwrap().value,
            OPTIONAL_IMAGE_CHECK,
            "the image may have no check"
        );
        for disable in [true, false] {
            assert_eq!(read(json!({"disable": disable}), false), Ok(None));
        }
        assert_eq!(read(json!({"test": ["NONE"]}), true).unwrap_err(), "/healthcheck");
        assert_eq!(read(json!({"test": ["curl"]}), false).unwrap_err(), "/healthcheck/test");
        assert_eq!(read(json!({"interval": "5"}), false).unwrap_err(), "/healthcheck/interval");
    }
}
