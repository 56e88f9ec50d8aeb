//! Executes the decisions of the fleet: launches and ends hosts, starts and stops actors.

use libproc::prelude::*;
use sdk::Calls;
use types::{Filters, Offer, Resources};

use super::{Overseer, ip_of};
use crate::fleet::{HostNumber, Output};
use crate::protocol::{FinishSending, Stop};
use crate::scheduler::{Scheduler, delayed_hosts, task_of};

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
                Output::Kill(host) => self.kill(host, ctx),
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
                    self.long_arguments.remove(&actor);
                    // If one actor of a `spawn_all` fails, stop the others.
                    for other in self.waiting.gone(actor, &end) {
                        self.stop(other, ctx);
                    }
                }
            }
        }
        let now = self.now();
        let mut requests = self.fleet.requests(now);
        requests.extend(self.fleet.delays_requests(now).then(delayed_hosts));
        if requests != self.requests {
            self.requests.clone_from(&requests);
            self.call(ctx, move |scheduler, _| scheduler.want(requests));
        }
    }

    /// Ends a host. One that is connected first sends the calls and replies that its former actors have left.
    fn kill(&self, host: HostNumber, ctx: &mut Context<Self>) {
        let kill = move |_: &mut Scheduler, calls: &mut Calls| calls.kill(&task_of(host));
        let Some(pid) = self.hosts.get(&host).filter(|pid| self.numbers.contains_key(pid.upid()))
        else {
            return self.call(ctx, kill);
        };
        let finished = ctx.ask(pid, FinishSending {});
        ctx.defer(finished, move |overseer, finished, ctx| match finished {
            Err(AskError::Timeout) => overseer.kill(host, ctx),
            Ok(()) => {
                // Newer calls can only come from an actor that was stopped.
                overseer.backlogs.remove(&host);
                overseer.call(ctx, kill);
            }
            Err(_) => overseer.call(ctx, kill),
        });
    }

    /// Runs a closure in the scheduler's next turn.
    pub(crate) fn call(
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
}
