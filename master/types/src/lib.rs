//! Basic types of a cluster: ids, resources and their arithmetic, roles, tasks, statuses and
//! offers.
//!
//! All types are plain data that can be printed, compared and sent. They are independent of actors,
//! clocks and sockets. Input from outside is validated when it is converted to these types: invalid
//! texts, numbers and documents result in errors, never in panics.
//!
//! ```
//! use types::{AgentId, CommandInfo, FrameworkId, Resources, TaskId, TaskInfo};
//!
//! let offered: Resources = "cpus:4;mem:1024;ports:[31000-32000]".parse()?;
//! let need = Resources::new().cpus(0.1).mem_mib(32);
//! assert_eq!(offered.count(&need), 32);
//!
//! let agent = AgentId::new("agent-1")?;
//! let task =
//!     TaskInfo::command(TaskId::new("t1")?, agent.clone(), CommandInfo::shell("sleep 60"), need);
//! task.validate(&FrameworkId::new("sleepers")?, &agent)?;
//! assert_eq!((&offered - &task.resources).to_string(), "cpus:3.9; mem:992; ports:[31000-32000]");
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a test may panic"))]
#![warn(clippy::match_bool)]

mod ability;
mod agent;
mod algebra;
mod attributes;
mod bytes_size;
mod command;
pub mod constraint;
mod discovery;
mod disk;
mod drain;
mod duration;
mod error;
mod executor;
mod filter;
mod fit;
mod framework;
mod holding;
mod ids;
mod json;
mod labels;
mod maintenance;
mod master;
mod named_volume;
mod offer;
mod opaque;
mod operation;
mod operation_status;
mod parse;
mod platform;
mod priority;
mod quantities;
mod quota;
mod ranges;
mod readiness;
mod reason;
mod recurring;
mod request;
mod reservation;
mod resource;
mod resource_name;
mod resources;
mod role;
mod scalar;
mod set;
mod shared_list;
#[doc(hidden)] // for programs of earlier releases
pub mod small_code {
    pub use ::small_code::{Collect, SortIndirect};
}
mod state;
mod status;
mod task;
mod upload;
mod value;

pub use ability::{Abilities, Ability};
pub use agent::{
    AgentCapability, AgentInfo, FaultDomain, NO_BRIDGE, NO_FORWARDER, NO_IMAGES, NO_SECRETS,
    NO_UPLOADS, NO_VOLUMES,
};
pub use attributes::{Attribute, AttributeValue, Attributes, MAX_ATTRIBUTES};
pub use bytes_size::{format_bytes, parse_bytes};
pub use command::{
    CommandInfo, Environment, MAX_COMMAND_BYTES, MAX_ENVIRONMENT_BYTES, MAX_URIS, Uri,
};
pub use constraint::{AgentProperties, Constraint, Siblings};
pub use discovery::{DiscoveryInfo, Port, Visibility};
pub use disk::{DiskInfo, DiskSource, DiskSourceKind, Persistence, Volume, VolumeMode};
pub use drain::{DRAIN_LABEL, DRAIN_WAIT, DrainConfig};
pub use duration::{format_duration, parse_duration};
pub use error::{InvalidId, InvalidInfo, InvalidRole, ParseError, ResourceError};
pub use executor::{ExecutorInfo, ExecutorKind, MAX_DATA_BYTES, MAX_TASK_DATA_BYTES};
pub use framework::{
    DEFAULT_FAILOVER_TIMEOUT, FrameworkCapability, FrameworkInfo, MAX_FAILOVER_TIMEOUT, MAX_ROLES,
};
pub use holding::{Holding, VolumeFiles};
pub use ids::{
    AgentId, ContainerId, ExecutorId, FrameworkId, MAX_ID_BYTES, OfferId, TaskId, UpdateId,
};
pub use labels::{Label, Labels, MAX_LABELS, MAX_LABELS_BYTES};
pub use maintenance::{InverseOffer, MachineId, Unavailability};
pub use master::MasterInfo;
pub use named_volume::{
    InvalidMount, MAX_VOLUME_NAME_BYTES, VolumeLabel, VolumeMount, VolumeService, VolumeWriter,
    check_volume_name,
};
pub use offer::{DEFAULT_REFUSE, Filters, MAX_REFUSE, Offer};
pub use opaque::{MAX_OPAQUE_BYTES, Opaque};
pub use operation::{Conversion, Operation};
pub use operation_status::{OperationId, OperationState, OperationStatus};
pub use platform::{ARCH, GLIBC, Glibc, Platform};
pub use priority::{PRIORITY_LABEL, Priority};
pub use quantities::{ResourceLimits, ResourceQuantities};
pub use quota::Quota;
pub use ranges::{MAX_RANGES, Range, Ranges};
pub use readiness::Readiness;
pub use reason::Reason;
pub use request::{ACCOUNT_LABEL, GANG_LABEL};
pub use request::{MAX_REQUESTS, OfferedTasks, REQUEST_LABEL, TaskRequest, is_request_named};
pub use reservation::{Reservation, ReservationKind};
pub use resource::{MAX_RESERVATIONS, Resource};
pub use resource_name::{MAX_RESOURCE_NAME_BYTES, ResourceName};
pub use resources::{MAX_RESOURCES, Resources};
pub use role::{MAX_ROLE_BYTES, MAX_ROLE_LEVELS, Role};
pub use scalar::{MAX_SCALAR_UNITS, Scalar};
pub use set::{MAX_SET_ITEMS, Set};
pub use state::TaskState;
pub use status::{ContainerStatus, MAX_MESSAGE_BYTES, Source, TaskStatus, TaskUsage};
pub use status::{TITLE_LABEL, WAITED_LABEL};
pub use task::{KillPolicy, MAX_STATUSES, MAX_TASK_DURATION, Task, TaskInfo};
pub use upload::{InvalidUploadDigest, UploadDigest};
pub use value::Value;
