//! A task as a job of the queue: its stored form, the ids of its attempts, and its replies.

use std::sync::Arc;
use std::time::Duration;

use api::programs::MEMBER_SEPARATOR;
use api::services::ServiceInfo;
use durable::tasks::exchange::{Added, key};
use durable::tasks::{Exit, Started, Verdict};
use jobs::ids::{JobId, RunId};
use jobs::job::{Job, Outcome, Run, RunState};
use jobs::queue::{Launch, Limits, Origin};
use jobs::spec::Spec;
use sdk::{Calls, Kept, Task};
use serde::{Deserialize, Serialize};
use small_code::SortedMap;
use types::{Constraint, Resources, TaskId};

use super::{Place, serving};

const PREFIX: &str = "task/";
/// Prefix of the runs of a gang, except the first.
const COPIES: &str = "copy/";
/// The latest format of a [`Record`]. Format 2 has options, or constraints among the tasks of an entity.
const FORMAT: u32 = 2;
/// Maximum length of the name of a task in that of its request, in bytes.
const MEMBER_MAX: usize = 200;
/// Maximum length of the name under which users find a task, in bytes. That of a request can have 1,024.
const TITLE_MAX: usize = 512;

#[derive(Serialize, Deserialize)]
pub(super) struct Record {
    pub(super) added: Arc<Added>,
    pub(super) spec: Arc<Spec>,
    /// The run of the first copy.
    pub(super) run: Run,
    /// The runs of the other copies, which have variables of their own.
    #[serde(skip)]
    pub(super) others: Vec<Run>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) cause: Option<Cause>,
}

/// A cause of the end of a task that its runs do not show. It only changes the exit, so format 1 can have it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Cause {
    /// Its entity has stopped it.
    Stopped,
    /// The attempt with this number has exceeded its memory.
    OutOfMemory(u32),
}

#[derive(Debug, Clone)]
pub(super) struct OfProgram {
    pub(super) program: Arc<str>,
    pub(super) added: Arc<Added>,
    /// The stored job. The one in the queue can have more constraints.
    pub(super) spec: Arc<Spec>,
    pub(super) cause: Option<Cause>,
    /// True if the job in the queue differs from the stored one.
    pub(super) is_steered: bool,
}

impl OfProgram {
    /// Returns true if the next attempt gets the room of the last one.
    pub(super) fn is_server(&self) -> bool {
        let options = &self.added.task.options;
        self.spec.nodes == 0 && (options.health.is_some() || !options.volumes.is_empty())
    }

    /// `None`: the task publishes no port.
    pub(super) fn service(&self) -> Option<ServiceInfo> {
        serving::service(&self.program, &self.added.task.options)
    }

    fn entity_request(&self) -> String {
        format!("task {}", self.spec.title())
    }

    /// Returns a name for a request that only this task and its replacements have.
    fn own_request(&self) -> String {
        let is_short = |name: &&str| name.len() <= MEMBER_MAX;
        let member = self.added.name.as_deref().filter(is_short).unwrap_or(key(&self.added.id));
        let separator = if self.compares_group() { MEMBER_SEPARATOR } else { "/" };
        // Only a request that compares the tasks of the entity may have the separator.
        let plain =
            |text: &str| text.replace(char::is_control, "?").replace(MEMBER_SEPARATOR, "_#");
        format!("{}{separator}{}", plain(&self.entity_request()), plain(member))
    }
}

impl Record {
    pub(super) fn new(added: Added, spec: Spec, program: &str, run: Run) -> Record {
        let spec = Spec { name: Some(title(program, &added.entity)), ..spec };
        let others = vec![run.clone(); spec.runs() as usize - 1];
        Record { added: Arc::new(added), spec: Arc::new(spec), run, others, cause: None }
    }

    /// Returns an ended job as it would be if its last attempt had been lost. `None`: it would not run again.
    pub(super) fn after_loss(job: &Job<OfProgram>) -> Option<Record> {
        let OfProgram { added, spec, .. } = job.origin.clone();
        let mut runs = job.runs.iter().map(|run| Run {
            attempt: run.attempt + 1,
            failures: run.failures,
            losses: run.losses + 1,
            state: RunState::Queued,
        });
        let run = runs.next().filter(|_| !spec.at_most_once)?;
        (run.losses <= Limits::default().losses_max || added.task.stable_after().is_some())
            .then(|| Record { added, spec, run, others: runs.collect(), cause: None })
    }
}

/// Returns the name under which users find the tasks with a path: `KIND/KEY` or `KIND/KEY/NAME`.
pub(super) fn title(program: &str, path: &str) -> String {
    let mut title = format!("{program}/{}", path.replace(char::is_control, "?"));
    title.truncate(title.floor_char_boundary(TITLE_MAX));
    title
}

/// Returns the name of the variable with a copy of a task.
fn name(id: &str, copy: u32) -> String {
    match copy {
        0 => [PREFIX, key(id)].concat(),
        _ => format!("{COPIES}{}/{copy}", key(id)),
    }
}

pub(super) fn restore(kept: &mut Kept) -> Result<Vec<Record>, state::Error> {
    let mut copies = SortedMap::from_iter(kept.take_all_up_to::<Run, 1>(COPIES)?);
    let records = kept.take_all_up_to::<Record, FORMAT>(PREFIX)?.into_iter();
    let records = records.map(|(_, record)| {
        let names = (1..record.spec.runs()).map(|copy| name(&record.added.id, copy));
        let others = names.map(|name| copies.remove(&name).unwrap_or_default()).collect();
        Record { others, ..record }
    });
    Ok(records.collect())
}

pub(super) fn expunge(id: &str, copies: u32, calls: &mut Calls) {
    (0..copies).for_each(|copy| calls.expunge(name(id, copy)));
}

/// Returns the key of a task, and the numbers of its copy and its attempt, from 0.
pub(super) fn attempt_of(task_id: &TaskId) -> Option<(&str, u32, u32)> {
    let mut parts = task_id.as_str().rsplit('.');
    let (attempt, key) = (parts.next()?.parse().ok()?, parts.next()?);
    let (key, copy) = key.split_once('-').unwrap_or((key, "0"));
    Some((key, copy.parse().ok()?, attempt))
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
    // In a gang, the copy that has caused the others to be killed decides.
    let ends = job.runs.iter().filter_map(Run::over).enumerate();
    let failed = ends.filter(|(_, it)| it.outcome != Outcome::Succeeded);
    let (copy, decisive) =
        failed.min_by_key(|(_, it)| it.outcome == Outcome::Killed).unwrap_or((0, over));
    let verdict = match decisive.outcome {
        _ if job.origin.cause == Some(Cause::Stopped) => Verdict::Stopped,
        Outcome::Succeeded => Verdict::Succeeded,
        Outcome::Failed | Outcome::Skipped => Verdict::Failed,
        Outcome::TimedOut => Verdict::TimedOut,
        Outcome::Killed => Verdict::Killed,
        Outcome::Lost => Verdict::Lost,
    };
    let mut exit = match (&decisive.reason, &decisive.place) {
        _ if verdict == Verdict::Stopped => Exit::stopped(),
        (Some(reason), Some(place)) if job.runs.len() > 1 => {
            Exit::new(verdict, format!("copy {copy} on {}: {reason}", place.hostname))
        }
        (reason, _) => Exit::new(verdict, reason.clone().unwrap_or_default()),
    };
    exit.code = decisive.code;
    exit.is_out_of_memory = job.origin.cause == Some(Cause::OutOfMemory(run.attempt));
    exit.hostname = over.place.as_ref().map(|place| place.hostname.clone()).unwrap_or_default();
    let task_id = job.origin.task_id(RunId { job: job.id, place: 0 }, run.attempt);
    let kept = job.origin.added.task.options.kept.clone();
    let has_image = job.origin.added.task.image.is_some();
    (exit, over.place.clone().map(|agent| Place { agent, task_id, kept, has_image }))
}

impl Origin for OfProgram {
    fn task_id(&self, run: RunId, attempt: u32) -> TaskId {
        let copy = if run.place == 0 { String::new() } else { format!("-{}", run.place) };
        let id = format!("{}.{}{copy}.{attempt}", self.program, key(&self.added.id));
        TaskId::new(id).expect("the name of the program and the key were checked")
    }

    fn request(&self, _: JobId) -> String {
        // The master tells requests apart by their names.
        match self.is_steered || !self.added.task.options.is_empty() || self.compares_group() {
            true => self.own_request(),
            false => self.entity_request(),
        }
    }

    fn group(&self) -> Option<String> {
        Some(self.entity_request())
    }

    fn compares_group(&self) -> bool {
        self.spec.nodes == 0 && self.spec.task.constraints.iter().any(Constraint::is_of_siblings)
    }

    fn stable_after(&self) -> Option<Duration> {
        self.added.task.stable_after()
    }

    fn complete(&self, mut task: Task, used: &Resources) -> Task {
        if self.is_server() || self.added.name.is_some() && self.spec.nodes == 0 {
            task = task.keep_room_for(self.own_request());
        }
        serving::complete(task, (&self.program, &self.spec.user), &self.added.task.options, used)
    }

    fn title(&self, _: RunId, _: &Spec) -> Option<String> {
        Some(title(&self.program, &self.added.path()))
    }

    fn variables(&self, launch: &Launch<'_>) -> Vec<(&'static str, String)> {
        let mut variables = self.added.variables(launch.attempt + 1);
        let index = launch.spec.index(launch.run.place);
        variables.extend(index.map(|index| ("TEPUI_JOB_INDEX", index.to_string())));
        variables
    }

    fn store(&self, id: RunId, run: &Run, calls: &mut Calls) {
        let name = name(&self.added.id, id.place);
        if id.place > 0 {
            return calls.store_in_format(name, 1, run);
        }
        let OfProgram { added, spec, cause, .. } = self.clone();
        let is_plain = added.task.options.is_empty() && !self.compares_group();
        let record = Record { added, spec, run: run.clone(), others: Vec::new(), cause };
        calls.store_in_format(name, if is_plain { 1 } else { FORMAT }, &record);
    }

    /// The record stays until the program has the result.
    fn expunge(&self, _: JobId, _: u32, _: &mut Calls) {}
}
