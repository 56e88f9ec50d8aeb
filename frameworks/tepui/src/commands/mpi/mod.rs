//! `tepui mpi`: runs MPI programs. All of their processes start together.

mod launcher;
mod session;

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, Result};
use clap::Subcommand;
use libproc::env;
use mpi::{Plan, Program};
use rand::Rng as _;
use sdk::retry::Retries;
use types::{FrameworkCapability, FrameworkInfo, Resource, ResourceName, Resources, Role, Scalar};

use crate::client::{Client, MASTER_LOST, MasterFlag};
use crate::run::printer::Style;
use crate::variables::EnvFlags;
use crate::{exit, flags};
use launcher::Program as Launcher;
use session::MpiRun;

/// Time that ranks continue after this program is disconnected.
const FAILOVER: Duration = Duration::from_secs(10);
/// Variable with the launcher, both here and in jobs.
const MPIEXEC: &str = "TEPUI_MPIEXEC";

/// Examples at the end of the help.
const EXAMPLES: &str = "\
Examples:
  tepui mpi run -n 12 ./solve
  tepui mpi run -n 12 --per-agent=4 --mem=2048 -- ./solve --steps=1000
  tepui mpi run -n 2 --per-agent=1 -- NPmpich2 -u 65536
  tepui mpi run -n 8 --env=OMP_NUM_THREADS=2 --cpus=2 -- python3 -m mpi4py bench ringtest
";

/// Runs MPI programs with Hydra, the launcher of MPICH.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    Run(Box<RunArgs>),
}

/// Runs an MPI program on the cluster, prints its output, and exits with its exit code.
///
/// The program starts when there is room for all of its processes, the ranks. While it waits it
/// holds offers for some time, and returns them in between. If one rank fails, all end. MPICH must
/// be installed here and on the agents, at the same path. The first rank reads standard input,
/// unless that is a terminal. Ctrl-C ends all ranks.
///
/// With an access token, the program runs as a job of the queue, like `tepui jobs run --ranks`. Only
/// the agents then need MPICH, no rank reads standard input, and the job continues after SIGKILL.
///
/// Exit codes: 0 if all ranks succeed; that of the first failed rank; 128 + N if signal N ended it;
/// 124 if it reached its time limit; 125 if it never ran or was lost.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
struct RunArgs {
    /// Number of ranks
    #[arg(long, short = 'n', value_name = "COUNT")]
    ranks: u32,
    /// Maximum number of ranks on one agent [default: no limit]
    #[arg(long, value_name = "COUNT")]
    per_agent: Option<u32>,
    /// CPUs for each rank
    #[arg(long, default_value = "1", value_parser = flags::value::<Scalar>)]
    cpus: Scalar,
    /// Memory for each rank, in MB or with a unit, such as 2GB
    #[arg(long, default_value = "256", value_parser = flags::megabytes)]
    mem: Scalar,
    /// GPUs for each rank
    #[arg(long, default_value = "0", value_parser = flags::value::<Scalar>)]
    gpus: Scalar,
    /// Maximum time to wait for room
    #[arg(long, value_name = "DURATION", default_value = "5mins", value_parser = flags::duration)]
    timeout: Duration,
    /// Time limit for the program [default: none]
    #[arg(long, value_name = "DURATION", value_parser = flags::duration)]
    time_limit: Option<Duration>,
    /// Maximum number of restarts after an agent was lost. A program that fails is not restarted. Not with a token
    #[arg(long, value_name = "COUNT", default_value = "0")]
    retries: u32,
    #[command(flatten)]
    variables: EnvFlags,
    /// Directory to run in, on every agent [default: the path of the current directory, or with
    /// --file the sandbox]
    #[arg(long, value_name = "DIRECTORY")]
    wdir: Option<String>,
    /// URL or absolute path of a file to fetch into every sandbox. Repeatable
    #[arg(long = "file", value_name = "URI")]
    files: Vec<String>,
    /// Name of the framework [default: the program]
    #[arg(long)]
    name: Option<String>,
    /// Role whose share of the cluster the ranks use
    #[arg(long, env = crate::rights::ROLE, default_value = "*", value_parser = flags::value::<Role>)]
    role: Role,
    /// Operating system user to run as [default: you]
    #[arg(long)]
    user: Option<String>,
    /// Wait for more agents, even if all existing ones together are too small
    #[arg(long)]
    wait: bool,
    /// Print JSON: one object for each state change, each piece of output, and the end. Not with a token
    #[arg(long)]
    json: bool,
    /// Launcher to use, of MPICH 3 or 4
    #[arg(long, value_name = "PROGRAM", default_value = "mpiexec.hydra", env = MPIEXEC)]
    mpiexec: String,
    #[command(flatten)]
    master: MasterFlag,
    /// Program to run with its arguments. A single word is a line for `sh -c`
    #[arg(required = true, trailing_var_arg = true, value_name = "PROGRAM")]
    program: Vec<String>,
}

/// Runs the program.
///
/// # Errors
/// Fails if no master answers, the launcher is missing, or the program can never run.
pub(crate) fn run(args: Args) -> Result<ExitCode> {
    let Command::Run(args) = args.command;
    let plan = plan(&args)?;
    plan.check()?;
    if args.master.token.file().is_some() {
        return run_as_job(&args, plan);
    }
    let launcher = Launcher::find(&args.mpiexec)?;
    let style = match (args.json, plan.ranks) {
        (true, _) => Style::Json,
        (false, 1) => Style::Plain,
        (false, _) => Style::Lines,
    };
    let mut info = FrameworkInfo::new(format!("mpi {}", plan.name)).role(plan.role.clone());
    info.user = plan.user.clone().or_else(sdk::submitter);
    if !args.gpus.is_zero() {
        info.capabilities.insert(FrameworkCapability::GpuResources);
    }
    info = sdk::without_successor(info, FAILOVER);
    super::alone(async {
        let client = Client::patient(&args.master, MASTER_LOST).await?;
        session::refuse_impossible(&client, &plan, args.wait).await?;
        let session = MpiRun::start(client, launcher, plan, info, style)?;
        session.run().await
    })
}

/// Runs the program through the job queue, which starts the launcher on an agent.
fn run_as_job(args: &RunArgs, mut plan: Plan) -> Result<ExitCode> {
    for (is_set, option, way_out) in [
        (
            args.json,
            "--json",
            "use `tepui jobs submit --ranks --json` and `tepui jobs show --json`",
        ),
        (
            args.retries > 0,
            "--retries",
            "use `tepui jobs run --ranks`, which restarts after a lost agent",
        ),
        (args.wait, "--wait", "leave it out, and run the command when the agents exist"),
    ] {
        if is_set {
            let why = format!("{option} cannot be used with an access token: {way_out}");
            return Err(exit::error(exit::USAGE, why));
        }
    }
    // A variable of --env comes later, and takes precedence.
    plan.environment.insert(0, (MPIEXEC.to_owned(), args.mpiexec.clone()));
    super::jobs::run_mpi(plan, &args.master)
}

fn plan(args: &RunArgs) -> Result<Plan> {
    let program = match &args.program[..] {
        [line] => Program::Shell(line.clone()),
        words => Program::Argv(words.to_vec()),
    };
    let name = match &args.name {
        Some(name) => name.clone(),
        None => super::run::default_name(&args.program),
    };
    let mut need = Resources::new();
    for (name, amount) in [
        (ResourceName::CPUS, args.cpus),
        (ResourceName::MEM, args.mem),
        (ResourceName::GPUS, args.gpus),
    ] {
        need.insert(Resource::scalar(name, amount))?;
    }
    Ok(Plan {
        mark: format!("{:06x}", env::rng().random_range(0..1 << 24)),
        per_agent: args.per_agent,
        need,
        role: args.role.clone(),
        environment: args.variables.all()?.into_iter().collect(),
        directory: directory(args)?,
        files: args.files.clone(),
        user: args.user.clone(),
        patience: Some(args.timeout),
        time_limit: args.time_limit,
        retries: Retries { most: args.retries, ..Retries::default() },
        ..Plan::new(name, program, args.ranks)
    })
}

/// Returns the absolute path of the directory to run in. `None`: the sandboxes.
fn directory(args: &RunArgs) -> Result<Option<String>> {
    if args.wdir.is_none() && !args.files.is_empty() {
        return Ok(None);
    }
    let here = std::env::current_dir().context("could not determine the current directory")?;
    let directory = match &args.wdir {
        Some(directory) => here.join(directory),
        None => here,
    };
    let directory = directory.to_str().map(str::to_owned);
    Ok(Some(directory.context("the path of the directory is not UTF-8")?))
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Wrapped {
        #[command(flatten)]
        args: RunArgs,
    }

    fn plan_of(words: &[&str]) -> Plan {
        plan(&Wrapped::parse_from([&["run"], words].concat()).args).unwrap()
    }

    #[test]
    fn program_runs_in_current_directory_or_sandbox() {
        let here = std::env::current_dir().unwrap();
        let directory = |words| plan_of(words).directory;
        assert_eq!(directory(&["-n2", "./pi"]).as_deref(), here.to_str());
        assert_eq!(directory(&["-n2", "--file=http://h/pi", "./pi"]), None);
        let given = directory(&["-n2", "--file=http://h/pi", "--wdir=/data", "./pi"]);
        assert_eq!(given.as_deref(), Some("/data"));
    }

    #[test]
    fn rank_has_one_cpu_by_default() {
        let plan = plan_of(&["-n", "3", "--", "/opt/solve", "-n", "4"]);
        assert_eq!(plan.need, Resources::new().cpus(1.0).mem_mib(256));
        assert_eq!((plan.name.as_str(), plan.ranks), ("solve", 3));
        let words = ["/opt/solve", "-n", "4"].map(str::to_owned);
        assert_eq!(plan.program, Program::Argv(words.to_vec()));
        assert_eq!(plan.check(), Ok(()));
    }
}
