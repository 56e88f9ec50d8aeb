//! Passes queries to the name servers of the machine, from its network. So servers on its loopback interface work, too.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use dns_message::Transport;
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpStream, UdpSocket};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::relay::now_ms;

/// Maximum time for all servers to answer. Resolvers wait for 5 s.
const ANSWER: Duration = Duration::from_secs(4);
/// Time after which the next server is asked, too.
const NEXT: Duration = Duration::from_secs(1);
/// Time after which `/etc/resolv.conf` is read again, in milliseconds. It changes when a machine joins another network.
const READ_MS: u64 = 2_000;
/// Maximum size of a datagram in bytes. Clients offer no more with EDNS.
pub(super) const DATAGRAM_MAX: usize = 4_096;
/// Codes of answers after which resolvers ask the next server: SERVFAIL, NOTIMP and REFUSED.
const FAILURES: [u8; 3] = [2, 4, 5];

/// The name servers of the machine, with the time at which they were read.
#[derive(Debug, Default)]
pub(crate) struct MachineServers(Mutex<Option<(u64, Vec<SocketAddr>)>>);

impl MachineServers {
    pub(super) fn current(&self) -> Vec<SocketAddr> {
        let (mut known, now_ms) = (self.0.lock(), now_ms());
        known.take_if(|(read_ms, _)| now_ms >= *read_ms + READ_MS);
        known.get_or_insert_with(|| (now_ms, networks::name_servers_of_machine())).1.clone()
    }
}

/// Asks servers in their order, and returns the first useful answer, or else the last failure. `None`: none has
/// answered.
pub(super) async fn ask(
    servers: &[SocketAddr],
    query: &[u8],
    transport: Transport,
) -> Option<Vec<u8>> {
    let (query, mut failure) = (Arc::<[u8]>::from(query), None);
    let asking = async {
        let (mut servers, mut running) = (servers.iter().copied(), JoinSet::new());
        loop {
            if let Some(server) = servers.next() {
                running.spawn(ask_one(server, query.clone(), transport));
            }
            let ended = tokio::select! {
                ended = running.join_next() => ended?,
                () = sleep(NEXT) => continue,
            };
            match ended {
                Ok(Ok(answer)) if FAILURES.contains(&(answer[3] & 0xf)) => failure = Some(answer),
                Ok(Ok(answer)) => return Some(answer),
                Ok(Err(_)) | Err(_) => {}
            }
        }
    };
    let answer = timeout(ANSWER, asking).await;
    answer.ok().flatten().or(failure)
}

/// Returns the answer of one server, which has at least its id and flags.
async fn ask_one(
    server: SocketAddr,
    query: Arc<[u8]>,
    transport: Transport,
) -> io::Result<Vec<u8>> {
    let is_answer = |answer: &[u8]| answer.len() >= 4 && answer.get(..2) == query.get(..2);
    if transport == Transport::Tcp {
        let mut stream = TcpStream::connect(server).await?;
        send(&mut stream, &query).await?;
        let answer = receive(&mut stream).await?;
        return if is_answer(&answer) { Ok(answer) } else { Err(ErrorKind::InvalidData.into()) };
    }
    let any = if server.is_ipv4() { IpAddr::from([0; 4]) } else { IpAddr::from([0; 16]) };
    let socket = UdpSocket::bind((any, 0)).await?; // a new port for each query makes answers hard to forge
    socket.connect(server).await?;
    socket.send(&query).await?;
    let mut answer = vec![0; DATAGRAM_MAX];
    loop {
        let length = socket.recv(&mut answer).await?;
        if is_answer(&answer[..length]) {
            answer.truncate(length);
            return Ok(answer);
        }
    }
}

/// Sends a message over TCP, where its length comes first.
pub(super) async fn send(stream: &mut TcpStream, message: &[u8]) -> io::Result<()> {
    let length = u16::try_from(message.len()).map_err(io::Error::other)?;
    stream.write_all(&[&length.to_be_bytes()[..], message].concat()).await
}

/// Receives a message over TCP.
pub(super) async fn receive(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut message = vec![0; stream.read_u16().await?.into()];
    stream.read_exact(&mut message).await?;
    Ok(message)
}

#[cfg(test)]
mod tests {
    use super::super::answers::tests::query;
    use super::*;

    /// Starts a server that answers with this code, after a datagram with a wrong id. `None`: it never answers.
    async fn server(code: Option<u8>) -> SocketAddr {
        let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let address = socket.local_addr().unwrap();
        tokio::spawn(async move {
            let mut message = [0; 12];
            while let Ok((_, client)) = socket.recv_from(&mut message).await {
                let Some(code) = code else { continue };
                socket.send_to(&[0; 12], client).await.unwrap();
                message[3] = code;
                socket.send_to(&message, client).await.unwrap();
            }
        });
        address
    }

    #[tokio::test]
    async fn next_server_is_asked_if_one_fails_or_is_silent() {
        let (missing, refusing) = (server(Some(3)).await, server(Some(5)).await);
        let (working, silent) = (server(Some(0)).await, server(None).await);
        let closed = SocketAddr::from(([127, 0, 0, 1], 1));
        for (servers, code) in [
            (vec![missing, working], Some(3)),
            (vec![closed, refusing, silent, working], Some(0)),
            (vec![refusing, closed], Some(5)),
            (vec![closed], None),
        ] {
            let answer = ask(&servers, &query("example.org", 1), Transport::Udp).await;
            assert_eq!(answer.map(|answer| answer[3]), code, "{servers:?}");
        }
    }
}
