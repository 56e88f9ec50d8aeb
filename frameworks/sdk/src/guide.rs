//! The guide: [`queues`], [`state`], [`executors`], and a [`complete`] scheduler with all three.

#[doc = include_str!("guide/complete.md")]
pub mod complete {}
#[doc = include_str!("guide/executors.md")]
pub mod executors {}
#[doc = include_str!("guide/queues.md")]
pub mod queues {}
#[doc = include_str!("guide/state.md")]
pub mod state {}
