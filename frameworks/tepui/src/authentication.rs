//! Options for the authentication of HTTP clients, named as those of Mesos.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};
use api::authentication::{Authentication, Credentials, MAX_CREDENTIALS_BYTES, Realm};
use clap::Args;
use small_code::Collect as _;

use crate::security::warn_if_readable;

/// Authentication options of masters and agents.
#[derive(Debug, Clone, Default, Args)]
struct OperatorFlags {
    /// Authenticate clients that only read pages
    #[arg(long, value_name = "BOOL", env = "MESOS_AUTHENTICATE_HTTP_READONLY", num_args = 0..=1,
          default_missing_value = "true", require_equals = true, help_heading = "Security")]
    authenticate_http_readonly: Option<bool>,
    /// Authenticate operators
    #[arg(long, value_name = "BOOL", env = "MESOS_AUTHENTICATE_HTTP_READWRITE", num_args = 0..=1,
          default_missing_value = "true", require_equals = true, help_heading = "Security")]
    authenticate_http_readwrite: Option<bool>,
}

/// Authentication options of a master.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct MasterAuthenticationFlags {
    /// File with the clients that may connect: JSON, or lines with a principal and a secret
    #[arg(long, value_name = "FILE", env = "MESOS_CREDENTIALS", help_heading = "Security")]
    credentials: Option<String>,
    #[command(flatten)]
    operators: OperatorFlags,
    /// Authenticate schedulers that use HTTP
    #[arg(long, value_name = "BOOL", env = "MESOS_AUTHENTICATE_HTTP_FRAMEWORKS", num_args = 0..=1,
          default_missing_value = "true", require_equals = true, help_heading = "Security")]
    authenticate_http_frameworks: Option<bool>,
}

/// Authentication options of an agent.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct AgentAuthenticationFlags {
    /// File with the clients that may connect: JSON, or lines with a principal and a secret
    #[arg(
        long,
        value_name = "FILE",
        env = "MESOS_HTTP_CREDENTIALS",
        alias = "credentials",
        help_heading = "Security"
    )]
    http_credentials: Option<String>,
    #[command(flatten)]
    operators: OperatorFlags,
    /// Require the token that the agent gives to its executors. Always on with a secret or TLS
    #[arg(long, value_name = "BOOL", env = "MESOS_AUTHENTICATE_HTTP_EXECUTORS", num_args = 0..=1,
          default_missing_value = "true", require_equals = true, help_heading = "Security")]
    authenticate_http_executors: Option<bool>,
    /// File with the key that signs tokens of executors [default: a random key]
    #[arg(long, value_name = "FILE", env = "MESOS_JWT_SECRET_KEY", help_heading = "Security")]
    jwt_secret_key: Option<String>,
}

impl MasterAuthenticationFlags {
    /// Returns whether any HTTP clients have to authenticate.
    pub(crate) fn asks(&self) -> bool {
        self.operators.asks() || self.authenticate_http_frameworks == Some(true)
    }

    /// Reads the credentials.
    ///
    /// # Errors
    /// Fails if they are invalid, or missing although clients have to authenticate.
    pub(crate) fn load(&self) -> Result<Authentication> {
        let realms = [
            (self.operators.authenticate_http_readonly, Realm::MasterReadOnly),
            (self.operators.authenticate_http_readwrite, Realm::MasterReadWrite),
            (self.authenticate_http_frameworks, Realm::MasterScheduler),
        ];
        let credentials = credentials(self.credentials.as_deref())?;
        authentication(credentials, &realms, "--credentials")
    }
}

impl OperatorFlags {
    fn asks(&self) -> bool {
        [self.authenticate_http_readonly, self.authenticate_http_readwrite].contains(&Some(true))
    }
}

impl AgentAuthenticationFlags {
    /// Returns whether any HTTP clients have to authenticate.
    pub(crate) fn asks(&self) -> bool {
        self.operators.asks() || self.authenticate_http_executors == Some(true)
    }

    /// Returns the files that contain secrets.
    pub(crate) fn secrets(&self) -> impl Iterator<Item = PathBuf> {
        let files = [&self.http_credentials, &self.jwt_secret_key];
        files.into_iter().flatten().map(|file| path(file))
    }

    /// Reads the credentials.
    ///
    /// # Errors
    /// Fails if they are invalid, or missing although clients have to authenticate.
    pub(crate) fn load(&self) -> Result<Authentication> {
        let realms = [
            (self.operators.authenticate_http_readonly, Realm::AgentReadOnly),
            (self.operators.authenticate_http_readwrite, Realm::AgentReadWrite),
        ];
        let credentials = credentials(self.http_credentials.as_deref())?;
        let mut loaded = authentication(credentials, &realms, "--http-credentials")?;
        if self.authenticate_http_executors.unwrap_or_default() {
            loaded.realms.insert(Realm::AgentExecutor);
        }
        Ok(loaded)
    }

    /// Reads the key that signs tokens.
    ///
    /// # Errors
    /// Fails if the file cannot be read, or is empty.
    pub(crate) fn key(&self) -> Result<Option<agent::SecretKey>> {
        let Some(file) = self.jwt_secret_key.as_deref() else {
            return Ok(None);
        };
        let text = read(file)?;
        if text.trim().is_empty() {
            bail!("the key of tokens in {file} is empty");
        }
        Ok(Some(agent::SecretKey::new(text)))
    }
}

fn authentication(
    credentials: Credentials,
    realms: &[(Option<bool>, Realm)],
    flag: &str,
) -> Result<Authentication> {
    let asked = realms.iter().filter(|(asked, _)| asked.unwrap_or_default());
    let realms = asked.map(|(_, realm)| *realm).collect_set();
    if !realms.is_empty() && credentials.is_empty() {
        bail!("no client could authenticate: set {flag} to a file with credentials");
    }
    Ok(Authentication { credentials, realms })
}

fn credentials(file: Option<&str>) -> Result<Credentials> {
    let Some(file) = file else {
        return Ok(Credentials::default());
    };
    let text = read(file)?;
    text.parse().with_context(|| format!("could not use the credentials in {file}"))
}

fn path(file: &str) -> PathBuf {
    Path::new(file.strip_prefix("file://").unwrap_or(file)).into()
}

/// Reads a file with secrets, named by a path or a `file://` URI. Warns if other users can read it.
fn read(file: &str) -> Result<String> {
    let path = path(file);
    warn_if_readable(&path);
    text_file::read(&path, MAX_CREDENTIALS_BYTES)
}

#[cfg(test)]
mod tests {

    use std::collections::BTreeSet;

    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Master {
        #[command(flatten)]
        flags: MasterAuthenticationFlags,
    }

    #[test]
    fn required_authentication_needs_credentials() {
        let load = |words: &[&str]| {
            let words = ["master"].iter().chain(words);
            Master::parse_from(words).flags.load()
        };
        assert_eq!(load(&[]).unwrap(), Authentication::default());
        let refused = load(&["--authenticate-http-readonly"]).unwrap_err();
        assert!(refused.to_string().contains("--credentials"), "{refused}");
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "operator secret\n").unwrap();
        let named = format!("--credentials=file://{}", file.path().display());
        let loaded = load(&[&named, "--authenticate-http-readwrite=true"]).unwrap();
        assert_eq!(loaded.realms, BTreeSet::from([Realm::MasterReadWrite]));
        assert!(
            !load(&["--authenticate-http-readonly=false"]).unwrap().requires(Realm::MasterReadOnly)
        );
    }
}
