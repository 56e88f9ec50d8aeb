//! Determines which user runs the program at the other end of a local connection, through the
//! kernel interface sock_diag(7).

use std::io::{self, Read as _, Write as _};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use socket2::{Domain, Protocol, Socket, Type};

use super::{LocalUser, Origin, is_local_address};

/// `AF_NETLINK`: sockets that communicate with the kernel.
const NETLINK: i32 = 16;
/// `NETLINK_SOCK_DIAG`: information about sockets.
const SOCK_DIAG: i32 = 4;
/// `SOCK_DIAG_BY_FAMILY`: type of requests and responses.
const BY_FAMILY: u16 = 20;
/// `NLM_F_REQUEST`.
const REQUEST: u16 = 1;
const TCP: u8 = 6;
/// Size of a message header (`struct nlmsghdr`), in bytes.
const HEAD: usize = 16;
/// Size of a request (`struct inet_diag_req_v2`), in bytes.
const QUESTION: usize = 56;
/// Offset of the user id in a response. The inode of the socket follows it.
const UID: usize = HEAD + 64;
/// `TCP_LISTEN`.
const LISTENS: u8 = 10;

/// Returns the origin of the socket at `there` that is connected to the one at `here`.
pub(crate) fn origin_of(there: SocketAddr, here: SocketAddr) -> Origin {
    let is_local =
        || there.ip().to_canonical() == here.ip().to_canonical() || is_local_address(there.ip());
    match find(there, here) {
        // Without a connected socket, the kernel reports one that listens on the client's port at all addresses.
        Found::Socket { uid, inode, state } if inode != 0 && state != LISTENS => Origin::User(uid),
        _ if !is_local() => Origin::OtherMachine,
        Found::Socket { .. } => Origin::UnknownUser,
        // A kernel without the module `tcp_diag` finds no socket at all, not even that of this program.
        Found::None if matches!(find(here, there), Found::Socket { .. }) => Origin::UnknownUser,
        Found::None | Found::NotTold => Origin::Unreported,
    }
}

/// Returns the user of this program.
pub(crate) fn own_user() -> LocalUser {
    LocalUser::Known(uzers::get_effective_uid())
}

/// The latest answers of the user database. A request with thousands of items asks for the same user for each.
struct Recent<K, V>(Mutex<Vec<(K, V, Instant)>>);

impl<K: PartialEq, V: Clone> Recent<K, V> {
    const VALID: Duration = Duration::from_millis(20);

    fn get(&self, key: K, look_up: impl FnOnce() -> V) -> V {
        let mut answers = self.0.lock();
        answers.retain(|(_, _, since)| since.elapsed() < Self::VALID);
        if let Some((_, value, _)) = answers.iter().find(|(known, ..)| *known == key) {
            return value.clone();
        }
        drop(answers); // the database can be on another machine
        let value = look_up();
        self.0.lock().push((key, value.clone(), Instant::now()));
        value
    }
}

/// Returns the name of a user, if it has one.
pub(crate) fn user_name(uid: u32) -> Option<String> {
    static NAMES: Recent<u32, Option<String>> = Recent(Mutex::new(Vec::new()));
    NAMES.get(uid, || uzers::get_user_by_uid(uid)?.name().to_str().map(str::to_owned))
}

/// Returns the user with this name.
pub(crate) fn user_named(name: &str) -> Option<LocalUser> {
    static IDS: Recent<String, Option<u32>> = Recent(Mutex::new(Vec::new()));
    IDS.get(name.to_owned(), || Some(uzers::get_user_by_name(name)?.uid())).map(LocalUser::Known)
}

/// Returns true if another user than that of the caller listens on the address that the caller
/// claims.
pub(crate) fn is_taken_by_another(claimed: SocketAddr, user: LocalUser) -> bool {
    let LocalUser::Known(uid) = user else {
        return false;
    };
    uid != 0 && listener(claimed).is_some_and(|listening| listening != uid)
}

/// Returns the user whose process listens on a local address, if any.
pub(crate) fn listener(address: SocketAddr) -> Option<u32> {
    let any: IpAddr = match address.ip().to_canonical() {
        IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    match find(address, SocketAddr::new(any, 0)) {
        Found::Socket { uid, state, .. } if state == LISTENS => Some(uid),
        Found::Socket { .. } | Found::None | Found::NotTold => None,
    }
}

enum Found {
    Socket { uid: u32, inode: u32, state: u8 },
    None,
    NotTold,
}

/// Queries the socket with these two ends.
fn find(local: SocketAddr, remote: SocketAddr) -> Found {
    let mut answer = [0; 256];
    let Ok(length) = ask_kernel(&question(local, remote), &mut answer) else {
        return Found::NotTold;
    };
    let number = |at: usize| -> u32 {
        let bytes = answer[at..].first_chunk();
        u32::from_ne_bytes(bytes.copied().unwrap_or_default())
    };
    if length >= UID + 8 && answer[4..6] == BY_FAMILY.to_ne_bytes() {
        let (uid, inode) = (number(UID), number(UID + 4));
        let state = answer[HEAD + 1];
        return Found::Socket { uid, inode, state };
    }
    // The response is an error, encoded as a negative number.
    let error = io::Error::from_raw_os_error(number(HEAD).wrapping_neg() as i32);
    match error.kind() {
        io::ErrorKind::NotFound => Found::None,
        _ => Found::NotTold,
    }
}

/// Sends a request to the kernel and returns the length of the response.
fn ask_kernel(question: &[u8], answer: &mut [u8]) -> io::Result<usize> {
    let protocol = Some(Protocol::from(SOCK_DIAG));
    let mut kernel = Socket::new(Domain::from(NETLINK), Type::DGRAM, protocol)?;
    // The response is available as soon as the request has been written.
    kernel.set_nonblocking(true)?;
    kernel.write_all(question)?;
    kernel.read(answer)
}

fn question(local: SocketAddr, remote: SocketAddr) -> [u8; HEAD + QUESTION] {
    let (local_ip, remote_ip) = (local.ip().to_canonical(), remote.ip().to_canonical());
    let octets = |ip: IpAddr| match ip {
        IpAddr::V4(ip) => {
            let mut octets = [0; 16];
            octets[..4].copy_from_slice(&ip.octets());
            octets
        }
        IpAddr::V6(ip) => ip.octets(),
    };
    let family = match local_ip {
        IpAddr::V4(_) => Domain::IPV4,
        IpAddr::V6(_) => Domain::IPV6,
    };
    let mut question = [0; HEAD + QUESTION];
    let mut at = 0;
    let mut put = |bytes: &[u8]| {
        question[at..at + bytes.len()].copy_from_slice(bytes);
        at += bytes.len();
    };
    put(&((HEAD + QUESTION) as u32).to_ne_bytes());
    put(&BY_FAMILY.to_ne_bytes());
    put(&REQUEST.to_ne_bytes());
    put(&[0; 8]); // sequence number and sender, not used
    put(&[i32::from(family) as u8, TCP, 0, 0]);
    put(&u32::MAX.to_ne_bytes()); // in any state
    put(&local.port().to_be_bytes());
    put(&remote.port().to_be_bytes());
    put(&octets(local_ip));
    put(&octets(remote_ip));
    put(&[0; 4]); // any interface
    put(&[0xff; 8]); // any generation
    question
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn user_of_local_connection_is_found() {
        let own = own_user();
        let LocalUser::Known(uid) = own else {
            panic!("the system reports the user");
        };
        for address in ["127.0.0.1:0", "[::1]:0"] {
            let Ok(listening) = TcpListener::bind(address) else {
                continue; // the machine does not support this IP version
            };
            let at = listening.local_addr().expect("the socket is bound");
            assert_eq!(listener(at), Some(uid));
            let client = TcpStream::connect(at).expect("the port is open");
            let (server, from) = listening.accept().expect("a client has connected");
            assert_eq!(origin_of(from, at), Origin::User(uid));
            assert_eq!(origin_of(at, from), Origin::User(uid));
            // A socket without an owner must not be attributed to root.
            drop(client);
            assert_eq!(origin_of(from, at), Origin::UnknownUser);
            drop(server);
        }
        let afar = "198.51.100.7:7".parse().expect("a valid address");
        let here = "127.0.0.1:7".parse().expect("a valid address");
        assert_eq!(origin_of(afar, here), Origin::OtherMachine);
        assert_eq!(listener(afar), None);
    }

    #[test]
    fn client_with_the_port_of_a_local_server_is_not_its_user() {
        let server = TcpListener::bind("0.0.0.0:0").expect("a port is free");
        let port = server.local_addr().expect("the socket is bound").port();
        let here = "127.0.0.1:7".parse().expect("a valid address");
        assert_eq!(origin_of(([198, 51, 100, 7], port).into(), here), Origin::OtherMachine);
        assert_eq!(origin_of(([127, 0, 0, 1], port).into(), here), Origin::UnknownUser);
    }

    #[test]
    fn local_address_is_recognized() {
        // In this file, each local IPv4 address is on the line before "/32 host LOCAL".
        let routes = std::fs::read_to_string("/proc/net/fib_trie").expect("Linux has it");
        let lines: Vec<&str> = routes.lines().map(str::trim).collect();
        let (local, mut seen) = (lines.windows(2).filter(|pair| pair[1] == "/32 host LOCAL"), 0);
        let afar = "198.51.100.7".parse().expect("a valid address");
        for pair in local {
            let ip = pair[0].trim_start_matches("|-- ").parse().expect("a valid address");
            assert!(is_local_address(ip), "{ip}");
            seen += 1;
        }
        assert!(seen > 0, "not even 127.0.0.1: {routes}");
        assert!(!is_local_address(afar));
    }

    #[test]
    fn second_address_of_network_is_recognized() {
        let program = std::env::current_exe().expect("a test is a program");
        let unshare = |script: &str| {
            let mut command = std::process::Command::new("unshare");
            command.args(["--net", "--map-root-user", "sh", "-c", script]);
            command.arg(&program).output()
        };
        let two = "ip link set lo up && for i in 1 2; do ip address add 10.9.0.$i/24 dev lo; done";
        if !unshare(two).is_ok_and(|tried| tried.status.success()) {
            eprintln!("NOT TRIED: there is no network namespace to be had (unshare --net)");
            return;
        }
        let name = "local_address_is_recognized";
        let again = format!("{two}; exec \"$0\" {name}");
        let done = unshare(&again).expect("it was tried above");
        let text = String::from_utf8_lossy(&done.stdout);
        assert!(done.status.success() && text.contains("1 passed"), "{text}");
    }
}
