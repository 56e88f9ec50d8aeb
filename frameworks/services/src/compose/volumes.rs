//! Compares the volumes in a Compose file with those of the deployed project. Pure.

use std::collections::BTreeSet;

use serde_json::Value;

use super::earlier::{keys_by_name, plain};
use super::project::Project;
use crate::app::App;
use crate::path::PathId;
use crate::scheduler::VolumeOptions;

/// A service that the file no longer contains writes to the volume of a new one.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "{orphan} is not in the file, but still runs with the volume {volume}, which {service} would write to, too: add \
     --remove-orphans, which ends {orphan} first"
)]
#[non_exhaustive]
pub struct SecondWriter {
    /// The app that the file does not contain.
    pub orphan: PathId,
    /// The new app.
    pub service: PathId,
    /// Name of the volume.
    pub volume: String,
}

/// Returns the names of the volumes that an app can write to.
fn written_by(app: &App) -> impl Iterator<Item = &String> {
    app.externals().filter(|(mount, _)| mount.mode != "RO").map(|(_, volume)| &volume.name)
}

impl Project {
    /// Describes the volumes of the services that are not selected. `existing`: the names of all volumes in the role.
    pub fn volume_options<'a>(&self, existing: impl Iterator<Item = &'a str>) -> VolumeOptions {
        let selected: BTreeSet<&String> = self.services().map(|(name, _)| name).collect();
        let others: Vec<(&String, &Value)> =
            self.all.iter().filter(|(name, _)| !selected.contains(name)).collect();
        let names: BTreeSet<String> = others.iter().flat_map(|it| self.names_in(it.1)).collect();
        let mut mounts = others.iter().filter_map(|(_, it)| it["volumes"].as_array()).flatten();
        let has_directories = mounts.any(|it| it["type"] == "bind");
        let is_used = |name: &&str| {
            names.contains(*name)
                || has_directories && self.is_volume_of_path(name)
                || others.iter().any(|(service, _)| self.is_own_volume(service, name))
        };
        let mut connected: Vec<BTreeSet<String>> = Vec::new();
        for service in self.all.values().filter(|_| !names.is_empty()) {
            let mut own: BTreeSet<String> = self.names_in(service).collect();
            let joined: Vec<_> = connected.extract_if(.., |it| !it.is_disjoint(&own)).collect();
            own.extend(joined.into_iter().flatten());
            connected.push(own);
        }
        let connected = connected.into_iter().filter(|it| it.len() > 1 && !it.is_disjoint(&names));
        VolumeOptions {
            retained: existing.filter(is_used).map(str::to_owned).collect(),
            connected: connected.map(Vec::from_iter).collect(),
            declared: names.iter().cloned().collect(),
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

    /// Checks that a renamed service does not start beside its predecessor. `present`: the apps of the project on the cluster.
    ///
    /// # Errors
    /// Fails if a new app writes to a volume of one that the file does not contain.
    pub fn check_orphans(&self, apps: &[App], present: &[&App]) -> Result<(), SecondWriter> {
        let ids: BTreeSet<&PathId> = present.iter().map(|it| &it.id).collect();
        let known: BTreeSet<String> = self.all.keys().map(|name| self.app_of(name)).collect();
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
    use serde_json::json;

    use super::*;

    #[test]
    fn services_that_are_not_selected_keep_their_volumes_together() {
        let service = |keys: &[&str]| {
            let mounts = keys.iter().map(|key| json!({"type": "volume", "source": key}));
            json!({"volumes": mounts.collect::<Vec<_>>()})
        };
        let all = json!({
            "db": service(&["a"]), "backup": service(&["a", "b"]), "web": service(&["b", "c"]), "log": service(&["d"]),
        });
        let project = Project {
            name: "p".to_owned(),
            content: json!({"services": {"db": all["db"]}}).as_object().unwrap().clone(),
            all: all.as_object().unwrap().clone(),
            ..Project::default()
        };
        let existing = ["p_b", "p_old", "p_web.2_tmp", "p_db.1_tmp", "q_d"];
        let options = project.volume_options(existing.into_iter());
        assert_eq!(options.retained, ["p_b", "p_web.2_tmp"]);
        assert_eq!(options.connected, [["p_a", "p_b", "p_c"]]);
    }
}
