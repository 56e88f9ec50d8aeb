//! Credentials that an agent provides for an executor if the cluster uses a secret or TLS.

use std::path::Path;
use std::{env, fs};

use libproc::Security;
use libproc::security::Delegation;

use crate::master;
use crate::variables::chain;

/// Environment variable with the path of the credentials. Only this executor can read the file.
const CREDENTIALS_FILE: &str = "TEPUI_CREDENTIALS_FILE";

/// Reads the credentials with which this executor authenticates to its agent.
///
/// # Errors
/// Fails if the file cannot be read.
pub(super) fn security() -> Result<Security, String> {
    match env::var_os(CREDENTIALS_FILE) {
        Some(file) => take(Path::new(&file)),
        None => master::security(),
    }
}

/// Reads and deletes the file, so that child processes cannot read it.
fn take(file: &Path) -> Result<Security, String> {
    let named = |error: &(dyn std::error::Error + 'static)| {
        format!("cannot use the executor's credentials in {}: {}", file.display(), chain(error))
    };
    let bytes = fs::read(file).map_err(|error| named(&error))?;
    fs::remove_file(file).map_err(|error| named(&error))?;
    let delegation = Delegation::from_bytes(&bytes).map_err(|error| named(&error))?;
    Security::delegated(delegation).map_err(|error| named(&error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_can_be_read_once() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("credentials");
        fs::write(&file, Delegation::none().to_bytes()).unwrap();
        assert!(take(&file).is_ok());
        assert!(!file.exists());
        assert!(take(&file).is_err());
    }
}
