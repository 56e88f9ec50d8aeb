//! The stored form of what an item of [work](crate::forms::work) does, without its timer and its attempts.

use delivery::RequestId;
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use crate::forms::fingerprint::Fingerprint;
use crate::forms::key::{Kind, decode_kind};
use crate::forms::pending::PendingId;
use crate::forms::post::Continuation;
use crate::forms::task::Watch;
use crate::forms::trace::StoredTrace;

/// Approximate size of a timer or a step without its texts and arguments, in bytes.
pub(crate) const FIXED_BYTES: usize = 100;

/// The post or the step of a timer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TimerAction {
    pub(crate) task: Task,
    /// Name of the message or the step.
    pub(crate) message: String,
    pub(crate) body: ByteBuf,
    /// Receives the reply or the result. `None`: it is discarded.
    pub(crate) then: Option<Continuation>,
    /// Set if the arguments are missing here, because the whole action is [outside the record](crate::forms::pending).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) pending: Option<PendingId>,
    /// True for a disconnect post whose subscriber has left. Always false below level 4.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) follows_disconnect: bool,
    #[serde(default, skip_serializing_if = "StoredTrace::is_none")]
    pub(crate) trace: StoredTrace,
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
        /// Id of the task that runs the current attempt. `None`: no worker has the step.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        worker: Option<String>,
    },
    /// Ends a promise that the method of the message has returned. The body is the reply after a timeout.
    Promise {
        /// The request that gets the reply. `None`: the method was posted.
        caller: Option<(RequestId, Fingerprint)>,
    },
    /// Waits for the end of a [task](crate::forms::task).
    Command {
        id: String,
        /// Receives the start of each attempt.
        on_start: Option<Box<Continuation>>,
        /// Machine of the last attempt. `None`: none has begun.
        hostname: Option<String>,
        /// `None`: no method receives its statuses.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        watch: Option<Box<Watch>>,
    },
}

impl TimerAction {
    pub(crate) fn new(
        task: Task,
        message: String,
        body: Vec<u8>,
        then: Option<Continuation>,
    ) -> TimerAction {
        TimerAction {
            task,
            message,
            body: body.into(),
            then,
            pending: None,
            follows_disconnect: false,
            trace: StoredTrace::NONE,
        }
    }

    /// Makes the action continue the current trace.
    pub(crate) fn traced(self) -> TimerAction {
        TimerAction { trace: StoredTrace::current(), ..self }
    }

    /// Returns what the record keeps of an action that is stored outside it.
    pub(crate) fn stub(&self, id: PendingId) -> TimerAction {
        let then = self.then.clone().map(|then| Continuation { body: ByteBuf::new(), ..then });
        let mut stub = TimerAction::new(self.task.clone(), self.message.clone(), Vec::new(), then);
        if let Task::Command { on_start: Some(on_start), .. } = &mut stub.task {
            on_start.body = ByteBuf::new();
        }
        if let Task::Command { watch: Some(watch), .. } = &mut stub.task {
            watch.receiver.body = ByteBuf::new();
        }
        TimerAction { pending: Some(id), follows_disconnect: self.follows_disconnect, ..stub }
    }

    /// Returns the id of a task. `None` for other actions.
    pub(crate) fn task_id(&self) -> Option<&str> {
        if let Task::Command { id, .. } = &self.task { Some(id) } else { None }
    }

    /// Returns the methods that receive its replies.
    pub(crate) fn continuations(&self) -> impl Iterator<Item = &Continuation> {
        let (on_start, watch) = if let Task::Command { on_start, watch, .. } = &self.task {
            (on_start.as_deref(), watch.as_deref())
        } else {
            (None, None)
        };
        self.then.iter().chain(on_start).chain(watch.map(|watch| &watch.receiver))
    }

    /// Returns its approximate size in the record, in bytes.
    pub(crate) fn size(&self) -> usize {
        let key = match &self.task {
            Task::Post { key, .. }
            | Task::Step { idempotency_key: key, .. }
            | Task::Command { id: key, .. } => key.as_bytes(),
            Task::Promise { caller } => {
                caller.as_ref().map_or(&[][..], |(_, message)| message.as_bytes())
            }
        };
        let then: usize = self.continuations().map(Continuation::size).sum();
        FIXED_BYTES + key.len() + self.message.len() + self.body.len() + then
    }
}
