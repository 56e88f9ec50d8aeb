//! Copies data between a client and an instance.
//!
//! A connection holds no buffer while it is idle: all connections of a thread share one. The kernel moves large streams
//! from one socket to the other, without copying them to this process (`splice`).

use std::cell::RefCell;
use std::future::{pending, poll_fn};
use std::io;
use std::pin::Pin;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rustix::net::sockopt::set_socket_linger;
use rustix::pipe::{PipeFlags, SpliceFlags, fcntl_setpipe_size, pipe_with, splice};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _, DuplexStream, Interest, ReadBuf};
use tokio::net::{TcpStream, tcp};
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsStream;

use crate::frames::Framed;
use crate::http::{Exchanges, Method};
use crate::instances::Open;
use crate::targets::Chosen;
use crate::workers::Room;

/// Size of the buffer of each thread, in bytes.
const BUFFER: usize = 64 << 10;
/// Number of consecutive reads that fill the buffer, after which a stream counts as large.
const FULL_READS: u32 = 4;
/// Size of the pipe through which the kernel moves large streams, in bytes.
const PIPE: usize = 1 << 20;
/// Pause after which a large stream gives up its pipe.
const PAUSE: Duration = Duration::from_millis(200);
/// Maximum time from the first to the last byte of a host's response, while the forwarder is crowded.
const CROWDED_RESPONSE: Duration = Duration::from_secs(1);

thread_local! {
    static SHARED: RefCell<Box<[u8]>> = RefCell::new(vec![0; BUFFER].into());
}

/// Returns the time since the start of the process, in milliseconds.
pub(crate) fn now_ms() -> u64 {
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    START.elapsed().as_millis() as u64
}

/// An encrypted connection to another forwarder.
pub(crate) type Tls = Box<TlsStream<TcpStream>>;

/// One end of a forwarded connection.
#[derive(Debug)]
pub(crate) enum Link {
    /// A client, a program, or another forwarder.
    Tcp(TcpStream),
    /// Another forwarder. The connection can serve several clients, one after another.
    Tls(Framed<Tls>),
    /// A tunnel for datagrams to an instance on this machine.
    Tunnel(DuplexStream),
}

/// Why a connection stops before both sides have closed it.
#[derive(Debug)]
pub(crate) enum Stop {
    /// One of the sides has failed.
    Failed,
    /// The instance is ending or lost, and the client has sent this new request, which another instance can answer.
    Moved(Vec<u8>),
    /// A host or an ending instance has closed the connection between two requests. The client does not know that.
    Closed,
    /// A host has begun a long response to `GET`, and this forwarder is crowded. The client has received nothing.
    Crowded,
}

impl From<io::Error> for Stop {
    fn from(_: io::Error) -> Stop {
        Stop::Failed
    }
}

/// The side that sends data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Sender {
    Client,
    Server,
}

/// Follows a connection to an instance.
#[derive(Debug, Default)]
pub(crate) struct Watch {
    /// `None`: the instance is on another machine.
    open: Option<Open>,
    /// `None`: another forwarder has chosen the instance.
    pub(crate) chosen: Option<Chosen>,
    /// Whether the instance is a host of a deployed program.
    pub(crate) is_host: bool,
    /// `None`: responses are not limited.
    room: Option<Room>,
    /// Number of the request whose response has just got the limit [`CROWDED_RESPONSE`]. 0: there is no such request.
    limited: AtomicU64,
    exchanges: Mutex<Exchanges>,
}

impl Watch {
    pub(crate) fn new(open: Option<Open>, is_host: bool, room: &Room) -> Watch {
        let exchanges = if is_host { Exchanges::from_start() } else { Exchanges::default() };
        let room = is_host.then(|| room.clone());
        Watch {
            open,
            chosen: None,
            is_host,
            room,
            limited: AtomicU64::new(0),
            exchanges: Mutex::new(exchanges),
        }
    }

    fn is_draining(&self) -> bool {
        self.open.as_ref().is_some_and(Open::is_draining)
    }

    /// Returns whether this data of the client begins a request that another instance has to answer.
    fn must_move(&self, exchanges: &Exchanges, data: &[u8]) -> bool {
        if !self.is_host {
            return exchanges.is_next_request(data);
        }
        let is_outdated = self.chosen.as_ref().is_some_and(|it| it.target.is_outdated());
        exchanges.is_between() && (is_outdated || self.is_draining())
    }

    /// Follows the request with which the connection has moved to this instance.
    pub(crate) fn begin_with(&self, request: &[u8]) {
        if self.is_host {
            self.exchanges.lock().client(request);
        }
    }

    /// Completes when the client waits for a host whose machine is lost.
    async fn lost(&self) {
        let is_monitored = self.is_host && self.open.is_none();
        let Some(chosen) = self.chosen.as_ref().filter(|_| is_monitored) else {
            return pending().await;
        };
        loop {
            chosen.target.losses.notified().await;
            if !self.exchanges.lock().is_between() {
                return;
            }
        }
    }

    /// Completes when a response has exceeded its limit. Must be polled after each read from the server.
    async fn overdue(&self) {
        loop {
            let request = poll_fn(|_| match self.limited.swap(0, Relaxed) {
                0 => Poll::Pending,
                request => Poll::Ready(request),
            });
            let request = request.await;
            sleep(CROWDED_RESPONSE).await;
            if self.exchanges.lock().current() == Some(request) {
                return;
            }
        }
    }

    /// Follows data that was received, before it is sent on.
    fn received(&self, from: Sender, data: &[u8]) -> Result<(), Stop> {
        self.follow(from, |exchanges| {
            match from {
                Sender::Client if self.must_move(exchanges, data) => {
                    return Err(Stop::Moved(data.to_vec()));
                }
                Sender::Client => exchanges.client(data),
                Sender::Server => {
                    let is_crowded = self.room.as_ref().is_some_and(Room::is_crowded);
                    match is_crowded.then(|| exchanges.begins_long_response(data)).flatten() {
                        Some(Method::Get) => return Err(Stop::Crowded),
                        Some(Method::Other) => {
                            self.limited.store(exchanges.current().unwrap_or(0), Relaxed)
                        }
                        None => {}
                    }
                    exchanges.server(data);
                }
            }
            Ok(())
        })
    }

    /// Follows data that the kernel has moved.
    fn moved(&self, from: Sender, count: usize) -> Result<(), Stop> {
        self.follow(from, |exchanges| {
            match from {
                Sender::Client => exchanges.client_bytes(count as u64),
                Sender::Server => exchanges.server_bytes(count as u64),
            }
            Ok(())
        })
    }

    fn follow(
        &self,
        from: Sender,
        see: impl FnOnce(&mut Exchanges) -> Result<(), Stop>,
    ) -> Result<(), Stop> {
        if self.open.is_none() && !self.is_host {
            return Ok(());
        }
        let (now_ms, is_draining, mut is_between) = (now_ms(), self.is_draining(), false);
        if self.is_host || is_draining {
            let mut exchanges = self.exchanges.lock();
            if is_draining {
                exchanges.resume_once();
            }
            see(&mut exchanges)?;
            is_between = exchanges.is_between();
        }
        if let Some(open) = &self.open {
            open.touch(now_ms, is_between);
        }
        if let (Some(chosen), Sender::Client) = (&self.chosen, from) {
            chosen.touch(now_ms);
        }
        Ok(())
    }

    /// Follows the end of the data from one side.
    fn ended(&self, from: Sender) -> Result<(), Stop> {
        let mut exchanges = self.exchanges.lock();
        match from {
            Sender::Client => exchanges.client_ended(),
            Sender::Server if exchanges.is_between() => return Err(Stop::Closed),
            Sender::Server => {}
        }
        Ok(())
    }
}

/// Copies data in both directions until both sides have closed the connection. If one side fails, the other one is
/// reset when it is dropped, so that it does not take a part of the data for the whole.
pub(crate) async fn relay(client: &mut Link, server: &mut Link, watch: &Watch) -> Result<(), Stop> {
    // For the client and the server: true once it was sent the end of its data.
    let mut is_complete = [false; 2];
    let result = match (&mut *client, &mut *server) {
        (Link::Tcp(client), Link::Tcp(server)) => {
            copy_both(client.split(), server.split(), watch, &mut is_complete).await
        }
        (client, server) => {
            let (client, server) = (tokio::io::split(client), tokio::io::split(server));
            copy_both(client, server, watch, &mut is_complete).await
        }
    };
    if let Err(Stop::Failed) = result {
        // Another forwarder with TLS notices the missing end of the frames.
        for (link, is_complete) in [client, server].into_iter().zip(is_complete) {
            if let (Link::Tcp(stream), false) = (link, is_complete) {
                let _ = set_socket_linger(&*stream, Some(Duration::ZERO)); // fails only if it has ended
            }
        }
    }
    result
}

async fn copy_both<R, W>(
    (from_client, to_client): (R, W),
    (from_server, to_server): (R, W),
    watch: &Watch,
    [client_is_complete, server_is_complete]: &mut [bool; 2],
) -> Result<(), Stop>
where
    R: AsyncRead + Half + Unpin,
    W: AsyncWrite + Half + Unpin,
{
    let requests = async {
        let copied = copy(from_client, to_server, Sender::Client, watch).await;
        copied.map(|()| *server_is_complete = true)
    };
    let responses = async {
        let copied = tokio::select! {
            biased;
            copied = copy(from_server, to_client, Sender::Server, watch) => copied,
            () = watch.lost() => Err(Stop::Failed),
            () = watch.overdue() => Err(Stop::Failed),
        };
        copied.map(|()| *client_is_complete = true)
    };
    tokio::try_join!(requests, responses).map(drop)
}

/// One direction of a connection.
trait Half {
    /// Returns the socket, if its data is not encrypted.
    fn socket(&self) -> Option<&TcpStream>;
}

impl Half for tcp::ReadHalf<'_> {
    fn socket(&self) -> Option<&TcpStream> {
        Some(self.as_ref())
    }
}

impl Half for tcp::WriteHalf<'_> {
    fn socket(&self) -> Option<&TcpStream> {
        Some(self.as_ref())
    }
}

impl<T> Half for tokio::io::ReadHalf<T> {
    fn socket(&self) -> Option<&TcpStream> {
        None
    }
}

impl<T> Half for tokio::io::WriteHalf<T> {
    fn socket(&self) -> Option<&TcpStream> {
        None
    }
}

/// Copies data from one side to the other, and then closes this direction.
async fn copy<R, W>(mut from: R, mut to: W, side: Sender, watch: &Watch) -> Result<(), Stop>
where
    R: AsyncRead + Half + Unpin,
    W: AsyncWrite + Half + Unpin,
{
    let mut full_reads = 0;
    loop {
        let (count, rest) = pass(&mut from, &mut to, side, watch).await?;
        if count == 0 {
            break;
        }
        if !rest.is_empty() {
            to.write_all(&rest).await?;
        }
        to.flush().await?;
        full_reads = if count == BUFFER { full_reads + 1 } else { 0 };
        if full_reads >= FULL_READS
            && let (Some(from), Some(to)) = (from.socket(), to.socket())
        {
            full_reads = 0;
            if move_stream(from, to, side, watch).await? == Moved::All {
                break;
            }
        }
    }
    watch.ended(side)?;
    to.shutdown().await?;
    Ok(())
}

/// Waits for data, and sends as much as possible at once. Returns the length of the data, and what is left of it. The
/// length is 0 at the end of the stream.
async fn pass<R, W>(
    from: &mut R,
    to: &mut W,
    side: Sender,
    watch: &Watch,
) -> Result<(usize, Vec<u8>), Stop>
where
    R: AsyncRead + Unpin,
    W: AsyncWrite + Unpin,
{
    poll_fn(|cx| {
        SHARED.with_borrow_mut(|buffer| {
            let mut buffer = ReadBuf::new(buffer);
            ready!(Pin::new(&mut *from).poll_read(cx, &mut buffer))?;
            let data = buffer.filled();
            if data.is_empty() {
                return Poll::Ready(Ok((0, Vec::new())));
            }
            watch.received(side, data)?;
            let sent = match Pin::new(&mut *to).poll_write(cx, data) {
                Poll::Ready(sent) => sent?,
                Poll::Pending => 0,
            };
            Poll::Ready(Ok((data.len(), data[sent..].to_vec())))
        })
    })
    .await
}

/// How much of a large stream the kernel has moved.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Moved {
    /// Everything: the stream has ended.
    All,
    /// The stream pauses.
    Part,
}

/// Lets the kernel move data from one socket to another, until the stream ends or pauses.
async fn move_stream(
    from: &TcpStream,
    to: &TcpStream,
    side: Sender,
    watch: &Watch,
) -> Result<Moved, Stop> {
    let Ok((output, input)) = pipe_with(PipeFlags::NONBLOCK | PipeFlags::CLOEXEC) else {
        return Ok(Moved::Part); // no free file descriptors
    };
    let _ = fcntl_setpipe_size(&input, PIPE); // the kernel limits the total size of pipes for each user
    let flags = SpliceFlags::MOVE | SpliceFlags::NONBLOCK;
    loop {
        let receive = || Ok(splice(from, None, &input, None, PIPE, flags)?);
        let received = timeout(PAUSE, from.async_io(Interest::READABLE, receive)).await;
        let Ok(received) = received else {
            return Ok(Moved::Part);
        };
        let mut left = received?;
        if left == 0 {
            return Ok(Moved::All);
        }
        watch.moved(side, left)?;
        while left > 0 {
            let send = || Ok(splice(&output, None, to, None, left, flags)?);
            left -= to.async_io(Interest::WRITABLE, send).await?;
        }
    }
}

/// Waits for the next data of a client. `None`: it has closed the connection.
pub(crate) async fn next_data(client: &mut Link) -> Option<Vec<u8>> {
    let data = poll_fn(|cx| {
        SHARED.with_borrow_mut(|buffer| {
            let mut buffer = ReadBuf::new(buffer);
            ready!(Pin::new(&mut *client).poll_read(cx, &mut buffer))?;
            Poll::Ready(io::Result::Ok(buffer.filled().to_vec()))
        })
    });
    data.await.ok().filter(|data| !data.is_empty())
}

impl AsyncRead for Link {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Link::Tcp(stream) => Pin::new(stream).poll_read(cx, buffer),
            Link::Tls(stream) => Pin::new(stream).poll_read(cx, buffer),
            Link::Tunnel(stream) => Pin::new(stream).poll_read(cx, buffer),
        }
    }
}

impl AsyncWrite for Link {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Link::Tcp(stream) => Pin::new(stream).poll_write(cx, data),
            Link::Tls(stream) => Pin::new(stream).poll_write(cx, data),
            Link::Tunnel(stream) => Pin::new(stream).poll_write(cx, data),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Link::Tcp(stream) => Pin::new(stream).poll_flush(cx),
            Link::Tls(stream) => Pin::new(stream).poll_flush(cx),
            Link::Tunnel(stream) => Pin::new(stream).poll_flush(cx),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Link::Tcp(stream) => Pin::new(stream).poll_shutdown(cx),
            Link::Tls(stream) => Pin::new(stream).poll_shutdown(cx),
            Link::Tunnel(stream) => Pin::new(stream).poll_shutdown(cx),
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, duplex};

    use super::*;
    use crate::workers::Workers;

    const BEGUN: &[u8] = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\na";

    /// Relays a request whose response takes this time. Returns why the connection has stopped. `None`: it continues.
    async fn stop_of(method: &str, files: usize, time: Duration) -> Option<Stop> {
        let ((mut client, near), (far, mut host)) = (duplex(1000), duplex(1000));
        let watch = Watch::new(None, true, &Room::new(Workers::start().unwrap(), files));
        let (mut near, mut far) = (Link::Tunnel(near), Link::Tunnel(far));
        let exchange = async {
            let request = format!("{method} / HTTP/1.1\r\nHost: a\r\n\r\n");
            client.write_all(request.as_bytes()).await.unwrap();
            host.read_u8().await.unwrap();
            host.write_all(BEGUN).await.unwrap();
            sleep(time).await;
            host.write_all(b"b").await.unwrap();
            sleep(2 * CROWDED_RESPONSE).await;
        };
        tokio::select! {
            stopped = relay(&mut near, &mut far, &watch) => stopped.err(),
            () = exchange => None,
        }
    }

    #[tokio::test(start_paused = true)]
    async fn crowded_forwarder_carries_only_short_responses() {
        let (short, long) = (CROWDED_RESPONSE / 2, 2 * CROWDED_RESPONSE);
        assert!(matches!(stop_of("GET", 0, long).await, Some(Stop::Crowded)));
        assert!(matches!(stop_of("POST", 0, long).await, Some(Stop::Failed)));
        assert!(stop_of("POST", 0, short).await.is_none());
        assert!(stop_of("GET", 100, long).await.is_none());
        assert!(stop_of("POST", 100, long).await.is_none());
    }
}
