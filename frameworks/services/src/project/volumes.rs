//! The names that the volumes of a project get, and the keys by which earlier releases knew them. Pure.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use sha2::{Digest as _, Sha256};
use small_code::SortIndirect;

use super::{PROJECT, SERVICE, VOLUMES};
use crate::app::{App, External, Volume};
use crate::path::PathId;

/// Maximum number of characters for a path in the name of a volume.
const PATH_MAX: usize = 40;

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

/// Returns a path as part of a name. Different paths give different parts.
pub(crate) fn name_part(path: &Path) -> String {
    let names = path.iter().filter(|it| *it != "/").map(|it| it.to_string_lossy());
    let names: Vec<_> = names.collect();
    let joined = names.join("_");
    let is_plain = |it: &str| it.chars().all(|c| c.is_ascii_alphanumeric());
    if joined.len() <= PATH_MAX && names.iter().all(|it| is_plain(it)) {
        return joined;
    }
    let start: String = plain(&joined).chars().take(PATH_MAX).collect();
    let hash = Sha256::digest(names.join("/"));
    format!("{start}-{:02x}{:02x}{:02x}{:02x}", hash[0], hash[1], hash[2], hash[3])
}

/// Returns the volume of each instance of a service for a path in its container.
pub(crate) fn own_volume(project: &str, service: &str, target: &str) -> External {
    External::named(format!("{project}_{service}.{{instance}}_{}", name_part(Path::new(target))))
}

/// Returns the number of the instance that has a volume from [`own_volume`]. `None`: the name is of another kind.
pub(crate) fn instance_of(project: &str, service: &str, name: &str) -> Option<u32> {
    name.strip_prefix(&format!("{project}_{service}."))?.split_once('_')?.0.parse().ok()
}

/// Returns the innermost mount of an app that contains a path.
pub(crate) fn mount_around(app: &App, path: impl AsRef<Path>) -> Option<&Volume> {
    let around = app.volumes().iter().filter(|it| path.as_ref().starts_with(&it.container_path));
    around.max_by_key(|it| Path::new(&it.container_path).components().count())
}

/// Adds a volume for each instance at each `VOLUME` of the image of a service, unless the service writes to another
/// mount there. Has no effect on apps outside of projects.
pub fn add_image_volumes(app: &mut App, paths: &[String]) {
    let label = |name: &str| app.labels.get(name).cloned();
    let (Some(project), Some(service)) = (label(PROJECT), label(SERVICE)) else {
        return;
    };
    let mut paths: Vec<PathBuf> = paths.iter().map(|it| Path::new("/").join(it)).collect();
    paths.sort_indirect();
    for path in paths.iter().filter(|it| it.parent().is_some()) {
        let target = path.components().collect::<PathBuf>().display().to_string();
        let parameters = app.docker().into_iter().flat_map(|it| &it.parameters);
        let mut in_memory = parameters.filter(|it| it.key == "tmpfs");
        let is_in_memory =
            in_memory.any(|it| path.starts_with(it.value.split(':').next().unwrap_or_default()));
        // A further volume would hide the data that earlier releases have written to the outer mount.
        let is_mounted = mount_around(app, &target)
            .is_some_and(|it| it.mode != "RO" || Path::new(&it.container_path) == path);
        if !is_in_memory && !is_mounted {
            app.add_external(own_volume(&project, &service, &target), &target, false);
        }
    }
}

/// Returns the key of a volume as the name of a directory. Several keys can have the same.
pub(crate) fn plain(key: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || c == '-';
    key.replace(|c| !is_plain(c), "_")
}

/// Returns the key of a persistent volume, as [`plain`] simplifies it.
pub(crate) fn key_of(id: &str) -> &str {
    // An id ends with `.KEY-MARK`, also after the volume was given to another app.
    let end = id.rsplit_once('.').map_or(id, |(_, end)| end);
    end.rsplit_once('-').map_or(end, |(key, _)| key)
}

/// Returns the key and the name that the labels of an app have for a volume. `key`: as [`plain`] simplifies it.
pub(crate) fn recorded(labels: &BTreeMap<String, String>, key: &str) -> Option<(String, String)> {
    let names: BTreeMap<String, String> = serde_json::from_str(labels.get(VOLUMES)?).ok()?;
    names.into_iter().find(|it| plain(&it.0) == key)
}

/// Returns the name and the key of each named volume that an app of a project mounts, except for external ones.
pub(crate) fn keys_by_name(app: &App) -> Vec<(String, String)> {
    let names = app.labels.get(VOLUMES).and_then(|it| serde_json::from_str(it).ok());
    let names: BTreeMap<String, String> = names.unwrap_or_default();
    let is_mounted = |name: &str| app.externals().any(|(_, it)| it.name == name && !it.must_exist);
    names.into_iter().map(|(key, name)| (name, key)).filter(|it| is_mounted(&it.0)).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use serde_json::json;

    use super::*;
    use crate::app::read_app;

    #[test]
    fn different_paths_give_different_names() {
        let long = format!("/{}", "a".repeat(PATH_MAX));
        let paths =
            ["/a/b", "/a_b", "/a.b", "/a-b", "/ä/b", &format!("{long}1"), &format!("{long}2")];
        let names = paths.map(|path| own_volume("shop", "db", path));
        assert_eq!(names[0].name_for(2), "shop_db.2_a_b");
        assert!(names.iter().all(|it| it.flaw().is_none()));
        assert_eq!(names.iter().map(|it| &it.name).collect::<BTreeSet<_>>().len(), paths.len());
    }

    #[test]
    fn volume_of_the_image_is_added_where_the_service_has_no_writable_mount() {
        let docker =
            json!({"image": "db", "parameters": [{"key": "tmpfs", "value": "/run:size=1m"}]});
        let volumes = json!([
            {"containerPath": "/var/lib", "hostPath": "/srv"},
            {"containerPath": "/etc", "hostPath": "/etc", "mode": "RO"},
        ]);
        let app = json!({
            "id": "/shop/db", "labels": {PROJECT: "shop", SERVICE: "db"},
            "container": {"type": "MESOS", "docker": docker, "volumes": volumes},
        });
        let mut app = read_app(app, &PathId::root()).unwrap();
        let paths = ["/var/lib/db", "/run/db", "/etc", "/etc/db", "data/", "/data/log", "/"];
        add_image_volumes(&mut app, &paths.map(str::to_owned));
        let added: Vec<&str> = app.externals().map(|(it, _)| &*it.container_path).collect();
        assert_eq!(added, ["/data", "/etc/db"]);
        app.validate().unwrap();
    }
}
