//! Commands: the events of an [`Allocator`] as values, which can be logged, compared and replayed.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use types::{AgentId, Conversion, Filters, FrameworkCapability, FrameworkId, Quota};
use types::{ResourceQuantities, Role, TaskId};

use crate::{
    AgentEntry, Allocation, Allocator, Constraints, FrameworkEntry, Maintenance, Options,
    RequestEntry, TaskEntry, Weight,
};

/// A change of the state of an [`Allocator`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Command {
    /// Adds an agent, or replaces the one with this id.
    AddAgent(AgentEntry),
    /// See [`Allocator::remove_agent`].
    RemoveAgent(AgentId),
    /// See [`Allocator::activate_agent`].
    ActivateAgent(AgentId),
    /// See [`Allocator::deactivate_agent`].
    DeactivateAgent(AgentId),
    /// Adds a framework, or updates one that has reconnected.
    AddFramework {
        /// The framework.
        entry: FrameworkEntry,
        /// Offer constraints by role.
        constraints: BTreeMap<Role, Constraints>,
    },
    /// Changes the registration of a framework.
    UpdateFramework {
        /// Id of the framework.
        id: FrameworkId,
        /// Roles that the framework registered for.
        roles: BTreeSet<Role>,
        /// Roles for which the framework wants no offers at present.
        suppressed: BTreeSet<Role>,
        /// Capabilities, which decide what it can be offered.
        capabilities: BTreeSet<FrameworkCapability>,
        /// Minimum offers by role.
        min_allocatable: BTreeMap<Role, Vec<ResourceQuantities>>,
        /// Offer constraints by role.
        constraints: BTreeMap<Role, Constraints>,
    },
    /// See [`Allocator::remove_framework`].
    RemoveFramework(FrameworkId),
    /// See [`Allocator::deactivate_framework`].
    DeactivateFramework(FrameworkId),
    /// Stops offers to a framework for some roles. No roles means all.
    Suppress(FrameworkId, BTreeSet<Role>),
    /// Removes suppression and filters of a framework for some roles. No roles means all.
    Revive(FrameworkId, BTreeSet<Role>),
    /// See [`Allocator::set_requests`].
    SetRequests(FrameworkId, Vec<RequestEntry>),
    /// See [`Allocator::set_named_tasks`].
    SetNamedTasks(AgentId, BTreeMap<String, u32>),
    /// See [`Allocator::set_maintenance`].
    SetMaintenance(AgentId, Option<Maintenance>),
    /// See [`Allocator::add_task`].
    AddTask(AgentId, TaskEntry),
    /// See [`Allocator::end_task`].
    EndTask(Allocation, TaskId),
    /// See [`Allocator::convert`].
    Convert(Allocation, Conversion),
    /// Frees resources of an executor that has ended, or of an offer that was rescinded.
    Recover(Allocation),
    /// Frees the rest of an offer from which the framework has launched something.
    UseOffer {
        /// The rest of the offer.
        rest: Allocation,
        /// Number of launched tasks.
        launched: u32,
        /// Time for which the framework is not offered the rest again.
        filters: Filters,
    },
    /// Frees an offer from which the framework has launched nothing.
    DeclineOffer(Allocation, Filters),
    /// See [`Allocator::update_weights`].
    UpdateWeights(Vec<(Role, Weight)>),
    /// See [`Allocator::set_quotas`].
    SetQuotas(BTreeMap<Role, Quota>),
    /// See [`Allocator::pause`].
    Pause,
    /// See [`Allocator::resume`].
    Resume,
}

/// An entry in the record of an allocator. An allocator that repeats the events of a record makes
/// the same allocations.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// The allocator was created.
    Created(Options),
    /// A command was applied.
    Applied {
        /// Time of the allocator.
        at_ms: u64,
        /// The command.
        command: Command,
    },
    /// A round was run.
    Allocated {
        /// Time of the allocator.
        at_ms: u64,
        /// Result of the round.
        allocations: Vec<Allocation>,
    },
}

impl Allocator {
    /// Applies a command.
    pub fn apply(&mut self, command: Command, now_ms: u64) {
        self.advance(now_ms);
        match command {
            Command::AddAgent(entry) => {
                let (id, planned) = (entry.id.clone(), entry.maintenance);
                self.add_agent(entry);
                if planned.is_some() {
                    self.set_maintenance(&id, planned, now_ms);
                }
            }
            Command::RemoveAgent(id) => self.remove_agent(&id),
            Command::ActivateAgent(id) => self.activate_agent(&id),
            Command::DeactivateAgent(id) => self.deactivate_agent(&id),
            Command::AddFramework { entry, constraints } => {
                let (id, min_allocatable) = (entry.id.clone(), entry.min_allocatable.clone());
                self.add_framework(entry);
                self.set_terms(&id, min_allocatable, constraints);
            }
            Command::UpdateFramework {
                id,
                roles,
                suppressed,
                capabilities,
                min_allocatable,
                constraints,
            } => {
                self.update_framework(&id, roles, suppressed, &capabilities);
                self.set_terms(&id, min_allocatable, constraints);
            }
            Command::RemoveFramework(id) => self.remove_framework(&id),
            Command::DeactivateFramework(id) => self.deactivate_framework(&id),
            Command::Suppress(id, roles) => self.suppress(&id, &roles),
            Command::Revive(id, roles) => self.revive(&id, &roles),
            Command::SetRequests(id, requests) => self.set_requests(&id, requests),
            Command::SetNamedTasks(agent, tasks) => self.set_named_tasks(&agent, &tasks),
            Command::SetMaintenance(agent, planned) => {
                self.set_maintenance(&agent, planned, now_ms);
            }
            Command::AddTask(agent, entry) => self.add_task(&agent, entry, now_ms),
            Command::EndTask(freed, id) => self.end_task(&freed, &id, now_ms),
            Command::Convert(allocation, conversion) => self.convert(&allocation, &conversion),
            Command::Recover(freed) => self.free(&freed, 0, None, now_ms),
            Command::UseOffer { rest, launched, filters } => {
                self.offer_used(&rest.framework, &rest.agent, &rest.role);
                self.note_answer(&rest, true);
                self.free(&rest, launched, Some(filters), now_ms);
            }
            Command::DeclineOffer(offer, filters) => {
                let Allocation { framework, role, agent, resources, .. } = &offer;
                self.offer_declined(framework, agent, role, resources);
                self.note_answer(&offer, false);
                self.free(&offer, 0, Some(filters), now_ms);
            }
            Command::UpdateWeights(weights) => self.update_weights(weights),
            Command::SetQuotas(quotas) => self.set_quotas(quotas),
            Command::Pause => self.pause(),
            Command::Resume => self.resume(),
        }
    }

    /// Frees resources. If they belong to an offer for requested tasks, `launched` of them have been launched.
    fn free(&mut self, freed: &Allocation, launched: u32, filters: Option<Filters>, now_ms: u64) {
        let Allocation { framework, role, agent, resources, request } = freed;
        self.end_offer(freed, filters.is_some());
        if let Some(offered) = request {
            self.end_request_offer(framework, agent, offered, launched, filters, now_ms);
        }
        if !resources.is_empty() {
            let filters = filters.filter(|_| request.is_none()); // those of requests are kept there
            self.recover(framework, agent, role, resources, filters, now_ms);
        }
    }
}

/// One line for logs, without details that rarely matter.
impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Command::AddAgent(AgentEntry { id, total, .. }) => {
                write!(f, "add agent {id} with {total}")
            }
            Command::RemoveAgent(id) => write!(f, "remove agent {id}"),
            Command::ActivateAgent(id) => write!(f, "activate agent {id}"),
            Command::DeactivateAgent(id) => write!(f, "deactivate agent {id}"),
            Command::AddFramework { entry, .. } => {
                write!(f, "add framework {} with roles {}", entry.id, list(&entry.roles))
            }
            Command::UpdateFramework { id, roles, .. } => {
                write!(f, "update framework {id} to roles {}", list(roles))
            }
            Command::RemoveFramework(id) => write!(f, "remove framework {id}"),
            Command::DeactivateFramework(id) => write!(f, "deactivate framework {id}"),
            Command::Suppress(id, roles) => {
                write!(f, "suppress offers to {id} for {}", some_or_all(roles))
            }
            Command::Revive(id, roles) => {
                write!(f, "revive offers to {id} for {}", some_or_all(roles))
            }
            Command::SetRequests(id, requests) => {
                write!(f, "set {} requests of {id}", requests.len())?;
                let mut requests = requests.iter().map(|request| &request.tasks);
                requests.try_for_each(|it| write!(f, "; {}: {} x {}", it.name, it.count, it.need))
            }
            Command::SetNamedTasks(agent, tasks) => {
                write!(f, "set named tasks on {agent}")?;
                let mut tasks = tasks.iter();
                tasks.try_for_each(|(name, count)| write!(f, "; {count} x {name}"))
            }
            Command::SetMaintenance(agent, None) => write!(f, "no maintenance of {agent}"),
            Command::SetMaintenance(agent, Some(planned)) => {
                write!(f, "maintenance of {agent} in {} ms", planned.begins_ms)
            }
            Command::AddTask(agent, task) => {
                write!(f, "add task {} of {} on {agent}", task.id, task.framework)
            }
            Command::EndTask(freed, id) => write!(f, "task {id} has ended: free {}", of(freed)),
            Command::Convert(from, conversion) => {
                write!(f, "convert {} to {}", of(from), conversion.converted)
            }
            Command::Recover(freed) => write!(f, "free {}", of(freed)),
            Command::UseOffer { rest, filters, .. } => {
                write!(f, "offer used: free {}, {}", of(rest), not_again(filters))
            }
            Command::DeclineOffer(offer, filters) => {
                write!(f, "offer declined: free {}, {}", of(offer), not_again(filters))
            }
            Command::UpdateWeights(weights) => {
                f.write_str("set weights")?;
                let mut weights = weights.iter();
                weights.try_for_each(|(role, weight)| {
                    write!(f, " {role}={}", weight.thousandths() as f64 / 1_000.0)
                })
            }
            Command::SetQuotas(quotas) => write!(f, "set quotas of {}", list(quotas.keys())),
            Command::Pause => f.write_str("pause"),
            Command::Resume => f.write_str("resume"),
        }
    }
}

fn list<'a>(roles: impl IntoIterator<Item = &'a Role>) -> String {
    let roles: Vec<&str> = roles.into_iter().map(Role::as_str).collect();
    roles.join(", ")
}

fn some_or_all(roles: &BTreeSet<Role>) -> String {
    if roles.is_empty() {
        return "all roles".to_owned();
    }
    list(roles)
}

fn of(allocation: &Allocation) -> String {
    let Allocation { framework, role, agent, resources, .. } = allocation;
    format!("{resources} of {framework} for {role} on {agent}")
}

fn not_again(filters: &Filters) -> String {
    format!("not offered again for {:?}", filters.refuse)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn command_is_logged_in_one_line() {
        let allocation = Allocation {
            framework: "f".parse().unwrap(),
            role: Role::any(),
            agent: "a".parse().unwrap(),
            resources: "cpus:2;mem:64".parse().unwrap(),
            request: None,
        };
        let filters = Filters::refuse(Duration::from_secs(5));
        let line = |command: Command| command.to_string();
        assert_eq!(
            line(Command::DeclineOffer(allocation.clone(), filters)),
            "offer declined: free cpus:2; mem:64 of f for * on a, not offered again for 5s"
        );
        assert_eq!(line(Command::Recover(allocation)), "free cpus:2; mem:64 of f for * on a");
        assert_eq!(
            line(Command::Revive("f".parse().unwrap(), BTreeSet::new())),
            "revive offers to f for all roles"
        );
    }
}
