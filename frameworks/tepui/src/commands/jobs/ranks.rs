//! `--ranks`: jobs that are MPI programs, and the number of their machines.

use std::num::NonZero;

use anyhow::{Result, bail};
use jobs::spec::Command;
use mpi::{Plan, Program, placement};
use sdk::TaskSpec;

use crate::client::{Client, MasterFlag};
use crate::rights::ClientRights;
use crate::{exit, output};

/// Parts of commands that show that they use MPI.
const MPI_WORDS: [&str; 3] = ["mpi4py", "mpiexec", "mpirun"];

/// Returns the lowest number of machines that have room for equal parts of a program.
///
/// # Errors
/// Fails if the master does not answer, or no number of its agents has room.
pub(super) async fn fewest_machines(master: &MasterFlag, mut plan: Plan) -> Result<NonZero<u32>> {
    plan.check()?;
    let client = Client::new(master).await?;
    if plan.role.is_any() {
        // The queue decides the role, and refuses a client that has to name one.
        plan.role = ClientRights::of(&client).await?.role(None).unwrap_or_default();
    }
    let agents = client.agents().await?;
    if let Some(machines) = placement::fewest_agents(&plan, &agents).and_then(NonZero::new) {
        return Ok(machines);
    }
    let why = match placement::check(&plan, &agents) {
        Err(why) => format!("the cluster is too small for {why}. Use fewer or smaller ranks"),
        Ok(()) if agents.is_empty() => {
            "the cluster has no agents: start some, and try again".into()
        }
        Ok(()) => format!(
            "a job needs the same resources on each of its machines, and the agents differ too much for {} ranks: use \
             fewer or smaller ranks",
            plan.ranks
        ),
    };
    Err(exit::error(exit::NOT_RUN, why))
}

/// Changes the task of one rank into that of a run, and returns the command of the run. `per_agent`: the maximum number
/// of ranks on a machine.
///
/// # Errors
/// Fails if the ranks cannot be divided among the machines, or the command is the program of an image.
pub(super) fn wrap(
    task: &mut TaskSpec,
    command: Command,
    (ranks, machines): (u32, NonZero<u32>),
    per_agent: Option<NonZero<u32>>,
) -> Result<Command> {
    if ranks < machines.get() {
        bail!("--ranks={ranks} leaves some of {machines} machines without a rank: lower --nodes");
    }
    if let Some(most) = per_agent.filter(|most| ranks.div_ceil(machines.get()) > most.get()) {
        bail!(
            "--ranks={ranks} does not fit on {machines} machines with --per-agent={most}: leave out --nodes or \
             --per-agent"
        );
    }
    if task.ports > 0 || !task.publish.is_empty() {
        bail!("the ranks of a machine would share their ports: leave out --ports and --publish");
    }
    let sdk::EveryOption { stop_timeout, container: _, pull_secret: _, volumes: _ } =
        task.options.clone().into();
    if stop_timeout.is_some() {
        bail!(
            "MPICH ends all ranks as soon as one machine stops, so --stop-timeout would not hold: leave it out, and save \
             checkpoints at intervals"
        );
    }
    task.validate(&command)?;
    let program = match command {
        Command::Shell(line) => Program::Shell(line),
        Command::Argv(words) => Program::Argv(words),
        Command::Image(_) => bail!("--ranks cannot start the program of an image: name a command"),
    };
    Ok(mpi::job::wrap(task, &program, ranks, machines.get()))
}

/// Warns if a command for several machines seems to use MPI. Its processes would not find each other.
pub(super) fn warn_of_separate_worlds(command: &Command) {
    let line = command.line();
    if MPI_WORDS.iter().any(|word| line.contains(word)) {
        output::note(
            "tepui: --nodes starts a separate copy of the command on each machine: for one MPI program on all of them, \
             add --ranks=COUNT, and name the program without mpiexec or mpirun",
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranks_that_cannot_be_divided_are_refused() {
        let wrapped = |ranks, machines, per_agent, ports| {
            let mut task = TaskSpec { ports, ..TaskSpec::default() };
            let size = (ranks, NonZero::new(machines).unwrap());
            wrap(&mut task, Command::Shell("./pi".to_owned()), size, NonZero::new(per_agent))
        };
        assert!(wrapped(7, 2, 4, 0).is_ok());
        for (refused, way_out) in [
            (wrapped(2, 3, 0, 0), "lower --nodes"),
            (wrapped(7, 2, 3, 0), "leave out --nodes or --per-agent"),
            (wrapped(2, 2, 0, 1), "leave out --ports"),
        ] {
            assert!(refused.unwrap_err().to_string().contains(way_out), "{way_out}");
        }
    }
}
