//! Finds the leading scheduler through a standby, which redirects HTTP clients to it.

use std::net::SocketAddr;
use std::time::Duration;

use http_body_util::Empty;
use hyper::body::{Bytes, Incoming};
use hyper::header::LOCATION;
use hyper::{Request, Response, StatusCode};
use libproc::Security;

use crate::addresses::resolve;
use crate::http::{authorization_for, connect};
use crate::options::Options;

/// Maximum time for a standby to name the leader.
const ANSWER: Duration = Duration::from_secs(3);
/// Pause before a standby that does not know the leader yet is asked again.
const RETRY: Duration = Duration::from_millis(100);

/// Returns the address of the scheduler to which the node at `address` redirects. `None`: it does
/// not redirect, or there is no leader yet.
pub(super) async fn leader(address: SocketAddr, options: &Options) -> Option<SocketAddr> {
    let location = tokio::time::timeout(ANSWER, Box::pin(location(address, options))).await;
    resolve(host_of(&location.ok()??)?, address.port()).ok()
}

async fn location(address: SocketAddr, options: &Options) -> Option<String> {
    let security = options.load_security().ok()?;
    let authorization = authorization_for(address, &security).await;
    loop {
        let response = ping(address, &security, authorization.as_deref()).await?;
        if response.status() == StatusCode::SERVICE_UNAVAILABLE {
            tokio::time::sleep(RETRY).await;
            continue;
        }
        let location = response.headers().get(LOCATION);
        let location = location.filter(|_| response.status().is_redirection());
        return Some(location?.to_str().ok()?.to_owned());
    }
}

async fn ping(
    address: SocketAddr,
    security: &Security,
    authorization: Option<&str>,
) -> Option<Response<Incoming>> {
    let mut connection = connect(address, security).await.ok()?;
    let mut request = Request::get("/ping").header("host", address.to_string());
    if let Some(authorization) = authorization {
        request = request.header("authorization", authorization);
    }
    let request = request.body(Empty::<Bytes>::new()).ok()?;
    connection.send_request(request).await.ok()
}

/// Returns the host and port of a URL, which may have no scheme.
fn host_of(location: &str) -> Option<&str> {
    let (_, rest) = location.split_once("//")?;
    let host = rest.split('/').next()?;
    (!host.is_empty()).then_some(host)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leader_is_read_from_the_redirection() {
        assert_eq!(host_of("//n2:8080/ping"), Some("n2:8080"));
        assert_eq!(host_of("https://[::1]:8080"), Some("[::1]:8080"));
        assert_eq!(host_of("/ping"), None);
    }
}
