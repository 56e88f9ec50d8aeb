//! Stops actors once they have completed the calls that were told to them before, by any node of the run.

use std::time::Duration;

use futures_util::future::join_all;
use libproc::prelude::*;
use small_code::{SortedMap, SortedSet};

use super::Overseer;
use crate::fleet::{ActorNumber, HostNumber};
use crate::protocol::GetOpenTells;
use crate::tells::{CHECK, Grace, Receipts as _};

/// Time for which requests are collected, so that a large team causes few messages.
const GATHER: Duration = Duration::from_millis(1);
/// Time after which a host that has not answered no longer delays a stop.
const ANSWER: Duration = Duration::from_secs(3);

/// Actors that are to be stopped.
struct Stopping {
    actors: SortedMap<String, ActorNumber>,
    /// The number of calls that each host had told at first. `None` stands for the node of `main`.
    told: SortedMap<Option<HostNumber>, u64>,
    grace: Grace,
}

impl Overseer {
    /// Stops the actor with this current or former address after its told calls, or when their time is over.
    pub(crate) fn stop_after_tells(&mut self, upid: &Upid, ctx: &mut Context<Self>) {
        let Some(actor) = self.actor_at(upid) else { return };
        if self.to_stop.is_empty() {
            self.pending_stops += 1;
            ctx.after(GATHER, |this, ctx| {
                let actors = std::mem::take(&mut this.to_stop);
                this.stop_finished(
                    Stopping { actors, told: SortedMap::new(), grace: Grace::new() },
                    ctx,
                );
            });
        }
        self.to_stop.insert(upid.id().to_owned(), actor);
    }

    /// Stops the actors without open calls, and checks the others again later.
    fn stop_finished(&mut self, mut stopping: Stopping, ctx: &mut Context<Self>) {
        let request = |node| GetOpenTells {
            actors: stopping.actors.keys().cloned().collect(),
            before: stopping.told.get(&node).copied(),
        };
        let (own, hosts) = (self.open_tells(request(None), ctx.node()), self.connected_hosts());
        let asks = hosts
            .iter()
            .map(|(host, pid)| ctx.node().ask_within(pid, request(Some(*host)), ANSWER));
        ctx.defer(join_all(Vec::from_iter(asks)), move |this, answers, ctx| {
            let answers = hosts
                .iter()
                .zip(answers)
                .filter_map(|((host, _), it)| Some((Some(*host), it.ok()?)));
            let (mut busy, mut is_transferring) = (SortedSet::new(), false);
            for (node, (actors, progress)) in answers.chain([(None, own)]) {
                stopping.told.entry(node).or_insert(progress.sent);
                is_transferring |= progress.is_transferring && !actors.is_empty();
                busy.extend(actors);
            }
            let is_over = stopping.grace.is_over(is_transferring);
            for (_, actor) in stopping.actors.extract_if(.., |id, _| is_over || !busy.contains(id))
            {
                this.stop(actor, ctx);
            }
            if stopping.actors.is_empty() {
                this.pending_stops -= 1;
            } else {
                ctx.after(CHECK, |this, ctx| this.stop_finished(stopping, ctx));
            }
        });
    }
}
