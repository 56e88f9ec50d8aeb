//! Tells other processes which master leads.

use election::{Detector, Electing, Leader, Leadership, WhoLeads};
use libproc::env::unix_ms;
use libproc::prelude::*;
use tokio::sync::watch;

/// The process that answers who leads.
pub(super) struct LeaderAnnouncer {
    /// The master on this node, while it leads and is ready.
    own: watch::Receiver<Option<Leader>>,
    detector: Detector,
    /// Names of all masters.
    masters: Vec<String>,
}

impl LeaderAnnouncer {
    pub(super) fn new(
        own: watch::Receiver<Option<Leader>>,
        detector: Detector,
        masters: Vec<String>,
    ) -> Self {
        Self { own, detector, masters }
    }
}

impl Actor for LeaderAnnouncer {
    type Context = Context<Self>;
}

impl Process for LeaderAnnouncer {
    type Protocol = Electing;
}

impl Handler<WhoLeads> for LeaderAnnouncer {
    type Result = Reply<Leadership>;
    fn handle(&mut self, _: WhoLeads, ctx: &mut Context<Self>) -> Self::Result {
        let own = self.own.borrow().clone();
        let is_me = own.is_some();
        let leader = own.or_else(|| self.detector.leader());
        let leader = leader.and_then(|leader| leader.info);
        let clock_ms = Some(unix_ms());
        Reply(Leadership {
            leader,
            is_me,
            clock_ms,
            certificate_expires: ctx.node().security().certificate_expires(),
            masters: self.masters.clone(),
            version: Some(api::VERSION.to_owned()),
        })
    }
}
