//! Rejects the tasks that need more than a test or a single host can do. Performs no I/O.

use std::path::Path;

use constraints::Rule;

use super::fleet::Fleet;
use super::machine::Fields;
use super::placement::copies_per_node;
use crate::methods::tasks::{Task, files};

/// Maximum number of commands at a time. Each process needs three threads and a guard.
pub(super) const RUNNING_MAX: usize = 256;

#[derive(Clone, Copy)]
pub(super) enum Abilities {
    Fakes,
    /// `has_disk` is false if another host may take over the tasks, and would not find their files.
    Processes {
        cpus: f64,
        has_disk: bool,
    },
}

impl Abilities {
    /// Returns the parsed constraints of a task, or the reason why it cannot run.
    pub(super) fn admit(self, task: &Task, fleet: &Fleet) -> Result<Vec<Rule>, String> {
        let rules: Result<Vec<Rule>, _> = task.constraints.iter().map(|it| it.parse()).collect();
        let rules = rules.map_err(|error| error.to_string())?;
        let lacking = match self {
            Abilities::Processes { has_disk, .. } => lacking(task, has_disk),
            Abilities::Fakes => (rules.iter().any(|rule| rule.other_task().is_some())
                && fleet.agents.values().any(|agent| agent.machine.fields == Fields::All))
            .then_some("WITH and WITHOUT"),
        };
        lacking.map_or(Ok(rules), |features| {
            Err(format!(
                "{features} need a cluster: start one with `tepui up`, and deploy with --tasks"
            ))
        })
    }
}

/// Names a feature of a task that plain processes lack. `None`: it uses none.
fn lacking(task: &Task, has_disk: bool) -> Option<&'static str> {
    let options = &task.options;
    let paths = || options.volumes.iter().map(|(_, path)| path.trim_start_matches("./"));
    let is_nested = |path| paths().filter(|it| Path::new(path).starts_with(it)).count() > 1;
    let needs_disk = paths().len() + options.kept.len() + task.files.len() > 0;
    let copies = options.nodes.unwrap_or(1) as usize * copies_per_node(task);
    let features = [
        (task.image.is_some(), "images"),
        (!task.secrets.is_empty(), "secrets"),
        (task.files.iter().any(|url| files::digest(url).is_none()), "downloaded files"),
        (options.ranks.is_some(), "ranks of MPI"),
        (copies > RUNNING_MAX, "gangs of more than 256 copies"),
        (paths().any(|path| path.ends_with(":ro")), "read-only volumes"),
        (paths().any(is_nested), "volumes inside of volumes"),
        (needs_disk && !has_disk, "with a store in PostgreSQL, volumes and kept files"),
    ];
    features.into_iter().find(|(is_used, _)| *is_used).map(|(_, name)| name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn processes_reject_the_features_of_a_cluster() {
        let (task, kept) = (|| Task::shell("true"), |name| files::address(&[0; 32], name));
        let valid =
            task().file(kept("a.tar")).volume("a", "data").volume("b", "data2").keep("b.tar");
        assert_eq!(lacking(&valid, true), None);
        for (task, feature) in [
            (task().image("a"), "images"),
            (task().secret("A", "a"), "secrets"),
            (task().file("/a"), "downloaded"),
            (task().ranks(2), "MPI"),
            (task().nodes(20).per_node(20), "gangs"),
            (task().volume("a", "data:ro"), "read-only"),
            (task().volume("a", "./data").volume("b", "data/b"), "inside"),
            (task().volume("a", "data"), "PostgreSQL"),
            (task().keep("a"), "PostgreSQL"),
        ] {
            assert!(lacking(&task, false).unwrap().contains(feature), "{feature}");
        }
    }
}
