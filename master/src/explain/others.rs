//! Explains what does not wait for resources: tasks, and frameworks that have not said what they need.

use api::explain::{ExplainQuery, Explanation, Reason};
use libproc::env::unix_ms;
use small_code::SortedMap;
use types::{FrameworkId, REQUEST_LABEL, Role, Task, TaskState, is_request_named};

use super::words::{amounts, count, duration, joined, title, verb};
use super::{Found, is_meant};
use crate::cluster::{Framework, TaskEntry};
use crate::operators::from_operator::so_far;
use crate::operators::snapshot::Snapshot;

/// Number of offers that each framework has received and declined, and whether it has suppressed offers in all its
/// roles.
pub(super) type OfferCounts = SortedMap<FrameworkId, (u64, u64, bool)>;

impl Snapshot {
    /// Explains a task, the tasks of a request that is met, or a framework.
    pub(super) fn explain_others(&self, query: &ExplainQuery, offers: &OfferCounts) -> Found {
        let task_id = query.task_id.as_ref().map(|id| id.as_str());
        let Some(name) = task_id.or(query.name.as_deref()) else {
            return Ok(self.nothing_waits(query, offers));
        };
        let ended = self.cluster.completed_frameworks();
        let frameworks = self.cluster.frameworks().chain(ended);
        let frameworks = frameworks.filter(|it| is_meant(it, query));
        let frameworks: Vec<&Framework> = frameworks.collect();
        let with_id = by_owner(&frameworks, |task| task.task_id.as_str() == name);
        if !with_id.is_empty() {
            let last = with_id.iter().filter_map(|tasks| tasks.last());
            return Ok(last.map(|task| self.explain_task(task)).collect());
        }
        let of_request = by_owner(&frameworks, |task| is_of_request(task, name));
        if !of_request.is_empty() {
            return Ok(of_request.iter().map(|tasks| self.explain_tasks(tasks)).collect());
        }
        let is_named = |it: &&&Framework| it.info.name == name || it.id.as_str() == name;
        let named = frameworks.iter().filter(is_named);
        let named: Vec<Explanation> = named.map(|it| self.explain_framework(it, offers)).collect();
        if named.is_empty() {
            let error = format!(
                "nothing that waits or has run is called {name}: see `tepui explain` and `tepui ps --all`"
            );
            Err(so_far(error, self.recovered.len()))
        } else {
            Ok(named)
        }
    }

    /// Explains the running tasks with the name of a query, of other frameworks than those whose tasks wait. Several
    /// teams can use the same name.
    pub(super) fn explain_namesakes(
        &self,
        query: &ExplainQuery,
        waiting: &[Explanation],
    ) -> Vec<Explanation> {
        let Some(name) = &query.name else {
            return Vec::new();
        };
        let waits = |it: &Framework| {
            waiting.iter().any(|found| found.framework_id.as_ref() == Some(&it.id))
        };
        let others: Vec<_> =
            self.cluster.frameworks().filter(|it| is_meant(it, query) && !waits(it)).collect();
        let running =
            by_owner(&others, |task| !task.state.is_terminal() && is_of_request(task, name));
        running.iter().map(|tasks| self.explain_tasks(tasks)).collect()
    }

    /// Answers a query for everything that waits, if nothing has been requested: some frameworks only say why they
    /// wait, and others had waiting tasks when they were disconnected.
    fn nothing_waits(&self, query: &ExplainQuery, offers: &OfferCounts) -> Vec<Explanation> {
        let frameworks = self.cluster.frameworks().filter(|it| is_meant(it, query));
        let waits = |it: &&Framework| match &it.requests {
            Some(last) => !it.is_active() && last.iter().any(|request| request.count > 0),
            None => query.framework_id.is_some() || !it.waits.is_empty(),
        };
        frameworks.filter(waits).map(|it| self.explain_framework(it, offers)).collect()
    }

    fn explain_task(&self, task: &Task) -> Explanation {
        let framework = self.cluster.framework(&task.framework_id);
        let lost = || self.cluster.unreachable_agent(&task.agent_id).map(|lost| &lost.agent);
        let agent = self.cluster.agent(&task.agent_id).or_else(lost);
        let host = agent.map_or_else(|| task.agent_id.to_string(), |it| it.info.hostname.clone());
        let last = task.statuses.last();
        let time = last.map(|last| duration(unix_ms().saturating_sub(last.timestamp_ms)));
        let what = verb_of(task.state);
        let state = match time {
            Some(time) if task.state.is_terminal() => format!("{what} {time} ago on {host}"),
            Some(time) => format!("{what} on {host} for {time}"),
            None => format!("{what} on {host}"),
        };
        let message = last.and_then(|last| last.message.clone());
        let reasons = message.filter(|_| task.state != TaskState::Finished).map(|text| Reason {
            code: task.state.to_string(),
            text,
            ..Reason::default()
        });
        Explanation {
            name: match title(task) {
                Some(title) => format!("task {} ({title})", task.task_id),
                None => format!("task {}", task.task_id),
            },
            framework_id: Some(task.framework_id.clone()),
            framework: framework.map(|it| it.info.name.clone()).unwrap_or_default(),
            role: Some(task.role.clone()),
            running: u64::from(!task.state.is_terminal()),
            need: (&task.resources).into(),
            state: format!("{state}."),
            summary: state,
            reasons: reasons.into_iter().collect(),
            ..Explanation::default()
        }
    }

    /// Explains the tasks of a request of which none waits.
    fn explain_tasks(&self, tasks: &[&Task]) -> Explanation {
        let live = tasks.iter().filter(|task| !task.state.is_terminal());
        let running = live.count() as u64;
        let mut states: SortedMap<&str, u64> = SortedMap::new();
        for task in tasks {
            *states.entry(verb_of(task.state)).or_default() += 1;
        }
        let states = states.into_iter().map(|(state, tasks)| in_state(tasks, state));
        let all = count(tasks.len() as u64, "task");
        let last = tasks.iter().filter(|task| {
            let bad = task.state.is_terminal() && task.state != TaskState::Finished;
            bad && task.statuses.last().is_some_and(|last| last.message.is_some())
        });
        let last = last.max_by_key(|task| task.statuses.last().map(|last| last.timestamp_ms));
        let mut explained = last.map(|task| self.explain_task(task)).unwrap_or_default();
        for reason in &mut explained.reasons {
            reason.text = format!("{}: {}", explained.name, reason.text);
        }
        let first = tasks.first().and_then(|task| task.labels.get(REQUEST_LABEL));
        let is_unknown = tasks.iter().any(|task| {
            let framework = self.cluster.framework(&task.framework_id);
            framework.is_some_and(|framework| !framework.is_active())
        });
        let summary = if is_unknown {
            "its scheduler is not connected, so it is unknown whether tasks wait"
        } else {
            "none of its tasks waits"
        };
        let owner = tasks.last().map(|task| self.explain_task(task)).unwrap_or_default();
        Explanation {
            name: first.unwrap_or_default().to_owned(),
            framework_id: owner.framework_id,
            framework: owner.framework,
            role: owner.role,
            running,
            state: format!("{summary}. Of {all}, {}.", joined(&states.collect::<Vec<_>>())),
            summary: summary.to_owned(),
            ..explained
        }
    }

    fn explain_framework(&self, framework: &Framework, counts: &OfferCounts) -> Explanation {
        let offers = framework.offers().count() as u64;
        let offered = amounts(&(&self.cluster.offered_to(framework)).into());
        let (sent, declined, is_suppressed) =
            counts.get(&framework.id).copied().unwrap_or_default();
        let (state, summary) = match (framework.is_active(), &framework.requests) {
            (false, _) => ("is not connected, so it gets no offers.", "is not connected"),
            (true, Some(_)) => ("none of its tasks waits.", "none of its tasks waits"),
            (true, None) => ("has not said what it needs.", "has not said what it needs"),
        };
        let reason =
            |code: &str, text: String| Reason { code: code.to_owned(), text, ..Reason::default() };
        let mut reasons: Vec<Reason> = Vec::new();
        if framework.is_active() && framework.requests.is_none() {
            let said = framework.waits.iter().map(|text| reason("WAITS_FOR", text.clone()));
            reasons.extend(said);
            let text = format!("it has declined {declined} of {}", count(sent, "offer"));
            reasons.push(reason("DECLINED", text));
            let text = "it has suppressed offers, and gets none until it revives them";
            reasons.extend(is_suppressed.then(|| reason("SUPPRESSED", text.to_owned())));
        }
        if offers > 0 {
            let text = format!("it holds {} with {offered}", count(offers, "open offer"));
            reasons.push(reason("OFFERED", text));
        }
        Explanation {
            name: format!("framework {}", framework.info.name),
            framework_id: Some(framework.id.clone()),
            framework: framework.info.name.clone(),
            running: framework.live_tasks(),
            state: state.to_owned(),
            summary: summary.to_owned(),
            reasons,
            ..Explanation::default()
        }
    }
}

/// Returns the selected tasks of frameworks, divided by their role and the name of their framework.
fn by_owner<'a>(
    frameworks: &[&'a Framework],
    is_selected: impl Fn(&Task) -> bool,
) -> Vec<Vec<&'a Task>> {
    let mut groups: SortedMap<(&Role, &str), Vec<&Task>> = SortedMap::new();
    for framework in frameworks {
        for task in all_tasks(framework).map(|entry| &entry.task).filter(|task| is_selected(task)) {
            groups.entry((&task.role, &framework.info.name)).or_default().push(task);
        }
    }
    groups.into_values().collect()
}

fn is_of_request(task: &Task, name: &str) -> bool {
    task.labels.get(REQUEST_LABEL).is_some_and(|request| is_request_named(request, name))
}

/// Returns all tasks of a framework, those that have ended first.
fn all_tasks(framework: &Framework) -> impl Iterator<Item = &TaskEntry> {
    let live = framework.unreachable_tasks().chain(framework.tasks());
    framework.completed_tasks().chain(live)
}

/// Returns the number of tasks in a state of [`verb_of`]: `2 have failed`.
fn in_state(tasks: u64, state: &'static str) -> String {
    let (one, rest) = state.split_once(' ').unwrap_or((state, ""));
    let several = match one {
        "is" => "are",
        "has" => "have",
        _ => "were",
    };
    format!("{tasks} {} {rest}", verb(tasks, one, several))
}

/// Returns a state as a verb: `has failed`.
fn verb_of(state: TaskState) -> &'static str {
    match state {
        TaskState::Staging | TaskState::Starting => "is starting",
        TaskState::Running => "is running",
        TaskState::Killing => "is being killed",
        TaskState::Finished => "has succeeded",
        TaskState::Failed => "has failed",
        TaskState::Killed => "was killed",
        TaskState::Error => "was rejected",
        TaskState::Lost | TaskState::Dropped | TaskState::Gone | TaskState::GoneByOperator => {
            "was lost"
        }
        TaskState::Unreachable | TaskState::Unknown => "is unreachable",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn states_of_several_tasks_are_in_the_plural() {
        let [running, failed, killed] =
            [TaskState::Running, TaskState::Failed, TaskState::Killed].map(verb_of);
        assert_eq!(in_state(1, running), "1 is running");
        assert_eq!(in_state(8, running), "8 are running");
        assert_eq!(in_state(2, failed), "2 have failed");
        assert_eq!(in_state(2, killed), "2 were killed");
    }
}
