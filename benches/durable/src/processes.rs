//! Counts the instructions of messages to the same process, written with `#[actor]` and with `process!`.

use std::process::Command;

use durable::libproc::{self, prelude::*};

use crate::Result;

/// Each pattern runs with this number of messages and with twice as many. The difference excludes the start.
const COUNT: u64 = 20_000;

struct WithMethods(u64);

#[libproc::actor]
impl WithMethods {
    fn add(&mut self, by: u64) {
        self.0 += by;
    }

    fn total(&mut self) -> u64 {
        self.0
    }
}

struct WithMacro(u64);

process! { protocol Counting for WithMacro {
    fn Add(&mut self, by: u64) { self.0 += by }
    fn Total(&mut self) -> u64 { self.0 }
} }

pub(crate) fn send(written: &str, pattern: &str, count: u64) -> Result {
    Ok(libproc::run_alone(async {
        let node = Node::bind("127.0.0.1:0").await?;
        let (actor, process) =
            (node.spawn("actor", WithMethods(0)), node.spawn("process", WithMacro(0)));
        match (written, pattern) {
            ("#[actor]", "tell") => (0..count).for_each(|by| node.at(&actor).add(by).tell()),
            ("#[actor]", _) => {
                for _ in 0..count {
                    node.at(&actor).total().await?;
                }
            }
            (_, "tell") => (0..count).for_each(|by| node.tell(&process, Add { by })),
            _ => {
                for _ in 0..count {
                    node.ask(&process, Total {}).await?;
                }
            }
        }
        // Both have handled all messages when they answer.
        node.at(&actor).total().await?;
        node.ask(&process, Total {}).await?;
        Ok(())
    })?)
}

fn counted(written: &str, pattern: &str, count: u64) -> Result<u64> {
    let output = tempfile::NamedTempFile::new()?;
    let mut valgrind = Command::new("valgrind");
    valgrind.args(["--quiet", "--tool=callgrind"]);
    valgrind.arg(format!("--callgrind-out-file={}", output.path().display()));
    valgrind.arg(std::env::current_exe()?).args([written, pattern, &count.to_string()]);
    let status = valgrind.status().map_err(|error| format!("cannot run valgrind: {error}"))?;
    let profile = std::fs::read_to_string(output.path())?;
    let summary = profile.lines().find_map(|line| line.strip_prefix("summary: "));
    Ok(summary.filter(|_| status.success()).ok_or("valgrind has failed")?.trim().parse()?)
}

pub(crate) fn instructions() -> Result {
    println!("instructions of\tprocess!\t#[actor]");
    for pattern in ["tell", "ask"] {
        let each = |written| -> Result<u64> {
            Ok((counted(written, pattern, 2 * COUNT)? - counted(written, pattern, COUNT)?) / COUNT)
        };
        println!("{pattern}\t{}\t{}", each("process!")?, each("#[actor]")?);
    }
    Ok(())
}
