//! The message of a call, which its receivers and attempts share.

use std::marker::PhantomData;
use std::sync::{Arc, OnceLock};

use libproc::__private::{CallTerms, Callee, Calls, Payload, VALUE_MAX, copy_as_sent, measuring};
use libproc::{Accepts, AskError, Node, Upid, Wire};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::returned_error::{ErrorIn, error_in};
use crate::directory::Directory;

/// Maximum size of a message that [`Node::panicked_messages`] keeps, in bytes.
const PANICKED_MAX: usize = 1 << 20;
/// Size in bytes from which a message is dropped on a thread of its own. Freeing millions of elements would delay the
/// heartbeats of the connection that has received the reply.
const SLOW_DROP: usize = 16 << 20;

/// A message of any type.
pub(crate) struct Message {
    pub(crate) name: &'static str,
    /// `None`: the reply is not a `Result`.
    pub(crate) error_in: Option<ErrorIn>,
    content: Arc<dyn Content>,
}

trait Content: Send + Sync {
    fn size(&self) -> usize;
    fn write(&self, to: &mut Vec<u8>) -> bool;
    fn send_here(self: Arc<Self>, node: &Node, terms: &CallTerms, callee: &Callee);
    fn keep_panicked(&self, node: &Node, to: &Upid);
}

/// The lock lets threads share a message that is not `Sync`.
struct Typed<P, M>(Mutex<M>, PhantomData<fn() -> P>);

impl<P: Accepts<M>, M: Wire + Clone> Content for Typed<P, M> {
    fn size(&self) -> usize {
        size_of_value(&*self.0.lock())
    }

    fn write(&self, to: &mut Vec<u8>) -> bool {
        self.0.lock().to_wire(to)
    }

    fn send_here(self: Arc<Self>, node: &Node, terms: &CallTerms, callee: &Callee) {
        let copy = move || copy_as_sent(&|to| self.write(to), M::from_wire);
        Calls(node).send_here::<P, M>(terms, callee, copy);
    }

    fn keep_panicked(&self, node: &Node, to: &Upid) {
        node.keep_panicked(to, &*self.0.lock());
    }
}

impl Message {
    pub(crate) fn new<P: Accepts<M>, M: Wire + Clone>(message: M) -> Message {
        Message {
            name: M::NAME,
            error_in: error_in::<M>(),
            content: Arc::new(Typed::<P, M>(Mutex::new(message), PhantomData)),
        }
    }
}

/// Returns the size of a value that stays on this node. It has the same limits as one that leaves it.
pub(super) fn size_of_value(value: &dyn values::Value) -> usize {
    measuring(&|| values::size_of(value)).unwrap_or(0)
}

pub(crate) struct Request {
    pub(super) directory: Directory,
    pub(super) terms: CallTerms,
    pub(super) size: usize,
    pub(super) error_in: Option<ErrorIn>,
    /// Kept after encoding too, because a `Parcel` in it keeps its data available. `None` only while this is dropped.
    content: Option<Arc<dyn Content>>,
    encoded: OnceLock<Result<(Payload, usize), AskError>>,
}

impl Request {
    /// Measures a message. Encodes it on the caller's thread if it `leaves_node`.
    pub(crate) fn new(
        directory: Directory,
        terms: CallTerms,
        Message { content, error_in, .. }: Message,
        leaves_node: bool,
    ) -> Result<Request, AskError> {
        let mut request = Request {
            directory,
            terms,
            size: 0,
            error_in,
            content: Some(content),
            encoded: OnceLock::new(),
        };
        request.size = if leaves_node { request.encoded()?.1 } else { request.content().size() };
        if request.size > VALUE_MAX { Err(AskError::TooLarge) } else { Ok(request) }
    }

    fn content(&self) -> &Arc<dyn Content> {
        self.content.as_ref().expect("only `drop` takes the content")
    }

    fn encoded(&self) -> Result<&(Payload, usize), AskError> {
        let encode = || Payload::encode(&|to| self.content().write(to));
        self.encoded.get_or_init(encode).as_ref().map_err(AskError::clone)
    }

    /// Sends the message to actors of one node.
    pub(super) fn send(&self, callees: &[Callee]) -> Result<(), AskError> {
        let node = &self.directory.node;
        if self.terms.until.is_some_and(|until| until <= Instant::now()) {
            return Err(AskError::Timeout);
        }
        if callees.first().is_some_and(|first| first.to.address() != node.address()) {
            Calls(node).send_away(&self.terms, callees, &self.encoded()?.0);
        } else {
            callees
                .iter()
                .for_each(|callee| self.content().clone().send_here(node, &self.terms, callee));
        }
        Ok(())
    }

    /// Records that the message has made an actor panic. That does not count as a failure of the actor, which would
    /// otherwise end for all callers after some of them.
    pub(super) fn report_panic(&self, actor: &Upid) {
        if self.size <= PANICKED_MAX {
            self.content().keep_panicked(&self.directory.node, actor);
        }
        self.directory.excuse(actor.clone());
    }
}

impl Drop for Request {
    fn drop(&mut self) {
        if self.size >= SLOW_DROP {
            let large = (self.content.take(), self.encoded.take());
            // If no thread can be started, this one drops them.
            drop(std::thread::Builder::new().spawn(move || drop(large)));
        }
    }
}
