//! Parcels: data of any size, which the receiver fetches in pieces.

mod cache;

use std::collections::VecDeque;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use libproc::Blob;
use libproc::prelude::*;
use rand::Rng as _;
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use cache::{Caching, Piece};

/// Size of a piece in bytes. Other messages can be sent between two pieces.
pub const PIECE: usize = 1 << 20;
/// Maximum number of pieces requested at the same time.
const WINDOW: usize = 4;
/// Timeout for fetching one piece.
const WITHIN: Duration = Duration::from_secs(30);
/// Time after which a parcel that is not being fetched is dropped.
const IDLE: Duration = Duration::from_secs(60);

protocol! {
    protocol Carrying {
        message Fetch { from: u64 } -> Blob;
        message Received {};
    }
}

/// Keeps the data of a parcel until the last clone is dropped.
type Hold = Arc<AssertUnwindSafe<oneshot::Sender<()>>>;

/// A field of a message that refers to data of any size, for one receiver or [many](Parcel::shared).
///
/// The data remains with the sender while its program has the parcel or a clone, as it does while it repeats a
/// request. After that, it remains until it is fetched, which must start within a minute. Messages
/// are limited to 16 MiB, while the size of a parcel is only limited by memory. A parcel does not
/// delay subsequent messages.
///
/// ```
/// use delivery::Parcel;
/// use libproc::prelude::*;
///
/// protocol! { pub protocol Archiving { message Archive { film: Parcel } -> u64; } }
///
/// struct Archiver;
/// # impl Actor for Archiver { type Context = Context<Self>; }
/// # impl Process for Archiver { type Protocol = Archiving; }
/// impl Handler<Archive> for Archiver {
///     type Result = Later<u64>;
///     fn handle(&mut self, Archive { film }: Archive, ctx: &mut Context<Self>) -> Later<u64> {
///         let (answer, later) = Later::new();
///         let film = film.fetch(ctx.node(), 1 << 30);                 // at most 1 GiB
///         ctx.defer(film, |_, film, _| answer.send(film.map_or(0, |film| film.len() as u64)));
///         later
///     }
/// }
/// # libproc::run_alone(async {
/// let here = Node::bind("127.0.0.1:0").await?;
/// let there = Node::bind("127.0.0.1:0").await?;
/// let archiver = there.spawn("archiver", Archiver);
/// let film = Parcel::new(&here, vec![7; 20 << 20]);
/// assert_eq!(here.ask(&archiver, Archive { film }).await, Ok(20 << 20));
/// # here.shutdown().await;
/// # there.shutdown().await;
/// # Ok(()) }).unwrap();
/// ```
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Parcel {
    carrier: Upid,
    length: u64,
    /// Random number by which nodes find their copy of a shared parcel. `None`: the parcel is not shared.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    key: Option<u64>,
    /// `None` in a parcel that was decoded.
    #[serde(skip)]
    hold: Option<Hold>,
}

impl PartialEq for Parcel {
    fn eq(&self, other: &Parcel) -> bool {
        (&self.carrier, self.length) == (&other.carrier, other.length)
    }
}

impl Eq for Parcel {}

impl Parcel {
    /// Creates a parcel. `node` keeps the data until it is fetched.
    #[must_use]
    pub fn new(node: &Node, bytes: impl Into<Bytes>) -> Parcel {
        Parcel::carried(node, bytes.into(), None)
    }

    /// Creates a parcel for many receivers. Each node fetches it once, and keeps it in memory for its
    /// processes.
    ///
    /// The data and all its copies are dropped with the last clone of the returned parcel, and later
    /// fetches fail. So keep it until the receivers have answered.
    #[must_use]
    pub fn shared(node: &Node, bytes: impl Into<Bytes>) -> Parcel {
        let key = libproc::env::rng().random();
        Parcel::carried(node, bytes.into(), Some(key))
    }

    fn carried(node: &Node, bytes: Bytes, key: Option<u64>) -> Parcel {
        let length = bytes.len() as u64;
        let (held, released) = oneshot::channel();
        let carrier = Carrier {
            bytes,
            released: Some(released),
            is_held: true,
            is_shared: key.is_some(),
            was_received: false,
            was_asked: true,
        };
        let carrier = node.spawn_anonymous(carrier).upid().clone();
        Parcel { carrier, length, key, hold: Some(Arc::new(AssertUnwindSafe(held))) }
    }

    /// Returns the size in bytes, as announced by the sender.
    #[must_use]
    pub fn length(&self) -> u64 {
        self.length
    }

    /// Fetches the whole parcel into memory.
    ///
    /// # Errors
    /// [`AskError::TooLarge`] when the parcel is larger than `most` bytes, and [`AskError::NoParcel`] when it has
    /// expired; other errors when the sender is lost.
    pub fn fetch(
        self,
        node: &Node,
        most: u64,
    ) -> impl Future<Output = Result<Vec<u8>, AskError>> + Send + 'static + use<> {
        let (length, mut pieces) = (self.length, self.pieces(node));
        async move {
            if length > most {
                return Err(AskError::TooLarge);
            }
            let mut all = Vec::new();
            while let Some(piece) = pieces.next().await {
                all.extend_from_slice(&piece?);
            }
            Ok(all)
        }
    }

    /// Fetches the parcel piece by piece, for data that does not fit into memory or is written to
    /// disk.
    #[must_use]
    pub fn pieces(self, node: &Node) -> Pieces {
        let carrier = Pid::assume(self.carrier);
        let key = self.key.filter(|_| carrier.upid().address() != node.address());
        Pieces {
            node: node.clone(),
            cache: key.and_then(|key| cache::open(node, key, &carrier)),
            carrier,
            _hold: self.key.and(self.hold),
            length: self.length,
            asked: 0,
            coming: VecDeque::new(),
        }
    }
}

/// The pieces of a [`Parcel`], in order.
pub struct Pieces {
    node: Node,
    carrier: Pid<Carrying>,
    /// `None`: the pieces are fetched from the carrier.
    cache: Option<Pid<Caching>>,
    /// Keeps a shared parcel while it is fetched on the node of its sender.
    _hold: Option<Hold>,
    length: u64,
    asked: u64,
    /// Requested pieces with their sizes.
    coming: VecDeque<(usize, BoxFuture<'static, Result<Blob, AskError>>)>,
}

impl Pieces {
    /// Returns the next piece, or `None` at the end. All pieces except the last have [`PIECE`]
    /// bytes.
    pub async fn next(&mut self) -> Option<Result<Blob, AskError>> {
        while self.coming.len() < WINDOW && self.asked < self.length {
            let length = (self.length - self.asked).min(PIECE as u64);
            let piece = self.request(self.asked);
            self.coming.push_back((length as usize, piece));
            self.asked += length;
        }
        let Some((length, piece)) = self.coming.pop_front() else {
            self.node.tell(&self.carrier, Received {});
            return None;
        };
        let piece = piece.await;
        let is_whole = piece.as_ref().is_ok_and(|piece| piece.len() == length);
        if !is_whole {
            // The remaining pieces are useless without this one.
            (self.asked, self.length) = (0, 0);
            self.coming.clear();
            return Some(piece.and(Err(AskError::Undecodable)));
        }
        Some(piece)
    }

    /// Requests the piece that begins at byte `from`.
    fn request(&self, from: u64) -> BoxFuture<'static, Result<Blob, AskError>> {
        let Some(cache) = &self.cache else {
            return fetch_piece(&self.node, &self.carrier, from);
        };
        let index = from / PIECE as u64;
        let piece = self.node.ask(cache, Piece { index });
        let (node, carrier) = (self.node.clone(), self.carrier.clone());
        Box::pin(async move {
            match piece.await {
                Ok(piece) => piece.map_err(of_parcel),
                // The cache has ended with the carrier or its connection. Asking the carrier tells which.
                Err(_) => fetch_piece(&node, &carrier, from).await,
            }
        })
    }
}

fn fetch_piece(
    node: &Node,
    carrier: &Pid<Carrying>,
    from: u64,
) -> BoxFuture<'static, Result<Blob, AskError>> {
    let piece = node.ask_within(carrier, Fetch { from }, WITHIN);
    Box::pin(async { piece.await.map_err(of_parcel) })
}

/// Converts the error of an ask to a carrier, of which users know nothing.
fn of_parcel(error: AskError) -> AskError {
    match error {
        AskError::NoProcess => AskError::NoParcel,
        other => other,
    }
}

/// Process that keeps the data of a parcel.
struct Carrier {
    bytes: Bytes,
    /// Completes when the sender has dropped all clones of the parcel. `None` once the process has started.
    released: Option<oneshot::Receiver<()>>,
    is_held: bool,
    is_shared: bool,
    /// True if the last receiver has fetched all pieces.
    was_received: bool,
    was_asked: bool,
}

impl Carrier {
    fn exit_if_idle(&mut self, ctx: &mut Context<Self>) {
        if self.is_shared || self.was_received || !std::mem::take(&mut self.was_asked) {
            return ctx.terminate();
        }
        ctx.after(IDLE, Self::exit_if_idle);
    }
}

impl Actor for Carrier {
    type Context = Context<Self>;
    fn started(&mut self, ctx: &mut Context<Self>) {
        let Some(released) = self.released.take() else {
            return;
        };
        ctx.defer(released, |carrier, _, ctx| {
            (carrier.is_held, carrier.was_asked) = (false, true);
            carrier.exit_if_idle(ctx);
        });
    }
}

impl Process for Carrier {
    type Protocol = Carrying;
}

impl Handler<Fetch> for Carrier {
    type Result = Reply<Blob>;
    fn handle(&mut self, Fetch { from }: Fetch, _: &mut Context<Self>) -> Reply<Blob> {
        (self.was_asked, self.was_received) = (true, false);
        let length = self.bytes.len();
        let from = usize::try_from(from).map_or(length, |from| from.min(length));
        let to = from.saturating_add(PIECE).min(length);
        Reply(Blob::from(self.bytes.slice(from..to)))
    }
}

impl Handler<Received> for Carrier {
    type Result = ();
    fn handle(&mut self, _: Received, ctx: &mut Context<Self>) {
        self.was_received = true;
        if !self.is_held {
            ctx.terminate();
        }
    }
}
