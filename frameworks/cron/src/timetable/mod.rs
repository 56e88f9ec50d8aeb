//! The scheduler of cron jobs: which jobs exist, and which runs are due. It is a pure framework: all
//! its effects are calls.
//!
//! ```text
//!  schedule, parents or a user                         ended
//! ────────────────────────────▶ queue of jobs ──────────────▶ history
//!                                    │          too late         ▲
//!                                    └───────────────────────────┘
//! ```
//! Each run is an ordinary job of a [`Queue`], which launches and retries it. The timetable stores the
//! runs, decides when they may start, and withdraws those that are too late.
//!
//! Each time of a schedule has an index, and the index of the next time never decreases. It is
//! stored together with the run that it starts, before the run is launched. So each time has
//! exactly one run, whatever crashes and however the clock is set.

mod add;
mod clock;
mod history;
mod parents;
mod requests;
mod runs;
mod stored;
#[cfg(test)]
mod tests;

use std::time::Duration;

use api::master::AgentSummary;
use jobs::queue::Queue;
use sdk::{Calls, FailedTask, Framework, Kept, Subscribed, TaskUpdate};
use small_code::{SortedMap, SortedSet};
use types::{Offer, OfferId, TaskRequest};

use crate::due::Due;
use crate::ids::Name;
use crate::job::Job;
use crate::spec::Spec;
use clock::Alarm;
use stored::{job_name, past_name, progress_name};

pub use add::{Existing, Refused};

/// Interval at which the master is asked for its agents.
const SURVEY: Duration = Duration::from_secs(15);

/// Default maximum number of jobs.
pub(crate) const JOBS_MAX: usize = 100_000;

/// Limits of the scheduler.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// Maximum number of jobs.
    pub jobs_max: usize,
    /// Maximum number of ended runs to remember of each job.
    pub remembered: usize,
    /// Time an agent may be unreachable before its runs start elsewhere.
    pub patience: Duration,
    /// Maximum number of attempts at a run that may be lost with their agents.
    pub losses_max: u32,
    /// Disables a job after this number of consecutive failed runs. 0: never.
    pub disable_after: u64,
}

impl Default for Limits {
    /// 100,000 jobs, 20 ended runs of each, a timeout of five minutes, ten lost attempts, and no
    /// job is disabled.
    fn default() -> Limits {
        Limits {
            jobs_max: JOBS_MAX,
            remembered: 20,
            patience: Duration::from_secs(300),
            losses_max: 10,
            disable_after: 0,
        }
    }
}

/// The scheduler of cron jobs.
#[derive(Debug, Default)]
pub struct Timetable {
    limits: Limits,
    /// The queue that runs everything that is due.
    pub(crate) queue: Queue<Due>,
    jobs: SortedMap<Name, Job>,
    /// For each job, those that run after it.
    children: SortedMap<Name, SortedSet<Name>>,
    /// Minimum stamp of new jobs. Removed jobs had lower ones, so that a job with the name of a
    /// removed one reuses no task id.
    floor: u64,
    /// Next time of each job, in milliseconds since 1970. Outdated entries are skipped.
    due: SortedSet<(u64, Name)>,
    /// When waiting runs become too late, by the steady clock. Outdated entries are skipped.
    late: SortedSet<(u64, Name, u64)>,
    /// An offer that is kept for a run that is due within moments.
    held: Option<Offer>,
    alarm: Alarm,
    uploads: sdk::NeededUploads,
    /// Jobs of a client that are about to be added, with the id of the request.
    pub(crate) uploaded: Option<(u64, Vec<Spec>)>,
}

impl Timetable {
    /// Creates a scheduler without jobs.
    pub fn new(limits: Limits) -> Timetable {
        let of_queue = jobs::queue::Limits {
            patience: limits.patience,
            losses_max: limits.losses_max,
            ..jobs::queue::Limits::default()
        };
        Timetable { limits, queue: Queue::embedded(of_queue), ..Timetable::default() }
    }

    /// Returns a job.
    pub fn job(&self, name: &str) -> Option<&Job> {
        self.jobs.get(name)
    }

    /// Returns the jobs after a name, sorted by name.
    pub fn jobs_after(&self, name: &str) -> impl Iterator<Item = &Job> {
        use std::ops::Bound::{Excluded, Unbounded};
        let jobs = self.jobs.range::<str, _>((Excluded(name), Unbounded));
        jobs.map(|(_, job)| job)
    }

    /// Returns the number of runs that wait or run.
    pub fn open(&self) -> usize {
        self.jobs.values().map(|job| job.runs.len()).sum()
    }
}

impl Framework for Timetable {
    fn on_restored(&mut self, kept: Kept, calls: &mut Calls) -> Result<(), state::Error> {
        self.restore(kept, calls)?;
        self.wind(calls);
        Ok(())
    }

    fn on_subscribed(&mut self, subscribed: Subscribed, calls: &mut Calls) {
        self.queue.subscribed(subscribed, calls);
    }

    fn requests(&self, _: &Calls) -> Option<Vec<TaskRequest>> {
        let near = self.near_request();
        Some(near.into_iter().chain(self.queue.requests()).collect())
    }

    fn work_status(&self, _: &Calls) -> Vec<api::work::WorkStatus> {
        self.jobs.values().filter_map(Job::failing).collect()
    }

    fn on_offers(&mut self, offers: Vec<Offer>, calls: &mut Calls) {
        self.tick(calls); // the timer may be later than the offer
        for offer in offers {
            self.offered(offer, calls);
        }
        self.wind(calls);
    }

    fn on_rescinded(&mut self, offer_id: OfferId, _: &mut Calls) {
        if self.held.as_ref().is_some_and(|offer| offer.id == offer_id) {
            self.held = None;
        }
    }

    fn on_update(&mut self, update: TaskUpdate, calls: &mut Calls) {
        self.updated(&update, calls);
        self.wind(calls);
    }

    fn watches_agents(&self) -> Option<Duration> {
        Some(SURVEY)
    }

    fn on_agents(&mut self, agents: Vec<AgentSummary>, _: &mut Calls) {
        self.queue.set_agents(agents);
        let files = self.jobs.values().flat_map(|job| &job.spec.files);
        let files = files.map(|file| file.value.as_str());
        // Runs keep the files of the job that has started them, also after it was replaced.
        self.uploads.set(files.chain(self.queue.needed_files()));
    }

    fn uploads(&self) -> Option<std::sync::Arc<[types::UploadDigest]>> {
        self.uploads.list()
    }

    fn explains_failures(&self) -> bool {
        true
    }

    fn on_failed(&mut self, failed: FailedTask, calls: &mut Calls) {
        self.explained(failed, calls);
    }

    fn on_timer(&mut self, token: u64, calls: &mut Calls) {
        if !Alarm::is_own(token) {
            self.woken(token, calls);
        } else if !self.alarm.rang(token) {
            return;
        }
        self.tick(calls);
        self.wind(calls);
    }

    fn on_interrupted(&mut self, _: sdk::Interrupt, calls: &mut Calls) {
        calls.leave(); // tasks continue, and the next scheduler takes them over
    }
}
