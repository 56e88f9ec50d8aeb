//! Networks of containers.

use std::{fs::File, io, net::IpAddr};

use networks::SocketServer;
use nix::sched::{CloneFlags, setns};

use crate::ProcessPlacement;

impl ProcessPlacement {
    /// Returns the server that creates sockets in the network of the container. `None`:
    /// [`ProcessPlacement::enter_network`] allows that.
    pub fn socket_server(&self) -> Option<&SocketServer> {
        let container = match self {
            ProcessPlacement::Here => return None,
            ProcessPlacement::New(container) => container,
            ProcessPlacement::Inside(inside) => &inside.container,
        };
        container.user_namespace?;
        container.network.as_ref()?.socket_server()
    }

    /// Returns the addresses at which a program in the container can listen by its names. Empty in the network of the
    /// machine.
    pub fn own_addresses(&self) -> Vec<IpAddr> {
        let network = match self {
            ProcessPlacement::Here => None,
            ProcessPlacement::New(container) => container.network.as_ref(),
            ProcessPlacement::Inside(inside) => inside.container.network.as_ref(),
        };
        let Some(network) = network else { return Vec::new() };
        let service = network.own_service().map(|own| IpAddr::from(own.address));
        service.into_iter().chain(network.inner_address()).collect()
    }

    /// Moves the calling thread to the network of the container. Its sockets, and those of threads
    /// that it starts, are then in that network.
    ///
    /// # Errors
    /// The container has exited, or the thread lacks the privilege.
    pub fn enter_network(&self) -> io::Result<()> {
        match self {
            // The network of an ordinary user can only be used through its socket server.
            ProcessPlacement::Inside(inside) if inside.container.user_namespace.is_some() => Ok(()),
            ProcessPlacement::Inside(inside) if inside.container.namespaces.net => {
                let network = File::open(format!("/proc/{}/ns/net", inside.pid))?;
                setns(network, CloneFlags::CLONE_NEWNET)?;
                Ok(())
            }
            // A new container has no network yet.
            ProcessPlacement::Here | ProcessPlacement::New(_) | ProcessPlacement::Inside(_) => {
                Ok(())
            }
        }
    }
}
