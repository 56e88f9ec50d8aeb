//! Reliable delivery, cancellable requests, large messages, and streams.
//!
//! | | |
//! | --- | --- |
//! | [`at_least_once`] | repeats a request until there is a reply |
//! | [`Replies`] | lets a receiver handle repeated requests only once |
//! | [`Interest`] | tells the handler of a request, on any node, that it was cancelled |
//! | [`Parcel`] | data of any size, which the receiver of a message fetches in pieces |
//! | [`stream()`] | any number of items, as a field of a message or an answer, with back-pressure |
//!
//! Everything is built on ordinary messages and links, so both sides only need this crate.

#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a test may panic"))]

mod again;
mod interest;
mod once;
mod parcel;
mod stream;

pub use again::at_least_once;
pub use interest::{Interest, Interested, ask_while_wanted};
pub use once::{Replies, RequestId};
pub use parcel::{PIECE, Parcel, Pieces};
pub use stream::{ItemSender, ItemStream, Items, StreamError, stream};
