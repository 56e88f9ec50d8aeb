//! The process that reports the work of a scheduler to the master.

use api::authority::Requester;
use api::work::{GetWork, Reporting, WorkReport};
use libproc::prelude::*;

use crate::calls::Calls;
use crate::framework::Framework;
use crate::start::Remote;

/// Answers with [`Framework::work_status`].
pub(super) struct Reporter<F>(pub(super) Remote<F>);

impl<F: Framework> Actor for Reporter<F> {
    type Context = Context<Self>;
}

impl<F: Framework> Process for Reporter<F> {
    type Protocol = Reporting;
}

impl<F: Framework> Handler<GetWork> for Reporter<F> {
    type Result = Later<Option<WorkReport>>;

    fn handle(&mut self, _: GetWork, ctx: &mut Context<Self>) -> Self::Result {
        let (framework, caller) = (self.0.clone(), ctx.caller().cloned());
        let report = move |framework: &mut F, calls: &mut Calls| {
            let sender = Requester::new(caller.as_ref(), None, &Default::default());
            calls.admit(sender.trusting(caller.as_ref(), calls.master_user()), false, true)?;
            Some(framework.work_status(calls).into())
        };
        let (answer, later) = Later::new();
        let asked = async move { framework.ask(report).await };
        ctx.defer(asked, |_, report, _| answer.send(report.flatten()));
        later
    }
}
