//! Named volumes of a service, and those without a name.

use std::path::{Path, PathBuf};

use serde_json::Value;

use super::converting::Converter;
use super::earlier::name_file;
use super::findings::ignored;
use super::mounts::Mounts;
use super::project::Project;
use super::service::Service;
use super::values::{flag, mebibytes, text_of};
use crate::app::{External, Flaw, Volume};
use crate::project::{instance_of, mount_around, name_part, own_volume, plain};

/// Number of possible paths for the name of a volume above which the search ends.
const GUESSES_MAX: usize = 1024;

/// Returns the fields of the volume for a mount that its options set.
fn with_options(mut volume: External, mount: &Value, at: &str) -> Result<External, Flaw> {
    let options = &mount["volume"];
    if !options["nocopy"].is_null() {
        volume.no_copy = flag(&options["nocopy"], &format!("{at}/volume/nocopy"))?;
    }
    let subpath = text_of(&options["subpath"]).unwrap_or_default();
    let names = subpath.split('/').filter(|it| !["", "."].contains(it));
    let names: Vec<&str> = names.collect();
    if subpath.starts_with('/') || names.contains(&"..") {
        let text = "expected a relative path without `..`, such as logs/web";
        return Err(Flaw::new(format!("{at}/volume/subpath"), text));
    }
    volume.subpath = (!names.is_empty()).then(|| names.join("/"));
    Ok(volume)
}

impl Project {
    /// Returns the name of the volume that stands for a directory of the project. `path`: relative to the project.
    pub fn volume_of_path(&self, path: &Path) -> String {
        format!("{}_.{}", self.name, name_part(path))
    }

    /// Returns the relative path that a volume stands for. `None`: its name does not determine one.
    pub(super) fn path_of_volume(&self, name: &str) -> Option<PathBuf> {
        let part = name.strip_prefix(&format!("{}_.", self.name))?;
        // The name has lost the kind of each separator, but its hash tells which path is right.
        let mut words = part.rsplit_once('-').map_or(part, |it| it.0).split(['_', '-', '.']);
        let mut paths = vec![words.next()?.to_owned()];
        let separators = if part.contains('-') { &["/", "_", "-", "."][..] } else { &["/"] };
        for word in words {
            if paths.len() > GUESSES_MAX {
                return None;
            }
            let longer = paths.iter().flat_map(|path| separators.iter().map(move |it| (path, it)));
            paths = longer.map(|(path, separator)| format!("{path}{separator}{word}")).collect();
        }
        let mut paths = paths.into_iter().map(PathBuf::from);
        paths.find(|path| path.is_relative() && name_part(path) == part)
    }

    /// Returns whether a volume stands for a directory of the project.
    pub fn is_volume_of_path(&self, name: &str) -> bool {
        name.starts_with(&format!("{}_.", self.name))
    }

    /// Returns whether a volume is one without a name of an instance of a service.
    pub(super) fn is_own_volume(&self, service: &str, name: &str) -> bool {
        instance_of(&self.name, service, name).is_some()
    }

    /// Returns the keys in `volumes` of the file.
    pub(super) fn volume_keys(&self) -> impl Iterator<Item = &String> {
        let volumes = self.content.get("volumes").and_then(Value::as_object);
        volumes.into_iter().flat_map(|it| it.keys())
    }

    /// Returns whether the volume with this key is `external`.
    pub(super) fn is_external(&self, key: &str) -> bool {
        let external = self.content.get("volumes").map(|it| &it[key]["external"]);
        external.is_some_and(|it| it.is_object() || flag(it, "").unwrap_or(false))
    }

    /// Returns the name that Docker gives to the volume with this key.
    pub(super) fn volume_name(&self, key: &str) -> String {
        let volume = self.content.get("volumes").map_or(&Value::Null, |it| &it[key]);
        // Earlier formats have the name inside `external`.
        let name = text_of(&volume["name"]).or_else(|| text_of(&volume["external"]["name"]));
        match name.filter(|name| !name.is_empty()) {
            Some(name) => name,
            None if self.is_external(key) => key.to_owned(),
            None => format!("{}_{key}", self.name),
        }
    }
}

impl Converter<'_> {
    /// Adds the mount of the volume with this key.
    ///
    /// # Errors
    /// Fails if the file does not define the volume, or has an invalid option for it.
    pub(super) fn add_named(
        &mut self,
        mounts: &mut Mounts,
        key: &str,
        mount: &Value,
        at: &str,
    ) -> Result<(), Flaw> {
        let target = text_of(&mount["target"]).unwrap_or_default();
        let is_read_only = mount["read_only"] == true;
        let mut volume = with_options(External::named(self.project.volume_name(key)), mount, at)?;
        volume.size = self.size_of(key, at)?;
        let external = self.top("volumes", key).map(|it| &it["external"]);
        if let Some(external) = external.filter(|it| !it.is_null() && !it.is_object()) {
            flag(external, &format!("/volumes/{key}/external"))?;
        }
        volume.must_exist = self.project.is_external(key);
        if volume.must_exist && volume.size.take().is_some() {
            let text = "an external volume keeps its size: `tepui volumes NAME --size` changes it";
            self.findings.warnings.push(ignored(&format!("/volumes/{key}/driver_opts"), text));
        }
        if let Some((_, error)) = volume.flaw() {
            return Err(Flaw::new(format!("/volumes/{key}/name"), error));
        }
        mounts.names.insert(key.to_owned(), volume.name.clone());
        let Some(directory) = self.earlier_directory(key, &volume, at)? else {
            mounts.app.add_external(volume, &target, is_read_only);
            return Ok(());
        };
        if volume.size.is_some() {
            let text = "the volume is a directory of this machine, without a limit";
            self.findings.warnings.push(ignored(at, text));
        }
        let path = volume.subpath.map_or(directory.clone(), |inner| directory.join(inner));
        self.directories.extend((!self.files.exists(&path)).then(|| path.clone()));
        mounts.add_path(&path, &target, is_read_only);
        mounts.writes_directory |= !is_read_only;
        mounts.parameters.extend((!volume.no_copy).then_some(("volume-copy", target)));
        Ok(())
    }

    /// Adds a volume without a name, after all other volumes and directories. `place`: its index in the mounts of the
    /// service.
    ///
    /// # Errors
    /// Fails if it has an invalid option.
    pub(super) fn add_anonymous(
        &mut self,
        mounts: &mut Mounts,
        service: Service<'_>,
        place: usize,
        mount: &Value,
    ) -> Result<(), Flaw> {
        let at = service.at(&format!("volumes({place})"));
        let target = text_of(&mount["target"]).unwrap_or_default();
        let is_read_only = mount["read_only"] == true;
        let volume = own_volume(&self.project.name, service.name, &target);
        let volume = with_options(volume, mount, &at)?;
        let is_directory = |it: &Volume| {
            it.external.as_ref().is_none_or(|it| self.project.is_volume_of_path(&it.name))
        };
        if !mount_around(&mounts.app, &target).is_some_and(is_directory) {
            mounts.app.add_external(volume, &target, is_read_only);
            return Ok(());
        }
        let text = format!(
            "{target} gets the files of the image at each start, also after `stop`, `restart` and updates: give the volume a \
             name to keep changes"
        );
        self.findings.warnings.push(Flaw::new(&at, text));
        // A directory in the sandbox. No persistent volume has a dot in its name.
        mounts.add_path(Path::new(&format!("volume.{place}")), &target, is_read_only);
        mounts.parameters.extend((!volume.no_copy).then_some(("volume-copy", target)));
        Ok(())
    }

    /// Returns the directory of this machine in which an earlier release has stored a volume. `None`: there is none.
    ///
    /// # Errors
    /// Fails if there is one, and the service may run on another machine, or if another key would use it, too.
    fn earlier_directory(
        &self,
        key: &str,
        volume: &External,
        at: &str,
    ) -> Result<Option<PathBuf>, Flaw> {
        let directory = self.project.volumes_directory().map(|it| it.join(plain(key)));
        let Some(directory) = directory.filter(|it| !volume.must_exist && self.files.exists(it))
        else {
            return Ok(None);
        };
        let recorded = self.files.read(&name_file(&directory)).unwrap_or_default();
        if !recorded.is_empty() && recorded != volume.name.as_bytes() {
            return Ok(None);
        }
        let shown = directory.display();
        let mut others = self.project.volume_keys().filter(|_| recorded.is_empty());
        let text = match others.find(|it| *it != key && plain(it) == plain(key)) {
            Some(other) => {
                format!("{other} would be the directory {shown}, too: rename one of them")
            }
            None if self.target.is_local => return Ok(Some(directory)),
            None => format!(
                "the files of the volume {key} are in {shown} on this machine, and the service may run elsewhere: remove them, or \
                 use a cluster on this machine"
            ),
        };
        Err(Flaw::new(at, text))
    }

    /// Returns the size of a volume in MiB. `None`: the file sets none.
    ///
    /// # Errors
    /// Fails if the file does not define the volume, or sets options that are not supported.
    fn size_of(&mut self, name: &str, at: &str) -> Result<Option<u64>, Flaw> {
        let Some(volume) = self.top("volumes", name).cloned() else {
            let text =
                format!("there is no volume {name}: add it to `volumes` at the end of the file");
            return Err(Flaw::new(at, text));
        };
        let driver = volume.get("driver").and_then(text_of).unwrap_or_default();
        if !["", "local", "default"].contains(&driver.as_str()) {
            let text = "drivers of Docker are not supported: remove it, or mount the directory on the machines and use its path";
            return Err(Flaw::new(format!("/volumes/{name}/driver"), text));
        }
        let mut size = None;
        let options = volume.get("driver_opts").and_then(Value::as_object);
        for (option, value) in options.into_iter().flatten() {
            let at = format!("/volumes/{name}/driver_opts/{option}");
            match option.as_str() {
                "size" => size = Some(mebibytes(value, &at)?.ceil().max(1.0) as u64),
                "type" | "o" | "device" => {
                    let text = "mount the file system on the machines, and use its path in place of the volume";
                    return Err(Flaw::new(at, text));
                }
                _ => self.findings.warnings.push(ignored(&at, "volumes only have a `size`")),
            }
        }
        Ok(size)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn path_is_found_from_the_name_of_its_volume() {
        let project = Project { name: "shop".to_owned(), ..Project::default() };
        for path in ["", "d/pg", "d/pg_data", ".state/pg-16/x"].map(Path::new) {
            assert_eq!(project.path_of_volume(&project.volume_of_path(path)).unwrap(), path);
        }
        assert_eq!(project.path_of_volume("shop_data"), None);
    }
}
