//! Property tests of the agent's state.

use proptest::prelude::*;
use types::{AgentId, CommandInfo, ExecutorInfo, Role, Source, TaskInfo, TaskState};

use super::*;
use crate::checkpoints::{Records, Snapshot};

fn task_info(id: u8, own_executor: bool) -> TaskInfo {
    let task_id = TaskId::new(format!("t{id}")).unwrap();
    let resources = Resources::new().cpus(1.0).mem_mib(10);
    let command = CommandInfo::shell("true");
    let agent_id = AgentId::new("S1").unwrap();
    let info = TaskInfo::command(task_id, agent_id, command.clone(), resources);
    if !own_executor {
        return info;
    }
    let executor = ExecutorInfo {
        resources: Resources::new().cpus(0.5),
        ..ExecutorInfo::custom(ExecutorId::new("e").unwrap(), command)
    };
    TaskInfo { command: None, executor: Some(executor), ..info }
}

fn framework_id(number: u8) -> FrameworkId {
    FrameworkId::new(format!("F{number}")).unwrap()
}

/// An event that changes the state of an agent.
#[derive(Debug, Clone)]
pub(crate) enum Event {
    Run { framework: u8, task: u8, own_executor: bool },
    Register { pick: usize },
    Status { framework: u8, task: u8, state: TaskState },
    Kill { framework: u8, task: u8 },
    Acknowledge { framework: u8, task: u8 },
    EndFramework { framework: u8 },
    ContainerEnded { pick: usize },
}

pub(crate) fn event() -> impl Strategy<Value = Event> {
    let (framework, task) = (0..2u8, 0..6u8);
    let of = (framework.clone(), task);
    let states = [TaskState::Running, TaskState::Killing, TaskState::Finished, TaskState::Failed];
    prop_oneof![
        6 => (of.clone(), any::<bool>()).prop_map(|((framework, task), own_executor)| {
            Event::Run { framework, task, own_executor }
        }),
        3 => any::<usize>().prop_map(|pick| Event::Register { pick }),
        4 => (of.clone(), prop::sample::select(states.to_vec()))
            .prop_map(|((framework, task), state)| Event::Status { framework, task, state }),
        2 => of.clone().prop_map(|(framework, task)| Event::Kill { framework, task }),
        3 => of.prop_map(|(framework, task)| Event::Acknowledge { framework, task }),
        1 => framework.prop_map(|framework| Event::EndFramework { framework }),
        3 => any::<usize>().prop_map(|pick| Event::ContainerEnded { pick }),
    ]
}

fn of(framework: u8, task: u8) -> TaskOf {
    let task_id = TaskId::new(format!("t{task}")).unwrap();
    TaskOf::new(&framework_id(framework), &task_id)
}

pub(crate) fn apply(agent: &mut AgentState, number: usize, event: Event) {
    let status = |of: &TaskOf, state| TaskStatus::new(of.task_id.clone(), state, Source::Agent, 1);
    match event {
        Event::Run { framework, task, own_executor } => {
            let container_id = ContainerId::new(format!("c{number}")).unwrap();
            let (info, id) = (FrameworkInfo::new("f"), framework_id(framework));
            let task = task_info(task, own_executor);
            // The resources must balance whether the task is rejected or not.
            let _ = agent.admit(&info, &id, &task, Role::any(), &container_id);
        }
        Event::Register { pick } => {
            let containers = agent.containers();
            let Some(container_id) = containers.get(pick % containers.len().max(1)) else {
                return;
            };
            let container = &agent.containers[container_id];
            let framework_id = container.framework_id.clone();
            let executor_id = container.executor.info.executor_id.clone();
            let process = "executor@127.0.0.1:1".parse().unwrap();
            let _ = agent.register(&framework_id, &executor_id, container_id, process);
        }
        Event::Status { framework, task, state } => {
            let of = of(framework, task);
            agent.record(&of, &status(&of, state));
        }
        Event::Kill { framework, task } => {
            let of = of(framework, task);
            if matches!(agent.kill(&of), Killing::Dequeued(_)) {
                assert!(agent.record(&of, &status(&of, TaskState::Killed)));
            }
        }
        Event::Acknowledge { framework, task } => {
            let of = of(framework, task);
            if agent.task(&of).is_some_and(|task| task.state.is_terminal()) {
                agent.acknowledged(&of);
            }
        }
        Event::EndFramework { framework } => {
            agent.end_framework(&framework_id(framework));
        }
        Event::ContainerEnded { pick } => {
            let containers = agent.containers();
            let Some(container_id) = containers.get(pick % containers.len().max(1)) else {
                return;
            };
            let ended = agent.ended(container_id).unwrap();
            for task_id in ended.tasks {
                let of = TaskOf::new(&ended.framework_id, &task_id);
                assert!(agent.record(&of, &status(&of, TaskState::Failed)));
            }
            agent.remove_if_done(&ended.framework_id, &ended.executor_id);
        }
    }
}

/// Sums up the used resources independently.
fn count(agent: &AgentState) -> Resources {
    let executors = agent.executors();
    let living = executors.clone().filter(|executor| executor.phase() != Phase::Gone);
    let tasks = executors.flat_map(|executor| executor.tasks.values());
    let tasks = tasks.filter(|task| !task.state.is_terminal());
    let executors: Resources = living.map(|executor| &executor.info.resources).sum();
    executors + tasks.map(|task| &task.resources).sum::<Resources>()
}

pub(crate) fn check(agent: &AgentState) {
    assert_eq!(agent.used, count(agent));
    assert!(agent.total.contains(&agent.used));
    let mut containers = 0;
    for (framework_id, framework) in &agent.frameworks {
        assert!(!framework.executors.is_empty(), "a framework without executors is forgotten");
        for (executor_id, slot) in &framework.executors {
            let executor = agent.in_slot(slot).unwrap();
            assert_eq!(executor.info.executor_id, *executor_id);
            let gone = executor.phase() == Phase::Gone;
            assert_eq!(gone, matches!(slot, ExecutorSlot::Exited(_)));
            assert!(!gone || !executor.tasks.is_empty(), "an executor with nothing left to say");
            containers += usize::from(!gone);
            let container = agent.containers.get(&executor.container_id);
            let whose = container.map(|container| &container.framework_id);
            assert_eq!(whose, (!gone).then_some(framework_id));
            for task_id in executor.tasks.keys() {
                assert_eq!(framework.tasks.get(task_id), Some(executor_id));
            }
            let known = |task: &TaskInfo| executor.tasks.contains_key(&task.task_id);
            assert!(executor.queued.iter().flat_map(|(_, batch)| batch.tasks()).all(known));
        }
        let executors = agent.executors_of(framework);
        let tasks: usize = executors.map(|executor| executor.tasks.len()).sum();
        assert_eq!(framework.tasks.len(), tasks);
    }
    assert_eq!(agent.containers.len(), containers);
}

/// Applies only the changed records to `records`.
pub(crate) fn write_down(agent: &mut AgentState, records: &mut Records) {
    for key in agent.take_changed() {
        match agent.record_of(&key) {
            Some(record) => drop(records.insert(key.stored(), record)),
            None => drop(records.remove(&key.stored())),
        }
    }
}

proptest! {
    #[test]
    fn checkpoint_matches_the_state_at_any_moment(
        events in prop::collection::vec(event(), 0..80),
    ) {
        let mut agent = AgentState::new(Resources::new().cpus(4.0).mem_mib(100));
        let mut records = Records::new();
        for (number, event) in events.into_iter().enumerate() {
            apply(&mut agent, number, event);
            write_down(&mut agent, &mut records);
            let snapshot = Snapshot::of(&records);
            prop_assert!(snapshot.damaged.is_empty());
            let keys = snapshot.keys();
            let Snapshot { frameworks, executors, tasks, .. } = snapshot;
            let restored = AgentState::restored(agent.total.clone(), frameworks, executors, tasks);
            check(&restored);
            prop_assert_eq!(&restored.used, &agent.used);
            prop_assert_eq!(restored.containers(), agent.containers());
            prop_assert_eq!(keys.len(), records.len());
            for key in keys {
                prop_assert_eq!(restored.record_of(&key), agent.record_of(&key));
            }
        }
    }

    #[test]
    fn resources_balance_after_random_operations(events in prop::collection::vec(event(), 0..80)) {
        let mut agent = AgentState::new(Resources::new().cpus(4.0).mem_mib(100));
        for (number, event) in events.into_iter().enumerate() {
            apply(&mut agent, number, event);
            check(&agent);
        }
        // After everything has ended and been acknowledged, only the history remains.
        while let Some(container_id) = agent.containers().first().cloned() {
            apply(&mut agent, 0, Event::ContainerEnded { pick: 0 });
            prop_assert!(!agent.containers.contains_key(&container_id));
        }
        for framework in 0..2 {
            for task in 0..6 {
                apply(&mut agent, 0, Event::Acknowledge { framework, task });
            }
        }
        check(&agent);
        prop_assert!(agent.frameworks.is_empty());
        prop_assert_eq!(agent.used, Resources::new());
    }
}
