//! Decides when and where the next attempt of a task may start. [`Launcher::review`] derives that from the present
//! facts, and passes it to the queue. None of it is stored.

use std::num::NonZero;
use std::sync::Arc;
use std::time::Duration;

use api::kept_room::KEPT_MAX;
use durable::tasks::exchange::{Added, key};
use jobs::job::{Job, RunState};
use jobs::queue::Origin as _;
use jobs::spec::Spec;
use sdk::{Calls, delayed_replacement};
use types::{AgentId, Constraint, MAX_REQUESTS, TaskRequest};

use super::claims::Obstacle;
use super::record::OfProgram;
use super::{Known, Launcher, Stage, is_launched};

/// Token of the timer at which a [`Preference`] ends.
pub(super) const REVIEW: u64 = u64::MAX - 16;
/// Time after its pause for which a retry waits for another machine.
const AVOIDING: Duration = Duration::from_secs(10);
/// Maximum number of machines that a retry avoids.
const AVOIDED_MAX: usize = 8;
/// Maximum length of a reason in a request, in bytes. The master ignores all requests if one has over 4,096.
const REASON_MAX: usize = 2000;
/// The priority of jobs that start first.
const FIRST: i8 = -20;

#[derive(Debug, Clone, PartialEq)]
enum Preference {
    /// The room that the master keeps after the end of the predecessor or of the last attempt.
    KeptRoom,
    /// Other agents than these.
    Avoid(Vec<AgentId>),
}

/// Additions to the stored job of a task.
#[derive(Debug, Default, PartialEq)]
struct Course {
    /// The only agent that it can use. `None`: any.
    agent: Option<AgentId>,
    preference: Option<Preference>,
}

#[derive(Default)]
pub(super) struct Steering {
    /// True while another task with its name is on a machine.
    is_behind: bool,
    /// What it waits for besides room. `None`: nothing.
    pub(super) waits_for: Option<String>,
    /// The agents on which it has failed since it was last healthy, the latest first.
    pub(super) failed_on: Vec<AgentId>,
    /// With its end by the steady clock.
    preference: Option<(Preference, u64)>,
    /// The additions that the job in the queue has.
    course: Course,
}

impl Steering {
    fn prefer(&mut self, preference: Preference, time: Duration, calls: &mut Calls) {
        self.preference = Some((preference, calls.steady_ms() + time.as_millis() as u64));
        calls.after(time, REVIEW);
    }

    pub(super) fn inherit_room(&mut self, calls: &mut Calls) {
        self.prefer(Preference::KeptRoom, KEPT_MAX, calls);
    }

    pub(super) fn has_kept_room(&self) -> bool {
        matches!(self.preference, Some((Preference::KeptRoom, _)))
    }

    /// Returns true if it waits for the end of its predecessor, or for the room that is kept afterwards.
    pub(super) fn is_successor(&self) -> bool {
        self.is_behind || self.has_kept_room()
    }

    pub(super) fn has_expired(&self, now_ms: u64) -> bool {
        self.preference.as_ref().is_some_and(|(_, until_ms)| *until_ms <= now_ms + 1)
    }
}

fn not_on(agent: &AgentId) -> Option<Constraint> {
    let escaped = |c: char| match c.is_ascii_alphanumeric() || c == '-' {
        true => c.to_string(),
        false => c.escape_unicode().to_string(),
    };
    let pattern: String = agent.as_str().chars().map(escaped).collect();
    Constraint::new("@agent", "UNLIKE", Some(&pattern)).ok()
}

impl Course {
    fn applied_to(&self, stored: &Spec) -> Spec {
        let mut spec = stored.clone();
        spec.task.constraints.extend(self.agent.iter().map(Constraint::on_agent));
        match &self.preference {
            Some(Preference::Avoid(agents)) => {
                spec.task.constraints.extend(agents.iter().filter_map(not_on))
            }
            Some(Preference::KeptRoom) => {
                // The master finds the request by its name. So it must be among the listed ones, and must not be merged
                // with equal ones, which any constraint on siblings prevents.
                spec.priority = FIRST;
                if !spec.task.has_siblings() {
                    spec.task.constraints.push(Constraint::per_agent(NonZero::<u32>::MIN));
                }
            }
            None => {}
        }
        spec
    }
}

impl Launcher {
    /// Adds or removes a named task. Lets one with the same name start only while no other one is on a machine.
    pub(super) fn line_up(&mut self, added: &Added, is_added: bool, calls: &mut Calls) {
        let Some(name) = added.name.clone() else { return };
        let names = (added.entity.clone(), name);
        let mut keys = self.named.remove(&names).unwrap_or_default();
        let _ = if is_added {
            keys.insert(key(&added.id).to_owned())
        } else {
            keys.remove(key(&added.id))
        };
        let is_on_machine = |key: &&String| {
            self.tasks.get(*key).and_then(|it| self.job_of(it)).is_some_and(is_launched)
        };
        let launched = Vec::from_iter(keys.iter().filter(is_on_machine));
        if !keys.is_empty() {
            self.named.insert(names, keys.clone());
        }
        for key in &keys {
            let Some(Known { steering, .. }) = self.tasks.get_mut(key) else { continue };
            let is_behind = !launched.is_empty() && !launched.contains(&key);
            if std::mem::replace(&mut steering.is_behind, is_behind) != is_behind {
                if !is_behind {
                    steering.inherit_room(calls);
                }
                self.review(key, calls);
            }
        }
    }

    /// Returns the only agent on which a task can start. `None`: any.
    fn check(&self, task: &OfProgram) -> Result<Option<AgentId>, Obstacle> {
        let options = &task.added.task.options;
        if options.is_empty() {
            return Ok(None);
        }
        let unknown = || Obstacle::Waits("the rules of its role to be read".to_owned());
        let terms = self.terms.as_ref().ok_or_else(unknown)?;
        if options.urgent && !terms.allows_urgent.ok_or_else(unknown)? {
            return Err(Obstacle::Invalid(format!(
                "the role {} restricts urgent tasks: deploy the program with --urgent, which needs that right",
                terms.role
            )));
        }
        self.claims.check(terms, task)
    }

    /// Holds, releases, redirects or refuses a task.
    pub(super) fn review(&mut self, key: &str, calls: &mut Calls) {
        let Some(known) = self.tasks.get_mut(key) else { return };
        if known.steering.has_expired(calls.steady_ms()) {
            known.steering.preference = None;
        }
        let Stage::Open(id) = known.stage else { return };
        let Some(job) = self.queue.job(id).filter(|job| !job.is_over()) else { return };
        if is_launched(job) {
            // The queue can give up the attempt by itself, and the next one needs a review first.
            let has_options = !job.origin.added.task.options.is_empty();
            return self.queue.set_held(id, has_options);
        }
        let stored = job.origin.spec.clone();
        let (agent, waits_for) = match self.check(&job.origin) {
            Ok(agent) => (agent, None),
            Err(Obstacle::Waits(what)) => (None, Some(what)),
            Err(Obstacle::Unclaimed) => (None, Some(self.claims.request(key))),
            Err(Obstacle::Invalid(reason)) => return self.refuse(key, reason, calls),
        };
        let Some(Known { steering, .. }) = self.tasks.get_mut(key) else { return };
        self.queue.set_held(id, steering.is_behind || waits_for.is_some());
        self.needs_agents |= waits_for.is_some() && steering.waits_for.is_none();
        steering.waits_for = waits_for;
        let course = Course { agent, preference: steering.preference.clone().map(|it| it.0) };
        if course != steering.course {
            self.queue.change(id, Arc::new(course.applied_to(&stored)));
            if let Some(origin) = self.queue.origin_mut(id) {
                origin.is_steered = course != Course::default();
            }
            steering.course = course;
        }
    }

    pub(super) fn review_all(&mut self, is_due: &dyn Fn(&Known) -> bool, calls: &mut Calls) {
        let due = self.tasks.iter().filter(|(_, known)| is_due(known));
        for key in Vec::from_iter(due.map(|(key, _)| key.clone())) {
            self.review(&key, calls);
        }
    }

    /// Chooses the place of the next attempt after a copy of a task has ended on an agent.
    pub(super) fn steer_retry(
        &mut self,
        key: &str,
        (copy, agent): (u32, AgentId),
        calls: &mut Calls,
    ) {
        let Some(Known { stage: Stage::Open(id), steering, added, .. }) = self.tasks.get_mut(key)
        else {
            return;
        };
        let Some(job) = self.queue.job(*id) else { return };
        let pause = match job.runs[copy as usize].state {
            RunState::Retrying(until_ms) => {
                Some(Duration::from_millis(until_ms.saturating_sub(calls.steady_ms())))
            }
            RunState::Queued => None,
            RunState::Active(_) | RunState::Over(_) => return,
        };
        let is_repeated = pause.is_some() && steering.failed_on.contains(&agent);
        if pause.is_some() {
            steering.failed_on.retain(|it| *it != agent);
            steering.failed_on.insert(0, agent);
            steering.failed_on.truncate(AVOIDED_MAX);
        }
        steering.preference.take_if(|it| pause.is_some() || it.0 == Preference::KeptRoom);
        let has_volume = !added.task.options.volumes.is_empty();
        if job.origin.is_server() && (has_volume || !is_repeated) {
            if pause.is_none_or(|pause| pause < KEPT_MAX) {
                steering.inherit_room(calls);
            }
        } else if let Some(pause) =
            pause.filter(|_| !has_volume && self.has_scheduler != Some(true))
        {
            let failed = &steering.failed_on;
            let mut choices =
                (1..=failed.len()).rev().map(|count| Preference::Avoid(failed[..count].to_vec()));
            let leaves_agent = |it: &Preference| {
                let course = Course { agent: None, preference: Some(it.clone()) };
                self.queue.check_agents(&course.applied_to(&job.origin.spec)).is_ok()
            };
            if let Some(preference) = choices.find(leaves_agent) {
                steering.prefer(preference, pause + AVOIDING, calls);
            }
        }
        self.review(key, calls);
    }

    /// Returns the requests that the queue does not list: of held tasks, and of retries whose room is kept.
    pub(super) fn held_requests(&self) -> impl Iterator<Item = TaskRequest> {
        let is_paused = |job: &&Job<OfProgram>| matches!(job.runs[0].state, RunState::Retrying(_));
        let requests = self.tasks.values().filter_map(move |known| match &known.steering {
            Steering { waits_for: Some(what), .. } => {
                let job = self.job_of(known)?;
                let waits_for = Some(what[..what.floor_char_boundary(REASON_MAX)].to_owned());
                Some(TaskRequest {
                    waits_for,
                    ..job.spec.task.request(job.origin.request(job.id), 1)
                })
            }
            Steering { preference: Some((Preference::KeptRoom, _)), .. } => {
                let job = self.job_of(known).filter(is_paused)?;
                Some(delayed_replacement(job.origin.request(job.id)))
            }
            _ => None,
        });
        requests.take(MAX_REQUESTS)
    }
}
