//! Launching runs on offers, fairly between users.

use std::collections::HashSet;
use std::sync::Arc;

use sdk::placement::Fleet;
use sdk::{Calls, Task};
use small_code::SortedSet;
use types::{Offer, Priority, Resources};

use super::pending::{Group, KINDS_MAX};
use super::share::Amounts;
use super::{Origin, Queue};
use crate::ids::{JobId, RunId};
use crate::job::{Active, AgentAddress, Job, RunState};
use crate::spec::Spec;

/// Maximum number of tasks per offer, and maximum size of their commands and variables in bytes: a
/// launch is one message. More tasks are launched on the next offer.
const LAUNCHES_MAX: usize = 2_000;
const MESSAGE_MAX: usize = 4 << 20;

/// The tasks of the runs that start on an offer.
#[derive(Debug)]
pub struct Launched {
    /// The tasks, to accept the offer with.
    pub tasks: Vec<Task>,
    /// True if the message has no room for more tasks. Others may fit the offer.
    pub is_full: bool,
}

/// Returns whether a message has no room for more tasks.
fn is_full(tasks: &[Task], bytes: usize) -> bool {
    tasks.len() >= LAUNCHES_MAX || bytes >= MESSAGE_MAX
}

/// Returns whether the runs of a job are part of the request that is named after another job of the same user.
fn shares_request(spec: &Arc<Spec>, named: &Arc<Spec>) -> bool {
    let (task, other) = (&spec.task, &named.task);
    let is_alike = || {
        (&task.need, task.urgency, task.timeout, task.offered_ports())
            == (&other.need, other.urgency, other.timeout, other.offered_ports())
            && task.constraints().eq(other.constraints())
            && !task.has_siblings()
    };
    spec.nodes == 0 && (Arc::ptr_eq(spec, named) || is_alike())
}

impl<O: Origin> Queue<O> {
    /// Selects all runs that fit an offer. Those of the request that it names come first: the master has chosen them by
    /// the shares of all users, and may have kept the room for them. The rest goes to urgent runs first, and each time
    /// to the user with the lowest share. The caller has to accept the offer with their tasks.
    pub fn fill(&mut self, offer: &Offer, calls: &mut Calls) -> Launched {
        let mut left = offer.resources.clone();
        let (mut tasks, mut bytes) = (Vec::new(), 0);
        let listed = match self.pending.groups() > KINDS_MAX {
            true => self.listed(),
            false => Vec::new(),
        };
        if let Some((named, count)) = self.named_by(offer) {
            let mut misses = HashSet::new();
            while tasks.len() < count as usize && !is_full(&tasks, bytes) {
                let mut found = None;
                let run = self.pending.next(&named.user, &listed, &mut misses, |run| {
                    let is_meant = self
                        .jobs
                        .get(&run.job)
                        .is_some_and(|job| shares_request(&job.spec, &named));
                    found = is_meant.then(|| self.room(run, offer, &left)).flatten();
                    found.is_some()
                });
                let Some((run, used)) = run.zip(found) else { break };
                left -= &used;
                bytes += self.jobs.get(&run.job).map_or(0, |job| job.spec.bytes());
                tasks.extend(self.launch(run, used, offer, calls));
            }
        }
        for urgency in self.pending.urgencies() {
            let launched = (&mut tasks, &mut bytes);
            self.fill_with((urgency, &listed), offer, &mut left, launched, calls);
        }
        let is_full = is_full(&tasks, bytes);
        Launched { tasks, is_full }
    }

    /// Launches those of these jobs with one run that wait and fit an offer, in their order. The caller has to accept
    /// the offer with their tasks.
    pub fn launch_on(&mut self, offer: &Offer, jobs: Vec<JobId>, calls: &mut Calls) -> Vec<Task> {
        let (mut left, mut tasks, mut bytes) = (offer.resources.clone(), Vec::new(), 0);
        for run in jobs.into_iter().map(|job| RunId { job, place: 0 }) {
            if !is_full(&tasks, bytes)
                && let Some(used) = self.room(run, offer, &left)
                && let Some(task) = self.launch(run, used.clone(), offer, calls)
            {
                left -= &used;
                bytes += self.jobs.get(&run.job).map_or(0, |job| job.spec.bytes());
                tasks.push(task);
            }
        }
        tasks
    }

    /// Returns the job after which the request of an offer is named, and the number of runs that the offer is for. All
    /// runs of that job may have been launched meanwhile: the request also stands for the equal runs of later jobs of
    /// the user.
    fn named_by(&self, offer: &Offer) -> Option<(Arc<Spec>, u32)> {
        let offered = offer.request.as_ref()?;
        let is_named = |job: &&Job<O>| job.origin.request(job.id) == offered.request;
        let number = offered.request.strip_prefix("job ").and_then(|number| number.parse().ok());
        let by_number = number.and_then(|number| self.jobs.get(&JobId(number))).filter(is_named);
        let job = by_number.or_else(|| {
            let listed = self.listed().into_iter();
            listed.filter_map(|group| self.jobs.get(&group.first.job)).find(is_named)
        })?;
        Some((job.spec.clone(), offered.count))
    }

    /// Adds the tasks of runs with one urgency that fit the rest of an offer, and their size.
    fn fill_with(
        &mut self,
        (urgency, listed): (Priority, &[Group]),
        offer: &Offer,
        left: &mut Resources,
        (tasks, bytes): (&mut Vec<Task>, &mut usize),
        calls: &mut Calls,
    ) {
        let total = match self.agents.is_empty() {
            true => Amounts::of(&offer.resources),
            false => self.agents.total(),
        };
        let by_share = |user: &str| (self.shares.share_ppm(user, total), user.to_owned());
        let mut turns: SortedSet<(u64, String)> = self.pending.users().map(by_share).collect();
        let mut misses = HashSet::new();
        while !is_full(tasks, *bytes)
            && let Some((_, user)) = turns.pop_first()
        {
            let mut found = None;
            let fits = |run: RunId| {
                let job = self.jobs.get(&run.job);
                let is_due = |spec: &Spec| spec.task.urgency == urgency && spec.nodes == 0;
                let is_due = job.is_some_and(|job| is_due(&job.spec));
                found = is_due.then(|| self.room(run, offer, left)).flatten();
                found.is_some()
            };
            let run = self.pending.next(&user, listed, &mut misses, fits);
            let Some((run, used)) = run.zip(found) else {
                continue; // no waiting run of this user fits
            };
            *left -= &used;
            *bytes += self.jobs.get(&run.job).map_or(0, |job| job.spec.bytes());
            tasks.extend(self.launch(run, used, offer, calls));
            turns.insert((self.shares.share_ppm(&user, total), user));
        }
    }

    /// Returns the resources that a run would use of those left in an offer, or `None` if it does
    /// not fit.
    fn room(&self, run: RunId, offer: &Offer, left: &Resources) -> Option<Resources> {
        let job = self.jobs.get(&run.job)?;
        let spec = &job.spec;
        if spec.at_once > 0 && job.active >= spec.at_once
            || !self.settings.may_use(spec, &offer.role)
        {
            return None;
        }
        let alone = Fleet::default();
        let fleet = self.siblings(run.job).unwrap_or(&alone);
        spec.task.fit(offer, left, fleet).ok()
    }

    pub(super) fn launch(
        &mut self,
        id: RunId,
        used: Resources,
        offer: &Offer,
        calls: &mut Calls,
    ) -> Option<Task> {
        let spec = self.jobs.get(&id.job)?.spec.clone();
        if !self.pending.remove(&spec, id) {
            return None;
        }
        let origin = &self.jobs.get(&id.job)?.origin;
        let request = origin.group().unwrap_or_else(|| origin.request(id.job));
        let task = self.task(id, &spec, &used, offer, calls.now_ms())?.request(request);
        let task = origin.complete(task, &used);
        self.shares.add(&spec.user, Amounts::of(&used));
        self.active += 1;
        let job = self.jobs.get_mut(&id.job)?;
        job.active += 1;
        let place = AgentAddress {
            agent_id: offer.agent_id.clone(),
            hostname: offer.hostname.clone(),
            address: offer.agent_address.clone(),
        };
        self.fleets.add((&*job, id.place), &place, Some(&offer.attributes));
        let run = job.runs.get_mut(id.place as usize)?;
        run.state = RunState::Active(Box::new(Active {
            place,
            used,
            launched_ms: calls.now_ms(),
            started_ms: None,
            killing: false,
            others: None,
            unseen_ms: None,
            usage: None,
        }));
        self.store(id, calls);
        Some(task)
    }

    /// Returns whether an offer has room for a run of a job that is not in the queue yet.
    pub fn would_fit(&self, spec: &Spec, offer: &Offer) -> bool {
        spec.task.fit(offer, &offer.resources, &Fleet::default()).is_ok()
    }
}
