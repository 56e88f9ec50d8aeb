//! The mailbox and status of a driver, which are shared between the threads of the program and that
//! of the driver.

use std::collections::VecDeque;
use std::thread::{self, ThreadId};

use parking_lot::{Condvar, Mutex};

use super::decisions::{Input, Leaving};
use super::status::Status;

/// The lock is only held for short operations, never during a callback.
pub(crate) struct Mailbox<A> {
    inner: Mutex<Inner<A>>,
    /// Signalled when an entry was added.
    arrived: Condvar,
    /// Signalled when a stop or abort is complete.
    settled: Condvar,
}

struct Inner<A> {
    status: Status,
    inputs: VecDeque<Input<A>>,
    /// Number of stops and aborts that are not complete yet.
    unsettled: usize,
    /// The driver's thread, while it is running.
    thread: Option<ThreadId>,
    /// True if the thread has ended, so nothing more will be processed.
    over: bool,
}

impl<A> Default for Mailbox<A> {
    fn default() -> Self {
        let inner = Inner {
            status: Status::NotStarted,
            inputs: VecDeque::new(),
            unsettled: 0,
            thread: None,
            over: false,
        };
        Mailbox { inner: Mutex::new(inner), arrived: Condvar::new(), settled: Condvar::new() }
    }
}

impl<A> Mailbox<A> {
    /// Marks the driver as running. Returns its status as an error if it was started before.
    pub(super) fn start(&self) -> Result<(), Status> {
        let mut inner = self.inner.lock();
        if inner.status != Status::NotStarted {
            return Err(inner.status);
        }
        inner.status = Status::Running;
        inner.inputs.push_back(Input::Started);
        Ok(())
    }

    /// Marks the driver as not started, after an error.
    pub(super) fn fail(&self) {
        let mut inner = self.inner.lock();
        inner.status = Status::Aborted;
        inner.over = true;
        self.settled.notify_all();
    }

    /// Queues a request if the driver is running. Returns its status.
    pub(super) fn ask(&self, ask: A) -> Status {
        let mut inner = self.inner.lock();
        if inner.status == Status::Running {
            self.push(&mut inner, Input::Asked(ask));
        }
        inner.status
    }

    /// Stops the driver. If it was aborted before, returns [`Status::Aborted`] once.
    pub(super) fn stop(&self, leaving: Leaving) -> Status {
        let mut inner = self.inner.lock();
        let answer = match inner.status {
            Status::NotStarted | Status::Stopped => return inner.status,
            Status::Running => Status::Stopped,
            Status::Aborted => Status::Aborted,
        };
        inner.status = Status::Stopped;
        self.leave(&mut inner, Input::Stopped(leaving));
        answer
    }

    /// Aborts the driver if it is running. Returns its status.
    pub(super) fn abort(&self) -> Status {
        let mut inner = self.inner.lock();
        if inner.status == Status::Running {
            inner.status = Status::Aborted;
            self.leave(&mut inner, Input::Aborted);
        }
        inner.status
    }

    fn leave(&self, inner: &mut Inner<A>, input: Input<A>) {
        if !inner.over {
            inner.unsettled += 1;
            self.push(inner, input);
        }
    }

    /// Waits until a stop or abort is complete, and returns the status. Returns immediately on the
    /// driver's own thread (in a callback), which would deadlock.
    pub(super) fn join(&self) -> Status {
        let mut inner = self.inner.lock();
        if inner.thread == Some(thread::current().id()) {
            return inner.status;
        }
        while inner.status != Status::NotStarted
            && !inner.over
            && (inner.status == Status::Running || inner.unsettled > 0)
        {
            self.settled.wait(&mut inner);
        }
        inner.status
    }

    /// Queues an event from outside the program.
    pub(crate) fn tell(&self, input: Input<A>) {
        let mut inner = self.inner.lock();
        if !inner.over {
            self.push(&mut inner, input);
        }
    }

    /// Returns the number of queued entries.
    pub(crate) fn len(&self) -> usize {
        self.inner.lock().inputs.len()
    }

    fn push(&self, inner: &mut Inner<A>, input: Input<A>) {
        inner.inputs.push_back(input);
        self.arrived.notify_one();
    }

    /// Waits for the next entry.
    pub(super) fn next(&self) -> Input<A> {
        let mut inner = self.inner.lock();
        loop {
            if let Some(input) = inner.inputs.pop_front() {
                return input;
            }
            self.arrived.wait(&mut inner);
        }
    }

    /// Returns the next entry if there is one.
    pub(super) fn try_next(&self) -> Option<Input<A>> {
        self.inner.lock().inputs.pop_front()
    }

    pub(super) fn status(&self) -> Status {
        self.inner.lock().status
    }

    pub(super) fn is_running(&self) -> bool {
        self.status() == Status::Running
    }

    /// Aborts the driver on its own initiative. Returns false if it is not running. The abort is
    /// complete after the program's error callback.
    pub(super) fn abort_by_driver(&self) -> bool {
        let mut inner = self.inner.lock();
        let runs = inner.status == Status::Running;
        if runs {
            inner.status = Status::Aborted;
            inner.unsettled += 1;
        }
        runs
    }

    /// Registers the current thread as that of the driver.
    pub(super) fn enter(&self) {
        self.inner.lock().thread = Some(thread::current().id());
    }

    pub(super) fn settle(&self) {
        let mut inner = self.inner.lock();
        inner.unsettled = inner.unsettled.saturating_sub(1);
        self.settled.notify_all();
    }

    /// Marks the driver's thread as ended.
    pub(super) fn end(&self) {
        let mut inner = self.inner.lock();
        inner.over = true;
        inner.inputs.clear();
        self.settled.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stop_after_abort_reports_the_abort_once() {
        let mailbox = Mailbox::<()>::default();
        assert_eq!(mailbox.stop(Leaving::Finally), Status::NotStarted);
        assert_eq!(mailbox.start(), Ok(()));
        assert_eq!(mailbox.start(), Err(Status::Running));
        assert_eq!(mailbox.abort(), Status::Aborted);
        assert_eq!(mailbox.ask(()), Status::Aborted);
        assert_eq!(mailbox.stop(Leaving::Finally), Status::Aborted);
        assert_eq!(mailbox.stop(Leaving::Finally), Status::Stopped);
        assert_eq!(mailbox.start(), Err(Status::Stopped));
    }

    #[test]
    fn join_waits_until_a_stop_is_complete() {
        let mailbox = Mailbox::<()>::default();
        assert_eq!(mailbox.join(), Status::NotStarted);
        mailbox.start().unwrap();
        mailbox.stop(Leaving::Finally);
        thread::scope(|scope| {
            let joined = scope.spawn(|| mailbox.join());
            assert!(matches!(mailbox.next(), Input::Started));
            assert!(matches!(mailbox.next(), Input::Stopped(Leaving::Finally)));
            assert!(!joined.is_finished());
            mailbox.settle();
            assert_eq!(joined.join().unwrap(), Status::Stopped);
        });
    }
}
