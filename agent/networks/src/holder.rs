//! Finds the programs that listen on the ports of this machine.

use std::fs;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::{Path, PathBuf};

use crate::Protocol;

/// State of a listening socket in `/proc/net/tcp`.
const LISTENING: &str = "0A";
/// State of a socket without a peer in `/proc/net/udp`.
const UNCONNECTED: &str = "07";

/// A socket that receives connections or datagrams of any client.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Listener {
    ip: IpAddr,
    port: u16,
    inode: u64,
}

/// Command of the forwarder in the program of the agent.
pub const FORWARDER: &str = "forwarder";

/// The program that uses a port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Holder {
    /// Its process id and command line.
    Known(i32, Vec<String>),
    /// It belongs to another user, and only root sees which one it is.
    Unknown,
}

impl Holder {
    /// Returns the name of the program and its process id. `None`: only root sees them.
    pub fn program(&self) -> Option<(String, i32)> {
        let Holder::Known(pid, words) = self else {
            return None;
        };
        let program = words.first().map(String::as_str).unwrap_or_default();
        let name = Path::new(program).file_name().unwrap_or_default();
        Some((name.to_string_lossy().into_owned(), *pid))
    }

    /// Returns whether this is the forwarder of an agent.
    pub(crate) fn is_forwarder(&self) -> bool {
        matches!(self, Holder::Known(_, words) if words.get(1).is_some_and(|word| word == FORWARDER))
    }
}

/// Returns the program that keeps a daemon from listening on an address. `None`: the port is free.
pub fn holder(ip: IpAddr, port: u16) -> Option<Holder> {
    holder_of(Protocol::Tcp, ip, port)
}

/// Returns the program that uses an address with this protocol. `None`: the port is free.
pub fn holder_of(protocol: Protocol, ip: IpAddr, port: u16) -> Option<Holder> {
    let (files, state) = match protocol {
        Protocol::Tcp => (["tcp", "tcp6"], LISTENING),
        Protocol::Udp => (["udp", "udp6"], UNCONNECTED),
    };
    let listeners = files.into_iter().flat_map(|name| {
        let text = fs::read_to_string(Path::new("/proc/net").join(name));
        parse(&text.unwrap_or_default(), state)
    });
    let overlap = |other: IpAddr| ip == other || ip.is_unspecified() || other.is_unspecified();
    let listeners = listeners.filter(|socket| socket.port == port && overlap(socket.ip));
    let listeners: Vec<Listener> = listeners.collect();
    // Other programs come first, since this process may use the port at another address.
    let own: Vec<PathBuf> = open_files(Path::new("/proc/self")).collect();
    let other = listeners.iter().find(|it| !own.contains(&link(it.inode)));
    let inode = other.or(listeners.first())?.inode;
    Some(owner(inode).unwrap_or(Holder::Unknown))
}

/// Returns the IPv4 addresses of this machine on which TCP servers listen.
pub(crate) fn listening_addresses() -> Vec<Ipv4Addr> {
    let text = fs::read_to_string("/proc/net/tcp").unwrap_or_default();
    let listeners = parse(&text, LISTENING).into_iter();
    let addresses = listeners.filter_map(|listener| match listener.ip {
        IpAddr::V4(ip) => Some(ip),
        IpAddr::V6(_) => None,
    });
    addresses.collect()
}

/// Returns the text of links to a socket.
fn link(inode: u64) -> PathBuf {
    format!("socket:[{inode}]").into()
}

/// Returns what the file descriptors of a process lead to.
fn open_files(process: &Path) -> impl Iterator<Item = PathBuf> {
    let files = fs::read_dir(process.join("fd")).into_iter().flatten();
    files.filter_map(|file| fs::read_link(file.ok()?.path()).ok())
}

/// Finds the process with this socket.
fn owner(inode: u64) -> Option<Holder> {
    let socket = link(inode);
    for entry in fs::read_dir("/proc").ok()?.flatten() {
        let Some(pid) = entry.file_name().to_str().and_then(|name| name.parse().ok()) else {
            continue;
        };
        if open_files(&entry.path()).any(|file| file == socket) {
            let line = fs::read(entry.path().join("cmdline")).unwrap_or_default();
            let words = line.split(|byte| *byte == 0).filter(|word| !word.is_empty());
            let words = words.map(|word| String::from_utf8_lossy(word).into_owned());
            return Some(Holder::Known(pid, words.collect()));
        }
    }
    None
}

/// Parses the sockets with this state in the text of a file such as `/proc/net/tcp`.
fn parse(text: &str, state: &str) -> Vec<Listener> {
    let line = |line: &str| {
        let words: Vec<&str> = line.split_whitespace().collect();
        if words.get(3) != Some(&state) {
            return None;
        }
        let (ip, port) = words.get(1)?.split_once(':')?;
        Some(Listener {
            ip: address(ip)?,
            port: u16::from_str_radix(port, 16).ok()?,
            inode: words.get(9)?.parse().ok()?,
        })
    };
    text.lines().filter_map(line).collect()
}

/// Parses an address, which consists of numbers of 4 bytes in the byte order of this machine.
fn address(hex: &str) -> Option<IpAddr> {
    let numbers = (0..hex.len()).step_by(8).map(|at| {
        let number = u32::from_str_radix(hex.get(at..at + 8)?, 16).ok()?;
        Some(number.to_ne_bytes())
    });
    let bytes: Vec<u8> = numbers.collect::<Option<Vec<_>>>()?.concat();
    match bytes.len() {
        4 => <[u8; 4]>::try_from(bytes).ok().map(|bytes| Ipv4Addr::from(bytes).into()),
        16 => <[u8; 16]>::try_from(bytes).ok().map(|bytes| {
            let ip: Ipv6Addr = bytes.into();
            ip.to_canonical()
        }),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn program_that_uses_a_port_is_found() {
        for ip in ["127.0.0.1", "::1"] {
            let Ok(socket) = TcpListener::bind((ip, 0)) else {
                continue; // no IPv6 here
            };
            let port = socket.local_addr().unwrap().port();
            let Some(Holder::Known(pid, words)) = holder(ip.parse().unwrap(), port) else {
                panic!("nobody uses {ip}:{port}");
            };
            assert_eq!(pid.cast_unsigned(), std::process::id());
            assert!(!words.is_empty());
            let any = if ip == "::1" { "::" } else { "0.0.0.0" };
            assert!(holder(any.parse().unwrap(), port).is_some());
            drop(socket);
            assert_eq!(holder(ip.parse().unwrap(), port), None);
        }
    }
}
