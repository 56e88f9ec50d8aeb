//! The description of a machine for tasks without a cluster.
#![cfg_attr(not(feature = "test"), allow(dead_code, unreachable_pub, reason = "for `Test`"))]

use std::collections::BTreeMap;

use constraints::{AGENT, HOSTNAME, Rule};

/// Thousandths of CPUs, memory in MiB, disk space in MiB, and GPUs.
pub(super) type Room = [u64; 4];

/// Stands for an unlimited amount of a resource.
const PLENTY: u64 = u32::MAX as u64;

/// The fields whose constraints apply to a machine. It satisfies all other constraints.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Fields {
    /// The machine stands for a whole cluster, so it also takes all copies of a gang.
    None,
    Hostname,
    All,
}

/// A simulated machine, for [`Test::machines`](crate::Test::machines).
#[derive(Debug, Clone)]
#[non_exhaustive]
#[must_use]
pub struct Machine {
    pub(crate) hostname: String,
    pub(super) room: Room,
    pub(super) attributes: BTreeMap<String, String>,
    pub(super) fields: Fields,
}

pub(super) fn thousandths(cpus: f64) -> u64 {
    (cpus * 1000.0).round() as u64
}

impl Machine {
    /// Creates a machine with unlimited resources and no attributes.
    pub fn new(hostname: impl Into<String>) -> Machine {
        let (hostname, attributes) = (hostname.into(), BTreeMap::new());
        Machine { hostname, room: [PLENTY; 4], attributes, fields: Fields::All }
    }

    /// Limits its CPUs.
    pub fn cpus(mut self, cpus: f64) -> Machine {
        self.room[0] = thousandths(cpus);
        self
    }

    /// Limits its memory, in MiB.
    pub fn mem_mib(mut self, mem_mib: u64) -> Machine {
        self.room[1] = mem_mib;
        self
    }

    /// Limits its disk space, in MiB.
    pub fn disk_mib(mut self, disk_mib: u64) -> Machine {
        self.room[2] = disk_mib;
        self
    }

    /// Limits its GPUs.
    pub fn gpus(mut self, gpus: u32) -> Machine {
        self.room[3] = gpus.into();
        self
    }

    /// Sets an attribute for constraints and offers, such as `rack`.
    pub fn attribute(mut self, name: impl Into<String>, value: impl Into<String>) -> Machine {
        self.attributes.insert(name.into(), value.into());
        self
    }

    pub(crate) fn with_fields(self, fields: Fields) -> Machine {
        Machine { fields, ..self }
    }

    /// Returns its values of the field of a rule. `None`: the rule does not apply to it.
    pub(super) fn values(&self, rule: &Rule) -> Option<Vec<String>> {
        let field = rule.field();
        match self.fields {
            _ if self.fields == Fields::None || rule.other_task().is_some() => None,
            _ if field == AGENT || HOSTNAME.contains(&field) => Some(vec![self.hostname.clone()]),
            Fields::All => Some(Vec::from_iter(self.attributes.get(field).cloned())),
            Fields::None | Fields::Hostname => None,
        }
    }
}
