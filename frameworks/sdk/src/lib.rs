//! SDK for frameworks: you write the decisions, the SDK handles the session with the master.
//!
//! Most frameworks are simpler as entities that start tasks: see the crate `durable`. This one is for Apache Mesos,
//! reservations and executors, and has a [guide].
//!
//! A framework is a struct that decides what to do when resources are offered or tasks change. The SDK
//! subscribes again after a disconnection, acknowledges updates, hides repeated ones, and reconciles until every
//! task has ended.
//!
//! ```no_run
//! //! Runs `sleep 60` a hundred times, wherever there is room.
//! use sdk::prelude::*;
//!
//! struct Sleepers { left: u32, running: u32 }
//!
//! impl Framework for Sleepers {
//!     fn on_offers(&mut self, offers: Vec<Offer>, calls: &mut Calls) {
//!         let need = Resources::new().cpus(0.1).mem_mib(32);
//!         for offer in offers {
//!             let count = offer.resources.count(&need).min(self.left);
//!             self.left -= count;
//!             self.running += count;
//!             calls.accept(&offer, (0..count).map(|_| Task::command("sleep 60", &need))); // none: declined
//!         }
//!     }
//!
//!     fn on_update(&mut self, update: TaskUpdate, calls: &mut Calls) {
//!         match update.state {
//!             TaskState::Finished => self.running -= 1,
//!             state if state.is_terminal() => { self.left += 1; self.running -= 1 }
//!             _ => return,
//!         }
//!         if self.left + self.running == 0 { calls.stop() }
//!     }
//! }
//!
//! fn main() -> sdk::Result {
//!     sdk::run(Sleepers { left: 100, running: 0 }, FrameworkInfo::new("sleepers"))
//! }
//! ```
//!
//! Methods of the framework have no side effects: they only add to [`Calls`]. So tests need no
//! cluster:
//!
//! ```
//! # use sdk::prelude::*;
//! # #[derive(Default)] struct Greedy;
//! # impl Framework for Greedy {
//! #     fn on_offers(&mut self, offers: Vec<Offer>, calls: &mut Calls) {
//! #         let need = Resources::new().cpus(1.0);
//! #         for offer in offers {
//! #             let count = offer.resources.count(&need);
//! #             calls.accept(&offer, (0..count).map(|_| Task::command("true", &need)));
//! #         }
//! #     }
//! #     fn on_update(&mut self, _: TaskUpdate, _: &mut Calls) {}
//! # }
//! let (mut framework, mut calls) = (Greedy::default(), Calls::default());
//! let offer = sdk::testing::offer("agent-1", Resources::new().cpus(2.0));
//! framework.on_offers(vec![offer], &mut calls);
//! let called = calls.take();
//! assert!(matches!(called[..], [Call::Accept { .. }]));
//! assert_eq!(called[0].tasks().count(), 2);
//! ```
//!
//! # Defaults
//! A disconnected framework has a week to return before its tasks are killed, or an hour if it has no
//! [state](Options::kept_in). A framework that [stops](Calls::stop) ends its tasks, one that [leaves](Calls::leave)
//! does not. Tasks continue while their agent restarts. It gets the states
//! `TaskState::Unreachable`, which is not final, and `TaskState::Dropped` for lost launches. Tasks without an id
//! get one that is unique for the framework.
//!
//! # State
//! [`Calls::store`] saves values before any call that follows it takes effect. A restarted framework gets them
//! back, together with its id: see [`Options::kept_in`] and [`guide::state`].
//!
//! # Data that stays on its machine
//! [`Calls::operate`] reserves resources for a role and creates persistent volumes, also together with the task that
//! uses them. Offers show both, and [`on_operation`](Framework::on_operation) gets the outcome. There is an
//! example in `frameworks/examples/README.md`.
//!
//! # Connections
//! A framework exchanges messages with the master, or uses the v1 HTTP API like schedulers in other languages:
//! see [`Options::http`], or the flag `--http` of programs that use [`run`]. Its code is the same.
//!
//! # Clients
//! A framework with an API of its own, for messages or HTTP requests, implements [`server::Served`].
//!
//! # Signals
//! After SIGTERM or Ctrl-C, the tasks of a framework with a state continue, and its next start takes them over. Those
//! of others end. [`Framework::on_interrupted`] changes that.
//!
//! # Entry points
//! [`run`] is for a whole program. [`run_with`] and [`run_async`] take [`Options`]. [`start`] starts a framework
//! on an existing node, for example in a simulation. For full control, implement `libproc::Process` with
//! `api::scheduler::Scheduling`, as [`SchedulerProcess`] does. A framework with messages and HTTP uses `server::run`,
//! or `server::serve` inside an async program.
//!
//! # More
//! | item | use |
//! | --- | --- |
//! | `placement` | applies constraints, spreads or packs tasks, and explains why no agent fits |
//! | `TaskSpec` | the options that users can set for a task, such as image, ports and secrets; converts to a `Task` |
//! | `attempt::Attempts` | decides whether a task that has exited is retried |
//! | `retry::Retries`, `Budget` | retries and their backoff for one item; their limit for the whole framework |
//! | `Calls::steady_ms` | a clock for timeouts. `Calls::now_ms` jumps when the system's clock is set |
//! | `Framework::after_turn` | runs after each other method, for decisions that depend on the state |
//! | `Framework::on_failed` | receives the reason of a failure, and the last 4 KiB of the task's standard error |
//! | `reason` | describes in one line why a task is in its state |
//! | `Sandbox` | reads the files of a task, also after it has exited |
//! | `Remote::ask` | calls the framework from another thread or process; returns once earlier writes are persistent |
//!
//! # Programs of earlier releases
//! - From `d9303896`: change a path dependency on `master/api` to `master/released-api`. Add `..` to patterns, and
//!   `..Default::default()` or the constructor to literals, of `TaskSpec`, `TaskRequest`, `Explanation`, `TaskStatus`,
//!   `AgentInfo`, `Task`, `Holding` and `truth::Running`.
//! - From `a50ecade`: expect `TASK_LOST` when an agent stops, and keep results below 1 MiB. Match `Operation::Resize`,
//!   `Operator::With` and `Operator::Without`, and add `request: None` to literals of `Offer`.

#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a test may panic"))]
#![warn(clippy::match_bool)]

mod address;
mod arguments;
pub mod attempt;
mod calls;
mod demand;
mod erased;
mod error;
pub mod executable;
mod executors;
mod framework;
pub mod guide;
pub mod http;
mod keeping;
mod leading;
mod master_client;
mod master_connection;
mod member;
mod needed_uploads;
#[doc(hidden)]
pub mod no_cluster;
mod order;
pub mod placement;
mod pool;
mod post_mortem;
mod prepare;
mod process;
pub mod programs;
mod published_port;
mod publishing;
mod reporting;
mod requests;
pub mod retry;
pub mod rolling;
mod run;
mod sandbox;
pub mod security;
pub mod server;
mod session;
mod start;
mod task;
mod task_spec;
pub mod testing;
pub mod uploads;
pub mod work;

pub use api::authority::{HIDDEN, NotAllowed};
pub use api::work as status;
pub use arguments::arguments;
pub use calls::{Author, Call, Calls, Stop};
pub use error::{Error, ExitCode, Result};
pub use framework::{ExecutorMessage, Exit, Failure, Framework, Interrupt, Subscribed, TaskUpdate};
pub use http::HttpMaster;
pub use keeping::{
    BadPlace, ForeignState, ForgottenState, Kept, KeptIn, RestoreError, clear_state, fill_state,
    is_used,
};
pub use libproc::source_ip;
pub use libproc::{Node, Security};
pub use master_client::MasterClient;
pub use master_connection::Master;
/// Health checks with all their options, for [`Task::health_check`].
pub use mesos_api::{HealthCheck, HealthCheckType, HttpHealthCheck, TcpHealthCheck};
pub use needed_uploads::NeededUploads;
pub use order::in_order;
pub use pool::OfferPool;
pub use post_mortem::{FailedTask, last_line, reason, with_last_line};
pub use prepare::without_successor;
pub use process::SchedulerProcess;
pub use published_port::{BRIDGE, BadPort, PublishedPort};
pub use publishing::NotPublished;
pub use requests::{delayed_replacement, merge_requests};
pub use run::{Options, run, run_async, run_beside, run_with, submitter};
pub use sandbox::{NoSandbox, Part, STDERR, STDOUT, Sandbox, SandboxError};
pub use security::{SecurityFiles, SecurityFilesError};
pub use start::{Handle, Remote, Starting, start, start_with, start_within};
pub use state::Error as StateError;
pub use task::Task;
pub use task_spec::{BadTaskSpec, Command, EveryOption, TaskOptions, TaskSpec, Volume};
pub use types;

/// Former name of [`server`].
#[deprecated(note = "renamed to `server`")]
pub mod desk {
    pub use crate::server::*;

    /// Former name of [`ApiServer`].
    pub type Desk<F> = ApiServer<F>;
}

/// Common imports for frameworks.
pub mod prelude {
    pub use crate::{Call, Calls, ExecutorMessage, ExitCode, FailedTask, Failure, Framework};
    pub use crate::{Interrupt, Kept, KeptIn, Options, Sandbox, StateError, Stop, Subscribed};
    pub use crate::{Task, TaskUpdate};
    pub use types::{
        AgentId, CommandInfo, ExecutorId, ExecutorInfo, Filters, FrameworkId, InvalidId,
    };
    pub use types::{Attributes, DiscoveryInfo, FrameworkInfo, KillPolicy, Labels, Offer, OfferId};
    pub use types::{Opaque, Ranges, Reason, ResourceLimits, Resources, Role, TaskId, TaskInfo};
    pub use types::{
        Operation, OperationId, OperationState, OperationStatus, Reservation, Resource,
    };
    pub use types::{TaskRequest, TaskState, Uri};
}
