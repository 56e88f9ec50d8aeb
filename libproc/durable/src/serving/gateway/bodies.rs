//! Reads the body of a request once there is memory for it, or discards it so that the client gets its refusal.

use std::future::{pending, poll_fn};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt as _;
use hyper::body::{Body as _, Incoming};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::{Instant, timeout, timeout_at};

use super::REPLY;
use super::socket::Socket;
use crate::methods::failure::{Failure, Result};
use crate::methods::memory::{LARGE, Pool, Reservation, Use, exhausted};

/// Maximum size of the body of a call, in bytes.
pub(super) const BODY_MAX: usize = 1 << 20;
/// Maximum size of a body that axum collects by default, in bytes. Routes usually stream larger ones.
const COLLECTED_MAX: u64 = 2 << 20;
/// Bytes of the host's memory for each byte of the largest body that a route may collect. Such a body and its copy fit
/// into a host that is nearly full.
const MEMORY_PER_COLLECTED: usize = 16;
/// Maximum time for receiving a body.
pub(super) const BODY: Duration = Duration::from_secs(30);
/// Maximum time for which a refusal waits for the body, so that the connection can stay open.
const DISCARDING: Duration = Duration::from_secs(1);
/// Pause after which a refused client is no longer expected to send.
const DRAINED: Duration = Duration::from_secs(5);

/// Waits for memory, for a limited time.
pub(super) async fn reserve(pool: &Arc<Pool>, purpose: Use, bytes: usize) -> Result<Reservation> {
    Box::pin(timeout(REPLY, pool.reserve(purpose, || bytes))).await.map_err(|_| exhausted())
}

/// Waits until there is memory for a body that a route may collect. `None`: it needs no reservation.
pub(super) async fn admit(body: &Incoming, pool: &Arc<Pool>) -> Result<Option<Reservation>> {
    match body.size_hint().exact().filter(|it| (LARGE as u64..=COLLECTED_MAX).contains(it)) {
        Some(bytes) => reserve(pool, Use::Request, bytes as usize).await.map(Some),
        None => Ok(None),
    }
}

/// Runs a route whose body has no reservation, because its `length` is unknown or large. The route may stream the body
/// or collect it. So the upload pauses only on a nearly full host, until there is memory for the rest of the largest
/// body that it may have. Fails if the route cannot start in time.
pub(super) async fn pace<T>(
    route: impl Future<Output = T>,
    length: Option<u64>,
    socket: &Socket,
    pool: &Arc<Pool>,
) -> Result<T> {
    let collectable = (pool.memory() / MEMORY_PER_COLLECTED).max(COLLECTED_MAX as usize);
    let most = match length {
        None => collectable,
        Some(length) if length <= collectable as u64 => length as usize,
        Some(_) => return Ok(route.await),
    };
    let before = socket.received();
    let received = || socket.received().wrapping_sub(before);
    // A route can need much memory for the piece that has arrived with the head, for example to decompress it.
    let mut first = None;
    if socket.pauses_upload(0, most) {
        let _gated = socket.gate(most);
        first = Some(reserve(pool, Use::Upload, most).await?);
    }
    let paced = async {
        while received() < most {
            let mut reserved = first.take();
            if reserved.is_none() {
                let gated = socket.gate(most);
                if timeout(BODY, gated.stopped()).await.is_err() || received() >= most {
                    continue; // with a new gate, a trickle never counts as a large upload
                }
                reserved = Some(pool.reserve(Use::Upload, || most - received()).await);
            }
            while received() < most {
                let next = received() + LARGE;
                // The condition needs no waker, because each piece of the body wakes the route.
                let progress =
                    poll_fn(|_| if received() >= next { Poll::Ready(()) } else { Poll::Pending });
                if timeout(BODY, progress).await.is_err() {
                    break;
                }
            }
            drop(reserved);
        }
        pending().await // the route streams a longer body
    };
    tokio::select! {
        biased;
        done = route => Ok(done),
        never = paced => never,
    }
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
        let is_paused = || declared.is_none() && socket.pauses_upload(length, BODY_MAX);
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
