//! Sends hosts the arguments of the actors that they have to start.

use libproc::__private::Calls;
use libproc::prelude::*;

use super::Overseer;
use crate::arguments::{self, SharedParts, join};
use crate::fleet::{ActorNumber, HostNumber};
use crate::protocol::{Recipe, Start};

/// Maximum bytes of arguments per message, apart from their long parts, unless a single actor has more.
const BATCH_BYTES: usize = 1 << 20;
/// The same limit for the long parts. Each message has its own copy of a shared one.
const BATCH_LONG_BYTES: usize = 1 << 30;
/// Maximum number of actors started by one message.
const BATCH_ACTORS: usize = 4_096;

#[derive(Default)]
struct Batch {
    actors: Vec<Recipe>,
    shared: SharedParts,
    bytes: usize,
    long_bytes: usize,
}

impl Overseer {
    /// Starts actors on a host, in batches that fit into a message.
    pub(super) fn start_actors(
        &self,
        host: HostNumber,
        actors: &[ActorNumber],
        ctx: &mut Context<Self>,
    ) {
        let Some(pid) = self.hosts.get(&host) else { return };
        let (shares, mut batch) =
            (Calls(ctx.node()).are_accepted_by(pid.address()), Batch::default());
        for &number in actors {
            let Some((kind, short)) = self.fleet.recipe(number, host) else {
                continue; // it was stopped meanwhile
            };
            let long = self.long_arguments.get(&number).map_or(&[][..], Vec::as_slice);
            // A host that was built with 0.1.7 or earlier needs the complete arguments of each actor.
            let (args, long) =
                if shares { (short.to_vec(), long) } else { (join(&short, long).into(), &[][..]) };
            if batch.bytes + args.len() > BATCH_BYTES
                || batch.shared.new_bytes(long) > BATCH_LONG_BYTES.saturating_sub(batch.long_bytes)
                || batch.actors.len() == BATCH_ACTORS
            {
                self.send(host, std::mem::take(&mut batch), ctx);
            }
            batch.bytes += args.len();
            batch.long_bytes += batch.shared.new_bytes(long);
            batch.shared.add(batch.actors.len(), long);
            let restarts = self.fleet.restarts(number).unwrap_or_default();
            batch.actors.push(Recipe {
                number,
                kind: kind.to_string(),
                args,
                long: Vec::new(),
                restarts,
            });
        }
        self.send(host, batch, ctx);
    }

    fn send(&self, host: HostNumber, Batch { actors, shared, .. }: Batch, ctx: &mut Context<Self>) {
        let Some(pid) = self.hosts.get(&host).filter(|_| !actors.is_empty()) else {
            return;
        };
        let numbers: Vec<ActorNumber> = actors.iter().map(|recipe| recipe.number).collect();
        let asked = arguments::send(ctx.node(), pid, Start { actors, shared });
        ctx.defer(asked, move |overseer, answer, ctx| match answer {
            Ok(()) => {}
            // The reply is empty, so `Overloaded` too means that the host has not handled the message.
            Err(error @ (AskError::TooLarge | AskError::Undecodable | AskError::Overloaded)) => {
                let why = format!("its host did not accept its arguments: {error}");
                let refused = numbers.iter().map(|number| (*number, Some(why.clone()))).collect();
                overseer.step(ctx, |fleet, now| ((), fleet.started(host, refused, now)));
            }
            // The connection is lost, which the link reports too.
            Err(error) => tracing::debug!(%error, host, "actors were not started"),
        });
    }
}
