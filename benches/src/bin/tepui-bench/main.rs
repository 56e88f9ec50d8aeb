//! `tepui bench`: benchmarks that compare tepui with other software or with the limits of the
//! machine.
//!
//! This is a separate program, which `tepui` runs, so that installing `tepui` compiles only the
//! benchmarks of messages.

mod logging;
mod simulate;

use std::env;
use std::path::PathBuf;
use std::process::{Command, ExitCode};

use anyhow::{Context, Result};
use benches::api::{calls, schedulers, state};
use benches::measure::output::exit_code;
use benches::{
    agents, allocation, bank, containers, cron, forwarding, jobs, log, masters, services, spawn,
    tasks,
};
use clap::Parser;
use message_benches::Benchmark;

/// Benchmarks of actors, messages between nodes, tasks, the allocator and the API.
///
/// Results are medians of interleaved rounds. Compare ratios, because absolute times differ between
/// machines.
#[derive(Debug, Parser)]
#[command(
    name = "tepui-bench",
    bin_name = "tepui bench",
    version,
    propagate_version = true,
    max_term_width = 100,
    after_help = "\
`tepui bench cluster` measures messages between the machines of a running cluster.

Examples:
  tepui bench actors
  tepui bench actors --patterns=ring,ask-1 --arbiters=1,2,4 --rounds=9
  tepui bench remote
  tepui bench tasks --rounds=3
  tepui bench allocation
"
)]
struct Args {
    #[command(flatten)]
    log: logging::Flags,
    #[command(subcommand)]
    what: What,
}

#[derive(Debug, clap::Subcommand)]
enum What {
    #[command(flatten)]
    Messages(Benchmark),
    /// Tasks that run `true` on a local cluster, compared with fork, exec and wait
    #[command(after_help = "\
Examples:
  tepui bench tasks --rounds=3 --json
")]
    Tasks(tasks::Args),
    /// An agent with many sleeping tasks: its memory, that of its executors, and the recovery time
    /// after a crash. Then bursts of tasks for one custom executor
    #[command(after_help = "\
Examples:
  tepui bench agent
  tepui bench agent --tasks=200 --bursts=0
")]
    Agent(agents::Args),
    /// The executor of these bursts
    #[command(hide = true)]
    Executor,
    /// The same tasks in Linux containers, compared with `runc run` (requires root and runc)
    #[command(after_help = "\
Examples:
  tepui bench containers --rounds=3 --json
")]
    Containers(containers::Args),
    /// Jobs that run `true` through a queue and three agents, compared with fork, exec and wait;
    /// and the cost of a queue by its length
    #[command(after_help = "\
Examples:
  tepui bench jobs
  tepui bench jobs --queue-only
")]
    Jobs(jobs::Args),
    /// Services: guarantees during the upgrade of 1,000 instances, and recovery after the loss of
    /// an agent
    #[command(after_help = "\
Examples:
  tepui bench services
  tepui bench services --upgrade-only --instances=5000
")]
    Services(services::Args),
    /// Published ports of services: requests that fail while all instances restart, and the cost of forwarding compared
    /// with a direct connection and HAProxy
    #[command(after_help = "\
Examples:
  tepui bench forwarding
  tepui bench forwarding --upgrade-only
  tepui bench forwarding --seconds=1 --stream=256
")]
    Forwarding(forwarding::Args),
    /// The server of these requests
    #[command(hide = true)]
    WebServer(forwarding::ServerArgs),
    /// Delay of scheduled runs, with many schedules on an idle cluster
    #[command(after_help = "\
Examples:
  tepui bench cron
  tepui bench cron --schedules=1000 --period=20 --seconds=10
")]
    Cron(cron::Args),
    /// Start thousands of actors on the running hosts of a program
    #[command(after_help = "\
Examples:
  tepui bench spawn
  tepui bench spawn --actors=100000 --hosts=5
")]
    Spawn(spawn::Args),
    /// The bank of the README over HTTP, compared with axum and Restate; its failover, idle writes, timers, streams and
    /// use of cores
    #[command(after_help = "\
Examples:
  tepui bench bank
  tepui bench bank --systems=deployed --parts=kill,machine,idle,timers,streams,cores --rounds=1
  tepui bench bank --systems=deployed --restate=benches/peers/restate
  tepui bench bank --tepui=old/tepui --bank=old/bank     # another version
")]
    Bank(bank::Args),
    /// `bank --built-in` with one deployed host, and more accounts and connections
    #[command(mut_args = deployed(&[
        ("rounds", "1"), ("seconds", "5"), ("hosts", "1"), ("keys", "10000"), ("connections", "1,512"),
    ]))]
    Entities(bank::Args),
    /// `bank --built-in` with only the deployment. With --seconds=0, only the time to its first answer
    #[command(mut_args = deployed(&[("rounds", "5"), ("seconds", "3")]))]
    Deploy(bank::Args),
    /// Rounds of the allocator with and without quotas, sorting of frameworks, and arithmetic of resources, with the
    /// workloads of benchmarks of Apache Mesos
    #[command(after_help = "\
Examples:
  tepui bench allocation
")]
    Allocation(allocation::Args),
    /// Large pages of a master with many agents and tasks: their throughput, and their effect on
    /// other clients
    #[command(after_help = "\
Examples:
  tepui bench state
  tepui bench state --agents=10000 --tasks=100000 --json
")]
    State(state::Args),
    /// API calls of schedulers, compared with hyper sending empty responses
    #[command(after_help = "\
Examples:
  tepui bench calls --connections=1 --in-flight=1
")]
    Calls(calls::Args),
    /// Failover of masters: time until another one accepts a write, time until many agents and
    /// tasks have registered again, and the memory this takes
    #[command(after_help = "\
Examples:
  tepui bench failover
  tepui bench failover --rounds=200 --agents=0 --json
")]
    Failover(masters::Args),
    /// Schedulers connected over HTTP: memory per scheduler, time to the first offers, and time to reconcile 100,000
    /// tasks
    #[command(after_help = "\
Examples:
  tepui bench schedulers --schedulers=10000
")]
    Schedulers(schedulers::Args),
    /// `tepui log bench`: a log with three replicas on one disk, compared with plain writes and
    /// flushes
    #[command(hide = true)]
    Log(log::Args),
    /// `tepui log check --hours`: simulates replicated logs with network and disk faults
    #[command(hide = true)]
    Simulate(simulate::Args),
}

/// Replaces defaults of `bank`, for the commands that measure only a deployment.
fn deployed(defaults: &'static [(&str, &str)]) -> impl Fn(clap::Arg) -> clap::Arg {
    move |arg| {
        let common = [("systems", "deployed"), ("once", "false"), ("built_in", "true")];
        if arg.get_id() == "workloads" {
            return arg.default_value("deposit,transfer");
        }
        match defaults.iter().chain(&common).find(|(id, _)| arg.get_id() == id) {
            Some(&(_, value)) => arg.default_value(value),
            None => arg,
        }
    }
}

fn main() -> ExitCode {
    if let Some(served) = bank::serve() {
        return exit_code(served.map(|()| ExitCode::SUCCESS));
    }
    exit_code(run(&Args::parse()))
}

/// Runs a benchmark and prints the results.
fn run(args: &Args) -> Result<ExitCode> {
    args.log.start();
    match &args.what {
        What::Messages(benchmark) => benchmark.run(|| Ok(Command::new(env::current_exe()?)))?,
        What::Tasks(args) => tasks::run(&tepui()?, args)?,
        What::Agent(args) => agents::run(&tepui()?, args)?,
        What::Executor => agents::run_executor()?,
        What::Containers(args) => containers::run(&tepui()?, args)?,
        What::Jobs(args) => jobs::run(&tepui()?, args)?,
        What::Services(args) => services::run(&tepui()?, args)?,
        What::Forwarding(args) => forwarding::run(&tepui()?, args)?,
        What::WebServer(args) => forwarding::serve(args)?,
        What::Cron(args) => cron::run(&tepui()?, args)?,
        What::Spawn(args) => spawn::run(&tepui()?, args)?,
        What::Bank(args) | What::Deploy(args) => bank::run(tepui(), args, false)?,
        What::Entities(args) => bank::run(tepui(), args, true)?,
        What::State(args) => state::run(&tepui()?, args)?,
        What::Calls(args) => calls::run(&tepui()?, args)?,
        What::Failover(args) => masters::run(&tepui()?, args)?,
        What::Schedulers(args) => schedulers::run(&tepui()?, args)?,
        What::Allocation(args) => allocation::run(args)?,
        What::Log(args) => log::run(args)?,
        What::Simulate(args) => return simulate::run(args),
    }
    Ok(ExitCode::SUCCESS)
}

/// Returns the `tepui` to measure: the one that started this program, or the one next to it.
fn tepui() -> Result<PathBuf> {
    if let Some(program) = env::var_os("TEPUI_PROGRAM") {
        return Ok(program.into());
    }
    let beside = env::current_exe()?.with_file_name("tepui");
    let there = beside.is_file().then_some(beside);
    there.context("there is no `tepui` next to this program: run `tepui bench` instead")
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;

    /// Returns the examples in the help texts of a command and its subcommands.
    fn examples(command: &clap::Command) -> Vec<String> {
        let help = command.get_after_help().map(ToString::to_string);
        let help = help.unwrap_or_default();
        let lines = help.lines().map(str::trim);
        let mut examples: Vec<String> = lines
            .filter_map(|line| line.strip_prefix("tepui bench "))
            .map(|line| line.split('#').next().unwrap_or_default().to_owned())
            .collect();
        examples.extend(command.get_subcommands().flat_map(self::examples));
        examples
    }

    #[test]
    fn tepui_has_the_names_of_all_benchmarks() {
        let command = Args::command();
        let shown = command.get_subcommands().filter(|it| !it.is_hide_set());
        let mut names: Vec<&str> = shown.map(clap::Command::get_name).collect();
        names.retain(|name| !<Benchmark as clap::Subcommand>::has_subcommand(name));
        assert_eq!(names, message_benches::SEPARATE);
    }

    #[test]
    fn command_lines_of_releases_are_accepted() {
        let ours = |command: &'static str| match command {
            "bench" => Some("-"),
            "log bench" => Some("log"),
            _ => command.strip_prefix("bench "),
        };
        let lost = test_inputs::released::lost(Args::command(), ours);
        assert!(lost.is_empty(), "{lost:#?}");
    }

    #[test]
    fn totals_of_the_baseline_add_up() -> Result<()> {
        // The benchmark starts this executable as its server.
        if let Some(served) = bank::serve() {
            return served;
        }
        let line = "bench bank --built-in --systems=axum-log --once --connections=2 --rounds=1 --seconds=1";
        let What::Bank(args) = Args::parse_from(line.split(' ')).what else {
            panic!("another benchmark was parsed");
        };
        bank::run(Ok(env::current_exe()?), &args, false)
    }

    #[test]
    fn bank_is_that_of_the_readme() {
        let (_, code) =
            include_str!("../../../../README.md").split_once("#[derive(").expect("a state");
        let (account, _) = code.split_once("fn main").expect("a program");
        assert!(include_str!("../../bank/programs/bank.rs").contains(account), "{account}");
    }

    #[test]
    fn entities_and_deploy_keep_their_options_and_need_no_build() {
        for (line, expected) in [
            (
                "entities --once --workloads=counter --outstanding=8 --dir=.",
                "once: [true], connections: [8]",
            ),
            (
                "deploy --replicas=1 --seconds=0 --restate=.",
                "once: [false], connections: [1, 256], rounds: 5",
            ),
        ] {
            let args = format!("{:?}", Args::parse_from(format!("bench {line}").split(' ')));
            for field in [expected, "systems: [Deployed]", "built_in: true"] {
                assert!(args.contains(field), "{args}");
            }
        }
    }

    #[test]
    fn examples_in_the_help_are_valid() {
        Args::command().debug_assert();
        let examples = examples(&Args::command());
        assert!(examples.len() > 20, "{}", examples.len());
        for example in examples {
            let words = ["tepui-bench"].into_iter().chain(example.split_whitespace());
            if let Err(error) = Args::try_parse_from(words) {
                panic!("`{example}` does not parse: {error}");
            }
        }
    }
}
