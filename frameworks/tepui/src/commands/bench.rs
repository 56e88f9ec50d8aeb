//! `tepui bench`: runs a benchmark of messages, or `tepui-bench`, a separate program.
//!
//! With the other benchmarks and the simulations of `tepui log check --hours`, this program would
//! take longer to build.

mod cluster;

use std::env;
use std::ffi::OsString;
use std::io;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use anyhow::{Context as _, Result, bail};
use clap::Subcommand as _;
use message_benches::{Benchmark, SEPARATE};

use crate::{logging, output};

/// Name of the separate program.
const NAME: &str = "tepui-bench";
/// The checkout that this program was built from. It may have been deleted.
const SOURCE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");

/// Printed in place of the help of `tepui-bench` before that exists, as a build takes minutes.
const NOT_BUILT: &str = "\
The benchmarks of clusters and of the log are in the separate program tepui-bench, which does not exist yet.
In a checkout, the first of them builds it, which takes some minutes:

  tepui bench tasks     # tasks on a cluster on this machine

Then `tepui bench --help` lists all.";

/// Measures actors, messages, tasks, allocation or the API.
///
/// The benchmarks of messages run at once. All others are in the separate program `tepui-bench`,
/// which is installed beside this one or on the PATH. In a checkout it is built at the first use.
#[derive(Debug, clap::Args)]
#[command(
    disable_help_subcommand = true,
    after_help = "\
Examples:
  tepui bench actors
  tepui bench remote
  tepui bench cluster
  tepui bench tasks           # in tepui-bench
  tepui bench help            # the list of all benchmarks
"
)]
pub(crate) struct Args {
    #[command(subcommand)]
    what: Option<What>,
}

#[derive(Debug, clap::Subcommand)]
enum What {
    #[command(flatten)]
    Messages(Box<Benchmark>),
    Cluster(Box<cluster::Args>),
    #[command(external_subcommand)]
    Other(Vec<OsString>),
}

/// Options of `tepui log bench`.
#[derive(Debug, clap::Args)]
#[command(disable_help_flag = true)]
pub(crate) struct LogArgs {
    /// Options of the benchmark
    #[arg(value_name = "ARGUMENT", trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<OsString>,
}

/// Runs a benchmark of messages, or replaces this process by `tepui-bench`.
///
/// # Errors
/// Fails if the benchmark fails, or if that program is not installed and cannot be built.
pub(crate) fn run(args: &Args) -> Result<ExitCode> {
    match &args.what {
        Some(What::Messages(benchmark)) => benchmark.run(itself).map(|()| ExitCode::SUCCESS),
        Some(What::Cluster(args)) => cluster::run(args),
        Some(What::Other(words)) => separately(words.clone()),
        None => separately(vec!["help".into()]),
    }
}

/// Replaces this process by `tepui-bench log`.
///
/// # Errors
/// Fails if the program is not installed and cannot be built.
pub(crate) fn log(args: &LogArgs) -> Result<ExitCode> {
    separately([&["log".into()], args.arguments.as_slice()].concat())
}

/// Handles `tepui bench --help` if `tepui-bench` is installed, because only its help lists all
/// benchmarks. `line` is the whole command line.
pub(crate) fn full_help(line: &[OsString]) -> Option<Result<ExitCode>> {
    let [_, command, option] = line else {
        return None;
    };
    if command != "bench" || !is_help_option(option) {
        return None;
    }
    find(&env::current_exe().ok()?)?;
    Some(hand_over([option.clone()]))
}

fn is_help_option(word: &OsString) -> bool {
    word == "--help" || word == "-h"
}

/// Returns the command `tepui bench`.
fn itself() -> io::Result<Command> {
    let mut command = Command::new(env::current_exe()?);
    command.arg("bench");
    logging::hand_down(&mut command);
    Ok(command)
}

/// Replaces this process by `tepui-bench`, which is not built only to print a help text or to refuse a name.
fn separately(words: Vec<OsString>) -> Result<ExitCode> {
    let is_help = words.first().is_some_and(|word| word == "help");
    let this = env::current_exe().context("could not find this program")?;
    if find(&this).is_none() {
        if is_help || words.iter().any(is_help_option) {
            output::line(NOT_BUILT)?;
            return Ok(ExitCode::SUCCESS);
        }
        let name = words.first().map(|word| word.to_string_lossy()).unwrap_or_default();
        if name != "log" && !SEPARATE.contains(&&*name) {
            let own = What::augment_subcommands(clap::Command::new("bench"));
            let own = own.get_subcommands().filter(|it| !it.is_hide_set());
            let names: Vec<&str> = own.map(clap::Command::get_name).chain(SEPARATE).collect();
            bail!("unknown benchmark {name:?}: expected one of {}", names.join(", "));
        }
    }
    hand_over(words)
}

/// Replaces this process by `tepui-bench` with these arguments.
///
/// # Errors
/// Fails if the program is not installed and cannot be built.
pub(crate) fn hand_over(arguments: impl IntoIterator<Item = OsString>) -> Result<ExitCode> {
    let this = env::current_exe().context("could not find this program")?;
    let program = match find(&this) {
        Some(program) => program,
        None => build(&this)?,
    };
    let mut command = Command::new(&program);
    command.args(arguments).env("TEPUI_PROGRAM", this);
    logging::hand_down(&mut command);
    let error = command.exec(); // returns only when it fails
    Err(error).with_context(|| format!("could not start {}", program.display()))
}

/// Searches beside this program, in the library directory of packages, and on the PATH.
fn find(this: &Path) -> Option<PathBuf> {
    let beside = this.with_file_name(NAME);
    let packaged = this.parent()?.with_file_name("lib").join("tepui").join(NAME);
    let path = env::var_os("PATH").unwrap_or_default();
    let on_path = env::split_paths(&path).map(|folder| folder.join(NAME));
    let mut places = [beside, packaged].into_iter().chain(on_path);
    places.find(|place| place.is_file())
}

/// Builds the program from the checkout that this one was built from.
fn build(this: &Path) -> Result<PathBuf> {
    if !Path::new(SOURCE).join("benches/Cargo.toml").is_file() {
        bail!(
            "this benchmark is in the separate program {NAME}, which was not found beside this \
             program or on the PATH; install it in the same way as tepui, for example with \
             `cargo install --git URL benches`"
        );
    }
    output::note("building the separate program of the benchmarks; later runs start at once");
    // If cargo has built this program, the other one goes beside it, else into the checkout.
    let profile = this.parent().context("this program has no directory")?;
    let built_here = profile.join(".cargo-lock").is_file();
    let debug = built_here && profile.file_name().is_some_and(|name| name == "debug");
    let target = match profile.parent().filter(|_| built_here) {
        Some(target) => target.to_owned(),
        None => Path::new(SOURCE).join("target"),
    };
    let mut cargo = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.current_dir(SOURCE).arg("build");
    cargo.args(["--locked", "--package=benches", "--bin", NAME]);
    cargo.arg("--target-dir").arg(&target);
    if !debug {
        cargo.arg("--release");
    }
    let built = cargo.status().context("could not run cargo to build it")?;
    if !built.success() {
        bail!("could not build {NAME}");
    }
    let profile = if debug { "debug" } else { "release" };
    Ok(target.join(profile).join(NAME))
}
