//! The framework of a scheduler, as its master knows it. Clients compare it with the list of a master to find out
//! whether the scheduler belongs to that cluster.

use libproc::prelude::*;
use libproc::protocol;
use types::FrameworkId;

use crate::framework::Framework;
use crate::start::Remote;

protocol! {
    /// Messages about the framework of a scheduler.
    pub protocol Identifying {
        /// Returns the id that the master gave the framework. `None`: the scheduler is not connected to a master.
        message GetFramework {} -> Option<FrameworkId>;
    }
}

/// Returns the id of the process that answers this, on the node of the scheduler whose API has the process `api`.
pub fn identity_of(api: &str) -> String {
    format!("{api}-framework")
}

/// The process that answers this.
pub(super) struct Identity<F>(pub(super) Remote<F>);

impl<F: Framework> Actor for Identity<F> {
    type Context = Context<Self>;
}

impl<F: Framework> Process for Identity<F> {
    type Protocol = Identifying;
}

impl<F: Framework> Handler<GetFramework> for Identity<F> {
    type Result = Later<Option<FrameworkId>>;

    fn handle(&mut self, _: GetFramework, ctx: &mut Context<Self>) -> Self::Result {
        let framework = self.0.clone();
        let asked = async move { framework.ask(|_, calls| calls.framework_id()).await };
        let (answer, later) = Later::new();
        ctx.defer(asked, |_, id, _| answer.send(id.flatten()));
        later
    }
}
