//! The only code that decides by the sentences of other programs. It reads what earlier releases send without a code.
//!
//! The texts here are those of released programs, and never change.

use api::error_code;
use api::work::Wait;
use sdk::SandboxError;
use sdk::server::{Gone, Served};

use crate::error::ErrorKind;

/// Beginnings of the HTTP errors of masters that send no [codes](error_code).
const HTTP_ERRORS: [(&str, &str); 4] = [
    ("No leader elected", error_code::NO_LEADER),
    ("Unknown agent", error_code::NOT_CONNECTED),
    ("No framework of this id is", error_code::NOT_CONNECTED),
    ("The access token is not valid", error_code::INVALID_TOKEN),
];

/// Returns the code that a later master sends with this text of an HTTP error. `None`: it has none.
pub(crate) fn error_code(text: &str) -> Option<&'static str> {
    let mut known = HTTP_ERRORS.iter();
    known.find_map(|(start, code)| text.starts_with(start).then_some(*code))
}

/// Returns true if an HTTP error is that of a node whose serving process has ended, or has not started yet.
pub(crate) fn lacks_process(text: &str) -> bool {
    text.starts_with("no such process;")
}

/// Returns the kind of a scheduler's refusal that has no code, because the scheduler or the message is of an earlier
/// release.
pub(crate) fn refusal<F: Served>(text: &str) -> ErrorKind {
    if Gone::is_said_by::<F>(text) {
        ErrorKind::Unreachable
    } else if SandboxError::is_said_by_silent_agent(text) {
        ErrorKind::AgentUnreachable
    } else if text.starts_with("there is no ") && !text.contains(": ") {
        ErrorKind::NotFound
    } else {
        ErrorKind::Failed
    }
}

/// Returns the `reasons` of an app, or derives them from the `lines` of a scheduler that sends no codes.
pub fn reasons(reasons: &[Wait], lines: &[String]) -> Vec<Wait> {
    let read = |line: &String| match line.split_once(", next attempt in ") {
        Some((failure, _)) => Wait::new(Wait::RETRY, failure),
        None if line.contains("which is deployed first") => Wait::new(Wait::TURN, line),
        None if line.contains("to accept connections") => Wait::new(Wait::PORT, line),
        None => Wait::new(Wait::OTHER, line),
    };
    match reasons {
        [] => lines.iter().map(read).collect(),
        _ => reasons.to_vec(),
    }
}

#[cfg(test)]
mod tests {
    use jobs::queue::Queue;

    use super::*;

    #[test]
    fn lines_get_codes_unless_the_scheduler_has_sent_some() {
        let lines =
            ["failed (x), next attempt in 2 s", "waits for /db, which is deployed first", "waits"]
                .map(String::from);
        let read = [(Wait::RETRY, "failed (x)"), (Wait::TURN, &lines[1]), (Wait::OTHER, "waits")];
        assert_eq!(reasons(&[], &lines), read.map(|(code, text)| Wait::new(code, text)));
        let sent = [Wait::new(Wait::PORT, "")];
        assert_eq!(reasons(&sent, &lines), sent);
    }

    #[test]
    fn sentences_of_released_programs_are_recognized() {
        let not_connected = error_code("No framework of this id is connected.");
        assert_eq!(not_connected, Some(error_code::NOT_CONNECTED));
        assert_eq!(error_code("404 Not Found"), None);
        for (text, kind) in [
            (
                "the queue of jobs is shutting down: retry to reach its successor",
                ErrorKind::Unreachable,
            ),
            ("could not ask the agent at 10.0.0.1:5051", ErrorKind::AgentUnreachable),
            ("there is no job 7", ErrorKind::NotFound),
            ("there is no job a to depend on: submit it first", ErrorKind::Failed),
        ] {
            assert_eq!(refusal::<Queue>(text), kind, "{text}");
        }
    }
}
