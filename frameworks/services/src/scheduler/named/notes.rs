//! Tells users when a request gives an app other files at a path that had data. Pure.

use std::path::{Path, PathBuf};

use api::claims::NamedVolume;
use small_code::SortedSet;

use super::names_of;
use crate::app::App;
use crate::project::mount_around;
use crate::request::Note;
use crate::scheduler::ServiceScheduler;
use crate::scheduler::draft::Draft;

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
        let mount = mount_around(app, path)?;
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

/// Returns a text for each volume that an app shares with another project only because their default names are the
/// same, as for `db_data` of `shop` and `data` of `shop_db`.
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

impl ServiceScheduler {
    /// Returns the notes about the paths at which an app no longer finds its data.
    fn changed_paths(&self, app: &App, draft: &Draft) -> Vec<Note> {
        let Some(last) = self.last_definition(&app.id) else { return Vec::new() };
        let warning = if draft.request.volumes.allows_new { Note::info } else { Note::warning };
        let mounts = last.externals().chain(app.externals());
        let paths =
            mounts.map(|(mount, _)| Path::new(&mount.container_path)).collect::<SortedSet<_>>();
        let describe = |path: &Path| {
            let mut before = Place::of(last, path)?;
            let is_former = |it: &&NamedVolume| it.label.former_names.contains(&before.volume);
            let bound = self.stored(&app.id).and_then(|_| self.named.bound_to(&before.volume).ok());
            let volume = bound.or(draft.written.get(&before.volume));
            let volume =
                volume.or_else(|| self.named.own().find(is_former)).filter(|it| it.has_data())?;
            volume.name().clone_into(&mut before.volume);
            let (at, back) =
                (path.display(), "the files are kept, and return if you undo the change");
            match Place::of(app, path) {
                Some(after) if after == before => None,
                Some(after) => Some(warning(
                    &app.id,
                    format!("finds {after} at {at}, in place of {before}: {back}"),
                )),
                None if names_of(app).any(|name| name == before.volume) => None,
                None => {
                    // The image can drop the volume of an instance without any edit.
                    let is_own = mount_around(last, path)?.external.as_ref()?.is_per_instance();
                    let note = if is_own { warning } else { Note::info };
                    Some(note(
                        &app.id,
                        format!("no longer has the volume {} at {at}: {back}", before.volume),
                    ))
                }
            }
        };
        paths.into_iter().filter_map(describe).collect()
    }

    /// Names the data that apps no longer find after a request.
    pub(in crate::scheduler) fn note_left_volumes(&self, draft: &mut Draft) {
        let mut notes = Vec::new();
        for app in draft.change.apps.values().flatten() {
            notes
                .extend(volumes_of_other_projects(app, draft).map(|it| Note::warning(&app.id, it)));
            notes.extend(self.changed_paths(app, draft));
        }
        if let Some(group) = draft.group.as_ref().filter(|_| draft.settles_volumes()) {
            let left = self.unused_after(draft).left.into_iter().filter(|volume| volume.has_data());
            notes.extend(left.map(NamedVolume::name).collect::<SortedSet<_>>().into_iter().map(
                |name| {
                    Note::info(
                        group,
                        format!("the file no longer uses the volume {name}, which keeps its data"),
                    )
                },
            ));
        }
        draft.notes.extend(notes);
    }
}
