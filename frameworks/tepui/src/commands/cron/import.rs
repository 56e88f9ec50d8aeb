//! `tepui cron import`: takes over a crontab file.

use std::io::{IsTerminal as _, Read as _};
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context as _, Result, bail};
use cron::import::{BadLine, Options, read};
use cron::protocol::{AddUploaded, Upload};
use cron::schedule::zone_of_machine;
use cron::spec::Spec;
use cron::timetable::Existing;

use super::client::{Client, CronFlag};
use crate::{commands, output};

/// Size of the jobs in a message, in bytes: a quarter of what fits.
const PART_BYTES: usize = 4 << 20;
/// Maximum size of a crontab, in bytes. Bounds the memory that a wrong file takes.
const FILE_BYTES_MAX: u64 = 256 << 20;

/// Adds the jobs of a crontab file, all of them or none.
///
/// Each line becomes a job, named for its program, with the variables above it. All lines are checked first: if one is
/// invalid, nothing is added. Commands start in an empty directory, not in the home directory of their user.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  crontab -l | tepui cron import
  tepui cron import --dry-run backups.crontab        # shows the jobs, and adds nothing
  tepui cron import --system --prefix=web1- /etc/crontab
  tepui cron import --replace backups.crontab        # after a change of the file
")]
pub(super) struct Args {
    /// Crontab file [default: standard input]
    #[arg(value_name = "FILE")]
    file: Option<PathBuf>,
    /// Read the user of each job before its command, as in /etc/crontab and /etc/cron.d
    #[arg(long)]
    system: bool,
    /// Time zone of the schedules, unless the file sets CRON_TZ [default: that of this machine]
    #[arg(long)]
    zone: Option<String>,
    /// Beginning of all job names
    #[arg(long, default_value = "", hide_default_value = true)]
    prefix: String,
    /// Change the jobs that exist already
    #[arg(long)]
    replace: bool,
    /// Show the jobs without adding them
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    cron: CronFlag,
}

pub(super) fn run(args: &Args) -> Result<ExitCode> {
    let file = match &args.file {
        Some(path) => {
            let read = text_file::bytes(path, FILE_BYTES_MAX);
            read.with_context(|| format!("could not read {}", path.display()))?
        }
        None if std::io::stdin().is_terminal() => {
            bail!("set a FILE, or pipe a crontab: `crontab -l | tepui cron import`")
        }
        None => {
            let mut file = Vec::new();
            let read = std::io::stdin().take(FILE_BYTES_MAX + 1).read_to_end(&mut file);
            if read.context("could not read standard input")? as u64 > FILE_BYTES_MAX {
                bail!("could not read standard input: it is larger than {FILE_BYTES_MAX} bytes");
            }
            file
        }
    };
    let options = Options {
        has_users: args.system,
        zone: args.zone.clone().or_else(zone_of_machine),
        prefix: args.prefix.clone(),
    };
    let mut import = match read(&file, &options) {
        Ok(import) => import,
        Err(errors) => {
            let lines: Vec<String> = errors.iter().map(BadLine::to_string).collect();
            bail!("nothing was added:\n{}", lines.join("\n"));
        }
    };
    for note in &import.notes {
        output::note(&format!("tepui: {note}"));
    }
    if import.jobs.is_empty() {
        output::note("tepui: the crontab contains no jobs");
        return Ok(ExitCode::SUCCESS);
    }
    if args.dry_run {
        output::line(import.to_string().trim_end())?;
        return Ok(ExitCode::SUCCESS);
    }
    commands::alone(async {
        let client = Client::new(&args.cron).await?;
        let existing = match args.replace {
            true => Existing::Changes,
            false => Existing::Stays,
        };
        let submitter = client.submitter().await;
        for job in &mut import.jobs {
            job.task.run_as = job.task.run_as.take().or_else(|| submitter.clone());
        }
        let names: Vec<String> = import.jobs.iter().map(|job| job.name.clone()).collect();
        let added = add_all(&client, import.jobs, existing).await;
        added.context("nothing was added")?;
        output::line(&names.join("\n"))?;
        Ok(ExitCode::SUCCESS)
    })
}

/// Adds jobs, all of them or none.
async fn add_all(client: &Client, jobs: Vec<Spec>, existing: Existing) -> Result<()> {
    let (id, count) = (rand::random(), jobs.len() as u64);
    let mut part = Vec::new();
    let mut bytes = 0;
    for job in jobs {
        let size = serde_json::to_vec(&job)?.len();
        if bytes + size > PART_BYTES && !part.is_empty() {
            let jobs = std::mem::take(&mut part);
            client.ask(Upload { id, jobs }).await?;
            bytes = 0;
        }
        bytes += size;
        part.push(job);
    }
    client.ask(Upload { id, jobs: part }).await?;
    let add = AddUploaded { id, count, existing };
    Ok(client.ask(add).await?)
}
