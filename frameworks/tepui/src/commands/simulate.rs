//! `tepui simulate`: repeats the work of a cluster with other agents, weights or quotas.

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use client::Operator;
use libproc::env::unix_ms;
use serde_json::{Value, json};
use simulation::swf::{AGENTS_MAX, Log};
use simulation::{AgentRecord, Outcome, Record, RoleRecord, Waits};
use small_code::SortedSet;
use types::Role;

use crate::client::{Client, MasterFlag};
use crate::{flags, output, table};

/// Simulates how long tasks would wait with other agents, weights or quotas.
///
/// The tasks come from a trace, or from the master, which remembers those that ended recently. The simulation uses the
/// allocator of the master. Tasks that are stopped start again from the beginning, with all of their gang.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui simulate --remove-agents=10                  # the last tasks of this cluster, with fewer agents
  tepui simulate --save=day.jsonl                    # keeps them as a trace
  tepui simulate day.jsonl --weight=batch=2 --guarantee='web=cpus:40;mem:65536'
  tepui simulate log.swf --until=30days              # a log in the Standard Workload Format

A trace has an object per line. Times are in seconds:
  {\"agent\": \"n1\", \"resources\": \"cpus:16;mem:65536\", \"attributes\": \"rack:r1\"}
  {\"role\": \"web\", \"weight\": 2, \"guarantee\": \"cpus:8\", \"limit\": \"cpus:12\"}
  {\"at\": 60, \"tasks\": 100, \"need\": \"cpus:1;mem:512\", \"runs\": 300, \"role\": \"batch\", \"priority\": \"low\"}
  {\"at\": 900, \"agent\": \"n1\"}
Tasks can also have the fields framework, account, constraints, time_limit and gang, which means that they start together. Agents
can have the hostname of their machine. An agent without resources leaves.
")]
pub(crate) struct Args {
    /// Trace to repeat, or a log whose name ends with .swf [default: the tasks that the master remembers]
    #[arg(value_name = "FILE")]
    trace: Option<PathBuf>,
    /// Number of agents to add, each like the first one
    #[arg(long, value_name = "COUNT", default_value = "0",
          value_parser = clap::value_parser!(u32).range(..=i64::from(AGENTS_MAX)))]
    add_agents: u32,
    /// Number of agents to remove, the last ones first
    #[arg(long, value_name = "COUNT", default_value = "0")]
    remove_agents: usize,
    /// Weight of a role. Repeatable
    #[arg(long = "weight", value_name = "ROLE=WEIGHT", value_parser = weight)]
    weights: Vec<(Role, f64)>,
    /// Guaranteed resources of a role. Repeatable
    #[arg(long = "guarantee", value_name = "ROLE=RESOURCES", value_parser = amounts)]
    guarantees: Vec<(Role, String)>,
    /// Maximum resources of a role. Repeatable
    #[arg(long = "limit", value_name = "ROLE=RESOURCES", value_parser = limit)]
    limits: Vec<(Role, String)>,
    /// Count use, shares and lost work only up to this time of the trace [default: until the last task has ended]
    #[arg(long, value_name = "DURATION", value_parser = flags::duration)]
    until: Option<Duration>,
    /// Write the trace to this file
    #[arg(long, value_name = "FILE")]
    save: Option<PathBuf>,
    /// Print JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    master: MasterFlag,
}

fn of_role(text: &str) -> Result<(Role, &str), String> {
    let (role, value) = text.split_once('=').ok_or("expected ROLE=VALUE")?;
    Ok((Role::new(role).map_err(|error| error.to_string())?, value))
}

fn weight(text: &str) -> Result<(Role, f64), String> {
    let (role, value) = of_role(text)?;
    let weight = value.parse::<f64>().map_err(|error| error.to_string())?;
    let checked = allocator::Weight::from_f64(weight).map_err(|error| error.to_string());
    checked.map(|_| (role, weight))
}

fn amounts(text: &str) -> Result<(Role, String), String> {
    let (role, value) = of_role(text)?;
    let value = flags::text(value)?;
    flags::quantities(&value).map(|_| (role, value))
}

fn limit(text: &str) -> Result<(Role, String), String> {
    let (role, value) = of_role(text)?;
    let value = flags::text(value)?;
    flags::limits(&value).map(|_| (role, value))
}

/// Runs the simulation, without and with the changes.
///
/// # Errors
/// Fails if the trace is invalid or cannot be read, or no master answers.
pub(crate) fn run(args: &Args) -> Result<ExitCode> {
    let records = match &args.trace {
        Some(path) => read(path)?,
        None => super::alone(remembered(&args.master))?,
    };
    if let Some(path) = &args.save {
        std::fs::write(path, simulation::text(&records)?)
            .with_context(|| format!("{} cannot be written", path.display()))?;
    }
    let before = simulation::simulate_until(&records, args.until)?;
    let changed = args.changed(&records)?;
    let after = match changed == records {
        true => None,
        false => Some(simulation::simulate_until(&changed, args.until)?),
    };
    if args.json {
        output::json(&json!({"before": before, "after": after}))?;
        return Ok(ExitCode::SUCCESS);
    }
    output::line(&shown(&before, after.as_ref()))?;
    Ok(ExitCode::SUCCESS)
}

/// Reads a trace, or a log in the Standard Workload Format.
fn read(path: &Path) -> Result<Vec<Record>> {
    let name = path.display();
    let bytes = std::fs::read(path).with_context(|| format!("{name} cannot be read"))?;
    if path.extension().is_none_or(|it| it != "swf") {
        let text = String::from_utf8(bytes).with_context(|| format!("{name} cannot be read"))?;
        return simulation::parse(&text).with_context(|| name.to_string());
    }
    // Comments of old logs are in Latin-1.
    let log = Log::parse(&String::from_utf8_lossy(&bytes)).with_context(|| name.to_string())?;
    if log.skipped > 0 {
        output::note(&format!(
            "Note: jobs of the log without a duration or processors are left out: {}.",
            log.skipped
        ));
    }
    log.trace().with_context(|| name.to_string())
}

/// Formats a wait in the largest unit of which it has at least two.
fn time(ms: u64) -> String {
    match ms.div_ceil(1_000) {
        seconds @ ..120 => format!("{seconds}secs"),
        seconds @ ..7_200 => format!("{}mins", (seconds + 30) / 60),
        seconds => format!("{:.1}hrs", seconds as f64 / 3_600.0),
    }
}

fn percent(value: f64) -> String {
    format!("{value:.0} %")
}

fn by_role(outcome: &Outcome) -> String {
    let headings = [
        "role",
        "started",
        "median wait",
        "longest wait",
        "cpus",
        "stopped",
        "never started",
        "share",
    ];
    let mut rows = table::new(&headings);
    for (name, role) in &outcome.roles {
        rows.add_row(vec![
            name.to_string(),
            role.started.to_string(),
            time(role.median_wait_ms),
            time(role.longest_wait_ms),
            percent(role.cpus_percent),
            role.stopped.to_string(),
            role.never_started.to_string(),
            percent(role.share_percent),
        ]);
    }
    table::text(&rows)
}

/// Returns the cells for the jobs with a name.
fn cells(name: String, waits: &Waits) -> Vec<String> {
    let (mean, longest) = (time(waits.mean_wait_ms), time(waits.longest_wait_ms));
    vec![name, waits.jobs.to_string(), mean, longest, format!("{:.1}", waits.slowdown)]
}

fn by_size(outcome: &Outcome) -> String {
    let mut rows = table::new(&["size", "jobs", "mean wait", "longest wait", "slowdown"]);
    for (size, waits) in &outcome.sizes {
        rows.add_row(cells(size.name().to_owned(), waits));
    }
    table::text(&rows)
}

/// Returns `None` if the trace does not have several accounts.
fn by_account(outcome: &Outcome) -> Option<String> {
    let mut rows =
        table::new(&["account", "jobs", "mean wait", "longest wait", "slowdown", "share", "role"]);
    let mut count = 0;
    for (role, of_role) in &outcome.roles {
        for (account, share) in &of_role.account_percents {
            let waits =
                outcome.waits(|it| it.role == *role && it.account.as_ref() == Some(account));
            let mut row = cells(account.clone(), &waits);
            row.extend([percent(*share), role.to_string()]);
            rows.add_row(row);
            count += 1;
        }
    }
    (count > 1).then(|| table::text(&rows))
}

/// Returns all results.
fn table_of(outcome: &Outcome) -> String {
    let (used, lost) = (percent(outcome.used_percent), percent(outcome.lost_percent));
    let sums =
        format!("{used} of the cpus did useful work. Stopped tasks lost {lost} of all work.");
    let parts = [Some(by_role(outcome)), by_account(outcome), Some(by_size(outcome)), Some(sums)];
    parts.into_iter().flatten().collect::<Vec<_>>().join("\n\n")
}

fn shown(before: &Outcome, after: Option<&Outcome>) -> String {
    match after {
        None => table_of(before),
        Some(after) => format!(
            "Without the changes:\n{}\n\nWith the changes:\n{}",
            table_of(before),
            table_of(after)
        ),
    }
}

/// Returns a trace of the tasks that the master remembers.
async fn remembered(master: &MasterFlag) -> Result<Vec<Record>> {
    let client = Client::new(master).await?;
    client.settled().await?;
    let agents = client.agents().await?;
    let tasks = client.tasks(None, true).await?;
    let operator = Operator::new(&client).await?;
    // Users who may not see them simulate their tasks without quotas and weights.
    let quotas = operator.ask("GET_QUOTA").await.unwrap_or_default();
    let weights = operator.ask("GET_WEIGHTS").await.unwrap_or_default();
    let mut records = simulation::recorded(&agents, &tasks, unix_ms());
    let roles = quotas_of(&quotas).chain(weights_of(&weights));
    records.extend(roles.map(Record::Role));
    if !records.iter().any(|record| matches!(record, Record::Tasks(_))) {
        bail!(
            "the master remembers no tasks: name a file with a trace, see `tepui simulate --help`"
        );
    }
    output::note(
        "Note: tasks that still wait are missing, and so are ended ones that the master has forgotten. It remembers 1,000 of each \
         framework, unless its --max-completed-tasks-per-framework says otherwise.",
    );
    Ok(records)
}

/// Returns the quotas in an answer of the operator API.
fn quotas_of(answer: &Value) -> impl Iterator<Item = RoleRecord> {
    let configs = answer["status"]["configs"].as_array();
    configs.into_iter().flatten().filter_map(|config| {
        let amounts = |field: &str| {
            let all = config[field].as_object().into_iter().flatten();
            let all = all.map(|(name, amount)| format!("{name}:{}", amount["value"]));
            let all: Vec<String> = all.collect();
            (!all.is_empty()).then(|| all.join(";"))
        };
        Some(RoleRecord {
            role: Role::new(config["role"].as_str()?).ok()?,
            guarantee: amounts("guarantees"),
            limit: amounts("limits"),
            ..RoleRecord::default()
        })
    })
}

/// Returns the weights in an answer of the operator API.
fn weights_of(answer: &Value) -> impl Iterator<Item = RoleRecord> {
    let infos = answer["weight_infos"].as_array();
    infos.into_iter().flatten().filter_map(|info| {
        Some(RoleRecord {
            role: Role::new(info["role"].as_str()?).ok()?,
            weight: info["weight"].as_f64(),
            ..RoleRecord::default()
        })
    })
}

impl Args {
    /// Returns the records with the changes that the options describe.
    fn changed(&self, records: &[Record]) -> Result<Vec<Record>> {
        let (mut names, mut seen) = (Vec::<&str>::new(), SortedSet::new());
        for record in records {
            if let Record::Agent(agent) = record
                && seen.insert(&agent.agent)
            {
                names.push(&agent.agent);
            }
        }
        if self.remove_agents > 0 && self.remove_agents >= names.len() {
            bail!("--remove-agents={}: there are only {} agents", self.remove_agents, names.len());
        }
        let removed = names.split_off(names.len() - self.remove_agents);
        let removed = removed.into_iter().collect::<SortedSet<_>>();
        let weights = self.weights.iter().map(|(role, weight)| RoleRecord {
            role: role.clone(),
            weight: Some(*weight),
            ..RoleRecord::default()
        });
        let guarantees = self.guarantees.iter().map(|(role, amounts)| RoleRecord {
            role: role.clone(),
            guarantee: Some(amounts.clone()),
            ..RoleRecord::default()
        });
        let limits = self.limits.iter().map(|(role, amounts)| RoleRecord {
            role: role.clone(),
            limit: Some(amounts.clone()),
            ..RoleRecord::default()
        });
        let roles: Vec<RoleRecord> = weights.chain(guarantees).chain(limits).collect();
        let kept = records.iter().filter(|record| match record {
            Record::Agent(agent) => !removed.contains(agent.agent.as_str()),
            Record::Tasks(_) | Record::Role(_) => true,
        });
        let kept = kept.cloned().map(|record| match record {
            Record::Role(before) => Record::Role(overridden(before, &roles)),
            other => other,
        });
        let first = records.iter().find_map(|record| match record {
            Record::Agent(agent) if agent.resources.is_some() => Some(agent),
            _ => None,
        });
        let added = first.into_iter().flat_map(|first| {
            (1..=self.add_agents).map(|number| {
                Record::Agent(AgentRecord {
                    agent: format!("added-{number}"),
                    hostname: None,
                    ..first.clone()
                })
            })
        });
        let kept: Vec<Record> = kept.collect();
        let roles = roles.into_iter().map(Record::Role);
        Ok(roles.chain(added).chain(kept).collect())
    }
}

/// Returns a change of a role in the trace, without what the options decide.
fn overridden(mut record: RoleRecord, roles: &[RoleRecord]) -> RoleRecord {
    for role in roles.iter().filter(|role| role.role == record.role) {
        record.weight = record.weight.filter(|_| role.weight.is_none());
        record.guarantee = record.guarantee.filter(|_| role.guarantee.is_none());
        record.limit = record.limit.filter(|_| role.limit.is_none());
    }
    record
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Wrapped {
        #[command(flatten)]
        args: Args,
    }

    fn longest_wait(options: &[&str]) -> u64 {
        let trace = r#"
            {"agent": "n1", "resources": "cpus:1"}
            {"agent": "n2", "resources": "cpus:1"}
            {"agent": "n3", "resources": "cpus:1"}
            {"agent": "n4", "resources": "cpus:1"}
            {"role": "a", "weight": 1}
            {"tasks": 12, "need": "cpus:1", "runs": 10, "role": "a", "framework": "x"}
            {"tasks": 12, "need": "cpus:1", "runs": 10, "role": "b"}"#;
        let args = Wrapped::parse_from([&["simulate"], options].concat()).args;
        let changed = args.changed(&simulation::parse(trace).unwrap()).unwrap();
        let outcome = simulation::simulate(&changed).unwrap();
        outcome.roles[&Role::new("a").unwrap()].longest_wait_ms / 1_000
    }

    #[test]
    fn quotas_and_weights_of_the_cluster_are_part_of_the_trace() {
        let quotas = json!({"status": {"configs": [
            {"role": "a", "guarantees": {"cpus": {"value": 2.0}, "mem": {"value": 64.0}}, "limits": {}},
        ]}});
        let weights = json!({"weight_infos": [{"role": "b", "weight": 2.5}]});
        let records = quotas_of(&quotas).chain(weights_of(&weights));
        let records: Vec<Record> = records.map(Record::Role).collect();
        let text = simulation::text(&records).unwrap();
        assert_eq!(simulation::parse(&text).unwrap(), records);
        assert!(text.contains("cpus:2.0;mem:64.0") && text.contains("2.5"), "{text}");
    }

    #[test]
    fn options_change_the_outcome() {
        assert_eq!(longest_wait(&[]), 50);
        assert_eq!(longest_wait(&["--remove-agents=2"]), 110);
        assert_eq!(longest_wait(&["--add-agents=4"]), 20);
        assert_eq!(longest_wait(&["--weight=a=100"]), 30);
        assert_eq!(longest_wait(&["--limit=a=cpus:1"]), 110);
        for wrong in
            ["--weight=a", "--weight=a=0", "--limit=a=many", "--limit=a=cpu:1", "--limit=a=gpu:0"]
        {
            assert!(Wrapped::try_parse_from(["simulate", wrong]).is_err(), "{wrong}");
        }
    }
}
