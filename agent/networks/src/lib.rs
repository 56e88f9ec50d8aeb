//! Networks of containers.
//!
//! A container that requests a network of its own is connected to a bridge of the agent. Its ports
//! can be published on the machine. [`rules`] computes the firewall rules for that from the networks
//! of all containers.
//!
//! An ordinary user has no bridge. Each container then has a [`SocketServer`], through which the forwarder of the agent
//! leads published ports to it, and the program `pasta` for its connections to other machines.
//!
//! In both cases, the way to the name server and to services lies inside the network of the container: see
//! [`Resolver`].

#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a test may panic"))]

mod bridge;
pub mod cni;
mod connection;
mod conntrack;
mod entries;
mod files;
mod firewall;
mod forwarding;
mod holder;
mod hosts;
mod names;
mod netlink;
mod nft;
mod pasta;
mod ports;
mod probe;
mod programs;
mod routes;
mod rules;
mod services;
mod sockets;
mod subnet;

pub use bridge::Bridge;
pub use connection::{Connection, prepare_namespace};
pub use conntrack::ConnectionTable;
pub use entries::{NAME_SERVER, OwnService, Resolver, SEARCH_DOMAIN};
pub use files::{name_servers, name_servers_of_machine, resolv_conf};
pub use files::{resolv_conf_of_user, resolv_conf_with_services};
pub use firewall::{Blocked, Firewall, Leaks, Ruleset, advice_for_ports};
pub use holder::{FORWARDER, Holder, holder, holder_of};
pub use hosts::{update_machine, update_services, with_services};
pub use names::Names;
pub use nft::{is_installed, load_rules, nft_path, remove};
pub use ports::{Protocol, PublishedPort};
pub use routes::free_subnet;
pub use rules::{PortMaps, ServiceRanges, rules};
pub use services::ServiceRange;
pub use sockets::{Reach, ServerLink, SocketKind, SocketServer};
pub use subnet::{InvalidSubnet, Subnet};

use std::net::{IpAddr, Ipv4Addr};

use serde::{Deserialize, Serialize};

use cni::PluginNetwork;

/// Network of a container, which has its own interfaces and ports.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Network {
    /// Connection to the bridge of the agent.
    pub bridge: Option<BridgePort>,
    /// Server that creates sockets in the network of an ordinary user's container. The machine cannot reach it
    /// otherwise.
    #[serde(default)]
    pub sockets: Option<SocketServer>,
    /// Server that creates sockets in a network that the machine reaches without it, or that has no connection. It is
    /// used for the [`Resolver`], for connections with the address of a client, and for health checks.
    #[serde(default)]
    pub inner: Option<SocketServer>,
    /// Connection to a network that plugins provide. Without any connection, the container has only a
    /// loopback interface.
    #[serde(default)]
    pub plugins: Option<PluginNetwork>,
    /// Ports of the machine that lead to the container.
    pub ports: Vec<PublishedPort>,
    /// Content of `/etc/resolv.conf` in the container.
    pub resolv_conf: String,
    /// Address that plugins have assigned. `None`: not known yet.
    #[serde(default)]
    pub assigned: Option<IpAddr>,
    /// Name server of the container. `None`: it asks those in `resolv_conf` itself, and finds services in `/etc/hosts`,
    /// as the containers of earlier agents do.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resolver: Option<Resolver>,
}

/// Connection of a container to the bridge of the agent.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct BridgePort {
    /// Interface names of the agent.
    pub names: Names,
    /// Addresses of the bridge.
    pub subnet: Subnet,
    /// Address of the container.
    pub address: Ipv4Addr,
}

impl Network {
    /// Returns the server that creates sockets in the network. `None`: there is none.
    pub fn socket_server(&self) -> Option<&SocketServer> {
        self.sockets.as_ref().or(self.inner.as_ref())
    }

    /// Returns the address at which the machine reaches the container. `None`: it is not connected, or only through a
    /// [`SocketServer`].
    pub fn address(&self) -> Option<IpAddr> {
        let bridge = self.bridge.as_ref().map(|bridge| bridge.address.into());
        let assigned = || self.plugins.as_ref().and_then(PluginNetwork::address);
        bridge.or(self.assigned).or_else(assigned)
    }

    /// Returns the address of the container in its own network. `None`: it is not connected.
    pub fn inner_address(&self) -> Option<IpAddr> {
        let own = self.sockets.as_ref().map(|_| pasta::ADDRESS.into());
        own.or_else(|| self.address())
    }

    /// Returns the service whose address the container has. `None`: it has none.
    pub fn own_service(&self) -> Option<&OwnService> {
        self.resolver.as_ref()?.own.as_ref()
    }

    /// Returns the address at which the container reaches its machine. `None`: there is none.
    pub fn gateway(&self) -> Option<IpAddr> {
        if self.sockets.is_some() {
            return Some(pasta::GATEWAY.into());
        }
        let bridge = self.bridge.as_ref();
        let bridge = bridge.map(|bridge| bridge.subnet.gateway().into());
        bridge.or_else(|| self.plugins.as_ref()?.gateway())
    }

    /// Adds the address and the name servers that plugins have assigned to a connected container.
    #[must_use]
    pub fn completed(mut self) -> Network {
        if let Some(plugins) = &self.plugins {
            self.assigned = plugins.address();
            self.resolv_conf = plugins.resolv_conf().unwrap_or(self.resolv_conf);
        }
        self
    }
}
