//! The client of a cluster, which the commands of `tepui` use.
//!
//! [`ClusterClient`] finds the leading master, asks masters, agents and schedulers, reads the files of tasks, and opens
//! sessions with them. A program may have clients of several clusters.
//!
//! ```no_run
//! //! Prints the end of the output of all running tasks, and counts the applications of the queue of jobs.
//! use client::{ClusterClient, Options, SchedulerClient};
//! use jobs::protocol::Apps;
//! use jobs::queue::Queue;
//!
//! async fn report() -> client::Result<()> {
//!     let cluster = ClusterClient::new(Options::from_env()).await?;
//!     for found in cluster.tasks(None, false).await? {
//!         let tail = cluster.sandbox_of(&found)?.tail(client::STDOUT, 200).await?;
//!         println!("{}: {}", found.task.task_id, String::from_utf8_lossy(&tail));
//!     }
//!     let queue: SchedulerClient<Queue> = cluster.scheduler().await?;
//!     println!("{} applications", queue.ask(Apps {}).await?.len());
//!     Ok(())
//! }
//!
//! fn main() -> std::io::Result<()> {
//!     libproc::run_alone(async { report().await.map_err(std::io::Error::other) })
//! }
//! ```
//!
//! # Credentials
//! The same code works with all [credentials](Options). With a secret or a certificate, the client is a node of the
//! cluster, and connects to agents and schedulers itself. With an access token, it sends all requests over HTTP to the
//! leading master, which forwards them.
//!
//! # Errors
//! An [`Error`] has a text for users, and a [kind](ErrorKind) by which programs decide. The client prints nothing: it
//! passes notes about delays to [`Options::on_note`].
//!
//! # Runtime
//! The client spawns local tasks, so it needs the runtime of `libproc::run` or `libproc::run_alone`.

#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a test may panic"))]
#![warn(clippy::print_stdout, clippy::print_stderr)]

pub mod addresses;
mod cluster;
mod download;
pub mod earlier;
mod error;
pub mod http;
mod lists;
mod masters;
mod operator;
mod options;
mod pages;
mod problems;
mod relay;
mod route;
mod sandbox;
mod scheduler;
mod sessions;

pub use cluster::{ClusterClient, MASTER_LOST};
pub use download::Download;
pub use error::{Error, ErrorKind, Result};
pub use operator::Operator;
pub use options::Options;
pub use pages::NodePages;
pub use sandbox::{Follower, Part, Sandbox};
pub use scheduler::{SchedulerClient, SchedulerOptions};
pub use sdk::security::TOKEN_FILE;
pub use sdk::{STDERR, STDOUT};
