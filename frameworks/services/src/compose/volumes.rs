//! Compares the volumes in a Compose file with those of the deployed project. Pure.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use small_code::Collect;
use types::Role;

use super::project::Project;
use super::{Files, Target};
use crate::app::App;
use crate::project::{SecondWriter, keys_by_name, plain};
use crate::scheduler::{VolumeOptions, claim_for};

/// Returns the names of the volumes that an app can write to.
fn written_by(app: &App) -> impl Iterator<Item = &String> {
    app.externals().filter(|(mount, _)| mount.mode != "RO").map(|(_, volume)| &volume.name)
}

impl Project {
    /// Describes the volumes of the services that are not selected. `existing`: the names of all volumes in the role.
    pub fn volume_options(
        &self,
        target: Target,
        files: &dyn Files,
        existing: &BTreeSet<String>,
    ) -> VolumeOptions {
        let selected = self.services().map(|(name, _)| name).collect_set();
        let others: Vec<(&String, &Value)> =
            self.all.iter().filter(|(name, _)| !selected.contains(name)).collect();
        let names = others.iter().flat_map(|it| self.names_in(it.1)).collect_set();
        // Only the mounts are converted, so that an error in another key does not drop the service.
        let only_mounts = |(name, it): &(&String, &Value)| {
            Some(((*name).clone(), json!({"image": "none", "volumes": it.get("volumes")?})))
        };
        let mut rest = self.clone();
        rest.content.insert("services".to_owned(), others.iter().filter_map(only_mounts).collect());
        let apps = rest.convert_valid(target, files, existing).0.apps;
        let mounted = claim_for(&Role::any(), &Vec::from_iter(&apps)).volumes;
        let (present, missing): (Vec<_>, _) =
            mounted.into_iter().partition(|it| existing.contains(&it.name));
        let present = present.into_iter().map(|it| it.name).collect_set();
        let is_used = |name: &&String| {
            names.contains(*name)
                || present.contains(*name)
                || others.iter().any(|(service, _)| self.is_own_volume(service, name))
        };
        let mut connected: Vec<BTreeSet<String>> = Vec::new();
        let shared_by = |app: &App| {
            let shared = app.externals().filter(|(_, volume)| !volume.is_per_instance());
            shared.map(|(_, volume)| volume.name.clone()).collect_set()
        };
        // These include the volumes of directories.
        let of_others = apps.iter().flat_map(shared_by).chain(names.clone()).collect_set();
        let declared = self.all.values().map(|service| self.names_in(service).collect_set());
        for mut own in declared.chain(apps.iter().map(shared_by)).filter(|_| !of_others.is_empty())
        {
            let joined: Vec<_> = connected.extract_if(.., |it| !it.is_disjoint(&own)).collect();
            own.extend(joined.into_iter().flatten());
            connected.push(own);
        }
        let connected =
            connected.into_iter().filter(|it| it.len() > 1 && !it.is_disjoint(&of_others));
        // A service of an inactive profile may get a new volume in place of one that looks unused now.
        let is_partial =
            !missing.is_empty() || others.iter().any(|(_, service)| self.is_active(service));
        VolumeOptions {
            retained: existing.iter().filter(is_used).cloned().collect(),
            missing,
            connected: connected.map(Vec::from_iter).collect(),
            declared: names.iter().cloned().collect(),
            is_partial,
            unselected: Some(
                others.iter().filter_map(|(name, _)| self.app_of(name).parse().ok()).collect(),
            ),
            written: apps.iter().flat_map(written_by).cloned().collect(),
            ..VolumeOptions::default()
        }
    }

    /// Returns the names of the named volumes of a service.
    fn names_in<'a>(&'a self, service: &'a Value) -> impl Iterator<Item = String> {
        let mounts = service["volumes"].as_array().into_iter().flatten();
        let keys =
            mounts.filter(|it| it["type"] == "volume").filter_map(|it| it["source"].as_str());
        keys.map(|key| self.volume_name(key))
    }

    /// Checks that a renamed service does not start beside its predecessor. `present`: the apps of the project on the
    /// cluster.
    ///
    /// # Errors
    /// Fails if a new app writes to a volume of one that the file does not contain.
    pub fn check_orphans(&self, apps: &[App], present: &[&App]) -> Result<(), SecondWriter> {
        let ids = present.iter().map(|it| &it.id).collect_set();
        let known = self.all.keys().map(|name| self.app_of(name)).collect_set();
        let orphans =
            present.iter().filter(|it| it.instances > 0 && !known.contains(it.id.as_str()));
        for orphan in orphans {
            let mut written: Vec<String> = written_by(orphan).cloned().collect();
            let persistent = orphan.data_volumes();
            for app in apps.iter().filter(|app| !ids.contains(&app.id)) {
                let earlier = keys_by_name(app).into_iter();
                let earlier =
                    earlier.filter(|(_, key)| persistent.iter().any(|it| it.name == plain(key)));
                written.extend(earlier.map(|(name, _)| name));
                if let Some(volume) = written_by(app).find(|it| written.contains(it)) {
                    let (orphan, service) = (orphan.id.clone(), app.id.clone());
                    return Err(SecondWriter { orphan, service, volume: volume.clone() });
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::path::Path;

    use super::*;
    use crate::compose::Request;

    /// A project whose only file has this text.
    struct OneFile(String);

    impl Files for OneFile {
        fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
            self.exists(path).then(|| self.0.clone().into()).ok_or(io::ErrorKind::NotFound.into())
        }

        fn exists(&self, path: &Path) -> bool {
            path == Path::new("/p/compose.yaml")
        }

        fn is_directory(&self, _: &Path) -> bool {
            false
        }
    }

    /// Returns the options for the service `db`. Each service has a list of mounts.
    fn options(mounts: &[(&str, &[&str])], existing: &[&str]) -> VolumeOptions {
        let service = |(name, mounts): &(&str, &[&str])| {
            (name.to_string(), json!({"image": "x", "volumes": mounts, "cpus": "invalid"}))
        };
        let services: Value = mounts.iter().map(service).collect();
        let file = json!({"services": services, "volumes": {"a": {}, "b": {}, "c": {}, "d": {}}});
        let (files, here) = (OneFile(file.to_string()), "/p".into());
        let mut project = Project::load(&Request { here, ..Request::default() }, &files).unwrap();
        project.select(&["db".to_owned()], true).unwrap();
        let existing = existing.iter().map(ToString::to_string).collect();
        project.volume_options(Target::default(), &files, &existing)
    }

    #[test]
    fn services_that_are_not_selected_keep_their_volumes_together() {
        let mounts: [(_, &[_]); 4] = [
            ("db", &["a:/a"]),
            ("backup", &["a:/a", "b:/b"]),
            ("web", &["b:/b", "c:/c"]),
            ("log", &["d:/d"]),
        ];
        let options = options(&mounts, &["p_b", "p_old", "p_web.2_tmp", "p_db.1_tmp", "q_d"]);
        assert_eq!(options.retained, ["p_b", "p_web.2_tmp"]);
        assert_eq!(options.connected, [["p_a", "p_b", "p_c"]]);
    }

    #[test]
    fn other_services_only_retain_the_directories_that_they_mount() {
        let mounts: [(_, &[_]); 2] =
            [("db", &["./new:/data"]), ("web", &["./logs:/logs", "./new:/backup:ro"])];
        let options = options(&mounts, &["p_.logs", "p_.old"]);
        assert_eq!(options.retained, ["p_.logs"]);
        assert_eq!(options.written, ["p_.logs"]);
        assert_eq!(options.connected, [["p_.logs", "p_.new"]]);
        let missing = options.missing.iter().map(|it| (it.name.as_str(), it.paths.join(" ")));
        assert_eq!(Vec::from_iter(missing), [("p_.new", "/backup".to_owned())]);
    }
}
