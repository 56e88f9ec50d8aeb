//! Prints the output of tasks: unchanged for one task, by lines and with names for several, or as
//! JSON.

use anyhow::Result;
use serde_json::{Value as Json, json};
use small_code::SortedMap;
use types::TaskStatus;

use crate::output::{self, Stream};
use crate::run::outcome::Outcome;

/// Maximum length of a line that is buffered until it ends, in bytes.
const LINE_MAX: usize = 64 << 10;
/// Colours of task names: cyan, yellow, green, magenta, blue.
const COLOURS: [u8; 5] = [36, 33, 32, 35, 34];

/// The format of the output.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Style {
    /// Unchanged.
    Plain,
    /// Whole lines, so that lines of several tasks do not mix.
    Lines,
    /// Whole lines with the name of the task.
    Marked {
        /// True if names are coloured.
        colours: bool,
    },
    /// One JSON object per event.
    Json,
}

/// Prints the output of tasks.
pub(crate) struct Printer {
    style: Style,
    name: String,
    /// Incomplete lines, by instance and stream.
    open: SortedMap<(usize, Stream), Vec<u8>>,
    /// The last bytes of all standard errors, up to [`ERRORS_MAX`].
    errors: Vec<u8>,
}

/// Bytes to keep of standard errors.
const ERRORS_MAX: usize = 4 << 10;

impl Printer {
    /// Creates a printer for tasks of this name.
    pub(crate) fn new(style: Style, name: String) -> Printer {
        Printer { style, name, open: SortedMap::new(), errors: Vec::new() }
    }

    /// Returns the end of the standard errors of all instances.
    pub(crate) fn errors(&self) -> String {
        String::from_utf8_lossy(&self.errors).into_owned()
    }

    /// Prints output of an instance, and returns the stream on which it appears.
    ///
    /// # Errors
    /// Fails if our stdout is closed.
    pub(crate) fn write(
        &mut self,
        instance: usize,
        stream: Stream,
        bytes: &[u8],
    ) -> Result<Stream> {
        if stream == Stream::Stderr {
            self.errors.extend(&bytes[bytes.len().saturating_sub(ERRORS_MAX)..]);
            let surplus = self.errors.len().saturating_sub(ERRORS_MAX);
            self.errors.drain(..surplus);
        }
        match self.style {
            Style::Plain => emit(stream, bytes).map(|()| stream),
            Style::Lines | Style::Marked { .. } => {
                let open = self.open.entry((instance, stream)).or_default();
                open.extend_from_slice(bytes);
                let whole = whole_lines(open);
                emit(stream, &marked(&self.mark(instance), &whole)).map(|()| stream)
            }
            Style::Json => {
                let data = String::from_utf8_lossy(bytes);
                let (task, stream) = (self.task(instance), stream.file());
                emit_json(&json!({
                    "event": "output", "task": task, "stream": stream, "data": data,
                }))
                .map(|()| Stream::Stdout)
            }
        }
    }

    /// Prints the last line of an instance if it has no newline.
    ///
    /// # Errors
    /// Fails if our stdout is closed.
    pub(crate) fn finish(&mut self, instance: usize, stream: Stream) -> Result<()> {
        let Some(mut line) = self.open.remove(&(instance, stream)).filter(|line| !line.is_empty())
        else {
            return Ok(());
        };
        line.push(b'\n');
        emit(stream, &marked(&self.mark(instance), &line))
    }

    /// Returns the text before each line of an instance.
    fn mark(&self, instance: usize) -> String {
        match self.style {
            Style::Marked { colours } => mark(&self.name, instance, colours),
            Style::Plain | Style::Lines | Style::Json => String::new(),
        }
    }

    /// Prints a status update of an instance, if the format is JSON.
    ///
    /// # Errors
    /// Fails if our stdout is closed.
    pub(crate) fn updated(&self, instance: usize, status: &TaskStatus) -> Result<()> {
        if self.style != Style::Json {
            return Ok(());
        }
        emit_json(&json!({
            "event": "state",
            "task": self.task(instance),
            "id": status.task_id,
            "state": status.state.to_string(),
            "agent": status.agent_id,
            "reason": status.reason.map(|reason| reason.to_string()),
            "message": status.message,
            "exit_code": status.exit_code,
            "signal": status.signal,
            "timestamp_ms": status.timestamp_ms,
        }))
    }

    /// Prints the addresses at which the ports of an instance are published, if it has any.
    ///
    /// # Errors
    /// Fails if our stdout is closed.
    pub(crate) fn published(&self, instance: usize, addresses: &str) -> Result<()> {
        let task = self.task(instance);
        match self.style {
            _ if addresses.is_empty() => {}
            Style::Json => {
                let addresses: Vec<&str> = addresses.split(", ").collect();
                emit_json(&json!({ "event": "published", "task": task, "addresses": addresses }))?;
            }
            Style::Plain | Style::Lines | Style::Marked { .. } => {
                output::note(&format!("{task} is running at {addresses}"));
            }
        }
        Ok(())
    }

    /// Prints how an instance has ended, unless our exit code says it.
    pub(crate) fn ended(&self, instance: usize, outcome: &Outcome) {
        let Outcome { code, words } = outcome;
        match (self.style, words) {
            (Style::Json, _) => {}
            (Style::Plain | Style::Lines | Style::Marked { .. }, Some(words)) => {
                output::note(&format!("tepui: {}: {words}", self.task(instance)));
            }
            (Style::Marked { .. }, None) if *code != 0 => {
                output::note(&format!("tepui: {}: exited with {code}", self.task(instance)));
            }
            (Style::Plain | Style::Lines | Style::Marked { .. }, None) => {}
        }
    }

    /// Prints the exit code, if the format is JSON.
    ///
    /// # Errors
    /// Fails if our stdout is closed.
    pub(crate) fn end(&self, code: u8) -> Result<()> {
        match self.style {
            Style::Json => emit_json(&json!({ "event": "end", "exit_code": code })),
            Style::Plain | Style::Lines | Style::Marked { .. } => Ok(()),
        }
    }

    fn task(&self, instance: usize) -> String {
        match self.style {
            Style::Plain | Style::Lines => self.name.clone(),
            Style::Marked { .. } | Style::Json => format!("{}-{}", self.name, instance + 1),
        }
    }
}

/// Buffers the output of one of several tasks, and puts its name before each line.
#[derive(Default)]
pub(crate) struct Marked {
    mark: String,
    /// The last line, if it is incomplete.
    open: Vec<u8>,
}

impl Marked {
    /// Creates a buffer for the task `name`. `number` selects the colour, if `colours` allows one.
    pub(crate) fn new(name: &str, number: usize, colours: bool) -> Marked {
        Marked {
            mark: coloured(&format!("{name}|"), number, colours && output::has_colours()),
            open: Vec::new(),
        }
    }

    /// Adds output. Returns the lines that are complete now, with the name.
    pub(crate) fn write(&mut self, bytes: &[u8]) -> Vec<u8> {
        self.open.extend_from_slice(bytes);
        marked(&self.mark, &whole_lines(&mut self.open))
    }

    /// Returns the last line, if it has no newline.
    pub(crate) fn finish(&mut self) -> Vec<u8> {
        match self.open.is_empty() {
            true => Vec::new(),
            false => self.write(b"\n"),
        }
    }
}

/// Returns the name of an instance as it stands before its lines.
fn mark(name: &str, instance: usize, colours: bool) -> String {
    coloured(&format!("{name}-{}|", instance + 1), instance, colours)
}

fn coloured(mark: &str, number: usize, colours: bool) -> String {
    let mark = crate::escaping::one_line(mark);
    match colours {
        false => format!("{mark} "),
        true => format!("\x1b[{}m{mark}\x1b[0m ", COLOURS[number % COLOURS.len()]),
    }
}

/// Removes the complete lines from a buffer. A line longer than [`LINE_MAX`] counts as complete.
fn whole_lines(open: &mut Vec<u8>) -> Vec<u8> {
    let end = open.iter().rposition(|byte| *byte == b'\n').map_or(0, |last| last + 1);
    if open.len() - end <= LINE_MAX {
        return open.drain(..end).collect();
    }
    open.push(b'\n');
    std::mem::take(open)
}

/// Puts a text before each line.
fn marked(mark: &str, lines: &[u8]) -> Vec<u8> {
    let mut text = Vec::with_capacity(lines.len() + mark.len());
    for line in lines.split_inclusive(|byte| *byte == b'\n') {
        text.extend_from_slice(mark.as_bytes());
        text.extend_from_slice(line);
    }
    text
}

/// Prints bytes as they are, on the stream of the same name.
///
/// # Errors
/// Fails if the stream is closed.
pub(crate) fn emit(stream: Stream, bytes: &[u8]) -> Result<()> {
    match stream {
        _ if bytes.is_empty() => Ok(()),
        Stream::Stdout => output::bytes(bytes),
        Stream::Stderr => output::error_bytes(bytes),
    }
}

fn emit_json(value: &Json) -> Result<()> {
    output::line(&value.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn incomplete_lines_wait_for_their_end() {
        let mut open = b"one\ntw".to_vec();
        assert_eq!(whole_lines(&mut open), b"one\n");
        open.extend_from_slice(b"o\n");
        assert_eq!(whole_lines(&mut open), b"two\n");
        assert!(whole_lines(&mut open).is_empty());
        open.resize(LINE_MAX + 1, b'x');
        assert_eq!(whole_lines(&mut open).len(), LINE_MAX + 2);
    }

    #[test]
    fn complete_line_gets_its_prefix() {
        let mut lines = Marked::new("a-1", 0, false);
        assert_eq!(lines.write(b"one\ntw"), b"a-1| one\n");
        assert_eq!(lines.finish(), b"a-1| tw\n");
        assert_eq!(lines.finish(), b"");
    }

    #[test]
    fn name_in_a_prefix_cannot_control_the_terminal() {
        assert_eq!(mark("a\x1b[2J", 0, false), r"a\u001b[2J-1| ");
    }

    #[test]
    fn every_line_gets_its_prefix() {
        let mark = mark("job", 1, false);
        assert_eq!(marked(&mark, b"a\n\nb\n"), b"job-2| a\njob-2| \njob-2| b\n");
        assert!(marked(&mark, b"").is_empty());
    }
}
