//! Tasks and executors as a client gets them: without the command lines and variables that it may not see.

use std::borrow::Cow;

use api::authority::{HIDDEN, Requester, owner_of, without_arguments};
use types::{CommandInfo, ExecutorInfo, FrameworkInfo, Opaque, Role, Task};

use super::executor::ExecutorRest;
use super::task::TaskRest;
use super::{from_opaque, to_opaque};
use crate::ContainerInfo;

/// Options of `docker run` whose values are variables or command lines.
const OPTIONS: [&str; 4] = ["e", "env", "entrypoint", "health-cmd"];

/// Returns a task for a client. The result is borrowed if nothing is hidden.
pub fn shown_task<'t>(
    client: &Requester,
    framework: &FrameworkInfo,
    task: &'t Task,
) -> Cow<'t, Task> {
    let user = task.user.as_deref().unwrap_or(owner_of(framework));
    let (name, opaque) = (without_arguments(&task.name), without_commands(&task.opaque));
    // Most tasks have no commands in their records, and checking the rules takes long.
    if name.is_none() && opaque.is_none() || client.sees_commands(Some(&task.role), Some(user)) {
        return Cow::Borrowed(task);
    }
    let task = task.clone();
    let (name, opaque) = (name.unwrap_or(task.name), opaque.unwrap_or(task.opaque));
    Cow::Owned(Task { name, opaque, ..task })
}

/// Returns an executor with this role for a client. The result is borrowed if nothing is hidden.
pub fn shown_executor<'e>(
    client: &Requester,
    framework: &FrameworkInfo,
    (info, role): (&'e ExecutorInfo, &Role),
) -> Cow<'e, ExecutorInfo> {
    let user = info.command.as_ref().and_then(|command| command.user.as_deref());
    let name = without_arguments(&info.name);
    let is_plain =
        name.is_none() && info.command.is_none() && info.data.is_empty() && info.opaque.is_empty();
    if is_plain || client.sees_commands(Some(role), user.or(Some(owner_of(framework)))) {
        return Cow::Borrowed(info);
    }
    let mut rest = ExecutorRest { command: None, ..from_opaque(&info.opaque) };
    hide_options(rest.container.as_deref_mut());
    let hidden = CommandInfo { user: user.map(str::to_owned), ..CommandInfo::shell(HIDDEN) };
    Cow::Owned(ExecutorInfo {
        command: info.command.is_some().then_some(hidden),
        name: name.unwrap_or_else(|| info.name.clone()),
        data: Vec::new(),
        opaque: to_opaque(&rest).unwrap_or_default(),
        ..info.clone()
    })
}

/// Returns the opaque fields of a task without command lines and variables. `None`: they contain none.
fn without_commands(opaque: &Opaque) -> Option<Opaque> {
    if opaque.is_empty() {
        return None;
    }
    let mut rest: TaskRest = from_opaque(opaque);
    let mut is_changed = hide_options(rest.container.as_deref_mut());
    let of_health = rest.health_check.as_mut().and_then(|check| check.command.as_mut());
    let of_check = rest.check.as_mut().and_then(|check| Some(&mut check.command.as_mut()?.command));
    for command in of_health.into_iter().chain(of_check) {
        *command = (&CommandInfo::shell(HIDDEN)).into();
        is_changed = true;
    }
    is_changed.then(|| to_opaque(&rest).unwrap_or_default())
}

/// Hides the values of [`OPTIONS`]. Returns whether the container has one of them.
fn hide_options(container: Option<&mut ContainerInfo>) -> bool {
    let docker = container.and_then(|container| container.docker.as_mut());
    let mut is_changed = false;
    for parameter in docker.into_iter().flat_map(|docker| &mut docker.parameters) {
        if OPTIONS.contains(&parameter.key.trim_start_matches('-')) {
            HIDDEN.clone_into(&mut parameter.value);
            is_changed = true;
        }
    }
    is_changed
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::{Message as _, TaskInfo};

    #[test]
    fn client_without_the_permission_gets_no_commands_and_variables() {
        let variables = json!({"variables": [{"name": "zebra", "value": "zebra"}]});
        let command = json!({"value": "zebra", "arguments": ["zebra"], "environment": variables});
        let parameters = json!([{"key": "env", "value": "A=zebra"}]);
        let container =
            json!({"type": "DOCKER", "docker": {"image": "db:1", "parameters": parameters}});
        let task = json!({
            "name": "t zebra", "task_id": {"value": "t"}, "agent_id": {"value": "S1"}, "resources": [],
            "executor": {"executor_id": {"value": "e"}, "command": command, "container": container, "data": "AAAA"},
            "container": container,
            "health_check": {"type": "COMMAND", "command": command},
            "check": {"type": "COMMAND", "command": {"command": command}},
        });
        let task = TaskInfo::from_json(task.to_string().as_bytes()).unwrap();
        let info = types::TaskInfo::try_from(task).unwrap();
        let task = Task::staging(&info, "f".parse().unwrap(), Role::any(), None);
        let (framework, executor) = (FrameworkInfo::new("f"), info.executor.unwrap());
        let of = (&executor, &Role::any());

        let owner = Requester::own();
        assert_eq!(*shown_task(&owner, &framework, &task), task);
        assert_eq!(*shown_executor(&owner, &framework, of), executor);

        let stranger = Requester::default();
        let task = shown_task(&stranger, &framework, &task);
        let executor = shown_executor(&stranger, &framework, of);
        assert!(executor.data.is_empty() && task.name == "t…");
        for text in [
            String::from_utf8_lossy(task.opaque.as_bytes()).into_owned(),
            crate::ExecutorInfo::from(&*executor).to_value().to_string(),
        ] {
            assert!(!text.contains("zebra"), "{text}");
            assert!(text.contains("db:1") && text.contains(HIDDEN), "{text}");
        }
    }
}
