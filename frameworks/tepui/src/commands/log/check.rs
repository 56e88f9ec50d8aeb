//! `tepui log check`: verifies the files of a replica, or simulates the protocol.

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context as _, Result};
use replog::store::{Damage, Directory, Finding, Key, Survey, survey};
use serde_json::{Value as Json, json};

use crate::commands::bench;
use crate::output;

/// Checks the files of a replica, and lists damaged records.
///
/// Changes nothing. Stop the replica first. Exits with 1 if acknowledged entries are lost; the
/// replica gets them back from the others when it starts.
///
/// With --hours it checks the protocol instead: it simulates logs with faults of networks and
/// disks, and verifies that no promise is broken.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui log check /var/lib/log
  tepui log check /var/lib/log --json
  tepui log check --hours=10
")]
pub(crate) struct Args {
    /// Directory of the replica
    #[arg(value_name = "DIRECTORY", required_unless_present = "hours")]
    directory: Option<PathBuf>,
    /// Hours of logs to simulate, each with another seed
    #[arg(long, value_name = "HOURS", conflicts_with = "directory", value_parser = hours)]
    hours: Option<f64>,
    /// First seed of the simulations
    #[arg(long, value_name = "SEED", default_value_t = 0, requires = "hours")]
    seed: u64,
    /// Number of simulations to run at once [default: the number of CPU cores]
    #[arg(long, value_name = "COUNT", requires = "hours",
          value_parser = clap::value_parser!(u16).range(1..=1024))]
    threads: Option<u16>,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// Runs the check.
///
/// # Errors
/// Fails if there is no log, it is in use, or it cannot be read.
pub(crate) fn run(args: &Args) -> Result<ExitCode> {
    let Some(directory) = &args.directory else {
        return simulate(args);
    };
    let shown = directory.display();
    let disk = Directory::open(directory)?;
    let survey = survey(&disk).with_context(|| format!("could not check {shown}"))?;
    match args.json {
        true => output::json(&json(&survey))?,
        false => print(&survey)?,
    }
    Ok(match survey.is_sound() {
        true => ExitCode::SUCCESS,
        false => ExitCode::FAILURE,
    })
}

/// Parses a number of hours.
fn hours(text: &str) -> Result<f64, String> {
    let hours: f64 = text.parse().map_err(|_| format!("`{text}` is not a number of hours"))?;
    match hours.is_finite() && hours > 0.0 {
        true => Ok(hours),
        false => Err("expected more than 0 hours".to_owned()),
    }
}

/// Runs simulations in `tepui-bench`, which has the simulator.
fn simulate(args: &Args) -> Result<ExitCode> {
    let hours = args.hours.unwrap_or_default();
    let mut words =
        vec!["simulate".to_owned(), format!("--hours={hours}"), format!("--seed={}", args.seed)];
    words.extend(args.threads.map(|threads| format!("--threads={threads}")));
    words.extend(args.json.then(|| "--json".to_owned()));
    bench::hand_over(words.into_iter().map(OsString::from))
}

fn print(survey: &Survey) -> Result<()> {
    for finding in &survey.findings {
        output::line(&text(finding))?;
    }
    let slots = match (survey.first_slot, survey.last_slot) {
        (Some(first), Some(last)) => format!("positions {first} to {last}"),
        _ => "no entries".to_owned(),
    };
    let verdict = match survey.is_sound() {
        true => "no data is lost",
        false => "damaged: the other replicas have to repair it",
    };
    output::line(&format!(
        "replica {} of the log {:016x}: {} records in {} segments, {slots}: {verdict}",
        survey.identity.node, survey.identity.cluster, survey.records, survey.segments
    ))
}

fn text(finding: &Finding) -> String {
    match finding {
        Finding::Damaged(damage) => damage.to_string(),
        Finding::Known(damage) => format!("{damage}: repaired or reported by later records"),
        Finding::Torn(Damage { file, bytes, .. }) => {
            let count = bytes.end - bytes.start;
            let start = bytes.start;
            format!(
                "{file}: a write of {count} bytes at {start} was interrupted; it was never \
                     acknowledged"
            )
        }
        Finding::Head(file) => format!(
            "{file}: the header is damaged; its content is known from \
         other files"
        ),
        Finding::Superblock => {
            "superblock: one of its two copies is damaged; the other one is used".to_owned()
        }
    }
}

fn json(survey: &Survey) -> Json {
    let findings = survey.findings.iter().map(|finding| {
        let (kind, damage) = match finding {
            Finding::Damaged(damage) => ("damaged", Some(damage)),
            Finding::Known(damage) => ("known", Some(damage)),
            Finding::Torn(damage) => ("torn", Some(damage)),
            Finding::Head(_) => ("head", None),
            Finding::Superblock => ("superblock", None),
        };
        let slot = damage.and_then(|damage| match damage.key {
            Some(Key::Slot(slot)) => Some(slot),
            Some(Key::Meta(_)) | None => None,
        });
        json!({
            "kind": kind,
            "file": damage.map(|damage| &damage.file),
            "offset": damage.map(|damage| damage.bytes.start),
            "bytes": damage.map(|damage| damage.bytes.end - damage.bytes.start),
            "position": slot,
            "text": text(finding),
        })
    });
    json!({
        "node": survey.identity.node,
        "log": format!("{:016x}", survey.identity.cluster),
        "records": survey.records,
        "segments": survey.segments,
        "first": survey.first_slot,
        "last": survey.last_slot,
        "sound": survey.is_sound(),
        "findings": findings.collect::<Vec<_>>(),
    })
}
