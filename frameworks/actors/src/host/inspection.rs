//! Reports the output, the panics and the activity of a host.

use std::time::Duration;

use libproc::http::{Body, Request, StatusCode};
use libproc::prelude::*;
use tokio::time::Instant;

use super::Host;
use crate::fleet::ActorNumber;
use crate::output::forwarding::Forwarder;
use crate::panics::{KEPT, Panic};
use crate::protocol::{FlushOutput, GetActivity, LastPanic};

impl Host {
    pub(super) fn forwarder(&self, ctx: &Context<Self>) -> Forwarder {
        Forwarder { node: ctx.node().clone(), host: self.number, overseer: self.overseer.clone() }
    }

    pub(crate) fn actor_panicked(
        &mut self,
        number: ActorNumber,
        panic: Panic,
        ctx: &mut Context<Self>,
    ) {
        self.actor_ended(number, ExitReason::Panicked(panic.located_text()), ctx);
        if self.panics.len() == KEPT {
            self.panics.pop_front();
        }
        self.panics.push_back((panic, Instant::now()));
    }
}

impl Handler<FlushOutput> for Host {
    type Result = Later<()>;
    fn handle(&mut self, _: FlushOutput, ctx: &mut Context<Self>) -> Later<()> {
        let ((answer, later), flushed) = (Later::new(), self.forwarder(ctx).flush());
        ctx.defer(flushed, move |_, (), _| answer.send(()));
        later
    }
}

impl Handler<LastPanic> for Host {
    type Result = Option<(Panic, Duration)>;
    fn handle(&mut self, LastPanic { actor }: LastPanic, _: &mut Context<Self>) -> Self::Result {
        let (panic, at) = self.panics.iter().rfind(|(panic, _)| panic.actor == actor)?;
        Some((panic.clone(), at.elapsed()))
    }
}

impl Handler<GetActivity> for Host {
    type Result = Later<Option<String>>;
    fn handle(
        &mut self,
        GetActivity { query }: GetActivity,
        ctx: &mut Context<Self>,
    ) -> Self::Result {
        let ((answer, later), node) = (Later::new(), ctx.node().clone());
        let read = async move {
            let numbers = page(&node, "metrics/snapshot", "prefix=libproc/&timeout=1secs").await?;
            let processes = page(&node, "processes", &query).await?;
            Some(format!(r#"{{"numbers":{numbers},"processes":{processes}}}"#))
        };
        ctx.defer(read, move |_, json, _| answer.send(json));
        later
    }
}

/// Returns a built-in page of the node. `None`: the query is invalid.
async fn page(node: &Node, path: &str, query: &str) -> Option<String> {
    let (mut head, _) = Request::default().into_parts();
    head.uri = format!("/{path}?{query}").parse().ok()?;
    let response = libproc::__private::builtin_page(node, path, &head).await?;
    match (response.status(), response.into_body()) {
        (StatusCode::OK, Body::Full(json)) => String::from_utf8(json.into()).ok(),
        _ => None,
    }
}
