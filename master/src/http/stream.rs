//! The process that represents a scheduler with HTTP. It converts messages of the master to events,
//! and ends with the event stream.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use api::scheduler::{Failure, FromExecutor, InverseOffers, Offers, Rejected, Rescind};
use api::scheduler::{RescindInverseOffer, Scheduling, SetAccess, Subscribed};
use api::scheduler::{Update, UpdateOperation};
use libproc::prelude::*;
use mesos_api::Encoding;
use mesos_api::scheduler::{Event, EventBody};
use tokio::sync::oneshot;
use types::FrameworkInfo;

use super::sink::{Sink, WeakSink};

/// Interval between heartbeats.
pub(crate) const HEARTBEAT: Duration = Duration::from_secs(15);

/// The present registration of a framework, which decides about the format of its offers.
#[derive(Debug, Clone)]
pub(crate) struct CurrentInfo(Arc<Mutex<FrameworkInfo>>);

impl CurrentInfo {
    pub(crate) fn new(info: FrameworkInfo) -> Self {
        Self(Arc::new(Mutex::new(info)))
    }

    /// Replaces the registration.
    pub(crate) fn set(&self, info: FrameworkInfo) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = info;
    }

    fn offers(&self, offers: &Offers) -> Event {
        let info = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        Event::offers(offers, &info)
    }
}

/// Event stream of a framework.
#[derive(Debug, Clone)]
pub(super) struct Stream {
    pub(super) events: WeakSink,
    pub(super) shown: CurrentInfo,
}

/// Event streams by the address of the process that represents the scheduler.
#[derive(Debug, Default)]
pub(crate) struct Streams(HashMap<Upid, Stream>);

impl Streams {
    pub(super) fn open(&mut self, scheduler: Upid, stream: Stream) {
        self.0.insert(scheduler, stream);
    }

    pub(super) fn get(&self, scheduler: &Upid) -> Option<&Stream> {
        self.0.get(scheduler)
    }

    /// Returns whether the stream of a scheduler has room for many events. True if the scheduler does not use HTTP.
    pub(crate) fn has_room(&self, scheduler: &Upid) -> bool {
        let stream = self.get(scheduler);
        let sink = stream.and_then(|stream| stream.events.upgrade());
        sink.is_none_or(|sink| sink.has_room())
    }

    /// Forgets the stream of a scheduler that is no longer subscribed. Does nothing if the scheduler
    /// does not use HTTP.
    pub(crate) fn close(&mut self, scheduler: &Upid) {
        self.0.remove(scheduler);
    }
}

/// The process that represents a scheduler with HTTP.
pub(crate) struct SchedulerStream {
    master: Upid,
    events: Sink,
    shown: CurrentInfo,
    /// Dropped with the process, which ends the task that waits for the reader.
    alive: Option<oneshot::Sender<()>>,
}

impl SchedulerStream {
    /// Creates a process that accepts messages from `master` only.
    pub(crate) fn new(master: Upid, events: Sink, shown: CurrentInfo) -> Self {
        Self { master, events, shown, alive: None }
    }

    fn tell(&self, event: &Event, ctx: &mut Context<Self>) {
        if let Err(broken) = self.events.send(event) {
            tracing::info!(scheduler = %ctx.upid(), %broken, "event stream ended");
            ctx.terminate();
        }
    }

    fn beat(&self, ctx: &mut Context<Self>) {
        self.tell(&EventBody::Heartbeat.into(), ctx);
        ctx.after(HEARTBEAT, Self::beat_again);
    }

    fn beat_again(&mut self, ctx: &mut Context<Self>) {
        self.beat(ctx);
    }
}

impl Actor for SchedulerStream {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        ctx.link(&self.master.clone());
        let (alive, ended) = oneshot::channel::<()>();
        self.alive = Some(alive);
        let closed = self.events.closed();
        let over = async move {
            tokio::select! {
                biased;
                _ = ended => {}
                () = closed => {}
            }
        };
        ctx.defer(over, |_, (), ctx| ctx.terminate());
    }
}

impl Process for SchedulerStream {
    type Protocol = Scheduling;
}

impl Handler<Exited> for SchedulerStream {
    type Result = ();
    fn handle(&mut self, _: Exited, ctx: &mut Context<Self>) {
        // The master has ended. The scheduler will look for another one.
        ctx.terminate();
    }
}

impl Handler<Subscribed> for SchedulerStream {
    type Result = ();
    fn handle(&mut self, message: Subscribed, ctx: &mut Context<Self>) {
        if ctx.sender() != Some(&self.master) {
            return;
        }
        let mut event = Event::from(&message);
        if let Some(subscribed) = &mut event.subscribed {
            subscribed.heartbeat_interval_seconds = Some(HEARTBEAT.as_secs_f64());
            if self.events.encoding() == Encoding::Json {
                subscribed.takes_requests = None; // some clients reject fields that Apache Mesos does not have
            }
            if let Some(master) = &mut subscribed.master_info {
                master.version = Some(mesos_api::VERSION.to_owned());
            }
        }
        self.tell(&event, ctx);
        // Some clients process an event only when the next one begins.
        self.beat(ctx);
    }
}

impl Handler<Offers> for SchedulerStream {
    type Result = ();
    fn handle(&mut self, message: Offers, ctx: &mut Context<Self>) {
        if ctx.sender() == Some(&self.master) {
            self.tell(&self.shown.offers(&message), ctx);
        }
    }
}

impl Handler<SetAccess> for SchedulerStream {
    type Result = ();
    /// Only sent to schedulers that are nodes.
    fn handle(&mut self, _: SetAccess, _: &mut Context<Self>) {}
}

macro_rules! events {
    ($($message:ident),*) => { $(
        impl Handler<$message> for SchedulerStream {
            type Result = ();
            fn handle(&mut self, message: $message, ctx: &mut Context<Self>) {
                if ctx.sender() == Some(&self.master) {
                    self.tell(&Event::from(&message), ctx);
                }
            }
        }
    )* };
}

events!(
    Rescind,
    InverseOffers,
    RescindInverseOffer,
    Update,
    UpdateOperation,
    Failure,
    FromExecutor
);

impl Handler<Rejected> for SchedulerStream {
    type Result = ();
    fn handle(&mut self, message: Rejected, ctx: &mut Context<Self>) {
        if ctx.sender() == Some(&self.master) {
            self.tell(&Event::from(&message), ctx);
            ctx.terminate();
        }
    }
}
