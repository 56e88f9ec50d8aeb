//! The audit log: who has requested which change or access, and the result.
//!
//! Every program writes an [`Entry`] for each change that it carries out or refuses for a client, and for each access
//! to the files and secrets of tasks: to the file of [`write_to`], or else to its own log. Agents and schedulers also
//! report changes to the master, which keeps the history of the cluster.

mod log;
mod unreported;

use std::borrow::Cow;
use std::fmt;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use types::Role;

pub use log::{record, write_to};
pub use unreported::Unreported;

/// Header with which a master names the client that it forwards a request for. Unlike
/// [`CLIENT`](crate::authority::CLIENT), it has no effect on permissions.
pub const IDENTITY: &str = "tepui-identity";

/// How a client has proved its name.
pub mod proof {
    /// With a name and a password.
    pub const PASSWORD: &str = "password";
    /// With an access token.
    pub const TOKEN: &str = "token";
    /// With a certificate of the cluster.
    pub const CERTIFICATE: &str = "certificate";
    /// With the secret of the cluster, which contains no name.
    pub const SECRET: &str = "secret";
    /// With a connection from the same machine: the kernel knows its user.
    pub const LOCAL_USER: &str = "local-user";
    /// The change was made by a program of the cluster, without a request.
    pub const PROGRAM: &str = "program";
    /// Not at all.
    pub const NONE: &str = "none";
}

/// Identity of a client.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    /// Name of the client. `None`: unknown.
    #[serde(default)]
    pub name: Option<String>,
    /// How the client has proved its name: see [`proof`].
    #[serde(default)]
    pub proof: Cow<'static, str>,
    /// IP address of the client. `None`: unknown.
    #[serde(default)]
    pub ip: Option<IpAddr>,
    /// The program that has named this client, unless it runs as root or the user of this program. `None`: the client
    /// itself has sent the request.
    #[serde(default)]
    pub via: Option<String>,
}

impl Default for Identity {
    /// The identity of this program.
    fn default() -> Identity {
        Identity { name: None, proof: proof::PROGRAM.into(), ip: None, via: None }
    }
}

impl fmt::Display for Identity {
    /// Writes the name and the address, without that of this machine.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ip = self.ip.map(|ip| ip.to_canonical());
        match (&self.name, ip) {
            (Some(name), Some(ip)) if !ip.is_loopback() => write!(f, "{name} at {ip}"),
            (Some(name), _) => f.write_str(name),
            (None, Some(ip)) => ip.fmt(f),
            (None, None) => f.write_str("this program"),
        }
    }
}

/// Purpose of an action.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// Changes the cluster, or interferes with work in progress. Part of the history of the cluster.
    Change,
    /// Submits work.
    Work,
    /// Reads or changes the files of a task, opens a session in its container, or reads a secret. Repeated accesses to
    /// the same object are recorded once in ten minutes.
    Access,
}

/// An action and its object.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Action {
    /// Purpose of the action.
    pub purpose: Purpose,
    /// Name of the action, such as `drain_agent`.
    pub name: Cow<'static, str>,
    /// Id or path of the object.
    pub on: String,
    /// Name of the object, if `on` is an id that people do not recognize.
    pub label: Option<String>,
    /// What changes, such as `2 → 5 instances`.
    pub detail: Option<String>,
    /// Role of the object. `None`: unknown, or the whole cluster.
    pub role: Option<Role>,
}

impl Action {
    fn new(purpose: Purpose, name: impl Into<Cow<'static, str>>, on: impl fmt::Display) -> Action {
        Action {
            purpose,
            name: name.into(),
            on: on.to_string(),
            label: None,
            detail: None,
            role: None,
        }
    }

    /// Creates an action that changes something.
    pub fn change(name: impl Into<Cow<'static, str>>, on: impl fmt::Display) -> Action {
        Action::new(Purpose::Change, name, on)
    }

    /// Creates an action that submits work.
    pub fn work(name: impl Into<Cow<'static, str>>, on: impl fmt::Display) -> Action {
        Action::new(Purpose::Work, name, on)
    }

    /// Creates an action that accesses files, containers or secrets.
    pub fn access(name: impl Into<Cow<'static, str>>, on: impl fmt::Display) -> Action {
        Action::new(Purpose::Access, name, on)
    }

    /// Adds the name of the object.
    #[must_use]
    pub fn labelled(mut self, label: impl Into<String>) -> Action {
        self.label = Some(label.into());
        self
    }

    /// Adds what changes.
    #[must_use]
    pub fn with(mut self, detail: impl Into<String>) -> Action {
        self.detail = Some(detail.into());
        self
    }
}

impl Action {
    /// Adds the role of the object, for which clients need a permission to see this in the history.
    #[must_use]
    pub fn in_role(mut self, role: Option<Role>) -> Action {
        self.role = role;
        self
    }
}

/// Result of an action.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// It was carried out.
    Done,
    /// The client lacks the permission.
    Refused,
    /// It was not possible.
    Failed,
}

/// An entry of the audit log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// Time of the result, in milliseconds since 1970.
    pub at_ms: u64,
    /// The client.
    pub by: Identity,
    /// The program that wrote the entry, such as `master` or `services`.
    pub program: String,
    /// Name of the action, such as `drain_agent`.
    pub action: Cow<'static, str>,
    /// Id or path of the object.
    pub on: String,
    /// Name of the object, if `on` is an id that people do not recognize.
    #[serde(default)]
    pub label: Option<String>,
    /// The result.
    pub outcome: Outcome,
    /// What changed, or the reason for a refusal.
    #[serde(default)]
    pub detail: Option<String>,
    /// Why the rules of the cluster would refuse this. Only set while they are observed.
    #[serde(default)]
    pub objection: Option<String>,
    /// Role of the object. `None`: unknown, or the whole cluster.
    #[serde(default)]
    pub role: Option<Role>,
}

impl Entry {
    /// Creates an entry with the present time.
    pub fn new(
        by: Identity,
        program: &str,
        action: Action,
        outcome: Result<(), Rejected>,
    ) -> Entry {
        let (outcome, reason) = match outcome {
            Ok(()) => (Outcome::Done, None),
            Err(Rejected::Refused(why)) => (Outcome::Refused, Some(why)),
            Err(Rejected::Failed(why)) => (Outcome::Failed, Some(why)),
        };
        Entry {
            at_ms: libproc::env::unix_ms(),
            by,
            program: program.to_owned(),
            action: action.name,
            on: action.on,
            label: action.label,
            outcome,
            detail: reason.or(action.detail),
            objection: None,
            role: action.role,
        }
    }

    /// Adds why the rules of the cluster would refuse this.
    #[must_use]
    pub fn despite(self, objection: Option<String>) -> Entry {
        Entry { objection, ..self }
    }

    /// Returns the entry as a line of JSON.
    pub fn json(&self) -> String {
        let line = Line {
            time: log::time_text(self.at_ms),
            who: self.by.name.as_deref(),
            by: &self.by.proof,
            from: self.by.ip.map(|ip| ip.to_canonical()),
            via: self.by.via.as_deref(),
            program: &self.program,
            action: &self.action,
            on: &self.on,
            label: self.label.as_deref(),
            result: self.outcome,
            detail: self.detail.as_deref(),
            would_refuse: self.objection.as_deref(),
        };
        serde_json::to_string(&line).unwrap_or_default()
    }
}

/// The reason why an action was not carried out.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Rejected {
    /// The client lacks the permission.
    Refused(String),
    /// It was not possible.
    Failed(String),
}

/// An [`Entry`] as JSON. The names of the fields are documented in `docs/SECURITY.md`.
#[derive(Serialize)]
struct Line<'a> {
    time: String,
    who: Option<&'a str>,
    by: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    from: Option<IpAddr>,
    #[serde(skip_serializing_if = "Option::is_none")]
    via: Option<&'a str>,
    program: &'a str,
    action: &'a str,
    on: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    label: Option<&'a str>,
    result: Outcome,
    #[serde(skip_serializing_if = "Option::is_none")]
    detail: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    would_refuse: Option<&'a str>,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identity(name: Option<&str>, ip: Option<&str>) -> Identity {
        Identity {
            name: name.map(str::to_owned),
            ip: ip.map(|ip| ip.parse().unwrap()),
            ..Identity::default()
        }
    }

    #[test]
    fn clients_are_shown_with_name_and_address() {
        for (name, ip, shown) in [
            (Some("ops"), Some("10.0.0.7"), "ops at 10.0.0.7"),
            (Some("ops"), Some("::ffff:10.0.0.7"), "ops at 10.0.0.7"),
            (Some("ops"), Some("127.0.0.1"), "ops"),
            (None, Some("10.0.0.7"), "10.0.0.7"),
            (None, None, "this program"),
        ] {
            assert_eq!(identity(name, ip).to_string(), shown);
        }
    }

    #[test]
    fn entry_is_one_line_of_json_without_empty_fields() {
        let action = Action::change("drain_agent", "S3").labelled("n2\n");
        let why = Rejected::Refused("ops may not".to_owned());
        let by = identity(Some("ops"), Some("10.0.0.7"));
        let entry =
            Entry { at_ms: 1_700_000_000_007, ..Entry::new(by, "master", action, Err(why)) };
        assert_eq!(
            entry.json(),
            r#"{"time":"2023-11-14T22:13:20.007Z","who":"ops","by":"program","from":"10.0.0.7","program":"master","action":"drain_agent","on":"S3","label":"n2\n","result":"refused","detail":"ops may not"}"#
        );
    }
}
