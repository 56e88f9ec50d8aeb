//! The resources of this machine, and their division between several agents.

use std::io;
use std::ops::RangeInclusive;
use std::path::Path;

use agent::detect::{Detected, detect};
use serde_json::{Value, json};
use types::{ResourceName, Resources};

/// Minimum number of CPUs that an agent offers, so that common jobs fit.
const CPUS_MIN: u64 = 2;
/// Minimum memory that an agent offers, in MiB.
const MEM_MIN_MIB: u64 = 256;
/// Minimum disk space that an agent offers, in MiB.
const DISK_MIN_MIB: u64 = 256;

/// The resources of a machine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Machine {
    /// Number of CPUs.
    pub(crate) cpus: u64,
    /// Memory in MiB.
    pub(crate) mem_mib: u64,
    /// Disk space in MiB.
    pub(crate) disk_mib: u64,
    /// Ports for tasks.
    pub(crate) ports: RangeInclusive<u64>,
}

impl Machine {
    /// Detects the resources of this machine. Disk space is that of the file system with
    /// `directory`.
    ///
    /// # Errors
    /// Fails if the operating system does not tell.
    pub(crate) fn detect(directory: &Path) -> io::Result<Machine> {
        let Detected { cpus, mem_mib, disk_mib, ports } = detect(directory)?;
        let ports = u64::from(ports.0)..=u64::from(ports.1);
        Ok(Machine { cpus: cpus.ceil() as u64, mem_mib, disk_mib, ports })
    }

    /// Returns the part of agent `index` of `count`.
    ///
    /// Memory, disk and ports are divided. So are CPUs, but each agent offers at least
    /// [`CPUS_MIN`]: small machines should run common jobs too, and idle tasks need no CPU.
    pub(crate) fn share(&self, index: u64, count: u64) -> Resources {
        let count = count.max(1);
        let cpus = self.cpus.div_ceil(count).max(CPUS_MIN);
        let mem_mib = (self.mem_mib / count).max(MEM_MIN_MIB);
        let disk_mib = (self.disk_mib / count).max(DISK_MIN_MIB);
        let (first, last) = (*self.ports.start(), *self.ports.end());
        let each = ((last - first + 1) / count).max(1);
        let own = (first + index * each).min(last);
        let resources = Resources::new().cpus(cpus as f64).mem_mib(mem_mib).disk_mib(disk_mib);
        resources.ports(own..=(own + each - 1).min(last))
    }

    /// Returns a warning if `count` agents offer more CPUs than the machine has.
    pub(crate) fn overcommit(&self, count: u64) -> Option<String> {
        let each = self.cpus.div_ceil(count.max(1)).max(CPUS_MIN);
        let (offered, have) = (each * count, self.cpus);
        (offered > have).then(|| {
            format!("{count} agents with {each} cpus each share the {have} of this machine")
        })
    }
}

/// Resources from an option, with the names of all that it mentions. It may set some to zero.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AgentResources {
    /// The resources.
    pub resources: Resources,
    /// Names of all mentioned resources.
    pub named: Vec<ResourceName>,
}

impl AgentResources {
    /// Adds the names that `text` mentions to the resources that were parsed from it.
    pub fn new(resources: Resources, text: &str) -> AgentResources {
        let named = match serde_json::from_str::<Vec<Value>>(text) {
            Ok(list) => {
                let names = list.iter().filter_map(|one| one["name"].as_str());
                names.flat_map(ResourceName::new).collect()
            }
            Err(_) => {
                let names = text.split(';').filter_map(|it| it.split([':', '(']).next());
                names.flat_map(|it| ResourceName::new(it.trim())).collect()
            }
        };
        AgentResources { resources, named }
    }

    /// Returns the part of agent `index` of `count` on one machine. Ports are divided, as each can
    /// be used only once; the other resources are the same for all.
    pub(crate) fn share(&self, index: u64, count: u64, machine: &Machine) -> AgentResources {
        let mut share = self.clone();
        if !share.named.contains(&ResourceName::PORTS) {
            share.resources = share.resources.ports(machine.ports.clone());
            share.named.push(ResourceName::PORTS);
        }
        share.resources = with_own_ports(&share.resources, index, count);
        share
    }

    /// Returns the value of the option `--resources` of an agent.
    pub fn to_flag(&self) -> String {
        let mut list = self.resources.to_json();
        let there = |name: &ResourceName| self.resources.iter().any(|one| one.name == *name);
        for name in self.named.iter().filter(|name| !there(name)) {
            let nothing = match *name == ResourceName::PORTS {
                true => json!({"name": name.to_string(), "type": "RANGES", "ranges": {}}),
                false => {
                    json!({"name": name.to_string(), "type": "SCALAR", "scalar": {"value": 0}})
                }
            };
            list.as_array_mut().into_iter().for_each(|list| list.push(nothing.clone()));
        }
        list.to_string()
    }
}

/// Returns the resources of agent `index` of `count`, with its part of the ports.
fn with_own_ports(given: &Resources, index: u64, count: u64) -> Resources {
    let each = given.total_ports().len() / count.max(1);
    let own = || {
        let mut others = given.clone();
        others.take_ports(index * each)?;
        let own = others.take_ports(each)?;
        others.take_ports(others.total_ports().len())?;
        Some(others + own)
    };
    // Ports with several reservations cannot be divided.
    own().unwrap_or_else(|| given.clone())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn machine(cpus: u64, mem_mib: u64, disk_mib: u64) -> Machine {
        Machine { cpus, mem_mib, disk_mib, ports: 31_000..=32_000 }
    }

    #[test]
    fn agents_share_resources_of_the_machine() {
        let laptop = machine(8, 16_000, 100_000);
        let share = laptop.share(0, 2);
        assert_eq!(share.to_string(), "cpus:4; mem:8000; disk:50000; ports:[31000-31499]");
        let all: Resources = (0..2).map(|index| laptop.share(index, 2)).sum();
        assert_eq!(all.total_ports().to_string(), "[31000-31999]");
        assert_eq!(laptop.overcommit(2), None);
    }

    #[test]
    fn agents_share_the_given_ports() {
        let given: Resources = "cpus:4;ports:[1-4,11-16]".parse().unwrap();
        let own = |index, count| with_own_ports(&given, index, count).to_string();
        assert_eq!(own(0, 1), given.to_string());
        assert_eq!(own(0, 2), "cpus:4; ports:[1-4, 11-11]");
        assert_eq!(own(1, 2), "cpus:4; ports:[12-16]");
        assert_eq!(own(0, 20), "cpus:4");
    }

    #[test]
    fn agents_share_detected_ports_by_default() {
        let machine = machine(8, 16_000, 100_000);
        let share = |text: &str, index| {
            let given = AgentResources::new(text.parse().unwrap(), text);
            let share = given.share(index, 2, &machine);
            let flag = share.to_flag();
            let read = AgentResources::new(Resources::from_json(&flag).unwrap(), &flag);
            assert_eq!(read.resources, share.resources);
            assert!(read.named.contains(&ResourceName::PORTS));
            share.resources.to_string()
        };
        assert_eq!(share("cpus:4;mem:4096", 0), "cpus:4; mem:4096; ports:[31000-31499]");
        assert_eq!(share("cpus:4;mem:4096", 1), "cpus:4; mem:4096; ports:[31500-31999]");
        assert_eq!(share("cpus:4;disk:0;ports:[]", 1), "cpus:4");
    }

    #[test]
    fn agents_of_small_machines_fit_common_jobs() {
        let small = machine(1, 512, 0);
        let need = Resources::new().cpus(1.0).mem_mib(128);
        assert!(small.share(2, 3).contains(&need));
        let words = small.overcommit(3).unwrap();
        assert_eq!(words, "3 agents with 2 cpus each share the 1 of this machine");
    }
}
