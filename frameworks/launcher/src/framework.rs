//! The launcher of one program. It is a pure framework: all its effects are calls.
//!
//! The store of the program has all tasks. This has a window of the waiting ones in memory, and stores a task from its
//! first launch until the program has forgotten it.

mod agents;
mod choosing;
mod claims;
mod ending;
mod finding;
mod record;
#[cfg(test)]
mod server_tests;
mod serving;
#[cfg(test)]
mod simulation;
mod status;
mod steering;
#[cfg(test)]
mod tests;
mod unreported;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use api::claims::{NamedVolume, Refusal, Wanted};
use api::master::{AgentState, AgentSummary};
use api::services::ServiceInfo;
use durable::tasks::exchange::{
    Added, EVENTS_MAX, Event, Orders, REVISION, Report, UNDELIVERED, VERSION, key,
};
use durable::tasks::{Exit, Started, Verdict};
use jobs::ids::{JobId, RunId};
use jobs::job::{AgentAddress, Job, Run, RunState};
use jobs::queue::{Limits, Queue};
use sdk::{Calls, Framework, Kept, NeededUploads, NotPublished, Subscribed, TaskUpdate};
use services::launchers::WaitingTask;
use small_code::{SortedMap, SortedSet};
use tokio::sync::Notify;
use types::{AgentId, Filters, Offer, OfferId, Reason, TaskId, TaskRequest};

use crate::held_files::HeldFiles;
use crate::terms::Terms;
use agents::Agents;
pub(crate) use agents::Presence;
use choosing::{EXPIRY, Held};
use claims::Claims;
pub(crate) use ending::is_loss;
use record::{Cause, OfProgram, Record};
use status::Watch;
use steering::{REVIEW, Steering};
pub(crate) use unreported::outlasts_launcher;

/// Maximum number of tasks that were never launched. Twice the window, which changes while answers are on their way.
const WAITING_MAX: usize = 2000;
/// Number of other tasks from which no further one is launched.
const BEGUN_MAX: usize = 10_000;
/// Maximum size of all tasks, in bytes.
const BYTES_MAX: usize = 8 << 20;
/// Maximum length of an entity with a name, in bytes.
const NAMES_MAX: usize = 64 << 10;
/// Interval at which the master is asked for its agents.
const SURVEY: Duration = Duration::from_secs(15);
/// That interval while a task has `on_change`, or waits for a volume or a port. Only the list shows a drain.
const CLOSE_SURVEY: Duration = Duration::from_secs(3);

enum Stage {
    Open(JobId),
    /// The program has forgotten it, and it is being killed.
    Stopping(JobId),
    /// It has ended, with the sandbox that has its output.
    Ended(Box<(Option<Started>, Exit)>, Option<Place>),
}

/// The sandbox of an ended attempt.
#[derive(Debug, Clone)]
pub(crate) struct Place {
    pub(crate) agent: AgentAddress,
    pub(crate) task_id: TaskId,
    /// Paths of the files that the task hands over.
    pub(crate) kept: Vec<String>,
    pub(crate) has_image: bool,
}

struct Known {
    added: Arc<Added>,
    stage: Stage,
    /// Number of the last attempt that the program has confirmed.
    confirmed: u32,
    /// Time before which its event is not repeated, by the steady clock.
    silent_until_ms: u64,
    /// Number of its runs. 0: it was never in the queue.
    copies: u32,
    steering: Steering,
    watch: Watch,
    /// The attempt that follows if the kept files of its success are lost. `None`: no attempt follows.
    after_loss: Option<Box<Record>>,
}

pub(crate) struct Launcher {
    program: String,
    /// `None`: the program may no longer start tasks.
    terms: Option<Terms>,
    queue: Queue<OfProgram>,
    /// By the keys in their ids.
    tasks: SortedMap<String, Known>,
    /// Keys of the named tasks in the queue, by their entities and names.
    named: SortedMap<(String, String), BTreeSet<String>>,
    /// Ids of the [`unreported`] tasks.
    unreported: BTreeSet<String>,
    bytes: usize,
    /// `None`: the program has not said whether it has a scheduler.
    has_scheduler: Option<bool>,
    held: Held,
    agents: Agents,
    uploads: NeededUploads,
    pub(crate) held_files: HeldFiles,
    /// Ids of the ended tasks whose results are being read. Reports omit their events.
    pub(crate) being_read: BTreeSet<String>,
    /// The last tasks that have failed only because a file was not kept, the latest first.
    not_kept: VecDeque<WaitingTask>,
    claims: Claims,
    /// The agents that are being drained. `None`: the master has not listed the agents yet.
    draining: Option<SortedSet<AgentId>>,
    /// True if a task has needed [`CLOSE_SURVEY`] since the last list of agents.
    needs_agents: bool,
    /// True while that interval applies.
    is_surveying_closely: bool,
    /// Ids of the stopped tasks in the last orders.
    stopped: Vec<String>,
    /// Notified when the next report has news.
    news: Arc<Notify>,
    /// True while a host or a replica needs the free room.
    pub(crate) gives_way: bool,
}

/// Returns true if an id has the form that hosts give it.
fn is_valid(id: &str) -> bool {
    let is_digits = |part: &str| part.bytes().all(|byte| byte.is_ascii_hexdigit());
    id.len() <= 64 && key(id).len() == 32 && id.split('/').all(is_digits)
}

/// Returns true if a copy of a task is on a machine.
fn is_launched(job: &Job<OfProgram>) -> bool {
    job.runs.iter().any(|run| run.active().is_some())
}

impl Launcher {
    pub(crate) fn new(program: &str, news: Arc<Notify>) -> Launcher {
        let (terms, tasks, named, bytes, has_scheduler, held) = Default::default();
        let queue = Queue::embedded(Limits::default());
        Launcher {
            program: program.to_owned(),
            terms,
            queue,
            tasks,
            named,
            unreported: BTreeSet::new(),
            bytes,
            has_scheduler,
            held,
            agents: Agents::default(),
            uploads: NeededUploads::default(),
            held_files: HeldFiles::default(),
            being_read: BTreeSet::new(),
            not_kept: VecDeque::new(),
            claims: Claims::default(),
            draining: None,
            needs_agents: false,
            is_surveying_closely: false,
            stopped: Vec::new(),
            news,
            gives_way: false,
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.tasks.is_empty()
    }

    pub(crate) fn framework_id(&self) -> Option<types::FrameworkId> {
        self.queue.framework_id().cloned()
    }

    pub(crate) fn presence(&mut self, agent: &AgentId, calls: &mut Calls) -> Presence {
        self.agents.presence(agent, calls)
    }

    fn job_of(&self, known: &Known) -> Option<&Job<OfProgram>> {
        let (Stage::Open(job) | Stage::Stopping(job)) = known.stage else { return None };
        self.queue.job(job)
    }

    /// Returns the run of the first copy of a task.
    fn run_of(&self, known: &Known) -> Option<&Run> {
        self.job_of(known)?.runs.first()
    }

    fn is_unlaunched(&self, known: &Known) -> bool {
        self.run_of(known).is_some_and(|run| {
            run.attempt == known.added.attempts
                && run.state == RunState::Queued
                && run.failures + run.losses == 0
        })
    }

    /// Sets what later tasks may use. Without terms, all tasks are killed.
    pub(crate) fn set_terms(&mut self, terms: Option<Terms>, calls: &mut Calls) {
        if terms.is_none() {
            self.store_unreported(calls);
        }
        if terms.is_none() || terms != self.terms {
            // A replacement would lose its room before a restarting host adds it again.
            let stays = |known: &Known| {
                let job = |terms: &Option<Terms>| terms.as_ref()?.job(&known.added.task).ok();
                known.steering.is_successor() && job(&terms) == job(&self.terms)
            };
            let is_outdated =
                |known: &&Known| terms.is_none() || self.is_unlaunched(known) && !stays(known);
            let ids = Vec::from_iter(
                self.tasks.values().filter(is_outdated).map(|it| it.added.id.clone()),
            );
            ids.iter().for_each(|id| self.forget(id, calls));
            self.terms = terms;
            self.review_all(&|_| true, calls);
        }
    }

    fn event(&self, known: &Known) -> Option<(Event, Option<Place>)> {
        let (started, exit, place) = match &known.stage {
            Stage::Open(_) => (record::started(self.run_of(known)?), None, None),
            Stage::Stopping(_) => return None,
            Stage::Ended(end, place) => (end.0.clone(), Some(end.1.clone()), place.clone()),
        };
        let started = started.filter(|started| started.attempt > known.confirmed);
        let watched = self.job_of(known).filter(|_| known.added.is_watched);
        let status = watched.and_then(|job| known.watch.status(job, self.draining.as_ref()));
        let status = status.filter(|status| known.watch.confirmed.as_ref() != Some(status));
        (started.is_some() || status.is_some() || exit.is_some())
            .then(|| (Event { id: known.added.id.clone(), started, status, exit }, place))
    }

    /// Ends the wait for orders if a task has a new status.
    fn announce_statuses(&self) {
        if self.tasks.values().any(|known| known.added.is_watched && self.event(known).is_some()) {
            self.news.notify_one();
        }
    }

    /// Returns the next report, and for each of its events the sandbox whose output it still lacks.
    pub(crate) fn report(&mut self, calls: &Calls) -> (Report, Vec<Option<Place>>) {
        if self.terms.is_some() {
            self.end_unreported();
        }
        let mut report = Report {
            version: VERSION,
            revision: REVISION,
            time_ms: calls.now_ms(),
            stopped: self.stopped.clone(),
            room_bytes: BYTES_MAX.saturating_sub(self.bytes),
            ..Report::default()
        };
        for known in self.tasks.values() {
            match known.stage {
                Stage::Stopping(_) => &mut report.stopping,
                _ if self.is_unlaunched(known) => &mut report.waiting,
                _ => &mut report.begun,
            }
            .push(known.added.id.clone());
        }
        let due = self.tasks.values().filter(|known| known.silent_until_ms <= calls.steady_ms());
        let due = due.filter(|known| !self.being_read.contains(&known.added.id));
        let places;
        (report.events, places) =
            due.filter_map(|known| self.event(known)).take(EVENTS_MAX).unzip();
        // If the answer is lost, it is unknown which status the entity has.
        for event in report.events.iter().filter(|event| event.status.is_some()) {
            if let Some(known) = self.tasks.get_mut(key(&event.id)) {
                known.watch.confirmed = None;
            }
        }
        report.offers = self.offers(calls);
        (report, places)
    }

    /// Carries out the answer to a report with these events. Nothing in it is trusted.
    pub(crate) fn obey(&mut self, events: &[Event], orders: Orders, calls: &mut Calls) {
        let confirmed = SortedSet::from_iter(orders.confirmed);
        for Event { id, started, status, exit } in events {
            if let Some(exit) = exit {
                self.note_exit(id, exit);
            }
            let Some(known) = self.tasks.get_mut(key(id)) else { continue };
            if exit.is_none() && confirmed.contains(id) {
                known.confirmed = started.as_ref().map_or(known.confirmed, |it| it.attempt);
                known.watch.confirmed = status.clone().or(known.watch.confirmed.take());
            } else {
                known.silent_until_ms = calls.steady_ms() + UNDELIVERED.as_millis() as u64;
            }
        }
        for id in &orders.forgotten {
            self.remove_unreported(id, calls);
            self.forget(id, calls);
        }
        for id in &orders.withdrawn {
            if self.tasks.get(key(id)).is_some_and(|known| self.is_unlaunched(known)) {
                self.forget(id, calls);
            }
        }
        let is_new = |known: &&Known| {
            self.is_unlaunched(known) || matches!(known.stage, Stage::Ended(_, None))
        };
        let room = WAITING_MAX.saturating_sub(self.tasks.values().filter(is_new).count());
        if orders.added.iter().any(|added| !added.task.options.volumes.is_empty()) {
            // A volume may have been destroyed since the last list, and must then be created again.
            self.claims.forget_volumes();
            calls.list_agents();
        }
        orders.added.into_iter().take(room).for_each(|added| self.add(added, calls));
        orders.stopped.iter().for_each(|id| self.stop(id, calls));
        self.stopped = orders.stopped;
        self.release_ports();
        self.has_scheduler = Some(orders.has_scheduler);
        self.place(&orders.accepted, calls);
    }

    fn add(&mut self, mut added: Added, calls: &mut Calls) {
        let (entity, name) = added.names();
        let has_room =
            self.bytes + added.bytes() <= BYTES_MAX && entity.len() + name.len() <= NAMES_MAX;
        let is_new = is_valid(&added.id) && !self.tasks.contains_key(key(&added.id));
        let Some(terms) = self.terms.as_ref().filter(|_| has_room && is_new) else { return };
        added.attempts = added.attempts.min(u32::MAX / 2);
        let job = match terms.job(&added.task) {
            Ok(_) if added.task.at_most_once && added.attempts > 0 => Err(Exit::lost()),
            job => job.map_err(|error| Exit::new(Verdict::Invalid, error.to_string())),
        };
        match job {
            Ok(spec) => {
                let run = Run { attempt: added.attempts, ..Run::default() };
                self.submit(Record::new(added, spec, &self.program, run), calls);
            }
            Err(exit) => self.insert(Arc::new(added), Stage::Ended(Box::new((None, exit)), None)),
        }
    }

    fn insert(&mut self, added: Arc<Added>, stage: Stage) {
        self.bytes += added.bytes();
        let (copies, steering, watch) = Default::default();
        let known = Known {
            confirmed: added.attempts,
            added,
            stage,
            silent_until_ms: 0,
            copies,
            steering,
            watch,
            after_loss: None,
        };
        self.tasks.insert(key(&known.added.id).to_owned(), known);
    }

    fn submit(&mut self, Record { added, spec, run, others, cause }: Record, calls: &mut Calls) {
        let runs = [vec![run], others].concat();
        let is_killed =
            runs.iter().filter_map(Run::active).any(|it| it.killing && it.others.is_none());
        let is_forgotten = is_killed && cause != Some(Cause::Stopped);
        let origin = OfProgram {
            program: self.program.as_str().into(),
            added: added.clone(),
            spec: spec.clone(),
            cause,
            is_steered: false,
        };
        let (copies, watch) = (spec.runs(), Watch::of(&runs));
        let job = self.queue.add_runs(spec, origin, runs, calls);
        self.insert(
            added.clone(),
            if is_forgotten { Stage::Stopping(job) } else { Stage::Open(job) },
        );
        if let Some(known) = self.tasks.get_mut(key(&added.id)) {
            (known.copies, known.watch) = (copies, watch);
        }
        self.needs_agents |= added.is_watched;
        self.line_up(&added, true, calls);
        self.review(key(&added.id), calls);
    }

    /// Passes an update to the queue, and records the facts that the queue drops.
    fn observe(
        &mut self,
        key: &str,
        (id, attempt): (RunId, u32),
        update: &TaskUpdate,
        calls: &mut Calls,
    ) {
        let run = self.queue.job(id.job).and_then(|job| job.runs.get(id.place as usize));
        let active = run.filter(|run| run.attempt == attempt).and_then(Run::active);
        let agent = active.map(|it| it.place.agent_id.clone());
        self.queue.updated((id, attempt), update, calls);
        let Some((known, agent)) = self.tasks.get_mut(key).zip(agent) else { return };
        known.watch.observe((id.place, attempt), update);
        if update.healthy == Some(true) {
            known.steering.failed_on.clear();
        }
        if update.reason == Some(Reason::ContainerLimitationMemory) {
            self.set_cause(id.job, Cause::OutOfMemory(attempt), calls);
        }
        self.steer_retry(key, (id.place, agent), calls);
    }

    /// Updates what depends on the lists of agents and volumes.
    fn follow_agents(&mut self, agents: &[AgentSummary], calls: &mut Calls) {
        let draining = agents.iter().filter(|agent| agent.state == AgentState::Draining);
        self.draining = Some(draining.map(|agent| agent.agent_id.clone()).collect());
        if !self.watches_volumes() {
            self.claims.forget_volumes();
        }
        self.claims.repeat_refused();
        self.review_all(&|_| true, calls);
        self.needs_agents =
            self.tasks.values().any(|it| it.added.is_watched || it.steering.waits_for.is_some());
        self.is_surveying_closely &= self.needs_agents;
        self.announce_statuses();
    }

    fn may_launch(&self) -> bool {
        self.has_scheduler.is_some()
            && self.tasks.len() < BEGUN_MAX + self.queue.counts().0 as usize
    }
}

impl Launcher {
    /// See [`HeldFiles::list`].
    pub(crate) fn set_held_files(&mut self, addresses: Option<Vec<String>>) {
        self.held_files.list(addresses);
        self.list_uploads();
    }

    fn list_uploads(&mut self) {
        // Waiting tasks are unknown until a host has answered.
        if let Some(held) = self.held_files.uris().filter(|_| self.has_scheduler.is_some()) {
            self.uploads.set(self.queue.needed_files().chain(held));
        }
    }
}

impl Framework for Launcher {
    fn on_restored(&mut self, mut kept: Kept, calls: &mut Calls) -> Result<(), state::Error> {
        self.restore_unreported(&mut kept)?;
        for record in record::restore(&mut kept)? {
            self.claims.publish(serving::service(&self.program, &record.added.task.options));
            self.submit(record, calls);
        }
        self.collect(calls);
        Ok(())
    }

    fn on_subscribed(&mut self, subscribed: Subscribed, calls: &mut Calls) {
        self.queue.subscribed(subscribed, calls);
    }

    fn requests(&self, _: &Calls) -> Option<Vec<TaskRequest>> {
        let mut requests = if self.may_launch() { self.queue.requests() } else { Vec::new() };
        requests = self.with_choices(requests);
        for request in requests.iter_mut().filter(|_| self.gives_way) {
            request.waits_for = Some("a host or a replica of its program to start".to_owned());
        }
        requests.extend(self.held_requests());
        Some(requests)
    }

    fn on_offers(&mut self, offers: Vec<Offer>, calls: &mut Calls) {
        self.agents.compare(&offers);
        let mut gangs = match self.may_launch() {
            true => self.queue.start_together(&offers, calls),
            false => BTreeMap::new(),
        };
        for (index, offer) in offers.into_iter().enumerate() {
            if let Some(tasks) = gangs.remove(&index) {
                calls.accept_with_filters(&offer, tasks, Filters::NONE);
                continue;
            }
            match self.has_scheduler.filter(|_| self.may_launch()) {
                None => calls.decline(&offer),
                Some(true) => self.hold(offer, calls),
                Some(false) => {
                    let launched = self.queue.fill(&offer, calls);
                    let filters = if launched.is_full { Filters::NONE } else { Filters::default() };
                    calls.accept_with_filters(&offer, launched.tasks, filters);
                }
            }
        }
        if self.is_surveying_closely {
            self.announce_statuses();
        }
    }

    fn on_rescinded(&mut self, offer_id: OfferId, _: &mut Calls) {
        self.held.remove(&offer_id);
    }

    fn on_update(&mut self, update: TaskUpdate, calls: &mut Calls) {
        let Some((key, copy, attempt)) = record::attempt_of(&update.task_id) else { return };
        match self.tasks.get(key).map(|known| &known.stage) {
            Some(&(Stage::Open(job) | Stage::Stopping(job))) => {
                self.observe(key, (RunId { job, place: copy }, attempt), &update, calls);
                self.collect(calls);
                if self.tasks.get(key).is_some_and(|known| self.event(known).is_some()) {
                    self.news.notify_one();
                }
            }
            _ if !update.state.is_terminal() => calls.kill(&update.task_id),
            _ => {}
        }
    }

    fn watches_agents(&self) -> Option<Duration> {
        Some(if self.is_surveying_closely { CLOSE_SURVEY } else { SURVEY })
    }

    fn on_agents(&mut self, agents: Vec<AgentSummary>, calls: &mut Calls) {
        self.note_agents(&agents, calls);
        self.follow_agents(&agents, calls);
        self.queue.set_agents(agents);
        self.list_uploads();
    }

    fn uploads(&self) -> Option<Arc<[types::UploadDigest]>> {
        self.uploads.list()
    }

    fn watches_volumes(&self) -> bool {
        self.tasks.values().any(|known| !known.added.task.options.volumes.is_empty())
    }

    fn on_volumes(&mut self, volumes: Vec<NamedVolume>, _: &mut Calls) {
        self.claims.forget_volumes();
        self.claims.add_volumes(volumes);
    }

    fn on_claimed(
        &mut self,
        _: Wanted,
        answer: Result<Vec<NamedVolume>, Refusal>,
        calls: &mut Calls,
    ) {
        self.claimed(answer, calls);
    }

    fn services(&self) -> Option<Arc<[ServiceInfo]>> {
        Some(self.claims.services.clone())
    }

    fn on_published(&mut self, published: Result<(), NotPublished>, _: &mut Calls) {
        self.claims.not_published = published.err();
    }

    fn after_turn(&mut self, calls: &mut Calls) {
        self.claim_next(calls);
        if self.needs_agents && !std::mem::replace(&mut self.is_surveying_closely, true) {
            calls.list_agents();
        }
    }

    fn on_timer(&mut self, token: u64, calls: &mut Calls) {
        match token {
            EXPIRY => self.decline_expired(calls),
            REVIEW => {
                let now_ms = calls.steady_ms();
                self.review_all(&|known| known.steering.has_expired(now_ms), calls);
            }
            _ => self.queue.woken(token, calls),
        }
        self.collect(calls);
    }
}
