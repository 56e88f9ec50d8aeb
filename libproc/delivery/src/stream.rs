//! Streams of items as a field of a message or as the answer to an ask.

mod attach;
mod buffer;
mod inlet;
mod items;
mod outlet;
mod sender;

use std::fmt;
use std::marker::PhantomData;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use libproc::{Node, Pid};
use serde::de::Deserializer;
use serde::ser::Serializer;
use serde::{Deserialize, Serialize};

use buffer::Buffer;
use outlet::{Encoder, Forwarding, Outlet};

pub use items::Items;
pub use sender::ItemSender;

/// Time within which a stream must be opened. The message with it may have been lost.
const OPEN_WITHIN: Duration = Duration::from_secs(300);

/// Creates a stream, and the sender of its items. The sender waits while the receiver has
/// `capacity` unread items, at least one.
///
/// The [`ItemStream`] can be a field of any message or the answer to an ask. Its receiver, on this
/// node or another, [opens](ItemStream::open) it to read the items.
///
/// ```
/// use delivery::ItemStream;
/// use libproc::prelude::*;
///
/// protocol! { pub protocol Summing { message Sum { numbers: ItemStream<u64> } -> u64; } }
///
/// struct Summer;
/// # impl Actor for Summer { type Context = Context<Self>; }
/// # impl Process for Summer { type Protocol = Summing; }
/// impl Handler<Sum> for Summer {
///     type Result = ResponseFuture<u64>;
///     fn handle(&mut self, Sum { numbers }: Sum, ctx: &mut Context<Self>) -> ResponseFuture<u64> {
///         let mut numbers = numbers.open(ctx.node());
///         Box::pin(async move {
///             let mut sum = 0;
///             while let Some(Ok(number)) = numbers.next().await {
///                 sum += number;
///             }
///             sum
///         })
///     }
/// }
/// # libproc::run_alone(async {
/// let here = Node::bind("127.0.0.1:0").await?;
/// let there = Node::bind("127.0.0.1:0").await?;
/// let summer = there.spawn("summer", Summer);
/// let (mut sender, numbers) = delivery::stream(&here, 100);
/// let sum = here.ask(&summer, Sum { numbers });
/// for number in 1..=1000 {
///     sender.send(number).await.expect("the summer reads all numbers");
/// }
/// sender.finish().await.expect("the summer has read all numbers");
/// assert_eq!(sum.await, Ok(500_500));
/// # here.shutdown().await;
/// # there.shutdown().await;
/// # Ok(()) }).unwrap();
/// ```
#[must_use]
pub fn stream<T: Send + 'static>(node: &Node, capacity: usize) -> (ItemSender<T>, ItemStream<T>) {
    let buffer = Arc::new(Buffer::new(capacity.max(1) as u64));
    let origin = Origin { node: node.clone(), buffer: buffer.clone(), outlet: OnceLock::new() };
    let stream = ItemStream(Source::Here(Arc::new(origin)));
    (ItemSender::new(buffer), stream)
}

/// A stream of items, as a value that can be sent. Created by [`stream()`].
///
/// It has one receiver: the first to [open](ItemStream::open) it, within five minutes. A clone
/// refers to the same stream.
pub struct ItemStream<T>(Source<T>);

enum Source<T> {
    /// The sender is in this program, and the stream has not left it.
    Here(Arc<Origin<T>>),
    Away(Ticket, PhantomData<fn() -> T>),
}

/// A stream as it is sent to another node.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct Ticket {
    /// Forwards the items.
    outlet: Pid<Forwarding>,
    capacity: u64,
}

/// The sender's side of a stream that can still be opened.
struct Origin<T> {
    node: Node,
    buffer: Arc<Buffer<T>>,
    /// Created when the stream is sent to another node.
    outlet: OnceLock<Pid<Forwarding>>,
}

impl<T: Serialize + Send + 'static> Origin<T> {
    fn ticket(&self) -> Ticket {
        let outlet = self.outlet.get_or_init(|| {
            let items = Encoder::new(self.buffer.clone());
            Outlet::spawn(&self.node, Box::new(items))
        });
        Ticket { outlet: outlet.clone(), capacity: self.buffer.capacity() }
    }
}

impl<T> Drop for Origin<T> {
    fn drop(&mut self) {
        if self.outlet.get().is_none() {
            self.buffer.close_unopened(StreamError::Dropped);
        }
    }
}

impl<T: Send + 'static> ItemStream<T> {
    /// Opens the stream at its receiver, to read the items. `node` is the receiver's node.
    ///
    /// If the stream cannot be opened, the first item is the error.
    #[must_use]
    pub fn open(self, node: &Node) -> Items<T> {
        match self.0 {
            Source::Here(origin) => {
                let opened = origin.buffer.open();
                if opened.is_ok()
                    && let Some(outlet) = origin.outlet.get()
                {
                    origin.node.terminate(outlet.upid()); // nobody else can open the stream
                }
                Items::here(opened.map(|()| origin.buffer.clone()))
            }
            Source::Away(ticket, _) => Items::away(node, ticket),
        }
    }
}

impl<T> Clone for ItemStream<T> {
    fn clone(&self) -> Self {
        ItemStream(match &self.0 {
            Source::Here(origin) => Source::Here(origin.clone()),
            Source::Away(ticket, _) => Source::Away(ticket.clone(), PhantomData),
        })
    }
}

impl<T> PartialEq for ItemStream<T> {
    fn eq(&self, other: &Self) -> bool {
        match (&self.0, &other.0) {
            (Source::Here(one), Source::Here(other)) => Arc::ptr_eq(one, other),
            (Source::Away(one, _), Source::Away(other, _)) => one == other,
            (Source::Here(here), Source::Away(away, _))
            | (Source::Away(away, _), Source::Here(here)) => {
                here.outlet.get() == Some(&away.outlet)
            }
        }
    }
}

impl<T> fmt::Debug for ItemStream<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ItemStream")
    }
}

impl<T: Serialize + Send + 'static> Serialize for ItemStream<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let ticket = match &self.0 {
            // A ticket would keep the stream open after its receiver has dropped it.
            Source::Here(_) if libproc::__private::is_measuring() => {
                return serializer.serialize_unit();
            }
            Source::Here(origin) => origin.ticket(),
            Source::Away(ticket, _) => ticket.clone(),
        };
        ticket.serialize(serializer)
    }
}

impl<'de, T> Deserialize<'de> for ItemStream<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let ticket = Ticket::deserialize(deserializer)?;
        Ok(ItemStream(Source::Away(ticket, PhantomData)))
    }
}

/// Why a stream has ended early.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum StreamError {
    /// The sender ended the stream with this message, see [`ItemSender::fail`].
    Failed(String),
    /// The sender was dropped before it finished the stream.
    Unfinished,
    /// The receiver has dropped the stream.
    Dropped,
    /// The connection to the other node was lost, or the node was shut down.
    Lost,
    /// Another receiver has opened the stream before.
    Taken,
    /// The stream was not opened within five minutes, or has ended since.
    Expired,
    /// An item exceeds the maximum size of 16 MiB.
    TooLarge,
    /// An item could not be decoded. The two programs use incompatible versions of it.
    Undecodable,
    /// The receiver has as many unread items as the stream allows. Only returned by
    /// [`ItemSender::try_send`].
    Full,
}

impl fmt::Display for StreamError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            StreamError::Failed(why) => return write!(f, "the sender of the stream failed: {why}"),
            StreamError::Unfinished => "the sender of the stream ended before it had finished",
            StreamError::Dropped => "the receiver has dropped the stream",
            StreamError::Lost => "the node at the other end of the stream was lost",
            StreamError::Taken => "the stream was already opened by another receiver",
            StreamError::Expired => "the stream was not opened in time, or has ended",
            StreamError::TooLarge => "an item is too large: the maximum is 16 MiB after encoding",
            StreamError::Undecodable => "an item of the stream could not be decoded",
            StreamError::Full => "the receiver has too many unread items",
        })
    }
}

impl std::error::Error for StreamError {}

impl From<StreamError> for std::io::Error {
    fn from(error: StreamError) -> Self {
        std::io::Error::other(error)
    }
}

/// How the sender has ended a stream: `Ok` if it is complete.
type End = Result<(), StreamError>;

/// An item, or the end of the stream.
enum Next<T> {
    Item(T),
    End(End),
}
