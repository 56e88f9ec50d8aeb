//! Requests for the runs that wait: what each needs, the most urgent first.
//!
//! The master takes a limited number of requests. If more groups of runs wait, the list has those whose turn it is, and
//! the [smallest](super::sizes) ones. So runs without room cannot hide one that could start.

use std::collections::HashSet;
use std::time::Duration;

use sdk::{Calls, TaskSpec, merge_requests};
use small_code::SortedSet;
use types::{MAX_REQUESTS, TaskRequest};

use super::pending::Group;
use super::sizes::Readiness;
use super::why::verb;
use super::{Origin, Queue};
use crate::ids::{JobId, RunId};
use crate::job::Job;

/// Maximum number of jobs to list that wait for others.
const BLOCKED_MAX: usize = 20;
/// Maximum number of requests for jobs. One more counts the runs that are not listed.
const LISTED_MAX: usize = MAX_REQUESTS - 1;
/// Maximum number of requests for the smallest groups. If there are more, the list has a page of them at a time.
const PAGE: usize = MAX_REQUESTS / 2;
/// Time for which a page is listed.
const PAGE_TIME: Duration = Duration::from_secs(1);
/// Token of the timer for the next page. Ids of jobs start at 1, so no run has this token.
pub(super) const NEXT_PAGE: u64 = 1;
/// Name of the request that counts the waiting runs without a request of their own.
pub const UNLISTED: &str = "unlisted runs";

/// The page of the smallest groups that is listed.
#[derive(Debug, Default)]
pub(super) struct Paging {
    pub(super) page: usize,
    has_timer: bool,
}

impl<O: Origin> Job<O> {
    /// Returns the request for some runs of the job. Its user is the account.
    pub(super) fn request(&self, count: u32) -> TaskRequest {
        TaskRequest {
            role: self.spec.role.clone().unwrap_or_default(),
            account: Some(self.spec.user.clone()),
            since_ms: Some(self.submitted_ms),
            ..self.spec.task.request(self.origin.request(self.id), count)
        }
    }
}

impl Queue {
    /// Returns the requests, and one that counts all other waiting runs.
    pub(super) fn all_requests(&self) -> Vec<TaskRequest> {
        let (mut requests, listed) = self.requests_and_runs();
        let unlisted = self.open.saturating_sub(self.active + listed);
        if unlisted > 0 {
            let why = "earlier runs, the limit of an array, a retry or a release (see `tepui jobs show JOB`)";
            let count = u32::try_from(unlisted).unwrap_or(u32::MAX);
            requests.push(TaskRequest {
                waits_for: Some(why.to_owned()),
                ..TaskSpec::default().request(UNLISTED, count)
            });
        }
        requests
    }
}

impl<O: Origin> Queue<O> {
    /// Returns the waiting runs as requests, in turns of the users: those with the lowest share come first.
    pub fn requests(&self) -> Vec<TaskRequest> {
        self.requests_and_runs().0
    }

    /// Returns the requests, and the number of runs that they stand for.
    fn requests_and_runs(&self) -> (Vec<TaskRequest>, u64) {
        let listed = self.listed().into_iter();
        let waiting = listed.filter_map(|group| {
            let runs = self.startable(group);
            Some((self.request(group.first, runs)?, runs as u64))
        });
        let all = waiting.chain(self.blocked()).take(LISTED_MAX);
        let (requests, runs): (Vec<_>, Vec<_>) = all.unzip();
        (requests, runs.iter().sum())
    }

    /// Returns the groups for which there is a request, in their order.
    pub(super) fn listed(&self) -> Vec<Group> {
        let total = self.agents.total();
        let users = self.pending.users();
        let users = users.map(|user| (self.shares.share_ppm(user, total), user));
        let mut users: Vec<(u64, &str)> = users.collect();
        users.sort_unstable();
        let users: Vec<&str> = users.into_iter().map(|(_, user)| user).collect();
        let in_turns = self.pending.in_turns(&users);
        let in_turns = in_turns.filter(|group| self.startable(*group) > 0);
        let first: Vec<Group> = in_turns.take(LISTED_MAX + 1).collect();
        if first.len() <= LISTED_MAX {
            return first;
        }
        let smallest = self.pending.smallest(|group| self.readiness(group));
        with_smallest(first, smallest, self.paging.page)
    }

    /// Returns the number of runs of a group that could start now if there were room.
    fn startable(&self, group: Group) -> usize {
        let Some(job) = self.jobs.get(&group.first.job) else {
            return 0;
        };
        match job.spec.at_once {
            _ if !self.settings.serves(&job.spec) => 0,
            _ if job.spec.nodes > 0 && job.open as usize != group.count => 0,
            0 => group.count,
            most => group.count.min(most.saturating_sub(job.active) as usize),
        }
    }

    fn readiness(&self, group: Group) -> Readiness {
        match self.startable(group) {
            0 => Readiness::NotReady,
            _ if self.siblings(group.first.job).is_some() => Readiness::Restricted,
            _ => Readiness::Ready,
        }
    }

    /// Starts the timer for the next page, if not all groups are listed.
    pub(super) fn schedule_page(&mut self, calls: &mut Calls) {
        if !self.paging.has_timer && self.pending.groups() > LISTED_MAX {
            self.paging.has_timer = true;
            calls.after(PAGE_TIME, NEXT_PAGE);
        }
    }

    /// Handles the timer for the next page.
    pub(super) fn turn_page(&mut self, calls: &mut Calls) {
        self.paging.page += 1;
        self.paging.has_timer = false;
        self.schedule_page(calls);
    }

    /// Returns the request for a number of runs like `first`.
    fn request(&self, first: RunId, count: usize) -> Option<TaskRequest> {
        let job = self.jobs.get(&first.job)?;
        if job.spec.nodes > 0 {
            return self.request_together(job, count);
        }
        let count = u32::try_from(count).unwrap_or(u32::MAX);
        Some(job.request(count))
    }

    /// Returns jobs that wait for others to end, with the number of their runs.
    fn blocked(&self) -> impl Iterator<Item = (TaskRequest, u64)> {
        let mut seen = SortedSet::new();
        let first = move |(before, dependents): (&JobId, &Vec<JobId>)| {
            let job = self.jobs.get(dependents.first()?)?;
            let (_, on) = self.open_dependencies(job).find(|(id, _)| id == before)?;
            let request = TaskRequest {
                waits_for: Some(format!("job {before} to {}", verb(on))),
                ..job.request(job.open)
            };
            (self.settings.serves(&job.spec) && seen.insert(job.id))
                .then_some((request, job.open.into()))
        };
        self.dependents.iter().take(BLOCKED_MAX).filter_map(first)
    }

    /// Returns the name under which the master knows the request for a waiting run. Equal runs of several jobs share
    /// one.
    pub fn request_of(&self, id: RunId) -> Option<String> {
        self.request_among(id, &merge_requests(self.requests()))
    }

    /// Like [`request_of`](Queue::request_of), with the requests as they are sent.
    pub(crate) fn request_among(&self, id: RunId, sent: &[TaskRequest]) -> Option<String> {
        let job = self.jobs.get(&id.job)?;
        let count = if job.spec.nodes > 0 { job.open } else { 1 };
        let own = self.request(id, count as usize)?;
        let alike = sent.iter().filter(|request| request.is_like(&own));
        let alike = alike.max_by_key(|request| request.name == own.name);
        alike.map(|request| request.name.clone())
    }
}

/// Returns a full list: a page of the `smallest` groups, and as many of the `first` ones as there is room for. Groups
/// keep their order.
fn with_smallest(mut first: Vec<Group>, mut smallest: Vec<Group>, page: usize) -> Vec<Group> {
    let kinds = |groups: &[Group]| groups.iter().map(|it| it.kind).collect::<HashSet<_>>();
    let always = kinds(&first[..LISTED_MAX - PAGE]);
    smallest.retain(|group| !always.contains(&group.kind));
    let pages = smallest.len().div_ceil(PAGE).max(1);
    let page = smallest.chunks(PAGE).nth(page % pages).unwrap_or_default();
    let (of_page, mut room) = (kinds(page), LISTED_MAX - page.len());
    first.retain(|group| {
        let takes_room = !of_page.contains(&group.kind) && room > 0;
        room -= usize::from(takes_room);
        takes_room || of_page.contains(&group.kind)
    });
    let listed = kinds(&first);
    first.extend(page.iter().filter(|group| !listed.contains(&group.kind)));
    first
}
