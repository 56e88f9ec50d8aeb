//! Reasons why apps wait.

use api::work::Wait;
use sdk::Calls;
use sdk::server::FrameworkHandle;

use super::conditions::EarlyStart;
use super::requests::request_name;
use super::{Service, ServiceScheduler, starting};
use crate::app::{App, AwaitedState, Completes, HealthCheck, HealthProtocol};
use crate::deployment::{Deployment, Turn};
use crate::path::PathId;

/// Adds the reasons of the master and of agents to what apps wait for.
pub(crate) async fn explain(
    handle: &FrameworkHandle<ServiceScheduler>,
    apps: impl Iterator<Item = (&PathId, &mut Vec<Wait>)>,
) {
    let all = apps.flat_map(|(app, waits)| waits.iter_mut().map(move |wait| (app, wait)));
    let (launched, mut short): (Vec<_>, _) = all.partition(|(_, it)| it.code == Wait::STARTING);
    starting::explain(handle, launched).await;
    short.retain(|(_, wait)| wait.code == Wait::RESOURCES);
    if short.is_empty() {
        return;
    }
    let explained = handle.explain_requests().await;
    for (app, wait) in short {
        let request = request_name(app);
        // Apps with persistent volumes have a request for each machine: see `slots/requests.rs`.
        let of_slot = || {
            let mut all = explained.iter();
            let is_its =
                |name: &str| name.strip_prefix(&request).is_some_and(|it| it.starts_with(' '));
            all.find(|(name, _)| is_its(name)).map(|(_, why)| why)
        };
        if let Some(why) = explained.get(&request).or_else(of_slot) {
            wait.text = format!("{}: {why}", wait.text);
        }
    }
}

/// Returns reasons as lines for people.
pub(crate) fn lines(reasons: &[Wait], now_ms: u64) -> Vec<String> {
    reasons.iter().map(|wait| wait.line(now_ms)).collect()
}

/// Returns the reasons of several apps as lines for people.
pub(crate) fn lines_of_apps(
    apps: &[(PathId, Vec<Wait>)],
    now_ms: u64,
) -> Vec<(PathId, Vec<String>)> {
    apps.iter().map(|(app, reasons)| (app.clone(), lines(reasons, now_ms))).collect()
}

impl ServiceScheduler {
    /// Returns the [reasons](Self::reasons) as lines for people.
    pub fn why(&self, app: &PathId, calls: &Calls) -> Vec<String> {
        lines(&self.reasons(app, calls), calls.now_ms())
    }

    /// Returns the reasons why an app does not match its definition; none if it does.
    pub fn reasons(&self, app: &PathId, calls: &Calls) -> Vec<Wait> {
        let mut reasons = Vec::new();
        let Some(service) = self.services.get(app) else {
            return reasons;
        };
        if let Some((deployment, Turn::Waits)) = self.turn(service) {
            let awaited = match self.early_start(service, deployment) {
                EarlyStart::Now => None,
                EarlyStart::Never => Some(self.unreached(deployment, calls)),
                EarlyStart::After(other, state) => Some(match state {
                    AwaitedState::Started => format!("{other} to start"),
                    AwaitedState::Healthy => format!("{other} to be healthy"),
                    AwaitedState::Complete => format!("{other} to complete"),
                }),
            };
            reasons.extend(awaited.map(|it| Wait::new(Wait::TURN, format!("waits for {it}"))));
        }
        let Some((aim, definition)) = self.aim(app) else {
            let left = service.members.len();
            if left > 0 {
                let text = format!("waits for {} to end", some(left, "instance"));
                reasons.push(Wait::new(Wait::ENDING, text));
            }
            return reasons;
        };
        if let Some(failure) =
            self.final_failure(service).map(|it| service.failure.as_ref().unwrap_or(it))
        {
            let text = format!("has failed, and is not started again: {}", failure.message);
            reasons.push(Wait::new(Wait::FAILED, text));
        } else if let Some(until_ms) = service.delayed_until(calls.steady_ms()) {
            let last = service.failure.as_ref().map(|failure| failure.message.as_str());
            let last = last.unwrap_or("reason unknown");
            let mut retry = Wait::new(Wait::RETRY, format!("failed ({last})"));
            retry.until_ms = Some(calls.now_ms() + (until_ms - calls.steady_ms()));
            reasons.push(retry);
        }
        match self.slot_waits(service, calls) {
            waits if waits.is_empty() => reasons.extend(self.waits_for_room(service)),
            waits => reasons.extend(waits.into_iter().map(|it| Wait::new(Wait::VOLUME, it))),
        }
        reasons.extend(self.replacing(service).map(|it| Wait::new(Wait::DRAINING, it)));
        let all = service.members.iter().filter_map(|id| self.instances.get(id));
        let (mut counts, mut cause) = ([0; 4], None);
        for instance in all {
            let is_away = instance.unseen_ms.is_some() || self.is_in_doubt(instance);
            let home = self.home_of(instance);
            if let Some(home) = home.filter(|_| is_away && !instance.complete) {
                let (name, host) = (home.name(), &home.hostname);
                let text =
                    format!("{name} waits for {host}, which has its data and does not answer");
                reasons.push(Wait::new(Wait::UNREACHABLE, text));
                continue;
            }
            let place = match instance {
                it if it.complete || self.ends_later(it) => continue,
                it if it.killing => 0,
                _ if is_away => 1,
                it if it.started_ms.is_none() => 2,
                it if !it.is_ready() => {
                    let failure = it.health.last_failure_cause.as_ref();
                    cause = failure.filter(|_| it.healthy == Some(false)).or(cause);
                    3
                }
                _ => continue,
            };
            counts[place] += 1;
        }
        let readiness = service.wanted.as_ref();
        let (unready, readiness) = readiness_of(readiness.map_or(&definition.app, |it| &it.app));
        let readiness = match cause {
            Some(cause) => format!("{readiness}: {cause}"),
            None => readiness,
        };
        let words = [
            (Wait::ENDING, "instance", "to end"),
            (Wait::UNREACHABLE, "agent", "to be reachable again"),
            (Wait::STARTING, "instance", "to start"),
            (unready, "instance", readiness.as_str()),
        ];
        let waits = counts.iter().zip(words).filter(|(count, _)| **count > 0);
        reasons.extend(waits.map(|(count, (code, what, end))| {
            Wait::new(code, format!("waits for {} {end}", some(*count, what)))
        }));
        let outdated = self.outdated(service).count();
        if outdated > 0 && service.lock.is_none() {
            let (instances, verb) =
                (some(outdated, "instance"), if outdated == 1 { "runs" } else { "run" });
            let text = format!(
                "{instances} still {verb} an earlier version, because a deployment was stopped: restart the app \
                 to replace them"
            );
            reasons.push(Wait::new(Wait::OUTDATED, text));
        }
        if reasons.is_empty() && !self.is_reached(app, calls) {
            let instances = some(aim.instances as usize, "instance");
            let wanted = service.wanted.as_ref();
            let completes = wanted.and_then(|wanted| wanted.app.completes);
            let end = match completes {
                Some(Completes::Must) => "complete",
                Some(Completes::May) | None => "run",
            };
            reasons.push(Wait::new(Wait::OTHER, format!("waits for {instances} to {end}")));
        }
        let wanted = service.wanted.iter();
        let unmet = wanted.flat_map(|it| self.unmet_constraints(&it.app));
        reasons.extend(unmet.map(|it| Wait::new(Wait::VOLUME, it)));
        reasons
    }

    /// Returns the number of missing instances that wait for offers; `None` if there are none. The master knows why:
    /// see [`explain`].
    pub(super) fn waits_for_room(&self, service: &Service) -> Option<Wait> {
        let due = service.due as usize;
        let wait = if due == 1 { "waits" } else { "wait" };
        let text = || format!("{} {wait} for resources", some(due, "instance"));
        (due > 0).then(|| Wait::new(Wait::RESOURCES, text()))
    }

    /// Returns the apps that the current step of a deployment waits for.
    fn unreached(&self, deployment: &Deployment, calls: &Calls) -> String {
        let actions = deployment.actions().iter();
        let open = actions.filter(|action| !self.is_deployed(&action.app, calls));
        let open: Vec<&str> = open.map(|action| action.app.as_str()).take(10).collect();
        match open.is_empty() {
            true => "the next step of its deployment".to_owned(),
            false => format!("{}, which is deployed first", open.join(", ")),
        }
    }
}

/// Returns the code and the words for instances of an app that are not ready.
fn readiness_of(app: &App) -> (&'static str, String) {
    let opens_port = |check: &&HealthCheck| {
        [HealthProtocol::Tcp, HealthProtocol::MesosTcp].contains(&check.protocol)
    };
    let Some(check) = app.health_checks.iter().find(opens_port) else {
        return (Wait::UNREADY, "to be healthy and ready".to_owned());
    };
    let mut needed = app.needed_ports().into_iter();
    let needed = needed.nth(check.port_index.unwrap_or(0) as usize);
    match check.port.or(needed.and_then(|port| port.container)) {
        Some(port) => (Wait::PORT, format!("to accept connections on port {port}")),
        None => (Wait::PORT, "to accept connections".to_owned()),
    }
}

/// Returns a count with its noun: `1 instance`, `5 instances`.
pub(super) fn some(count: usize, noun: &str) -> String {
    let plural = if count == 1 { "" } else { "s" };
    format!("{count} {noun}{plural}")
}
