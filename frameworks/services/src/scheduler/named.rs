//! The named volumes that apps mount. The master has their records. The scheduler only stores which volume each name
//! stood for when it was claimed, so that an app never changes to other data by itself.

mod abandoning;
mod leaving;
mod notes;
mod requesting;
mod volumes;
mod wanted;
mod writers;

use std::collections::{BTreeSet, HashMap, HashSet};

use api::claims::{NamedVolume, Refusal, Wanted};
use sdk::Calls;
use small_code::SortedSet;

use super::{AppVolume, ServiceScheduler, Unused};
use crate::app::App;
use crate::path::PathId;
use crate::project::SERVICE;

pub(crate) use abandoning::{abandon, reattach};
pub(super) use leaving::UnusedVolumes;
pub(super) use requesting::refresh_volumes;
pub(crate) use requesting::{claim_for_tasks, refresh_known_volumes};
pub(super) use volumes::NamedVolumes;
pub use wanted::{VolumeOptions, claim_for};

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

/// Returns the name by which the labels of volumes know an app.
fn service_of(app: &App) -> &str {
    app.labels.get(SERVICE).map_or(app.id.as_str(), String::as_str)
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

    /// Returns the current definition of an app.
    pub(super) fn stored(&self, id: &PathId) -> Option<&App> {
        Some(&self.services.get(id)?.wanted.as_ref()?.app)
    }

    /// Returns the current definition of an app, or the one that it had when it was removed.
    pub(super) fn last_definition(&self, id: &PathId) -> Option<&App> {
        self.stored(id).or_else(|| Some(self.removed.last(id)?))
    }

    /// Returns whether scaling an app to `instances` adds instances that mount named volumes.
    pub(crate) fn adds_mounters(&self, app: &PathId, instances: u32) -> bool {
        self.wanted(app).is_ok_and(|app| instances > app.instances && app.has_named_volumes())
    }

    /// Returns the named volumes that apps mount, or that removed apps have mounted, once for each app.
    pub(super) fn named_volumes(&self) -> Vec<AppVolume> {
        let by_name: HashMap<&str, &NamedVolume> =
            self.named.own().map(|it| (it.name(), it)).collect();
        let stored = self.services.values().filter_map(|it| it.wanted.as_ref());
        let apps = stored.map(|it| (&it.app, None));
        let apps = apps.chain(self.removed.apps().map(|app| (app, Some(Unused::Removed))));
        let mut all = Vec::new();
        for (app, unused) in apps {
            let first = app.externals().map(|(_, it)| it.name_for(1));
            for name in first.chain(names_of(app)).collect::<SortedSet<_>>() {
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
        self.named.set_list(volumes);
        self.named.retry_claims();
        self.unbind_unused(calls);
    }

    /// Forgets the volumes that no app mounts.
    pub(super) fn unbind_unused(&mut self, calls: &mut Calls) {
        if self.named.has_names() {
            let used: HashSet<String> = self.definitions().flat_map(names_of).collect();
            self.named.retain(|name| used.contains(name), calls);
        }
    }

    /// Stores which volumes the master has granted. Instances that mount another volume by one of their names end.
    pub(crate) fn bind_volumes(&mut self, claimed: &[NamedVolume], calls: &mut Calls) {
        let mut replaced = BTreeSet::new();
        for volume in claimed {
            let was_bound = self.named.id_of(volume.name()).is_some();
            if self.named.bind(volume, calls) {
                self.require_format(2, calls);
                calls.list_agents(); // a list that is on its way lacks the volume
                replaced.extend(was_bound.then(|| volume.name().to_owned()));
            }
        }
        self.end_mounters(&replaced, calls);
    }

    /// Claims the volumes of apps that were stored or scaled without a claim.
    pub(super) fn claim_unbound(&mut self, calls: &mut Calls) {
        // The volumes that a project leaves behind were considered when these apps were accepted.
        let options = VolumeOptions { allows_new: true, ..VolumeOptions::default() };
        while self.slots.knows_disks
            && let apps @ [_, ..] = &self.named.next_to_claim(self.definitions())[..]
        {
            let wanted = self.claim_of(&Vec::from_iter(apps), &[], &options);
            self.named.claim(apps, wanted.map_err(|why| Refusal::Failed(why.to_string())), calls);
        }
    }

    /// Takes the answer to a claim in the background.
    pub(super) fn claimed(
        &mut self,
        wanted: Wanted,
        answer: Result<Vec<NamedVolume>, Refusal>,
        calls: &mut Calls,
    ) {
        let granted = self.named.claimed(wanted, answer);
        self.bind_volumes(&granted, calls);
        self.claim_unbound(calls);
    }
}
