//! A link shortener that counts visits: axum in front of entities on three nodes. Every node answers
//! every request, and killing one of them loses no link and no visit.
//!
//!     cargo run -p entities --example links -- HTTP NODE OTHERS...
//!
//! `HTTP` is the address for browsers, `NODE` that of this node, and `OTHERS` those of the other
//! nodes. `curl --json '{"url": "https://www.rust-lang.org"}' HTTP/rust` creates a link.

use std::net::SocketAddr;
use std::time::Duration;

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::Redirect;
use axum::routing::get;
use axum::{Json, Router};
use entities::{Entities, Entity, EntityError, Store, entity};
use libproc::Node;
use serde::{Deserialize, Serialize};

/// A short link. Its name is the key of the entity.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Link {
    url: Option<String>,
    visits: u64,
}

#[derive(Serialize, Deserialize)]
enum Event {
    Created(String),
    Visited,
}

impl Entity for Link {
    const KIND: &'static str = "link";
    type Protocol = Linking;
    type Event = Event;
    fn apply(&mut self, event: Event) {
        match event {
            Event::Created(url) => self.url = Some(url),
            Event::Visited => self.visits += 1,
        }
    }
}

// A reply is sent when all events that were kept before it are on the disks of two nodes.
entity! {
    protocol Linking for Link with scope {
        /// Returns false if the name has another URL already.
        fn Create(&mut self, url: String) -> bool {
            if self.url.is_none() {
                scope.keep(self, Event::Created(url.clone()));
            }
            self.url == Some(url)
        }
        fn Visit(&mut self) -> Option<String> {
            if self.url.is_some() {
                scope.keep(self, Event::Visited);
            }
            self.url.clone()
        }
        fn Read(&mut self) -> Link { self.clone() }
    }
}

type Links = State<Entities<Link>>;
type Failure = (StatusCode, String);

fn failure(error: EntityError) -> Failure {
    let status = match &error {
        EntityError::InvalidKey(_) => StatusCode::BAD_REQUEST,
        _ if error.is_unhandled() => StatusCode::SERVICE_UNAVAILABLE, // any client can try again
        _ => StatusCode::GATEWAY_TIMEOUT,                             // it may have been handled
    };
    (status, error.to_string())
}

#[derive(Deserialize)]
struct NewLink {
    url: String,
}

// Creating a link twice changes nothing, so this can be repeated when a node is lost.
async fn create(
    State(links): Links,
    Path(name): Path<String>,
    Json(NewLink { url }): Json<NewLink>,
) -> Result<StatusCode, Failure> {
    let created = links.ask_at_least_once(&name, Create { url }).await;
    match created.map_err(failure)? {
        true => Ok(StatusCode::CREATED),
        false => Err((StatusCode::CONFLICT, format!("the name `{name}` is taken"))),
    }
}

// Repeated as well: counting a visit twice is better than turning a visitor away.
async fn visit(State(links): Links, Path(name): Path<String>) -> Result<Redirect, Failure> {
    let url = links.ask_at_least_once(&name, Visit {}).await;
    let url = url.map_err(failure)?.ok_or_else(|| unknown(&name))?;
    Ok(Redirect::temporary(&url))
}

async fn stats(State(links): Links, Path(name): Path<String>) -> Result<Json<Link>, Failure> {
    let link = links.ask(&name, Read {}).await.map_err(failure)?;
    match link.url {
        Some(_) => Ok(Json(link)),
        None => Err(unknown(&name)),
    }
}

fn unknown(name: &str) -> Failure {
    (StatusCode::NOT_FOUND, format!("there is no link `{name}`"))
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let addresses: Result<Vec<SocketAddr>, _> =
        std::env::args().skip(1).map(|arg| arg.parse()).collect();
    let addresses = addresses?;
    let [http, own, ..] = addresses[..] else {
        return Err("usage: links HTTP NODE OTHERS...".into());
    };
    let nodes = &addresses[1..];

    let node = Node::builder().seeds(nodes.to_vec()).bind(&own.to_string()).await?;
    let store = Store::open(&node, nodes.to_vec(), format!("links-{}", own.port())).await?;
    let app = Router::new()
        .route("/{name}", get(visit).post(create))
        .route("/{name}/stats", get(stats))
        .with_state(store.host::<Link>()?);
    let listener = tokio::net::TcpListener::bind(http).await?;
    println!("listening on http://{http}");
    axum::serve(listener, app).with_graceful_shutdown(libproc::stop_signal()).await?;

    store.close().await; // the other nodes take over the links of this one at once
    node.drain(Duration::from_secs(10)).await;
    Ok(())
}
