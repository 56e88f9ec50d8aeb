//! Tasks, executors and commands.

use mesos_api::{CheckInfo, CheckType, ContainerInfo, HealthCheck};

use super::{ContainerOwner, Decided, FieldError, Setting, checks, container, stored_secret};

decide! {
    TaskInfo {
        name: done "shown on pages and in the API";
        task_id: done "id of the task, and name of a directory";
        agent_id: done "agent of the offer";
        resources: done "accounted, and enforced where containers have control groups";
        executor: within "see ExecutorInfo";
        command: within "see CommandInfo";
        container: checked by container "see ContainerInfo; passed on to custom executors";
        health_check: checked by health_check "see HealthCheck; passed on to custom executors";
        check: checked by check "see CheckInfo; passed on to custom executors";
        kill_policy: within "see KillPolicy";
        data: silent "passed on to custom executors; commands do not receive it";
        labels: done "shown; those that begin with tepui. set priorities and other options";
        discovery: done "shown; describes the ports of services for checks and forwarders";
        max_completion_time: done "the task fails if it runs longer";
        limits: done "enforced where containers have control groups";
    }

    ExecutorInfo {
        kind: done "built-in executor for groups, or a custom executor";
        executor_id: done "id of the executor, and name of a directory";
        framework_id: done "framework of the executor";
        command: within "see CommandInfo";
        container: within "see ContainerInfo";
        resources: done "accounted together with the resources of its tasks";
        name: silent "informational";
        source: silent "informational";
        data: done "passed on to the executor";
        discovery: silent "informational, for service discovery tools";
        shutdown_grace_period: done "time between the shutdown request and SIGKILL";
        labels: silent "informational";
    }

    CommandInfo {
        uris: within "see Uri";
        environment: within "see Environment";
        shell: done "runs the shell of the host or of the image";
        value: done "command line or program";
        arguments: done "arguments of the program or of the image's entrypoint";
        user: done "requires an agent that can switch users";
    }

    Uri {
        value: done "downloaded into the sandbox";
        executable: done "made executable";
        extract: done "archives are unpacked";
        cache: done "kept in the cache of the agent";
        output_file: done "file name in the sandbox";
    }

    Environment {
        variables: within "see Variable";
    }

    Variable {
        name: done "passed to the process";
        kind: done "a value, or a secret of the cluster";
        value: done "passed to the process";
        secret: checked by stored_secret "only REFERENCE, without a key";
    }

    KillPolicy {
        grace_period: done "time between SIGTERM and SIGKILL";
    }
}

fn container(asked: &Option<Box<ContainerInfo>>, setting: &Setting<'_>) -> Result<(), FieldError> {
    unless_passed_on(asked, setting, container::is_whole)
}

fn health_check(asked: &Option<Box<HealthCheck>>, setting: &Setting<'_>) -> Result<(), FieldError> {
    unless_passed_on(asked, setting, |it| {
        let kind = it.kind.and_then(|kind| CheckType::from_name(kind.as_str()));
        let has = [it.command.is_some(), it.http.is_some(), it.tcp.is_some()];
        checks::is_complete(kind, has)
    })
}

fn check(asked: &Option<Box<CheckInfo>>, setting: &Setting<'_>) -> Result<(), FieldError> {
    unless_passed_on(asked, setting, |it| {
        let has = [it.command.is_some(), it.http.is_some(), it.tcp.is_some()];
        checks::is_complete(it.kind, has)
    })
}

/// Checks a field, except for tasks with a framework's own executor, which gets the task unchanged.
fn unless_passed_on<T: Decided>(
    asked: &Option<Box<T>>,
    setting: &Setting<'_>,
    is_complete: impl FnOnce(&T) -> Result<(), FieldError>,
) -> Result<(), FieldError> {
    match (asked, setting.whose) {
        (None, _) | (_, ContainerOwner::Executor) => Ok(()),
        (Some(asked), ContainerOwner::Command | ContainerOwner::Member) => {
            is_complete(asked)?;
            asked.check(setting)
        }
    }
}
