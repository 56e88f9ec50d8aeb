//! Tests of reservations and volumes: they are confirmed when they are on disk, and outlive the agent.

use agent::AgentError;
use agent::checkpoints::Store;
use agent::launcher::Survivors;
use api::agent::Convert;
use api::master::{ConversionOutcome, Converted, Register, ReportHoldings};
use types::{Operation, OperationId, Reservation, Resources, Role, TaskInfo, TaskState};

use crate::mastered::framework_id;
use crate::rig::{Rig, command, paused, status};

fn reserved(text: &str) -> Resources {
    let plain: Resources = text.parse().unwrap();
    let reservation = Reservation::dynamic(Role::new("db").unwrap(), None);
    plain.push_reservation(&reservation).unwrap()
}

fn reserve(number: u64, resources: &str) -> Convert {
    Convert {
        number,
        framework_id: Some(framework_id()),
        operation_id: Some(OperationId::new("op").unwrap()),
        operation: Operation::Reserve { resources: reserved(resources) },
        repeated: false,
    }
}

fn release(number: u64, resources: &str) -> Convert {
    Convert {
        operation: Operation::Unreserve { resources: reserved(resources) },
        ..reserve(number, resources)
    }
}

impl Rig {
    /// Requests a change. Returns its outcome, and all resources of the agent.
    async fn converted(&mut self, convert: Convert) -> (ConversionOutcome, Resources) {
        self.node.tell(&self.agent, convert);
        let converted = self.master.expect::<Converted>().await;
        self.master.expect::<ReportHoldings>().await;
        (converted.outcome, converted.total)
    }

    async fn restarted(&mut self, store: &Store, resources: &str) -> Result<(), AgentError> {
        let resources = Some(resources.parse().unwrap());
        let change = |options| agent::Options { resources, ..options };
        self.restart(store, &Survivors::new(), change).await
    }
}

#[test]
fn restarted_agent_keeps_reservations_and_outcomes() {
    paused(async {
        let store = Store::memory();
        let mut rig = Rig::lasting(&store).await;
        let (first, total) = rig.converted(reserve(7, "cpus:3")).await;
        assert_eq!((first.number, &first.error), (7, &None));
        assert_eq!(total.total_cpus().to_string(), "4");
        assert_eq!(total.held(), reserved("cpus:3"));
        let (failed, _) = rig.converted(reserve(8, "cpus:2")).await;
        let error = failed.error.clone().unwrap();
        assert!(error.starts_with("the agent has only cpus:1; "), "{error}");
        rig.restarted(&store, "cpus:5;mem:1024").await.unwrap();
        let report = rig.taken_back().await;
        assert_eq!(report.conversions, [first.clone(), failed]);
        assert_eq!(report.info.resources.held(), reserved("cpus:3"));
        assert_eq!(report.info.resources.total_cpus().to_string(), "5");
        let reported = rig.master.expect::<ReportHoldings>().await.holdings;
        assert_eq!(reported.len(), 1);
        assert_eq!(reported[0].framework_id, Some(framework_id()));
        // The master asks again, because it does not know whether its messages have arrived.
        let again = |number| Convert { repeated: true, ..reserve(number, "cpus:3") };
        assert_eq!(rig.converted(again(7)).await.0, first);
        let (lost, total) = rig.converted(again(9)).await;
        assert!(lost.dropped);
        assert_eq!(total.held(), reserved("cpus:3"));
    });
}

#[test]
fn agent_refuses_to_start_without_reserved_resources() {
    paused(async {
        let store = Store::memory();
        let mut rig = Rig::lasting(&store).await;
        rig.converted(reserve(1, "cpus:3")).await;
        let refused = rig.restarted(&store, "cpus:2;mem:1024").await;
        assert!(matches!(refused, Err(AgentError::Uncovered(_))), "{refused:?}");
    });
}

#[test]
fn tasks_need_the_exact_reservation() {
    paused(async {
        let store = Store::memory();
        let mut rig = Rig::lasting(&store).await;
        rig.converted(reserve(1, "cpus:3.5")).await;
        rig.run(command("plain"));
        rig.executor().await;
        rig.run(command("late"));
        let refused = rig.update().await;
        assert_eq!(refused.state, TaskState::Dropped, "{refused:?}");
        let resources = reserved("cpus:1") + "mem:16".parse::<Resources>().unwrap();
        rig.run(TaskInfo { resources, ..command("reserved") });
        let executor = rig.executor().await;
        let (kept, _) = rig.converted(release(2, "cpus:3")).await;
        assert!(kept.error.is_some(), "a task uses them");
        assert_eq!(rig.converted(release(3, "cpus:2")).await.0.error, None);

        // The master shows when the reservation was last used.
        rig.tell_status(&executor, status("reserved", TaskState::Finished));
        let reported = rig.master.await_one::<ReportHoldings>().await.message;
        assert!(reported.holdings[0].used_ms.is_some());
    });
}

#[test]
fn agent_without_id_keeps_reservations() {
    paused(async {
        let store = Store::memory();
        let mut rig = Rig::lasting(&store).await;
        rig.converted(reserve(1, "cpus:3")).await;
        rig.node.tell(&rig.agent, api::agent::Refused::because("gone".to_owned()));
        rig.settle().await;
        rig.restarted(&store, "cpus:4;mem:1024").await.unwrap();
        let Register { info, .. } = rig.master.await_one::<Register>().await.message;
        assert_eq!(info.resources.held(), reserved("cpus:3"));
    });
}

#[test]
fn machine_that_restarts_offers_its_volumes_again() {
    const RESOURCES: &str = "cpus:4;mem:1024;disk:10";
    paused(async {
        let store = Store::memory();
        let mut rig = Rig::lasting(&store).await;
        rig.restarted(&store, RESOURCES).await.unwrap();
        rig.taken_back().await;
        let volume = rig.create_volume("data", "data").await;
        let using =
            |id: &str| TaskInfo { resources: &command(id).resources + &volume, ..command(id) };
        rig.run_lasting(using("first"));
        let executor = rig.executor().await;
        std::fs::write(executor.sandbox.join("data/file"), "kept").unwrap();
        let reboot = |options| agent::Options {
            boot_id: Some("another".to_owned()),
            resources: Some(RESOURCES.parse().unwrap()),
            ..options
        };
        rig.restart(&store, &Survivors::new(), reboot).await.unwrap();
        let report = rig.taken_back().await;
        assert!(report.info.resources.contains(&volume));
        assert_eq!(rig.next_update().await.state, TaskState::Gone);
        rig.run_lasting(using("second"));
        let executor = rig.executor().await;
        let kept = std::fs::read_to_string(executor.sandbox.join("data/file"));
        assert_eq!(kept.unwrap(), "kept");
    });
}
