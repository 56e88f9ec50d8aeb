//! Messages from the allocator.

use std::time::Duration;

use allocator::{Allocation, Command};
use api::scheduler;
use libproc::prelude::*;
use small_code::{SortedMap, SortedSet};
use types::{Filters, FrameworkId, Offer, OfferId};

use crate::cluster::{Freed, NoRoom, UsedBy};
use crate::offers::allocator_process::{Allocated, Ready};
use crate::process::MasterProcess;
use crate::tasks::preemption::entry_of;

/// Time for which a framework gets no offers of an agent on which none of its tasks may run.
const USELESS: Duration = Duration::from_secs(3_600);

impl Handler<Ready> for MasterProcess {
    type Result = ();
    fn handle(&mut self, Ready(to): Ready, _: &mut Context<Self>) {
        self.allocator_client.open(to);
        if !self.role_rules().is_empty() {
            self.send_scavengers();
        }
    }
}

impl Handler<Allocated> for MasterProcess {
    type Result = ();
    fn handle(&mut self, message: Allocated, ctx: &mut Context<Self>) {
        let Allocated { seen, allocations } = message;
        let mut offers: SortedMap<FrameworkId, Vec<Offer>> = SortedMap::new();
        let mut incomplete: SortedSet<(FrameworkId, String)> = SortedSet::new();
        for allocation in allocations {
            let gang = self.gang_of(&allocation);
            match self.offer(allocation, seen, ctx) {
                Some(offer) => {
                    let all = offers.entry(offer.framework_id.clone()).or_default();
                    all.push(offer);
                }
                None => incomplete.extend(gang),
            }
        }
        // The tasks of a gang start together, so a part of the offers is of no use.
        for (framework_id, request) in incomplete {
            let is_useless = |offer: &mut Offer| {
                let tasks = offer.request.as_ref();
                tasks.is_some_and(|tasks| tasks.request == request)
            };
            if let Some(all) = offers.get_mut(&framework_id) {
                for offer in all.extract_if(.., is_useless) {
                    self.recover_offer(&offer.id);
                }
            }
        }
        offers.retain(|_, offers| !offers.is_empty());
        for (framework_id, offers) in offers {
            self.expire_later(&offers, ctx);
            self.metrics.offers_sent += offers.len() as u64;
            self.metrics.frameworks.of(&framework_id).offers_sent += offers.len() as u64;
            if let Some(framework) = self.cluster.framework(&framework_id) {
                tracing::debug!(framework = %framework_id, offers = offers.len(), "offers sent");
                self.send_to(framework, scheduler::Offers { offers }, ctx);
            }
        }
        self.debug_check_invariants();
    }
}

impl MasterProcess {
    /// Returns framework and request of an allocation for a gang.
    fn gang_of(&self, allocation: &Allocation) -> Option<(FrameworkId, String)> {
        let (framework, name) = (&allocation.framework, &allocation.request.as_ref()?.request);
        let is_gang = self.is_gang(framework, name);
        is_gang.then(|| (framework.clone(), name.clone()))
    }

    /// Makes an offer of an allocation, unless agent or framework have changed in the meantime.
    fn offer(
        &mut self,
        allocation: Allocation,
        seen: u64,
        ctx: &mut Context<Self>,
    ) -> Option<Offer> {
        let agent = self.cluster.agent(&allocation.agent)?;
        if seen < agent.announced {
            // The allocation was made before the agent reregistered.
            self.metrics.allocations_void += 1;
            return None;
        }
        let framework = self.cluster.framework(&allocation.framework);
        let only_user = agent.info.only_user.as_deref();
        let is_useless = only_user
            .zip(framework)
            .is_some_and(|(user, framework)| framework.requester.check(Some(user)).is_err());
        let offer = Offer {
            hostname: agent.info.hostname.clone(),
            attributes: agent.info.attributes_in_offer(),
            agent_address: agent.pid.upid().address().to_string(),
            unavailability: self.unavailability(agent),
            executor_ids: agent.executors_of(&allocation.framework),
            id: self.ids.offer(),
            framework_id: allocation.framework,
            agent_id: allocation.agent,
            role: allocation.role,
            resources: allocation.resources,
            request: allocation.request,
        };
        if is_useless {
            // The agent runs all tasks as a user that the framework may not act as.
            let filters = Filters::refuse(USELESS);
            self.allocator_client.offer_declined(offer.into(), filters);
            return None;
        }
        let is_leaving = self.transitions.is_leaving(&offer.agent_id);
        let added =
            if is_leaving { Err(NoRoom::Agent) } else { self.cluster.add_offer(offer.clone()) };
        match added {
            Ok(()) => Some(offer),
            Err(NoRoom::Framework | NoRoom::Agent) => {
                self.metrics.allocations_void += 1;
                self.allocator_client.recover(offer.into());
                None
            }
            Err(NoRoom::Resources) => {
                self.metrics.allocations_void += 1;
                self.announce_again(offer, ctx);
                None
            }
        }
    }

    /// Corrects the allocator, which believes that used resources are free.
    fn announce_again(&mut self, offer: Offer, ctx: &mut Context<Self>) {
        let Freed { agent_id, .. } = offer.into();
        tracing::warn!(agent = %agent_id, "allocator and master disagree about free resources");
        self.rescind_agent_offers(&agent_id, ctx);
        self.announce_agent(&agent_id);
    }

    /// Sends the total, used and offered resources of an agent to the allocator, in place of what it knew.
    pub(crate) fn announce_agent(&mut self, id: &types::AgentId) {
        let allocated = self.cluster.allocated_by(id);
        self.announce_use(id, allocated);
    }

    /// [`announce_agent`](Self::announce_agent) for a caller that knows the used resources.
    pub(crate) fn announce_use(&mut self, id: &types::AgentId, used: UsedBy) {
        let planned = self.planned_maintenance(id);
        let tasks = self.cluster.agent(id).into_iter().flat_map(|it| self.cluster.tasks_on(it));
        let tasks = tasks.filter(|task| !task.state.is_terminal()).map(entry_of).collect();
        let Some(agent) = self.cluster.agent_mut(id) else {
            return;
        };
        self.only_users.extend(agent.info.only_user.clone());
        agent.announced =
            self.allocator_client.announce(id.clone(), &agent.info, used, tasks, planned);
        let blocked = agent.is_blocked();
        if blocked || self.cluster.deactivation(id).is_some() {
            self.allocator_client.send(Command::DeactivateAgent(id.clone()));
        }
        self.count_named_tasks(id);
    }

    /// Rescinds offers after the offer timeout. They count as declined, so that others get them next.
    fn expire_later(&self, offers: &[Offer], ctx: &mut Context<Self>) {
        let Some(timeout) = self.options.offer_timeout else {
            return;
        };
        let ids: SortedSet<OfferId> = offers.iter().map(|offer| offer.id.clone()).collect();
        ctx.after(timeout, move |this, ctx| {
            this.rescind_for(&ids, Some(Filters::default()), ctx);
            this.debug_check_invariants();
        });
    }
}
