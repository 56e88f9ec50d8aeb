//! Volumes of projects that earlier releases have created: persistent volumes of one app, and directories in the home
//! of the user. Pure.

use std::path::{Path, PathBuf};

use super::project::Project;
use crate::app::App;
use crate::project::plain;

/// A directory with data, in place of which a service would get a new volume.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "{service} would start with the empty volume {volume}, and an earlier release has stored a volume of the project in {}. \
     To use that data, keep the former key and `name` of the volume, and run this command as the user who started the project, \
     with the same HOME and XDG_DATA_HOME. `tepui compose up --new-volumes` starts without it",
    directory.display()
)]
#[non_exhaustive]
pub struct LeftDirectory {
    /// ID of the app.
    pub service: String,
    /// Name of the new volume.
    pub volume: String,
    /// The directory.
    pub directory: PathBuf,
}

/// Returns the last component of a path.
pub(super) fn last(path: &Path) -> String {
    let last = path.file_name().unwrap_or_default();
    last.to_string_lossy().into_owned()
}

/// Returns the file beside the directory of a volume that contains its name. No such directory has a dot in its own
/// name.
pub fn name_file(directory: &Path) -> PathBuf {
    directory.with_extension("name")
}

impl Project {
    /// Returns whether a path is the directory of a volume of the project, in the home of any user.
    pub fn is_volume_directory(&self, path: &str) -> bool {
        let parent = Path::new(path).parent();
        parent.is_some_and(|it| it.ends_with(Path::new("tepui/compose").join(&self.name)))
    }

    /// Checks that no app gets a new volume in place of a directory. `present`: the apps of the project on the cluster.
    /// `directories`: those of the project on this machine, with their recorded names. `exists`: whether a named volume
    /// does.
    ///
    /// # Errors
    /// Fails if an app has a directory at the path of a new volume, or the file no longer declares one of
    /// `directories`.
    pub fn check_directories(
        &self,
        (apps, present): (&[App], &[&App]),
        directories: &[(PathBuf, Option<String>)],
        exists: impl Fn(&str) -> bool,
    ) -> Result<(), LeftDirectory> {
        let is_declared = |(path, name): &(PathBuf, Option<String>)| {
            let mut keys = self.volume_keys().filter(|key| plain(key) == last(path));
            keys.any(|key| name.as_ref().is_none_or(|name| *name == self.volume_name(key)))
        };
        let undeclared = directories.iter().find(|it| !is_declared(it)).map(|it| it.0.clone());
        for app in apps {
            let new = app.externals().filter(|(_, it)| !it.is_per_instance() && !exists(&it.name));
            for (mount, volume) in new {
                let before =
                    present.iter().filter(|it| it.id == app.id).flat_map(|it| it.volumes());
                let before = before.filter(|it| it.container_path == mount.container_path);
                let mut paths = before.filter_map(|it| it.host_path.as_deref());
                let mounted = paths.find(|it| self.is_volume_directory(it)).map(PathBuf::from);
                if let Some(directory) = mounted.or_else(|| undeclared.clone()) {
                    let (service, volume) = (app.id.to_string(), volume.name.clone());
                    return Err(LeftDirectory { service, volume, directory });
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::app::External;

    #[test]
    fn directory_is_not_replaced_by_a_new_volume() {
        let content = json!({"volumes": {"data": {}, "logs": {}}}).as_object().unwrap().clone();
        let project = Project { name: "shop".to_owned(), content, ..Project::default() };
        let (mut app, mut before) = (App::default(), App::default());
        app.add_external(External::named("shop_data"), "/data", false);
        before.add_directory("/home/b/tepui/compose/shop/data", "/data", false);
        let directory = |key: &str, name: Option<&str>| {
            vec![(Path::new("/home/a/tepui/compose/shop").join(key), name.map(str::to_owned))]
        };
        for (present, directories, expected) in [
            (&[&before][..], vec![], false),
            (&[], directory("files", None), false),
            (&[], directory("data", Some("x")), false),
            (&[], directory("logs", Some("shop_logs")), true),
            (&[], directory("logs", None), true),
        ] {
            let apps = (std::slice::from_ref(&app), present);
            let checked = project.check_directories(apps, &directories, |_| false);
            assert_eq!(checked.is_ok(), expected, "{directories:?}");
            assert!(project.check_directories(apps, &directories, |_| true).is_ok());
        }
    }
}
