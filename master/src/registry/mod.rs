//! The registry: data that must survive a master. It contains the agents and whether they are
//! reachable, the frameworks and since when they are disconnected, and the settings of operators.
//! Pure.

mod changes;
mod grants;
mod machines;
mod programs;
mod record;
mod restored;
mod uploads;
mod usage;
mod volumes;

use std::collections::{BTreeMap, VecDeque};

use api::access::Grant;
use api::audit::Entry;
use api::master::OperatorChange;
use api::role_rules::{RoleRules, RulesByRole};
use api::secrets::SecretName;
use libproc::Upid;
use serde::Serialize;
use small_code::SortedMap;
use types::{AgentId, AgentInfo, DrainConfig, FrameworkId, Quota, Role};

use crate::cluster::{Deactivation, Drain, ServiceChanges, ServiceRecord};

pub(crate) use changes::Changes;
pub(crate) use grants::GRANTS;
pub(crate) use machines::{MachineFault, Machines, Maintenance, Window};
pub(crate) use programs::{ProgramRecord, Programs};
pub(crate) use record::{ACCESS, AccessRecord, Encrypted, RULES, SECRETS, SERVICES, SecretRecord};
pub(crate) use record::{AgentRecord, FrameworkRecord, PREFIXES, Presence, Record};
pub use restored::{replaced_settings, with_ended_frameworks, with_history, with_revoked_tokens};
pub use uploads::uploads_in;
pub(crate) use uploads::{Catalog, CatalogChange, UploadKey, UploadRecord};
pub(crate) use usage::UsageSums;
pub(crate) use volumes::{VOLUMES, VolumeChanges, VolumeId, VolumeRecord, VolumeRecords};

/// A change of the registry. It takes effect after it has been stored.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Operation {
    /// Registers an agent.
    Admit {
        /// The agent, with its id.
        info: AgentInfo,
        /// Its address.
        upid: Upid,
    },
    /// Marks an agent unreachable.
    MarkUnreachable {
        agent_id: AgentId,
        /// Since when, in milliseconds since 1970.
        since_ms: u64,
    },
    /// Marks an agent reachable, whether it is known or not.
    MarkReachable {
        /// The agent, with its id.
        info: AgentInfo,
        /// Its address.
        upid: Upid,
    },
    /// Removes an agent that unregistered, or was replaced.
    Remove(AgentId),
    /// Marks an agent gone.
    MarkGone {
        agent_id: AgentId,
        /// Since when, in milliseconds since 1970.
        since_ms: u64,
    },
    /// Deactivates an agent.
    Deactivate {
        agent_id: AgentId,
        /// Who does it.
        set: OperatorChange,
    },
    /// Drains an agent.
    Drain {
        agent_id: AgentId,
        /// How to drain it.
        config: DrainConfig,
        /// Who does it.
        set: OperatorChange,
        /// Since when, in milliseconds since 1970.
        since_ms: u64,
    },
    /// Records that a draining agent is empty.
    MarkDrained(AgentId),
    /// Cancels a drain. The agent stays deactivated.
    CancelDrain(AgentId),
    /// Reactivates an agent.
    Reactivate(AgentId),
    /// Removes agents that became unreachable before this time.
    Forget {
        /// In milliseconds since 1970.
        before_ms: u64,
    },
    /// Adds or updates a framework.
    KeepFramework(FrameworkRecord),
    /// Ends a framework at this time, in milliseconds since 1970.
    EndFramework(FrameworkId, u64),
    /// Sets weights of roles, in thousandths.
    SetWeights(SortedMap<Role, u64>),
    /// Changes the maintenance schedule.
    Maintain(Maintenance),
    /// Sets quotas of roles.
    SetQuotas(BTreeMap<Role, Quota>),
    /// Replaces the rules of a role.
    SetRoleRules(Role, RoleRules),
    /// Adds to the usage of roles.
    AddUsage(UsageSums),
    /// Adds or replaces secrets.
    SetSecrets(Vec<SecretRecord>),
    /// Removes a secret.
    RemoveSecret(SecretName),
    /// Adds a program, unless it exists.
    AddProgram(ProgramRecord),
    /// Removes the program with this role and name.
    RemoveProgram(Role, String),
    /// Changes services with published ports.
    SetServices(ServiceChanges),
    /// Changes the records of uploads.
    ChangeUploads(CatalogChange),
    /// Changes the records of named volumes.
    SetVolumes(VolumeChanges),
    /// Adds changes to the history.
    AddChanges(Vec<Entry>),
    /// Sets the rules for what each client may do.
    SetAccess(AccessRecord),
    /// Adds a grant, in place of an earlier one for the same client and role.
    Grant(Grant),
    /// Removes the grants of a client.
    Revoke {
        who: String,
        /// `None`: for all roles.
        role: Option<Role>,
    },
}

/// A change to store: a new record, or its removal.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Edit {
    pub(crate) name: String,
    pub(crate) record: Option<Record>,
}

/// The reason why an operation is rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub(crate) enum RegistryError {
    /// The agent has no id, or is registered already.
    #[error("the agent is already registered, or has no id")]
    NotAdmissible,
    /// The agent is not registered.
    #[error("the agent {0} is not registered")]
    NotAdmitted(AgentId),
    /// The agent was marked gone.
    #[error("the agent {0} was marked gone")]
    Gone(AgentId),
    /// The agent is not deactivated.
    #[error("the agent {0} is not deactivated")]
    NotDeactivated(AgentId),
    /// The framework has no id.
    #[error("the framework has no id")]
    NoFrameworkId,
    /// The machines are not in the required state.
    #[error(transparent)]
    Machines(#[from] MachineFault),
    /// The record would be too large.
    #[error("the record would have {0} bytes, more than the maximum of {MAX_RECORD_BYTES}")]
    TooLong(usize),
    /// The maximum number of agents is reached.
    #[error("the maximum of {0} agents is reached")]
    Full(usize),
    /// The maximum number of programs is reached.
    #[error("the maximum of {0} programs is reached: remove some")]
    TooManyPrograms(usize),
    /// The maximum number of secrets is reached.
    #[error("the maximum of {0} secrets is reached: remove some")]
    TooManySecrets(usize),
}

/// Variable that names the leading master.
pub(crate) const EPOCH: &str = "registry";

/// Prefix of the variables that frameworks store in the registry.
pub(crate) const KEPT: &str = "kept/";

/// Maximum number of agents. No scheduler is known to work with more.
pub(crate) const MAX_AGENTS: usize = 100_000;

/// Maximum number of secrets. Bounds the size of the registry to 128 MiB more.
const MAX_SECRETS: usize = 2_000;

/// Maximum size of a record as JSON, in bytes. The smallest storage accepts 1 MiB.
const MAX_RECORD_BYTES: usize = 768 << 10;

/// Rejects a record that no storage would accept. Storing it would end the master.
fn fits(record: &impl Serialize) -> Result<(), RegistryError> {
    let bytes = serde_json::to_vec(record).map_or(usize::MAX, |json| json.len());
    if bytes <= MAX_RECORD_BYTES { Ok(()) } else { Err(RegistryError::TooLong(bytes)) }
}

/// Limits of the history.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct RegistryLimits {
    /// Maximum number of unreachable agents, and of agents that were marked gone.
    pub(crate) unreachable: usize,
    /// Maximum number of ended frameworks.
    pub(crate) ended_frameworks: usize,
}

#[derive(Debug, Default)]
pub(crate) struct Registry {
    agents: SortedMap<AgentId, AgentRecord>,
    admitted: usize,
    /// Unreachable agents, in the order in which they were lost. Can contain agents that have
    /// returned.
    order: VecDeque<AgentId>,
    /// Agents that were marked gone, oldest first.
    gone: VecDeque<AgentId>,
    frameworks: SortedMap<FrameworkId, FrameworkRecord>,
    /// Ended frameworks, oldest first.
    ended: VecDeque<FrameworkId>,
    weights: SortedMap<Role, u64>,
    machines: Machines,
    /// Quotas that differ from the default.
    quotas: BTreeMap<Role, Quota>,
    role_rules: RulesByRole,
    usage: UsageSums,
    /// Encrypted secrets.
    secrets: SortedMap<SecretName, SecretRecord>,
    programs: Programs,
    /// Services with published ports, by number.
    services: SortedMap<u16, ServiceRecord>,
    uploads: Catalog,
    volumes: VolumeRecords,
    changes: Changes,
    /// `None`: the rules were never changed.
    access: Option<AccessRecord>,
    grants: grants::SeparateGrants,
    limits: RegistryLimits,
}

impl Registry {
    pub(crate) fn new(limits: RegistryLimits) -> Self {
        Self { limits, ..Self::default() }
    }

    /// Creates a registry from stored records.
    pub(crate) fn restore(
        limits: RegistryLimits,
        records: impl IntoIterator<Item = Record>,
    ) -> Self {
        let mut registry = Self::new(limits);
        let mut unreachable = Vec::new();
        let mut gone = Vec::new();
        let mut ended = Vec::new();
        for record in records {
            match record {
                Record::Agent(agent) => {
                    let Some(id) = agent.info.id.clone() else {
                        continue; // such a record is never stored
                    };
                    match agent.presence {
                        Presence::Admitted => registry.admitted += 1,
                        Presence::Unreachable { since_ms } => {
                            unreachable.push((since_ms, id.clone()));
                        }
                        Presence::Gone { since_ms } => gone.push((since_ms, id.clone())),
                    }
                    registry.agents.insert(id, agent);
                }
                Record::Framework(framework) => {
                    let Some(id) = framework.info.id.clone() else {
                        continue;
                    };
                    ended.extend(framework.ended_ms.map(|at_ms| (at_ms, id.clone())));
                    registry.frameworks.insert(id, framework);
                }
                Record::Weights(weights) => registry.weights = weights,
                Record::Machines(machines) => registry.machines = machines,
                Record::Quotas(quotas) => registry.quotas = quotas,
                Record::RoleRules(rules) => registry.role_rules = rules,
                Record::Usage(record) => registry.usage.restore(record),
                Record::Secret(secret) => {
                    registry.secrets.insert(secret.name.clone(), secret);
                }
                Record::Program(program) => registry.programs.restore(program),
                Record::Service(record) => {
                    registry.services.insert(record.service.number, record);
                }
                Record::Uploads(record) => registry.uploads.restore(record),
                Record::Volume(record) => registry.volumes.insert(record),
                Record::Change(change) => registry.changes.restore(change),
                Record::Access(access) => registry.access = Some(access),
                Record::Grant(grant) => registry.grants.insert(grant),
            }
        }
        unreachable.sort_unstable();
        gone.sort_unstable();
        ended.sort_unstable();
        registry.order = unreachable.into_iter().map(|(_, id)| id).collect();
        registry.gone = gone.into_iter().map(|(_, id)| id).collect();
        registry.ended = ended.into_iter().map(|(_, id)| id).collect();
        registry
    }

    /// Returns the agents, ordered by id.
    pub(crate) fn agents(&self) -> impl Iterator<Item = (&AgentId, &AgentRecord)> {
        self.agents.iter()
    }

    /// Returns the record of an agent.
    pub(crate) fn agent(&self, id: &AgentId) -> Option<&AgentRecord> {
        self.agents.get(id)
    }

    /// Returns the frameworks, ordered by id.
    pub(crate) fn frameworks(&self) -> impl Iterator<Item = (&FrameworkId, &FrameworkRecord)> {
        self.frameworks.iter()
    }

    /// Returns the weights that operators have set, in thousandths.
    pub(crate) fn weights(&self) -> &SortedMap<Role, u64> {
        &self.weights
    }

    /// Returns the maintenance schedule.
    pub(crate) fn machines(&self) -> &Machines {
        &self.machines
    }

    /// Returns the quotas that operators have set.
    pub(crate) fn quotas(&self) -> &BTreeMap<Role, Quota> {
        &self.quotas
    }

    /// Returns the rules for the tasks of roles.
    pub(crate) fn role_rules(&self) -> &RulesByRole {
        &self.role_rules
    }

    /// Returns the usage of roles with rules.
    pub(crate) fn usage(&self) -> &UsageSums {
        &self.usage
    }

    /// Returns the encrypted secrets.
    pub(crate) fn secrets(&self) -> &SortedMap<SecretName, SecretRecord> {
        &self.secrets
    }

    /// Returns the keys of programs.
    pub(crate) fn programs(&self) -> &Programs {
        &self.programs
    }

    /// Returns the services with published ports, by number.
    pub(crate) fn services(&self) -> &SortedMap<u16, ServiceRecord> {
        &self.services
    }

    /// Returns the rules for what each client may do. `None`: they were never changed.
    pub(crate) fn access(&self) -> Option<&AccessRecord> {
        self.access.as_ref()
    }

    /// Returns the uploads.
    pub(crate) fn uploads(&self) -> &Catalog {
        &self.uploads
    }

    /// Returns the named volumes.
    pub(crate) fn volumes(&self) -> &VolumeRecords {
        &self.volumes
    }

    /// Returns the newest changes of the cluster.
    pub(crate) fn changes(&self) -> &Changes {
        &self.changes
    }
}

impl Registry {
    /// Applies an operation. Returns the changes to store.
    pub(crate) fn apply(&mut self, operation: Operation) -> Result<Vec<Edit>, RegistryError> {
        let mut edits = Vec::new();
        match operation {
            Operation::Admit { info, upid } => {
                let id = info.id.clone().ok_or(RegistryError::NotAdmissible)?;
                if self.agents.contains_key(&id) {
                    return Err(RegistryError::NotAdmissible);
                }
                self.admit(id, AgentRecord::admitted(info, upid), &mut edits)?;
            }
            Operation::MarkReachable { info, upid } => {
                let id = info.id.clone().ok_or(RegistryError::NotAdmissible)?;
                let before = self.agents.get(&id);
                if before.is_some_and(AgentRecord::is_gone) {
                    return Err(RegistryError::Gone(id));
                }
                let mut admitted = AgentRecord::admitted(info, upid);
                admitted.deactivation = before.and_then(|agent| agent.deactivation.clone());
                self.admit(id, admitted, &mut edits)?;
            }
            Operation::MarkUnreachable { agent_id, since_ms } => {
                let agent = self.agents.get_mut(&agent_id);
                let agent = agent.filter(|agent| agent.presence == Presence::Admitted);
                let agent = agent.ok_or_else(|| RegistryError::NotAdmitted(agent_id.clone()))?;
                agent.presence = Presence::Unreachable { since_ms };
                edits.push(record::agent(&agent_id, Some(agent)));
                self.admitted -= 1;
                self.order.push_back(agent_id);
                self.forget(
                    |registry, _| registry.order.len() > registry.limits.unreachable,
                    &mut edits,
                );
            }
            Operation::Remove(agent_id) => {
                let removed = self.known(&agent_id)?.presence;
                self.admitted -= usize::from(removed == Presence::Admitted);
                self.agents.remove(&agent_id);
                edits.push(record::agent(&agent_id, None));
            }
            Operation::MarkGone { agent_id, since_ms } => {
                self.mark_gone(agent_id, since_ms, &mut edits)?;
            }
            Operation::Deactivate { agent_id, set } => {
                let agent = self.known(&agent_id)?;
                let first = Deactivation { drain: None, set };
                agent.deactivation.get_or_insert(first);
                edits.push(record::agent(&agent_id, Some(agent)));
            }
            Operation::Drain { agent_id, config, set, since_ms } => {
                let agent = self.known(&agent_id)?;
                let drain = Some(Drain { config, since_ms, drained: false });
                agent.deactivation = Some(Deactivation { drain, set });
                edits.push(record::agent(&agent_id, Some(agent)));
            }
            Operation::MarkDrained(agent_id) => {
                let agent = self.known(&agent_id)?;
                let drain = agent.deactivation.as_mut().and_then(|it| it.drain.as_mut());
                let drain = drain.ok_or_else(|| RegistryError::NotDeactivated(agent_id.clone()))?;
                drain.drained = true;
                edits.push(record::agent(&agent_id, Some(agent)));
            }
            Operation::CancelDrain(agent_id) => {
                let agent = self.known(&agent_id)?;
                if let Some(deactivation) = &mut agent.deactivation {
                    deactivation.drain = None;
                }
                edits.push(record::agent(&agent_id, Some(agent)));
            }
            Operation::Reactivate(agent_id) => {
                let agent = self.known(&agent_id)?;
                let deactivation = agent.deactivation.take();
                deactivation.ok_or_else(|| RegistryError::NotDeactivated(agent_id.clone()))?;
                edits.push(record::agent(&agent_id, Some(agent)));
            }
            Operation::Forget { before_ms } => self.forget(
                |registry, oldest| {
                    registry.unreachable_since(oldest).is_none_or(|at| at < before_ms)
                },
                &mut edits,
            ),
            Operation::KeepFramework(framework) => self.keep_framework(framework, &mut edits)?,
            Operation::EndFramework(id, at_ms) => self.end_framework(id, at_ms, &mut edits),
            Operation::SetWeights(weights) => {
                let mut all = self.weights.clone();
                all.extend(weights);
                fits(&all)?;
                self.weights = all;
                edits.push(record::weights(&self.weights));
            }
            Operation::Maintain(maintenance) => {
                let mut machines = self.machines.clone();
                machines.apply(maintenance)?;
                fits(&machines)?;
                self.machines = machines;
                edits.push(record::machines(&self.machines));
            }
            Operation::SetQuotas(quotas) => {
                let mut all = self.quotas.clone();
                all.extend(quotas);
                all.retain(|_, quota| !quota.is_default());
                fits(&all)?;
                self.quotas = all;
                edits.push(record::quotas(&self.quotas));
            }
            Operation::SetRoleRules(role, rules) => {
                let mut all = self.role_rules.clone();
                all.set(role, rules);
                fits(&all)?;
                self.role_rules = all;
                edits.push(record::role_rules(&self.role_rules));
            }
            Operation::AddUsage(more) => self.usage.store(more, &mut edits),
            Operation::SetSecrets(secrets) => self.set_secrets(secrets, &mut edits)?,
            Operation::RemoveSecret(name) => {
                if self.secrets.remove(&name).is_some() {
                    edits.push(record::secret(&name, None));
                }
            }
            Operation::AddProgram(program) => self.programs.add(program, &mut edits)?,
            Operation::RemoveProgram(role, name) => self.programs.remove(&role, &name, &mut edits),
            Operation::SetServices(ServiceChanges { changed, removed }) => {
                for number in removed {
                    edits.push(record::service(number, None));
                    self.services.remove(&number);
                }
                for service in changed {
                    let number = service.service.number;
                    edits.push(record::service(number, Some(&service)));
                    self.services.insert(number, service);
                }
            }
            Operation::ChangeUploads(change) => self.uploads.apply(change, &mut edits),
            Operation::SetVolumes(changes) => self.volumes.apply(changes, &mut edits),
            Operation::AddChanges(entries) => self.changes.add(entries, &mut edits),
            Operation::SetAccess(access) => self.set_access(access, &mut edits)?,
            Operation::Grant(grant) => self.grant(grant, &mut edits)?,
            Operation::Revoke { who, role } => self.revoke(&who, role.as_ref(), &mut edits),
        }
        Ok(edits)
    }

    fn admit(
        &mut self,
        id: AgentId,
        record: AgentRecord,
        edits: &mut Vec<Edit>,
    ) -> Result<(), RegistryError> {
        let before = self.agents.get(&id);
        if before == Some(&record) {
            return Ok(()); // no change
        }
        let is_more = before.is_none_or(|before| before.presence != Presence::Admitted);
        if is_more && self.admitted >= MAX_AGENTS {
            return Err(RegistryError::Full(MAX_AGENTS));
        }
        self.admitted += usize::from(is_more);
        edits.push(record::agent(&id, Some(&record)));
        self.agents.insert(id, record);
        Ok(())
    }

    fn set_secrets(
        &mut self,
        secrets: Vec<SecretRecord>,
        edits: &mut Vec<Edit>,
    ) -> Result<(), RegistryError> {
        let new = |it: &&SecretRecord| !self.secrets.contains_key(&it.name);
        if self.secrets.len() + secrets.iter().filter(new).count() > MAX_SECRETS {
            return Err(RegistryError::TooManySecrets(MAX_SECRETS));
        }
        for secret in secrets {
            edits.push(record::secret(&secret.name, Some(&secret)));
            self.secrets.insert(secret.name.clone(), secret);
        }
        Ok(())
    }

    /// Returns a registered agent, reachable or not.
    fn known(&mut self, id: &AgentId) -> Result<&mut AgentRecord, RegistryError> {
        let agent = self.agents.get_mut(id);
        let agent = agent.filter(|agent| !agent.is_gone());
        agent.ok_or_else(|| RegistryError::NotAdmitted(id.clone()))
    }

    fn mark_gone(
        &mut self,
        id: AgentId,
        since_ms: u64,
        edits: &mut Vec<Edit>,
    ) -> Result<(), RegistryError> {
        let agent = self.known(&id)?;
        let was_admitted = agent.presence == Presence::Admitted;
        agent.presence = Presence::Gone { since_ms };
        agent.deactivation = None;
        edits.push(record::agent(&id, Some(agent)));
        self.admitted -= usize::from(was_admitted);
        self.gone.push_back(id);
        while self.gone.len() > self.limits.unreachable {
            if let Some(oldest) = self.gone.pop_front() {
                self.agents.remove(&oldest);
                edits.push(record::agent(&oldest, None));
            }
        }
        Ok(())
    }

    fn unreachable_since(&self, id: &AgentId) -> Option<u64> {
        match self.agents.get(id)?.presence {
            Presence::Unreachable { since_ms } => Some(since_ms),
            Presence::Admitted | Presence::Gone { .. } => None,
        }
    }

    /// Removes the oldest unreachable agents while `more` returns true.
    fn forget(&mut self, more: impl Fn(&Self, &AgentId) -> bool, edits: &mut Vec<Edit>) {
        while self.order.front().is_some_and(|oldest| more(self, oldest)) {
            let Some(oldest) = self.order.pop_front() else {
                return;
            };
            if self.unreachable_since(&oldest).is_some() {
                self.agents.remove(&oldest);
                edits.push(record::agent(&oldest, None));
            }
        }
    }

    fn keep_framework(
        &mut self,
        framework: FrameworkRecord,
        edits: &mut Vec<Edit>,
    ) -> Result<(), RegistryError> {
        let id = framework.info.id.clone().ok_or(RegistryError::NoFrameworkId)?;
        if self.frameworks.get(&id) != Some(&framework) {
            edits.push(record::framework(&id, Some(&framework)));
            self.frameworks.insert(id, framework);
        }
        Ok(())
    }

    fn end_framework(&mut self, id: FrameworkId, at_ms: u64, edits: &mut Vec<Edit>) {
        let Some(framework) = self.frameworks.get_mut(&id) else {
            return; // only known from reports of agents
        };
        if framework.ended_ms.replace(at_ms).is_none() {
            self.ended.push_back(id.clone());
        }
        edits.push(record::framework(&id, Some(framework)));
        while self.ended.len() > self.limits.ended_frameworks {
            if let Some(oldest) = self.ended.pop_front() {
                self.frameworks.remove(&oldest);
                edits.push(record::framework(&oldest, None));
            }
        }
    }
}

#[cfg(test)]
mod tests;
