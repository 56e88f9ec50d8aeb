//! Stops a host: its entities first answer their requests.

use std::collections::BTreeSet;
use std::time::Duration;

use libproc::prelude::*;
use tokio::time::Instant;

use super::{Entity, Host, LOOK};
use crate::instance::site::CloseReason;
use crate::routing::protocol::{Close, Finish, host_id};

/// Time after which an entity is terminated that was asked to stop and has not answered its requests in
/// time, because its `async` handler is still waiting.
const LATE: Duration = Duration::from_millis(250);

/// Progress of stopping a host.
#[derive(Default)]
pub(super) struct Closing {
    /// Time until which entities may answer their requests. `None`: the host is not stopping.
    until: Option<Instant>,
    /// Keys of entities that still have to answer requests, and replies to send when there are none.
    answering: BTreeSet<String>,
    answered: Vec<Answer<()>>,
    /// Keys of entities that these requests need, and that no other host can start.
    needed: BTreeSet<String>,
    /// Replies to send when the host has stopped.
    closed: Vec<Answer<()>>,
}

impl Closing {
    /// Returns true if the host is stopping: it starts only entities that [are needed](Closing::is_needed).
    pub(super) fn has_begun(&self) -> bool {
        self.until.is_some()
    }

    /// Returns true if an entity must run for the requests of others, although the host is stopping.
    pub(super) fn is_needed(&self, key: &str) -> bool {
        let has_time = self.until.is_some_and(|until| Instant::now() < until);
        has_time && self.closed.is_empty() && self.needed.contains(key)
    }

    /// Returns why an entity must stop, if the host is stopping.
    pub(super) fn reason_for(&self, key: &str) -> Option<CloseReason> {
        let (until, lingers) = (self.until?, self.is_needed(key));
        Some(CloseReason::HostStops { until, lingers })
    }

    fn end_if_answered(&mut self) {
        if self.answering.is_empty() {
            self.answered.drain(..).for_each(|answer| answer.send(()));
        }
    }
}

impl Host {
    /// Begins to stop this host: lets the entities answer their requests, but starts no others.
    fn begin_to_close(&mut self, within: Duration, ctx: &mut Context<Self>) {
        if self.closing.has_begun() {
            return;
        }
        self.closing.until = Some(Instant::now() + within);
        self.always.clear();
        ctx.node().leave(&host_id(self.kind.name), ctx.upid());
        let running = self.entities.iter();
        let running = running.filter(|(_, entity)| matches!(entity, Entity::Running(_)));
        self.closing.answering = running.map(|(key, _)| key.clone()).collect();
        self.close(ctx);
        ctx.after(within + LATE, |host, ctx| {
            host.end(host.closing.answering.union(&host.closing.needed), ctx);
        });
    }

    /// Called when a request in progress on a closing node looks for an entity.
    pub(super) fn needed(&mut self, key: &str, ctx: &Context<Self>) {
        let is_last = self.placement.is_alone(ctx.node().address());
        let is_running = matches!(self.entities.get(key), Some(Entity::Running(_)));
        if self.closing.has_begun() && is_last && !is_running {
            self.closing.needed.insert(key.to_owned());
        }
    }

    /// Called by an entity that has answered all requests, or has no more time for that.
    pub(crate) fn answered(&mut self, key: &str) {
        self.closing.answering.remove(key);
        self.closing.end_if_answered();
    }

    /// Asks all entities to stop. Repeated, since some may still be starting.
    fn close(&mut self, ctx: &mut Context<Self>) {
        self.ask_to_stop();
        self.end_if_closed(ctx);
        ctx.after(LOOK, Self::close);
    }

    fn ask_to_stop(&self) {
        for (key, entity) in &self.entities {
            if let (Entity::Running(running), Some(reason)) = (entity, self.closing.reason_for(key))
            {
                (running.controls.close)(reason);
            }
        }
    }

    pub(super) fn end_if_closed(&mut self, ctx: &mut Context<Self>) {
        let closed = &mut self.closing.closed;
        if !closed.is_empty() && self.entities.is_empty() {
            closed.drain(..).for_each(|answer| answer.send(()));
            ctx.stop();
        }
    }
}

impl Handler<Finish> for Host {
    type Result = Later<()>;
    fn handle(&mut self, Finish { within_ms }: Finish, ctx: &mut Context<Self>) -> Later<()> {
        let (answer, later) = Later::new();
        self.closing.answered.push(answer);
        self.begin_to_close(Duration::from_millis(within_ms), ctx);
        self.closing.end_if_answered();
        later
    }
}

impl Handler<Close> for Host {
    type Result = Later<()>;
    fn handle(&mut self, _: Close, ctx: &mut Context<Self>) -> Later<()> {
        let (answer, later) = Later::new();
        self.closing.closed.push(answer);
        self.begin_to_close(Duration::ZERO, ctx);
        self.ask_to_stop();
        self.end_if_closed(ctx);
        later
    }
}
