//! `tepui cp`: copies files to and from tasks.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt as _;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Result, bail};
use api::master::TaskSummary;
use types::TaskState;

use crate::client::{Client, MasterFlag};
use crate::commands::exec::agent_of;
use crate::commands::kill::{
    began, find_all, full_name, has_name, is_called, newest_running, remove_namesakes,
};
use crate::{copying, ids};

/// Copies files and directories to and from a task. The task may have ended.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui cp hello:result.csv .                # from the task to this directory
  tepui cp hello:out/plots plots             # a directory with all in it
  tepui cp hello:out/. plots                 # what is in the directory
  tepui cp model.bin hello:data/model.bin    # and to the task
  tepui cp hello:stdout - | grep error       # - is standard output, or input

The task of an entity has the name PROGRAM/KIND/KEY/NAME.

Paths in a task begin at its sandbox, or with / at the root of its container. Destinations are chosen as by
`docker cp`. Links in directories are copied as links.")]
pub(crate) struct Args {
    /// Source: PATH here, or TASK:PATH in a task
    #[arg(value_name = "FROM")]
    from: OsString,
    /// Destination: PATH here, or TASK:PATH in a task
    #[arg(value_name = "TO")]
    to: OsString,
    /// Framework id, or its beginning. Needed if several frameworks have such a task
    #[arg(long, value_name = "FRAMEWORK")]
    framework: Option<String>,
    #[command(flatten)]
    master: MasterFlag,
}

impl Args {
    /// Returns the options that name the master and the framework.
    pub(super) fn scope(&self) -> (&MasterFlag, Option<&str>) {
        (&self.master, self.framework.as_deref())
    }

    /// Returns the task and the path in it, if that path begins at the sandbox.
    pub(super) fn path_in_sandbox(&self) -> Option<(String, PathBuf)> {
        [&self.from, &self.to].into_iter().find_map(|text| match end(text) {
            End::Task(task, path) => {
                Some((task, PathBuf::from(path))).filter(|it| it.1.is_relative())
            }
            End::Here(_) => None,
        })
    }

    /// Returns the task, the path in it, and the destination, if the copy leads to this machine.
    pub(super) fn download(&self) -> Option<(String, PathBuf, PathBuf)> {
        let (End::Task(task, from), End::Here(to)) = (end(&self.from), end(&self.to)) else {
            return None;
        };
        Some((task, from.into(), to))
    }

    /// Returns the same command for the tasks of a framework. `None`: of all.
    pub(super) fn in_framework(self, framework: Option<String>) -> Args {
        Args { framework, ..self }
    }

    /// Returns the same command with another destination.
    pub(super) fn with_destination(self, to: PathBuf) -> Args {
        Args { to: to.into(), ..self }
    }

    /// Returns the same command for other tasks. `task`: returns the new name of a task, or `None` to keep it.
    pub(super) fn with_tasks(mut self, task: impl Fn(&str) -> Option<String>) -> Args {
        for text in [&mut self.from, &mut self.to] {
            if let End::Task(name, path) = end(text)
                && let Some(name) = task(&name)
            {
                *text = format!("{name}:").into();
                text.push(path);
            }
        }
        self
    }
}

/// Source or destination of a copy.
#[derive(Debug, Clone, PartialEq, Eq)]
enum End {
    Here(PathBuf),
    Task(String, OsString),
}

impl End {
    /// Splits the text again after the longest of these ids or names. Those of cron contain colons, and those of
    /// programs slashes.
    fn know(&mut self, ids: &[&str]) {
        let text = match self {
            End::Task(task, path) => [task.as_bytes(), b":", path.as_bytes()].concat(),
            End::Here(path) => path.as_os_str().as_bytes().to_vec(),
        };
        let rest = |id: &str| text.strip_prefix(id.as_bytes())?.strip_prefix(b":");
        if let Some(id) = ids.iter().filter(|id| rest(id).is_some()).max_by_key(|id| id.len()) {
            let path = rest(id).unwrap_or_default();
            *self = End::Task((*id).to_owned(), OsStr::from_bytes(path).to_owned());
        }
    }
}

/// Parses a source or destination. With a slash before its first colon it is a path here.
fn end(text: &OsStr) -> End {
    let mut parts = text.as_bytes().splitn(2, |byte| *byte == b':');
    let task = parts.next().and_then(|task| std::str::from_utf8(task).ok());
    match (task, parts.next()) {
        (Some(task), Some(path)) if !task.is_empty() && !task.contains('/') => {
            End::Task(task.to_owned(), OsStr::from_bytes(path).to_owned())
        }
        _ => End::Here(text.into()),
    }
}

/// Returns whether a text has the form `PROGRAM/KIND/KEY:PATH`.
fn may_name_entity(text: &OsStr) -> bool {
    let text = text.to_string_lossy();
    !text.starts_with(['.', '/']) && text.splitn(3, '/').nth(2).is_some_and(|it| it.contains(':'))
}

/// Finds the task in the source or the destination. Names with slashes only count if no other task is named, so that
/// a local path can still contain colons.
fn resolve(ends: [&mut End; 2], ids: &[&str], names: &[&str]) {
    match ends {
        [end @ End::Task(..), _] | [_, end @ End::Task(..)] => end.know(ids),
        [from, to] => {
            from.know(names);
            if matches!(from, End::Here(_)) {
                to.know(names);
            }
        }
    }
}

/// Copies the files.
///
/// # Errors
/// Fails if the master or the agent does not answer, or a file cannot be read or written.
pub(crate) fn run(args: &Args) -> Result<ExitCode> {
    copy(args, Targets::Newest)
}

/// Which of several running tasks with the same name get a copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Targets {
    Newest,
    All,
}

/// Like [`run`], with a choice among the instances of a service.
pub(super) fn copy(args: &Args, targets: Targets) -> Result<ExitCode> {
    let (mut from, mut to) = (end(&args.from), end(&args.to));
    match (&from, &to) {
        (End::Task(..), End::Here(_)) | (End::Here(_), End::Task(..)) => {}
        (End::Here(_), End::Here(_))
            if [&args.from, &args.to].iter().any(|it| may_name_entity(it)) => {}
        (End::Here(_), End::Here(_)) => bail!(
            "neither path is in a task: write TASK:PATH for a \
         file of a task"
        ),
        (End::Task(..), End::Task(..)) => {
            bail!("cannot copy between two tasks directly: copy to this machine first")
        }
    }
    super::alone(async {
        let client = Client::new(&args.master).await?;
        let mut tasks = find_all(&client, args.framework.as_deref(), true).await?;
        let ids: Vec<&str> = tasks.iter().map(|one| one.task.task_id.as_str()).collect();
        let names = tasks.iter().flat_map(|one| [&*one.task.name, full_name(&one.task)]);
        resolve([&mut from, &mut to], &ids, &Vec::from_iter(names));
        let ((End::Task(task, _), _) | (_, End::Task(task, _))) = (&from, &to) else {
            bail!("neither path is in a task: write TASK:PATH, with a task from `tepui ps --all`")
        };
        remove_namesakes(&client, task, &mut tasks).await?;
        let is_running = |one: &&TaskSummary| one.task.state == TaskState::Running;
        let mut found = match (&from, targets) {
            (End::Here(path), Targets::All) if path != "-" => {
                tasks.iter().filter(|one| is_called(&one.task, task)).filter(is_running).collect()
            }
            _ => Vec::new(),
        };
        if found.is_empty() {
            // Several tasks can have had this name.
            let by_id = |_| ids::find("task", task, &tasks, |one| one.task.task_id.as_str());
            let of_entity =
                tasks.iter().filter(|one| task.contains('/') && has_name(&one.task, task));
            let last = |error| of_entity.max_by_key(|one| began(one)).ok_or(error);
            found.push(newest_running(task, &tasks).or_else(by_id).or_else(last)?);
        }
        for one in found {
            let (agent, task) = (agent_of(one)?.upid().address(), &one.task);
            let sandbox = client.sandbox(agent, task.framework_id.clone(), task.task_id.clone());
            match (&from, &to) {
                (End::Task(_, path), End::Here(to)) => {
                    copying::download(&sandbox, path.as_bytes(), to).await?;
                }
                (End::Here(from), End::Task(_, path)) => {
                    copying::upload(&sandbox, from, path.as_bytes()).await?;
                }
                _ => unreachable!("refused above"),
            }
        }
        Ok(ExitCode::SUCCESS)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn colon_after_slash_belongs_to_file_name() {
        let task = |task: &str, path: &[u8]| End::Task(task.into(), OsStr::from_bytes(path).into());
        for (text, expected) in [
            (&b"hello:out/f"[..], task("hello", b"out/f")),
            (b"hello:/f", task("hello", b"/f")),
            (b"hello:caf\xe9", task("hello", b"caf\xe9")),
            (b"hello:", task("hello", b"")),
            (b"./a:b", End::Here("./a:b".into())),
            (b":b", End::Here(":b".into())),
            (b"f", End::Here("f".into())),
        ] {
            assert_eq!(end(OsStr::from_bytes(text)), expected);
        }
    }

    #[test]
    fn entity_names_a_task_unless_the_other_path_does() {
        let resolved = |texts: [&str; 2]| {
            let mut ends = texts.map(|text| end(text.as_ref()));
            resolve(ends.each_mut(), &["web"], &["p/k/a", "p/k/a/run", "p/k/a:1"]);
            ends
        };
        let (task, here) =
            (|it: &str| End::Task(it.into(), "f".into()), |it: &str| End::Here(it.into()));
        assert_eq!(resolved(["p/k/a:f", "."]), [task("p/k/a"), here(".")]);
        assert_eq!(resolved(["p/k/a:1:f", "."]), [task("p/k/a:1"), here(".")]);
        assert_eq!(resolved(["f", "p/k/a/run:f"]), [here("f"), task("p/k/a/run")]);
        assert_eq!(resolved(["p/k/a:f", "web:f"]), [here("p/k/a:f"), task("web")]);
    }

    #[test]
    fn task_id_can_contain_colons() {
        let mut from = end("ct:17:0:report::out/f".as_ref());
        from.know(&["ct:17:0:report:", "ct"]);
        assert_eq!(from, End::Task("ct:17:0:report:".into(), "out/f".into()));
    }
}
