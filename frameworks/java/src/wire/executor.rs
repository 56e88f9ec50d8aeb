//! Calls and events of `/api/v1/executor`.

use bytes::Bytes;

use super::{Fields, Malformed, Writer};

/// A call without the ids of its executor and framework.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Call {
    /// Contains everything that the agent has not acknowledged.
    Subscribe {
        tasks: Vec<Bytes>,
        statuses: Vec<Bytes>,
    },
    Update(Bytes),
    Message(Bytes),
}

impl Call {
    /// Encodes the call for this executor.
    pub(crate) fn encode(&self, framework_id: &Bytes, executor_id: &Bytes) -> Bytes {
        let call = Writer::default().bytes(1, executor_id).bytes(2, framework_id);
        let body = Writer::default();
        let call = match self {
            Call::Subscribe { tasks, statuses } => {
                let updates = statuses.iter();
                let updates = updates.map(|status| Writer::default().bytes(1, status));
                call.number(3, 1).bytes(4, body.each(1, tasks).each(2, updates))
            }
            Call::Update(status) => call.number(3, 2).bytes(5, body.bytes(1, status)),
            Call::Message(data) => call.number(3, 3).bytes(6, body.bytes(2, data)),
        };
        call.finish()
    }
}

/// An event, whose data types remain encoded.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Event {
    Subscribed {
        executor_info: Bytes,
        framework_info: Bytes,
        agent_info: Bytes,
    },
    Launch(Bytes),
    Kill(Bytes),
    Acknowledged {
        task_id: Bytes,
        uuid: Bytes,
    },
    Message(Bytes),
    Error(String),
    Shutdown,
    /// A heartbeat, or an event for which the classic driver has no callback.
    Other,
}

impl Event {
    /// Decodes an event.
    ///
    /// # Errors
    /// Fails if it is malformed.
    pub(crate) fn read(record: &Bytes) -> Result<Event, Malformed> {
        let event = Fields::read(record)?;
        let body = |field| event.within(field);
        Ok(match event.number(1) {
            Some(1) => {
                let subscribed = body(2)?;
                Event::Subscribed {
                    executor_info: subscribed.bytes(1).unwrap_or_default(),
                    framework_info: subscribed.bytes(2).unwrap_or_default(),
                    agent_info: subscribed.bytes(3).unwrap_or_default(),
                }
            }
            Some(2) => Event::Launch(body(4)?.bytes(1).unwrap_or_default()),
            Some(3) => Event::Kill(body(5)?.bytes(1).unwrap_or_default()),
            Some(4) => Event::Acknowledged {
                task_id: body(3)?.bytes(1).unwrap_or_default(),
                uuid: body(3)?.bytes(2).unwrap_or_default(),
            },
            Some(5) => Event::Message(body(6)?.bytes(1).unwrap_or_default()),
            Some(6) => Event::Error(body(7)?.text(1).unwrap_or_default()),
            Some(7) => Event::Shutdown,
            Some(_) | None => Event::Other,
        })
    }
}
