//! The master: offers resources, launches tasks on agents, and tracks the state of the cluster.
//!
//! The process [`api::MASTER`] handles the messages of [`api::master::Mastering`]. Its allocator, a process
//! of its own, decides which framework is offered what. The state of the cluster is a plain struct without
//! a clock. Files named `from_…` contain the message handlers, one file for each kind of sender.
//!
//! A new master learns the state from the members: agents reregister and report their tasks, and
//! schedulers subscribe again with their ids.
//!
//! ```
//! use libproc::Node;
//! use master::Options;
//!
//! # fn main() -> std::io::Result<()> {
//! libproc::run(async {
//!     let node = Node::bind("127.0.0.1:0").await?;
//!     let master = master::start(&node, Options::default());
//!     let summary = node.ask(&master, api::master::GetMaster {}).await.expect("a master answers");
//!     assert_eq!(summary.agents, 0);
//!     node.shutdown().await;
//!     Ok(())
//! })
//! # }
//! ```

#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a test may panic"))]
#![warn(clippy::match_bool)]

mod access;
mod agents;
mod audit;
mod candidate;
mod claims;
mod cluster;
mod explain;
mod http;
mod ids;
mod monitoring;
mod offers;
mod operators;
mod options;
mod process;
mod programs;
mod registrar;
mod registry;
mod reservations;
mod roles;
mod routing;
mod schedulers;
mod secrets;
pub mod snapshot_file;
mod tasks;
mod uploads;

use api::master::Mastering;
use libproc::{Node, Pid, Upid};
use state::State;
use state::remote::Serving;

pub use candidate::{Stand, master_of, stand};
pub use http::openapi;
pub use monitoring::self_check::start_self_check;
pub use options::Options;
pub use registrar::RecoveryError;
pub use registry::{replaced_settings, uploads_in};
pub use registry::{with_ended_frameworks, with_history, with_revoked_tokens};
pub use secrets::{KeyFileError, SecretStorage};

/// Size in bytes of the send buffer for each peer: as much as one ACCEPT call can launch. Pass it
/// to [`libproc::NodeBuilder::peer_buffer`] for the nodes of masters and agents. With a smaller
/// buffer, large launches can be lost.
pub const PEER_BUFFER: usize = 64 << 20;

/// Maximum number of connections of a master's node: one for each agent, and as many for schedulers and browsers. Pass
/// it to [`libproc::NodeBuilder::connections`].
pub const CONNECTIONS: usize = 2 * registry::MAX_AGENTS;

/// Starts a master and its allocator on `node`, and serves its pages at `/`.
///
/// # Panics
///
/// Panics if the node already has a master.
pub fn start(node: &Node, options: Options) -> Pid<Mastering> {
    spawn_alone(node, process::MasterProcess::new(node, options))
}

/// Starts a master with the registry in `state`, which keeps agents, frameworks and settings of operators
/// when the master ends. An earlier master with the same registry ends when it tries to change it.
///
/// # Errors
///
/// Fails if the registry cannot be read or written, or if a later version has written it.
///
/// # Panics
///
/// Panics if the node already has a master.
pub async fn start_from(
    node: &Node,
    options: Options,
    state: &State,
) -> Result<Pid<Mastering>, RecoveryError> {
    let ids = ids::Ids::new(options.seed);
    let cluster = options.cluster.clone();
    let recovered = registrar::recover(state, &options, ids.master()).await?;
    let master = process::MasterProcess::following(node, options, ids, recovered);
    // An earlier master on this node may still serve them.
    let former = Upid::new(election::VARIABLES, node.address()).map(|former| {
        node.terminate(&former);
        node.exit_of(&former)
    });
    if let Ok(gone) = former {
        gone.await;
    }
    let serving = Serving {
        cluster: cluster.unwrap_or_default(),
        replaced: None,
        audit: Some(audit::of_registry()),
    };
    keep_for_frameworks(node, state, serving);
    Ok(spawn_alone(node, master))
}

/// Lets frameworks store their state in the registry.
fn keep_for_frameworks(node: &Node, state: &State, serving: Serving) -> Upid {
    let state = election::with_renewals_in_memory(state);
    let keeping =
        state::remote::serve_as(node, election::VARIABLES, &state, registry::KEPT, serving);
    keeping.upid().clone()
}

/// Starts the only master of a cluster, and the keeper of its uploads.
fn spawn_alone(node: &Node, mut master: process::MasterProcess) -> Pid<Mastering> {
    let files = uploads::Files::open(master.options.uploads_dir.as_deref());
    master.store_uploads_in(files.clone(), uploads::Masters::Listed(1));
    let master = spawn(node, master);
    let detector = election::Detector::fixed(master.clone());
    uploads::keeper::start(node, &files, detector, master.upid());
    master
}

fn spawn(node: &Node, master: process::MasterProcess) -> Pid<Mastering> {
    ask_who_comes(node, &master.options);
    let master = node.spawn(api::MASTER, master);
    node.daemon().set_front(api::MASTER);
    http::v0::FRONT.iter().for_each(|page| node.daemon().leave_page(page));
    master
}

/// Answers HTTP requests with 503 until a master is started on the node. Otherwise the node would reject valid access
/// tokens while the registry, which has their key, is being opened.
pub fn announce_start(node: &Node) {
    use libproc::http::{Admission, Target};
    node.daemon().guard_http(std::sync::Arc::new(|parts, target| match target {
        Target::Process => Admission::RefusedOpenly(election::not_ready(&parts.uri.to_string())),
        Target::Page => Admission::Open,
    }));
}

/// Returns the check for HTTP requests to the node of a leading master.
fn http_guard(options: &Options) -> libproc::http::Guard {
    http::gate::guard(options)
}

/// Configures who has to authenticate at a node, whether its master leads or not.
fn ask_who_comes(node: &Node, options: &Options) {
    node.daemon().confine_readers(Vec::new());
    node.daemon().filter_local_users(api::authority::hears_users);
    let authentication = &options.authentication;
    node.daemon().guard_http(http_guard(options));
    if !authentication.realms.is_empty() && node.security().is_none() {
        node.daemon().confine_local_users();
    }
}
