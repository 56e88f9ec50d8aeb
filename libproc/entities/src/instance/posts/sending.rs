//! The sender's side of posts.

use libproc::AskError;
use serde_bytes::ByteBuf;

use crate::forms::outcome::SharedArgument;
use crate::forms::post::{self, Continuation, Post};
use crate::forms::trace::StoredTrace;
use crate::instance::entity::Entity;
use crate::instance::shell::Inner;

/// Maximum size of a post in bytes, and their maximum number per handler. They are stored in one
/// commit.
const POST_BYTES: usize = 64 << 10;
const POSTS_MAX: usize = 1000;

/// Checks the `size` of a message in bytes, and the number of `earlier` posts of its handler.
pub(crate) fn check_limits(size: usize, earlier: usize) -> Result<(), AskError> {
    (size <= POST_BYTES && earlier < POSTS_MAX).then_some(()).ok_or(AskError::PostsTooLarge)
}

impl<A: Entity> Inner<A> {
    /// Adds a post to the entity with this kind and escaped key to the next write.
    pub(crate) fn send(
        &mut self,
        to: (&'static str, &str),
        message: String,
        body: ByteBuf,
        then: Option<Continuation>,
    ) {
        let post = self.new_post(message, body, then);
        self.add_post(to, &post);
    }

    #[inline]
    fn add_post(&mut self, (kind, key): (&'static str, &str), post: &Post) {
        if self.is_own_method(kind, key) {
            self.inbox.posted_own(self.next_own_name());
        }
        self.journal.post(kind, key, post);
    }

    /// Returns a post from this entity, in the current trace.
    pub(crate) fn new_post(
        &mut self,
        message: String,
        body: ByteBuf,
        mut then: Option<Continuation>,
    ) -> Post {
        if let Some(then) = &mut then
            && then.needs_mark((A::KIND, self.site.key()), self.site.store().level())
        {
            then.mark = Some(Box::new(self.journal.mark_reply()));
        }
        let post = Post::new(self.sender_name(), message, body.into_vec(), self.site.now_ms());
        Post { trace: StoredTrace::current(), ..post }
            .followed_by(then)
            .at_level(self.site.store().level())
    }

    fn sender_name(&self) -> String {
        [A::KIND, "/", self.site.key()].concat()
    }

    /// Returns true if a message to this kind and escaped key is for a method of this entity.
    pub(crate) fn is_own_method(&self, kind: &str, key: &str) -> bool {
        A::METHODS.is_some() && key == self.site.key() && kind == A::KIND
    }

    /// Returns the name that a post of this entity to itself would get now.
    pub(crate) fn next_own_name(&self) -> String {
        self.next_name((A::KIND, self.site.key()))
    }

    fn next_name(&self, to: (&str, &str)) -> String {
        post::name_of(&self.sender_name(), to, self.journal.epoch(), self.journal.length())
    }

    /// Posts an encoded reply, or the result of a step.
    pub(crate) fn send_reply(&mut self, to: &Continuation, reply: &[u8]) {
        let post = self.new_post(to.message.clone(), to.body_with(reply).into(), None);
        self.add_post((to.kind, &to.key), &Post { mark: to.mark.clone(), ..post });
    }

    /// Posts the [shared outcome](crate::forms::outcome) in `variable`, and returns the name of the post.
    pub(crate) fn send_shared(&mut self, to: &Continuation, variable: String) -> String {
        let name = self.next_name((to.kind, &to.key));
        let shared = Some(Box::new(SharedArgument { field: to.field.clone(), variable }));
        let post = self.new_post(to.message.clone(), to.body.clone(), None);
        self.add_post((to.kind, &to.key), &Post { mark: to.mark.clone(), shared, ..post });
        name
    }
}
