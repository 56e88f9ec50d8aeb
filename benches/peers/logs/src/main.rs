//! Compares the replicated log with etcd on disk and with openraft in memory, and prints one table.

mod disk;
mod load;
mod memory;
mod table;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;
use clap::{Parser, Subcommand, ValueEnum};
use message_benches::measure::machine::Machine;
use message_benches::measure::output::{self, exit_code};

use table::Table;

/// Compare the replicated log with etcd and openraft.
#[derive(Parser)]
struct Args {
    /// Parts to run
    #[arg(long, value_enum, value_delimiter = ',', default_value = "swaps,failover,memory")]
    parts: Vec<Part>,
    /// Number of measurements of each figure, whose median is printed
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// Duration of each measurement of a rate, in milliseconds
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u64).range(1..))]
    millis: u64,
    /// Directory on the disk to be measured [default: the directory for temporary files]
    #[arg(long, value_name = "DIRECTORY")]
    dir: Option<PathBuf>,
    /// The etcd program
    #[arg(long, value_name = "PROGRAM", default_value = "etcd")]
    etcd: PathBuf,
    #[command(subcommand)]
    role: Option<Role>,
}

impl Args {
    fn duration(&self) -> Duration {
        Duration::from_millis(self.millis)
    }
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Part {
    /// Compare-and-swap on disk, and the memory of the replicas, beside etcd
    Swaps,
    /// Time without writes after the leader is killed or frozen, beside etcd
    Failover,
    /// Appends without disk and network, beside openraft
    Memory,
}

#[derive(Subcommand)]
enum Role {
    /// Run one replica
    #[command(hide = true)]
    Replica(disk::replica::Args),
}

fn main() -> ExitCode {
    let args = Args::parse();
    let outcome = match &args.role {
        Some(Role::Replica(replica)) => disk::replica::run(replica),
        None => compare(&args),
    };
    exit_code(outcome.map(|()| ExitCode::SUCCESS))
}

fn compare(args: &Args) -> Result<()> {
    output::line(Machine::here().line())?;
    let mut table = Table::default();
    let measured = measure(args, &mut table);
    // After a failure, the table has the figures that were measured before it.
    output::line(table)?;
    measured
}

fn measure(args: &Args, table: &mut Table) -> Result<()> {
    if args.parts.iter().any(|part| *part != Part::Memory) {
        libproc::run_alone(async { Ok(disk::measure(args, table).await) })??;
    }
    if args.parts.contains(&Part::Memory) {
        memory::measure(args, table)?;
    }
    Ok(())
}
