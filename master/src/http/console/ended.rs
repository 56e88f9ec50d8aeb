//! Ended tasks: those that the first event for a console contains, and lists for single pages.

use std::cmp::Reverse;

use api::authentication::Realm;
use libproc::http::{Request, Response};
use libproc::prelude::Context;
use mesos_api::target::parameter;
use small_code::{SortIndirect as _, SortedMap};
use types::{Task, TaskState};

use super::overview::write_tasks;
use crate::cluster::{Framework, TaskEntry};
use crate::http::page::{LOOK, Page};
use crate::http::reads::all_frameworks;
use crate::http::v0;
use crate::operators::snapshot::Snapshot;
use crate::process::MasterProcess;

/// Time for which failed tasks are part of the overview.
const FAILED_MS: u64 = 24 * 3_600_000;
/// Time for which all ended tasks are part of the overview: they explain why a service lacks instances.
const LATELY_MS: u64 = 15 * 60_000;
/// Maximum number of ended tasks with the same name.
const ALIKE_MAX: usize = 20;
/// Maximum number of ended tasks.
const ALL_MAX: usize = 500;

/// An ended task.
struct Ended<'s, T> {
    /// Names of the framework and of the task.
    name: (&'s str, &'s str),
    /// When it ended, in milliseconds since 1970.
    at_ms: u64,
    has_failed: bool,
    task: T,
}

/// Selects the ended tasks that an overview needs, oldest first.
pub(super) fn chosen<'s>(
    frameworks: impl Iterator<Item = &'s Framework>,
    now_ms: u64,
) -> Vec<&'s TaskEntry> {
    let ended = |framework: &'s Framework| {
        let tasks = framework.completed_tasks();
        tasks.map(|entry| Ended {
            name: (&*framework.info.name, &*entry.task.name),
            at_ms: entry.task.statuses.last().map_or(0, |last| last.timestamp_ms),
            has_failed: !matches!(entry.task.state, TaskState::Finished | TaskState::Killed),
            task: entry,
        })
    };
    select(frameworks.flat_map(ended), now_ms)
}

/// Selects failures of a day, the latest success beside them, and everything that has just ended.
fn select<'s, T>(ended: impl Iterator<Item = Ended<'s, T>>, now_ms: u64) -> Vec<T> {
    let mut alike: SortedMap<_, Vec<Ended<'s, T>>> = SortedMap::new();
    for task in ended.filter(|task| now_ms.saturating_sub(task.at_ms) < FAILED_MS) {
        alike.entry(task.name).or_default().push(task);
    }
    let mut selected = Vec::new();
    for mut some in alike.into_values() {
        some.sort_indirect_by_key(|task| Reverse(task.at_ms));
        let has_failures = some.iter().any(|task| task.has_failed);
        let success = some.iter().position(|task| !task.has_failed);
        let needed = some.into_iter().enumerate().filter(|(at, task)| {
            task.has_failed
                || now_ms.saturating_sub(task.at_ms) < LATELY_MS
                || (has_failures && success == Some(*at))
        });
        selected.extend(needed.map(|(_, task)| task).take(ALIKE_MAX));
    }
    selected.sort_indirect_by_key(|task| Reverse(task.at_ms));
    selected.truncate(ALL_MAX);
    selected.into_iter().rev().map(|task| task.task).collect()
}

/// `GET /console/ended?framework=ID`, or `?agent=ID`: the ended tasks of a framework or an agent.
pub(super) fn serve(
    master: &mut MasterProcess,
    request: Request,
    _: &mut Context<MasterProcess>,
) -> Response {
    master.gated(request, Realm::MasterReadOnly, |master, request| {
        let query = request.uri().query().unwrap_or_default();
        let wanted = |name| parameter(query, name).map(String::from);
        let (framework, agent) = (wanted("framework"), wanted("agent"));
        let is_wanted = move |task: &Task| {
            let is_of = |wanted: &Option<String>, id: &str| {
                wanted.as_ref().is_none_or(|wanted| wanted == id)
            };
            is_of(&framework, task.framework_id.as_str()) && is_of(&agent, task.agent_id.as_str())
        };
        let write = |snapshot, page| write(snapshot, is_wanted, page);
        v0::page(master, &request, write).unwrap_or_else(Response::from)
    })
}

async fn write(snapshot: Snapshot, is_wanted: impl Fn(&Task) -> bool, mut page: Page) -> Page {
    let mut tasks = Vec::new();
    for entry in all_frameworks(&snapshot.cluster).flat_map(Framework::completed_tasks) {
        page.work(LOOK).await;
        if is_wanted(&entry.task) {
            tasks.push(entry);
        }
    }
    page.raw(b"{");
    page.list("tasks");
    write_tasks(&tasks, &mut page).await;
    page.end('}');
    page
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: u64 = 10 * FAILED_MS;
    const HOUR: u64 = 3_600_000;

    fn ended(
        name: &'static str,
        ago_ms: u64,
        has_failed: bool,
    ) -> Ended<'static, (&'static str, u64)> {
        Ended { name: ("jobs", name), at_ms: NOW - ago_ms, has_failed, task: (name, ago_ms) }
    }

    #[test]
    fn overview_contains_failures_of_a_day_and_the_success_after_them() {
        let all = [
            ended("old", 25 * HOUR, true),
            ended("report", 3 * HOUR, false),
            ended("backup", 3 * HOUR, true),
            ended("backup", 2 * HOUR, false),
            ended("backup", HOUR, false),
            ended("now", 1, false),
        ];
        let expected = [("backup", 3 * HOUR), ("backup", HOUR), ("now", 1)];
        assert_eq!(select(all.into_iter(), NOW), expected);
    }

    #[test]
    fn overview_is_limited() {
        let alike = (0..1_000).map(|ago| ended("a", ago, true));
        let newest: Vec<_> = (0..20).rev().map(|ago| ("a", ago)).collect();
        assert_eq!(select(alike, NOW), newest);
    }
}
