//! Replaces `certificates` in builds without the feature `tls`. Any attempt to use certificates
//! fails with an error.

use std::io;
use std::net::{IpAddr, SocketAddr};

use bytes::BytesMut;

use super::{Delegation, Denied, HttpAccess, Key, SecurityError, Shown};
use crate::net::Stream;

/// Replaces the certificate type. Has no values.
#[derive(Debug)]
pub(crate) enum Certificate {}

/// Replaces the TLS settings. Has no values.
#[derive(Debug)]
pub(crate) enum Tls {}

/// Replaces the authority for delegated credentials. Has no values.
#[derive(Debug)]
pub(crate) enum Delegator {}

impl Tls {
    pub(crate) async fn dial(&self, _: Stream, _: IpAddr) -> io::Result<Stream> {
        match *self {}
    }

    pub(crate) async fn answer(
        &self,
        _: Stream,
        _: BytesMut,
        _: HttpAccess,
    ) -> Result<Stream, (io::Error, Stream)> {
        match *self {}
    }

    pub(super) fn of_delegate(_: &str, _: &str, _: Vec<Vec<u8>>) -> Result<Tls, SecurityError> {
        Err(SecurityError::NoTls)
    }

    pub(super) fn trusting(&self, _: Option<&str>) -> Result<Tls, SecurityError> {
        match *self {}
    }

    pub(super) fn check_dates(&self) -> Result<(), SecurityError> {
        match *self {}
    }

    pub(super) fn expires(&self) -> Option<u64> {
        match *self {}
    }

    pub(super) fn reread(&self, _: Option<&str>) -> Result<Option<Tls>, SecurityError> {
        match *self {}
    }
}

impl Delegator {
    pub(super) fn new(_: &Key) -> Result<Delegator, SecurityError> {
        Err(SecurityError::NoTls)
    }

    pub(super) fn certificate_pem(&self) -> &str {
        match *self {}
    }

    pub(super) fn delegate(
        &self,
        _: &Tls,
        _: SocketAddr,
        _: &str,
        _: Vec<u8>,
    ) -> Result<Delegation, SecurityError> {
        match *self {}
    }
}

pub(crate) fn shown(chain: &[Certificate]) -> Option<Shown> {
    chain.first().map(|certificate| match *certificate {})
}

pub(crate) fn names(chain: &[Certificate], _: IpAddr, _: SocketAddr) -> bool {
    chain.first().is_some_and(|certificate| match *certificate {})
}

pub(crate) fn denial(_: &io::Error) -> Option<Denied> {
    None
}

pub(crate) fn is_roaming(chain: &[Certificate]) -> bool {
    chain.first().is_some_and(|certificate| match *certificate {})
}
