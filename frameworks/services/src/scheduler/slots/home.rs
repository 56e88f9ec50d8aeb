//! The home of a slot: the machine with its reserved resources and volumes.

use api::master::AgentSummary;
use serde::{Deserialize, Serialize};
use types::{AgentId, DiskSourceKind, Labels, Offer, Reservation, Resource, Resources, Role};

use crate::app::{App, DataVolume, DiskChoice, DiskKind};
use crate::path::PathId;

/// Label of reservations for a slot. Tasks that do not name these resources exactly never get them.
const SLOT_LABEL: &str = "tepui.slot";

/// The home of a slot. It is stored before the first ACCEPT for it is sent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Home {
    /// App of the slot.
    pub app: PathId,
    /// Number of the slot in the app, from 1.
    pub slot: u32,
    /// Distinguishes the volumes from those of other homes, also from those of schedulers that have lost their state.
    pub mark: String,
    /// Agent that has the volumes.
    pub agent_id: AgentId,
    /// Host name of the agent.
    pub hostname: String,
    /// Volumes of the slot, also those that its app no longer mounts. One that is added to a home with data is listed
    /// once a task has run with it. Their paths are empty if only the agent knew them, until the slot starts.
    pub volumes: Vec<DataVolume>,
    /// User of the app, who owns the volumes when it is removed. `None`: the user of the scheduler.
    #[serde(default)]
    pub user: Option<String>,
    /// True once a task has run here. From then on, a missing volume is lost data.
    pub has_data: bool,
    /// Whether the slot still uses the home.
    #[serde(default)]
    pub fate: Fate,
    /// Name of the slot for which the volumes were made, if it belongs to another app. Their IDs begin with it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<String>,
    /// Former volumes of the slot that have got a name. They keep the label of its reservation.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub named: Vec<String>,
}

/// Whether a slot still uses its home.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Fate {
    /// The slot uses it, or will when the app has as many instances again.
    #[default]
    Kept,
    /// The slot was abandoned: its volumes stay until somebody deletes them.
    Abandoned,
    /// Its volumes are deleted as soon as its agent offers them.
    Deleted,
}

/// Returns the label of a resource that is reserved for a slot.
pub(super) fn label_of(resource: &Resource) -> Option<&str> {
    resource.reservations.last()?.labels.get(SLOT_LABEL)
}

/// Returns the mark of the home that a resource would belong to.
pub(super) fn mark_of(resource: &Resource) -> Option<&str> {
    let (_, mark) = resource.persistence_id().or(label_of(resource))?.rsplit_once('-')?;
    Some(mark)
}

/// Returns the name of the slot that a volume was made for, such as `db.1`. `None`: it is not the volume of a slot.
fn slot_of(volume: &Resource) -> Option<&str> {
    if let Some(label) = label_of(volume) {
        return Some(label.rsplit_once('-')?.0);
    }
    // Resources that an operator has reserved have no label.
    let (named, mark) = volume.persistence_id()?.rsplit_once('-')?;
    let is_mark = mark.len() == 8 && mark.chars().all(|it| it.is_ascii_hexdigit());
    let mut names = named.match_indices('.').map(|(end, _)| &named[..end]);
    let has_number = |name: &&str| {
        let number = name.rsplit_once('.');
        number.is_some_and(|(_, number)| number.parse::<u32>().is_ok())
    };
    names.find(has_number).filter(|_| is_mark)
}

impl Home {
    /// Chooses the agent of an offer as the home of a slot.
    pub(super) fn new(app: &App, slot: u32, offer: &Offer, mark: String) -> Home {
        Home {
            app: app.id.clone(),
            slot,
            mark,
            agent_id: offer.agent_id.clone(),
            hostname: offer.hostname.clone(),
            volumes: app.data_volumes(),
            user: app.user.clone(),
            has_data: false,
            fate: Fate::Kept,
            origin: None,
            named: Vec::new(),
        }
    }

    /// Returns an unused home with a volume of an agent, and the other volumes of its slot. Its user is unknown.
    /// `None`: it is not the volume of a slot.
    pub(super) fn of_volume(volume: &Resource, agent: &AgentSummary) -> Option<Home> {
        let (app, slot) = slot_of(volume)?.rsplit_once('.')?;
        let mut home = Home {
            app: app.replace('_', "/").parse().ok()?,
            slot: slot.parse().ok()?,
            mark: mark_of(volume)?.to_owned(),
            agent_id: agent.agent_id.clone(),
            hostname: agent.hostname.clone(),
            volumes: Vec::new(),
            user: None,
            has_data: true,
            fate: Fate::Abandoned,
            origin: None,
            named: Vec::new(),
        };
        home.volume_of(volume)?;
        let described = |it: &Resource| {
            let kind = match it.disk.as_ref()?.source.as_ref().map(|source| source.kind) {
                None => DiskKind::Root,
                Some(DiskSourceKind::Mount) => DiskKind::Mount,
                Some(_) => DiskKind::Path,
            };
            Some(DataVolume {
                name: home.volume_of(it)?.to_owned(),
                path: String::new(),
                size_mib: it.value.as_scalar()?.units(),
                disk: DiskChoice { kind, ..DiskChoice::default() },
            })
        };
        home.volumes = agent.total.iter().filter_map(described).collect();
        Some(home)
    }

    /// Returns an unused copy of the home on another agent.
    pub(super) fn on(&self, agent: &AgentSummary) -> Home {
        Home {
            agent_id: agent.agent_id.clone(),
            hostname: agent.hostname.clone(),
            has_data: true,
            fate: Fate::Abandoned,
            ..self.clone()
        }
    }

    /// Returns the home as the one that the same slot of an app uses.
    pub(super) fn given_to(&self, app: &PathId) -> Home {
        let mut home = Home { app: app.clone(), fate: Fate::Kept, ..self.clone() };
        home.origin = Some(self.stem()).filter(|stem| *stem != home.name());
        home
    }

    /// Returns whether the volumes of two homes have the same IDs.
    pub fn is_copy_of(&self, other: &Home) -> bool {
        self.mark == other.mark && self.stem() == other.stem()
    }

    /// Returns the IDs of the volumes.
    pub fn volume_ids(&self) -> impl Iterator<Item = String> {
        self.volumes.iter().map(|it| self.volume_id(&it.name))
    }

    /// Returns the name of the slot, such as `db.1`.
    pub fn name(&self) -> String {
        format!("{}.{}", self.app.joined("_"), self.slot)
    }

    /// Returns the id of a volume. Only copies of the volume have the same one.
    pub fn volume_id(&self, volume: &str) -> String {
        format!("{}.{volume}-{}", self.stem(), self.mark)
    }

    /// Returns the reservation for the slot.
    pub(super) fn reservation(&self, role: &Role, principal: Option<&str>) -> Reservation {
        Reservation {
            labels: Labels::new().with(SLOT_LABEL, self.label()),
            ..Reservation::dynamic(role.clone(), principal.map(str::to_owned))
        }
    }

    /// Returns whether a resource is reserved for the slot, or is one of its volumes.
    pub(super) fn has(&self, resource: &Resource) -> bool {
        match self.made_as(resource) {
            Some(_) => self.volume_of(resource).is_some(),
            // Comparing the mark first saves formatting a label for each resource of other slots.
            None => {
                label_of(resource).is_some_and(|it| it.ends_with(&*self.mark) && it == self.label())
            }
        }
    }

    /// Returns whether the home has a volume of this name.
    pub(super) fn knows(&self, volume: &DataVolume) -> bool {
        volume.among(&self.volumes).is_some()
    }

    /// Returns whether resources contain a volume of the slot.
    pub(super) fn is_held(&self, volume: &DataVolume, held: &Resources) -> bool {
        let mut all = held.iter();
        all.any(|it| self.volume_of(it) == Some(volume.name.as_str()))
    }

    /// Returns a volume of the home that is `mounted`, and that resources do not contain.
    pub(super) fn missing_volume<'a>(
        &self,
        mounted: &'a [DataVolume],
        held: &Resources,
    ) -> Option<&'a DataVolume> {
        let mut mounted = mounted.iter();
        mounted.find(|it| self.knows(it) && !self.is_held(it, held))
    }

    /// Returns the home as it is stored when an instance of an app starts there.
    pub(super) fn started_by(&self, app: &App) -> Home {
        let mounted = app.data_volumes();
        let known = self.volumes.iter();
        let known = known.map(|it| it.among(&mounted).unwrap_or(it));
        let added = mounted.iter();
        let added = added.filter(|it| !self.has_data && !self.knows(it));
        Home {
            volumes: known.chain(added).cloned().collect(),
            user: app.user.clone(),
            ..self.clone()
        }
    }

    /// Returns the name of the volume that a resource is. `None`: it is no volume of the slot.
    pub(super) fn volume_of<'a>(&self, resource: &'a Resource) -> Option<&'a str> {
        self.made_as(resource).filter(|volume| self.named.iter().all(|it| it != volume))
    }

    /// Like [`volume_of`](Self::volume_of), also for volumes that have got a name.
    fn made_as<'a>(&self, resource: &'a Resource) -> Option<&'a str> {
        let id = &resource.disk.as_ref()?.persistence.as_ref()?.id;
        let named = id.strip_suffix(&*self.mark)?.strip_suffix('-')?;
        named.strip_prefix(&*self.stem())?.strip_prefix('.')
    }

    /// Returns the beginning of the label and of the IDs of volumes.
    fn stem(&self) -> String {
        self.origin.clone().unwrap_or_else(|| self.name())
    }

    /// Returns the label of the reservation for the slot.
    pub(super) fn label(&self) -> String {
        format!("{}-{}", self.stem(), self.mark)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slot_of_a_volume_follows_from_its_label_or_id() {
        let slot = |id: &str, label: Option<&str>| {
            let mut reservation = Reservation::dynamic(Role::new("services").unwrap(), None);
            if let Some(label) = label {
                reservation.labels = Labels::new().with(SLOT_LABEL, label);
            }
            let volume = Resource::persistent_volume(id, 10, "data", reservation).unwrap();
            slot_of(&volume).unwrap_or_default().to_owned()
        };
        assert_eq!(slot("pg.17.2.data-a", Some("pg.17.2-a")), "pg.17.2");
        assert_eq!(slot("my-shop_db.12.v1.2-6b2ce011", None), "my-shop_db.12");
        for other in ["data", "db.data-6b2ce011", "db.1.data-new", "db.1-6b2ce011"] {
            assert_eq!(slot(other, None), "", "{other}");
        }
    }
}
