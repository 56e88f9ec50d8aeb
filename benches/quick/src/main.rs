//! Measures the main message patterns on a single thread. Only depends on the core of `libproc`, so
//! that it builds quickly.
//!
//! Without arguments, it prints one line per pattern. `quick-bench PATTERN COUNT` repeats one pattern
//! and prints nothing: `.ci/instructions` counts the instructions of such runs.

mod asks;
mod lives;
mod report;

use std::error::Error;
use std::process::ExitCode;

use libproc::prelude::*;

type Outcome<T = ()> = Result<T, Box<dyn Error>>;

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let outcome = match &args[..] {
        [] => report::print(),
        [pattern, count] => repeat(pattern, count),
        _ => Err(usage()),
    };
    if let Err(error) = outcome {
        eprintln!("{error}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

fn usage() -> Box<dyn Error> {
    let patterns = message_patterns::COUNTED.map(|(name, _)| name).join(", ");
    format!(
        "usage: quick-bench [PATTERN COUNT]\npatterns: {patterns}; these with -tokio at the end; ask-async, idle. \
         COUNT is at least 1"
    )
    .into()
}

fn repeat(pattern: &str, count: &str) -> Outcome {
    let count = count.parse().ok().filter(|count| *count > 0).ok_or_else(usage)?;
    let pattern = match pattern {
        "ask" => "ask-1",
        "ask-task" => "ask-1-task",
        other => other,
    };
    if let Some(outcome) = message_patterns::repeat(pattern, count) {
        return Ok(outcome?);
    }
    libproc::run_main(async {
        let node = Node::builder().workers(1).bind("127.0.0.1:0").await?;
        match pattern {
            "ask-async" => asks::awaited(&node, count).await?,
            "idle" => lives::idle(&node, count).await?,
            _ => return Err(usage()),
        }
        // Without a shutdown, so that the processes are still on the heap when its size is read.
        std::process::exit(0)
    })
}
