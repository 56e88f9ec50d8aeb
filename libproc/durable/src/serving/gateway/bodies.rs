//! Reads the body of a request once there is memory for it, or discards it so that the client gets its refusal.

use std::future::{pending, poll_fn};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt as _;
use hyper::body::{Body as _, Incoming};
use hyper::header;
use hyper::http::request::Parts;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::{Instant, timeout, timeout_at};

use super::REPLY;
use super::socket::Socket;
use crate::methods::failure::{Failure, Result};
use crate::methods::memory::{LARGE, Pool, Reservation, Use, exhausted};

/// Maximum size of the body of a call, in bytes.
pub(super) const BODY_MAX: usize = 1 << 20;
/// Maximum size of a body that axum collects by default, in bytes. Routes usually stream larger ones.
const COLLECTED_MAX: usize = 2 << 20;
/// Bytes of the host's memory for each byte of the largest body that a route may collect. Such a body and its copy fit
/// into a host that is nearly full.
const MEMORY_PER_COLLECTED: usize = 16;
/// Maximum time for receiving a body.
pub(super) const BODY: Duration = Duration::from_secs(30);
/// Maximum pause of an upload whose route has started. Published ports and proxies end a connection after a minute.
const PAUSE: Duration = Duration::from_secs(50);
/// Maximum time for which a refusal waits for the body, so that the connection can stay open.
const DISCARDING: Duration = Duration::from_secs(1);
/// Pause after which a refused client is no longer expected to send.
const DRAINED: Duration = Duration::from_secs(5);

/// Waits for memory, for a limited time.
pub(super) async fn reserve(pool: &Arc<Pool>, purpose: Use, bytes: usize) -> Result<Reservation> {
    Box::pin(timeout(REPLY, pool.reserve(purpose, || bytes))).await.map_err(|_| exhausted())
}

/// A body that a route may stream or collect.
///
/// Its length does not tell how much memory the route needs for it: the route may decompress it, and each small piece
/// keeps a whole buffer of hyper alive. So uploads pause when the real memory is nearly full, except for one at a time.
pub(super) struct Upload {
    socket: Socket,
    pool: Arc<Pool>,
    /// Maximum number of bytes that the route may collect.
    most: usize,
    /// Keeps most uploads from starting if they would have to pause. `None`: the length is unknown, small or large.
    _reserved: Option<Reservation>,
    /// `None`: this is not the upload that continues while others pause.
    turn: Option<Reservation>,
}

impl Upload {
    /// Waits until the route may start, for a limited time. `None`: the body is empty, or too large to be collected.
    pub(super) async fn admit(
        head: &Parts,
        body: &Incoming,
        socket: &Socket,
        pool: &Arc<Pool>,
    ) -> Result<Option<Upload>> {
        let length = body.size_hint().exact().map(|it| it.try_into().unwrap_or(usize::MAX));
        let collectable = (pool.memory() / MEMORY_PER_COLLECTED).max(COLLECTED_MAX);
        if length.is_some_and(|it| it == 0 || it > collectable) {
            return Ok(None);
        }
        let is_plain = !head.headers.contains_key(header::CONTENT_ENCODING);
        let most = length.filter(|_| is_plain).unwrap_or(collectable);
        let admitted = async {
            let _reserved = match length {
                Some(bytes @ LARGE..=COLLECTED_MAX) => {
                    Some(pool.reserve(Use::Request, || bytes).await)
                }
                _ => None,
            };
            // A route can need much memory for the piece that has arrived with the head.
            let turn = match most < LARGE || pool.allows_growth(most) {
                true => None,
                false => pool.resume_upload(most).await,
            };
            Some(Upload { socket: socket.clone(), pool: pool.clone(), most, _reserved, turn })
        };
        Box::pin(timeout(REPLY, admitted)).await.map_err(|_| exhausted())
    }

    /// Runs the route, and pauses its body while memory is short. Fails if a pause lasts too long.
    pub(super) async fn pace<T>(mut self, route: impl Future<Output = T>) -> Result<T> {
        let before = self.socket.received();
        let received = || self.socket.received().wrapping_sub(before);
        let paced = async {
            // A small body usually arrives with its head or in one more piece, which its connection covers.
            poll_fn(|_| ready_if(self.most >= LARGE || received() > 0)).await;
            while received() <= self.most {
                if self.turn.is_none() {
                    let gated = self.socket.gate(self.most);
                    poll_fn(|_| ready_if(gated.is_stopped() || received() > self.most)).await;
                    if gated.is_stopped() {
                        let text = "this host lacks the memory for the rest of the body: send the request again";
                        let resumed = timeout(PAUSE, self.pool.resume_upload(self.most)).await;
                        self.turn = resumed.map_err(|_| Failure::new(503, text))?;
                    }
                    continue;
                }
                // The route may still hold a complete body, so the turn also lasts while no input is left.
                let next = received() + LARGE;
                if timeout(BODY, poll_fn(|_| ready_if(received() >= next))).await.is_err() {
                    self.turn = None;
                }
            }
            self.turn = None; // the route streams a longer body
            pending().await
        };
        tokio::select! {
            biased;
            done = route => Ok(done),
            failed = paced => failed,
        }
    }
}

/// Completes a wait for input. It needs no waker, because hyper polls the route after each read.
fn ready_if(is_ready: bool) -> Poll<()> {
    if is_ready { Poll::Ready(()) } else { Poll::Pending }
}

/// Reads the body of a call. A large one comes with its reservation.
pub(super) async fn read(
    body: &mut Incoming,
    socket: &Socket,
    pool: &Arc<Pool>,
) -> Result<(Bytes, Option<Reservation>)> {
    let declared = body.size_hint().exact().map(|it| it.try_into().unwrap_or(usize::MAX));
    let (mut bytes, mut reserved, mut until) = (BytesMut::new(), None, Instant::now() + BODY);
    loop {
        let length = declared.unwrap_or(bytes.len());
        if length > BODY_MAX {
            let text = "the body is larger than 1 MiB: split the request into several messages";
            return Err(Failure::new(413, text));
        }
        let is_paused = || declared.is_none() && socket.pauses_upload(BODY_MAX);
        if reserved.is_none() && (length >= LARGE || is_paused()) {
            reserved = Some(reserve(pool, Use::Request, declared.unwrap_or(BODY_MAX)).await?);
            bytes.reserve(length);
            until = Instant::now() + BODY;
        }
        let frame = timeout_at(until, body.frame()).await.map_err(|_| {
            Failure::new(
                408,
                format!("the body did not arrive within {BODY:?}: send the request again"),
            )
        })?;
        let Some(frame) = frame else { return Ok((bytes.freeze(), reserved)) };
        let frame = frame
            .map_err(|error| Failure::bad_request(format!("cannot read the body: {error}")))?;
        bytes.extend_from_slice(&frame.into_data().unwrap_or_default());
    }
}

/// Returns a body that ends its reservation when its last clone is dropped.
pub(super) fn counted(body: Bytes, reserved: Option<Reservation>) -> Bytes {
    struct Counted {
        body: Bytes,
        _reserved: Option<Reservation>,
    }
    impl AsRef<[u8]> for Counted {
        fn as_ref(&self) -> &[u8] {
            &self.body
        }
    }
    Bytes::from_owner(Counted { body, _reserved: reserved })
}

/// Discards the rest of a body. Returns false if it does not end soon.
pub(super) async fn discard(body: &mut Incoming) -> bool {
    timeout(DISCARDING, async { while let Some(Ok(_)) = body.frame().await {} }).await.is_ok()
}

/// Ends the output, and discards the input until it ends or pauses. Closing a socket with unread data would reset the
/// connection, and a client that is still sending would lose its response.
pub(super) async fn drain(mut socket: Socket) {
    let _ = socket.shutdown().await; // hyper may have done it
    let mut buffer = vec![0; LARGE];
    while let Ok(Ok(1..)) = timeout(DRAINED, socket.read(&mut buffer)).await {}
}
