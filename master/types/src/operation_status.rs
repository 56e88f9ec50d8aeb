//! Status of operations that change reservations and volumes.

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{AgentId, InvalidId, Resources};

/// Maximum size of the id of an operation, in bytes.
const MAX_BYTES: usize = 1_024;

/// Id that a framework gives to an operation to receive its status. Any text of 1 to 1,024 bytes.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct OperationId(Arc<str>);

impl OperationId {
    /// Creates an id from a text.
    ///
    /// # Errors
    ///
    /// Fails when the text is empty or too long.
    pub fn new(text: impl Into<Arc<str>>) -> Result<Self, InvalidId> {
        let text = text.into();
        match text.len() {
            0 => Err(InvalidId::Empty),
            1..=MAX_BYTES => Ok(Self(text)),
            length => Err(InvalidId::TooLong { length, max: MAX_BYTES }),
        }
    }

    /// Returns the id as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for OperationId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

impl TryFrom<String> for OperationId {
    type Error = InvalidId;

    fn try_from(text: String) -> Result<Self, InvalidId> {
        Self::new(text)
    }
}

impl From<OperationId> for String {
    fn from(id: OperationId) -> String {
        id.0.to_string()
    }
}

/// State of an operation, as in the API of Apache Mesos.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum OperationState {
    /// The agent has not confirmed the operation yet.
    Pending,
    /// The operation has been applied.
    Finished,
    /// The agent could not apply the operation.
    Failed,
    /// The operation is invalid, not allowed, or needs resources that the offers do not have.
    Error,
    /// The operation did not reach the agent, and has no effect.
    Dropped,
    /// The agent is unreachable, so the outcome is unknown.
    Unreachable,
    /// An operator has marked the agent gone.
    GoneByOperator,
    /// The agent has not reregistered with a new master yet.
    Recovering,
    /// Neither master nor agent know the operation.
    #[serde(other)]
    Unknown,
}

impl OperationState {
    /// Returns whether the state is final.
    pub const fn is_terminal(self) -> bool {
        matches!(
            self,
            Self::Finished | Self::Failed | Self::Error | Self::Dropped | Self::GoneByOperator
        )
    }
}

/// Status of an operation with an id. It needs no acknowledgement.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OperationStatus {
    /// Id that the framework has given to the operation.
    pub operation_id: OperationId,
    /// State of the operation.
    pub state: OperationState,
    /// Reason for the state, for people. `None`: it has been applied.
    pub message: Option<String>,
    /// Agent with the resources. `None`: unknown.
    pub agent_id: Option<AgentId>,
    /// The resources after an operation that has been applied.
    pub converted: Resources,
}
