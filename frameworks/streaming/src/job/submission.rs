//! Submits a job and waits for its end.

use std::process::ExitCode;
use std::sync::mpsc;
use std::thread;

use anyhow::{Context as _, bail};
use jiff::Timestamp;
use sdk::SecurityFiles;
use types::{FrameworkInfo, Resources};

use super::committing::{TEMPORARY, commit};
use super::options::Options;
use super::scheduling::{Launch, Outcome, Scheduler};
use super::spec::number;
use super::steps::Steps;
use super::{JobId, Plan, Shipment, Shuffle, Spec, Split, file_thread, settings, splits};
use crate::files::{Conf, FileError, Location, Sites};
use crate::{log, print};

/// Default memory of a task.
const MEMORY_MIB: u64 = 1024;
const CPUS: f64 = 1.0;
/// Default maximum of attempts for a task.
const ATTEMPTS_MAX: u32 = 4;

/// Runs a job with the arguments after the jar. `program` is the command line that starts this
/// program on agents.
pub(crate) fn run(words: &[String], program: Vec<String>) -> ExitCode {
    match submit(words, program) {
        Ok(code) => code,
        Err(error) => {
            log::error(format_args!("{error:#}"));
            print::error_line("Streaming Command Failed!");
            ExitCode::FAILURE
        }
    }
}

fn submit(words: &[String], program: Vec<String>) -> anyhow::Result<ExitCode> {
    let options = Options::parse(words, Conf::of_machine()?)?;
    for warning in settings::check(&options.conf)? {
        log::warn(warning);
    }
    let spec = Spec::new(&options)?;
    let sites = Sites::new(options.conf.clone());
    let output = options
        .output
        .as_deref()
        .context("-output is missing: set the directory for the results")?;
    let output = sites.qualified(output)?;
    if output.find().with_context(|| format!("could not access {}", output.uri))?.is_some() {
        bail!("Output directory {} already exists", output.uri);
    }
    let files = splits::find(&options, &sites)?;
    log::job(format_args!("Total input files to process : {}", files.len()));
    let splits = splits::cut(&options, spec.input, &files)?;
    log::job(format_args!("number of splits:{}", splits.len()));
    let security = SecurityFiles::from_env().load()?;
    let shuffle = match options.conf.get("tepui.shuffle") {
        Some("agents") => Shuffle::Agents,
        Some("shared") => Shuffle::Shared,
        Some(other) => bail!("tepui.shuffle={other} is invalid: use `agents` or `shared`"),
        None if security.is_none() => Shuffle::Agents,
        None => Shuffle::Shared,
    };
    let id = JobId::new(Timestamp::now().as_millisecond().cast_unsigned(), std::process::id());
    let staging = output.child(TEMPORARY).child(&id.to_string());
    let plan = Plan {
        id,
        shipments: ship(&options, &sites, &staging).inspect_err(|_| clear(&output))?,
        maps: splits.len(),
        inputs: options.inputs.clone(),
        output: output.uri.to_string(),
        shuffle,
        spec,
    };
    let text = serde_json::to_vec(&plan)?;
    let written = staging.child(Plan::FILE).write(&text[..]);
    written
        .with_context(|| format!("could not write into {}", output.uri))
        .inspect_err(|_| clear(&output))?;
    log::job(format_args!("Running job: {id}"));
    let (result, outcome) =
        schedule(&options, &plan, splits, &staging, program).inspect_err(|_| clear(&output))?;
    let committed = result.map_err(anyhow::Error::new).and_then(|code| {
        if code.is_success() {
            commit(&output, &staging, &outcome)?;
        }
        Ok(code)
    });
    let counters = outcome.counters;
    match committed {
        Ok(sdk::ExitCode::SUCCESS) => {
            log::job(format_args!("Job {id} completed successfully"));
            log::job(counters);
            log::streaming(format_args!("Output directory: {}", output.uri));
            Ok(ExitCode::SUCCESS)
        }
        Ok(code) => {
            clear(&output);
            log::error(format_args!("Job {id} was interrupted"));
            Ok(ExitCode::from(code.0))
        }
        Err(error) => {
            clear(&output);
            log::job(format_args!("Job {id} failed with state FAILED due to: {error:#}"));
            log::job(counters);
            bail!("Job not successful!")
        }
    }
}

/// Copies local files to the staging directory, from which tasks fetch them.
fn ship(options: &Options, sites: &Sites, staging: &Location) -> anyhow::Result<Vec<Shipment>> {
    let mut shipments = Vec::new();
    for (number, file) in options.shipped.iter().enumerate() {
        let local = file.path.strip_prefix("file://");
        let local = local.or((!file.path.contains("://")).then_some(&file.path));
        let Some(local) = local else {
            let location = sites.qualified(&file.path)?;
            location.status().with_context(|| format!("could not ship {}", file.path))?;
            shipments.push(Shipment::new(file, location.uri.to_string()));
            continue;
        };
        let opened =
            std::fs::File::open(local).with_context(|| format!("could not ship {local}"))?;
        if opened.metadata()?.is_dir() {
            bail!(
                "could not ship {local}: it is a directory. Pack it into an archive and use -archives"
            );
        }
        let name = local.rsplit('/').next().unwrap_or(&file.name);
        let to = staging.child(Plan::FILES).child(&number.to_string()).child(name);
        to.write(opened).with_context(|| format!("could not write {}", to.uri))?;
        shipments.push(Shipment::new(file, to.uri.to_string()));
    }
    Ok(shipments)
}

/// Runs all tasks of the job.
fn schedule(
    options: &Options,
    plan: &Plan,
    splits: Vec<Split>,
    staging: &Location,
    program: Vec<String>,
) -> anyhow::Result<(sdk::Result, Outcome)> {
    let conf = &options.conf;
    let attempts = ["map", "reduce"].map(|kind| {
        let attempts = number(conf, &format!("mapreduce.{kind}.maxattempts"), ATTEMPTS_MAX);
        attempts.map(|attempts| attempts.max(1))
    });
    let [maps, reduces] = attempts;
    let steps = Steps::new(splits, plan.spec.reduces, [maps?, reduces?]);
    let program = match program.is_empty() {
        true => vec![std::env::current_exe()?.display().to_string()],
        false => program,
    };
    let launch = Launch {
        id: plan.id,
        program: program.into_iter().chain(["task".to_owned()]).collect(),
        variable: conf.inherited(),
        staging: staging.uri.to_string(),
        needs: [needs(conf, "map")?, needs(conf, "reduce")?],
    };
    let (files, requests) = mpsc::channel();
    let (tell, told) = mpsc::channel();
    let scheduler = Scheduler::new(steps, launch, files, tell);
    let name = conf.get("mapreduce.job.name").unwrap_or("streamjob");
    let info = FrameworkInfo {
        checkpoint: false, // tasks are short: after the loss of an agent, they run again at once
        ..FrameworkInfo::new(format!("{name} ({})", plan.id))
    };
    let master = conf.get("tepui.master").map(str::to_owned);
    let sdk_options = sdk::Options::default().master_or_env(master);
    let staging = staging.clone();
    let ran = libproc::run_alone(async move {
        let beside = |_: &libproc::Node, remote: sdk::Remote<Scheduler>| {
            thread::spawn(move || file_thread::run(&staging, &requests, &remote));
        };
        Ok(sdk::run_beside(scheduler, info, sdk_options, beside).await)
    });
    Ok((ran?, told.try_recv().unwrap_or_default()))
}

/// Returns the resources of maps or reduces.
fn needs(conf: &Conf, kind: &str) -> anyhow::Result<Resources> {
    let memory_mib = number(conf, &format!("mapreduce.{kind}.memory.mb"), MEMORY_MIB)?;
    let cpus = number(conf, &format!("mapreduce.{kind}.cpu.vcores"), CPUS)?;
    if !(0.01..=100_000.0).contains(&cpus) || memory_mib == 0 {
        bail!("the resources of a {kind} are invalid: {cpus} CPUs and {memory_mib} MiB of memory");
    }
    Ok(Resources::new().cpus(cpus).mem_mib(memory_mib))
}

/// Removes the output directory of a failed job, so that the job can be repeated. This job created
/// it.
fn clear(output: &Location) {
    match output.remove() {
        Ok(()) | Err(FileError::Missing) => {}
        Err(error) => log::warn(format_args!("could not remove {}: {error}", output.uri)),
    }
}
