#![cfg_attr(all(doc, not(doctest)), doc = include_str!("guide/links.txt"))]
#![doc = include_str!("../README.md")]
#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a test may panic"))]

#[allow(unused_extern_crates, reason = "`#[entity]` names this crate")]
extern crate self as durable;

#[doc(hidden)]
pub mod __private;
pub mod guide;
#[doc(hidden)]
pub mod hosting;
mod methods;
mod operations;
mod serving;

pub use entities::Position;
pub use hosting::app::App;
#[cfg(feature = "test")]
pub use hosting::{runner::Machine, testing::Test};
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
pub use methods::call::Call;
pub use methods::client::Client;
pub use methods::cx::{Cx, NoReply, Post, ReceivesReply, Then};
pub use methods::failure::{Failure, ResponseError, Result};
#[cfg(any(feature = "test", feature = "http-client"))]
pub use methods::http_client::HttpClient;
pub use methods::index::{Cursor, Find, Index, Order, Page};
pub use methods::promise::Promise;
pub use methods::step::Step;
pub use methods::subscription::events::Events;
pub use methods::subscription::sse::LastEventId;
pub use methods::subscription::{Publishes, Subscribe, Subscription, Update};
pub use methods::{Methods, tasks};
#[doc(hidden)]
pub use operations::admin;
#[cfg(feature = "openapi")]
#[doc(hidden)]
pub use serving::openapi;
/// The crates below this one, so that a program needs no other dependency.
pub use {entities, libproc};

/// The imports that most files need, for `use durable::prelude::*`.
pub mod prelude {
    pub use crate::{App, Client, Cx, Failure, Step, entity};
}
