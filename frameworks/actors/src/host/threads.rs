//! Decides which thread of a host runs an actor. Pure.
//!
//! Each actor gets its own thread, so that a method that blocks delays no other actor. Beyond a limit, new actors
//! share a thread per CPU, because messages between threads are slower.

use small_code::{SortedMap, SortedSet};

use crate::fleet::ActorNumber;

/// Maximum number of actors with their own thread, besides one per CPU. A thread needs a stack and file descriptors.
const EXTRA_MAX: usize = 64;

/// The number of a worker of the node.
pub(super) type ThreadNumber = usize;

#[derive(Default)]
struct Load {
    is_shared: bool,
    running: usize,
    stopping: SortedSet<ActorNumber>,
}

impl Load {
    /// Returns true if the thread has only actors that were stopped, one of which may block it.
    fn is_stopping(&self) -> bool {
        self.running == 0 && !self.stopping.is_empty()
    }
}

/// The threads of a host, and their actors.
#[derive(Default)]
pub(super) struct Threads {
    cpus: usize,
    loads: SortedMap<ThreadNumber, Load>,
    actors: SortedMap<ActorNumber, ThreadNumber>,
}

impl Threads {
    pub(super) fn new(cpus: usize) -> Threads {
        Threads { cpus: cpus.max(1), ..Threads::default() }
    }

    fn in_use(&self, is_shared: bool) -> impl Iterator<Item = (&ThreadNumber, &Load)> {
        self.loads.iter().filter(move |(_, load)| load.running > 0 && load.is_shared == is_shared)
    }

    /// Returns true if `count` actors that start together cannot all have their own threads.
    pub(super) fn must_share(&self, count: usize) -> bool {
        self.in_use(false).count() + count > self.cpus + EXTRA_MAX
    }

    /// Returns the thread for another actor. `None`: it needs a new one.
    pub(super) fn choose(&self, is_shared: bool) -> Option<ThreadNumber> {
        let chosen = match is_shared && self.in_use(true).count() >= self.cpus {
            true => self.in_use(true).min_by_key(|(_, load)| load.running),
            false => self.loads.iter().find(|(_, it)| it.running == 0 && it.stopping.is_empty()),
        };
        chosen.map(|(thread, _)| *thread)
    }

    pub(super) fn enter(&mut self, actor: ActorNumber, thread: ThreadNumber, is_shared: bool) {
        self.actors.insert(actor, thread);
        let load = self.loads.entry(thread).or_default();
        load.running += 1;
        load.is_shared = is_shared;
    }

    /// Marks an actor as stopped, and returns its thread. `None`: it has ended, or was stopped before.
    pub(super) fn stop(&mut self, actor: ActorNumber) -> Option<ThreadNumber> {
        let thread = *self.actors.get(&actor)?;
        let load = self.loads.get_mut(&thread)?;
        load.stopping.insert(actor).then(|| load.running -= 1)?;
        Some(thread)
    }

    pub(super) fn leave(&mut self, actor: ActorNumber) {
        if let Some(load) = self.actors.remove(&actor).and_then(|it| self.loads.get_mut(&it))
            && !load.stopping.remove(&actor)
        {
            load.running -= 1;
        }
    }

    /// Removes the threads whose actors are all stopped and `is_overdue`. Returns them with these actors.
    pub(super) fn take_blocked(
        &mut self,
        is_overdue: impl Fn(&ActorNumber) -> bool,
    ) -> Vec<(ThreadNumber, SortedSet<ActorNumber>)> {
        let blocked = self.loads.extract_if(.., |_, load| {
            load.is_stopping() && load.stopping.iter().rev().all(&is_overdue)
        });
        blocked.map(|(thread, load)| (thread, load.stopping)).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// Returns the threads of new actors. A new thread gets the number of its first actor.
    fn place(threads: &mut Threads, actors: std::ops::Range<ActorNumber>) -> Vec<ThreadNumber> {
        let is_shared = threads.must_share(actors.clone().count());
        let place = |actor| {
            let thread = threads.choose(is_shared).unwrap_or(actor as usize);
            threads.enter(actor, thread, is_shared);
            thread
        };
        actors.map(place).collect()
    }

    #[test]
    fn thread_is_reused_only_after_its_actor_has_ended() {
        let mut threads = Threads::new(1);
        assert_eq!(place(&mut threads, 0..3), [0, 1, 2]);
        assert_eq!((threads.stop(0), threads.stop(0)), (Some(0), None));
        threads.leave(1);
        assert_eq!(place(&mut threads, 3..5), [1, 4]);
    }

    #[test]
    fn many_actors_share_threads_only_with_each_other() {
        let mut threads = Threads::new(2);
        place(&mut threads, 0..1);
        assert_eq!(place(&mut threads, 1..101), [1, 2].repeat(50));
        let mut threads = Threads::new(2);
        let singly = (0..100).flat_map(|actor| place(&mut threads, actor..actor + 1));
        assert_eq!(BTreeSet::from_iter(singly).len(), 2 + EXTRA_MAX + 2);
    }

    #[test]
    fn shared_thread_is_blocked_only_if_all_its_actors_are_overdue() {
        let mut threads = Threads::new(1);
        (0..2).for_each(|actor| threads.enter(actor, 7, true));
        threads.stop(0);
        assert_eq!(threads.take_blocked(|_| true), []);
        threads.stop(1);
        assert_eq!(threads.take_blocked(|actor| *actor == 0), []);
        assert_eq!(threads.take_blocked(|_| true), [(7, [0, 1].into())]);
        (0..2).for_each(|actor| threads.leave(actor));
        assert_eq!(threads.choose(true), None);
    }
}
