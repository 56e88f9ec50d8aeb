//! Decides which waiting tasks get machines next: by their order, or as the scheduler of the program chooses.

use small_code::{SortIndirect as _, SortedSet};

use super::{Known, Queue, State};
use crate::hosting::runner::abilities::{Abilities, RUNNING_MAX};
use crate::hosting::runner::machine::{Machine, Room};
use crate::hosting::runner::placement::Load;
use crate::methods::tasks::{Offer, Offers, Placed, Waiting, window};

/// Time for which a task must have waited before the host explains why, in milliseconds.
const BLOCKED_MS: u64 = 10_000;

fn amounts([cpus, mem_mib, disk_mib, gpus]: Room) -> (f64, u64, u64, u32) {
    (cpus as f64 / 1000.0, mem_mib, disk_mib, gpus.try_into().unwrap_or(u32::MAX))
}

impl Queue {
    fn placed(&self) -> impl Iterator<Item = &Known> {
        self.tasks.values().filter(|known| known.is_placed())
    }

    /// Returns the placed tasks with the room that is kept for retries, and the number of commands that may start.
    fn load(&self, now_ms: u64) -> (Load, usize) {
        let pauses = |it: &&Known| matches!(it.state, State::Waiting(from_ms) if from_ms > now_ms);
        let mut load = Load::default();
        for known in self.placed().chain(self.tasks.values().filter(pauses)) {
            load.add(&known.need, &known.hostnames);
        }
        (load, RUNNING_MAX.saturating_sub(self.placed().map(Known::copy_count).sum()))
    }

    /// Returns the tasks that may start, either those that the scheduler places or the others. It places no gangs.
    /// Tasks that keep a room are first, so that no other task takes it.
    fn startable(&self, for_scheduler: bool, now_ms: u64) -> Vec<&Known> {
        let taken = SortedSet::from_iter(self.placed().map(|known| known.added.names()));
        let mut tasks =
            Vec::from_iter(self.tasks.values().filter(|Known { added, state, .. }| {
                matches!(state, State::Waiting(from_ms) if *from_ms <= now_ms)
                    && for_scheduler == (self.has_scheduler && added.task.options.nodes.is_none())
                    && (added.name.is_none() || !taken.contains(&added.names()))
            }));
        tasks.sort_by_cached_key(|&Known { added, hostnames, .. }| {
            (hostnames.is_empty(), !added.task.options.urgent, window::order(&added.id))
        });
        tasks
    }

    /// Returns the machines that take tasks, each with the number of its offer.
    fn open_machines(&self, now_ms: u64) -> impl Iterator<Item = (u64, &Machine)> {
        let agents = (0..).zip(self.fleet.agents.values());
        agents.filter(move |(_, it)| it.takes_tasks(now_ms)).map(|(at, it)| (at, &it.machine))
    }

    fn start(
        &mut self,
        id: &str,
        hostnames: Vec<String>,
        (load, left): &mut (Load, usize),
        now_ms: u64,
    ) {
        let Some(known) = self.tasks.get_mut(id) else { return };
        for (volume, _) in &known.added.task.options.volumes {
            self.fleet.volumes.insert(volume.clone(), hostnames[0].clone());
        }
        load.add(&known.need, &hostnames);
        known.added.attempts += 1;
        known.placed_ms = now_ms;
        (known.state, known.hostnames, known.silent_until_ms) = (State::Starting, hostnames, 0);
        *left = left.saturating_sub(known.copy_count());
    }

    /// Places tasks in their order. One that waits for room books machines, so that later ones cannot starve it.
    fn place(&mut self, now_ms: u64) {
        let (mut usage, mut booked) = (self.load(now_ms), SortedSet::new());
        for id in Vec::from_iter(self.startable(false, now_ms).iter().map(|it| it.added.id.clone()))
        {
            let (Known { need, hostnames, failed_on, .. }, (load, left)) =
                (&self.tasks[&id], &usage);
            let mut machines = Vec::from_iter(self.open_machines(now_ms).map(|(_, it)| it));
            machines
                .retain(|it| !booked.contains(&it.hostname) || hostnames.contains(&it.hostname));
            if *left == 0 || machines.is_empty() && hostnames.is_empty() {
                break;
            }
            machines.sort_indirect_by_key(|it| {
                (!hostnames.contains(&it.hostname), failed_on.get(&it.hostname))
            });
            if let Some(chosen) = load.choose(&self.fleet, need, &machines, |it| load.free(it)) {
                self.start(&id, chosen, &mut usage, now_ms);
            } else if let Some(later) = load.choose(&self.fleet, need, &machines, |it| it.room) {
                booked.extend(later);
                self.blocked.get_or_insert(id);
            }
        }
    }

    /// Describes all machines to the scheduler. A machine with a kept room only fits the tasks that keep it.
    fn offers(&self, tasks: &[&Known], now_ms: u64) -> Offers {
        let ((load, _), machines) = (self.load(now_ms), Vec::from_iter(self.open_machines(now_ms)));
        let offers = machines.iter().map(|&(number, machine)| {
            let (cpus, mem_mib, disk_mib, gpus) = amounts(load.free(machine));
            let Machine { hostname, attributes, .. } = machine.clone();
            Offer { hostname, attributes, cpus, mem_mib, disk_mib, gpus, number }
        });
        let kept = SortedSet::from_iter(tasks.iter().flat_map(|known| &known.hostnames));
        let waiting = tasks.iter().map(|Known { added, need, hostnames, .. }| {
            let allowed = machines.iter().filter(|(_, it)| {
                (!kept.contains(&it.hostname) || hostnames.contains(&it.hostname))
                    && load.allows(&self.fleet, need, it, &[])
            });
            let allowed = allowed.map(|(number, _)| *number).collect();
            let mut task = Waiting::new(&added.id, added.names(), &added.task, now_ms, allowed);
            (task.cpus, ..) = amounts(need.room);
            task
        });
        let placed = self.placed().flat_map(|Known { added, hostnames, .. }| {
            hostnames.iter().map(|hostname| Placed::new(added.names(), hostname))
        });
        Offers::new(offers.collect(), waiting.collect(), placed.collect())
    }

    /// Places tasks, and returns the offers for the scheduler of the program. `None`: it has nothing to choose.
    pub(super) fn place_or_offer(&mut self, now_ms: u64) -> Option<Offers> {
        self.blocked = None;
        if self.is_closed {
            return None;
        }
        self.place(now_ms);
        let tasks = Some(self.startable(true, now_ms)).filter(|tasks| !tasks.is_empty())?;
        let offers = self.offers(&tasks, now_ms);
        let has_room = offers.all().iter().any(|offer| offer.cpus > 0.0);
        let ids = Vec::from_iter(tasks.iter().map(|known| known.added.id.clone()));
        self.blocked = self.blocked.take().or_else(|| (!has_room).then(|| ids[0].clone()));
        // A kept room is offered once, since the scheduler may never use it.
        for id in ids {
            self.tasks.entry(id).and_modify(|known| known.hostnames.clear());
        }
        has_room.then_some(offers)
    }

    /// Places tasks on the offers with these numbers, unless an earlier one of them forbids that.
    pub(super) fn accept(&mut self, accepted: Vec<(String, u64)>, now_ms: u64) {
        let mut usage = self.load(now_ms);
        for (id, number) in accepted {
            let offered = self.open_machines(now_ms).filter(|(at, _)| *at == number);
            let machines = Vec::from_iter(offered.map(|(_, machine)| machine));
            if let (load, 1..) = &usage
                && let Some(Known { state: State::Waiting(_), need, .. }) = self.tasks.get(&id)
                && let Some(chosen) = load.choose(&self.fleet, need, &machines, |it| load.free(it))
            {
                self.start(&id, chosen, &mut usage, now_ms);
            }
        }
    }

    /// Explains why tasks wait on a real machine. `None`: no task has waited long for its CPUs.
    pub(crate) fn hint(&self, now_ms: u64) -> Option<String> {
        let Abilities::Processes { cpus, .. } = self.abilities else { return None };
        let added = &self.tasks.get(self.blocked.as_ref()?)?.added;
        (now_ms >= window::time_ms(&added.id) + BLOCKED_MS).then(|| {
            format!(
                "the task {} and all later ones wait until running tasks free some of the {cpus} CPUs of this machine: \
                 to run more at a time, request less with `.cpus(0.1)`",
                added.path()
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hosting::runner::fleet::Fleet;
    use crate::hosting::runner::machine::Fields;
    use crate::methods::tasks::Task;
    use crate::methods::tasks::exchange::Added;

    #[test]
    fn large_gang_runs_alone_and_the_next_task_gets_a_hint() {
        let mut fleet = Fleet::default();
        fleet.set(vec![Machine::new("a").cpus(2.0).with_fields(Fields::None)]);
        let mut queue = Queue::new(fleet, Abilities::Processes { cpus: 2.0, has_disk: true });
        let gang = Task::shell("true").cpus(8.0).nodes(3).constraint("rack:UNIQUE");
        for (key, task) in [(1, gang), (2, Task::shell("true"))] {
            let (id, entity) = (key.to_string(), format!("job/{key}"));
            queue.add(
                Added { id, entity, name: None, task, attempts: 0, is_watched: false },
                &mut Vec::new(),
            );
        }
        assert_eq!(queue.report(0).begun, ["1"]);
        assert_eq!(queue.hint(0), None);
        assert!(queue.hint(BLOCKED_MS).unwrap().starts_with("the task job/2 "));
    }
}
