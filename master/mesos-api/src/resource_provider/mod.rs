//! The resource provider API of Apache Mesos, used between a provider and its agent. Agents of this project do not
//! serve it.

pub mod call;
pub mod event;

pub use call::{Call, CallBody, CallType};
pub use event::{Event, EventBody, EventType};
