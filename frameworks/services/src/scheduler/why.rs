//! Reasons why apps wait, as text for people.

use sdk::Calls;
use sdk::desk::FrameworkHandle;

use super::requests::request_name;
use super::starting::{self, TO_START};
use super::{Service, ServiceScheduler};
use crate::app::{App, Completes, HealthCheck, HealthProtocol};
use crate::deployment::{Deployment, Turn};
use crate::path::PathId;

/// End of a reason that the master can explain.
const FOR_RESOURCES: &str = " for resources";

/// Adds the reasons of the master and of agents to what apps wait for.
pub(crate) async fn explain(
    handle: &FrameworkHandle<ServiceScheduler>,
    waits: impl Iterator<Item = (&PathId, &mut Vec<String>)>,
) {
    let mut waits: Vec<(&PathId, &mut Vec<String>)> = waits.collect();
    starting::explain(handle, &mut waits).await;
    let is_short = |wait: &&mut String| wait.ends_with(FOR_RESOURCES);
    let of_app = |(app, waits): (_, _)| -> Vec<(String, &mut String)> {
        let waits: &mut Vec<String> = waits;
        let short = waits.iter_mut().filter(is_short);
        short.map(|wait| (request_name(app), wait)).collect()
    };
    let short: Vec<(String, &mut String)> = waits.into_iter().flat_map(of_app).collect();
    if short.is_empty() {
        return;
    }
    let explained = handle.explain_requests().await;
    for (request, wait) in short {
        // Apps with persistent volumes have a request for each machine: see `slots/requests.rs`.
        let of_slot = || {
            let mut all = explained.iter();
            let is_its = |name: &str| {
                name.strip_prefix(&request)
                    .is_some_and(|it| it.starts_with(' '))
            };
            all.find(|(name, _)| is_its(name)).map(|(_, why)| why)
        };
        if let Some(why) = explained.get(&request).or_else(of_slot) {
            *wait = format!("{wait}: {why}");
        }
    }
}

impl ServiceScheduler {
    /// Returns the reasons why an app does not match its definition; none if it does.
    pub fn why(&self, app: &PathId, calls: &Calls) -> Vec<String> {
        let mut reasons = Vec::new();
        let Some(service) = self.services.get(app) else {
            return reasons;
        };
        let deployment = service.lock.and_then(|id| self.deployments.get(&id));
        if let Some(deployment) = deployment.filter(|it| it.turn(app) == Turn::Waits) {
            reasons.push(format!("waits for {}", self.unreached(deployment, calls)));
        }
        let Some((aim, _)) = self.aim(app) else {
            let left = service.members.len();
            if left > 0 {
                reasons.push(format!("waits for {} to end", some(left, "instance")));
            }
            return reasons;
        };
        if let Some(until_ms) = service.delayed_until(calls.steady_ms()) {
            let seconds = (until_ms - calls.steady_ms()).div_ceil(1_000);
            let last = service
                .failure
                .as_ref()
                .map(|failure| failure.message.as_str());
            let last = last.unwrap_or("reason unknown");
            reasons.push(format!("failed ({last}), next attempt in {seconds} s"));
        }
        match self.slot_waits(service, calls) {
            waits if waits.is_empty() => reasons.extend(self.waits_for_room(service)),
            waits => reasons.extend(waits),
        }
        reasons.extend(self.replacing(service));
        let all = service
            .members
            .iter()
            .filter_map(|id| self.instances.get(id));
        let (mut counts, mut cause) = ([0; 4], None);
        for instance in all {
            let is_away = instance.unseen_ms.is_some() || self.is_in_doubt(instance);
            let home = self.home_of(instance);
            if let Some(home) = home.filter(|_| is_away && !instance.complete) {
                let (name, host) = (home.name(), &home.hostname);
                reasons.push(format!(
                    "{name} waits for {host}, which has its data and does not answer"
                ));
                continue;
            }
            let place = match instance {
                it if it.complete => continue,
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
        let readiness = readiness.map_or_else(String::new, |wanted| readiness_of(&wanted.app));
        let readiness = match cause {
            Some(cause) => format!("{readiness}: {cause}"),
            None => readiness,
        };
        let words = [
            ("instance", "to end"),
            ("agent", "to be reachable again"),
            ("instance", TO_START),
            ("instance", readiness.as_str()),
        ];
        let waits = counts.iter().zip(words).filter(|(count, _)| **count > 0);
        reasons.extend(
            waits.map(|(count, (what, end))| format!("waits for {} {end}", some(*count, what))),
        );
        let outdated = self.outdated(service).count();
        if outdated > 0 && service.lock.is_none() {
            let (instances, verb) = (
                some(outdated, "instance"),
                if outdated == 1 { "runs" } else { "run" },
            );
            reasons.push(format!(
                "{instances} still {verb} an earlier version, because a deployment was stopped: restart the app \
                 to replace them"
            ));
        }
        if reasons.is_empty() && !self.is_reached(app, calls) {
            let instances = some(aim.instances as usize, "instance");
            let wanted = service.wanted.as_ref();
            let completes = wanted.and_then(|wanted| wanted.app.completes);
            let end = match completes {
                Some(Completes::Must) => "complete",
                Some(Completes::May) | None => "run",
            };
            reasons.push(format!("waits for {instances} to {end}"));
        }
        let wanted = service.wanted.iter();
        reasons.extend(wanted.flat_map(|it| self.unmet_constraints(&it.app)));
        reasons
    }

    /// Returns the number of missing instances that wait for offers; `None` if there are none. The master knows why: see
    /// [`explain`].
    pub(super) fn waits_for_room(&self, service: &Service) -> Option<String> {
        let due = service.due as usize;
        let wait = if due == 1 { "waits" } else { "wait" };
        (due > 0).then(|| format!("{} {wait}{FOR_RESOURCES}", some(due, "instance")))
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

/// Describes when instances of an app are ready.
fn readiness_of(app: &App) -> String {
    let opens_port = |check: &&HealthCheck| {
        [HealthProtocol::Tcp, HealthProtocol::MesosTcp].contains(&check.protocol)
    };
    let Some(check) = app.health_checks.iter().find(opens_port) else {
        return "to be healthy and ready".to_owned();
    };
    let mut needed = app.needed_ports().into_iter();
    let needed = needed.nth(check.port_index.unwrap_or(0) as usize);
    match check.port.or(needed.and_then(|port| port.container)) {
        Some(port) => format!("to accept connections on port {port}"),
        None => "to accept connections".to_owned(),
    }
}

/// Returns a count with its noun: `1 instance`, `5 instances`.
pub(super) fn some(count: usize, noun: &str) -> String {
    let plural = if count == 1 { "" } else { "s" };
    format!("{count} {noun}{plural}")
}
