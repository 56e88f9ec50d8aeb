//! Tests of an agent that restarts and recovers its executors and tasks.

use agent::checkpoints::Store;
use agent::launcher::{Destroy, ExitStatus, Survivors};
use agent::{AgentError, ForwarderOptions, Options, ServiceRange};
use api::agent::{Refused, Reregistered};
use api::executor::{Launch, Reconnect, Registered};
use api::master::{Register, Reregister};
use serde_json::json;
use std::time::Duration;
use types::{AgentId, Reason, Resources, TaskState};

use crate::executor_api::{UUID, real, status, subscribe};
use crate::mastered::{SILENCE, master_info, registered};
use crate::rig::{Rig, StandIn, command, custom, paused};

fn alive(executor: &StandIn) -> Survivors {
    Survivors::from([(executor.container_id.to_string(), 7)])
}

impl Rig {
    /// Lets the restarted agent reregister. Returns its message to the master.
    pub(crate) async fn taken_back(&mut self) -> Reregister {
        let report = self.master.expect::<Reregister>().await;
        assert_eq!(report.info.id, Some(AgentId::new("S1").unwrap()));
        assert!(report.info.checkpoint);
        let reregistered = Reregistered {
            agent_id: AgentId::new("S1").unwrap(),
            master: master_info(),
            silence: SILENCE,
            unknown: vec![],
        };
        self.node.tell(&self.agent, reregistered);
        report
    }

    /// Runs a task under a custom executor, with an unacknowledged status update.
    async fn running(&mut self, task: &str) -> StandIn {
        self.run_lasting(custom(task));
        let mut executor = self.executor().await;
        executor.probe.expect::<Launch>().await;
        self.tells(&mut executor, task, TaskState::Running).await;
        executor
    }
}

fn ids(report: &Reregister) -> Vec<(&str, TaskState)> {
    let tasks = report.tasks.iter();
    tasks.map(|task| (task.task_id.as_str(), task.state)).collect()
}

#[test]
fn restarted_agent_adopts_tasks_and_resends_updates() {
    paused(async {
        let store = Store::memory();
        let mut rig = Rig::lasting(&store).await;
        let mut executor = rig.running("t").await;
        let told = rig.update().await;
        rig.restart_unchanged(&store, &alive(&executor)).await;
        executor.probe.expect::<Reconnect>().await;
        assert_eq!(ids(&rig.taken_back().await), [("t", TaskState::Running)]);
        assert_eq!(rig.update().await, told);
        rig.acknowledge(&told);
        rig.register_with(&executor, &["t"]);
        executor.probe.expect::<Registered>().await;
        // The restarted agent does not repeat acknowledged updates, and accepts new ones.
        rig.settle().await;
        rig.restart_unchanged(&store, &alive(&executor)).await;
        executor.probe.expect::<Reconnect>().await;
        rig.taken_back().await;
        rig.register_with(&executor, &["t"]);
        executor.probe.expect::<Registered>().await;
        let finished = rig.tells(&mut executor, "t", TaskState::Finished).await;
        assert_eq!(rig.update().await.update_id, Some(finished));
    });
}

#[test]
fn executor_that_does_not_reconnect_is_destroyed() {
    paused(async {
        let store = Store::memory();
        let mut rig = Rig::lasting(&store).await;
        let executor = rig.running("t").await;
        let told = rig.update().await;
        rig.acknowledge(&told);
        rig.settle().await;
        rig.restart_unchanged(&store, &alive(&executor)).await;
        rig.taken_back().await;
        rig.expect_destroyed(&executor).await;
        rig.exited(&executor, ExitStatus::Signaled(9));
        let update = rig.update().await;
        assert_eq!(update.state, TaskState::Failed);
        assert_eq!(update.reason, Some(Reason::ExecutorReregistrationTimeout));
    });
}

#[test]
fn agent_on_a_copied_disk_gets_a_new_id() {
    paused(async {
        let disk = Store::memory();
        let mut rig = Rig::lasting(&disk).await;
        rig.running("t").await;
        rig.update().await;
        let copy = disk.copied().unwrap();
        let elsewhere = |options| agent::Options {
            machine: agent::MachineIds {
                hardware: Some("another".to_owned()),
                ..agent::MachineIds::default()
            },
            boot_id: Some("another".to_owned()),
            seed: Some(7), // for other container ids
            ..options
        };
        // The agent says where it comes from until it is registered.
        for _ in 0..2 {
            let started = rig.restart(&copy, &Survivors::new(), elsewhere).await;
            started.unwrap();
            let message = rig.master.expect::<Reregister>().await;
            let claim = message.claim.unwrap();
            assert_eq!(claim.registered_at, Some(rig.node.address()));
        }
        let refused = Refused { reason: "copied".to_owned(), anew: true };
        rig.node.tell(&rig.agent, refused.clone());
        assert_eq!(rig.master.expect::<Register>().await.info.id, None);
        // A late answer to another attempt changes nothing.
        rig.node.tell(&rig.agent, refused);
        rig.node.tell(&rig.agent, registered(SILENCE));
        rig.run_lasting(custom("u"));
        rig.executor().await;
        rig.settle().await;
        let started = rig.restart(&copy, &Survivors::new(), elsewhere).await;
        started.unwrap();
        let message = rig.taken_back().await;
        assert_eq!(message.claim.unwrap().same_machine, Some(true));
        let unacknowledged = rig.update().await;
        assert_eq!(unacknowledged.task_id.as_str(), "u");
    });
}

#[test]
fn reboot_keeps_the_agent_id_and_ends_its_tasks() {
    paused(async {
        let store = Store::memory();
        let mut rig = Rig::lasting(&store).await;
        let mut executor = rig.running("t").await;
        rig.update().await;
        rig.tells(&mut executor, "t", TaskState::Finished).await;
        rig.run_lasting(custom("u"));
        executor.probe.expect::<Launch>().await;
        let boot = |options| agent::Options { boot_id: Some("another".to_owned()), ..options };
        rig.restart(&store, &Survivors::new(), boot).await.unwrap();
        rig.taken_back().await;
        // Completed tasks are reported completed, in order and once. The others are reported lost.
        let mut told = Vec::new();
        while told.len() < 3 {
            let update = rig.update().await;
            rig.acknowledge(&update);
            told.push((update.task_id.to_string(), update.state, update.reason));
        }
        told.sort();
        let restarted = Some(Reason::AgentRestarted);
        let expected = [
            ("t", TaskState::Running, None),
            ("t", TaskState::Finished, None),
            ("u", TaskState::Gone, restarted),
        ];
        let mut expected = expected.map(|(task, state, why)| (task.to_owned(), state, why));
        expected.sort();
        assert_eq!(told, expected);
    });
}

#[test]
fn undelivered_task_is_dropped_but_a_queued_one_is_delivered() {
    paused(async {
        let store = Store::memory();
        let mut rig = Rig::lasting(&store).await;
        let mut executor = rig.running("t").await;
        let told = rig.update().await;
        rig.acknowledge(&told);
        rig.run_lasting(custom("never"));
        executor.probe.expect::<Launch>().await; // this message is lost
        rig.restart_unchanged(&store, &alive(&executor)).await;
        rig.taken_back().await;
        executor.probe.expect::<Reconnect>().await;
        rig.register_with(&executor, &["t"]);
        let update = rig.update().await;
        assert_eq!((update.task_id.as_str(), update.state), ("never", TaskState::Dropped));
        assert_eq!(update.reason, Some(Reason::AgentRestarted));
        executor.probe.expect::<Registered>().await;

        let store = Store::memory();
        let mut rig = Rig::lasting(&store).await;
        rig.run_lasting(custom("waits"));
        rig.run_lasting(custom("too"));
        let (launched, mut executor) = rig.launched().await;
        launched.succeed(7);
        rig.settle().await;
        rig.restart_unchanged(&store, &alive(&executor)).await;
        rig.taken_back().await;
        rig.register(&executor);
        executor.probe.expect::<Registered>().await;
        for task in ["waits", "too"] {
            let launch = executor.probe.expect::<Launch>().await;
            assert_eq!(launch.task.task_id.as_str(), task);
        }
    });
}

#[test]
fn executors_without_checkpointing_are_not_recovered() {
    paused(async {
        let store = Store::memory();
        let mut rig = Rig::lasting(&store).await;
        rig.run(command("bound"));
        let executor = rig.executor().await;
        let left = Destroy::After { grace: Duration::from_secs(5) };
        let survivors = Survivors::from([("stranger".to_owned(), 9)]);
        let mut former =
            std::mem::replace(&mut rig.destroyed, tokio::sync::mpsc::unbounded_channel().1);
        rig.restart_unchanged(&store, &survivors).await;
        assert_eq!(former.recv().await, Some((executor.container_id.to_string(), left)));
        assert_eq!(ids(&rig.taken_back().await), []);
        let ended = rig.destroyed.recv().await;
        assert_eq!(ended, Some(("stranger".to_owned(), Destroy::Now)));
    });
}

#[test]
fn shrunken_agent_names_the_missing_resources() {
    paused(async {
        let store = Store::memory();
        let mut rig = Rig::lasting(&store).await;
        let executor = rig.running("t").await;
        let less = |options| agent::Options {
            resources: Some(Resources::new().cpus(0.1).mem_mib(1024).ports(31000..=31009)),
            ..options
        };
        let refused = rig.restart(&store, &alive(&executor), less).await.unwrap_err();
        let AgentError::Blocked(blocked) = refused else {
            panic!("{refused}");
        };
        assert_eq!(blocked.key, "resources: cpus");
    });
}

#[test]
fn http_executor_resubscribes_with_unacknowledged_updates() {
    real(async {
        let store = Store::memory();
        let mut rig = Rig::lasting(&store).await;
        rig.run_lasting(custom("t"));
        let (launched, executor) = rig.launched().await;
        assert_eq!(launched.request.environment["MESOS_CHECKPOINT"], "1");
        assert_eq!(launched.request.environment["MESOS_RECOVERY_TIMEOUT"], "15mins");
        assert!(launched.request.outlives_agent);
        launched.succeed(7);
        let mut events = rig.subscribe(&subscribe(json!({}))).await;
        assert_eq!(events.event().await["type"], "SUBSCRIBED");
        assert_eq!(events.event().await["type"], "LAUNCH");
        rig.restart_unchanged(&store, &alive(&executor)).await;
        rig.taken_back().await;
        let task = json!({
            "name": "t", "task_id": {"value": "t"}, "agent_id": {"value": "S1"},
        });
        let known = json!({
            "unacknowledged_tasks": [task], "unacknowledged_updates": [{"status": status("t", "TASK_RUNNING", UUID[0])}],
        });
        // Messages for the executor are queued until it has reconnected.
        rig.run_lasting(custom("u"));
        rig.report().await;
        let mut events = rig.subscribe(&subscribe(known)).await;
        assert_eq!(events.event().await["type"], "SUBSCRIBED");
        assert_eq!(events.event().await["type"], "ACKNOWLEDGED");
        let launch = events.event().await;
        assert_eq!(launch["launch"]["task"]["task_id"]["value"], "u");
        assert_eq!(rig.update().await.state, TaskState::Running);
    });
}

#[test]
fn unreadable_recovered_state_is_counted() {
    real(async {
        let directory = tempfile::tempdir().unwrap();
        let damaged = directory.path().join(agent::checkpoints::FILE);
        std::fs::write(damaged, "no checkpoints").unwrap();
        let begun_anew = Store::open_or_begin(directory.path()).unwrap();
        for (store, errors) in [(begun_anew, 1.0), (Store::memory(), 0.0)] {
            let rig = Rig::lasting(&store).await;
            let page = "/metrics/snapshot?prefix=slave/recovery_errors";
            let metrics = rig.get(page).await.ok_json();
            assert_eq!(metrics, json!({"slave/recovery_errors": errors}));
        }
    });
}

#[test]
fn names_of_services_are_removed_from_a_file_that_is_not_used_any_more() {
    paused(async {
        let (store, directory) = (Store::memory(), tempfile::tempdir().unwrap());
        let [first, second] = ["first", "second"].map(|name| directory.path().join(name));
        // No agent has services in this network.
        let lines = "127.0.0.1\tlocalhost\n127.250.0.1\tweb.tepui # service of tepui\n";
        let mut rig = Rig::lasting(&store).await;
        for (machine_names, left) in [
            (Some(&first), [true, true]),
            (Some(&first), [true, true]),
            (Some(&second), [false, true]),
            (None, [true, false]),
            (None, [true, true]),
        ] {
            for file in [&first, &second] {
                std::fs::write(file, lines).unwrap();
            }
            let forwarder = ForwarderOptions {
                program: "/bin/false".into(), // not started without services
                arguments: Vec::new(),
                variables: Vec::new(),
                ip: [127, 0, 0, 1].into(),
                services: ServiceRange::ON_BRIDGE,
                machine_names: machine_names.cloned(),
            };
            let with_forwarder =
                |options: Options| Options { forwarder: Some(forwarder), ..options };
            rig.restart(&store, &Survivors::new(), with_forwarder).await.unwrap();
            rig.report().await;
            let found = [&first, &second].map(|file| std::fs::read_to_string(file).unwrap());
            assert!(found.iter().all(|text| text.contains("localhost")));
            assert_eq!(found.map(|text| text.contains("web.tepui")), left);
        }
    });
}

#[test]
fn restarted_agent_reports_the_time_limit_that_the_executor_has_confirmed() {
    paused(async {
        let store = Store::memory();
        let mut rig = Rig::lasting(&store).await;
        let mut executor = rig.running("t").await;
        rig.update().await;
        for (seconds, is_confirmed) in [(7, true), (9, false)] {
            let set = api::agent::SetTimeLimit {
                framework_id: crate::mastered::framework_id(),
                task_id: "t".parse().unwrap(),
                limit: Duration::from_secs(seconds),
            };
            let confirm = async {
                executor.probe.receive::<api::executor::SetTimeLimit>().await.answer(is_confirmed);
            };
            let (answer, ()) = tokio::join!(rig.node.ask(&rig.agent, set), confirm);
            assert_eq!(answer.unwrap().is_ok(), is_confirmed);
        }
        rig.restart_unchanged(&store, &alive(&executor)).await;
        let report = rig.taken_back().await;
        assert_eq!(report.tasks[0].max_completion_time, Some(Duration::from_secs(7)));
    });
}
