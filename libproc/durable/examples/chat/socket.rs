//! A WebSocket for bots. Each text that a bot sends becomes a line, and the bot receives the room's events as JSON.
//!
//! With axum's feature `ws`, the extractor `WebSocketUpgrade` replaces the handshake in [`accept`].

use std::time::Duration;

use axum::extract::{Path, Request, State};
use axum::http::StatusCode;
use axum::http::header::{CONNECTION, SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_KEY, UPGRADE};
use axum::response::IntoResponse;
use durable::Update;
use durable::prelude::*;
use futures_util::{SinkExt as _, StreamExt as _};
use hyper_util::rt::TokioIo;
use tokio::time::timeout;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;
use tokio_tungstenite::tungstenite::protocol::{Message, Role, WebSocketConfig};

use super::{Line, Room};

/// Time after which a bot that does not read is disconnected.
const SEND_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum size of a received message, in bytes.
const MESSAGE_MAX: usize = 4096;

pub async fn accept(
    State(app): State<Client>,
    Path((room, name)): Path<(String, String)>,
    request: Request,
) -> durable::Result<impl IntoResponse> {
    let Some(key) = request.headers().get(SEC_WEBSOCKET_KEY) else {
        return Err(Failure::bad_request("this path requires a WebSocket"));
    };
    let accepted = [(SEC_WEBSOCKET_ACCEPT, derive_accept_key(key.as_bytes()))];
    tokio::spawn(async move {
        if let Err(error) = relay(app, &room, name, request).await {
            tracing::info!(%error, "a bot was disconnected");
        }
    });
    let upgrade = [(CONNECTION, "upgrade"), (UPGRADE, "websocket")];
    Ok((StatusCode::SWITCHING_PROTOCOLS, upgrade, accepted))
}

async fn relay(app: Client, room: &str, name: String, request: Request) -> anyhow::Result<()> {
    let connection = TokioIo::new(hyper::upgrade::on(request).await?);
    let limits = WebSocketConfig::default()
        .read_buffer_size(MESSAGE_MAX)
        .max_frame_size(Some(MESSAGE_MAX))
        .max_message_size(Some(MESSAGE_MAX));
    let mut socket = WebSocketStream::from_raw_socket(connection, Role::Server, Some(limits)).await;
    let room = app.get::<Room>(room);
    let mut updates = room.join(name.clone()).await?;
    loop {
        tokio::select! {
            message = socket.next() => {
                let Some(message) = message else { return Ok(()) };
                if let Message::Text(text) = message? {
                    room.say(Line { name: name.clone(), text: text.to_string() }).await?;
                }
            }
            update = updates.next() => {
                let Some(update) = update else { return Ok(()) };
                if let Update::Event { value, .. } = update? {
                    let json = serde_json::to_string(&value)?;
                    timeout(SEND_TIMEOUT, socket.send(json.into())).await??;
                }
            }
        }
    }
}
