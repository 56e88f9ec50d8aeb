//! The bridge that connects the containers of an agent with each other and with its machine.

use std::io;

use nix::net::if_::if_nametoindex;

use crate::netlink::Netlink;
use crate::{Names, Subnet, forwarding};

/// The bridge of an agent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bridge {
    /// Interface names of the agent.
    pub names: Names,
    /// Addresses of the bridge and its containers.
    pub subnet: Subnet,
}

impl Bridge {
    /// Creates the bridge, unless it exists. Its containers reach other machines after [`activate`](Bridge::activate).
    ///
    /// # Errors
    /// The kernel refuses it. The text contains the reason.
    pub fn create(&self) -> Result<(), String> {
        let name = self.names.bridge();
        let explain = |error: io::Error| format!("could not create the bridge {name}: {error}");
        let create = || -> io::Result<()> {
            let (machine, gateway) = (Netlink::open()?, self.subnet.gateway());
            // Without a fixed address the bridge would take one of its ports, and change it when
            // that container ends.
            machine.create_bridge(&name, hardware_address(gateway.octets()))?;
            machine.set_address(&name, gateway, self.subnet)?;
            Ok(())
        };
        let is_new = !Bridge::exists(&self.names);
        create().map_err(explain)?;
        if is_new { forwarding::begin(&self.names) } else { Ok(()) }
    }

    /// Returns whether the agent, or the one before it, has created its bridge.
    pub fn exists(names: &Names) -> bool {
        if_nametoindex(names.bridge().as_str()).is_ok()
    }

    /// Deletes the bridge of an agent. No effect if it does not exist.
    ///
    /// # Errors
    /// The kernel refuses it. The text contains the reason.
    pub fn delete(names: &Names) -> Result<(), String> {
        let name = names.bridge();
        let deleted = Netlink::open().and_then(|machine| Ok(machine.delete(&name)?));
        deleted.map_err(|error| format!("could not delete the bridge {name}: {error}"))
    }
}

/// Derives a hardware address from an IP address. A container with the address of an ended one is
/// then reachable at once, although others still remember the hardware address.
pub(crate) fn hardware_address([a, b, c, d]: [u8; 4]) -> [u8; 6] {
    [0x02, 0x74, a, b, c, d] // 02: assigned locally
}
