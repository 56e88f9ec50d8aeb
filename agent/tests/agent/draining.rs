//! Tests of agents that drain or stop: running tasks are killed with that reason, and new tasks are rejected.

use std::time::Duration;

use agent::launcher::ExitStatus;
use api::agent::{Drain, Stop};
use api::executor::{Kill, Shutdown};
use types::{DrainConfig, FrameworkId, Reason, TaskState};

use crate::mastered::framework_id;
use crate::rig::{Rig, StandIn, command, custom, paused};

impl Rig {
    /// Starts the task `t`, and returns its executor once the task is running.
    async fn run_task(&mut self) -> StandIn {
        self.run(command("t"));
        let mut executor = self.executor().await;
        self.tells(&mut executor, "t", TaskState::Running).await;
        let running = self.update().await;
        self.acknowledge(&running);
        executor
    }

    fn drain(&self, mark_gone: bool) {
        self.drain_except(Vec::new(), mark_gone);
    }

    fn drain_except(&self, spared: Vec<FrameworkId>, mark_gone: bool) {
        let max_grace_period = Some(Duration::from_secs(1));
        let config = DrainConfig { max_grace_period, mark_gone, ..DrainConfig::default() };
        self.node.tell(&self.agent, Drain { config, spared });
    }
}

#[test]
fn draining_kills_tasks_and_rejects_new_ones() {
    paused(async {
        let mut rig = Rig::registered().await;
        let mut executor = rig.run_task().await;
        rig.drain(false);
        let kill = executor.probe.expect::<Kill>().await;
        let grace = kill.kill_policy.unwrap().grace_period;
        assert_eq!(grace, Duration::from_secs(1));

        rig.run(command("u"));
        let dropped = rig.update().await;
        assert_eq!((dropped.task_id.as_str(), dropped.state), ("u", TaskState::Dropped));
        assert_eq!(dropped.reason, Some(Reason::AgentDraining));
        rig.acknowledge(&dropped);

        rig.tells(&mut executor, "t", TaskState::Killed).await;
        let killed = rig.update().await;
        assert_eq!(killed.state, TaskState::Killed);
        assert_eq!(killed.reason, Some(Reason::AgentDraining));
        assert_eq!(killed.message.as_deref(), Some("The agent is draining"));
        rig.acknowledge(&killed);
        rig.settle().await;
        rig.run(command("v"));
        rig.executor().await;
    });
}

#[test]
fn stopping_agent_rejects_new_tasks() {
    paused(async {
        let mut rig = Rig::registered().await;
        rig.run(command("t"));
        rig.executor().await;
        rig.node.tell(&rig.agent, Stop { unregister: false });
        rig.run(command("u"));
        let dropped = rig.update().await;
        assert_eq!((dropped.task_id.as_str(), dropped.state), ("u", TaskState::Dropped));
        assert_eq!(dropped.reason, Some(Reason::AgentDisconnected));
    });
}

/// Schedulers start a lost task again, but not one that they have killed.
#[test]
fn task_killed_before_its_agent_stops_is_not_lost() {
    for (was_killed, reports) in [(true, true), (true, false), (false, true), (false, false)] {
        paused(async move {
            let mut rig = Rig::registered().await;
            let mut executor = rig.run_task().await;
            if was_killed {
                rig.kill("t");
                executor.probe.expect::<Kill>().await;
            }
            rig.node.tell(&rig.agent, Stop { unregister: false });
            executor.probe.expect::<Shutdown>().await;
            if reports {
                rig.tells(&mut executor, "t", TaskState::Killed).await;
            } else {
                rig.exited(&executor, ExitStatus::Signaled(9));
            }
            let expected = match was_killed {
                true => TaskState::Killed,
                false => TaskState::Lost,
            };
            assert_eq!(rig.update().await.state, expected);
        });
    }
}

#[test]
fn tasks_of_a_spared_framework_continue() {
    paused(async {
        let mut rig = Rig::registered().await;
        let mut executor = rig.run_task().await;
        rig.drain_except(vec![framework_id()], false);
        rig.settle().await;
        executor.probe.expect_nothing(Duration::from_secs(10)).await;

        rig.drain(false); // the deadline has passed
        executor.probe.expect::<Kill>().await;
        rig.tells(&mut executor, "t", TaskState::Killed).await;
        assert_eq!(rig.update().await.reason, Some(Reason::AgentDraining));
    });
}

#[test]
fn draining_with_mark_gone_reports_tasks_gone() {
    paused(async {
        let mut rig = Rig::registered().await;
        rig.run(custom("t"));
        rig.drain(true);
        let (_launched, _executor) = rig.launched().await;
        let gone = rig.update().await;
        assert_eq!(gone.state, TaskState::GoneByOperator);
        assert_eq!(gone.reason, Some(Reason::AgentDraining));
    });
}
