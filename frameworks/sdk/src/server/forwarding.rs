//! Forwards requests with the token of the secret from a standby to the leader. HTTP clients would drop the token if
//! they followed a redirect.

use std::net::{SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use api::audit::IDENTITY;
use api::authority::{CLIENT, Requester};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use libproc::Security;
use libproc::http::client::{SendError, send};
use libproc::http::{Body, ClientIp, Request, Respond as _, Response, StatusCode, header};
use libproc::security::{Caller, Shown};
use tokio::sync::mpsc;
use tokio::time::timeout;

/// Time limit for connecting to the leader.
const CONNECTING: Duration = Duration::from_secs(5);
/// Time limit for the start of the response.
const ANSWER: Duration = Duration::from_secs(120);
/// Maximum number of parts of a response that wait for a slow client.
const PARTS_MAX: usize = 4;

/// A request for the leader.
pub(super) struct Forwarding {
    request: Request,
    leader: SocketAddr,
}

impl Forwarding {
    /// Prepares a request. `None`: the client has to be redirected.
    pub(super) fn of(mut request: Request, leader: SocketAddr) -> Option<Forwarding> {
        let has_token = *request.extensions().get::<Caller>()?.shown() == Shown::Secret;
        let was_forwarded = [CLIENT, IDENTITY].iter().any(|it| request.headers().contains_key(*it));
        if !has_token || was_forwarded {
            return None;
        }
        let client = Requester::of_request(request.extensions(), &Arc::default());
        let is_leader_local = UdpSocket::bind((leader.ip(), 0)).is_ok();
        // Only the leader can identify the users of its machine, who have fewer rights than remote clients.
        if !is_leader_local && request.extensions().get::<ClientIp>()?.0 == leader.ip() {
            return None;
        }
        let headers = request.headers_mut();
        // A leader on this machine would take the client for the user of this program.
        if let Some(limited) = client.forwarded().filter(|_| is_leader_local) {
            headers.insert(CLIENT, limited.try_into().ok()?);
        }
        headers.insert(IDENTITY, client.identity_header().try_into().ok()?);
        for name in [
            header::ACCEPT_ENCODING,
            header::CONTENT_LENGTH,
            header::EXPECT,
            header::TRANSFER_ENCODING,
        ] {
            headers.remove(name);
        }
        Some(Forwarding { request, leader })
    }

    /// Returns the response of the leader. `None`: the request was not sent.
    pub(super) async fn run(self, security: Security) -> Option<Response> {
        let Forwarding { request, leader } = self;
        let sent = send(leader, &security, request.map(Body::Full), CONNECTING);
        Some(match timeout(ANSWER, sent).await {
            Ok(Ok(response)) => response.map(streamed),
            Ok(Err(SendError::Unsent(_))) => return None,
            Ok(Err(_)) | Err(_) => {
                let text = format!(
                    "The leader at {leader} did not answer. It may have carried out the request.\n"
                );
                Response::error(StatusCode::BAD_GATEWAY, text)
            }
        })
    }
}

/// Forwards a body until one side disconnects.
fn streamed(mut body: Incoming) -> Body {
    let (parts, stream) = mpsc::channel(PARTS_MAX);
    tokio::spawn(async move {
        loop {
            let frame = tokio::select! {
                frame = body.frame() => frame,
                () = parts.closed() => return,
            };
            let Some(Ok(frame)) = frame else { return };
            if let Ok(part) = frame.into_data() {
                drop(parts.send(part).await); // the next iteration notices a disconnected client
            }
        }
    });
    Body::Stream(stream)
}
