//! Simulated tasks, and events of a stage.

use std::time::Duration;

use rand::rngs::StdRng;
use types::{AgentId, OperationStatus, TaskId, TaskInfo, TaskState};

/// How a simulated task runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Played {
    /// Run time.
    pub after: Duration,
    /// Final state.
    pub end: TaskState,
}

/// Decides how tasks run.
pub(super) type Script = Box<dyn Fn(&TaskInfo, &mut StdRng) -> Played>;

/// A future event.
pub(super) enum Cue {
    /// Offer the free resources of an agent.
    Offer(AgentId),
    /// Start a task.
    Start(TaskId),
    /// End a task.
    End(TaskId, TaskState),
    /// Send the state of a task until the framework acknowledges its end.
    Tell(TaskId),
    /// Report a lost agent.
    Failure(AgentId),
    /// Answer a reconciliation in this life of the framework.
    Answer(TaskId, TaskState, u64),
    /// Report the end of an operation in this life of the framework.
    Operation(OperationStatus, u64),
    /// Expire a timer in this life of the framework.
    Timer(u64, u64),
}

/// Simulates the command of a task.
///
/// # Panics
/// The command is unknown, so the test would prove nothing.
pub(super) fn default_script(task: &TaskInfo, _: &mut StdRng) -> Played {
    let Some(command) = &task.command else {
        panic!(
            "task {} has an executor, which a stage does not run: say with `Stage::commands` how the task \
             behaves, for example `sleep 5`",
            task.task_id
        );
    };
    let line = if command.shell { command.value.clone() } else { command.arguments.join(" ") };
    play_command(task, &line)
}

/// Simulates a task that runs the command `line`.
///
/// # Panics
/// The command is unknown, so the test would prove nothing.
pub(super) fn play_command(task: &TaskInfo, line: &str) -> Played {
    play(line).unwrap_or_else(|unknown| {
        panic!(
            "task {} runs `{line}`, but a stage does not know `{unknown}`, only sleep, true, false, exit and \
             echo, joined by `;`, `&&` and `||`: replace the command with `Stage::commands`",
            task.task_id
        )
    })
}

/// Simulates a line of shell. Fails with the first unknown command.
fn play(line: &str) -> Result<Played, &str> {
    let (mut after, mut succeeds, mut rest, mut runs) = (Duration::ZERO, true, line, true);
    loop {
        let end = rest.find([';', '&', '|', '\n']).unwrap_or(rest.len());
        let (words, joined) = rest.split_at(end);
        match simple(words.trim())? {
            Some(Simple::Exit(code)) if runs => {
                succeeds = code.unwrap_or(u8::from(!succeeds)) == 0;
                return Ok(played(after, succeeds));
            }
            Some(Simple::Does(lasts, well)) if runs => (after, succeeds) = (after + lasts, well),
            Some(_) | None => {}
        }
        (rest, runs) = match joined.as_bytes() {
            [] => return Ok(played(after, succeeds)),
            [b';' | b'\n', ..] => (&joined[1..], true),
            [b'&', b'&', ..] => (&joined[2..], succeeds),
            [b'|', b'|', ..] => (&joined[2..], !succeeds),
            _ => return Err(joined),
        };
    }
}

fn played(after: Duration, succeeds: bool) -> Played {
    let end = if succeeds { TaskState::Finished } else { TaskState::Failed };
    Played { after, end }
}

/// A command without `;`, `&&` and `||`.
enum Simple {
    /// Runs for a time, and succeeds or fails.
    Does(Duration, bool),
    /// Ends the line with this code, or with that of the previous command.
    Exit(Option<u8>),
}

/// Parses a command. `None`: the text is empty.
fn simple(text: &str) -> Result<Option<Simple>, &str> {
    if text.contains(['$', '`', '<', '>', '(', ')']) {
        return Err(text);
    }
    let mut words = text.split_whitespace();
    let at_once = |well| Simple::Does(Duration::ZERO, well);
    let known = match words.next() {
        None => return Ok(None),
        Some("true" | ":" | "echo") => at_once(true),
        Some("false") => at_once(false),
        Some("exit") => Simple::Exit(match words.next() {
            Some(code) => Some(code.parse().map_err(|_| text)?),
            None => None,
        }),
        Some("sleep") => {
            let lengths: Option<Vec<Duration>> = words.map(length).collect();
            let lengths = lengths.filter(|all| !all.is_empty()).ok_or(text)?;
            Simple::Does(lengths.into_iter().sum(), true)
        }
        Some(_) => return Err(text),
    };
    Ok(Some(known))
}

/// Parses a duration for `sleep`: `1.5`, or with a unit, `3m`.
fn length(word: &str) -> Option<Duration> {
    let (number, unit) = match word.strip_suffix(['s', 'm', 'h', 'd']) {
        Some(number) => (number, &word[number.len()..]),
        None => (word, "s"),
    };
    let seconds = match unit {
        "m" => 60.0,
        "h" => 3_600.0,
        "d" => 86_400.0,
        _ => 1.0,
    };
    let number: f64 = number.parse().ok()?;
    Duration::try_from_secs_f64(number * seconds).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn simulated_command_line_splits_like_a_shell() {
        let ends = |line| play(line).map(|played| (played.after.as_secs(), played.end));
        let (well, badly) = (TaskState::Finished, TaskState::Failed);
        assert_eq!(ends("sleep 3; exit 1"), Ok((3, badly)));
        assert_eq!(ends("sleep 1m 2 && false || sleep 1"), Ok((63, well)));
        assert_eq!(ends("false && sleep 9"), Ok((0, badly)));
        assert_eq!(ends("true\nfalse; exit"), Ok((0, badly)));
        assert_eq!(ends("exit 0; sleep 4"), Ok((0, well)));
    }

    #[test]
    fn stage_names_unknown_ids() {
        assert_eq!(play("sleep 1; ./crunch --all"), Err("./crunch --all"));
        assert_eq!(play("echo $HOME"), Err("echo $HOME"));
        assert_eq!(play("true | false"), Err("| false"));
        assert_eq!(play("sleep long"), Err("sleep long"));
    }
}
