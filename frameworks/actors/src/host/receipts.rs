//! Tracks the calls that the actors of this host have told.

use libproc::Reply;
use libproc::prelude::*;

use super::Host;
use crate::protocol::{AbandonTells, GetTells, Notice, StopActor};
use crate::tells::{Ledger, Progress, Receipts};

impl Receipts for Host {
    fn ledger(&mut self) -> &mut Ledger {
        &mut self.tells
    }

    fn notify(&mut self, text: String, ctx: &mut Context<Self>) {
        self.request(Notice { text }, ctx, |_, _, _| {});
    }

    fn stop_now(&mut self, upid: Upid, ctx: &mut Context<Self>) {
        self.request(StopActor { upid }, ctx, |_, _, _| {});
    }
}

impl Handler<GetTells> for Host {
    type Result = Reply<Progress>;
    fn handle(&mut self, _: GetTells, ctx: &mut Context<Self>) -> Self::Result {
        Reply(self.progress(ctx.node()))
    }
}

impl Handler<AbandonTells> for Host {
    type Result = Reply<Vec<String>>;
    fn handle(&mut self, _: AbandonTells, _: &mut Context<Self>) -> Self::Result {
        Reply(self.tells.abandon())
    }
}
