//! Runs actors on a cluster: places them where resources are free, supervises them, and restarts
//! them elsewhere when their host is lost.
//!
//! A program registers its types of actors and describes what to do with them. The same program is
//! also started on agents of the cluster, as a *host* for its actors:
//!
//! ```no_run
//! use actors::prelude::*;
//!
//! protocol! {
//!     /// Messages of a squarer.
//!     pub protocol Squaring { message Square { number: u64 } -> u64; }
//! }
//!
//! struct Squarer;
//! impl Actor for Squarer { type Context = Context<Self>; }
//! impl Process for Squarer { type Protocol = Squaring; }
//! impl Spawnable for Squarer {
//!     const KIND: &'static str = "squarer";
//!     type Args = ();
//!     fn from_args((): ()) -> Squarer { Squarer }
//! }
//! impl Handler<Square> for Squarer {
//!     type Result = u64;
//!     fn handle(&mut self, Square { number }: Square, _: &mut Context<Self>) -> u64 { number * number }
//! }
//!
//! fn main() -> actors::Result {
//!     Program::new("squares").kind::<Squarer>().run(async |cluster| {
//!         let need = Resources::new().cpus(0.1);
//!         let squarer = cluster.spawn::<Squarer>(&need, &[], ()).await?;
//!         println!("{squarer} says {}", cluster.ask(&squarer, Square { number: 7 }).await?);
//!         Ok(())
//!     })
//! }
//! ```
//!
//! Actors end with `main`. *Entities* keep their state: see the crate [`durable`]. `Program::from(app)` gives such a
//! program a `main` with actors.
//!
//! The module `fleet` makes all decisions and does no I/O. `README.md` is the user's guide.

#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a test may panic"))]

/// Compiles the examples of the user's guide.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
pub struct Manual;

mod builds;
mod cluster;
#[doc(hidden)]
pub mod deployment;
mod directory;
mod entity_access;
mod error;
#[doc(hidden)]
pub mod fleet;
mod host;
mod joining;
mod kinds;
mod losses;
#[doc(hidden)]
pub mod member;
mod operator_service;
mod overseer;
mod program;
#[doc(hidden)]
pub mod protocol;
mod scheduler;
mod sending;
mod team;
mod trust;
mod worker;

pub use cluster::Cluster;
pub use directory::Directory;
pub use error::{Error, Result, SpawnError};
pub use fleet::{Limits, Loss};
pub use losses::Losses;
pub use program::{Program, is_host};
pub use team::Team;
/// The crates below this one, so that a program needs no other dependency.
pub use {delivery, durable, entities, libproc, state};

/// Commonly used items, for `use actors::prelude::*`.
pub mod prelude {
    pub use entities::{Entities, Entity, EntityError, Scope, Single, entity};
    pub use libproc::prelude::*;
    pub use sdk::placement::Constraint;
    pub use types::Resources;

    pub use crate::{Cluster, Program, SpawnError, Team};
}
