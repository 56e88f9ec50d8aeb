//! Reconciliation of an app: ends instances that are too many, and has missing ones started.

use std::collections::BTreeSet;
use std::time::Duration;

use sdk::Calls;
use sdk::rolling::{Limits, Member, Target};

use super::conditions::EarlyStart;
use super::launch::as_offer;
use super::service::variable;
use super::{ServiceScheduler, slots};
use crate::app::{App, Completes, KillSelection, UnreachableStrategy};
use crate::deployment::{ActionKind, Definition, Turn};
use crate::instance::{Instance, InstanceId};
use crate::path::PathId;

/// Interval at which kill requests are repeated, because messages can be lost.
const KILL_AGAIN: Duration = Duration::from_secs(10);

/// Times after which an instance with an unreachable agent is replaced and given up, in
/// milliseconds.
#[derive(Debug, Clone, Copy)]
struct Absence {
    inactive_ms: u64,
    expunge_ms: u64,
}

impl ServiceScheduler {
    /// Reconciles an app, and continues the deployment that waits for it.
    pub(super) fn touch(&mut self, app: &PathId, calls: &mut Calls) {
        self.reconcile(app, calls);
        self.wake_dependents(app, calls);
        if let Some(id) = self.services.get(app).and_then(|service| service.lock) {
            self.advance(id, calls);
        }
        self.advance_waiting(calls);
    }

    pub(super) fn reconcile(&mut self, app: &PathId, calls: &mut Calls) {
        self.record_added_volumes(app, calls);
        self.give_up_unreachable(app, calls);
        self.await_dependency(app);
        let Some(service) = self.services.get(app) else {
            return;
        };
        let (kill, mut launch) = match self.aim(app) {
            Some((aim, definition)) if definition.app.keeps_data() => {
                let occupants = self.occupants(definition, aim.replace);
                let moves = slots::moves(aim.instances, aim.limits.healthy_min, &occupants);
                (moves.stop, moves.start.len() as u32)
            }
            Some((aim, definition)) => {
                let mut members = self.members(app, definition, calls);
                let mut moves = aim.moves(&members);
                if aim.replace && !moves.stop.is_empty() {
                    let first =
                        self.with_reusable_room(app, aim, &members, moves.stop.len(), calls);
                    members.sort_by_key(|it| first.contains(&it.id) != aim.oldest_first);
                    moves = aim.moves(&members);
                }
                (moves.stop, moves.start)
            }
            None => (service.members.iter().copied().collect(), 0),
        };
        let (complete, kill): (Vec<InstanceId>, _) = kill.into_iter().partition(|id| {
            let instance = self.instances.get(id);
            instance.is_some_and(|instance| instance.complete)
        });
        for id in kill {
            self.end(id, calls);
        }
        if !complete.is_empty() {
            for id in complete {
                self.forget(id, calls);
            }
            return self.reconcile(app, calls); // others may start in their place
        }
        self.repeat_kills(app, calls);
        let Some(service) = self.services.get_mut(app) else {
            return;
        };
        service.missing = launch;
        if let Some(until_ms) = service.delayed_until(calls.steady_ms())
            && launch > 0
        {
            launch = 0;
            self.timers.set(until_ms, app.clone(), calls);
        }
        self.set_due(app, launch, calls.now_ms());
    }

    /// Returns up to `most` outdated instances whose agents the constraints allow for the next new instances. They are
    /// stopped first, because in a full cluster an update can only continue in the room that it frees.
    fn with_reusable_room(
        &self,
        app: &PathId,
        aim: Target,
        members: &[Member<InstanceId>],
        most: usize,
        calls: &Calls,
    ) -> BTreeSet<InstanceId> {
        let Some(mut batch) = self.batch(app, calls.steady_ms()) else {
            return BTreeSet::new();
        };
        let started = members.iter().filter(|it| !it.outdated && !it.ending).count();
        let mut old: Vec<_> =
            members.iter().filter(|it| it.outdated && !it.leaving && !it.missing).collect();
        if !aim.oldest_first {
            old.reverse();
        }
        old.sort_by_key(|it| (!it.ending, it.ready)); // the order in which their room becomes free
        let allowed = old.into_iter().filter(|member| {
            let Some(instance) = self.instances.get(&member.id) else { return false };
            let place = as_offer(&instance.place);
            let is_allowed = batch.fleet.check(&place, batch.spec.constraints()).is_ok();
            if is_allowed {
                batch.fleet.add(member.id.0.to_string(), &place);
            }
            is_allowed
        });
        let needed = allowed.take((aim.instances as usize).saturating_sub(started));
        needed.filter(|it| !it.ending).take(most).map(|it| it.id).collect()
    }

    /// Returns the current target of an app and the definition to run. `None`: all instances should
    /// end.
    pub(super) fn aim(&self, app: &PathId) -> Option<(Target, &Definition)> {
        let service = self.services.get(app)?;
        let wanted = service.wanted.as_ref();
        let (definition, replace) = match self.turn(service) {
            Some((deployment, Turn::Waits)) => match self.early_start(service, deployment) {
                EarlyStart::Now => (wanted?, false),
                EarlyStart::Never | EarlyStart::After(..) => (deployment.until_step(app)?, false),
            },
            Some((_, Turn::Now(ActionKind::Stop))) => return None,
            Some((_, Turn::Now(ActionKind::Restart))) => (wanted?, true),
            Some((_, Turn::Now(ActionKind::Start | ActionKind::Scale) | Turn::Done)) | None => {
                (wanted?, false)
            }
        };
        Some((target(&definition.app, replace), definition))
    }

    /// Returns the instances that count, the oldest first: not those whose agent has been unreachable for too long.
    fn members(
        &self,
        app: &PathId,
        definition: &Definition,
        calls: &Calls,
    ) -> Vec<Member<InstanceId>> {
        let now_ms = calls.steady_ms();
        let must_complete = definition.app.completes == Some(Completes::Must);
        let member = |id: &InstanceId| {
            let instance = self
                .instances
                .get(id)
                .filter(|instance| !is_replaced(instance, &definition.app, now_ms))?;
            // The machine of a complete instance does not matter any more.
            let runs = !instance.complete;
            Some(Member {
                id: *id,
                ready: self.has_succeeded(*id) || (instance.is_ready() && !must_complete),
                missing: runs && self.is_missing(instance),
                outdated: instance.config != definition.config,
                leaving: runs && instance.leaving,
                ending: instance.killing,
            })
        };
        let members = self.services.get(app).map(|service| &service.members);
        let members = members.into_iter().flatten().filter_map(member);
        let mut members: Vec<Member<InstanceId>> = members.collect();
        if definition.app.preemptible > 0 {
            // If there are too many, those that may be stopped anyway end first.
            let is_first = definition.app.kill_selection == KillSelection::OldestFirst;
            members.sort_by_key(|member| {
                let instance = self.instances.get(&member.id);
                instance.is_some_and(|instance| instance.preemptible) != is_first
            });
        }
        members
    }

    /// Returns whether an instance has to end while its agent is away, so that nothing waits for that. The agent ends
    /// it when it returns. After its volumes were abandoned, this holds as soon as the agent is missing.
    pub(super) fn ends_later(&self, instance: &Instance) -> bool {
        let is_abandoned = || {
            let app = self.services.get(&instance.app).and_then(|it| it.definition_of(instance));
            instance.slot.is_none() && app.is_some_and(|it| it.keeps_data())
        };
        instance.killing
            && (instance.unseen_ms.is_some() || self.is_missing(instance) && is_abandoned())
    }

    /// Returns whether an app has reached its target.
    pub(super) fn is_reached(&self, app: &PathId, calls: &Calls) -> bool {
        let counts =
            |id: &InstanceId| !self.instances.get(id).is_some_and(|it| self.ends_later(it));
        match self.aim(app) {
            Some((aim, definition)) if definition.app.keeps_data() => {
                let mut occupants = self.occupants(definition, aim.replace);
                occupants.retain(|it| counts(&it.id));
                slots::is_reached(aim.instances, &occupants)
            }
            Some((aim, definition)) => {
                let mut members = self.members(app, definition, calls);
                members.retain(|it| counts(&it.id));
                aim.is_reached(&members)
            }
            None => self.is_gone(app),
        }
    }

    /// Returns whether no instance of an app is known to run.
    pub(super) fn is_gone(&self, app: &PathId) -> bool {
        let members = self.services.get(app).map(|service| &service.members);
        let mut members = members.into_iter().flatten();
        members.all(|id| {
            let instance = self.instances.get(id);
            instance.is_none_or(|instance| instance.unseen_ms.is_some())
        })
    }

    /// Tells an instance to end, unless that has been done or it is complete.
    pub(super) fn end(&mut self, id: InstanceId, calls: &mut Calls) -> bool {
        let instance = self.instances.get_mut(&id);
        let Some(instance) = instance.filter(|it| !it.killing && !it.complete) else {
            return false;
        };
        instance.killing = true;
        calls.store(variable::instance(id), &*instance);
        let task_id = id.task_id(&instance.app);
        match self.stop_timeouts.remove(&id) {
            Some(timeout) => calls.kill_with_grace(&task_id, timeout),
            None => calls.kill(&task_id),
        }
        self.journal.instance(id, instance, "Killing", calls.now_ms());
        let again_ms = calls.steady_ms() + KILL_AGAIN.as_millis() as u64;
        self.reminders.insert(id, again_ms);
        true
    }

    /// Repeats kill requests that are due.
    fn repeat_kills(&mut self, app: &PathId, calls: &mut Calls) {
        let now_ms = calls.steady_ms();
        let members = self.services.get(app).map(|service| &service.members);
        let ending = members.into_iter().flatten().filter_map(|id| {
            let instance = self.instances.get(id)?;
            instance.killing.then_some(*id)
        });
        let mut next_ms = None::<u64>;
        for id in ending.collect::<Vec<_>>() {
            let again_ms = self.reminders.entry(id).or_insert(now_ms);
            if *again_ms <= now_ms {
                *again_ms = now_ms + KILL_AGAIN.as_millis() as u64;
                calls.kill(&id.task_id(app));
            }
            next_ms = Some(next_ms.map_or(*again_ms, |next_ms| next_ms.min(*again_ms)));
        }
        if let Some(next_ms) = next_ms {
            self.timers.set(next_ms, app.clone(), calls);
        }
    }

    /// Gives up instances whose agent has been unreachable for too long. They end if the agent
    /// returns.
    fn give_up_unreachable(&mut self, app: &PathId, calls: &mut Calls) {
        let Some(service) = self.services.get(app) else {
            return;
        };
        let absence = match self.aim(app) {
            Some((_, definition)) => absence(&definition.app),
            None => absence(&App::default()),
        };
        let now_ms = calls.steady_ms();
        let mut given_up = Vec::new();
        let mut wake_ms = None;
        for id in &service.members {
            let since_ms = self.instances.get(id).and_then(|instance| instance.unseen_ms);
            let Some(since_ms) = since_ms else { continue };
            let inactive_ms = since_ms.saturating_add(absence.inactive_ms);
            let expunge_ms = since_ms.saturating_add(absence.expunge_ms);
            if now_ms >= expunge_ms {
                given_up.push(*id);
                continue;
            }
            let next_ms = if now_ms < inactive_ms { inactive_ms } else { expunge_ms };
            wake_ms = Some(wake_ms.map_or(next_ms, |wake_ms: u64| wake_ms.min(next_ms)));
        }
        if let Some(wake_ms) = wake_ms.filter(|wake_ms| *wake_ms < u64::MAX) {
            self.timers.set(wake_ms, app.clone(), calls);
        }
        // The agent cannot receive the request now, so it is repeated until the instance has ended.
        for id in given_up {
            self.end(id, calls);
        }
    }

    /// Removes an instance that has ended or is unknown to the cluster.
    pub(super) fn forget(&mut self, id: InstanceId, calls: &mut Calls) -> Option<Instance> {
        let instance = self.instances.remove(&id)?;
        self.reminders.remove(&id);
        if self.failed.remove(&id).is_some() {
            calls.expunge(variable::failed(id));
        }
        calls.expunge(variable::instance(id));
        if let Some(service) = self.services.get_mut(&instance.app) {
            service.members.remove(&id);
            if service.wanted.is_none() && service.members.is_empty() && service.lock.is_none() {
                self.set_due(&instance.app, 0, calls.now_ms());
                self.services.remove(&instance.app);
            }
        }
        Some(instance)
    }

    /// Sets the number of instances to launch for an app.
    pub(super) fn set_due(&mut self, app: &PathId, due: u32, now_ms: u64) {
        let Some(service) = self.services.get_mut(app) else {
            return;
        };
        self.due = self.due - u64::from(service.due) + u64::from(due);
        if service.due == 0 {
            service.due_since_ms = now_ms;
        }
        service.due = due;
        match due {
            0 => drop(self.pending.remove(app)),
            _ => drop(self.pending.insert(app.clone())),
        }
    }
}

/// Returns the target of an app. `replace`: its outdated instances are replaced.
fn target(app: &App, replace: bool) -> Target {
    let strategy = app.upgrade_strategy;
    let (healthy, over) = (strategy.minimum_health_capacity, strategy.maximum_over_capacity);
    Target {
        instances: app.instances,
        replace,
        limits: Limits::fractions(app.instances, healthy, over),
        oldest_first: app.kill_selection == KillSelection::OldestFirst,
    }
}

/// Returns whether an instance does not count, because its agent has been unreachable for too long. `now_ms`: time of
/// the steady clock.
pub(super) fn is_replaced(instance: &Instance, app: &App, now_ms: u64) -> bool {
    let inactive_ms = absence(app).inactive_ms;
    let since_ms = instance.unseen_ms;
    since_ms.is_some_and(|since_ms| now_ms >= since_ms.saturating_add(inactive_ms))
}

fn absence(app: &App) -> Absence {
    match &app.unreachable_strategy {
        UnreachableStrategy::Replaced(patience) if !app.runs_once() => Absence {
            inactive_ms: (patience.inactive_after_seconds * 1e3) as u64,
            expunge_ms: (patience.expunge_after_seconds * 1e3) as u64,
        },
        _ => Absence { inactive_ms: u64::MAX, expunge_ms: u64::MAX },
    }
}
