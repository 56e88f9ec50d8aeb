//! Decides which hosts of a database this one trusts and greets. Performs no I/O.
//!
//! A copy of a database has the leases of the original's hosts, but they never change there. So a host counts only once
//! its lease has changed or appeared.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use entities::__private::OtherLease;
use small_code::SortedMap;
use tokio::time::Instant;

/// Time in which a host notices another one. Longer than the intervals at which leases are renewed and read.
const NOTICE: Duration = Duration::from_millis(1500);
/// Time for which a host is still trusted without a lease. It forwards requests while it cannot reach the database.
const REMEMBERED: Duration = Duration::from_secs(600);
/// Time without a renewal after which a host may have ended. Covers three renewals.
const SILENT: Duration = Duration::from_secs(4);

struct Seen {
    lease: OtherLease,
    first: Instant,
    last: Instant,
    /// Time of the first reading of this version of the lease.
    changed: Instant,
    has_written: bool,
}

/// The leases of other hosts, by id.
#[derive(Default)]
pub(super) struct Trust {
    seen: SortedMap<String, Seen>,
    /// Time of the last reading. `None`: there was none.
    read: Option<Instant>,
}

impl Trust {
    /// Called with all leases of other hosts.
    pub(super) fn observe(&mut self, leases: Vec<OtherLease>, now: Instant) {
        for lease in leases {
            let (first, has_written) = match self.seen.get(&lease.id) {
                Some(seen) => (seen.first, seen.has_written || seen.lease.version != lease.version),
                None => (now, self.read.is_some()),
            };
            let same = self.seen.get(&lease.id).filter(|seen| seen.lease.version == lease.version);
            let changed = same.map_or(now, |seen| seen.changed);
            self.seen
                .insert(lease.id.clone(), Seen { lease, first, last: now, changed, has_written });
        }
        self.seen.retain(|_, seen| now < seen.last + REMEMBERED);
        self.read = Some(now);
    }

    /// Returns true if the lease with this id was written shortly before its last reading.
    pub(super) fn is_renewing(&self, id: &str) -> bool {
        self.seen.get(id).is_some_and(|seen| seen.has_written && seen.last < seen.changed + SILENT)
    }

    /// Returns the certificates of the hosts that may connect to this one.
    pub(super) fn certificates(&self) -> BTreeSet<&str> {
        let trusted = self.seen.values().filter(|seen| seen.has_written);
        trusted.filter_map(|seen| seen.lease.certificate.as_deref()).collect()
    }

    /// Returns true if a host of 0.1.6, which publishes no certificate, has a lease and has written to this database.
    pub(super) fn has_earlier_host(&self) -> bool {
        let mut present =
            self.seen.values().filter(|seen| seen.has_written && Some(seen.last) == self.read);
        present.any(|seen| seen.lease.certificate.is_none())
    }

    /// Returns the trusted hosts that have a lease, and have had time to trust this one.
    pub(super) fn to_greet(&self) -> Vec<SocketAddr> {
        let is_ready = |seen: &&Seen| {
            seen.has_written && Some(seen.last) == self.read && seen.first + NOTICE <= seen.last
        };
        self.seen.values().filter(is_ready).map(|seen| seen.lease.address).collect()
    }
}

#[cfg(test)]
mod tests {
    use state::Version;

    use super::*;

    fn lease(port: u16) -> OtherLease {
        OtherLease {
            id: port.to_string(),
            version: Version::fresh(),
            address: ([10, 0, 0, 1], port).into(),
            certificate: Some(port.to_string()),
            note: None,
        }
    }

    #[test]
    fn earlier_host_counts_from_its_first_write_until_its_lease_ends() {
        let (mut trust, mut now) = (Trust::default(), Instant::now());
        let earlier = || OtherLease { certificate: None, ..lease(1) };
        for (present, expected) in [(earlier(), false), (earlier(), true), (lease(2), false)] {
            now += NOTICE;
            trust.observe(vec![present], now);
            assert_eq!(trust.has_earlier_host(), expected);
        }
    }

    #[test]
    fn only_hosts_whose_leases_change_or_appear_are_trusted_and_greeted() {
        let (mut trust, copied, mut now) = (Trust::default(), lease(1), Instant::now());
        for (renewed, trusted, greeted) in [
            (&[2][..], "", &[][..]),
            (&[2, 3], "23", &[2]),
            (&[2, 3], "23", &[2, 3]),
            (&[3], "23", &[3]),
        ] {
            now += NOTICE;
            trust
                .observe(renewed.iter().copied().map(lease).chain([copied.clone()]).collect(), now);
            assert_eq!(String::from_iter(trust.certificates()), trusted);
            assert_eq!(Vec::from_iter(trust.to_greet().iter().map(SocketAddr::port)), greeted);
        }
        trust.observe(vec![copied], now + REMEMBERED);
        assert!(trust.certificates().is_empty());
    }
}
