//! A socket that hyper uses while its connection observes it. Routes get the body type of hyper, which cannot have a
//! time limit, so stalls are noticed here. The socket also counts the output that waits for the client.

use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Sleep, sleep};

use crate::methods::memory::{CONNECTION, LARGE, Pool, Reservation, STREAM, UNREAD, Use};

/// Maximum size of a read, in bytes. hyper keeps a buffer of up to twice the size for each connection.
const READ_MAX: u64 = 15 << 10;
/// The frame that closes a WebSocket with the code 1001, "going away".
const GOING_AWAY: [u8; 4] = [0x88, 2, 0x03, 0xe9];

/// Number of unsent bytes from which a stream waits. By default, the kernel keeps megabytes for each slow client.
#[cfg(target_os = "linux")]
const UNSENT_MAX: u32 = 4 << 10;

/// Time after which a subscriber that acknowledges nothing counts as disconnected.
#[cfg(target_os = "linux")]
const UNACKNOWLEDGED: std::time::Duration = std::time::Duration::from_secs(30);

/// Clones share the socket, and must be polled by the same task.
#[derive(Clone)]
pub(super) struct Socket(Arc<Mutex<Shared>>);

struct Shared {
    stream: TcpStream,
    traffic: Traffic,
    pool: Arc<Pool>,
    counted: Reservation,
    /// `None`: the last write was complete.
    unsent: Option<Unsent>,
    /// `None`: the connection was not upgraded.
    upgrade: Option<Upgrade>,
}

/// Output that waits for the client. Its buffer is freed only when all of it is sent.
struct Unsent {
    bytes: usize,
    _counted: Reservation,
    /// Runs while the client reads nothing. `None`: the last write has made progress.
    pause: Option<Pin<Box<Sleep>>>,
}

struct Upgrade {
    /// Size of the largest write in bytes. The buffer of a WebSocket never shrinks.
    largest: usize,
    /// True for a WebSocket that has not sent a close frame.
    needs_close: bool,
    is_stopping: Box<dyn Fn() -> bool + Send>,
}

impl Drop for Shared {
    fn drop(&mut self) {
        let is_due = self.upgrade.as_ref().is_some_and(|it| it.needs_close && (it.is_stopping)());
        if is_due && self.unsent.is_none() {
            // The runtime may have ended, and the client may have disconnected.
            let _ = socket2::SockRef::from(&self.stream).send(&GOING_AWAY);
        }
    }
}

/// Counts a connection as long-lived until it is dropped.
pub(super) struct LongLived(Socket);

impl Drop for LongLived {
    fn drop(&mut self) {
        self.0.count_as(Use::Route, CONNECTION);
    }
}

#[derive(Default)]
pub(super) struct Traffic {
    /// Number of bytes that were read or written.
    pub(super) bytes: usize,
    /// True if the last read, or the last write, had to wait for the client.
    pub(super) is_read_pending: bool,
    pub(super) is_write_pending: bool,
}

impl Socket {
    pub(super) fn new(stream: TcpStream, pool: Arc<Pool>, purpose: Use) -> Socket {
        let _ = stream.set_nodelay(true); // fails only if the client has disconnected
        Socket(Arc::new(Mutex::new(Shared {
            stream,
            traffic: Traffic::default(),
            counted: pool.count(purpose, CONNECTION),
            pool,
            unsent: None,
            upgrade: None,
        })))
    }

    fn count_as(&self, purpose: Use, bytes: usize) {
        let Shared { pool, counted, .. } = &mut *self.0.lock();
        *counted = pool.count(purpose, bytes);
    }

    pub(super) fn long_lived(&self, bytes: usize) -> LongLived {
        self.count_as(Use::LongLived, bytes);
        LongLived(self.clone())
    }

    /// Prepares the socket for a route that takes it over. A WebSocket that is dropped while the host `is_stopping`
    /// sends a close frame.
    pub(super) fn upgrade(
        &self,
        is_websocket: bool,
        is_stopping: impl Fn() -> bool + Send + 'static,
    ) {
        self.count_as(Use::LongLived, STREAM);
        self.limit_unsent();
        let is_stopping = Box::new(is_stopping);
        self.0.lock().upgrade =
            Some(Upgrade { largest: LARGE, needs_close: is_websocket, is_stopping });
    }

    /// Limits the memory that the kernel needs for a client that does not read.
    pub(super) fn limit_unsent(&self) {
        // The connection also works without this option.
        #[cfg(target_os = "linux")]
        let _ = socket2::SockRef::from(&self.0.lock().stream).set_tcp_notsent_lowat(UNSENT_MAX);
    }

    /// Closes the connection when sent data is not acknowledged in time. By default, that takes a quarter of an hour.
    pub(super) fn expect_acknowledgements(&self) {
        #[cfg(target_os = "linux")]
        let _ = socket2::SockRef::from(&self.0.lock().stream)
            .set_tcp_user_timeout(Some(UNACKNOWLEDGED));
    }

    pub(super) fn traffic(&self) -> MappedMutexGuard<'_, Traffic> {
        MutexGuard::map(self.0.lock(), |shared| &mut shared.traffic)
    }

    /// Completes when the client has closed its side, and all its data was read.
    pub(super) async fn end_of_input(&self) {
        poll_fn(|cx| match self.0.lock().stream.poll_peek(cx, &mut ReadBuf::new(&mut [0])) {
            Poll::Ready(Ok(0) | Err(_)) => Poll::Ready(()),
            Poll::Ready(Ok(_)) | Poll::Pending => Poll::Pending,
        })
        .await;
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        to: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Shared { stream, traffic, .. } = &mut *self.0.lock();
        let before = to.filled().len();
        let read = Pin::new(&mut stream.take(READ_MAX)).poll_read(cx, to);
        traffic.bytes += to.filled().len() - before;
        traffic.is_read_pending = read.is_pending();
        read
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(data)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        data: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let Shared { stream, traffic, pool, unsent, upgrade, .. } = &mut *self.0.lock();
        let bytes = data.iter().map(|part| part.len()).sum();
        if let Some(upgrade) = upgrade {
            if bytes > upgrade.largest && pool.is_critical(bytes) {
                return abort(
                    stream,
                    "this host lacks the memory for more large messages: raise its --mem",
                );
            }
            upgrade.largest = upgrade.largest.max(bytes);
            let first = data.first().and_then(|part| part.first());
            upgrade.needs_close &= unsent.is_some() || first != GOING_AWAY.first();
        }
        let written = Pin::new(&mut *stream).poll_write_vectored(cx, data)?;
        traffic.is_write_pending = written.is_pending();
        if let Poll::Ready(sent) = written {
            traffic.bytes += sent;
            if sent == bytes {
                *unsent = None;
                return written.map(Ok);
            }
        }
        let pause = unsent.take_if(|it| it.bytes < bytes).and_then(|it| it.pause);
        let Unsent { pause, .. } = unsent.get_or_insert_with(|| Unsent {
            bytes,
            _counted: pool.count(Use::Output, bytes),
            pause,
        });
        if written.is_ready() {
            *pause = None;
            return written.map(Ok);
        }
        let pause = pause.get_or_insert_with(|| Box::pin(sleep(UNREAD)));
        while pause.as_mut().poll(cx).is_ready() {
            if pool.is_clogged() {
                return abort(stream, "the client does not read, and this host needs the memory");
            }
            pause.set(sleep(UNREAD));
        }
        Poll::Pending
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0.lock().stream).poll_shutdown(cx)
    }
}

/// Fails a write. Also ends the output, because a route may ignore the error.
fn abort(stream: &TcpStream, reason: &'static str) -> Poll<io::Result<usize>> {
    let _ = socket2::SockRef::from(stream).shutdown(std::net::Shutdown::Write); // the client may have disconnected
    Poll::Ready(Err(io::Error::new(io::ErrorKind::OutOfMemory, reason)))
}
