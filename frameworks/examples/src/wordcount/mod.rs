//! Counts words on a cluster: map tasks count pieces of files, reduce tasks add up the results.
//!
//! ```text
//! files ── split at line ends ──▶ map-0 … map-M ── partitions ──▶ reduce-0 … reduce-R ──▶ part-0 … part-R
//! ```
//!
//! Tasks run this program with `--step` and a file that describes their work. Input and results are stored in a
//! directory, so all agents need a shared file system, and the program at the same path. The result is compared
//! with a count in this process.

mod job;
mod report;
mod split;
mod step;
mod words;

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Instant;

use anyhow::Context as _;
use clap::Parser;
use sdk::prelude::{FrameworkInfo, Resources, Role};
use tempfile::TempDir;

use self::job::Job;
use self::report::Report;
use self::split::{Input, split};
use self::step::{Step, WorkDir};
use crate::progress::Progress;
use crate::texts;

/// Maximum number of map tasks, and of reduce tasks. Each map writes one file per reduce.
const STEPS_MAX: i64 = 1_000;

/// Count the words in text files on a cluster.
#[derive(Debug, Clone, Parser)]
#[command(name = "wordcount", version)]
pub struct Args {
    /// Files and directories to count. Default: sample texts that are part of the program
    pub inputs: Vec<PathBuf>,
    /// Maximum number of map tasks
    #[arg(long, short, default_value_t = 8, value_parser = clap::value_parser!(u32).range(1..=STEPS_MAX))]
    pub maps: u32,
    /// Number of reduce tasks
    #[arg(long, short, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=STEPS_MAX))]
    pub reduces: u32,
    /// Number of most frequent words to print
    #[arg(long, default_value_t = 20)]
    pub top: usize,
    /// Directory for intermediate files and results. Must be empty or new [default: a temporary
    /// directory].
    #[arg(long)]
    pub out: Option<PathBuf>,
    /// Keep the temporary directory, or the intermediate files in `--out`.
    #[arg(long)]
    pub keep: bool,
    /// Print the result as JSON.
    #[arg(long)]
    pub json: bool,
    /// Hide progress messages.
    #[arg(long, short)]
    pub quiet: bool,
    /// Role of the framework.
    #[arg(long, default_value = "*")]
    pub role: Role,
    /// Address of the master: ip:port, host:port or master@ip:port [default: TEPUI_MASTER,
    /// MESOS_MASTER or 127.0.0.1:5050].
    #[arg(long)]
    pub master: Option<String>,
    /// Use the HTTP v1 API of the master instead of actor messages.
    #[arg(long)]
    pub http: bool,
    /// Security of the cluster. `None`: read from the environment.
    #[arg(skip)]
    pub security: Option<sdk::Security>,
    /// Run a single step. Used by tasks.
    #[arg(long, hide = true)]
    pub step: Option<PathBuf>,
    /// Command line of this program before `--step`, for programs that contain this example. If
    /// empty, the path of the running executable.
    #[arg(skip)]
    pub program: Vec<String>,
}

/// Runs the example in its own async runtime. In a task, runs a single step.
///
/// The exit code is 1 if the result differs from a count in this process.
///
/// # Errors
/// Fails if the input is empty, there is no master, or a step fails too often.
pub fn main(args: Args) -> anyhow::Result<ExitCode> {
    if let Some(step) = &args.step {
        Step::run_file(step)?;
        return Ok(ExitCode::SUCCESS);
    }
    let began = Instant::now();
    let guard = WorkDirGuard::new(&args)?;
    let inputs = inputs(&args, &guard.work)?;
    let steps = plan(&args, &inputs, &guard.work)?;
    let code = count_on_cluster(&args, &steps, &guard.work)?;
    if code != sdk::ExitCode::SUCCESS {
        return Ok(ExitCode::from(code.0));
    }
    let files: Vec<_> = inputs.into_iter().map(|input| input.file).collect();
    let elapsed = began.elapsed();
    let report = Report::new(&guard.work, &steps, &files, args.top, elapsed)?;
    if args.json {
        println!("{}", serde_json::to_string_pretty(&report)?)
    } else {
        print!("{report}")
    }
    guard.leave(&args)?;
    Ok(ExitCode::from(u8::from(!report.equal)))
}

/// The work directory. `temporary` deletes it when dropped.
struct WorkDirGuard {
    work: WorkDir,
    temporary: Option<TempDir>,
}

impl WorkDirGuard {
    fn new(args: &Args) -> anyhow::Result<WorkDirGuard> {
        let (path, temporary) = match &args.out {
            Some(out) => {
                fs::create_dir_all(out)
                    .with_context(|| format!("could not create {}", out.display()))?;
                let empty = fs::read_dir(out).is_ok_and(|mut entries| entries.next().is_none());
                anyhow::ensure!(empty, "{} is not an empty directory", out.display());
                (out.clone(), None)
            }
            None => {
                let temporary = tempfile::Builder::new().prefix("wordcount-").tempdir();
                let temporary = temporary.context("could not create a temporary directory")?;
                (temporary.path().to_owned(), Some(temporary))
            }
        };
        let work = WorkDir(path.canonicalize().context("could not resolve the work directory")?);
        work.prepare().context("could not prepare the work directory")?;
        Ok(WorkDirGuard { work, temporary })
    }

    fn leave(self, args: &Args) -> anyhow::Result<()> {
        match self.temporary {
            Some(temporary) if args.keep => {
                let path = temporary.keep();
                eprintln!("kept {}", path.display());
            }
            None if !args.keep => {
                self.work.clear().context("could not delete the intermediate files")?
            }
            Some(_) | None => {}
        }
        Ok(())
    }
}

/// Returns the files to count, as sorted absolute paths.
fn inputs(args: &Args, work: &WorkDir) -> anyhow::Result<Vec<Input>> {
    let bundled = work.0.join("texts");
    let named = if args.inputs.is_empty() {
        texts::unpack(&bundled).context("could not unpack the texts")?;
        std::slice::from_ref(&bundled)
    } else {
        &args.inputs
    };
    let mut inputs = Vec::new();
    for path in named {
        let found = find(path, &mut inputs);
        found.with_context(|| format!("could not read {}", path.display()))?;
    }
    let size: u64 = inputs.iter().map(|input| input.size).sum();
    anyhow::ensure!(size > 0, "the input is empty: name files that contain text");
    Ok(inputs)
}

/// Adds a file, or all files in a directory. Symbolic links in directories are not followed.
fn find(path: &Path, inputs: &mut Vec<Input>) -> std::io::Result<()> {
    let path = path.canonicalize()?;
    let metadata = fs::metadata(&path)?;
    if !metadata.is_dir() {
        inputs.push(Input { file: path, size: metadata.len() });
        return Ok(());
    }
    let mut entries = fs::read_dir(&path)?.collect::<Result<Vec<_>, _>>()?;
    entries.sort_by_key(|entry| entry.file_name());
    for entry in entries {
        let kind = entry.file_type()?;
        if kind.is_dir() || kind.is_file() {
            find(&entry.path(), inputs)?;
        }
    }
    Ok(())
}

/// Plans all steps, and writes their descriptions to the work directory.
fn plan(args: &Args, inputs: &[Input], work: &WorkDir) -> anyhow::Result<Vec<Step>> {
    let shares = split(inputs, args.maps, |path| File::open(path)).context("could not cut")?;
    let (maps, reduces) = (shares.len() as u32, args.reduces);
    let map = |(number, pieces)| Step::Map { number, pieces, reduces };
    let reduce = |number| Step::Reduce { number, maps };
    let steps: Vec<_> = (0..).zip(shares).map(map).chain((0..reduces).map(reduce)).collect();
    steps.iter().try_for_each(|step| step.save(work))?;
    Ok(steps)
}

fn count_on_cluster(args: &Args, steps: &[Step], work: &WorkDir) -> anyhow::Result<sdk::ExitCode> {
    let program = if args.program.is_empty() {
        let program = std::env::current_exe().context("could not find this program")?;
        vec![program.display().to_string()]
    } else {
        args.program.clone()
    };
    let need = Resources::new().cpus(0.1).mem_mib(32);
    let progress = if args.quiet { Progress::Silent } else { Progress::new(steps.len() as u64) };
    let job = Job::new(program, work.clone(), need, steps, progress);
    let options = crate::options(args.master.clone(), args.security.clone(), args.http);
    let info = FrameworkInfo::new("wordcount").role(args.role.clone());
    sdk::run_with(job, info, options).context("could not count")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steps_give_the_same_result_as_a_single_count() {
        let args = Args::parse_from(["wordcount", "--maps", "5", "--reduces", "2"]);
        let guard = WorkDirGuard::new(&args).unwrap();
        let inputs = inputs(&args, &guard.work).unwrap();
        let steps = plan(&args, &inputs, &guard.work).unwrap();
        assert_eq!(steps.len(), 7);
        steps.iter().for_each(|step| step.run(&guard.work).unwrap());
        let files: Vec<_> = inputs.into_iter().map(|input| input.file).collect();
        let elapsed = std::time::Duration::ZERO;
        let report = Report::new(&guard.work, &steps, &files, 3, elapsed).unwrap();
        assert!(report.equal && report.words > 100_000);
        assert_eq!(report.top[0].word, "the");
        let wrong = &files[1..];
        assert!(!Report::new(&guard.work, &steps, wrong, 3, elapsed).unwrap().equal);
    }

    #[test]
    fn non_empty_output_directories_are_rejected() {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join("mine"), "precious").unwrap();
        let out = directory.path().to_str().unwrap();
        assert!(WorkDirGuard::new(&Args::parse_from(["wordcount", "--out", out])).is_err());
    }

    #[test]
    fn results_remain_in_the_output_directory() {
        let directory = tempfile::tempdir().unwrap();
        let out = directory.path().join("out");
        let args = Args::parse_from(["wordcount", "--out", out.to_str().unwrap()]);
        let guard = WorkDirGuard::new(&args).unwrap();
        fs::write(guard.work.part(0), "the\t1\n").unwrap();
        guard.leave(&args).unwrap();
        let left: Vec<_> =
            fs::read_dir(&out).unwrap().map(|entry| entry.unwrap().file_name()).collect();
        assert_eq!(left, ["part-0"]);
    }
}
