//! Environment variables that an agent sets for its executors.
//!
//! The agent also sets the variables of Apache Mesos, for executors written for it.

/// Name of the user of the executor, unless its image sets these.
pub const USER_NAMES: [&str; 2] = ["USER", "LOGNAME"];
/// Address of the agent's actor.
pub const AGENT: &str = "TEPUI_AGENT";
/// Id of the agent.
pub const AGENT_ID: &str = "TEPUI_AGENT_ID";
/// Id of the framework.
pub const FRAMEWORK_ID: &str = "TEPUI_FRAMEWORK_ID";
/// Id of the executor.
pub const EXECUTOR_ID: &str = "TEPUI_EXECUTOR_ID";
/// Id of the container.
pub const CONTAINER_ID: &str = "TEPUI_CONTAINER_ID";
/// Directory for the executor and its tasks.
pub const SANDBOX: &str = "TEPUI_SANDBOX";
/// Grace period of the executor during a shutdown, in milliseconds.
pub const SHUTDOWN_GRACE_MS: &str = "TEPUI_SHUTDOWN_GRACE_MS";
/// Maximum time that the executor waits for a new agent, in milliseconds. If unset, the executor
/// ends with its agent.
pub const RECOVERY_TIMEOUT_MS: &str = "TEPUI_RECOVERY_TIMEOUT_MS";
/// File with the credentials that the executor presents to the agent. Readable only by the user of
/// the executor; [`run`](crate::run) reads and removes it.
pub const CREDENTIALS_FILE: &str = "TEPUI_CREDENTIALS_FILE";
/// Path of the tepui program, so that tasks can run its commands.
pub const TEPUI: &str = "TEPUI";
