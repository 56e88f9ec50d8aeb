//! Runs frameworks that have an API.

use api::authority::{APPLIES_GRANT_CHANGES, APPLIES_RULES, CHECKS_CLIENTS};
use libproc::Node;
use types::FrameworkInfo;

use super::identity::{Identity, identity_of};
use super::owner::{OWNER, Owner};
use super::reporter::Reporter;
use super::{ApiServer, Served};
use crate::error::Result;
use crate::run::{Options, block_on, run_beside};
use crate::start::Remote;

/// Label with the id of the process that serves the API. Clients and the console find it there.
pub const LABEL: &str = api::work::SERVER_LABEL;
/// Label of frameworks that tell the masters which uploads they need. Commands check it before they upload files.
pub const KEEPS_UPLOADS: &str = "tepui.keeps-uploads";

/// Runs a framework and its API until the framework ends.
///
/// # Errors
/// See [`run`](crate::run()).
pub fn run<F: Served>(framework: F, info: FrameworkInfo, options: Options) -> Result {
    block_on(options.kept_in.has_election(), serve(framework, info, options, |_, _| {}))
}

/// Runs a framework and its API, by default on the port [`Served::PORT`]. If several schedulers share their state,
/// this one redirects HTTP clients until it leads. Calls `opened` when the API is available.
///
/// # Errors
/// See [`run`](crate::run()).
pub async fn serve<F: Served>(
    framework: F,
    info: FrameworkInfo,
    options: Options,
    opened: impl FnOnce(&Node, Remote<F>),
) -> Result {
    let beside = move |node: &Node, framework: Remote<F>| {
        open(node, framework.clone());
        opened(node, framework);
    };
    let labels = info.labels.with(LABEL, F::ID).with(api::work::FORWARDED_PAGES_LABEL, "yes");
    let mut labels = labels.with(APPLIES_RULES, "yes").with(APPLIES_GRANT_CHANGES, "yes");
    if F::CHECKS_USERS {
        labels = labels.with(CHECKS_CLIENTS, "yes");
    }
    if F::KEEPS_UPLOADS {
        labels = labels.with(KEEPS_UPLOADS, "yes");
    }
    let info = FrameworkInfo { labels, ..info };
    run_beside(framework, info, options.served_as(F::ID, F::PORT), beside).await
}

/// Serves the API of a framework on its node, with its pages at `/`.
///
/// # Panics
/// The id [`Served::ID`] is in use.
pub fn open<F: Served>(node: &Node, framework: Remote<F>) {
    node.spawn(&identity_of(F::ID), Identity(framework.clone()));
    node.spawn(&api::work::reporter_of(F::ID), Reporter(framework.clone()));
    node.spawn(F::ID, ApiServer::new(framework));
    // A node needs only one of these.
    let _ = node.try_spawn(OWNER, Owner);
    node.daemon().set_front(F::ID);
    node.daemon().confine_readers(Vec::new());
}
