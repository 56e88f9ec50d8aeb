//! Holds offers while the scheduler of a program chooses, and launches what it has accepted.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use durable::tasks::exchange::{CHOOSING, key};
use durable::tasks::{self, Offers, Placed, Waiting};
use jobs::job::RunState;
use sdk::Calls;
use types::{Offer, OfferId};

use super::{Launcher, Stage};

/// Token of the timer for held offers. Those of the queue are lower.
pub(super) const EXPIRY: u64 = u64::MAX;
/// Maximum number of held offers.
const HELD_MAX: usize = 100;
/// Time after the last declined offer at which all return. The master alone would double that time with each refusal.
const REVIVAL: Duration = Duration::from_secs(4);

#[derive(Default)]
pub(super) struct Held {
    /// Each offer with the time at which it is declined, by the steady clock.
    offers: BTreeMap<u64, (Offer, u64)>,
    /// Number of the next offer.
    next: u64,
    /// Number of the first offer that no report has had.
    unreported: u64,
    /// Time at which declined offers are requested again, by the steady clock. `None`: none was declined.
    revival_ms: Option<u64>,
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

fn described(number: u64, offer: &Offer) -> tasks::Offer {
    let (mut described, free) = (tasks::Offer::default(), &offer.resources);
    (described.number, described.hostname) = (number, offer.hostname.clone());
    described.attributes =
        offer.attributes.iter().map(|it| (it.name.clone(), it.value.to_string())).collect();
    (described.cpus, described.gpus) =
        (free.total_cpus().as_f64(), free.total_gpus().as_f64() as u32);
    described.mem_mib = free.total_mem_mib().as_f64() as u64;
    described.disk_mib = free.total_disk_mib().as_f64() as u64;
    described
}

impl Launcher {
    pub(super) fn hold(&mut self, offer: Offer, calls: &mut Calls) {
        if self.held.offers.len() >= HELD_MAX {
            return self.held.decline(&offer, calls);
        }
        self.held
            .offers
            .insert(self.held.next, (offer, calls.steady_ms() + CHOOSING.as_millis() as u64));
        self.held.next += 1;
        calls.after(CHOOSING, EXPIRY);
        self.news.notify_one();
    }

    pub(super) fn decline_expired(&mut self, calls: &mut Calls) {
        let now_ms = calls.steady_ms();
        let expired = self.held.offers.extract_if(.., |_, (_, until_ms)| *until_ms <= now_ms + 1);
        for (_, (offer, _)) in expired {
            // Without a revival: a program that does not answer gets offers less and less often.
            calls.decline(&offer);
        }
        if self.held.revival_ms.take_if(|at_ms| *at_ms <= now_ms + 1).is_some() {
            calls.revive();
        }
    }

    /// Returns what the scheduler gets to see. `None`: no offer is held.
    pub(super) fn offers(&mut self, now_ms: u64) -> Option<Offers> {
        self.held.unreported = self.held.next;
        let (offers, mut waiting, mut placed) = (&self.held.offers, Vec::new(), Vec::new());
        // Tasks of one class have equal needs.
        let mut allowed: HashMap<&str, Vec<u64>> = HashMap::new();
        for known in self.tasks.values().filter(|_| !offers.is_empty()) {
            let (Stage::Open(job) | Stage::Stopping(job)) = known.stage else { continue };
            let (Some(job), added) = (self.queue.job(job), &known.added) else { continue };
            match &job.runs[0].state {
                RunState::Active(active) => {
                    placed.push(Placed::new(added.names(), &active.place.hostname))
                }
                RunState::Queued if self.queue.may_start(job.id) => {
                    let allowed = allowed
                        .entry(added.id.split('/').next().unwrap_or_default())
                        .or_insert_with(|| {
                            let fitting = offers
                                .iter()
                                .filter(|(_, (offer, _))| self.queue.would_fit(&job.spec, offer));
                            fitting.map(|(number, _)| *number).collect()
                        });
                    waiting.push(Waiting::new(
                        &added.id,
                        added.names(),
                        &added.task,
                        now_ms,
                        allowed.clone(),
                    ));
                }
                RunState::Queued | RunState::Retrying(_) | RunState::Over(_) => {}
            }
        }
        let offers =
            Vec::from_iter(offers.iter().map(|(number, (offer, _))| described(*number, offer)));
        (!offers.is_empty()).then(|| Offers::new(offers, waiting, placed))
    }

    /// Launches the accepted tasks that still wait and fit, and declines the rest of the reported offers.
    pub(super) fn place(&mut self, accepted: &[(String, u64)], calls: &mut Calls) {
        let later = self.held.offers.split_off(&self.held.unreported);
        for (number, (offer, _)) in std::mem::replace(&mut self.held.offers, later) {
            let chosen = accepted
                .iter()
                .filter(|(_, of)| *of == number)
                .filter_map(|(id, _)| self.tasks.get(key(id)));
            let jobs = chosen.filter_map(|known| {
                if let Stage::Open(job) = known.stage { Some(job) } else { None }
            });
            let launched = self.queue.launch_on(&offer, Vec::from_iter(jobs), calls);
            if launched.is_empty() {
                self.held.decline(&offer, calls);
            } else {
                calls.accept(&offer, launched);
            }
        }
    }
}
