//! The protocol of `tepui cron`.

use libproc::protocol;

use crate::spec::Spec;
use crate::timetable::Existing;
use crate::view::{JobView, Output, Page};

/// The id of the scheduler's process on its node.
pub const CRON: &str = "cron";
/// The default port of the scheduler, which is also that of Chronos.
pub const CRON_PORT: u16 = 4_400;

protocol! {
    /// Requests to a scheduler of cron jobs. Changes are on disk before they are answered.
    pub protocol Timing {
        /// Adds a job, or changes an existing one.
        message Add { job: Spec, existing: Existing } -> Result<(), String>;
        /// Sends jobs for a request that may be larger than a message. The client chooses the id.
        /// Jobs of another id are dropped.
        message Upload { id: u64, jobs: Vec<Spec> } -> Result<(), String>;
        /// Adds or changes the uploaded jobs, all of them or none. `count`: their number.
        message AddUploaded { id: u64, count: u64, existing: Existing } -> Result<(), String>;
        /// Returns a page of jobs, sorted by name, from the first one after `after` on.
        message List { after: String } -> Result<Page, String>;
        /// Returns a job with its runs.
        message Show { name: String } -> Result<JobView, String>;
        /// Returns where the output of the runs of a job is, the oldest run first.
        message Outputs { name: String } -> Result<Vec<Output>, String>;
        /// Starts a run of a job. `arguments` replace those of the job.
        message RunNow { name: String, arguments: Option<String> } -> Result<(), String>;
        /// Enables a job. Returns false if it was enabled already.
        message Enable { name: String } -> Result<bool, String>;
        /// Disables a job. Returns false if it was disabled already.
        message Disable { name: String } -> Result<bool, String>;
        /// Removes a job, and kills its runs.
        message Remove { name: String } -> Result<(), String>;
        /// Kills the runs of a job. Returns their number.
        message Kill { name: String } -> Result<u64, String>;
        /// Returns the latest [format](sdk::TaskSpec::format) of tasks that the scheduler supports. Those with format 1
        /// do not accept this message.
        message TaskFormat {} -> Result<u32, String>;
    }
}

api::rights! {
    /// The purposes of the messages to a scheduler of cron jobs.
    RIGHTS of Timing {
        Read: List, Show, Outputs, TaskFormat;
        Write: Add, Upload, AddUploaded, RunNow, Enable, Disable, Remove, Kill;
    }
}
