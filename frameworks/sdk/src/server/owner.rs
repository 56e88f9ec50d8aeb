//! The user who runs a framework. A client that the framework cannot identify needs it: a service
//! of the machine requires such clients to name the user for their work, and a framework that a
//! person runs uses that person.

use libproc::prelude::*;
use libproc::protocol;

use crate::calls::is_service;
use crate::run::submitter;

/// Id of the process that answers this, on the node of the framework.
pub const OWNER: &str = "owner";

protocol! {
    /// Messages about the user who runs a framework.
    pub protocol Owning {
        /// Returns the name of that user, if the framework is a service of the machine.
        message GetOwner {} -> Option<String>;
    }
}

/// The process that answers this.
pub(super) struct Owner;

impl Actor for Owner {
    type Context = Context<Self>;
}

impl Process for Owner {
    type Protocol = Owning;
}

impl Handler<GetOwner> for Owner {
    type Result = Reply<Option<String>>;
    fn handle(&mut self, _: GetOwner, _: &mut Context<Self>) -> Self::Result {
        Reply(submitter().filter(|_| is_service()))
    }
}
