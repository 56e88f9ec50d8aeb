//! The size of a store, and its limit.

use serde::{Deserialize, Serialize};

use crate::replicated::served::POSTS_PART;

/// Percentage of a limit from which a store is nearly full.
const NEARLY_FULL: u64 = 80;

/// The size of a store.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Usage {
    /// Size of everything that is stored, in bytes.
    pub bytes: u64,
    /// Size in bytes beyond which requests fail with [`StoreFull`](libproc::AskError::StoreFull). `None`: no limit.
    pub limit: Option<u64>,
    /// Size of the posts that wait or have failed, in bytes. They may take a quarter of the limit.
    pub mail_bytes: u64,
    /// Estimated size of the ids and replies of requests that are handled once, in bytes. `None`: they were not
    /// counted yet, the store has no limit, or its replicas are of an earlier release.
    #[serde(default)]
    pub reply_bytes: Option<u64>,
}

impl Usage {
    /// Returns true if the store, or its share for posts, has reached 80 % of its limit.
    #[must_use]
    pub fn is_nearly_full(&self) -> bool {
        let fullest = self.bytes.max(self.mail_bytes.saturating_mul(POSTS_PART));
        self.limit.is_some_and(|limit| fullest >= limit / 100 * NEARLY_FULL)
    }
}
