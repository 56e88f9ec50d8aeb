//! Probes: test processes that accept any message of a protocol and record it.

use std::any::TypeId;
use std::rc::Rc;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::ask::AskError;
use crate::asker::Owed;
use crate::envelope::System;
use crate::node::Node;
use crate::overflow::Overflow;
use crate::pid::{Pid, Upid};
use crate::process::{Kind, Run, queue_for_one};
use crate::protocol::{Accepts, MessageTable, Wire};
use crate::table::{Opened, Slot};
use crate::turn::Turn;
use crate::worker::LocalWorker;

/// How long a probe waits for a message, on the clock of the test.
const TIMEOUT: Duration = Duration::from_secs(3600);

/// A test process that accepts protocol `P`. It stops when the probe is dropped.
pub struct Probe<P: MessageTable> {
    node: Node,
    pid: Pid<P>,
    received: mpsc::UnboundedReceiver<Recorded<P>>,
}

/// A message received by a probe.
pub struct Received<M: Wire> {
    /// The message.
    pub message: M,
    /// The sender. `None` if it was sent from outside any process.
    pub from: Option<Upid>,
    reply: Option<Owed>,
}

impl<M: Wire> Received<M> {
    /// Answers an ask.
    ///
    /// # Panics
    /// If the message does not expect an answer.
    pub fn answer(self, value: M::Result) {
        self.reply
            .unwrap_or_else(|| panic!("{} does not expect an answer", M::NAME))
            .send(Ok(value), M::answer_to_wire);
    }

    /// Returns true if the sender expects an answer.
    pub fn is_ask(&self) -> bool {
        self.reply.is_some()
    }

    /// Makes an ask fail as if the process had dropped the request.
    pub fn fail(self) {
        self.reply.into_iter().for_each(|reply| reply.fail(AskError::Lost));
    }
}

struct Recorded<P: MessageTable> {
    from: Option<Upid>,
    message: P::Messages,
    reply: Option<Owed>,
}

/// Provides the [`Kind`] shared by all probes of one protocol.
trait Probed {
    const KIND: &'static Kind;
}

impl<P: MessageTable> Probed for P {
    const KIND: &'static Kind = &Kind {
        name: || "probe",
        capacity: u32::MAX,
        overflow: Overflow::Grow,
        is_heartbeat: false,
        messages: P::MESSAGES,
        protocol: TypeId::of::<P>(),
        body: TypeId::of::<Recorder<P>>(),
        queue: queue_for_one::<P>,
    };
}

/// # Tests
/// Replace processes by probes, and intercept messages with the feature `sim`.
impl Node {
    /// Starts a probe for protocol `P` as the process `id`.
    ///
    /// # Panics
    /// If `id` is invalid or taken.
    pub fn probe<P: MessageTable>(&self, id: &str) -> Probe<P> {
        let (tape, received) = mpsc::unbounded_channel();
        let recorder = |_upid: &Upid| Recorder::<P> {
            tape,
            #[cfg(feature = "sim")]
            upid: _upid.clone(),
        };
        let settled = self.install(Some(id), P::KIND, None, recorder);
        let upid = settled.unwrap_or_else(|error| panic!("could not start a probe: {error}"));
        Probe { node: self.clone(), pid: Pid::assume(upid), received }
    }
}

impl<P: MessageTable> Probe<P> {
    /// Returns the address of the probe.
    pub fn pid(&self) -> Pid<P> {
        self.pid.clone()
    }

    /// Waits for the next message, which must be an `M`.
    ///
    /// # Panics
    /// If it is another message, or none arrives within one hour of test time.
    pub async fn expect<M: Wire>(&mut self) -> M
    where
        P: Accepts<M>,
    {
        self.receive::<M>().await.message
    }

    /// Waits for the next message, which must be an `M`, and returns it with its sender and the
    /// means to answer.
    ///
    /// # Panics
    /// If it is another message, or none arrives within one hour of test time.
    pub async fn receive<M: Wire>(&mut self) -> Received<M>
    where
        P: Accepts<M>,
    {
        let pid = self.pid.clone();
        let recorded = tokio::time::timeout(TIMEOUT, self.received.recv()).await;
        let recorded = recorded.unwrap_or_else(|_| panic!("{pid}: no {} arrived", M::NAME));
        self.open(recorded.unwrap_or_else(|| panic!("{pid}: the probe has stopped")))
    }

    /// Waits for the next `M` and discards all other messages before it.
    ///
    /// # Panics
    /// If none arrives within one hour of test time.
    pub async fn await_one<M: Wire>(&mut self) -> Received<M>
    where
        P: Accepts<M>,
    {
        let until = Instant::now() + TIMEOUT;
        loop {
            let recorded = tokio::time::timeout_at(until, self.received.recv()).await;
            let recorded =
                recorded.unwrap_or_else(|_| panic!("{}: no {} arrived", self.pid, M::NAME));
            let recorded =
                recorded.unwrap_or_else(|| panic!("{}: the probe has stopped", self.pid));
            if P::place_of(&recorded.message) == P::INDEX {
                return self.open(recorded);
            }
        }
    }

    /// Checks that no message is queued or arrives `within` this time.
    ///
    /// # Panics
    /// If there is a message.
    pub async fn expect_nothing(&mut self, within: Duration) {
        if let Ok(Some(recorded)) = tokio::time::timeout(within, self.received.recv()).await {
            let name = P::name_of(&recorded.message);
            panic!("{}: an unexpected {name} from {:?}", self.pid, recorded.from);
        }
    }

    fn open<M: Wire>(&self, recorded: Recorded<P>) -> Received<M>
    where
        P: Accepts<M>,
    {
        let name = P::name_of(&recorded.message);
        let message = P::unwrap(recorded.message);
        Received {
            message: message
                .unwrap_or_else(|| panic!("{}: expected {}, got {name}", self.pid, M::NAME)),
            from: recorded.from,
            reply: recorded.reply,
        }
    }
}

impl<P: MessageTable> Drop for Probe<P> {
    fn drop(&mut self) {
        self.node.terminate(self.pid.upid());
    }
}

/// The process behind a probe.
struct Recorder<P: MessageTable> {
    tape: mpsc::UnboundedSender<Recorded<P>>,
    /// Address for filters and histories.
    #[cfg(feature = "sim")]
    upid: Upid,
}

impl<P: MessageTable> Recorder<P> {
    fn record(&self, _node: &Node, from: Option<Upid>, message: P::Messages, reply: Option<Owed>) {
        let (tape, sender) = (self.tape.clone(), from.clone());
        let take = move |message, reply| {
            let from = sender.clone();
            // The probe may have been dropped.
            let _ = tape.send(Recorded { from, message, reply });
        };
        #[cfg(feature = "sim")]
        return crate::sim::filter_for_probe::<P>(
            _node,
            &self.upid,
            from.as_ref(),
            message,
            reply,
            take,
        );
        #[cfg(not(feature = "sim"))]
        take(message, reply);
    }
}

impl<P: MessageTable> Run for Recorder<P> {
    fn turn<'a>(
        &mut self,
        worker: &Rc<LocalWorker>,
        slot: &'a Slot,
        mailbox: Opened<'a>,
        turn: &mut Turn,
    ) -> Opened<'a> {
        turn.take::<P>(slot, mailbox, |_, messages| {
            while let Some(envelope) = messages.next() {
                let Some(envelope) = envelope.decoded(worker.node()) else { continue };
                let (from, message, reply) = match envelope.open() {
                    Ok(opened) => opened,
                    Err(System::Stop(reason)) => return Some((*reason).into()),
                    // System messages are not used by probes.
                    Err(_) => continue,
                };
                let from = worker.node().upid_of(&from);
                let reply = reply.and_then(|reply| reply.confirm(worker.node()));
                let reply = reply.map(|reply| Owed::new(worker.node().clone(), reply));
                self.record(worker.node(), from, message, reply);
            }
            None
        })
    }

    fn link_count(&self) -> usize {
        0
    }
}
