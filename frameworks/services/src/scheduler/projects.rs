//! The records of Compose projects, with the digests of their images.

use sdk::server::Action;
use sdk::{Calls, Kept};
use serde::{Deserialize, Serialize};
use small_code::{Collect as _, SortedMap};

use super::draft::Draft;
use super::named::UnusedVolumes;
use super::service::variable;
use super::{Refused, ServiceScheduler};
use crate::app::App;
use crate::path::PathId;
use crate::project::{Pinned, Project};

#[derive(Serialize, Deserialize)]
struct Stored {
    group: PathId,
    project: Project,
}

/// The records of all projects.
#[derive(Debug, Default)]
pub(super) struct Projects {
    by_group: SortedMap<PathId, Project>,
}

impl Projects {
    pub(super) fn restore(&mut self, kept: &mut Kept) -> Result<(), state::Error> {
        let all = kept.take_all_up_to::<Stored, 1>("project/")?.into_iter();
        self.by_group = all.map(|(_, it)| (it.group, it.project)).collect::<SortedMap<_, _>>();
        Ok(())
    }

    pub(super) fn set(&mut self, group: PathId, project: Project, calls: &mut Calls) {
        if self.by_group.get(&group) != Some(&project) {
            let stored = Stored { group, project };
            calls.store(variable::project(&stored.group), &stored);
            self.by_group.insert(stored.group, stored.project);
        }
    }

    /// Takes a record out of memory, until [`put_back`](Projects::put_back).
    pub(super) fn take(&mut self, group: &PathId) -> Option<(PathId, Project)> {
        self.by_group.remove_entry(group)
    }

    pub(super) fn put_back(&mut self, taken: Option<(PathId, Project)>) {
        self.by_group.extend(taken);
    }

    /// Records that an app gets another digest, so that the next `up` does not undo a rollback.
    pub(super) fn follow_digest(&mut self, app: &App, calls: &mut Calls) {
        let group = app.id.parent();
        let differs = |project: &&Project| {
            let digests = project.images.get(&app.id).zip(app.pinned_digest());
            digests.is_some_and(|(pinned, digest)| pinned.facts.digest != digest)
        };
        if let Some(mut project) = self.by_group.get(&group).filter(differs).cloned()
            && let Some(pinned) = Pinned::of(app, app.image_facts())
        {
            project.images.insert(app.id.clone(), pinned);
            self.set(group, project, calls);
        }
    }

    /// Returns the group and the record of a draft's project. `None`: it has no project.
    fn before(&self, draft: &Draft) -> Option<(PathId, Project)> {
        let (group, name) = (draft.group.clone()?, draft.request.project.clone()?);
        let before = self.by_group.get(&group).filter(|it| it.name == name).cloned();
        Some((group, before.unwrap_or(Project { name, ..Project::default() })))
    }

    /// Returns the project with the images and the unused volumes of a draft.
    pub(super) fn after(
        &self,
        draft: &Draft,
        unused: UnusedVolumes<'_>,
    ) -> Option<(PathId, Project)> {
        let (group, mut project) = self.before(draft)?;
        if !draft.request.only_pull {
            let left =
                unused.left.into_iter().filter(|it| it.has_data() && draft.settles_volumes());
            project.unused_volumes =
                left.chain(unused.earlier).map(|it| it.id.clone()).collect_set();
        }
        for app in draft.change.apps.values().flatten() {
            match app.writes_as_submitter() {
                _ if draft.request.only_pull => {}
                true => drop(project.as_submitter.insert(app.id.clone())),
                false => drop(project.as_submitter.remove(&app.id)),
            }
            match draft.uninspected.contains(&app.id) {
                _ if draft.request.only_pull => {}
                true => drop(project.uninspected.insert(app.id.clone())),
                false if draft.images.contains_key(&app.id) => {
                    project.uninspected.remove(&app.id);
                }
                false => {}
            }
            let facts = draft.images.get(&app.id);
            let Some(mut pinned) = facts.and_then(|it| Pinned::of(app, it.clone())) else {
                continue;
            };
            if draft.request.only_pull {
                // A pull names only the images of apps.
                pinned.has_data = project.images.get(&app.id).is_some_and(|it| it.has_data);
                pinned.is_pulled = true;
            }
            let is_removed = |id: &PathId| draft.change.apps.get(id).is_some_and(Option::is_none);
            project.images.retain(|id, it| !(is_removed(id) && app.has_image(&it.image)));
            if draft.renewed.contains(&app.id) {
                for other in project.images.values_mut().filter(|it| app.has_image(&it.image)) {
                    (other.facts, other.is_pulled) = (pinned.facts.clone(), pinned.is_pulled);
                }
            }
            project.images.insert(app.id.clone(), pinned);
        }
        Some((group, project))
    }
}

impl ServiceScheduler {
    /// Returns the project that has a group.
    pub fn project(&self, group: &PathId) -> Option<&Project> {
        self.projects.by_group.get(group)
    }

    /// Records the image of a single task in a project that has none of this name: the task may write the first data.
    pub(super) fn keep_image_of_task(&mut self, draft: &Draft, calls: &mut Calls) {
        let Some((group, mut project)) = self.projects.before(draft) else { return };
        let Some(app) = draft.change.apps.values().flatten().next() else { return };
        let is_new = project.image_for(app).is_none() && !project.images.contains_key(&app.id);
        let facts = draft.images.get(&app.id).filter(|_| is_new);
        if let Some(pinned) = facts.and_then(|it| Pinned::of(app, it.clone()))
            && self.check_owners([&app.id], calls).is_ok()
        {
            calls.audit([Action::change("pull_images", &group)]);
            project.images.insert(app.id.clone(), pinned);
            self.projects.set(group, project, calls);
        }
    }

    /// Deletes the record of a project. No effect while it has apps.
    pub(crate) fn forget_project(
        &mut self,
        group: &PathId,
        calls: &mut Calls,
    ) -> Result<(), Refused> {
        calls.audit([Action::change("remove_project", group)]);
        self.check_owners([], calls)?;
        self.check_left_volumes(group, calls)?;
        calls.list_agents(); // its volumes were just deleted
        if self.services_in(group).next().is_none() && self.projects.take(group).is_some() {
            calls.expunge(variable::project(group));
        }
        Ok(())
    }
}
