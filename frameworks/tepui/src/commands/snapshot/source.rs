//! The file that a command reads.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use master::snapshot_file::{self, SavedUploads};
use state::Snapshot;

use crate::security::SECRETS_KEY_FILE;

/// The option for encrypted snapshots.
#[derive(Debug, clap::Args)]
pub(super) struct KeyFlag {
    /// The masters' file with the keys for secrets. It decrypts a snapshot that was saved with an access token
    #[arg(long, value_name = "FILE", env = SECRETS_KEY_FILE)]
    secrets_key_file: Option<PathBuf>,
}

/// Reads and verifies a snapshot.
///
/// # Errors
/// Fails if the file is not a complete and intact snapshot, or cannot be decrypted.
pub(super) fn read(file: &Path, key: &KeyFlag) -> Result<(Snapshot, SavedUploads)> {
    let read = snapshot_file::read(file, key.secrets_key_file.as_deref());
    read.with_context(|| format!("could not use {}", file.display()))
}
