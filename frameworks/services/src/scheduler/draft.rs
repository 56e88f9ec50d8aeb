//! The pure steps of [`apply`](super::apply): from a request to a stored change.

use std::collections::BTreeSet;

use api::claims::NamedVolume;
use api::images::ImageFacts;
use sdk::Calls;
use sdk::server::{Action, CodedError};
use small_code::{Collect as _, SortedMap};

use super::{Change, Deployed, Preview, Refused, ServiceScheduler};
use crate::app::App;
use crate::group;
use crate::path::PathId;
use crate::request::{Existing, Inspected, Note, Request};
use crate::written::Written;

/// A request that is being checked.
#[derive(Debug)]
pub(super) struct Draft {
    pub(super) request: Request,
    pub(super) change: Change,
    /// Group of the project. `None`: the request has no project.
    pub(super) group: Option<PathId>,
    /// Answers about the images that apps with data and without a digest have run so far.
    pub(super) pulled: SortedMap<PathId, Inspected>,
    /// Images that the apps will run, as far as they are known.
    pub(super) images: SortedMap<PathId, ImageFacts>,
    /// Apps that get the image to which their tag refers now.
    pub(super) renewed: BTreeSet<PathId>,
    /// Names of the images about which an agent or its registry has given no answer, although a later attempt may get
    /// one.
    pub(super) unanswered: BTreeSet<String>,
    /// Apps whose images are unknown.
    pub(super) uninspected: BTreeSet<PathId>,
    /// Named volumes of the apps, as the master has granted them.
    pub(super) volumes: Vec<NamedVolume>,
    /// Volumes that have data before the request.
    pub(super) written: Written,
    /// True if the apps only describe single tasks.
    pub(super) is_task: bool,
    pub(super) preview: Preview,
    pub(super) notes: Vec<Note>,
}

impl Draft {
    /// Returns whether the volumes that the request leaves count as unused from now on. An `up` of some services cannot
    /// tell whether the others get new volumes in their place.
    pub(super) fn settles_volumes(&self) -> bool {
        let options = &self.request.volumes;
        !self.request.only_pull && (!options.is_partial || options.allows_new)
    }
}

/// Names a change in the audit log, in case it is refused.
fn name_for_audit(change: &Change, calls: &mut Calls) {
    calls.audit(change.apps.keys().map(|app| Action::change("deploy_app", app)));
}

impl ServiceScheduler {
    /// Parses a request, and checks that the client may change its apps.
    pub(super) fn draft(
        &self,
        mut request: Request,
        calls: &mut Calls,
    ) -> Result<Draft, CodedError> {
        let json = std::mem::take(&mut request.json);
        let mut change = group::read_any(self, &json).map_err(Refused::from)?;
        (change.force, change.impossible) = (request.force, request.impossible);
        let removed = request.remove.iter().filter(|it| self.service(it).is_some());
        change.apps.extend(removed.map(|path| (path.clone(), None)));
        let group = self.group_of(&request, &change)?;
        match request.existing {
            Existing::Updated => {}
            Existing::Recreated => {
                change.restart =
                    change.apps.values().flatten().map(|it| it.id.clone()).collect_set();
            }
            Existing::Kept => {
                for app in change.apps.values_mut().flatten() {
                    if let Ok(stored) = self.wanted(&app.id) {
                        *app = App { instances: app.instances, ..stored };
                    }
                }
            }
        }
        // As in Docker, `up` starts services again that have failed.
        let services = change.apps.values().flatten().filter_map(|it| self.service(&it.id));
        let failed = services.filter(|it| group.is_some() && self.final_failure(it).is_some());
        change.restart.extend(failed.map(|it| it.path.clone()));
        name_for_audit(&change, calls);
        calls.check_access().map_err(Refused::from)?;
        let (pulled, images, renewed, unanswered, uninspected) = Default::default();
        let (volumes, preview, notes) = Default::default();
        Ok(Draft {
            written: self.written_for(&change),
            is_task: false,
            request,
            change,
            group,
            pulled,
            images,
            renewed,
            unanswered,
            uninspected,
            volumes,
            preview,
            notes,
        })
    }

    /// Returns the group of the project of a request, if that may use it.
    fn group_of(&self, request: &Request, change: &Change) -> Result<Option<PathId>, CodedError> {
        let (Some(name), Some(first)) = (&request.project, change.apps.keys().next()) else {
            return Ok(None);
        };
        let group = first.names().next().and_then(|it| PathId::parse(it, &PathId::root()).ok());
        let is_common =
            |group: &PathId| change.apps.keys().all(|it| it.is_in(group) && it != group);
        let Some(group) = group.filter(is_common) else {
            let text = format!("the apps of the project {name} must be in one group");
            return Err(CodedError::refused(text));
        };
        if let Some(project) = self.project(&group) {
            let checked =
                project.check_name(name, &group, self.services_in(&group).next().is_some());
            checked.map_err(|text| CodedError::new(CodedError::CONFLICT, text))?;
        }
        Ok(Some(group))
    }

    /// Completes the apps with what the agents have answered, and makes all checks that need no others.
    pub(super) fn resolve(&self, draft: &mut Draft, calls: &mut Calls) -> Result<(), CodedError> {
        name_for_audit(&draft.change, calls);
        draft.written = self.written_for(&draft.change);
        self.pin_images(draft)?;
        if draft.request.only_pull {
            return Ok(self.check_owners(draft.change.apps.keys(), calls)?);
        }
        let changed = draft.change.apps.iter().map(|(id, app)| (id, app.as_ref()));
        self.check_awaited(changed.clone())?;
        self.check_shared_names(changed, draft.group.is_some())?;
        self.complete_volumes(draft);
        self.restart_for_other_volumes(draft)?;
        self.note_left_volumes(draft);
        draft.preview = self.preview(&draft.change, calls)?;
        self.note_ports(draft);
        self.note_images(draft);
        self.check_files_in_containers(draft)?;
        self.check_renamed_volumes(draft)
    }

    /// Stores the change and its project. Returns `None` if only digests were stored.
    pub(super) fn store_draft(
        &mut self,
        draft: &mut Draft,
        calls: &mut Calls,
    ) -> Result<Option<Deployed>, CodedError> {
        // Another project may have taken the group meanwhile.
        self.group_of(&draft.request, &draft.change)?;
        let project = draft.group.as_ref().map(|_| self.unused_after(draft));
        let project = project.and_then(|unused| self.projects.after(draft, unused));
        // Without its record, the project is not stored once for each app that gets another digest.
        let before = draft.group.as_ref().and_then(|group| self.projects.take(group));
        let deployed = match draft.request.only_pull {
            true => {
                calls.audit(draft.group.iter().map(|it| Action::change("pull_images", it)));
                self.check_owners(draft.change.apps.keys(), calls).map(|()| None)
            }
            false => self.bind_for(draft, calls).and_then(|()| {
                self.change_claimed(std::mem::take(&mut draft.change), calls).map(Some)
            }),
        };
        self.projects.put_back(before);
        let deployed = deployed?;
        if let Some((group, project)) = project {
            if !project.unused_volumes.is_empty() {
                self.require_format(3, calls);
            }
            self.projects.set(group, project, calls);
        }
        Ok(deployed)
    }
}
