//! Fields of Mesos data types that the drivers read or set. Their numbers are the same in the Java
//! classes and in the v1 API.

use bytes::Bytes;

use super::{Fields, Malformed, Writer};

/// Returns the value of an id.
///
/// # Errors
/// Fails if it is malformed.
pub(crate) fn id(message: &Bytes) -> Result<String, Malformed> {
    Ok(Fields::read(message)?.text(1).unwrap_or_default())
}

/// Encodes an id with this value.
pub(crate) fn id_of(value: &str) -> Bytes {
    Writer::default().bytes(1, value).finish()
}

/// Fields of `FrameworkInfo` that the driver uses.
pub(crate) mod framework_info {
    use std::time::Duration;

    use super::{Bytes, Fields, Malformed, Writer, id};

    const USER: u32 = 1;
    const ID: u32 = 3;
    const FAILOVER_TIMEOUT: u32 = 4;
    const HOSTNAME: u32 = 7;
    const CAPABILITIES: u32 = 10;
    /// `Capability.Type`
    const PARTITION_AWARE: u64 = 5;

    /// Returns the `FrameworkInfo` with this id.
    pub(crate) fn with_id(info: &Bytes, framework_id: &Bytes) -> Bytes {
        Writer::on(info).bytes(ID, framework_id).finish()
    }

    /// Returns the `FrameworkInfo` with a user and a hostname, if it has none.
    ///
    /// # Errors
    /// Fails if it is malformed.
    pub(crate) fn with_defaults(
        info: &Bytes,
        user: Option<String>,
        hostname: Option<String>,
    ) -> Result<Bytes, Malformed> {
        let fields = Fields::read(info)?;
        let set = |field| fields.bytes(field).is_some_and(|value| !value.is_empty());
        let user = user.filter(|_| !set(USER));
        let hostname = hostname.filter(|_| !set(HOSTNAME));
        let writer = Writer::on(info).optional(USER, user);
        Ok(writer.optional(HOSTNAME, hostname).finish())
    }

    /// The fields of a `FrameworkInfo` that the driver needs.
    #[derive(Debug, Clone, Default, PartialEq)]
    pub(crate) struct DriverFields {
        pub(crate) id: Option<Bytes>,
        pub(crate) failover_timeout: Duration,
        /// True if the framework receives TASK_UNREACHABLE instead of TASK_LOST.
        pub(crate) partition_aware: bool,
    }

    /// Reads the fields that the driver needs.
    ///
    /// # Errors
    /// Fails if the message is malformed.
    pub(crate) fn known(info: &Bytes) -> Result<DriverFields, Malformed> {
        let fields = Fields::read(info)?;
        let seconds = fields.double(FAILOVER_TIMEOUT).unwrap_or_default();
        let mut partition_aware = false;
        for capability in fields.all(CAPABILITIES) {
            partition_aware |= Fields::read(&capability)?.number(1) == Some(PARTITION_AWARE);
        }
        let framework_id = match fields.bytes(ID) {
            Some(message) if !id(&message)?.is_empty() => Some(message),
            Some(_) | None => None,
        };
        Ok(DriverFields {
            id: framework_id,
            failover_timeout: Duration::try_from_secs_f64(seconds).unwrap_or_default(),
            partition_aware,
        })
    }
}

/// `TaskStatus`
pub(crate) mod status {
    use super::{Bytes, Writer};

    pub(crate) const TASK_ID: u32 = 1;
    const STATE: u32 = 2;
    const MESSAGE: u32 = 4;
    pub(crate) const AGENT_ID: u32 = 5;
    const TIMESTAMP: u32 = 6;
    const SOURCE: u32 = 9;
    const REASON: u32 = 10;
    pub(crate) const UUID: u32 = 11;

    const TASK_LOST: u64 = 5;
    const TASK_DROPPED: u64 = 9;
    const SOURCE_MASTER: u64 = 0;
    const SOURCE_EXECUTOR: u64 = 2;
    const REASON_MASTER_DISCONNECTED: u64 = 7;

    /// Returns the status of a task that could not be launched because there is no master.
    pub(crate) fn without_master(task_id: &Bytes, partition_aware: bool, seconds: f64) -> Bytes {
        let state = if partition_aware { TASK_DROPPED } else { TASK_LOST };
        Writer::default()
            .bytes(TASK_ID, task_id)
            .number(STATE, state)
            .number(SOURCE, SOURCE_MASTER)
            .number(REASON, REASON_MASTER_DISCONNECTED)
            .bytes(MESSAGE, "Master disconnected")
            .double(TIMESTAMP, seconds)
            .finish()
    }

    /// Returns the status with the fields that an executor driver sets, whatever the program has
    /// put there.
    pub(crate) fn of_executor(status: &Bytes, uuid: &[u8; 16], seconds: f64) -> Bytes {
        Writer::on(status)
            .double(TIMESTAMP, seconds)
            .number(SOURCE, SOURCE_EXECUTOR)
            .bytes(UUID, uuid)
            .finish()
    }
}

/// `TaskInfo`
pub(crate) mod task_info {
    pub(crate) const TASK_ID: u32 = 2;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_user_and_hostname_are_filled_in() {
        let info = Writer::default().bytes(1, "").bytes(2, "name").bytes(7, "own").finish();
        let user = Some("root".to_owned());
        let info = framework_info::with_defaults(&info, user, Some("host".to_owned())).unwrap();
        let fields = Fields::read(&info).unwrap();
        assert_eq!(fields.text(1).as_deref(), Some("root"));
        assert_eq!(fields.text(7).as_deref(), Some("own"));
    }

    #[test]
    fn empty_framework_id_counts_as_missing() {
        let info = Writer::default().bytes(3, id_of("")).double(4, 60.0);
        let aware = Writer::default().number(1, 5);
        let known = framework_info::known(&info.clone().bytes(10, aware).finish()).unwrap();
        assert_eq!((known.id, known.partition_aware), (None, true));
        assert_eq!(known.failover_timeout.as_secs(), 60);
        let info = info.bytes(3, id_of("f")).finish();
        let known = framework_info::known(&info).unwrap();
        assert_eq!((known.id, known.partition_aware), (Some(id_of("f")), false));
    }
}
