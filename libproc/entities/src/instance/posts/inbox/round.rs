//! Decides which page of posts an entity reads next. Only [`Round::advance`] changes the stage. Performs no I/O, and
//! reads no clock.
//!
//! A round visits the senders in turn, with at most one page for each. The next page is read when the removal of the
//! last one is stored, so that no post is read twice. The posts that timers wait for are read ahead of their turn.

use std::time::Duration;

use tokio::time::Instant;

use crate::forms::post;

/// An entity is restarted if the store does not answer between this many notifications, which are at least `STALL`
/// apart. Counting them, and not the time, excuses a handler that has kept the entity busy.
const STALLS_MAX: u32 = 7;
const STALL: Duration = Duration::from_secs(4);

/// Progress of an entity with its posts. An idle entity has no plan, so it cannot overlook one.
#[derive(Debug, Default)]
pub(super) enum Round {
    #[default]
    Idle,
    Active(Stage, Plan),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    Reading,
    Handling(Source),
    /// The rest of the page waits.
    Waiting(Source, Wait),
    /// The page is handled, and the removal of its posts is being stored.
    Storing,
}

/// The senders of a page.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Source {
    Any,
    /// The entity itself. `is_last`: its timers wait for no further page.
    Own {
        is_last: bool,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Wait {
    /// Counted attempts are being stored.
    Attempts,
    /// A post waits for the right to run alone on its host, or for a write of its own.
    Turn,
    /// The shared outcome of a post is being read.
    Outcome,
    AsyncHandler,
    OpenPosts,
}

/// The pages that follow the current one.
#[derive(Debug, Default)]
pub(super) struct Plan {
    /// Timers wait for the entity's posts to itself that sort before this name. `None`: no timers wait.
    awaited: Option<String>,
    /// Where the next page of this round begins. `None`: the round ends.
    next: Option<String>,
    /// True if another round must follow.
    repeats: bool,
    /// Number of notifications in this stage, and the time of the last one. `None`: there were none.
    stalls: Option<(u32, Instant)>,
}

#[derive(Debug)]
pub(super) enum Event {
    /// The entity may have new posts.
    Notified(Instant),
    /// Timers wait for the entity's posts to itself that sort before this name. These posts are stored.
    TimersWait(String),
    /// A page has arrived. `last`: its last name if more follow. `is_blocked`: the sender of that post is blocked.
    Read {
        last: Option<String>,
        is_blocked: bool,
    },
    ReadOwn {
        is_last: bool,
    },
    ReadOwnFailed,
    Wait(Wait),
    Resume(Wait),
    /// The page is handled. `is_blocked`: the entity cannot decode a post that its timers wait for.
    Handled {
        is_blocked: bool,
    },
    Stored,
    /// The remaining posts are left to the next instance, unless timers wait for them.
    Abandoned,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Action {
    /// Read the page after this name.
    Read(String),
    /// Read a page of the entity's posts to itself that sort before this name.
    ReadOwn(String),
    /// Run the timers that have waited for the posts before this name.
    RunTimers(String),
    /// Restart the entity, because a request to the store was lost.
    Restart,
}

/// An event that cannot occur in the current stage.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Unexpected;

impl Round {
    #[inline]
    pub(super) fn advance(&mut self, event: Event) -> Result<Option<Action>, Unexpected> {
        let Round::Active(stage, plan) = self else {
            let plan = match event {
                Event::Notified(_) => Plan { repeats: true, ..Plan::default() },
                Event::TimersWait(end) => Plan { awaited: Some(end), ..Plan::default() },
                _ => return Err(Unexpected),
            };
            *self = Round::Active(Stage::Storing, plan);
            return self.advance(Event::Stored);
        };
        let mut action = None;
        *stage = match (*stage, event) {
            (stage, Event::Notified(now)) => {
                plan.repeats = true;
                let awaits_handler =
                    matches!(stage, Stage::Waiting(_, wait) if wait != Wait::Attempts);
                return Ok((!awaits_handler && plan.count_stall(now)).then_some(Action::Restart));
            }
            (stage, Event::TimersWait(end)) if plan.awaited.is_none() => {
                plan.awaited = Some(end);
                stage
            }
            (Stage::Reading, Event::Read { last, is_blocked }) => {
                plan.repeats |= last.is_some() && !is_blocked;
                plan.next = last.as_deref().map(post::after_sender);
                Stage::Handling(Source::Any)
            }
            (Stage::Reading, Event::ReadOwn { is_last }) => {
                Stage::Handling(Source::Own { is_last })
            }
            (Stage::Handling(source), Event::Wait(wait)) => Stage::Waiting(source, wait),
            (Stage::Waiting(source, wait), Event::Resume(ended)) if wait == ended => {
                Stage::Handling(source)
            }
            (Stage::Handling(source), Event::Handled { is_blocked }) => {
                if matches!(source, Source::Own { is_last } if is_last || is_blocked) {
                    action = plan.awaited.take().map(Action::RunTimers);
                }
                Stage::Storing
            }
            (Stage::Storing, Event::Abandoned) => {
                (plan.next, plan.repeats) = (None, false);
                return self.advance(Event::Stored);
            }
            (Stage::Storing, Event::Stored) | (Stage::Reading, Event::ReadOwnFailed) => {
                action = plan.next_read();
                if action.is_none() {
                    *self = Round::Idle;
                    return Ok(None);
                }
                Stage::Reading
            }
            _ => return Err(Unexpected),
        };
        plan.stalls = None;
        Ok(action)
    }

    /// Called while reads wait for memory, because their delay does not show that a request was lost.
    pub(super) fn forget_stalls(&mut self) {
        if let Round::Active(Stage::Reading, plan) = self {
            plan.stalls = None;
        }
    }

    /// Returns what the rest of the page waits for.
    pub(super) fn wait(&self) -> Option<Wait> {
        let Round::Active(Stage::Waiting(_, wait), _) = self else { return None };
        Some(*wait)
    }

    pub(super) fn has_page(&self) -> bool {
        matches!(self, Round::Active(Stage::Handling(_) | Stage::Waiting(..), _))
    }

    /// Returns true if timers wait for the current page.
    pub(super) fn has_own_page(&self) -> bool {
        matches!(self, Round::Active(Stage::Handling(source) | Stage::Waiting(source, _), _) if *source != Source::Any)
    }

    /// Returns the name of [`Event::TimersWait`] while these timers wait.
    pub(super) fn awaited(&self) -> Option<&str> {
        let Round::Active(_, plan) = self else { return None };
        plan.awaited.as_deref()
    }
}

impl Plan {
    fn next_read(&mut self) -> Option<Action> {
        if let Some(end) = &self.awaited {
            return Some(Action::ReadOwn(end.clone()));
        }
        let next = self.next.take();
        next.or_else(|| std::mem::take(&mut self.repeats).then(String::new)).map(Action::Read)
    }

    /// Counts a notification. Returns true if the round has stalled.
    fn count_stall(&mut self, now: Instant) -> bool {
        if self.stalls.is_none_or(|(_, last)| now >= last + STALL) {
            self.stalls = Some((self.stalls.map_or(1, |(count, _)| count + 1), now));
        }
        self.stalls.is_some_and(|(count, _)| count >= STALLS_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Handles and stores a page, and returns the resulting actions.
    fn page(round: &mut Round, read: Event) -> Vec<Action> {
        let events = [read, Event::Handled { is_blocked: false }, Event::Stored];
        events.into_iter().filter_map(|event| round.advance(event).unwrap()).collect()
    }

    fn read(last: Option<&str>) -> Event {
        Event::Read { last: last.map(str::to_owned), is_blocked: false }
    }

    fn reading() -> Round {
        let mut round = Round::Idle;
        assert_eq!(
            round.advance(Event::Notified(Instant::now())),
            Ok(Some(Action::Read(String::new())))
        );
        round
    }

    #[test]
    fn posts_that_timers_wait_for_interrupt_a_round() {
        let (mut round, end) = (reading(), || "me/1/9".to_owned());
        round.advance(Event::TimersWait(end())).unwrap();
        assert_eq!(page(&mut round, read(Some("a/1/1"))), [Action::ReadOwn(end())]);
        assert_eq!(page(&mut round, Event::ReadOwn { is_last: false }), [Action::ReadOwn(end())]);
        let expected = [Action::RunTimers(end()), Action::Read("a/~".into())];
        assert_eq!(page(&mut round, Event::ReadOwn { is_last: true }), expected);
        assert_eq!(
            page(&mut round, read(None)),
            [Action::Read(String::new())],
            "`a` may have more"
        );
        assert_eq!(page(&mut round, read(None)), []);
        assert!(matches!(round, Round::Idle));
    }

    #[test]
    fn only_a_wait_for_the_store_counts_as_a_stall() {
        for (wait, expected) in
            [(Wait::Attempts, Some(Action::Restart)), (Wait::AsyncHandler, None)]
        {
            let (mut round, now) = (reading(), Instant::now());
            round.advance(read(None)).unwrap();
            round.advance(Event::Wait(wait)).unwrap();
            let notify = |number| round.advance(Event::Notified(now + STALL * number)).unwrap();
            assert_eq!((0..STALLS_MAX).find_map(notify), expected);
            assert_eq!(round.advance(Event::Resume(Wait::Turn)), Err(Unexpected));
        }
    }
}
