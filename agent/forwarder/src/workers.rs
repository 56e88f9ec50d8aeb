//! The threads that serve connections, and the choice of a thread for each new connection.
//!
//! A connection stays on the thread that has accepted it, unless that thread has many more than another one. Otherwise
//! one thread would serve all connections that a client opens at once, for as long as they stay open.

use std::io;
use std::sync::Arc;
use std::thread;

use tokio::net::TcpStream;
use tokio::runtime::{Builder, Handle};

/// Maximum number of threads. More do not help, because the kernel does most of the work.
const THREADS_MAX: usize = 4;
/// Number of connections that a thread may have more than another one. Moving a connection costs three system calls.
const SURPLUS_MAX: usize = 8;

/// The threads that serve connections.
#[derive(Debug, Clone)]
pub(crate) struct Workers(Arc<[Worker]>);

#[derive(Debug)]
struct Worker {
    runtime: Handle,
    /// Each connection of the thread holds a clone.
    token: Arc<()>,
}

impl Worker {
    fn connections(&self) -> usize {
        Arc::strong_count(&self.token) - 1
    }
}

/// Decides whether the file descriptors of this process leave room for another long response of a host.
#[derive(Debug, Clone)]
pub(crate) struct Room {
    workers: Workers,
    /// Number of connections from which long responses are refused.
    crowded: usize,
}

impl Room {
    /// Each connection needs two of the `files`. Long responses leave an eighth to calls and to other services.
    pub(crate) fn new(workers: Workers, files: usize) -> Room {
        let connections = files / 2;
        Room { workers, crowded: connections - connections / 8 }
    }

    pub(crate) fn is_crowded(&self) -> bool {
        self.workers.connections() >= self.crowded
    }
}

impl Workers {
    /// Starts a thread for each core. Each has a runtime of its own.
    pub(crate) fn start() -> io::Result<Workers> {
        let cores = thread::available_parallelism().map_or(1, usize::from);
        Workers::start_threads(cores.min(THREADS_MAX))
    }

    fn start_threads(count: usize) -> io::Result<Workers> {
        let mut workers = Vec::new();
        for number in 0..count {
            let runtime = Builder::new_current_thread().enable_all().build()?;
            workers.push(Worker { runtime: runtime.handle().clone(), token: Arc::default() });
            let thread = thread::Builder::new().name(format!("forward-{number}"));
            thread.spawn(move || runtime.block_on(std::future::pending::<()>()))?;
        }
        Ok(Workers(workers.into()))
    }

    /// Returns the runtimes of all threads, in the order of their numbers.
    pub(crate) fn runtimes(&self) -> impl Iterator<Item = &Handle> {
        self.0.iter().map(|worker| &worker.runtime)
    }

    /// Returns the number of connections of all threads.
    pub(crate) fn connections(&self) -> usize {
        self.0.iter().map(Worker::connections).sum()
    }

    /// Calls `serve` on one of the threads, for a connection that the thread `own` has accepted.
    pub(crate) fn serve<F: Future<Output = ()> + Send + 'static>(
        &self,
        own: usize,
        stream: TcpStream,
        serve: impl FnOnce(TcpStream) -> F + Send + 'static,
    ) {
        let own = &self.0[own];
        let least = self.0.iter().min_by_key(|worker| worker.connections());
        match least.filter(|least| own.connections() >= least.connections() + SURPLUS_MAX) {
            None => {
                let token = own.token.clone();
                own.runtime.spawn(async move {
                    serve(stream).await;
                    drop(token);
                });
            }
            Some(other) => {
                let (token, stream) = (other.token.clone(), stream.into_std());
                other.runtime.spawn(async move {
                    // Fails only if the kernel is out of memory.
                    if let Ok(stream) = stream.and_then(TcpStream::from_std) {
                        serve(stream).await;
                    }
                    drop(token);
                });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn connections_that_one_thread_accepts_are_spread_over_all() {
        let workers = Workers::start_threads(2).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let (mut clients, mut by_thread) = (Vec::new(), HashMap::new());
        for count in 1..=3 * SURPLUS_MAX {
            let mut client = TcpStream::connect(address).await.unwrap();
            let (stream, _) = listener.accept().await.unwrap();
            workers.serve(0, stream, |mut stream| async move {
                let number = thread::current().name().unwrap().bytes().last().unwrap();
                stream.write_u8(number).await.unwrap();
                let _ = stream.read_u8().await; // until the client closes the connection
            });
            assert_eq!(workers.connections(), count);
            let number = client.read_u8().await.unwrap();
            *by_thread.entry(number).or_insert(0) += 1;
            clients.push(client);
        }
        let expected = [(b'0', 2 * SURPLUS_MAX), (b'1', SURPLUS_MAX)];
        assert_eq!(by_thread, HashMap::from(expected));
        drop(clients);
        while workers.connections() > 0 {
            tokio::task::yield_now().await;
        }
    }
}
