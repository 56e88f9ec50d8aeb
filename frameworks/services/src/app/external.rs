//! Named volumes of an app. They belong to its role, so any number of apps and tasks can mount them.

use serde::{Deserialize, Serialize};

use super::{App, Flaw, Volume};

/// Part of a name that stands for the number of the instance.
const INSTANCE: &str = "{instance}";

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

    /// Returns the name of an invalid field, with the reason.
    fn flaw(&self) -> Option<(&'static str, String)> {
        let name = self.name_for(super::check::INSTANCES_MAX);
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "_.-".contains(c);
        if !name.starts_with(|c: char| c.is_ascii_alphanumeric()) || !name.chars().all(is_plain) {
            let text = "expected a letter or digit, followed by letters, digits, `_`, `.` and `-`";
            return Some(("name", text.to_owned()));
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
            let (field, error) = external.flaw()?;
            Some(Flaw::new(at(&format!("external/{field}")), error))
        };
        self.volumes().iter().enumerate().filter_map(flaw).collect()
    }
}
