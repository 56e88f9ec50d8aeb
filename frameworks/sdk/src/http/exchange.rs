//! HTTP connections to a master or an agent: TLS, time and size limits, redirects.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt as _, Limited};
use hyper::body::Incoming;
use hyper::client::conn::http1::SendRequest;
use hyper::{Request, Response, StatusCode, header};
use libproc::Security;
use libproc::http::{Body, client};
use tokio::time::timeout;

use mesos_api::Encoding;

use super::endpoint::Endpoint;
use super::token_file::TokenFile;
use crate::address::MasterAddress;

/// Header with the id of a scheduler's stream.
pub(super) const STREAM_ID: &str = "mesos-stream-id";
/// Encoding of calls and events.
pub(super) const ENCODING: Encoding = Encoding::Protobuf;
/// Time limit for connecting, and for the start of a response.
const PATIENCE: Duration = Duration::from_secs(10);
/// Maximum length of an error message from the master, in bytes.
const REASON_MAX: usize = 4_096;

/// The reason why a request got no response.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Trouble {
    #[error("the address of the master cannot be looked up: {0}")]
    Lookup(String),
    #[error("the master cannot be reached: {0}")]
    Connect(io::Error),
    #[error("the connection to the master broke: {0}")]
    Broken(hyper::Error),
    #[error("the master did not answer within 10 s")]
    Silent,
    #[error("the request cannot be written: {0}")]
    Request(#[from] hyper::http::Error),
}

impl Trouble {
    /// True if the connection was closed before the request was sent, so the request can be repeated.
    pub(super) fn is_unsent(&self) -> bool {
        match self {
            Trouble::Broken(error) => error.is_canceled() || error.is_closed(),
            _ => false,
        }
    }
}

/// Credentials for requests.
#[derive(Debug, Clone)]
pub(super) struct Credentials {
    /// Secret or certificate of the cluster.
    pub(super) security: Security,
    /// Value of the `Authorization` header.
    pub(super) authorization: Option<String>,
    /// File with an access token, in place of `authorization`.
    pub(super) token_file: Option<Arc<TokenFile>>,
}

impl Credentials {
    pub(super) fn of(security: &Security) -> Credentials {
        let authorization = security.http_authorization();
        Credentials { security: security.clone(), authorization, token_file: None }
    }

    /// Returns the present value of the `Authorization` header.
    pub(super) fn header(&self) -> Option<String> {
        match &self.token_file {
            Some(file) => Some(file.authorization(std::time::Instant::now())),
            None => self.authorization.clone(),
        }
    }
}

/// A connection for consecutive requests.
#[derive(Debug)]
pub(super) struct Connection {
    host: String,
    /// Address of the server.
    pub(super) peer: SocketAddr,
    sender: SendRequest<Body>,
}

impl Connection {
    pub(super) async fn open(to: &Endpoint) -> Result<Connection, Trouble> {
        let (at, credentials) = (&to.at, &to.credentials);
        let addresses = at.look_up_all().await;
        let addresses = addresses.map_err(|error| Trouble::Lookup(error.to_string()))?;
        let mut connected = Err(Trouble::Silent);
        for peer in addresses {
            let connecting = timeout(PATIENCE, client::open(peer, &credentials.security)).await;
            connected = match connecting {
                Ok(Ok(sender)) => Ok((peer, sender)),
                Ok(Err(error)) => Err(Trouble::Connect(error)),
                Err(_) => Err(Trouble::Silent),
            };
            if connected.is_ok() {
                break;
            }
        }
        let (peer, sender) = connected?;
        Ok(Connection { host: at.to_string(), peer, sender })
    }

    /// Returns whether another request can be sent.
    pub(super) fn is_open(&self) -> bool {
        !self.sender.is_closed()
    }

    /// Sends a call. Returns the response with its unread body.
    pub(super) async fn post(
        &mut self,
        to: &Endpoint,
        call: Bytes,
        stream_id: Option<&str>,
    ) -> Result<Response<Incoming>, Trouble> {
        let mut request = self
            .request(to, to.path)
            .header(header::CONTENT_TYPE, ENCODING.media_type())
            .header(header::ACCEPT, ENCODING.media_type());
        if let Some(stream_id) = stream_id {
            request = request.header(STREAM_ID, stream_id);
        }
        let request = request.body(Body::Full(call))?;
        let sent = async {
            self.sender.ready().await?;
            self.sender.send_request(request).await
        };
        let answered = timeout(PATIENCE, sent).await;
        answered.map_err(|_| Trouble::Silent)?.map_err(Trouble::Broken)
    }

    /// Sends a request, without a time limit. Returns the response with its unread body.
    pub(super) async fn send(
        &mut self,
        to: &Endpoint,
        request: &Request<Bytes>,
    ) -> Result<Response<Incoming>, Trouble> {
        let mut sent = self.request(to, "/").method(request.method());
        for (name, value) in request.headers() {
            sent = sent.header(name, value);
        }
        let body = Body::Full(request.body().clone());
        let sent = sent.uri(request.uri()).body(body)?;
        self.sender.ready().await.map_err(Trouble::Broken)?;
        let response = self.sender.send_request(sent).await;
        response.map_err(Trouble::Broken)
    }

    fn request(&self, to: &Endpoint, path: &str) -> hyper::http::request::Builder {
        let request = Request::post(path).header(header::HOST, &self.host);
        match to.credentials.header() {
            Some(authorization) => request.header(header::AUTHORIZATION, authorization),
            None => request,
        }
    }
}

/// Returns the beginning of an error response as text.
pub(super) async fn reason(response: Response<Incoming>) -> String {
    let status = response.status();
    let body = timeout(PATIENCE, Limited::new(response.into_body(), REASON_MAX).collect()).await;
    let text = match body {
        Ok(Ok(body)) => String::from_utf8_lossy(&body.to_bytes()).trim().to_owned(),
        Ok(Err(_)) | Err(_) => String::new(),
    };
    let status = status.to_string();
    if text.is_empty() || text.trim_end_matches('.') == status {
        status
    } else {
        format!("{status}: {text}")
    }
}

/// Returns the address of the leader from a redirect.
pub(super) fn leader<B>(response: &Response<B>) -> Option<MasterAddress> {
    if response.status() != StatusCode::TEMPORARY_REDIRECT {
        return None;
    }
    let location = response.headers().get(header::LOCATION)?.to_str().ok()?;
    // Masters leave out the scheme.
    let (_, rest) = location.split_once("//")?;
    let authority = rest.split(['/', '?', '#']).next()?;
    MasterAddress::parse(authority).ok()
}

#[cfg(test)]
impl Connection {
    /// Returns a connection that seems to be open, and ends as soon as another task runs.
    pub(super) async fn about_to_close() -> Connection {
        let (stream, server) = tokio::io::duplex(1);
        let stream = hyper_util::rt::TokioIo::new(stream);
        let (sender, connection) = hyper::client::conn::http1::handshake(stream).await.unwrap();
        tokio::spawn(async move { drop((connection, server)) });
        Connection {
            host: "localhost".to_owned(),
            peer: SocketAddr::from(([127, 0, 0, 1], 0)),
            sender,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn redirect_location_is_parsed() {
        let at = |status: u16, location: &str| {
            let response = Response::builder().status(status);
            let response = response.header("Location", location).body(()).unwrap();
            leader(&response).map(|leader| leader.to_string())
        };
        let found = Some("10.0.0.1:5051".to_owned());
        assert_eq!(at(307, "//10.0.0.1:5051/api/v1/scheduler"), found);
        assert_eq!(at(307, "http://10.0.0.1:5051/api/v1/scheduler?x"), found);
        assert_eq!(at(307, "//10.0.0.1:5051"), found);
        assert_eq!(at(200, "//10.0.0.1:5051"), None);
        assert_eq!(at(307, "/api/v1/scheduler"), None);
        assert_eq!(at(307, "//:0"), None);
    }
}
