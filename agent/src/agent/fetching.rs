//! Fetching of files for tasks. A separate process downloads them into the sandbox before the
//! executor is launched or receives its tasks.
//!
//! Files that several tasks may use go through the cache: one task fetches them while the others
//! wait, and the agent links them into each sandbox.

use std::collections::BTreeSet;

use api::agent::TaskOf;
use containers::ProcessPlacement;
use images::built::Unpacked;
use libproc::Context;
use small_code::{Collect as _, SortedSet};
use types::{ContainerId, ExecutorKind, Reason, TaskId, TaskInfo, TaskState, UploadDigest, Uri};

use crate::agent::Agent;
use crate::agent_state::{Executor, Phase, Released};
use crate::fetcher::jobs::{FetchJob, UploadStep};
use crate::fetcher::{FetchStep, Request, WHO};
use crate::helper::{Helper, JobId, Purpose};
use crate::launcher::{Destroy, ExitStatus, Io, LaunchRequest, What};
use crate::life::Input;
use crate::sandbox::Sandbox;
use crate::secrets::names;

/// Returns the files that an executor needs before it can start: those of its own command, and of
/// its first task or group.
pub(crate) fn wanted(executor: &Executor, first: &TaskInfo) -> Vec<Uri> {
    if let Some(command) = &executor.info.command {
        return command.uris.clone();
    }
    match executor.info.kind {
        ExecutorKind::Default => {
            let groups = executor.queued.iter().flat_map(|(_, batch)| batch.tasks());
            uris(groups)
        }
        ExecutorKind::Command | ExecutorKind::Custom => uris([first]),
    }
}

/// Returns the files that the commands of tasks need.
fn uris<'a>(tasks: impl IntoIterator<Item = &'a TaskInfo>) -> Vec<Uri> {
    let commands = tasks.into_iter().filter_map(|task| task.command.as_ref());
    commands.flat_map(|command| command.uris.iter().cloned()).collect()
}

/// Leaves out the uploads that would only fill volumes which have their files: a database would be unpacked at each
/// start.
fn skip_filled_volumes(request: &LaunchRequest, uris: &mut Vec<Uri>) {
    let ProcessPlacement::New(container) = &request.place else {
        return;
    };
    let (mut needed, mut skipped) = (SortedSet::new(), SortedSet::new());
    for volume in &container.volumes {
        let Some(named) = &volume.named else { continue };
        let Some(from) = &named.fill_from else { continue };
        let archive = format!("{}.tar", from.display());
        if containers::is_filled(&volume.source) {
            skipped.insert(archive);
        } else {
            needed.insert(archive);
        }
    }
    let is_needed = |file: &str| needed.contains(file) || !skipped.contains(file);
    uris.retain(|uri| UploadDigest::split(&uri.value).is_none_or(|(_, file)| is_needed(file)));
}

impl Agent {
    /// Fetches the files for the launch of an executor.
    pub(crate) fn fetch_for_launch(&mut self, container_id: &ContainerId, ctx: &mut Context<Self>) {
        let activity = self.state.activity(container_id);
        if let Some(prepared) = activity.and_then(|activity| activity.launch.as_mut()) {
            let mut uris = std::mem::take(&mut prepared.uris);
            skip_filled_volumes(&prepared.request, &mut uris);
            let place = prepared.request.clone();
            let executor = self.state.executor_in(container_id);
            let used = executor.and_then(|executor| executor.settings.secrets());
            let wanted = (uris, used.map(names).unwrap_or_default());
            self.fetch(wanted, place, container_id, Purpose::Launch, ctx);
        }
    }

    /// Fetches the files and secrets of a group, and then gives the group to its executor.
    pub(crate) fn hand_over_with(
        &mut self,
        container_id: &ContainerId,
        batch: u64,
        ctx: &mut Context<Self>,
    ) {
        let executor = self.state.executor_in(container_id);
        let mut queued = executor.iter().flat_map(|executor| &executor.queued);
        let tasks = queued.find(|(number, _)| *number == batch);
        let uris = tasks.map(|(_, tasks)| uris(tasks.tasks()));
        self.fetch_for_group(container_id, batch, uris.unwrap_or_default(), ctx);
    }

    /// Fetches these files and the secrets of a group, and then gives the group to its executor.
    pub(crate) fn fetch_for_group(
        &mut self,
        container_id: &ContainerId,
        batch: u64,
        uris: Vec<Uri>,
        ctx: &mut Context<Self>,
    ) {
        let (Some(framework), Some(executor)) =
            (self.state.framework_info(container_id), self.state.executor_in(container_id))
        else {
            return;
        };
        let mut queued = executor.queued.iter();
        let Some((_, tasks)) = queued.find(|(number, _)| *number == batch) else {
            return;
        };
        let used = tasks.tasks().iter();
        let used = used.filter_map(|task| executor.settings.secrets_of_task(&task.task_id));
        let secrets = used.flat_map(names).collect_set();
        if uris.is_empty() && secrets.is_empty() {
            return self.provision_for_members(container_id, batch, ctx);
        }
        let command = tasks.tasks().first().and_then(|task| task.command.as_ref());
        let helper = LaunchRequest::helper(&executor.sandbox, &self.options.environment);
        match self
            .user_of_command(framework, command)
            .and_then(|user| self.account_in(executor, user))
        {
            Ok(user) => {
                let (place, purpose) = (LaunchRequest { user, ..helper }, Purpose::HandOver(batch));
                self.fetch((uris, secrets), place, container_id, purpose, ctx);
            }
            Err(text) => self.batch_failed(container_id, batch, &text, ctx),
        }
    }

    fn fetch(
        &mut self,
        (mut uris, secrets): (Vec<Uri>, BTreeSet<String>),
        place: LaunchRequest,
        container_id: &ContainerId,
        purpose: Purpose,
        ctx: &mut Context<Self>,
    ) {
        let role = self.state.executor_in(container_id).map(Executor::role).unwrap_or_default();
        let mut unpacked = Unpacked::new(&self.images).in_role(role.as_str());
        uris.retain(|uri| {
            UploadDigest::split(&uri.value).is_none_or(|(_, file)| !unpacked.has(file))
        });
        let Some(activity) = self.state.activity(container_id) else {
            return;
        };
        tracing::info!(container = %container_id, "fetching the files of a task");
        let (number, mut job) = self.fetching.job(uris, place, purpose);
        let has_secrets = !secrets.is_empty();
        job.secrets = secrets;
        activity.fetches.insert(number, job);
        let container_id = container_id.clone();
        let id = JobId { number, container_id };
        match has_secrets {
            true => self.ask_for_secrets(id, ctx),
            false => self.continue_fetch(id, ctx),
        }
    }

    /// Starts the next step of a job, if possible.
    pub(super) fn continue_fetch(&mut self, id: JobId, ctx: &mut Context<Self>) {
        let activity = self.state.activity(&id.container_id);
        let job = activity.and_then(|activity| activity.fetches.get_mut(&id.number));
        let Some(job) = job.filter(|job| job.runs.is_none()) else {
            return; // continued when its process exits
        };
        match self.fetching.claim_uploads(&id, job) {
            UploadStep::Download => return self.locate_upload(id, None, ctx),
            UploadStep::Wait => return,
            UploadStep::Done => {}
        }
        self.fetching.claim(&id, job);
        let Some((goal, wanted)) = job.begin_step() else {
            return; // continued when other jobs have fetched the files
        };
        let ways = self.options.fetcher.ways();
        let start = Request { wanted, goal, ways }.to_bytes();
        let launching = self.launch.launch(LaunchRequest {
            container_id: Helper::Fetcher(id.clone()).to_string(),
            outlives_agent: false,
            place: ProcessPlacement::Here,
            io: Io::Files,
            what: What::Builtin { start },
            ..job.place.clone()
        });
        ctx.defer(launching, move |agent, result, ctx| {
            if let Err(error) = result {
                agent.launcher_failed(&id.container_id, &error);
                let text = format!("Failed to start the fetcher: {error}");
                agent.fetch_failed(&id, text, ctx);
            }
        });
    }

    /// Handles the exit of a fetcher process.
    pub(crate) fn fetched(&mut self, id: JobId, status: ExitStatus, ctx: &mut Context<Self>) {
        let activity = self.state.activity(&id.container_id);
        let job = activity.and_then(|activity| activity.fetches.get_mut(&id.number));
        let Some(job) = job else {
            return; // its container has ended
        };
        match (status, job.runs.take()) {
            (ExitStatus::Exited(0), Some(FetchStep::Place)) => self.all_fetched(&id, ctx),
            (ExitStatus::Exited(0), Some(FetchStep::Keep) | None) => {
                let mut waiting = self.fetching.finish_download(job, true);
                waiting.insert(id);
                for id in waiting {
                    self.continue_fetch(id, ctx);
                }
            }
            (how, _) => {
                let why = Sandbox::at(&job.place.sandbox).last_output(WHO);
                let why = why.unwrap_or_else(|| format!("the fetcher {how}"));
                let container_id = &id.container_id;
                let text =
                    format!("Failed to fetch all URIs for container '{container_id}': {why}");
                self.fetch_failed(&id, text, ctx);
            }
        }
    }

    /// Returns one of the tasks that wait for a job, by which the master checks its requests.
    pub(super) fn task_of_job(&self, id: &JobId) -> Option<TaskId> {
        let container = self.state.container(&id.container_id)?;
        match container.activity.fetches.get(&id.number)?.purpose {
            Purpose::Launch => container.executor.tasks.keys().next().cloned(),
            Purpose::HandOver(batch) => {
                let tasks = self.state.tasks_of_batch(&id.container_id, batch);
                Some(tasks.first()?.task_id.clone())
            }
        }
    }

    fn remove_fetch(&mut self, id: &JobId) -> Option<FetchJob> {
        let activity = self.state.activity(&id.container_id)?;
        activity.fetches.remove(&id.number)
    }

    pub(super) fn all_fetched(&mut self, id: &JobId, ctx: &mut Context<Self>) {
        let Some(job) = self.remove_fetch(id) else {
            return;
        };
        self.fetching.succeeded += 1;
        match job.purpose {
            Purpose::Launch => self.live(&id.container_id, Input::Ready, ctx),
            Purpose::HandOver(batch) => self.provision_for_members(&id.container_id, batch, ctx),
        }
    }

    /// Gives a group to its executor, since all its files are in place.
    pub(crate) fn release(
        &mut self,
        container_id: &ContainerId,
        batch: u64,
        ctx: &mut Context<Self>,
    ) {
        match self.state.release(container_id, batch) {
            Some(Released { framework_id, executor_id, process, batch }) => {
                let whose = (framework_id, executor_id);
                self.hand_over_once_written(whose, process, vec![batch], Vec::new(), ctx);
            }
            None => self.write_down(), // the group was killed, or waits for the registration of its executor
        }
    }

    pub(super) fn fetch_failed(&mut self, id: &JobId, text: String, ctx: &mut Context<Self>) {
        let Some(job) = self.remove_fetch(id) else {
            return;
        };
        let purpose = job.purpose;
        self.abandon_fetch(job, ctx);
        match purpose {
            Purpose::Launch => self.not_launched(&id.container_id, text, ctx),
            Purpose::HandOver(batch) => self.batch_failed(&id.container_id, batch, &text, ctx),
        }
    }

    /// Lets other jobs fetch the files that a failed job was fetching for the cache.
    fn abandon_fetch(&mut self, mut job: FetchJob, ctx: &mut Context<Self>) {
        self.fetching.failed += 1;
        for id in self.fetching.finish_download(&mut job, false) {
            self.continue_fetch(id, ctx);
        }
    }

    /// Reports the tasks of a group as failed. The executor continues.
    pub(crate) fn batch_failed(
        &mut self,
        container_id: &ContainerId,
        batch: u64,
        text: &str,
        ctx: &mut Context<Self>,
    ) {
        let reason = Reason::ContainerLaunchFailed;
        for of in self.state.tasks_of_batch(container_id, batch) {
            self.own_update(&of, TaskState::Failed, reason, text, ctx);
        }
        let idle = |executor: &Executor| {
            let mut tasks = executor.tasks.values();
            executor.phase() == Phase::Running && tasks.all(|task| task.state.is_terminal())
        };
        // The executor would wait for these tasks forever.
        if self.state.executor_in(container_id).is_some_and(idle) {
            self.shut_down(container_id, ctx);
        }
    }

    /// Drops tasks whose files were still being fetched when the previous agent exited.
    pub(crate) fn drop_what_was_fetched_for(&mut self, ctx: &mut Context<Self>) {
        let message = "The agent was restarted while it fetched for the task";
        let held: Vec<TaskOf> = self.state.held_tasks();
        for of in held {
            let (state, reason) = (TaskState::Dropped, Reason::AgentRestarted);
            self.own_update(&of, state, reason, message, ctx);
        }
    }

    /// Ends the process that a launch waits for: it fetches files or pulls the image.
    pub(crate) fn stop_helper(&mut self, container_id: &ContainerId, ctx: &mut Context<Self>) {
        let Some(activity) = self.state.activity(container_id) else {
            return;
        };
        let mut fetches = activity.fetches.iter();
        let job = fetches.find(|(_, job)| job.purpose == Purpose::Launch);
        match job.map(|(number, job)| (*number, job.runs)) {
            Some((number, runs)) => self.stop_fetch(container_id, number, runs, "Killed", ctx),
            None => self.stop_provisioner(container_id),
        }
    }

    /// Ends processes that fetch files or pull images for tasks that have been killed.
    pub(crate) fn stop_unneeded_helpers(
        &mut self,
        container_id: &ContainerId,
        ctx: &mut Context<Self>,
    ) {
        self.stop_unneeded_provisioners(container_id);
        let Some(container) = self.state.container(container_id) else {
            return;
        };
        let fetches = container.activity.fetches.iter();
        let unneeded = fetches.filter(|(_, job)| !container.waits_for(job.purpose));
        let unneeded: Vec<_> = unneeded.map(|(id, job)| (*id, job.runs)).collect();
        for (number, runs) in unneeded {
            self.stop_fetch(container_id, number, runs, "", ctx);
        }
    }

    /// Ends the process of a job. Without a process, the job has failed at once.
    fn stop_fetch(
        &mut self,
        container_id: &ContainerId,
        number: u64,
        runs: Option<FetchStep>,
        why: &str,
        ctx: &mut Context<Self>,
    ) {
        let container_id = container_id.clone();
        let id = JobId { number, container_id };
        match runs {
            Some(_) => self.end_fetcher(id),
            None => self.fetch_failed(&id, why.to_owned(), ctx),
        }
    }

    fn end_fetcher(&self, id: JobId) {
        let fetcher = Helper::Fetcher(id).to_string();
        self.launch.destroy(&fetcher, Destroy::Now);
    }

    /// Ends a job whose container has ended.
    pub(crate) fn discard_fetch(&mut self, id: JobId, job: FetchJob, ctx: &mut Context<Self>) {
        if job.runs.is_some() {
            self.end_fetcher(id);
        }
        self.abandon_fetch(job, ctx);
    }
}
