//! Subscriptions to the v1 API as bytes, for programs with their own messages.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::BodyExt as _;
use hyper::StatusCode;
use hyper::body::Incoming;
use mesos_api::recordio::Decoder;
use tokio::time::timeout;

use super::caller::Caller;
use super::endpoint::Endpoint;
use super::exchange::{Connection, STREAM_ID, leader, reason};
use super::stream::End;

/// Maximum size of an event, in bytes. Offers of thousands of agents fit.
const EVENT_MAX: usize = 64 << 20;
/// Maximum number of redirects.
const HOPS_MAX: usize = 5;

/// The reason why a subscription failed or ended.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Ended {
    /// It was rejected, and would be again.
    #[error("{0}")]
    Refused(String),
    /// Another attempt may succeed.
    #[error("{0}")]
    Lost(String),
}

impl From<End> for Ended {
    fn from(end: End) -> Ended {
        match end {
            End::Refused(reason) => Ended::Refused(reason),
            end => Ended::Lost(end.to_string()),
        }
    }
}

/// Events of a subscription.
#[derive(Debug)]
pub struct Records {
    body: Incoming,
    decoder: Decoder,
    silence_max: Option<Duration>,
    /// Closes the connection when it is dropped.
    _connection: Connection,
}

/// An open subscription.
#[derive(Debug)]
pub struct Opened {
    /// Its events.
    pub records: Records,
    /// Sends further calls.
    pub caller: Caller,
    /// Address of the server.
    pub peer: SocketAddr,
}

impl Endpoint {
    /// Sends the call that opens a subscription, following redirects to the leading master.
    ///
    /// # Errors
    /// There was no response, or it is not a stream of events.
    pub async fn subscribe(self, call: Bytes) -> Result<Opened, Ended> {
        Ok(self.open_stream(call).await?)
    }

    pub(super) async fn open_stream(mut self, call: Bytes) -> Result<Opened, End> {
        for _ in 0..=HOPS_MAX {
            let mut connection = Connection::open(&self).await?;
            let response = connection.post(&self, call.clone(), None).await?;
            if let Some(leader) = leader(&response) {
                tracing::info!(master = %self.at, %leader, "redirected to the leading master");
                self.at = leader;
                continue;
            }
            let status = response.status();
            if status != StatusCode::OK {
                let reason = reason(response).await;
                // Client errors would repeat. A missing page may appear when the master has
                // started.
                let refused = status.is_client_error() && status != StatusCode::NOT_FOUND;
                return Err(if refused { End::Refused(reason) } else { End::Unready(reason) });
            }
            let stream_id = response.headers().get(STREAM_ID);
            let stream_id = stream_id.and_then(|id| id.to_str().ok()).map(str::to_owned);
            return Ok(Opened {
                peer: connection.peer,
                caller: Caller::new(self, stream_id),
                records: Records {
                    body: response.into_body(),
                    decoder: Decoder::new(EVENT_MAX),
                    silence_max: None,
                    _connection: connection,
                },
            });
        }
        Err(End::Hops)
    }
}

impl Records {
    /// Sets the time without events after which the stream counts as lost.
    pub fn set_silence_max(&mut self, silence_max: Duration) {
        self.silence_max = Some(silence_max);
    }

    /// Returns the next event.
    ///
    /// # Errors
    /// There are no more events.
    pub async fn next(&mut self) -> Result<Bytes, Ended> {
        Ok(self.next_record().await?)
    }

    pub(super) async fn next_record(&mut self) -> Result<Bytes, End> {
        loop {
            if let Some(record) = self.decoder.next_record()? {
                return Ok(record);
            }
            let frame = match self.silence_max {
                None => self.body.frame().await,
                Some(silence) => {
                    let frame = timeout(silence, self.body.frame()).await;
                    frame.map_err(|_| End::Silent(silence))?
                }
            };
            match frame {
                Some(Ok(frame)) => {
                    if let Some(piece) = frame.data_ref() {
                        self.decoder.push(piece);
                    }
                }
                Some(Err(error)) => return Err(End::Broken(error)),
                None => return Err(End::Closed),
            }
        }
    }
}
