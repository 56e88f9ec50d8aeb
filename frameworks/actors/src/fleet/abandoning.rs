//! Stopped actors whose method has not returned. A thread cannot be interrupted, so only the end of its host frees its
//! memory. Its CPUs are free at once, because it has the lowest priority.

use std::time::Duration;

use types::Resources;

use super::host::{Host, Phase};
use super::{ActorNumber, Fleet, HostNumber, Output};

/// Time for a host to send the output of its last actor, before it is killed.
const LAST_OUTPUT: Duration = Duration::from_millis(200);

impl Fleet {
    /// Ends stopped actors that still block their threads. The host reports their [end](Fleet::ended) later.
    pub(crate) fn abandon(
        &mut self,
        host: HostNumber,
        actors: &[ActorNumber],
        now: Duration,
    ) -> Vec<Output> {
        for number in actors {
            let actor = self.actors.get(number).filter(|it| it.state.host() == Some(host));
            let Some(class) = actor.and_then(|it| self.classes.get(&it.class)) else { continue };
            let held = class.need() - &Resources::new().cpus(class.need().total_cpus().as_f64());
            self.end(*number, None, now);
            if let Some(host) = self.hosts.get_mut(&host) {
                host.free -= &held;
                host.abandoned.insert(*number, held);
            }
        }
        self.fill();
        self.done()
    }

    /// Frees the remaining resources of an actor that has left its thread, if it was abandoned.
    pub(super) fn release_abandoned(&mut self, host: HostNumber, actor: ActorNumber) {
        if let Some(host) = self.hosts.get_mut(&host)
            && let Some(held) = host.abandoned.remove(&actor)
        {
            host.free += &held;
        }
    }

    /// Returns true if an abandoned actor still blocks a thread of this host.
    pub(crate) fn is_abandoned(&self, host: HostNumber, actor: ActorNumber) -> bool {
        self.hosts.get(&host).is_some_and(|host| host.abandoned.contains_key(&actor))
    }

    /// Returns true if a host gets no further actors, so that it can end with its abandoned ones.
    pub(super) fn is_retiring(&self, host: &Host) -> bool {
        let is_stopped = |actor| self.actors.get(actor).is_none_or(|it| it.unwanted);
        !host.abandoned.is_empty()
            && self.uniform_need.is_none()
            && host.actors.iter().all(is_stopped)
    }

    /// Kills the hosts that have only abandoned actors.
    pub(super) fn kill_retired(&mut self, now: Duration) {
        let is_due = |host: &Host| {
            let is_empty = host.actors.is_empty() && now >= host.idle_since + LAST_OUTPUT;
            host.is_up() && is_empty && self.is_retiring(host)
        };
        let due = self.hosts.iter().filter(|(_, host)| is_due(host));
        for number in Vec::from_iter(due.map(|(number, _)| *number)) {
            self.hosts.entry(number).and_modify(|host| host.phase = Phase::Leaving);
            self.outputs.push(Output::Kill(number));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::fleet::tests::{SECOND, cpus};
    use crate::fleet::{End, Limits};

    fn spawn(fleet: &mut Fleet, need: &Resources, is_team: bool) -> Vec<Output> {
        let spawn = if is_team { Fleet::spawn_team } else { Fleet::spawn };
        spawn(fleet, &Arc::from("trial"), need, &[], vec![Arc::from([])], SECOND).unwrap().1
    }

    /// Returns a fleet whose only host was filled by two actors, of which the first is abandoned.
    fn fleet() -> Fleet {
        let host = cpus(2.0).gpus(2);
        let mut fleet = Fleet::new(Limits { host: host.clone(), least: 1, ..Limits::default() });
        fleet.offers(vec![sdk::testing::offer("a", host)], SECOND);
        fleet.joined(0, SECOND);
        (0..2).for_each(|_| drop(spawn(&mut fleet, &cpus(1.0).gpus(1), false)));
        fleet.stop(0, SECOND);
        assert_eq!(fleet.abandon(0, &[0], SECOND), [Output::Gone(0, End::Stopped)]);
        fleet
    }

    #[test]
    fn shared_host_frees_cpus_at_once_and_the_rest_after_the_method() {
        let mut fleet = fleet();
        assert_eq!(fleet.tick(2 * SECOND), []);
        assert_eq!(spawn(&mut fleet, &cpus(0.5), false), [Output::Start(0, vec![2])]);
        assert_eq!(spawn(&mut fleet, &cpus(0.5).gpus(1), false), []);
        assert_eq!(fleet.ended(0, vec![(0, None)], SECOND), [Output::Start(0, vec![3])]);
        assert!(!fleet.is_abandoned(0, 0));
    }

    #[test]
    fn host_with_only_stopped_actors_gets_no_others_and_is_killed() {
        let mut fleet = fleet();
        fleet.stop(1, SECOND);
        for is_team in [false, true] {
            assert_eq!(spawn(&mut fleet, &cpus(0.5), is_team), []);
        }
        assert_eq!(fleet.tick(2 * SECOND), [], "`fn stopped` may be running");
        fleet.ended(0, vec![(1, None)], 2 * SECOND);
        assert_eq!(fleet.tick(3 * SECOND), [Output::Kill(0)]);
    }
}
