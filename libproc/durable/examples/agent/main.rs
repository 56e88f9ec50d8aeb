//! An agent with a streamed answer, a tool that needs approval, and a fake language model.
//!
//! ```sh
//! cargo run -p durable --example agent    # then open http://localhost:8000
//! curl --json '{"prompt": "hello"}' localhost:8000/agent/demo/ask
//! cargo run -p durable --example agent -- --openapi
//! ```
//!
//! Its page calls the methods directly, which works without a token on `localhost`. The chat shows how routes do that.
//! Behind a proxy, pass `--allow-proxy`. `typescript/main.ts` calls the methods with a generated client.
#![allow(missing_docs, unreachable_pub, reason = "as a user writes it")]

mod conversation;
mod model;
#[cfg(test)]
mod tests;

use axum::http::header::CONTENT_TYPE;
use axum::response::Html;
use axum::routing::get;
use durable::prelude::*;

fn app() -> App {
    App::new("assistant").entity::<conversation::Agent>().with(model::Model)
}

fn main() -> durable::Result {
    let router = axum::Router::new()
        .route("/", get(Html(include_str!("index.html"))))
        .route("/agent.js", get(([(CONTENT_TYPE, "text/javascript")], include_str!("agent.js"))));
    app().routes(|_| router).serve()
}
