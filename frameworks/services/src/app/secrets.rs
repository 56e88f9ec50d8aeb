//! Secrets of an app. As in Marathon, `secrets` lists them, and variables and volumes refer to its entries.

use api::secrets::SecretName;
use serde::{Deserialize, Serialize};

use super::{App, Flaw};

/// Value of an environment variable.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Variable {
    /// A text.
    Text(String),
    /// A secret.
    Secret {
        /// Its entry in [`App::secrets`].
        secret: String,
    },
}

impl Variable {
    /// Returns the length of the text, or of the name of the entry.
    pub(crate) fn len(&self) -> usize {
        match self {
            Variable::Text(text) | Variable::Secret { secret: text } => text.len(),
        }
    }
}

/// A secret that an app uses.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SecretSource {
    /// Name of the secret in the cluster, as for `tepui secrets set`.
    pub source: String,
}

/// Credentials for the registry of an image.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PullConfig {
    /// Entry in [`App::secrets`] with the credentials, in the format of Docker's `config.json`.
    pub secret: String,
}

impl App {
    /// Returns the secrets of an instance: the place, which is the name of a variable or a path with a `/`, and
    /// the name of the secret.
    pub(crate) fn given_secrets(&self) -> Vec<(String, &str)> {
        let variables = self.env.iter().filter_map(|(name, value)| match value {
            Variable::Secret { secret } => Some((name.clone(), secret)),
            Variable::Text(_) => None,
        });
        let volumes = self.container.iter().flat_map(|container| &container.volumes);
        let files = volumes.filter_map(|volume| {
            let path = &volume.container_path;
            let path = match path.contains('/') {
                true => path.clone(),
                false => format!("./{path}"),
            };
            Some((path, volume.secret.as_ref()?))
        });
        let named = variables.chain(files);
        named.filter_map(|(place, entry)| Some((place, self.source(entry)?))).collect()
    }

    /// Returns the secret with the credentials for the image.
    pub(crate) fn image_secret(&self) -> Option<&str> {
        self.source(&self.docker()?.pull_config.as_ref()?.secret)
    }

    fn source(&self, entry: &str) -> Option<&str> {
        let secret = self.secrets.get(entry)?;
        Some(&secret.source)
    }

    /// Returns an error if the name of a secret is invalid, or a reference has no entry.
    pub(super) fn flaw_of_secrets(&self) -> Option<Flaw> {
        for (entry, secret) in &self.secrets {
            if let Err(error) = secret.source.parse::<SecretName>() {
                return Some(Flaw::new(format!("/secrets/{entry}/source"), error));
            }
        }
        let missing = |path: String, entry: &str| {
            let text = format!(
                "`secrets` has no entry {entry}: add it, with the name of the secret as source"
            );
            (!self.secrets.contains_key(entry)).then(|| Flaw::new(path, text))
        };
        let container = self.container.as_ref();
        let docker = container.and_then(|container| container.docker.as_ref());
        let pull = docker.and_then(|docker| docker.pull_config.as_ref());
        if let Some(pull) = pull {
            if container.is_some_and(|container| container.kind == "DOCKER") {
                let text = "only a container of type MESOS can have credentials for its image";
                return Some(Flaw::new("/container/docker/pullConfig", text));
            }
            let path = "/container/docker/pullConfig/secret".to_owned();
            if let Some(flaw) = missing(path, &pull.secret) {
                return Some(flaw);
            }
        }
        let variables = self.env.iter().filter_map(|(name, value)| match value {
            Variable::Secret { secret } => Some((format!("/env/{name}"), secret)),
            Variable::Text(_) => None,
        });
        let volumes = container.into_iter().flat_map(|container| &container.volumes);
        let volumes = volumes.enumerate().filter_map(|(place, volume)| {
            let path = format!("/container/volumes({place})/secret");
            Some((path, volume.secret.as_ref()?))
        });
        let mut all = variables.chain(volumes);
        all.find_map(|(path, entry)| missing(path, entry))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use crate::app::{App, Flaws, read_app};
    use crate::path::PathId;

    fn read(more: Value) -> Result<App, Flaws> {
        let mut app = json!({"id": "/a", "cmd": "run", "secrets": {"s": {"source": "shop/db"}}});
        crate::view::extend(&mut app, more);
        read_app(app, &PathId::root())
    }

    #[test]
    fn variables_volumes_and_images_refer_to_secrets() {
        let volumes = json!([
            {"containerPath": "/run/secrets/db", "secret": "s"}, {"containerPath": "db", "secret": "s"},
        ]);
        let docker = json!({"image": "i", "pullConfig": {"secret": "s"}});
        let app = read(json!({
            "env": {"A": "b", "PASSWORD": {"secret": "s"}},
            "container": {"type": "MESOS", "docker": docker, "volumes": volumes},
        }));
        let app = app.unwrap();
        let given = app.given_secrets();
        let expected = ["PASSWORD", "/run/secrets/db", "./db"];
        assert_eq!(given, expected.map(|place| (place.to_owned(), "shop/db")));
        assert_eq!(app.image_secret(), Some("shop/db"));
        let told = crate::view::definition_json(&app, crate::version::Version(1));
        assert_eq!(told["env"], json!({"A": "b", "PASSWORD": {"secret": "s"}}));
        assert_eq!(told["secrets"], json!({"s": {"source": "shop/db"}}));
    }

    #[test]
    fn missing_entries_and_invalid_names_are_rejected() {
        for (more, path) in [
            (json!({"env": {"A": {"secret": "t"}}}), "/env/A"),
            (
                json!({"container": {"type": "MESOS", "volumes": [{"containerPath": "/a", "secret": "t"}]}}),
                "/container/volumes(0)/secret",
            ),
            (json!({"secrets": {"s": {"source": "/not a name"}}}), "/secrets/s/source"),
        ] {
            let Flaws(flaws) = read(more.clone()).unwrap_err();
            assert_eq!(flaws[0].path, path, "{more}");
        }
    }
}
