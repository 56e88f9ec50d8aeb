//! A standby: redirects HTTP clients to the scheduler that leads.

use election::{Detector, redirection};
use libproc::http::{Answer, Request, Response};
use libproc::prelude::*;

use super::forwarding::Forwarding;
use crate::keeping::KeptIn;

/// Id of its process.
const STANDBY: &str = "standby";

protocol! {
    /// No messages: other clients find the leader through the election.
    pub(crate) protocol Standing {}
}

/// Redirects HTTP clients to the leader.
pub(crate) struct Standby(Detector);

impl Standby {
    /// Starts redirecting. `None`: there is no election.
    pub(crate) async fn open(node: &Node, place: &KeptIn) -> Option<Open> {
        let detector = place.leader(node).await.ok()??;
        let pid = node.try_spawn(STANDBY, Standby(detector)).ok()?;
        node.daemon().set_front(STANDBY);
        node.daemon().confine_readers(Vec::new());
        Some(Open(node.clone(), pid.upid().clone()))
    }

    fn redirect(&mut self, request: Request, ctx: &mut Context<Self>) -> Answer {
        let target = request.uri().path_and_query();
        let target = target.map_or("", |target| target.as_str());
        let redirect = redirection(&self.0, ctx.upid().address(), target);
        let leader = self.0.leader().filter(|_| redirect.status().is_redirection());
        let leader = leader.map(|leader| leader.pid.upid().address());
        let Some(forwarding) = leader.and_then(|leader| Forwarding::of(request, leader)) else {
            return redirect.into();
        };
        let (answer, later) = Later::<Response>::new();
        ctx.defer(forwarding.run(ctx.node().security().clone()), |_, response, _| {
            answer.send(response.unwrap_or(redirect));
        });
        later.into()
    }
}

impl Actor for Standby {
    type Context = Context<Self>;
}

impl Process for Standby {
    type Protocol = Standing;

    fn routes(routes: &mut Routes<Self>) {
        let redirect = routes.any("", Self::redirect);
        redirect.help("Redirects to the leading scheduler");
    }
}

/// Redirects clients until it is dropped.
pub(crate) struct Open(Node, Upid);

impl Drop for Open {
    fn drop(&mut self) {
        self.0.terminate(&self.1);
    }
}
