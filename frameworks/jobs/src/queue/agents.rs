//! The agents of the cluster, to decide which jobs could ever run.

use api::master::{AgentState, AgentSummary};
use sdk::placement::{Constraint, Need, Survey};
use types::AgentId;

use super::share::Amounts;
use crate::job::AgentAddress;
use crate::spec::Spec;

pub use sdk::placement::Impossible;

/// The agents, with the sum of their resources.
#[derive(Debug, Default)]
pub(super) struct Agents {
    all: Survey,
    /// Agents that are deactivated, drained or unreachable. Jobs can wait for them.
    absent: Survey,
    total: Amounts,
}

impl Agents {
    /// Replaces the agents by those that the master lists.
    pub(super) fn told(&mut self, agents: Vec<AgentSummary>) {
        let absent = agents.iter();
        let absent =
            absent.filter(|it| !matches!(it.state, AgentState::Active | AgentState::Disconnected));
        let absent =
            absent.map(|agent| AgentSummary { state: AgentState::Active, ..agent.clone() });
        self.absent = Survey::of(absent.collect());
        self.all = Survey::of(agents);
        self.total = Amounts::default();
        for resources in self.all.resources() {
            self.total.add(Amounts::of(resources));
        }
    }

    pub(super) fn total(&self) -> Amounts {
        self.total
    }

    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Checks that some agent could run a job if it did nothing else. Nothing is impossible while no agent takes tasks.
    pub(super) fn check(&self, spec: &Spec) -> Result<(), Impossible> {
        let constraints = constraints(spec);
        let need = need(spec, &constraints);
        match self.all.check(need) {
            Err(_) if self.absent.suitable(need) > 0 => Ok(()),
            checked => checked,
        }
    }

    /// Returns the number of agents that could be one of the machines of a job. `None`: its runs start independently,
    /// or no agent takes tasks.
    pub(super) fn suitable_for_node(&self, spec: &Spec) -> Option<usize> {
        if spec.nodes == 0 || self.all.is_empty() {
            return None;
        }
        let (run, each) = (spec.task.request("", 1), spec.runs_per_node());
        let need = Need {
            resources: &run.need_of(each),
            ports: run.ports.saturating_mul(each),
            constraints: &run.constraints,
        };
        Some(self.all.suitable(need) + self.absent.suitable(need))
    }

    /// Returns the address of the agent of a place. It may have changed since something was launched there.
    pub(super) fn address(&self, place: &AgentAddress) -> String {
        let address = self.all.address(&place.agent_id);
        address.unwrap_or(&place.address).to_owned()
    }

    /// Returns the address of an agent. `None`: it is not connected.
    pub(super) fn address_of(&self, id: &AgentId) -> Option<&str> {
        self.all.address(id)
    }
}

fn constraints(spec: &Spec) -> Vec<Constraint> {
    spec.task.constraints().cloned().collect()
}

fn need<'a>(spec: &'a Spec, constraints: &'a [Constraint]) -> Need<'a> {
    Need { resources: &spec.task.need, ports: spec.task.offered_ports(), constraints }
}
