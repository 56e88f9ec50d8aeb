//! Credentials for registries, as docker keeps them in `~/.docker/config.json`.

use std::collections::BTreeMap;
use std::fmt;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde::{Deserialize, Serialize};

use crate::reference::DOCKER;
use crate::{ImageError, Meter, credential_helper};

/// Name of Docker's own registry in the configuration and for programs.
const DOCKER_KEY: &str = "https://index.docker.io/v1/";

/// Credentials for registries.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Credentials {
    /// Credentials by the host of the registry.
    known: BTreeMap<String, Login>,
    /// Names of programs that store credentials, by host. An empty host stands for all other registries.
    programs: BTreeMap<String, String>,
    /// Directories with these programs, as in `PATH`. `None`: they must not be run.
    path: Option<String>,
    /// Other variables of these programs.
    #[serde(default)]
    environment: BTreeMap<String, String>,
    /// Role that uses the credentials. `None`: it is unknown, so only the images of all roles are available.
    #[serde(default)]
    pub(crate) role: Option<String>,
    /// True if other roles may not use the credentials.
    #[serde(default)]
    pub(crate) is_private: bool,
    /// True if stored images without an owner may be used without asking their registries.
    #[serde(default)]
    pub(crate) takes_unowned: bool,
}

/// Credentials for one registry.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Login {
    /// `NAME:PASSWORD` in Base64.
    Password(String),
    /// Identity token, which a token service exchanges for tokens that registries accept.
    Token(String),
}

impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Login::Password(_) => "Password(...)",
            Login::Token(_) => "Token(...)",
        })
    }
}

impl Login {
    pub(crate) fn password(user: &str, password: &str) -> Login {
        Login::Password(BASE64_STANDARD.encode(format!("{user}:{password}")))
    }

    /// Returns the `Authorization` header of a password. `None`: this is a token.
    pub(crate) fn header(&self) -> Option<String> {
        match self {
            Login::Password(auth) => Some(format!("Basic {auth}")),
            Login::Token(_) => None,
        }
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct File {
    #[serde(default)]
    auths: BTreeMap<String, Entry>,
    /// Program that stores all credentials.
    #[serde(default)]
    creds_store: String,
    /// Programs that store the credentials of single registries.
    #[serde(default)]
    cred_helpers: BTreeMap<String, String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Entry {
    auth: String,
    username: String,
    password: String,
    identitytoken: String,
}

impl Entry {
    fn login(self) -> Option<Login> {
        if !self.identitytoken.is_empty() {
            return Some(Login::Token(self.identitytoken));
        }
        if self.auth.is_empty() {
            let given = !self.username.is_empty();
            return given.then(|| Login::password(&self.username, &self.password));
        }
        let plain = BASE64_STANDARD.decode(self.auth.trim()).ok()?;
        // Docker sometimes pads the text with NUL bytes.
        let end = plain.iter().position(|byte| *byte == 0);
        let plain = &plain[..end.unwrap_or(plain.len())];
        Some(Login::Password(BASE64_STANDARD.encode(plain)))
    }
}

impl Credentials {
    /// Reads `~/.docker/config.json`, or the older `~/.dockercfg`, which only has the inner part.
    ///
    /// # Errors
    /// The text is not a valid configuration.
    pub fn read(text: &str) -> Result<Credentials, ImageError> {
        let file: File = serde_json::from_str(text)
            .map_err(|error| ImageError::Credentials(error.line(), error.column()))?;
        let mut found = Credentials::default();
        if !file.creds_store.is_empty() {
            found.programs.insert(String::new(), file.creds_store);
        }
        for (registry, program) in file.cred_helpers {
            found.programs.insert(host(&registry).to_owned(), program);
        }
        let entries = match file.auths.is_empty() {
            false => file.auths,
            true => serde_json::from_str(text).unwrap_or_default(),
        };
        for (registry, entry) in entries {
            if let Some(login) = entry.login() {
                found.known.insert(host(&registry).to_owned(), login);
            }
        }
        Ok(found)
    }

    /// Allows to run the programs that the configuration names (`credHelpers` and `credsStore`). `path` are the
    /// directories with them, as in `PATH`.
    ///
    /// The programs run as the user of this process, so the configuration must be that of its operator.
    #[must_use]
    pub fn with_programs(mut self, path: impl Into<String>) -> Credentials {
        self.path = Some(path.into());
        self
    }

    /// Sets the environment variables of these programs, as Docker passes its own. Many of them find keys and profiles
    /// of a cloud there.
    #[must_use]
    pub fn with_environment(
        mut self,
        variables: impl IntoIterator<Item = (String, String)>,
    ) -> Credentials {
        self.environment = variables.into_iter().collect();
        self
    }

    /// Names the role that uses these credentials, which all roles may use. It also gets the stored images of this
    /// role.
    #[must_use]
    pub fn used_by(self, role: &str) -> Credentials {
        Credentials { role: Some(role.to_owned()), ..self }
    }

    /// Names the role that has provided these credentials. Other roles do not get the images that are pulled with them.
    #[must_use]
    pub fn owned_by(self, role: &str) -> Credentials {
        Credentials { is_private: true, ..self.used_by(role) }
    }

    /// Sets whether the images that 0.1.5 or earlier has pulled may be used without asking their registries. Their
    /// owners are unknown, so allow this only if they cannot belong to another team.
    #[must_use]
    pub fn taking_unowned(self, takes_unowned: bool) -> Credentials {
        Credentials { takes_unowned, ..self }
    }

    /// Returns a configuration with only the credentials for one registry, which names no program. `None`: there are
    /// none.
    ///
    /// # Errors
    /// A program stores them, and fails or must not be run.
    pub fn export(&self, registry: &str) -> Result<Option<String>, ImageError> {
        let entry = self.find(registry, &Meter::default())?.map(|login| match login {
            Login::Password(auth) => serde_json::json!({"auth": auth}),
            Login::Token(token) => serde_json::json!({"identitytoken": token}),
        });
        Ok(entry.map(|entry| serde_json::json!({"auths": {registry: entry}}).to_string()))
    }

    /// Returns the credentials for a registry. `None`: there are none.
    ///
    /// # Errors
    /// A program stores them, and fails or must not be run.
    pub(crate) fn find(&self, registry: &str, meter: &Meter) -> Result<Option<Login>, ImageError> {
        let names = names(registry);
        let known = names.iter().find_map(|name| self.known.get(*name)).cloned();
        let program = names.iter().chain([&""]).find_map(|name| self.programs.get(*name));
        match (program, &self.path) {
            (None, _) => Ok(known),
            (Some(_), None) if known.is_some() => Ok(known),
            (Some(program), None) => {
                Err(ImageError::CredentialsElsewhere(registry.to_owned(), program.clone()))
            }
            (Some(program), Some(path)) => {
                let registry = match DOCKER.contains(&host(registry)) {
                    true => DOCKER_KEY,
                    false => host(registry),
                };
                let stored =
                    credential_helper::get(program, registry, (path, &self.environment), meter)?;
                Ok(stored.or(known))
            }
        }
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.known.keys()).finish()
    }
}

/// Returns the names under which the credentials of a registry may be stored.
fn names(registry: &str) -> Vec<&str> {
    let wanted = host(registry);
    let mut names = vec![wanted];
    if DOCKER.contains(&wanted) {
        names.extend(DOCKER);
    }
    names
}

/// Returns the host of a registry, which may be given as a URL.
fn host(registry: &str) -> &str {
    let rest = registry.split_once("://").map_or(registry, |(_, rest)| rest);
    rest.split('/').next().unwrap_or(rest)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn find(text: &str, registry: &str) -> Result<Option<Login>, ImageError> {
        let credentials = Credentials::read(text).unwrap();
        credentials.find(registry, &Meter::default())
    }

    #[test]
    fn password_is_found_for_every_spelling_of_the_host() {
        let auth = BASE64_STANDARD.encode("me:secret");
        let login = Some(Login::password("me", "secret"));
        let text = format!(
            r#"{{"auths": {{"https://index.docker.io/v1/": {{"auth": "{auth}"}}, "a:5000": {{}}}}}}"#
        );
        assert_eq!(find(&text, "https://registry-1.docker.io").unwrap(), login);
        assert_eq!(find(&text, "a:5000").unwrap(), None);
        assert!(!format!("{:?}", Credentials::read(&text).unwrap()).contains(&auth));
        let before = format!(r#"{{"a:5000": {{"auth": "{auth}"}}}}"#);
        assert_eq!(find(&before, "http://a:5000/").unwrap(), login);
        for wrong in ["hunter2", r#""hunter2""#, r#"{"auths": {"a": "hunter2"}}"#] {
            let error = Credentials::read(wrong).unwrap_err();
            let error = format!("{error} {:?}", std::error::Error::source(&error));
            assert!(error.contains("line 1") && !error.contains("hunter2"), "{error}");
        }
    }

    #[test]
    fn export_has_the_login_of_one_registry() {
        let text = r#"{"auths": {"a": {"identitytoken": "x"},
            "index.docker.io": {"username": "me", "password": "p"}}}"#;
        let export = |registry| Credentials::read(text).unwrap().export(registry).unwrap();
        let hub = export("docker.io").unwrap();
        assert_eq!(find(&hub, "registry-1.docker.io").unwrap(), Some(Login::password("me", "p")));
        assert_eq!(find(&hub, "a").unwrap(), None);
        assert_eq!(find(&export("a").unwrap(), "a").unwrap(), Some(Login::Token("x".to_owned())));
        assert_eq!(export("b"), None);
    }

    #[test]
    fn programs_are_only_run_for_the_operator() {
        let text = r#"{"auths": {"a": {"identitytoken": "x"}, "b": {"username": "me", "password": "p"}},
            "credHelpers": {"c.example": "ecr-login"}, "credsStore": "pass"}"#;
        assert_eq!(find(text, "a").unwrap(), Some(Login::Token("x".to_owned())));
        assert_eq!(find(text, "b").unwrap(), Some(Login::password("me", "p")));
        for (registry, program) in [("https://c.example", "ecr-login"), ("d", "pass")] {
            let error = find(text, registry).unwrap_err().to_string();
            assert!(error.contains(&format!("docker-credential-{program}")), "{error}");
        }
    }
}
