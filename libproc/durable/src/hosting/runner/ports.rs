//! The free and the published ports of tasks without a cluster.

use std::io;
use std::net::Ipv4Addr;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use small_code::{SortedMap, SortedSet};
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::sleep;

/// The first port of fakes, as on an agent.
const FIRST_FAKE: u16 = 31000;
/// Maximum number of tries to get a port that no task has. The system also offers those that are not bound yet.
const TRIES_MAX: usize = 100;
/// Pause after a connection could not be accepted, for example without a free file descriptor.
const ACCEPT_RETRY: Duration = Duration::from_millis(100);

/// A published port. Its lock is fair, so the ready tasks accept connections in turn.
pub(super) type Published = tokio::sync::Mutex<TcpListener>;

#[derive(Default)]
pub(super) struct Ports {
    taken: Mutex<SortedSet<u16>>,
    published: Mutex<SortedMap<u16, Weak<Published>>>,
}

/// Ports that no other attempt gets until this is dropped.
pub(super) struct Taken<'a> {
    from: &'a Ports,
    pub(super) numbers: Vec<u16>,
}

impl Drop for Taken<'_> {
    fn drop(&mut self) {
        let mut taken = self.from.taken.lock();
        self.numbers.iter().for_each(|port| _ = taken.remove(port));
    }
}

fn bind(port: u16) -> io::Result<std::net::TcpListener> {
    std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, port))
}

impl Ports {
    pub(super) fn take(&self, count: usize, is_fake: bool) -> io::Result<Taken<'_>> {
        let (mut fakes, mut taken) = (FIRST_FAKE..=u16::MAX, Taken { from: self, numbers: vec![] });
        let take = |port: &u16| self.taken.lock().insert(*port);
        for _ in 0..count {
            let mut free =
                (0..TRIES_MAX).filter_map(|_| Some(bind(0).ok()?.local_addr().ok()?.port()));
            let port = if is_fake { fakes.find(take) } else { free.find(take) };
            taken
                .numbers
                .push(port.ok_or_else(|| io::Error::other("the machine has no free port"))?);
        }
        Ok(taken)
    }

    /// Listens on a port of the loopback interface, until the last of its attempts has dropped the result.
    pub(super) fn publish(&self, port: u16) -> io::Result<Arc<Published>> {
        let mut published = self.published.lock();
        if let Some(listener) = published.get(&port).and_then(Weak::upgrade) {
            return Ok(listener);
        }
        let listener = bind(port).map_err(|error| {
            let problem = match error.kind() {
                io::ErrorKind::AddrInUse => "is in use, by this program or another one".to_owned(),
                _ => format!("cannot be published: {error}"),
            };
            io::Error::new(error.kind(), format!("the port {port} {problem}: choose another port"))
        })?;
        listener.set_nonblocking(true)?;
        let listener = Arc::new(Published::new(listener.try_into()?));
        published.insert(port, Arc::downgrade(&listener));
        Ok(listener)
    }
}

/// Keeps forwarding connections to the port of a task. Open connections outlast the future.
pub(super) async fn forward(published: &Published, port: u16) {
    loop {
        let Ok((mut client, _)) = published.lock().await.accept().await else {
            sleep(ACCEPT_RETRY).await;
            continue;
        };
        // After an error, the client sees its connection close.
        tokio::spawn(async move {
            let mut task = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await?;
            client.set_nodelay(true).and(task.set_nodelay(true))?;
            copy_bidirectional(&mut client, &mut task).await
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn tasks_share_a_published_port_until_the_last_one_ends() {
        let (ports, [address]) = (Ports::default(), test_rig::ports::addresses());
        let published = [(); 2].map(|()| ports.publish(address.port()).unwrap());
        let task = async |published: &Published| {
            let own = TcpListener::bind("127.0.0.1:0").await.unwrap();
            tokio::select! {
                () = forward(published, own.local_addr().unwrap().port()) => {}
                _ = own.accept() => {}
            }
        };
        let connect = || TcpStream::connect((Ipv4Addr::LOCALHOST, address.port()));
        let _ = tokio::join!(task(&published[0]), task(&published[1]), connect(), connect());
        let publish_elsewhere = || Ports::default().publish(address.port());
        assert!(publish_elsewhere().unwrap_err().to_string().contains("choose another"));
        drop(published);
        publish_elsewhere().unwrap();
    }
}
