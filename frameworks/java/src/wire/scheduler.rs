//! Calls and events of `/api/v1/scheduler`.

use std::time::Duration;

use bytes::Bytes;

use super::{Fields, Malformed, Writer, noun};

/// A call without the id of its framework.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Call {
    Subscribe {
        info: Bytes,
        suppressed_roles: Vec<String>,
    },
    Teardown,
    Accept {
        offer_ids: Vec<Bytes>,
        operations: Vec<Bytes>,
        filters: Option<Bytes>,
    },
    Decline {
        offer_ids: Vec<Bytes>,
        filters: Option<Bytes>,
    },
    /// For these roles. Empty: for all roles.
    Revive(Vec<String>),
    Suppress(Vec<String>),
    Kill {
        task_id: Bytes,
    },
    Acknowledge {
        agent_id: Bytes,
        task_id: Bytes,
        uuid: Bytes,
    },
    /// Contains a status for each task. Empty: all tasks.
    Reconcile(Vec<Bytes>),
    Message {
        agent_id: Bytes,
        executor_id: Bytes,
        data: Bytes,
    },
    Request(Vec<Bytes>),
    UpdateFramework {
        info: Bytes,
        suppressed_roles: Vec<String>,
        constraints: Option<Bytes>,
    },
}

impl Call {
    /// Encodes the call for this framework.
    pub(crate) fn encode(&self, framework_id: Option<&Bytes>) -> Bytes {
        let (kind, field, body) = self.parts();
        let call = Writer::default().optional(1, framework_id).number(2, kind);
        match field {
            0 => call.finish(),
            field => call.bytes(field, body).finish(),
        }
    }

    /// Returns the type of the call, and the number and content of its field.
    fn parts(&self) -> (u64, u32, Writer) {
        let body = Writer::default();
        match self {
            Call::Subscribe { info, suppressed_roles } => {
                (1, 3, body.bytes(1, info).each(2, suppressed_roles))
            }
            Call::Teardown => (2, 0, body),
            Call::Accept { offer_ids, operations, filters } => {
                let body = body.each(1, offer_ids).each(2, operations);
                (3, 4, body.optional(3, filters.as_ref()))
            }
            Call::Decline { offer_ids, filters } => {
                (4, 5, body.each(1, offer_ids).optional(2, filters.as_ref()))
            }
            Call::Revive(roles) => (5, 15, body.each(1, roles)),
            Call::Suppress(roles) => (12, 16, body.each(1, roles)),
            Call::Kill { task_id } => (6, 6, body.bytes(1, task_id)),
            Call::Acknowledge { agent_id, task_id, uuid } => {
                let body = body.bytes(1, agent_id).bytes(2, task_id);
                (8, 8, body.bytes(3, uuid))
            }
            Call::Reconcile(tasks) => (9, 9, body.each(1, tasks)),
            Call::Message { agent_id, executor_id, data } => {
                let body = body.bytes(1, agent_id).bytes(2, executor_id);
                (10, 10, body.bytes(3, data))
            }
            Call::Request(requests) => (11, 11, body.each(1, requests)),
            Call::UpdateFramework { info, suppressed_roles, constraints } => {
                let body = body.bytes(1, info).each(2, suppressed_roles);
                (17, 19, body.optional(3, constraints.as_ref()))
            }
        }
    }

    /// Returns the acknowledgement for a status, or `None` if it needs none.
    ///
    /// # Errors
    /// Fails if the status is malformed.
    pub(crate) fn acknowledge(status: &Bytes) -> Result<Option<Call>, Malformed> {
        let fields = Fields::read(status)?;
        let field = |field| fields.bytes(field).filter(|bytes| !bytes.is_empty());
        let parts = (
            field(noun::status::AGENT_ID),
            field(noun::status::TASK_ID),
            field(noun::status::UUID),
        );
        let (Some(agent_id), Some(task_id), Some(uuid)) = parts else {
            return Ok(None);
        };
        Ok(Some(Call::Acknowledge { agent_id, task_id, uuid }))
    }

    /// Returns the entry for a status in a RECONCILE call.
    ///
    /// # Errors
    /// Fails if the status is malformed.
    pub(crate) fn task_to_reconcile(status: &Bytes) -> Result<Bytes, Malformed> {
        let fields = Fields::read(status)?;
        let task = Writer::default().optional(1, fields.bytes(noun::status::TASK_ID));
        let agent_id = fields.bytes(noun::status::AGENT_ID);
        Ok(task.optional(2, agent_id).finish())
    }
}

/// `Offer.Operation`
pub(crate) mod operation {
    use super::{Bytes, Fields, Malformed, Writer};

    const LAUNCH: u64 = 1;

    /// Returns an operation that launches these tasks.
    pub(crate) fn launch(tasks: &[Bytes]) -> Bytes {
        let launch = Writer::default().each(1, tasks);
        Writer::default().number(1, LAUNCH).bytes(2, launch).finish()
    }

    /// Returns the tasks that an operation launches. Empty for other operations.
    ///
    /// # Errors
    /// Fails if it is malformed.
    pub(crate) fn tasks(operation: &Bytes) -> Result<Vec<Bytes>, Malformed> {
        let fields = Fields::read(operation)?;
        match fields.number(1) {
            Some(LAUNCH) => Ok(fields.within(2)?.all(1)),
            Some(_) | None => Ok(Vec::new()),
        }
    }

    /// Returns whether an operation has an id, and so requests status updates. The classic driver
    /// has no callback for these.
    ///
    /// # Errors
    /// Fails if it is malformed.
    pub(crate) fn wants_status(operation: &Bytes) -> Result<bool, Malformed> {
        Ok(Fields::read(operation)?.bytes(12).is_some())
    }
}

/// An event, whose data types remain encoded.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Event {
    Subscribed {
        framework_id: Bytes,
        master_info: Bytes,
    },
    Offers(Vec<Bytes>),
    Rescind(Bytes),
    Update(Bytes),
    Message {
        agent_id: Bytes,
        executor_id: Bytes,
        data: Bytes,
    },
    /// An agent was removed, or an executor has ended with this status.
    Failure {
        agent_id: Bytes,
        executor_id: Option<Bytes>,
        status: i32,
    },
    Error(String),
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
            Some(1) => Event::Subscribed {
                framework_id: body(2)?.bytes(1).unwrap_or_default(),
                master_info: body(2)?.bytes(3).unwrap_or_default(),
            },
            Some(2) => Event::Offers(body(3)?.all(1)),
            Some(3) => Event::Rescind(body(4)?.bytes(1).unwrap_or_default()),
            Some(4) => Event::Update(body(5)?.bytes(1).unwrap_or_default()),
            Some(5) => {
                let message = body(6)?;
                Event::Message {
                    agent_id: message.bytes(1).unwrap_or_default(),
                    executor_id: message.bytes(2).unwrap_or_default(),
                    data: message.bytes(3).unwrap_or_default(),
                }
            }
            Some(6) => {
                let failure = body(7)?;
                Event::Failure {
                    agent_id: failure.bytes(1).unwrap_or_default(),
                    executor_id: failure.bytes(2),
                    status: failure.number(3).unwrap_or_default() as i32,
                }
            }
            Some(7) => Event::Error(body(8)?.text(1).unwrap_or_default()),
            Some(_) | None => Event::Other,
        })
    }
}

/// Returns the heartbeat interval of the master, if this is the event that contains it.
pub(crate) fn heartbeat_interval(record: &Bytes) -> Option<Duration> {
    let event = Fields::read(record).ok()?;
    let subscribed = event.within(2).ok().filter(|_| event.number(1) == Some(1))?;
    Duration::try_from_secs_f64(subscribed.double(2)?).ok()
}
