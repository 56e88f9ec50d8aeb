//! Turns the start, the statuses and the end of a [task](crate::forms::task) into calls of methods. They run like due
//! timers, so cancelling the task still wins.

use libproc::prelude::*;

use crate::forms::kept::Note;
use crate::forms::post::Continuation;
use crate::forms::task::{STOPPED, stopped_id};
use crate::forms::timer_action::{Task, TimerAction};
use crate::forms::timing::Delay;
use crate::forms::work::{StoredWork, name};
use crate::instance::entity::Entity;
use crate::instance::shell::{Inner, Shell};
use crate::routing::protocol::{BegunAttempt, ReportStatus, ReportTask};

impl<A: Entity> Inner<A> {
    /// Passes a result to a method. One of this entity becomes the timer `name`, which is due at `due_ms`.
    pub(crate) fn deliver_result(
        &mut self,
        (name, due_ms): (&str, u64),
        then: Continuation,
        result: &[u8],
    ) {
        if !self.is_own_method(then.kind, &then.key) {
            return self.send_reply(&then, result);
        }
        let body = then.body_with(result);
        let timer = TimerAction::new(
            Task::Post { kind: then.kind, key: then.key },
            then.message,
            body,
            None,
        );
        self.journal.set_action(name, Some((timer.traced(), Delay::new(due_ms, 0))));
    }

    /// Marks the task with this stored name as stopped. No effect on other work.
    pub(crate) fn stop_task(&mut self, name: &str) {
        let mut task = self.journal.whole_work(name);
        if let Some(StoredWork::Task { id, .. }) = &mut task
            && !id.starts_with(STOPPED)
        {
            *id = stopped_id(id);
            self.journal.change_work(name, task);
        }
    }

    fn name_of_task(&self, id: &str) -> Option<String> {
        let found =
            self.journal.work_by_id(id).or_else(|| self.journal.work_by_id(&stopped_id(id)));
        found.map(|(name, _)| name.clone())
    }

    /// Returns false if the report is late.
    fn note_status(&mut self, ReportStatus { id, status, time_ms, .. }: ReportStatus) -> bool {
        let Some(name) = self.name_of_task(&id) else { return true };
        let mut task = self.journal.whole_work(&name);
        let Some(StoredWork::Task { watch: Some(watch), call, .. }) = &mut task else {
            return true;
        };
        let _trace = call.trace.enter();
        if watch.is_late(time_ms) {
            return false;
        }
        if watch.record(&status, time_ms) {
            let now_ms = self.site.now_ms();
            self.deliver_result((&name::of_status(&name), now_ms), watch.receiver.clone(), &status);
        }
        self.journal.change_work(&name, task);
        true
    }

    fn note_task(&mut self, ReportTask { id, begun, exit, files, .. }: ReportTask) {
        let Some(name) = self.name_of_task(&id) else { return };
        let mut task = self.journal.whole_work(&name);
        let Some(StoredWork::Task { since, attempt, on_start, call, .. }) = &mut task else {
            return;
        };
        let _trace = call.trace.enter();
        let begun = begun.filter(|begun| begun.number > self.journal.attempts_of(&name));
        let (now_ms, on_start, then) = (self.site.now_ms(), on_start.clone(), call.then.clone());
        if exit.is_some() {
            self.journal.set_action(&name, None);
            files.into_iter().for_each(|address| self.journal.note_file(&Note::Kept(address)));
        } else if let Some(begun) = &begun {
            *attempt = Some((begun.number, begun.hostname.clone()));
            *since = self.journal.new_untimed(now_ms);
            self.journal.change_work(&name, task);
        }
        if let Some((then, BegunAttempt { reply, .. })) = on_start.zip(begun) {
            self.deliver_result((&name::of_announcement(&name), now_ms), *then, &reply);
        }
        if let Some((then, exit)) = then.zip(exit) {
            self.deliver_result((&name, now_ms), then, &exit);
        }
    }
}

impl<A: Entity> Shell<A> {
    /// Answers when the status is stored. A repeated status calls no method.
    pub(crate) fn report_status(
        &mut self,
        report: ReportStatus,
        answer: Answer<bool>,
        ctx: &mut Context<Self>,
    ) {
        // An error means that the entity stops.
        let _ = self.enter(ctx, |_, scope| {
            let is_current = scope.inner.note_status(report);
            scope.inner.hold(scope.ctx, move |_, _| answer.send(is_current));
        });
    }

    /// Answers when the report is stored. A repeated one, or one about a cancelled task, changes nothing.
    pub(crate) fn report_task(
        &mut self,
        report: ReportTask,
        answer: Answer<()>,
        ctx: &mut Context<Self>,
    ) {
        // An error means that the entity stops.
        let _ = self.enter(ctx, |_, scope| {
            scope.inner.note_task(report);
            scope.inner.hold(scope.ctx, |_, _| answer.send(()));
        });
    }
}
