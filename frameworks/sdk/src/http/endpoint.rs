//! Endpoints of the v1 API, with credentials.

use election::HostPort;
use libproc::Security;

use super::exchange::{Connection, Credentials, Trouble};
use crate::address::MasterAddress;

/// Path for schedulers.
const SCHEDULER: &str = "/api/v1/scheduler";
/// Path for executors.
const EXECUTOR: &str = "/api/v1/executor";

/// Endpoint of a master or an agent.
#[derive(Debug, Clone)]
pub struct Endpoint {
    pub(super) at: MasterAddress,
    pub(super) path: &'static str,
    pub(super) credentials: Credentials,
}

impl Endpoint {
    /// Returns the endpoint of a master for schedulers.
    pub fn scheduler(master: &HostPort, security: &Security) -> Endpoint {
        Endpoint::new(master, SCHEDULER, security)
    }

    /// Returns the endpoint of an agent for executors.
    pub fn executor(agent: &HostPort, security: &Security) -> Endpoint {
        Endpoint::new(agent, EXECUTOR, security)
    }

    fn new(address: &HostPort, path: &'static str, security: &Security) -> Endpoint {
        let at = MasterAddress {
            id: api::MASTER.to_owned(),
            host: address.host.clone(),
            port: address.port,
        };
        Endpoint { at, path, credentials: Credentials::of(security) }
    }

    pub(super) fn of_schedulers(at: MasterAddress, credentials: Credentials) -> Endpoint {
        Endpoint { at, path: SCHEDULER, credentials }
    }

    /// Sets the `Authorization` header for all requests, in place of a token.
    #[must_use]
    pub fn authorization(mut self, authorization: String) -> Endpoint {
        self.credentials.authorization = Some(authorization);
        self
    }

    /// Tests whether a connection is possible.
    ///
    /// # Errors
    /// The reason why it is not.
    pub async fn probe(&self) -> Result<(), String> {
        let open = Connection::open(self).await;
        open.map(drop).map_err(|trouble: Trouble| trouble.to_string())
    }
}

impl std::fmt::Display for Endpoint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let scheme = if self.credentials.security.is_tls() { "https" } else { "http" };
        write!(f, "{scheme}://{}", self.at)
    }
}
