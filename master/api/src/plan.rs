//! Plans: where tasks would start now, and what would be stopped for them.

use std::fmt;

use serde::{Deserialize, Serialize};

/// What would happen to tasks of a request.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskPlan {
    /// Agents with room now.
    pub now: Vec<PlannedRoom>,
    /// Agents on which preemptible tasks would be stopped first.
    pub later: Vec<PlannedRoom>,
    /// Number of tasks that would wait.
    pub waiting: u32,
    /// Why they would wait. Empty: none would.
    #[serde(default)]
    pub reason: String,
}

/// Room on an agent.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedRoom {
    /// Host name of the agent.
    pub hostname: String,
    /// Number of tasks that would start there.
    pub tasks: u32,
    /// Tasks that would be stopped for them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stopped: Vec<PlannedStop>,
}

/// A task that would be stopped.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedStop {
    /// Id of the task. Empty: the client may not see it.
    pub task: String,
    /// Name of its framework.
    pub framework: String,
}

fn tasks(count: u32) -> String {
    if count == 1 { "1 task".to_owned() } else { format!("{count} tasks") }
}

/// Returns the number of tasks and their machines: `3 tasks would start at once, on n04 and n05`.
fn places(rooms: &[PlannedRoom], when: &str) -> String {
    /// Maximum number of machines to name.
    const NAMED: usize = 8;
    let names: Vec<&str> = rooms.iter().map(|room| room.hostname.as_str()).collect();
    let (named, others) = names.split_at(names.len().min(NAMED));
    let names = match (named, others.len()) {
        ([], _) => String::new(),
        ([name], 0) => (*name).to_owned(),
        ([before @ .., last], 0) => format!("{} and {last}", before.join(", ")),
        (named, others) => format!("{} and {others} others", named.join(", ")),
    };
    let count = rooms.iter().map(|room| room.tasks).sum();
    format!("{} would start {when}, on {names}.", tasks(count))
}

impl fmt::Display for TaskPlan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut lines = Vec::new();
        if !self.now.is_empty() {
            lines.push(places(&self.now, "at once"));
        }
        if !self.later.is_empty() {
            let stopped: Vec<&PlannedStop> = self.later.iter().flat_map(|it| &it.stopped).collect();
            let (when, what) = match stopped.len() {
                0 => ("when open offers are taken back", ""),
                1 => ("after this preemptible task is stopped", "1"),
                _ => ("after these preemptible tasks are stopped", "several"),
            };
            let text = places(&self.later, when);
            lines.push(match what {
                "" => text,
                _ => format!("{}:", text.trim_end_matches('.')),
            });
            let line = |it: &&PlannedStop| match it.task.as_str() {
                "" => "  a task that you may not see".to_owned(),
                task => format!("  {task} of {}", it.framework),
            };
            lines.extend(stopped.iter().map(line));
        }
        if self.waiting > 0 {
            lines.push(format!("{} would wait: {}.", tasks(self.waiting), self.reason));
        }
        f.write_str(&lines.join("\n"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn room(hostname: &str, tasks: u32, stopped: &[&str]) -> PlannedRoom {
        let stop =
            |task: &&str| PlannedStop { task: (*task).to_owned(), framework: "jobs".to_owned() };
        PlannedRoom {
            hostname: hostname.to_owned(),
            tasks,
            stopped: stopped.iter().map(stop).collect(),
        }
    }

    #[test]
    fn plan_names_machines_and_stopped_tasks() {
        let plan = TaskPlan {
            now: vec![room("n4", 2, &[]), room("n5", 1, &[])],
            later: vec![room("n8", 1, &["job-31.17"])],
            waiting: 2,
            reason: "needs 8 cpus, but 3 agents are full".to_owned(),
        };
        let text = "\
3 tasks would start at once, on n4 and n5.
1 task would start after this preemptible task is stopped, on n8:
  job-31.17 of jobs
2 tasks would wait: needs 8 cpus, but 3 agents are full.";
        assert_eq!(plan.to_string(), text);
        let plan = TaskPlan { later: vec![room("n8", 1, &[])], ..TaskPlan::default() };
        let text = "1 task would start when open offers are taken back, on n8.";
        assert_eq!(plan.to_string(), text);
    }
}
