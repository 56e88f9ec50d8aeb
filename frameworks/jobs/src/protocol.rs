//! The protocol of `tepui jobs`.

use api::agent::{Chunk, FileEntry};
use libproc::protocol;
use types::Role;

use crate::ids::{JobId, Target};
use crate::job::App;
use crate::queue::{Change, Stalled, Standing, Terms, Usage};
use crate::spec::{Part, Spec};
use crate::view::{JobView, Page, Query};

/// The id of the queue's process on its node.
pub const JOBS: &str = "jobs";
/// The default port of the queue.
pub const JOBS_PORT: u16 = 9_090;

protocol! {
    /// Requests to a queue of jobs. Changes are on disk before they are answered.
    pub protocol Jobbing {
        /// Submits jobs, all of them or none. Returns their ids in the same order.
        message Submit { jobs: Vec<Spec> } -> Result<Vec<JobId>, String>;
        /// Returns a page of jobs, the newest first.
        message List { query: Query } -> Result<Page, String>;
        /// Returns a job with up to [`RUNS_MAX`](crate::view::RUNS_MAX) of its runs, after the first
        /// `skip`, or one index of an array.
        message Show { target: Target, #[serde(default)] skip: u32 } -> Result<JobView, String>;
        /// Kills a job, or one index of an array. Returns the number of runs that had not ended.
        message Kill { target: Target } -> Result<u64, String>;
        /// Reads a part of a file of a run. Files stay after its end until the agent removes the
        /// sandbox.
        message ReadOutput { target: Target, path: String, offset: u64, length: u32 }
            -> Result<Chunk, String>;
        /// Like `ReadOutput`, for one attempt of the run, from 0. Also returns the reason of that attempt, as in
        /// [`RunView`](crate::view::RunView). The queue knows its last 10,000 repeated attempts, until it restarts.
        message ReadAttempt {
            target: Target,
            attempt: u32,
            path: String,
            offset: u64,
            length: u32,
            /// See [`Sandbox::read_holding`](sdk::Sandbox::read_holding).
            #[serde(default)]
            holds: bool,
        } -> Result<(Chunk, Option<String>), String>;
        /// Lists a directory of a run. An empty path is its working directory.
        message ListOutput { target: Target, path: String } -> Result<Vec<FileEntry>, String>;
        /// Returns all applications.
        message Apps {} -> Result<Vec<App>, String>;
        /// Adds or changes an application.
        message PutApp { app: App } -> Result<(), String>;
        /// Removes an application. Returns whether it existed.
        message RemoveApp { id: String } -> Result<bool, String>;
        /// Returns the job with a key.
        message Find { key: String } -> Result<JobId, String>;
        /// Returns the latest [format](sdk::TaskSpec::format) of tasks that the scheduler supports. Those with format 1
        /// do not accept this message.
        message TaskFormat {} -> Result<u32, String>;
        /// Holds, releases or changes the waiting runs of a job. Returns their number.
        message Update { job: JobId, change: Change } -> Result<u32, String>;
        /// Returns what the runs of each user have held since the beginning of a day in UTC. `since_ms`: a time on that
        /// day.
        message GetUsage { since_ms: u64 } -> Result<Vec<Usage>, String>;
        /// Returns what the client may submit in a role, or in its default one. Queues that would ignore the role of a
        /// job do not accept this message.
        message GetTerms { role: Option<Role> } -> Result<Terms, String>;
        /// Returns what a job or a run waits for, and the runs ahead of it.
        message GetStanding { target: Target } -> Result<Standing, String>;
        /// Kills the runs of an array with an index in a range of up to [`RANGE_MAX`](crate::queue::RANGE_MAX) indices.
        /// Returns the number of those that had not ended.
        message KillRange { job: JobId, range: Part } -> Result<u64, String>;
        /// Returns the jobs that wait for something other than resources.
        message GetStalled {} -> Result<Stalled, String>;
    }
}

api::rights! {
    /// The purposes of the messages to a queue.
    RIGHTS of Jobbing {
        Read: List, Show, ReadOutput, ReadAttempt, ListOutput, Apps, Find, TaskFormat, GetUsage, GetTerms, GetStanding,
            GetStalled;
        Write: Submit, Kill, KillRange, PutApp, RemoveApp, Update;
    }
}
