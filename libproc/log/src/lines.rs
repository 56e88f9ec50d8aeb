//! Keeps each event on one line, so that a text from a client cannot pass for another event.

use std::fmt::{self, Display, Write as _};
use std::io::{self, Write};

/// Displays a text on one line. Control characters are escaped as in JSON, except for tabs and colors.
#[derive(Debug)]
pub struct OneLine<'a>(pub &'a str);

impl Display for OneLine<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.char_indices().try_for_each(|(at, character)| match character {
            '\n' => f.write_str("\\n"),
            '\r' => f.write_str("\\r"),
            '\t' => f.write_char(character),
            '\x1b' if begins_with_color(&self.0[at..]) => f.write_char(character),
            '\0'..='\x1f' | '\x7f'..='\u{9f}' | '\u{2028}' | '\u{2029}' => {
                write!(f, "\\u{:04x}", u32::from(character))
            }
            _ => f.write_char(character),
        })
    }
}

/// Other escape sequences can move the cursor of a terminal to the start of a line.
fn begins_with_color(text: &str) -> bool {
    let is_parameter = |it: char| it.is_ascii_digit() || it == ';';
    text.strip_prefix("\x1b[")
        .is_some_and(|it| it.trim_start_matches(is_parameter).starts_with('m'))
}

/// A writer for `tracing_subscriber::fmt`, which writes each event at once. Passes it on as [one line](OneLine), which
/// ends with the id of the current trace.
#[derive(Debug)]
pub struct Lines<W>(pub W);

impl<W: Write> Write for Lines<W> {
    fn write(&mut self, event: &[u8]) -> io::Result<usize> {
        let text = String::from_utf8_lossy(event);
        let text = OneLine(text.trim_end_matches('\n'));
        let line = match libproc::trace::current() {
            Some(trace) => format!("{text} trace_id={:032x}\n", trace.trace_id()),
            None => format!("{text}\n"),
        };
        self.0.write_all(line.as_bytes()).map(|()| event.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}
