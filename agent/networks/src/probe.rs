//! Finds out whether a firewall of the machine lets containers communicate.

use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::os::fd::AsFd as _;
use std::os::fd::BorrowedFd;
use std::thread;
use std::time::{Duration, Instant};

use nix::sched::{CloneFlags, setns};

use crate::bridge::hardware_address;
use crate::connection::INTERFACE;
use crate::netlink::{Netlink, Pair};
use crate::{Blocked, Bridge, BridgePort, Network, Subnet, nft};

/// Maximum time until a connection succeeds. The first packets are often lost, because the kernel enables new interfaces
/// after a moment, which takes seconds on a busy machine.
const WAIT: Duration = Duration::from_secs(8);
/// Time after which a connection is attempted again. The kernel itself would only repeat a lost packet after a second.
const ATTEMPT: Duration = Duration::from_millis(250);
/// Range of addresses that no machine uses, since it is reserved for documentation (TEST-NET-1).
const UNUSED: [u8; 3] = [192, 0, 2];

impl Bridge {
    /// Opens a connection on each path that crosses the firewall, with a container that only exists for this test. Takes
    /// some seconds if a path fails. `has_earlier_containers`: whether the path for [`Blocked::services`] is in use.
    ///
    /// # Errors
    /// The kernel refuses the interfaces or rules of the test. The text contains the reason.
    pub fn test(&self, has_earlier_containers: bool) -> Result<Blocked, String> {
        let address = self.subnet.last();
        let container = Network {
            bridge: Some(BridgePort { names: self.names.clone(), subnet: self.subnet, address }),
            ..Network::default()
        };
        let container = container.connect()?;
        // A network beside that of the machine, as if the request came from another machine.
        let other = Network::default().connect()?;
        let [a, b, c] = UNUSED;
        let first = (self.names.seed() % 64 * 4) as u8; // others may run the same test now
        let [near, far] = [1, 2].map(|number| Ipv4Addr::new(a, b, c, first + number));
        let subnet = Subnet::of(near, 30);
        let port = self.names.interface(far);
        let machine = Netlink::open().map_err(failed)?;
        let pair = Pair {
            port: &port,
            bridge: None,
            interface: INTERFACE,
            hardware: hardware_address(far.octets()),
            namespace: other.as_fd(),
        };
        let connect = || {
            machine.create_pair(&pair)?;
            machine.set_address(&port, near, subnet)?;
            within(other.as_fd(), || {
                let own = Netlink::open()?;
                own.enable(INTERFACE)?;
                own.set_address(INTERFACE, far, subnet)?;
                own.add_default_route(near)?;
                io::Result::Ok(())
            })
        };
        let ends = Ends { container: container.as_fd(), other: other.as_fd(), near, far };
        let connected = connect().map_err(failed);
        let blocked = connected.and_then(|()| self.try_paths(&ends, has_earlier_containers));
        // The kernel would delete both with their namespaces, but only after a moment.
        let _ = machine.delete(&port);
        let _ = machine.delete(&self.names.interface(address));
        blocked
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
                scope.spawn(move || within(from, || Ok(is_used && connect_soon(&to).is_err())))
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
fn connect_soon(to: &SocketAddr) -> io::Result<()> {
    let until = Instant::now() + WAIT;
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
