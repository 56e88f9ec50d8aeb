//! The guide to processes. For actors that keep their state, begin with the crate `durable` instead.
//!
//! | chapter | topic |
//! | --- | --- |
//! | [first_process] | actors without stored state: two programs that communicate |
//! | [messages] | protocols, addresses and local messages |
//! | [asking] | answers now, later or never; waiting without blocking |
//! | [linking] | notifications when another process exits |
//! | [supervising] | starting and restarting other processes |
//! | [spawning] | processes on other nodes, and addresses in messages |
//! | [clusters] | members, groups, look-ups and placement |
//! | [delivery] | messages to groups, at-least-once delivery, cancellation, large messages |
//! | [streams] | producers that are faster than their consumers; streams as fields and answers |
//! | [upgrading] | new messages while old and new nodes work together |
//! | [testing] | simulated time, probes, filters, network faults, seeds |
//! | [tuning] | workers, turns, full mailboxes, blocking work, connections |
//! | [embedding] | use beside `#[tokio::main]`, in axum handlers, and with actix |
//! | [operating] | status pages, metrics, dead letters, security |
//! | [tracing] | what a request has caused on all nodes, in Jaeger or Grafana Tempo |
//! | [semantics] | the exact guarantees |
//! | [coming_from] | the terms of OTP, Akka, Orleans, ractor, kameo, actix and libprocess |
//! | [single] | an entity of which the cluster always runs exactly one |
//! | [stopping] | SIGTERM, and the order of a graceful shutdown |
//!
//! # Frequent questions
//! - [What happens at SIGTERM, and in which order do I stop?](stopping)
//! - [How do I use it beside `#[tokio::main]`?](embedding#beside-tokiomain) [In axum
//!   handlers?](embedding#in-axum-handlers)
//! - [How does a handler ask another process?](asking#from-a-process)
//! - [How often is a message handled, and how long do I wait?](asking#what-ask-and-tell-mean)
//! - [How do I test processes?](testing)
//! - [How do I change messages?](upgrading#messages) [Stored state?](upgrading#stored-state)
//! - [Where did a request spend its time?](tracing)
//! - [Which messages can be lost, and which can arrive twice?](semantics#delivery)
//!
//! All examples are tested. The `examples` folder has longer programs.

#![allow(rustdoc::redundant_explicit_links, reason = "links.txt must define each link")]

// The first definition of a link wins, so links.txt replaces the relative links of each page in rustdoc.
#[cfg_attr(all(doc, not(doctest)), doc = include_str!("links.txt"))]
#[doc = include_str!("first_process.md")]
pub mod first_process {}

#[cfg_attr(all(doc, not(doctest)), doc = include_str!("links.txt"))]
#[doc = include_str!("messages.md")]
pub mod messages {}

#[cfg_attr(all(doc, not(doctest)), doc = include_str!("links.txt"))]
#[doc = include_str!("asking.md")]
pub mod asking {}

#[cfg_attr(all(doc, not(doctest)), doc = include_str!("links.txt"))]
#[doc = include_str!("linking.md")]
pub mod linking {}

#[cfg_attr(all(doc, not(doctest)), doc = include_str!("links.txt"))]
#[doc = include_str!("supervising.md")]
pub mod supervising {}

#[cfg_attr(all(doc, not(doctest)), doc = include_str!("links.txt"))]
#[doc = include_str!("spawning.md")]
pub mod spawning {}

#[cfg_attr(all(doc, not(doctest)), doc = include_str!("links.txt"))]
#[doc = include_str!("clusters.md")]
pub mod clusters {}

/// This chapter has moved to the crate `durable`.
pub mod deploying {}

/// This chapter has moved to the crate `durable`.
pub mod surviving {}

/// See the crate `durable`, or for earlier programs the macro `entity!` of the crate `entities`.
pub mod entities {}

/// See the crate `durable`, or for earlier programs `Store` of the crate `entities`.
pub mod standalone {}

#[cfg_attr(all(doc, not(doctest)), doc = include_str!("links.txt"))]
#[doc = include_str!("single.md")]
pub mod single {}

#[cfg_attr(all(doc, not(doctest)), doc = include_str!("links.txt"))]
#[doc = include_str!("delivery.md")]
pub mod delivery {}

#[cfg_attr(all(doc, not(doctest)), doc = include_str!("links.txt"))]
#[doc = include_str!("streams.md")]
pub mod streams {}

// The crate `entities` tests the examples of this chapter.
#[cfg(not(doctest))]
#[cfg_attr(all(doc, not(doctest)), doc = include_str!("links.txt"))]
#[doc = include_str!("upgrading.md")]
pub mod upgrading {}

#[cfg_attr(all(doc, not(doctest)), doc = include_str!("links.txt"))]
#[doc = include_str!("testing.md")]
pub mod testing {}

#[cfg_attr(all(doc, not(doctest)), doc = include_str!("links.txt"))]
#[doc = include_str!("tuning.md")]
pub mod tuning {}

// The crate `entities` tests the examples of this chapter.
#[cfg(not(doctest))]
#[cfg_attr(all(doc, not(doctest)), doc = include_str!("links.txt"))]
#[doc = include_str!("embedding.md")]
pub mod embedding {}

#[cfg_attr(all(doc, not(doctest)), doc = include_str!("links.txt"))]
#[doc = include_str!("operating.md")]
pub mod operating {}

#[cfg_attr(all(doc, not(doctest)), doc = include_str!("links.txt"))]
#[doc = include_str!("tracing.md")]
pub mod tracing {}

#[cfg_attr(all(doc, not(doctest)), doc = include_str!("links.txt"))]
#[doc = include_str!("stopping.md")]
pub mod stopping {}

#[cfg_attr(all(doc, not(doctest)), doc = include_str!("links.txt"))]
#[doc = include_str!("semantics.md")]
pub mod semantics {}

#[cfg_attr(all(doc, not(doctest)), doc = include_str!("links.txt"))]
#[doc = include_str!("coming_from.md")]
pub mod coming_from {}
