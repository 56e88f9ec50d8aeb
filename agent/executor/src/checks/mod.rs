//! Health checks and checks of tasks.
//!
//! A task that fails too many health checks is killed. Other checks have no effect on the task;
//! changed results are reported to the framework. Both stop when the task is asked to end.

mod health;
pub(crate) mod of_image;
mod probe;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use api::services::{TARGET, has_proxy_header};
use containers::ProcessPlacement;
use mesos_api::convert::{Checks, add_check_status, checks};
use mesos_api::{CheckInfo, CheckStatusInfo, CheckType, CommandCheckStatus, HealthCheck};
use mesos_api::{HealthCheckType, HttpCheckStatus, NetworkProtocol, TcpCheckStatus};
use tokio::time::Instant;
use types::{CommandInfo, Reason, TaskId, TaskInfo, TaskState};

use self::health::{Health, Verdict};
use self::probe::{CheckEnvironment, CheckResult, Probe, loopback};
use crate::{Calls, Executor};

/// Minimum interval between two checks. Shorter ones would slow down the machine.
const INTERVAL_MIN: Duration = Duration::from_millis(100);
/// Time after the start during which a task is not killed if it has never passed the health check of its image. Docker
/// does not kill unhealthy containers, so many images and Compose files allow too little time for a slow machine.
const SLOW_START: Duration = Duration::from_secs(300);
/// Maximum value of all times.
const LONGEST: Duration = types::MAX_TASK_DURATION;

/// An executor that checks its tasks.
pub(crate) trait Checked: Executor {
    /// Returns the checks of a task. `None`: the task has ended or was asked to end.
    fn checker(&mut self, task_id: &TaskId) -> Option<&mut Checker>;

    /// Handles a task that has failed too many health checks.
    fn unhealthy(&mut self, task_id: &TaskId, calls: &mut Calls<'_, Self>);
}

/// Checks of a running task.
#[derive(Debug)]
pub(crate) struct Checker {
    began: Instant,
    health: Option<(Schedule, Probe, Health)>,
    check: Option<(Schedule, Probe, CheckType, Option<CheckStatusInfo>)>,
}

#[derive(Debug, Clone, Copy)]
struct Schedule {
    delay: Duration,
    interval: Duration,
    /// Interval until a health check has succeeded or its failures count.
    interval_at_start: Duration,
    timeout: Duration,
}

#[derive(Debug, Clone, Copy)]
enum Which {
    Health,
    Check,
}

impl Checker {
    /// Creates the checks of a task that has just started. `environment` are its variables, and
    /// `place` is its container.
    pub(crate) fn new(
        task: &TaskInfo,
        environment: &BTreeMap<String, String>,
        place: &ProcessPlacement,
    ) -> Checker {
        let mut environment = environment.clone();
        if let Some(command) = &task.command {
            environment.extend(command.environment.0.clone());
        }
        let ports = task.discovery.iter().flat_map(|it| &it.ports);
        let with_header = ports.filter(|port| has_proxy_header(&task.labels, port));
        // Programs in a network of their own listen on the port of the service.
        let with_header = with_header.flat_map(|port| {
            let own = port.labels.get(TARGET).and_then(|text| text.parse().ok());
            own.into_iter().chain([port.number.into()])
        });
        let beside = CheckEnvironment {
            environment,
            place: place.clone(),
            ports_with_header: with_header.collect(),
        };
        let Checks { health, check } = checks(task);
        let health = health.and_then(|check| health_of(check, &beside));
        Checker {
            began: Instant::now(),
            health,
            check: check.and_then(|check| check_of(check, &beside)),
        }
    }

    /// Returns the time from a check to the next one.
    fn pause(&self, which: Which, schedule: Schedule) -> Duration {
        match (which, &self.health) {
            (Which::Health, Some((.., health))) if health.is_starting(self.began.elapsed()) => {
                schedule.interval_at_start
            }
            _ => schedule.interval,
        }
    }

    fn look(&self, which: Which) -> Option<(Schedule, Probe)> {
        match which {
            Which::Health => self.health.as_ref().map(|(at, probe, _)| (*at, probe.clone())),
            Which::Check => self.check.as_ref().map(|(at, probe, ..)| (*at, probe.clone())),
        }
    }
}

/// Schedules the checks of a task that has just started.
pub(crate) fn begin<E: Checked>(executor: &mut E, task_id: &TaskId, calls: &mut Calls<'_, E>) {
    let Some(checker) = executor.checker(task_id) else {
        return;
    };
    let began = checker.began;
    for which in [Which::Health, Which::Check] {
        if let Some((schedule, _)) = checker.look(which) {
            later(which, task_id.clone(), began, schedule.delay, calls);
        }
    }
}

fn later<E: Checked>(
    which: Which,
    task_id: TaskId,
    began: Instant,
    after: Duration,
    calls: &mut Calls<'_, E>,
) {
    calls.after(after, move |executor, calls| {
        // A new task may have the same id.
        let checker = executor.checker(&task_id).filter(|checker| checker.began == began);
        let Some((schedule, probe)) = checker.and_then(|checker| checker.look(which)) else {
            return;
        };
        calls.defer(probe.look(schedule.timeout), move |executor, seen, calls| {
            let checker = executor.checker(&task_id);
            if checker.is_none_or(|checker| checker.began != began) {
                return;
            }
            match which {
                Which::Health => healthy(executor, &task_id, seen, calls),
                Which::Check => checked(executor, &task_id, seen.ok(), calls),
            }
            let checker = executor.checker(&task_id);
            if let Some(pause) = checker.map(|checker| checker.pause(which, schedule)) {
                later(which, task_id, began, pause, calls);
            }
        });
    });
}

fn healthy<E: Checked>(
    executor: &mut E,
    task_id: &TaskId,
    seen: Result<CheckResult, String>,
    calls: &mut Calls<'_, E>,
) {
    let Some(checker) = executor.checker(task_id) else {
        return;
    };
    let age = checker.began.elapsed();
    let Some((_, _, health)) = &mut checker.health else {
        return;
    };
    let verdict = health.checked(seen.as_ref().is_ok_and(|seen| seen.is_healthy()), age);
    let told = match verdict {
        Verdict::Nothing => return,
        Verdict::Told(healthy) => healthy,
        Verdict::Killed => false,
    };
    let mut status = calls.status(task_id, TaskState::Running);
    status.healthy = Some(told);
    status.reason = Some(Reason::TaskHealthCheckStatusUpdated);
    status.message = match seen {
        Ok(_) if told => None,
        Ok(seen) => Some(format!("Health check failed: {seen}")),
        Err(error) => Some(format!("Health check failed: {error}")),
    };
    calls.update(status);
    if verdict == Verdict::Killed {
        executor.unhealthy(task_id, calls);
    }
}

fn checked<E: Checked>(
    executor: &mut E,
    task_id: &TaskId,
    seen: Option<CheckResult>,
    calls: &mut Calls<'_, E>,
) {
    let checker = executor.checker(task_id);
    let Some((_, _, kind, known)) = checker.and_then(|checker| checker.check.as_mut()) else {
        return;
    };
    let news = check_status(*kind, seen);
    if known.as_ref() == Some(&news) {
        return;
    }
    *known = Some(news.clone());
    let mut status = calls.status(task_id, TaskState::Running);
    status.reason = Some(Reason::TaskCheckStatusUpdated);
    add_check_status(&mut status.opaque, news);
    calls.update(status);
}

fn check_status(kind: CheckType, seen: Option<CheckResult>) -> CheckStatusInfo {
    let mut status = CheckStatusInfo { kind: Some(kind), ..CheckStatusInfo::default() };
    match kind {
        CheckType::Command => {
            let exit_code = seen.and_then(|seen| match seen {
                CheckResult::Exit(code) => Some(code),
                CheckResult::Status(_) | CheckResult::Connected(_) => None,
            });
            status.command = Some(CommandCheckStatus { exit_code });
        }
        CheckType::Http => {
            let status_code = seen.and_then(|seen| match seen {
                CheckResult::Status(code) => Some(u32::from(code)),
                CheckResult::Exit(_) | CheckResult::Connected(_) => None,
            });
            status.http = Some(HttpCheckStatus { status_code });
        }
        CheckType::Tcp => {
            let succeeded = seen.map(CheckResult::is_healthy);
            status.tcp = Some(TcpCheckStatus { succeeded });
        }
        CheckType::Unknown => {}
    }
    status
}

fn health_of(
    mut check: HealthCheck,
    beside: &CheckEnvironment,
) -> Option<(Schedule, Probe, Health)> {
    let interval_at_start = of_image::resolve(&mut check, &beside.environment);
    let v6 = |protocol| protocol == NetworkProtocol::Ipv6;
    let probe = match check.kind {
        Some(HealthCheckType::Command) if of_image::is_needless(&check) => Probe::Success,
        Some(HealthCheckType::Command) if interval_at_start.is_some() => Probe::OfImage {
            command: Box::new(check.command?.try_into().ok()?),
            beside: Box::new(beside.clone()),
            has_failed: Arc::default(),
        },
        Some(HealthCheckType::Command) => command(check.command?.try_into().ok()?, beside),
        Some(HealthCheckType::Http) => {
            let http = check.http?;
            let secure = http.scheme.as_deref() == Some("https");
            let (v6, path) = (v6(http.protocol), http.path.as_deref());
            web((secure, v6), http.port, path, beside)?
        }
        Some(HealthCheckType::Tcp) => {
            let tcp = check.tcp?;
            // A check that never ends the task only decides whether it gets clients, and these cannot reach its
            // loopback address.
            let own = beside.place.own_addresses();
            let is_for_clients = check.consecutive_failures == u32::MAX && !own.is_empty();
            let ips = if is_for_clients { own } else { vec![loopback(v6(tcp.protocol))] };
            connection(ips, tcp.port, beside)?
        }
        Some(HealthCheckType::Unknown) | None => return None,
    };
    let (delay, interval) = (check.delay_seconds, check.interval_seconds);
    let mut schedule = schedule(delay, interval, check.timeout_seconds);
    if let Some(interval) = interval_at_start {
        schedule.interval_at_start = interval.max(INTERVAL_MIN);
    }
    let grace = duration(check.grace_period_seconds);
    let mut health = Health::new(grace, check.consecutive_failures);
    if interval_at_start.is_some() {
        health = health.with_slow_start(SLOW_START);
    }
    Some((schedule, probe, health))
}

fn check_of(
    check: CheckInfo,
    beside: &CheckEnvironment,
) -> Option<(Schedule, Probe, CheckType, Option<CheckStatusInfo>)> {
    let kind = check.kind?;
    let probe = match kind {
        CheckType::Command => command(check.command?.command.try_into().ok()?, beside),
        CheckType::Http => {
            let http = check.http?;
            web((false, false), http.port, http.path.as_deref(), beside)?
        }
        CheckType::Tcp => connection(vec![loopback(false)], check.tcp?.port, beside)?,
        CheckType::Unknown => return None,
    };
    let (delay, interval) = (check.delay_seconds, check.interval_seconds);
    let schedule = schedule(delay, interval, check.timeout_seconds);
    Some((schedule, probe, kind, None))
}

fn command(command: CommandInfo, beside: &CheckEnvironment) -> Probe {
    Probe::Command { command: Box::new(command), beside: Box::new(beside.clone()) }
}

fn connection(ips: Vec<IpAddr>, port: u32, beside: &CheckEnvironment) -> Option<Probe> {
    Some(Probe::Tcp {
        ips,
        port: u16::try_from(port).ok()?,
        has_header: beside.ports_with_header.contains(&port),
        place: Box::new(beside.place.clone()),
    })
}

fn web(
    (secure, v6): (bool, bool),
    port: u32,
    path: Option<&str>,
    beside: &CheckEnvironment,
) -> Option<Probe> {
    let (port, path) = (u16::try_from(port).ok()?, path.unwrap_or_default());
    let scheme = if secure { "https" } else { "http" };
    let host = if v6 { "[::1]" } else { "127.0.0.1" };
    let url = format!("{scheme}://{host}:{port}/{}", path.trim_start_matches('/'));
    Some(Probe::Http {
        url,
        ports_with_header: beside.ports_with_header.clone(),
        place: Box::new(beside.place.clone()),
    })
}

fn schedule(delay: f64, interval: f64, timeout: f64) -> Schedule {
    let timeout = duration(timeout);
    let interval = duration(interval).max(INTERVAL_MIN);
    Schedule {
        delay: duration(delay),
        interval,
        interval_at_start: interval,
        timeout: if timeout.is_zero() { LONGEST } else { timeout },
    }
}

/// Converts seconds to a duration. Invalid values count as zero.
fn duration(seconds: f64) -> Duration {
    Duration::try_from_secs_f64(seconds).map_or(Duration::ZERO, |time| time.min(LONGEST))
}
