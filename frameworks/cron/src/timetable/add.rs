//! Adding, changing and removing jobs. Invalid jobs are rejected before anything changes.

use std::sync::Arc;

use sdk::Calls;
use sdk::placement::Impossible;
use sdk::server::Action;
use serde::{Deserialize, Serialize};
use small_code::{SortedMap, SortedSet};

use super::{Timetable, job_name, past_name, progress_name};
use crate::crontab;
use crate::ids::Name;
use crate::job::{Job, Progress};
use crate::schedule::{self, BadSchedule, Schedule};
use crate::spec::{BadSpec, Spec, When};

/// What to do if a job with the same name exists.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Existing {
    /// Reject the new job.
    Stays,
    /// Change the existing job. It keeps its runs and counters, and no time of its schedule has a
    /// second run.
    Changes,
}

/// The reason why a job is rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Refused {
    /// The specification is invalid.
    #[error("{0}")]
    Bad(#[from] BadSpec),
    /// The schedule is invalid.
    #[error("{0}")]
    Schedule(#[from] BadSchedule),
    /// All times of the schedule have passed.
    #[error("all times of the schedule {0} have passed: set a later start")]
    Over(String),
    /// A job with this name exists.
    #[error("there is a job {0} already: use --replace to change it")]
    Duplicate(String),
    /// Two jobs of a request have the same name.
    #[error("two jobs are called {0}: names must be unique")]
    Twice(String),
    /// A parent does not exist.
    #[error("there is no job {0} to run after: add it first")]
    NoSuchJob(String),
    /// The jobs would run after each other.
    #[error("the jobs depend on each other in a circle: {}", .0.join(" → "))]
    Cycle(Vec<String>),
    /// No agent is suitable.
    #[error("no agent could ever run it: {0}")]
    Impossible(#[from] Impossible),
    /// The client may not run tasks as the user that the job names.
    #[error(transparent)]
    NotAllowed(#[from] sdk::NotAllowed),
    /// The job breaks a rule of the scheduler's role.
    #[error(transparent)]
    Rule(#[from] api::role_rules::BrokenRule),
    /// The scheduler has its maximum number of jobs.
    #[error("the scheduler has {0} jobs, which is the maximum")]
    Full(usize),
}

/// Returns the schedule of a job if it is the same `@every`, and its text.
fn same_interval(job: &Job, every: &str, zone: Option<&str>) -> Option<(Schedule, String)> {
    match &job.spec.when {
        When::Schedule { repeating, zone: same } if same.as_deref() == zone => {
            let schedule = Schedule::parse(repeating, zone, 0).ok()?;
            schedule.is_every(every).then(|| (schedule, repeating.clone()))
        }
        When::Schedule { .. } | When::After(_) => None,
    }
}

impl Timetable {
    /// Adds a job, or changes an existing one.
    ///
    /// # Errors
    /// Fails with the first error that it finds.
    pub fn add(
        &mut self,
        spec: Spec,
        existing: Existing,
        calls: &mut Calls,
    ) -> Result<(), Refused> {
        self.add_all(vec![spec], existing, calls)
    }

    /// Adds or changes jobs, all of them or none. Jobs that they run after must exist already.
    ///
    /// # Errors
    /// Fails with the first error that it finds.
    pub fn add_all(
        &mut self,
        specs: Vec<Spec>,
        existing: Existing,
        calls: &mut Calls,
    ) -> Result<(), Refused> {
        let set = |spec: &Spec| Action::change("set_schedule", &spec.name);
        calls.audit(specs.iter().map(set));
        let mut names = SortedSet::new();
        let is_new = |spec: &&Spec| !self.jobs.contains_key(spec.name.as_str());
        let count = self.jobs.len() + specs.iter().filter(is_new).count();
        if count > self.limits.jobs_max.max(self.jobs.len()) {
            return Err(Refused::Full(self.jobs.len()));
        }
        let mut checked = Vec::with_capacity(specs.len());
        for spec in specs {
            if !names.insert(spec.name.clone()) {
                return Err(Refused::Twice(spec.name));
            }
            checked.push(self.check(spec, existing, calls)?);
        }
        for (spec, progress) in checked {
            self.put(Arc::new(spec), progress, calls);
        }
        self.wind(calls);
        Ok(())
    }

    /// Returns true if a job would be refused because of the known agents.
    pub(crate) fn lacks_agents(&self, spec: &Spec) -> bool {
        spec.validate().is_ok() && self.queue.check_agents(&spec.work(None)).is_err()
    }

    /// Returns a job as it will be stored.
    fn check(
        &self,
        mut spec: Spec,
        existing: Existing,
        calls: &Calls,
    ) -> Result<(Spec, Progress), Refused> {
        spec.validate()?;
        calls.check_role_rules(None, &spec.task)?; // the master adds the default to each run
        calls.claim(&mut spec.task.run_as)?;
        let old = self.jobs.get(spec.name.as_str());
        match (old, existing) {
            (Some(_), Existing::Stays) => return Err(Refused::Duplicate(spec.name)),
            (Some(old), Existing::Changes) => calls.check_owner(old.spec.task.run_as.as_deref())?,
            (None, _) => {}
        }
        self.check_parents(&spec)?;
        self.queue.check_agents(&spec.work(None))?;
        let now_ms = calls.now_ms();
        let mut progress = old.map(|old| old.progress.clone()).unwrap_or_default();
        if let When::Schedule { repeating, zone } = &mut spec.when {
            *repeating = crontab::pick_random(&schedule::tidy(repeating), &spec.name).into_owned();
            let mut schedule = Schedule::parse_new(repeating, zone.as_deref(), now_ms)?;
            if schedule::every(repeating).is_some() {
                *repeating =
                    match old.and_then(|old| same_interval(old, repeating, zone.as_deref())) {
                        Some((same, before)) => {
                            schedule = same; // adding a job again does not delay its next run
                            before
                        }
                        None => schedule.rest(0),
                    };
            } else if repeating.contains("//") {
                *repeating = schedule.rest(0); // the schedule starts now
            }
            let late_ms = match schedule.has_start() {
                true => now_ms.saturating_sub(spec.epsilon.as_millis() as u64),
                false => now_ms,
            };
            let (from, since_ms) = match old {
                Some(old) if old.spec.when == spec.when && progress.disabled => {
                    (progress.next, now_ms)
                }
                Some(old) if old.spec.when == spec.when => (progress.next, 0),
                Some(_) => (0, late_ms.max(progress.due_ms.map_or(0, |due| due + 1))),
                None => (0, late_ms),
            };
            progress.next = schedule.first_since(from, since_ms);
            let had_times = schedule.at(0).is_some(); // R0 has none
            if old.is_none() && had_times && schedule.at(progress.next).is_none() {
                return Err(Refused::Over(schedule.rest(0)));
            }
        }
        progress.disabled = spec.disabled;
        progress.stamp = progress.stamp.max(self.floor);
        Ok((spec, progress))
    }

    /// Removes a job and kills its runs. Returns false if there is no such job.
    ///
    /// Jobs that ran after it run after its parents instead. If it had a schedule, and they have no
    /// other parent, they get that schedule, as in Chronos.
    pub fn remove(&mut self, name: &str, calls: &mut Calls) -> bool {
        let Some(job) = self.jobs.remove(name) else {
            return false;
        };
        for id in job.runs.values() {
            self.queue.withdraw(*id, calls);
        }
        for (stamp, _) in &job.past {
            calls.expunge(past_name(name, *stamp));
        }
        calls.expunge(progress_name(name));
        calls.expunge(job_name(name));
        self.floor = self.floor.max(job.progress.stamp);
        calls.store("floor", &self.floor);
        self.unlink(&job);
        for child in self.children.remove(name).unwrap_or_default() {
            self.inherit(&child, &job, calls);
        }
        self.wind(calls);
        true
    }

    /// Replaces a removed parent of a job.
    fn inherit(&mut self, name: &Name, gone: &Job, calls: &mut Calls) {
        let Some(job) = self.jobs.get(name) else {
            return;
        };
        let (mut spec, mut progress) = ((*job.spec).clone(), job.progress.clone());
        let mut parents = spec.parents().iter().cloned().collect::<SortedSet<_>>();
        parents.remove(&*gone.name);
        progress.parents.remove(&*gone.name);
        parents.extend(gone.spec.parents().iter().cloned());
        spec.when = match (parents.is_empty(), &gone.schedule) {
            (true, Some(Ok(schedule))) => {
                progress.next = schedule.index_in_rest(gone.progress.next);
                let repeating = schedule.rest(gone.progress.next);
                let zone = match &gone.spec.when {
                    When::Schedule { zone, .. } => zone.clone(),
                    When::After(_) => None,
                };
                When::Schedule { repeating, zone }
            }
            (_, _) => When::After(parents.into_iter().collect()),
        };
        self.put(Arc::new(spec), progress, calls);
        self.settle(name, calls); // the other parents may have run already
    }

    /// Adds a job, or replaces the one with its name, and stores it.
    fn put(&mut self, spec: Arc<Spec>, progress: Progress, calls: &mut Calls) {
        let name: Name = spec.name.as_str().into();
        self.uploads.add(spec.files.iter().map(|file| file.value.as_str()));
        calls.store_in_format(job_name(&name), spec.task.format(), &spec);
        calls.store(progress_name(&name), &progress);
        let mut job = Job::new(spec, progress, calls.now_ms());
        if let Some(old) = self.jobs.remove(&name) {
            self.unlink(&old);
            (job.runs, job.past) = (old.runs, old.past);
        }
        // Waiting runs and retries use the new specification.
        for id in job.runs.values() {
            let run = self.queue.job(*id);
            let arguments = run.and_then(|run| run.origin.arguments.as_deref());
            let work = job.work(arguments);
            self.queue.change(*id, work);
        }
        self.insert(job, calls);
    }

    /// Adds a job to all indices.
    pub(super) fn insert(&mut self, job: Job, calls: &Calls) {
        let name = job.name.clone();
        for parent in job.spec.parents() {
            let children = self.children.entry(parent.as_str().into()).or_default();
            children.insert(name.clone());
        }
        let stamps: Vec<u64> = job.runs.keys().copied().collect();
        self.jobs.insert(name.clone(), job);
        stamps.into_iter().for_each(|stamp| self.watch(&name, stamp, calls));
        self.expect(&name);
        self.line_up(&name);
    }

    /// Removes a job from the lists of its parents.
    fn unlink(&mut self, job: &Job) {
        for parent in job.spec.parents() {
            if let Some(children) = self.children.get_mut(parent.as_str()) {
                children.remove(&job.name);
                if children.is_empty() {
                    self.children.remove(parent.as_str());
                }
            }
        }
    }

    /// Checks that all parents of a job exist, and that none runs after the job.
    fn check_parents(&self, spec: &Spec) -> Result<(), Refused> {
        // For each job that was reached, the one that it was reached from.
        let mut from: SortedMap<&str, &str> = SortedMap::new();
        let mut next: Vec<(&str, &str)> = Vec::new();
        let name = spec.name.as_str();
        next.extend(spec.parents().iter().map(|parent| (parent.as_str(), name)));
        while let Some((job, child)) = next.pop() {
            if job == name {
                let (mut cycle, mut at) = (vec![name.to_owned()], child);
                while at != name {
                    cycle.push(at.to_owned());
                    at = from.get(at).copied().unwrap_or(name);
                }
                cycle.push(name.to_owned());
                return Err(Refused::Cycle(cycle));
            }
            let Some(there) = self.jobs.get(job) else {
                return Err(Refused::NoSuchJob(job.to_owned()));
            };
            if from.insert(job, child).is_none() {
                next.extend(there.spec.parents().iter().map(|parent| (parent.as_str(), job)));
            }
        }
        Ok(())
    }
}
