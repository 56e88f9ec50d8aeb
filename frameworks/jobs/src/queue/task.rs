//! Tasks of the runs.

use sdk::{Task, TaskSpec};
use types::{Offer, Resources};

use super::{Launch, Origin, Queue};
use crate::ids::RunId;
use crate::job::App;
use crate::spec::{Spec, extracted};

impl<O: Origin> Queue<O> {
    /// Returns the task of the next attempt at a run.
    pub(super) fn task(
        &self,
        id: RunId,
        spec: &Spec,
        used: &Resources,
        offer: &Offer,
    ) -> Option<Task> {
        let (attempt, origin) = (self.run(id)?.attempt, &self.jobs.get(&id.job)?.origin);
        let task_id = origin.task_id(id, attempt);
        let launch = Launch { run: id, spec, attempt, task_id: &task_id, offer };
        let variables = origin.variables(&launch);
        let app = self.apps.get(&spec.app);
        let files = app.into_iter().flat_map(|app| &app.files);
        let files = files.map(|file| extracted(file));
        let files: Vec<_> = files.chain(spec.all_files()).collect();
        let in_app = app.map(|app| task_in_app(&spec.task, app));
        let described = in_app.as_ref().unwrap_or(&spec.task);
        let redirected = spec.redirected(&spec.command, id, attempt);
        let task = described.task(redirected.as_ref().unwrap_or(&spec.command), &files, used);
        let task = task.id(task_id).name(spec.title());
        let variables = variables.into_iter();
        Some(variables.fold(task, |task, (name, value)| task.env(name, value)))
    }
}

/// Adds the variables and the user of an application where a job sets none.
fn task_in_app(task: &TaskSpec, app: &App) -> TaskSpec {
    let mut task = task.clone();
    let own = std::mem::replace(&mut task.env, app.env.clone());
    task.env.extend(own);
    task.run_as = task.run_as.or_else(|| app.run_as.clone());
    task
}
