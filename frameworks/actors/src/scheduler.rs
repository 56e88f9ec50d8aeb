//! The framework of a program. It forwards offers and status updates to the overseer, which makes
//! all decisions.

use std::sync::Arc;
use std::time::Duration;

use api::master::AgentSummary;
use libproc::Local;
use sdk::prelude::*;
use types::{AgentProperties, Constraint, Siblings, UploadDigest};

use crate::fleet::HostNumber;
use crate::overseer::Overseer;
use crate::sending::Source;

/// Intervals at which the list of agents is updated: while no actor is waiting, and while some are
/// and their user needs to know why.
const LOOKS: [Duration; 2] = [Duration::from_secs(10), Duration::from_secs(1)];
/// Prefix of the task ids of hosts.
const TASK: &str = "host-";

/// Connects an overseer with the master.
#[derive(Default)]
pub(crate) struct Scheduler {
    overseer: Option<Local<Overseer>>,
    /// Received before the overseer was started.
    agents: Option<Vec<AgentSummary>>,
    requests: Vec<TaskRequest>,
    /// Number of ended hosts for which the overseer has not updated the requests yet.
    unhandled_ends: usize,
    /// Constraints for the agents that can run the executable. The overseer does not get other agents or their offers.
    constraints: Vec<Constraint>,
    /// The executable and the inputs. `None`: hosts need no upload.
    uploads: Option<Arc<[UploadDigest]>>,
    /// Why agents may lack the executable.
    caveat: Option<String>,
}

impl Scheduler {
    /// Forwards all events to this overseer from now on.
    pub(crate) fn serve(&mut self, overseer: Local<Overseer>, source: &Source) {
        self.overseer = Some(overseer);
        self.constraints = source.constraints();
        self.uploads = Some(source.uploads()).filter(|all| !all.is_empty());
        self.caveat = source.caveat();
        if let Some(agents) = self.agents.take() {
            self.set_agents(agents);
        }
    }

    /// Updates the agents of the cluster.
    pub(crate) fn set_agents(&mut self, mut agents: Vec<AgentSummary>) {
        let Some(overseer) = &self.overseer else {
            self.agents = Some(agents);
            return;
        };
        agents.retain(|agent| {
            self.can_host(AgentProperties {
                id: &agent.agent_id,
                hostname: &agent.hostname,
                attributes: &agent.attributes,
            })
        });
        overseer.run(move |overseer, ctx| overseer.agents(agents, ctx));
    }

    fn can_host(&self, agent: AgentProperties<'_>) -> bool {
        let fits = |constraint: &Constraint| constraint.fits_agent(agent, &Siblings::default());
        self.constraints.iter().all(fits)
    }

    /// Adds to the reason for the end of a host why its agent may lack the executable.
    fn with_caveat(&self, why: String) -> String {
        match &self.caveat {
            Some(caveat) => format!("{why}; {caveat}"),
            None => why,
        }
    }

    /// Sets the hosts for which offers are needed.
    pub(crate) fn want(&mut self, requests: Vec<TaskRequest>) {
        self.requests = requests;
        for request in &mut self.requests {
            request.constraints.extend(self.constraints.iter().cloned());
        }
    }
}

/// Returns the entry of the requests with which the master keeps the room of ended hosts.
pub(crate) fn delayed_hosts() -> TaskRequest {
    sdk::delayed_replacement("replacements of hosts")
}

/// Returns the task id of a host.
pub(crate) fn task_of(host: HostNumber) -> TaskId {
    TaskId::new(format!("{TASK}{host}")).expect("a valid id")
}

fn host_of(task: &TaskId) -> Option<HostNumber> {
    task.as_str().strip_prefix(TASK)?.parse().ok()
}

impl Framework for Scheduler {
    fn requests(&self, _: &Calls) -> Option<Vec<TaskRequest>> {
        // Without an overseer, no one would use the offers.
        let requests = self.overseer.as_ref().map(|_| self.requests.clone());
        let mut requests = requests.unwrap_or_default();
        if self.unhandled_ends > 0 && requests.iter().all(|it| it.count > 0) {
            requests.push(delayed_hosts());
        }
        Some(requests)
    }

    fn uploads(&self) -> Option<Arc<[UploadDigest]>> {
        self.uploads.clone()
    }

    fn explains_failures(&self) -> bool {
        true
    }

    fn watches_agents(&self) -> Option<Duration> {
        Some(LOOKS[usize::from(self.requests.iter().any(|it| it.count > 0))])
    }

    fn on_agents(&mut self, agents: Vec<AgentSummary>, _: &mut Calls) {
        self.set_agents(agents);
    }

    fn on_offers(&mut self, offers: Vec<Offer>, calls: &mut Calls) {
        let is_usable = |offer: &Offer| self.overseer.is_some() && self.can_host(offer.into());
        let (usable, others): (Vec<_>, Vec<_>) = offers.into_iter().partition(is_usable);
        others.iter().for_each(|offer| calls.decline(offer));
        if let Some(overseer) = self.overseer.as_ref().filter(|_| !usable.is_empty()) {
            overseer.run(move |overseer, ctx| overseer.offers(usable, ctx));
        }
    }

    fn on_update(&mut self, update: TaskUpdate, _: &mut Calls) {
        let (Some(overseer), Some(host)) = (&self.overseer, host_of(&update.task_id)) else {
            return;
        };
        if update.state.is_terminal() {
            let why = sdk::reason(&update);
            self.unhandled_ends += 1;
            overseer.run(move |overseer, ctx| {
                overseer.host_ended(host, &why, ctx);
                overseer.call(ctx, |scheduler, _| scheduler.unhandled_ends -= 1);
            });
        }
    }

    fn on_interrupted(&mut self, interrupt: sdk::Interrupt, calls: &mut Calls) {
        if let Some(overseer) = &self.overseer {
            overseer.run(|overseer, _| overseer.close());
        }
        if calls.is_resumable() { calls.leave() } else { calls.stop_with(interrupt.exit_code()) }
    }

    fn on_failed(&mut self, failed: FailedTask, _: &mut Calls) {
        if let Some(overseer) = &self.overseer {
            let why = self.with_caveat(failed.explanation());
            overseer.run(move |overseer, _| overseer.explain(why));
        }
    }
}
