//! `POST /messages/NAME`: messages to the master from a client that is not a node of the cluster.

use std::sync::PoisonError;
use std::time::Duration;

use bytes::Bytes;
use election::Detector;
use http_body_util::{BodyExt as _, Limited};
use hyper::StatusCode;
use libproc::{AskError, Denied, Wire};
use tokio::time::timeout;

use super::HttpMaster;
use super::endpoint::Endpoint;
use super::exchange::{Connection, leader};
use crate::address::MasterAddress;

/// Maximum size of an answer, in bytes: that of a message between nodes.
const ANSWER_MAX: usize = 64 << 20;
/// Maximum number of masters that one request is sent to, including redirects.
const ATTEMPTS_MAX: usize = 16;
/// Time limit for connecting to a master while others are left to try.
const CONNECTING: Duration = Duration::from_secs(2);

impl HttpMaster {
    /// Sends a message to the leading master, without a time limit.
    pub(crate) async fn ask<M: Wire>(&self, message: M) -> Result<M::Result, AskError> {
        let mut body = Vec::new();
        if !message.to_wire(&mut body) {
            return Err(AskError::Undecodable);
        }
        let answer = Box::pin(self.post_message(M::NAME, body.into())).await?;
        M::answer_from_wire(&answer).map_err(|_| AskError::Undecodable)
    }

    async fn post_message(&self, name: &str, body: Bytes) -> Result<Bytes, AskError> {
        let mut untried = self.candidates();
        for _ in 0..ATTEMPTS_MAX {
            let Some(at) = untried.pop() else { break };
            let to = Endpoint::of_schedulers(at, self.credentials.clone());
            let within = if untried.is_empty() {
                Duration::MAX
            } else {
                CONNECTING
            };
            let Ok(Ok(mut connection)) = timeout(within, Connection::open(&to)).await else {
                continue;
            };
            let response = connection.post_message(&to, name, body.clone()).await;
            let response = response.map_err(|_| AskError::Lost)?;
            if let Some(leader) = leader(&response) {
                untried.push(leader);
                continue;
            }
            let status = response.status();
            let answer = Limited::new(response.into_body(), ANSWER_MAX).collect();
            let answer = answer.await.map_err(|_| AskError::Lost)?.to_bytes();
            return match status {
                StatusCode::SERVICE_UNAVAILABLE => continue, // this master knows no leader
                StatusCode::OK => {
                    *self.answered.lock().unwrap_or_else(PoisonError::into_inner) = Some(to.at);
                    Ok(answer)
                }
                StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => {
                    Err(AskError::Denied(Denied::WrongSecret))
                }
                StatusCode::NOT_FOUND | StatusCode::METHOD_NOT_ALLOWED => {
                    Err(AskError::NotAccepted)
                }
                StatusCode::BAD_REQUEST => Err(AskError::Undecodable),
                StatusCode::PAYLOAD_TOO_LARGE => Err(AskError::TooLarge),
                _ => Err(AskError::Lost),
            };
        }
        self.detector.iter().for_each(Detector::miss);
        Err(AskError::Unreachable)
    }

    /// Returns the known masters. The one that most likely leads is last.
    fn candidates(&self) -> Vec<MasterAddress> {
        let elected = self.detector.as_ref().and_then(Detector::leader);
        let answered = self.answered.lock().unwrap_or_else(PoisonError::into_inner);
        let mut all = self.others.clone();
        all.push(self.address.clone());
        all.extend(answered.clone());
        all.extend(elected.as_ref().map(MasterAddress::of));
        all.dedup();
        all
    }
}
