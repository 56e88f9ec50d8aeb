//! The public v1 API of Apache Mesos, with messages in JSON and protobuf.

#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a test may panic"))]
#![warn(clippy::match_bool)]

pub mod agent;
pub mod body;
pub mod codec;
mod container_options;
pub mod convert;
pub mod executor;
pub mod maintenance;
pub mod master;
pub mod negotiate;
mod noun;
mod operator;
pub mod quota;
pub mod recordio;
pub mod resource_provider;
pub mod scheduler;
pub mod system;
pub mod target;
pub mod verbosity;

/// Version of Apache Mesos whose API is implemented. Clients use it to decide which features are
/// available.
pub const VERSION: &str = "1.11.0";

pub use body::{BadCall, Encoding, without_byte_order_mark};
pub use codec::Message;
pub use container_options::{BadContainerOption, ContainerOptions, TmpfsOption};
pub use noun::*;
