//! The nested containers of the agent, and those without an executor.

use std::path::PathBuf;

use containers::ProcessPlacement;
use libproc::prelude::*;
use small_code::SortIndirect;
use types::ContainerId;

use super::{Kind, Started, files};
use crate::agent::Agent;
use crate::agent_state::Phase;
use crate::launcher::{Destroy, Limit};
use crate::nested::{Name, Nested, Record};

/// A container in which others can be started.
pub(super) struct Outer {
    pub(super) leader: u32,
    /// Used to start processes in it.
    pub(super) place: ProcessPlacement,
    pub(super) sandbox: PathBuf,
    /// Resource limits of its processes.
    pub(super) limits: Vec<Limit>,
}

impl Agent {
    /// Returns the id of the executor around a container, which is that of the task for commands, or else the name of
    /// the container.
    pub(crate) fn task_in(&self, name: &Name) -> String {
        let outermost = ContainerId::new(name.outermost()).ok();
        let executor = outermost.and_then(|id| self.state.executor_in(&id));
        executor.map_or_else(|| name.to_string(), |it| it.info.executor_id.to_string())
    }

    /// Returns a running container: that of an executor, or a nested one.
    pub(super) fn outer(&self, name: &Name) -> Option<Outer> {
        if let Some(record) = self.nested(name) {
            let leader = record.pid.filter(|_| !record.has_ended())?;
            let around = name.parent().and_then(|parent| self.outer(&parent));
            return Some(Outer {
                leader,
                place: around.map_or(ProcessPlacement::Here, |around| around.place),
                sandbox: record.sandbox.clone(),
                limits: Vec::new(),
            });
        }
        let container_id = ContainerId::new(name.as_str()).ok()?;
        let executor = self.state.executor_in(&container_id)?;
        let running = matches!(executor.phase(), Phase::Starting | Phase::Running);
        Some(Outer {
            leader: executor.os_pid.filter(|_| running)?,
            place: self.inside(executor)?,
            sandbox: executor.sandbox.clone(),
            limits: executor.settings.own().map_or_else(Vec::new, |it| it.limits.clone()),
        })
    }

    /// Returns the sandbox for a new process, and whether it has to be created. New sandboxes are
    /// placed beside that of the outer container, which may contain arbitrary files.
    pub(super) fn sandbox_beside(
        &self,
        name: &Name,
        outer: Option<Outer>,
        kind: Kind,
    ) -> (PathBuf, bool) {
        match (outer, kind) {
            (Some(outer), Kind::Session(_)) => (outer.sandbox, false),
            (Some(outer), Kind::Container(_)) => (sandbox_in(outer.sandbox, name), true),
            (None, _) => {
                let directory = self.options.work_dir.join("containers");
                (directory.join(name.own()), true)
            }
        }
    }

    /// Removes the files of a nested container that will not be queried again.
    pub(crate) fn discard_nested(&mut self, record: Record, ctx: &mut Context<Self>) {
        if !record.own_sandbox {
            return;
        }
        let removed = libproc::blocking(move || crate::sandbox::remove(&record.sandbox));
        ctx.defer(removed, |_, removed, _| {
            if let Err(error) = removed {
                tracing::warn!(%error, "could not remove the sandbox of a container");
            }
        });
    }

    /// Writes the output of a terminal to files, if no client reads it.
    pub(crate) fn keep_output(&mut self, name: &Name, started: Started) {
        if let (Some(pieces), Some(record)) = (started.pieces, self.nested(name)) {
            tokio::task::spawn_local(files::keep(record.sandbox.clone(), pieces));
        }
    }

    /// Ends a process that was started in a container.
    pub(crate) fn end_beside(&self, name: &Name) {
        self.launch.destroy(name.as_str(), Destroy::Now);
    }

    /// Returns a nested or standalone container.
    pub(crate) fn nested(&self, name: &Name) -> Option<&Record> {
        let outermost = ContainerId::new(name.outermost()).ok();
        let container = outermost.and_then(|id| self.state.container(&id));
        let beside = container.map_or(&self.standalone, |it| &it.activity.nested);
        beside.get(name)
    }

    /// Returns the containers in the same outermost container as `name`.
    pub(crate) fn nested_beside(&mut self, name: &Name) -> &mut Nested {
        let Ok(outermost) = ContainerId::new(name.outermost()) else {
            return &mut self.standalone;
        };
        match self.state.activity(&outermost) {
            Some(activity) => &mut activity.nested,
            None => &mut self.standalone,
        }
    }

    /// Returns all nested and standalone containers, in order of their names.
    pub(crate) fn all_nested(&self) -> Vec<(&Name, &Record)> {
        let inside = self.state.activities().flat_map(|it| it.nested.iter());
        let mut all: Vec<_> = inside.chain(self.standalone.iter()).collect();
        all.sort_indirect_by_key(|(name, _)| *name);
        all
    }

    /// Returns whether a container can outlive the agent: it writes its output to files, and its
    /// executor outlives the agent.
    pub(super) fn outlasts(&self, name: &Name) -> bool {
        let outermost = ContainerId::new(name.outermost());
        let framework = outermost.ok().and_then(|id| {
            let framework = self.state.framework_info(&id)?;
            framework.id.clone()
        });
        name.parent().is_some() && framework.is_some_and(|id| self.outlives(&id))
    }

    /// Takes over nested containers of the previous agent.
    pub(crate) fn restore_nested(&mut self, left: Vec<(Name, u32)>) {
        // Outer containers come before inner ones.
        for (name, pid) in left {
            let around = name.parent().and_then(|parent| {
                let nested = self.nested(&parent);
                let nested = nested.map(|record| record.sandbox.clone());
                let executor = || {
                    let id = ContainerId::new(parent.as_str()).ok()?;
                    Some(self.state.executor_in(&id)?.sandbox.clone())
                };
                nested.or_else(executor)
            });
            match around {
                Some(around) => {
                    let sandbox = sandbox_in(around, &name);
                    let record = Record::left(sandbox, pid);
                    self.nested_beside(&name).add(name, record);
                }
                None => self.end_beside(&name),
            }
        }
    }

    /// Handles the exit of a nested container. The launcher keeps its exit status for the next
    /// agent until the container of the executor exits.
    pub(crate) fn nested_ended(&self, container_id: &str) {
        let outermost = container_id.split('.').next().unwrap_or_default();
        let known =
            ContainerId::new(outermost).is_ok_and(|id| self.state.executor_in(&id).is_some());
        if !known {
            self.launch.settled(container_id);
        }
    }
}

/// Returns the sandbox of a nested container, which is beside that of the outer one.
fn sandbox_in(around: PathBuf, name: &Name) -> PathBuf {
    let mut around = around.into_os_string();
    around.push(".containers");
    PathBuf::from(around).join(name.own())
}
