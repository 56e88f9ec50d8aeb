//! The requests of operators about timers.

use crate::forms::post::{OPERATOR, Post};

/// Instead of the name of a timer: stops and releases an entity that has only started for this order. 0.1.6 ignores it.
pub(crate) const RELEASE: &str = "(release the entity)";

/// A request of an operator about a timer. It is sent as a post, because only the owner of an entity writes its
/// record.
#[derive(Clone, Copy)]
pub(crate) enum Order {
    Retry,
    Discard,
}

impl Order {
    /// Returns the change that posts this order about a timer to the entity with this kind and escaped key.
    pub(crate) fn addition(
        self,
        receiver: (&str, &str),
        timer: &str,
        now_ms: u64,
    ) -> state::Change {
        self.new_post(timer, now_ms).addition(receiver, now_ms, libproc::__private::fnv1a(timer))
    }

    /// Returns the name of the message. No protocol can have it.
    fn name(self) -> &'static str {
        match self {
            Order::Retry => "(retry a reminder)",
            Order::Discard => "(discard a reminder)",
        }
    }

    pub(crate) fn new_post(self, timer: &str, now_ms: u64) -> Post {
        Post::new(OPERATOR.to_owned(), self.name(), timer.into(), now_ms)
    }

    /// Returns the order in a post, and the name of its timer. `None` for other posts.
    pub(crate) fn of(post: &Post) -> Option<(Order, String)> {
        let mut all = [Order::Retry, Order::Discard].into_iter();
        let order = all.find(|order| order.name() == post.message)?;
        Some((order, String::from_utf8_lossy(&post.body).into_owned()))
    }
}
