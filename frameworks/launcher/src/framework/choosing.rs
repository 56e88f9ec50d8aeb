//! Shows all machines to the scheduler of a program, and launches its tasks where it has placed them.
//!
//! Waiting tasks are requested like any others, and the scheduler is called when the master offers room for them. That
//! offer is held meanwhile: in a full cluster, no resources are ever seen free. The choice of another machine becomes a
//! request for that machine.

#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::HashMap;
use std::time::Duration;

use api::master::AgentSummary;
use durable::tasks::exchange::{CHOOSING, key};
use durable::tasks::{self, Offers, Placed, Waiting};
use jobs::ids::JobId;
use jobs::job::{Job, Run, RunState};
use jobs::queue::Origin as _;
use sdk::Calls;
use sdk::placement::Fleet;
use small_code::{SortedMap, SortedSet};
use types::{AgentId, Constraint, Filters, Offer, OfferId, Resources, Scalar, TaskRequest};

use super::agents::{LISTING, OwnUse};
use super::record::OfProgram;
use super::{Launcher, Stage};

/// Token of the timer for held offers and choices. Those of the queue are lower.
pub(super) const EXPIRY: u64 = u64::MAX;
/// Maximum number of held offers.
const HELD_MAX: usize = 100;
/// Time after the last declined offer at which all return. The master alone would double that time with each refusal.
const REVIVAL: Duration = Duration::from_secs(4);
/// Time for the master to offer a chosen machine. Quotas and bookings can keep it from doing so.
const GRANTING: Duration = Duration::from_secs(5);
/// Time after a refused choice for which its task only fits machines with offers, in milliseconds. Otherwise a
/// scheduler could choose a booked machine forever.
const REFUSED_MS: u64 = 30_000;
/// Maximum number of machines in a report, and of its pairs of a waiting task and a machine. They bound its size.
const MACHINES_MAX: usize = 1000;
const PAIRS_MAX: usize = 200_000;

/// A task that waits for an offer of the machine that the scheduler has chosen.
#[derive(Clone)]
pub(super) struct Choice {
    job: JobId,
    agent: AgentId,
    pub(super) hostname: String,
    /// Time at which the choice counts as refused, by the steady clock.
    until_ms: u64,
}

#[derive(Default)]
pub(super) struct Held {
    /// Each offer with the time at which it is declined, by the steady clock.
    offers: SortedMap<u64, (Offer, u64)>,
    /// Number of the next offer.
    next: u64,
    /// Number of the first offer that no report has had.
    unreported: u64,
    /// Time at which declined offers are requested again, by the steady clock. `None`: none was declined.
    revival_ms: Option<u64>,
    /// The machines of the last report, each with its hostname. Their positions are their numbers.
    shown: Vec<(AgentId, String)>,
    /// In the order in which the scheduler has made them.
    choices: Vec<Choice>,
    /// Tasks with a refused choice, each with the end of [`REFUSED_MS`] by the steady clock.
    refused: SortedMap<JobId, u64>,
}

impl Held {
    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.offers.is_empty()
    }

    fn decline(&mut self, offer: &Offer, calls: &mut Calls) {
        calls.decline(offer);
        self.revival_ms = Some(calls.steady_ms() + REVIVAL.as_millis() as u64);
        calls.after(REVIVAL, EXPIRY);
    }

    pub(super) fn remove(&mut self, id: &OfferId) {
        self.offers.retain(|_, (offer, _)| offer.id != *id);
    }
}

/// A machine as the scheduler sees it.
#[derive(Default)]
struct Machine<'a> {
    held: Vec<&'a Offer>,
    /// Its free resources. `None`: the list of agents lacks it.
    listed: Option<Offer>,
    /// Replacements whose kept room is offered. If there are any, no other task fits.
    replacements: Vec<JobId>,
}

impl Machine<'_> {
    fn described(&self, number: u64) -> tasks::Offer {
        let mut described = tasks::Offer::default();
        if let Some(offer) = self.held.first().copied().or(self.listed.as_ref()) {
            described.hostname.clone_from(&offer.hostname);
            described.attributes =
                offer.attributes.iter().map(|it| (it.name.clone(), it.value.to_string())).collect();
        }
        // An offer can be newer than the list, or have resources that other tasks were stopped for.
        let offered: Resources = self.held.iter().map(|offer| &offer.resources).sum();
        let listed = self.listed.as_ref().map_or(&offered, |offer| &offer.resources);
        let free = |total: fn(&Resources) -> Scalar| total(&offered).max(total(listed)).as_f64();
        described.number = number;
        described.cpus = free(Resources::total_cpus);
        described.gpus = free(Resources::total_gpus) as u32;
        described.mem_mib = free(Resources::total_mem_mib) as u64;
        described.disk_mib = free(Resources::total_disk_mib) as u64;
        described
    }
}

impl Launcher {
    /// Launches the tasks for which the machine of an offer was chosen, or else holds the offer.
    pub(super) fn hold(&mut self, offer: Offer, calls: &mut Calls) {
        let launched = self.launch_chosen(&offer, calls);
        if !launched.is_empty() {
            calls.accept_with_filters(&offer, launched, Filters::NONE);
            return;
        }
        if self.held.offers.len() >= HELD_MAX {
            return self.held.decline(&offer, calls);
        }
        self.held
            .offers
            .insert(self.held.next, (offer, calls.steady_ms() + CHOOSING.as_millis() as u64));
        self.held.next += 1;
        calls.after(CHOOSING, EXPIRY);
        if !self.agents.refresh(calls) {
            calls.after(LISTING, EXPIRY);
        }
        self.announce_offers(calls);
    }

    fn announce_offers(&self, calls: &Calls) {
        let has_new = self.held.offers.range(self.held.unreported..).next().is_some();
        if has_new && !self.agents.is_awaited(calls.steady_ms()) {
            self.news.notify_one();
        }
    }

    pub(super) fn note_agents(&mut self, agents: &[AgentSummary], calls: &Calls) {
        self.agents.set(agents, &self.own_use(), calls.steady_ms());
        self.announce_offers(calls);
    }

    /// Declines the offers and drops the choices whose time is over.
    pub(super) fn decline_expired(&mut self, calls: &mut Calls) {
        let (now_ms, held) = (calls.steady_ms(), &mut self.held);
        let expired = held.offers.extract_if(.., |_, (_, until_ms)| *until_ms <= now_ms + 1);
        for (_, (offer, _)) in expired {
            // Without a revival: a program that does not answer gets offers less and less often.
            calls.decline(&offer);
        }
        if held.revival_ms.take_if(|at_ms| *at_ms <= now_ms + 1).is_some() {
            calls.revive();
        }
        held.refused.retain(|_, until_ms| *until_ms > now_ms);
        let failed = held.choices.extract_if(.., |choice| choice.until_ms <= now_ms + 1);
        held.refused.extend(failed.map(|choice| (choice.job, now_ms + REFUSED_MS)));
        self.announce_offers(calls);
    }

    fn queued_jobs(&self) -> impl Iterator<Item = &Job<OfProgram>> {
        self.tasks.values().filter_map(|known| self.job_of(known))
    }

    /// Returns true if the scheduler may place a job now. The master places gangs.
    fn is_placeable(&self, job: &Job<OfProgram>) -> bool {
        job.spec.nodes == 0 && job.runs[0].state == RunState::Queued && self.queue.may_start(job.id)
    }

    /// Returns the choices whose tasks still wait.
    pub(super) fn choices(&self) -> impl Iterator<Item = (&Choice, &Job<OfProgram>)> {
        let all = self.held.choices.iter().filter_map(|it| Some((it, self.queue.job(it.job)?)));
        all.filter(|(_, job)| self.has_scheduler == Some(true) && self.is_placeable(job))
    }

    /// Returns the task whose kept room an offer has. `None`: any task may use the offer.
    fn replacement_for(&self, offer: &Offer) -> Option<JobId> {
        let request = &offer.request.as_ref()?.request;
        let replacing = self.tasks.values().filter(|known| known.steering.has_kept_room());
        let mut jobs = replacing.filter_map(|known| self.job_of(known));
        Some(jobs.find(|job| self.is_placeable(job) && job.origin.request(job.id) == *request)?.id)
    }

    fn own_use(&self) -> OwnUse {
        let mut own = OwnUse::new();
        for active in self.queued_jobs().flat_map(|job| &job.runs).filter_map(Run::active) {
            *own.entry(active.place.agent_id.clone()).or_default() += &active.used;
        }
        own
    }

    /// Returns the machines with offers, and then those with the most free CPUs.
    fn machines(&self, model: &Offer, most: usize) -> Vec<(AgentId, Machine<'_>)> {
        let mut own = self.own_use();
        for (choice, job) in self.choices() {
            *own.entry(choice.agent.clone()).or_default() += &job.spec.task.need;
        }
        let mut all: SortedMap<AgentId, Machine<'_>> = SortedMap::new();
        for free in self.agents.free(&own, model) {
            all.insert(free.agent_id.clone(), Machine { listed: Some(free), ..Machine::default() });
        }
        for (offer, _) in self.held.offers.values() {
            let machine = all.entry(offer.agent_id.clone()).or_default();
            machine.held.push(offer);
            machine.replacements.extend(self.replacement_for(offer));
        }
        let mut all = Vec::from_iter(all);
        all.sort_by_key(|(_, Machine { held, listed, .. })| {
            (held.is_empty(), Reverse(listed.as_ref().map(|it| it.resources.total_cpus())))
        });
        all.truncate(most);
        all
    }

    /// Returns what the scheduler gets to see. `None`: no offer is held, or the list of agents is about to arrive.
    pub(super) fn offers(&mut self, calls: &Calls) -> Option<Offers> {
        self.held.shown.clear();
        if self.agents.is_awaited(calls.steady_ms()) {
            return None;
        }
        self.held.unreported = self.held.next;
        let (model, _) = self.held.offers.values().next()?;
        let (mut placed, mut chosen, mut open) = (Vec::new(), SortedSet::new(), Vec::new());
        for (choice, job) in self.choices() {
            placed.push(Placed::new(job.origin.added.names(), &choice.hostname));
            chosen.insert(job.id);
        }
        for job in self.queued_jobs() {
            let active = job.runs.iter().filter_map(Run::active);
            placed
                .extend(active.map(|it| Placed::new(job.origin.added.names(), &it.place.hostname)));
            open.extend((self.is_placeable(job) && !chosen.contains(&job.id)).then_some(job));
        }
        let most = (PAIRS_MAX / open.len().max(1)).clamp(HELD_MAX, MACHINES_MAX);
        let machines = self.machines(model, most);
        let waiting = self.waiting(&open, &machines, calls.now_ms());
        let offers =
            Vec::from_iter((0..).zip(&machines).map(|(number, it)| it.1.described(number)));
        let hostnames = offers.iter().map(|offer| offer.hostname.clone());
        self.held.shown = machines.into_iter().map(|(id, _)| id).zip(hostnames).collect();
        Some(Offers::new(offers, waiting, placed))
    }

    /// Describes waiting tasks, each with the numbers of the machines on which it could start.
    fn waiting(
        &self,
        jobs: &[&Job<OfProgram>],
        machines: &[(AgentId, Machine<'_>)],
        now_ms: u64,
    ) -> Vec<Waiting> {
        let replacing = SortedSet::from_iter(machines.iter().flat_map(|it| &it.1.replacements));
        let alone = Fleet::default();
        let mut by_need: HashMap<_, Vec<u64>> = HashMap::new();
        let described = jobs.iter().map(|job| {
            let (added, task) = (&job.origin.added, &job.spec.task);
            let siblings = self.queue.siblings(job.id).unwrap_or(&alone);
            let compared =
                task.has_siblings().then(|| (job.origin.group(), job.origin.compares_group()));
            let was_refused = self.held.refused.contains_key(&job.id);
            let fits = |Machine { held, listed, replacements }: &Machine<'_>| {
                let mut all = held.iter().copied().chain(listed.iter().filter(|_| !was_refused));
                (replacements.is_empty() || replacements.contains(&job.id))
                    && all.any(|offer| task.fit(offer, &offer.resources, siblings).is_ok())
            };
            let constraints = Vec::from_iter(task.constraints().map(ToString::to_string));
            let need = (&task.need, task.offered_ports(), task.urgency, task.timeout, constraints);
            let kind = (need, compared, was_refused, replacing.contains(&job.id).then_some(job.id));
            let allowed = by_need.entry(kind).or_insert_with(|| {
                (0..)
                    .zip(machines)
                    .filter(|(_, it)| fits(&it.1))
                    .map(|(number, _)| number)
                    .collect()
            });
            Waiting::new(&added.id, added.names(), &added.task, now_ms, allowed.clone())
        });
        described.collect()
    }

    /// Launches the accepted tasks that fit a held offer, and requests the chosen machines for the others. Declines the
    /// rest of the reported offers.
    pub(super) fn place(&mut self, accepted: &[(String, u64)], calls: &mut Calls) {
        self.held.choices = self.choices().map(|(choice, _)| choice.clone()).collect();
        let mut chosen = SortedSet::from_iter(self.held.choices.iter().map(|choice| choice.job));
        let (shown, before) = (std::mem::take(&mut self.held.shown), chosen.len());
        let until_ms = calls.steady_ms() + GRANTING.as_millis() as u64;
        for (id, number) in accepted {
            if let Some(&Stage::Open(job)) = self.tasks.get(key(id)).map(|known| &known.stage)
                && let Some((agent, hostname)) = shown.get(*number as usize).cloned()
                && self.queue.job(job).is_some_and(|job| self.is_placeable(job))
                && chosen.insert(job)
            {
                self.held.choices.push(Choice { job, agent, hostname, until_ms });
            }
        }
        if chosen.len() > before {
            calls.after(GRANTING, EXPIRY);
        }
        for (number, (offer, until_ms)) in std::mem::take(&mut self.held.offers) {
            let launched = self.launch_chosen(&offer, calls);
            if !launched.is_empty() {
                calls.accept(&offer, launched);
            } else if number < self.held.unreported {
                self.held.decline(&offer, calls);
            } else {
                self.held.offers.insert(number, (offer, until_ms));
            }
        }
    }

    fn launch_chosen(&mut self, offer: &Offer, calls: &mut Calls) -> Vec<sdk::Task> {
        let here = self.held.choices.iter().filter(|choice| choice.agent == offer.agent_id);
        let only = self.replacement_for(offer);
        let here = here.filter(|choice| only.is_none_or(|job| job == choice.job));
        let launched = self.queue.launch_on(offer, here.map(|choice| choice.job).collect(), calls);
        // A launch can rule the machine out for another task of its entity. The scheduler then chooses again.
        let waits = |job: &Job<OfProgram>| {
            let compared = job.spec.task.constraints().filter(|it| it.is_of_siblings());
            job.runs[0].state == RunState::Queued
                && self.queue.siblings(job.id).is_none_or(|it| it.check(offer, compared).is_ok())
        };
        self.held
            .choices
            .retain(|it| it.agent != offer.agent_id || self.queue.job(it.job).is_some_and(waits));
        launched
    }

    /// Moves each task with a chosen machine from its request to one for that machine.
    pub(super) fn with_choices(&self, mut requests: Vec<TaskRequest>) -> Vec<TaskRequest> {
        let mut first = Vec::new();
        for (choice, job) in self.choices() {
            let own = job.spec.task.request(job.origin.request(job.id), 1);
            let alike = requests.iter_mut().filter(|it| {
                (it.count > 0 && !it.gang && it.waits_for.is_none())
                    && (&it.need, it.ports, it.priority, it.time_limit, &it.constraints)
                        == (&own.need, own.ports, own.priority, own.time_limit, &own.constraints)
            });
            let Some(shared) = alike.min_by_key(|it| it.name != own.name) else { continue };
            shared.count -= 1;
            // The master tells the requests of a framework apart by their names.
            let name = format!("{} on {}", shared.name, choice.agent);
            let mut request = TaskRequest { name, count: 1, ..shared.clone() };
            request.constraints.push(Constraint::on_agent(&choice.agent));
            first.push(request);
        }
        first.extend(requests.into_iter().filter(|it| it.count > 0 || it.waits_for.is_some()));
        first
    }
}
