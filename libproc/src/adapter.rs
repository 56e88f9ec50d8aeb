//! Gives ordinary actix actors an address, so that they can be combined with processes.

use std::any::TypeId;
use std::marker::PhantomData;
use std::rc::Rc;
use std::time::Duration;

use actix::dev::ToEnvelope;
use actix::{Actor, Addr, Handler};

use crate::asker::Owed;
use crate::envelope::System;
use crate::link::ExitReason;
use crate::node::{Node, SpawnError};
use crate::overflow::Overflow;
use crate::pid::Pid;
use crate::process::{DEFAULT_CAPACITY, Kind, Run, queue_for_one};
use crate::protocol::{MessageTable, Wire};
use crate::table::{Opened, Slot};
use crate::task::spawn_task;
use crate::turn::{TURN_MESSAGES, Turn};
use crate::worker::LocalWorker;

/// Interval at which an adapter checks whether its actor is still running.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Connects a protocol to an ordinary actix actor that handles each of its messages. Implemented by
/// `protocol!`.
#[diagnostic::on_unimplemented(
    message = "the actix actor `{A}` does not handle every message of `{Self}`",
    note = "each message of the protocol needs an `impl Handler<Message>`"
)]
pub trait Bridge<A: Actor>: MessageTable {
    /// Passes a message to the actor.
    #[doc(hidden)]
    fn pass(actor: &Addr<A>, message: Self::Messages, owed: Option<Owed>);
}

/// Passes a message to an actix actor, and its response to the asker, if any.
#[doc(hidden)]
pub fn pass<A, M>(actor: &Addr<A>, message: M, owed: Option<Owed>)
where
    A: Actor<Context: ToEnvelope<A, M>> + Handler<M>,
    M: Wire,
{
    let Some(owed) = owed else {
        return actor.do_send(message);
    };
    let answer = actor.send(message);
    spawn_task(async move {
        // If there is no response, dropping `owed` fails the ask.
        if let Ok(value) = answer.await {
            owed.send(Ok(value), M::answer_to_wire);
        }
    });
}

/// # Actix actors
impl Node {
    /// Gives an ordinary actix actor an address. Messages to this address are forwarded to the
    /// actor, and its answers are returned.
    ///
    /// The actor keeps its own context, mailbox and thread. Each message costs an additional
    /// `do_send`. After the actor has stopped, the process exits with the next message or within
    /// half a second. The actor itself can hold any [`Pid`] and use this node's `tell` and `ask`.
    ///
    /// `do_send` ignores the capacity of the actor's mailbox, so a slow actor does not slow down its senders.
    ///
    /// # Errors
    /// As for [`try_spawn`](Node::try_spawn).
    pub fn adopt<P: Bridge<A>, A: Actor>(
        &self,
        id: &str,
        actor: Addr<A>,
    ) -> Result<Pid<P>, SpawnError> {
        let adapter = Adapter { actor: actor.clone(), speaks: PhantomData::<fn() -> P> };
        let upid = self.install(Some(id), P::KIND, None, |_| adapter)?;
        let (node, address) = (self.clone(), upid.clone());
        self.on_worker(move || {
            spawn_task(async move {
                while actor.connected() && !node.is_gone(&address) {
                    tokio::time::sleep(CHECK_INTERVAL).await;
                }
                node.terminate(&address);
            });
        });
        Ok(Pid::assume(upid))
    }
}

/// Provides the [`Kind`] shared by all adapters of one protocol.
trait Adapted {
    const KIND: &'static Kind;
}

impl<P: MessageTable> Adapted for P {
    const KIND: &'static Kind = &Kind {
        name: || "actix actor",
        capacity: DEFAULT_CAPACITY,
        overflow: Overflow::Block,
        is_heartbeat: false,
        messages: P::MESSAGES,
        protocol: TypeId::of::<P>(),
        body: TypeId::of::<P>(),
        queue: queue_for_one::<P>,
    };
}

/// The process that represents an actix actor.
struct Adapter<A: Actor, P> {
    actor: Addr<A>,
    speaks: PhantomData<fn() -> P>,
}

impl<A: Actor, P: Bridge<A>> Run for Adapter<A, P> {
    fn turn<'a>(
        &mut self,
        worker: &Rc<LocalWorker>,
        slot: &'a Slot,
        mailbox: Opened<'a>,
        turn: &mut Turn,
    ) -> Opened<'a> {
        turn.take::<P>(slot, mailbox, |_, messages| {
            for _ in 0..TURN_MESSAGES {
                let Some(envelope) = messages.next()?.decoded(worker.node()) else { continue };
                let (message, mut reply) = match envelope.open() {
                    Ok((_, message, reply)) => (message, reply),
                    Err(System::Stop(reason)) => return Some((*reason).into()),
                    // System messages are not used by adapters.
                    Err(_) => continue,
                };
                if crate::terms::admit(&mut reply, worker.node()).is_none() {
                    continue;
                }
                let owed = reply.map(|reply| Owed::new(worker.node().clone(), reply));
                P::pass(&self.actor, message, owed);
                if !self.actor.connected() {
                    return Some(ExitReason::Stopped.into());
                }
            }
            None
        })
    }

    fn link_count(&self) -> usize {
        0
    }
}
