//! The guide: [`queues`], [`state`], [`executors`], and a [`complete`] scheduler with all three.
//!
//! # Pages in the repository
//! `docs/FRAMEWORKS.md` introduces frameworks, and `docs/MESOS-AGENT.md` describes the HTTP API for executors.

// The first definition of a link wins, so links.txt replaces the relative links of each page in rustdoc.
#[cfg_attr(all(doc, not(doctest)), doc = include_str!("guide/links.txt"))]
#[doc = include_str!("guide/complete.md")]
pub mod complete {}
#[cfg_attr(all(doc, not(doctest)), doc = include_str!("guide/links.txt"))]
#[doc = include_str!("guide/executors.md")]
pub mod executors {}
#[cfg_attr(all(doc, not(doctest)), doc = include_str!("guide/links.txt"))]
#[doc = include_str!("guide/queues.md")]
pub mod queues {}
#[cfg_attr(all(doc, not(doctest)), doc = include_str!("guide/links.txt"))]
#[doc = include_str!("guide/state.md")]
pub mod state {}
