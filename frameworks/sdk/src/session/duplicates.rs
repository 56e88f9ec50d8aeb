//! Finds tasks that the master would refuse because their ids are in use.

use small_code::SortedSet;
use types::{Operation, TaskId, TaskInfo};

/// Removes the tasks whose ids are in use, by a running task or by an earlier one of the same call. If one task of a
/// group is removed, the whole group is. Operations without tasks are removed, too.
pub(super) fn take_duplicates(
    operations: &mut Vec<Operation>,
    is_running: impl Fn(&TaskId) -> bool,
) -> Vec<TaskInfo> {
    let mut used = SortedSet::new();
    let mut is_duplicate =
        |task: &TaskInfo| is_running(&task.task_id) || !used.insert(task.task_id.clone());
    let mut removed = Vec::new();
    operations.retain_mut(|operation| match operation {
        Operation::Launch { tasks } => {
            removed.extend(tasks.extract_if(.., |task| is_duplicate(task)));
            !tasks.is_empty()
        }
        Operation::LaunchGroup { tasks, .. } => {
            let duplicates = tasks.iter().filter(|task| is_duplicate(task)).count();
            if duplicates > 0 {
                removed.append(tasks);
            }
            duplicates == 0
        }
        Operation::Reserve { .. }
        | Operation::Unreserve { .. }
        | Operation::Create { .. }
        | Operation::Destroy { .. }
        | Operation::Resize { .. } => true,
    });
    removed
}

#[cfg(test)]
mod tests {
    use types::{AgentId, CommandInfo, Resources};

    use super::*;

    fn launch(ids: &[&str]) -> Operation {
        let task = |id: &&str| {
            TaskInfo::command(
                TaskId::new(*id).unwrap(),
                AgentId::new("a").unwrap(),
                CommandInfo::shell("true"),
                Resources::new().cpus(1.0),
            )
        };
        Operation::Launch { tasks: ids.iter().map(task).collect() }
    }

    #[test]
    fn tasks_with_ids_in_use_are_removed() {
        let mut operations = vec![launch(&["new", "running", "new"]), launch(&["running"])];
        let removed = take_duplicates(&mut operations, |id| id.as_str() == "running");
        let removed: Vec<_> = removed.iter().map(|task| task.task_id.as_str()).collect();
        assert_eq!(removed, ["running", "new", "running"]);
        assert_eq!(operations, [launch(&["new"])]);
    }
}
