//! Messages to the scheduler of a framework: the events of its subscription.

use libproc::protocol;
use serde::{Deserialize, Serialize};
use types::{
    AgentId, ExecutorId, FrameworkId, InverseOffer, MasterInfo, Offer, OfferId, OperationStatus,
    TaskStatus,
};

use crate::access::{GrantChanges, Rules};
use crate::executor::Exit;

/// Reason for rejecting a framework that was torn down, or did not reconnect in time. Same text as
/// in Mesos. Schedulers of earlier versions compare it.
pub const REMOVED: &str = "Framework has been removed";

protocol! {
    /// Messages to the scheduler of a framework, all sent by the master.
    pub protocol Scheduling {
        /// The framework is subscribed. Always the first message.
        message Subscribed { framework_id: FrameworkId, master: MasterInfo };
        /// Replaces the rules for what each client may do. Only sent to schedulers that apply them to their clients.
        /// `changes`: see [`Rules::update`]. Only for schedulers with the
        /// [label](crate::authority::APPLIES_GRANT_CHANGES).
        message SetAccess {
            rules: Rules,
            #[serde(default)]
            changes: Option<GrantChanges>,
        };
        /// Offers to be accepted or declined.
        message Offers { offers: Vec<Offer> };
        /// The offer is no longer valid.
        message Rescind { offer_id: OfferId };
        /// Requests to leave agents before their maintenance.
        message InverseOffers { offers: Vec<InverseOffer> };
        /// The inverse offer is no longer valid: the agent was removed, or its maintenance was
        /// rescheduled.
        message RescindInverseOffer { offer_id: OfferId };
        /// Reports the state of a task. Repeated until it is acknowledged, if it has an
        /// `update_id`.
        message Update { status: TaskStatus };
        /// Reports the state of an operation with an id. Only sent to schedulers that use ids.
        message UpdateOperation { status: OperationStatus };
        /// An agent was lost. With `executor_id`, only that executor has exited.
        message Failure { agent_id: AgentId, executor_id: Option<ExecutorId>, exit: Option<Exit> };
        /// Forwards a message from an executor. Delivered at most once.
        message FromExecutor {
            agent_id: AgentId,
            executor_id: ExecutorId,
            #[serde(with = "serde_bytes")]
            data: Vec<u8>,
        };
        /// The framework must stop: it was rejected, removed, or replaced by another instance.
        message Rejected {
            reason: String,
            #[serde(default)]
            cause: RejectionCause,
        };
    }
}

/// Why a framework must stop.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum RejectionCause {
    /// The framework was torn down, or did not reconnect in time. Its id cannot be used again.
    Removed,
    /// Another instance has subscribed as this framework.
    Replaced,
    /// The registration is invalid or not allowed, or there are too many frameworks.
    Refused,
    /// Only the text tells: the master has another version, or the scheduler uses the v1 API.
    #[default]
    #[serde(other)]
    Unknown,
}

impl Rejected {
    /// Creates a rejection of which only the text is known.
    pub fn from_reason(reason: impl Into<String>) -> Self {
        Self { reason: reason.into(), cause: RejectionCause::Unknown }
    }

    /// Returns whether the framework was removed. It can subscribe again without its id.
    pub fn is_removed(&self) -> bool {
        match self.cause {
            RejectionCause::Removed => true,
            RejectionCause::Replaced | RejectionCause::Refused => false,
            RejectionCause::Unknown => self.reason == REMOVED,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The message of earlier versions.
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Earlier {
        reason: String,
    }

    /// The message of a later version, with a further cause.
    #[derive(Serialize)]
    struct Later {
        reason: &'static str,
        cause: &'static str,
    }

    #[test]
    fn rejection_is_understood_by_other_versions() {
        let removed = Rejected { reason: REMOVED.to_owned(), cause: RejectionCause::Removed };
        let bytes = rmp_serde::to_vec_named(&removed).unwrap();
        let earlier: Earlier = rmp_serde::from_slice(&bytes).unwrap();
        assert_eq!(earlier.reason, REMOVED);
        let bytes = rmp_serde::to_vec_named(&earlier).unwrap();
        let received: Rejected = rmp_serde::from_slice(&bytes).unwrap();
        assert_eq!(received, Rejected::from_reason(REMOVED));
        assert!(received.is_removed());
    }

    #[test]
    fn cause_of_later_version_is_unknown() {
        let later = Later { reason: "moved", cause: "Evicted" };
        let bytes = rmp_serde::to_vec_named(&later).unwrap();
        let received: Rejected = rmp_serde::from_slice(&bytes).unwrap();
        assert_eq!(received, Rejected::from_reason("moved"));
        assert!(!received.is_removed());
    }
}
