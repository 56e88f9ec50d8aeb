//! Reconciliation: frameworks request the states of their tasks.
//!
//! Answers are sent in portions. Those to a framework with 100,000 tasks would otherwise keep the master from other
//! work, and overflow the event stream of the scheduler.

use std::time::Duration;
use std::vec;

use api::master::{Reconcile, ReconcileTask};
use libproc::env::unix_ms;
use libproc::prelude::*;
use types::{FrameworkId, TaskId};

use crate::process::MasterProcess;
use crate::tasks::reconcile::{self, Answer, Doubts};

/// Maximum number of tasks that are answered at once.
const PORTION: usize = 1_000;
/// Pause before the next ones, in which the scheduler processes the answers.
const PAUSE: Duration = Duration::from_millis(10);

/// Tasks that are not answered yet.
struct Questions {
    framework_id: FrameworkId,
    /// Subscription in which the framework has sent the request. Answers to an earlier one are dropped.
    session: u64,
    /// True if the framework has named no tasks, but requests the states of all.
    all: bool,
    tasks: vec::IntoIter<ReconcileTask>,
}

impl MasterProcess {
    pub(crate) fn reconcile(
        &mut self,
        message: Reconcile,
        caller: Option<&Upid>,
        ctx: &mut Context<Self>,
    ) {
        let Reconcile { framework_id, tasks } = message;
        let framework = self.authorize_framework(&framework_id, "Reconcile", caller, ctx);
        let Some(session) = framework.map(|framework| framework.session) else {
            return;
        };
        if !tasks.is_empty() {
            let questions =
                Questions { framework_id, session, all: false, tasks: tasks.into_iter() };
            return self.answer_next(questions, ctx);
        }
        match self.reconciling.get_mut(&framework_id) {
            Some(again) => *again = true, // once the answers to the last request are sent
            None => self.reconcile_all(framework_id, ctx),
        }
    }

    /// Sends the states of all tasks of a framework.
    fn reconcile_all(&mut self, id: FrameworkId, ctx: &mut Context<Self>) {
        let Some(framework) = self.cluster.framework(&id) else {
            return;
        };
        let tasks = framework
            .tasks()
            .map(|entry| ReconcileTask { task_id: entry.task.task_id.clone(), agent_id: None });
        let questions = Questions {
            framework_id: id.clone(),
            session: framework.session,
            all: true,
            tasks: tasks.collect::<Vec<_>>().into_iter(),
        };
        self.reconciling.insert(id, false);
        self.answer_next(questions, ctx);
    }

    /// Answers the next tasks, and schedules the rest.
    fn answer_next(&mut self, mut questions: Questions, ctx: &mut Context<Self>) {
        let id = questions.framework_id.clone();
        let framework = self.cluster.framework(&id);
        let framework = framework.filter(|it| it.session == questions.session && it.is_active());
        if let Some(pid) = framework.and_then(|framework| framework.pid.as_ref()) {
            let has_room = self.streams.has_room(pid.upid());
            let count = if has_room { PORTION } else { 0 };
            let mut repeat = false;
            for asked in questions.tasks.by_ref().take(count) {
                repeat |= if questions.all {
                    self.tell_latest(&id, &asked.task_id, ctx)
                } else {
                    self.reconcile_one(&id, &asked, ctx)
                };
            }
            if repeat {
                self.repeat_updates_again(&id, ctx);
            }
            if questions.tasks.len() > 0 {
                ctx.after(PAUSE, move |this, ctx| this.answer_next(questions, ctx));
                return;
            }
        }
        if questions.all && self.reconciling.remove(&id) == Some(true) {
            self.reconcile_all(id, ctx);
        }
    }

    /// Sends the state of a task, if it still exists. Returns true if the answer is an update that the agent has to
    /// repeat.
    fn tell_latest(&self, id: &FrameworkId, task_id: &TaskId, ctx: &Context<Self>) -> bool {
        let framework = self.cluster.framework(id);
        let task = framework.and_then(|framework| framework.task(task_id));
        match task.map(|task| reconcile::latest(task, unix_ms())) {
            Some(Answer::Known(status)) => self.update(id, *status, ctx),
            Some(Answer::Update) => return true,
            Some(Answer::Later) | None => {}
        }
        false
    }

    /// Sends the state of a task to its framework, now or when its agent has reregistered. Returns true if the answer
    /// is an update that the agent has to repeat.
    pub(crate) fn reconcile_one(
        &mut self,
        id: &FrameworkId,
        asked: &ReconcileTask,
        ctx: &Context<Self>,
    ) -> bool {
        let Some(framework) = self.cluster.framework(id) else {
            return false;
        };
        let doubts =
            Doubts { transitions: &self.transitions, ids: &self.ids, learning: self.is_learning() };
        let answer = reconcile::one(&self.cluster, framework, asked, &doubts, unix_ms());
        let is_update = answer == Answer::Update;
        if let Answer::Known(status) = answer {
            self.update(id, *status, ctx);
            return false;
        }
        let known = framework.task(&asked.task_id).map(|task| &task.agent_id);
        let agent_id = known.or(asked.agent_id.as_ref()).cloned();
        self.answer_later(id, &asked.task_id, agent_id);
        is_update
    }
}
