//! Messages between an agent and its forwarder, and between a forwarder and its successor.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use networks::SocketServer;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};

use crate::{BlockedPorts, ContainerNetwork, NamedService, Program, Protocol, Unreachable};

/// Maximum size of a message in bytes. Sufficient for the instances of a hundred thousand tasks.
const MESSAGE_MAX: u32 = 64 << 20;

/// A published port of the machine.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Published {
    /// Port of the machine.
    pub port: u16,
    /// Protocol of the port.
    pub protocol: Protocol,
    /// Addresses to listen on. Those of IPv6 are left out if the machine does not have it.
    pub ips: Vec<IpAddr>,
    /// Where its connections lead.
    pub to: Destination,
    /// Container in whose network the forwarder listens. `None`: in that of the machine.
    #[serde(default)]
    pub within: Option<SocketServer>,
}

/// Where the connections to a published port lead.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Destination {
    /// Instances of a service, on any machine.
    Service {
        /// Number of the service.
        number: u16,
        /// Port that its instances serve.
        port: u16,
    },
    /// Instances of a service. The port belongs to the address of the service, which only programs on this machine use.
    Name {
        /// Number of the service.
        number: u16,
        /// Port that its instances serve.
        port: u16,
    },
    /// The service and the port that the client has requested, before a firewall rule has led it to this port. The last
    /// two bytes of the original address are the number of the service.
    AnyService,
    /// A program on this machine.
    Program(Program),
}

/// An instance of a service, and the forwarder of its machine.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Backend {
    /// Number of the service.
    pub service: u16,
    /// Id of the instance.
    pub instance: Arc<str>,
    /// Address of the forwarder on its machine.
    pub forwarder: SocketAddr,
}

/// An instance on this machine.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Instance {
    /// Id of the instance.
    pub id: Arc<str>,
    /// Whether it accepts connections.
    pub ready: bool,
    /// Whether its program has started. It gets connections to the name of its service if no instance is ready.
    #[serde(default)]
    pub running: bool,
    /// Its program for each port that it serves.
    pub ports: BTreeMap<(Protocol, u16), Program>,
    /// Its program for ports that are not in `ports`: the requested port replaces that of the addresses. `None`:
    /// connections to other ports are refused, because these may belong to other programs.
    pub others: Option<Program>,
}

/// A request to a forwarder.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Command {
    /// Replaces the published ports.
    SetPorts(Vec<Published>),
    /// Replaces the instances of all services.
    #[serde(rename = "SetPlaces")]
    SetBackends(Vec<Backend>),
    /// Adds and removes instances of services.
    #[serde(rename = "ChangePlaces")]
    ChangeBackends {
        /// Instances to add. Known ones are ignored.
        added: Vec<Backend>,
        /// Instances to remove.
        removed: Vec<Backend>,
    },
    /// Sets the address at which other machines reach this forwarder. Instances with this address are on this machine.
    SetAddress(SocketAddr),
    /// Ends the process and all of its connections.
    Exit,
    /// Replaces the instances on this machine.
    SetInstances(Vec<Instance>),
    /// Refuses new connections to an instance. [`Event::Drained`] follows when its connections have ended or are idle,
    /// at the latest after `limit`.
    Drain {
        /// Id of the instance.
        instance: Arc<str>,
        /// Maximum time.
        limit: Duration,
    },
    /// Requests an [`Event::Pong`]. Earlier versions do not answer.
    Ping,
    /// Replaces the names of all services.
    SetNames(Vec<NamedService>),
    /// Replaces the containers whose queries and connections the forwarder receives inside their networks.
    SetContainers(Vec<ContainerNetwork>),
    /// Replaces the ids of the instances on this machine that are hosts of deployed programs.
    SetHosts(Vec<Arc<str>>),
}

/// A report of a forwarder.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Event {
    /// The forwarder accepts connections from other forwarders on this port.
    Ready {
        /// Number of the port.
        port: u16,
    },
    /// States of all published ports, after a change.
    Ports(Vec<PortState>),
    /// An instance has no connections any more, or only idle ones, or the time limit has passed.
    Drained {
        /// Id of the instance.
        instance: Arc<str>,
    },
    /// The forwarder has too many connections for its file descriptors, and accepts no more.
    Full(bool),
    /// All threads of the forwarder have run since the last [`Command::Ping`].
    Pong,
    /// Forwarders of other machines that have not answered for some time. Repeated every few seconds while there are
    /// any, and sent once more when there are none.
    Unreachable(Vec<Unreachable>),
    /// Published ports that other machines cannot reach, after a change. `None`: there are none any more.
    Blocked(Option<BlockedPorts>),
}

/// State of a published port.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PortState {
    /// The port.
    pub published: Published,
    /// Whether the machine listens on it.
    pub listening: Listening,
}

/// Whether a machine listens on a port.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Listening {
    /// This forwarder listens.
    Here,
    /// The forwarder of another agent on the same machine listens.
    Beside,
    /// Another program uses the port.
    Occupied {
        /// Name and process id of the program. `None`: it belongs to another user.
        program: Option<(String, i32)>,
    },
    /// The operating system refuses, for this reason.
    Refused(String),
}

/// Sends a message.
pub(crate) async fn send<T: Serialize>(to: &mut OwnedWriteHalf, message: &T) -> io::Result<()> {
    let body = rmp_serde::to_vec_named(message).map_err(io::Error::other)?;
    let length = u32::try_from(body.len()).map_err(io::Error::other)?;
    to.write_all(&length.to_be_bytes()).await?;
    to.write_all(&body).await
}

/// Receives a message. `None`: it is of a later version, and was skipped.
///
/// # Errors
/// The other process has exited.
pub(crate) async fn receive<T: DeserializeOwned>(
    from: &mut OwnedReadHalf,
) -> io::Result<Option<T>> {
    let length = from.read_u32().await?;
    if length > MESSAGE_MAX {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let mut body = vec![0; length as usize];
    from.read_exact(&mut body).await?;
    let message = libproc::decode(&body);
    if let Err(error) = &message {
        tracing::warn!(%error, "ignoring a message that this version of the forwarder does not know");
    }
    Ok(message.ok())
}
