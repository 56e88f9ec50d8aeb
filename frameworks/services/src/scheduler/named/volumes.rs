//! The volumes of the scheduler's role, and which of them each name in a definition stands for.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use api::claims::{NamedVolume, Refusal, VolumeSource, Wanted};
use sdk::{Calls, Kept};
use small_code::{Collect as _, SortedMap};
use types::{AgentId, Role, VolumeMount};

use super::{Unmountable, names_of};
use crate::app::App;
use crate::path::PathId;
use crate::scheduler::service::variable;

/// The named volumes that the scheduler's tasks can mount.
#[derive(Debug, Default)]
pub(in crate::scheduler) struct NamedVolumes {
    /// Role of new volumes.
    role: Role,
    /// ID of the volume for each name that an app mounts.
    bound: BTreeMap<String, String>,
    /// The volumes as the master has listed them, by their IDs. Copies of a disk have the same ID.
    listed: HashMap<String, Vec<NamedVolume>>,
    /// True while a claim in the background waits for its answer.
    is_claiming: bool,
    /// Reasons why the last claims in the background have failed, by the names of their volumes.
    refused: SortedMap<String, Refusal>,
    /// Apps whose volumes were claimed in the background since the last list.
    tried: HashSet<PathId>,
    /// Time that was last chosen for the names of abandoned volumes, in seconds since 1970.
    abandoned_second: u64,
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

impl NamedVolumes {
    pub(in crate::scheduler) fn new(role: &Role) -> NamedVolumes {
        NamedVolumes { role: role.for_volumes(), ..NamedVolumes::default() }
    }

    /// Reads the volumes that an earlier scheduler has stored.
    ///
    /// # Errors
    /// Fails if one cannot be decoded.
    pub(in crate::scheduler) fn restore(&mut self, kept: &mut Kept) -> Result<(), state::Error> {
        let stored = kept.take_all::<(String, String)>("volume/")?;
        self.bound = stored.into_iter().map(|(_, pair)| pair).collect_map();
        Ok(())
    }

    pub(in crate::scheduler) fn all(&self) -> impl Iterator<Item = &NamedVolume> {
        self.listed.values().flatten()
    }

    /// Returns the volumes of the role, without those of the roles above it.
    pub(in crate::scheduler) fn own(&self) -> impl Iterator<Item = &NamedVolume> {
        self.all().filter(|volume| volume.role == self.role)
    }

    /// Returns the volume of the role that has a name.
    pub(super) fn with_name(&self, name: &str) -> Option<&NamedVolume> {
        self.own().find(|volume| volume.name() == name)
    }

    /// Replaces the list by a newer one of the master.
    pub(super) fn set_list(&mut self, mut volumes: Vec<NamedVolume>) {
        self.listed.clear();
        volumes.retain(|volume| self.role.is_within(&volume.role));
        volumes.into_iter().for_each(|volume| self.insert(volume));
    }

    /// Returns the ID of the volume that apps get for a name. `None`: the name has not been claimed.
    pub(super) fn id_of(&self, name: &str) -> Option<&String> {
        self.bound.get(name)
    }

    /// Returns the volumes with an ID. There are several if their disk was copied.
    pub(in crate::scheduler) fn with_id(&self, id: &str) -> &[NamedVolume] {
        self.listed.get(id).map_or(&[], Vec::as_slice)
    }

    /// Notes a volume from an answer of the master, which is newer than its last list.
    pub(super) fn insert(&mut self, volume: NamedVolume) {
        let copies = self.listed.entry(volume.id.clone()).or_default();
        copies.retain(|it| it.agent_id != volume.agent_id);
        copies.push(volume);
    }

    /// Returns the volume that apps get for a name.
    pub(super) fn bound_to(&self, name: &str) -> Result<&NamedVolume, Unmountable> {
        let Some(id) = self.bound.get(name) else {
            let refused = self.refused.get(name).cloned();
            return Err(refused.map_or_else(|| Unmountable::Unclaimed(name.to_owned()), Into::into));
        };
        let found = self.with_id(id).iter().find(|it| !it.label.is_abandoned);
        found.ok_or_else(|| Refusal::Replaced { name: name.to_owned() }.into())
    }

    /// Returns the machine with the named volumes of an instance, even if it is away. `None`: it has none, or not all
    /// of them.
    pub(in crate::scheduler) fn machine_of(&self, app: &App, slot: u32) -> Option<&AgentId> {
        let (_, first) = app.externals().next()?;
        Some(&self.bound_to(&first.name_for(slot)).ok()?.agent_id)
    }

    /// Checks that an instance can mount its named volumes. Returns their machine. `None`: it has none.
    pub(in crate::scheduler) fn check(
        &self,
        app: &App,
        slot: u32,
    ) -> Result<Option<&AgentId>, Unmountable> {
        let mut volumes = Vec::new();
        for (_, external) in app.externals() {
            let volume = self.current(&external.name_for(slot))?;
            volume.check_ready()?;
            volumes.push(volume);
        }
        common_machine(&volumes)
    }

    /// Returns the volume that apps get for a name, if it has another name now.
    pub(super) fn renamed(&self, name: &str) -> Option<&NamedVolume> {
        self.bound_to(name).ok().filter(|it| it.name() != name)
    }

    /// Gives the volumes in a claim of stored apps their present names. The former ones may be free, or belong to
    /// others.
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
    pub(in crate::scheduler) fn mounts(&self, app: &App, slot: u32) -> Vec<VolumeMount> {
        let mut mounts = app.named_mounts(slot);
        for mount in &mut mounts {
            mount.id = self.bound.get(&mount.name).cloned();
        }
        mounts
    }

    /// Returns the volume that apps get for a name, unless that name has passed to another volume with data.
    fn current(&self, name: &str) -> Result<&NamedVolume, Unmountable> {
        let volume = self.bound_to(name)?;
        let is_successor =
            |it: &NamedVolume| it.name() == name && it.role == volume.role && it.has_data();
        if volume.name() != name && self.all().any(is_successor) {
            let (name, now) = (name.to_owned(), volume.name().to_owned());
            return Err(Unmountable::Renamed { name, now });
        }
        Ok(volume)
    }

    /// Checks that an instance would not wait for a decision of the user. It may wait for a machine or a claim.
    pub(super) fn check_startable(&self, app: &App, slot: u32) -> Result<(), Unmountable> {
        let mut volumes = Vec::new();
        for name in app.externals().map(|(_, volume)| volume.name_for(slot)) {
            match self.id_of(&name) {
                Some(_) => volumes.push(self.current(&name)?),
                None => volumes.extend(self.with_name(&name)),
            }
        }
        common_machine(&volumes).map(drop)
    }

    /// Stores that apps get this volume for its name. Returns whether that is a change.
    pub(super) fn bind(&mut self, volume: &NamedVolume, calls: &mut Calls) -> bool {
        let (name, id) = (volume.name(), &volume.id);
        self.insert(volume.clone());
        self.refused.remove(name);
        let is_changed = self.bound.insert(name.to_owned(), id.clone()).as_ref() != Some(id);
        if is_changed {
            calls.store(variable::volume(name), &(name, id));
        }
        is_changed
    }

    /// Forgets the names that fail a test. The next app with such a name gets the volume that has it then.
    pub(super) fn retain(&mut self, is_kept: impl Fn(&String) -> bool, calls: &mut Calls) {
        self.refused.retain(|name, _| is_kept(name));
        for (name, _) in self.bound.extract_if(.., |name, _| !is_kept(name)) {
            calls.expunge(variable::volume(&name));
        }
    }

    /// Returns whether any name has been claimed, with or without success.
    pub(super) fn has_names(&self) -> bool {
        !self.bound.is_empty() || !self.refused.is_empty()
    }

    /// Returns the next apps to claim in the background: one with unclaimed names, and those that share them.
    pub(super) fn next_to_claim<'a>(&self, apps: impl Iterator<Item = &'a App>) -> Vec<App> {
        let unbound =
            |app| (app, names_of(app).filter(|name| self.id_of(name).is_none()).collect_set());
        let open = apps.filter(|_| !self.is_claiming).map(unbound);
        let mut open = Vec::from_iter(open.filter(|(_, names)| !names.is_empty()));
        let mut next = open.iter().position(|(app, _)| !self.tried.contains(&app.id));
        let (mut apps, mut names) = (Vec::new(), BTreeSet::new());
        while let Some((app, more)) = next.map(|place| open.swap_remove(place)) {
            apps.push(app.clone());
            names.extend(more);
            next = open.iter().position(|(_, others)| !others.is_disjoint(&names));
        }
        apps
    }

    /// Sends the claim of these apps in the background, or notes why they cannot have one.
    pub(super) fn claim(
        &mut self,
        apps: &[App],
        wanted: Result<Wanted, Refusal>,
        calls: &mut Calls,
    ) {
        self.tried.extend(apps.iter().map(|app| app.id.clone()));
        let names = apps.iter().flat_map(names_of).collect_set();
        let mut wanted = match wanted {
            Ok(wanted) => wanted,
            Err(refusal) => return self.refuse(names, &refusal),
        };
        // No check has covered the first instance of a stopped app.
        let is_needed = |name: &String| {
            names.contains(name) || self.id_of(name).is_some() || self.with_name(name).is_some()
        };
        wanted.volumes.retain(|volume| is_needed(&volume.name));
        wanted.mounters.iter_mut().for_each(|mounter| mounter.volumes.retain(is_needed));
        self.follow_renames(&mut wanted);
        self.is_claiming = true;
        calls.claim_volumes(wanted);
    }

    /// Takes the answer to a claim in the background. Returns the volumes to bind.
    pub(super) fn claimed(
        &mut self,
        wanted: Wanted,
        answer: Result<Vec<NamedVolume>, Refusal>,
    ) -> Vec<NamedVolume> {
        self.is_claiming = false;
        let names = wanted.volumes.into_iter().map(|volume| volume.name);
        let mut granted =
            answer.map_err(|refusal| self.refuse(names, &refusal)).unwrap_or_default();
        granted.retain(|volume| self.id_of(volume.name()).is_none());
        granted
    }

    fn refuse(&mut self, names: impl IntoIterator<Item = String>, refusal: &Refusal) {
        self.refused.extend(names.into_iter().map(|name| (name, refusal.clone())));
    }

    /// Allows refused claims to be repeated.
    pub(super) fn retry_claims(&mut self) {
        self.tried.clear();
    }

    /// Returns an unused timestamp, such as `2026-12-26T205301`. It ends the names of volumes that are abandoned
    /// together.
    pub(super) fn unused_time(&mut self, now_ms: u64) -> String {
        loop {
            // A concurrent request may not have renamed its volumes yet.
            self.abandoned_second = (now_ms / 1_000).max(self.abandoned_second + 1);
            let date = api::clock::date(self.abandoned_second * 1_000);
            let of_day = self.abandoned_second % 86_400;
            let time =
                format!("{date}T{:02}{:02}{:02}", of_day / 3_600, of_day / 60 % 60, of_day % 60);
            if self.all().all(|volume| !volume.name().ends_with(&time)) {
                return time;
            }
        }
    }
}
