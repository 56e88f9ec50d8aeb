//! A node's certificate authority for the processes it starts. Those that use HTTP need a
//! certificate if the node uses TLS.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use super::authority::{Authority, Names, from_now};
use super::certificates::Tls;
use super::{Delegation, Key, Rank, SecurityError};
use crate::bind::outward;

/// Validity of delegated certificates. Longer than any process runs.
const LIFE: Duration = Duration::from_secs(10 * 365 * 24 * 60 * 60);

/// A node's authority for delegated credentials.
pub(crate) struct Delegator(Authority);

impl Delegator {
    /// Creates the authority that belongs to a key. It accepts the certificates of all authorities
    /// with the same key.
    pub(super) fn new(key: &Key) -> Result<Delegator, SecurityError> {
        Authority::from_seed("tepui delegates", &key.seed("authority")).map(Delegator)
    }

    pub(super) fn certificate_pem(&self) -> &str {
        self.0.certificate_pem()
    }

    pub(super) fn delegate(
        &self,
        tls: &Tls,
        address: SocketAddr,
        label: &str,
        key: Vec<u8>,
    ) -> Result<Delegation, SecurityError> {
        let loopback = [IpAddr::V4(Ipv4Addr::LOCALHOST), IpAddr::V6(Ipv6Addr::LOCALHOST)];
        // The process runs on the same machine, which may have no other address.
        let mut addresses: Vec<IpAddr> =
            [address.ip()].into_iter().chain(outward()).chain(loopback).collect();
        addresses.dedup();
        let names = Names { common_name: label.to_owned(), addresses, ..Names::default() };
        let issued = self.0.certify(&names, Rank::Delegate, from_now(LIFE))?;
        let authorities = tls.authorities.ders();
        Ok(Delegation::of_certificate(issued, authorities, label, key))
    }
}
