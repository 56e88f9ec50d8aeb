//! Problems of the services, jobs and volumes that schedulers report.

use small_code::SortIndirect;

use super::{Facts, Problem, Subject, group};
use crate::clock::elapsed;
use crate::services::{PortState, PublishedSummary};
use crate::work::{Volume, Wait, WorkStatus, kind, state};

/// Time without progress after which a deployment is stuck, in milliseconds.
const STUCK_MS: u64 = 60_000;

impl Facts {
    pub(super) fn of_work(&self) -> Vec<Problem> {
        let mut all: Vec<_> = self.work().collect();
        all.sort_indirect_by_key(|(_, work)| {
            (work.kind != kind::SERVICE, work.ready > 0, &work.id)
        });
        let (mut found, mut ports) = (Vec::new(), Vec::new());
        for (scheduler, work) in all {
            let it = Subject {
                name: work.name.as_ref().unwrap_or(&work.id),
                framework_id: Some(&scheduler.framework_id),
                since_ms: work.since_ms,
                ..Subject::new(&work.kind, &work.id)
            };
            let key = format!("{}/{}/{}", work.kind, scheduler.framework_id, work.id);
            let problem = match &work.volume {
                Some(volume) => Some(of_volume(&it, volume)),
                None if work.kind == kind::SERVICE => self.of_service(&it, work),
                None => of_job(&it, work),
            };
            found.extend(problem.map(|problem| problem.with_key(key.clone())));
            ports.extend(work.closed_ports.iter().filter_map(|port| {
                let (id, number, why) = (&work.id, port.port, why_closed(port)?);
                let text = format!(
                    "service {id}: port {number} {why}. `tepui services show {id}` lists its ports"
                );
                let problem = it.problem("service-port-closed", group::DEGRADED, text);
                Some(problem.with_key(format!("{key}:{number}")))
            }));
        }
        found.extend(ports);
        found
    }

    fn of_service(&self, it: &Subject<'_>, work: &WorkStatus) -> Option<Problem> {
        let (id, code) = (&work.id, "service-below-instances");
        let ready = format!("{} of {} instances are ready", work.ready, work.wanted);
        let failure = work.failure.as_ref().map_or("", |it| it.text.as_str());
        let show = format!("`tepui services show {id}`");
        let logs = format!("Last failure: {failure}. `tepui services logs {id}` shows its output");
        let is_late = self.now_ms >= work.since_ms + STUCK_MS;
        let impact = match work.ready {
            ready if ready >= work.wanted => group::STUCK,
            0 => group::DOWN,
            _ => group::DEGRADED,
        };
        Some(match work.state.as_str() {
            state::DOWN | state::DEGRADED => {
                let text = format!("service {id}: {ready}. {show} says why");
                it.problem(code, impact, text)
            }
            // The instances of the previous version stay ready while an update fails.
            state::FAILING => {
                let text =
                    format!("service {id} fails while it is being deployed: {ready}. {logs}");
                it.problem(code, impact, text)
            }
            state::DEPLOYING if impact == group::DOWN => {
                let text = format!(
                    "service {id} serves no clients while it is being deployed: {ready}. {show} says what it waits for"
                );
                it.problem(code, if is_late { impact } else { group::STARTING }, text)
            }
            state::DEPLOYING if impact == group::DEGRADED => {
                let text = format!("service {id} is being deployed: {ready}");
                it.notice(code, if is_late { impact } else { group::NOTE }, text)
            }
            // A service that waits for its turn is not the cause.
            state::DEPLOYING if is_late && work.waits.iter().any(|it| it.code != Wait::TURN) => {
                let time = elapsed(self.now_ms, work.since_ms);
                let text = format!(
                    "the deployment of service {id} has made no progress for {time}. {show} says what it waits for"
                );
                it.notice("deployment-stuck", impact, text)
            }
            _ if work.is_unstable(self.now_ms) => {
                let text = format!("instances of service {id} fail again and again. {logs}");
                it.notice("service-unstable", group::DEGRADED, text)
            }
            _ if work.waits.iter().any(|it| it.code == Wait::OUTDATED) => {
                let text = format!(
                    "instances of service {id} run an earlier version, because a deployment was stopped. `tepui services \
                     restart {id}` replaces them"
                );
                it.notice("service-outdated", group::STUCK, text)
            }
            _ => return None,
        })
    }
}

/// Returns the failure of a job, or of the work of another framework. It never blocks scripts that wait for the
/// cluster.
fn of_job(it: &Subject<'_>, work: &WorkStatus) -> Option<Problem> {
    let (kind, id, state) = (&work.kind, &work.id, &work.state);
    let why = work.failure.as_ref().map(|it| format!(": {}", it.text));
    let why = why.unwrap_or_default();
    let job = |what: &str| {
        let name = work.name.as_ref().map(|name| format!(" ({name})"));
        let name = name.unwrap_or_default();
        format!("job {id}{name} {what}{why}. `tepui jobs show {id}` has the details")
    };
    Some(match (kind.as_str(), state.as_str()) {
        (kind::JOB, state::CANCELLED) => {
            it.notice("job-cancelled", group::CANCELLED, job("was cancelled"))
        }
        (kind::JOB, state::FAILED) => it.notice("job-failed", group::JOB, job("has failed")),
        (kind::CRON, state::FAILING) => {
            let text = format!(
                "the last run of cron job {id} has failed{why}. `tepui cron logs {id}` shows its output"
            );
            it.notice("cron-failing", group::CRON, text)
        }
        (_, state::RUNNING | state::SUSPENDED | state::COMPLETE) => return None,
        _ => it.notice("work-reported", group::OTHER, format!("{kind} {id}: {state}{why}")),
    })
}

fn of_volume(it: &Subject<'_>, volume: &Volume) -> Problem {
    let (id, app, hostname) = (it.id, &volume.app, &volume.hostname);
    if volume.is_orphaned {
        let text = format!(
            "the volume {id} on {hostname} has data of {app}, which does not exist. `tepui volumes` says how to use or delete it"
        );
        return it.notice("volume-undecided", group::NOTE, text);
    }
    let text = format!(
        "service {app} may have other data in the volume {id} on {hostname}, and does not start again until you choose. \
         `tepui services show {app}` prints the commands"
    );
    it.problem("volume-undecided", group::OTHER, text)
}

/// Describes where and why a published port is closed. `None`: no machine reports that it is.
pub fn why_closed(port: &PublishedSummary) -> Option<String> {
    if port.taken_by.is_some() {
        return Some("is published by another scheduler".to_owned());
    }
    let mut closed = port.machines.iter().filter_map(|it| match &it.state {
        Some(PortState::Closed(why)) => Some((&it.hostname, why)),
        _ => None,
    });
    let unlisted = port.others.closed as usize;
    let Some((hostname, why)) = closed.next() else {
        return (unlisted > 0).then(|| format!("is closed on {unlisted} machines"));
    };
    Some(match closed.count() + unlisted {
        0 => format!("is closed on {hostname}: {why}"),
        more => format!("is closed on {hostname} and {more} more: {why}"),
    })
}
