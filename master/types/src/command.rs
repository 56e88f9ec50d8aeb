//! Commands of tasks and executors.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::InvalidInfo;

/// Maximum size of a command line with its arguments, in bytes. The limit of Linux for a single
/// argument.
pub const MAX_COMMAND_BYTES: usize = 128 << 10;

/// Maximum size of an environment in bytes.
pub const MAX_ENVIRONMENT_BYTES: usize = 1 << 20;

/// Maximum number of files that a command may fetch.
pub const MAX_URIS: usize = 1_000;

/// A command and its environment.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommandInfo {
    /// True if `value` is a script for `sh -c`, false if it is the path of a program.
    pub shell: bool,
    /// The script, or the program.
    pub value: String,
    /// Arguments, starting with the name of the program. Ignored for scripts.
    pub arguments: Vec<String>,
    /// Environment variables, in addition to those set by the agent.
    pub environment: Environment,
    /// User that runs the command. `None`: the user of the framework.
    pub user: Option<String>,
    /// Files to be fetched into the sandbox before the command starts.
    pub uris: Vec<Uri>,
}

/// Environment variables, sorted by name.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Environment(pub BTreeMap<String, String>);

/// A file to be fetched into the sandbox.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Uri {
    /// URI of the file.
    pub value: String,
    /// True if the file is made executable.
    pub executable: bool,
    /// True if the file is an archive to be extracted.
    pub extract: bool,
    /// True if the file may be cached on the agent.
    pub cache: bool,
    /// Name of the file in the sandbox. `None`: the last component of the URI.
    pub output_file: Option<String>,
}

impl CommandInfo {
    /// Creates a command that runs a script with `sh -c`.
    pub fn shell(script: impl Into<String>) -> Self {
        Self { shell: true, value: script.into(), ..Self::default() }
    }

    /// Creates a command that runs a program without a shell. The first word is the program.
    pub fn argv<W: Into<String>>(words: impl IntoIterator<Item = W>) -> Self {
        let arguments: Vec<String> = words.into_iter().map(Into::into).collect();
        let value = arguments.first().cloned().unwrap_or_default();
        Self { shell: false, value, arguments, ..Self::default() }
    }

    /// Sets an environment variable.
    #[must_use]
    pub fn env(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.environment.0.insert(name.into(), value.into());
        self
    }

    /// Fetches a file into the sandbox before the command starts.
    #[must_use]
    pub fn fetch(self, url: impl Into<String>) -> Self {
        self.fetched(url.into(), false)
    }

    /// Like [`fetch`](CommandInfo::fetch), for a program: the file becomes executable.
    #[must_use]
    pub fn fetch_program(self, url: impl Into<String>) -> Self {
        self.fetched(url.into(), true)
    }

    fn fetched(mut self, value: String, executable: bool) -> Self {
        self.uris.push(Uri { value, executable, ..Uri::default() });
        self
    }

    /// Returns whether there is nothing to run: neither a script nor a program nor arguments for one.
    pub fn is_empty(&self) -> bool {
        !self.shell && self.value.is_empty() && self.arguments.is_empty()
    }

    /// Checks the size limits.
    ///
    /// # Errors
    ///
    /// Fails when the command line, the environment or the list of files exceeds its limit.
    pub fn validate(&self) -> Result<(), InvalidInfo> {
        let words: usize = self.arguments.iter().map(String::len).sum();
        InvalidInfo::limit("the command", self.value.len() + words, MAX_COMMAND_BYTES)?;
        let environment = self.environment.0.iter().map(|(name, value)| name.len() + value.len());
        InvalidInfo::limit("the environment", environment.sum(), MAX_ENVIRONMENT_BYTES)?;
        if self.uris.len() > MAX_URIS {
            let (what, length) = ("files to fetch", self.uris.len());
            return Err(InvalidInfo::TooMany { what, length, max: MAX_URIS });
        }
        let uris = self.uris.iter().map(|uri| uri.value.len());
        InvalidInfo::limit("the list of files to fetch", uris.sum(), MAX_COMMAND_BYTES)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_scripts_use_the_shell() {
        let script = CommandInfo::shell("sleep 60").env("A", "b");
        assert!(script.shell && script.arguments.is_empty());
        assert_eq!(script.environment.0["A"], "b");
        let words = CommandInfo::argv(["sleep", "60"]);
        assert!(!words.shell);
        assert_eq!(words.value, "sleep");
        assert_eq!(words.arguments, ["sleep", "60"]);
    }

    #[test]
    fn command_size_is_limited() {
        assert_eq!(CommandInfo::shell("true").validate(), Ok(()));
        assert!(CommandInfo::shell("x".repeat(MAX_COMMAND_BYTES + 1)).validate().is_err());
        let big = CommandInfo::shell("true").env("A", "x".repeat(MAX_ENVIRONMENT_BYTES));
        assert!(big.validate().is_err());
        let uris = vec![Uri::default(); MAX_URIS + 1];
        assert!(CommandInfo { uris, ..CommandInfo::shell("true") }.validate().is_err());
    }
}
