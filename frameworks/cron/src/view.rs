//! Jobs as clients see them.

use api::authority::without_cron_arguments;
use jobs::ids::JobId;
use sdk::server::FrameworkHandle;
use sdk::{Calls, HIDDEN};
use serde::{Deserialize, Serialize};
use types::{AgentId, FrameworkId, TaskId};

use crate::job::{Cause, Job, Outcome, Past, Progress};
use crate::spec::Spec;
use crate::timetable::Timetable;

/// Maximum number of jobs per page.
const PAGE_MAX: usize = 1_000;
/// Maximum size of the commands and variables on a page, in bytes: a page is one message.
const BYTES_MAX: usize = 4 << 20;

/// A job, for clients.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct JobView {
    /// The specification of the job.
    pub spec: Spec,
    /// Whether the job is running, waiting or idle.
    pub state: JobState,
    /// Next time of its schedule, in milliseconds since 1970. `None`: the job is disabled, or has
    /// no more times.
    pub next_ms: Option<u64>,
    /// The rest of its schedule. `None`: the job runs after others.
    pub schedule: Option<String>,
    /// Why the job waits. `None`: it only waits for its next time.
    pub waits: Option<String>,
    /// Counters and dates of its runs.
    pub progress: Progress,
    /// Runs that wait or run, the oldest first.
    pub runs: Vec<RunView>,
    /// Ended runs, the newest first. Lists of jobs contain only the last failed one, until a run has succeeded.
    pub past: Vec<Past>,
}

impl JobView {
    /// Returns the last failed run. `None`: a later one has succeeded.
    pub(crate) fn last_failure(&self) -> Option<&Past> {
        let mut past = self.past.iter();
        let failed = past.find(|past| matches!(past.outcome, Outcome::Failed | Outcome::TimedOut));
        failed.filter(|_| self.progress.errors_in_row > 0)
    }

    /// Removes the command line and the variables.
    fn hide_command(&mut self) {
        let spec = &mut self.spec;
        HIDDEN.clone_into(&mut spec.command);
        spec.arguments.clear();
        spec.task.env.clear();
        // URLs can contain passwords, and shells and interpreters repeat the command in their errors.
        spec.files.clear();
        for past in &mut self.past {
            past.stderr = None;
            past.task_id.take_if(|id| without_cron_arguments(id.as_str()).is_some());
        }
        for run in &mut self.runs {
            let short = without_cron_arguments(&run.task_id).map(str::len);
            run.task_id.truncate(short.unwrap_or(usize::MAX));
        }
    }
}

/// The state of a job.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum JobState {
    /// No run is waiting or running.
    Idle,
    /// Runs are waiting, and none is running.
    Queued,
    /// At least one run has been launched.
    Running,
    /// The job is disabled.
    Disabled,
}

/// A run that is waiting or running.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct RunView {
    /// The task of its current attempt.
    pub task_id: String,
    /// Scheduled time, in milliseconds since 1970.
    pub due_ms: u64,
    /// What started the run.
    pub cause: Cause,
    /// Number of its current attempt, from 0.
    pub attempt: u32,
    /// True if the attempt has been launched.
    pub is_launched: bool,
    /// Why the run waits. `None`: it does not.
    pub waits: Option<String>,
    /// Name of the request under which the master knows the run while it waits for resources, as for `tepui explain`.
    #[serde(default)]
    pub request: Option<String>,
    /// The agent that it runs on.
    pub agent_id: Option<String>,
    /// Hostname of that agent.
    pub host: Option<String>,
    /// Start of the attempt, in milliseconds since 1970, by the clock of the agent.
    pub started_ms: Option<u64>,
}

/// Where the output of an attempt is.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Output {
    /// The task of the attempt.
    pub task_id: TaskId,
    /// The framework of the task.
    pub framework_id: FrameworkId,
    /// Address of the agent that has the output, `ip:port`. `None`: the agent is not connected.
    pub agent: Option<String>,
}

/// A page of a list of jobs.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Page {
    /// The jobs, sorted by name.
    pub jobs: Vec<JobView>,
    /// The value of `after` for the next page. `None`: this is the last one.
    pub next: Option<String>,
}

impl Timetable {
    /// Returns a page of jobs, from the first one after a name on.
    pub fn list(&self, after: &str) -> Page {
        self.list_for(after, &Calls::default())
    }

    /// Like [`list`](Timetable::list), for the present client.
    pub(crate) fn list_for(&self, after: &str, calls: &Calls) -> Page {
        let (mut jobs, mut next, mut bytes) = (Vec::new(), None, 0);
        for job in self.jobs_after(after) {
            if jobs.len() == PAGE_MAX || bytes >= BYTES_MAX {
                next = jobs.last().map(|last: &JobView| last.spec.name.clone());
                break;
            }
            bytes += job.spec.bytes() + job.spec.about.description.len();
            let mut view = self.view(job, calls);
            view.past = view.last_failure().cloned().into_iter().collect();
            let outputs = view.past.iter().filter_map(|past| past.stderr.as_ref());
            bytes += outputs.map(String::len).sum::<usize>();
            jobs.push(view);
        }
        Page { jobs, next }
    }

    /// Returns where the output of the runs of a job is, the oldest run first. `None`: there is no such job.
    pub fn outputs(&self, name: &str) -> Option<Vec<Output>> {
        let job = self.job(name)?;
        let past = job.past.iter();
        let past = past.map(|(_, past)| (past.task_id.clone(), past.agent_id.as_ref()));
        let active = job.runs.values().filter_map(|id| {
            let job = self.queue.job(*id)?;
            let run = job.runs.first()?;
            let task_id = job.origin.task_id(run.attempt);
            Some((Some(task_id), Some(&run.active()?.place.agent_id)))
        });
        let output = |(task_id, agent_id): (Option<TaskId>, Option<&AgentId>)| {
            Some(Output {
                task_id: task_id?,
                framework_id: self.queue.framework_id()?.clone(),
                agent: self.queue.agent_address(agent_id?).map(str::to_owned),
            })
        };
        Some(past.chain(active).filter_map(output).collect())
    }

    /// Returns a job with its runs.
    pub fn show(&self, name: &str) -> Option<JobView> {
        self.show_for(name, &Calls::default())
    }

    /// Like [`show`](Timetable::show), for the present client.
    pub(crate) fn show_for(&self, name: &str, calls: &Calls) -> Option<JobView> {
        self.job(name).map(|job| self.view(job, calls))
    }

    fn view(&self, job: &Job, calls: &Calls) -> JobView {
        let schedule = job.schedule.as_ref().and_then(|schedule| schedule.as_ref().ok());
        let mut view = JobView {
            spec: (*job.spec).clone(),
            state: self.state(job),
            next_ms: job.next_ms(),
            schedule: schedule.map(|schedule| schedule.rest(job.progress.next)),
            waits: self.waits_for(job),
            progress: job.progress.clone(),
            runs: job.runs.values().filter_map(|id| self.run_view(*id)).collect(),
            past: job.past.iter().rev().map(|(_, past)| past.clone()).collect(),
        };
        if !calls.client_sees_commands(None, job.spec.task.run_as.as_deref()) {
            view.hide_command();
        }
        view
    }

    /// Returns whether a job is running, waiting or idle.
    fn state(&self, job: &Job) -> JobState {
        match (self.active(job), job.runs.is_empty()) {
            (1.., _) => JobState::Running,
            (0, false) => JobState::Queued,
            (0, true) if job.progress.disabled => JobState::Disabled,
            (0, true) => JobState::Idle,
        }
    }

    /// Returns the reason why a job waits, or `None` if it only waits for its time.
    fn waits_for(&self, job: &Job) -> Option<String> {
        let progress = &job.progress;
        match &job.schedule {
            Some(Err(error)) => Some(format!("waits for another schedule: {error}")),
            Some(Ok(schedule)) if schedule.at(progress.next).is_none() => {
                Some("has run as often as its schedule says".to_owned())
            }
            _ if progress.disabled => Some("is disabled".to_owned()),
            Some(Ok(_)) => None,
            None => {
                let lacks =
                    |parent: &&String| progress.parents.get(*parent).is_none_or(|n| *n == 0);
                let parents = job.spec.parents().iter().filter(lacks);
                let parents: Vec<&str> = parents.map(String::as_str).collect();
                Some(format!("waits for {} to run", parents.join(" and ")))
            }
        }
    }

    fn run_view(&self, id: JobId) -> Option<RunView> {
        let job = self.queue.job(id)?;
        let (due, run) = (&job.origin, job.runs.first()?);
        let active = run.active();
        Some(RunView {
            task_id: due.task_id(run.attempt).to_string(),
            due_ms: due.due_ms,
            cause: due.cause,
            attempt: run.attempt,
            is_launched: active.is_some(),
            waits: self.why(id),
            request: self.request_of(id),
            agent_id: active.map(|active| active.place.agent_id.to_string()),
            host: active.map(|active| active.place.hostname.clone()),
            started_ms: active.and_then(|active| active.started_ms),
        })
    }
}

/// Adds the reasons of the master to runs that wait for resources.
pub(crate) async fn explain(handle: &FrameworkHandle<Timetable>, job: &mut JobView) {
    if job.runs.iter().all(|run| run.request.is_none()) {
        return;
    }
    let explained = handle.explain_requests().await;
    for run in &mut job.runs {
        let why = run.request.as_ref().and_then(|request| explained.get(request));
        if let (Some(waits), Some(why)) = (&mut run.waits, why) {
            *waits = format!("{waits}: {why}");
        }
    }
}

impl Outcome {
    /// Returns the outcome as it is printed.
    pub fn word(self) -> &'static str {
        match self {
            Outcome::Succeeded => "succeeded",
            Outcome::Failed => "failed",
            Outcome::TimedOut => "timed out",
            Outcome::Killed => "killed",
            Outcome::Lost => "lost",
            Outcome::Missed => "missed",
        }
    }
}
