//! Reads the end of a failed task's standard error.

use std::net::SocketAddr;

use api::agent::Agenting;
use libproc::prelude::*;
use small_code::SortedMap;
use types::{AgentId, FrameworkId, Offer, Reason, Source, TaskState, TaskStatus};

use crate::framework::Framework;
use crate::process::SchedulerProcess;
use crate::sandbox::{STDERR, Sandbox};

/// Number of bytes to read.
const TAIL: u32 = 4 * 1024;
/// Maximum length of a line to show, in characters.
const LINE_MAX: usize = 200;
/// Maximum number of agents whose addresses are remembered.
const AGENTS_MAX: usize = 100_000;

/// Start of the message of a task that gives no reason but the exit status or signal of its command.
const PLAIN_END: &str = "Command ";

/// A task that ended without success.
#[derive(Debug, Clone, PartialEq)]
pub struct FailedTask {
    /// Its last update.
    pub update: TaskStatus,
    /// The last 4 KiB of its standard error. Invalid UTF-8 is replaced. `None`: the agent did not
    /// answer.
    pub stderr: Option<String>,
}

impl FailedTask {
    /// Returns the reason in one line.
    pub fn reason(&self) -> String {
        reason(&self.update)
    }

    /// Returns the reason, and the last line of its standard error if there is one.
    pub fn explanation(&self) -> String {
        match self.last_line() {
            Some(line) => format!("{}: {line}", self.reason()),
            None => self.reason(),
        }
    }

    /// Returns the last line of its standard error that is not empty, up to 200 characters. `None` also if a custom
    /// executor has reported the reason: all its tasks write to the same file.
    pub fn last_line(&self) -> Option<String> {
        last_line(self.stderr.as_deref().filter(|_| !is_from_shared_executor(&self.update))?)
    }
}

/// Returns whether an executor for several tasks has explained the end of one that has no process of its own.
fn is_from_shared_executor(update: &TaskStatus) -> bool {
    update.source == Source::Executor
        && update.executor_id.as_ref().is_some_and(|id| id.as_str() != update.task_id.as_str())
        && update.message.as_ref().is_some_and(|it| !it.is_empty() && !it.starts_with(PLAIN_END))
        && (update.exit_code, update.signal, update.reason) == (None, None, None)
}

/// Returns the last line of an output that is not empty, up to 200 characters. If the output ends with the panic of a
/// Rust program, returns its location and message instead of the advice that follows them.
pub fn last_line(output: &str) -> Option<String> {
    let output = &without_sequences(output);
    let lines = output.lines().map(str::trim);
    let line = lines.rev().find(|line| !line.is_empty())?;
    let is_advice = line.starts_with("note: ") && line.contains("RUST_BACKTRACE");
    // No advice follows a full backtrace.
    let frames = output.trim_end().rsplit_once("stack backtrace:\n").map(|(_, frames)| frames);
    let is_frame = frames.is_some_and(|frames| frames.lines().all(|it| it.starts_with(' ')));
    let panic = (is_advice || is_frame).then(|| last_panic(output)).flatten();
    let line = panic.as_deref().unwrap_or(line);
    let plain = line.chars().filter(|c| !c.is_control());
    Some(plain.take(LINE_MAX).collect())
}

/// Removes the sequences with which programs colour their output, move the cursor, or set titles and links.
fn without_sequences(output: &str) -> String {
    let mut parts = output.split('\x1b');
    let first = parts.next().unwrap_or_default();
    let rests = parts.map(|part| {
        let mut rest = part.chars();
        match rest.next() {
            Some('[') => rest.find(|c| !(' '..='?').contains(c)),
            // Without a bell, the text ends at the next sequence.
            Some(']') => rest.find(|c| matches!(c, '\x07' | '\n')),
            Some('(' | ')') => rest.next(),
            Some('\\') => None,
            _ => return part,
        };
        rest.as_str()
    });
    std::iter::once(first).chain(rests).collect()
}

/// Returns the reason of a failure, followed by the [last line](last_line) of its output.
pub fn with_last_line(reason: Option<&str>, output: Option<&str>) -> String {
    let reason = reason.unwrap_or("reason unknown");
    let line = output.and_then(last_line);
    line.map_or_else(|| reason.to_owned(), |line| format!("{reason}: {line}"))
}

/// Returns the last panic in the output of a Rust program, in one line.
fn last_panic(output: &str) -> Option<String> {
    let thread = output.rfind("thread '")?;
    let lines = output[thread..].lines().map(str::trim);
    let is_message = |line: &&str| !line.starts_with("note: ") && *line != "stack backtrace:";
    let panic = lines.take_while(is_message).collect::<Vec<_>>().join(" ");
    Some(panic[panic.find("panicked at ")?..].to_owned())
}

/// Returns the reason for a task's state in one line: why the cluster ended the task, or else how its command
/// ended.
pub fn reason(update: &TaskStatus) -> String {
    let message = update.message.as_deref().filter(|text| !text.is_empty());
    // The signal is only what the cluster ended the task with.
    let by_cluster = match (update.state, update.reason) {
        (_, Some(reason)) => reason != Reason::CommandExecutorFailed,
        (TaskState::Killed, None) => {
            let is_plain = |text: &str| text.starts_with(PLAIN_END);
            update.healthy == Some(false) || message.is_some_and(|text| !is_plain(text))
        }
        (_, None) => false,
    };
    if let Some(message) = message.filter(|_| by_cluster) {
        return message.to_owned();
    }
    if update.state == TaskState::Killed && !by_cluster {
        return "killed on request".to_owned();
    }
    let ended = match (update.exit_code, update.signal) {
        (_, Some(signal)) => Some(format!("ended by signal {signal}{}", signal_word(signal))),
        (Some(code), None) if code != 0 => Some(format!("exited with {code}{}", code_word(code))),
        (Some(_) | None, None) => None,
    };
    match (ended, message) {
        (Some(ended), _) if by_cluster => {
            let reason = update.reason.map(|reason| format!(" ({reason})"));
            format!("{ended}{}", reason.unwrap_or_default())
        }
        (Some(ended), _) => ended,
        (None, Some(message)) => message.to_owned(),
        (None, None) => match update.reason {
            Some(reason) => reason.to_string(),
            None if wants_explaining(update.state) => {
                format!("{}, for an unknown reason", update.state)
            }
            None => update.state.to_string(),
        },
    }
}

/// Returns the usual meaning of an exit code in shells.
fn code_word(code: i32) -> &'static str {
    match code {
        126 => " (the command cannot be executed)",
        127 => " (command not found)",
        129.. => signal_word(code - 128),
        _ => "",
    }
}

fn signal_word(signal: i32) -> &'static str {
    match signal {
        2 => " (interrupted)",
        6 => " (aborted)",
        9 => " (killed)",
        11 => " (segmentation fault)",
        13 => " (broken pipe)",
        15 => " (terminated)",
        _ => "",
    }
}

/// Returns whether a state is a failure that standard error can explain.
fn wants_explaining(state: TaskState) -> bool {
    state.is_terminal() && state != TaskState::Finished
}

/// Addresses of agents, from their offers.
#[derive(Debug, Default)]
pub(crate) struct Agents(SortedMap<AgentId, SocketAddr>);

impl Agents {
    pub(crate) fn offered(&mut self, offers: &[Offer]) {
        for offer in offers {
            if let Ok(address) = offer.agent_address.parse() {
                self.0.insert(offer.agent_id.clone(), address);
            }
        }
        while self.0.len() > AGENTS_MAX {
            self.0.pop_first();
        }
    }

    fn get(&self, agent_id: &AgentId) -> Option<Pid<Agenting>> {
        let upid = Upid::new(api::AGENT, *self.0.get(agent_id)?).ok()?;
        Some(Pid::assume(upid))
    }
}

impl<F: Framework + ?Sized> SchedulerProcess<F> {
    /// Reads standard error, and calls [`on_failed`](Framework::on_failed).
    pub(crate) fn explain(
        &self,
        framework_id: Option<FrameworkId>,
        update: TaskStatus,
        ctx: &mut Context<Self>,
    ) {
        if !wants_explaining(update.state) {
            return;
        }
        let agent = update.agent_id.as_ref();
        let agent = agent.and_then(|agent_id| self.agents.get(agent_id));
        let sandbox = agent.zip(framework_id).map(|(agent, framework_id)| Sandbox {
            node: ctx.node().clone(),
            agent,
            framework_id,
            task_id: update.task_id.clone(),
        });
        let read = async move {
            let tail = sandbox?.tail(STDERR, TAIL).await.ok()?;
            Some(String::from_utf8_lossy(&tail).into_owned())
        };
        ctx.defer(read, |this, stderr, ctx| {
            let failed = FailedTask { update, stderr };
            this.visit(|framework, calls| framework.on_failed(failed, calls), ctx);
        });
    }
}

#[cfg(test)]
mod tests {
    use types::{ExecutorId, TaskId};

    use super::*;

    #[test]
    fn last_line_has_no_remains_of_colours() {
        let link = "\x1b]8;;file:///a\x1b\\a.rs\x1b]8;;\x07";
        let output = format!("\x1b[1;31merror\x1b(B\x1b[m in {link}\n\x1b[0m\n");
        assert_eq!(last_line(&output).as_deref(), Some("error in a.rs"));
    }

    #[test]
    fn shared_output_explains_only_the_end_of_the_executor() {
        for (executor, source, expected) in [
            ("shared", Source::Executor, "failed"),
            ("shared", Source::Agent, "failed: line"),
            ("t", Source::Executor, "failed: line"),
        ] {
            let update = TaskStatus {
                executor_id: ExecutorId::new(executor).ok(),
                message: Some("failed".to_owned()),
                ..TaskStatus::new(TaskId::new("t").unwrap(), TaskState::Failed, source, 0)
            };
            let failed = FailedTask { update, stderr: Some("line".to_owned()) };
            assert_eq!(failed.explanation(), expected);
        }
    }

    #[test]
    fn last_line_skips_blank_lines() {
        let id = TaskId::new("t").unwrap();
        let update = TaskStatus::new(id, TaskState::Failed, Source::Executor, 0);
        let line = |stderr: &str| {
            let stderr = Some(stderr.to_owned());
            let update = update.clone();
            FailedTask { update, stderr }.last_line()
        };
        let told = line("Traceback\n  sh: 1: \u{1b}python: not found \n\n");
        assert_eq!(told.as_deref(), Some("sh: 1: python: not found"));
        assert_eq!(line("\n"), None);
    }

    #[test]
    fn last_line_of_a_rust_program_is_its_panic() {
        let panic = "\nthread 'main' (17) panicked at src/main.rs:9:5:\nno key\n  left: 1\n";
        let endings = [
            "note: run with `RUST_BACKTRACE=1` environment variable to display a backtrace\n",
            "stack backtrace:\n   0: main\nnote: run with `RUST_BACKTRACE=full` for more\n",
            "stack backtrace:\n   0: 0x5b - main\n   1: 0x0 - <unknown>\n",
        ];
        for ending in endings {
            let line = last_line(&format!("{panic}{ending}")).unwrap();
            assert_eq!(line, "panicked at src/main.rs:9:5: no key left: 1");
            let later = last_line(&format!("{panic}{ending}no space left\n"));
            assert_eq!(later.unwrap(), "no space left");
        }
    }

    #[test]
    fn failure_reason_comes_from_exit_status_or_cluster() {
        let id = TaskId::new("t").unwrap();
        let status = TaskStatus::new(id, TaskState::Failed, Source::Executor, 0);
        let with = |code, signal| TaskStatus { exit_code: code, signal, ..status.clone() };
        assert_eq!(reason(&with(Some(3), None)), "exited with 3");
        let gone = reason(&with(Some(127), None));
        assert_eq!(gone, "exited with 127 (command not found)");
        assert_eq!(reason(&with(None, Some(9))), "ended by signal 9 (killed)");
        let sick = TaskStatus {
            state: TaskState::Killed,
            healthy: Some(false),
            message: Some("it failed its health checks".to_owned()),
            ..with(None, Some(15))
        };
        assert_eq!(reason(&sick), "it failed its health checks");
        let said = with(Some(3), None).because(Reason::CommandExecutorFailed, "it failed");
        assert_eq!(reason(&said), "exited with 3");
        let late = with(None, Some(9)).because(Reason::MaxCompletionTimeReached, "time was up");
        assert_eq!(reason(&late), "time was up");
        let drained = TaskStatus {
            state: TaskState::Killed,
            ..with(None, Some(15)).because(Reason::AgentDraining, "the agent is draining")
        };
        assert_eq!(reason(&drained), "the agent is draining");
        let silent = TaskStatus { message: None, ..drained };
        let expected = "ended by signal 15 (terminated) (REASON_AGENT_DRAINING)";
        assert_eq!(reason(&silent), expected);
        let killed = TaskStatus {
            state: TaskState::Killed,
            message: Some("Command terminated with signal Terminated".to_owned()),
            ..with(None, Some(15))
        };
        assert_eq!(reason(&killed), "killed on request");
        let lost = status.clone().because(Reason::AgentRemoved, "agent gone");
        assert_eq!(reason(&lost), "agent gone");
        assert!(reason(&status).ends_with("for an unknown reason"));
    }

    #[test]
    fn running_and_successful_tasks_have_their_state_as_reason() {
        for (state, exit_code) in [
            (TaskState::Running, None),
            (TaskState::Unreachable, None),
            (TaskState::Finished, Some(0)),
        ] {
            let id = TaskId::new("t").unwrap();
            let update =
                TaskStatus { exit_code, ..TaskStatus::new(id, state, Source::Executor, 0) };
            assert_eq!(reason(&update), state.to_string());
        }
    }
}
