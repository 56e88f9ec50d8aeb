//! Tests of an agent that runs real commands, started by a real zygote.
//!
//! This program is its own zygote, so it must start with one thread: there is no test harness.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

mod checks;
mod fetching;
mod groups;
#[path = "../support/mastered.rs"]
mod mastered;
mod rig;
mod sessions;

use std::time::{Duration, Instant};

use agent::launcher::zygote;
use api::agent::{FileError, KillTask, ListFiles, SetTimeLimit, ToExecutor};
use api::executor::Exit;
use api::master::ExecutorExited;
use executor::{Calls, Executor};
use mastered::framework;
use nix::sys::signal::{Signal, kill};
use nix::sys::stat::{Mode, umask};
use nix::unistd::Pid;
use rig::{Cluster, task, with_agent};
use types::{
    AgentId, CommandInfo, ExecutorId, ExecutorInfo, KillPolicy, Reason, TaskId, TaskInfo, TaskState,
};

fn main() {
    match std::env::args().nth(1).as_deref() {
        Some("zygote") => zygote::main(agent::run_executor),
        Some("executor") => return executor::run(Counter::default()).unwrap(),
        _ => {}
    }
    umask(Mode::S_IWOTH);
    test_rig::run_tests! {
        volume_is_a_link_in_the_sandbox,
        tasks_inherit_the_umask_of_the_agent,
        command_reports_running_and_finished,
        failed_command_reports_its_exit_status,
        command_output_can_be_read,
        output_has_times_and_survives_being_opened_again,
        killed_command_is_reported_killed,
        command_fails_at_its_time_limit,
        command_fails_at_its_changed_time_limit,
        killing_an_executor_ends_its_task,
        custom_executor_runs_its_tasks,
        pages_list_running_tasks,
        many_commands_run_concurrently,
        checks::unhealthy_task_is_killed,
        checks::reachable_task_is_reported_healthy_once,
        checks::check_reports_its_result_without_killing_the_task,
        fetching::files_are_fetched_before_the_command_runs,
        fetching::failed_download_fails_the_command,
        fetching::command_is_killed_while_its_files_are_fetched,
        fetching::cacheable_files_are_downloaded_once,
        fetching::task_waiting_for_a_shared_download_can_be_killed_or_take_over,
        fetching::running_executor_fetches_the_files_of_a_group,
        groups::group_shares_a_sandbox_and_its_tasks_end_separately,
        groups::killing_a_task_kills_only_its_own_group,
        groups::failed_task_kills_its_group,
        groups::group_with_an_unstartable_task_does_not_run,
        sessions::terminal_session_takes_input_and_reports_its_exit,
        sessions::nested_container_has_a_sandbox_and_ends_with_its_parent,
        sessions::invalid_sessions_are_rejected_and_unread_ones_block,
    }
}

fn volume_is_a_link_in_the_sandbox() {
    with_agent(async |mut cluster| {
        let volume = cluster.create_volume("data", "data").await;
        for (id, line) in [("one", "echo kept > data/file"), ("two", "cat data/file")] {
            let plain = task(id, CommandInfo::shell(line));
            let resources = &plain.resources + &volume;
            cluster.run(TaskInfo { resources, ..plain });
            while !cluster.next_update().await.state.is_terminal() {}
        }
        assert_eq!(cluster.read_all("two", "stdout").await, "kept\n");
        let destroyed = cluster.convert(types::Operation::Destroy { volumes: volume }).await;
        assert_eq!(destroyed.error, None);
        cluster
    });
}

fn command_reports_running_and_finished() {
    with_agent(async |mut cluster: Cluster| {
        cluster.run(task("t", CommandInfo::argv(["true"])));
        let running = cluster.heard().await;
        assert_eq!(running.state, TaskState::Running);
        assert_eq!(running.agent_id.as_ref().map(AgentId::as_str), Some("S1"));
        assert!(running.container.unwrap().container_id.is_some());
        let finished = cluster.heard().await;
        assert_eq!(finished.state, TaskState::Finished);
        assert_eq!((finished.exit_code, finished.reason), (Some(0), None));
        cluster
    });
}

fn failed_command_reports_its_exit_status() {
    with_agent(async |mut cluster: Cluster| {
        cluster.run(task("t", CommandInfo::shell("exit 3")));
        assert_eq!(cluster.heard().await.state, TaskState::Running);
        let failed = cluster.heard().await;
        assert_eq!(failed.state, TaskState::Failed);
        assert_eq!(failed.exit_code, Some(3));
        assert_eq!(failed.reason, Some(Reason::CommandExecutorFailed));
        assert_eq!(failed.message.as_deref(), Some("Command exited with status 3"));
        cluster.run(task("u", CommandInfo::argv(["no-such-program"])));
        let failed = cluster.heard().await;
        assert_eq!(failed.state, TaskState::Failed);
        assert!(failed.message.unwrap().starts_with("Failed to launch the command"));
        cluster
    });
}

fn command_output_can_be_read() {
    with_agent(async |mut cluster: Cluster| {
        let command =
            CommandInfo::shell("echo $GREETING $MESOS_TASK_ID$TEPUI_EXECUTOR_ID; pwd > here")
                .env("GREETING", "hello");
        cluster.run(task("t", command));
        assert_eq!(cluster.heard().await.state, TaskState::Running);
        assert_eq!(cluster.heard().await.state, TaskState::Finished);
        assert_eq!(cluster.read_all("t", "stdout").await, "hello t\n");
        assert!(cluster.read_all("t", "/here").await.contains("/executors/t/runs/"));
        assert_eq!(cluster.read("t", "../x").await, Err(FileError::NotFound));
        assert_eq!(cluster.read("u", "stdout").await, Err(FileError::UnknownTask));
        let (framework_id, task_id) = (framework().id.unwrap(), TaskId::new("t").unwrap());
        let list = ListFiles { framework_id, task_id, path: String::new() };
        let files = cluster.node.ask(&cluster.agent, list).await.unwrap().unwrap();
        let names: Vec<_> = files.iter().map(|file| file.name.as_str()).collect();
        assert_eq!(names, ["here", "stderr", "stdout"]);
        cluster
    });
}

fn output_has_times_and_survives_being_opened_again() {
    with_agent(async |mut cluster: Cluster| {
        // A time limit makes the task run with an executor.
        for (id, limit) in [("alone", None), ("executed", Some(Duration::from_secs(1000)))] {
            let script = "echo note >> stderr; printf one > /dev/stderr; echo two > /dev/stdout";
            let mut task = task(id, CommandInfo::shell(script));
            task.max_completion_time = limit;
            cluster.run(task);
            assert_eq!(cluster.heard().await.state, TaskState::Running);
            assert_eq!(cluster.heard().await.state, TaskState::Finished);
            assert_eq!(cluster.read(id, "stderr").await.unwrap().data, b"note\none");
            let times = cluster.read(id, containers::OUTPUT_TIMES).await.unwrap().data;
            let pieces = times.split(|byte| *byte == b'\n');
            let pieces = pieces.filter_map(containers::OutputPiece::parse);
            let mut pieces = Vec::from_iter(pieces.map(|it| (it.descriptor, it.offset, it.length)));
            pieces.sort_unstable();
            assert_eq!(pieces, [(1, 0, 4), (2, 5, 3)], "{id}");
        }
        cluster
    });
}

fn tasks_inherit_the_umask_of_the_agent() {
    with_agent(async |mut cluster: Cluster| {
        let bare = task("t", CommandInfo::shell("touch made; stat -c %a made"));
        let with_executor = TaskInfo {
            task_id: TaskId::new("u").unwrap(),
            max_completion_time: Some(Duration::from_secs(1000)),
            ..bare.clone()
        };
        for task in [bare, with_executor] {
            let id = task.task_id.to_string();
            cluster.run(task);
            assert_eq!(cluster.heard().await.state, TaskState::Running);
            assert_eq!(cluster.heard().await.state, TaskState::Finished);
            assert_eq!(cluster.read_all(&id, "stdout").await, "664\n");
        }
        cluster
    });
}

fn killed_command_is_reported_killed() {
    with_agent(async |mut cluster: Cluster| {
        cluster.run(task("t", CommandInfo::shell("trap '' TERM; sleep 1000 & wait; wait; wait")));
        assert_eq!(cluster.heard().await.state, TaskState::Running);
        let kill_policy = Some(KillPolicy { grace_period: Duration::from_millis(10) });
        let (framework_id, task_id) = (framework().id.unwrap(), TaskId::new("t").unwrap());
        cluster.node.tell(&cluster.agent, KillTask { framework_id, task_id, kill_policy });
        assert_eq!(cluster.heard().await.state, TaskState::Killing);
        assert_eq!(cluster.heard().await.state, TaskState::Killed);
        cluster
    });
}

fn killing_an_executor_ends_its_task() {
    with_agent(async |mut cluster: Cluster| {
        let sleep = task("t", CommandInfo::argv(["sleep", "1000"]));
        let with_executor = TaskInfo {
            max_completion_time: Some(Duration::from_secs(1000)),
            ..task("u", CommandInfo::argv(["sleep", "1000"]))
        };
        let cases = [
            (sleep, "Command terminated with signal Killed"),
            (with_executor, "Executor terminated with signal 9"),
        ];
        for (task, message) in cases {
            cluster.run(task);
            let running = cluster.heard().await;
            let pid = running.container.unwrap().pid.unwrap();
            kill(Pid::from_raw(pid as i32), Signal::SIGKILL).unwrap();
            let failed = cluster.heard().await;
            assert_eq!(failed.state, TaskState::Failed);
            assert_eq!(failed.reason, Some(Reason::CommandExecutorFailed));
            assert_eq!(failed.message.as_deref(), Some(message));
        }
        // When the machine shuts down, the executor leaves its task time to end.
        let line = "trap 'exit 7' TERM; echo ready; while :; do sleep 0.01; done";
        cluster.run(TaskInfo {
            max_completion_time: Some(Duration::from_secs(1000)),
            ..task("v", CommandInfo::shell(line))
        });
        let running = cluster.heard().await;
        while cluster.read("v", "stdout").await.unwrap().data.is_empty() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        let pid = running.container.unwrap().pid.unwrap();
        kill(Pid::from_raw(pid as i32), Signal::SIGTERM).unwrap();
        assert_eq!(cluster.heard().await.state, TaskState::Killing);
        let killed = cluster.heard().await;
        assert_eq!(killed.state, TaskState::Killed);
        let message = killed.message.as_deref();
        assert_eq!(message, Some("Command exited with status 7"));
        cluster
    });
}

fn command_fails_at_its_time_limit() {
    with_agent(async |mut cluster: Cluster| {
        let limited = TaskInfo {
            max_completion_time: Some(Duration::from_millis(10)),
            ..task("t", CommandInfo::argv(["sleep", "1000"]))
        };
        cluster.run(limited);
        assert_eq!(cluster.heard().await.state, TaskState::Running);
        assert_eq!(cluster.heard().await.state, TaskState::Killing);
        let failed = cluster.heard().await;
        assert_eq!(failed.state, TaskState::Failed);
        assert_eq!(failed.reason, Some(Reason::MaxCompletionTimeReached));
        cluster
    });
}

fn command_fails_at_its_changed_time_limit() {
    with_agent(async |mut cluster: Cluster| {
        let set = |task: &str, ms| SetTimeLimit {
            framework_id: framework().id.unwrap(),
            task_id: TaskId::new(task).unwrap(),
            limit: Duration::from_millis(ms),
        };
        cluster.run(TaskInfo {
            max_completion_time: Some(Duration::from_secs(1000)),
            ..task("t", CommandInfo::argv(["sleep", "1000"]))
        });
        assert_eq!(cluster.heard().await.state, TaskState::Running);
        assert!(cluster.node.ask(&cluster.agent, set("other", 1)).await.unwrap().is_err());
        // The message names the limit whose timer has stopped the task.
        for ms in [3_000, 3_100] {
            assert_eq!(cluster.node.ask(&cluster.agent, set("t", ms)).await.unwrap(), Ok(()));
        }
        assert_eq!(cluster.heard().await.state, TaskState::Killing);
        let message = cluster.heard().await.message.unwrap();
        assert!(message.contains("max completion time of 3.1s"), "{message}");
        cluster
    });
}

/// A custom executor that counts its tasks: the first two finish when the second one arrives, and
/// it exits when told to shut down.
#[derive(Default)]
struct Counter {
    tasks: Vec<TaskId>,
}

impl Executor for Counter {
    fn launch(&mut self, task: TaskInfo, calls: &mut Calls<'_, Self>) {
        calls.update(calls.status(&task.task_id, TaskState::Running));
        self.tasks.push(task.task_id);
        if self.tasks.len() == 2 {
            for task_id in &self.tasks {
                calls.update(calls.status(task_id, TaskState::Finished));
            }
        }
    }

    fn message(&mut self, _: Vec<u8>, calls: &mut Calls<'_, Self>) {
        calls.stop();
    }

    fn kill(&mut self, _: TaskId, _: Option<KillPolicy>, _: &mut Calls<'_, Self>) {}
}

fn custom_executor_runs_its_tasks() {
    with_agent(async |mut cluster: Cluster| {
        let program = std::env::current_exe().unwrap().display().to_string();
        let command = CommandInfo::argv([program.as_str(), "executor"]);
        let executor = ExecutorInfo::custom(ExecutorId::new("counter").unwrap(), command);
        for id in ["t", "u"] {
            let executor = Some(executor.clone());
            let idle = task(id, CommandInfo::default());
            cluster.run(TaskInfo { command: None, executor, ..idle });
        }
        let mut states = Vec::new();
        for _ in 0..4 {
            let status = cluster.heard().await;
            states.push((status.task_id.to_string(), status.state));
        }
        states.sort();
        let expected = ["t", "u"].map(|id| {
            [TaskState::Running, TaskState::Finished].map(|state| (id.to_owned(), state))
        });
        assert_eq!(states, expected.concat());
        let stop = ToExecutor {
            framework_id: framework().id.unwrap(),
            executor_id: executor.executor_id.clone(),
            data: Vec::new(),
        };
        cluster.node.tell(&cluster.agent, stop);
        let exited: ExecutorExited = cluster.master.expect().await;
        assert_eq!((exited.executor_id.as_str(), exited.exit), ("counter", Exit::Code(0)));
        cluster
    });
}

fn pages_list_running_tasks() {
    with_agent(async |mut cluster: Cluster| {
        cluster.run(task("t", CommandInfo::shell("echo hello; sleep 1000")));
        assert_eq!(cluster.heard().await.state, TaskState::Running);
        assert_eq!(cluster.get("health").await.status, 200);
        let state = cluster.get("state").await.json();
        assert_eq!((&state["id"], &state["registered"]), (&"S1".into(), &true.into()));
        let task = &state["frameworks"][0]["executors"][0]["tasks"][0];
        assert_eq!((&task["id"], &task["state"]), (&"t".into(), &"TASK_RUNNING".into()));
        let path = "files/read?path=/frameworks/F1/executors/t/runs/latest/stdout&length=2";
        let expected = r#"{"data":"he","offset":0}"#;
        while cluster.get(&format!("{path}&offset=0")).await.text() != expected {}
        assert_eq!(cluster.get("files/read?task=t").await.status, 400);
        cluster
    });
}

fn many_commands_run_concurrently() {
    const ROUNDS: usize = 10;
    const AT_ONCE: usize = 20;
    with_agent(async |mut cluster: Cluster| {
        let started = Instant::now();
        for round in 0..ROUNDS {
            for number in 0..AT_ONCE {
                cluster.run(task(&format!("t{round}.{number}"), CommandInfo::argv(["true"])));
            }
            let mut finished = 0;
            while finished < AT_ONCE {
                match cluster.heard().await.state {
                    TaskState::Finished => finished += 1,
                    state => assert_eq!(state, TaskState::Running),
                }
            }
        }
        println!("{} tasks/s", (ROUNDS * AT_ONCE) as f64 / started.elapsed().as_secs_f64());
        cluster
    });
}
