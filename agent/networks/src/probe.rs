//! Finds out whether a firewall of the machine lets containers communicate, and whether the paths that must be closed
//! are.

use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::os::fd::AsFd as _;
use std::os::fd::BorrowedFd;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{self, UnixDatagram};
use std::thread;
use std::time::{Duration, Instant};
use std::{fs, io};

use nix::sched::{CloneFlags, setns};

use crate::bridge::hardware_address;
use crate::connection::INTERFACE;
use crate::netlink::{Netlink, Pair};
use crate::routes::test_ranges;
use crate::{Blocked, Bridge, BridgePort, Connection, Leaks, Network, Subnet, nft};

/// Maximum time until a connection succeeds. The first packets are often lost, because the kernel enables new
/// interfaces after a moment, which takes seconds on a busy machine.
const WAIT: Duration = Duration::from_secs(8);
/// Time after which a connection is attempted again. The kernel itself would only repeat a lost packet after a second.
const ATTEMPT: Duration = Duration::from_millis(250);
/// Time after which a path counts as closed. Between working interfaces of one machine, a connection takes
/// microseconds.
const CLOSED: Duration = Duration::from_millis(50);

impl Bridge {
    /// Like [`probe`](Bridge::probe), but returns only the blocked paths.
    ///
    /// # Errors
    /// The kernel refuses the interfaces or rules of the test. The text contains the reason.
    pub fn test(&self, has_earlier_containers: bool) -> Result<Blocked, String> {
        self.probe(has_earlier_containers).map(|(blocked, _)| blocked)
    }

    /// Opens a connection on each path that crosses the firewall, with a container that only exists for this test.
    /// Takes some seconds if a path fails. `has_earlier_containers`: whether the path for [`Blocked::services`] is in
    /// use.
    ///
    /// # Errors
    /// The kernel refuses the interfaces or rules of the test. The text contains the reason.
    pub fn probe(&self, has_earlier_containers: bool) -> Result<(Blocked, Leaks), String> {
        let routes = fs::read_to_string("/proc/thread-self/net/route").map_err(failed)?;
        let [first, second, _] = test_ranges(&routes);
        let address = self.subnet.last();
        let container = Network {
            bridge: Some(BridgePort { names: self.names.clone(), subnet: self.subnet, address }),
            ..Network::default()
        };
        let container = container.connect()?;
        let found = Neighbour::connect(self, first).and_then(|other| {
            let (near, far) = (other.near, other.far);
            let ends =
                Ends { container: container.as_fd(), other: other.network.as_fd(), near, far };
            let blocked = self.try_paths(&ends, has_earlier_containers)?;
            Ok((blocked, self.try_closed_paths(&ends, second)?))
        });
        delete_interface(&self.names.interface(address));
        found
    }

    /// Tries the paths that must be closed. The interfaces of `ends` must have been used, so that they lose no packets.
    /// `range` has the addresses for another network of the machine.
    fn try_closed_paths(&self, ends: &Ends<'_>, range: [u8; 3]) -> Result<Leaks, String> {
        let listen = |network, ip| within(network, || TcpListener::bind((ip, 0))).map_err(failed);
        let is_open = |listener: &TcpListener| {
            let connect =
                || Ok(TcpStream::connect_timeout(&listener.local_addr()?, CLOSED).is_ok());
            within(ends.other, connect).map_err(failed)
        };
        let to_containers = is_open(&listen(ends.container, self.subnet.last())?)?;
        if !self.is_exclusive() {
            return Ok(Leaks { to_containers, between_networks: false });
        }
        let second = Neighbour::connect(self, range)?;
        let server = listen(second.network.as_fd(), second.far)?;
        // Waits for the new interface. If the machine cannot reach the server itself, its firewall is in the way.
        drop(connect_soon(&server.local_addr().map_err(failed)?, 4 * ATTEMPT));
        Ok(Leaks { to_containers, between_networks: is_open(&server)? })
    }

    /// Tries all paths at the same time. Addresses are translated as for real containers, because firewalls such as
    /// firewalld treat translated connections differently.
    fn try_paths(&self, ends: &Ends<'_>, tries_services: bool) -> Result<Blocked, String> {
        let (near, gateway, address) = (ends.near, self.subnet.gateway(), self.subnet.last());
        let listen = |ip: Ipv4Addr| -> io::Result<(TcpListener, u16)> {
            let listener = TcpListener::bind((ip, 0))?;
            let port = listener.local_addr()?.port();
            Ok((listener, port))
        };
        let (_program, published) = within(ends.container, || listen(address)).map_err(failed)?;
        let (_server, remote) = within(ends.other, || listen(ends.far)).map_err(failed)?;
        let (_forwarder, entry) = listen(Ipv4Addr::LOCALHOST).map_err(failed)?;
        let (table, far) = (self.names.probe_table(), ends.far);
        let delete = nft::delete_table(&table);
        nft::load_rules(&format!(
            "{delete}table ip {table} {{
  chain prerouting {{
    type nat hook prerouting priority -102; policy accept;
    ip saddr {far} ip daddr {near} tcp dport {published} dnat to {address}
    ip saddr {address} ip daddr {gateway} tcp dport {entry} dnat to 127.0.0.1
  }}
}}\n"
        ))?;
        let paths = [
            (ends.other, SocketAddr::from((near, published)), true),
            (ends.container, SocketAddr::from((far, remote)), true),
            (ends.container, SocketAddr::from((gateway, entry)), tries_services),
        ];
        let [inbound, outbound, services] = thread::scope(|scope| {
            let attempts = paths.map(|(from, to, is_used)| {
                scope
                    .spawn(move || within(from, || Ok(is_used && connect_soon(&to, WAIT).is_err())))
            });
            attempts.map(|attempt| attempt.join().unwrap_or_else(|_| Err(thread_failed())))
        });
        nft::load_rules(&delete)?;
        Ok(Blocked {
            inbound: inbound.map_err(failed)?,
            outbound: outbound.map_err(failed)?,
            services: services.map_err(failed)?,
        })
    }
}

/// A network beside that of the machine, which stands for another machine.
pub(crate) struct Neighbour {
    network: Connection,
    /// Name of the machine's interface to it.
    port: String,
    /// Address of this machine in that network.
    near: Ipv4Addr,
    /// Address of the other machine.
    far: Ipv4Addr,
    /// Keeps other agents of the machine from using these addresses. `None`: all addresses were claimed.
    _claim: Option<UnixDatagram>,
}

impl Neighbour {
    /// Creates a neighbour with addresses in the range that begins with these bytes.
    pub(crate) fn connect(bridge: &Bridge, [a, b, c]: [u8; 3]) -> Result<Neighbour, String> {
        // The range has 64 subnets of four addresses. An abstract socket's name is free again when its process ends.
        let subnet = |offset: u32| (bridge.names.seed().wrapping_add(offset) % 64 * 4) as u8;
        let claim = |first: u8| {
            let name = format!("tepui-probe-{}", Ipv4Addr::new(a, b, c, first));
            let address = net::SocketAddr::from_abstract_name(name).ok()?;
            Some((first, Some(UnixDatagram::bind_addr(&address).ok()?)))
        };
        let (first, _claim) = (0..64).map(subnet).find_map(claim).unwrap_or((subnet(0), None));
        let [near, far] = [1, 2].map(|number| Ipv4Addr::new(a, b, c, first + number));
        let (network, port) = (Network::default().connect()?, bridge.names.interface(far));
        let neighbour = Neighbour { network, port, near, far, _claim };
        neighbour.add_interfaces().map_err(failed)?;
        Ok(neighbour)
    }

    fn add_interfaces(&self) -> io::Result<()> {
        let (machine, subnet) = (Netlink::open()?, Subnet::of(self.near, 30));
        machine.create_pair(&Pair {
            port: &self.port,
            bridge: None,
            interface: INTERFACE,
            hardware: hardware_address(self.far.octets()),
            namespace: self.network.as_fd(),
        })?;
        machine.set_address(&self.port, self.near, subnet)?;
        within(self.network.as_fd(), || {
            let own = Netlink::open()?;
            own.enable(INTERFACE)?;
            own.set_address(INTERFACE, self.far, subnet)?;
            Ok(own.add_default_route(self.near)?)
        })
    }
}

impl Drop for Neighbour {
    fn drop(&mut self) {
        delete_interface(&self.port);
    }
}

/// Deletes an interface of a test. The kernel would do that with its namespace, but only after a moment.
fn delete_interface(name: &str) {
    drop(Netlink::open().map(|machine| machine.delete(name)));
}

/// The networks of a test.
struct Ends<'a> {
    container: BorrowedFd<'a>,
    /// Network that stands for another machine.
    other: BorrowedFd<'a>,
    /// Address of this machine in that network.
    near: Ipv4Addr,
    /// Address of the other machine.
    far: Ipv4Addr,
}

fn failed(error: io::Error) -> String {
    format!("could not test the bridge: {error}")
}

fn thread_failed() -> io::Error {
    io::Error::other("a thread failed")
}

/// Repeats the attempt to connect until it succeeds.
fn connect_soon(to: &SocketAddr, wait: Duration) -> io::Result<()> {
    let until = Instant::now() + wait;
    loop {
        match TcpStream::connect_timeout(to, ATTEMPT) {
            Ok(_) => return Ok(()),
            Err(error) if Instant::now() >= until => return Err(error),
            Err(_) => thread::sleep(ATTEMPT / 10), // a rejected attempt fails at once
        }
    }
}

/// Runs `work` in a network namespace, on a thread of its own.
fn within<T: Send>(
    namespace: BorrowedFd<'_>,
    work: impl FnOnce() -> io::Result<T> + Send,
) -> io::Result<T> {
    thread::scope(|scope| {
        let worker = scope.spawn(|| {
            setns(namespace, CloneFlags::CLONE_NEWNET)?;
            work()
        });
        worker.join().unwrap_or_else(|_| Err(thread_failed()))
    })
}
