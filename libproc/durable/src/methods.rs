//! The types that methods, steps and their callers use.

pub(crate) mod call;
pub(crate) mod client;
pub(crate) mod cx;
pub(crate) mod encoded;
pub(crate) mod error;
pub(crate) mod failure;
mod failure_conversions;
#[cfg(any(feature = "test", feature = "http-client"))]
pub(crate) mod http_client;
pub(crate) mod index;
pub(crate) mod local_task;
mod log;
pub(crate) mod memory;
pub(crate) mod pool;
pub(crate) mod promise;
pub(crate) mod reply;
pub(crate) mod sending;
pub(crate) mod shared;
pub(crate) mod step;
pub(crate) mod store_state;
pub(crate) mod subscription;
pub mod tasks;

/// An entity whose messages are methods. Implemented by [`#[entity]`](crate::entity).
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not an entity: add `#[entity]` to the `impl` block with its methods",
    note = "a type that uses the macro `entity!` receives messages through `send`"
)]
pub trait Methods {
    /// Returned by [`Client::get`](crate::Client::get).
    type Client;
    /// Returned by [`Cx::post`](crate::Cx::post).
    type Posts<'a>;
    /// Returned by [`Cx::me`](crate::Cx::me).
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
