//! Connections from the master to other nodes on behalf of browsers.

use std::error::Error;
use std::net::SocketAddr;
use std::time::Duration;

use api::audit::IDENTITY;
use api::authority::{CLIENT, Requester};
use libproc::Security;
use libproc::http::client::send;
use libproc::http::{Body, Request, StatusCode, header};
use libproc::security::{Caller, Shown};

use crate::http::api_error::ApiError;

/// Time limit for connecting to a node.
const CONNECT: Duration = Duration::from_secs(30);

/// Error of a connection.
pub(crate) type Failure = Box<dyn Error + Send + Sync>;

/// Address of a node, and the credentials of the client for it.
#[derive(Debug, Clone)]
pub(crate) struct Upstream {
    pub(crate) to: SocketAddr,
    authorization: Vec<header::HeaderValue>,
    /// Value of the header [`CLIENT`]. `None`: the client may act as anyone.
    client: Option<header::HeaderValue>,
    /// Value of the header [`IDENTITY`].
    identity: Option<header::HeaderValue>,
    security: Security,
}

impl Upstream {
    /// Prepares requests of a client to a node, which checks the permissions of the client.
    ///
    /// # Errors
    ///
    /// Fails if the node could not distinguish the client from the master.
    pub(crate) fn of(
        (request, client): (&Request, &Requester),
        to: SocketAddr,
        security: &Security,
    ) -> Result<Upstream, ApiError> {
        let has_token = client.has_token();
        if security.is_tls() && !has_token && !shows_certificate(request) {
            // The node would only see the certificate of the master.
            let text = "This needs a certificate of the cluster.\n";
            return Err(ApiError::new(StatusCode::FORBIDDEN, text));
        }
        Ok(Upstream {
            to,
            authorization: if has_token {
                // Other nodes only accept requests of the master, which limits them to what the client may do.
                let own = security.http_authorization();
                let own = own.and_then(|own| own.try_into().ok());
                own.into_iter().collect()
            } else {
                let shown = request.headers().get_all(header::AUTHORIZATION);
                shown.iter().cloned().collect()
            },
            client: client.forwarded().and_then(|it| it.try_into().ok()),
            identity: client.identity_header().try_into().ok(),
            security: security.clone(),
        })
    }

    /// Prepares requests to a node that has other credentials than the cluster, and knows no clients.
    pub(crate) fn with(to: SocketAddr, security: Security) -> Upstream {
        let authorization = security.http_authorization().and_then(|it| it.try_into().ok());
        let authorization = authorization.into_iter().collect();
        Upstream { to, authorization, client: None, identity: None, security }
    }

    /// Sends a request on a new connection.
    pub(crate) async fn ask(
        &self,
        mut request: hyper::Request<Body>,
    ) -> Result<hyper::Response<hyper::body::Incoming>, Failure> {
        let headers = request.headers_mut();
        headers.insert(header::HOST, self.to.to_string().try_into()?);
        for shown in &self.authorization {
            headers.append(header::AUTHORIZATION, shown.clone());
        }
        if let Some(client) = &self.client {
            headers.insert(CLIENT, client.clone());
        }
        if let Some(identity) = &self.identity {
            headers.insert(IDENTITY, identity.clone());
        }
        Ok(send(self.to, &self.security, request, CONNECT).await?)
    }
}

fn shows_certificate(request: &Request) -> bool {
    let caller = request.extensions().get::<Caller>();
    caller.is_some_and(|caller| matches!(caller.shown(), Shown::Certificate(_)))
}
