//! Asks the master for the secrets of a task, before its files are fetched.

use std::fs::File;
use std::io::Write as _;
use std::path::Path;
use std::time::Duration;

use api::master::{FetchSecrets, NoSecrets};
use api::secrets::{Recipient, Sealed, SecretValues};
use libproc::{AskError, Context};

use crate::agent::Agent;
use crate::helper::{JobId, Purpose};

/// Time limit for the answer of the master.
const ANSWER: Duration = Duration::from_secs(10);
/// Pause before the master is asked again, because it does not answer or does not know the agent yet.
const RETRY: Duration = Duration::from_secs(1);

impl Agent {
    /// Asks the master for the secrets of a job, until it answers or the job ends.
    pub(super) fn ask_for_secrets(&mut self, id: JobId, ctx: &mut Context<Self>) {
        let Some(request) = self.secrets_request(&id) else {
            return; // the task was killed
        };
        let recipient = match Recipient::new() {
            Ok(recipient) => recipient,
            Err(error) => return self.fetch_failed(&id, error.to_string(), ctx),
        };
        let request = FetchSecrets { public_key: recipient.public_key().to_vec(), ..request };
        let asked = ctx.ask_within(&self.options.master.clone(), request, ANSWER);
        ctx.defer(asked, move |agent, answer, ctx| {
            agent.secrets_answered(id, recipient, answer, ctx);
        });
    }

    /// Returns the request for the secrets of a job, without a key.
    fn secrets_request(&mut self, id: &JobId) -> Option<FetchSecrets> {
        let agent_id = self.info.id.clone()?;
        let container = self.state.container(&id.container_id)?;
        let job = container.activity.fetches.get(&id.number)?;
        let task_id = self.task_of_job(id)?;
        Some(FetchSecrets {
            agent_id,
            framework_id: container.framework_id.clone(),
            task_id,
            names: job.secrets.iter().cloned().collect(),
            public_key: Vec::new(),
        })
    }

    fn secrets_answered(
        &mut self,
        id: JobId,
        recipient: Recipient,
        answer: Result<Result<Sealed, NoSecrets>, AskError>,
        ctx: &mut Context<Self>,
    ) {
        let failed = match answer {
            Ok(Ok(sealed)) => match sealed.into_values(recipient) {
                Ok(values) => return self.secrets_arrived(&id, values, ctx),
                Err(error) => error.to_string(),
            },
            Ok(Err(NoSecrets::Refused(why))) => why,
            Ok(Err(NoSecrets::NotYet)) | Err(_) => {
                tracing::debug!(container = %id.container_id, "the master has not sent the secrets yet");
                ctx.after(RETRY, move |agent, ctx| agent.ask_for_secrets(id, ctx));
                return;
            }
        };
        let activity = self.state.activity(&id.container_id);
        let job = activity.and_then(|activity| activity.fetches.get(&id.number));
        if let Some(job) = job.filter(|job| job.purpose == Purpose::Launch) {
            explain_in_output(&job.place.sandbox, "secrets", &failed);
        }
        self.fetch_failed(&id, failed, ctx);
    }

    /// Stores the secrets of a job until its process starts, and fetches its files.
    fn secrets_arrived(&mut self, id: &JobId, values: SecretValues, ctx: &mut Context<Self>) {
        let activity = self.state.activity(&id.container_id);
        let Some(job) = activity.and_then(|activity| activity.fetches.get_mut(&id.number)) else {
            return; // the task was killed
        };
        job.secrets.clear();
        let (purpose, has_files) = (job.purpose, !job.is_empty());
        match purpose {
            Purpose::Launch => {
                let activity = self.state.activity(&id.container_id);
                if let Some(prepared) = activity.and_then(|activity| activity.launch.as_mut()) {
                    prepared.secrets = values;
                }
            }
            Purpose::HandOver(batch) => {
                let tasks = self.state.tasks_of_batch(&id.container_id, batch);
                if let Some(activity) = self.state.activity(&id.container_id) {
                    activity.secrets.insert(tasks, &values);
                }
            }
        }
        match has_files {
            true => self.continue_fetch(id.clone(), ctx),
            false => self.all_fetched(id, ctx),
        }
    }
}

/// Writes to the output of a task why it cannot start, as the fetcher does.
pub(super) fn explain_in_output(sandbox: &Path, who: &str, why: &str) {
    for (name, text) in [("stdout", String::new()), ("stderr", format!("{who}: {why}\n"))] {
        // No process has used the sandbox yet. `create_new` never follows a link.
        let file = File::create_new(sandbox.join(name));
        // The status of the task has the reason, too.
        let _ = file.and_then(|mut file| file.write_all(text.as_bytes()));
    }
}
