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
//! other machines. [`endings`] compares how each kind of work ends.
//!
//! Then: [`values`], [`testing`], [`running`], [`proxies`], [`traces`], [`upgrades`] and [`postgres`].
//!
//! # Pages in the repository
//! These pages are not part of this reference:
//!
//! - `docs/TUTORIAL-ACTORS.md` deploys a first program.
//! - `docs/ACTORS.md` describes programs on a cluster.
//! - `docs/POSTGRES.md` describes programs with PostgreSQL.

// The first definition of a link wins, so links.txt replaces the relative links of each page in rustdoc.
#[cfg_attr(all(doc, not(doctest)), doc = include_str!("guide/links.txt"))]
#[doc = include_str!("guide/calls.md")]
pub mod calls {}
#[cfg_attr(all(doc, not(doctest)), doc = include_str!("guide/links.txt"))]
#[doc = include_str!("guide/clients.md")]
pub mod clients {}
#[cfg_attr(all(doc, not(doctest)), doc = include_str!("guide/links.txt"))]
#[doc = include_str!("guide/endings.md")]
pub mod endings {}
#[cfg_attr(all(doc, not(doctest)), doc = include_str!("guide/links.txt"))]
#[doc = include_str!("guide/entities.md")]
pub mod entities {}
#[cfg_attr(all(doc, not(doctest)), doc = include_str!("guide/links.txt"))]
#[doc = include_str!("guide/indexes.md")]
pub mod indexes {}
#[cfg_attr(all(doc, not(doctest)), doc = include_str!("guide/links.txt"))]
#[doc = include_str!("guide/postgres.md")]
pub mod postgres {}
#[cfg_attr(all(doc, not(doctest)), doc = include_str!("guide/links.txt"))]
#[doc = include_str!("guide/posts.md")]
pub mod posts {}
#[cfg_attr(all(doc, not(doctest)), doc = include_str!("guide/links.txt"))]
#[doc = include_str!("guide/promises.md")]
pub mod promises {}
#[cfg_attr(all(doc, not(doctest)), doc = include_str!("guide/links.txt"))]
#[doc = include_str!("guide/proxies.md")]
pub mod proxies {}
#[cfg_attr(all(doc, not(doctest)), doc = include_str!("guide/links.txt"))]
#[doc = include_str!("guide/routes.md")]
pub mod routes {}
#[cfg_attr(all(doc, not(doctest)), doc = include_str!("guide/links.txt"))]
#[doc = include_str!("guide/running.md")]
pub mod running {}
#[cfg_attr(all(doc, not(doctest)), doc = include_str!("guide/links.txt"))]
#[doc = include_str!("guide/steps.md")]
pub mod steps {}
#[cfg_attr(all(doc, not(doctest)), doc = include_str!("guide/links.txt"))]
#[doc = include_str!("guide/subscriptions.md")]
pub mod subscriptions {}
#[cfg_attr(all(doc, not(doctest)), doc = include_str!("guide/links.txt"))]
#[doc = include_str!("guide/tasks.md")]
pub mod tasks {}
#[cfg_attr(all(doc, not(doctest)), doc = include_str!("guide/links.txt"))]
#[doc = include_str!("guide/testing.md")]
pub mod testing {}
#[cfg_attr(all(doc, not(doctest)), doc = include_str!("guide/links.txt"))]
#[doc = include_str!("guide/traces.md")]
pub mod traces {}
#[cfg_attr(all(doc, not(doctest)), doc = include_str!("guide/links.txt"))]
#[doc = include_str!("guide/upgrades.md")]
pub mod upgrades {}
#[cfg_attr(all(doc, not(doctest)), doc = include_str!("guide/links.txt"))]
#[doc = include_str!("guide/values.md")]
pub mod values {}
#[cfg_attr(all(doc, not(doctest)), doc = include_str!("guide/links.txt"))]
#[doc = include_str!("guide/workers.md")]
pub mod workers {}
