//! The format number of the stored state. It is stored with the counters, which every release reads first, so that a
//! release that would misread any part refuses all of it. It never decreases.

use sdk::{Calls, Kept};
use serde::{Deserialize, Serialize};

use super::{Counters, ServiceScheduler};

/// Latest format. 2: apps have digests of images, or named volumes. 3: a complete instance can have failed, or a
/// project has unused volumes.
const LATEST: u32 = 3;
/// Name of the variable.
const COUNTERS: &str = "counters";

#[derive(Serialize, Deserialize)]
struct Stored {
    #[serde(flatten)]
    counters: Counters,
    /// The format, which the SDK checks but does not return. 0 from releases without numbers.
    #[serde(default)]
    state_format: u32,
}

impl ServiceScheduler {
    pub(super) fn store_counters(&self, calls: &mut Calls) {
        let stored = Stored { counters: self.counters, state_format: self.format };
        calls.store_in_format(COUNTERS.to_owned(), self.format, &stored);
    }

    /// Raises the format. Call it in the turn that stores something which earlier formats cannot hold.
    pub(super) fn require_format(&mut self, format: u32, calls: &mut Calls) {
        if format > self.format {
            self.format = format;
            self.store_counters(calls);
        }
    }

    pub(super) fn restore_counters(&mut self, kept: &mut Kept) -> Result<(), state::Error> {
        for (_, stored) in kept.take_all_up_to::<Stored, LATEST>(COUNTERS)? {
            (self.counters, self.format) = (stored.counters, stored.state_format.max(1));
        }
        Ok(())
    }
}
