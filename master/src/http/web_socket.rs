//! WebSockets: the handshake, and a limit for all of them.

use bytes::Bytes;
use hyper::upgrade::{OnUpgrade, Upgraded};
use libproc::http::{Body, Request, Response, StatusCode, header};
use tokio::sync::Semaphore;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;

use super::api_error::{ApiError, header_text};

/// Limits the number of open WebSockets.
static SEATS: Semaphore = Semaphore::const_new(256);

/// A valid request for a WebSocket.
pub(super) struct Handshake {
    key: String,
    upgrade: OnUpgrade,
    protocol: &'static str,
}

impl Handshake {
    /// Checks the headers of a request for a WebSocket with this subprotocol.
    pub(super) fn of(request: &Request, protocol: &'static str) -> Result<Handshake, ApiError> {
        let wants = |name, wanted: &str| {
            let said = header_text(request, name).unwrap_or_default();
            said.split(',').any(|one| one.trim().eq_ignore_ascii_case(wanted))
        };
        let asks = wants(header::UPGRADE, "websocket")
            && wants(header::SEC_WEBSOCKET_VERSION, "13")
            && wants(header::SEC_WEBSOCKET_PROTOCOL, protocol);
        let key = header_text(request, header::SEC_WEBSOCKET_KEY).filter(|_| asks);
        let upgrade = request.extensions().get::<OnUpgrade>().cloned();
        let found = key.map(str::to_owned).zip(upgrade);
        let (key, upgrade) = found.ok_or_else(|| {
            let text = format!("Expecting a WebSocket, version 13, of the protocol {protocol}.\n");
            ApiError::new(StatusCode::UPGRADE_REQUIRED, text)
        })?;
        Ok(Handshake { key, upgrade, protocol })
    }

    /// Accepts the request, and calls `serve` with the connection.
    pub(super) fn accept<F>(
        self,
        serve: impl FnOnce(Upgraded) -> F + Send + 'static,
    ) -> Result<Response, ApiError>
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let seat = SEATS.try_acquire().map_err(|_| {
            let text = "Too many terminals and sessions are open; try again.\n";
            ApiError::new(StatusCode::SERVICE_UNAVAILABLE, text)
        })?;
        let upgrade = self.upgrade;
        tokio::spawn(async move {
            let _seat = seat;
            match upgrade.await {
                Ok(connection) => serve(connection).await,
                Err(error) => tracing::debug!(%error, "could not open a WebSocket"),
            }
        });
        let mut response = Response::new(Body::Full(Bytes::new()));
        *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
        let headers = response.headers_mut();
        for (name, value) in [
            (header::CONNECTION, "Upgrade"),
            (header::UPGRADE, "websocket"),
            (header::SEC_WEBSOCKET_PROTOCOL, self.protocol),
        ] {
            headers.insert(name, header::HeaderValue::from_static(value));
        }
        if let Ok(accept) = derive_accept_key(self.key.as_bytes()).try_into() {
            headers.insert(header::SEC_WEBSOCKET_ACCEPT, accept);
        }
        Ok(response)
    }
}
