//! A `hadoop` command without Java: runs Hadoop Streaming jobs as tasks of a cluster, and manages
//! files in HDFS.
//!
//! Arguments, output, exit codes and the environment of mappers and reducers are those of Hadoop,
//! so that existing programs work. Java classes are not supported.

#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a test may panic"))]
// These macros panic if the reader of a pipe has exited: use the module `print`.
#![warn(clippy::print_stdout, clippy::print_stderr)]

mod codec;
mod command;
mod counters;
mod files;
mod http;
mod job;
mod log;
mod print;
mod records;
mod shell;
mod task;

pub use command::main;
