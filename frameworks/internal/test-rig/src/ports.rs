//! Finds free ports that stay free until a program listens on them.
//!
//! Ports are taken from below the usual range for outgoing connections, which begins at 32768. The
//! system could give a port of that range to another connection in the meantime, and a client that
//! retries such a port may even connect to itself.

use std::net::{SocketAddr, TcpListener};
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{self as unix, UnixListener};
use std::sync::atomic::{AtomicU16, Ordering::Relaxed};

/// Ports for the programs that a test starts. System services use lower ones.
const PROGRAMS: std::ops::Range<u16> = 10_000..20_000;
/// Ports for tasks. Schedulers assign the lowest port of an agent, so each cluster needs its own.
const TASKS: std::ops::Range<u16> = 20_000..30_000;
/// Number of ports for the tasks of a cluster.
const TASKS_EACH: u16 = 100;

/// Returns `N` free ports. No test gets them again until this process has exited.
pub fn free<const N: usize>() -> [u16; N] {
    [(); N].map(|()| one())
}

/// Returns `N` addresses of this machine with [`free`] ports.
pub fn addresses<const N: usize>() -> [SocketAddr; N] {
    free().map(|port| ([127, 0, 0, 1], port).into())
}

/// Returns an address on this machine where no process listens.
pub fn silent_address() -> String {
    format!("127.0.0.1:{}", one())
}

/// Returns a range of ports for the tasks of a cluster, as in the resources of an agent.
pub fn for_tasks() -> String {
    static CLUSTERS: AtomicU16 = AtomicU16::new(0);
    let count = TASKS.len() / usize::from(TASKS_EACH);
    let first = (0..count)
        .map(|_| TASKS.start + offset(&CLUSTERS, count) * TASKS_EACH)
        .find(|first| claim(*first))
        .expect("a free range of ports");
    format!("[{first}-{}]", first + TASKS_EACH - 1)
}

fn one() -> u16 {
    static TRIED: AtomicU16 = AtomicU16::new(0);
    PROGRAMS
        .map(|_| PROGRAMS.start + offset(&TRIED, PROGRAMS.len()))
        .find(|port| claim(*port) && TcpListener::bind(("127.0.0.1", *port)).is_ok())
        .expect("a free port")
}

/// Reserves a port among all test processes, until this one exits. Returns false if it is reserved already.
fn claim(port: u16) -> bool {
    let name = unix::SocketAddr::from_abstract_name(format!("tepui-test-port-{port}")).unwrap();
    UnixListener::bind_addr(&name).map(std::mem::forget).is_ok()
}

/// Returns the next number below `count`. Each process starts with a different one.
fn offset(used: &AtomicU16, count: usize) -> u16 {
    let begin = std::process::id().wrapping_mul(997) as usize;
    let number = begin.wrapping_add(usize::from(used.fetch_add(1, Relaxed))) % count;
    number as u16
}
