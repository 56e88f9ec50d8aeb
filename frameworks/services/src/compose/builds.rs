//! The images of services that have a `build`.

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde_json::Value;
use small_code::{Collect as _, SortedMap};

use super::converting::id_of;
use super::loading::VALUE;
use super::project::Project;
use super::service::Service;
use super::values::{flag, mebibytes, text, text_of, texts};
use crate::app::Flaw;

/// Start of an additional context that is the image of another service.
const OF_SERVICE: &str = "service:";

/// An image that can be built.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Buildable {
    /// Service that has the `build`.
    pub service: String,
    /// The `image` of the service, or `PROJECT-SERVICE`. The apps of all services that use the image have this name
    /// until it is built.
    pub tag: String,
    /// True if a registry may have the image, so that it is only built on request.
    pub may_be_pulled: bool,
}

/// How the image of a service is built.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Build {
    /// Service that has the `build`.
    pub service: String,
    /// Name of the image in the builder.
    pub tag: String,
    /// Absolute path of a directory, or a URL.
    pub context: String,
    /// `None`: the file `Dockerfile` in the context.
    pub dockerfile: Option<Dockerfile>,
    /// Options that all builders have, with their values.
    pub options: Vec<(&'static str, String)>,
    /// Further contexts by name, as `--build-context` takes them.
    pub contexts: BTreeMap<String, String>,
    /// Tags of other builds that are contexts, by name. These builds come first.
    pub bases: BTreeMap<String, String>,
    /// Secrets by their ids.
    pub secrets: BTreeMap<String, BuildSecret>,
    /// True if the cache of the builder is not used.
    pub no_cache: bool,
    /// True if base images are pulled even if the builder has them.
    pub pulls: bool,
}

/// The instructions of a build.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Dockerfile {
    /// A path, absolute or relative to the context.
    Path(PathBuf),
    /// The text itself.
    Inline(String),
}

/// A secret for the instructions of a build. It does not reach the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum BuildSecret {
    /// An absolute path.
    File(PathBuf),
    /// The value of a variable.
    Value(String),
}

/// Returns whether a context is downloaded by the builder, or is an image.
pub(super) fn is_remote(context: &str) -> bool {
    context.contains("://")
        || ["git@", "github.com/", OF_SERVICE].iter().any(|start| context.starts_with(start))
}

impl Project {
    /// Returns the images of the selected services that can be built. A service can use that of another one by its
    /// name.
    pub fn buildable(&self) -> Vec<Buildable> {
        let built = self.all.iter().filter(|(_, service)| !service["build"].is_null());
        let mut all = SortedMap::new();
        for (name, service) in built {
            let tag = self.image_of(name).unwrap_or_default();
            let is_local = matches!(service["pull_policy"].as_str(), Some("build" | "never"));
            let may_be_pulled = service["image"] == tag.as_str() && !is_local;
            all.entry(tag.clone()).or_insert(Buildable {
                service: name.clone(),
                tag,
                may_be_pulled,
            });
        }
        self.services().filter_map(|(name, _)| all.remove(&self.image_of(name)?)).collect()
    }

    /// Returns how images are built, each after those that it needs.
    ///
    /// # Errors
    /// Returns the first value that is invalid.
    pub fn builds(&self, images: &[Buildable]) -> Result<Vec<Build>, Flaw> {
        let mut builds = Vec::new();
        let firsts = images.iter().map(|it| (&*it.tag, &*it.service)).collect::<SortedMap<_, _>>();
        for (name, service) in self.all.iter().filter(|(_, it)| !it["build"].is_null()) {
            let tag = self.image_of(name).unwrap_or_default();
            let Some(first) = firsts.get(tag.as_str()) else {
                continue;
            };
            if self.all[*first]["build"] != service["build"] {
                let text =
                    format!("{first} builds {tag} in another way: give each its own `image`");
                return Err(Flaw::new(format!("/services/{name}/build"), text));
            }
            self.add_build(first, &mut Vec::new(), &mut builds)?;
        }
        Ok(builds)
    }

    /// Returns the image of a service as the builder or a registry names it. `None`: it has neither `image` nor
    /// `build`.
    pub(super) fn image_of(&self, name: &str) -> Option<String> {
        let service = self.all.get(name)?;
        let own = text_of(&service["image"]).filter(|image| !image.is_empty());
        let default = || format!("{}-{}", self.name, name.to_lowercase());
        own.or_else(|| (!service["build"].is_null()).then(default))
    }

    /// Returns the name that the built image of a service has in the cluster, before its digest.
    pub fn repository_of(&self, service: &str) -> String {
        format!("{}-{}", id_of(&self.name), id_of(service))
    }

    /// Adds the build of a service, after those that it needs. `waiting`: services whose builds need this one.
    fn add_build(
        &self,
        name: &str,
        waiting: &mut Vec<String>,
        builds: &mut Vec<Build>,
    ) -> Result<(), Flaw> {
        let tag = self.image_of(name);
        let Some(fields) = self.all[name].as_object() else {
            return Ok(());
        };
        if builds.iter().any(|build| Some(&build.tag) == tag.as_ref()) {
            return Ok(());
        }
        let service = Service { name, fields };
        let mut build = self.build_of(service)?;
        waiting.push(name.to_owned());
        for (key, context) in std::mem::take(&mut build.contexts) {
            let Some(other) = context.strip_prefix(OF_SERVICE) else {
                build.contexts.insert(key, context);
                continue;
            };
            let at = service.at(&format!("build/additional_contexts/{key}"));
            if self.all.get(other).is_none_or(|it| it["build"].is_null()) {
                return Err(Flaw::new(at, format!("there is no service {other} with a `build`")));
            }
            if waiting.iter().any(|it| it == other) {
                return Err(Flaw::new(at, format!("the build of {other} needs its own image")));
            }
            self.add_build(other, waiting, builds)?;
            build.bases.extend(self.image_of(other).map(|tag| (key, tag)));
        }
        waiting.pop();
        builds.push(build);
        Ok(())
    }

    fn build_of(&self, service: Service<'_>) -> Result<Build, Flaw> {
        let text_at = |key: &str| service.read(&["build", key], text);
        let is_set = |key: &str| Ok::<_, Flaw>(service.read(&["build", key], flag)? == Some(true));
        let pairs = |key: &str| {
            let pairs = service.inner(&["build", key]).and_then(Value::as_object);
            pairs.into_iter().flatten().map(|(name, value)| (name.clone(), text_of(value)))
        };
        let dockerfile = match (text_at("dockerfile")?, text_at("dockerfile_inline")?) {
            (Some(_), Some(_)) => {
                let text = "the build also has a `dockerfile`: remove one of them";
                return Err(Flaw::new(service.at("build/dockerfile_inline"), text));
            }
            (Some(path), None) => Some(Dockerfile::Path(path.into())),
            (None, inline) => inline.map(Dockerfile::Inline),
        };
        let mut options = Vec::new();
        for (name, value) in pairs("args") {
            // Without a value, the default in the Dockerfile applies.
            let value = value.or_else(|| self.variables.get(&name).cloned());
            options.extend(value.map(|value| ("build-arg", format!("{name}={value}"))));
        }
        let label = |(name, value): (_, Option<_>)| format!("{name}={}", value.unwrap_or_default());
        options.extend(pairs("labels").map(|it| ("label", label(it))));
        for key in ["target", "network"] {
            let value = text_at(key)?.filter(|it| !it.is_empty());
            options.extend(value.map(|value| (key, value)));
        }
        let size = service.read(&["build", "shm_size"], mebibytes)?;
        options.extend(size.map(|size| ("shm-size", format!("{}m", size.ceil()))));
        let hosts = service.read(&["build", "extra_hosts"], texts)?.unwrap_or_default();
        options.extend(hosts.iter().map(|host| ("add-host", host.replacen('=', ":", 1))));
        let keys = match service.inner(&["build", "ssh"]) {
            Some(Value::Object(_)) => {
                pairs("ssh").map(|it| label(it).trim_end_matches('=').to_owned()).collect()
            }
            _ => service.read(&["build", "ssh"], texts)?.unwrap_or_default(),
        };
        options.extend(keys.into_iter().map(|key| ("ssh", key)));
        let contexts = pairs("additional_contexts");
        Ok(Build {
            service: service.name.to_owned(),
            tag: self.image_of(service.name).unwrap_or_default(),
            context: text_at("context")?.unwrap_or_else(|| self.directory.display().to_string()),
            dockerfile,
            options,
            contexts: contexts.map(|(name, it)| (name, it.unwrap_or_default())).collect_map(),
            bases: BTreeMap::new(),
            secrets: self.build_secrets(service)?,
            no_cache: is_set("no_cache")?,
            pulls: is_set("pull")?,
        })
    }

    fn build_secrets(&self, service: Service<'_>) -> Result<BTreeMap<String, BuildSecret>, Flaw> {
        let references = service.inner(&["build", "secrets"]).and_then(Value::as_array);
        let secret = |(place, reference): (usize, &Value)| {
            let at = service.at(&format!("build/secrets({place})"));
            let name = text(&reference["source"], &at)?;
            let missing = |text: String| Flaw::new(&at, text);
            let source = self.content.get("secrets").and_then(|all| all.get(&name));
            let source = source.ok_or_else(|| {
                missing(format!("there is no entry {name} in `secrets` of the file"))
            })?;
            let secret = match (text_of(&source["file"]), text_of(&source["environment"])) {
                (Some(path), _) => BuildSecret::File(self.directory.join(path)),
                (None, Some(variable)) => {
                    let value = text_of(&source[VALUE]);
                    let value = value.or_else(|| self.variables.get(&variable).cloned());
                    let unset = || missing(format!("the variable {variable} is not set"));
                    BuildSecret::Value(value.ok_or_else(unset)?)
                }
                (None, None) => {
                    let text =
                        "builds run on this machine: give the secret a `file` or an `environment`";
                    return Err(missing(text.to_owned()));
                }
            };
            Ok((text_of(&reference["target"]).unwrap_or(name), secret))
        };
        references.into_iter().flatten().enumerate().map(secret).collect()
    }
}
