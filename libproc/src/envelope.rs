//! Envelopes: entries of a process's message queue.

use std::any::Any;

use crate::asker::{Asker, Outcome, ReplyTo};
use crate::calls::IncomingCall;
#[cfg(feature = "http")]
use crate::http::Call;
use crate::link::{ExitReason, Exited};
use crate::pid::Upid;
use crate::protocol::MessageTable;
use crate::table::Handle;
use crate::trace::{self, TraceContext};

/// An entry of a message queue: a message with its sender, or a system message. Messages are stored
/// inline, so sending one does not allocate.
pub(crate) enum Envelope<P: MessageTable> {
    /// A message without an answer.
    Tell {
        from: Sender,
        message: P::Messages,
    },
    /// An ask from a process of the same node. `number` identifies its continuation.
    ///
    /// The fields of [`ReplyTo`] are written in place, because moving it would stall the
    /// processor.
    LocalAsk {
        from: Sender,
        message: P::Messages,
        at: Handle,
        number: u64,
    },
    /// An ask from anywhere else.
    Ask {
        from: Sender,
        message: P::Messages,
        reply: ReplyTo,
    },
    /// A tell or ask that belongs to a trace.
    Traced(Box<Traced<P>>),
    System(System),
}

/// A message with its trace context.
pub(crate) struct Traced<P: MessageTable> {
    pub(crate) context: TraceContext,
    pub(crate) from: Sender,
    pub(crate) message: P::Messages,
    pub(crate) reply: Option<ReplyTo>,
}

/// Sender, message and pending reply, taken out of an envelope.
pub(crate) type Opened<P> = (Sender, <P as MessageTable>::Messages, Option<ReplyTo>);

impl<P: MessageTable> Envelope<P> {
    /// Wraps a message and adds the current trace context, if any.
    #[cfg_attr(not(debug_assertions), inline(always))]
    pub(crate) fn new(from: Sender, message: P::Messages, reply: Option<ReplyTo>) -> Envelope<P> {
        if let Some(context) = trace::outgoing() {
            return Envelope::traced(context, from, message, reply);
        }
        match reply {
            None => Envelope::Tell { from, message },
            Some(ReplyTo(Asker::Process { at, number })) => {
                std::mem::forget(reply); // holds nothing to drop
                Envelope::LocalAsk { from, message, at, number }
            }
            Some(reply) => Envelope::Ask { from, message, reply },
        }
    }

    #[cold]
    fn traced(
        context: TraceContext,
        from: Sender,
        message: P::Messages,
        reply: Option<ReplyTo>,
    ) -> Envelope<P> {
        Envelope::Traced(Box::new(Traced { context, from, message, reply }))
    }

    /// Takes the message out. Returns system messages as `Err`.
    pub(crate) fn open(self) -> Result<Opened<P>, System> {
        match self {
            Envelope::Tell { from, message } => Ok((from, message, None)),
            Envelope::LocalAsk { from, message, at, number } => {
                Ok((from, message, Some(ReplyTo(Asker::Process { at, number }))))
            }
            Envelope::Ask { from, message, reply } => Ok((from, message, Some(reply))),
            Envelope::Traced(traced) => Ok((traced.from, traced.message, traced.reply)),
            Envelope::System(message) => Err(message),
        }
    }

    /// Returns where to send the answer to an ask, except one of a process of this node that handles other messages
    /// meanwhile.
    pub(crate) fn reply(&self) -> Option<&ReplyTo> {
        match self {
            Envelope::Ask { reply, .. } => Some(reply),
            Envelope::Traced(traced) => traced.reply.as_ref(),
            Envelope::System(System::Call(call)) => Some(&call.reply),
            Envelope::Tell { .. } | Envelope::LocalAsk { .. } | Envelope::System(_) => None,
        }
    }

    /// Returns the process of this node that waits for an answer.
    pub(crate) fn asker(&self) -> Option<Handle> {
        match self {
            Envelope::LocalAsk { at, .. } => Some(*at),
            Envelope::Traced(_) | Envelope::Ask { .. } => {
                let reply = self.reply()?;
                match reply.terms().map_or(reply, |terms| &terms.reply).0 {
                    Asker::Process { at, .. } => Some(at),
                    _ => None,
                }
            }
            Envelope::Tell { .. } | Envelope::System(_) => None,
        }
    }

    /// Returns true for a tell, an ask or a call.
    pub(crate) fn is_message(&self) -> bool {
        !matches!(self, Envelope::System(system) if !matches!(system, System::Call(_)))
    }

    /// Returns the name of the message, as shown in `/processes`.
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Envelope::Tell { message, .. }
            | Envelope::LocalAsk { message, .. }
            | Envelope::Ask { message, .. } => P::name_of(message),
            Envelope::Traced(traced) => P::name_of(&traced.message),
            Envelope::System(System::Call(call)) => call.name,
            Envelope::System(System::Callback(_)) => "(work)",
            Envelope::System(System::Reply { .. }) => "(reply)",
            Envelope::System(System::Exited(_)) => "(exited)",
            #[cfg(feature = "http")]
            Envelope::System(System::Http(_)) => "(http)",
            Envelope::System(System::Stop(_)) => "(stop)",
        }
    }
}

/// The sender of a message. A local process is identified by its table slot: cloning its address
/// would cost two atomic operations per message.
#[derive(Clone)]
pub(crate) enum Sender {
    /// Sent from outside any process.
    None,
    /// A process of the receiver's node.
    Local(Handle),
    /// A process of another node.
    Remote(Upid),
}

/// Messages from the engine, which every process accepts.
pub(crate) enum System {
    /// A closure that knows the actor's type: a local message or a continuation.
    Callback(Box<dyn Callback>),
    /// The answer to an ask of this process.
    Reply { number: u64, outcome: Outcome },
    /// A linked process has exited.
    Exited(Box<Exited>),
    /// A request for one of the process's HTTP routes.
    #[cfg(feature = "http")]
    Http(Box<Call>),
    /// A call whose message is not decoded yet. It waits, and is refused, like an ask.
    Call(Box<IncomingCall>),
    /// Request to stop with this reason.
    Stop(Box<ExitReason>),
}

/// A closure over an actor and its context, behind one pointer.
pub(crate) trait Callback: Send {
    /// Runs the closure with the actor it was made for.
    fn run(self: Box<Self>, actor: &mut dyn Any, ctx: &mut dyn Any);
}
