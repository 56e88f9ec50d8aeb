//! Runs the due timers of an entity in batches: by time and then by creation, after the entity's earlier posts to
//! itself, and before later calls.
//!
//! A timer for a method of its own entity stays in the record until that method runs, and the same commit removes it.
//! So cancelling or replacing it always wins.

use std::collections::VecDeque;
use std::time::Duration;

use libproc::prelude::*;

use crate::forms::order::{Order, RELEASE};
use crate::forms::timer_mark::TimerMark;
use crate::forms::trace::StoredTrace;
use crate::forms::work::StoredWork;
use crate::instance::calls::Stashed;
use crate::instance::entity::Entity;
use crate::instance::origin::Origin;
use crate::instance::posts::attempts::{Attempt, Turn};
use crate::instance::shell::{Inner, Shell};
use crate::instance::site::Report;
use crate::instance::timers::attempt::pause_ms;
use crate::instance::waits::open_reminders::OpenReminders;
use crate::node::background::run_in_background;
use crate::node::clock::Reading;
use crate::storage::journal::DueTimer;
use crate::storage::stuck::{Stuck, Work};
use crate::storage::timer_index::LEAD_MS;

/// Maximum number of methods that a batch runs before it waits for the store. Bounds the size of a commit.
const METHODS_MAX: usize = 64;
/// Number of unstored changes above which a batch waits for the store. Slows down a timer that keeps setting itself.
const UNSTORED_MAX: u64 = 256;

/// Progress of an entity with its timers.
pub(crate) struct Schedule<A: Entity> {
    alarm: Alarm<A>,
    open: OpenReminders,
}

impl<A: Entity> Schedule<A> {
    pub(crate) fn new() -> Schedule<A> {
        Schedule { alarm: Alarm::Off, open: OpenReminders::default() }
    }

    pub(crate) fn has_batch(&self) -> bool {
        matches!(self.alarm, Alarm::Ringing(_))
    }

    /// Returns true if calls wait for due timers.
    pub(crate) fn has_calls(&self) -> bool {
        matches!(&self.alarm, Alarm::Ringing(batch) if !batch.calls.is_empty())
    }

    pub(crate) fn open(&self) -> &OpenReminders {
        &self.open
    }

    pub(crate) fn open_mut(&mut self) -> &mut OpenReminders {
        &mut self.open
    }
}

enum Alarm<A: Entity> {
    Off,
    /// The next timer is due at this time, in milliseconds since 1970.
    Set {
        due_ms: u64,
        timer: Timer,
        clock: Reading,
    },
    Ringing(Box<Batch<A>>),
}

/// The timers that were due at one moment, and the calls that wait for them.
struct Batch<A: Entity> {
    timers: VecDeque<DueTimer>,
    calls: VecDeque<Stashed<A>>,
    /// Number of calls that had arrived at that moment. The others also wait for the next batch.
    earlier_calls: usize,
    /// Set while the first timer may run alone on its host.
    turn: Option<Turn>,
}

impl<A: Entity> Alarm<A> {
    fn batch(&mut self) -> Option<&mut Batch<A>> {
        match self {
            Alarm::Ringing(batch) => Some(batch),
            Alarm::Off | Alarm::Set { .. } => None,
        }
    }

    /// Turns off an alarm that is set. Returns the time that the clock would show without the corrections since then.
    fn cancel(&mut self, ctx: &mut Context<Shell<A>>) -> Option<u64> {
        let Alarm::Set { timer, clock, .. } = *self else { return None };
        *self = Alarm::Off;
        ctx.cancel(timer);
        Some(clock.uncorrected_ms())
    }

    /// Makes calls wait from now on. Returns the same as [`cancel`](Alarm::cancel).
    fn ring(&mut self, ctx: &mut Context<Shell<A>>) -> Option<u64> {
        let uncorrected_ms = self.cancel(ctx);
        if matches!(self, Alarm::Off) {
            let (timers, calls) = Default::default();
            *self = Alarm::Ringing(Box::new(Batch { timers, calls, earlier_calls: 0, turn: None }));
        }
        uncorrected_ms
    }
}

impl<A: Entity> Inner<A> {
    /// Returns the queue in which a new call must wait for due timers. `None`: it can run now.
    pub(crate) fn calls_behind_timers(
        &mut self,
        ctx: &mut Context<Shell<A>>,
    ) -> Option<&mut VecDeque<Stashed<A>>> {
        A::METHODS?;
        if self.has_due_timer() {
            self.ring_now(ctx);
        }
        self.schedule.alarm.batch().map(|batch| &mut batch.calls)
    }

    /// Begins a batch, unless one is in progress.
    pub(crate) fn ring_now(&mut self, ctx: &mut Context<Shell<A>>) {
        if !self.schedule.has_batch() {
            self.schedule.alarm.ring(ctx);
            ctx.local().run(Shell::begin_batch);
        }
    }

    /// Asks the host to start the entity again for its next timer.
    pub(crate) fn report_next_timer(&self) {
        if let Some(due_ms) = self.journal.next_due_ms().filter(|_| !self.journal.is_deleted()) {
            self.site.report(Report::LeavesTimer(due_ms));
        }
    }

    /// Returns true if the next timer is so close that the host would already start the entity for it.
    pub(crate) fn has_imminent_timer(&self) -> bool {
        matches!(self.schedule.alarm, Alarm::Set { due_ms, .. } if due_ms <= self.site.now_ms() + LEAD_MS)
    }

    /// Returns true if the time of the next timer has come, but its alarm has not rung yet.
    pub(crate) fn has_due_timer(&self) -> bool {
        matches!(self.schedule.alarm, Alarm::Set { due_ms, .. } if due_ms <= self.site.now_ms())
    }

    fn is_own_timer(&self, timer: &DueTimer) -> bool {
        let work = self.journal.work(&timer.name);
        matches!(work, Some(StoredWork::Post { kind, key, .. }) if self.is_own_method(kind, key))
    }

    /// Sets a timer again that this version cannot decode, and lists it for operators.
    fn postpone_unreadable(
        &mut self,
        (name, mut post): (&str, StoredWork),
        error: &str,
        ctx: &mut Context<Shell<A>>,
    ) {
        tracing::warn!(upid = %ctx.upid(), error, "a timer cannot run: upgrade this host, or drop the timer");
        let StoredWork::Post { timer, failures, call, .. } = &mut post else { return };
        *failures = failures.saturating_add(1);
        *timer = self.journal.new_timer(self.site.now_ms(), pause_ms(*failures));
        let mut stuck = Stuck::new(Work::Timer, name, error, *failures, self.journal.epoch());
        stuck.step.clone_from(&call.message);
        self.journal.set_work(name, Some(post));
        let noted = self.site.store().note_stuck(A::KIND, self.site.key(), stuck);
        self.hold(ctx, |_, ctx| run_in_background(ctx.node(), noted));
    }
}

impl<A: Entity> Shell<A> {
    /// Sets the alarm for the next timer. If the entity is stopped before, its host starts it again in time.
    pub(crate) fn set_alarm(&mut self, ctx: &mut Context<Self>) {
        let inner = &mut self.inner;
        let awaited = match inner.schedule.alarm {
            Alarm::Off => None,
            Alarm::Set { due_ms, .. } => Some(due_ms),
            Alarm::Ringing(_) => return,
        };
        let next = inner
            .journal
            .next_due_ms()
            .filter(|_| !inner.is_over() && !inner.has_queued_reminder());
        if next == awaited {
            return;
        }
        inner.schedule.alarm.cancel(ctx);
        if let Some(due_ms) = next {
            let now_ms = inner.site.now_ms();
            let timer =
                ctx.after(Duration::from_millis(due_ms.saturating_sub(now_ms)), Self::begin_batch);
            inner.schedule.alarm = Alarm::Set { due_ms, timer, clock: Reading::new(now_ms) };
        }
    }

    /// Adapts the timers and the alarm to a clock that may have been corrected.
    pub(crate) fn follow_clock(&mut self, ctx: &mut Context<Self>) {
        let uncorrected_ms = self.inner.schedule.alarm.cancel(ctx);
        self.adapt_timers(uncorrected_ms, ctx);
        self.set_alarm(ctx);
    }

    /// Adapts the timers to the current time, and returns that time.
    fn adapt_timers(&mut self, uncorrected_ms: Option<u64>, ctx: &mut Context<Self>) -> u64 {
        let now_ms = self.inner.site.now_ms();
        if !self.inner.is_over() && self.inner.journal.follow_clock(now_ms, uncorrected_ms) {
            self.write(ctx);
        }
        now_ms
    }

    fn begin_batch(&mut self, ctx: &mut Context<Self>) {
        self.inner.activity.note_use();
        let uncorrected_ms = self.inner.schedule.alarm.ring(ctx);
        let releases = self.inner.has_released_posts();
        if releases {
            self.inner.set_released_timers();
            self.inner.end_cancelled_attempts(ctx);
        }
        let now_ms = self.adapt_timers(uncorrected_ms, ctx);
        let timers = self.inner.journal.due_timers(now_ms);
        let runs_methods = timers.iter().any(|timer| self.inner.is_own_timer(timer));
        let is_last = !self.inner.has_released_posts();
        let Some(batch) = self.inner.schedule.alarm.batch() else { return };
        (batch.timers, batch.earlier_calls) =
            (timers.into(), if is_last { batch.calls.len() } else { 0 });
        // After a takeover, a timer may end this host too. The next one can only count its attempts if it is stored.
        let awaits_store = self.inner.site.taken_over_ms().is_some()
            || self.inner.journal.unstored() > UNSTORED_MAX;
        if runs_methods && self.inner.inbox.may_have_own_posts() {
            self.inner.handle_own_posts(ctx);
        } else if runs_methods && awaits_store {
            self.run_batch_when_stored(ctx);
        } else {
            self.run_batch(ctx);
        }
        if releases {
            self.write(ctx);
        }
    }

    fn run_batch_when_stored(&mut self, ctx: &mut Context<Self>) {
        self.inner.hold(ctx, |_, ctx| ctx.local().run(Shell::run_batch));
        self.write(ctx);
    }

    /// Runs the remaining timers of the batch, and then its calls. If the entity ends first, the callers repeat these
    /// for its next instance.
    pub(crate) fn run_batch(&mut self, ctx: &mut Context<Self>) {
        let (mut methods, _trace) = (0, StoredTrace::NONE.enter());
        while !self.inner.has_queued_reminder()
            && !self.inner.must_await_write(ctx)
            && let Some(batch) = self.inner.schedule.alarm.batch()
            && let Some(timer) = batch.timers.pop_front()
        {
            let turn = batch.turn.take();
            if self.inner.is_over() {
                return;
            }
            if !self.inner.journal.is_current(&timer) {
                continue;
            }
            let continues = if self.inner.is_own_timer(&timer) {
                methods += 1;
                !self.inner.life.is_closing() && self.attempt_timer(timer, ctx)
            } else {
                self.run_due(timer, ctx) != Err(AskError::NoProcess)
            };
            if let Some(turn) = turn {
                self.inner.hold(ctx, |_, _| drop(turn));
            }
            if !continues {
                return;
            }
            if methods == METHODS_MAX {
                return self.run_batch_when_stored(ctx);
            }
        }
        if self.inner.must_await_write(ctx) {
            self.inner.await_write(Shell::run_batch);
        } else if !self.inner.is_over() {
            self.end_batch(ctx);
        }
    }

    /// Runs a due reminder, begins an attempt of a step, or posts a timer to another entity.
    fn run_due(
        &mut self,
        DueTimer { name, due_ms, .. }: DueTimer,
        ctx: &mut Context<Self>,
    ) -> Result<(), AskError> {
        let (now_ms, journal) = (self.inner.site.now_ms(), &mut self.inner.journal);
        journal.begin();
        let Some(&StoredWork::Reminder { failures, .. }) = journal.work(&name) else {
            return self.run(ctx, |_, scope| scope.run_action(&name));
        };
        journal.set_reminder(&name, None);
        // The reminder may have ended the previous host.
        let is_suspect = |taken_over_ms| failures > 0 || due_ms <= taken_over_ms;
        if self.inner.site.taken_over_ms().is_some_and(is_suspect)
            && !self.inner.schedule.open_mut().has_name(&name)
        {
            self.count_reminder(name, failures, now_ms, ctx);
            return Ok(());
        }
        self.run_reminder(name, failures, now_ms, ctx)
    }

    /// Carries out the order of an operator, unless the timer has succeeded or was set again.
    pub(crate) fn carry_out(&mut self, order: Order, name: &str, ctx: &mut Context<Self>) {
        if name == RELEASE {
            self.close_if_unused(ctx);
        }
        let (now_ms, journal) = (self.inner.site.now_ms(), &mut self.inner.journal);
        let is_promise = matches!(journal.work(name), Some(StoredWork::Promise { .. }));
        match order {
            Order::Discard if is_promise => self.inner.end_promise(name, None, ctx),
            Order::Retry => journal.hasten(name, now_ms),
            Order::Discard if journal.is_waiting(name, now_ms) => journal.set_work(name, None),
            Order::Discard => {}
        }
        self.inner.end_cancelled_attempts(ctx);
        self.write(ctx);
        self.set_alarm(ctx);
    }

    fn end_batch(&mut self, ctx: &mut Context<Self>) {
        let has_released_posts = self.inner.has_released_posts();
        let Some(batch) = self.inner.schedule.alarm.batch() else { return };
        let calls: Vec<_> = batch.calls.drain(..std::mem::take(&mut batch.earlier_calls)).collect();
        match batch.calls.is_empty() && !has_released_posts {
            true => self.inner.schedule.alarm = Alarm::Off,
            false => ctx.local().run(Shell::begin_batch),
        }
        calls.into_iter().for_each(|call| self.unstash(call, ctx));
        self.set_alarm(ctx);
    }

    /// Runs the method of a timer, unless its [attempt](crate::instance::posts::attempts) must be counted first.
    /// Returns true if the batch can continue now.
    fn attempt_timer(&mut self, mut timer: DueTimer, ctx: &mut Context<Self>) -> bool {
        let inner = &mut self.inner;
        let attempts = inner.journal.counted_attempts(&timer.name);
        match Attempt::after(attempts, timer.is_counted, inner.site.taken_over_ms().is_some()) {
            Attempt::Run if attempts == 0 && inner.is_suspect(timer.due_ms) => {
                let Some(batch) = inner.schedule.alarm.batch() else { return false };
                batch.timers.push_front(timer);
                for timer in batch.timers.iter_mut().take(METHODS_MAX) {
                    if inner.journal.counted_attempts(&timer.name) == 0 {
                        inner.journal.count_attempt(timer);
                    }
                }
                self.run_batch_when_stored(ctx);
                false
            }
            Attempt::CountAlone => {
                ctx.defer_movable(inner.request_turn(ctx), |shell, turn, ctx| {
                    let is_over = shell.inner.is_over();
                    let Some(batch) = shell.inner.schedule.alarm.batch().filter(|_| !is_over)
                    else {
                        return;
                    };
                    shell.inner.journal.count_attempt(&mut timer);
                    batch.timers.push_front(timer);
                    batch.turn = turn.ok();
                    shell.run_batch_when_stored(ctx);
                });
                false
            }
            Attempt::Run => self.deliver_timer(&timer.name, None, ctx),
            Attempt::Fail(error) => self.deliver_timer(&timer.name, Some(&error), ctx),
        }
    }

    /// Removes a timer and runs its method. With a `failure`, it becomes a failed post instead. Returns false if the
    /// entity has lost its lease, and so stores nothing more.
    fn deliver_timer(
        &mut self,
        name: &str,
        failure: Option<&str>,
        ctx: &mut Context<Self>,
    ) -> bool {
        let inner = &mut self.inner;
        let Some(work) = inner.journal.whole_work(name) else { return true };
        let Some(call) = work.call() else { return true };
        let _trace = call.trace.enter();
        // No write begins before the method has returned, and its failure does not undo this.
        inner.journal.set_action(name, None);
        let mut post = inner.new_post(call.message.clone(), call.body.clone(), call.then.clone());
        post.mark =
            Some(Box::new(TimerMark::new(name, inner.journal.record(), inner.journal.length())));
        inner.handler.set_origin(Some(Origin::Timer(Box::new(post))));
        if let Some(error) = failure {
            inner.record_failure(error, ctx);
        } else {
            let handled = self.handle_stored(&call.message, &call.body, ctx);
            let has_run = self.inner.handler.take_origin().is_none();
            let Err(error) = handled else { return has_run };
            self.inner.postpone_unreadable((name, work), &error, ctx);
        }
        self.write(ctx);
        true
    }
}
