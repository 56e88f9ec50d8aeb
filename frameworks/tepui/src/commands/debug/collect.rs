//! What a support bundle contains: output of commands, and pages of nodes.

use std::io::{self, Read};
use std::path::PathBuf;
use std::process::{Command, ExitStatus, Stdio};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use os::executable;
use serde_json::Value as Json;

use super::redact::{REMOVED, Redactor};

/// Maximum time for a command.
const COMMAND: Duration = Duration::from_secs(20);
/// Interval at which to check whether a command has ended.
const LOOK: Duration = Duration::from_millis(10);

/// How to clean the output of a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Content {
    /// Removes known secrets.
    Text,
    /// Also removes messages that may contain the environment of tasks.
    Log,
    /// A JSON list of tasks. Keeps only [`TASK_FIELDS`].
    Tasks,
}

/// A command whose output belongs into the bundle.
#[derive(Debug, Clone)]
pub(super) struct Item {
    pub(super) path: String,
    pub(super) about: &'static str,
    pub(super) words: Vec<String>,
    pub(super) content: Content,
}

/// Fields of tasks that contain no text from users except for names.
const TASK_FIELDS: [&str; 12] = [
    "agent",
    "agent_id",
    "exit_code",
    "framework_id",
    "hostname",
    "id",
    "name",
    "reason",
    "resources",
    "signal",
    "state",
    "statuses",
];

/// Commands of other programs. Missing ones are noted in the bundle.
const SYSTEM: [(&str, &str, &str); 10] = [
    ("machine/kernel.txt", "kernel and architecture", "uname -a"),
    ("machine/distribution.txt", "distribution", "cat /etc/os-release"),
    (
        "machine/processors.txt",
        "processors and load",
        "cat /proc/loadavg /proc/pressure/cpu /proc/pressure/memory /proc/pressure/io",
    ),
    ("machine/memory.txt", "memory", "cat /proc/meminfo"),
    ("machine/disks.txt", "free disk space", "df -h"),
    ("machine/files.txt", "free inodes", "df -i"),
    ("machine/time.txt", "time of this machine", "date --utc +%FT%T.%NZ"),
    ("machine/clock.txt", "synchronization of the clock", "timedatectl"),
    ("machine/addresses.txt", "network addresses", "ip address"),
    ("machine/names.txt", "host names", "cat /etc/hosts"),
];

/// Commands of this program that ask the cluster or check this machine.
const OWN: [(&str, &str, &str); 7] = [
    ("version.txt", "version of tepui", "--version"),
    ("check.txt", "problems found by `tepui check`", "check"),
    ("cluster/status.json", "masters and resources", "status --json"),
    ("cluster/agents.json", "agents", "agents --json"),
    ("cluster/frameworks.json", "frameworks", "frameworks --all --json"),
    ("cluster/tasks.json", "tasks, without their commands and output", "ps --all --json"),
    ("cluster/log.json", "replicas of the masters' log", "log status --json"),
];

/// Returns all commands except those for logs. `log` is the address of a master with a replicated
/// log.
pub(super) fn items(log: Option<&str>) -> Vec<Item> {
    let words = |line: &str| line.split(' ').map(str::to_owned).collect::<Vec<_>>();
    let system = SYSTEM.iter().map(|(path, about, line)| Item {
        path: (*path).to_owned(),
        about,
        words: words(line),
        content: Content::Text,
    });
    let program = executable().display().to_string();
    let own = OWN.iter().filter_map(|(path, about, line)| {
        let mut line = [vec![program.clone()], words(line)].concat();
        if path.ends_with("log.json") {
            line.push(format!("--replica={}", log?));
        }
        let content = match path.ends_with("tasks.json") {
            true => Content::Tasks,
            false => Content::Text,
        };
        Some(Item { path: (*path).to_owned(), about, words: line, content })
    });
    own.chain(system).collect()
}

/// Returns the commands for the logs of units, and of the daemons that write to `files`.
pub(super) fn logs(units: &[String], files: &[PathBuf], lines: u32) -> Vec<Item> {
    let journal = units.iter().map(|unit| Item {
        path: format!("logs/{unit}.log"),
        about: "end of the unit's log, without debug messages",
        words: ["journalctl", "--no-pager", "-o", "short-iso", "-u", unit]
            .map(str::to_owned)
            .into_iter()
            .chain([format!("--lines={lines}")])
            .collect(),
        content: Content::Log,
    });
    let file = files.iter().map(|file| {
        let name = file.file_name().unwrap_or_default().to_string_lossy();
        Item {
            path: format!("logs/{name}"),
            about: "end of a log file, without debug messages",
            words: vec!["tail".to_owned(), format!("--lines={lines}"), file.display().to_string()],
            content: Content::Log,
        }
    });
    journal.chain(file).collect()
}

/// The cleaned output of a command.
#[derive(Debug, Default)]
pub(super) struct Output {
    pub(super) text: String,
    /// Standard error, and why the command failed. Empty if all is well.
    pub(super) errors: String,
}

/// Runs all commands at once. Returns their output in the same order.
///
/// `variables` configure the commands of this program.
pub(super) fn outputs(
    items: &[Item],
    variables: &[(&'static str, String)],
    redactor: &Redactor,
) -> Vec<Output> {
    thread::scope(|scope| {
        let start = |item| scope.spawn(move || output(item, variables, redactor));
        let running: Vec<_> = items.iter().map(start).collect();
        let ended = running.into_iter().map(|running| running.join());
        ended.map(Result::unwrap_or_default).collect()
    })
}

fn output(item: &Item, variables: &[(&'static str, String)], redactor: &Redactor) -> Output {
    let program = item.words[0].rsplit('/').next().unwrap_or_default();
    let (status, stdout, stderr) = match run(&item.words, variables) {
        Ok(output) => output,
        Err(error) => {
            return Output {
                text: String::new(),
                errors: format!("could not run {program}: {error}\n"),
            };
        }
    };
    let text = match item.content {
        Content::Text => redactor.text(&stdout),
        Content::Log => redactor.log(&stdout),
        Content::Tasks => tasks(&stdout).unwrap_or_default(),
    };
    let mut errors = redactor.log(&stderr);
    match status {
        None => errors += &format!("{program} was stopped after {} s\n", COMMAND.as_secs()),
        Some(status) if !status.success() => errors += &format!("{program}: {status}\n"),
        Some(_) => {}
    }
    Output { text, errors }
}

/// Runs a command to its end, or for a limited time. Returns its standard output and error.
fn run(
    words: &[String],
    variables: &[(&'static str, String)],
) -> io::Result<(Option<ExitStatus>, String, String)> {
    let mut command = Command::new(&words[0]);
    command.args(&words[1..]).envs(variables.iter().cloned());
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn()?;
    let (stdout, stderr) = (reader(child.stdout.take()), reader(child.stderr.take()));
    let until = Instant::now() + COMMAND;
    let status = loop {
        match child.try_wait()? {
            None if Instant::now() < until => thread::sleep(LOOK),
            None => {
                child.kill()?;
                child.wait()?;
                break None;
            }
            ended => break ended,
        }
    };
    let text = |reader: JoinHandle<String>| reader.join().unwrap_or_default();
    Ok((status, text(stdout), text(stderr)))
}

/// Reads a pipe, so that a program with much output does not wait.
fn reader(pipe: Option<impl Read + Send + 'static>) -> JoinHandle<String> {
    thread::spawn(move || {
        let mut bytes = Vec::new();
        if let Some(mut pipe) = pipe {
            let _ = pipe.read_to_end(&mut bytes); // what was read until then is of use
        }
        String::from_utf8_lossy(&bytes).into_owned()
    })
}

/// Keeps only fields of tasks that contain no text from users except for names.
fn tasks(text: &str) -> Result<String> {
    let mut tasks: Vec<Json> = serde_json::from_str(text).context("expected a list")?;
    for task in tasks.iter_mut().filter_map(Json::as_object_mut) {
        task.retain(|name, value| {
            let is_harmless = TASK_FIELDS.contains(&name.as_str());
            if !is_harmless && value.is_string() {
                *value = REMOVED.into();
            }
            is_harmless || value.is_string()
        });
    }
    Ok(serde_json::to_string_pretty(&tasks)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_of_users_are_removed_from_tasks() {
        let text = r#"[{"id": "a", "state": "TASK_FAILED", "name": "echo", "why": "SECRET",
            "labels": {"a": "SECRET"}, "reason": null}]"#;
        let shown = tasks(text).unwrap();
        assert!(!shown.contains("SECRET"), "{shown}");
        assert!(shown.contains("TASK_FAILED"), "{shown}");
    }
}
