//! The named volumes that apps mount. The master has their records. The scheduler only stores which volume each name stood
//! for when it was claimed, so that an app never changes to other data by itself.

mod abandoning;
mod leaving;
mod notes;
mod outdated;
mod requesting;
mod wanted;
mod writers;

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use api::claims::{NamedVolume, Refusal, VolumeSource, Wanted};
use sdk::{Calls, Kept};
use types::small_code::Collect;
use types::{AgentId, VolumeMount};

use super::service::variable;
use super::{AppVolume, ServiceScheduler, Unused};
use crate::app::App;
use crate::path::PathId;
use crate::project::SERVICE;

pub(crate) use abandoning::{abandon, reattach};
pub(super) use requesting::refresh_volumes;
pub(crate) use requesting::{claim_for_tasks, refresh_known_volumes};
pub use wanted::{VolumeOptions, claim_for};

/// The named volumes of the scheduler's role.
#[derive(Debug, Default)]
pub(super) struct NamedVolumes {
    /// ID of the volume for each name that an app mounts.
    bound: BTreeMap<String, String>,
    /// The volumes as the master has listed them, by their IDs. Copies of a disk have the same ID.
    listed: HashMap<String, Vec<NamedVolume>>,
    /// True while a claim in the background waits for its answer.
    is_claiming: bool,
    /// Reasons why the last claims in the background have failed, by the names of their volumes.
    refused: BTreeMap<String, Refusal>,
    /// Apps whose volumes were claimed in the background since the last list.
    tried: HashSet<PathId>,
    /// Apps with an image or a user that no claim has recorded in their volumes yet.
    unrecorded: HashSet<PathId>,
    /// Time that was last chosen for the names of abandoned volumes, in seconds since 1970.
    abandoned_second: u64,
}

/// The reason why an instance cannot mount its named volumes.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the messages explain the variants")]
pub enum Unmountable {
    #[error("the master has not granted the volume {0} yet")]
    Unclaimed(String),
    #[error("{0}")]
    Refused(Box<Refusal>),
    #[error(
        "its volume {0} is on {1}, and {2} is on {3}: move one of them (see \"Moving a volume\" in docs/VOLUMES.md), or do not \
         mount both"
    )]
    Apart(String, String, String, String),
    #[error("its named volumes are not on {0}, which has its persistent ones")]
    Elsewhere(String),
    #[deprecated = "no longer occurs: volumes do not record digests"]
    #[error("the volume {name} was last written with {last}, not with {own}")]
    OtherImage { name: String, last: String, own: String },
    #[error(
        "its volume {name} was renamed to {now}, and another one with data has that name: repeat `tepui compose up` or `tepui \
         services run` to continue with the present {name}, or name the volume {now} to go back"
    )]
    Renamed { name: String, now: String },
}

impl From<Refusal> for Unmountable {
    fn from(refusal: Refusal) -> Unmountable {
        Unmountable::Refused(Box::new(refusal))
    }
}

/// Returns the names of the volumes that the instances of an app mount.
fn names_of(app: &App) -> impl Iterator<Item = String> {
    app.externals().flat_map(|(_, volume)| {
        let instances = if volume.is_per_instance() { app.instances } else { 1 };
        (1..=instances).map(|slot| volume.name_for(slot))
    })
}

/// Returns the machine of volumes that one instance mounts. `None`: it has none.
fn common_machine<'a>(volumes: &[&'a NamedVolume]) -> Result<Option<&'a AgentId>, Unmountable> {
    let Some(first) = volumes.first() else { return Ok(None) };
    let Some(other) = volumes.iter().find(|it| it.agent_id != first.agent_id) else {
        return Ok(Some(&first.agent_id));
    };
    let [(one, here), (other, there)] =
        [first, other].map(|it| (it.name().to_owned(), it.hostname.clone()));
    Err(Unmountable::Apart(one, here, other, there))
}

/// Returns the name by which the labels of volumes know an app.
fn service_of(app: &App) -> &str {
    app.labels.get(SERVICE).map_or(app.id.as_str(), String::as_str)
}

impl NamedVolumes {
    /// Reads the volumes that an earlier scheduler has stored.
    ///
    /// # Errors
    /// Fails if one cannot be decoded.
    pub(super) fn restore(&mut self, kept: &mut Kept) -> Result<(), state::Error> {
        let stored = kept.take_all::<(String, String)>("volume/")?;
        self.bound = stored.into_iter().map(|(_, pair)| pair).collect_map();
        Ok(())
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &NamedVolume> {
        self.listed.values().flatten()
    }

    /// Returns the volumes with an ID. There are several if their disk was copied.
    pub(super) fn with_id(&self, id: &str) -> &[NamedVolume] {
        self.listed.get(id).map_or(&[], Vec::as_slice)
    }

    /// Notes a volume from an answer of the master, which is newer than its last list.
    fn insert(&mut self, volume: NamedVolume) {
        let copies = self.listed.entry(volume.id.clone()).or_default();
        copies.retain(|it| it.agent_id != volume.agent_id);
        copies.push(volume);
    }

    /// Returns the volume that apps get for a name.
    fn bound_to(&self, name: &str) -> Result<&NamedVolume, Unmountable> {
        let Some(id) = self.bound.get(name) else {
            let refused = self.refused.get(name).cloned();
            return Err(refused.map_or_else(|| Unmountable::Unclaimed(name.to_owned()), Into::into));
        };
        let found = self.with_id(id).iter().find(|it| !it.label.is_abandoned);
        found.ok_or_else(|| Refusal::Replaced { name: name.to_owned() }.into())
    }

    /// Returns the machine with the named volumes of an instance, even if it is away. `None`: it has none, or not all of them.
    pub(super) fn machine_of(&self, app: &App, slot: u32) -> Option<&AgentId> {
        let (_, first) = app.externals().next()?;
        Some(&self.bound_to(&first.name_for(slot)).ok()?.agent_id)
    }

    /// Checks that an instance can mount its named volumes. Returns their machine. `None`: it has none.
    pub(super) fn check(&self, app: &App, slot: u32) -> Result<Option<&AgentId>, Unmountable> {
        let mut volumes = Vec::new();
        for (_, external) in app.externals() {
            let volume = self.bound_to(&external.name_for(slot))?;
            volume.check_ready()?;
            volumes.push(volume);
        }
        common_machine(&volumes)
    }

    /// Returns the volume that apps get for a name, if it has another name now.
    fn renamed(&self, name: &str) -> Option<&NamedVolume> {
        self.bound_to(name).ok().filter(|it| it.name() != name)
    }

    /// Gives the volumes in a claim of stored apps their present names. The former ones may be free, or belong to others.
    fn follow_renames(&self, wanted: &mut Wanted) {
        let mounted = wanted.mounters.iter_mut().flat_map(|it| &mut it.volumes);
        for name in mounted {
            if let Some(volume) = self.renamed(name) {
                volume.name().clone_into(name);
            }
        }
        for one in &mut wanted.volumes {
            if let Some(volume) = self.renamed(&one.name) {
                (one.name, one.source) = (volume.name().to_owned(), VolumeSource::Existing);
            }
        }
        // An app can mount a volume by both names.
        let mut seen = HashSet::new();
        wanted.volumes.retain(|it| seen.insert(it.name.clone()));
    }

    /// Returns the mounts of an instance, with the IDs of their volumes.
    pub(super) fn mounts(&self, app: &App, slot: u32) -> Vec<VolumeMount> {
        let mut mounts = app.named_mounts(slot);
        for mount in &mut mounts {
            mount.id = self.bound.get(&mount.name).cloned();
        }
        mounts
    }
}

impl ServiceScheduler {
    /// Returns the definitions that are stored, and those that deployments still run.
    fn definitions(&self) -> impl Iterator<Item = &App> {
        self.services.values().flat_map(|service| {
            let wanted = service.wanted.as_ref();
            let aimed = self.aim(&service.path).map(|(_, definition)| definition);
            let aimed = aimed.filter(|it| wanted.is_none_or(|wanted| wanted.version != it.version));
            wanted.into_iter().chain(aimed).map(|it| &*it.app)
        })
    }

    /// Returns whether scaling an app to `instances` adds instances that mount named volumes.
    pub(crate) fn adds_mounters(&self, app: &PathId, instances: u32) -> bool {
        self.wanted(app).is_ok_and(|app| instances > app.instances && app.has_named_volumes())
    }

    /// Returns the volume of the role that has a name.
    fn with_name(&self, name: &str) -> Option<&NamedVolume> {
        let role = self.slot_role();
        self.named.all().find(|it| it.name() == name && it.role == role)
    }

    /// Returns the named volumes that apps mount, or that removed apps have mounted, once for each app.
    pub(super) fn named_volumes(&self) -> Vec<AppVolume> {
        let role = self.slot_role();
        let own = self.named.all().filter(|it| it.role == role);
        let by_name: HashMap<&str, &NamedVolume> = own.map(|it| (it.name(), it)).collect();
        let stored = self.services.values().filter_map(|it| it.wanted.as_ref());
        let apps = stored.map(|it| (&it.app, None));
        let apps = apps.chain(self.removed.apps().map(|app| (app, Some(Unused::Removed))));
        let mut all = Vec::new();
        for (app, unused) in apps {
            let first = app.externals().map(|(_, it)| it.name_for(1));
            for name in first.chain(names_of(app)).collect_set() {
                let bound = self.named.bound_to(&name).ok();
                all.extend(bound.or(by_name.get(name.as_str()).copied()).map(|volume| AppVolume {
                    id: volume.id.clone(),
                    app: app.id.clone(),
                    user: app.user.clone(),
                    size_mib: Some(volume.size.units()),
                    unused,
                    labels: app.labels.clone(),
                    name: volume.name().to_owned(),
                    agent_id: Some(volume.agent_id.clone()),
                    hostname: volume.hostname.clone(),
                    undecided: false,
                    choice: String::new(),
                    role: Some(volume.role.clone()),
                    dropped: false,
                    is_named: true,
                }));
            }
        }
        all
    }

    /// Takes the list of the master. Refused claims are repeated after the list of agents, which follows.
    pub(super) fn see_volumes(&mut self, volumes: Vec<NamedVolume>, calls: &mut Calls) {
        self.list_volumes(volumes);
        self.named.tried.clear();
        self.unbind_unused(calls);
    }

    fn list_volumes(&mut self, volumes: Vec<NamedVolume>) {
        let role = self.slot_role();
        self.named.listed.clear();
        for volume in volumes.into_iter().filter(|it| role.is_within(&it.role)) {
            self.named.insert(volume);
        }
    }

    /// Forgets the volumes that no app mounts. The next app with such a name gets the volume that has it then.
    pub(super) fn unbind_unused(&mut self, calls: &mut Calls) {
        if self.named.bound.is_empty() && self.named.refused.is_empty() {
            return;
        }
        let used: HashSet<String> = self.definitions().flat_map(names_of).collect();
        self.named.refused.retain(|name, _| used.contains(name));
        for (name, _) in self.named.bound.extract_if(.., |name, _| !used.contains(name)) {
            calls.expunge(variable::volume(&name));
        }
    }

    /// Stores which volumes the master has granted. Instances that mount another volume by one of their names end.
    pub(crate) fn bind_volumes(&mut self, claimed: &[NamedVolume], calls: &mut Calls) {
        let mut replaced = BTreeSet::new();
        for volume in claimed {
            let (name, id) = (volume.name().to_owned(), &volume.id);
            self.named.insert(volume.clone());
            self.named.refused.remove(&name);
            let before = self.named.bound.insert(name.clone(), id.clone());
            if before.as_ref() != Some(id) {
                self.require_format(2, calls);
                calls.store(variable::volume(&name), &(&name, id));
                calls.list_agents(); // a list that is on its way lacks the volume
                replaced.extend(before.map(|_| name));
            }
        }
        self.end_mounters(&replaced, calls);
    }

    /// Claims the volumes of an app that was stored or scaled without a claim, and of the apps that share them. That also
    /// records its image and user in them.
    pub(super) fn claim_unbound(&mut self, calls: &mut Calls) {
        if self.named.is_claiming || !self.slots.knows_disks {
            return;
        }
        let unbound = |app: &App| -> Vec<String> {
            names_of(app).filter(|name| !self.named.bound.contains_key(name)).collect()
        };
        let open = self.definitions().map(|app| (app, unbound(app)));
        let mut open: Vec<(&App, Vec<String>)> = open
            .filter(|(app, names)| self.named.unrecorded.contains(&app.id) || !names.is_empty())
            .collect();
        let Some(first) = open.iter().position(|it| !self.named.tried.contains(&it.0.id)) else {
            return;
        };
        let (first, names) = open.swap_remove(first);
        let (mut apps, mut names) = (vec![first.clone()], BTreeSet::from_iter(names));
        while let Some(next) = open.iter().position(|it| it.1.iter().any(|it| names.contains(it))) {
            let (app, more) = open.swap_remove(next);
            apps.push(app.clone());
            names.extend(more);
        }
        // The volumes that a project leaves behind were considered when these apps were accepted.
        let options = VolumeOptions { allows_new: true, ..VolumeOptions::default() };
        let wanted = self.claim_of(&apps.iter().collect::<Vec<_>>(), &[], &options);
        apps.iter().for_each(|app| _ = self.named.unrecorded.remove(&app.id));
        self.named.tried.extend(apps.into_iter().map(|app| app.id));
        match wanted {
            Ok(mut wanted) => {
                // No check has covered the first instance of a stopped app.
                let is_needed = |name: &String| {
                    names.contains(name)
                        || self.named.bound.contains_key(name)
                        || self.with_name(name).is_some()
                };
                wanted.volumes.retain(|it| is_needed(&it.name));
                wanted.mounters.iter_mut().for_each(|it| it.volumes.retain(is_needed));
                self.named.follow_renames(&mut wanted);
                self.named.is_claiming = true;
                calls.claim_volumes(wanted);
            }
            Err(refused) => {
                let refusal = Refusal::Failed(refused.to_string());
                self.named.refused.extend(names.into_iter().map(|name| (name, refusal.clone())));
                self.claim_unbound(calls);
            }
        }
    }

    /// Takes the answer to a claim in the background.
    pub(super) fn claimed(
        &mut self,
        wanted: Wanted,
        answer: Result<Vec<NamedVolume>, Refusal>,
        calls: &mut Calls,
    ) {
        self.named.is_claiming = false;
        if answer.as_ref().is_err_and(|it| matches!(it, Refusal::NotYet | Refusal::Failed(_))) {
            let writers = wanted.volumes.iter().flat_map(|it| &it.writers);
            self.named.unrecorded.extend(writers.filter_map(|it| it.app.parse::<PathId>().ok()));
        }
        let names = wanted.volumes.into_iter().map(|it| it.name);
        match answer {
            Ok(mut granted) => {
                granted.retain(|it| !self.named.bound.contains_key(it.name()));
                self.bind_volumes(&granted, calls);
            }
            Err(refusal) => self.named.refused.extend(names.map(|name| (name, refusal.clone()))),
        }
        self.claim_unbound(calls);
    }
}
