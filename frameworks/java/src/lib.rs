//! `libmesos.so`: runs unmodified Java and Scala frameworks for Apache Mesos on tepui.
//!
//! The classes of `org.apache.mesos` load this library and call it through JNI. The library uses the v1 HTTP API of
//! masters and agents.
//!
//! | module | contents |
//! | --- | --- |
//! | `natives` | the exported functions, with the names that the JVM looks up |
//! | `jvm` | Java classes, values, exceptions and threads |
//! | `wire` | encoding of calls and events; the data types in them are passed on without decoding |
//! | `driver` | the event loop of a driver, and its callbacks |
//! | `connection` | the connection to a master or an agent |
//! | `scheduler`, `executor` | the two classic drivers |
//! | `v1` | `V1Mesos` and `V0Mesos`, for programs that send API calls themselves |
//! | `variables`, `replicated` | `org.apache.mesos.state` and `org.apache.mesos.Log` |

#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a test may panic"))]
#![warn(clippy::match_bool)]

mod connection;
mod driver;
mod executor;
mod handles;
mod jvm;
mod master;
mod natives;
mod replicated;
mod runtime;
mod scheduler;
mod v1;
mod variables;
mod wire;

use common_features as _; // only selects features; Cargo would report it as unused
