//! Asks the owner of a quiet lease whether it still renews it. The answer only decides when the lease is challenged.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use libproc::prelude::*;
use parking_lot::Mutex;
use tokio::time::Instant;

/// Time that the owner has to answer. A late answer costs two writes.
const ANSWER: Duration = Duration::from_millis(350);

protocol! {
    /// Messages to the owner of a lease.
    protocol Leasing {
        /// Returns true if the lease was renewed recently.
        message IsRenewing {} -> bool;
    }
}

/// Answers true until this time.
struct Owner(Arc<Mutex<Instant>>);

impl Actor for Owner {
    type Context = Context<Self>;
}

impl Process for Owner {
    type Protocol = Leasing;
    const STARTS_TRACES: bool = false;
    const IS_HEARTBEAT: bool = true;
}

impl Handler<IsRenewing> for Owner {
    type Result = bool;
    fn handle(&mut self, _: IsRenewing, _: &mut Context<Self>) -> bool {
        Instant::now() < *self.0.lock()
    }
}

fn process_id(lease: &str) -> String {
    format!("entities.{lease}").replace('/', ".")
}

/// Answers the pings for one lease, until it is dropped.
pub(super) struct Responder {
    node: Node,
    process: Upid,
    until: Arc<Mutex<Instant>>,
}

impl Responder {
    /// Returns `None` if the node is shutting down.
    pub(super) fn start(node: &Node, lease: &str) -> Option<Responder> {
        let until = Arc::new(Mutex::new(Instant::now()));
        let process = node.try_spawn(&process_id(lease), Owner(until.clone())).ok()?;
        Some(Responder { node: node.clone(), process: process.upid().clone(), until })
    }

    pub(super) fn confirm_until(&self, until: Instant) {
        *self.until.lock() = until;
    }
}

impl Drop for Responder {
    fn drop(&mut self) {
        self.node.terminate(&self.process);
    }
}

/// Returns true if the node at `address` answers in time that it renews this lease.
pub(crate) async fn is_renewing(node: &Node, lease: &str, address: SocketAddr) -> bool {
    let Ok(owner) = Upid::new(process_id(lease), address) else { return false };
    node.ask_within(&Pid::<Leasing>::assume(owner), IsRenewing {}, ANSWER).await == Ok(true)
}
