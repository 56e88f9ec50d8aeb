//! Runs actors on a cluster: places them where resources are free, supervises them, and on request
//! restarts them elsewhere when their host is lost.
//!
//! A program registers its types of actors and describes what to do with them. The same program is
//! also started on agents of the cluster, as a *host* for its actors:
//!
//! ```no_run
//! use actors::app::*;
//!
//! struct Scaler(u64);
//!
//! #[actor]
//! impl Scaler {
//!     #[spawn(cpus = 0.5)]
//!     fn new(factor: u64) -> Self { Scaler(factor) }
//!     pub fn scale(&self, number: u64) -> u64 { self.0 * number }
//! }
//!
//! fn main() -> actors::Result {
//!     App::new("scale").actor::<Scaler>().run(async |cluster| {
//!         let scaler = cluster.spawn_actor(Scaler::remote(6)).await?;
//!         println!("{}", cluster.at(&scaler).scale(7).await?);
//!         Ok(())
//!     })
//! }
//! ```
//!
//! Without a cluster, this program runs in one process. Actors end with `main`. *Entities* keep their state, and can be
//! part of the same `App`: see the crate [`durable`].
//!
//! The module `fleet` makes all decisions and does no I/O. `README.md` is the user's guide.

#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a test may panic"))]

/// Compiles the examples of the user's guide.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
pub struct Manual;

#[cfg(test)]
#[allow(unused_extern_crates, reason = "`#[spawn]` names this crate, also in its tests")]
extern crate self as actors;

#[doc(hidden)]
pub mod __private;
mod arguments;
mod builds;
mod calls;
mod cluster;
mod context;
#[doc(hidden)]
pub mod deployment;
mod directory;
mod entity_access;
mod error;
#[doc(hidden)]
pub mod fleet;
mod host;
mod inputs;
mod joining;
mod kinds;
mod launcher;
mod losses;
#[doc(hidden)]
pub mod member;
mod operator_service;
mod orphans;
mod os_thread;
mod output;
mod overseer;
mod panics;
mod program;
#[doc(hidden)]
pub mod protocol;
mod relay;
mod remote;
mod scheduler;
mod sending;
mod team;
mod tells;
mod trust;
mod worker;

pub use cluster::Cluster;
pub use context::ContextExt;
pub use directory::Directory;
pub use error::{Error, Result, SpawnError};
pub use fleet::{Limits, Loss};
pub use losses::Losses;
pub use panics::Panic;
pub use program::{AppExt, Program, is_host};
pub use remote::Remote;
pub use team::{AnyMember, Team};
/// The crates below this one, so that a program needs no other dependency.
pub use {delivery, durable, entities, libproc, state};

/// The imports of a program with `#[actor]` and `#[entity]`, for `use actors::app::*`.
pub mod app {
    pub use ::durable::prelude::*;
    pub use ::libproc::prelude::ActorContext as _;
    pub use ::libproc::{Answer, AskError, AsyncContext, Context, Later, Pid, Spawnable, actor};
    pub use types::Resources;

    pub use crate::{
        AppExt as _, Cluster, ContextExt as _, Directory, Program, Remote, SpawnError, Team,
    };
    // The code of the attributes names these crates.
    #[doc(hidden)]
    pub use crate::{durable, libproc};
}

/// The imports of a program with `process!` and `entity!`, for `use actors::prelude::*`.
pub mod prelude {
    pub use entities::{Entities, Entity, EntityError, Scope, Single, entity};
    pub use libproc::prelude::*;
    pub use sdk::placement::Constraint;
    pub use types::Resources;

    pub use crate::{Cluster, Program, SpawnError, Team};
}
