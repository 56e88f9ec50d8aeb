//! How many connections a host serves, derived from its memory and its limit of open files.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Memory of the host for each connection, in bytes. An idle one uses about 20 KB, and entities need the rest.
const MEMORY: usize = 128 << 10;
/// Number of connections that are served with any memory. Leaves 1,024 for routes.
const SERVED_MIN: usize = 1100;
/// Maximum number of connections that only get 503 and health checks.
const EXCESS_MAX: usize = 256;
/// Minimum number of files that are left to the store, the peers and the program.
const OTHER_FILES: usize = 64;

/// The requests that a connection may send.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Admitted {
    All,
    /// Routes need no token and can stream without an end, so they do not get the last connections.
    ExceptRoutes,
    OnlyHealth,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Capacity {
    /// Maximum number of connections whose requests are handled.
    pub(crate) served: usize,
    /// Maximum number of further connections.
    pub(super) excess: usize,
}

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
        Capacity { served: (memory / MEMORY).max(SERVED_MIN).min(sockets - excess), excess }
    }

    /// Decides about a new connection, while `served` others are served.
    pub(super) fn admit(self, served: usize) -> Admitted {
        match self.served.saturating_sub(served) {
            0 => Admitted::OnlyHealth,
            free if free <= self.served / 16 => Admitted::ExceptRoutes,
            _ => Admitted::All,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scarcer_resource_limits_connections() {
        for (mib, files, expected) in [
            (256, 1 << 20, (2048, 256)),
            (2048, usize::MAX, (16_384, 256)),
            (2048, 1024, (840, 120)),
            (2048, 64, (28, 4)),
        ] {
            let Capacity { served, excess } = Capacity::new(mib << 20, files);
            assert_eq!((served, excess), expected);
        }
        let admitted = [1023, 1099, 1100].map(|open| Capacity::new(16 << 20, 4096).admit(open));
        assert_eq!(admitted, [Admitted::All, Admitted::ExceptRoutes, Admitted::OnlyHealth]);
    }
}
