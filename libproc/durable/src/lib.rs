#![cfg_attr(all(doc, not(doctest)), doc = include_str!("guide/links.txt"))]
#![doc = include_str!("../README.md")]
#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a test may panic"))]

#[allow(unused_extern_crates, reason = "`#[entity]` names this crate")]
extern crate self as durable;

#[doc(hidden)]
pub mod __private;
#[doc(hidden)]
pub mod admin;
mod app;
mod backup;
mod call;
mod client;
mod connection_string;
mod cx;
mod database;
mod encoded;
mod entity_kinds;
mod error;
mod failure;
mod failure_conversions;
mod gateway;
pub mod guide;
mod health;
#[doc(hidden)]
pub mod hosting;
#[cfg(any(feature = "test", feature = "http-client"))]
mod http_client;
mod index;
mod inspector;
mod local;
mod log;
mod member;
#[cfg(feature = "openapi")]
#[doc(hidden)]
pub mod openapi;
mod peers;
mod place;
mod promise;
mod reply;
mod resident;
mod shared;
mod start;
mod step;
mod subscription;
mod supervisor;
pub mod tasks;
#[cfg(feature = "test")]
mod testing;
mod tokens;
mod version_check;
mod witness;
mod workers;

pub use app::App;
pub use call::Call;
pub use client::Client;
pub use cx::{Cx, NoReply, Post, ReceivesReply, Then};
pub use entities::Position;
pub use failure::{Failure, ResponseError, Result};
#[cfg(any(feature = "test", feature = "http-client"))]
pub use http_client::HttpClient;
pub use index::{Cursor, Find, Index, Order, Page};
/// Makes a type an entity. Each method of the `impl` block becomes one of its messages: see
/// [entities](guide::entities).
///
/// | option | meaning | default |
/// | --- | --- | --- |
/// | `kind = "cart"` | name of the kind, in URLs and in the store | the type's name in snake case |
/// | `version = 2` | allows this version to [drop stored fields](guide::upgrades) | 0 |
/// | `event = Event` | stores [events](guide::entities#large-states), which `fn apply` applies | none |
/// | `publishes = Event` | the type of the events for [subscribers](guide::subscriptions) | none |
/// | `transient(field, …)` | skipped fields that [last until a restart](guide::subscriptions#ticks) | none |
/// | `indexes(INDEX, …)` | up to eight [indexes](guide::indexes) | none |
/// | `protocol = Carts` | exports the messages as structs, for code that uses `entity!` | none |
///
/// | in the block | meaning |
/// | --- | --- |
/// | `#[step]` | the function is a [step](guide::steps#options). With `cpus`, it runs in [workers](guide::workers) |
/// | `#[subscription]` | the method accepts a [subscriber](guide::subscriptions). With `anonymous`, it needs no token |
/// | `#[tick(every = "50ms")]` | the method [runs regularly](guide::subscriptions#ticks) while there are subscribers |
/// | `#[offers]` | the method [places the tasks](guide::tasks#choosing-machines) of the program |
/// | `#[reply]` on an argument | it receives the [reply](guide::posts#replies) to a post or a step |
/// | `#[name("Add")]` on a method | its stored name, which by default is `AddItem` for `add_item`. It lets you rename the method |
/// | `#[serde(default)]` on an argument | it may be missing. It then needs `Debug` and `PartialEq`, too |
/// | `const IDLE: Duration` | time without messages after which the entity leaves the memory (default: five minutes) |
/// | `const NAMED_REPLIES: Duration` | time for which idempotency keys are kept (default: a day) |
/// | `const RETAINED_EVENTS: u64` | number of published events that are kept (default: 1,000) |
/// | `const SQL: bool` | whether the state is also stored as JSON, for [queries](guide::postgres#queries) (default: false) |
///
/// The attribute keeps the block, and adds the type that [`Client::get`] returns, such as `CartClient`.
pub use libproc_macros::entity;
pub use promise::Promise;
pub use step::Step;
pub use subscription::events::Events;
pub use subscription::sse::LastEventId;
pub use subscription::{Publishes, Subscribe, Subscription, Update};
#[cfg(feature = "test")]
pub use testing::Test;
/// The crates below this one, so that a program needs no other dependency.
pub use {entities, libproc};

/// The imports that most files need, for `use durable::prelude::*`.
pub mod prelude {
    pub use crate::{App, Client, Cx, Failure, Step, entity};
}

/// An entity whose messages are methods. Implemented by [`#[entity]`](entity).
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not an entity: add `#[entity]` to the `impl` block with its methods",
    note = "a type that uses the macro `entity!` receives messages through `send`"
)]
pub trait Methods {
    /// Returned by [`Client::get`].
    type Client;
    /// Returned by [`Cx::post`].
    type Posts<'a>;
    /// Returned by [`Cx::me`].
    type OwnPosts<'a>;

    #[doc(hidden)]
    const KIND_NAME: &'static str;
    #[doc(hidden)]
    fn __client(target: call::Target) -> Self::Client;
    #[doc(hidden)]
    fn __posts(to: cx::Recipient<'_>) -> Self::Posts<'_>;
    #[doc(hidden)]
    fn __own_posts(to: cx::Recipient<'_>) -> Self::OwnPosts<'_>;
}
