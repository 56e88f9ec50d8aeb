//! Plans ACCEPT calls: applies operations in order to the offered resources. Pure.

use api::claims::Refusal;
use api::role_rules::RoleRules;
use small_code::{SortedMap, SortedSet};
use types::{Conversion, ExecutorInfo, Operation, OperationId, Resources, Role, TaskId, TaskInfo};

use crate::cluster::{Agent, Framework};
use crate::offers::validation::{Conditions, NamedVolumes, TaskError, ValidationContext};
use crate::registry::Catalog;
use crate::reservations::conversion::{self, ConversionError, Requested};
use crate::reservations::need::of_operation;

/// Result of an operation, or of one task in it.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Launches a task.
    Launch {
        task: Box<TaskInfo>,
        /// Its executor, if that has to be started, too.
        executor: Option<Box<ExecutorInfo>>,
    },
    /// Rejects a task.
    Refuse { task_id: TaskId, fault: TaskError },
    /// Launches a task group.
    LaunchGroup { executor: GroupExecutor, tasks: Vec<TaskInfo> },
    /// Rejects a task group.
    RefuseGroup { tasks: Vec<TaskId>, fault: TaskError },
    /// Changes reservations or volumes.
    Convert { operation: Box<Operation>, conversion: Box<Conversion>, id: Option<OperationId> },
    /// Rejects such a change.
    RefuseConversion {
        operation: &'static str,
        fault: Box<ConversionError>,
        id: Option<OperationId>,
    },
}

/// The executor of a task group.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum GroupExecutor {
    /// Has to be started with the group.
    Start(Box<ExecutorInfo>),
    /// Is running, or starts with an earlier group of the call.
    Reuse(Box<ExecutorInfo>),
}

/// Plans each operation on resources that were offered for a role. `ids` are those of the operations. Returns the
/// steps, and the rest of `offered`.
pub(crate) fn plan(
    (framework, agent, uploads, volumes): (&Framework, &Agent, &Catalog, &dyn NamedVolumes),
    (role, rules, offered, conditions): (&Role, &RoleRules, Resources, Conditions),
    operations: Vec<Operation>,
    ids: Vec<Option<OperationId>>,
) -> (Vec<Step>, Resources) {
    let mut steps = Vec::new();
    let mut ids = ids.into_iter();
    // All resources of the agent, after the conversions so far.
    let mut total: Option<Resources> = None;
    let mut context = ValidationContext {
        framework,
        agent,
        uploads,
        volumes,
        role,
        rules,
        left: offered,
        conditions,
        launched: SortedSet::new(),
        started: SortedMap::new(),
    };
    for operation in operations {
        let id = ids.next().flatten();
        match operation {
            Operation::Launch { tasks } => {
                steps.extend(tasks.into_iter().map(|task| launch(task, &mut context)));
            }
            Operation::LaunchGroup { executor, tasks } => {
                steps.push(launch_group(executor, tasks, &mut context));
            }
            Operation::Reserve { .. }
            | Operation::Unreserve { .. }
            | Operation::Create { .. }
            | Operation::Destroy { .. }
            | Operation::Resize { .. } => {
                let total = total.get_or_insert_with(|| agent.info.resources.clone());
                steps.push(match convert(&operation, role, total, &mut context) {
                    Ok(conversion) => Step::Convert {
                        operation: Box::new(operation),
                        conversion: Box::new(conversion),
                        id,
                    },
                    Err(fault) => Step::RefuseConversion {
                        operation: operation.name(),
                        fault: Box::new(fault),
                        id,
                    },
                });
            }
        }
    }
    (steps, context.left)
}

/// Applies a conversion to the rest of the offer and to the total of the agent.
fn convert(
    operation: &Operation,
    role: &Role,
    total: &mut Resources,
    context: &mut ValidationContext<'_>,
) -> Result<Conversion, ConversionError> {
    let requested =
        Requested::ByFramework { role, principal: context.framework.info.principal.as_deref() };
    if context.conditions.is_lent {
        return Err(ConversionError::Lent);
    }
    let conversion = conversion::check(operation, requested, &context.agent.info, total)?;
    for need in of_operation(operation) {
        let requester = &context.framework.requester;
        requester.may(need.permission, &need.object())?;
    }
    if let Some(name) = context.volumes.destroyed_by(&context.agent.id, operation) {
        return Err(ConversionError::Named(Box::new(Refusal::HasName { name: name.to_owned() })));
    }
    let Some(rest) = context.left.checked_sub(&conversion.consumed) else {
        return Err(ConversionError::NotAvailable {
            operation: operation.name(),
            needed: conversion.consumed,
            available: context.left.clone(),
        });
    };
    context.left = rest + &conversion.converted;
    *total -= &conversion.consumed;
    *total += &conversion.converted;
    Ok(conversion)
}

fn launch(mut task: TaskInfo, context: &mut ValidationContext<'_>) -> Step {
    let resolved = context.apply_rules(&mut task).and_then(|()| context.resolve_volumes(&mut task));
    let need = match resolved.and_then(|()| context.validate(&task)) {
        Ok(need) => need,
        Err(fault) => {
            let task_id = task.task_id;
            return Step::Refuse { task_id, fault };
        }
    };
    context.left -= &need.resources;
    context.launched.insert(task.task_id.clone());
    if let Some(executor) = &mut task.executor {
        executor.framework_id = Some(context.framework.id.clone());
    }
    if let Some(executor) = &need.executor {
        let id = executor.executor_id.clone();
        context.started.insert(id, executor.clone());
    }
    Step::Launch { task: Box::new(task), executor: need.executor.map(Box::new) }
}

fn launch_group(
    executor: ExecutorInfo,
    mut tasks: Vec<TaskInfo>,
    context: &mut ValidationContext<'_>,
) -> Step {
    tasks.iter_mut().for_each(|task| task.executor = None);
    let resolved = tasks.iter_mut().try_for_each(|task| {
        let resolved = context.apply_rules(task).and_then(|()| context.resolve_volumes(task));
        resolved.map_err(|fault| TaskError::Member(task.task_id.clone(), Box::new(fault)))
    });
    let need = match resolved.and_then(|()| context.validate_group(&executor, &tasks)) {
        Ok(need) => need,
        Err(fault) => {
            let tasks = tasks.into_iter().map(|task| task.task_id).collect();
            return Step::RefuseGroup { tasks, fault };
        }
    };
    context.left -= &need.resources;
    let names = tasks.iter().map(|task| task.task_id.clone());
    context.launched.extend(names);
    let executor = ExecutorInfo { framework_id: Some(context.framework.id.clone()), ..executor };
    let executor = if need.executor.is_some() {
        let id = executor.executor_id.clone();
        context.started.insert(id, executor.clone());
        GroupExecutor::Start(Box::new(executor))
    } else {
        GroupExecutor::Reuse(Box::new(executor))
    };
    Step::LaunchGroup { executor, tasks }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use api::master::FrameworkState;
    use types::{AgentId, AgentInfo, CommandInfo, ExecutorId, FrameworkInfo};

    struct NoVolumes;

    impl NamedVolumes for NoVolumes {
        fn find(
            &self,
            _: &Role,
            _: &types::VolumeMount,
        ) -> Result<api::claims::NamedVolume, Refusal> {
            Err(Refusal::NotYet)
        }

        fn name_of(&self, _: &AgentId, _: &types::Resource) -> Option<&str> {
            None
        }
    }

    fn framework() -> Framework {
        let id = "f".parse().unwrap();
        Framework::new(id, FrameworkInfo::new("f"), FrameworkState::Active)
    }

    fn agent() -> Agent {
        let id: AgentId = "a".parse().unwrap();
        let info = AgentInfo::new("host", 5051, Resources::new().cpus(4.0).mem_mib(1024));
        let pid = "agent@127.0.0.1:5051".parse().unwrap();
        Agent::new(id, info, pid, String::new())
    }

    fn task(id: &str, cpus: f64) -> TaskInfo {
        let resources = Resources::new().cpus(cpus).mem_mib(32);
        TaskInfo::command(
            id.parse().unwrap(),
            "a".parse().unwrap(),
            CommandInfo::shell("true"),
            resources,
        )
    }

    fn with_executor(id: &str, executor: &str, command: &str) -> TaskInfo {
        let executor_id = ExecutorId::new(executor).unwrap();
        let mut executor = ExecutorInfo::custom(executor_id, CommandInfo::shell(command));
        executor.resources = Resources::new().cpus(1.0);
        TaskInfo { command: None, executor: Some(executor), ..task(id, 1.0) }
    }

    fn run(tasks: Vec<TaskInfo>) -> (Vec<String>, Resources) {
        run_all(vec![Operation::Launch { tasks }])
    }

    fn run_all(operations: Vec<Operation>) -> (Vec<String>, Resources) {
        run_for("*", operations)
    }

    fn run_for(role: &str, operations: Vec<Operation>) -> (Vec<String>, Resources) {
        let agent = agent();
        let role = Role::new(role).unwrap();
        let offered =
            (&role, &RoleRules::default(), agent.info.resources.clone(), Conditions::default());
        let (steps, left) = plan(
            (&framework(), &agent, &Catalog::default(), &NoVolumes),
            offered,
            operations,
            Vec::new(),
        );
        let word = |step: Step| match step {
            Step::Launch { task, executor } => {
                let with = if executor.is_some() { "+executor" } else { "" };
                format!("{}{with}", task.task_id)
            }
            Step::Refuse { task_id, fault } => format!("{task_id}: {fault}"),
            Step::LaunchGroup { executor, tasks } => {
                let names: Vec<_> = tasks.iter().map(|task| task.task_id.as_str()).collect();
                let with = match executor {
                    GroupExecutor::Start(_) => "+executor",
                    GroupExecutor::Reuse(_) => "",
                };
                format!("[{}]{with}", names.join(" "))
            }
            Step::RefuseGroup { tasks, fault } => format!("no {}: {fault}", tasks.len()),
            Step::Convert { operation, .. } => operation.name().to_owned(),
            Step::RefuseConversion { fault, .. } => fault.to_string(),
        };
        (steps.into_iter().map(word).collect(), left)
    }

    #[test]
    fn tasks_share_the_offered_resources_in_order() {
        let (steps, left) = run(vec![task("1", 3.0), task("2", 2.0), task("3", 1.0)]);
        assert_eq!(steps[0], "1");
        assert!(steps[1].starts_with("2: the task needs cpus:2"), "{}", steps[1]);
        assert_eq!(steps[2], "3");
        assert_eq!(left, Resources::new().mem_mib(1024 - 64));
    }

    fn group(executor: &str, tasks: Vec<TaskInfo>) -> Operation {
        let resources = Resources::new().cpus(0.5).mem_mib(32);
        let executor = ExecutorInfo::group(ExecutorId::new(executor).unwrap(), resources);
        Operation::LaunchGroup { executor, tasks }
    }

    #[test]
    fn lent_resources_are_for_preemptible_tasks() {
        let agent = agent();
        let low = TaskInfo {
            labels: types::Labels::new().with(types::PRIORITY_LABEL, "low"),
            ..task("2", 1.0)
        };
        let launch = Operation::Launch { tasks: vec![task("1", 1.0), low] };
        let lent = Conditions { is_lent: true, ..Conditions::default() };
        let offered = (&Role::any(), &RoleRules::default(), agent.info.resources.clone(), lent);
        let (steps, _) = plan(
            (&framework(), &agent, &Catalog::default(), &NoVolumes),
            offered,
            vec![launch],
            Vec::new(),
        );
        assert!(matches!(&steps[0], Step::Refuse { fault: TaskError::Lent, .. }));
        assert!(matches!(&steps[1], Step::Launch { .. }));
    }

    #[test]
    fn resources_that_others_need_later_are_for_tasks_with_a_time_limit() {
        let agent = agent();
        let limited = |id, seconds| TaskInfo {
            max_completion_time: Some(Duration::from_secs(seconds)),
            ..task(id, 1.0)
        };
        let tasks = vec![task("1", 1.0), limited("2", 61), limited("3", 60)];
        let conditions =
            Conditions { time_limit: Some(Duration::from_secs(60)), ..Conditions::default() };
        let offered =
            (&Role::any(), &RoleRules::default(), agent.info.resources.clone(), conditions);
        let launch = vec![Operation::Launch { tasks }];
        let (steps, _) = plan(
            (&framework(), &agent, &Catalog::default(), &NoVolumes),
            offered,
            launch,
            Vec::new(),
        );
        let launched = steps.iter().map(|it| matches!(it, Step::Launch { .. }));
        assert_eq!(launched.collect::<Vec<_>>(), [false, false, true]);
    }

    #[test]
    fn task_group_shares_one_executor() {
        let (steps, left) = run_all(vec![
            group("e", vec![task("1", 1.0), task("2", 0.5)]),
            group("e", vec![task("3", 1.0)]),
        ]);
        assert_eq!(steps, ["[1 2]+executor", "[3]"]);
        assert_eq!(left, Resources::new().cpus(1.0).mem_mib(1024 - 4 * 32));
    }

    #[test]
    fn invalid_task_rejects_its_group() {
        let total = agent().info.resources;
        let wrong = TaskInfo { resources: Resources::new(), ..task("2", 1.0) };
        let (steps, left) = run_all(vec![group("e", vec![task("1", 1.0), wrong])]);
        assert_eq!(
            steps,
            ["no 2: Task '2' is invalid: the task is invalid: the task uses no resources"]
        );
        assert_eq!(left, total);
        let twice = group("e", vec![task("1", 1.0), task("1", 1.0)]);
        assert!(run_all(vec![twice]).0[0].contains("already has a task 1"));
        let large = group("e", vec![task("1", 2.0), task("2", 2.0)]);
        assert!(run_all(vec![large]).0[0].starts_with("no 2: Total resources"));
        let (steps, _) = run_all(vec![group("e", vec![])]);
        assert!(steps[0].contains("no tasks"), "{}", steps[0]);
    }

    #[test]
    fn executor_of_group_is_validated() {
        let refused = |change: fn(&mut ExecutorInfo)| {
            let Operation::LaunchGroup { mut executor, tasks } = group("e", vec![task("1", 1.0)])
            else {
                unreachable!("it is a group");
            };
            change(&mut executor);
            run_all(vec![Operation::LaunchGroup { executor, tasks }]).0.remove(0)
        };
        let small = refused(|executor| executor.resources = Resources::new().cpus(0.5));
        assert!(small.contains("'e' uses less memory (0)"), "{small}");
        let named = refused(|executor| executor.command = Some(CommandInfo::shell("x")));
        assert!(named.contains("must not be set for 'DEFAULT'"), "{named}");
    }

    #[test]
    fn invalid_task_does_not_affect_others() {
        let wrong = TaskInfo { resources: Resources::new(), ..task("2", 1.0) };
        let (steps, _) = run(vec![task("1", 1.0), wrong, task("1", 1.0), task("3", 1.0)]);
        assert_eq!((steps[0].as_str(), steps[3].as_str()), ("1", "3"));
        assert!(steps[1].contains("uses no resources"), "{}", steps[1]);
        assert!(steps[2].contains("already has a task 1"), "{}", steps[2]);
    }

    #[test]
    fn shared_executor_is_charged_once_and_cannot_change() {
        let (steps, left) = run(vec![
            with_executor("1", "e", "run"),
            with_executor("2", "e", "run"),
            with_executor("3", "e", "walk"),
        ]);
        assert_eq!(steps[..2], ["1+executor", "2"]);
        assert!(steps[2].contains("differs"), "{}", steps[2]);
        assert_eq!(left.total_cpus().to_string(), "1");
    }

    fn reserved(text: &str) -> Resources {
        let reservation = types::Reservation::dynamic(Role::new("a").unwrap(), None);
        let plain: Resources = text.parse().unwrap();
        plain.push_reservation(&reservation).unwrap()
    }

    #[test]
    fn task_can_use_the_result_of_earlier_operations() {
        let resources = reserved("cpus:1;mem:32");
        let reserve = Operation::Reserve { resources: resources.clone() };
        let task = TaskInfo { resources: resources.clone(), ..task("1", 1.0) };
        let tasks = vec![task];
        let launch = Operation::Launch { tasks };
        let unreserve = Operation::Unreserve { resources };
        let (steps, left) = run_for("a", vec![reserve.clone(), launch.clone()]);
        assert_eq!(steps, ["RESERVE", "1"]);
        assert_eq!(left, Resources::new().cpus(3.0).mem_mib(1024 - 32));
        let (steps, _) = run_for("a", vec![launch, reserve, unreserve.clone(), unreserve]);
        assert!(steps[0].starts_with("1: the task needs"), "{}", steps[0]);
        assert_eq!(steps[1..3], ["RESERVE", "UNRESERVE"]);
        assert!(steps[3].starts_with("UNRESERVE needs"), "{}", steps[3]);
    }

    #[test]
    fn invalid_operation_has_no_effect() {
        let resources = reserved("cpus:5");
        let (steps, left) = run_for("a", vec![Operation::Reserve { resources }]);
        assert_eq!(steps, ["RESERVE needs cpus:5, but only cpus:4; mem:1024 is available"]);
        assert_eq!(left, agent().info.resources);
    }
}
