//! Requests to the leading master over HTTP. With `POST /messages/NAME`, clients that are not nodes send it messages.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::sync::PoisonError;
use std::time::Duration;

use api::error_code;
use bytes::Bytes;
use http_body_util::{BodyExt as _, Limited};
use hyper::{StatusCode, header};
use libproc::http::{MESSAGE, Request};
use libproc::{AskError, Denied, Wire};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::HttpMaster;
use super::exchange::{Connection, Trouble, leader};
use super::search::ROUND;
use crate::address::MasterAddress;

/// Time for a master to read new keys of an issuer of OpenID Connect.
const KEYS: Duration = Duration::from_secs(4);
/// Maximum size of an answer, in bytes: that of a message between nodes.
const ANSWER_MAX: usize = 64 << 20;
/// Time for which a master counts as the leader after its last answer. Shorter than the time limits of requests, so a
/// request that has timed out is followed by a search.
const TRUSTED: Duration = Duration::from_secs(2);
/// Time limit for connecting to the last leader, before all masters are asked.
const CONNECTING: Duration = Duration::from_secs(1);
/// Upper bound of time limits, so that they can be added to an instant.
const YEAR: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// The reason why a request to the leading master has failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum HttpError {
    /// All masters refuse connections, or have no address.
    #[error("no master can be reached")]
    Unreachable,
    /// The running masters know no leader.
    #[error("more than half of the masters must run and answer, so check the others")]
    NoLeader,
    /// The masters redirect to this address, where none answers.
    #[error("the last leader is {0}, which cannot be reached from this machine")]
    LeaderUnreachable(String),
    /// There was no response in time. The request may have been carried out.
    #[error("there was no reply in time")]
    Timeout,
    /// The connection failed or broke. The request may have been carried out.
    #[error("the connection was lost")]
    Lost,
    /// The request could not be encoded, or the answer could not be decoded.
    #[error("the request or its answer has an invalid format")]
    Undecodable,
    /// The response has the status of an error.
    #[error("{status}: {text}")]
    Status {
        /// HTTP status.
        status: StatusCode,
        /// One of [`api::error_code`]. `None`: the error has no code, or the master has an earlier version.
        code: Option<String>,
        /// The reason, for users.
        text: String,
    },
}

impl HttpError {
    /// Returns the error that a response describes.
    pub fn of_response<B>(response: &hyper::Response<B>, body: &[u8]) -> HttpError {
        let code = response.headers().get(error_code::HEADER);
        HttpError::Status {
            status: response.status(),
            code: code.and_then(|code| Some(code.to_str().ok()?.to_owned())),
            text: String::from_utf8_lossy(body).trim().to_owned(),
        }
    }
}

impl Trouble {
    /// Returns the error of a request. Only a refused connection shows that no master is running.
    pub(super) fn error(self) -> HttpError {
        match self {
            Trouble::Lookup(_) => HttpError::Unreachable,
            Trouble::Connect(why) if why.kind() == ErrorKind::ConnectionRefused => {
                HttpError::Unreachable
            }
            Trouble::Silent => HttpError::Timeout,
            Trouble::Connect(_) | Trouble::Broken(_) | Trouble::Request(_) => HttpError::Lost,
        }
    }
}

impl From<HttpError> for AskError {
    fn from(error: HttpError) -> AskError {
        match error {
            HttpError::Unreachable | HttpError::NoLeader | HttpError::LeaderUnreachable(_) => {
                AskError::Unreachable
            }
            HttpError::Timeout => AskError::Timeout,
            HttpError::Lost => AskError::Lost,
            HttpError::Undecodable => AskError::Undecodable,
            HttpError::Status { status, .. } => match status {
                StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => {
                    AskError::Denied(Denied::WrongSecret)
                }
                StatusCode::NOT_FOUND | StatusCode::METHOD_NOT_ALLOWED => AskError::NotAccepted,
                StatusCode::BAD_REQUEST => AskError::Undecodable,
                StatusCode::PAYLOAD_TOO_LARGE => AskError::TooLarge,
                StatusCode::BAD_GATEWAY | StatusCode::SERVICE_UNAVAILABLE => AskError::Unreachable,
                _ => AskError::Lost,
            },
        }
    }
}

/// The master that has answered last.
#[derive(Debug, Clone)]
pub(super) struct Answered {
    pub(super) at: MasterAddress,
    peer: SocketAddr,
    when: Instant,
}

/// Returns the request that carries a message. `root`: see [`HttpMaster::ask`].
pub(super) fn request_of<M: Wire>(root: &str, message: &M) -> Result<Request, HttpError> {
    let mut body = Vec::new();
    if !message.to_wire(&mut body) {
        return Err(HttpError::Undecodable);
    }
    request_with(root, M::NAME, body)
}

fn request_with(root: &str, name: &str, body: Vec<u8>) -> Result<Request, HttpError> {
    let request = hyper::Request::post(format!("{root}/messages/{name}"));
    let request = request.header(header::CONTENT_TYPE, MESSAGE);
    let request = request.body(body.into());
    request.map_err(|_| HttpError::Undecodable)
}

impl HttpMaster {
    /// Sends a message to the leading master, and returns the answer. `root` is empty, or names the node to which the
    /// master forwards the message: `/agents/ADDRESS` or `/schedulers/FRAMEWORK`.
    ///
    /// # Errors
    /// As for [`send`](HttpMaster::send).
    pub async fn ask<M: Wire>(
        &self,
        root: &str,
        message: M,
        within: Duration,
    ) -> Result<M::Result, HttpError> {
        let request = request_of(root, &message)?;
        let answer = Box::pin(self.send(request, within)).await?;
        M::answer_from_wire(&answer).map_err(|_| HttpError::Undecodable)
    }

    /// Sends a request to the leading master, and returns the body of the response. Waits while the masters elect a
    /// leader. A request that may have been carried out is never repeated.
    ///
    /// # Errors
    /// No master leads or answers in time, or the response has the status of an error.
    pub async fn send(&self, request: Request, within: Duration) -> Result<Bytes, HttpError> {
        let until = Instant::now() + within.min(YEAR);
        let mut likely = self.trusted().map(|answered| answered.at);
        let keys_read = Instant::now() + KEYS.min(within / 4 * 3);
        loop {
            let (at, mut connection) = self.connect(likely.take(), until).await?;
            let to = self.endpoint(at);
            let exchange = async {
                let (head, body) = connection.send(&to, &request).await.ok()?.into_parts();
                let body = Limited::new(body, ANSWER_MAX).collect().await.ok()?;
                Some(hyper::Response::from_parts(head, body.to_bytes()))
            };
            let response = timeout_at(until, exchange).await;
            let response = response.map_err(|_| HttpError::Timeout)?;
            let response = response.ok_or(HttpError::Lost)?;
            let code = response.headers().get(error_code::HEADER);
            likely = leader(&response);
            if likely.is_some() || code.is_some_and(|code| code == error_code::NO_LEADER) {
                sleep(ROUND).await;
                continue;
            }
            if code.is_some_and(|it| it == error_code::UNKNOWN_KEY) && Instant::now() < keys_read {
                likely = Some(to.at);
                sleep(ROUND).await;
                continue;
            }
            if !response.status().is_success() {
                return Err(HttpError::of_response(&response, response.body()));
            }
            self.remember(to.at, connection.peer);
            return Ok(response.into_body());
        }
    }

    /// Returns the address of the leading master.
    ///
    /// # Errors
    /// No master leads in time.
    pub async fn find_leader(&self, within: Duration) -> Result<SocketAddr, HttpError> {
        if let Some(answered) = self.trusted() {
            return Ok(answered.peer);
        }
        let (at, peer) = self.search(Instant::now() + within.min(YEAR)).await?;
        self.remember(at, peer);
        Ok(peer)
    }

    /// Returns the address of the master that has answered last. `None`: none has.
    pub fn last_leader(&self) -> Option<SocketAddr> {
        self.answered().map(|answered| answered.peer)
    }

    /// Connects to the `likely` leader, or else to the one that a search finds.
    async fn connect(
        &self,
        likely: Option<MasterAddress>,
        until: Instant,
    ) -> Result<(MasterAddress, Connection), HttpError> {
        if let Some(at) = likely {
            let to = self.endpoint(at);
            if let Ok(Ok(connection)) = timeout(CONNECTING, Connection::open(&to)).await {
                return Ok((to.at, connection));
            }
        }
        let to = self.endpoint(self.search(until).await?.0);
        let opened = timeout_at(until, Connection::open(&to)).await;
        let opened = opened.map_err(|_| HttpError::Timeout)?;
        Ok((to.at, opened.map_err(Trouble::error)?))
    }

    pub(super) fn answered(&self) -> Option<Answered> {
        let answered = self.answered.lock();
        answered.unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn trusted(&self) -> Option<Answered> {
        self.answered().filter(|it| it.when.elapsed() < TRUSTED)
    }

    fn remember(&self, at: MasterAddress, peer: SocketAddr) {
        let (when, answered) = (Instant::now(), self.answered.lock());
        *answered.unwrap_or_else(PoisonError::into_inner) = Some(Answered { at, peer, when });
    }
}
