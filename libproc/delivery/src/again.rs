//! At-least-once delivery: repeats a request until there is a reply.

use std::time::Duration;

use libproc::__private::{Request, Tags};
use libproc::{Accepts, AskError, Node, Pid, Wire};
use tokio::time::{Instant, sleep};

/// Longest time limit. Longer ones, such as `Duration::MAX`, would overflow the clock.
const LONGEST: Duration = Duration::from_secs(30 * 365 * 24 * 3600);
/// Initial pause between attempts. It doubles with each attempt, up to `AGAIN_MAX`.
const AGAIN: Duration = Duration::from_millis(20);
const AGAIN_MAX: Duration = Duration::from_secs(1);

/// Repeats a request until there is a reply. The message is handled at least once, possibly several
/// times. If this matters, let the receiver remember its [`Replies`](crate::Replies).
///
/// The request is sent again only after an attempt has failed, however long its handler takes. A node that is
/// lost without closing its connection is noticed after its [`silence`](libproc::NodeBuilder::silence).
///
/// ```
/// use std::time::Duration;
/// use libproc::prelude::*;
/// # protocol! { /// Messages to a printer.
/// # pub protocol Printing { message Print { page: u64 } -> u64; } }
/// # struct Printer;
/// # impl Actor for Printer { type Context = Context<Self>; }
/// # impl Process for Printer { type Protocol = Printing; }
/// # impl Handler<Print> for Printer {
/// #     type Result = u64;
/// #     fn handle(&mut self, Print { page }: Print, _: &mut Context<Self>) -> u64 { page }
/// # }
/// # libproc::run_alone(async {
/// # let node = Node::bind("127.0.0.1:0").await?;
/// let printer: Pid<Printing> = format!("printer@{}", node.address()).parse().expect("an address");
/// let printed = delivery::at_least_once(&node, &printer, Print { page: 7 }, Duration::from_secs(10));
/// let started_late = async { node.spawn("printer", Printer) };
/// assert_eq!(tokio::join!(printed, started_late).0, Ok(7));
/// # node.shutdown().await;
/// # Ok(()) }).unwrap();
/// ```
///
/// # Errors
/// The last [`AskError`] when there was no reply `within` that time. Fails immediately when
/// retrying is pointless, for example because the receiver does not accept the message, or panicked
/// while it handled it. If an attempt may have been handled, its error replaces a later
/// [`Busy`](AskError::Busy).
pub async fn at_least_once<P: Accepts<M>, M: Wire + Clone>(
    node: &Node,
    to: &Pid<P>,
    message: M,
    within: Duration,
) -> Result<M::Result, AskError> {
    let until = Instant::now() + within.min(LONGEST);
    let mut pause = AGAIN;
    // Error of the last attempt that may have been handled.
    let mut uncertain = None;
    loop {
        let request = Request {
            from: None,
            within: until.saturating_duration_since(Instant::now()),
            tags: Tags::NONE,
            body: None,
        };
        let asked = node.request(to, message.clone(), request).await;
        if matches!(&asked, Err(AskError::Panicked)) {
            node.keep_panicked(to.upid(), &message);
        }
        let is_last = Instant::now() + pause >= until;
        match asked {
            Err(
                AskError::NotAccepted
                | AskError::Undecodable
                | AskError::TooLarge
                | AskError::Panicked
                | AskError::Interrupted
                | AskError::Expired
                | AskError::IdReused
                | AskError::InvalidReceiver
                | AskError::StateTooLarge
                | AskError::PostsTooLarge
                | AskError::LimitExceeded(_)
                | AskError::Erased
                | AskError::StoreFull
                | AskError::Deadlock
                | AskError::Denied(_),
            )
            | Ok(_) => return asked,
            Err(AskError::Busy) if is_last => return Err(uncertain.unwrap_or(AskError::Busy)),
            Err(_) if is_last => return asked,
            Err(AskError::Busy | AskError::NoProcess | AskError::Refused) => {}
            Err(error) => uncertain = Some(error),
        }
        sleep(pause).await;
        pause = (pause * 2).min(AGAIN_MAX);
    }
}
