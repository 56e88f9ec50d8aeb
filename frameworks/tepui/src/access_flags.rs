//! Options of masters for the rules of clients.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, Result};
use api::access::{Acls, Mode, OidcIssuer, OidcSettings};
use clap::{Args, ValueEnum};

/// Maximum size of a file with ACLs, in bytes.
const ACLS_MAX: u64 = 1 << 20;
/// Maximum size of the file of `--oidc`, in bytes.
const OIDC_MAX: u64 = 1 << 20;

/// Options for the rules of clients.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct AccessFlags {
    /// ACLs of Apache Mesos: a file, or the JSON itself. They replace the grants of `tepui admin access`
    #[arg(long, value_name = "FILE", env = "MESOS_ACLS", help_heading = "Security")]
    acls: Option<String>,
    /// JSON with an issuer of OpenID Connect, whose tokens identify clients: {"issuer": URL, "audience": ID}
    #[arg(long, value_name = "FILE", env = "TEPUI_OIDC", help_heading = "Security")]
    oidc: Option<PathBuf>,
    /// How to apply the rules for clients [default: as set by `tepui admin access enforce`]
    #[arg(long, value_enum, value_name = "HOW", env = "TEPUI_ACCESS", help_heading = "Security")]
    access: Option<Access>,
}

/// How the rules for clients are applied.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Access {
    /// Refuse requests without a permission
    Enforce,
    /// Refuse nothing, and mark in the audit log what would be refused
    Observe,
    /// Ignore the rules: operators who have locked themselves out can change them
    Off,
}

impl AccessFlags {
    /// Returns whether there are ACLs.
    pub(crate) fn has_acls(&self) -> bool {
        self.text().is_some()
    }

    fn text(&self) -> Option<&str> {
        self.acls.as_deref().filter(|text| !text.trim().is_empty())
    }

    /// Returns how the rules are applied. `None`: the mode in the registry applies.
    pub(crate) fn mode(&self) -> Option<Mode> {
        self.access.map(|access| match access {
            Access::Enforce => Mode::Enforce,
            Access::Observe => Mode::Observe,
            Access::Off => Mode::Off,
        })
    }

    /// Reads the settings for OpenID Connect.
    ///
    /// # Errors
    /// Fails if they are invalid.
    pub(crate) fn oidc(&self) -> Result<Option<Arc<OidcIssuer>>> {
        let file = self.oidc.as_deref();
        let file = file.filter(|file| !file.as_os_str().is_empty());
        let Some(file) = file else { return Ok(None) };
        let named = || format!("could not use {}", file.display());
        let text = text_file::read(file, OIDC_MAX)?;
        let settings: OidcSettings = serde_json::from_str(&text).with_context(named)?;
        let client = images::https::client(settings.ca_file.as_deref())?;
        oidc::watch(settings, client).map(Some).with_context(named)
    }

    /// Reads the ACLs.
    ///
    /// # Errors
    /// Fails if they cannot be read, or are invalid.
    pub(crate) fn acls(&self) -> Result<Option<Acls>> {
        let Some(text) = self.text() else {
            return Ok(None);
        };
        if text.trim_start().starts_with('{') {
            return Ok(Some(text.parse().context("could not use --acls")?));
        }
        let file = text.strip_prefix("file://").unwrap_or(text);
        let acls = text_file::read(Path::new(file), ACLS_MAX)?;
        let acls = acls.parse();
        Ok(Some(acls.with_context(|| format!("could not use {file}"))?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn acls_are_a_file_or_json() {
        let read = |text: &str| {
            let flags = AccessFlags { acls: Some(text.to_owned()), ..AccessFlags::default() };
            flags.acls()
        };
        let json = r#"{"permissive": false}"#;
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), json).unwrap();
        let path = file.path().display();
        let expected = json.parse::<Acls>().ok();
        for text in [json.to_owned(), path.to_string(), format!("file://{path}")] {
            assert_eq!(read(&text).unwrap(), expected, "{text}");
        }
        assert_eq!(read("").unwrap(), None);
        let error = format!("{:#}", read(r#"{"run_task": []}"#).unwrap_err());
        assert!(error.contains("no list `run_task`"), "{error}");
    }
}
