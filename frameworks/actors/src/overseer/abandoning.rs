//! Handles stopped actors whose method has not returned, and tells all nodes of the run about them.

use std::collections::BTreeSet;

use libproc::prelude::*;

use super::Overseer;
use crate::directory::Directory;
use crate::fleet::HostNumber;
use crate::output::terminal;
use crate::protocol::{ReportAbandoned, SetAbandoned, id_of};

impl Handler<ReportAbandoned> for Overseer {
    type Result = ();
    fn handle(&mut self, report: ReportAbandoned, ctx: &mut Context<Self>) {
        let ReportAbandoned { host, actors } = report;
        let is_first = self.abandoned.is_empty();
        self.abandoned.retain(|(host, actor), _| self.fleet.is_abandoned(*host, *actor));
        for actor in actors.iter().copied() {
            if let Some((kind, _)) = self.fleet.kind_and_age(actor, self.now()) {
                self.abandoned.insert((host, actor), id_of(kind, actor));
            }
        }
        if let Some(id) = self.abandoned.values().next().filter(|_| is_first) {
            terminal::notify(&format!(
                "{id} was stopped during a long method: `fn stopped` of such actors may not run"
            ));
        }
        self.step(ctx, |fleet, now| ((), fleet.abandon(host, &actors, now)));
        Directory::of(ctx.node()).set_abandoned(self.abandoned_ids());
        self.hosts.keys().for_each(|host| self.send_abandoned(*host, ctx));
    }
}

impl Overseer {
    fn abandoned_ids(&self) -> BTreeSet<String> {
        self.abandoned.values().cloned().collect()
    }

    pub(super) fn send_abandoned(&self, host: HostNumber, ctx: &Context<Self>) {
        if let Some(pid) = self.hosts.get(&host).filter(|_| !self.abandoned.is_empty()) {
            ctx.tell(pid, SetAbandoned { ids: self.abandoned_ids() });
        }
    }
}
