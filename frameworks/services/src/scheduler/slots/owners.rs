//! Which apps persistent volumes belong to, also those that no instance uses.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use small_code::{Collect as _, SortedSet};
use types::{AgentId, Role};

use super::{Fate, Home};
use crate::app::App;
use crate::path::PathId;
use crate::project::{PROJECT, SERVICE, instance_of};
use crate::scheduler::ServiceScheduler;

/// A persistent volume of an app.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppVolume {
    /// ID of the volume.
    pub id: String,
    /// The app. It may have been removed.
    pub app: PathId,
    /// User who owns it. `None`: the user of the scheduler.
    pub user: Option<String>,
    /// Size in MiB when the master listed its agents last. `None`: it did not list the volume.
    pub size_mib: Option<u64>,
    /// Why no instance uses the volume. `None`: one does, or will.
    pub unused: Option<Unused>,
    /// Labels of the app, or of its last definition if it was removed. Empty: unknown.
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
    /// Name of the volume in the app. Empty from schedulers of earlier versions.
    #[serde(default)]
    pub name: String,
    /// Agent with the volume. Copies on other agents have the same ID. `None` from schedulers of earlier versions.
    #[serde(default)]
    pub agent_id: Option<AgentId>,
    /// Host name of the agent. Empty from schedulers of earlier versions.
    #[serde(default)]
    pub hostname: String,
    /// True if the scheduler had no record of the volume on this agent. Its instance does not start until a user
    /// chooses.
    #[serde(default)]
    pub undecided: bool,
    /// Description of this choice for people, with its commands. Empty unless `undecided`.
    #[serde(default)]
    pub choice: String,
    /// Role for which the volume is reserved. `None` from schedulers of earlier versions.
    #[serde(default)]
    pub role: Option<Role>,
    /// True if the definition of the app no longer has the volume. It is mounted again when it returns there.
    #[serde(default)]
    pub dropped: bool,
    /// True if the volume has a name in its role. The app then only mounts it, and its removal never deletes it.
    #[serde(default)]
    pub is_named: bool,
}

impl AppVolume {
    /// Returns the apps and numbers of the instances with `lost` volumes, if their Compose file names none of their
    /// volumes. `lost` contains IDs.
    pub fn unnamed_instances<'a>(
        all: &'a [AppVolume],
        lost: &BTreeSet<&str>,
    ) -> BTreeSet<(&'a PathId, u32)> {
        let instance = |volume: &AppVolume| {
            let (project, service) = volume.labels.get(PROJECT).zip(volume.labels.get(SERVICE))?;
            instance_of(project, service, &volume.name).filter(|_| volume.is_named)
        };
        let used = all.iter().filter(|volume| volume.unused.is_none());
        let named = used
            .clone()
            .filter(|volume| instance(volume).is_none())
            .map(|volume| &volume.app)
            .collect::<SortedSet<_>>();
        let there = used.filter(|it| lost.contains(it.id.as_str()) && !named.contains(&it.app));
        there.filter_map(|volume| Some((&volume.app, instance(volume)?))).collect_set()
    }
}

/// The reason why no instance uses a volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Unused {
    /// The app was removed. A new app with the same ID will use the volume.
    Removed,
    /// The app was scaled down. An instance will use the volume when the app is scaled up again.
    Surplus,
    /// A user abandoned the volume, so that its instance could start on another machine with an empty one. No instance
    /// uses this volume unless it is reattached.
    Abandoned,
}

impl ServiceScheduler {
    /// Returns the last definition of the app of a home. Until that app exists, it is the one for which the volumes
    /// were made.
    pub(super) fn last_app_of(&self, home: &Home) -> Option<&App> {
        let wanted = self.service(&home.app).and_then(|it| it.wanted.as_ref());
        let app = wanted.map(|it| &it.app).or(self.removed.last(&home.app)).or_else(|| {
            let (name, _slot) = home.origin.as_ref()?.rsplit_once('.')?;
            self.removed.last(&name.replace('_', "/").parse().ok()?)
        });
        app.map(|app| &**app)
    }

    /// Returns the named and persistent volumes of all apps, without those that are being deleted.
    pub(crate) fn volumes(&self) -> Vec<AppVolume> {
        let homes = self.slots.records();
        let homes = homes.filter(|(_, home)| home.fate != Fate::Deleted);
        let of_home = |(variable, home): (&String, &Home)| {
            let undecided = self.slots.found.contains_key(variable);
            let choice = self.slots.choice(&home.app, home.slot);
            let choice = choice.filter(|_| undecided).unwrap_or_default();
            let unused = match home.fate {
                _ if undecided && self.service(&home.app).is_none() => Some(Unused::Removed),
                Fate::Kept if self.is_in_use(home) => None,
                Fate::Kept if self.service(&home.app).is_some() => Some(Unused::Surplus),
                Fate::Kept => Some(Unused::Removed),
                Fate::Abandoned | Fate::Deleted => Some(Unused::Abandoned),
            };
            let wanted = self.service(&home.app).and_then(|it| it.wanted.as_ref());
            let app = self.last_app_of(home);
            let mounted = wanted.filter(|_| home.fate == Fate::Kept);
            let mounted = mounted.map(|it| it.app.data_volumes());
            let volume = |name: &str| AppVolume {
                role: Some(self.slot_role()),
                dropped: (mounted.as_ref()).is_some_and(|all| all.iter().all(|it| it.name != name)),
                labels: app.map(|app| app.labels.clone()).unwrap_or_default(),
                id: home.volume_id(name),
                app: home.app.clone(),
                user: home.user.clone(),
                size_mib: self.slots.size_of(home, name),
                unused,
                name: name.to_owned(),
                agent_id: Some(home.agent_id.clone()),
                hostname: home.hostname.clone(),
                undecided,
                is_named: self.is_named(home, name),
                choice: choice.clone(),
            };
            let volumes = home.volumes.iter();
            volumes.map(|it| volume(&it.name)).collect::<Vec<_>>()
        };
        self.named_volumes().into_iter().chain(homes.flat_map(of_home)).collect()
    }
}
