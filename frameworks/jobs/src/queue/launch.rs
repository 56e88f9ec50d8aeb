//! Launching runs on offers, fairly between users.

use std::collections::{BTreeSet, HashSet};

use sdk::placement::Fleet;
use sdk::{Calls, Task};
use types::{Offer, Priority, Resources};

use super::pending::{Group, KINDS_MAX};
use super::share::Amounts;
use super::{Origin, Queue};
use crate::ids::RunId;
use crate::job::{Active, AgentAddress, RunState};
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

impl<O: Origin> Queue<O> {
    /// Selects all runs that fit an offer: urgent ones first, and each time of the user with the lowest share. The first
    /// run is one of the request that the offer names, because the master may have kept the room for it. The caller has to accept the offer with their tasks.
    pub fn fill(&mut self, offer: &Offer, calls: &mut Calls) -> Launched {
        let mut left = offer.resources.clone();
        let (mut tasks, mut bytes) = (Vec::new(), 0);
        let is_for_one = offer.request.as_ref().is_some_and(|tasks| tasks.count == 1);
        let listed = match is_for_one || self.pending.groups() > KINDS_MAX {
            true => self.listed(),
            false => Vec::new(),
        };
        if let Some(run) = self.requested(offer, &listed)
            && let Some(used) = self.room(run, offer, &left)
        {
            left -= &used;
            bytes += self.jobs.get(&run.job).map_or(0, |job| job.spec.bytes());
            tasks.extend(self.launch(run, used, offer, calls));
        }
        for urgency in self.pending.urgencies() {
            let launched = (&mut tasks, &mut bytes);
            self.fill_with((urgency, &listed), offer, &mut left, launched, calls);
        }
        let is_full = is_full(&tasks, bytes);
        Launched { tasks, is_full }
    }

    /// Returns the next run of the request that an offer names, if the offer is for a single run. A request stands for the
    /// equal runs of all users, whose shares may have changed since it was sent.
    ///
    /// Offers for several runs go to the users by their shares: the master does not know users, and offers a whole idle cluster
    /// for the first request.
    fn requested(&self, offer: &Offer, listed: &[Group]) -> Option<RunId> {
        let offered = offer.request.as_ref().filter(|tasks| tasks.count == 1)?;
        let listed = listed.iter().map(|group| group.first);
        let jobs = listed.filter_map(|run| Some((run, self.jobs.get(&run.job)?)));
        let jobs: Vec<_> = jobs.filter(|(_, job)| job.spec.nodes == 0).collect();
        let mut named = jobs.iter();
        let (_, named) = named.find(|(run, job)| job.origin.request(run.job) == offered.request)?;
        let task = &named.spec.task;
        let mut alike = jobs.iter().filter(|(_, job)| {
            job.spec.task.need == task.need && job.spec.task.urgency == task.urgency
        });
        let fits = |run: RunId| self.room(run, offer, &offer.resources).is_some();
        alike.find(|(run, _)| fits(*run)).map(|(run, _)| *run)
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
        let mut turns: BTreeSet<(u64, String)> = self.pending.users().map(by_share).collect();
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
        if spec.at_once > 0 && job.active >= spec.at_once {
            return None;
        }
        let alone = Fleet::default();
        let fleet = self.fleets.get(&run.job).unwrap_or(&alone);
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
        let request = self.jobs.get(&id.job)?.origin.request(id.job);
        let task = self.task(id, &spec, &used, offer)?.request(request);
        self.shares.add(&spec.user, Amounts::of(&used));
        if spec.task.has_siblings() {
            let fleet = self.fleets.entry(id.job).or_default();
            fleet.add(id.place.to_string(), offer);
        }
        self.active += 1;
        let job = self.jobs.get_mut(&id.job)?;
        job.active += 1;
        let run = job.runs.get_mut(id.place as usize)?;
        run.state = RunState::Active(Box::new(Active {
            place: AgentAddress {
                agent_id: offer.agent_id.clone(),
                hostname: offer.hostname.clone(),
                address: offer.agent_address.clone(),
            },
            used,
            launched_ms: calls.now_ms(),
            started_ms: None,
            killing: false,
            others: None,
            unseen_ms: None,
        }));
        self.store(id, calls);
        Some(task)
    }

    /// Returns whether an offer has room for a run of a job that is not in the queue yet.
    pub fn would_fit(&self, spec: &Spec, offer: &Offer) -> bool {
        spec.task.fit(offer, &offer.resources, &Fleet::default()).is_ok()
    }
}
