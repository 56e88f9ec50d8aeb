//! The claim for the named volumes of apps.

use std::collections::{BTreeMap, HashSet};

use api::claims::{Mounter, NamedVolume, Refusal, VolumeSource, Wanted, WantedVolume};
use sdk::Calls;
use types::small_code::Collect;
use types::{Constraint, Role, Scalar, VolumeService};

use super::{names_of, service_of};
use crate::app::{App, External, Volume};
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
    /// Allows a new volume in place of one with data.
    pub allows_new: bool,
    /// Names of volumes that other services of the project mount, which may not exist on the cluster.
    pub retained: Vec<String>,
    /// Sets of volumes that have to be on one machine, because these other services mount them.
    pub connected: Vec<Vec<String>>,
    /// Names of the named volumes of these other services, also of those that do not exist under that name yet.
    pub declared: Vec<String>,
    /// Volumes of these other services that do not exist yet, with their paths.
    pub missing: Vec<WantedVolume>,
    /// Apps of the project that its file does not contain. Their volumes count as left behind.
    pub orphans: Vec<PathId>,
}

impl VolumeOptions {
    /// Adds the other services of the file to a claim. A volume is created only once, so the claim has to check their paths too.
    /// Returns whether it creates a volume of theirs.
    pub fn complete(&self, wanted: &mut Wanted) -> bool {
        wanted.retained.extend_from_slice(&self.retained);
        let missing = self.missing.iter().map(|it| (&it.name, it)).collect_map();
        let mut is_shared = false;
        for volume in &mut wanted.volumes {
            if let Some(other) = missing.get(&volume.name) {
                other.paths.iter().for_each(|path| add_path(volume, path.clone()));
                other.services.iter().for_each(|service| add_service(volume, service.clone()));
                is_shared = true;
            }
        }
        is_shared
    }
}

fn add_path(volume: &mut WantedVolume, path: String) {
    if !volume.paths.contains(&path) {
        volume.paths.push(path);
    }
}

fn add_service(volume: &mut WantedVolume, service: VolumeService) {
    volume.services.insert(service);
    if volume.services.len() > SERVICES_MAX {
        volume.services.pop_last();
    }
}

/// Notes which instance mounts a volume, and where: `PATH`, or `PATH:subpath=PART` as in [`types::VolumeMount`].
fn add_mount(
    volume: &mut WantedVolume,
    (app, slot): (&App, u32),
    (mount, external): (&Volume, &External),
) {
    add_service(
        volume,
        VolumeService::new(service_of(app), external.is_per_instance().then_some(slot)),
    );
    let path = match &external.subpath {
        Some(part) => format!("{}:subpath={part}", mount.container_path),
        None => mount.container_path.clone(),
    };
    add_path(volume, path);
}

/// Returns the claim for the named volumes of apps in a role. New volumes belong to the project and the user of the first app.
pub fn claim_for(role: &Role, apps: &[&App]) -> Wanted {
    let mut wanted = Wanted::new(role.clone());
    let mut volumes: BTreeMap<String, WantedVolume> = BTreeMap::new();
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
                add_mount(volume, (app, slot), (mount, external));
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
    /// Fails if the client may not use the volumes that an earlier release has created, or an app would start without them.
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
        let wanted = self.claim_of(&apps.iter().collect::<Vec<_>>(), &changed, options)?;
        self.check_adopter(&wanted, calls)?;
        self.check_bystanders(&wanted, change)?;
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
        // The master refuses a former name itself, and says where the data is.
        let role = self.slot_role();
        let own = self
            .named
            .all()
            .filter(|it| it.role == role && it.has_data() && !it.label.is_abandoned);
        let former: HashSet<&String> = own.flat_map(|it| &it.label.former_names).collect();
        let had = |it: &&mut WantedVolume| {
            self.named.bound.contains_key(&it.name)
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
        let stored: Vec<&App> = stored.filter_map(|it| Some(&*it.wanted.as_ref()?.app)).collect();
        for app in &stored {
            for mount in app.externals() {
                if let Some(same) = wanted.volumes.iter_mut().find(|it| it.name == mount.1.name) {
                    add_mount(same, (app, 1), mount);
                }
            }
        }
        // Other services would get a new volume unchecked with their next `up`, so only their mounts in the file count.
        let is_shared = options.complete(&mut wanted);
        let is_leaving = |app: &App| {
            options.orphans.contains(&app.id)
                || is_shared && app.labels.get(PROJECT) == wanted.project.as_ref()
        };
        let stored: Vec<&App> = stored.into_iter().filter(|it| !is_leaving(it)).collect();
        wanted.retained.extend(stored.iter().flat_map(|app| names_of(app)));
        // Instances beyond the present number keep their volumes.
        let own = apps.iter().chain(&stored).flat_map(|app| app.externals());
        let own: HashSet<&str> = own.map(|(_, it)| it.name.as_str()).collect();
        let surplus =
            listed.into_iter().filter(|name| patterns(name).any(|it| own.contains(it.as_str())));
        wanted.retained.extend(surplus.map(str::to_owned));
        Ok(wanted)
    }
}

/// Returns the names with `{instance}` that can stand for this name.
fn patterns(name: &str) -> impl Iterator<Item = String> {
    let is_digit = |place: usize| name.as_bytes().get(place).is_some_and(u8::is_ascii_digit);
    let starts = (0..name.len()).filter(move |it| is_digit(*it) && (*it == 0 || !is_digit(it - 1)));
    starts.map(|start| {
        let rest = name[start..].trim_start_matches(|c: char| c.is_ascii_digit());
        format!("{}{{instance}}{rest}", &name[..start])
    })
}
