//! Counts the attempts of letters, so that one whose handler ends its host becomes a failed post.
//!
//! Letters are only counted after their entity was taken over from an expired lease. The first attempt is stored for a
//! whole page at once, so the loss of a machine costs one commit per page. Later attempts run alone on their host, so
//! that other letters do not share the count of one that crashes.

use std::collections::BTreeSet;
use std::time::Duration;

use libproc::prelude::*;
use state::Entry;
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::entity::Entity;
use crate::mail::{self, Posted};
use crate::shell::{Inner, Shell};
use crate::store::run_in_background;
use crate::timing::is_set_back;

/// Number of counted attempts after which a letter fails.
const ATTEMPTS_MAX: u32 = 3;
/// Maximum time for which one letter keeps the others of its host waiting. Its handler may depend on one of them.
const TURN: Duration = Duration::from_secs(30);

/// The right to run a letter alone. Ends when it is dropped.
pub(crate) type Turn = oneshot::Sender<()>;

/// The counted letters of one instance of an entity.
#[derive(Default)]
pub(crate) struct Attempts {
    /// Names of the letters of this page whose next attempt is stored.
    counted: BTreeSet<String>,
    /// Name of the letter that runs alone, with its turn. `None`: no letter does.
    turn: Option<(String, Turn)>,
    /// True while a letter waits for its turn.
    pub(crate) awaits_turn: bool,
}

/// The next step for a letter.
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
        self.taken_over_ms.is_some_and(|at_ms| {
            since_ms <= at_ms || is_set_back(since_ms, self.entity_store.now_ms())
        })
    }

    /// Adds the first attempt of the letters of a new page to the journal, if they may have ended the previous host.
    /// Returns true if there are any.
    pub(crate) fn count_page(&mut self, page: &mut [Entry]) -> bool {
        self.inbox.attempts.counted.clear();
        if self.taken_over_ms.is_none() {
            return false;
        }
        for entry in page {
            let is_suspect = |Posted { name, letter, .. }: &Posted| {
                let is_new = letter.attempts == 0 && !letter.is_begun && letter.error.is_none();
                let is_blocked = self.inbox.blocked.contains_key(mail::sender_of(name));
                is_new
                    && self.is_suspect(letter.posted_ms)
                    && !is_blocked
                    && !self.inbox.open.knows(name)
            };
            if let Some(posted) = Posted::of(entry).filter(is_suspect) {
                *entry = self.count(&posted);
            }
        }
        !self.inbox.attempts.counted.is_empty()
    }

    /// Adds an attempt to the journal, and returns the letter with it.
    fn count(&mut self, posted: &Posted) -> Entry {
        let (change, entry) = posted.attempted();
        self.journal.add(change);
        self.inbox.attempts.counted.insert(entry.name.clone());
        entry
    }

    pub(crate) fn attempt(&mut self, posted: &Posted) -> Attempt {
        let attempts = posted.letter.attempts;
        let is_counted = attempts > 0 && self.inbox.attempts.counted.remove(&posted.name);
        Attempt::after(attempts, is_counted, self.taken_over_ms.is_some())
    }

    /// Requests the right to run a letter or a timer alone on this host.
    pub(crate) fn request_turn(&self, ctx: &Context<Shell<A>>) -> oneshot::Receiver<Turn> {
        let ((grant, granted), entity_store) = (oneshot::channel(), self.entity_store.clone());
        // Not on the worker of this entity, which a handler may block.
        run_in_background(ctx.node(), async move {
            let _alone = entity_store.counted_letter.lock().await;
            let (turn, ended): (Turn, _) = oneshot::channel();
            if grant.send(turn).is_ok() {
                let _ = timeout(TURN, ended).await; // the next letter runs in either case
            }
        });
        granted
    }

    /// Waits for the turn of a letter, stores its attempt, and then continues with the mail.
    pub(crate) fn count_alone(&mut self, posted: Posted, ctx: &mut Context<Shell<A>>) {
        self.inbox.attempts.awaits_turn = true;
        ctx.defer_movable(self.request_turn(ctx), |shell, turn, ctx| {
            let inner = &mut shell.inner;
            inner.inbox.attempts.awaits_turn = false;
            let Some(turn) = turn.ok().filter(|_| !inner.is_ending()) else {
                return shell.handle_mail(ctx);
            };
            let entry = inner.count(&posted);
            inner.inbox.letters.push_front(entry);
            inner.inbox.attempts.turn = Some((posted.name, turn));
            shell.handle_mail_when_stored(ctx);
        });
    }

    /// Ends the turn of a letter that was handled, once its removal is stored.
    pub(crate) fn end_turn(&mut self, ctx: &mut Context<Shell<A>>) {
        let inbox = &mut self.inbox;
        let is_handled = |(name, _): &mut (String, Turn)| {
            !inbox.attempts.counted.contains(name) && !inbox.is_handling && !inbox.open.has(name)
        };
        if let Some(turn) = inbox.attempts.turn.take_if(is_handled) {
            self.hold(ctx, |_, _| drop(turn));
        }
    }
}
