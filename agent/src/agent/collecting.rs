//! Removal of old sandboxes.

use std::collections::HashSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use libproc::Context;
use small_code::SortIndirect;
use types::{AgentId, ExecutorKind};

use crate::agent::Agent;
use crate::detect::disk_usage_ppm;

/// Interval at which old sandboxes are removed.
const CHECK: Duration = Duration::from_secs(60);
/// Minimum age of sandboxes that are removed from a full disk, so that the last output of a task can
/// still be read.
const RECENT: Duration = Duration::from_secs(60);
/// Depth of a run's directory below that of its executor.
const RUN_DEPTH: usize = 2;

impl Agent {
    /// Marks a sandbox and the directory of its executor as used.
    pub(crate) fn keep(&mut self, sandbox: &Path) {
        if let Some(executor) = sandbox.ancestors().nth(RUN_DEPTH) {
            self.garbage.keep(executor);
        }
    }

    /// Marks a sandbox as unused.
    pub(crate) fn discard(&mut self, sandbox: &Path, kind: ExecutorKind) {
        let now = self.now();
        // A sandbox that was never created has no path.
        let Some(executor) = sandbox.ancestors().nth(RUN_DEPTH) else {
            return;
        };
        if kind != ExecutorKind::Command {
            // The executor may start again. Its directory is removed with the last run.
            self.garbage.discard(sandbox, now);
        }
        self.garbage.discard(executor, now);
    }

    /// Marks everything as unused that belongs to previous agents with other ids.
    pub(crate) fn collect_former(&mut self, agent_id: &AgentId) {
        let now = self.now();
        let Ok(entries) = std::fs::read_dir(self.options.work_dir.join("slaves")) else {
            return; // there was no previous agent
        };
        let former = entries.flatten().filter(|entry| entry.file_name() != agent_id.as_str());
        let mut former: Vec<PathBuf> = former.map(|entry| entry.path()).collect();
        former.sort_indirect();
        for directory in former {
            self.garbage.discard(&directory, now);
        }
    }

    /// Marks sandboxes as unused whose executors ended under a previous agent with the same id.
    pub(crate) fn collect_left(&mut self, agent_id: &AgentId) {
        let now = self.now();
        let frameworks = self.options.work_dir.join("slaves").join(agent_id.as_str());
        let executors = entries(&frameworks.join("frameworks"))
            .flat_map(|framework| entries(&framework.join("executors")));
        let used = self.state.sandboxes();
        let used = used.iter().filter_map(|sandbox| sandbox.ancestors().nth(RUN_DEPTH));
        let used: HashSet<&Path> = used.collect();
        let mut left: Vec<PathBuf> =
            executors.filter(|executor| !used.contains(executor.as_path())).collect();
        left.sort_indirect();
        for executor in left {
            self.garbage.discard(&executor, now);
        }
    }

    pub(crate) fn collect_garbage_later(&mut self, ctx: &mut Context<Self>) {
        ctx.after(CHECK, Self::collect_garbage);
    }

    fn collect_garbage(&mut self, ctx: &mut Context<Self>) {
        let usage_ppm = match disk_usage_ppm(&self.options.work_dir) {
            Ok(usage_ppm) => usage_ppm,
            Err(error) => {
                tracing::warn!(%error, "could not determine the free disk space");
                0
            }
        };
        let now = self.now();
        let due = self.garbage.due(now, usage_ppm);
        if due.is_empty() {
            return self.collect_garbage_later(ctx);
        }
        self.remove_sandboxes(due, ctx, Self::collect_garbage);
    }

    /// Removes unused sandboxes and images regardless of their age, because a disk is full.
    pub(crate) fn free_disk_space(&mut self, ctx: &mut Context<Self>) {
        let now = self.now();
        let due = self.garbage.older_than(RECENT, now);
        if !due.is_empty() {
            tracing::warn!(sandboxes = due.len(), "removing unused sandboxes from a full disk");
            self.remove_sandboxes(due, ctx, |_, _| {});
        }
        self.remove_unused_images(ctx);
    }

    fn remove_sandboxes(
        &mut self,
        due: Vec<PathBuf>,
        ctx: &mut Context<Self>,
        then: fn(&mut Agent, &mut Context<Agent>),
    ) {
        let tried = due.len();
        let doomed = self.garbage.doom(&due);
        let removal = move || {
            let removed = due.iter().map(|directory| doomed.remove(directory));
            removed.filter_map(Result::err).collect::<Vec<_>>()
        };
        ctx.defer(tokio::task::spawn_blocking(removal), move |agent, errors, ctx| {
            let errors: Vec<_> = errors.into_iter().flatten().collect();
            let succeeded = tried.saturating_sub(errors.len());
            agent.garbage.removed(succeeded, errors.len());
            for error in errors {
                tracing::warn!(%error, "could not remove a sandbox");
            }
            then(agent, ctx);
        });
    }
}

fn entries(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let entries = std::fs::read_dir(directory).into_iter().flatten(); // empty if the directory does not exist
    entries.flatten().map(|entry| entry.path())
}
