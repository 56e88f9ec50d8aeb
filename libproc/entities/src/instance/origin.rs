//! The cause of a handler: a request with an id, a post or a reminder.

use delivery::RequestId;
use libproc::Context;

use crate::forms::fingerprint::Fingerprint;
use crate::forms::post::{Post, StoredPost};
use crate::instance::entity::Entity;
use crate::instance::shell::{Inner, Shell};
use crate::node::background::run_in_background;

/// The cause of a handler, if the store has to record that it was handled.
#[derive(Clone)]
pub(crate) enum Origin {
    /// A request that must be handled once, and its message.
    Request(RequestId, Fingerprint),
    Post(Box<StoredPost>),
    /// A timer of the entity for itself. Its post is only stored if the method fails.
    Timer(Box<Post>),
    /// A [direct call](crate::instance::direct).
    Direct,
    /// A reminder, and the number of times that it has panicked before.
    Reminder {
        name: String,
        failures: u32,
    },
}

impl Origin {
    pub(crate) fn request(&self) -> Option<RequestId> {
        match self {
            Origin::Request(request, _) => Some(*request),
            Origin::Post(_) | Origin::Timer(_) | Origin::Direct | Origin::Reminder { .. } => None,
        }
    }
}

impl<A: Entity> Inner<A> {
    /// Keeps the cause of a handler that has failed from making the next instance fail at once.
    pub(crate) fn record_failure(&mut self, error: &str, ctx: &mut Context<Shell<A>>) {
        let upid = ctx.upid().clone();
        match self.handler.take_origin() {
            Some(Origin::Post(stored)) => {
                tracing::error!(
                    %upid, name = stored.post.message, from = stored.post.from, error,
                    "the handler of a post has failed: `Store::failed_posts` returns the message"
                );
                for change in stored.failed(error) {
                    self.journal.add(change);
                }
            }
            Some(Origin::Timer(mut post)) => {
                tracing::error!(
                    %upid, name = post.message, error,
                    "the method of a timer or of a step's result has failed, and is kept as a failed post"
                );
                // A record without a state is removed with its last timer, which would look like a deletion.
                post.mark.take_if(|_| self.journal.record().length() == 0);
                if let Some(mark) = &mut post.mark {
                    self.journal.add_mark(mark);
                }
                let (epoch, number) = (self.journal.epoch(), self.journal.length());
                self.journal.add(post.addition_as_failed(
                    error,
                    (A::KIND, self.site.key()),
                    epoch,
                    number,
                ));
            }
            Some(Origin::Reminder { name, failures }) => {
                let pause_s = self.journal.postpone(&name, failures, self.site.now_ms()) / 1000;
                tracing::error!(%upid, name, error, pause_s, "a reminder has failed, and runs again after a pause");
                let noted = self.note_reminder(&name, failures.saturating_add(1), error);
                // The entity may end next.
                self.hold(ctx, |_, ctx| run_in_background(ctx.node(), noted));
            }
            Some(Origin::Request(..) | Origin::Direct) | None => {}
        }
    }
}
