//! Notes about what the images of a request mean for the data of its apps. Pure.

use std::path::Path;

use super::ServiceScheduler;
use super::draft::Draft;
use crate::app::App;
use crate::request::Note;

/// Returns whether an app is known to get another image than it has had.
fn changes_image(before: &App, after: &App) -> bool {
    match (before.pinned_digest(), after.pinned_digest()) {
        (Some(before), Some(after)) => before != after,
        _ => !before.has_image_of(after),
    }
}

/// Returns whether a directory is at or below a mount or a tmpfs of an app.
fn is_covered(app: &App, directory: &str) -> bool {
    let mounted = app.volumes().iter().map(|it| it.container_path.as_str());
    let parameters = app.docker().into_iter().flat_map(|it| &it.parameters);
    let temporary = parameters.filter(|it| it.key == "tmpfs");
    let mut targets = mounted.chain(temporary.filter_map(|it| it.value.split(':').next()));
    let directory = Path::new("/").join(directory);
    targets.any(|target| directory.starts_with(target))
}

impl ServiceScheduler {
    /// Notes the apps with data that get another image, different versions of one image in a project, and the volumes
    /// of images whose files are not kept.
    pub(super) fn note_images(&self, draft: &mut Draft) {
        if draft.is_task || draft.request.pull.is_none() {
            return;
        }
        for app in draft.change.apps.values().flatten() {
            let Some(name) = app.docker().map(|it| &it.image) else { continue };
            let before = self.last_with_data(app).filter(|it| it.has_data() && app.has_data());
            if before.is_some_and(|it| changes_image(it, app)) {
                let text = match before.is_some_and(|it| it.has_image_of(app)) {
                    true => format!("has data, and gets another version of {name}"),
                    false => format!("has data, and gets another image: {name}"),
                };
                draft.notes.push(Note::info(&app.id, text));
            }
            let peers = self.peers_by_image(app, draft);
            let differs = |it: &&&App| {
                let runs = draft.change.apps.contains_key(&it.id) || !self.has_ended(&it.id);
                changes_image(it, app) && runs && !draft.request.volumes.orphans.contains(&it.id)
            };
            if let Some(other) = peers.iter().find(differs).filter(|_| peers[0].id == app.id) {
                let text = format!(
                    "runs another version of {name} than {}: `tepui compose up --pull=always` gives both the newest",
                    other.id
                );
                draft.notes.push(Note::warning(&app.id, text));
            }
            // The services of a project get a volume for each one of their images.
            if draft.group.is_some() {
                continue;
            }
            // Of an image that an app keeps, only the digest may be known.
            let own = draft.images.get(&app.id).filter(|it| !it.volumes.is_empty());
            let facts = own.or_else(|| draft.request.images.get(name)?.as_ref().ok());
            for path in facts.iter().flat_map(|it| &it.volumes).filter(|it| !is_covered(app, it)) {
                let text = format!(
                    "its image has data in {path}, which is lost with each container, also at restarts and updates: add \
                     --volume=NAME:{path} to keep it"
                );
                draft.notes.push(Note::warning(&app.id, text));
            }
        }
    }
}
