//! Decides which volumes `down -v` deletes. Pure.
//!
//! Several files can describe one project, and its group can contain other apps. So a file only covers the volumes that
//! it declares.

use std::collections::BTreeMap;
use std::path::Path;

use api::claims::NamedVolume;
use serde_json::Value;

use super::PROJECT;
use super::earlier::last;
use super::project::Project;
use crate::app::External;
use crate::path::PathId;
use crate::project::{key_of, plain, recorded};

/// The volumes of a project that are to be deleted.
#[derive(Debug, Clone)]
pub struct Deletion<'a> {
    project: &'a Project,
    /// Keys and names of the volumes. `None`: all of the project.
    declared: Option<Vec<(&'a str, String)>>,
}

/// Returns whether a service mounts the volume with this key.
fn mounts(service: &Value, key: &str) -> bool {
    let mut mounts = service["volumes"].as_array().into_iter().flatten();
    mounts.any(|mount| mount["type"] == "volume" && mount["source"] == key)
}

impl<'a> Deletion<'a> {
    /// Covers the volumes of the files, except those that only inactive services mount. Covers all volumes of the
    /// project if `is_all` is true, or it has no files.
    pub fn new(project: &'a Project, is_all: bool) -> Deletion<'a> {
        let is_active = |key: &&String| {
            let users = project.all.values().filter(|it| mounts(it, key));
            let users: Vec<&Value> = users.collect();
            users.is_empty() || users.iter().any(|it| project.is_active(it))
        };
        let keys = project.volume_keys().filter(|key| !project.is_external(key)).filter(is_active);
        let declared = keys.map(|key| (key.as_str(), project.volume_name(key)));
        let has_files = !project.directory.as_os_str().is_empty();
        Deletion { project, declared: (has_files && !is_all).then(|| declared.collect()) }
    }

    /// Returns whether the files declare a volume with this name that is not external.
    pub fn declares(&self, name: &str) -> bool {
        let project = self.project;
        project
            .volume_keys()
            .any(|key| !project.is_external(key) && project.volume_name(key) == name)
    }

    /// Returns why a volume is kept whose label names the project. `None`: it is deleted.
    pub fn keeps_volume(&self, volume: &NamedVolume) -> Option<&'static str> {
        let (name, project) = (volume.name(), self.project);
        let is_named =
            || self.declares(name) || project.all.keys().any(|it| project.is_own_volume(it, name));
        self.keeps(name)
            .or_else(|| (volume.label.is_renamed && !is_named()).then_some("was renamed"))
    }

    /// Returns why a volume of the project with this name is kept. `None`: the name is no reason.
    pub fn keeps(&self, name: &str) -> Option<&'static str> {
        let project = self.project;
        let mut external = project.volume_keys().filter(|key| project.is_external(key));
        let mut active = project.all.iter().filter(|(_, it)| project.is_active(it));
        if external.any(|key| project.volume_name(key) == name) {
            Some("is external")
        } else if project.is_volume_of_path(name) {
            Some("stands for a directory of the project")
        } else if External::before_abandonment(name).is_some() {
            Some("was abandoned")
        } else if self.covers("", Some(name)) || active.any(|it| project.is_own_volume(it.0, name))
        {
            None
        } else {
            Some("belongs to another file, profile or service")
        }
    }

    /// Returns whether a persistent volume of an earlier release is deleted. `labels`: those of its app, or `None` if
    /// they are unknown. Then a service of the files must have this app and volume.
    pub fn covers_volume(
        &self,
        id: &str,
        app: &PathId,
        labels: Option<&BTreeMap<String, String>>,
    ) -> bool {
        let (project, key) = (self.project, key_of(id));
        let is_ours = match labels {
            Some(labels) => labels.get(PROJECT) == Some(&project.name),
            None => project.all.iter().any(|(name, service)| {
                let mounts = service["volumes"].as_array().into_iter().flatten();
                let mut keys = mounts.filter_map(|mount| mount["source"].as_str());
                project.app_of(name) == app.as_str() && keys.any(|it| plain(it) == key)
            }),
        };
        let name = labels.and_then(|labels| recorded(labels, key));
        is_ours && self.covers(key, name.as_ref().map(|(_, name)| name.as_str()))
    }

    /// Returns whether a volume in the directory of the project is deleted. `name`: its name, if that was recorded.
    pub fn covers_directory(&self, path: &Path, name: Option<&str>) -> bool {
        self.covers(&last(path), name)
    }

    fn covers(&self, plain_key: &str, name: Option<&str>) -> bool {
        let is_same = |(key, declared): &(&str, String)| match name {
            Some(name) => name == declared,
            None => plain(key) == plain_key,
        };
        let declared = self.declared.as_ref();
        declared.is_none_or(|declared| declared.iter().any(is_same))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::project::VOLUMES;

    fn project(content: Value, profiles: &[&str]) -> Project {
        Project {
            name: "shop".to_owned(),
            directory: "/shop".into(),
            all: content["services"].as_object().unwrap().clone(),
            content: content.as_object().unwrap().clone(),
            profiles: profiles.iter().map(|it| (*it).to_owned()).collect(),
            ..Project::default()
        }
    }

    #[test]
    fn named_volumes_of_others_and_directories_are_kept() {
        let mounts = json!([{"type": "volume", "source": "idle"}]);
        let services = json!({"db": {}, "tool": {"profiles": ["p"], "volumes": mounts}});
        let volumes = json!({"a": {}, "b": {"name": "x"}, "c": {"external": true}, "idle": {}});
        let project = project(json!({"services": services, "volumes": volumes}), &[]);
        for (name, expected) in [
            ("shop_a", [true, true]),
            ("x", [true, true]),
            ("shop_db.2_data", [true, true]),
            ("shop_b", [false, true]),
            ("shop_idle", [false, true]),
            ("shop_tool.1_data", [false, true]),
            ("c", [false, false]),
            ("shop_.postgres", [false, false]),
            ("shop_a.abandoned-20270101-120000", [false, false]),
            ("shop_db.1_data.abandoned-20270101-120000", [false, false]),
        ] {
            let deletes = |is_all| Deletion::new(&project, is_all).keeps(name).is_none();
            assert_eq!([false, true].map(deletes), expected, "{name}");
        }
    }

    #[test]
    fn file_covers_only_the_volumes_that_it_declares() {
        let mounts = json!([{"type": "volume", "source": "a"}]);
        let file = |db: Value, a: Value| json!({"services": {"db": db}, "volumes": {"a": a}});
        let own = project(file(json!({"volumes": mounts}), Value::Null), &[]);
        let unused = project(file(json!({}), json!({})), &[]);
        let renamed = project(file(json!({"volumes": mounts}), json!({"name": "b"})), &[]);
        let profiled = file(json!({"volumes": mounts, "profiles": ["p"]}), json!({}));
        let (inactive, active) = (project(profiled.clone(), &[]), project(profiled, &["p"]));
        let other = project(json!({"services": {"tool": {}}}), &[]);
        let named = Project::named("shop", BTreeMap::new()).unwrap();

        let earlier = BTreeMap::from([(PROJECT.to_owned(), "shop".to_owned())]);
        let mut current = earlier.clone();
        current.insert(VOLUMES.to_owned(), json!({"a": "shop_a"}).to_string());
        let (app, by_hand) = ("/shop/db".parse().unwrap(), BTreeMap::new());
        // A current volume, one without a recorded name, and one with unknown labels.
        for (place, (project, is_all, expected)) in [
            (&own, false, [true, true, true]),
            (&unused, false, [true, true, false]),
            (&renamed, false, [false, true, true]),
            (&inactive, false, [false, false, false]),
            (&active, false, [true, true, true]),
            (&other, false, [false, false, false]),
            (&other, true, [true, true, false]),
            (&named, false, [true, true, false]),
        ]
        .into_iter()
        .enumerate()
        {
            let deletion = Deletion::new(project, is_all);
            let covers = |labels| deletion.covers_volume("shop_db.1.a-6b2c", &app, labels);
            let covered = [Some(&current), Some(&earlier), None].map(covers);
            assert_eq!(covered, expected, "{place}");
            assert!(!covers(Some(&by_hand)), "{place}");
            let directory = |name| deletion.covers_directory(Path::new("/data/shop/a"), name);
            let covered = [Some("shop_a"), None].map(directory);
            assert_eq!(covered, expected[..2], "{place}");
        }
    }
}
