//! Files and directories that a service mounts, and its secrets and configs.

use std::path::{Path, PathBuf};

use serde_json::Value;

use super::converting::{Converter, StoredFile};
use super::mounts::Mounts;
use super::service::Service;
use super::stored_files::name_of;
use super::values::{flag, text, text_of};
use crate::app::{Flaw, Volume};

/// Maximum size of a file that is copied to the cluster, in bytes: that of a secret.
const FILE_MAX: usize = 64 << 10;
/// Maximum number of files in a directory that is copied.
const FILES_MAX: usize = 50;
/// Directory of secrets in containers.
const SECRETS: &str = "/run/secrets";

impl Mounts {
    /// Adds a secret of the cluster as a file.
    fn add_file(&mut self, secret: &str, path: &str) {
        let secret = Some(self.app.secret_entry(secret));
        self.app.container_mut().volumes.push(Volume { secret, ..Volume::at(path, true) });
    }
}

impl Converter<'_> {
    /// Adds the secrets and configs of a service.
    pub(super) fn add_secrets(
        &mut self,
        mounts: &mut Mounts,
        service: Service<'_>,
    ) -> Result<(), Flaw> {
        for (key, directory) in [("secrets", SECRETS), ("configs", "")] {
            let references = service.get(key).and_then(Value::as_array);
            for (place, reference) in references.into_iter().flatten().enumerate() {
                let at = service.at(&format!("{key}({place})"));
                let source = text(reference.get("source").unwrap_or(&Value::Null), &at)?;
                let target = reference.get("target").and_then(text_of);
                let target = target.unwrap_or_else(|| source.clone());
                let target = match target.starts_with('/') {
                    true => target,
                    false => format!("{directory}/{target}"),
                };
                if let Some(path) = self.large_file(key, &source) {
                    mounts.add_path(&path, &target, true);
                    continue;
                }
                let secret = self.secret(key, &source, &at)?;
                mounts.add_file(&secret, &target);
            }
        }
        Ok(())
    }

    /// Adds a file or directory.
    pub(super) fn bind(
        &mut self,
        mounts: &mut Mounts,
        path: &Path,
        target: &str,
        (is_read_only, creates): (bool, bool),
        at: &str,
    ) -> Result<(), Flaw> {
        let shown = path.display().to_string();
        if shown.ends_with("/docker.sock") {
            return Err(Flaw::new(
                at,
                "this needs Docker, which agents do not use: run this service outside of the cluster",
            ));
        }
        // A path on another machine is assumed to be of the same kind as the one on this machine.
        let is_file = self.files.exists(path) && !self.files.is_directory(path);
        let writes_directory = !is_read_only && !is_file;
        if self.target.is_local {
            let exists = self.files.exists(path);
            if !exists && !creates {
                return Err(Flaw::new(at, format!("{shown} does not exist")));
            }
            self.directories.extend((!exists).then(|| path.to_owned()));
            mounts.add_path(path, target, is_read_only);
            mounts.writes_directory |= writes_directory;
            return Ok(());
        }
        let home = self.project.variables.get("HOME").map(Path::new);
        let is_ours = path.starts_with(&self.project.directory)
            || home.is_some_and(|home| home.parent().is_some() && path.starts_with(home));
        if !is_ours {
            let text = format!("{shown} is a path on the machines of the cluster, not on this one");
            self.findings.warnings.push(Flaw::new(at, text));
            mounts.add_path(path, target, is_read_only);
            mounts.writes_directory |= writes_directory;
            return Ok(());
        }
        let inner = self.files.list(path).unwrap_or_else(|| vec![path.to_owned()]);
        let files: Option<Vec<(PathBuf, Vec<u8>)>> = match inner.len() <= FILES_MAX {
            true => {
                let read = |path: PathBuf| {
                    let content = self.files.read(&path).ok()?;
                    (content.len() <= FILE_MAX).then_some((path, content))
                };
                inner.into_iter().map(read).collect()
            }
            false => None,
        };
        let Some(files) = files.filter(|files| !files.is_empty()) else {
            let text = format!(
                "{shown} is on this machine, and the service may run elsewhere: use a named volume, or files of up to 64 KiB"
            );
            return Err(Flaw::new(at, text));
        };
        if !is_read_only {
            let text = format!(
                "{shown} is copied: changes by the service are not written back. Add :ro if it only reads"
            );
            self.findings.warnings.push(Flaw::new(at, text));
        }
        for (file, content) in files {
            let below = file.strip_prefix(path).unwrap_or(Path::new(""));
            let target = Path::new(target).join(below);
            let target = target.display().to_string();
            let name = file.file_name().unwrap_or_default().to_string_lossy().into_owned();
            let secret = self.store(&name, content);
            mounts.add_file(&secret, target.trim_end_matches('/'));
        }
        Ok(())
    }

    /// Returns the path of a secret or config that is too large to be stored in the cluster, if services can use the files of
    /// this machine.
    fn large_file(&self, section: &str, name: &str) -> Option<PathBuf> {
        let file = self.top(section, name)?.get("file").and_then(text_of)?;
        let path = self.project.directory.join(file);
        let content = self.files.read(&path);
        let fits = content.is_ok_and(|content| content.len() <= FILE_MAX);
        (self.target.is_local && !fits && self.files.exists(&path)).then_some(path)
    }

    /// Returns the name in the cluster of a secret or config of the project.
    fn secret(&mut self, section: &str, name: &str, at: &str) -> Result<String, Flaw> {
        let Some(source) = self.top(section, name).cloned() else {
            let text = format!("there is no entry {name} in `{section}` of the file");
            return Err(Flaw::new(at, text));
        };
        let at = format!("/{section}/{name}");
        let field = |key: &str| source.get(key).and_then(text_of);
        let external = source.get("external").filter(|it| !it.is_null());
        if let Some(external) = external {
            // Earlier formats have the name there.
            let inner = external.get("name").and_then(text_of);
            if external.is_object() || flag(external, &format!("{at}/external"))? {
                return Ok(inner.or(field("name")).unwrap_or_else(|| name.to_owned()));
            }
        }
        let content = match (field("file"), field("environment"), field("content")) {
            (Some(path), ..) => {
                let path = self.project.directory.join(path);
                let content = self.files.read(&path);
                let text = |error| format!("could not read {}: {error}", path.display());
                content.map_err(|error| Flaw::new(format!("{at}/file"), text(error)))?
            }
            (None, Some(variable), _) => {
                let value =
                    field("x-value").or_else(|| self.project.variables.get(&variable).cloned());
                let missing = || {
                    Flaw::new(
                        format!("{at}/environment"),
                        format!("the variable {variable} is not set"),
                    )
                };
                value.ok_or_else(missing)?.into_bytes()
            }
            (None, None, Some(content)) => content.into_bytes(),
            (None, None, None) => {
                return Err(Flaw::new(at, "expected `file`, `environment` or `external: true`"));
            }
        };
        if content.len() > FILE_MAX {
            let text = "a secret or config can have up to 64 KiB: put the file into the image, or into a volume";
            return Err(Flaw::new(at, text));
        }
        Ok(self.store(name, content))
    }

    /// Adds a file for the cluster. Returns its name there, which changes with its content.
    fn store(&mut self, name: &str, content: Vec<u8>) -> String {
        let name = name_of(&self.project.name, name, &content);
        if !self.stored.iter().any(|file| file.name == name) {
            self.stored.push(StoredFile { name: name.clone(), content });
        }
        name
    }
}
