//! Stores the records of Compose projects.

use sdk::server::Action;
use sdk::{Calls, Kept};
use serde::{Deserialize, Serialize};
use types::small_code::Collect;

use super::draft::Draft;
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

impl ServiceScheduler {
    /// Returns the project that has a group.
    pub fn project(&self, group: &PathId) -> Option<&Project> {
        self.projects.get(group)
    }

    pub(super) fn set_project(&mut self, group: PathId, project: Project, calls: &mut Calls) {
        if self.projects.get(&group) != Some(&project) {
            let stored = Stored { group, project };
            calls.store(variable::project(&stored.group), &stored);
            self.projects.insert(stored.group, stored.project);
        }
    }

    /// Records in its project that an app is about to get another digest, so that the next `up` does not undo a rollback.
    pub(super) fn follow_digest(&mut self, app: &App, calls: &mut Calls) {
        let wanted = self.service(&app.id).and_then(|it| it.wanted.as_ref());
        let before = wanted.and_then(|it| it.app.pinned_digest());
        let Some(digest) = app.pinned_digest() else { return };
        let group = app.id.parent();
        let pinned = self.project(&group).and_then(|it| it.images.get(&app.id));
        let differs = pinned.is_some_and(|it| it.facts.digest != digest);
        if differs
            && before != Some(digest)
            && let Some(mut project) = self.projects.get(&group).cloned()
            && let Some(pinned) = Pinned::of(app, app.image_facts())
        {
            project.images.insert(app.id.clone(), pinned);
            self.set_project(group, project, calls);
        }
    }

    /// Records the image of a single task in a project that has none of this name: the task may write the first data.
    pub(super) fn keep_image_of_task(&mut self, draft: &Draft, calls: &mut Calls) {
        let Some((group, mut project)) = self.project_before(draft) else { return };
        let Some(app) = draft.change.apps.values().flatten().next() else { return };
        let is_new = project.image_for(app).is_none() && !project.images.contains_key(&app.id);
        let facts = draft.images.get(&app.id).filter(|_| is_new);
        if let Some(pinned) = facts.and_then(|it| Pinned::of(app, it.clone()))
            && self.check_owners([&app.id], calls).is_ok()
        {
            calls.audit([Action::change("pull_images", &group)]);
            project.images.insert(app.id.clone(), pinned);
            self.set_project(group, project, calls);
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
        if self.services_in(group).next().is_none() && self.projects.remove(group).is_some() {
            calls.expunge(variable::project(group));
        }
        Ok(())
    }

    pub(super) fn restore_projects(&mut self, kept: &mut Kept) -> Result<(), state::Error> {
        let all = kept.take_all_up_to::<Stored, 1>("project/")?.into_iter();
        self.projects = all.map(|(_, it)| (it.group, it.project)).collect_map();
        Ok(())
    }
}
