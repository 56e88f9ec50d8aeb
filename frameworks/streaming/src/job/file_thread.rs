//! Reads and writes the files of a running job on a separate thread, and reports the results to the
//! scheduler.

use std::sync::mpsc::Receiver;
use std::thread;
use std::time::Duration;

use sdk::{Calls, Remote};

use super::scheduling::Scheduler;
use crate::files::Location;
use crate::log;
use crate::task::{Report, read_json};

/// Maximum attempts at a file operation, and the pause between two. A failover of the name node
/// takes about this long.
const ATTEMPTS: u32 = 10;
const PAUSE: Duration = Duration::from_secs(1);

/// A file operation that the scheduler requests.
#[derive(Debug)]
pub(super) enum FileRequest {
    /// Reads the report of an attempt. `failure` is the reason if the attempt failed.
    Report { index: usize, attempt: String, failure: Option<String> },
    /// Writes the list of map outputs.
    Publish { name: String, outputs: Vec<String> },
}

/// Executes requests until the scheduler has ended.
pub(super) fn run(
    staging: &Location,
    requests: &Receiver<FileRequest>,
    remote: &Remote<Scheduler>,
) {
    let reports = staging.child(Report::DIRECTORY);
    for request in requests {
        match request {
            FileRequest::Report { index, attempt, failure } => {
                let location = reports.child(&attempt);
                let report = match failure.is_some() {
                    // A failed attempt may not have written a report.
                    true => read_json(&location).map_err(|error| format!("{error:#}")),
                    false => insist(|| read_json(&location)),
                };
                come_back(remote, move |scheduler, calls| {
                    scheduler.reported(index, &attempt, failure, report, calls);
                });
            }
            FileRequest::Publish { name, outputs } => {
                let text = serde_json::to_vec(&outputs).expect("strings can be serialized");
                let written = insist(|| Ok(staging.child(&name).write(&text[..])?));
                come_back(remote, move |scheduler, calls| match written {
                    Ok(()) => scheduler.published(name),
                    Err(why) => {
                        log::error(format_args!("could not write {name}: {why}"));
                        calls.fail("the staging directory of the job cannot be written");
                    }
                });
            }
        }
    }
}

fn insist<T>(work: impl Fn() -> anyhow::Result<T>) -> Result<T, String> {
    let mut result = work();
    for _ in 1..ATTEMPTS {
        if result.is_ok() {
            break;
        }
        thread::sleep(PAUSE);
        result = work();
    }
    result.map_err(|error| format!("{error:#}"))
}

/// Visits the scheduler. It has few visitors: one that is turned away comes after its end.
fn come_back(
    remote: &Remote<Scheduler>,
    visit: impl FnOnce(&mut Scheduler, &mut Calls) + Send + 'static,
) {
    remote.visit(visit);
}
