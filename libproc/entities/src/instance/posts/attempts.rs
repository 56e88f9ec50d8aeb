//! Counts the attempts of posts, so that one whose handler ends its host becomes a failed post.
//!
//! Posts are only counted after their entity was taken over from an expired lease. The first attempt is stored for a
//! whole page at once, so the loss of a machine costs one commit per page. Later attempts run alone on their host, so
//! that other posts do not share the count of one that crashes.

use std::time::Duration;

use libproc::prelude::*;
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::forms::timing::is_set_back;
use crate::instance::entity::Entity;
use crate::instance::shell::{Inner, Shell};
use crate::node::background::run_in_background;

/// Number of counted attempts after which a post fails.
const ATTEMPTS_MAX: u32 = 3;
/// Maximum time for which one post keeps the others of its host waiting. Its handler may depend on one of them.
const TURN: Duration = Duration::from_secs(30);

/// The right to run a post alone. Ends when it is dropped.
pub(crate) type Turn = oneshot::Sender<()>;

/// The next step for a post.
pub(crate) enum Attempt {
    Run,
    /// An attempt must be stored first.
    CountAlone,
    Fail(String),
}

impl Attempt {
    /// Returns the next step after this number of stored `attempts`. `is_counted`: they include the next one.
    pub(crate) fn after(attempts: u32, is_counted: bool, is_taken_over: bool) -> Attempt {
        if attempts == 0 || is_counted {
            Attempt::Run
        } else if attempts >= ATTEMPTS_MAX && is_taken_over {
            Attempt::Fail(format!("its host ended in {attempts} attempts"))
        } else {
            Attempt::CountAlone
        }
    }
}

impl<A: Entity> Inner<A> {
    /// Returns true if work from this time may have ended the previous host.
    pub(crate) fn is_suspect(&self, since_ms: u64) -> bool {
        self.site
            .taken_over_ms()
            .is_some_and(|at_ms| since_ms <= at_ms || is_set_back(since_ms, self.site.now_ms()))
    }

    /// Requests the right to run a post or a timer alone on this host.
    pub(crate) fn request_turn(&self, ctx: &Context<Shell<A>>) -> oneshot::Receiver<Turn> {
        let ((grant, granted), entity_store) = (oneshot::channel(), self.site.store().clone());
        // Not on the worker of this entity, which a handler may block.
        run_in_background(ctx.node(), async move {
            let _alone = entity_store.counted_post.lock().await;
            let (turn, ended): (Turn, _) = oneshot::channel();
            if grant.send(turn).is_ok() {
                let _ = timeout(TURN, ended).await; // the next post runs in either case
            }
        });
        granted
    }
}
