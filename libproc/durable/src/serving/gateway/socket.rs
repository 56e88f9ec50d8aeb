//! A socket that hyper uses while its connection observes it. Routes get the body type of hyper, which cannot have a
//! time limit, so stalls are noticed here. The socket also counts the output that waits for the client.

use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Sleep, sleep};

use super::frames::Frames;
use crate::methods::memory::{CONNECTION, LARGE, Pool, Reservation, SHORTAGE, STREAM, Use};

/// Maximum size of a read, in bytes. hyper keeps a buffer of up to twice the size for each connection.
const READ_MAX: u64 = 15 << 10;
/// The frame that closes a WebSocket with the code 1001, "going away".
const GOING_AWAY: [u8; 4] = [0x88, 2, 0x03, 0xe9];
/// The frame that closes a WebSocket with the code 1013, "try again later".
const TRY_AGAIN_LATER: [u8; 4] = [0x88, 2, 0x03, 0xf5];
/// Time for which a write may wait while others lack its memory. Because of the buffers of the kernel and of proxies,
/// writes pause for many seconds even if the client reads steadily.
const UNREAD: Duration = Duration::from_secs(60);

/// Number of unsent bytes from which a stream waits. By default, the kernel keeps megabytes for each slow client.
#[cfg(target_os = "linux")]
const UNSENT_MAX: u32 = 4 << 10;

/// Time after which a subscriber that acknowledges nothing counts as disconnected.
#[cfg(target_os = "linux")]
const UNACKNOWLEDGED: Duration = Duration::from_secs(30);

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
    /// Bytes that were read since the connection was opened.
    received: usize,
    /// `None`: input is read regardless of the memory.
    gate: Option<Gate>,
}

/// Stops an upload before a read for which the host lacks memory. After that read it would be too late, because
/// hundreds of uploads can read at the same time.
struct Gate {
    /// Maximum size of the body, in bytes.
    most: usize,
    /// The task that waits to read. `None`: the gate is open.
    stopped: Option<Waker>,
}

/// Keeps a [`Gate`] on a socket until it is dropped.
pub(super) struct Gated<'a>(&'a Socket);

impl Gated<'_> {
    pub(super) fn is_stopped(&self) -> bool {
        self.0.0.lock().gate.as_ref().is_some_and(|it| it.stopped.is_some())
    }
}

impl Drop for Gated<'_> {
    fn drop(&mut self) {
        let gate = self.0.0.lock().gate.take();
        if let Some(reader) = gate.and_then(|it| it.stopped) {
            reader.wake();
        }
    }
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
    /// `None`: the connection is not a WebSocket.
    frames: Option<Frames>,
    /// Size in bytes of the last incoming message so far, and the size up to which growth was checked.
    received: usize,
    most_received: usize,
    /// True for a WebSocket that has not sent a close frame.
    needs_close: bool,
    is_stopping: Box<dyn Fn() -> bool + Send>,
}

impl Shared {
    fn pauses_upload(&self, most: usize) -> bool {
        let peek = || socket2::SockRef::from(&self.stream).peek(&mut [MaybeUninit::uninit()]);
        !self.pool.allows_growth(most) && matches!(peek(), Ok(1..))
    }

    /// Returns true if the gate stops the input. It stays open while the client sends nothing.
    fn stops_input(&mut self, cx: &mut Context<'_>) -> bool {
        let Some(Gate { most, stopped }) = &self.gate else { return false };
        let stops = stopped.is_some() || self.pauses_upload(*most);
        if let Some(gate) = self.gate.as_mut().filter(|_| stops) {
            gate.stopped = Some(cx.waker().clone());
        }
        stops
    }

    /// Closes an upgraded connection whose buffer has grown to `bytes`, if that leaves too little memory.
    fn check_growth(&self, bytes: usize) -> io::Result<()> {
        if self.pool.allows_growth(bytes) {
            return Ok(());
        }
        self.send_close(TRY_AGAIN_LATER);
        Err(abort(
            &self.stream,
            "this host lacks the memory for more large messages: raise its --mem",
        ))
    }

    /// Sends a close frame, if the connection is an open WebSocket and no frame is incomplete.
    fn send_close(&self, frame: [u8; 4]) {
        if self.upgrade.as_ref().is_some_and(|it| it.needs_close) && self.unsent.is_none() {
            // The runtime may have ended, and the client may have disconnected.
            let _ = socket2::SockRef::from(&self.stream).send(&frame);
        }
    }
}

impl Drop for Shared {
    fn drop(&mut self) {
        if self.upgrade.as_ref().is_some_and(|it| (it.is_stopping)()) {
            self.send_close(GOING_AWAY);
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
            received: 0,
            gate: None,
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
        self.0.lock().upgrade = Some(Upgrade {
            largest: LARGE,
            frames: is_websocket.then(Frames::default),
            received: 0,
            most_received: LARGE,
            needs_close: is_websocket,
            is_stopping,
        });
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

    /// Returns the number of bytes that were read so far. It wraps around.
    pub(super) fn received(&self) -> usize {
        self.0.lock().received
    }

    /// Returns true if input waits, and the host lacks the memory for an upload of up to `most` bytes.
    pub(super) fn pauses_upload(&self, most: usize) -> bool {
        self.0.lock().pauses_upload(most)
    }

    /// Stops the input once the host lacks the memory for an upload of up to `most` bytes.
    pub(super) fn gate(&self, most: usize) -> Gated<'_> {
        self.0.lock().gate = Some(Gate { most, stopped: None });
        Gated(self)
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
        let shared = &mut *self.0.lock();
        if shared.stops_input(cx) {
            shared.traffic.is_read_pending = false;
            return Poll::Pending;
        }
        if let Some(upgrade) = &mut shared.upgrade
            && upgrade.received > upgrade.most_received
        {
            upgrade.most_received += LARGE;
            let bytes = upgrade.received;
            shared.check_growth(bytes)?;
        }
        let before = to.filled().len();
        let read = Pin::new(&mut (&mut shared.stream).take(READ_MAX)).poll_read(cx, to);
        let bytes = to.filled().len() - before;
        shared.received = shared.received.wrapping_add(bytes);
        shared.traffic.bytes += bytes;
        shared.traffic.is_read_pending = read.is_pending();
        if let Some(Upgrade { frames: Some(frames), received, .. }) = &mut shared.upgrade {
            *received = frames.read(&to.filled()[before..]);
        }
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
        let shared = &mut *self.0.lock();
        let bytes = data.iter().map(|part| part.len()).sum();
        if shared.upgrade.as_ref().is_some_and(|upgrade| bytes > upgrade.largest) {
            shared.check_growth(bytes)?;
        }
        let Shared { stream, traffic, pool, unsent, upgrade, .. } = shared;
        if let Some(upgrade) = upgrade {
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
                let reason = "the client does not read, and this host needs the memory";
                return Poll::Ready(Err(abort(stream, reason)));
            }
            pause.set(sleep(SHORTAGE));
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

/// Returns the error for a read or a write. Also ends the output, because a route may ignore the error.
fn abort(stream: &TcpStream, reason: &'static str) -> io::Error {
    let _ = socket2::SockRef::from(stream).shutdown(std::net::Shutdown::Write); // the client may have disconnected
    io::Error::new(io::ErrorKind::OutOfMemory, reason)
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt as _;
    use tokio::net::TcpListener;
    use tokio::time::{Instant, timeout};

    use super::super::frames::tests::frame;
    use super::*;
    use crate::methods::memory::Capacity;

    async fn connect() -> (Arc<Pool>, Socket, TcpStream) {
        let pool = Pool::new(Capacity { memory: 1 << 20, sockets: 1, excess: 0 }, None);
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let socket = Socket::new(listener.accept().await.unwrap().0, pool.clone(), Use::Route);
        (pool, socket, client)
    }

    #[tokio::test(start_paused = true)]
    async fn unread_response_ends_after_a_minute_only_if_others_need_its_memory() {
        for is_needed in [false, true] {
            let (pool, mut socket, _client) = connect().await;
            let (response, began) = (vec![0; 64 << 20], Instant::now());
            let written = tokio::select! {
                biased;
                written = timeout(10 * UNREAD, socket.write_all(&response)) => written,
                _ = pool.reserve(Use::Handling, || 1 << 20), if is_needed => panic!("the pool is full"),
            };
            assert_eq!(matches!(written, Ok(Err(_))), is_needed);
            assert!(began.elapsed() >= Duration::from_secs(60));
        }
    }

    #[tokio::test]
    async fn only_a_growing_message_closes_a_websocket_when_memory_is_critical() {
        for is_read in [false, true] {
            let (pool, mut socket, mut client) = connect().await;
            pool.pretend_critical();
            socket.upgrade(true, || false);
            for _ in 0..100 {
                let mut message = frame(0x82, 1000);
                client.write_all(&message).await.unwrap();
                socket.read_exact(&mut message).await.unwrap();
            }
            socket.write_u8(0).await.unwrap();
            let mut message = frame(0x82, 2 * LARGE);
            client.write_all(&message).await.unwrap();
            let error = match is_read {
                true => socket.read_exact(&mut message).await.unwrap_err(),
                false => socket.write_all(&message).await.unwrap_err(),
            };
            assert_eq!(error.kind(), io::ErrorKind::OutOfMemory);
            client.read_to_end(&mut message).await.unwrap();
            assert!(message.ends_with(&TRY_AGAIN_LATER));
        }
    }
}
