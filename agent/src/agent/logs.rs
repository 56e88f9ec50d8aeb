//! Limits the size of log files, see [`Sandbox::cut_log`].
//!
//! All files are checked every few seconds, and at once if the used disk space has grown by more
//! than the limit of one file. So a task that floods its log is found within a second, while idle
//! tasks cost nothing.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Once;
use std::time::Duration;

use executor::TASKS;
use libproc::Context;
use types::ExecutorKind;

use crate::agent::Agent;
use crate::agent_state::Phase;
use crate::detect::disk_available;
use crate::sandbox::{LogLimits, Sandbox, SandboxError};

/// Interval at which the free disk space is checked.
const GLANCE: Duration = Duration::from_secs(1);
/// Number of intervals after which all files are checked.
const LOOK_EVERY: u32 = 10;
/// Time for which a new log is not shortened, so that a reader can ask for all of it.
const FIRST_READ: Duration = Duration::from_secs(3);
/// Log files of tasks, which are rotated.
pub(crate) const PRINTED: [&str; 3] = ["stdout", "stderr", containers::OUTPUT_TIMES];

/// Limits the warning about an unsupported file system to one.
static SAID: Once = Once::new();

/// State of the last check.
#[derive(Debug, Default)]
pub(crate) struct LogChecks {
    glances: u32,
    available: u64,
}

impl LogChecks {
    /// Returns whether to check all files, given the free disk space in bytes.
    fn is_due(&mut self, available: u64, limits: LogLimits) -> bool {
        self.glances += 1;
        let taken = self.available.saturating_sub(available);
        if self.glances < LOOK_EVERY && taken < limits.file_bytes {
            // Other programs may have freed space meanwhile.
            self.available = self.available.max(available);
            return false;
        }
        *self = LogChecks { glances: 0, available };
        true
    }
}

impl Agent {
    pub(crate) fn look_at_logs_later(&mut self, ctx: &mut Context<Self>) {
        if self.options.log_limits.is_some() {
            ctx.after(GLANCE, Self::look_at_logs);
        }
    }

    fn look_at_logs(&mut self, ctx: &mut Context<Self>) {
        let Some(limits) = self.options.log_limits else {
            return;
        };
        let available = disk_available(&self.options.work_dir).unwrap_or(0);
        if !self.looks.is_due(available, limits) {
            return self.look_at_logs_later(ctx);
        }
        let logs = self.logs();
        let cut = libproc::blocking(move || {
            for (sandbox, path) in &logs {
                let files = Sandbox::at(sandbox);
                if files.is_new_log(path, FIRST_READ) {
                    continue;
                }
                let Err(error) = files.cut_log(path, limits) else {
                    continue;
                };
                let path = sandbox.join(path).display().to_string();
                match kind(&error) {
                    Some(ErrorKind::NotFound) => {}
                    Some(ErrorKind::Unsupported) => SAID.call_once(|| {
                        tracing::warn!(path, "log files of tasks grow without limit: the file system does not support shortening them");
                    }),
                    Some(_) | None => {
                        tracing::debug!(%error, path, "could not shorten a log file");
                    }
                }
            }
        });
        ctx.defer(cut, |agent, (), ctx| agent.look_at_logs_later(ctx));
    }

    /// Returns the log files of all running tasks.
    fn logs(&self) -> Vec<(PathBuf, PathBuf)> {
        let running = self.state.executors().filter(|executor| executor.phase() != Phase::Gone);
        let mut directories = Vec::new();
        for executor in running {
            directories.push((executor.sandbox.clone(), PathBuf::new()));
            if executor.info.kind == ExecutorKind::Default {
                let tasks = executor.tasks.keys();
                let own = tasks.map(|task_id| Path::new(TASKS).join(task_id.as_str()));
                directories.extend(own.map(|own| (executor.sandbox.clone(), own)));
            }
        }
        let nested = self.all_nested().into_iter();
        let nested = nested.filter(|(_, record)| record.own_sandbox);
        directories.extend(nested.map(|(_, record)| (record.sandbox.clone(), PathBuf::new())));
        let printed = directories
            .into_iter()
            .flat_map(|(sandbox, below)| PRINTED.map(|name| (sandbox.clone(), below.join(name))));
        printed.collect()
    }
}

/// Returns the kind of a system error.
fn kind(error: &SandboxError) -> Option<ErrorKind> {
    match error {
        SandboxError::Io { source, .. } => Some(source.kind()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logs_are_checked_periodically_and_when_the_disk_fills() {
        let limits = LogLimits::default();
        let (mut looks, full) = (LogChecks::default(), 1 << 40);
        let due: Vec<bool> = (0..12).map(|_| looks.is_due(full, limits)).collect();
        assert_eq!(due.iter().filter(|due| **due).count(), 1);
        assert!(looks.is_due(full - limits.file_bytes, limits));
        assert!(!looks.is_due(full - limits.file_bytes - 1, limits));
    }
}
