//! The life of one instance of an entity, from serving to its exit. Only [`Life::advance`] changes its stage. Performs
//! no I/O, and reads no clock.

use std::any::Any;
use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

/// Time for which an entity on a stopping host waits for asks and futures that no request depends on.
const BACKGROUND: Duration = Duration::from_secs(2);

type Panic = Box<dyn Any + Send>;

/// `R` is a request that has not begun.
pub(crate) struct Life<R> {
    stage: Stage,
    admission: Admission<R>,
}

enum Stage {
    Serving,
    /// The entity exits once its changes are stored.
    Closing(Restart),
    /// The entity runs no more handlers, and exits with this panic once the earlier changes are stored.
    Panicked(Panic, Restart),
}

/// Whether hosts start the entity again if it exits with work in progress.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Restart {
    ForWork,
    Never,
}

/// The treatment of new requests. A host can stop in any [`Stage`].
enum Admission<R> {
    Open,
    /// The host stops, and new requests wait for the next instance. They are handled in the second half of the time,
    /// because an answer may depend on them.
    Stashing(Box<Deadline>, VecDeque<R>),
    /// The host stops, and new requests no longer wait.
    Draining(Box<Deadline>),
    /// The requests are answered, or the time is over.
    Finished,
}

#[derive(Clone, Copy)]
struct Deadline {
    since: Instant,
    until: Instant,
    /// True while the entity waits for messages from other entities of the stopping host.
    lingers: bool,
}

pub(crate) enum Event {
    /// The entity is idle, moves, makes room or is deleted.
    Close,
    /// A handler has stopped the entity.
    Stop,
    Panic(Panic),
    HostStops {
        now: Instant,
        until: Instant,
        lingers: bool,
    },
    /// The result of an [`Action::Check`].
    Checked {
        now: Instant,
        owes_answer: bool,
        has_waits: bool,
    },
    /// The entity can begin a stashed request.
    Ready,
    /// All changes are stored.
    Settled,
}

pub(crate) enum Action<R> {
    /// Check whether all requests are answered.
    Check,
    /// Check again soon. `unstashes`: begin stashed requests meanwhile.
    CheckLater {
        unstashes: bool,
    },
    Begin(R),
    /// Accept no more requests, fail these, and notify the host.
    Finish(VecDeque<R>),
    /// End the process, with this panic if there is one.
    Exit(Option<Panic>),
}

impl<R> Life<R> {
    pub(crate) fn new() -> Life<R> {
        Life { stage: Stage::Serving, admission: Admission::Open }
    }

    /// Returns what the entity must do next. `Close`, `Stop` and `Panic` take effect at the next `Settled`.
    pub(crate) fn advance(&mut self, event: Event) -> Option<Action<R>> {
        use Admission::{Draining, Finished, Open, Stashing};
        let restart = self.restart();
        match (event, &mut self.stage, &mut self.admission) {
            (Event::Close, Stage::Serving, _) => self.stage = Stage::Closing(restart),
            (Event::Stop, Stage::Serving | Stage::Closing(_), _) => {
                self.stage = Stage::Closing(Restart::Never)
            }
            (Event::Panic(panic), ..) => self.stage = Stage::Panicked(panic, restart),
            (Event::Close | Event::Stop, ..) | (Event::Settled, Stage::Serving, _) => {}
            (Event::Settled, stage, _) => {
                return Some(Action::Exit(
                    match std::mem::replace(stage, Stage::Closing(restart)) {
                        Stage::Panicked(panic, _) => Some(panic),
                        Stage::Serving | Stage::Closing(_) => None,
                    },
                ));
            }
            (Event::HostStops { now, until, lingers }, _, Open) => {
                self.admission =
                    Stashing(Box::new(Deadline { since: now, until, lingers }), VecDeque::new());
                return Some(Action::Check);
            }
            (Event::HostStops { lingers, .. }, _, Stashing(deadline, _) | Draining(deadline)) => {
                deadline.lingers &= lingers;
            }
            (
                Event::Checked { now, owes_answer, has_waits },
                _,
                Stashing(deadline, _) | Draining(deadline),
            ) => {
                let Deadline { since, until, lingers } = **deadline;
                if now < until && (owes_answer || lingers || has_waits && now < since + BACKGROUND)
                {
                    return Some(Action::CheckLater {
                        unstashes: now >= since + (until - since) / 2,
                    });
                }
                let unhandled = self.stash().map(std::mem::take).unwrap_or_default();
                self.admission = Finished;
                self.advance(Event::Close);
                return Some(Action::Finish(unhandled));
            }
            (Event::Ready, _, Stashing(deadline, stash)) => match stash.pop_front() {
                Some(request) => return Some(Action::Begin(request)),
                None => self.admission = Draining(deadline.clone()),
            },
            (Event::HostStops { .. } | Event::Checked { .. } | Event::Ready, ..) => {}
        }
        None
    }

    fn restart(&self) -> Restart {
        match self.stage {
            Stage::Serving => Restart::ForWork,
            Stage::Closing(restart) | Stage::Panicked(_, restart) => restart,
        }
    }

    /// Returns true if the entity exits once its changes are stored.
    pub(crate) fn is_closing(&self) -> bool {
        !matches!(self.stage, Stage::Serving)
    }

    /// Returns true if a handler has stopped the entity.
    pub(crate) fn is_stopped(&self) -> bool {
        self.restart() == Restart::Never
    }

    pub(crate) fn has_panicked(&self) -> bool {
        matches!(self.stage, Stage::Panicked(..))
    }

    pub(crate) fn is_host_stopping(&self) -> bool {
        !matches!(self.admission, Admission::Open)
    }

    /// Returns the queue in which a new request must wait. `None`: it need not wait.
    pub(crate) fn stash(&mut self) -> Option<&mut VecDeque<R>> {
        match &mut self.admission {
            Admission::Stashing(_, stash) => Some(stash),
            Admission::Open | Admission::Draining(_) | Admission::Finished => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn panic_outlasts_other_reasons_to_exit() {
        let mut life = Life::<()>::new();
        for event in [Event::Settled, Event::Stop, Event::Panic(Box::new(())), Event::Close] {
            assert!(life.advance(event).is_none());
        }
        assert!(life.is_stopped());
        assert!(matches!(life.advance(Event::Settled), Some(Action::Exit(Some(_)))));
    }

    #[test]
    fn stashed_requests_begin_at_half_time_and_fail_at_the_deadline() {
        let (mut life, now) = (Life::new(), Instant::now());
        let at = |seconds| now + Duration::from_secs(seconds);
        let check =
            |seconds| Event::Checked { now: at(seconds), owes_answer: true, has_waits: false };
        life.advance(Event::HostStops { now, until: at(10), lingers: false });
        life.stash().unwrap().extend([1, 2]);
        assert!(matches!(life.advance(check(4)), Some(Action::CheckLater { unstashes: false })));
        assert!(matches!(life.advance(check(5)), Some(Action::CheckLater { unstashes: true })));
        assert!(matches!(life.advance(Event::Ready), Some(Action::Begin(1))));
        assert!(matches!(life.advance(check(10)), Some(Action::Finish(rest)) if rest == [2]));
        assert!(matches!(life.advance(Event::Settled), Some(Action::Exit(None))));
    }
}
