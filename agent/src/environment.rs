//! Environment variables of executors, under our names and those of Apache Mesos.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use executor::environment as ours;
use libproc::Upid;
use nix::unistd::{User, geteuid};
use types::{AgentId, ContainerId, ExecutorInfo, FrameworkId};

use crate::team_ids::user_name;

/// Name of the agent's actor in Apache Mesos.
pub(crate) const PROCESS: &str = "slave(1)";

/// Variables of the agent's user that other users must not get.
const PERSONAL: [&str; 4] = ["HOME", "USER", "LOGNAME", "SHELL"];

/// Variables that a login sets, except for the name.
const AT_HOME: [&str; 2] = ["HOME", "SHELL"];

/// Maximum pause between two attempts of an executor to subscribe.
const SUBSCRIPTION_BACKOFF_MAX: Duration = Duration::from_secs(2);

/// Settings that determine the environment of an executor.
pub(crate) struct ExecutorEnvironment<'a> {
    pub(crate) agent: &'a Upid,
    pub(crate) agent_id: &'a AgentId,
    pub(crate) framework_id: &'a FrameworkId,
    pub(crate) executor: &'a ExecutorInfo,
    pub(crate) container_id: &'a ContainerId,
    pub(crate) sandbox: &'a Path,
    pub(crate) grace: Duration,
    /// Maximum time to wait for the next agent. `None`: the executor ends with this one.
    pub(crate) recovery_timeout: Option<Duration>,
    /// Path of the tepui program.
    pub(crate) executable: Option<&'a Path>,
    /// User of the executor. `None`: that of the agent.
    pub(crate) user: Option<&'a str>,
}

impl ExecutorEnvironment<'_> {
    /// Returns all variables: those of `base`, the agent's, and finally those of the executor's own
    /// command.
    pub(crate) fn variables(&self, base: &BTreeMap<String, String>) -> BTreeMap<String, String> {
        let mut variables = base.clone();
        if self.user.is_some() {
            PERSONAL.iter().for_each(|name| drop(variables.remove(*name)));
        }
        let own = [self.ours(), self.mesos()].into_iter().flatten();
        variables.extend(own.map(|(name, value)| (name.to_owned(), value)));
        if let Some(command) = &self.executor.command {
            variables.extend(command.environment.0.clone());
        }
        variables
    }

    fn ours(&self) -> Vec<(&'static str, String)> {
        let mut variables = vec![
            (ours::AGENT, self.agent.to_string()),
            (ours::AGENT_ID, self.agent_id.to_string()),
            (ours::FRAMEWORK_ID, self.framework_id.to_string()),
            (ours::EXECUTOR_ID, self.executor.executor_id.to_string()),
            (ours::CONTAINER_ID, self.container_id.to_string()),
            (ours::SANDBOX, self.sandbox.display().to_string()),
            (ours::SHUTDOWN_GRACE_MS, self.grace.as_millis().to_string()),
        ];
        if let Some(executable) = self.executable {
            variables.push((ours::TEPUI, executable.display().to_string()));
        }
        if let Some(timeout) = self.recovery_timeout {
            variables.push((ours::RECOVERY_TIMEOUT_MS, timeout.as_millis().to_string()));
        }
        variables
    }

    fn mesos(&self) -> Vec<(&'static str, String)> {
        let address = self.agent.address();
        let sandbox = self.sandbox.display().to_string();
        let mut variables = vec![
            ("MESOS_FRAMEWORK_ID", self.framework_id.to_string()),
            ("MESOS_EXECUTOR_ID", self.executor.executor_id.to_string()),
            ("MESOS_SLAVE_ID", self.agent_id.to_string()),
            ("MESOS_AGENT_ID", self.agent_id.to_string()),
            ("MESOS_SLAVE_PID", format!("{}@{address}", PROCESS)),
            ("MESOS_AGENT_ENDPOINT", address.to_string()),
            ("MESOS_DIRECTORY", sandbox.clone()),
            ("MESOS_SANDBOX", sandbox),
            ("MESOS_CHECKPOINT", u8::from(self.recovery_timeout.is_some()).to_string()),
            ("MESOS_EXECUTOR_SHUTDOWN_GRACE_PERIOD", types::format_duration(self.grace)),
            ("MESOS_HTTP_COMMAND_EXECUTOR", "0".to_owned()),
            ("LIBPROCESS_IP", address.ip().to_string()),
            ("LIBPROCESS_PORT", "0".to_owned()),
        ];
        if let Some(timeout) = self.recovery_timeout {
            let duration = types::format_duration;
            variables.extend([
                ("MESOS_RECOVERY_TIMEOUT", duration(timeout)),
                ("MESOS_SUBSCRIPTION_BACKOFF_MAX", duration(SUBSCRIPTION_BACKOFF_MAX)),
            ]);
        }
        variables
    }
}

/// Returns the name of the agent's user, or its number if it has no name.
pub(crate) fn own_user() -> String {
    let user = User::from_uid(geteuid()).ok().flatten();
    user.map_or_else(|| geteuid().to_string(), |user| user.name)
}

/// Adds the name of a user, unless the task or its image has set it. `None`: the agent's user, whose variables are
/// inherited.
pub(crate) fn add_name(variables: &mut BTreeMap<String, String>, user: Option<&str>) {
    for (name, user) in ours::USER_NAMES.into_iter().filter_map(|name| Some((name, user?))) {
        variables.entry(name.to_owned()).or_insert_with(|| user_name(user).to_owned());
    }
}

/// Adds the home directory and shell of a user, unless they are set. `None`: the agent's user.
pub(crate) fn add_home(variables: &mut BTreeMap<String, String>, user: Option<&str>) {
    if AT_HOME.iter().all(|name| variables.contains_key(*name)) {
        return;
    }
    let found = match user {
        Some(name) => User::from_name(user_name(name)),
        None => User::from_uid(geteuid()),
    };
    let Ok(Some(user)) = found else {
        return; // an unknown user is reported by the launch
    };
    for (name, path) in AT_HOME.into_iter().zip([user.dir, user.shell]) {
        let path = path.display().to_string();
        variables.entry(name.to_owned()).or_insert(path);
    }
}

#[cfg(test)]
mod tests {
    use types::{CommandInfo, ExecutorId};

    use super::*;

    #[test]
    fn executor_variables_override_those_of_the_agent() {
        let command = CommandInfo::shell("true").env("LANG", "own");
        let executor = ExecutorInfo::custom(ExecutorId::new("e").unwrap(), command);
        let base = [("LANG", "C"), ("HOME", "/root")].map(|(n, v)| (n.to_owned(), v.to_owned()));
        let surroundings = ExecutorEnvironment {
            agent: &"agent@10.0.0.2:5051".parse().unwrap(),
            agent_id: &AgentId::new("S1").unwrap(),
            framework_id: &FrameworkId::new("F1").unwrap(),
            executor: &executor,
            container_id: &ContainerId::new("c").unwrap(),
            sandbox: Path::new("/work/run"),
            grace: Duration::from_secs(5),
            recovery_timeout: Some(Duration::from_secs(15 * 60)),
            executable: Some(Path::new("/usr/bin/tepui")),
            user: Some("nobody"),
        };
        let mut variables = surroundings.variables(&BTreeMap::from(base));
        assert!(!variables.contains_key("USER"));
        variables.insert("LOGNAME".to_owned(), "of-image".to_owned());
        add_name(&mut variables, Some("nobody"));
        let expected = [
            ("LANG", "own"),
            ("USER", "nobody"),
            ("LOGNAME", "of-image"),
            ("TEPUI", "/usr/bin/tepui"),
            ("TEPUI_AGENT", "agent@10.0.0.2:5051"),
            ("MESOS_SLAVE_PID", "slave(1)@10.0.0.2:5051"),
            ("MESOS_AGENT_ENDPOINT", "10.0.0.2:5051"),
            ("MESOS_FRAMEWORK_ID", "F1"),
            ("MESOS_EXECUTOR_ID", "e"),
            ("MESOS_DIRECTORY", "/work/run"),
            ("MESOS_CHECKPOINT", "1"),
            ("MESOS_EXECUTOR_SHUTDOWN_GRACE_PERIOD", "5secs"),
            ("MESOS_RECOVERY_TIMEOUT", "15mins"),
            ("MESOS_SUBSCRIPTION_BACKOFF_MAX", "2secs"),
        ];
        for (name, value) in expected {
            assert_eq!(variables.get(name).map(String::as_str), Some(value), "{name}");
        }
        assert!(!variables.contains_key("HOME"));
    }

    #[test]
    fn home_is_that_of_the_user_unless_set() {
        let mut variables = BTreeMap::from([("SHELL".to_owned(), "/bin/own".to_owned())]);
        add_home(&mut variables, Some("root"));
        let home = User::from_name("root").unwrap().unwrap().dir;
        assert_eq!(variables["HOME"], home.display().to_string());
        assert_eq!(variables["SHELL"], "/bin/own");
        add_home(&mut BTreeMap::new(), Some("no such user"));
    }
}
