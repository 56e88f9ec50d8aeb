//! `tepui jobs submit` and `run`: submits jobs to the queue.

use std::num::NonZero;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Result, bail};
use jobs::ids::{JobId, Target};
use jobs::protocol::{Apps, Submit, TaskFormat};
use jobs::spec::{After, Array, Indices, Spec};
use sdk::uploads::Content;

use super::client::{Client, JobsFlag};
use super::user::user_or_default;
use super::{file, output as streams, show};
use crate::commands::script;
use crate::job_files::JobFiles;
use crate::output::OutputError;
use crate::task_flags::{TaskFlags, check_format};
use crate::{commands, flags, output};

/// Submits a job to the queue, and prints its number.
///
/// Files with a relative path are copied from this machine. Agents fetch URLs and absolute paths
/// themselves.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui jobs submit -- sleep 60
  tepui jobs submit --cpus=2 --mem=1024 --retries=3 --timeout=10mins 'make && make test'
  tepui jobs submit --array=1-1000 'crunch part-$TEPUI_JOB_INDEX'
  tepui jobs submit --key=prepare ./prepare
  tepui jobs submit --timeout=1h30m < script.sh
  tepui jobs submit --file=crunch.py --file=https://here/data.csv python3 crunch.py data.csv
  tepui jobs submit --after=prepare --after=17:any ./crunch
  tepui jobs submit --nodes=4 --cpus=8 ./train      # on four machines at the same time
  tepui jobs submit --from=flow.json       # many at once, all of them or none
")]
pub(super) struct Args {
    #[command(flatten)]
    job: JobFlags,
    /// File with a job or a list of jobs, in JSON or YAML. All of them are submitted, or none
    #[arg(long, value_name = "FILE", conflicts_with = "command")]
    from: Option<PathBuf>,
    /// Print the numbers of the jobs as JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    jobs: JobsFlag,
    /// Command to run: a line for `sh -c`, or a program and its arguments [default: the script on standard
    /// input, or else the program of the image]
    #[arg(trailing_var_arg = true, value_name = "COMMAND")]
    command: Vec<String>,
}

/// Submits a job to the queue, prints its output while it runs, and exits with its exit code.
#[derive(Debug, clap::Args)]
pub(super) struct RunArgs {
    #[command(flatten)]
    job: JobFlags,
    #[command(flatten)]
    jobs: JobsFlag,
    /// Command to run: a line for `sh -c`, or a program and its arguments [default: the script on standard
    /// input, or else the program of the image]
    #[arg(trailing_var_arg = true, value_name = "COMMAND")]
    command: Vec<String>,
}

/// The options of a job.
#[derive(Debug, clap::Args)]
#[command(mut_arg("cpus", |arg| arg.default_value("1")))]
#[command(mut_arg("mem", |arg| arg.default_value("32")))]
#[command(mut_arg("per_agent", |arg| arg.visible_alias("ntasks-per-node")))]
#[command(mut_arg("run_as", |arg| {
    arg.help("Operating system user to run as [default: the user of its application, or else you]")
}))]
struct JobFlags {
    #[command(flatten)]
    task: TaskFlags,
    /// Take all CPUs of a run from one NUMA node. Only on agents that isolate `cgroups/cpuset`
    #[arg(long)]
    numa: bool,
    /// Name to show in lists [default: the beginning of the command]
    #[arg(long)]
    name: Option<String>,
    /// Unique name that other jobs can depend on
    #[arg(long)]
    key: Option<String>,
    /// Application that the job belongs to
    #[arg(long, default_value = "default")]
    app: String,
    /// User whose share of the cluster the job uses [default: you]
    #[arg(long, env = "USER")]
    user: Option<String>,
    /// Priority among the jobs of the user, from -20 (first) to 19 (last)
    #[arg(long, default_value = "0", allow_negative_numbers = true)]
    priority: i8,
    /// Tag to find the job by. Repeatable
    #[arg(long = "tag")]
    tags: Vec<String>,
    /// Run the command once for each index, which it finds in TEPUI_JOB_INDEX: 1-1000, 1-7:2 or 1,3,5, and
    /// 1-1000%8 for at most eight at a time
    #[arg(long, value_name = "INDICES", value_parser = flags::value::<Indices>)]
    array: Option<Indices>,
    /// Run the command on this number of machines at the same time, once on each, or --per-agent times. It finds its
    /// number, from 0, in TEPUI_JOB_INDEX, and all hostnames in TEPUI_JOB_HOSTS
    #[arg(long, short = 'N', value_name = "COUNT", conflicts_with = "array")]
    nodes: Option<NonZero<u32>>,
    /// Number or key of a job that has to succeed first. JOB:failure requires that it fails, JOB:any only that it
    /// ends. Repeatable
    #[arg(long, value_name = "JOB", value_parser = flags::value::<After>)]
    after: Vec<After>,
    /// Maximum number of retries after a failure
    #[arg(long, default_value = "0")]
    retries: u32,
    /// Pause before the first retry. It doubles with each retry
    #[arg(long, value_name = "DURATION", default_value = "1secs", value_parser = flags::duration)]
    retry_wait: Duration,
    /// Time limit for each attempt [default: none]
    #[arg(long, value_name = "DURATION", value_parser = flags::duration)]
    timeout: Option<Duration>,
    /// Do not repeat an attempt that is lost with its agent
    #[arg(long)]
    at_most_once: bool,
}

impl Args {
    /// Returns the job that the options describe.
    #[cfg(test)]
    pub(super) fn spec(&self) -> Result<Spec> {
        Ok(self.job.spec(&self.command)?.0)
    }
}

pub(super) fn run(args: &Args) -> Result<ExitCode> {
    let (specs, upload) = match &args.from {
        Some(path) => (file::read(path)?, None),
        None => {
            let (spec, upload) = args.job.spec(&args.command)?;
            (vec![spec], upload)
        }
    };
    commands::alone(async {
        let client = Client::new(&args.jobs).await?;
        let ids = submit(&client, specs, upload).await?;
        match args.json {
            true => output::json(&ids)?,
            false => ids
                .iter()
                .try_for_each(|id| output::line(&id.to_string()))?,
        }
        Ok(ExitCode::SUCCESS)
    })
}

pub(super) fn run_and_wait(args: &RunArgs) -> Result<ExitCode> {
    let (spec, upload) = args.job.spec(&args.command)?;
    let single = spec.array.is_none();
    commands::alone(async {
        let client = Client::new(&args.jobs).await?;
        let ids = submit(&client, vec![spec], upload).await?;
        let Some(job) = ids.first().copied() else {
            bail!("the queue did not accept the job");
        };
        let target = Target { job, index: None };
        // A closed stdout ends the command. With other errors, it waits for the end of the job.
        let print = async |path: &str, write: fn(&[u8]) -> Result<()>| {
            let printed = match single {
                true => streams::follow(&client, target, path, write).await,
                false => streams::follow_array(&client, target, path, write).await,
            };
            match printed {
                Err(error) if error.is::<OutputError>() && path == sdk::STDOUT => Err(error),
                Err(error) if error.is::<OutputError>() => Ok(Ok(())),
                printed => Ok(printed),
            }
        };
        let (out, err) = tokio::try_join!(
            print(sdk::STDOUT, output::bytes),
            print(sdk::STDERR, output::error_bytes)
        )?;
        out.and(err)?;
        let ended = show::ended(&client, target).await?;
        show::say_why(&ended);
        Ok(show::code_of(&ended))
    })
}

async fn submit(
    client: &Client,
    mut jobs: Vec<Spec>,
    upload: Option<Content>,
) -> Result<Vec<JobId>> {
    let format = jobs.iter().map(|job| job.task.format()).max();
    check_format(format.unwrap_or(1), client.ask(TaskFormat {})).await?;
    if let Some(content) = &upload {
        crate::desk::upload(client, content, <[_]>::first).await?;
    }
    if let Some(user) = client.submitter().await {
        let apps = client.ask(Apps {}).await?;
        let said = |app: &str| apps.iter().any(|it| it.id == app && it.run_as.is_some());
        let nobodys = |job: &&mut Spec| job.task.run_as.is_none() && !said(&job.app);
        for job in jobs.iter_mut().filter(nobodys) {
            job.task.run_as = Some(user.clone());
        }
    }
    Ok(client.ask(Submit { jobs }).await?)
}

impl JobFlags {
    /// Returns the job, and the upload that it needs.
    fn spec(&self, words: &[String]) -> Result<(Spec, Option<Content>)> {
        let mut task = self.task.spec()?;
        let command = script::job_command(&self.task, words)?;
        let files = JobFiles::of(&self.task, &command)?;
        let of_command = || Spec::new(command.clone()).title();
        let title = script::title(&command).or_else(|| files.changes_command().then(of_command));
        task.env.extend(files.variable());
        task.timeout = self.timeout;
        if self.numa {
            let cpus = self.task.cpus.as_f64().ceil();
            task.constraints
                .push(format!("numa_cpus:AT_LEAST:{cpus}").parse()?);
        }
        let together = self.nodes.map(|nodes| {
            let each = self.task.per_agent().map_or(1, NonZero::get);
            let runs = nodes.get().saturating_mul(each);
            (
                nodes.get(),
                Array {
                    first: 0,
                    last: runs - 1,
                },
            )
        });
        let indices = self.array.as_ref();
        let mut spec = Spec {
            key: self.key.clone(),
            name: self.name.clone().or(title),
            app: self.app.clone(),
            user: user_or_default(self.user.as_deref()),
            task,
            priority: self.priority,
            tags: self.tags.clone(),
            array: indices
                .map(|indices| indices.array)
                .or(together.map(|(_, array)| array)),
            nodes: together.map_or(0, |(nodes, _)| nodes),
            parts: indices.map_or_else(Vec::new, |indices| indices.parts.clone()),
            at_once: indices.map_or(0, |indices| indices.at_once),
            after: self.after.clone(),
            at_most_once: self.at_most_once,
            ..Spec::new(files.unpacked_by(command))
        };
        spec.files = files.uris;
        spec.retries.most = self.retries;
        spec.retries.first = self.retry_wait;
        spec.validate()?;
        Ok((spec, files.upload))
    }
}
