//! Notices that the store serves other hosts but not this one, which then fails its health check. In an outage of the
//! store no host has a lease, so none is replaced.

use std::time::Duration;

use entities::__private::join_all;
use entities::Store;
use libproc::prelude::*;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::partition::{SETTLED, Streak};
use super::{Contact, RUNNING};
use crate::methods::error::Result;

/// Id of the process that answers.
const HOLDER: &str = "resident.lease";
/// Time that a host has to answer.
const ANSWER: Duration = Duration::from_secs(2);

protocol! {
    /// Messages from a host without a lease.
    protocol Holding {
        /// Returns true if the receiver has a valid lease, and has not yielded.
        message IsServing {} -> bool;
    }
}

struct Holder(Store, watch::Receiver<Contact>);

impl Actor for Holder {
    type Context = Context<Self>;
}

impl Process for Holder {
    type Protocol = Holding;
    const STARTS_TRACES: bool = false;
}

impl Handler<IsServing> for Holder {
    type Result = bool;
    fn handle(&mut self, _: IsServing, _: &mut Context<Self>) -> bool {
        self.0.has_lease() && !self.1.borrow().has_yielded()
    }
}

/// Returns true if a host that this node reaches is serving. Other members lack the process.
pub(crate) async fn any_host_serves(node: &Node) -> bool {
    let members = node.members();
    let holders = members.iter().filter_map(|member| Upid::new(HOLDER, member.address).ok());
    let holders = Vec::from_iter(holders.map(Pid::<Holding>::assume));
    let asked = Vec::from_iter(holders.iter().map(|it| node.ask_within(it, IsServing {}, ANSWER)));
    join_all(asked).await.contains(&Ok(true))
}

/// Keeps [`Contact::is_left_out`] up to date. Completes only if it cannot start.
pub(crate) async fn follow(node: &Node, store: &Store, contact: &watch::Sender<Contact>) -> Result {
    let holder = Holder(store.clone(), contact.subscribe());
    node.spawn_pinned(HOLDER, 0, || holder)?;
    let mut streak = Streak::default();
    loop {
        sleep(RUNNING).await;
        // After an outage, the hosts do not renew their leases at the same moment.
        let is_behind = store.lacks_lease() && any_host_serves(node).await;
        let is_left_out = streak.observe(is_behind, Instant::now()) >= SETTLED;
        contact.send_modify(|contact| contact.is_left_out = is_left_out);
    }
}
