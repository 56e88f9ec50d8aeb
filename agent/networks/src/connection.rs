//! Connects a container to its network. Runs in the process that creates the container.

use std::fs::{self, File};
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::thread;

use nix::errno::Errno;
use nix::net::if_::if_nametoindex;
use nix::sched::{CloneFlags, unshare};

use crate::bridge::hardware_address;
use crate::entries::Entries;
use crate::netlink::{Netlink, Pair};
use crate::sockets::ServerThread;
use crate::{BridgePort, Network};

/// Name of the interface in containers.
pub(crate) const INTERFACE: &str = "eth0";

/// The network namespace of a container, and its ports on the machine. When it is dropped, the
/// ports are free again. The namespace exists until no process uses it.
#[derive(Debug)]
pub struct Connection {
    namespace: OwnedFd,
    _ports: Vec<OwnedFd>,
    _sockets: Option<ServerThread>,
}

impl AsFd for Connection {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.namespace.as_fd()
    }
}

impl Network {
    /// Reserves the ports on the machine, and creates the network namespace with its interfaces.
    ///
    /// # Errors
    /// A port is in use, or the kernel refuses an interface. The text contains the reason.
    pub fn connect(&self) -> Result<Connection, String> {
        let ports = self.ports.iter().map(|port| port.reserve());
        let ports = ports.collect::<Result<Vec<_>, _>>()?;
        let machine =
            Netlink::open().map_err(|error| format!("could not open netlink: {error}"))?;
        let bridge = self.bridge.as_ref().map(BridgePort::index).transpose()?;
        // A new thread, because the calling one has to stay in the network of the machine.
        let (namespace, entries) = thread::scope(|scope| {
            let created = scope.spawn(|| self.create_namespace(&machine, bridge));
            let created = created.join();
            created.unwrap_or_else(|_| Err("the thread that creates the network failed".to_owned()))
        })?;
        if let Some(plugins) = &self.plugins {
            plugins.connect(namespace.as_fd(), &self.ports)?;
        }
        let sockets = self.inner.as_ref().map(|server| {
            let network = namespace.try_clone()?;
            server.start(network, entries)
        });
        let sockets = match sockets.transpose() {
            Err(error) if self.resolver.is_some() => {
                return Err(format!("could not start the name server of the container: {error}"));
            }
            // Without it, programs see the address of the machine instead of that of a client.
            sockets => sockets.ok().flatten(),
        };
        Ok(Connection { namespace, _ports: ports, _sockets: sockets })
    }

    /// Moves the calling thread to a new network namespace with the interfaces of the container.
    fn create_namespace(
        &self,
        machine: &Netlink,
        bridge: Option<u32>,
    ) -> Result<(OwnedFd, Entries), String> {
        let step = |what: &str| {
            let what = what.to_owned();
            move |error: io::Error| format!("could not {what}: {error}")
        };
        unshare(CloneFlags::CLONE_NEWNET)
            .map_err(|errno| step("create a network namespace")(errno.into()))?;
        let namespace = File::open("/proc/thread-self/ns/net");
        let namespace = OwnedFd::from(namespace.map_err(step("open the network namespace"))?);
        prepare_namespace().map_err(step("enable the loopback interface"))?;
        if let Some(port) = &self.bridge {
            port.connect(machine, bridge, namespace.as_fd())
                .map_err(step(&format!("connect to {}", port.names.bridge())))?;
        }
        let outward = self.bridge.as_ref().map(|port| port.address);
        let entries = self.resolver.as_ref().map(|resolver| Entries::open(resolver, outward));
        Ok((namespace, entries.transpose()?.unwrap_or_default()))
    }
}

impl BridgePort {
    /// Returns the index of the bridge, in the network namespace of the calling thread.
    fn index(&self) -> Result<u32, String> {
        let name = self.names.bridge();
        if_nametoindex(name.as_str()).map_err(|errno| {
            let error = io::Error::from(errno);
            format!("could not find the bridge {name}: {error}")
        })
    }

    /// Connects the namespace of the calling thread to the bridge.
    fn connect(
        &self,
        machine: &Netlink,
        bridge: Option<u32>,
        namespace: BorrowedFd<'_>,
    ) -> io::Result<()> {
        let port = self.names.interface(self.address);
        let pair = Pair {
            port: &port,
            bridge,
            interface: INTERFACE,
            hardware: hardware_address(self.address.octets()),
            namespace,
        };
        match machine.create_pair(&pair) {
            // The kernel deletes the interfaces of an ended container after a moment.
            Err(Errno::EEXIST) => {
                machine.delete(&port)?;
                machine.create_pair(&pair)?;
            }
            other => other?,
        }
        machine.allow_hairpin(&port)?;
        let own = Netlink::open()?;
        own.enable(INTERFACE)?;
        own.set_address(INTERFACE, self.address, self.subnet)?;
        own.add_default_route(self.subnet.gateway())?;
        Ok(())
    }
}

/// Settings of new network namespaces. Images expect that every user can listen on ports below 1024 and use `ping`, as
/// with Docker.
const SETTINGS: [(&str, &str); 2] = [
    ("/proc/sys/net/ipv4/ip_unprivileged_port_start", "0"),
    ("/proc/sys/net/ipv4/ping_group_range", "0 2147483647"),
];

/// Prepares a new network namespace, that of the calling thread: enables its loopback interface, and lets programs of
/// all users listen on any port.
///
/// # Errors
/// The thread lacks the privilege.
pub fn prepare_namespace() -> io::Result<()> {
    for (setting, value) in SETTINGS {
        // Fails if `/proc/sys` is read-only, as for an agent in a container. Then only root can use these ports.
        let _ = fs::write(setting, value);
    }
    Ok(Netlink::open()?.enable("lo")?)
}
