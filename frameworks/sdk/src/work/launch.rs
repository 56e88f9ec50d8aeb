//! Launches waiting items on offers.

use std::time::Duration;

use small_code::SortedSet;
use types::{DEFAULT_REFUSE, Filters, Offer, Resources};

use super::keeping_room::{KEPT_MAX, KeptAgents, Occupant};
use super::waits::Unplaced;
use super::{FIRST, Launch, Rank, WorkItem, WorkQueue, WorkState};
use crate::calls::Calls;
use crate::placement::Fleet;
use crate::task::Task;

/// Maximum number of items that are tried on an offer. The next offer continues with those after them.
pub(super) const TRIED_MAX: usize = 2_000;
/// Number of items at the front of the queue that are tried on every offer, so that later ones do not get their room.
const FRONT: usize = 100;
/// Maximum size of the descriptions of tasks that are launched at once, in bytes: they are one message.
const LAUNCH_MAX: usize = 4 << 20;

/// Items that are about to be launched.
#[derive(Debug, Default)]
pub(super) struct Plan {
    /// Numbers of the items, with the index of the offer and the task.
    launches: Vec<(u64, usize, Task)>,
    unplaced: Unplaced,
    /// First item to try on the next offer. `None`: the first one.
    from: Option<Rank>,
    /// True if the offers may have room for further items.
    is_full: bool,
    /// Time after which an item accepts offers of agents that it does not [prefer](Task::near).
    hold: Option<Duration>,
    kept: KeptAgents,
}

/// The reason why an item is not launched.
enum Miss {
    /// The task waits this long for agents that it prefers.
    Prefers(Duration),
    /// The task needs more than the offer has. `None`: the framework has no task for the offers.
    Needs(Option<Resources>),
}

/// Takes the resources of a chosen task from its offer. `waited`: for how long its item has waited.
fn take_room(
    chosen: Option<(usize, Task)>,
    offers: &mut [Offer],
    waited: Duration,
    calls: &Calls,
) -> Result<(usize, Task), Miss> {
    let (index, mut task) = chosen.ok_or(Miss::Needs(None))?;
    let rest = offers.get_mut(index).ok_or(Miss::Needs(None))?;
    if let Some(hold) = task.prefers_others(rest, waited) {
        return Err(Miss::Prefers(hold));
    }
    task.adapt_to(rest, calls);
    let task = task.take_from(rest);
    Ok((index, task.map_err(|need| Miss::Needs(Some(need)))?))
}

impl<T> WorkQueue<T> {
    /// Returns the number of items that wait for an offer. Return this in [`demand`](crate::Framework::demand), and add
    /// that of other queues.
    pub fn demand(&self) -> u64 {
        self.waiting.len() as u64
    }

    /// Returns why items wait, as lines to show to users. Return this in [`waits`](crate::Framework::waits).
    pub fn waits(&self) -> Vec<String> {
        let lines = self.unplaced.lines();
        let mut lines = match self.waiting.len() {
            0 => Vec::new(),
            1 if lines.is_empty() => vec!["1 item waits for free resources".to_owned()],
            count if lines.is_empty() => vec![format!("{count} items wait for free resources")],
            _ => lines,
        };
        let mut held = self.held();
        if let Some((item, other)) = held.next() {
            let (item, other) = (&item.id, &other.id);
            lines.push(match held.count() {
                0 => format!("{item} waits for {other} to succeed"),
                more => format!("{item} waits for {other} to succeed, and {more} more for others"),
            });
        }
        lines
    }

    /// Launches waiting items on the first offer that fits, the oldest first, and declines what is left. `task`
    /// describes the task of an item on an offer, from which the resources of earlier tasks have been subtracted.
    /// `None`: the item does not run on this offer. A task that needs more than the offer has is not launched, and
    /// tried again on the next one. If later items take its room, agents are kept for it: see
    /// [`priority`](WorkQueue::priority). To decide that, `task` is also called with offers as they will be when these
    /// items have ended.
    ///
    /// The ids of the tasks are set. Their default name is the id of the item.
    pub fn on_offers(
        &mut self,
        offers: Vec<Offer>,
        calls: &mut Calls,
        mut task: impl FnMut(&WorkItem<T>, &Offer) -> Option<Task>,
    ) {
        for offer in offers {
            self.fill(&[offer], calls, None, |item, _, left| {
                left.first().and_then(|offer| task(item, offer)).map(|task| (0, task))
            });
        }
    }

    /// [`on_offers`](WorkQueue::on_offers) for frameworks that choose among offers. `choose` returns the index of an
    /// offer and the task. The [`Fleet`] contains the launched items, also those from before a restart:
    ///
    /// ```
    /// # use sdk::prelude::*;
    /// # use sdk::work::WorkQueue;
    /// use sdk::placement::{Constraint, Preference};
    ///
    /// # fn on_offers(queue: &mut WorkQueue<String>, offers: Vec<Offer>, calls: &mut Calls) {
    /// let constraints: [Constraint; 1] = ["rack:MAX_PER:2".parse().expect("a constraint")];
    /// let need = Resources::new().cpus(1.0);
    /// queue.place(offers, calls, |item, fleet, offers| {
    ///     let chosen = fleet.place(offers, &need, &constraints, Preference::Spread).ok()?;
    ///     Some((chosen, Task::command(&item.work, &need)))
    /// });
    /// # }
    /// ```
    pub fn place(
        &mut self,
        offers: Vec<Offer>,
        calls: &mut Calls,
        mut choose: impl FnMut(&WorkItem<T>, &Fleet, &[Offer]) -> Option<(usize, Task)>,
    ) {
        let fleet = Some(self.fleet());
        self.fill(&offers, calls, fleet, |item, fleet, left| choose(item, fleet?, left));
    }

    /// Returns the launched items and their agents, to place others beside them.
    pub fn fleet(&self) -> Fleet {
        let mut fleet = Fleet::default();
        for item in self.items.values() {
            if let Some(it) = item.launch() {
                fleet.restore(&item.id, &it.agent_id, &it.hostname, &it.attributes);
            }
        }
        fleet
    }

    /// Launches items on offers, and declines what is left. `choose` gets what is left of the offers.
    fn fill(
        &mut self,
        offers: &[Offer],
        calls: &mut Calls,
        fleet: Option<Fleet>,
        choose: impl FnMut(&WorkItem<T>, Option<&Fleet>, &[Offer]) -> Option<(usize, Task)>,
    ) {
        let plan = self.plan(offers, calls, fleet, choose);
        self.carry_out(offers, plan, calls);
    }

    /// Selects items for offers, and takes their resources from what is left of the offers. `fleet`: the items that
    /// were launched before, to which the selected ones are added. `None`: `choose` does not need them.
    pub(super) fn plan(
        &self,
        offers: &[Offer],
        calls: &Calls,
        mut fleet: Option<Fleet>,
        mut choose: impl FnMut(&WorkItem<T>, Option<&Fleet>, &[Offer]) -> Option<(usize, Task)>,
    ) -> Plan {
        // Another queue may have launched tasks on these offers in the same turn.
        let mut left: Vec<Offer> = offers.iter().map(|offer| calls.left_of(offer)).collect();
        let mut candidates: Vec<Rank> = self.waiting.iter().take(FRONT).copied().collect();
        let front = candidates.last().copied();
        let after = self.waiting.range(self.from..);
        let others = after.chain(self.waiting.range(..self.from)).copied();
        let others = others.filter(|rank| Some(*rank) > front);
        candidates.extend(others.take(TRIED_MAX - FRONT));
        let last = candidates.last().copied();
        candidates.sort_unstable(); // the most urgent first
        let now_ms = calls.steady_ms();
        let mut plan = Plan { kept: self.kept_beside(offers, now_ms), ..Plan::default() };
        // The master keeps room for requests.
        let last_on = |offer: &Offer| {
            let last = self.occupants.last_on(&offer.agent_id);
            last.filter(|_| offer.request.is_none())
        };
        let last_ranks: Vec<Option<Rank>> = offers.iter().map(last_on).collect();
        let mut bytes = 0;
        // The master may have kept the room of an offer for the item that it names, so no other item may take it first.
        let mut served = SortedSet::new();
        for (index, offer) in offers.iter().enumerate() {
            let named = offer.request.as_ref().and_then(|tasks| self.waiting_item(&tasks.request));
            let Some((number, item)) = named.filter(|(number, _)| !served.contains(number)) else {
                continue;
            };
            let waited = Duration::from_millis(now_ms.saturating_sub(item.since_ms));
            let own = &mut left[index..=index];
            let chosen = choose(item, fleet.as_ref(), own);
            if let Ok((_, task)) = take_room(chosen, own, waited, calls) {
                if let Some(fleet) = &mut fleet {
                    fleet.add(&item.id, offer);
                }
                bytes += task.bytes();
                served.insert(number);
                plan.launches.push((number, index, task));
            }
        }
        for rank @ (_, number) in &candidates {
            let Some(item) = self.items.get(number).filter(|_| !served.contains(number)) else {
                continue;
            };
            let waited = Duration::from_millis(now_ms.saturating_sub(item.since_ms));
            let mut take = |offers: &mut [Offer]| {
                let chosen = choose(item, fleet.as_ref(), offers);
                take_room(chosen, offers, waited, calls)
            };
            let (index, task) = match take(&mut left) {
                Ok(taken) => taken,
                Err(Miss::Prefers(hold)) => {
                    plan.hold = Some(plan.hold.map_or(hold, |before| before.min(hold)));
                    plan.unplaced.add(&item.id, None);
                    continue;
                }
                Err(Miss::Needs(need)) => {
                    plan.unplaced.add(&item.id, need.as_ref());
                    for (rest, last) in left.iter_mut().zip(&last_ranks) {
                        if Some(*rank) < *last
                            && plan.kept.len() < KEPT_MAX
                            && !plan.kept.contains_key(&rest.agent_id)
                            && let Some(later) = self.without_overtaking(*number, rest, now_ms)
                            && take(&mut [later]).is_ok()
                        {
                            plan.kept.insert(rest.agent_id.clone(), *number);
                            rest.resources = Resources::new();
                        }
                    }
                    continue;
                }
            };
            if let Some(fleet) = &mut fleet {
                fleet.add(&item.id, &left[index]);
            }
            bytes += task.bytes();
            plan.launches.push((*number, index, task));
            if bytes >= LAUNCH_MAX {
                break;
            }
        }
        plan.is_full = bytes >= LAUNCH_MAX || plan.launches.len() >= TRIED_MAX;
        plan.from = match last {
            Some((priority, number)) if !plan.is_full && candidates.len() == TRIED_MAX => {
                Some((priority, number + 1))
            }
            Some(_) | None => None,
        };
        plan
    }

    /// Returns the item with an id and its number, if it waits for an offer.
    fn waiting_item(&self, id: &str) -> Option<(u64, &WorkItem<T>)> {
        let number = *self.numbers.get(id)?;
        let item = self.items.get(&number)?;
        self.waiting.contains(&item.rank(number)).then_some((number, item))
    }

    /// Launches the selected items, and declines what is left of the offers.
    pub(super) fn carry_out(&mut self, offers: &[Offer], plan: Plan, calls: &mut Calls) {
        (self.unplaced, self.kept) = (plan.unplaced, plan.kept);
        self.from = plan.from.unwrap_or(FIRST);
        let mut launched: Vec<Vec<Task>> = offers.iter().map(|_| Vec::new()).collect();
        for (number, index, task) in plan.launches {
            launched[index].extend(self.launch(number, &offers[index], task, calls));
        }
        let filters = match plan.hold {
            _ if plan.is_full => Filters::NONE, // the rest may have room for the next items
            Some(hold) => Filters::refuse(hold.min(DEFAULT_REFUSE)),
            None => Filters::default(),
        };
        for (offer, tasks) in offers.iter().zip(launched) {
            calls.accept_with_filters(offer, tasks, filters);
        }
    }

    /// Launches one item on an offer that the framework has chosen: stores this, and returns the task with its id. Pass
    /// it to [`Calls::accept`] in the same turn. The offer must have [room](Task::fits) for it. `None`: the item does
    /// not wait.
    pub fn launch_on(
        &mut self,
        id: &str,
        offer: &Offer,
        task: Task,
        calls: &mut Calls,
    ) -> Option<Task> {
        let number = *self.numbers.get(id)?;
        self.launch(number, offer, task, calls)
    }

    fn launch(
        &mut self,
        number: u64,
        offer: &Offer,
        task: Task,
        calls: &mut Calls,
    ) -> Option<Task> {
        if !self.dequeue(number) {
            return None;
        }
        let item = self.items.get_mut(&number)?;
        let occupant = Occupant {
            rank: item.rank(number),
            launched_ms: calls.steady_ms(),
            resources: task.used().clone(),
        };
        self.occupants.add(&offer.agent_id, occupant);
        item.progress.state = WorkState::Launched(Box::new(Launch {
            agent_id: offer.agent_id.clone(),
            hostname: offer.hostname.clone(),
            attributes: offer.attributes.clone(),
            launched_ms: calls.now_ms(),
            started_ms: None,
            is_checked: task.has_health_check(),
            healthy: None,
            unseen_ms: None,
            kill: None,
        }));
        self.store(number, calls);
        let item = self.items.get(&number)?;
        Some(task.or_name(&item.id).id(self.task_of(number, item)))
    }
}
