//! Stops tasks with a low priority when others need their room: urgent ones of the same role, and those of a role below
//! its guarantee.
//!
//! The allocator keeps the room for the waiting tasks. The framework of a stopped task receives TASK_KILLED with the reason
//! `CONTAINER_PREEMPTED`, and can start the task again elsewhere.

mod candidates;
mod forecast;
mod rooms;

use std::collections::BTreeSet;

use allocator::{Command, Preemption};
use api::agent::TaskOf;
use libproc::env::Instant;
use libproc::prelude::*;
use types::OfferId;

use self::candidates::Claim;
use crate::cluster::Agent;
use crate::from_scheduler::KilledBy;
use crate::process::MasterProcess;

pub(crate) use rooms::{Preemptions, may_claim};

impl MasterProcess {
    /// Checks waiting requests from now on, if one of them may stop other tasks.
    pub(crate) fn watch_claims(&mut self, ctx: &mut Context<Self>) {
        if let Some(pause) = self.preemptions.schedule(&self.cluster, &self.quotas) {
            ctx.after(pause, Self::make_room_for_claims);
        }
    }

    fn make_room_for_claims(&mut self, ctx: &mut Context<Self>) {
        self.preemptions.check_is_due();
        self.watch_claims(ctx);
        let (began, now_ms) = (Instant::now(), self.steady_ms());
        let entries = self.preemptions.begin_check(&self.whole_snapshot(), now_ms);
        self.preemptions.add_time(began.elapsed());
        if entries.is_empty() || !self.allocator_client.is_open() {
            return;
        }
        self.allocator_client.visit(move |allocator, _| {
            let checked = entries.into_iter().map(|(framework_id, entry)| {
                let checks = allocator.check_request(&framework_id, &entry);
                (framework_id, entry.tasks, checks)
            });
            let checked: Vec<_> = checked.collect();
            allocator.master().run(move |master, ctx| {
                let (began, mut snapshot) = (Instant::now(), master.whole_snapshot());
                let shares = snapshot.shares();
                for (id, request, checks) in checked {
                    let request = (&id, &request);
                    let plan = master.preemptions.plan(&snapshot, request, checks, &shares);
                    if let Some((claim, preemptions)) = plan {
                        for preemption in preemptions {
                            master.stop_for(&claim, preemption, ctx);
                        }
                        master.debug_check_invariants();
                        snapshot = master.whole_snapshot();
                    }
                }
                master.preemptions.add_time(began.elapsed());
            });
        });
    }

    /// Lets the allocator keep room for a claim on one agent, rescinds the offers that use it, and kills the chosen tasks.
    fn stop_for(&mut self, claim: &Claim, chosen: Preemption<TaskOf>, ctx: &mut Context<Self>) {
        let (cluster, now_ms) = (&self.cluster, self.steady_ms());
        let hold = self.preemptions.stop(cluster, claim, &chosen, now_ms);
        self.allocator_client.send(Command::Hold(hold));
        let agent = cluster.agent(&chosen.agent).into_iter();
        let offers = agent.flat_map(Agent::offers);
        let offers = offers.filter_map(|id| cluster.offer(id));
        let offers = offers.filter(|offer| claim.may_rescind(offer));
        let offers: BTreeSet<OfferId> = offers.map(|offer| offer.id.clone()).collect();
        self.rescind(&offers, ctx);
        for of in chosen.stopped {
            let (agent, by) = (Some(chosen.agent.clone()), KilledBy::Master);
            self.kill(&of.framework_id, of.task_id, agent, None, by, ctx);
        }
    }
}
