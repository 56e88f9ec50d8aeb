//! Tests of task groups of commands, run by the built-in executor.

use types::{FrameworkCapability, TaskStatus};

use super::*;

impl Cluster {
    /// Collects status updates until `tasks` tasks have ended.
    pub(crate) async fn until_over(&mut self, mut tasks: usize) -> Vec<(String, TaskState)> {
        let mut told = Vec::new();
        while tasks > 0 {
            let TaskStatus { task_id, state, .. } = self.next_update().await;
            tasks -= usize::from(state.is_terminal());
            told.push((task_id.to_string(), state));
        }
        told
    }
}

/// Returns the states of one task, in order.
pub(crate) fn of(told: &[(String, TaskState)], task: &str) -> Vec<TaskState> {
    let own = told.iter().filter(|(name, _)| name == task);
    own.map(|(_, state)| *state).collect()
}

pub(crate) fn group_shares_a_sandbox_and_its_tasks_end_separately() {
    with_agent(async |mut cluster: Cluster| {
        assert!(framework().has(FrameworkCapability::TaskKillingState));
        cluster.run_group(
            "pod",
            vec![
                task("writer", CommandInfo::shell("echo hello > shared; echo wrote")),
                task(
                    "reader",
                    CommandInfo::shell("until [ -s shared ]; do sleep 0.01; done; cat shared"),
                ),
            ],
        );
        let told = cluster.until_over(2).await;
        let expected = [TaskState::Starting, TaskState::Running, TaskState::Finished];
        assert_eq!(of(&told, "writer"), expected);
        assert_eq!(of(&told, "reader"), expected);
        assert_eq!(cluster.read_all("reader", "stdout").await, "hello\n");
        assert_eq!(cluster.read_all("writer", "stdout").await, "wrote\n");
        assert_eq!(cluster.read_all("writer", "../../shared").await, "hello\n");
        assert_eq!(cluster.read("writer", "../../../x").await, Err(FileError::NotFound));
        cluster
    });
}

pub(crate) fn killing_a_task_kills_only_its_own_group() {
    with_agent(async |mut cluster: Cluster| {
        let sleep = || CommandInfo::shell("exec sleep 1000");
        cluster.run_group("pod", vec![task("a", sleep()), task("b", sleep())]);
        for _ in 0..4 {
            cluster.heard().await;
        }
        cluster.run_group("pod", vec![task("c", sleep())]);
        assert_eq!(cluster.heard().await.state, TaskState::Starting);
        assert_eq!(cluster.heard().await.state, TaskState::Running);
        cluster.kill("a");
        let mut told = Vec::new();
        while told.len() < 4 {
            let status = cluster.heard().await;
            told.push((status.task_id.to_string(), status.state));
        }
        let killed = [TaskState::Killing, TaskState::Killed];
        assert_eq!((of(&told, "a"), of(&told, "b")), (killed.into(), killed.into()));
        cluster.kill("c");
        assert_eq!(of(&cluster.until_over(1).await, "c"), killed);
        cluster
    });
}

pub(crate) fn failed_task_kills_its_group() {
    with_agent(async |mut cluster: Cluster| {
        cluster.run_group(
            "pod",
            vec![
                task("fails", CommandInfo::shell("exit 3")),
                task("sleeps", CommandInfo::shell("exec sleep 1000")),
            ],
        );
        let told = cluster.until_over(2).await;
        assert_eq!(of(&told, "fails").last(), Some(&TaskState::Failed));
        assert_eq!(of(&told, "sleeps").last(), Some(&TaskState::Killed));
        cluster
    });
}

pub(crate) fn group_with_an_unstartable_task_does_not_run() {
    with_agent(async |mut cluster: Cluster| {
        cluster.run_group(
            "pod",
            vec![
                task("first", CommandInfo::shell("exec sleep 1000")),
                task("wrong", CommandInfo::argv(["no-such-program"])),
                task("last", CommandInfo::shell("exec sleep 1000")),
            ],
        );
        let told = cluster.until_over(3).await;
        assert_eq!(of(&told, "first").last(), Some(&TaskState::Killed));
        assert_eq!(of(&told, "wrong"), [TaskState::Starting, TaskState::Failed]);
        assert_eq!(of(&told, "last"), [TaskState::Starting, TaskState::Killed]);
        cluster
    });
}
