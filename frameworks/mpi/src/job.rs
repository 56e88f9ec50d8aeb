//! MPI programs as jobs of the queue, which starts one run on each machine.
//!
//! The first run starts the launcher on the port of the job. Each run starts a proxy, which connects to that port and
//! starts the ranks of its machine. So no process outside the job is needed, and the queue treats it like any job on
//! several machines.

use std::net::Ipv4Addr;

use sdk::{Command, TaskSpec};

use crate::plan::Program;
use crate::{mpiexec, scripts};

/// Variable with the number of ranks of a job.
const RANKS: &str = "TEPUI_MPI_RANKS";
/// The shell line of a run. The script is in a variable, so that lists of tasks show the program.
const RUN: &str = "eval \"$TEPUI_MPI_JOB\"";

/// The script of a run, whose `$1` is the program. `ARGUMENTS` is a placeholder for those of the launcher.
///
/// The options of a proxy depend on the version of MPICH, so the other runs also start a launcher, only to read them.
/// Proxies retry until the first run has started, which may have to pull an image.
///
/// When a run ends early, MPICH ends the ranks of all others. These runs wait to be killed by the queue, so that it
/// reports the real cause, and repeats a job that was lost or preempted. The first run waits less: it has the exit code
/// of `MPI_Abort`.
const SCRIPT: &str = r#"exec 3>&1 4>&2 </dev/null
export TEPUI_MPI_PROGRAM="$1" TEPUI_MPI_DIRECTORY="$PWD" TEPUI_MPI_SANDBOX="$MESOS_SANDBOX"
hydra=${TEPUI_MPIEXEC:-mpiexec.hydra} node=$TEPUI_JOB_NODE first=${TEPUI_JOB_ADDRESS:-${TEPUI_JOB_HOSTS%%,*}}
command -v "$hydra" >/dev/null || {
  echo "tepui: $hydra was not found: install MPICH on the agents or in the image, or set TEPUI_MPIEXEC with --env" >&2
  exit 125
}
cd "$TEPUI_MPI_SANDBOX" && true >mpi.launcher || exit 125
ports=0:0
[ "$node" = 0 ] && ports=$TEPUI_JOB_PORT:$TEPUI_JOB_PORT first=127.0.0.1
MPIR_CVAR_CH3_PORT_RANGE=$ports MPIEXEC_PORT_RANGE=$ports HYDRA_PROXY_RETRY_COUNT=1000000 \
  "$hydra" ARGUMENTS >>mpi.launcher 2>&1 &
launcher=$!
until grep -q HYDRA_LAUNCH_END mpi.launcher; do
  kill -0 "$launcher" 2>/dev/null || { cat mpi.launcher >&2; exit 125; }
  sleep 0.05
done
[ "$node" = 0 ] || { kill -9 "$launcher"; wait "$launcher"; } 2>/dev/null
proxy=$(sed -n "s/^HYDRA_LAUNCH: \(.* --control-port \)[^ ]*/\1$first:$TEPUI_JOB_PORT/p" mpi.launcher |
  sed -n "$((node + 1))p")
{ sh -c "exec ${proxy:-false}"; } >mpi.log 2>&1
code=$?
if [ -s mpi.death ]; then
  read -r rank code when <mpi.death
  [ "$code" = 15 ] && sleep 5
  echo "tepui: rank $rank exited with $code" >&2
  exit "$code"
fi
[ "$code" = 0 ] || [ -e mpi.begun ] || { cat mpi.log >&2; exit 125; }
[ "$node" = 0 ] && { wait "$launcher"; code=$?; }
for it in mpi.rank.*; do [ -e "$it" ] && [ "$code" = 0 ] && code=125; done
[ "$code" = 0 ] && exit 0
if [ "$node" = 0 ]; then sleep 3; else sleep 10; fi
echo "tepui: the ranks were ended: one has called MPI_Abort, has exited without MPI_Finalize, or was killed" >&2
exit "$code""#;

/// Precedes the script of a rank, and leaves a file if the rank is killed. A proxy without its launcher exits with 0.
const MARK: &str =
    r#"mark=$TEPUI_MPI_SANDBOX/mpi.rank.$PMI_RANK; : >"$mark"; trap 'rm -f "$mark"' EXIT"#;

/// Returns the number of ranks on each machine. The first ones have one more if the ranks cannot be divided evenly.
fn spread(ranks: u32, machines: u32) -> Vec<u32> {
    (0..machines).map(|number| ranks / machines + u32::from(number < ranks % machines)).collect()
}

/// Changes the task of one rank into that of a run, and returns the command of the run. The job needs one run on each
/// of the `machines`, whose number is from 1 to `ranks`.
pub fn wrap(task: &mut TaskSpec, program: &Program, ranks: u32, machines: u32) -> Command {
    let spread = spread(ranks, machines);
    // The queue sets this variable to the cpus of a run. Programs use it for the threads of a rank.
    let start =
        format!("exec </dev/null; export TEPUI_JOB_CPUS={}", task.request("", 1).need.total_cpus());
    task.need = task.request("", 1).need_of(spread.first().copied().unwrap_or(1));
    task.ports = 1;
    let arguments = scripts::quoted(&mpiexec::arguments(Ipv4Addr::LOCALHOST.into(), &spread));
    let variables = [
        (RANKS, ranks.to_string()),
        ("TEPUI_MPI_JOB", SCRIPT.replace("ARGUMENTS", &arguments)),
        ("TEPUI_MPI_RANK", format!("{start}\n{MARK}\n{}", scripts::RANK_SCRIPT)),
    ];
    task.env.extend(variables.map(|(name, value)| (name.to_owned(), value)));
    let shell = ["sh", "-c", RUN, "mpi"].map(str::to_owned);
    Command::Argv(shell.into_iter().chain([scripts::line(program)]).collect())
}

/// Returns the number of ranks and the shell line of a [wrapped](wrap) program. `None`: the job is not wrapped.
pub fn unwrapped<'a>(task: &TaskSpec, command: &'a Command) -> Option<(u32, &'a str)> {
    let [.., run, _, line] = command.words() else { return None };
    Some((task.env.get(RANKS).filter(|_| run == RUN)?.parse().ok()?, line))
}

#[cfg(test)]
mod tests {
    use types::Resources;

    use super::*;

    #[test]
    fn run_has_the_resources_of_the_fullest_machine() {
        assert_eq!(
            [spread(6, 3), spread(7, 3), spread(1, 1)],
            [vec![2; 3], vec![3, 2, 2], vec![1]]
        );
        let mut task = TaskSpec::default();
        let command = wrap(&mut task, &Program::Shell("./pi".to_owned()), 7, 3);
        assert_eq!((&task.need, task.ports), (&Resources::new().cpus(3.0).mem_mib(96), 1));
        assert!(task.env["TEPUI_MPI_RANK"].contains("TEPUI_JOB_CPUS=1\n"));
        assert_eq!(unwrapped(&task, &command), Some((7, "./pi")));
        assert_eq!(unwrapped(&TaskSpec::default(), &command), None);
    }

    #[test]
    fn missing_or_failing_launcher_is_reported() {
        for (launcher, expected) in [("no-such-launcher", "install MPICH"), ("cat", "cat: ")] {
            let (mut task, sandbox) = (TaskSpec::default(), tempfile::tempdir().unwrap());
            let command = wrap(&mut task, &Program::Shell("true".to_owned()), 2, 2);
            let mut run = std::process::Command::new("sh");
            run.args(&command.words()[1..]).envs(&task.env).env("TEPUI_MPIEXEC", launcher);
            let done = run.env("MESOS_SANDBOX", sandbox.path()).output().unwrap();
            let errors = String::from_utf8_lossy(&done.stderr);
            assert!(done.status.code() == Some(125) && errors.contains(expected), "{errors}");
        }
    }
}
