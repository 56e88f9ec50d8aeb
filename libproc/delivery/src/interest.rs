//! Requests that can be cancelled, even if they are handled on another node.

use libproc::prelude::*;
use serde::{Deserialize, Serialize};

protocol! {
    /// Has no messages. The process only shows that the requester is still waiting.
    protocol Interesting {}
}

/// A field of a message that tells the handler when the request is cancelled.
///
/// It refers to a process of the requester, which exits when the requester stops waiting. The loss
/// of its node also counts as an exit.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Interest {
    asker: Upid,
}

/// Keeps an [`Interest`] valid until it is dropped.
pub struct Interested {
    node: Node,
    asker: Upid,
}

struct Asker;

impl Actor for Asker {
    type Context = Context<Self>;
}

impl Process for Asker {
    type Protocol = Interesting;
}

impl Interest {
    /// Creates a new interest.
    #[must_use]
    pub fn begin(node: &Node) -> (Interest, Interested) {
        let asker = node.spawn_anonymous(Asker).upid().clone();
        let interested = Interested { node: node.clone(), asker: asker.clone() };
        (Interest { asker }, interested)
    }

    /// Waits until the request is cancelled. Use it with [`Context::defer`], or concurrently with
    /// the work.
    pub fn lost(&self, node: &Node) -> impl Future<Output = ()> + Send + 'static + use<> {
        let exit = node.exit_of(&self.asker);
        async move { drop(exit.await) }
    }
}

impl Drop for Interested {
    fn drop(&mut self) {
        self.node.terminate(&self.asker);
    }
}

/// Sends a request, and cancels it when the returned future is dropped or times out before the
/// reply.
///
/// ```
/// use delivery::{Interest, ask_while_wanted};
/// use libproc::prelude::*;
///
/// protocol! { pub protocol Searching { message Search { text: String, wanted: Interest } -> u64; } }
///
/// #[derive(Default)]
/// struct Searcher { cancelled: u64 }
/// # impl Actor for Searcher { type Context = Context<Self>; }
/// # impl Process for Searcher { type Protocol = Searching; }
/// impl Handler<Search> for Searcher {
///     type Result = Later<u64>;
///     fn handle(&mut self, search: Search, ctx: &mut Context<Self>) -> Later<u64> {
///         let (answer, later) = Later::new();
///         let lost = search.wanted.lost(ctx.node());
///         ctx.defer(lost, |searcher, (), _| {
///             searcher.cancelled += 1;
///             answer.send(0);                        // a real program stops the search
///         });
///         later
///     }
/// }
/// # libproc::run_alone(async {
/// # let node = Node::bind("127.0.0.1:0").await?;
/// # let searcher = node.spawn("searcher", Searcher::default());
/// let search = |wanted| Search { text: "orinoco".into(), wanted };
/// let asked = ask_while_wanted(&node, &searcher, search);
/// let late = tokio::time::timeout(std::time::Duration::from_millis(10), asked).await;
/// assert!(late.is_err());                            // the searcher is notified
/// # node.shutdown().await;
/// # Ok(()) }).unwrap();
/// ```
pub fn ask_while_wanted<P: Accepts<M>, M: Wire, F: FnOnce(Interest) -> M>(
    node: &Node,
    to: &Pid<P>,
    message: F,
) -> impl Future<Output = Result<M::Result, AskError>> + Send + 'static + use<P, M, F> {
    let (interest, interested) = Interest::begin(node);
    let asked = node.ask(to, message(interest));
    async move {
        let answer = asked.await;
        drop(interested);
        answer
    }
}
