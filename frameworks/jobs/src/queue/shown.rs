//! Jobs and applications as a client gets them: without the command lines and variables that it may not see.

use api::authority::without_arguments;
use libproc::security::LocalUser;
use sdk::{Calls, Command, HIDDEN};

use super::Queue;
use crate::job::App;
use crate::view::JobView;

/// Returns the user of the jobs of an application, or else its owner if that is a user of this machine.
pub(super) fn owning_user(app: &App) -> Option<&str> {
    let owner = Some(app.owner.as_str()).filter(|owner| LocalUser::named(owner).is_some());
    app.run_as.as_deref().or(owner)
}

impl Queue {
    /// Returns a job for the present client.
    pub(crate) fn shown_job(&self, mut job: JobView, calls: &Calls) -> JobView {
        let spec = &mut job.spec;
        if calls.client_sees_commands(spec.role.as_ref(), self.user_of(job.id)) {
            return job;
        }
        let name = spec.public_name();
        spec.name = Some(without_arguments(&name).unwrap_or(name));
        spec.command = Command::Shell(HIDDEN.to_owned());
        spec.task.env.clear();
        // URLs can contain passwords, and shells and interpreters repeat the command in their errors.
        spec.files.clear();
        spec.uris.clear();
        job.run.iter_mut().for_each(|run| run.stderr = None);
        job
    }

    /// Returns the applications for the present client. They belong to the default role.
    pub(crate) fn seen_apps<'a>(&'a self, calls: &'a Calls) -> impl Iterator<Item = App> {
        let is_seen = calls.client_sees(None);
        self.apps.values().filter(move |_| is_seen).map(|app| {
            let is_plain = app.env.is_empty() && app.files.is_empty();
            if is_plain || calls.client_sees_commands(None, owning_user(app)) {
                return app.clone();
            }
            let env = [(HIDDEN.to_owned(), String::new())].into();
            App { env, files: Vec::new(), ..app.clone() }
        })
    }
}
