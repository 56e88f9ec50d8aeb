//! Compares the rates of a deployed program's commands and steps with that of `tepui jobs`, on one cluster.
#![allow(unreachable_pub, reason = "`pub` serves a method over HTTP")]

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use durable::HttpClient;
use durable::prelude::*;
use durable::tasks::{Exit, Task};
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use crate::Result;

/// Variable that makes this executable the deployed program.
pub(crate) const HOST: &str = "DURABLE_BENCH_TASKS";
const NAME: &str = "bench-tasks";
const ROUNDS: u32 = 3;
/// Numbers of the commands and of the steps in a round, of the waiting tasks, and of those that one entity starts.
const COMMANDS: u32 = 2000;
const STEPS: u32 = 10_000;
const WAITING: u32 = 100_000;
const EACH: u32 = 10;
/// Time for which writes are counted while tasks wait.
const WATCHED: Duration = Duration::from_secs(70);
/// Maximum number of such periods. In the first ones, workers end and stored replies expire.
const PERIODS_MAX: u32 = 15;

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Work {
    Commands,
    Steps,
    /// Commands that fit no agent.
    Waiting,
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Batch {
    succeeded: u32,
}

#[entity]
impl Batch {
    pub fn start(&self, cx: &Cx<Self>, work: Work) {
        let command =
            Task::argv(["true"]).mem_mib(32).cpus(if work == Work::Waiting { 1e6 } else { 1.0 });
        for _ in 0..EACH {
            match work {
                Work::Steps => _ = cx.me().compute().then(cx.me().computed()),
                Work::Commands | Work::Waiting => {
                    _ = cx.run(command.clone()).then(cx.me().exited())
                }
            }
        }
    }

    pub fn succeeded(&self) -> u32 {
        self.succeeded
    }

    #[step(cpus = 1, concurrency = 8)]
    async fn compute() -> durable::Result<bool> {
        Ok(true)
    }

    fn computed(&mut self, #[reply] has_succeeded: bool) {
        self.succeeded += u32::from(has_succeeded);
    }

    fn exited(&mut self, #[reply] exit: Exit) {
        self.computed(exit.is_success());
    }
}

pub(crate) fn app() -> App {
    App::new(NAME).entity::<Batch>()
}

fn output(tepui: &Path, line: &str) -> Result<String> {
    let done = Command::new(tepui).args(line.split(' ')).output()?;
    match done.status.success() {
        true => Ok(String::from_utf8(done.stdout)?),
        false => Err(format!("tepui {line}: {}", String::from_utf8_lossy(&done.stderr)).into()),
    }
}

/// Returns how many tasks or steps have succeeded per second. Waiting ones are only started.
async fn rate(client: &HttpClient, round: u32, work: Work, count: u32) -> Result<f64> {
    let (began, batches) = (Instant::now(), 0..count / EACH);
    let batch = |number| client.get::<Batch>(format!("{work:?}-{round}-{number}"));
    let starts =
        stream::iter(batches.clone()).map(|number| batch(number).start(work).into_future());
    starts.buffer_unordered(32).try_collect::<()>().await?;
    for number in batches.filter(|_| work != Work::Waiting) {
        while batch(number).succeeded().await? < EACH {
            if began.elapsed() > Duration::from_secs(600) {
                return Err(format!("{work:?} have not all succeeded after ten minutes").into());
            }
            sleep(Duration::from_millis(50)).await;
        }
    }
    Ok(f64::from(count) / began.elapsed().as_secs_f64())
}

/// Returns the bytes that the replicas on this machine have written to disk.
fn written_by_replicas() -> Result<u64> {
    let written = |path: &Path| {
        let variables =
            String::from_utf8_lossy(&std::fs::read(path.join("environ")).ok()?).into_owned();
        variables.contains(&format!("MARATHON_APP_ID=/{NAME}/store\0")).then_some(())?;
        let counters = std::fs::read_to_string(path.join("io")).ok()?;
        counters.lines().find_map(|line| line.strip_prefix("write_bytes: ")?.parse::<u64>().ok())
    };
    let counts =
        std::fs::read_dir("/proc")?.flatten().filter_map(|process| written(&process.path()));
    Ok(counts.reduce(|sum, bytes| sum + bytes).ok_or("no replica runs on this machine")?)
}

pub(crate) async fn run(tepui: &Path) -> Result {
    let (own, address) =
        (std::env::current_exe()?, std::net::TcpListener::bind("127.0.0.1:0")?.local_addr()?);
    output(
        tepui,
        &format!(
            "actors deploy {} --name={NAME} --tasks --mem=1024 --env={HOST}=1 -p {address}",
            own.display()
        ),
    )?;
    let client = HttpClient::new(format!("http://{address}"));
    println!("per second: jobs, commands (times jobs), steps (times jobs)");
    for round in 0..ROUNDS {
        let began = Instant::now();
        let job = output(tepui, &format!("jobs submit --json --array=1-{COMMANDS} -- true"))?;
        output(tepui, &format!("jobs wait {}", job.replace(|it: char| !it.is_ascii_digit(), "")))?;
        let jobs = f64::from(COMMANDS) / began.elapsed().as_secs_f64();
        let commands = rate(&client, round, Work::Commands, COMMANDS).await?;
        let steps = rate(&client, round, Work::Steps, STEPS).await?;
        println!(
            "{jobs:.0}, {commands:.0} ({:.2}), {steps:.0} ({:.1})",
            commands / jobs,
            steps / jobs
        );
    }
    let started = rate(&client, 0, Work::Waiting, WAITING).await?;
    println!("{WAITING} waiting tasks: {started:.0} added per second");
    for _ in 0..PERIODS_MAX {
        let before = written_by_replicas()?;
        sleep(WATCHED).await;
        let bytes = written_by_replicas()? - before;
        println!("{bytes} bytes written in {WATCHED:?}");
        if bytes == 0 {
            break;
        }
    }
    output(tepui, &format!("actors remove {NAME} --delete-data")).map(drop)
}
