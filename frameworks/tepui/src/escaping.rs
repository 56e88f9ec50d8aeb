//! Escapes characters that control terminals. Users choose names, constraints and messages that other users print.

use std::borrow::Cow;
use std::fmt::Write as _;
use std::ops::RangeInclusive;

/// Invisible characters that change the direction of text.
const DIRECTIONS: [RangeInclusive<char>; 4] = [
    '\u{200e}'..='\u{200f}',
    '\u{2028}'..='\u{202e}',
    '\u{2066}'..='\u{2069}',
    '\u{61c}'..='\u{61c}',
];

/// The sequences with which tables colour states: grey, red, green, yellow, and the default.
const COLOURS: [&str; 5] =
    ["\x1b[38;5;8m", "\x1b[38;5;9m", "\x1b[38;5;10m", "\x1b[38;5;11m", "\x1b[39m"];

/// Escapes a value that has to stay on one line.
pub(crate) fn one_line(text: &str) -> Cow<'_, str> {
    escape(text, |_| false)
}

/// Escapes a report. Keeps line ends and tabs, and with `has_colours` the colours of tables.
pub(crate) fn lines(text: &str, has_colours: bool) -> Cow<'_, str> {
    let is_colour = |rest: &str| COLOURS.iter().any(|colour| rest.starts_with(colour));
    escape(text, |rest| rest.starts_with(['\n', '\t']) || has_colours && is_colour(rest))
}

/// Writes the escapes of JSON, so that JSON and quoted YAML keep their meaning. `keeps` receives the text from a
/// control character on.
fn escape(text: &str, keeps: impl Fn(&str) -> bool) -> Cow<'_, str> {
    let controls = |c: char| c.is_control() || DIRECTIONS.iter().any(|it| it.contains(&c));
    if !text.contains(controls) {
        return Cow::Borrowed(text);
    }
    let mut escaped = String::with_capacity(text.len());
    for (index, c) in text.char_indices() {
        match c {
            _ if !controls(c) || keeps(&text[index..]) => escaped.push(c),
            '\n' | '\r' | '\t' => escaped.extend(c.escape_default()),
            _ => write!(escaped, "\\u{:04x}", u32::from(c)).expect("a string accepts all text"),
        }
    }
    Cow::Owned(escaped)
}

#[cfg(test)]
mod tests {
    use comfy_table::{Cell, Color, Table};

    use super::*;

    #[test]
    fn reports_keep_only_their_layout() {
        let text = "a\x1b[2J\r\u{9b}\u{202e}\n\tGrüße\x1b[39m";
        assert_eq!(lines(text, false), "a\\u001b[2J\\r\\u009b\\u202e\n\tGrüße\\u001b[39m");
        assert_eq!(one_line("a\r\nb"), r"a\r\nb");
    }

    #[test]
    fn escaped_json_has_the_same_value() {
        let value = serde_json::json!({"a\u{7f}": "\x1b\u{85}\u{200f}\n"});
        let text = serde_json::to_string_pretty(&value).unwrap();
        let text = lines(&text, false);
        assert!(text.is_ascii(), "{text}");
        assert_eq!(serde_json::from_str::<serde_json::Value>(&text).unwrap(), value);
    }

    #[test]
    fn terminals_get_only_the_colours_of_tables() {
        let mut table = Table::new();
        let colours = [Color::Green, Color::Yellow, Color::Red, Color::DarkGrey];
        table.enforce_styling().add_row(colours.map(|it| Cell::new("x").fg(it)));
        let text = table.to_string();
        assert_eq!(lines(&text, true), text);
        assert_eq!(lines("\x1b[41m", true), r"\u001b[41m");
    }
}
