//! A process that its worker has taken out of its slot for a turn.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;

use super::PINNED;
use super::pool::LocalWorker;
use crate::link::ExitReason;
use crate::message_queue::{CapacityClass, Finished};
use crate::process::Run;
use crate::table::{Handle, Mailbox, Opened, Scheduled, Slot};
use crate::turn::{Ended, Turn};

/// A process during its turn.
pub(super) enum Taken {
    Movable(Box<dyn Run + Send>),
    Pinned(Box<dyn Run>),
}

impl Taken {
    /// Takes the process of an entry of the run queue. Returns `None` if it has ended.
    #[inline(always)]
    pub(super) fn take(
        local: &LocalWorker,
        queued: u32,
        pinned: bool,
        mailbox: &mut Mailbox,
    ) -> Option<Taken> {
        if pinned {
            let body = local.settled.borrow_mut().remove(&(queued & !PINNED));
            return body.map(Taken::Pinned);
        }
        let body = mailbox.body.take();
        if body.is_none() {
            mailbox.scheduled = Scheduled::No;
        }
        body.map(Taken::Movable)
    }

    #[inline]
    pub(super) fn run(&mut self) -> &mut dyn Run {
        match self {
            Taken::Movable(body) => &mut **body,
            Taken::Pinned(body) => &mut **body,
        }
    }

    /// Removes the process, which has ended in its turn.
    #[inline(always)]
    pub(super) fn end(
        self,
        local: &LocalWorker,
        at: Handle,
        mut mailbox: Opened<'_>,
        finished: Finished,
        ended: Ended,
    ) {
        let rest = match self {
            Taken::Movable(body) if ended.vacant => {
                mailbox.body = Some(body);
                None
            }
            body => Some(body),
        };
        local.node.remove_ended(at, local, mailbox, finished, ended);
        drop(rest);
    }

    /// Puts the process back after its turn, and schedules it again if it has more to do.
    /// Otherwise, returns the capacity of its empty message queue if that has grown.
    #[inline(always)]
    pub(super) fn put_back(
        self,
        local: &LocalWorker,
        queued: u32,
        mut mailbox: Opened<'_>,
        finished: Finished,
    ) -> Option<CapacityClass> {
        match self {
            Taken::Movable(body) => {
                debug_assert!(mailbox.body.is_none());
                std::mem::forget(mailbox.body.replace(body)); // the old value is `None`: skip its drop check
            }
            Taken::Pinned(body) => {
                drop(local.settled.borrow_mut().insert(queued & !PINNED, body));
            }
        }
        if !mailbox.woken {
            if let Finished::Empty(capacity_class) = finished {
                mailbox.scheduled = Scheduled::No;
                if capacity_class <= mailbox.capacity_class {
                    return None;
                }
                mailbox.capacity_class = capacity_class;
                return Some(capacity_class);
            }
            if let Finished::Awaiting = finished {
                mailbox.scheduled = Scheduled::Awaiting;
                return None;
            }
        }
        let is_busy = mailbox.cost.had_long_turn();
        drop(mailbox);
        if is_busy {
            local.queue.borrow_mut().push_busy(queued);
        } else {
            local.push(queued);
        }
        None
    }
}

/// Creates a pinned process. If the constructor panics, the first turn reports the panic as the
/// exit reason.
pub(super) fn create(make: Box<dyn FnOnce() -> Box<dyn Run> + Send>) -> Box<dyn Run> {
    catch_unwind(AssertUnwindSafe(make))
        .unwrap_or_else(|panic| Box::new(FailedToStart(panic_text(&*panic))))
}

/// Stands in for a process whose constructor panicked. Holds the panic message.
struct FailedToStart(String);

impl Run for FailedToStart {
    fn turn<'a>(
        &mut self,
        _: &Rc<LocalWorker>,
        _: &'a Slot,
        mailbox: Opened<'a>,
        turn: &mut Turn,
    ) -> Opened<'a> {
        turn.ended = Some(ExitReason::Panicked(std::mem::take(&mut self.0)).into());
        mailbox
    }

    fn link_count(&self) -> usize {
        0
    }
}

/// Returns the message of a panic.
pub(crate) fn panic_text(panic: &(dyn std::any::Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
    text.or_else(|| panic.downcast_ref::<String>().cloned())
        .unwrap_or_else(|| "(no message)".to_owned())
}
