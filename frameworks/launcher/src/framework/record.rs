//! A task as a job of the queue: its stored form, the ids of its attempts, and its replies.

use std::sync::Arc;

use durable::tasks::exchange::{Added, key};
use durable::tasks::{Exit, Started, Verdict};
use jobs::ids::{JobId, RunId};
use jobs::job::{Job, Outcome, Run, RunState};
use jobs::queue::{Launch, Origin};
use jobs::spec::Spec;
use sdk::Calls;
use serde::{Deserialize, Serialize};
use types::TaskId;

use super::Place;

pub(super) const PREFIX: &str = "task/";
/// The latest format of a [`Record`].
pub(super) const FORMAT: u32 = 1;
/// Maximum length of the name under which users find a task, in bytes. That of a request can have 1,024.
const TITLE_MAX: usize = 512;

#[derive(Serialize, Deserialize)]
pub(super) struct Record {
    pub(super) added: Arc<Added>,
    pub(super) spec: Arc<Spec>,
    pub(super) run: Run,
}

#[derive(Debug, Clone)]
pub(super) struct OfProgram {
    pub(super) program: Arc<str>,
    pub(super) added: Arc<Added>,
    pub(super) spec: Arc<Spec>,
}

impl Record {
    pub(super) fn new(added: Added, spec: Spec, program: &str, run: Run) -> Record {
        let spec = Spec { name: Some(title(program, &added.entity)), ..spec };
        Record { added: Arc::new(added), spec: Arc::new(spec), run }
    }
}

/// Returns the name under which users find the tasks with a path: `KIND/KEY` or `KIND/KEY/NAME`.
pub(super) fn title(program: &str, path: &str) -> String {
    let mut title = format!("{program}/{}", path.replace(char::is_control, "?"));
    title.truncate(title.floor_char_boundary(TITLE_MAX));
    title
}

/// Returns the name of the variable of a task.
pub(super) fn name(id: &str) -> String {
    [PREFIX, key(id)].concat()
}

/// Returns the key of a task and the number of its attempt, from 0.
pub(super) fn attempt_of(task_id: &TaskId) -> Option<(&str, u32)> {
    let mut parts = task_id.as_str().rsplit('.');
    let attempt = parts.next()?.parse().ok()?;
    Some((parts.next()?, attempt))
}

/// Returns the start of the last attempt of a run. `None`: it has not started.
pub(super) fn started(run: &Run) -> Option<Started> {
    let place = match &run.state {
        RunState::Active(active) => active.started_ms.map(|_| &active.place)?,
        RunState::Over(over) => over.started_ms.and(over.place.as_ref())?,
        RunState::Queued | RunState::Retrying(_) => return None,
    };
    Some(Started::new(place.hostname.clone(), run.attempt + 1))
}

/// Returns the exit of a job, and the sandbox from which its output must still be read.
pub(super) fn end(job: &Job<OfProgram>) -> (Exit, Option<Place>) {
    let Some((run, over)) = job.runs.first().and_then(|run| Some((run, run.over()?))) else {
        return (Exit::lost(), None);
    };
    let verdict = match over.outcome {
        Outcome::Succeeded => Verdict::Succeeded,
        Outcome::Failed | Outcome::Skipped => Verdict::Failed,
        Outcome::TimedOut => Verdict::TimedOut,
        Outcome::Killed => Verdict::Killed,
        Outcome::Lost => Verdict::Lost,
    };
    let mut exit = Exit::new(verdict, over.reason.clone().unwrap_or_default());
    exit.code = over.code;
    exit.hostname = over.place.as_ref().map(|place| place.hostname.clone()).unwrap_or_default();
    let task_id = job.origin.task_id(super::only_run(job.id), run.attempt);
    let kept = job.origin.added.task.options.kept.clone();
    (exit, over.place.clone().map(|agent| Place { agent, task_id, kept }))
}

impl Origin for OfProgram {
    fn task_id(&self, _: RunId, attempt: u32) -> TaskId {
        let id = format!("{}.{}.{attempt}", self.program, key(&self.added.id));
        TaskId::new(id).expect("the name of the program and the key were checked")
    }

    fn request(&self, _: JobId) -> String {
        format!("task {}", self.spec.title())
    }

    fn title(&self, _: RunId, _: &Spec) -> Option<String> {
        Some(title(&self.program, &self.added.path()))
    }

    fn variables(&self, launch: &Launch<'_>) -> Vec<(&'static str, String)> {
        self.added.variables(launch.attempt + 1)
    }

    fn store(&self, _: RunId, run: &Run, calls: &mut Calls) {
        let record =
            Record { added: self.added.clone(), spec: self.spec.clone(), run: run.clone() };
        calls.store_in_format(name(&self.added.id), FORMAT, &record);
    }

    /// The record stays until the program has the result.
    fn expunge(&self, _: JobId, _: u32, _: &mut Calls) {}
}
