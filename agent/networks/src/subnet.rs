//! Ranges of IPv4 addresses.

use std::collections::BTreeSet;
use std::fmt;
use std::net::Ipv4Addr;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// Largest range of a bridge: interface names contain only two bytes of an address.
const BITS_MIN: u8 = 16;
/// Smallest range of a bridge, with room for four containers.
const BITS_MAX: u8 = 29;

/// A range of IPv4 addresses, such as `10.88.0.0/16`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Subnet {
    first: Ipv4Addr,
    bits: u8,
}

/// The text is not a valid range for a bridge.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InvalidSubnet(String);

impl fmt::Display for InvalidSubnet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "invalid range of addresses {:?}: expected ADDRESS/BITS with {BITS_MIN} to {BITS_MAX} \
             bits, such as 10.88.0.0/16",
            self.0
        )
    }
}

impl std::error::Error for InvalidSubnet {}

impl Subnet {
    /// Returns the range of this size that contains `address`.
    pub(crate) fn of(address: Ipv4Addr, bits: u8) -> Subnet {
        let first = Ipv4Addr::from_bits(address.to_bits() & mask(bits));
        Subnet { first, bits }
    }

    /// Returns the number of leading bits that all its addresses share.
    pub fn bits(self) -> u8 {
        self.bits
    }

    /// Returns the address of the bridge itself.
    pub fn gateway(self) -> Ipv4Addr {
        Ipv4Addr::from_bits(self.first.to_bits() + 1)
    }

    /// Returns the last address, which no container gets. It is for tests of the bridge.
    pub(crate) fn last(self) -> Ipv4Addr {
        Ipv4Addr::from_bits((self.first.to_bits() | !mask(self.bits)) - 1)
    }

    /// Returns whether the two ranges have an address in common.
    pub fn overlaps(self, other: Subnet) -> bool {
        let mask = mask(self.bits.min(other.bits));
        self.first.to_bits() & mask == other.first.to_bits() & mask
    }

    /// Returns a free address for a container. Starts after the address that was assigned last, so
    /// that connections to an ended container do not reach its successor. `None`: all are in use.
    pub fn free_address(
        self,
        last: Option<Ipv4Addr>,
        used: &BTreeSet<Ipv4Addr>,
    ) -> Option<Ipv4Addr> {
        let first = self.gateway().to_bits() + 1;
        let end = self.last().to_bits();
        let last = last.map_or(first, |last| last.to_bits().saturating_add(1));
        let next = if (first..end).contains(&last) { last } else { first };
        let mut all = (next..end).chain(first..next).map(Ipv4Addr::from_bits);
        all.find(|address| !used.contains(address))
    }
}

fn mask(bits: u8) -> u32 {
    u32::MAX.checked_shl(32 - u32::from(bits)).unwrap_or(0)
}

impl fmt::Display for Subnet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.first, self.bits)
    }
}

impl FromStr for Subnet {
    type Err = InvalidSubnet;

    fn from_str(text: &str) -> Result<Subnet, InvalidSubnet> {
        let parse = || {
            let (address, bits) = text.trim().split_once('/')?;
            let (address, bits) = (address.parse().ok()?, bits.parse().ok()?);
            (BITS_MIN..=BITS_MAX).contains(&bits).then(|| Subnet::of(address, bits))
        };
        parse().ok_or_else(|| InvalidSubnet(text.to_owned()))
    }
}

impl TryFrom<String> for Subnet {
    type Error = InvalidSubnet;

    fn try_from(text: String) -> Result<Subnet, InvalidSubnet> {
        text.parse()
    }
}

impl From<Subnet> for String {
    fn from(subnet: Subnet) -> String {
        subnet.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn subnet(text: &str) -> Subnet {
        text.parse().unwrap()
    }

    #[test]
    fn text_is_normalized() {
        assert_eq!(subnet("10.88.7.9/16").to_string(), "10.88.0.0/16");
        for text in ["10.88.0.0", "10.0.0.0/8", "10.88.0.0/30", "x/16", ""] {
            assert!(text.parse::<Subnet>().is_err(), "{text}");
        }
    }

    #[test]
    fn overlap_is_symmetric() {
        let (wide, narrow) = (subnet("10.88.0.0/16"), subnet("10.88.3.0/24"));
        assert!(wide.overlaps(narrow) && narrow.overlaps(wide));
        assert!(!wide.overlaps(subnet("10.89.0.0/16")));
        let everything = Subnet::of(Ipv4Addr::UNSPECIFIED, 0);
        assert!(everything.overlaps(wide));
    }

    #[test]
    fn addresses_are_reused_last() {
        let subnet = subnet("192.168.1.0/29");
        let address = |last: u8| Ipv4Addr::new(192, 168, 1, last);
        let mut used = BTreeSet::new();
        assert_eq!(subnet.gateway(), address(1));
        assert_eq!(subnet.free_address(None, &used), Some(address(2)));
        assert_eq!(subnet.free_address(Some(address(4)), &used), Some(address(5)));
        assert_eq!(subnet.free_address(Some(address(5)), &used), Some(address(2)));
        used.extend([2, 3, 4].map(address));
        assert_eq!(subnet.free_address(Some(address(2)), &used), Some(address(5)));
        used.insert(address(5));
        assert_eq!(subnet.free_address(Some(address(2)), &used), None);
    }
}
