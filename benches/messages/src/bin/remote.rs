//! Runs the `remote` benchmark, or its server with `remote serve`.

use std::io;
use std::process::{Command, ExitCode};

use clap::{Parser, Subcommand};
use message_benches::measure::output::exit_code;
use message_benches::remote::{Args, ServeArgs, broadcast, run, serve};

/// Measure messages between two OS processes.
#[derive(Parser)]
struct Program {
    #[command(subcommand)]
    what: What,
}

#[derive(Subcommand)]
enum What {
    /// Run the benchmark, with a server of its own unless an address is given
    Run(Args),
    /// Measure one message to many processes, with servers of its own
    Broadcast(broadcast::Args),
    /// Run a server for the benchmark
    Serve(ServeArgs),
}

fn main() -> ExitCode {
    let measured = match Program::parse().what {
        What::Run(args) => run(&args, serving),
        What::Broadcast(args) => broadcast::run(&args, serving),
        What::Serve(args) => serve(&args),
    };
    exit_code(measured.map(|()| ExitCode::SUCCESS))
}

/// Returns a command that runs this program as a server.
fn serving() -> io::Result<Command> {
    let mut serving = Command::new(std::env::current_exe()?);
    serving.arg("serve");
    Ok(serving)
}
