//! Keys of deployed programs.
//!
//! The processes of a program authenticate each other with its key, so they need no credentials of the cluster. The
//! master creates and stores the key. Tasks with the role and the user of the program receive it like a secret, under
//! the name [`key_secret`]. Clients that may run such tasks receive it with
//! [`OpenProgram`](crate::master::OpenProgram).

use std::fmt::{self, Write as _};
use std::net::IpAddr;
use std::str::FromStr;

use ring::rand::{SecureRandom as _, SystemRandom};
use serde::{Deserialize, Serialize};
use types::TaskId;
use zeroize::Zeroize as _;

use crate::secrets::{Sealed, SecretValue};

/// Environment variable in which the tasks of a program expect its key.
pub const KEY_VARIABLE: &str = "TEPUI_PROGRAM_KEY";

/// Label of both apps of a program. Its value is the name of the program.
pub const LABEL: &str = "tepui.actors";
/// Label of the framework that runs the tasks of a program. Its value is the group of the program's apps.
pub const TASKS_LABEL: &str = "tepui.actors.tasks";
/// Separator in the name of a request of a framework with [`TASKS_LABEL`]. Constraints of the request `GROUP #MEMBER`
/// compare the tasks that were launched for `GROUP`.
pub const MEMBER_SEPARATOR: &str = " #";
/// Label of the app that runs the store of a program. Its value is the number of replicas.
pub const REPLICAS_LABEL: &str = "tepui.actors.replicas";
/// Label of the hosts of a program that has its data in PostgreSQL, and so has no replicas.
pub const DATABASE_LABEL: &str = "tepui.actors.database";
/// Last part of the id of the app that runs the executable.
pub const HOSTS: &str = "hosts";
/// Index of the HTTP port among the ports of a host or a replica. The first one is that of its node.
pub const HTTP_PORT: usize = 1;

/// Maximum number of tasks in an [`OpenedProgram`]. A client needs only one that it can reach.
pub const PROGRAM_TASKS_MAX: usize = 64;

/// Prefix of the names under which tasks request keys.
const SECRET_PREFIX: &str = "tepui.program-key.";
/// Maximum length of the name of a program, in bytes. With the prefix, it is a valid name of a secret.
const NAME_MAX: usize = 100;
/// Size of a key in bytes.
const KEY_BYTES: usize = 32;

/// Returns the name of the secret whose value is the key of a program in the role of the task.
pub fn key_secret(program: &str) -> String {
    format!("{SECRET_PREFIX}{program}")
}

/// Returns the program whose key has this name. `None`: it is the name of an ordinary secret.
pub fn program_of_secret(secret: &str) -> Option<&str> {
    secret.strip_prefix(SECRET_PREFIX)
}

/// Returns the path of the page of a program at the master. Its endpoints are below this path.
pub fn page(role: &types::Role, name: &str) -> String {
    let mut encoded = String::new();
    for byte in role.as_str().bytes() {
        if byte.is_ascii_alphanumeric() || b"*-._".contains(&byte) {
            encoded.push(char::from(byte));
        } else {
            encoded += &format!("%{byte:02X}");
        }
    }
    format!("/programs/{encoded}/{name}/")
}

/// Checks the name of a program.
///
/// # Errors
/// The name is empty, too long, or has other characters than letters, digits, `-`, `_` and `.`.
pub fn check_name(name: &str) -> Result<(), ProgramRefusal> {
    let plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    if (1..=NAME_MAX).contains(&name.len()) && name.chars().all(plain) {
        return Ok(());
    }
    let shown = name.chars().take(NAME_MAX).collect();
    Err(ProgramRefusal::InvalidName(shown))
}

/// The key of a program. It is not shown in debug output, and wiped from memory when it is dropped.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ProgramKey([u8; KEY_BYTES]);

/// Error: a text is not the key of a program.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("invalid key of a program: expected 64 hexadecimal digits")]
#[non_exhaustive]
pub struct InvalidProgramKey;

impl ProgramKey {
    /// Wraps a key.
    pub fn new(bytes: [u8; KEY_BYTES]) -> ProgramKey {
        ProgramKey(bytes)
    }

    /// Creates a key. `None`: the system provides no random numbers.
    pub fn random() -> Option<ProgramKey> {
        let mut key = ProgramKey([0; KEY_BYTES]);
        SystemRandom::new().fill(&mut key.0).ok()?;
        Some(key)
    }

    /// Returns the key in [`KEY_VARIABLE`]. `None`: the variable is missing or invalid.
    pub fn from_env() -> Option<ProgramKey> {
        std::env::var(KEY_VARIABLE).ok()?.parse().ok()
    }

    /// Returns the key.
    pub fn as_bytes(&self) -> &[u8; KEY_BYTES] {
        &self.0
    }

    /// Returns the key as tasks receive it: in hexadecimal digits.
    pub fn to_secret(&self) -> SecretValue {
        let mut text = String::with_capacity(2 * KEY_BYTES);
        for byte in self.0 {
            let _ = write!(text, "{byte:02x}"); // writing to a string cannot fail
        }
        SecretValue::new(text)
    }
}

impl AsRef<[u8]> for ProgramKey {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl FromStr for ProgramKey {
    type Err = InvalidProgramKey;

    fn from_str(text: &str) -> Result<ProgramKey, InvalidProgramKey> {
        if text.len() != 2 * KEY_BYTES || !text.bytes().all(|it| it.is_ascii_hexdigit()) {
            return Err(InvalidProgramKey);
        }
        let mut key = ProgramKey([0; KEY_BYTES]);
        for (at, byte) in key.0.iter_mut().enumerate() {
            let digits = &text[2 * at..2 * at + 2];
            *byte = u8::from_str_radix(digits, 16).map_err(|_| InvalidProgramKey)?;
        }
        Ok(key)
    }
}

impl fmt::Debug for ProgramKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ProgramKey")
    }
}

impl Drop for ProgramKey {
    fn drop(&mut self) {
        self.0.zeroize();
    }
}

/// The answer to [`OpenProgram`](crate::master::OpenProgram).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct OpenedProgram {
    /// The key in hexadecimal digits, encrypted for the client.
    pub key: Sealed,
    /// User whose tasks receive the key.
    pub user: String,
    /// Up to [`PROGRAM_TASKS_MAX`] running tasks that have the key and a port, those with volumes first.
    pub tasks: Vec<ProgramTask>,
}

impl OpenedProgram {
    /// Creates the answer.
    pub fn new(key: Sealed, user: String, tasks: Vec<ProgramTask>) -> OpenedProgram {
        OpenedProgram { key, user, tasks }
    }
}

/// A running task of a program.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ProgramTask {
    /// Id of the task.
    pub task_id: TaskId,
    /// Display name of the task.
    pub name: String,
    /// Hostname of its agent.
    pub hostname: String,
    /// IP address of its agent.
    pub ip: IpAddr,
    /// Its ports, in the order of the variables `PORT0`, `PORT1` and so on.
    pub ports: Vec<u16>,
    /// True if it has a persistent volume.
    pub has_volume: bool,
}

impl ProgramTask {
    /// Describes a task on the agent with this hostname and IP address.
    pub fn new(task: &types::Task, hostname: &str, ip: IpAddr) -> ProgramTask {
        let named = task.discovery.iter().flat_map(|it| &it.ports);
        let mut ports: Vec<u16> = named.map(|port| port.number).collect();
        if ports.is_empty() {
            let all = task.resources.total_ports();
            ports.extend(all.numbers().map_while(|port| u16::try_from(port).ok()));
        }
        let mut resources = task.resources.iter();
        ProgramTask {
            task_id: task.task_id.clone(),
            name: task.name.clone(),
            hostname: hostname.to_owned(),
            ip,
            ports,
            has_volume: resources.any(|it| it.persistence_id().is_some()),
        }
    }
}

/// The reason why the master does not open or remove a program.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum ProgramRefusal {
    /// The role has no program with this name.
    #[error("the program is not deployed in this role: run `tepui actors deploy PATH`")]
    NotFound,
    /// The name is invalid.
    #[error(
        "invalid name of a program {0:?}: use up to {NAME_MAX} letters, digits, '-', '_' and '.'"
    )]
    InvalidName(String),
    /// The client may not run tasks as the user of the program in its role.
    #[error("{0}")]
    NotAllowed(String),
    /// The program exists with another user than the requested one.
    #[error(
        "the program runs as the user {user}: keep this user, or remove the program first with `tepui actors remove`"
    )]
    OtherUser {
        /// User of the program.
        user: String,
    },
    /// The cluster has the maximum number of programs.
    #[error(
        "the cluster has the maximum of {limit} programs: remove some with `tepui actors remove`"
    )]
    TooMany {
        /// Maximum number of programs.
        limit: u64,
    },
    /// The key could not be created, stored or encrypted.
    #[error("{0}")]
    Failed(String),
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::secrets::SecretName;

    #[test]
    fn key_round_trips_as_a_variable() {
        let key = ProgramKey::random().unwrap();
        let secret = key.to_secret();
        assert_eq!(secret.as_variable().unwrap().parse(), Ok(key.clone()));
        assert_ne!(Some(&key), ProgramKey::random().as_ref());
        assert_eq!(format!("{key:?}"), "ProgramKey");
        for text in ["", "00", &"+1".repeat(32), &"ü".repeat(32)] {
            assert!(text.parse::<ProgramKey>().is_err(), "{text}");
        }
    }

    #[test]
    fn valid_names_are_accepted_as_secrets_by_earlier_agents() {
        for name in ["bank", "-", "My_app.2", &"x".repeat(NAME_MAX)] {
            assert_eq!(check_name(name), Ok(()));
            assert!(key_secret(name).parse::<SecretName>().is_ok());
            assert_eq!(program_of_secret(&key_secret(name)), Some(name));
        }
        for name in ["", "a/b", "a b", &"x".repeat(NAME_MAX + 1)] {
            assert!(check_name(name).is_err(), "{name}");
        }
    }
}
