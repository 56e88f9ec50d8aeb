//! Long responses of the leading master, which are read piece by piece.

use std::time::Duration;

use http_body_util::{BodyExt as _, Empty, Limited};
use hyper::body::{Bytes, Incoming};
use hyper::{Request, Response, StatusCode};
use tokio::time::{sleep, timeout};

use crate::cluster::ClusterClient;
use crate::error::ErrorKind::{
    Failed, Forbidden, Invalid, Unauthenticated, Unreachable, Unsupported,
};
use crate::error::Result;
use crate::http::connect;

/// Maximum time for the response, and for each piece. The master may wait a minute for an upload.
const SILENCE_MAX: Duration = Duration::from_secs(90);
/// Number of times that a busy master is asked again, and the pause before each.
const RETRIES: (usize, Duration) = (20, Duration::from_secs(1));
/// Maximum size of the text of an error, in bytes.
const ERROR_MAX: usize = 64 << 10;

/// A response that is being received.
#[derive(Debug)]
pub struct Download {
    body: Incoming,
    /// The master, for errors.
    who: String,
}

impl ClusterClient {
    /// Requests a path of the leading master, such as `/snapshot`.
    ///
    /// # Errors
    /// Fails if the master does not answer, refuses, or stays busy.
    pub async fn download(&self, path: &str) -> Result<Download> {
        let (who, (mut retries, pause)) = (self.who(), RETRIES);
        loop {
            let late = |_| Unreachable.error(format!("{who} did not reply in time"));
            let response = timeout(SILENCE_MAX, self.get(path)).await.map_err(late)??;
            let kind = match response.status() {
                StatusCode::OK => return Ok(Download { body: response.into_body(), who }),
                StatusCode::SERVICE_UNAVAILABLE if retries > 0 => {
                    retries -= 1;
                    sleep(pause).await;
                    continue;
                }
                StatusCode::NOT_FOUND => {
                    let why = format!("{who} has no {path}: upgrade the masters");
                    return Err(Unsupported.error(why));
                }
                StatusCode::UNAUTHORIZED => Unauthenticated,
                StatusCode::FORBIDDEN => Forbidden,
                _ => Failed,
            };
            let status = response.status().to_string();
            let body =
                timeout(SILENCE_MAX, Limited::new(response.into_body(), ERROR_MAX).collect());
            let body = body.await.ok().and_then(|body| Some(body.ok()?.to_bytes()));
            let body = body.filter(|body| !body.is_empty()).unwrap_or_else(|| status.into());
            let why = String::from_utf8_lossy(&body);
            return Err(kind.error(format!("{who} refused the request: {}", why.trim())));
        }
    }

    async fn get(&self, path: &str) -> Result<Response<Incoming>> {
        self.ask(api::master::GetMaster {}).await?; // finds the leader
        let (leader, lost) = (self.leader(), format!("could not reach {}", self.who()));
        let mut request = Request::get(path).header("host", leader.to_string());
        if let Some(authorization) = self.authorization().await? {
            request = request.header("authorization", authorization);
        }
        let request = request.body(Empty::<Bytes>::new());
        let request = request.map_err(|why| Invalid.caused("invalid path", &why))?;
        let connection = connect(leader, self.security()).await;
        let mut connection = connection.map_err(|why| Unreachable.caused(&lost, &why))?;
        connection.send_request(request).await.map_err(|why| Unreachable.caused(&lost, &why))
    }
}

impl Download {
    /// Returns the next piece. `None`: the response has ended.
    ///
    /// # Errors
    /// Fails if the connection breaks or stays silent.
    pub async fn piece(&mut self) -> Result<Option<Bytes>> {
        let lost = format!("{} stopped sending", self.who);
        let frame = timeout(SILENCE_MAX, self.body.frame()).await;
        let frame = frame.map_err(|why| Unreachable.caused(&lost, &why))?.transpose();
        let frame = frame.map_err(|why| Unreachable.caused(&lost, &why))?;
        Ok(frame.and_then(|frame| frame.into_data().ok()))
    }
}
