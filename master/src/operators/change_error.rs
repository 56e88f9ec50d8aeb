//! The reasons why changes of operators are rejected. `http/` determines the status codes.

use types::{AgentId, Role};

use crate::registrar::RegistrarError;
use crate::registry::{MachineFault, RegistryError};
use crate::reservations::conversion::ConversionError;
use crate::roles::quota::QuotaError;
use crate::secrets::SecretError;

/// The reason why a change is rejected, in the words of Apache Mesos.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ChangeError {
    /// No agent with this id is known.
    #[error("Unknown agent")]
    UnknownAgent,
    /// As [`UnknownAgent`](Self::UnknownAgent), for MARK_AGENT_GONE.
    #[error("Agent '{0}' not found")]
    AgentNotFound(AgentId),
    /// The agent cannot be drained.
    #[error("Agent is currently being marked gone")]
    BecomesGone,
    /// An earlier request to mark the agent gone is being stored.
    #[error("Agent '{0}' is already being transitioned to gone")]
    AlreadyBecomesGone(AgentId),
    /// The agent is being removed, or is reregistering.
    #[error("Agent '{0}' is in transition")]
    InTransition(AgentId),
    /// The agent cannot be reactivated, because it is active.
    #[error("Agent is not deactivated")]
    NotDeactivated,
    /// The agent cannot be reactivated, because it kills its tasks.
    #[error("Agent is still in the DRAINING state")]
    Draining,
    /// The agent was removed before it was reactivated.
    #[error("Agent removed while processing the call")]
    AgentRemoved,
    /// No agent has the id in a request about resources.
    #[error("No agent found with specified ID")]
    NoAgent,
    /// The agent cannot confirm a change of its resources.
    #[error("the agent {0} is away: try again when it has returned")]
    AgentAway(AgentId),
    /// The reservation or volume is invalid.
    #[error("Invalid {0} operation: {1}")]
    Conversion(&'static str, ConversionError),
    /// Tasks use the resources, or the agent does not have them.
    #[error(transparent)]
    NotFree(ConversionError),
    /// The reservation would take a role above the limit of its quota, or the volume has a name.
    #[error(transparent)]
    Refused(api::claims::Refusal),
    /// The agent could not change its reservations or volumes.
    #[error("the agent could not apply the operation: {0}")]
    NotConverted(String),
    /// The machines are not in the required state.
    #[error(transparent)]
    Machines(MachineFault),
    /// The role cannot have this quota.
    #[error("Failed to validate set quota request: {0}")]
    Quota(QuotaError),
    /// The cluster is too small for the quota.
    #[error("Quota guarantees overcommit the cluster (use 'force' to bypass this check): {0}")]
    Overcommitted(QuotaError),
    /// The role has no quota that could be removed.
    #[error("Failed to remove quota: Role '{0}' has no quota set")]
    NoQuota(Role),
    /// The secret cannot be changed.
    #[error(transparent)]
    Secret(SecretError),
    /// The upload cannot be stored or removed.
    #[error(transparent)]
    Upload(api::uploads::UploadRefusal),
    /// The registry rejects the change.
    #[error("the registry rejected the operation: {0}")]
    Registry(RegistryError),
    /// The registry could not be written, or another master leads.
    #[error(transparent)]
    NotStored(RegistrarError),
}

impl From<RegistrarError> for ChangeError {
    fn from(error: RegistrarError) -> Self {
        match error {
            RegistrarError::Refused(RegistryError::Machines(fault)) => Self::Machines(fault),
            RegistrarError::Refused(refusal) => Self::Registry(refusal),
            RegistrarError::NotStored => Self::NotStored(error),
        }
    }
}
