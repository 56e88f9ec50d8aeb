//! Passes the requests of this host's actors, to spawn and stop others, to the program.

use libproc::__private::Calls;
use libproc::prelude::*;

use super::{Host, TELL_AGAIN};
use crate::arguments::{self, join};
use crate::error::SpawnError;
use crate::overseer::{Spawn, Spawned};
use crate::protocol::{Overseeing, SpawnChildren, StopActor};

impl Host {
    /// Sends the addresses of new actors to `spawned`, once they are running.
    pub(crate) fn spawn_children(
        &self,
        mut spawn: Spawn,
        spawned: Spawned,
        ctx: &mut Context<Self>,
    ) {
        let kind = spawn.kind.clone();
        // A program that was built with 0.1.7 or earlier needs the complete arguments of each actor.
        if !Calls(ctx.node()).are_accepted_by(self.overseer.address()) {
            let shared = std::mem::take(&mut spawn.shared);
            for (index, args) in spawn.args.iter_mut().enumerate() {
                *args = join(args, &shared.of(index)).into_owned().into();
            }
        }
        let asked = arguments::send(ctx.node(), &self.overseer, SpawnChildren { spawn });
        ctx.defer(asked, move |host, answer, ctx| {
            let answer = match answer {
                Ok(answer) => answer,
                Err(AskError::TooLarge) => Err(SpawnError::BadArgs(
                    "those of all members exceed 2 GiB together: send the data in calls".to_owned(),
                )),
                Err(error) => Err(SpawnError::Answer(error)),
            };
            // A parent that has stopped waiting does not get the addresses, and so cannot stop its children.
            if let Err(Ok(addresses)) = spawned.send(answer) {
                addresses.upids(&kind).for_each(|upid| host.stop_actor(upid, ctx));
            }
        });
    }

    pub(crate) fn stop_actor(&self, upid: Upid, ctx: &mut Context<Self>) {
        self.request(StopActor { upid }, ctx, |_, _, _| {});
    }

    /// Sends a request that the program handles at most once. It is repeated only if it was not accepted: a lost
    /// connection ends this host, and with it the children of its actors.
    pub(super) fn request<M: Wire + Clone, F>(&self, message: M, ctx: &mut Context<Self>, then: F)
    where
        Overseeing: Accepts<M>,
        F: FnOnce(&mut Host, Result<M::Result, AskError>, &mut Context<Self>) + Send + 'static,
    {
        let asked = ctx.node().ask(&self.overseer, message.clone());
        ctx.defer(asked, move |host, answer, ctx| match answer {
            // These requests have empty replies, which no release discards.
            Err(AskError::Busy | AskError::Overloaded) => {
                ctx.after(TELL_AGAIN, move |host, ctx| host.request::<M, F>(message, ctx, then));
            }
            answer => then(host, answer, ctx),
        });
    }
}
