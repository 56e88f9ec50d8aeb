//! The input of the rule.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

use crate::StoreReport;

/// The known facts about a program.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Facts {
    /// Name of the program.
    pub name: String,
    /// Group of the service with its replicas, such as `/bank`. `None`: it has no replicas.
    pub replica_group: Option<String>,
    /// `None`: the store was not checked.
    pub store: Option<StoreReport>,
    /// The last error that the store has returned to the collector of these facts. `None`: there was no error.
    pub store_error: Option<String>,
    /// The hosts that have reported, by the addresses of their nodes.
    pub hosts: BTreeMap<SocketAddr, HostFacts>,
    /// True if the store has leases of hosts, and no host renews its lease.
    pub has_only_stale_leases: bool,
    /// The state of its processes.
    pub tasks: Tasks,
}

impl Facts {
    /// Creates the facts about a program of which only the name is known.
    pub fn new(name: &str) -> Facts {
        Facts { name: name.to_owned(), ..Facts::default() }
    }
}

/// The report of a host about itself. By default, nothing is wrong.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct HostFacts {
    /// True if it could not renew its lease, so that its entities have stopped.
    pub has_lost_lease: bool,
    /// The reason that the store gives. `None`: the last requests have succeeded, or still wait.
    pub store_error: Option<String>,
    /// True if a handler blocks one of its threads.
    pub is_blocked: bool,
    /// True if it has left its entities to hosts that it cannot reach.
    pub has_yielded: bool,
    /// The serving hosts with which it has had no contact for several seconds.
    pub unreachable: BTreeSet<SocketAddr>,
    /// True if it may start tasks, and no launcher has asked it for them for a minute. A launcher asks only one host,
    /// so this is only reported to the master, which sees all of them.
    pub lacks_launcher: bool,
    /// True if tasks wait because the launcher does not support what they need.
    pub has_outdated_launcher: bool,
    /// The error of the method with `#[offers]`. `None`: it has not failed recently.
    pub scheduler_error: Option<String>,
}

/// The processes of a program, as their scheduler or their leases show them.
#[derive(Debug, Clone, Copy, Default)]
#[non_exhaustive]
pub struct Tasks {
    /// `None`: unknown.
    pub hosts: Option<Instances>,
    /// `None`: unknown, or the program has no replicas.
    pub replicas: Option<Instances>,
    /// True if tasks are missing, or a new version fails.
    pub has_failure: bool,
    /// True while tasks are being replaced.
    pub is_deploying: bool,
}

/// The number of instances of an app that are ready, and that it should have.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Instances {
    /// Number of instances that are ready.
    pub ready: u64,
    /// Number of instances in its definition.
    pub wanted: u64,
}

impl Instances {
    /// Creates the numbers.
    pub fn new(ready: u64, wanted: u64) -> Instances {
        Instances { ready, wanted }
    }

    /// Describes the instances: `3 hosts`, `2 of 3 replicas`.
    pub fn counted(self, noun: &str) -> String {
        let Instances { ready, wanted } = self;
        let plural = if wanted == 1 { "" } else { "s" };
        let part = if ready < wanted { format!("{ready} of ") } else { String::new() };
        format!("{part}{wanted} {noun}{plural}")
    }
}
