//! Handles the requests of actors to spawn and stop others.

use libproc::prelude::*;
use tokio::sync::oneshot;

use super::{Addresses, Overseer};
use crate::error::SpawnError;
use crate::protocol::{SpawnChildren, StopActor};

impl Handler<SpawnChildren> for Overseer {
    type Result = Later<Result<Addresses, SpawnError>>;
    fn handle(&mut self, request: SpawnChildren, ctx: &mut Context<Self>) -> Self::Result {
        let ((answer, later), (spawned, addresses)) = (Later::new(), oneshot::channel());
        self.spawn(request.spawn, spawned, ctx);
        ctx.defer(addresses, move |_, addresses, _| {
            answer.send(addresses.unwrap_or(Err(SpawnError::Ending)));
        });
        later
    }
}

impl Handler<StopActor> for Overseer {
    type Result = ();
    fn handle(&mut self, StopActor { upid }: StopActor, ctx: &mut Context<Self>) {
        self.stop_after_tells(&upid, ctx);
    }
}
