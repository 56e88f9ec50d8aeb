//! Runs each replica of the crate `paxos` as a task, with channels as the network.

use std::collections::{HashMap, VecDeque};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use bytes::Bytes;
use paxos::{
    Append, ClusterId, Durable, Entry, Input, Millis, NodeId, Options, Output, Quorums, Record,
    Replica, Setup, Ticket,
};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use super::{ELECTION_MS, IDS, Leader};
use crate::load::VALUE;

/// Interval at which a replica checks its deadline.
const TICK: Duration = Duration::from_millis(5);
/// Maximum number of events that are processed together.
const BATCH: usize = 256;

enum Event {
    Tick,
    Message(paxos::Envelope),
    Append(Bytes, oneshot::Sender<()>),
}

type Mailbox = mpsc::UnboundedSender<Event>;

/// The mailbox of the leader.
#[derive(Clone)]
pub(super) struct Ours(Mailbox);

impl Leader for Ours {
    async fn start() -> Result<Ours> {
        let (mailboxes, receivers): (Vec<_>, Vec<_>) =
            IDS.iter().map(|_| mpsc::unbounded_channel()).unzip();
        let (elected, mut leaders) = mpsc::unbounded_channel();
        for (id, events) in IDS.into_iter().zip(receivers) {
            let setup = Setup {
                cluster: ClusterId(1),
                node: NodeId(id),
                peers: IDS.map(NodeId).into(),
                quorums: Quorums::Majority,
                options: Options { election_ms: Millis(ELECTION_MS), ..Options::default() },
            };
            let (core, outputs) = Replica::start(setup, Durable::default(), id, Millis(0));
            let task = ReplicaTask {
                core,
                outputs: outputs.into(),
                log: Vec::new(),
                mailboxes: mailboxes.clone(),
                elected: elected.clone(),
                waiting: HashMap::new(),
            };
            tokio::spawn(async move {
                if let Err(error) = task.run(events).await {
                    eprintln!("replica {id} has failed: {error:#}");
                }
            });
        }
        drop(elected);
        let clocks = mailboxes.clone();
        tokio::spawn(async move {
            while clocks.iter().all(|clock| clock.send(Event::Tick).is_ok()) {
                tokio::time::sleep(TICK).await;
            }
        });
        let leader = leaders.recv().await.context("no leader was elected")?;
        Ok(Ours(mailboxes[index(leader.0)].clone()))
    }

    async fn append(&self) -> Result<()> {
        let (reply, replied) = oneshot::channel();
        // A failure drops `reply`.
        let _ = self.0.send(Event::Append(Bytes::from_static(&VALUE), reply));
        replied.await.context("an append has failed")
    }
}

/// Converts an id or a position, which start at 1.
fn index(number: u64) -> usize {
    number as usize - 1
}

struct ReplicaTask {
    core: Replica,
    outputs: VecDeque<Output>,
    log: Vec<Option<Entry>>,
    mailboxes: Vec<Mailbox>,
    elected: mpsc::UnboundedSender<NodeId>,
    waiting: HashMap<Ticket, oneshot::Sender<()>>,
}

impl ReplicaTask {
    async fn run(mut self, mut mailbox: mpsc::UnboundedReceiver<Event>) -> Result<()> {
        let began = Instant::now();
        let (mut events, mut tickets) = (Vec::new(), 0);
        while mailbox.recv_many(&mut events, BATCH).await > 0 {
            let elapsed = began.elapsed();
            let now = Millis(elapsed.as_millis() as u64);
            let mut appends = Vec::new();
            for event in events.drain(..) {
                match event {
                    Event::Tick if self.core.deadline() <= now => {
                        let random = elapsed.subsec_nanos().into();
                        self.step(now, Input::Tick { random });
                    }
                    Event::Tick if self.should_campaign() => self.step(now, Input::Campaign),
                    Event::Tick => {}
                    Event::Message(envelope) => self.step(now, Input::Receive(envelope)),
                    Event::Append(data, reply) => {
                        tickets += 1;
                        let ticket = Ticket(tickets);
                        self.waiting.insert(ticket, reply);
                        appends.push(Append { ticket, data });
                    }
                }
            }
            if !appends.is_empty() {
                self.step(now, Input::Append(appends));
            }
            self.execute(now)?;
        }
        Ok(())
    }

    /// The first replica leads, as with openraft.
    fn should_campaign(&self) -> bool {
        self.core.member().node == NodeId(IDS[0]) && self.core.leading().is_none()
    }

    fn step(&mut self, now: Millis, input: Input) {
        self.outputs.extend(self.core.step(now, input));
    }

    /// Executes all outputs. Sending fails only while the runtime shuts down.
    fn execute(&mut self, now: Millis) -> Result<()> {
        let mut written = None;
        while let Some(output) = self.outputs.pop_front() {
            match output {
                Output::Persist(number, record) => {
                    if let Record::Accepted { position, entry } = record {
                        let at = index(position.0);
                        self.log.resize(self.log.len().max(at + 1), None);
                        self.log[at] = Some(entry);
                    }
                    written = Some(number);
                }
                Output::Send(envelope) => {
                    let _ = self.mailboxes[index(envelope.to.0)].send(Event::Message(envelope));
                }
                Output::Load { to, request, span, .. } => {
                    let stored = self.log.iter().take(index(span.last.0) + 1);
                    let entries = stored.skip(index(span.first.0)).map_while(Clone::clone);
                    let loaded = Input::Loaded {
                        to,
                        request,
                        first: span.first,
                        entries: entries.collect(),
                    };
                    self.step(now, loaded);
                }
                Output::Elected { .. } => drop(self.elected.send(self.core.member().node)),
                Output::Appended { ticket, .. } => {
                    if let Some(reply) = self.waiting.remove(&ticket) {
                        let _ = reply.send(());
                    }
                }
                Output::Refused { ticket, .. } | Output::Unknown { ticket } => {
                    self.waiting.remove(&ticket);
                }
                Output::Halted(violation) => bail!(violation),
                _ => {}
            }
            if self.outputs.is_empty()
                && let Some(number) = written.take()
            {
                self.step(now, Input::Persisted(number));
            }
        }
        Ok(())
    }
}
