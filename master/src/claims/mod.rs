//! Claims of roles for ports and named volumes: see [`api::claims`].
//!
//! A named volume is a persistent volume with a label on its agent and a record in the registry. `admit` decides a
//! claim, `disks` compares labels and records, and the other modules apply their results.

mod admit;
mod changes;
mod disks;
mod placement;
mod reports;
mod space;

use api::authority::{Requester, owner_of};
use api::claims::{NamedVolume, Refusal, VolumeSource, VolumeState, Wanted, find};
use api::master::{AgentState, Claim};
use libproc::prelude::*;
use mesos_api::convert::TaskMount;
use rand::Rng as _;
use small_code::{SortedMap, SortedSet};
use types::{AgentId, Resource, Role, TaskId, VolumeMount};

use crate::audit::{Action, Change};
use crate::offers::validation::NamedVolumes;
use crate::operators::change_error::ChangeError;
use crate::process::MasterProcess;
use crate::registry::{self, VolumeChanges, VolumeId, VolumeRecord, VolumeRecords};
use crate::reservations::holdings::Planned;

use admit::{Admitted, Facts};
pub(crate) use changes::ChangedVolume;
use disks::{OnDisk, id_of};
use placement::Machine;
pub(crate) use reports::VolumeReports;

/// A claim, for its permission and the audit log.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Claimed {
    pub(crate) role: Role,
    /// User that owns new volumes. `None`: they are for all users.
    pub(crate) user: Option<String>,
    /// Names of the volumes.
    pub(crate) volumes: Vec<String>,
    /// Persistent volumes that get a name.
    pub(crate) adopted: Vec<Resource>,
}

/// Whether the agent of a volume is in the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Presence {
    Connected,
    Away,
    Removed,
}

/// A claim that can be applied. `change`: `None` for a dry run.
struct Granted {
    change: Option<Change>,
    admitted: Admitted,
    conversions: Vec<(AgentId, Planned)>,
}

impl Handler<Claim> for MasterProcess {
    type Result = Later<Result<Vec<NamedVolume>, Refusal>>;
    fn handle(&mut self, message: Claim, ctx: &mut Context<Self>) -> Self::Result {
        let (answer, later) = Later::new();
        let mut wanted = message.wanted;
        if !wanted.ports.is_empty() {
            self.review_ports(ctx);
        }
        match self.grant(&mut wanted, &self.requester(ctx)) {
            Ok(Granted { change: Some(change), admitted, conversions }) => {
                if let Some(framework_id) = &wanted.framework_id {
                    self.claim_ports((framework_id, &wanted.role), &wanted.ports);
                }
                let stored = self.apply_claim(&admitted, conversions, ctx);
                let is_changed = !admitted.changed.is_empty();
                ctx.defer(stored, move |_, stored, _| {
                    if is_changed && stored.is_ok() {
                        change.done();
                    }
                    let stored = stored.map_err(|error| ChangeError::from(error).into());
                    answer.send(stored.map(|()| admitted.volumes));
                });
            }
            Ok(Granted { change: None, mut admitted, conversions: _ }) => {
                let records = self.volume_records();
                for (volume, one) in admitted.volumes.iter_mut().zip(&wanted.volumes) {
                    let id = (volume.role.clone(), volume.id.clone());
                    if one.source == VolumeSource::Create && records.copies(&id).is_empty() {
                        volume.id.clear();
                    }
                }
                answer.send(Ok(admitted.volumes));
            }
            Err(refusal) => answer.send(Err(refusal)),
        }
        later
    }
}

impl From<ChangeError> for Refusal {
    fn from(error: ChangeError) -> Refusal {
        match error {
            ChangeError::Refused(refusal) => refusal,
            error => Refusal::Failed(error.to_string()),
        }
    }
}

fn record_of(volume: &NamedVolume) -> VolumeRecord {
    VolumeRecord {
        agent_id: volume.agent_id.clone(),
        role: volume.role.clone(),
        id: volume.id.clone(),
        hostname: volume.hostname.clone(),
        size: volume.size,
        label: volume.label.clone(),
    }
}

impl MasterProcess {
    /// Checks a claim without a change. Sets its user, if that follows from the client.
    fn grant(&self, wanted: &mut Wanted, client: &Requester) -> Result<Granted, Refusal> {
        let change = self.permit_claim(wanted, client)?;
        let (role, snapshot) = (wanted.role.for_volumes(), self.whole_snapshot());
        let has_volumes = !wanted.volumes.is_empty();
        let records = self.volume_records();
        let usable = records.iter().filter(|it| has_volumes && role.is_within(&it.role));
        let facts = Facts {
            volumes: usable.map(|record| self.describe_volume(record)).collect(),
            volume_count: records.count(),
            machines: if has_volumes { self.machines_for_volumes() } else { Vec::new() },
            ports: self.taken_ports(),
            quotas: &self.quotas,
            used: &|role| snapshot.used_by(role),
            is_settling: has_volumes && self.is_settling(),
        };
        let mut random = libproc::env::rng();
        // The name shows operators what a directory contains. The ids of Marathon's volumes have 8 digits.
        let new_id = |name: &str| format!("{name:.100}-{:012x}", random.random::<u64>() >> 16);
        let admitted = admit::admit((wanted, client.name()), &facts, new_id)?;
        let mut conversions = Vec::new();
        for (agent_id, operations) in &admitted.operations {
            let planned = self.plan_conversions(agent_id, operations.clone(), None)?;
            conversions.push((agent_id.clone(), planned));
        }
        Ok(Granted { change, admitted, conversions })
    }

    /// Checks the permission for a claim. `None`: it is a dry run.
    fn permit_claim(
        &self,
        wanted: &mut Wanted,
        client: &Requester,
    ) -> Result<Option<Change>, Refusal> {
        let framework = wanted.framework_id.as_ref().map(|id| {
            let framework = self.cluster.framework(id).ok_or(Refusal::NotYet)?;
            if !framework.info.roles.contains(&wanted.role) {
                let role = &wanted.role;
                return Err(Refusal::Denied(format!(
                    "the framework does not have the role {role}"
                )));
            }
            Ok(framework)
        });
        let usual = match framework.transpose()? {
            Some(framework) => Some(owner_of(&framework.info)),
            None => client.login(),
        };
        let user = wanted.user.take().filter(|user| !user.is_empty());
        wanted.user = user.or_else(|| usual.map(str::to_owned));
        let role = wanted.role.for_volumes();
        let adopted = wanted.volumes.iter().filter_map(|one| match &one.source {
            VolumeSource::Adopt { agent_id, id } => {
                self.persistent_volume(agent_id, &(role.clone(), id.clone())).cloned()
            }
            _ => None,
        });
        let action = Action::Claim(Claimed {
            role: wanted.role.clone(),
            user: wanted.user.clone(),
            volumes: wanted.volumes.iter().map(|one| one.name.clone()).collect(),
            adopted: adopted.collect(),
        });
        let permitted = if wanted.dry_run {
            self.needs(&action).check(client).map(|()| None)
        } else {
            self.permit(client, action).map(Some)
        };
        permitted.map_err(|why| Refusal::Denied(why.to_string()))
    }

    /// Sends the changes of a claim to agents and registry. Tasks follow on the same connections, so they find their
    /// volumes.
    fn apply_claim(
        &mut self,
        admitted: &Admitted,
        conversions: Vec<(AgentId, Planned)>,
        ctx: &mut Context<Self>,
    ) -> impl Future<Output = crate::registrar::StoreResult> + Send + use<> {
        for (agent_id, planned) in conversions {
            self.apply_conversions(&agent_id, planned, None, ctx);
        }
        let changed = admitted.changed.iter().map(|index| record_of(&admitted.volumes[*index]));
        let changed: Vec<VolumeRecord> = changed.collect();
        for record in &changed {
            self.send_label(record, ctx);
            let (agent_id, id) = (&record.agent_id, record.volume_id());
            if self.volume_records().get(agent_id, &id).is_none() {
                let disks = self.volumes.disks.entry(agent_id.clone()).or_default();
                disks.insert(id, OnDisk::new(record.label.starts));
            }
        }
        let removed = admitted.replaced.iter().map(record_of).collect();
        self.store_volumes(VolumeChanges { removed, changed }, ctx)
    }

    fn machines_for_volumes(&self) -> Vec<Machine<'_>> {
        let connected = self.cluster.agents().filter(|agent| self.is_present(agent));
        let connected = connected.map(|agent| Machine {
            id: &agent.id,
            info: &agent.info,
            available: Some(&agent.info.resources - agent.used()),
            is_active: agent.state(self.cluster.deactivation(&agent.id)) == AgentState::Active
                && !agent.is_blocked(),
            holdings: &agent.holdings,
        });
        let agents = self.registrar.registry().agents();
        let away = agents.filter(|(id, _)| self.presence_of(id) == Presence::Away);
        let away = away.map(|(id, record)| Machine {
            id,
            info: &record.info,
            available: None,
            is_active: false,
            holdings: &[],
        });
        connected.chain(away).collect()
    }

    fn volume_records(&self) -> &VolumeRecords {
        self.registrar.registry().volumes()
    }

    fn presence_of(&self, id: &AgentId) -> Presence {
        if self.cluster.agent(id).is_some_and(|agent| self.is_present(agent)) {
            return Presence::Connected;
        }
        match self.registrar.registry().agent(id).map(|record| record.presence) {
            None | Some(registry::Presence::Gone { .. }) => Presence::Removed,
            Some(_) => Presence::Away,
        }
    }

    /// Returns what the agent of a volume has reported about it. `None`: nothing, since it has connected.
    fn on_disk(&self, record: &VolumeRecord) -> Option<OnDisk> {
        self.volumes.disks.get(&record.agent_id)?.get(&record.volume_id()).copied()
    }

    fn persistent_volume(&self, agent_id: &AgentId, id: &VolumeId) -> Option<&Resource> {
        let resources = self.cluster.connected_agent(agent_id)?.info.resources.iter();
        let mut same_id = resources.filter(|it| it.persistence_id() == Some(id.1.as_str()));
        same_id.find(|it| it.reservation_role() == Some(&id.0))
    }

    /// Returns a named volume as a resource. `None`: its agent is away, or does not have it.
    fn resource_of(&self, volume: &NamedVolume) -> Option<&Resource> {
        self.persistent_volume(&volume.agent_id, &(volume.role.clone(), volume.id.clone()))
    }

    /// Describes a volume, without its tasks.
    fn describe_volume(&self, record: &VolumeRecord) -> NamedVolume {
        let VolumeRecord { agent_id, role, id, hostname, size, label } = record.clone();
        let is_duplicate = self.volume_records().named(&role, &label.name).len() > 1;
        let (presence, disk) = (self.presence_of(&agent_id), self.on_disk(record));
        let mut volume = NamedVolume::new(role, id, (agent_id, hostname), label);
        (volume.size, volume.used_bytes) = (size, disk.and_then(|disk| disk.used_bytes));
        volume.state = match (presence, disk) {
            _ if is_duplicate => VolumeState::Duplicate,
            (Presence::Removed, _) => VolumeState::MachineRemoved,
            (Presence::Connected, Some(disk)) => disk.state,
            (Presence::Connected | Presence::Away, _) => VolumeState::Away,
        };
        volume
    }

    /// Adds the tasks that mount or consume the volumes.
    fn add_tasks(&self, volumes: &mut [NamedVolume]) {
        let agents = volumes.iter().map(|volume| &volume.agent_id).collect::<SortedSet<_>>();
        let mut users: SortedMap<(AgentId, VolumeId), Vec<TaskId>> = SortedMap::new();
        for agent in agents.into_iter().filter_map(|id| self.cluster.agent(id)) {
            for task in self.cluster.live_tasks_on(agent) {
                let mounts = TaskMount::of_task(&task.opaque).unwrap_or_default().into_iter();
                let mounted = mounts.filter_map(|it| it.role.zip(it.mount.id));
                let used = mounted
                    .chain(task.resources.iter().filter_map(id_of))
                    .collect::<SortedSet<_>>();
                for id in used {
                    users.entry((agent.id.clone(), id)).or_default().push(task.task_id.clone());
                }
            }
        }
        for volume in volumes {
            let key = (volume.agent_id.clone(), (volume.role.clone(), volume.id.clone()));
            volume.tasks = users.remove(&key).unwrap_or_default();
        }
    }
}

impl NamedVolumes for MasterProcess {
    fn find(&self, role: &Role, mount: &VolumeMount) -> Result<NamedVolume, Refusal> {
        let (records, own) = (self.volume_records(), role.for_volumes());
        let roles = std::iter::successors(Some(own), Role::parent);
        let candidates = roles.flat_map(|role| match &mount.id {
            Some(id) => records.copies(&(role, id.clone())),
            None => records.named(&role, &mount.name),
        });
        let mut candidates: Vec<_> =
            candidates.map(|record| self.describe_volume(record)).collect();
        if candidates.is_empty() {
            let renamed = records.iter().filter(|it| it.label.former_names.contains(&mount.name));
            candidates.extend(renamed.map(|record| self.describe_volume(record)));
        }
        find(&candidates, role, mount).cloned()
    }

    fn name_of(&self, agent_id: &AgentId, resource: &Resource) -> Option<&str> {
        Some(&self.volume_records().get(agent_id, &id_of(resource)?)?.label.name)
    }
}
