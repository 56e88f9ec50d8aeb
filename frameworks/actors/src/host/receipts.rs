//! Tracks the calls that the actors of this host have told.

use libproc::Reply;
use libproc::prelude::*;

use super::Host;
use crate::protocol::{AbandonTells, FinishSending, GetTells, Notice, StopActor};
use crate::tells::{CHECK, Grace, Ledger, Progress, Receipts};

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

impl Handler<FinishSending> for Host {
    type Result = Later<()>;
    fn handle(&mut self, _: FinishSending, ctx: &mut Context<Self>) -> Later<()> {
        let ((answer, later), sent) = (Later::new(), self.progress(ctx.node()).sent);
        self.answer_when_sent(answer, sent, Grace::new(), ctx);
        later
    }
}

impl Host {
    /// Waits for the outcomes of the first `sent` told calls, and for the replies that have not left yet.
    fn answer_when_sent(
        &mut self,
        answer: Answer<()>,
        sent: u64,
        mut grace: Grace,
        ctx: &mut Context<Self>,
    ) {
        let is_transferring = self.progress(ctx.node()).is_transferring;
        if self.tells.has_open_before(sent) || (is_transferring && !grace.is_over(true)) {
            ctx.after(CHECK, move |host, ctx| host.answer_when_sent(answer, sent, grace, ctx));
            return;
        }
        self.tells.take_notices().into_iter().for_each(|text| self.notify(text, ctx));
        answer.send(());
    }
}

impl Handler<AbandonTells> for Host {
    type Result = Reply<Vec<String>>;
    fn handle(&mut self, _: AbandonTells, _: &mut Context<Self>) -> Self::Result {
        Reply(self.tells.abandon())
    }
}
