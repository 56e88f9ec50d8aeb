//! A standby: redirects clients to the leading master.

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use election::{Detector, Electing, Leadership, WhoLeads, redirection};
use hyper::Uri;
use libproc::env::unix_ms;
use libproc::http::{Admission, Body, Guard, Request, Respond as _, Response, StatusCode, Target};
use libproc::metrics::Families;
use libproc::prelude::*;
use mesos_api::{Message as _, VersionInfo};

use crate::monitoring::metrics::add_leadership;

/// The process that has the master's id while another master leads.
#[derive(Clone)]
pub(super) struct Standby {
    detector: Detector,
}

impl Standby {
    pub(super) fn new(detector: Detector) -> Self {
        Self { detector }
    }

    fn redirect(&mut self, request: Request, ctx: &mut Context<Self>) -> Response {
        redirect(&self.detector, ctx.upid().address(), request.uri())
    }

    /// Returns the guard for HTTP requests to the standby at `address`. It decides like `check`, but redirects clients
    /// that `check` cannot authenticate.
    ///
    /// Only the leader knows the access tokens of the cluster, and checks them after the redirect. The redirect
    /// contains nothing but the address of the leader, which the page `/` of every standby also gives to everyone.
    pub(super) fn guard(&self, check: Guard, address: SocketAddr) -> Guard {
        let detector = self.detector.clone();
        Arc::new(move |parts, target| {
            let admission = check(parts, target);
            // A former leader may know outdated tokens, and refuse others.
            let is_unknown = matches!(
                admission,
                Admission::Open | Admission::OpenOr(_) | Admission::RefusedOpenly(_)
            );
            // Built-in pages are about this node.
            if is_unknown && target == Target::Process {
                Admission::OpenOr(redirect(&detector, address, &parts.uri))
            } else {
                admission
            }
        })
    }
}

/// Redirects a request to the same path of the leader, or answers 503 if there is none.
fn redirect(detector: &Detector, address: SocketAddr, uri: &Uri) -> Response {
    let target = uri.path_and_query().map_or("", |target| target.as_str());
    let target = if is_redirect(uri.path()) { "" } else { target };
    redirection(detector, address, target)
}

/// Returns whether the page only names the leader.
fn is_redirect(path: &str) -> bool {
    let path = path.trim_matches('/');
    let page = path.strip_prefix("master/").unwrap_or(path);
    page == "redirect" || page == "redirect.json"
}

impl Actor for Standby {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        let local = ctx.local();
        let collected = ctx.metrics().collect_from(&local, |_, _, request| {
            let mut families = Families::default();
            add_leadership(&mut families, false);
            request.answer(families);
        });
        collected.expect("the process has metrics");
    }
}

impl Process for Standby {
    type Protocol = Electing;

    fn routes(routes: &mut Routes<Self>) {
        routes.any("health", |_, _, _| Response::new(Body::Full(Bytes::new())));
        for path in ["version", "version.json"] {
            routes.any(path, |_, _, _| {
                let version = VersionInfo {
                    version: mesos_api::VERSION.to_owned(),
                    ..VersionInfo::default()
                };
                Response::with(StatusCode::OK, "application/json", version.to_json())
            });
        }
        routes.any("", Self::redirect);
    }
}

impl Handler<WhoLeads> for Standby {
    type Result = Reply<Leadership>;
    fn handle(&mut self, _: WhoLeads, ctx: &mut Context<Self>) -> Self::Result {
        let leader = self.detector.leader().and_then(|leader| leader.info);
        let is_me = false;
        let clock_ms = Some(unix_ms());
        Reply(Leadership {
            leader,
            is_me,
            clock_ms,
            certificate_expires: ctx.node().security().certificate_expires(),
            masters: Vec::new(),
            version: Some(api::VERSION.to_owned()),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::is_redirect;

    #[test]
    fn leader_page_is_parsed() {
        for path in ["/redirect", "/master/redirect", "/master/redirect.json", "/redirect/"] {
            assert!(is_redirect(path), "{path}");
        }
        for path in ["/", "/state", "/redirect/x", "/master/state?redirect"] {
            assert!(!is_redirect(path), "{path}");
        }
    }
}
