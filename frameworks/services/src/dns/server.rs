//! Sockets of the DNS server.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use dns_message::Transport;
use sdk::Remote;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::sync::{Semaphore, watch};

use super::answer::answer;
use super::zone::Zone;
use crate::scheduler::ServiceScheduler;

/// Maximum size of a query, in bytes.
const QUESTION_MAX: usize = 4_096;
/// Maximum number of TCP connections.
const CONNECTIONS_MAX: usize = 64;
/// Time after which an idle connection is closed.
const SILENCE: Duration = Duration::from_secs(10);
/// Minimum time between two updates of the zone.
const SPACING: Duration = Duration::from_millis(50);
/// Maximum number of free TCP ports to try. Each of them can be in use over UDP.
const PORTS_TRIED_MAX: usize = 100;

/// A DNS server with open sockets, which does not answer yet.
#[derive(Debug)]
pub struct Server {
    udp: UdpSocket,
    tcp: TcpListener,
    domain: String,
}

type Zones = watch::Receiver<Arc<Zone>>;

impl Server {
    /// Opens the sockets, over UDP and TCP. Port 0 chooses a free one.
    ///
    /// # Errors
    /// Fails if the port is in use or needs more privileges.
    pub async fn bind(address: SocketAddr, domain: &str) -> io::Result<Server> {
        let tcp = TcpListener::bind(address).await?;
        let (tcp, udp) = with_udp(tcp, address).await?;
        Ok(Server { udp, tcp, domain: domain.trim_matches('.').to_lowercase() })
    }

    /// Returns the address of the server.
    ///
    /// # Errors
    /// Fails if the operating system does not report it.
    pub fn address(&self) -> io::Result<SocketAddr> {
        self.udp.local_addr()
    }

    /// Answers queries until the scheduler exits.
    pub async fn run(self, scheduler: Remote<ServiceScheduler>) {
        let Server { udp, tcp, domain } = self;
        let (teller, zones) = watch::channel(Arc::new(Zone::default()));
        tokio::select! {
            () = keep_up(scheduler, domain, teller) => {}
            () = datagrams(udp, zones.clone()) => {}
            () = connections(tcp, zones) => {}
        }
    }
}

/// Opens the port of `tcp` over UDP. If it is in use there, and `address` has port 0, opens other ports until one is
/// free over both.
async fn with_udp(
    mut tcp: TcpListener,
    address: SocketAddr,
) -> io::Result<(TcpListener, UdpSocket)> {
    // Stay open, so that none of them is chosen again.
    let mut unsuitable = Vec::new();
    loop {
        match UdpSocket::bind(tcp.local_addr()?).await {
            Ok(udp) => return Ok((tcp, udp)),
            Err(error)
                if error.kind() == io::ErrorKind::AddrInUse
                    && address.port() == 0
                    && unsuitable.len() < PORTS_TRIED_MAX =>
            {
                unsuitable.push(tcp);
                tcp = TcpListener::bind(address).await?;
            }
            Err(error) => return Err(error),
        }
    }
}

/// Updates the zone after each event.
async fn keep_up(
    scheduler: Remote<ServiceScheduler>,
    domain: String,
    teller: watch::Sender<Arc<Zone>>,
) {
    let Some(mut news) = scheduler.ask(|scheduler, _| scheduler.journal().watch()).await else {
        return;
    };
    loop {
        news.mark_unchanged();
        let domain = domain.clone();
        let Some(zone) = scheduler.ask(move |scheduler, _| Zone::of(scheduler, &domain)).await
        else {
            return;
        };
        teller.send_replace(Arc::new(zone));
        if news.changed().await.is_err() {
            return;
        }
        tokio::time::sleep(SPACING).await;
    }
}

async fn datagrams(socket: UdpSocket, zones: Zones) {
    let mut question = vec![0; QUESTION_MAX];
    loop {
        // errors concern a single client
        let Ok((length, from)) = socket.recv_from(&mut question).await else {
            continue;
        };
        let zone = zones.borrow().clone();
        if let Some(bytes) = answer(&zone, &question[..length], Transport::Udp) {
            let _ = socket.send_to(&bytes, from).await; // the client may be unreachable
        }
    }
}

async fn connections(listener: TcpListener, zones: Zones) {
    let free = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    loop {
        let Ok(permit) = free.clone().acquire_owned().await else {
            return;
        };
        let Ok((stream, _)) = listener.accept().await else {
            tokio::time::sleep(SPACING).await; // out of file descriptors
            continue;
        };
        let zones = zones.clone();
        tokio::spawn(async move {
            let talk = talk(stream, zones);
            drop(talk.await); // an error ends only this connection
            drop(permit);
        });
    }
}

async fn talk(mut stream: TcpStream, zones: Zones) -> io::Result<()> {
    loop {
        let read = async {
            let length = usize::from(stream.read_u16().await?);
            if length > QUESTION_MAX {
                return Err(io::ErrorKind::InvalidData.into());
            }
            let mut question = vec![0; length];
            stream.read_exact(&mut question).await?;
            Ok::<_, io::Error>(question)
        };
        let question = tokio::time::timeout(SILENCE, read).await??;
        let zone = zones.borrow().clone();
        let Some(bytes) = answer(&zone, &question, Transport::Tcp) else {
            return Ok(());
        };
        let Ok(length) = u16::try_from(bytes.len()) else {
            return Ok(());
        };
        let write = async {
            stream.write_u16(length).await?;
            stream.write_all(&bytes).await
        };
        tokio::time::timeout(SILENCE, write).await??;
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    #[tokio::test]
    async fn port_in_use_over_udp_is_not_chosen() {
        let any = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        let first = TcpListener::bind(any).await.unwrap();
        let (first, used_udp) = with_udp(first, any).await.unwrap();
        let used = used_udp.local_addr().unwrap();
        let (tcp, udp) = with_udp(first, any).await.unwrap();
        assert_ne!(udp.local_addr().unwrap(), used);
        assert_eq!(udp.local_addr().unwrap(), tcp.local_addr().unwrap());
        let refused = with_udp(tcp, udp.local_addr().unwrap()).await.unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::AddrInUse);
    }
}
