//! Recognizes copies of a work directory: whether an agent still runs on the machine on which it was
//! registered last. Host names and `/etc/machine-id` are copied with the disk, so they prove nothing.

use std::collections::BTreeSet;
use std::fs;
use std::net::SocketAddr;
use std::path::Path;

use api::master::IdentityClaim;
use serde::{Deserialize, Serialize};
use small_code::Collect as _;

/// Identifiers of a machine, which a copy of its disk does not have.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MachineIds {
    /// Id of the current boot. `None`: the system does not provide it.
    #[serde(default)]
    pub boot: Option<String>,
    /// Serial number of the mainboard, or of the virtual machine. `None`: the agent may not read it.
    #[serde(default)]
    pub hardware: Option<String>,
    /// Addresses of physical network cards.
    #[serde(default)]
    pub network_cards: BTreeSet<String>,
}

impl MachineIds {
    /// Reads the identifiers of this machine. `boot`: id of the current boot.
    pub(crate) fn detect(boot: Option<String>) -> MachineIds {
        let read = |path: &Path| {
            let text = fs::read_to_string(path).ok()?;
            let text = text.trim().to_lowercase();
            let is_id = text.chars().any(|digit| !matches!(digit, '0' | 'f' | ':' | '-'));
            is_id.then_some(text)
        };
        let cards = fs::read_dir("/sys/class/net").into_iter().flatten();
        let cards = cards.flatten().map(|entry| entry.path());
        // Bridges and other virtual interfaces can have an address from a file on the disk.
        let physical = cards.filter(|card| card.join("device").exists());
        MachineIds {
            boot,
            hardware: read(Path::new("/sys/class/dmi/id/product_uuid")),
            network_cards: physical.filter_map(|card| read(&card.join("address"))).collect_set(),
        }
    }

    /// Returns whether these are identifiers of the same machine. `None`: nothing can be compared.
    fn is_same(&self, other: &MachineIds) -> Option<bool> {
        let boot = self.boot.as_ref().zip(other.boot.as_ref());
        if boot.is_some_and(|(a, b)| a == b) {
            return Some(true);
        }
        let hardware = self.hardware.as_ref().zip(other.hardware.as_ref());
        let hardware = hardware.map(|(a, b)| a == b);
        let cards = (&self.network_cards, &other.network_cards);
        let has_cards = !cards.0.is_empty() && !cards.1.is_empty();
        let cards = has_cards.then(|| !cards.0.is_disjoint(cards.1));
        match (hardware, cards) {
            (Some(true), _) | (_, Some(true)) => Some(true),
            (None, None) => None,
            (Some(false) | None, Some(false) | None) => Some(false),
        }
    }
}

/// Where an agent was registered.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Home {
    /// Address of the agent.
    pub(crate) address: SocketAddr,
    pub(crate) machine: MachineIds,
}

/// Proof that an agent is the one that the master has registered.
#[derive(Debug, Clone)]
pub(crate) struct AgentIdentity {
    /// Random number of this process.
    pub(crate) instance: u64,
    /// Where the process runs.
    here: Home,
    /// Where the agent was registered last. `None`: nowhere.
    registered_at: Option<Home>,
}

impl AgentIdentity {
    pub(crate) fn new(instance: u64, here: Home, registered_at: Option<Home>) -> AgentIdentity {
        AgentIdentity { instance, here, registered_at }
    }

    /// Returns what the master has to know to verify the id of the agent.
    pub(crate) fn claim(&self) -> IdentityClaim {
        let before = self.registered_at.as_ref();
        IdentityClaim {
            instance: self.instance,
            registered_at: before.map(|before| before.address),
            same_machine: before.and_then(|before| before.machine.is_same(&self.here.machine)),
        }
    }

    /// Records that the agent is registered. Returns whether this has to be stored.
    pub(crate) fn registered(&mut self) -> bool {
        let is_new = self.registered_at.as_ref() != Some(&self.here);
        self.registered_at = Some(self.here.clone());
        is_new
    }

    /// Records that the agent has lost its id.
    pub(crate) fn forget(&mut self) {
        self.registered_at = None;
    }

    /// Returns where the agent was registered last.
    pub(crate) fn registered_at(&self) -> Option<&Home> {
        self.registered_at.as_ref()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn machine(boot: &str, hardware: &str, cards: &[&str]) -> MachineIds {
        let some = |text: &str| (!text.is_empty()).then(|| text.to_owned());
        MachineIds {
            boot: some(boot),
            hardware: some(hardware),
            network_cards: cards.iter().map(|card| (*card).to_owned()).collect(),
        }
    }

    #[test]
    fn copied_disk_is_recognized_by_hardware() {
        let original = machine("b1", "u1", &["52:54:00:00:00:01"]);
        for (other, same) in [
            (machine("b1", "", &[]), Some(true)), // a container on the same machine
            (machine("b2", "u1", &[]), Some(true)), // restarted
            (machine("b2", "u1", &["52:54:00:00:00:02"]), Some(true)), // has a new network card
            (machine("b2", "", &["52:54:00:00:00:01"]), Some(true)), // not started by root
            (machine("b2", "u2", &["52:54:00:00:00:02"]), Some(false)), // a clone
            (machine("b2", "u2", &[]), Some(false)),
            (machine("b2", "", &["52:54:00:00:00:02"]), Some(false)),
            (machine("b2", "", &[]), None),
            (machine("", "", &[]), None),
        ] {
            assert_eq!(original.is_same(&other), same, "{other:?}");
            assert_eq!(other.is_same(&original), same, "{other:?}");
        }
    }

    #[test]
    fn claim_names_the_last_registration_until_the_next_one() {
        let home =
            |port, machine| Home { address: SocketAddr::from(([10, 0, 0, 1], port)), machine };
        let before = home(5051, machine("b1", "u1", &[]));
        let here = home(5052, machine("b2", "u2", &[]));
        let mut identity = AgentIdentity::new(7, here.clone(), Some(before.clone()));
        let claim = identity.claim();
        assert_eq!(claim.registered_at, Some(before.address));
        assert_eq!((claim.instance, claim.same_machine), (7, Some(false)));
        assert!(identity.registered() && !identity.registered());
        let claim = identity.claim();
        assert_eq!(claim.registered_at, Some(here.address));
        assert_eq!(claim.same_machine, Some(true));
        identity.forget();
        assert_eq!(identity.claim().registered_at, None);
    }
}
