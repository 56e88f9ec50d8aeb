//! Named volumes of an app. They belong to its role, so any number of apps and tasks can mount them.

use serde::{Deserialize, Serialize};
use types::{VolumeMount, check_volume_name};

use super::{App, DataVolume, Flaw, Volume};

/// Part of a name that stands for the number of the instance.
const INSTANCE: &str = "{instance}";
/// Text between the former name of an abandoned volume and the time.
const ABANDONED: &str = ".abandoned-";

/// A named volume as an app mounts it: Marathon's `external`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
#[non_exhaustive]
pub struct External {
    /// Name in the role. With `{instance}` in it, each instance has a volume of its own.
    pub name: String,
    provider: Provider,
    /// Limit in MiB. `None`: no limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub size: Option<u64>,
    /// Directory of the volume that is mounted. `None`: the whole volume.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub subpath: Option<String>,
    /// True if an empty volume does not get the files of the image.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub no_copy: bool,
    /// True if a missing volume is an error, instead of being created.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub must_exist: bool,
    /// Digest of an upload that fills the whole volume once. `None`: the image fills it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub upload: Option<String>,
}

/// The only provider of external volumes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Provider {
    #[default]
    Tepui,
}

impl External {
    /// Returns a mount of a whole volume without a limit, which is created if it is missing.
    pub fn named(name: impl Into<String>) -> External {
        External { name: name.into(), ..External::default() }
    }

    /// Returns whether each instance has a volume of its own.
    pub fn is_per_instance(&self) -> bool {
        self.name.contains(INSTANCE)
    }

    /// Returns the name of the volume that the instance with this number mounts.
    pub fn name_for(&self, instance: u32) -> String {
        self.name.replace(INSTANCE, &instance.to_string())
    }

    /// Returns the former name of an abandoned volume. `None`: this is not the name of one.
    pub fn before_abandonment(name: &str) -> Option<&str> {
        Some(name.rsplit_once(ABANDONED)?.0)
    }

    /// Returns the name of an invalid field, with the reason.
    pub(crate) fn flaw(&self) -> Option<(&'static str, String)> {
        if let Err(error) = check_volume_name(&self.name_for(super::check::INSTANCES_MAX)) {
            return Some(("name", error.to_string()));
        }
        if self.size == Some(0) {
            return Some(("size", "expected 1 or more MiB".to_owned()));
        }
        let leaves = |path: &String| path.split('/').any(|part| part.is_empty() || part == "..");
        let text = "expected a relative path without `..`, such as logs/web";
        self.subpath.as_ref().is_some_and(leaves).then(|| ("subpath", text.to_owned()))
    }
}

impl App {
    /// Returns the mounts of named volumes.
    pub fn externals(&self) -> impl Iterator<Item = (&Volume, &External)> {
        self.volumes().iter().filter_map(|it| Some((it, it.external.as_ref()?)))
    }

    /// Returns whether instances mount named volumes.
    pub fn has_named_volumes(&self) -> bool {
        self.externals().next().is_some()
    }

    /// Returns the mounts of named volumes for the instance with this number.
    pub fn named_mounts(&self, instance: u32) -> Vec<VolumeMount> {
        let mount = |(volume, external): (&Volume, &External)| {
            let mut mount = VolumeMount::new(external.name_for(instance), &volume.container_path);
            mount.read_only = volume.mode == "RO";
            mount.subpath.clone_from(&external.subpath);
            mount.no_copy = external.no_copy;
            // The archive of the upload has this top directory.
            mount.fill_from = external.upload.as_ref().map(|_| format!("files.{}", external.name));
            mount
        };
        self.externals().map(mount).collect()
    }

    /// Prepares the app for a single task, which gets a directory of its sandbox in place of each volume of an
    /// instance. `is_all`: also in place of the volumes that instances share.
    pub fn leave_volumes_of_instances(&mut self, is_all: bool) {
        let Some(container) = &mut self.container else { return };
        for (place, volume) in container.volumes.iter_mut().enumerate() {
            let Some(left) = volume.external.take_if(|it| is_all || it.is_per_instance()) else {
                continue;
            };
            volume.host_path = Some(format!("volume.own.{place}"));
            if let Some(docker) = container.docker.as_mut().filter(|_| !left.no_copy) {
                let (key, value) = ("volume-copy".to_owned(), volume.container_path.clone());
                docker.parameters.push(super::Parameter { key, value });
            }
        }
    }

    /// Adds the mount of a task.
    pub(super) fn add_mount(&mut self, mount: VolumeMount) {
        let VolumeMount { name, path, read_only, subpath, no_copy, .. } = mount;
        self.add_external(External { subpath, no_copy, ..External::named(name) }, &path, read_only);
    }

    /// Replaces the first mount of a named volume by a persistent volume for each instance, which is at least as large
    /// as `like`.
    pub(crate) fn make_persistent(&mut self, name: &str, like: &DataVolume) {
        let volumes = &mut self.container_mut().volumes;
        let is_it = |it: &Volume| it.external.as_ref().is_some_and(|it| it.name == name);
        let Some(mount) = volumes.iter().position(is_it).map(|place| volumes.remove(place)) else {
            return;
        };
        let size_mib = like.size_mib.max(mount.external.and_then(|it| it.size).unwrap_or(0));
        self.add_data(&DataVolume { path: mount.container_path, size_mib, ..like.clone() });
        self.completes = self.completes.filter(|it| *it == super::Completes::Must);
    }

    /// Replaces a persistent volume by a named one.
    pub(crate) fn make_external(&mut self, volume: &DataVolume, named: External) {
        self.container_mut().volumes.retain(|it| match it.persistent {
            Some(_) => it.container_path != volume.name,
            None => it.host_path.as_ref() != Some(&volume.name),
        });
        self.add_external(named, &volume.path, false);
    }

    /// Mounts a named volume at `target`, and sets the strategies that apps with volumes need.
    pub fn add_external(&mut self, volume: External, target: &str, is_read_only: bool) {
        let mount = Volume { external: Some(volume), ..Volume::at(target, is_read_only) };
        self.container_mut().volumes.push(mount);
        *self = std::mem::take(self).with_data_strategies([false; 2]);
    }

    /// Returns the errors in the mounts of named volumes.
    pub(super) fn flaws_of_externals(&self) -> Vec<Flaw> {
        let flaw = |(place, volume): (usize, &Volume)| {
            let at = |field: &str| format!("/container/volumes({place})/{field}");
            let external = volume.external.as_ref()?;
            if volume.host_path.is_some() || volume.secret.is_some() || volume.persistent.is_some()
            {
                let text = "an external volume has no hostPath, secret or persistent";
                return Some(Flaw::new(at("external"), text));
            }
            if let Err(error) = VolumeMount::new("a", &volume.container_path).validate() {
                return Some(Flaw::new(at("containerPath"), error));
            }
            let (field, error) = external.flaw()?;
            Some(Flaw::new(at(&format!("external/{field}")), error))
        };
        self.volumes().iter().enumerate().filter_map(flaw).collect()
    }
}
