//! Executes the decisions of the fleet: launches and ends hosts, starts and stops actors.

use libproc::prelude::*;
use sdk::Calls;
use types::{Filters, Offer, Resources};

use super::{Overseer, ip_of};
use crate::fleet::{ActorNumber, HostNumber, Output};
use crate::protocol::{Recipe, Start, Stop};
use crate::scheduler::{Scheduler, task_of};

/// Maximum bytes of arguments per message, unless a single actor has more.
const BATCH_BYTES: usize = 1 << 20;
/// Maximum number of actors started by one message.
const BATCH_ACTORS: usize = 4_096;
/// Delay before a busy host is asked again to start actors.
const AGAIN: std::time::Duration = std::time::Duration::from_millis(100);
/// How long the rest of an offer is declined while more hosts are needed.
const REFUSE: std::time::Duration = std::time::Duration::from_secs(1);

impl Overseer {
    pub(super) fn execute(&mut self, outputs: Vec<Output>, ctx: &mut Context<Self>) {
        self.publish_moves(&outputs, ctx);
        self.report_losses(&outputs);
        for output in outputs {
            match output {
                Output::Launch { offer, hosts } => self.launch(offer, hosts, ctx),
                Output::Start(host, actors) => self.start_actors(host, &actors, ctx),
                Output::Stop(host, actor) => {
                    if let Some(host) = self.hosts.get(&host) {
                        ctx.tell(host, Stop { actor, may_abandon: self.may_abandon });
                    }
                }
                Output::Kill(host) => {
                    let task = task_of(host);
                    self.call(ctx, move |_, calls| calls.kill(&task));
                }
                Output::Runs(actor, host) => {
                    if let Some(host) = self.hosts.get(&host) {
                        self.waiting.runs(actor, host.upid().address());
                    }
                    for (id, found) in self.waiting.take_finders(actor) {
                        self.find(id, found);
                    }
                }
                Output::Lost(loss) => self.losses.tell(&loss),
                Output::Gone(actor, end) => {
                    // If one actor of a `spawn_all` fails, stop the others.
                    for other in self.waiting.gone(actor, &end) {
                        self.stop(other, ctx);
                    }
                }
            }
        }
        let requests = self.fleet.requests(self.now());
        if requests != self.requests {
            self.requests.clone_from(&requests);
            self.call(ctx, move |scheduler, _| scheduler.want(requests));
        }
    }

    /// Runs a closure in the scheduler's next turn.
    fn call(
        &self,
        ctx: &mut Context<Self>,
        what: impl FnOnce(&mut Scheduler, &mut Calls) + Send + 'static,
    ) {
        let Some(scheduler) = self.scheduler.clone() else { return };
        let asked = async move { scheduler.ask(what).await };
        // An error means that the scheduler, and so the program, has ended.
        ctx.defer(asked, |_, _, _| {});
    }

    fn launch(&self, offer: Offer, hosts: Vec<(HostNumber, Resources)>, ctx: &mut Context<Self>) {
        let task = |(number, total): &(HostNumber, Resources)| {
            let need = offer.resources.find(total, &offer.role)?;
            let ip = ip_of(&offer)?;
            let task = self.launcher.as_ref()?.task(*number, &need, ip, ctx.upid());
            task.inspect_err(
                |error| tracing::error!(%error, "cannot create credentials for a host"),
            )
            .ok()
        };
        let tasks: Vec<_> = hosts.iter().filter_map(task).collect();
        let filters = match self.fleet.demand(self.now()) {
            0 => Filters::default(),
            _ => Filters::refuse(REFUSE),
        };
        self.call(ctx, move |_, calls| {
            calls.accept_with_filters(&offer, tasks, filters);
        });
    }

    /// Starts actors on a host, in batches that fit into a message.
    fn start_actors(&self, host: HostNumber, actors: &[ActorNumber], ctx: &mut Context<Self>) {
        let (mut batch, mut bytes) = (Vec::new(), 0);
        for number in actors {
            let recipe = self.fleet.recipe(*number, host);
            let Some((kind, args)) = recipe else {
                continue; // it was stopped meanwhile
            };
            if !batch.is_empty()
                && (bytes + args.len() > BATCH_BYTES || batch.len() == BATCH_ACTORS)
            {
                self.send(host, std::mem::take(&mut batch), ctx);
                bytes = 0;
            }
            bytes += args.len();
            let restarts = self.fleet.restarts(*number).unwrap_or_default();
            batch.push(Recipe {
                number: *number,
                kind: kind.to_string(),
                args: args.to_vec(),
                restarts,
            });
        }
        self.send(host, batch, ctx);
    }

    fn send(&self, host: HostNumber, actors: Vec<Recipe>, ctx: &mut Context<Self>) {
        let Some(pid) = self.hosts.get(&host).filter(|_| !actors.is_empty()) else {
            return;
        };
        let numbers: Vec<ActorNumber> = actors.iter().map(|recipe| recipe.number).collect();
        let asked = ctx.ask(pid, Start { actors });
        ctx.defer(asked, move |overseer, answer, ctx| match answer {
            Ok(()) => {}
            // The host's queue is full: retry with the actors that are still needed.
            Err(AskError::Busy) => {
                ctx.after(AGAIN, move |overseer, ctx| {
                    overseer.start_actors(host, &numbers, ctx);
                });
            }
            Err(AskError::TooLarge) => {
                let why = "its arguments are too large".to_owned();
                let refused = numbers.iter().map(|number| (*number, Some(why.clone())));
                let refused = refused.collect();
                overseer.step(ctx, |fleet, now| ((), fleet.started(host, refused, now)));
            }
            // The connection is lost, which the link reports too.
            Err(error) => tracing::debug!(%error, host, "actors were not started"),
        });
    }
}
