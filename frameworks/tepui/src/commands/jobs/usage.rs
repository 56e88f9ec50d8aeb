//! `tepui jobs usage`: the resources that users and roles have held.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Result, bail};
use api::master::{FrameworkState, GetRoleUsage};
use jobs::protocol::GetUsage;
use jobs::queue::{Queue, USAGE_DAYS, Usage, Used};
use libproc::env::unix_ms;
use sdk::server::{LABEL, Served as _};
use serde_json::json;
use small_code::{SortIndirect as _, SortedMap};

use super::client::{Client, JobsFlag};
use crate::schedulers::SchedulerFlag as _;
use crate::{commands, exit, flags, output, table};

/// Shows the resources that the jobs of each user or role have held, multiplied by their time.
///
/// The amounts are those that the jobs have requested. Running jobs count until now.
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// Time to look back, up to 400 days. It is extended to the beginning of a day in UTC
    #[arg(long, value_name = "DURATION", default_value = "30days", value_parser = flags::duration)]
    since: Duration,
    /// What to sum by
    #[arg(long, value_enum, default_value = "user")]
    by: By,
    /// Sum over all queues of the master, and over all other tasks in roles that have rules (see `tepui admin rules`)
    #[arg(long)]
    all: bool,
    /// Print JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    jobs: JobsFlag,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum By {
    User,
    Role,
}

pub(super) fn run(args: &Args) -> Result<ExitCode> {
    if args.since > Duration::from_secs(USAGE_DAYS * 86_400) {
        let why = format!("queues keep the usage of {USAGE_DAYS} days: choose a shorter --since");
        return Err(exit::error(exit::USAGE, why));
    }
    let since_ms = unix_ms().saturating_sub(args.since.as_millis() as u64);
    commands::alone(async {
        let (queues, mut usage) = match args.all {
            true => Box::pin(all_sources(&args.jobs, since_ms)).await?,
            false => (vec![Client::new(&args.jobs).await?], Vec::new()),
        };
        for queue in queues {
            usage.extend(queue.ask(GetUsage { since_ms }).await?);
        }
        let sums = summed(usage, args.by);
        let field = if args.by == By::User { "user" } else { "role" };
        if args.json {
            let rows = sums.iter().map(|(name, used)| {
                let mut row = json!(used);
                row[field] = json!(name);
                row
            });
            output::json(&rows.collect::<Vec<_>>())?;
        } else {
            output::line(&listed(&sums, field))?;
        }
        Ok(ExitCode::SUCCESS)
    })
}

/// Returns the queues of the master, and the usage of the other tasks.
///
/// # Errors
/// Fails if it has neither, or a queue is not connected: the sums would be too low.
async fn all_sources(flag: &JobsFlag, since_ms: u64) -> Result<(Vec<Client>, Vec<Usage>)> {
    let cluster = crate::client::Client::new(flag.master()).await?;
    cluster.settled().await?;
    let mut queues = Vec::new();
    for framework in cluster.frameworks().await? {
        let info = &framework.info;
        if info.labels.get(LABEL) != Some(Queue::ID) || framework.state == FrameworkState::Completed
        {
            continue;
        }
        let Some(queue) = cluster.scheduler_of::<Queue>(&framework).await? else {
            let role = info.roles.first().cloned().unwrap_or_default();
            bail!(
                "the queue `{}` of the role {role} is not connected: start it, or ask each queue without --all",
                info.name
            );
        };
        queues.push(Client::from(queue));
    }
    let others = match cluster.ask(GetRoleUsage { since_ms }).await {
        Err(error) if error.is_unsupported() => Vec::new(),
        others => others?,
    };
    if queues.is_empty() && others.is_empty() {
        bail!("the master has no queue of jobs: start one with `tepui jobs start`");
    }
    Ok((queues, others))
}

/// Returns the sums of each user or role, those with the most CPU hours first.
fn summed(usage: Vec<Usage>, by: By) -> Vec<(String, Used)> {
    let mut sums: SortedMap<String, Used> = SortedMap::new();
    for one in usage {
        let name = match by {
            By::User => one.user,
            By::Role => one.role.to_string(),
        };
        *sums.entry(name).or_default() += one.used;
    }
    let mut sums: Vec<_> = sums.into_iter().collect();
    sums.sort_indirect_by(|(_, a), (_, b)| b.cpu_hours.total_cmp(&a.cpu_hours));
    sums
}

fn listed(sums: &[(String, Used)], field: &str) -> String {
    let first = field.to_uppercase();
    let mut table = table::new(&[&first, "ATTEMPTS", "CPU HOURS", "GB HOURS", "GPU HOURS"]);
    for (name, used) in sums {
        let hours = [used.cpu_hours, used.mem_gib_hours, used.gpu_hours];
        let mut row = vec![name.as_str().into(), used.attempts.to_string().into()];
        row.extend(hours.map(|hours| comfy_table::Cell::from(format!("{hours:.2}"))));
        table.add_row(row);
    }
    table::text(&table)
}
