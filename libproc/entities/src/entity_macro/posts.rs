//! Posts in the handlers of `entity!`.

use libproc::__private::refuse;
use libproc::{Accepts, AskError, ID_MAX, Wire};

use crate::entity_macro::async_scope::AsyncScope;
use crate::forms::key::{entity_id, escape};
use crate::forms::value::encode_post;
use crate::instance::entity::Entity;
use crate::instance::posts::sending::check_limits;
use crate::instance::scope::Scope;

/// # Posts
/// Send a message that survives the loss of any node.
impl<A: Entity> Scope<'_, A> {
    /// Stores a message to the entity of type `B` with this key, together with the events of this handler. The
    /// receiver handles it exactly once, after the earlier ones of this entity, and starts if it is not running.
    /// The reply is discarded.
    ///
    /// Both kinds must be hosted with the same store. If the receiver's handler panics, the message is set aside:
    /// see [`Store::failed_posts`](crate::Store::failed_posts).
    ///
    /// If the key is [too long](crate::EntityError::InvalidKey), the handler ends here and stores nothing, and its ask
    /// fails with [`InvalidReceiver`](AskError::InvalidReceiver). A message above 64 KiB, or more than 1,000 of one
    /// handler, end it likewise, with [`PostsTooLarge`](AskError::PostsTooLarge). If the handler has already kept an
    /// event, the entity restarts, and the error can be [`Panicked`](AskError::Panicked) instead.
    ///
    /// The message is handled after the reply of this handler, and after a fault within five seconds of the time at
    /// which the receiver can start. Neither entity can be without stored state.
    ///
    /// The message stays in the store while its handler waits in an ask, `defer` or `run_async`, until that handler
    /// stores something. A handler that is interrupted earlier runs again, possibly after later messages, and repeats
    /// its asks. An `async` handler that is interrupted later is listed as failed. Later messages wait for `run_async`,
    /// for a reply with `as answer`, and behind 32 waiting messages, so the wait must not depend on them.
    ///
    /// A message that would not be read back unchanged ends the handler with [`InvalidValue`](AskError::InvalidValue).
    pub fn post<B: Entity, M: Wire>(&mut self, key: &str, message: M)
    where
        B::Protocol: Accepts<M>,
    {
        const {
            // Otherwise a type has no values, like `Never`.
            assert!(
                size_of::<Option<A::Event>>() > 0 && size_of::<Option<B::Event>>() > 0,
                "an entity without stored state cannot post or be posted to: use `tell_entity`"
            );
        }
        let key = escape(key);
        if entity_id(B::KIND, &key).len() > ID_MAX {
            refuse(AskError::InvalidReceiver);
        }
        let level = self.inner.site.store().level();
        let body =
            encode_post(&message).and_then(|body| level.admit(&"a post", &body).map(|()| body));
        let body = body.unwrap_or_else(|error| refuse(error));
        if let Err(error) = check_limits(body.len(), self.inner.journal.new_posts()) {
            refuse(error);
        }
        self.inner.send((B::KIND, &key), M::NAME.to_owned(), body.into(), None);
    }
}

/// # Posts
/// Send a message that survives the loss of any node.
impl<A: Entity> AsyncScope<'_, A> {
    /// Stores a message together with the events since the last `await`, like [`Scope::post`].
    pub fn post<B: Entity, M: Wire>(&mut self, key: &str, message: M)
    where
        B::Protocol: Accepts<M>,
    {
        self.with(|scope| scope.post::<B, M>(key, message));
    }
}
