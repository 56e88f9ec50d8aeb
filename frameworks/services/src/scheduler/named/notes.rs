//! Tells users when a request gives an app other files at a path that had data. Pure.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use api::claims::NamedVolume;

use super::names_of;
use crate::app::App;
use crate::path::PathId;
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

impl ServiceScheduler {
    /// Returns a text for each path at which an app gets other files, although it keeps the volume with the former ones.
    fn moved_mounts(&self, last: &App, app: &App, draft: &Draft) -> Vec<String> {
        let is_stored = self.wanted(&app.id).is_ok();
        let mounts = last.externals().chain(app.externals());
        let paths = BTreeSet::from_iter(mounts.map(|(it, _)| Path::new(&it.container_path)));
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

    /// Names the data that apps no longer find at their paths after a request.
    pub(in crate::scheduler) fn note_left_volumes(&self, draft: &mut Draft) {
        for app in draft.change.apps.values().flatten() {
            let stored = self.service(&app.id).and_then(|it| it.wanted.as_ref());
            let Some(last) = stored.map(|it| &it.app).or(self.removed.last(&app.id)) else {
                continue;
            };
            let note = if draft.request.volumes.allows_new { Note::info } else { Note::warning };
            let moved = self.moved_mounts(last, app, draft);
            draft.notes.extend(moved.into_iter().map(|text| note(&app.id, text)));
            let mut told: Vec<&String> = draft.written.mounted_by(app).map(|it| &it.id).collect();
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
                    None => format!(
                        "no longer has the data at {path}, which is kept in the volume {name}: undo the change to use it again, \
                         or delete it with `tepui volumes {name} --destroy`"
                    ),
                };
                // The image can drop the volume of an instance, without a change of the file.
                let is_unasked = external.is_per_instance() && !draft.request.volumes.allows_new;
                let note = if is_unasked {
                    Note::warning(&app.id, text)
                } else {
                    Note::info(&app.id, text)
                };
                draft.notes.push(note);
            }
        }
    }
}
