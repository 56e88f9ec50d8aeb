//! Measures the main message patterns on a single thread. Only depends on the core of `libproc`, so
//! that it builds quickly.
//!
//! Without arguments, it prints one line per pattern. `quick-bench PATTERN COUNT` repeats one pattern
//! and prints nothing: `.ci/instructions` counts the instructions of such runs.

mod asks;
mod lives;
mod report;
mod tells;

use std::error::Error;
use std::process::ExitCode;

use libproc::prelude::*;

type Outcome<T = ()> = Result<T, Box<dyn Error>>;

/// Names and descriptions of the patterns whose time is measured.
const TIMED: [(&str, &str); 7] = [
    ("one-way", "message from one process to another"),
    ("ping-pong", "round trip between two processes"),
    ("big", "round trip among 100 processes"),
    ("ask", "request from a process"),
    ("ask-async", "request from an async handler"),
    ("ask-task", "request from a task outside"),
    ("fork-join", "start and end of a process"),
];
/// Name and description of the pattern whose memory is measured.
const IDLE: (&str, &str) = ("idle", "process with a name and a link");

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let outcome = match &args[..] {
        [] => libproc::run_main(report::print()),
        [pattern, count] => libproc::run_main(repeat(pattern, count)),
        _ => Err(usage()),
    };
    if let Err(error) = outcome {
        eprintln!("{error}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

fn usage() -> Box<dyn Error> {
    let patterns = TIMED.map(|(name, _)| name).join(", ");
    let idle = IDLE.0;
    format!("usage: quick-bench [PATTERN COUNT]\npatterns: {patterns}, {idle}; COUNT is at least 1")
        .into()
}

async fn repeat(pattern: &str, count: &str) -> Outcome {
    let count = count.parse().ok().filter(|count| *count > 0);
    let count = count.ok_or_else(usage)?;
    let node = start_node().await?;
    play(&node, pattern, count).await?;
    // Without a shutdown, so that the processes are still on the heap when its size is read.
    std::process::exit(0)
}

async fn start_node() -> Outcome<Node> {
    Ok(Node::builder().workers(1).bind("127.0.0.1:0").await?)
}

/// Runs `count` operations of a pattern.
async fn play(node: &Node, pattern: &str, count: u64) -> Outcome {
    match pattern {
        "one-way" => tells::one_way(node, count).await,
        "ping-pong" => tells::ping_pong(node, count).await,
        "big" => tells::big(node, count).await,
        "ask" => asks::deferred(node, count).await,
        "ask-async" => asks::awaited(node, count).await,
        "ask-task" => asks::from_task(node, count).await,
        "fork-join" => lives::fork_join(node, count).await,
        "idle" => lives::idle(node, count).await,
        _ => Err(usage()),
    }
}

/// Sends `message`, and waits until its receiver has stopped without an error.
async fn until_stopped<P: Accepts<M>, M: Wire>(node: &Node, to: &Pid<P>, message: M) -> Outcome {
    let exit = node.exit_of(to);
    node.tell(to, message);
    match exit.await {
        ExitReason::Stopped => Ok(()),
        reason => Err(format!("{to} has failed: {reason:?}").into()),
    }
}
