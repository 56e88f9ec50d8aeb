//! Health checks that stand for the one of the image.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use containers::{
    CHECK_OF_IMAGE, HealthCheckTimes, IMAGE_CHECK_VARIABLE, ImageHealthCheck,
    OPTIONAL_CHECK_OF_IMAGE,
};
use mesos_api::HealthCheck;
use types::TaskInfo;

/// Fails if a task requires the health check of its image, but the image has none. Such a task would always be
/// unhealthy. `environment`: variables of the task and its image.
pub(crate) fn require(task: &TaskInfo, environment: &BTreeMap<String, String>) -> io::Result<()> {
    let health = mesos_api::convert::checks(task).health;
    match health.is_some_and(|check| is_missing(&check, environment)) {
        true => Err(io::Error::other(
            "the task requires the health check of its image, which has none: add a health check to the task",
        )),
        false => Ok(()),
    }
}

fn is_missing(check: &HealthCheck, environment: &BTreeMap<String, String>) -> bool {
    line(check) == Some(CHECK_OF_IMAGE) && of_image(environment).is_none()
}

/// Returns the health check of the image, and its program with arguments.
fn of_image(environment: &BTreeMap<String, String>) -> Option<(ImageHealthCheck, Vec<String>)> {
    let image = environment.get(IMAGE_CHECK_VARIABLE)?;
    let image: ImageHealthCheck = serde_json::from_str(image).ok()?;
    let words = image.words(&[])?;
    Some((image, words))
}

/// Returns whether a check always succeeds, because it stands for that of an image without a health check. Call
/// [`resolve`] first.
pub(super) fn is_needless(check: &HealthCheck) -> bool {
    line(check) == Some(OPTIONAL_CHECK_OF_IMAGE)
}

fn line(check: &HealthCheck) -> Option<&str> {
    check.command.as_ref()?.value.as_deref()
}

/// Completes a check that stands for the health check of an image: sets the command of the image, and its times where
/// the task has the default values of Docker. Returns the time between two checks until the first success. `None`: it
/// is the same as afterwards.
///
/// Docker starts the first check after an interval. Here they start at once, so that tasks are soon in service, and
/// failures do not count meanwhile.
pub(super) fn resolve(
    check: &mut HealthCheck,
    environment: &BTreeMap<String, String>,
) -> Option<Duration> {
    if ![CHECK_OF_IMAGE, OPTIONAL_CHECK_OF_IMAGE].contains(&line(check)?) {
        return None;
    }
    let command = check.command.as_mut()?;
    let (image, words) = of_image(environment)?;
    command.shell = false;
    command.value = words.first().cloned();
    command.arguments = words;

    let (own, usual) = (image.times(), HealthCheckTimes::default());
    let set = |seconds: &mut f64, usual: Duration, own: Duration| {
        if *seconds == usual.as_secs_f64() {
            *seconds = own.as_secs_f64();
        }
    };
    let start_period = own.start_period.max(own.interval);
    set(&mut check.grace_period_seconds, usual.interval, start_period);
    set(&mut check.interval_seconds, usual.interval, own.interval);
    set(&mut check.timeout_seconds, usual.timeout, own.timeout);
    if check.consecutive_failures == usual.retries {
        check.consecutive_failures = own.retries;
    }
    Some(own.start_interval.min(own.interval))
}

#[cfg(test)]
mod tests {
    use mesos_api::CommandInfo;

    use super::*;

    fn check(line: &str, interval_seconds: f64) -> HealthCheck {
        HealthCheck {
            command: Some(CommandInfo { value: Some(line.to_owned()), ..CommandInfo::default() }),
            interval_seconds,
            timeout_seconds: 30.0,
            grace_period_seconds: 30.0,
            consecutive_failures: 3,
            ..HealthCheck::default()
        }
    }

    #[test]
    fn image_sets_command_and_default_times() {
        let image = r#"{"Test": ["CMD", "/app", "a b"], "Interval": 5000000000, "StartPeriod": 60000000000, "Retries": 9}"#;
        let environment = [(IMAGE_CHECK_VARIABLE.to_owned(), image.to_owned())].into();
        let mut of_image = check(CHECK_OF_IMAGE, 30.0);
        let at_start = resolve(&mut of_image, &environment);
        assert_eq!(at_start, Some(Duration::from_secs(5)));
        let command = of_image.command.unwrap();
        assert_eq!(command.value.as_deref(), Some("/app"));
        assert_eq!((command.shell, &*command.arguments[1]), (false, "a b"));
        let times = (of_image.interval_seconds, of_image.grace_period_seconds);
        assert_eq!(times, (5.0, 60.0));
        let others = (of_image.timeout_seconds, of_image.consecutive_failures);
        assert_eq!(others, (30.0, 9));
        let mut faster = check(CHECK_OF_IMAGE, 2.0);
        resolve(&mut faster, &environment);
        assert_eq!(faster.interval_seconds, 2.0, "set for this task");

        let none = BTreeMap::new();
        let mut optional = check(OPTIONAL_CHECK_OF_IMAGE, 2.0);
        resolve(&mut optional, &none);
        assert!(is_needless(&optional) && !is_missing(&optional, &none));
        resolve(&mut optional, &environment);
        assert!(!is_needless(&optional));
        let required = check(CHECK_OF_IMAGE, 2.0);
        assert!(is_missing(&required, &none) && !is_missing(&required, &environment));
        for useless in ["", "{}", r#"{"Test": ["NONE"]}"#] {
            let environment = [(IMAGE_CHECK_VARIABLE.to_owned(), useless.to_owned())].into();
            assert!(is_missing(&required, &environment), "{useless}");
        }

        let own = check("curl localhost", 30.0);
        let mut same = own.clone();
        assert_eq!(resolve(&mut same, &environment), None);
        assert_eq!(same, own);
    }
}
