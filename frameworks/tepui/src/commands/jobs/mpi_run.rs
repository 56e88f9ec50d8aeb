//! `tepui mpi run` with an access token, which runs the program as a job of the queue.

use std::num::NonZero;
use std::process::ExitCode;

use anyhow::Result;
use jobs::spec::{Array, Spec};
use mpi::Plan;
use sdk::TaskSpec;
use small_code::Collect as _;

use super::client::JobsFlag;
use super::run::{self, Mode};
use super::user::default_user;
use crate::client::MasterFlag;
use crate::commands;

/// Submits a program as a job, prints its output, and returns its exit code.
///
/// # Errors
/// Fails if the program can never run, or the queue refuses it.
pub(crate) fn run_mpi(plan: Plan, master: &MasterFlag) -> Result<ExitCode> {
    let machines = commands::alone(Box::pin(super::ranks::fewest_machines(master, plan.clone())))?;
    let mode = Mode::Attached { patience: plan.patience };
    run::follow(&JobsFlag::of(master), (spec_of(plan, machines)?, None), mode)
}

fn spec_of(plan: Plan, machines: NonZero<u32>) -> Result<Spec> {
    let mut task = TaskSpec {
        need: plan.need,
        env: plan.environment.into_iter().collect_map(),
        run_as: plan.user,
        timeout: plan.time_limit,
        ..TaskSpec::default()
    };
    let command = mpi::job::wrap(&mut task, &plan.program, plan.ranks, machines.get());
    let spec = Spec {
        name: Some(plan.name),
        user: default_user(),
        has_default_user: true,
        role: Some(plan.role).filter(|role| !role.is_any()),
        task,
        files: plan.files,
        array: Some(Array { first: 0, last: machines.get() - 1 }),
        nodes: machines.get(),
        at_most_once: true,
        chdir: plan.directory,
        ..Spec::new(command)
    };
    spec.validate()?;
    Ok(spec)
}
