//! Operations on offers, as far as our types support them.

use super::{At, FieldError, ResourceFormat, all, optional, resource};
use crate::codec::bounds::Fault;
use crate::{Create, Destroy, Launch, OfferOperation, OfferOperationBody, Reserve, TaskInfo};
use crate::{ExecutorType, GrowVolume, LaunchGroup, ShrinkVolume, TaskGroupInfo, Unreserve};
use crate::{OperationId, OperationState, OperationStatus, Resource, Scalar};

impl From<&types::Operation> for OfferOperation {
    fn from(operation: &types::Operation) -> Self {
        let all = |resources| super::resources_for(resources, ResourceFormat::PostRefinement, None);
        let body = match operation {
            types::Operation::Launch { tasks } => OfferOperationBody::Launch(Launch {
                task_infos: tasks.iter().map(TaskInfo::from).collect(),
            }),
            types::Operation::LaunchGroup { executor, tasks } => {
                let tasks = tasks.iter().map(TaskInfo::from).collect();
                OfferOperationBody::LaunchGroup(Box::new(LaunchGroup {
                    executor: executor.into(),
                    task_group: TaskGroupInfo { tasks },
                }))
            }
            types::Operation::Reserve { resources } => OfferOperationBody::Reserve(Reserve {
                source: Vec::new(),
                resources: all(resources),
            }),
            types::Operation::Unreserve { resources } => {
                OfferOperationBody::Unreserve(Unreserve { resources: all(resources) })
            }
            types::Operation::Create { volumes } => {
                OfferOperationBody::Create(Create { volumes: all(volumes) })
            }
            types::Operation::Destroy { volumes } => {
                OfferOperationBody::Destroy(Destroy { volumes: all(volumes) })
            }
            types::Operation::Resize { volume, size } => {
                let before = volume.value.as_scalar().unwrap_or_default();
                match size.checked_sub(before) {
                    Some(more) => OfferOperationBody::GrowVolume(Box::new(GrowVolume {
                        volume: volume.into(),
                        addition: (&volume.space(more)).into(),
                    })),
                    None => OfferOperationBody::ShrinkVolume(Box::new(ShrinkVolume {
                        volume: volume.into(),
                        subtract: Scalar { value: (before - *size).as_f64() },
                    })),
                }
            }
        };
        body.into()
    }
}

impl TryFrom<OfferOperation> for types::Operation {
    type Error = FieldError;

    /// Ignores the `id`, which our type does not have.
    fn try_from(message: OfferOperation) -> Result<Self, FieldError> {
        let wrong = |fault: Fault| FieldError::new(fault.field, fault.text);
        let resources = |messages, field| resource::resources(messages).at(field);
        Ok(match message.into_body().map_err(wrong)? {
            OfferOperationBody::Launch(launch) => types::Operation::Launch {
                tasks: all(launch.task_infos, types::TaskInfo::try_from).at("launch.task_infos")?,
            },
            OfferOperationBody::LaunchGroup(group) => launch_group(*group).at("launch_group")?,
            OfferOperationBody::Reserve(reserve) if reserve.source.is_empty() => {
                let resources = resources(reserve.resources, "reserve.resources")?;
                types::Operation::Reserve { resources }
            }
            OfferOperationBody::Unreserve(unreserve) => {
                let resources = resources(unreserve.resources, "unreserve.resources")?;
                types::Operation::Unreserve { resources }
            }
            OfferOperationBody::Create(create) => {
                let volumes = resources(create.volumes, "create.volumes")?;
                types::Operation::Create { volumes }
            }
            OfferOperationBody::Destroy(destroy) => {
                let volumes = resources(destroy.volumes, "destroy.volumes")?;
                types::Operation::Destroy { volumes }
            }
            OfferOperationBody::Reserve(_) => {
                return Err(FieldError::new(
                    "reserve.source",
                    "changing the role of a reservation is not supported: unreserve and reserve the resources",
                ));
            }
            OfferOperationBody::GrowVolume(grow) => {
                grow_volume(grow.volume, grow.addition).at("grow_volume")?
            }
            OfferOperationBody::ShrinkVolume(shrink) => {
                shrink_volume(shrink.volume, &shrink.subtract).at("shrink_volume")?
            }
            other @ (OfferOperationBody::CreateDisk(_) | OfferOperationBody::DestroyDisk(_)) => {
                let kind = other.kind();
                return Err(FieldError::new(
                    "type",
                    format!("the operation {kind} is not supported"),
                ));
            }
        })
    }
}

/// Converts GROW_VOLUME.
///
/// # Errors
/// A resource is invalid, or the addition has other reservations than the volume.
pub fn grow_volume(volume: Resource, addition: Resource) -> Result<types::Operation, FieldError> {
    let volume = types::Resource::try_from(volume).at("volume")?;
    let addition = types::Resource::try_from(addition).at("addition")?;
    types::Operation::grow(volume, &addition).at("addition")
}

/// Converts SHRINK_VOLUME.
///
/// # Errors
/// The volume is invalid, or too small.
pub fn shrink_volume(volume: Resource, subtract: &Scalar) -> Result<types::Operation, FieldError> {
    let volume = types::Resource::try_from(volume).at("volume")?;
    let amount = types::Scalar::from_f64(subtract.value).at("subtract.value")?;
    types::Operation::shrink(volume, amount).at("subtract")
}

/// Converts a task group. Its executor must have a type. A task may repeat this executor, as
/// masters of Apache Mesos do, but must not contain another one.
fn launch_group(group: LaunchGroup) -> Result<types::Operation, FieldError> {
    let LaunchGroup { executor, task_group } = group;
    match executor.kind {
        Some(ExecutorType::Default | ExecutorType::Custom) => {}
        Some(ExecutorType::Unknown) => {
            return Err(FieldError::new("executor.type", "Unknown executor type"));
        }
        None => {
            let text = "'ExecutorInfo.type' must be set";
            return Err(FieldError::new("executor.type", text));
        }
    }
    let member = |mut task: TaskInfo| {
        let other = task.executor.take().filter(|own| **own != executor);
        if other.is_some() {
            let text = format!(
                "The `ExecutorInfo` of task '{}' is different from executor '{}'",
                task.task_id.value, executor.executor_id.value
            );
            return Err(FieldError::new("executor", text));
        }
        types::TaskInfo::try_from(task)
    };
    let tasks = all(task_group.tasks, member).at("task_group.tasks")?;
    let executor = executor.try_into().at("executor")?;
    Ok(types::Operation::LaunchGroup { executor, tasks })
}

impl From<&types::OperationId> for OperationId {
    fn from(id: &types::OperationId) -> Self {
        Self { value: id.to_string() }
    }
}

impl TryFrom<OperationId> for types::OperationId {
    type Error = FieldError;

    fn try_from(message: OperationId) -> Result<Self, FieldError> {
        types::OperationId::new(message.value).at("value")
    }
}

impl From<types::OperationState> for OperationState {
    fn from(state: types::OperationState) -> Self {
        use types::OperationState as State;
        match state {
            State::Pending => Self::Pending,
            State::Finished => Self::Finished,
            State::Failed => Self::Failed,
            State::Error => Self::Error,
            State::Dropped => Self::Dropped,
            State::Unreachable => Self::Unreachable,
            State::GoneByOperator => Self::GoneByOperator,
            State::Recovering => Self::Recovering,
            _ => Self::Unknown,
        }
    }
}

impl From<OperationState> for types::OperationState {
    fn from(state: OperationState) -> Self {
        match state {
            OperationState::Pending => Self::Pending,
            OperationState::Finished => Self::Finished,
            OperationState::Failed => Self::Failed,
            OperationState::Error => Self::Error,
            OperationState::Dropped => Self::Dropped,
            OperationState::Unreachable => Self::Unreachable,
            OperationState::GoneByOperator => Self::GoneByOperator,
            OperationState::Recovering => Self::Recovering,
            OperationState::Unsupported | OperationState::Unknown => Self::Unknown,
        }
    }
}

impl From<&types::OperationStatus> for OperationStatus {
    /// Has no `uuid`, because the framework does not have to acknowledge it.
    fn from(status: &types::OperationStatus) -> Self {
        let format = ResourceFormat::PostRefinement;
        Self {
            operation_id: Some((&status.operation_id).into()),
            state: status.state.into(),
            message: status.message.clone(),
            converted_resources: super::resources_for(&status.converted, format, None),
            uuid: None,
            agent_id: status.agent_id.as_ref().map(Into::into),
            resource_provider_id: None,
        }
    }
}

impl TryFrom<OperationStatus> for types::OperationStatus {
    type Error = FieldError;

    fn try_from(message: OperationStatus) -> Result<Self, FieldError> {
        let absent = || FieldError::new("operation_id", "is missing");
        let converted = resource::resources(message.converted_resources);
        Ok(Self {
            operation_id: message.operation_id.ok_or_else(absent)?.try_into().at("operation_id")?,
            state: message.state.into(),
            message: message.message,
            agent_id: optional(message.agent_id, "agent_id")?,
            converted: converted.at("converted_resources")?,
        })
    }
}
