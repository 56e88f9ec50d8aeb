//! The steps for named volumes on the path of a request, before and after its claim.

use std::collections::HashMap;
use std::path::Path;
use std::time::Duration;

use api::claims::{NamedVolume, Wanted};
use api::master::GetVolumes;
use libproc::env::Instant;
use sdk::Calls;
use sdk::server::{CodedError, FrameworkHandle, Gone};
use small_code::{Collect as _, SortIndirect as _, SortedSet};

use super::{VolumeOptions, names_of};
use crate::app::{App, External};
use crate::deployment::ActionKind;
use crate::group;
use crate::project::{PROJECT, SecondWriter, add_image_volumes};
use crate::request::{Claimed, Existing, Note, Pull, Request};
use crate::scheduler::draft::Draft;
use crate::scheduler::slots::AWAITED_MS;
use crate::scheduler::{Refused, ServiceScheduler, asking_agents, claiming};

/// Maximum time for the master to list its volumes.
const LIST: Duration = Duration::from_secs(8);
/// Maximum time until a scheduler that has just started knows the disks of agents: it waits for missing agents, and
/// stops waiting at its next survey.
const STARTING: Duration =
    Duration::from_millis(AWAITED_MS + 1_000).saturating_add(crate::scheduler::SURVEY);
/// Interval at which that is checked.
const LOOK: Duration = Duration::from_millis(100);

/// Updates the list of volumes, which users may have changed just before a request. Has no effect without a master.
pub(in crate::scheduler) async fn refresh_volumes(
    handle: &FrameworkHandle<ServiceScheduler>,
) -> Result<(), Gone> {
    let since = Instant::now();
    while !handle.ask(|it, _| it.slots.knows_disks).await? && since.elapsed() < STARTING {
        tokio::time::sleep(LOOK).await;
    }
    let Some((master, _)) = handle.master().await else {
        return Ok(());
    };
    if let Ok(list) = handle.node().ask_within(&master, GetVolumes { version: None }, LIST).await {
        handle.ask(move |it, _| it.named.set_list(list.volumes)).await?;
    }
    Ok(())
}

/// Updates the list of volumes before a change without a claim, if it has any: one may have been renamed since the last
/// survey.
///
/// # Errors
/// Fails if the scheduler has ended.
pub(crate) async fn refresh_known_volumes(
    handle: &FrameworkHandle<ServiceScheduler>,
) -> Result<(), Gone> {
    match handle.ask(|it, _| it.named.all().next().is_none()).await? {
        true => Ok(()),
        false => refresh_volumes(handle).await,
    }
}

/// Claims the named volumes of an app that is not stored, for a task of the client, and chooses its image as `up`
/// would.
///
/// # Errors
/// Fails if the app is invalid, or the volumes are refused.
pub(crate) async fn claim_for_tasks(
    handle: &FrameworkHandle<ServiceScheduler>,
    json: String,
    options: VolumeOptions,
) -> Result<Claimed, CodedError> {
    refresh_volumes(handle).await?;
    let begin = move |it: &mut ServiceScheduler, calls: &mut Calls| {
        let draft = it.draft_of_task(json, options, calls)?;
        let queries = it.queries(&draft, calls);
        let agents = it.processes(queries.iter().flat_map(|query| &query.agents));
        Ok::<_, CodedError>((draft, queries, agents))
    };
    let (mut draft, queries, agents) = handle.ask(begin).await??;
    asking_agents::inspect(handle, queries, &agents, &mut draft).await;
    let resolve = move |it: &mut ServiceScheduler, calls: &mut Calls| {
        Ok::<_, CodedError>((it.claim_of_task(&mut draft, calls)?, draft))
    };
    let ((wanted, mut claimed), draft) = handle.ask(resolve).await??;
    claimed.volumes = claiming::claim(handle, wanted).await?;
    handle.ask(move |it, calls| it.keep_image_of_task(&draft, calls)).await?;
    Ok(claimed)
}

impl ServiceScheduler {
    /// Parses the app of a single task.
    pub(in crate::scheduler) fn draft_of_task(
        &self,
        json: String,
        volumes: VolumeOptions,
        calls: &mut Calls,
    ) -> Result<Draft, CodedError> {
        let change = group::read_any(self, &json).map_err(Refused::from)?;
        let project = change.apps.values().flatten().find_map(|it| it.labels.get(PROJECT).cloned());
        let request =
            Request { json, project, pull: Some(Pull::Missing), volumes, ..Request::default() };
        let mut draft = Draft { is_task: true, ..self.draft(request, calls)? };
        for app in draft.change.apps.values_mut().flatten() {
            calls.claim(&mut app.user).map_err(Refused::from)?;
            if let Some(key) = self.keep_separate_volumes(&mut app.clone()).pop() {
                return Err(Refused::SeparateVolumes(app.id.clone(), key).into());
            }
        }
        Ok(draft)
    }

    /// Returns the claim of a single task, and the answer without its volumes.
    pub(in crate::scheduler) fn claim_of_task(
        &self,
        draft: &mut Draft,
        calls: &Calls,
    ) -> Result<(Wanted, Claimed), CodedError> {
        self.pin_images(draft)?;
        let mut wanted = self.wanted_volumes(draft, calls)?;
        let app = draft.change.apps.values().flatten().next();
        // A task of another user does not change the owner of the files that exist.
        for volume in &mut wanted.volumes {
            let before = app.zip(draft.written.get(&volume.name));
            if let Some(before) = before.and_then(|(app, it)| app.finds_files_of_submitter(it)) {
                volume.writers.iter_mut().for_each(|it| it.as_submitter = before);
            }
        }
        let digest = app.and_then(App::pinned_digest).map(str::to_owned);
        Ok((wanted, Claimed { digest, ..Claimed::default() }))
    }

    /// Adds the volumes of their images to the apps of a project, and keeps those of earlier releases that cannot get
    /// one name.
    pub(in crate::scheduler) fn complete_volumes(&self, draft: &mut Draft) {
        for app in draft.change.apps.values_mut().flatten().filter(|_| draft.group.is_some()) {
            if self.stored(&app.id).is_some() && draft.request.existing == Existing::Kept {
                continue;
            }
            let last = self.last_definition(&app.id).filter(|_| app.docker().is_some());
            let facts = draft
                .images
                .get(&app.id)
                .filter(|it| !it.digest.is_empty() || !it.volumes.is_empty());
            // Without facts, the image is unknown at the moment.
            let facts = facts.cloned().or_else(|| last.map(|it| it.image_facts()));
            let paths = facts.unwrap_or_default().volumes;
            add_image_volumes(app, &paths);
            for key in self.keep_separate_volumes(app) {
                let text =
                    format!("each instance has a volume {key} of its own, instead of a common one");
                draft.notes.push(Note::warning(&app.id, text));
            }
        }
    }

    /// Has the instances of stored apps replaced if a request gives one of their names another volume.
    ///
    /// # Errors
    /// Fails if the request must leave existing apps as they are.
    pub(in crate::scheduler) fn restart_for_other_volumes(
        &self,
        draft: &mut Draft,
    ) -> Result<(), CodedError> {
        for app in draft.change.apps.values().flatten() {
            let Ok(stored) = self.wanted(&app.id) else { continue };
            let names = SortedSet::from_iter(names_of(app));
            let is_other = |name: &String| {
                self.named.id_of(name).is_some()
                    && !self.named.bound_to(name).is_ok_and(|it| it.name() == name)
            };
            let Some(name) = names_of(&stored).filter(|it| names.contains(it)).find(is_other)
            else {
                continue;
            };
            if draft.request.existing == Existing::Kept {
                return Err(CodedError::refused(format!(
                    "nothing was changed: the volume {name} of {} was renamed or deleted: remove --no-recreate",
                    app.id
                )));
            }
            draft.change.restart.insert(app.id.clone());
        }
        Ok(())
    }

    /// Checks that no volume of an image takes the place of files in a container that was started without it.
    ///
    /// # Errors
    /// Fails with the first such app, unless the request allows new volumes.
    pub(in crate::scheduler) fn check_files_in_containers(
        &self,
        draft: &Draft,
    ) -> Result<(), CodedError> {
        let project = draft.group.as_ref().and_then(|it| self.project(it));
        let Some(project) = project.filter(|_| !draft.request.volumes.allows_new) else {
            return Ok(());
        };
        let replaced = draft.preview.apps.iter().filter(|it| it.kind == ActionKind::Restart);
        for change in replaced.filter(|it| it.ended > 0 && project.uninspected.contains(&it.app)) {
            let (Some(before), Some(after), Some(facts)) =
                (&change.before, &change.after, draft.images.get(&change.app))
            else {
                continue;
            };
            let mut whole = before.clone();
            add_image_volumes(&mut whole, &facts.volumes);
            let is_kept = |path: &&String| {
                after.externals().any(|(it, _)| Path::new(path).starts_with(&it.container_path))
            };
            let lacking = whole.volumes().iter().filter(|it| !before.volumes().contains(it));
            if let Some(path) = lacking.map(|it| &it.container_path).find(is_kept) {
                return Err(CodedError::new(
                    CodedError::NEW_VOLUMES,
                    format!(
                        "nothing was changed: {} was started while its image was unknown, so its files in {path} \
                         are in no volume, and would be lost with its container: save them with `tepui compose \
                         cp`, and then run `tepui compose up --new-volumes`",
                        change.app
                    ),
                ));
            }
        }
        Ok(())
    }

    /// Checks that no new app writes to a volume with which an orphan continues to run under its former name.
    ///
    /// # Errors
    /// Fails with the first such volume.
    pub(in crate::scheduler) fn check_renamed_volumes(
        &self,
        draft: &Draft,
    ) -> Result<(), CodedError> {
        let orphans = draft.request.volumes.orphans.iter();
        let orphans = orphans.filter(|it| !draft.change.apps.contains_key(*it));
        for orphan in orphans.filter_map(|it| self.wanted(it).ok()).filter(|it| it.instances > 0) {
            for volume in names_of(&orphan).filter_map(|it| Some(self.named.renamed(&it)?.name())) {
                let mut new = draft.change.apps.values().flatten();
                let is_writer = |app: &&App| {
                    self.service(&app.id).is_none() && names_of(app).any(|it| it == volume)
                };
                if let Some(app) = new.find(is_writer) {
                    let (orphan, service) = (orphan.id.clone(), app.id.clone());
                    let refused = SecondWriter { orphan, service, volume: volume.to_owned() };
                    return Err(CodedError::refused(format!("nothing was changed: {refused}")));
                }
            }
        }
        Ok(())
    }

    /// Describes the machines of the volumes that the apps of a draft get for the first time.
    pub(in crate::scheduler) fn describe_volumes(&self, draft: &mut Draft) {
        let hosts = draft.volumes.iter().map(|it| (it.name(), it.hostname.as_str()));
        let hosts: HashMap<&str, &str> = hosts.collect();
        let has_choice = self.survey.resources().nth(1).is_some();
        for app in draft.change.apps.values().flatten() {
            let before = self.stored(&app.id).into_iter().flat_map(App::externals);
            let before: Vec<&String> = before.map(|(_, it)| &it.name).collect();
            let is_new = |it: &External| !before.contains(&&it.name);
            if !app.externals().any(|(_, it)| is_new(it)) {
                continue;
            }
            let mut machines: Vec<&str> =
                names_of(app).filter_map(|name| hosts.get(name.as_str()).copied()).collect();
            machines.sort_indirect();
            machines.dedup();
            let machines = machines.join(", ");
            let own = app.externals().filter(|(_, it)| it.is_per_instance() && is_new(it));
            let own: Vec<&str> = own.map(|(it, _)| it.container_path.as_str()).collect();
            let text = match own.join(" and ") {
                _ if machines.is_empty() => continue,
                paths if !paths.is_empty() => format!(
                    "keeps {paths} in a volume for each instance, which ties it to {machines}: `tmpfs` avoids this, if the files \
                     need not last"
                ),
                _ if has_choice => format!("runs on {machines}, which has {}", shared_names(app)),
                _ => continue,
            };
            draft.notes.push(Note::info(&app.id, text));
        }
    }

    /// Stores the volumes of a change together with it.
    ///
    /// # Errors
    /// Fails if the change is refused now. Then nothing is stored.
    pub(in crate::scheduler) fn bind_for(
        &mut self,
        draft: &Draft,
        calls: &mut Calls,
    ) -> Result<(), Refused> {
        let is_replaced =
            |it: &NamedVolume| self.named.id_of(it.name()).is_some_and(|id| *id != it.id);
        let replaced = draft.volumes.iter().filter(|it| is_replaced(it));
        self.check_mounters(&replaced.map(|it| it.name().to_owned()).collect_set(), calls)?;
        if draft.volumes.iter().any(|it| self.named.id_of(it.name()) != Some(&it.id)) {
            let plan = self.prepare(&draft.change, calls)?;
            self.check_locks(plan.all(), draft.change.force)?;
        }
        self.bind_volumes(&draft.volumes, calls);
        Ok(())
    }
}

/// Names the volumes that all instances of an app mount.
fn shared_names(app: &App) -> String {
    let shared = app.externals().filter(|(_, it)| !it.is_per_instance());
    let mut names: Vec<&str> = shared.map(|(_, it)| it.name.as_str()).collect();
    names.sort_indirect();
    names.dedup();
    let noun = if names.len() == 1 { "volume" } else { "volumes" };
    format!("its {noun} {}", names.join(", "))
}
