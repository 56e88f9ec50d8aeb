//! The guide: one page for each idea. Read them in this order.
//!
//! 1. [`entities`]: state, and the methods that change it.
//! 2. [`calls`]: from Rust, and over HTTP.
//! 3. [`posts`]: messages between entities, with replies and delays.
//! 4. [`steps`]: calls to the outside.
//! 5. [`routes`]: webhooks and live views.
//!
//! When you need them: [`promises`] for callers that wait, [`subscriptions`] for events and presence, [`indexes`] to
//! find entities, [`clients`] in other programs, [`tasks`] to run commands, and [`workers`] to compute on
//! other machines.
//!
//! Then: [`values`], [`testing`], [`running`], [`upgrades`] and [`postgres`].

#[doc = include_str!("guide/calls.md")]
pub mod calls {}
#[doc = include_str!("guide/clients.md")]
pub mod clients {}
#[doc = include_str!("guide/entities.md")]
pub mod entities {}
#[doc = include_str!("guide/indexes.md")]
pub mod indexes {}
#[doc = include_str!("guide/postgres.md")]
pub mod postgres {}
#[doc = include_str!("guide/posts.md")]
pub mod posts {}
#[doc = include_str!("guide/promises.md")]
pub mod promises {}
#[doc = include_str!("guide/routes.md")]
pub mod routes {}
#[doc = include_str!("guide/running.md")]
pub mod running {}
#[doc = include_str!("guide/steps.md")]
pub mod steps {}
#[doc = include_str!("guide/subscriptions.md")]
pub mod subscriptions {}
#[doc = include_str!("guide/tasks.md")]
pub mod tasks {}
#[doc = include_str!("guide/testing.md")]
pub mod testing {}
#[doc = include_str!("guide/upgrades.md")]
pub mod upgrades {}
#[doc = include_str!("guide/values.md")]
pub mod values {}
#[doc = include_str!("guide/workers.md")]
pub mod workers {}
