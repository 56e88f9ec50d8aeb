//! How many connections the limit of open files allows.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

pub(crate) use crate::methods::memory::Capacity;

/// Maximum number of connections that only get 503 and health checks.
const EXCESS_MAX: usize = 256;
/// Minimum number of files that are left to the store, the peers and the program.
const OTHER_FILES: usize = 64;

impl Capacity {
    /// Raises the soft limit of open files, and returns the capacity with this `memory` in bytes.
    pub(crate) fn of_process(memory: usize) -> Capacity {
        let limit = getrlimit(Resource::Nofile);
        let raised = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit });
        let files = raised.map_or(limit.current, |()| limit.maximum);
        Capacity::new(memory, files.and_then(|it| it.try_into().ok()).unwrap_or(usize::MAX))
    }

    fn new(memory: usize, files: usize) -> Capacity {
        let sockets = files - (files / 16).max(OTHER_FILES).min(files / 2);
        let excess = (sockets / 8).min(EXCESS_MAX);
        Capacity { memory, sockets: sockets - excess, excess }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_leave_files_to_the_program() {
        let capacities = [64, 1024, 16_384].map(|files| Capacity::new(0, files));
        assert_eq!(
            capacities.map(|it| (it.sockets, it.excess)),
            [(28, 4), (840, 120), (15_104, 256)]
        );
    }
}
