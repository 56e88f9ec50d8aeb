//! Environment variables that an agent sets for an executor.

use std::env;
use std::time::Duration;

use bytes::Bytes;
use election::{HostPort, Masters};

use crate::wire::noun::id_of;

/// Default time for an executor to end after a shutdown request.
const GRACE: Duration = Duration::from_secs(5);
/// Default time that an executor waits for its agent to reconnect.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(15 * 60);

/// Settings of an executor from its environment.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct ExecutorEnvironment {
    pub(super) agent: HostPort,
    pub(super) framework_id: Bytes,
    pub(super) executor_id: Bytes,
    /// Token with which the executor authenticates to its agent.
    pub(super) token: Option<String>,
    pub(super) grace: Duration,
    /// How long the executor survives without its agent. `None`: it ends with the agent.
    pub(super) recovery_timeout: Option<Duration>,
}

impl ExecutorEnvironment {
    /// Reads the environment of this process.
    ///
    /// # Errors
    /// Fails if a variable is missing or invalid.
    pub(super) fn from_env() -> Result<ExecutorEnvironment, String> {
        ExecutorEnvironment::read(|name| env::var(name).ok())
    }

    fn read(variable: impl Fn(&str) -> Option<String>) -> Result<ExecutorEnvironment, String> {
        let variable = |name: &str| variable(name).filter(|value| !value.is_empty());
        let required = |name: &str| {
            let missing = "executors must be started by an agent, which sets it";
            variable(name).ok_or_else(|| format!("{name} is not set: {missing}"))
        };
        let duration = |name: &str, otherwise: Duration| match variable(name) {
            Some(text) => types::parse_duration(&text).map_err(|error| format!("{name}: {error}")),
            None => Ok(otherwise),
        };
        let endpoint = required("MESOS_AGENT_ENDPOINT")?;
        let Ok(Masters::One(agent)) = endpoint.parse() else {
            return Err(format!("invalid address in MESOS_AGENT_ENDPOINT: {endpoint}"));
        };
        let recovery_timeout = duration("MESOS_RECOVERY_TIMEOUT", RECOVERY_TIMEOUT)?;
        let checkpoint = variable("MESOS_CHECKPOINT").is_some_and(|value| value == "1");
        Ok(ExecutorEnvironment {
            agent,
            framework_id: id_of(&required("MESOS_FRAMEWORK_ID")?),
            executor_id: id_of(&required("MESOS_EXECUTOR_ID")?),
            token: variable("MESOS_EXECUTOR_AUTHENTICATION_TOKEN"),
            grace: duration("MESOS_EXECUTOR_SHUTDOWN_GRACE_PERIOD", GRACE)?,
            recovery_timeout: checkpoint.then_some(recovery_timeout),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(variables: &[(&str, &str)]) -> Result<ExecutorEnvironment, String> {
        let find = |name: &str| variables.iter().find(|(known, _)| *known == name);
        ExecutorEnvironment::read(|name| Some(find(name)?.1.to_owned()))
    }

    #[test]
    fn settings_are_read_from_the_environment() {
        let mut variables = vec![
            ("MESOS_AGENT_ENDPOINT", "10.0.0.2:5051"),
            ("MESOS_FRAMEWORK_ID", "f"),
            ("MESOS_EXECUTOR_ID", "e"),
            ("MESOS_EXECUTOR_SHUTDOWN_GRACE_PERIOD", "3secs"),
            ("MESOS_RECOVERY_TIMEOUT", "1mins"),
            ("MESOS_CHECKPOINT", "0"),
        ];
        let environment = read(&variables).unwrap();
        assert_eq!(environment.agent.to_string(), "10.0.0.2:5051");
        assert_eq!(environment.grace, Duration::from_secs(3));
        assert_eq!((environment.recovery_timeout, environment.token), (None, None));
        variables[5].1 = "1";
        let environment = read(&variables).unwrap();
        assert_eq!(environment.recovery_timeout, Some(Duration::from_secs(60)));
    }

    #[test]
    fn missing_variables_are_named() {
        let error = read(&[("MESOS_AGENT_ENDPOINT", "a:1")]).unwrap_err();
        assert!(error.starts_with("MESOS_FRAMEWORK_ID is not set"), "{error}");
        let error = read(&[("MESOS_AGENT_ENDPOINT", "zk:/x")]).unwrap_err();
        assert!(error.contains("invalid address"), "{error}");
    }
}
