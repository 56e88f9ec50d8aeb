//! Runs the tasks that deployed programs start. The leading scheduler of services has one *launcher* for each program
//! with `--tasks`: a framework around a queue of jobs.
//!
//! A program has no credential of the cluster. Its launcher asks its hosts for work (`durable::tasks::exchange`), and
//! trusts no answer: the role, the user and the secrets of tasks come from the deployment.
//!
//! | file | job |
//! | --- | --- |
//! | `terms` | what the tasks of a program may use. Pure |
//! | `framework` | the tasks of one program. Pure |
//! | `precedence` | leaves room to its new hosts and replicas |
//! | `hosts` | the requests to its hosts |
//! | `results` | reads the output of ended tasks, and stores their kept files |
//! | `pieces` | brings kept files from the masters to its hosts |
//! | `held_files` | tells the masters which kept files its entities hold |
//! | `supervisor` | starts and ends the launchers, and passes reports and orders |
//! | `below` | their states, inside that of the scheduler |

#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a test may panic"))]

mod below;
mod framework;
mod held_files;
mod hosts;
mod pieces;
mod precedence;
mod results;
mod supervisor;
mod terms;

pub use supervisor::supervise;

/// Label of a scheduler of services that has launchers.
pub const LABEL: &str = "tepui.launches-tasks";
