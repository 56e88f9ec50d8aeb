//! Tracks the calls that the actors of this host have told.

use std::time::Duration;

use libproc::Reply;
use libproc::prelude::*;

use super::Host;
use crate::protocol::{AbandonTells, FinishSending, GetOpenTells, GetTells, Notice, ReportBacklog};
use crate::tells::{CHECK, Grace, Ledger, Progress, Receipts};

/// Time after which the program learns about an open told call. Most have their receipt earlier.
const BACKLOG: Duration = Duration::from_millis(50);

impl Receipts for Host {
    fn ledger(&mut self) -> &mut Ledger {
        &mut self.tells
    }

    fn notify(&mut self, text: String, ctx: &mut Context<Self>) {
        self.request(Notice { text }, ctx, |_, _, _| {});
    }

    fn on_told(&mut self, ctx: &mut Context<Self>) {
        if !self.watches_backlog {
            self.watch_backlog(false, ctx);
        }
    }
}

impl Handler<GetOpenTells> for Host {
    type Result = Reply<(Vec<String>, Progress)>;
    fn handle(&mut self, request: GetOpenTells, ctx: &mut Context<Self>) -> Self::Result {
        Reply(self.open_tells(request, ctx.node()))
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
    /// Keeps the program informed whether told calls wait here, because a host that is lost cannot report them.
    fn watch_backlog(&mut self, had_backlog: bool, ctx: &mut Context<Self>) {
        let Progress { sent, is_settled, .. } = self.tells.progress();
        self.watches_backlog = !is_settled;
        if is_settled {
            return;
        }
        ctx.after(BACKLOG, move |host, ctx| {
            let has_backlog = host.tells.has_open_before(sent);
            if has_backlog != had_backlog {
                ctx.tell(&host.overseer, ReportBacklog { host: host.number, has_backlog });
            }
            host.watch_backlog(has_backlog, ctx);
        });
    }

    /// Waits for the outcomes of the first `sent` told calls, and for a limited time for other calls and replies.
    fn answer_when_sent(
        &mut self,
        answer: Answer<()>,
        sent: u64,
        mut grace: Grace,
        ctx: &mut Context<Self>,
    ) {
        let Progress { is_settled, is_transferring, .. } = self.progress(ctx.node());
        if self.tells.has_open_before(sent)
            || ((is_transferring || !is_settled) && !grace.is_over(is_transferring))
        {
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
