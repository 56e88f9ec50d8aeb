//! Resolves host names, as in `localhost:5050`.

use std::io;
use std::net::SocketAddr;

use crate::pid::{Pid, Upid};

/// Resolves `ip:port` or `host:port`. A service name may return several addresses.
pub(crate) async fn look_up(text: String) -> io::Result<Vec<SocketAddr>> {
    if let Ok(address) = text.parse() {
        return Ok(vec![address]);
    }
    #[cfg(feature = "sim")]
    if crate::net::in_simulation() {
        let (host, port) = text.rsplit_once(':').ok_or(io::ErrorKind::InvalidInput)?;
        let port = port.parse().map_err(|_| io::ErrorKind::InvalidInput)?;
        return Ok(vec![SocketAddr::new(turmoil::lookup(host), port)]);
    }
    let found: Vec<_> = tokio::net::lookup_host(text).await?.collect();
    match found.is_empty() {
        true => Err(io::Error::new(io::ErrorKind::NotFound, "the name has no address")),
        false => Ok(found),
    }
}

impl<P> Pid<P> {
    /// Resolves an address with a host name, `id@host:port`. If the name has several IP addresses,
    /// uses the first one.
    ///
    /// ```
    /// # use libproc::prelude::*;
    /// # protocol! { /// Nothing.
    /// # pub protocol Idle {} }
    /// # fn main() -> std::io::Result<()> { libproc::run_alone(async {
    /// let clock = Pid::<Idle>::look_up("clock@127.0.0.1:5050").await?;
    /// assert_eq!(clock.to_string(), "clock@127.0.0.1:5050");
    /// # Ok(()) }) }
    /// ```
    ///
    /// # Errors
    /// If the text is not of this form, or the name cannot be resolved.
    pub async fn look_up(text: &str) -> io::Result<Pid<P>> {
        let invalid = |error: String| io::Error::new(io::ErrorKind::InvalidInput, error);
        let (id, host) = text
            .rsplit_once('@')
            .ok_or_else(|| invalid(format!("`{text}` is not of the form id@host:port")))?;
        let found = look_up(host.to_owned()).await?;
        let first = found.first().ok_or(io::ErrorKind::NotFound)?;
        let upid = Upid::new(id, *first).map_err(|error| invalid(error.to_string()))?;
        Ok(Pid::assume(upid))
    }
}
