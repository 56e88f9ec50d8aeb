//! Tells users when a request gives an app other files at a path that had data. Pure.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use api::claims::NamedVolume;
use types::small_code::Collect;

use super::names_of;
use crate::app::App;
use crate::path::PathId;
use crate::project::PROJECT;
use crate::request::Note;
use crate::scheduler::draft::Draft;
use crate::scheduler::{Change, ServiceScheduler};

/// A directory in a named volume.
#[derive(Debug, PartialEq, Eq)]
struct Place {
    volume: String,
    /// Path from the top of the volume.
    directory: PathBuf,
}

impl Place {
    /// Returns what the first instance of an app finds at a path. `None`: that is in no named volume.
    fn of(app: &App, path: &Path) -> Option<Place> {
        let around = app.volumes().iter().filter(|it| path.starts_with(&it.container_path));
        let mount = around.max_by_key(|it| Path::new(&it.container_path).components().count())?;
        let external = mount.external.as_ref()?;
        let parts = ["/", external.subpath.as_deref().unwrap_or_default()].map(Path::new);
        let parts = parts.into_iter().chain(path.strip_prefix(&mount.container_path).ok());
        let directory = parts.flat_map(Path::components).collect();
        Some(Place { volume: external.name_for(1), directory })
    }
}

impl std::fmt::Display for Place {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} of the volume {}", self.directory.display(), self.volume)
    }
}

/// Returns a text for each volume that an app shares with another project only because their default names are the same, as for
/// `db_data` of `shop` and `data` of `shop_db`.
fn volumes_of_other_projects(app: &App, draft: &Draft) -> impl Iterator<Item = String> {
    app.externals().filter(|(_, it)| !it.must_exist).filter_map(|(_, external)| {
        let (project, name) = (draft.request.project.as_ref()?, external.name_for(1));
        let label = &draft.written.get(&name)?.label;
        let owner = label.project.as_ref().filter(|it| *it != project && !label.is_renamed)?;
        name.starts_with(&format!("{project}_")).then(|| {
            format!(
                "gets the volume {name} of the project {owner}, whose `down -v` deletes it: give this one another key, or share it \
                 with `external: true` and its `name`"
            )
        })
    })
}

/// Returns the definition that a new service probably had under another name. `removed`: the apps that the request removes.
fn before_rename<'a>(app: &App, removed: &[&'a App]) -> Option<&'a App> {
    let names = BTreeSet::from_iter(names_of(app));
    let similar =
        removed.iter().copied().filter(|it| it.has_named_volumes() && it.has_image_of(app));
    let similar = similar.filter(|_| app.has_named_volumes());
    similar.min_by_key(|it| !names_of(it).any(|name| names.contains(&name)))
}

impl ServiceScheduler {
    /// Returns a text for each path at which an app gets other files, although it keeps the volume with the former ones.
    fn moved_mounts(&self, last: &App, app: &App, draft: &Draft) -> Vec<String> {
        let is_stored = self.wanted(&app.id).is_ok();
        let mounts = last.externals().chain(app.externals());
        let paths = mounts.map(|(it, _)| Path::new(&it.container_path)).collect_set();
        let describe = |path: &Path| {
            let (mut before, after) = (Place::of(last, path)?, Place::of(app, path)?);
            if let Some(renamed) = self.named.renamed(&before.volume).filter(|_| is_stored) {
                renamed.name().clone_into(&mut before.volume);
            }
            let is_kept = draft.written.mounted_by(app).any(|it| it.name() == before.volume);
            (is_kept && before != after).then(|| {
                format!(
                    "finds {after} at {}, in place of {before}: files that were there are kept, and return if you undo the change",
                    path.display()
                )
            })
        };
        paths.into_iter().filter_map(describe).collect()
    }

    /// Returns an app that mounts a volume after a change.
    fn mounter_after<'a>(&'a self, change: &'a Change, name: &str) -> Option<&'a PathId> {
        let unchanged = self.definitions().filter(|it| !change.apps.contains_key(&it.id));
        let mut apps = change.apps.values().flatten().chain(unchanged);
        apps.find(|app| names_of(app).any(|it| it == name)).map(|app| &app.id)
    }

    /// Returns the stored definition of an app, or the one that it had when it was removed.
    pub(in crate::scheduler) fn last_definition(&self, id: &PathId) -> Option<&App> {
        let stored = self.service(id).and_then(|it| it.wanted.as_ref()).map(|it| &it.app);
        stored.or(self.removed.last(id)).map(|it| &**it)
    }

    /// Names the data that apps no longer find at their paths after a request.
    pub(in crate::scheduler) fn note_left_volumes(&self, draft: &mut Draft) {
        let removed =
            draft.change.apps.iter().filter(|(_, it)| draft.group.is_some() && it.is_none());
        let removed = Vec::from_iter(removed.filter_map(|(id, _)| self.last_definition(id)));
        let mut notes = Vec::new();
        for app in draft.change.apps.values().flatten() {
            let stored = self.service(&app.id).and_then(|it| it.wanted.as_ref());
            notes
                .extend(volumes_of_other_projects(app, draft).map(|it| Note::warning(&app.id, it)));
            let last = self.last_definition(&app.id).or_else(|| before_rename(app, &removed));
            let note = if draft.request.volumes.allows_new { Note::info } else { Note::warning };
            let mut told: Vec<&String> = draft.written.mounted_by(app).map(|it| &it.id).collect();
            let Some(last) = last else { continue };
            let moved = self.moved_mounts(last, app, draft);
            notes.extend(moved.into_iter().map(|text| note(&app.id, text)));
            for (mount, external) in last.externals() {
                // The volume may have been renamed since.
                let name = external.name_for(1);
                let bound = stored.and_then(|_| self.named.bound_to(&name).ok());
                let name = bound.map_or(name.as_str(), NamedVolume::name);
                let Some(volume) = draft.written.get(name) else { continue };
                if told.contains(&&volume.id) {
                    continue;
                }
                told.push(&volume.id);
                let (name, path) = (volume.name(), &mount.container_path);
                let text = match self.mounter_after(&draft.change, name) {
                    Some(other) => {
                        format!(
                            "no longer has the data at {path}, which is in the volume {name} of {other}"
                        )
                    }
                    None if volume.label.project.as_ref() != app.labels.get(PROJECT) => format!(
                        "no longer has the data at {path}, which is kept in the volume {name}: undo the change to use it again"
                    ),
                    None => format!(
                        "no longer has the data at {path}, which is kept in the volume {name}: undo the change to use it again, \
                         or delete it with `tepui volumes {name} --destroy`"
                    ),
                };
                // The image can drop the volume of an instance, and an edit can look harmless although it replaces a volume.
                let is_replaced = draft.group.is_some()
                    && app.externals().any(|(it, _)| it.container_path == *path);
                let note =
                    if external.is_per_instance() || is_replaced { note } else { Note::info };
                notes.push(note(&app.id, text));
            }
        }
        draft.notes.extend(notes);
    }
}
