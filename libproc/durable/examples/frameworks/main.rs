//! Eight classic frameworks of Mesos, each as one entity in one file.
//!
//! ```sh
//! cargo run -p durable --example frameworks
//! curl --json '{"job": {"command": "date > now", "cpus": 1, "keep": ["now"]}}' localhost:8000/retz/7/submit
//! curl localhost:8000/files/7/now
//! ```
//!
//! Anyone who can call these entities can run any command as the user of the program.
#![allow(missing_docs, unreachable_pub, reason = "as a user writes it")]

pub mod chronos;
pub mod hadoop;
pub mod http;
pub mod kafka;
pub mod marathon;
pub mod mpi;
pub mod rendler;
pub mod retz;
pub mod spark;
#[cfg(test)]
mod tests;

use durable::prelude::*;

fn app() -> App {
    App::new("frameworks")
        .entity::<chronos::Chronos>()
        .entity::<hadoop::Hadoop>()
        .entity::<kafka::Kafka>()
        .entity::<marathon::Marathon>()
        .entity::<mpi::Mpi>()
        .entity::<rendler::Rendler>()
        .entity::<retz::Retz>()
        .entity::<spark::Spark>()
}

fn main() -> durable::Result {
    app()
        .with(http::Http::real())
        .routes(|client| retz::router().merge(rendler::router()).with_state(client))
        .serve()
}
