//! Reads the text files that users write, in the encodings of common editors: definitions, variables and settings.

#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a test may panic"))]

pub mod definition;
pub mod env_file;
pub mod settings;
mod yaml_options;

use std::fs::File;
use std::io::Read;
use std::path::Path;

use anyhow::{Context as _, Result, bail};

pub use yaml_options::yaml_options;

/// Reads a text file of at most `max` bytes: see [`libproc::text`].
///
/// # Errors
/// Fails if it cannot be read, is larger, or is not text. The error names the file.
pub fn read(path: &Path, max: u64) -> Result<String> {
    let named = || format!("could not read {}", path.display());
    let file = File::open(path).with_context(named)?;
    read_from(file, max).with_context(named)
}

/// Reads text of at most `max` bytes in the same way.
///
/// # Errors
/// Fails if it cannot be read, is larger, or is not text.
pub fn read_from(source: impl Read, max: u64) -> Result<String> {
    Ok(libproc::text::decode(&up_to(source, max)?)?)
}

/// Reads a file of at most `max` bytes in any encoding.
///
/// # Errors
/// Fails if it cannot be read, or is larger.
pub fn bytes(path: &Path, max: u64) -> Result<Vec<u8>> {
    up_to(File::open(path)?, max)
}

fn up_to(source: impl Read, max: u64) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    source.take(max + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > max {
        bail!("it is larger than {max} bytes");
    }
    Ok(bytes)
}
