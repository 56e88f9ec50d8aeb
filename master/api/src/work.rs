//! What a scheduler reports about its services, jobs and schedules. The master turns it into
//! [problems](crate::problems).
//!
//! Codes, kinds and states are strings, so that programs pass on those of later versions. Programs decide by these, and
//! only display the texts.

use libproc::protocol;
use serde::{Deserialize, Serialize};
use types::{Role, TaskId};

use crate::services::PublishedSummary;

/// Label of a framework with the id of the process that serves its API, such as `services`.
pub const SERVER_LABEL: &str = "tepui.desk";
/// Label of schedulers that also serve their pages below [`FORWARDED_PAGES`].
pub const FORWARDED_PAGES_LABEL: &str = "tepui.forwarded-pages";
/// Prefix of the paths that the master forwards to a scheduler's API. It keeps clients from the other processes of the
/// scheduler's node, which would take them for the master.
pub const FORWARDED_PAGES: &str = "/tepui-forwarded";
/// Label of the schedulers that `tepui schedulers` runs. In their cluster, each role with a grant to run tasks gets its
/// own.
pub const SUPERVISED_LABEL: &str = "tepui.supervised";
/// Label of a framework whose tasks nobody can take over. The master removes it as soon as its process has ended.
pub const WITHOUT_SUCCESSOR_LABEL: &str = "tepui.without-successor";
/// Maximum number of entries in a [`WorkReport`].
pub const WORK_MAX: usize = 1_000;
/// Time without a failure after which work counts as stable again, in milliseconds.
pub const STABLE_MS: u64 = 10 * 60_000;
/// Number of failures after which work counts as unstable.
const UNSTABLE_FAILURES: u64 = 3;

protocol! {
    /// Messages to the process that reports the work of a scheduler.
    pub protocol Reporting {
        /// Returns the work that needs attention. `None`: the sender may not see the scheduler, or it is ending.
        message GetWork {} -> Option<WorkReport>;
    }
}

/// Returns the id of the process that answers [`GetWork`], on the node of a scheduler with this [`SERVER_LABEL`].
pub fn reporter_of(kind: &str) -> String {
    format!("{kind}-work")
}

/// The work of a scheduler that needs attention.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct WorkReport {
    /// Up to [`WORK_MAX`] entries, the most important first.
    pub work: Vec<WorkStatus>,
    /// Number of further entries.
    pub omitted: u64,
    /// The [version](crate::VERSION) with which the scheduler was built. `None`: unknown.
    #[serde(default)]
    pub version: Option<String>,
}

impl From<Vec<WorkStatus>> for WorkReport {
    fn from(mut work: Vec<WorkStatus>) -> WorkReport {
        let omitted = work.len().saturating_sub(WORK_MAX) as u64;
        work.truncate(WORK_MAX);
        WorkReport { work, omitted, version: Some(crate::VERSION.to_owned()) }
    }
}

/// The state of a service, job, schedule or volume.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct WorkStatus {
    /// One of the constants in [`kind`], or a word of another framework.
    pub kind: String,
    /// Id among the work of this kind.
    pub id: String,
    /// Name for display. `None`: the id.
    pub name: Option<String>,
    /// Role of the work. `None`: the first role of its scheduler.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub role: Option<Role>,
    /// One of the constants in [`state`].
    pub state: String,
    /// Number of instances that are ready or complete, or of runs that have succeeded.
    pub ready: u64,
    /// Number of instances or runs that it should have.
    pub wanted: u64,
    /// Start of the state, or the last progress of a deployment, in milliseconds since 1970. 0: unknown.
    pub since_ms: u64,
    /// Reasons why it does not match its definition.
    pub waits: Vec<Wait>,
    /// The last failure of its current definition. `None`: there was none.
    pub failure: Option<Failure>,
    /// Published ports that are closed on a machine, or belong to another scheduler.
    pub closed_ports: Vec<PublishedSummary>,
    /// Set for the kind [`kind::VOLUME`].
    pub volume: Option<Volume>,
    /// Set for the store of a deployed program, whose replicas the master asks for its condition.
    pub store: Option<Store>,
}

/// Values of [`WorkStatus::kind`].
pub mod kind {
    /// Long-running instances.
    pub const SERVICE: &str = "service";
    /// A job of a queue.
    pub const JOB: &str = "job";
    /// A job that runs on a schedule.
    pub const CRON: &str = "cron";
    /// A volume that may contain other data of an instance than the volume that it uses.
    pub const VOLUME: &str = "volume";
}

/// Values of [`WorkStatus::state`].
pub mod state {
    /// All instances are ready.
    pub const RUNNING: &str = "running";
    /// All instances are ready, but there are [`waits`](super::WorkStatus::waits).
    pub const WAITING: &str = "waiting";
    /// It should have no instances.
    pub const SUSPENDED: &str = "suspended";
    /// All instances have exited with 0, and are not started again.
    pub const COMPLETE: &str = "complete";
    /// A deployment is changing it.
    pub const DEPLOYING: &str = "deploying";
    /// Instances fail during a deployment, or the last run of a schedule has failed.
    pub const FAILING: &str = "failing";
    /// Some instances are not ready.
    pub const DEGRADED: &str = "degraded";
    /// No instance is ready.
    pub const DOWN: &str = "down";
    /// A job has ended without success.
    pub const FAILED: &str = "failed";
    /// A job has not run, because one that it depends on has failed.
    pub const CANCELLED: &str = "cancelled";
}

impl WorkStatus {
    /// Creates a status without details.
    pub fn new(kind: &str, id: impl Into<String>, state: &str) -> WorkStatus {
        WorkStatus {
            kind: kind.to_owned(),
            id: id.into(),
            state: state.to_owned(),
            ..WorkStatus::default()
        }
    }

    /// Decides the state of a service. `failure`: the last one of its current definition.
    pub fn of_service(
        id: &str,
        (ready, wanted): (u64, u64),
        is_deploying: bool,
        failure: Option<Failure>,
    ) -> WorkStatus {
        let state = match ready {
            _ if is_deploying && failure.is_some() => state::FAILING,
            _ if is_deploying => state::DEPLOYING,
            _ if wanted == 0 => state::SUSPENDED,
            0 => state::DOWN,
            _ if ready < wanted => state::DEGRADED,
            _ => state::RUNNING,
        };
        WorkStatus { ready, wanted, failure, ..WorkStatus::new(kind::SERVICE, id, state) }
    }

    /// Returns whether tasks have failed several times, the last one within [`STABLE_MS`].
    pub fn is_unstable(&self, now_ms: u64) -> bool {
        let mut failure = self.failure.iter();
        failure.any(|it| it.count >= UNSTABLE_FAILURES && now_ms < it.at_ms + STABLE_MS)
    }
}

/// A reason why work waits.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Wait {
    /// One of the constants of this type.
    pub code: String,
    /// The reason for people. It does not change while only time passes until `until_ms`.
    pub text: String,
    /// Time of the next attempt, in milliseconds since 1970. `None`: none is scheduled.
    #[serde(default)]
    pub until_ms: Option<u64>,
}

impl Wait {
    /// Other work is deployed first.
    pub const TURN: &str = "turn";
    /// A task has failed, and the next attempt is delayed.
    pub const RETRY: &str = "retry";
    /// A task has failed, and is only started again on request.
    pub const FAILED: &str = "failed";
    /// No agent has been offered with enough room. The master can [explain](crate::explain) why.
    pub const RESOURCES: &str = "resources";
    /// Tasks have been launched, and do not run yet.
    pub const STARTING: &str = "starting";
    /// Tasks run, and have not passed their checks.
    pub const UNREADY: &str = "unready";
    /// Tasks run, and do not accept connections on the port that is checked.
    pub const PORT: &str = "port";
    /// Tasks have to end.
    pub const ENDING: &str = "ending";
    /// Tasks are on agents that do not answer.
    pub const UNREACHABLE: &str = "unreachable";
    /// Tasks have to leave an agent that is being drained.
    pub const DRAINING: &str = "draining";
    /// The machine with a persistent volume cannot run its task, or a user has to choose between volumes.
    pub const VOLUME: &str = "volume";
    /// Tasks run an earlier definition, and no deployment replaces them.
    pub const OUTDATED: &str = "outdated";
    /// Any other reason.
    pub const OTHER: &str = "other";

    /// Creates a reason without a next attempt.
    pub fn new(code: &str, text: impl Into<String>) -> Wait {
        Wait { code: code.to_owned(), text: text.into(), until_ms: None }
    }

    /// Returns the text, with the time until the next attempt.
    pub fn line(&self, now_ms: u64) -> String {
        let Some(until_ms) = self.until_ms else {
            return self.text.clone();
        };
        let seconds = until_ms.saturating_sub(now_ms).div_ceil(1_000);
        format!("{}, next attempt in {seconds} s", self.text)
    }
}

/// The last of consecutive failures.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Failure {
    /// The reason for people.
    pub text: String,
    /// Time of the failure, in milliseconds since 1970.
    pub at_ms: u64,
    /// Number of consecutive failures.
    pub count: u64,
}

impl Failure {
    /// Describes the last of `count` failures.
    pub fn new(text: impl Into<String>, at_ms: u64, count: u64) -> Failure {
        let text = text.into();
        Failure { text, at_ms, count }
    }
}

/// A volume for which a user has to choose.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Volume {
    /// Id of the service whose data it has.
    pub app: String,
    /// Host name of its machine.
    pub hostname: String,
    /// True if the service does not exist.
    pub is_orphaned: bool,
}

impl WorkStatus {
    /// Describes a volume for which a user has to choose.
    pub fn of_volume(id: &str, app: &str, hostname: &str, is_orphaned: bool) -> WorkStatus {
        let volume = Volume { app: app.to_owned(), hostname: hostname.to_owned(), is_orphaned };
        WorkStatus { volume: Some(volume), ..WorkStatus::new(kind::VOLUME, id, state::WAITING) }
    }
}

/// The replicas of the store of a deployed program.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Store {
    /// Name of the program.
    pub program: String,
    /// Number of replicas that it was created with. 0: the data is in PostgreSQL, and the app is that of the hosts.
    pub replicas: u32,
    /// Tasks of the replicas.
    pub tasks: Vec<TaskId>,
    /// Number and host name of each replica whose machine is away, or has lost its volume.
    pub absent: Vec<(u32, String)>,
    /// The hosts of the program. `None`: the scheduler has an earlier version.
    #[serde(default)]
    pub hosts: Option<crate::problems::Instances>,
}
