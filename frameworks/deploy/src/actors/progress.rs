//! Carries out the change of one app of a program: waits for it, explains a failure, and undoes it.

use std::time::Duration;

use anyhow::Result;
use api::explain::{ExplainQuery, Explanation};
use api::master::Explain;
use client::STDERR;
use libproc::env::Instant;
use sdk::FailedTask;
use services::app::App;
use services::path::PathId;
use services::protocol::{Deployments, Revert, Show, Undo};
use services::scheduler::{Deployed, Failure};
use services::view::AppView;
use small_code::SortedSet;

use super::program::Program;
use super::rollout::{BEHIND_TASKS, FAILURES, Rollout, Setback, waits_for_turn};
use super::room::{self, Part};
use super::site::Site;

/// Interval at which an app is checked.
const LOOK: Duration = Duration::from_millis(100);
/// Time after which it is printed what an app waits for.
const PATIENCE: Duration = Duration::from_secs(10);
/// Interval at which the progress of the check of stored entities is read and printed, and the timeout for reading it.
const CHECKED: (Duration, Duration) = (Duration::from_secs(5), Duration::from_secs(1));
/// Field in the log of a host with the number of entities and posts that it has checked.
const CHECKED_FIELD: &str = "checked=";
/// Maximum time to wait for the end of a rollback.
const ROLLBACK: Duration = Duration::from_secs(60);
/// Bytes to read from the end of a failed host's standard error. Enough for a backtrace.
const TAIL: u32 = 32 << 10;
/// Prefix of the lines that the agent writes to the standard error of a task before it starts.
const FETCHER: &str = "fetcher: ";
/// Printed when a change begins to wait for a later one.
const REPLACED: &str = "a later change has replaced this one, and may return to it if it fails; \
                        waiting for its outcome";

/// A change that has not succeeded.
pub(super) struct Failed {
    /// The reason, as complete sentences.
    pub(super) text: String,
    /// True if a later change has replaced this one, which must not be undone.
    pub(super) is_superseded: bool,
    /// The last view of the app.
    view: AppView,
    change: Deployed,
}

impl Site<'_> {
    /// Waits until all instances of a changed app are ready. Returns its last view. Reports how much of the store
    /// new hosts have checked, if there is a new `program`.
    pub(super) async fn follow(
        &self,
        part: Part,
        definition: &App,
        change: Deployed,
        program: Option<&dyn Program>,
    ) -> Result<Result<AppView, Box<Failed>>> {
        let (since, mut rollout) = (Instant::now(), Rollout::new(change, definition.clone()));
        let app = &definition.id;
        let (mut printed, mut has_named_tasks) = (SortedSet::new(), false);
        let (mut next_reading, mut checked) = (CHECKED.0, 0);
        loop {
            let view = self.services.ask_patiently(Show { app: app.clone() }).await?;
            let waiting = self.waiting(app).await;
            if waiting.iter().any(waits_for_turn)
                && since.elapsed() > CHECKED.0
                && !std::mem::replace(&mut has_named_tasks, true)
            {
                let minutes = BEHIND_TASKS.as_secs() / 60;
                let what = match waiting.iter().any(Explanation::waits_for_own_tasks) {
                    true => format!(
                        "the room of a task of the program. `tepui explain {app}` names the tasks, and `tepui kill` \
                         ends their attempts"
                    ),
                    false => format!("other tasks to end: see `tepui explain {app}`"),
                };
                self.here.note(&format!("{app}: waits up to {minutes} minutes for {what}"));
                self.suggest_stopping_first(part, &view);
            }
            if let Some(program) = program
                && part == Part::Host
                && since.elapsed() >= next_reading
            {
                next_reading = since.elapsed() + CHECKED.0;
                let reading = Box::pin(self.checked(program, &view, checked > 0));
                if let Ok(Some(read)) = tokio::time::timeout(CHECKED.1, reading).await
                    && read > checked
                {
                    checked = read;
                    rollout.advanced(since.elapsed());
                    self.here
                        .note(&format!("{app}: {checked} stored entities and posts are checked"));
                }
            }
            match rollout.look(&view, &waiting, since.elapsed()) {
                Some(Ok(())) => return Ok(Ok(view)),
                Some(Err(setback)) => {
                    return Ok(Err(Box::new(Failed {
                        text: self.describe(part, &view, &setback).await,
                        is_superseded: setback == Setback::Superseded,
                        view,
                        change,
                    })));
                }
                None => {}
            }
            if rollout.is_replaced() && printed.insert(REPLACED.to_owned()) {
                self.here.note(&format!("{app}: {REPLACED}"));
            }
            // Failures are reported at the end, and their text changes with each second until the next attempt.
            if since.elapsed() > PATIENCE
                && view.failure.as_ref().is_none_or(|it| it.at_ms < change.version.0)
            {
                for wait in view
                    .waits
                    .iter()
                    .filter(|wait| printed.insert(wait.replace(char::is_numeric, "")))
                {
                    self.here.note(&format!("{app}: {wait}"));
                }
            }
            tokio::time::sleep(LOOK).await;
        }
    }

    /// Returns the number of entities and posts that new hosts have checked. `None`: it is unknown, or the check has
    /// ended before any progress `was_shown`.
    async fn checked(&self, program: &dyn Program, view: &AppView, was_shown: bool) -> Option<u64> {
        if let Some(progress) = program.checked(&view.config.to_string()).await {
            return (was_shown || !progress.is_complete).then_some(progress.read);
        }
        // This machine may have no access to the database.
        let mut starting =
            view.tasks.iter().filter(|task| !task.ready && task.started_ms.is_some());
        let task_id = starting.find(|task| task.config == view.config)?.id.parse().ok()?;
        let found = self.master.task(&self.services.framework().await?, &task_id).await.ok()??;
        let tail = self.master.sandbox_of(&found).ok()?.tail(STDERR, TAIL).await.ok()?;
        let log = String::from_utf8_lossy(&tail);
        log.split_whitespace()
            .rev()
            .find_map(|field| field.strip_prefix(CHECKED_FIELD)?.parse().ok())
    }

    /// Asks the master why instances of an app wait for resources. Empty if none does, or the master does not answer.
    async fn waiting(&self, app: &PathId) -> Vec<Explanation> {
        let query = ExplainQuery {
            name: Some(format!("app {app}")),
            framework_id: self.services.framework().await,
            ..ExplainQuery::default()
        };
        let answer = self.master.ask(Explain { query }).await;
        answer.ok().and_then(Result::ok).unwrap_or_default()
    }

    /// Names the option with which an upgrade needs no room for an additional host.
    fn suggest_stopping_first(&self, part: Part, view: &AppView) {
        if part == Part::Host && view.tasks.len() >= view.app.instances as usize {
            self.here.note(&format!(
                "{}: with --stop-first, each new host can use the room of an old one",
                view.app.id
            ));
        }
    }

    async fn describe(&self, part: Part, view: &AppView, setback: &Setback) -> String {
        let app = &view.app.id;
        match setback {
            Setback::Fails(failure) => {
                let reason = self.last_words(failure).await;
                let reason = reason.as_deref().unwrap_or(&failure.message).trim_end_matches('.');
                let what = match part {
                    Part::Host => "the new version",
                    Part::Replica => "a replica of the store",
                };
                format!("{what} failed {FAILURES} times: {reason}.")
            }
            Setback::Excluded(reason) => format!("{reason}."),
            Setback::NoRoom(explanation) => {
                let siblings = view
                    .tasks
                    .iter()
                    .filter(|task| part == Part::Replica || task.config == view.config);
                let taken: Vec<&str> = siblings.map(|task| task.agent_id.as_str()).collect();
                let agents = self.master.agents().await.unwrap_or_default();
                self.here.note(&format!("{explanation}\n"));
                self.suggest_stopping_first(part, view);
                let advice = room::advice(part, &view.app, self.role, &agents, &taken);
                format!("{}.", advice.unwrap_or_else(|| format!("no agent has room for {app}")))
            }
            Setback::Stalled(time) => {
                let (seconds, waits) = (time.as_secs(), view.waits.join("; "));
                format!("{app} has made no progress for {seconds} s: {waits}.")
            }
            Setback::Superseded => {
                format!(
                    "another change of {app} has replaced this one: see `tepui services show {app}`, and repeat the \
                     command if you still need it."
                )
            }
        }
    }

    /// Returns the reason that a failed task has printed. `None`: it has not exited by itself, or its output cannot be
    /// read. The scheduler only adds this line to its message some time after the failure.
    async fn last_words(&self, failure: &Failure) -> Option<String> {
        let framework_id = self.services.framework().await?;
        let task_id = failure.task_id.parse().ok()?;
        let found = self.master.task(&framework_id, &task_id).await.ok()??;
        let update = found.task.statuses.last().filter(|it| it.exit_code.is_some())?.clone();
        let sandbox = self.master.sandbox_of(&found).ok()?;
        let tail = sandbox.tail(STDERR, TAIL).await.ok()?;
        let tail = String::from_utf8_lossy(&tail);
        let own = tail.lines().filter(|line| !line.starts_with(FETCHER));
        let stderr = Some(own.collect::<Vec<_>>().join("\n"));
        FailedTask { update, stderr }.last_line()
    }

    /// Returns an app to the definition that was in service before a change. Returns its view afterwards.
    pub(super) async fn roll_back(&self, failed: &Failed) -> Result<AppView> {
        let (view, change) = (&failed.view, failed.change);
        let app = view.app.id.clone();
        let back = if view.config >= change.version {
            // Unlike `Undo`, this skips the definitions of earlier changes that were interrupted.
            let (app, from) = (app.clone(), view.version);
            self.services.ask(Revert { app, from }).await?
        } else if view.deployment == Some(change.id) {
            Some(self.services.ask(Undo { id: change.id }).await?) // only the number of instances has changed
        } else {
            None
        };
        if let Some(back) = back {
            self.await_end(back, ROLLBACK).await?;
        }
        Ok(self.services.ask_patiently(Show { app }).await?)
    }

    /// Waits until the deployment of a change has ended. Returns false if that takes longer than `within`.
    pub(super) async fn await_end(&self, change: Deployed, within: Duration) -> Result<bool> {
        let since = Instant::now();
        while since.elapsed() < within {
            let open = self.services.ask_patiently(Deployments {}).await?;
            if open.iter().all(|deployment| deployment.id != change.id) {
                return Ok(true);
            }
            tokio::time::sleep(LOOK).await;
        }
        Ok(false)
    }
}
