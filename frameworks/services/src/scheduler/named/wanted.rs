//! The claim for the named volumes of apps.

use std::collections::HashSet;

use api::claims::{Mounter, NamedVolume, Refusal, VolumeSource, Wanted, WantedVolume};
use sdk::Calls;
use small_code::SortedMap;
use types::{Constraint, Role, Scalar, VolumeService};

use super::service_of;
use crate::app::{App, Volume};
use crate::path::PathId;
use crate::project::PROJECT;
use crate::scheduler::draft::Draft;
use crate::scheduler::{Refused, ServiceScheduler};

/// Maximum number of services in the label of a volume. Bounds the list of all volumes, which is one message.
const SERVICES_MAX: usize = 8;

/// Information of a client about the volumes of a project that the apps do not contain.
#[derive(Debug, Clone, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct VolumeOptions {
    /// Allows a new volume although one with data has had its name, or would no longer be used.
    pub allows_new: bool,
    /// Names of volumes that other services of the project mount, which may not exist on the cluster.
    pub retained: Vec<String>,
    /// Sets of volumes that have to be on one machine, because these other services mount them.
    pub connected: Vec<Vec<String>>,
    /// Names of the named volumes of these other services, also of those that do not exist under that name yet.
    pub declared: Vec<String>,
    /// Volumes of these other services that do not exist yet.
    pub missing: Vec<WantedVolume>,
    /// Apps of the project that its file does not contain. Their volumes count as left behind.
    pub orphans: Vec<PathId>,
    /// True if the request lacks active services of the file, or services whose volumes do not exist yet.
    pub is_partial: bool,
    /// Apps of the file that the request lacks. `None`: the client has an earlier version.
    pub unselected: Option<Vec<PathId>>,
    /// Names of the volumes that these apps can write to.
    pub written: Vec<String>,
}

impl VolumeOptions {
    /// Adds the volumes of the file's other services to a claim. Returns whether it creates one of these.
    pub fn complete(&self, wanted: &mut Wanted) -> bool {
        wanted.retained.extend_from_slice(&self.retained);
        self.missing.iter().any(|other| wanted.volumes.iter().any(|one| one.name == other.name))
    }
}

/// Notes which instance mounts a volume, and where: `PATH`, or `PATH:subpath=PART` as in [`types::VolumeMount`].
fn add_mount(volume: &mut WantedVolume, app: &App, slot: u32, mount: &Volume) {
    let Some(external) = &mount.external else { return };
    let instance = external.is_per_instance().then_some(slot);
    volume.services.insert(VolumeService::new(service_of(app), instance));
    if volume.services.len() > SERVICES_MAX {
        volume.services.pop_last();
    }
    let path = match &external.subpath {
        Some(part) => format!("{}:subpath={part}", mount.container_path),
        None => mount.container_path.clone(),
    };
    if !volume.paths.contains(&path) {
        volume.paths.push(path);
    }
}

/// Returns the claim for the named volumes of apps in a role. New volumes belong to the project and the user of the
/// first app.
pub fn claim_for(role: &Role, apps: &[&App]) -> Wanted {
    let mut wanted = Wanted::new(role.clone());
    let mut volumes: SortedMap<String, WantedVolume> = SortedMap::new();
    for app in apps.iter().filter(|app| app.has_named_volumes()) {
        if volumes.is_empty() {
            (wanted.project, wanted.user) = (app.labels.get(PROJECT).cloned(), app.user.clone());
        }
        let (spec, writer) = (app.task_spec(), app.as_writer());
        for slot in 1..=app.instances.max(1) {
            let mut mounter = Mounter::new(app.id.to_string());
            mounter.constraints = spec.constraints().cloned().collect();
            mounter.need = spec.need.clone();
            for (mount, external) in app.externals() {
                let name = external.name_for(slot);
                let volume =
                    volumes.entry(name.clone()).or_insert_with(|| WantedVolume::new(&name));
                if external.must_exist {
                    volume.source = VolumeSource::Existing;
                }
                volume.size = volume.size.max(external.size.map(Scalar::from_units));
                volume.origin = volume.origin.take().or_else(|| external.upload.clone());
                add_mount(volume, app, slot, mount);
                let is_added = writer.is_some() && volume.writers.last() == writer.as_ref();
                if mount.mode != "RO" && !is_added {
                    volume.writers.extend(writer.clone());
                }
                mounter.volumes.push(name);
            }
            wanted.mounters.push(mounter);
        }
    }
    wanted.volumes = volumes.into_values().collect();
    wanted
}

impl ServiceScheduler {
    /// Returns the claim for the named volumes of a request.
    ///
    /// # Errors
    /// Fails if the client may not use the volumes that an earlier release has created, or an app would start without
    /// them.
    pub(in crate::scheduler) fn wanted_volumes(
        &self,
        draft: &Draft,
        calls: &Calls,
    ) -> Result<Wanted, Refused> {
        let (change, options) = (&draft.change, &draft.request.volumes);
        let apps = change.apps.values().flatten().filter(|app| app.has_named_volumes());
        let mut apps: Vec<App> = apps.cloned().collect();
        if !apps.is_empty() && !self.slots.knows_disks {
            return Err(Refused::NoVolumeList);
        }
        for app in apps.iter_mut().filter(|app| self.runs_otherwise(app)) {
            calls.claim(&mut app.user)?;
        }
        // Their volumes are not left behind.
        let separate = change.apps.values().flatten().filter(|app| !app.has_named_volumes());
        apps.extend(separate.filter(|app| app.keeps_data()).cloned());
        let changed: Vec<&PathId> = change.apps.keys().collect();
        let mut wanted = self.claim_of(&apps.iter().collect::<Vec<_>>(), &changed, options)?;
        self.check_adopter(&wanted, calls)?;
        self.check_bystanders(&wanted, change)?;
        self.check_new_volumes(&mut wanted, draft)?;
        Ok(wanted)
    }

    /// Returns the claim for apps. `changed`: the apps whose stored definitions are replaced or removed.
    pub(super) fn claim_of(
        &self,
        apps: &[&App],
        changed: &[&PathId],
        options: &VolumeOptions,
    ) -> Result<Wanted, Refused> {
        let mut wanted = claim_for(&self.role, apps);
        wanted.framework_id.clone_from(&self.framework_id);
        wanted.allows_new_volumes = options.allows_new;
        if wanted.volumes.is_empty() {
            return Ok(wanted);
        }
        // An app that had a volume does not get an empty one because that was deleted or renamed.
        let is_new_allowed = options.allows_new && !changed.is_empty();
        let listed: HashSet<&str> = self.named.all().map(NamedVolume::name).collect();
        // A former name has a refusal of its own, which says where the data is.
        let own = self.named.own().filter(|it| it.has_data() && !it.label.is_abandoned);
        let former: HashSet<&String> = own.flat_map(|it| &it.label.former_names).collect();
        let had = |it: &&mut WantedVolume| {
            self.named.id_of(&it.name).is_some()
                && !listed.contains(it.name.as_str())
                && (options.allows_new || !former.contains(&it.name))
        };
        for volume in wanted.volumes.iter_mut().filter(had).filter(|_| !is_new_allowed) {
            if !changed.is_empty() {
                return Err(Box::new(Refusal::Replaced { name: volume.name.clone() }).into());
            }
            volume.source = VolumeSource::Existing;
        }
        let slots = apps.iter().filter(|app| app.has_named_volumes());
        let slots = slots.flat_map(|app| (1..=app.instances.max(1)).map(move |slot| (app, slot)));
        for (mounter, (app, slot)) in wanted.mounters.iter_mut().zip(slots) {
            let machine = self.machine_with_data(app, slot);
            mounter.constraints.extend(machine.map(Constraint::on_agent));
        }
        self.adopt_earlier(apps, options, &mut wanted)?;
        for names in &options.connected {
            let existing = self.named.all().filter(|it| names.iter().any(|name| name == it.name()));
            let existing: Vec<&NamedVolume> = existing.collect();
            let is_new = |name: &&String| existing.iter().all(|it| it.name() != *name);
            let claimed = wanted.volumes.iter().map(|it| &it.name).filter(|it| names.contains(it));
            let mut mounter = Mounter::new("the other services of the file");
            mounter.volumes = claimed.filter(is_new).cloned().collect();
            mounter.constraints.extend(existing.first().map(|it| it.constraint()));
            wanted.mounters.extend((!mounter.volumes.is_empty()).then_some(mounter));
        }
        let changed: HashSet<&PathId> = changed.iter().copied().collect();
        let stored = self.services.values().filter(|it| !changed.contains(&it.path));
        for app in stored.filter_map(|it| it.wanted.as_ref()).map(|it| &it.app) {
            for (mount, external) in app.externals() {
                if let Some(same) = wanted.volumes.iter_mut().find(|it| it.name == external.name) {
                    add_mount(same, app, 1, mount);
                }
            }
        }
        Ok(wanted)
    }
}
