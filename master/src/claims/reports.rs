//! Keeps the records of named volumes and the disks of agents in agreement, and tells schedulers about changes.

use std::time::Duration;

use api::access::{Object, Permission};
use api::agent::LabelVolume;
use api::authority::Requester;
use api::claims::{NamedVolume, VolumeList};
use api::master::GetVolumes;
use libproc::Answer;
use libproc::prelude::*;
use small_code::{SortedMap, SortedSet};
use types::{Ability, AgentId, Operation, Role, Scalar};

use super::disks::{self, OnDisk};
use super::{Presence, space};
use crate::process::MasterProcess;
use crate::registrar::StoreResult;
use crate::registry::{self, VolumeChanges, VolumeId, VolumeRecord};

/// Maximum time for which [`GetVolumes`] waits for a change. Schedulers wait longer for the answer.
const WAIT: Duration = Duration::from_secs(30);
/// Interval at which the presence of agents with volumes is checked.
const REVIEW: Duration = Duration::from_secs(1);

/// State of named volumes that is not in the registry.
#[derive(Default)]
pub(crate) struct VolumeReports {
    /// Volumes of the agents that have reported them since they connected.
    pub(super) disks: SortedMap<AgentId, SortedMap<VolumeId, OnDisk>>,
    /// Presence of the agents with volumes at the last review.
    presence: SortedMap<AgentId, Presence>,
    /// Number of changes of the list.
    changes: u64,
    /// Clients that wait for a change, by the number of their request.
    watchers: SortedMap<u64, (Requester, Answer<VolumeList>)>,
    requests: u64,
    /// True while reviews are scheduled.
    is_reviewing: bool,
}

impl Handler<GetVolumes> for MasterProcess {
    type Result = Later<VolumeList>;
    fn handle(&mut self, message: GetVolumes, ctx: &mut Context<Self>) -> Self::Result {
        let (answer, later) = Later::new();
        let viewer = self.requester(ctx);
        if message.version != Some(self.volumes_version()) {
            answer.send(self.volume_list(&viewer));
            return later;
        }
        self.volumes.requests += 1;
        let number = self.volumes.requests;
        self.volumes.watchers.insert(number, (viewer, answer));
        ctx.after(WAIT, move |this, _| {
            if let Some((viewer, answer)) = this.volumes.watchers.remove(&number) {
                answer.send(this.volume_list(&viewer));
            }
        });
        later
    }
}

impl MasterProcess {
    /// Returns the version of the list. It differs from those of other masters.
    fn volumes_version(&self) -> u64 {
        (self.started_ms << 10).wrapping_add(self.volumes.changes)
    }

    fn volume_list(&self, viewer: &Requester) -> VolumeList {
        let mut volumes = self.volumes_seen_by(viewer);
        self.add_tasks(&mut volumes);
        VolumeList::new(self.volumes_version(), volumes)
    }

    /// Returns the volumes that a client may see or mount, without their tasks.
    pub(crate) fn volumes_seen_by(&self, viewer: &Requester) -> Vec<NamedVolume> {
        let own = if viewer.sees_all() { Vec::new() } else { viewer.rights().roles() };
        let mut decided: SortedMap<&Role, bool> = SortedMap::new();
        let records = self.volume_records().iter().filter(|record| {
            *decided.entry(&record.role).or_insert_with(|| {
                viewer.sees(Permission::ViewRoles, &Object::of(&record.role))
                    || own.iter().any(|role| role.for_volumes().is_within(&record.role))
            })
        });
        records.map(|record| self.describe_volume(record)).collect()
    }

    /// Answers all clients that wait for a change, after the present turn.
    fn volumes_changed(&mut self, ctx: &mut Context<Self>) {
        self.volumes.changes += 1;
        let watchers = std::mem::take(&mut self.volumes.watchers);
        if !watchers.is_empty() {
            ctx.after(Duration::ZERO, |this, _| {
                for (viewer, answer) in watchers.into_values() {
                    answer.send(this.volume_list(&viewer));
                }
            });
        }
    }

    /// Changes records. The future is ready when they are stored.
    pub(super) fn store_volumes(
        &mut self,
        changes: VolumeChanges,
        ctx: &mut Context<Self>,
    ) -> impl Future<Output = StoreResult> + Send + use<> {
        let records = self.volume_records();
        // Each start changes a record, but concerns schedulers only once.
        let is_news = |after: &VolumeRecord| {
            records.get(&after.agent_id, &after.volume_id()).is_none_or(|before| {
                let mut before = before.clone();
                if before.label.starts > 0 {
                    before.label.starts = after.label.starts;
                }
                before != *after
            })
        };
        if !changes.removed.is_empty() || changes.changed.iter().any(is_news) {
            self.volumes_changed(ctx);
        }
        let stored = self.registrar.apply(registry::Operation::SetVolumes(changes));
        self.begin_volumes(ctx);
        stored
    }

    /// Sends the label of a volume to its agent, if that is connected.
    pub(super) fn send_label(&self, record: &VolumeRecord, ctx: &Context<Self>) {
        let agent = self.cluster.connected_agent(&record.agent_id);
        if let Some(agent) = agent.filter(|it| it.info.abilities.has(Ability::NamedVolumes)) {
            let VolumeRecord { role, id, label, .. } = record.clone();
            ctx.tell(&agent.pid, LabelVolume { role, id, label });
        }
    }

    /// Forgets the report of an agent that has disconnected. It may return with another disk.
    pub(crate) fn forget_disks(&mut self, id: &AgentId, ctx: &mut Context<Self>) {
        if self.volumes.disks.remove(id).is_some() {
            self.volumes_changed(ctx);
        }
    }

    /// Compares the records again with the last report of an agent, if it has sent one since it connected.
    pub(super) fn compare_disks(&mut self, id: &AgentId, ctx: &mut Context<Self>) {
        if self.volumes.disks.contains_key(id) {
            self.holdings_reported(id, ctx);
        }
    }

    /// Compares the records with the report of an agent, and corrects both.
    pub(crate) fn holdings_reported(&mut self, id: &AgentId, ctx: &mut Context<Self>) {
        let Some(agent) = self.cluster.connected_agent(id) else {
            return;
        };
        let is_removed = |other: &AgentId| self.presence_of(other) == Presence::Removed;
        let mut compared =
            disks::compare(self.volume_records(), (id, &agent.info), &agent.holdings, is_removed);
        let states = |disks: &SortedMap<VolumeId, OnDisk>| -> Vec<_> {
            disks.values().map(|disk| disk.state).collect()
        };
        let before = self.volumes.disks.remove(id).unwrap_or_default();
        if states(&before) != states(&compared.disks) {
            self.volumes_changed(ctx);
        }
        if !compared.disks.is_empty() {
            self.volumes.disks.insert(id.clone(), compared.disks);
        }
        if compared.changes != VolumeChanges::default() {
            drop(self.store_volumes(compared.changes, ctx));
        }
        let removed = disks::superseded(self.volume_records(), id, |it| self.on_disk(it));
        if !removed.is_empty() {
            for VolumeRecord { agent_id, role, id, .. } in &removed {
                tracing::info!(agent = %agent_id, %role, %id, "removed the record of a deleted volume, whose name another one has");
            }
            compared.uncreated.retain(|record| !removed.contains(record));
            drop(self.store_volumes(VolumeChanges { removed, changed: Vec::new() }, ctx));
        }
        // The agent reports again after each operation.
        if !self.operations.has_pending(id) {
            compared.unlabelled.iter().for_each(|record| self.send_label(record, ctx));
            self.adjust_space(id, &compared.uncreated, ctx);
        }
    }

    /// Completes operations that a master has not finished, and enlarges volumes without a limit for their files.
    fn adjust_space(&mut self, id: &AgentId, uncreated: &[VolumeRecord], ctx: &Context<Self>) {
        let Some(agent) = self.cluster.connected_agent(id) else {
            return;
        };
        let mut attempts: Vec<Vec<Operation>> = Vec::new();
        attempts.extend(space::release_rest(&agent.info.resources).map(|it| vec![it]));
        for record in uncreated {
            let [_, configured] = space::free(&agent.free(), &record.role);
            let is_static = configured >= record.size;
            let volume = space::new_volume(&record.role, &record.id, record.size, is_static);
            attempts.push(space::create(&[volume]));
        }
        for record in self.volume_records().on(id).filter(|record| !record.label.is_limited) {
            let bytes = self.on_disk(record).and_then(|disk| disk.used_bytes);
            let is_larger = |bytes: &u64| Scalar::from_units(bytes >> 20) > record.size;
            if let Some(size) = bytes.filter(is_larger).map(space::for_files) {
                let resource = self.resource_of(&self.describe_volume(record));
                attempts.extend(resource.map(|resource| space::resize(resource, size)));
            }
        }
        for operations in attempts {
            match self.plan_conversions(id, operations, None) {
                Ok(planned) => self.apply_conversions(id, planned, None, ctx),
                Err(error) => {
                    tracing::warn!(agent = %id, %error, "could not reserve space for a named volume");
                }
            }
        }
    }

    /// Reviews the agents with volumes from now on, as long as there are any.
    pub(crate) fn begin_volumes(&mut self, ctx: &mut Context<Self>) {
        if !self.volumes.is_reviewing && self.volume_records().count() > 0 {
            self.volumes.is_reviewing = true;
            ctx.after(REVIEW, |this, ctx| {
                this.volumes.is_reviewing = false;
                this.review_volumes(ctx);
                this.begin_volumes(ctx);
            });
        }
    }

    /// Handles agents that have come or gone without a report.
    fn review_volumes(&mut self, ctx: &mut Context<Self>) {
        let agents = self.volume_records().agents();
        let presence: SortedMap<_, _> =
            agents.map(|id| (id.clone(), self.presence_of(id))).collect();
        let is_here = |id: &AgentId| presence.get(id) == Some(&Presence::Connected);
        self.volumes.disks.retain(|id, _| is_here(id));
        // An agent without reservations and volumes sends no report.
        let is_empty = |id: &&AgentId| {
            let agent = self.cluster.connected_agent(id);
            !self.volumes.disks.contains_key(*id)
                && agent.is_some_and(|agent| agent.info.resources.held().is_empty())
        };
        for id in Vec::from_iter(presence.keys().filter(is_empty)) {
            self.holdings_reported(id, ctx);
        }
        let known = &self.volumes.presence;
        let is_changed = |id: &&AgentId| known.get(*id) != presence.get(*id);
        let records = self.volume_records();
        let moved = presence.keys().filter(is_changed).flat_map(|id| records.on(id));
        let copies = moved.flat_map(|record| records.copies(&record.volume_id()));
        let with_copies = copies.map(|it| it.agent_id.clone()).collect::<SortedSet<_>>();
        if !with_copies.is_empty() {
            self.volumes_changed(ctx);
        }
        self.volumes.presence = presence;
        with_copies.iter().for_each(|id| self.compare_disks(id, ctx));
    }
}
