//! Ranges of ports for the tasks of several clusters on one machine.
//!
//! Each cluster holds an abstract Unix socket with the name of its range. The system closes it with the process, also
//! after a crash, and other network namespaces have sockets and ports of their own.

use std::ops::RangeInclusive;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixListener};

/// Range that agents offer by default.
pub const USUAL: RangeInclusive<u64> = 31_000..=32_000;
/// Number of ports in the other ranges.
const COUNT: u64 = 1_000;
/// First ports of the other ranges. By default, the system uses 32768 to 60999 for outgoing connections.
const OTHERS: [u64; 15] = [
    30_000, 61_000, 62_000, 63_000, 64_000, 29_000, 28_000, 27_000, 26_000, 25_000, 24_000, 23_000,
    22_000, 21_000, 20_000,
];

/// Keeps a range for this process.
#[derive(Debug)]
pub struct PortClaim(#[expect(dead_code, reason = "the open socket is the claim")] UnixListener);

/// Claims a range that no other cluster of this machine uses: `usual`, or else another one. Without a claim, all ranges
/// are in use.
pub fn claim(usual: RangeInclusive<u64>) -> (RangeInclusive<u64>, Option<PortClaim>) {
    let others = OTHERS.iter().map(|first| *first..=first + COUNT - 1);
    let others = others.filter(|other| other.end() < usual.start() || usual.end() < other.start());
    let mut ranges = std::iter::once(usual.clone()).chain(others);
    let claimed = ranges.find_map(|range| claim_exactly(&range).map(|claim| (range, Some(claim))));
    claimed.unwrap_or((usual, None))
}

/// Claims a range. `None`: another cluster has it.
pub fn claim_exactly(range: &RangeInclusive<u64>) -> Option<PortClaim> {
    let name = format!("tepui-ports-{}-{}", range.start(), range.end());
    let address = SocketAddr::from_abstract_name(name).ok()?;
    UnixListener::bind_addr(&address).ok().map(PortClaim)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clusters_have_separate_ports() {
        // Below all ranges of clusters that run now.
        let usual = 1_000..=1_999;
        let (first, held) = claim(usual.clone());
        assert_eq!((first, held.is_some()), (usual.clone(), true));
        let (second, _held) = claim(usual.clone());
        assert!(second.start() > usual.end(), "{second:?}");
        drop(held);
        assert_eq!(claim(usual.clone()).0, usual);
    }

    #[test]
    fn other_ranges_do_not_overlap() {
        let mut firsts = OTHERS;
        firsts.sort_unstable();
        assert!(firsts.windows(2).all(|pair| pair[1] - pair[0] >= COUNT));
        assert!(firsts[14] + COUNT <= 65_536);
    }
}
