//! `tepui debug`: writes a support bundle.

mod bundle;
mod collect;
pub(crate) mod redact;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;
use api::master::FrameworkState;
use clap::CommandFactory as _;
use client::{NodePages, TOKEN_FILE};
use libproc::env::unix_ms;
use small_code::SortIndirect;

use self::bundle::Bundle;
use self::collect::Output;
use self::redact::Redactor;
use crate::cli::Cli;
use crate::client::{Client, MasterFlag};
use crate::commands::check::unit::{self, Unit};
use crate::setting_names::Names;
use crate::{flags, output, settings};

/// Minimum interval between two readings of metrics.
const INTERVAL: Duration = Duration::from_secs(1);
/// Pages to read from each node: file, content, path.
const PAGES: [(&str, &str, &str); 3] = [
    ("metrics.txt", "metrics for Prometheus", "/metrics"),
    ("metrics.json", "metrics as Mesos names them", "/metrics/snapshot"),
    ("processes.json", "processes with their queues", "/processes"),
];

/// Writes a support bundle: a .tar.gz with the state of this machine and of the cluster.
///
/// Contains versions, settings, the state of masters, agents, frameworks and tasks, metrics, and
/// the end of the logs of this machine. `contents.txt` lists all files.
///
/// Secrets, tokens and keys are removed, as are the commands, environment and output of tasks.
/// Names of tasks, hosts and users remain, and so do addresses. Parts that cannot be read are noted
/// in the bundle. Run it as root on the machine with the problem: logs and settings are private.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  sudo -E tepui debug
  tepui debug --output=/tmp/bundle.tar.gz --duration=2mins      # also how metrics change
  tepui debug --log=master.log --log=agent.log                  # daemons without systemd
")]
pub(crate) struct Args {
    /// File to create, or - for standard output. Only you can read it [default: tepui-debug-HOST-TIME.tar.gz]
    #[arg(long, short, value_name = "FILE")]
    output: Option<PathBuf>,
    /// Time for which to read metrics. Without it they are read once
    #[arg(long, value_name = "DURATION", default_value = "0secs", value_parser = flags::duration)]
    duration: Duration,
    /// Interval at which to read metrics
    #[arg(long, value_name = "DURATION", default_value = "10secs", value_parser = flags::duration)]
    interval: Duration,
    /// Log file of a daemon that does not write to the journal. Repeatable
    #[arg(long, value_name = "FILE")]
    log: Vec<PathBuf>,
    /// Maximum number of lines from each log
    #[arg(long, value_name = "COUNT", default_value_t = 10_000)]
    log_lines: u32,
    /// Maximum number of agents and schedulers to read metrics from. Masters always count
    #[arg(long, value_name = "COUNT", default_value_t = 10)]
    max_nodes: usize,
    #[command(flatten)]
    master: MasterFlag,
}

/// A node of the cluster.
struct Node {
    /// Its kind and address, as a name for files.
    name: String,
    address: SocketAddr,
}

/// Writes the bundle.
///
/// # Errors
/// Fails if the file cannot be written. Anything that cannot be read is noted in the bundle.
pub(crate) fn run(args: &Args) -> Result<ExitCode> {
    super::alone(async {
        let seconds = unix_ms() / 1000;
        let host = nix::unistd::gethostname().unwrap_or_default();
        let host = host.to_string_lossy();
        let name = format!("tepui-debug-{host}-{seconds}");
        let path = args.output.clone().unwrap_or_else(|| format!("{name}.tar.gz").into());
        let mut bundle = Bundle::new(&name, seconds);

        let (units, redactor) = settings(&mut bundle, args)?;
        output::note("reading the state of the cluster");
        let (nodes, log) = match nodes(args).await {
            Ok(found) => found,
            Err(error) => {
                output::note(&format!("the cluster is missing in the bundle: {error:#}"));
                bundle.add(
                    "cluster/error.txt",
                    "why the cluster is missing",
                    &format!("{error:#}\n"),
                )?;
                (Vec::new(), None)
            }
        };
        output::note("reading the state and the logs of this machine");
        let mut items = collect::items(log.as_deref());
        items.extend(collect::logs(&units, &args.log, args.log_lines));
        let mut variables = args.master.security.files().variables();
        variables.push(("TEPUI_MASTER", args.master.text()));
        let token = args.master.token.file();
        variables.extend(token.map(|file| (TOKEN_FILE, file.display().to_string())));
        let outputs = collect::outputs(&items, &variables, &redactor);
        for (item, Output { text, errors }) in items.iter().zip(outputs) {
            if !text.is_empty() || errors.is_empty() {
                bundle.add(&item.path, item.about, &text)?;
            }
            if !errors.is_empty() {
                let path = format!("{}.errors", item.path);
                bundle.add(&path, "errors of the command for this file", &errors)?;
            }
        }
        observe(&mut bundle, args, nodes, &redactor).await?;

        let files = bundle.files;
        let (size, printed) = bundle.write(&path)?;
        let shown = path.display();
        if !printed {
            output::line(&shown.to_string())?;
        }
        output::note(&format!(
            "{shown} contains {files} files in {} KiB. Secrets are removed, but names and addresses \
             remain: look through it before you publish it",
            size.div_ceil(1024)
        ));
        Ok(ExitCode::SUCCESS)
    })
}

/// Adds the settings files of this machine. Returns the names of its units, and what knows its
/// secrets.
fn settings(bundle: &mut Bundle, args: &Args) -> Result<(Vec<String>, Redactor)> {
    let names = unit::enabled();
    let units: Vec<Unit> = names.iter().filter_map(|name| Unit::find(name)).collect();
    let mut files: Vec<PathBuf> = units.iter().flat_map(|unit| unit.files().to_vec()).collect();
    files.sort_indirect();
    files.dedup();
    let read = |file: PathBuf| Some((settings::read(&file).ok()?, file));
    let files: Vec<_> = files.into_iter().filter_map(read).collect();

    let mut redactor = Redactor::default();
    let token = args.master.token.file().map(Path::to_owned);
    for path in args.master.security.secrets().into_iter().chain(token) {
        redactor.learn(&path);
    }
    let of_units = units.iter().flat_map(Unit::values);
    let of_files = files.iter().flat_map(|(content, _)| &content.settings);
    let of_files = of_files.map(|setting| (setting.name.clone(), setting.value.clone()));
    for (name, value) in of_units.chain(of_files).chain(std::env::vars()) {
        redactor.learn_setting(&name, &value);
    }

    let known = Names::new(&Cli::command());
    for (content, file) in &files {
        let path = format!("settings/{}", file.display().to_string().trim_start_matches('/'));
        let text = redactor.settings(&content.settings, &known);
        bundle.add(&path, "settings with their line numbers, without secrets", &text)?;
    }
    Ok((names, redactor))
}

/// Returns the nodes to read metrics from, and the address of the masters' replicated log.
async fn nodes(args: &Args) -> Result<(Vec<Node>, Option<String>)> {
    let client = Client::new(&args.master).await?;
    let leader = client.leader();
    let agents = client.agents().await?;
    let frameworks = client.frameworks().await?;
    let ensemble = election::survey(&client.node, leader).await;
    let log = (!ensemble.is_empty()).then(|| leader.to_string());
    let node = |kind: &str, address: SocketAddr| Node {
        name: format!("{kind}-{}", address.to_string().replace([':', '[', ']'], "-")),
        address,
    };
    let mut nodes = vec![node("master", leader)];
    let others = ensemble.iter().filter(|master| master.address != leader);
    nodes.extend(others.map(|master| node("master", master.address)));
    let agents = agents.iter().map(|agent| node("agent", agent.pid.upid().address()));
    let pids = frameworks.iter().filter(|framework| framework.state == FrameworkState::Active);
    let schedulers = pids.filter_map(|framework| {
        let address = framework.pid.as_ref()?.upid().address();
        Some(node("framework", address))
    });
    nodes.extend(agents.take(args.max_nodes));
    nodes.extend(schedulers.take(args.max_nodes));
    Ok((nodes, log))
}

/// Adds the metrics and processes of nodes, several times if the user wants to see changes.
async fn observe(
    bundle: &mut Bundle,
    args: &Args,
    nodes: Vec<Node>,
    redactor: &Redactor,
) -> Result<()> {
    if nodes.is_empty() {
        return Ok(()); // the master does not answer
    }
    let client = Client::new(&args.master).await?;
    let mut servers = Vec::new();
    for Node { name, address } in nodes {
        match NodePages::of(&client, address, address.to_string()).await {
            Ok(server) => servers.push((name, server)),
            Err(error) => output::note(&format!("{name} is missing in the bundle: {error:#}")),
        }
    }
    let interval = args.interval.max(INTERVAL);
    let rounds = 1 + args.duration.as_secs() / interval.as_secs();
    if rounds > 1 {
        output::note(&format!("reading metrics for {} s", args.duration.as_secs()));
    }
    for round in 1..=rounds {
        for (name, server) in &mut servers {
            for (file, about, page) in PAGES {
                // Processes and their names hardly change.
                if round > 1 && !page.starts_with("/metrics") {
                    continue;
                }
                let text = match server.page(page).await {
                    Ok(page) => redactor.text(&String::from_utf8_lossy(&page)),
                    Err(error) => format!("{error:#}\n"),
                };
                let number = if rounds > 1 { format!("{round}-") } else { String::new() };
                bundle.add(&format!("nodes/{name}/{number}{file}"), about, &text)?;
            }
        }
        if round < rounds {
            tokio::time::sleep(interval).await;
        }
    }
    Ok(())
}
