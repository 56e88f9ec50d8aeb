//! Names of interfaces and firewall tables.

use std::net::Ipv4Addr;

use serde::{Deserialize, Serialize};

/// Beginning of the names of all bridges and firewall tables.
pub(crate) const PREFIX: &str = "tepui-";

/// Names of the interfaces and the firewall table of an agent. They contain an id of the agent, so
/// that several agents can share a machine.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Names {
    agent: u32,
}

impl Names {
    /// Returns the names for an agent. `agent` must differ between the agents of a machine.
    pub fn new(agent: u32) -> Names {
        Names { agent }
    }

    /// Returns the name of the bridge.
    pub fn bridge(&self) -> String {
        format!("{PREFIX}{:08x}", self.agent)
    }

    /// Returns the name of the firewall table.
    pub fn table(&self) -> String {
        self.bridge()
    }

    /// Returns the name of the firewall table that exists while the bridge is tested.
    pub(crate) fn probe_table(&self) -> String {
        format!("{}-probe", self.table())
    }

    /// Returns the name of the interface that connects the container with this address to the
    /// bridge.
    pub(crate) fn interface(&self, address: Ipv4Addr) -> String {
        let [_, _, third, fourth] = address.octets();
        format!("tp{:08x}{third:02x}{fourth:02x}", self.agent)
    }

    /// Returns whether an agent has named this [`interface`](Names::interface).
    pub(crate) fn is_port(name: &str) -> bool {
        name.strip_prefix("tp")
            .is_some_and(|id| id.len() == 12 && u64::from_str_radix(id, 16).is_ok())
    }

    /// Returns a number that differs between most agents.
    pub(crate) fn seed(&self) -> u32 {
        self.agent
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interface_names_fit_into_the_limit_of_linux() {
        let names = Names::new(u32::MAX);
        let interface = names.interface(Ipv4Addr::new(10, 88, 255, 254));
        assert_eq!(interface, "tpfffffffffffe");
        assert!(interface.len() <= 15 && names.bridge().len() <= 15);
    }
}
