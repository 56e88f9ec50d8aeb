//! Represents an executor that uses HTTP: an actor that converts messages for the executor to
//! events on the response of its subscription.
//!
//! For the rest of the agent, it is the executor. It exists as long as the connection. A new
//! subscription creates a new actor.

use std::collections::VecDeque;
use std::time::Duration;

use api::executor::{Acknowledged, Executing, FromFramework, Kill, Launch, LaunchGroup};
use api::executor::{Reconnect, Registered, SetTimeLimit, Shutdown, TaskInput, TaskWindow};
use bytes::Bytes;
use libproc::prelude::*;
use mesos_api::Encoding;
use mesos_api::executor::{Event, EventBody};
use mesos_api::recordio;
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{mpsc, watch};

/// Interval of heartbeats to executors, as in Apache Mesos.
const HEARTBEAT: Duration = Duration::from_secs(30 * 60);
/// Maximum number of records that are buffered for the connection.
const RECORDS_MAX: usize = 16;
/// Maximum size of events that wait for an executor in bytes: enough for thousands of launches.
const WAITING_BYTES_MAX: usize = 64 << 20;

/// Creates a stream of events, and the body of its response.
pub(super) fn open(encoding: Encoding, agent: Upid) -> (ExecutorStream, mpsc::Receiver<Bytes>) {
    let (records, body) = mpsc::channel(RECORDS_MAX);
    let stream = ExecutorStream {
        encoding,
        agent,
        records,
        waiting: VecDeque::new(),
        waiting_bytes: 0,
        reserving: false,
        ending: false,
        alive: watch::Sender::new(()),
    };
    (stream, body)
}

/// Returns a body with a single event.
pub(super) fn only(encoding: Encoding, event: EventBody) -> mpsc::Receiver<Bytes> {
    let (records, body) = mpsc::channel(1);
    // Cannot fail: the channel is empty and its receiver exists.
    let _ = records.try_send(record(encoding, &event.into()));
    body
}

fn record(encoding: Encoding, event: &Event) -> Bytes {
    recordio::encode(&encoding.encode(event))
}

/// The stream of events to an executor.
pub(super) struct ExecutorStream {
    encoding: Encoding,
    agent: Upid,
    records: mpsc::Sender<Bytes>,
    /// Records that the connection has no space for yet.
    waiting: VecDeque<Bytes>,
    waiting_bytes: usize,
    /// True while waiting for space.
    reserving: bool,
    /// True if the stream ends after the pending events.
    ending: bool,
    /// Closed with the actor, so that pending work releases the connection.
    alive: watch::Sender<()>,
}

impl ExecutorStream {
    fn send(&mut self, event: &Event, ctx: &mut Context<Self>) {
        let record = record(self.encoding, event);
        self.waiting_bytes += record.len();
        self.waiting.push_back(record);
        if self.waiting_bytes > WAITING_BYTES_MAX {
            // The executor subscribes again, and resends what was not acknowledged.
            let waiting = self.waiting.len();
            tracing::warn!(stream = %ctx.upid(), waiting, "disconnecting an executor that does not read its events");
            return ctx.terminate();
        }
        self.write(ctx);
    }

    /// Passes pending records to the connection, as far as it has space.
    fn write(&mut self, ctx: &mut Context<Self>) {
        while let Some(record) = self.waiting.pop_front() {
            let length = record.len();
            match self.records.try_send(record) {
                Ok(()) => self.waiting_bytes -= length,
                Err(TrySendError::Full(record)) => {
                    self.waiting.push_front(record);
                    return self.write_later(ctx);
                }
                Err(TrySendError::Closed(_)) => return ctx.terminate(),
            }
        }
        if self.ending {
            ctx.terminate();
        }
    }

    fn write_later(&mut self, ctx: &mut Context<Self>) {
        if self.reserving {
            return;
        }
        self.reserving = true;
        let (records, mut alive) = (self.records.clone(), self.alive.subscribe());
        let room = async move {
            tokio::select! {
                // Only waits for space: `write` reserves it again.
                room = records.reserve() => drop(room),
                _ = alive.changed() => {}
            }
        };
        ctx.defer(room, |stream, (), ctx| {
            stream.reserving = false;
            stream.write(ctx);
        });
    }

    fn schedule_heartbeat(ctx: &mut Context<Self>) {
        ctx.after(HEARTBEAT, |stream, ctx| {
            stream.send(&EventBody::Heartbeat.into(), ctx);
            Self::schedule_heartbeat(ctx);
        });
    }
}

impl Actor for ExecutorStream {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        let agent = self.agent.clone();
        ctx.link(&agent);
        let (records, mut alive) = (self.records.clone(), self.alive.subscribe());
        let closed = async move {
            tokio::select! {
                () = records.closed() => {}
                _ = alive.changed() => {}
            }
        };
        ctx.defer(closed, |_, (), ctx| ctx.terminate());
        Self::schedule_heartbeat(ctx);
    }
}

impl Process for ExecutorStream {
    type Protocol = Executing;
}

macro_rules! events {
    ($($message:ty,)*) => { $(
        impl Handler<$message> for ExecutorStream {
            type Result = ();
            fn handle(&mut self, message: $message, ctx: &mut Context<Self>) {
                // Other members of the cluster know the address of the agent, but must not send
                // messages in its name.
                if ctx.sender() == Some(&self.agent) {
                    self.send(&Event::from(&message), ctx);
                }
            }
        }
    )* };
}

events! {
    Registered,
    Launch,
    LaunchGroup,
    Kill,
    Acknowledged,
    FromFramework,
    Shutdown,
}

impl Handler<TaskInput> for ExecutorStream {
    type Result = ();
    fn handle(&mut self, _: TaskInput, _: &mut Context<Self>) {
        // The HTTP API has no event for input.
    }
}

impl Handler<TaskWindow> for ExecutorStream {
    type Result = ();
    fn handle(&mut self, _: TaskWindow, _: &mut Context<Self>) {
        // The HTTP API has no event for this.
    }
}

impl Handler<SetTimeLimit> for ExecutorStream {
    type Result = Reply<bool>;
    fn handle(&mut self, _: SetTimeLimit, _: &mut Context<Self>) -> Self::Result {
        Reply(false) // the HTTP API has no event for this
    }
}

impl Handler<Reconnect> for ExecutorStream {
    type Result = ();
    fn handle(&mut self, _: Reconnect, _: &mut Context<Self>) {
        // The executor subscribes again by itself, since its connection to the previous agent has
        // failed.
    }
}

impl Handler<Exited> for ExecutorStream {
    type Result = ();
    fn handle(&mut self, _: Exited, ctx: &mut Context<Self>) {
        self.ending = true;
        self.write(ctx);
    }
}
