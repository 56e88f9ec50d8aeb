//! The stored form of what a timer does when it is due: it delivers a post, or begins an attempt of a step.

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use crate::forms::key::{Kind, decode_kind};
use crate::forms::post::Continuation;

/// Approximate size of a timer or a step without its texts and arguments, in bytes.
const FIXED_BYTES: usize = 100;

/// The post or the step of a timer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TimerAction {
    pub(crate) task: Task,
    /// Name of the message or the step.
    pub(crate) message: String,
    pub(crate) body: ByteBuf,
    /// Receives the reply or the result. `None`: it is discarded.
    pub(crate) then: Option<Continuation>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Task {
    /// Posts the message to the entity with this escaped key.
    Post {
        #[serde(deserialize_with = "decode_kind")]
        kind: Kind,
        key: String,
    },
    Step {
        idempotency_key: String,
    },
}

impl TimerAction {
    /// Returns its approximate size in the record, in bytes.
    pub(crate) fn size(&self) -> usize {
        let (Task::Post { key, .. } | Task::Step { idempotency_key: key }) = &self.task;
        let then = self.then.as_ref().map_or(0, Continuation::size);
        FIXED_BYTES + key.len() + self.message.len() + self.body.len() + then
    }
}
