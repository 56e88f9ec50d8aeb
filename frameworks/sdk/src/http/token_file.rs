//! An access token that another program renews. ID tokens last minutes, and commands can run for days.

use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use crate::security::read_authorization;

/// Minimum time between two reads of the file.
const READ_EVERY: Duration = Duration::from_secs(1);

/// The file with an access token.
pub(super) struct TokenFile {
    /// `None`: it is a pipe, which can be read only once.
    path: Option<PathBuf>,
    /// Time of the last read, and the last valid value of the `Authorization` header.
    last: Mutex<(Instant, String)>,
}

impl TokenFile {
    pub(super) fn open(path: &Path) -> crate::Result<TokenFile> {
        let last = Mutex::new((Instant::now(), read_authorization(path)?));
        Ok(TokenFile { path: path.is_file().then(|| path.to_owned()), last })
    }

    /// Returns the value of the `Authorization` header. While the file is missing or half written, that is the last
    /// one.
    pub(super) fn authorization(&self, now: Instant) -> String {
        let mut last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(path) = self.path.as_ref().filter(|_| now >= last.0 + READ_EVERY) {
            last.0 = now;
            if let Ok(renewed) = read_authorization(path) {
                last.1 = renewed;
            }
        }
        last.1.clone()
    }
}

impl std::fmt::Debug for TokenFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TokenFile").field("path", &self.path).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use api::access::TokenSeed;

    use super::*;

    #[test]
    fn renewed_token_is_used_and_a_damaged_file_is_not() {
        let issuer = TokenSeed::random().unwrap().issuer().unwrap();
        let [first, second] = [1, 2].map(|from| issuer.issue("ada", from, 9));
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("token");
        std::fs::write(&path, &first).unwrap();
        let file = TokenFile::open(&path).unwrap();
        let mut now = Instant::now();
        for (content, used) in [("", &first), (second.as_str(), &second), ("half", &second)] {
            std::fs::write(&path, content).unwrap();
            now += READ_EVERY;
            assert_eq!(file.authorization(now), format!("Bearer {used}"));
        }
    }
}
