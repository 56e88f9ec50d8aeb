//! A chat with presence and a history.
//!
//! ```sh
//! cargo run -p durable --example chat    # then open http://localhost:8000 in two windows
//! ```
//!
//! It has no login: a real one would take the name of a user from a session.
#![allow(missing_docs, unreachable_pub, reason = "as a user writes it")]

mod socket;

use std::collections::BTreeMap;

use axum::extract::{Json, Path, State};
use axum::http::header::CONTENT_TYPE;
use axum::response::Html;
use axum::routing::{get, post};
use durable::prelude::*;
use durable::{LastEventId, Subscription};
use serde::{Deserialize, Serialize};

#[derive(Clone, Serialize, Deserialize, schemars::JsonSchema)]
pub struct Line {
    name: String,
    text: String,
}

#[derive(Serialize, Deserialize, schemars::JsonSchema)]
pub enum RoomEvent {
    Said(Line),
    Online(String),
    Offline(String),
}

#[derive(Default, Serialize, Deserialize)]
pub struct Room {
    /// Number of connections of each member.
    online: BTreeMap<String, u32>,
}

#[entity(publishes = RoomEvent)]
impl Room {
    const RETAINED_EVENTS: u64 = u64::MAX;

    /// Streams the names of the members, and then the events.
    #[subscription]
    pub fn join(&mut self, cx: &Cx<Self>, name: String) -> Vec<String> {
        *self.online.entry(name.clone()).or_default() += 1;
        cx.broadcast(RoomEvent::Online(name.clone()));
        cx.me().leave(name).on_disconnect();
        self.online.keys().cloned().collect()
    }

    fn leave(&mut self, cx: &Cx<Self>, name: String) {
        match self.online.remove(&name) {
            Some(connections @ 2..) => _ = self.online.insert(name, connections - 1),
            _ => cx.broadcast(RoomEvent::Offline(name)),
        }
    }

    /// Adds a line.
    pub fn say(&self, cx: &Cx<Self>, line: Line) -> durable::Result {
        if line.text.trim().is_empty() || line.text.len() > 2000 {
            return Err(Failure::bad_request("a line has 1 to 2,000 bytes"));
        }
        cx.publish(RoomEvent::Said(line));
        Ok(())
    }
}

async fn live(
    State(app): State<Client>,
    Path((room, name)): Path<(String, String)>,
    LastEventId(position): LastEventId,
) -> durable::Result<Subscription<Vec<String>, RoomEvent>> {
    app.get::<Room>(room).join(name).after(position).await
}

/// The browser chooses the id, and repeats its request with it after a failure.
async fn say(
    State(app): State<Client>,
    Path((room, id)): Path<(String, String)>,
    Json(line): Json<Line>,
) -> durable::Result {
    app.get::<Room>(room).say(line).key(id).await
}

/// Returns the latest lines, each with its position.
async fn history(
    State(app): State<Client>,
    Path(room): Path<String>,
) -> durable::Result<Json<Vec<(durable::Position, RoomEvent)>>> {
    app.events::<Room>(room).limit(200).await.map(Json)
}

fn main() -> durable::Result {
    let router = axum::Router::new()
        .route("/", get(Html(include_str!("index.html"))))
        .route("/chat.js", get(([(CONTENT_TYPE, "text/javascript")], include_str!("chat.js"))))
        .route("/rooms/{room}/live/{name}", get(live))
        .route("/rooms/{room}/socket/{name}", get(socket::accept))
        .route("/rooms/{room}/lines", get(history))
        .route("/rooms/{room}/lines/{id}", post(say));
    App::new("chat").entity::<Room>().routes(|client| router.with_state(client)).serve()
}
