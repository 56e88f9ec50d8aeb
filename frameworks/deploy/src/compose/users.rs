//! The users as whom the services of a project run.
//!
//! A task has a user of the machines. Its program runs as the user of the image, in a container whose root is that user
//! of the machines. Only services with files from before that was possible keep running as the user of the machines
//! itself.

use std::collections::BTreeMap;

use services::app::App;
use services::compose::{Project, SERVICE};
use services::scheduler::{AppVolume, Unused};
use services::view::AppView;
use small_code::SortedMap;

use super::state::{State, name_of};
use crate::{Code, Refusal, Workstation};

/// Label of an app whose user was chosen with --run-as.
const RUN_AS: &str = "tepui.compose.run-as";
/// Label with `true` if an app runs as the user of its image, or `false` if --image-user=false was chosen. Volumes keep
/// it.
const IMAGE_USER: &str = "tepui.compose.image-user";
const ROOT: &str = "root";

/// The user of services.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct UserChoice {
    /// User of the machines. `None`: the last choice for the project, or else the submitter.
    pub run_as: Option<String>,
    /// Whether programs run as the users of their images. `None`: the last choice, or else if their files allow it.
    pub image_user: Option<bool>,
}

impl UserChoice {
    /// Sets the user of apps. An earlier choice holds as long as the project has services or volumes, because their
    /// files belong to that user.
    pub(super) fn apply(&self, apps: &mut [App], state: &State, project: &Project) {
        let chosen = |labels: &BTreeMap<String, String>, user: &Option<String>| {
            // The scheduler has checked the right to be this user, but not the label.
            user.clone().filter(|user| labels.get(RUN_AS) == Some(user))
        };
        let group = project.group();
        let views = state.views.iter();
        let views = views.map(|it| (&it.app.id, chosen(&it.app.labels, &it.app.user)));
        let volumes = state.volumes.iter();
        let volumes = volumes.filter(|it| it.app.parent().as_str() == group);
        let volumes = volumes.map(|it| (&it.app, chosen(&it.labels, &it.user)));
        let before: Vec<_> = views.chain(volumes).collect();
        for app in apps {
            let earlier = match before.iter().find(|(id, _)| app.id == **id) {
                Some((_, user)) => user.clone(),
                None => before.iter().find_map(|(_, user)| user.clone()),
            };
            if let Some(user) = self.run_as.clone().or(earlier) {
                app.labels.insert(RUN_AS.to_owned(), user.clone());
                app.user = Some(user);
            }
            let present = state.view(app.id.as_str()).map(|view| &view.app);
            self.choose_image_user(app, present, state);
        }
    }

    /// Decides whether an app runs as the user of its image. `present`: its stored definition.
    fn choose_image_user(&self, app: &mut App, present: Option<&App>, state: &State) {
        let label = present.and_then(|it| it.labels.get(IMAGE_USER)?.parse::<bool>().ok());
        // The choice for other volumes does not hold for the files in new ones.
        let label = label.filter(|is_used| !is_used || recorded(app, present, state) != Some(true));
        let chosen = self.image_user.or(label);
        if chosen.is_none() && has_files_of_submitter(app, present, state) {
            return;
        }
        let is_used = chosen.unwrap_or(true);
        app.labels.insert(IMAGE_USER.to_owned(), is_used.to_string());
        if is_used {
            app.use_image_user();
        }
    }
}

/// Returns whether the volumes that a service gets, and does not mount at present, have files that were written as the
/// user of the machines. `None`: there are no such volumes with data, or they do not record it.
fn recorded(app: &App, present: Option<&App>, state: &State) -> Option<bool> {
    let written = &state.written;
    let mounted: Vec<_> = present.into_iter().flat_map(|it| written.mounted_by(it)).collect();
    let own = if present.is_none() { written.of_first_instance(app) } else { Vec::new() };
    let new = written.mounted_by(app).chain(own).filter(|it| !mounted.contains(it));
    new.filter_map(|it| app.finds_files_of_submitter(it)).max()
}

/// Returns whether a service has files that it wrote as the user of the machines, and that the user of its image may be
/// unable to read. `present`: its stored definition.
fn has_files_of_submitter(app: &App, present: Option<&App>, state: &State) -> bool {
    let record = state.record.as_ref();
    let mut written = state.volumes.iter().filter(|it| {
        let is_submitter = it.user.as_deref() != Some(ROOT) && !it.labels.contains_key(IMAGE_USER);
        is_submitter && it.app.parent() == app.id.parent()
    });
    // A renamed or added service gets the volume of another one. Before its claim, that only has a key.
    let is_mounted = |it: &AppVolume| app.externals().any(|(_, own)| own.name.ends_with(&it.name));
    let recorded = recorded(app, present, state);
    match present {
        Some(present) => present.writes_as_submitter() || recorded == Some(true),
        None if recorded.is_some() => recorded == Some(true),
        None if written.any(|it| it.app != app.id && is_mounted(it)) => true,
        None if record.is_some_and(|it| it.as_submitter.contains(&app.id)) => true,
        None if record.is_some_and(|it| it.images.contains_key(&app.id)) => false,
        // Earlier releases have left no record.
        None => state.volumes.iter().any(|it| {
            it.app == app.id
                && it.user.as_deref() != Some(ROOT)
                && !it.labels.contains_key(IMAGE_USER)
        }),
    }
}

/// Checks that the new definition of an app runs as the user who has written its volumes. `default`: the user of the
/// scheduler, if known.
pub(super) fn check(
    app: &App,
    state: &State,
    project: &Project,
    default: Option<&str>,
) -> Result<(), Refusal> {
    let Some(service) = app.labels.get(SERVICE) else {
        return Ok(());
    };
    let present = state.view(app.id.as_str()).map(|view| &view.app);
    let mounted = app.data_volumes();
    let volumes = state.volumes.iter().filter(|it| {
        let is_mounted = match it.is_named {
            true => app.externals().any(|(_, own)| own.name_for(1) == it.name),
            // Its claim gives it a name.
            false if app.has_named_volumes() => true,
            false => it.name.is_empty() || mounted.iter().any(|own| own.name == it.name),
        };
        // Without labels, the scheduler has an earlier version or has lost the app, and one of the users is unknown.
        let is_known = present.is_some() || !it.labels.is_empty();
        let is_used = app.keeps_data() && is_mounted && it.unused != Some(Unused::Abandoned);
        it.app == app.id && is_used && is_known
    });
    let present_user = present.and_then(|it| it.user.as_deref());
    let persistent = volumes.map(|it| it.user.as_deref().or(present_user));
    let mounts = app.container.iter().flat_map(|it| &it.volumes);
    let paths = mounts.filter_map(|it| it.host_path.as_deref());
    let mut directories = paths.filter(|path| project.is_volume_directory(path));
    let has_directory = directories.any(|path| {
        let containers = present.iter().flat_map(|it| &it.container);
        let mut mounts = containers.flat_map(|it| &it.volumes);
        mounts.any(|it| it.host_path.as_deref() == Some(path))
    });
    let owners = persistent.chain(has_directory.then_some(present_user));
    let mut owners = owners.filter_map(|user| user.or(default));
    if let Some(now) = app.user.as_deref().or(default)
        && let Some(before) = owners.find(|before| *before != now)
    {
        return Err(Code::UserChanged.unchanged(format!(
            "{service} has written its volumes as {before}, and may be unable to read them as {now}. Keep \
             the user with `tepui compose up --run-as={before}`. To change it, first give the new user access, with \
             `tepui compose exec {service} chmod -R a+rwX PATH` or, as root, with `chown -R`, and then add --force to \
             `tepui compose up`"
        )));
    }
    let is_root = app.user.as_deref().or(default) == Some(ROOT);
    let mut volumes = state.written.mounted_by(app);
    let has_files_of_image = match present {
        Some(present) if present.writes_as_submitter() => false,
        Some(present) if present.has_image_user() && has_directory => true,
        Some(_) | None => volumes.any(|it| app.finds_files_of_submitter(it) == Some(false)),
    };
    let is_chosen = app.labels.contains_key(IMAGE_USER);
    if is_chosen && app.writes_as_submitter() && has_files_of_image && !is_root {
        return Err(Code::UserChanged.unchanged(format!(
            "the volumes of {service} were written as the user of an image, and it may be unable to read \
             them as the user of the machines. Remove --image-user=false, or add --image-user. To change the user, \
             first give all users access with `tepui compose exec {service} chmod -R a+rwX PATH`, and then add --force \
             to `tepui compose up`"
        )));
    }
    Ok(())
}

/// Warns about services that do not run as the users of their images, unless that was chosen.
pub(super) fn warn<'a>(here: &dyn Workstation, views: impl Iterator<Item = &'a AppView>) {
    let mut services: SortedMap<&str, Vec<&str>> = SortedMap::new();
    for view in
        views.filter(|it| !it.app.has_image_user() && !it.app.labels.contains_key(IMAGE_USER))
    {
        if let Some(user) = view.app.user.as_deref().filter(|user| *user != ROOT) {
            services.entry(user).or_default().push(name_of(view));
        }
    }
    for (user, services) in services {
        here.note(&format!(
            "warning: {}: agents that run as root still start these as {user}, who has written their files. `tepui \
             compose up --image-user` starts them as the users of their images, for whom those files belong to root. \
             --image-user=false omits this warning",
            services.join(", ")
        ));
    }
}

#[cfg(test)]
mod tests {
    use api::claims::NamedVolume;
    use serde_json::json;
    use services::app::{External, read_app};
    use services::path::PathId;
    use services::written::Written;
    use types::{VolumeLabel, VolumeWriter};

    use super::*;

    /// Returns whether a database may run as `now` with a volume of `before`. The scheduler runs as tepui.
    fn is_allowed(before: Option<&str>, now: Option<&str>, volume: &str) -> bool {
        let labels = json!({SERVICE: "db"});
        let app = json!({
            "id": "/shop/db", "labels": labels,
            "container": {"type": "MESOS", "docker": {"image": "db"}, "volumes": [
                {"containerPath": "data", "persistent": {"size": 1}},
            ]},
        });
        let mut app = read_app(app, &PathId::root()).unwrap();
        app.user = now.map(str::to_owned);
        let volume = json!({
            "id": "shop_db.1.data-6b2c", "app": "/shop/db", "name": volume, "user": before, "labels": labels,
        });
        let state =
            State { volumes: vec![serde_json::from_value(volume).unwrap()], ..State::default() };
        let checked = check(&app, &state, &Project::default(), Some("tepui"));
        checked.inspect_err(|refusal| assert_eq!(refusal.code, Code::UserChanged)).is_ok()
    }

    #[test]
    fn service_with_files_of_its_submitter_keeps_that_user_until_it_is_told_otherwise() {
        let app = |volumes| {
            let container = json!({"type": "MESOS", "docker": {"image": "db"}, "volumes": volumes});
            let app = json!({"id": "/shop/db", "user": "shop", "container": container});
            read_app(app, &PathId::root()).unwrap()
        };
        let (plain, with_data) =
            (app(json!([])), app(json!([{"containerPath": "/a", "hostPath": "/b", "mode": "RW"}])));
        let next = |image_user, present: Option<&App>, state: &State| {
            let mut app = with_data.clone();
            UserChoice { run_as: None, image_user }.choose_image_user(&mut app, present, state);
            app
        };
        let mut state = State::default();
        assert!(next(None, None, &state).has_image_user());
        assert!(next(None, Some(&plain), &state).has_image_user());
        assert!(!next(None, Some(&with_data), &state).has_image_user());
        for choice in [true, false] {
            let chosen = next(Some(choice), Some(&with_data), &state);
            assert_eq!(next(None, Some(&chosen), &state).has_image_user(), choice);
        }
        state.record.get_or_insert_default().as_submitter.insert(plain.id.clone());
        assert!(!next(None, None, &state).has_image_user(), "also after `down`");
    }

    #[test]
    fn volume_decides_about_the_user_without_any_record_of_the_scheduler() {
        for as_submitter in [true, false] {
            let (mut label, mut writer) = (VolumeLabel::new("data"), VolumeWriter::default());
            (writer.app, writer.as_submitter) = ("/former/db".to_owned(), as_submitter);
            (label.writers, label.starts) = (vec![writer], 1);
            let machine = ("a".parse().unwrap(), "n1".to_owned());
            let volume = NamedVolume::new("shop".parse().unwrap(), "1", machine, label);
            let state = State { written: Written::new([&volume]), ..State::default() };
            let next = |image_user| {
                let container = json!({"type": "MESOS", "docker": {"image": "db"}});
                let labels = json!({SERVICE: "db"});
                let app = json!({"id": "/shop/db", "user": "shop", "labels": labels, "container": container});
                let mut app = read_app(app, &PathId::root()).unwrap();
                app.add_external(External::named("data"), "/db", false);
                UserChoice { run_as: None, image_user }.choose_image_user(&mut app, None, &state);
                check(&app, &state, &Project::default(), None).map(|()| app.has_image_user())
            };
            assert_eq!(next(None).unwrap(), !as_submitter);
            assert!(next(Some(true)).unwrap());
            assert_eq!(next(Some(false)).is_ok(), as_submitter);
        }
    }

    #[test]
    fn service_keeps_the_user_of_its_volumes() {
        for (before, now, expected) in [
            (Some("shop"), Some("shop"), true),
            (None, None, true),
            (None, Some("tepui"), true),
            (Some("tepui"), None, true),
            (Some("shop"), Some("root"), false),
            (Some("root"), None, false),
            (None, Some("shop"), false),
        ] {
            assert_eq!(is_allowed(before, now, "data"), expected, "{before:?}, {now:?}");
            assert!(is_allowed(before, now, "unmounted"));
        }
    }
}
