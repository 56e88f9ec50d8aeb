//! Files with variables, in the syntax of Compose: `.env`, `env_file` and `label_file`. It differs from that of
//! `docker run`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use super::budget::Budget;
use super::interpolation::{Lookup, substitute};
use crate::app::Flaw;

/// Adds the variables of a file to those of earlier files, which it can refer to and replace. Those without a value get
/// it from `outer`, if it has one. Returns the variables that the file refers to, but that are not set.
///
/// # Errors
/// Returns the first invalid line, and what is wrong with it.
pub(super) fn parse_into(
    text: &str,
    outer: Lookup<'_>,
    values: &mut BTreeMap<String, String>,
) -> Result<BTreeSet<String>, String> {
    let (mut rest, mut unset, budget) = (text, BTreeSet::new(), Budget::default());
    loop {
        rest = rest.trim_start();
        if rest.is_empty() {
            return Ok(unset);
        }
        let here = rest;
        rest = match here.starts_with('#') {
            true => split_line(here).1,
            false => entry(here, outer, values, &mut unset, &budget).map_err(|error| {
                let number = text[..text.len() - here.len()].matches('\n').count() + 1;
                format!("line {number}: {error}")
            })?,
        };
    }
}

/// Returns the warning about a variable that the file at `path` refers to, but that is not set.
pub(super) fn unset_warning(at: &str, path: &Path, name: &str) -> Flaw {
    let path = path.display();
    Flaw::new(
        at,
        format!(
            "{path}: the variable {name} is not set, and counts as empty. Single quotes keep a $ as it is"
        ),
    )
}

/// Parses a file of the format `raw`: values are taken literally.
///
/// # Errors
/// Returns the first invalid line.
pub(super) fn parse_raw(text: &str, outer: Lookup<'_>) -> Result<BTreeMap<String, String>, String> {
    let mut values = BTreeMap::new();
    for (number, line) in text.lines().enumerate() {
        let line = line.trim_start();
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let (name, value) = match line.split_once('=') {
            Some((name, value)) => (name, Some(value.to_owned())),
            None => (line, outer(line)),
        };
        check_name(name).map_err(|error| format!("line {}: {error}", number + 1))?;
        values.extend(value.map(|value| (name.to_owned(), value)));
    }
    Ok(values)
}

/// Parses an entry at the beginning of a text, and adds its variable. Returns the text after it.
fn entry<'a>(
    text: &'a str,
    outer: Lookup<'_>,
    values: &mut BTreeMap<String, String>,
    unset: &mut BTreeSet<String>,
    budget: &Budget,
) -> Result<&'a str, String> {
    const BLANKS: [char; 3] = [' ', '\t', '\r'];
    let exported = text.strip_prefix("export");
    let exported = exported.filter(|rest| rest.starts_with(BLANKS));
    let text = exported.map_or(text, |rest| rest.trim_start_matches(BLANKS));
    let end = text.find(['=', ':', '\n']).unwrap_or(text.len());
    let name = text[..end].trim();
    check_name(name)?;
    let Some(rest) = text[end..].strip_prefix(['=', ':']) else {
        values.extend(outer(name).map(|value| (name.to_owned(), value)));
        return Ok(&text[end..]);
    };
    let rest = rest.trim_start_matches(BLANKS);
    let (value, rest) = match rest.chars().next() {
        Some(quote @ ('"' | '\'')) => quoted(&rest[1..], quote)?,
        Some(_) | None => {
            let (line, rest) = split_line(rest);
            let value = line.split_once(" #").map_or(line, |(value, _)| value);
            (value.trim_end().to_owned(), rest)
        }
    };
    let is_literal = text[end + 1..].trim_start_matches(BLANKS).starts_with('\'');
    let value = match is_literal {
        true => value,
        false => {
            let known =
                |name: &str| budget.value(|| outer(name).or_else(|| values.get(name).cloned()));
            let substituted = substitute(&value, &known, unset);
            budget.spend(0).and(substituted)?
        }
    };
    values.insert(name.to_owned(), value);
    Ok(rest)
}

fn check_name(name: &str) -> Result<(), String> {
    let is_plain = |c: char| c.is_alphanumeric() || "_.-[]/".contains(c);
    match !name.is_empty() && name.chars().all(is_plain) {
        true => Ok(()),
        false => Err(format!("`{name}` is not a name: expected NAME=VALUE")),
    }
}

fn split_line(text: &str) -> (&str, &str) {
    text.split_once('\n').unwrap_or((text, ""))
}

/// Parses a value up to its closing quote. Returns it and the text after the quote.
fn quoted(text: &str, quote: char) -> Result<(String, &str), String> {
    let (mut value, mut chars) = (String::new(), text.char_indices());
    while let Some((place, c)) = chars.next() {
        match c {
            c if c == quote => return Ok((value, &text[place + 1..])),
            '\\' => match chars.next() {
                Some((_, next)) if next == quote => value.push(next),
                Some((_, '0')) if quote == '"' => {
                    let after = chars.as_str();
                    let count = after.bytes().take(3).take_while(u8::is_ascii_digit).count();
                    octal(&after[..count], &mut value);
                    chars.by_ref().take(count).for_each(drop);
                }
                Some((_, next)) if quote == '"' => escaped(next, &mut value),
                Some((_, next)) => value.extend(['\\', next]),
                None => value.push('\\'),
            },
            c => value.push(c),
        }
    }
    let (line, _) = split_line(text);
    Err(format!("{quote}{line} has no closing quote"))
}

/// Adds the character that `\c` stands for in double quotes. The result is interpolated, so a dollar sign is doubled.
fn escaped(c: char, value: &mut String) {
    match c {
        'n' => value.push('\n'),
        'r' => value.push('\r'),
        't' => value.push('\t'),
        'a' => value.push('\u{7}'),
        'b' => value.push('\u{8}'),
        'f' => value.push('\u{c}'),
        'v' => value.push('\u{b}'),
        '\\' => value.push('\\'),
        '$' => value.push_str("$$"),
        other => value.extend(['\\', other]),
    }
}

/// Adds the character that `\0` with three octal digits stands for. Before other digits, Docker Compose drops the zero.
fn octal(digits: &str, value: &mut String) {
    match u8::from_str_radix(digits, 8) {
        Ok(code) if digits.len() == 3 => value.push(code.into()),
        Ok(_) | Err(_) => value.extend(["\\", digits]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<BTreeMap<String, String>, String> {
        let outer = |name: &str| (name == "OUTER").then(|| "outer".to_owned());
        let mut values = BTreeMap::new();
        parse_into(text, &outer, &mut values).map(|_| values)
    }

    /// The table of the specification, and files of its implementation.
    #[test]
    fn values_have_the_syntax_of_compose() {
        for (line, expected) in [
            ("VAR=VAL", "VAL"),
            ("VAR=\"VAL\"", "VAL"),
            ("VAR='VAL'", "VAL"),
            ("VAR=VAL # comment", "VAL"),
            ("VAR=VAL# not a comment", "VAL# not a comment"),
            ("VAR=\"VAL # not a comment\"", "VAL # not a comment"),
            ("VAR=\"VAL\" # comment", "VAL"),
            ("VAR='$OTHER'", "$OTHER"),
            ("VAR='${OTHER}'", "${OTHER}"),
            ("VAR='Let\\'s go!'", "Let's go!"),
            ("VAR=\"{\\\"hello\\\": \\\"json\\\"}\"", "{\"hello\": \"json\"}"),
            ("VAR=\"some\\tvalue\"", "some\tvalue"),
            ("VAR='some\\tvalue'", "some\\tvalue"),
            ("VAR=some\\tvalue", "some\\tvalue"),
            ("VAR=\"\\01012\"", "A2"),
            ("VAR=", ""),
            ("export VAR = a b ", "a b"),
            ("VAR: yaml", "yaml"),
            ("VAR=${OUTER}-${NONE:-x}", "outer-x"),
            ("VAR=\"\\$OUTER $$OUTER\"", "$OUTER $OUTER"),
            ("VAR='a\nb'", "a\nb"),
            ("VAR=a\r\n", "a"),
        ] {
            let values = read(line).unwrap_or_else(|error| panic!("{line}: {error}"));
            assert_eq!(values["VAR"], expected, "{line}");
        }
    }

    #[test]
    fn lines_are_independent_and_can_refer_to_earlier_ones() {
        let text = "# head\n\nA=1\nOUTER\nUNSET\nB=\"$A\n2\" # end\nC=${B}\nOUTER=own\nD=$OUTER";
        let values = read(text).unwrap();
        let expected = [("A", "1"), ("B", "1\n2"), ("C", "1\n2"), ("D", "outer"), ("OUTER", "own")];
        let expected = expected.map(|(name, value)| (name.to_owned(), value.to_owned()));
        assert_eq!(values, expected.into());
        for (text, error) in [
            ("A=1\nB='open\n", "line 2: 'open has no closing quote"),
            ("A=1\n\n=2", "line 3: `` is not a name"),
            ("a b", "line 1: `a b` is not a name"),
        ] {
            let found = read(text).unwrap_err();
            assert!(found.starts_with(error), "{found}");
        }
    }

    #[test]
    fn raw_values_are_literal() {
        let outer = |_: &str| None;
        let values = parse_raw("# a\nA=\"$B\" # c\nUNSET\n", &outer).unwrap();
        assert_eq!(values, [("A".to_owned(), "\"$B\" # c".to_owned())].into());
    }
}
