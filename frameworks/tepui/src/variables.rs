//! Options for the variables of a command, the same wherever one is given.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::Result;
use text_file::env_file;

use crate::{exit, flags, output};

/// Variables of a command.
#[derive(Debug, Clone, Default, clap::Args)]
pub(crate) struct EnvFlags {
    /// Environment variable of the command. Without a value it is copied from here. Repeatable
    #[arg(long, short, value_name = "NAME[=VALUE]", value_parser = flags::variable)]
    env: Vec<(String, String)>,
    /// File with environment variables, one NAME=VALUE per line. Repeatable
    #[arg(long, value_name = "FILE")]
    env_file: Vec<String>,
}

impl EnvFlags {
    /// Returns all variables by name. `--env` takes precedence over files, and later files over earlier ones.
    ///
    /// # Errors
    /// Fails if a file cannot be read, or one of its lines is not a variable.
    pub(crate) fn all(&self) -> Result<BTreeMap<String, String>> {
        let mut all = BTreeMap::new();
        for file in &self.env_file {
            let path = Path::new(file.strip_prefix(flags::FILE).unwrap_or(file));
            let read = env_file::read(path)
                .map_err(|why| exit::error(exit::USAGE, format!("--env-file={file}: {why:#}")))?;
            if let Some(note) = read.note() {
                output::note(&format!("tepui: --env-file={file}: {note}"));
            }
            all.extend(read.values);
        }
        all.extend(self.env.iter().cloned());
        Ok(all)
    }
}
