//! Decides whether the named volumes of a file are those that have the data of its project. Pure.
//!
//! In the file, a volume belongs to the project. On the cluster, it is a persistent volume of one app, or a directory of
//! this machine. So some changes of the file would start a service with an empty volume, or with that of another name.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use serde_json::json;

use super::converting::id_of;
use super::{PROJECT, VOLUMES};
use crate::app::App;
use crate::path::PathId;

/// A named volume as one service mounts it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct NamedVolume {
    /// Key in `volumes` of the file.
    pub key: String,
    /// Its `name`, by default `PROJECT_KEY`. Identifies the data, as in Docker.
    pub name: String,
    /// Name of the service.
    pub service: String,
    /// Its directory on this machine. `None`: it is a persistent volume of the app.
    pub directory: Option<PathBuf>,
}

/// The volumes that exist for all projects.
#[derive(Debug, Clone, Default)]
pub struct Existing {
    volumes: Vec<Persistent>,
    /// Directories of volumes on this machine, with their names. `None`: an earlier version has created it.
    directories: BTreeMap<PathBuf, Option<String>>,
    /// Paths that the present apps of the project mount.
    mounted: Vec<PathBuf>,
    /// Volumes that the services of the file mount.
    wanted: Vec<NamedVolume>,
}

/// A persistent volume of an app.
#[derive(Debug, Clone)]
struct Persistent {
    id: String,
    app: PathId,
    /// Its key, as [`plain`] simplifies it.
    plain: String,
    /// Its key and its name. `None`: an earlier version has created it, or its app is forgotten.
    recorded: Option<(String, String)>,
    project: Option<String>,
}

/// The reason why a file cannot be applied.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum VolumeConflict {
    /// The volume has another `name` than before.
    #[error(
        "the volume {key} has the data of {before}, and cannot change to {now}: set `name: {before}` to keep using it, start \
         another project with -p for {now}, or delete all volumes of the project with `tepui compose down -v --remove-orphans`"
    )]
    OtherName {
        /// Key of the volume.
        key: String,
        /// Name of the existing data.
        before: String,
        /// Name in the file.
        now: String,
    },
    /// The data of this name has another key.
    #[error("the data of the volume {name} has the key {before}: call it that instead of {key}")]
    OtherKey {
        /// Name of the volume.
        name: String,
        /// Key of the existing data.
        before: String,
        /// Key in the file.
        key: String,
    },
    /// Another project has a volume of this name.
    #[error(
        "the volume {name} belongs to the project {project}, and projects cannot share volumes: give {key} another `name`, \
         and copy the files with `tepui compose cp`, which loses their owners"
    )]
    OtherProject {
        /// Key of the volume.
        key: String,
        /// Its name.
        name: String,
        /// The project that has it.
        project: String,
    },
    /// Another app has the data, such as that of a renamed service.
    #[error(
        "{service} would start with an empty volume {key}, because its data belongs to {owner}. If {owner} still exists, end it \
         with `tepui services remove {owner} --keep-volumes`. Then give its volumes to {service} with {}, or delete them with \
         `tepui services remove {owner} --delete-volumes`",
        reattaching(.ids, .app)
    )]
    OtherService {
        /// Key of the volume.
        key: String,
        /// The service that mounts it.
        service: String,
        /// Id of its app.
        app: String,
        /// The app that has the data.
        owner: PathId,
        /// Ids of the volume, one for each instance.
        ids: Vec<String>,
    },
    /// Another app has the data, and the volume cannot be reattached: that would move or replace other volumes, too.
    #[error(
        "{service} would start with an empty volume {key}, because its data belongs to {owner}, and the volumes of a service \
         only move together. Copy the files instead: leave {key} with {from}, give {service} a volume with another key, run \
         `up`, and then `tepui compose exec -T {from} tar -C PATH -cf - . | tepui compose exec -T {service} tar -C PATH -xf -`. \
         Run by root, tar keeps the owners of the files. `tepui compose cp` loses them",
        from = last(Path::new(.owner.as_str()))
    )]
    Inseparable {
        /// Key of the volume.
        key: String,
        /// The service that mounts it.
        service: String,
        /// The app that has the data.
        owner: PathId,
    },
    /// A persistent volume has the data, and the file needs a directory.
    #[error(
        "the volume {key} has its data in a volume of {owner} alone, and would become the directory {}, because several \
         services mount it or one of them is awaited to end. To keep the data, undo that change. To move it, run the former \
         file, save the files with `tepui compose exec -T SERVICE tar -C PATH -cf - . > FILE`, delete all volumes of {owner} with \
         `tepui services remove {owner} --delete-volumes`, and after `up` restore the files with `tepui compose exec -T SERVICE \
         tar -C PATH -xf - < FILE`. Run by root, tar keeps their owners. `tepui compose cp` loses them. If that directory is \
         left from another cluster, remove it",
        directory.display()
    )]
    BecomesDirectory {
        /// Key of the volume.
        key: String,
        /// The app that has the data.
        owner: PathId,
        /// The directory that the file needs.
        directory: PathBuf,
    },
    /// Running services have the data in the home directory of another user.
    #[error(
        "the data of the volume {key} is in {}, and this command would use another place: run it as the user who started the \
         project, with the same HOME and XDG_DATA_HOME",
        directory.display()
    )]
    OtherDirectory {
        /// Key of the volume.
        key: String,
        /// The directory with the data.
        directory: PathBuf,
    },
}

fn reattaching(ids: &[String], app: &str) -> String {
    let command = |id| format!("`tepui services reattach {id} --to={app}`");
    ids.iter().map(command).collect::<Vec<_>>().join(" and ")
}

/// Returns the key of a volume as the name of a directory. Several keys can have the same.
pub(super) fn plain(key: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || c == '-';
    key.replace(|c| !is_plain(c), "_")
}

/// Returns the last component of a path.
pub(super) fn last(path: &Path) -> String {
    let last = path.file_name().unwrap_or_default();
    last.to_string_lossy().into_owned()
}

/// Returns the key of a persistent volume, as [`plain`] simplifies it.
pub(super) fn key_of(id: &str) -> &str {
    // An id ends with `.KEY-MARK`, also after the volume was given to another app.
    let end = id.rsplit_once('.').map_or(id, |(_, end)| end);
    end.rsplit_once('-').map_or(end, |(key, _)| key)
}

/// Returns the key and the name that the labels of an app have for a volume. `key`: as [`plain`] simplifies it.
pub(super) fn recorded(labels: &BTreeMap<String, String>, key: &str) -> Option<(String, String)> {
    let names: BTreeMap<String, String> = serde_json::from_str(labels.get(VOLUMES)?).ok()?;
    names.into_iter().find(|it| plain(&it.0) == key)
}

impl Existing {
    /// Adds a persistent volume that an app uses, or would use again. `labels`: those of the last definition of the app.
    pub fn add_volume(&mut self, id: &str, app: &PathId, labels: &BTreeMap<String, String>) {
        let key = key_of(id);
        self.volumes.push(Persistent {
            id: id.to_owned(),
            app: app.clone(),
            plain: key.to_owned(),
            recorded: recorded(labels, key),
            project: labels.get(PROJECT).cloned(),
        });
    }

    /// Adds the directory of a volume on this machine. `name`: the name of the volume, if it was recorded.
    pub fn add_directory(&mut self, path: PathBuf, name: Option<String>) {
        self.directories.insert(path, name);
    }

    /// Adds a path that a present app of the project mounts.
    pub fn add_mounted(&mut self, path: PathBuf) {
        self.mounted.push(path);
    }

    /// Adds a volume that a service of the file mounts.
    pub fn add_wanted(&mut self, volume: NamedVolume) {
        self.wanted.push(volume);
    }

    /// Adds the names of the volumes that an app has, but no longer mounts, to its labels. Only its last definition records
    /// them.
    pub fn keep_names(&self, app: &mut App) {
        let names = app.labels.get(VOLUMES);
        let names = names.and_then(|it| serde_json::from_str(it).ok());
        let mut names: BTreeMap<String, String> = names.unwrap_or_default();
        let mounted = names.len();
        let volumes = self.volumes.iter();
        for volume in volumes.filter(|it| app.id == it.app) {
            if !names.keys().any(|key| plain(key) == volume.plain) {
                names.extend(volume.recorded.clone());
            }
        }
        if names.len() > mounted {
            app.labels.insert(VOLUMES.to_owned(), json!(names).to_string());
        }
    }

    /// Returns whether a service mounts all volumes of `owner`, and its app has none that these would replace.
    fn can_reattach(&self, owner: &PathId, service: &str, app: &str) -> bool {
        let is_mounted = |volume: &Persistent| {
            let mut wanted = self.wanted.iter();
            wanted.any(|it| it.service == service && plain(&it.key) == volume.plain)
        };
        let mut volumes = self.volumes.iter();
        volumes.all(|it| it.app.as_str() != app && (it.app != *owner || is_mounted(it)))
    }

    /// Checks that a volume of a project gets the data that exists for it, and no other.
    ///
    /// # Errors
    /// Fails if the service would start with an empty volume although it has data, or with the data of another name.
    pub fn check(&self, project: &str, wanted: &NamedVolume) -> Result<(), VolumeConflict> {
        let group = format!("/{}", id_of(project));
        let app = format!("{group}/{}", id_of(&wanted.service));
        let (key, own) = (wanted.key.clone(), plain(&wanted.key));
        let volumes = self.volumes.iter();
        let (ours, others): (Vec<_>, Vec<_>) =
            volumes.partition(|it| it.app.parent().as_str() == group);
        let is_own = |it: &&&Persistent| it.app.as_str() == app && it.plain == own;
        let persistent = ours.iter().find(is_own);
        // The outer `None`: the volume is new.
        let present = match &wanted.directory {
            Some(path) => self.directories.get(path).cloned(),
            None => persistent.map(|it| it.recorded.clone().map(|(_, name)| name)),
        };
        let is_new = present.is_none();
        if let Some(before) = present.flatten().filter(|name| *name != wanted.name) {
            let now = wanted.name.clone();
            return Err(VolumeConflict::OtherName { key, before, now });
        }
        if !is_new && wanted.directory.is_none() {
            return Ok(());
        }
        let has_name = |it: &Persistent| it.recorded.as_ref().map(|it| it.1 == wanted.name);
        let is_same = |it: &&&Persistent| has_name(it).unwrap_or(it.plain == own);
        if let Some(found) = ours.iter().find(is_same).or(persistent) {
            let owner = found.app.clone();
            return Err(match (&wanted.directory, found.recorded.clone()) {
                (Some(directory), _) => {
                    VolumeConflict::BecomesDirectory { key, owner, directory: directory.clone() }
                }
                (None, Some((before, name))) if found.plain != own => {
                    VolumeConflict::OtherKey { name, before, key }
                }
                (None, _) if !self.can_reattach(&owner, &wanted.service, &app) => {
                    VolumeConflict::Inseparable { key, service: wanted.service.clone(), owner }
                }
                (None, _) => {
                    let all = ours.iter().filter(is_same).filter(|it| it.app == owner);
                    VolumeConflict::OtherService {
                        key,
                        service: wanted.service.clone(),
                        app,
                        ids: all.map(|it| it.id.clone()).collect(),
                        owner,
                    }
                }
            });
        }
        let end = Path::new("tepui/compose").join(project).join(&own);
        let mut mounted = self.mounted.iter();
        let is_other =
            |path: &&PathBuf| path.ends_with(&end) && wanted.directory.as_ref() != Some(*path);
        if let Some(directory) = mounted.find(is_other).cloned() {
            return Err(VolumeConflict::OtherDirectory { key, directory });
        }
        if !is_new {
            return Ok(());
        }
        let name = wanted.name.clone();
        let mut directories = self.directories.iter();
        let directory = directories.find(|(_, it)| it.as_ref() == Some(&name));
        let other = match directory {
            Some((path, _)) if path.parent().is_some_and(|it| last(it) == project) => {
                let before = last(path);
                return Err(VolumeConflict::OtherKey { name, before, key });
            }
            Some((path, _)) => path.parent().map(last),
            None => {
                let found = others.iter().find(|it| has_name(it) == Some(true));
                found.and_then(|it| it.project.clone())
            }
        };
        match other {
            Some(project) => Err(VolumeConflict::OtherProject { key, name, project }),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOME: &str = "/home/a/tepui/compose";

    /// Returns the volume `data` of an app. `name`: `None` for one of an earlier version.
    fn persistent(app: &str, name: Option<&str>) -> Existing {
        let app: PathId = app.parse().unwrap();
        let mut labels = BTreeMap::from([(PROJECT.to_owned(), app.parent().joined(""))]);
        labels.extend(name.map(|name| (VOLUMES.to_owned(), json!({"data": name}).to_string())));
        let mut existing = Existing::default();
        for slot in 1..=2 {
            let id = format!("{}.{slot}.data-6b2c", app.joined("_"));
            existing.add_volume(&id, &app, &labels);
        }
        existing
    }

    fn directory(below: &str, name: Option<&str>) -> Existing {
        let mut existing = Existing::default();
        existing.add_directory(Path::new(HOME).join(below), name.map(str::to_owned));
        existing
    }

    /// Checks a volume of the project shop, given as service, key and name. Returns the error, or an empty text.
    fn check(existing: &Existing, [service, key, name]: [&str; 3], is_directory: bool) -> String {
        let wanted = NamedVolume {
            key: key.to_owned(),
            name: name.to_owned(),
            service: service.to_owned(),
            directory: is_directory.then(|| Path::new(HOME).join("shop").join(plain(key))),
        };
        let mut existing = existing.clone();
        existing.add_wanted(wanted.clone());
        let error = existing.check("shop", &wanted).err();
        error.map(|error| error.to_string()).unwrap_or_default()
    }

    #[test]
    fn volumes_get_their_own_data_or_are_refused() {
        let db = persistent("/shop/db", Some("x"));
        let earlier = persistent("/shop/db", None);
        let blog = persistent("/blog/db", Some("x"));
        let common = directory("shop/data", Some("x"));
        let mut elsewhere = Existing::default();
        elsewhere.add_mounted("/home/b/tepui/compose/shop/data".into());
        let both = "reattach shop_db.1.data-6b2c --to=/shop/my-sql` and `tepui services reattach shop_db.2";
        for (existing, wanted, is_directory, expected) in [
            (&db, ["db", "data", "x"], false, ""),
            (&db, ["DB", "data", "x"], false, ""),
            (&db, ["db", "data", "y"], false, "set `name: x`"),
            (&db, ["db", "files", "x"], false, "has the key data"),
            (&db, ["my_sql", "data", "x"], false, both),
            (&db, ["my_sql", "files", "x"], false, "has the key data"),
            (&db, ["my_sql", "data", "y"], false, ""),
            (&db, ["web", "files", "y"], false, ""),
            (&db, ["db", "data", "x"], true, "/shop/db alone"),
            (&db, ["backup", "data", "x"], true, "/shop/db alone"),
            (&earlier, ["db", "data", "y"], false, ""),
            (&earlier, ["my_sql", "data", "y"], false, both),
            (&earlier, ["db", "data", "y"], true, "/shop/db alone"),
            (&blog, ["db", "data", "y"], false, ""),
            (&blog, ["db", "data", "x"], false, "the project blog"),
            (&blog, ["db", "data", "x"], true, "the project blog"),
            (&common, ["web", "data", "x"], true, ""),
            (&common, ["web", "data", "y"], true, "set `name: x`"),
            (&common, ["web", "files", "x"], true, "has the key data"),
            (&common, ["web", "files", "x"], false, "has the key data"),
            (&directory("shop/data", None), ["web", "data", "y"], true, ""),
            (&directory("blog/a", Some("x")), ["web", "data", "x"], false, "the project blog"),
            (&elsewhere, ["web", "data", "x"], true, "/home/b/"),
            (&elsewhere, ["web", "data", "x"], false, "/home/b/"),
        ] {
            let error = check(existing, wanted, is_directory);
            let is_right = error.contains(expected) && error.is_empty() == expected.is_empty();
            assert!(is_right, "{wanted:?}, {is_directory}: {error:?}");
        }
    }

    #[test]
    fn names_outlast_a_definition_without_the_mount() {
        let read = |json| serde_json::from_value::<App>(json).unwrap();
        let mut app = read(json!({"id": "/shop/db", "labels": {PROJECT: "shop"}}));
        persistent("/shop/db", Some("x")).keep_names(&mut app);
        let labels = app.labels;
        let mut later = Existing::default();
        later.add_volume("shop_db.1.data-6b2c", &"/shop/db".parse().unwrap(), &labels);
        assert!(check(&later, ["db", "data", "y"], false).contains("set `name: x`"));
        assert!(check(&later, ["pg", "data", "x"], false).contains("reattach"));
        assert_eq!(check(&later, ["db", "data", "x"], false), "");
        let mut other = read(json!({"id": "/shop/web"}));
        later.keep_names(&mut other);
        assert!(other.labels.is_empty());
    }

    #[test]
    fn one_of_several_volumes_is_copied_instead_of_reattached() {
        for app in ["db", "pg"] {
            let mut existing = persistent("/shop/db", Some("x"));
            let (id, app) = (format!("shop_{app}.1.logs-6b2c"), format!("/shop/{app}"));
            existing.add_volume(&id, &app.parse().unwrap(), &BTreeMap::new());
            let error = check(&existing, ["pg", "data", "x"], false);
            assert!(error.contains("exec -T db tar") && !error.contains("reattach"));
        }
        let mut existing = persistent("/shop/db", Some("x"));
        let db = "/shop/db".parse().unwrap();
        existing.add_volume("shop_db.1.logs-6b2c", &db, &BTreeMap::new());
        existing.add_wanted(NamedVolume {
            key: "logs".to_owned(),
            name: "y".to_owned(),
            service: "pg".to_owned(),
            directory: None,
        });
        assert!(check(&existing, ["pg", "data", "x"], false).contains("reattach"));
    }

    #[test]
    fn reattached_volume_belongs_to_its_new_app() {
        let mut existing = Existing::default();
        let app = "/shop/postgres".parse().unwrap();
        existing.add_volume("shop_db.v2.1.pg-data-6b2c", &app, &BTreeMap::new());
        assert_eq!(check(&existing, ["postgres", "pg-data", "x"], false), "");
        let error = check(&existing, ["db.v2", "pg-data", "x"], false);
        assert!(error.contains("belongs to /shop/postgres"), "{error}");
    }
}
