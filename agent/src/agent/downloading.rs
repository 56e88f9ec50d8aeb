//! Uploads of tasks. The agent asks the leading master where they are, and downloads them from any master.

use std::time::Duration;

use api::master::FetchUpload;
use api::uploads::{Download, Location, UploadRefusal};
use libproc::env::Instant;
use libproc::{AskError, Context};

use crate::agent::Agent;
use crate::agent::resolving_secrets::explain_in_output;
use crate::fetcher::upload::{UploadError, fetch};
use crate::helper::{JobId, Purpose};

/// Time limit for the answer of the master.
const ANSWER: Duration = Duration::from_secs(10);
/// Pause before the next attempt.
const RETRY: Duration = Duration::from_secs(1);

impl Agent {
    /// Asks the master where the next upload of a job is, until it answers or the job ends. `failing`: since when
    /// downloads have failed. `None`: none has.
    pub(super) fn locate_upload(
        &mut self,
        id: JobId,
        failing: Option<Instant>,
        ctx: &mut Context<Self>,
    ) {
        let Some(request) = self.upload_request(&id) else {
            return self.fetch_failed(&id, "Killed".to_owned(), ctx);
        };
        let asked = ctx.ask_within(&self.options.master.clone(), request, ANSWER);
        ctx.defer(asked, move |agent, answer, ctx| match answer {
            Ok(Ok(location)) => agent.download_upload(id, location, failing, ctx),
            Ok(Err(lost @ UploadRefusal::Lost(_))) => {
                agent.retry_upload(id, &lost.to_string(), failing, ctx);
            }
            Err(AskError::NotAccepted) => {
                let why =
                    "the master has an earlier version, which does not support uploads: upgrade it";
                agent.retry_upload(id, why, failing, ctx);
            }
            // The master does not know the task yet, or another one is being elected.
            Ok(Err(UploadRefusal::Busy)) | Err(_) => {
                ctx.after(RETRY, move |agent, ctx| agent.locate_upload(id, failing, ctx));
            }
            Ok(Err(refusal)) => agent.upload_failed(&id, &refusal.to_string(), ctx),
        });
    }

    fn upload_request(&self, id: &JobId) -> Option<FetchUpload> {
        let container = self.state.container(&id.container_id)?;
        let (upload, _) = container.activity.fetches.get(&id.number)?.download()?;
        Some(FetchUpload {
            agent_id: self.info.id.clone()?,
            framework_id: container.framework_id.clone(),
            task_id: self.task_of_job(id)?,
            digest: upload.digest,
        })
    }

    fn download_upload(
        &mut self,
        id: JobId,
        location: Location,
        failing: Option<Instant>,
        ctx: &mut Context<Self>,
    ) {
        let container = self.state.container(&id.container_id);
        let job = container.and_then(|it| it.activity.fetches.get(&id.number));
        let Some((job, (upload, mut alive))) = job.and_then(|job| Some((job, job.download()?)))
        else {
            return; // the task was killed
        };
        let download = Download::new(ctx.node(), location);
        let fetched = fetch(download, upload, job.place.sandbox.clone());
        let fetched = async move {
            tokio::select! {
                biased;
                _ = alive.changed() => None,
                fetched = fetched => Some(fetched),
            }
        };
        ctx.defer(fetched, move |agent, fetched, ctx| match fetched {
            None => {}
            Some(Ok((file, bytes))) => {
                let activity = agent.state.activity(&id.container_id);
                let Some(job) = activity.and_then(|it| it.fetches.get_mut(&id.number)) else {
                    return;
                };
                let waiting = agent.fetching.upload_arrived(job, (&file, bytes));
                for id in waiting.into_iter().chain([id]) {
                    agent.continue_fetch(id, ctx);
                }
            }
            Some(Err(UploadError::Download(error))) => {
                agent.retry_upload(id, &error.to_string(), failing, ctx);
            }
            Some(Err(error)) => agent.upload_failed(&id, &error.to_string(), ctx),
        });
    }

    /// Tries again for as long as a download may stall: masters restart, and repair their files.
    fn retry_upload(
        &mut self,
        id: JobId,
        why: &str,
        failing: Option<Instant>,
        ctx: &mut Context<Self>,
    ) {
        let since = failing.unwrap_or_else(Instant::now);
        if since.elapsed() >= self.options.fetcher.ways().stall {
            return self.upload_failed(&id, why, ctx);
        }
        if failing.is_none() {
            tracing::warn!(container = %id.container_id, why, "could not fetch an upload, retrying");
        }
        ctx.after(RETRY, move |agent, ctx| agent.locate_upload(id, Some(since), ctx));
    }

    fn upload_failed(&mut self, id: &JobId, why: &str, ctx: &mut Context<Self>) {
        let container_id = &id.container_id;
        let container = self.state.container(container_id);
        let job = container.and_then(|it| it.activity.fetches.get(&id.number));
        if let Some(job) = job.filter(|job| job.purpose == Purpose::Launch) {
            explain_in_output(&job.place.sandbox, crate::fetcher::WHO, why);
        }
        let text = format!("Failed to fetch all URIs for container '{container_id}': {why}");
        self.fetch_failed(id, text, ctx);
    }
}
