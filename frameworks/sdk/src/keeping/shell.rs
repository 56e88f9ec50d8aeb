//! Executes the commits of the keeper, and the effects that have waited for them.

use std::time::Duration;

use libproc::prelude::*;
use state::{Encoded, State, StorageError};

use super::{FRAMEWORK_ID, Keeper, Kept, RestoreError, Restored, of_author, restore};
use crate::calls::Call;
use crate::error::Error;
use crate::framework::{Event, Framework};
use crate::process::SchedulerProcess;
use crate::session::{Input, Output, ToMaster};

/// Pause before a failed commit is repeated.
const AGAIN: Duration = Duration::from_millis(250);

/// Interval at which answers are looked after while a commit is under way.
const LOOK: Duration = Duration::from_millis(500);

/// The state of a framework, and effects that wait for it.
pub(crate) struct Keeping {
    state: State,
    pub(crate) keeper: Keeper<Effect>,
    framework_id: Option<types::FrameworkId>,
    /// True while a timer looks after answers that wait for a commit.
    watched: bool,
}

/// Something that others notice.
#[expect(
    clippy::large_enum_variant,
    reason = "answers are rare, and a box would need an allocation for each message"
)]
pub(crate) enum Effect {
    /// An output of the session.
    Output(Output),
    /// An answer to a request from outside that has stored something.
    Answer(Box<dyn FnOnce() + Send>),
    /// An answer to a request from outside that has only read.
    Reading(Box<dyn FnOnce() + Send>),
}

impl<F: Framework + ?Sized> SchedulerProcess<F> {
    /// Starts the framework, after restoring its state if there is one.
    pub(crate) fn begin(&mut self, state: Option<State>, ctx: &mut Context<Self>) {
        self.calls.set_node(ctx.node().clone());
        let Some(state) = state else {
            return self.restore_framework(Kept::default(), ctx);
        };
        ctx.defer(restore(state.clone()), |this, restored, ctx| {
            match restored {
                Ok(restored) => this.restored(state, restored, ctx),
                Err(error) => this.end_with(Error::Restore(error), ctx),
            };
        });
    }

    fn restored(&mut self, state: State, restored: Restored, ctx: &mut Context<Self>) {
        if let Some(id) = &restored.framework_id {
            tracing::info!(framework = %id, "framework resubscribes");
        }
        self.session.restored(restored.framework_id.clone());
        let keeper = Keeper::new(restored.life, restored.variables);
        self.keeping =
            Some(Keeping { state, keeper, framework_id: restored.framework_id, watched: false });
        self.calls.set_resumable(true);
        self.restore_framework(restored.kept, ctx);
    }

    /// Passes the stored values to the framework, and starts the session.
    fn restore_framework(&mut self, kept: Kept, ctx: &mut Context<Self>) {
        let mut understood = Ok(());
        self.visit(|framework, calls| understood = framework.on_restored(kept, calls), ctx);
        match understood {
            Ok(()) => {
                self.run(Input::Start, ctx);
                self.await_visit(ctx); // clients wait until the state is restored
            }
            Err(error) => self.end_with(Error::Restore(RestoreError::State(error)), ctx),
        }
    }

    /// Stores the id of the framework.
    pub(crate) fn keep_id(&mut self, event: &Event) {
        let (Some(keeping), Event::Subscribed(subscribed)) = (&mut self.keeping, event) else {
            return;
        };
        let id = &subscribed.framework_id;
        if keeping.framework_id.as_ref() != Some(id) {
            if let Some(before) = &keeping.framework_id {
                tracing::warn!(
                    %before, framework = %id,
                    "the cluster has removed the framework and its tasks: it goes on under another \
                     id with what it kept, and hears what became of each task"
                );
            }
            keeping.framework_id = Some(id.clone());
            let value = Encoded::of(FRAMEWORK_ID, id).expect("an id serializes as text");
            keeping.keeper.change(FRAMEWORK_ID.to_owned(), Some(value));
        }
    }

    /// Handles calls that store something. Returns all others.
    pub(crate) fn keep(&mut self, call: Call) -> Option<Call> {
        let (name, value) = match call {
            Call::Store { name, value } => (name, Some(value)),
            Call::Expunge { name } => (name, None),
            other => return Some(other),
        };
        if let Some(keeping) = &mut self.keeping {
            keeping.keeper.change(of_author(&name), value);
        }
        None
    }

    /// Answers a request from outside when everything before it is kept. One that has stored nothing is also answered
    /// while the disk takes no changes.
    pub(crate) fn answer(&mut self, answer: Box<dyn FnOnce() + Send>, ctx: &mut Context<Self>) {
        let has_stored = |keeping: &Keeping| keeping.keeper.has_stored();
        if self.keeping.as_ref().is_some_and(has_stored) {
            return self.carry_out(Effect::Answer(answer), ctx);
        }
        self.carry_out(Effect::Reading(answer), ctx);
        self.answer_readers();
    }

    /// Answers requests that have only read, if the disk takes no changes.
    fn answer_readers(&mut self) {
        let Some(keeping) = &mut self.keeping else {
            return;
        };
        if keeping.state.trouble().is_none() {
            return;
        }
        let reads = |effect: &Effect| matches!(effect, Effect::Reading(_));
        for effect in keeping.keeper.release(reads) {
            if let Effect::Reading(answer) = effect {
                answer();
            }
        }
    }

    /// Looks after requests that wait for a commit, until there is none under way.
    fn watch_commits(&mut self, ctx: &mut Context<Self>) {
        let Some(keeping) = &mut self.keeping else {
            return;
        };
        if std::mem::replace(&mut keeping.watched, true) {
            return;
        }
        ctx.after(LOOK, |this, ctx| {
            this.answer_readers();
            let Some(keeping) = &mut this.keeping else {
                return;
            };
            keeping.watched = false;
            if keeping.keeper.is_committing() {
                this.watch_commits(ctx);
            }
        });
    }

    /// Carries out an effect, now or when everything before it is kept.
    pub(crate) fn carry_out(&mut self, effect: Effect, ctx: &mut Context<Self>) {
        // An instance that was superseded must not create a framework: it could not store the id, so nothing would end
        // that framework. A commit fails for such an instance, and the subscription waits for it.
        if let Effect::Output(Output::Tell(ToMaster::Subscribe(info, _))) = &effect
            && info.id.is_none()
            && let Some(Keeping { keeper, framework_id: Some(former), .. }) = &mut self.keeping
        {
            let value = Encoded::of(FRAMEWORK_ID, &*former).expect("an id serializes as text");
            keeper.change(FRAMEWORK_ID.to_owned(), Some(value));
        }
        let passed = match &mut self.keeping {
            Some(keeping) => keeping.keeper.pass(effect),
            None => Some(effect),
        };
        if let Some(effect) = passed {
            self.perform(effect, ctx);
        }
    }

    fn perform(&mut self, effect: Effect, ctx: &mut Context<Self>) {
        match effect {
            Effect::Output(output) => self.send(output, ctx),
            Effect::Answer(answer) | Effect::Reading(answer) => answer(),
        }
    }

    /// Commits the changes of the finished turn, unless a commit is running.
    pub(crate) fn turn_over(&mut self, ctx: &mut Context<Self>) {
        let Some(keeping) = &mut self.keeping else {
            return;
        };
        keeping.keeper.next_turn();
        let transaction = match keeping.keeper.commit() {
            Ok(Some(transaction)) => transaction,
            Ok(None) => return,
            Err(error) => return self.end_with(Error::State(error), ctx),
        };
        let (state, life) = (keeping.state.clone(), keeping.keeper.life().clone());
        self.watch_commits(ctx);
        let committed = async move { state.commit_owned(&life, transaction).await };
        ctx.defer(committed, |this, committed, ctx| match committed {
            Ok(true) => this.committed(ctx),
            Ok(false) | Err(state::Error::Storage(StorageError::Superseded)) => {
                this.end_with(Error::Superseded, ctx);
            }
            Err(state::Error::Storage(error @ StorageError::Failed { .. })) => {
                tracing::warn!(error = &error as &dyn std::error::Error, "could not store");
                ctx.after(AGAIN, |this, ctx| {
                    if let Some(keeping) = &mut this.keeping {
                        keeping.keeper.failed();
                    }
                    this.turn_over(ctx);
                });
            }
            // The next instance reads whether the commit succeeded.
            Err(error) => this.end_with(Error::State(error), ctx),
        });
    }

    fn committed(&mut self, ctx: &mut Context<Self>) {
        let Some(keeping) = &mut self.keeping else {
            return;
        };
        for effect in keeping.keeper.committed() {
            self.perform(effect, ctx);
        }
        self.turn_over(ctx);
    }
}
