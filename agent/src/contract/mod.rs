//! Decides for each field of tasks, executors and containers whether the agent supports it, refuses
//! the task, or ignores the field as Apache Mesos does.
//!
//! Messages are destructured completely, so that code with a new field does not compile until it is
//! decided. The decisions are also available as data ([`decisions`]), so that a test can compare
//! them with the documentation.
//!
//! Accepted settings become a [`ContainerRequest`](crate::containerizer::ContainerRequest). The other modules use this
//! type.

#[macro_use]
mod macros;
mod checks;
mod container;
mod docker_options;
mod linux;
mod network;
mod request;
mod rlimits;
mod task;
#[cfg(test)]
mod tests;
mod volume;

use api::secrets::SecretName;
use mesos_api as v1;
use types::{ExecutorInfo, ExecutorKind, TaskInfo};

use crate::containerizer::{Abilities, remedy};
pub(crate) use container::check_inner;
use network::requested as requested_network;

/// Owner of a container.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ContainerOwner {
    /// A task without a framework's own executor.
    Command,
    /// A task of a group, in the container of its executor.
    Member,
    /// An executor.
    Executor,
}

/// Context of a decision.
#[derive(Clone, Copy, Debug)]
struct Setting<'a> {
    whose: ContainerOwner,
    able: Abilities,
    /// User of the task. `None`: not specified.
    user: Option<&'a str>,
}

/// A field that requests something the agent does not support.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{field}: {why}")]
pub(crate) struct FieldError {
    /// Path of the field, such as `container.docker.privileged`.
    field: String,
    why: String,
}

impl FieldError {
    fn because(why: String) -> FieldError {
        let field = String::new();
        FieldError { field, why }
    }

    /// Adds the name of the surrounding field to the path.
    fn under(self, above: &str) -> FieldError {
        let above = if above == "kind" { "type" } else { above };
        let field = match self.field.is_empty() {
            true => above.to_owned(),
            false => format!("{above}.{}", self.field),
        };
        FieldError { field, ..self }
    }
}

fn refuse<T>(why: impl Into<String>) -> Result<T, FieldError> {
    Err(FieldError::because(why.into()))
}

/// Accepts only secrets that refer to a value by its name.
fn stored_secret(secret: &Option<v1::Secret>, _: &Setting<'_>) -> Result<(), FieldError> {
    let Some(secret) = secret else { return Ok(()) };
    let reference = secret.reference.as_ref();
    match reference.filter(|_| secret.kind == Some(v1::SecretType::Reference)) {
        None => refuse(
            "only secrets of type REFERENCE are supported: store the value with `tepui secrets set`",
        ),
        Some(reference) if reference.key.is_some() => {
            refuse("secrets have no keys: store each value under a name of its own")
        }
        Some(reference) => {
            let wrong = reference.name.parse::<SecretName>().err();
            wrong.map_or(Ok(()), |error| refuse(error.to_string()))
        }
    }
}

/// Refuses a field that requires an isolator.
fn refuse_without(isolator: &str, setting: &Setting<'_>) -> Result<(), FieldError> {
    match setting.able.mounts {
        true => {
            refuse(format!("the agent does not support it: start it with --isolation={isolator}"))
        }
        false => refuse(format!("requires Linux containers: {}", remedy())),
    }
}

/// Refuses a field unless it has its default value.
fn unless_set<T: Default + PartialEq>(value: &T, why: &str) -> Result<(), FieldError> {
    match *value == T::default() {
        true => Ok(()),
        false => refuse(why),
    }
}

/// Treatment of a field.
#[cfg(test)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Treatment {
    /// The agent supports it.
    Done,
    /// Supported for some values, or a message with decisions for its own fields.
    Checked,
    /// Tasks with this field are refused.
    Refused,
    /// Ignored, as in Apache Mesos.
    Silent,
}

/// Decision about a field: the message, the field, its treatment, and an explanation.
#[cfg(test)]
type Decision = (&'static str, &'static str, Treatment, &'static str);

/// A message with decisions about all of its fields.
trait Decided {
    /// Returns the first field that is not supported.
    fn check(&self, setting: &Setting<'_>) -> Result<(), FieldError>;
}

impl<T: Decided> Decided for Option<T> {
    fn check(&self, setting: &Setting<'_>) -> Result<(), FieldError> {
        self.as_ref().map_or(Ok(()), |it| it.check(setting))
    }
}

impl<T: Decided> Decided for Box<T> {
    fn check(&self, setting: &Setting<'_>) -> Result<(), FieldError> {
        T::check(self, setting)
    }
}

impl<T: Decided> Decided for [T] {
    fn check(&self, setting: &Setting<'_>) -> Result<(), FieldError> {
        self.iter().try_for_each(|it| it.check(setting))
    }
}

impl<T: Decided> Decided for Vec<T> {
    fn check(&self, setting: &Setting<'_>) -> Result<(), FieldError> {
        self.as_slice().check(setting)
    }
}

/// Checks a single task, and its executor if it has one.
///
/// # Errors
/// A field is not supported.
pub(crate) fn check_task(
    task: &TaskInfo,
    user: Option<&str>,
    able: Abilities,
) -> Result<(), FieldError> {
    let whose = match task.executor {
        Some(_) => ContainerOwner::Executor,
        None => ContainerOwner::Command,
    };
    let message = v1::TaskInfo::from(task);
    message.check(&Setting { whose, able, user })?;
    match &message.executor {
        Some(executor) => check_network(executor).map_err(|unmet| unmet.under("executor")),
        None => requested_network(message.container.as_deref())
            .map(drop)
            .map_err(|unmet| unmet.under("container")),
    }
}

/// Checks the network of an executor.
fn check_network(executor: &v1::ExecutorInfo) -> Result<(), FieldError> {
    let requested = requested_network(executor.container.as_deref());
    requested.map(drop).map_err(|unmet| unmet.under("container"))
}

/// Checks the tasks of a group and their executor.
///
/// # Errors
/// A field is not supported.
pub(crate) fn check_group(
    executor: &ExecutorInfo,
    tasks: &[TaskInfo],
    user: Option<&str>,
    able: Abilities,
) -> Result<(), FieldError> {
    let whose = ContainerOwner::Executor;
    let message = v1::ExecutorInfo::from(executor);
    message.check(&Setting { whose, able, user })?;
    check_network(&message)?;
    // A framework's own executor decides what to do with its tasks.
    let whose = match executor.kind {
        ExecutorKind::Custom => ContainerOwner::Executor,
        ExecutorKind::Default | ExecutorKind::Command => ContainerOwner::Member,
    };
    let setting = Setting { whose, able, user };
    tasks.iter().try_for_each(|task| v1::TaskInfo::from(task).check(&setting))
}

/// Returns all decisions.
#[cfg(test)]
fn decisions() -> impl Iterator<Item = Decision> {
    let all = [
        task::DECISIONS,
        container::DECISIONS,
        volume::DECISIONS,
        linux::DECISIONS,
        checks::DECISIONS,
    ];
    all.into_iter().flatten().copied()
}
