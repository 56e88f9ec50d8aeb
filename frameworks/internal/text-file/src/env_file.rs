//! Files with variables (`--env-file`), with the syntax of `docker run`.
//!
//! Values are taken literally. Other programs, such as systemd and dotenv, remove quotes and comments, so users are
//! told when a value contains them. Lines that Docker refuses are read as a shell or dotenv does.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context as _, Result, anyhow, bail};

/// Maximum size of a file, in bytes.
const FILE_MAX: u64 = 16 << 20;
/// Maximum number of names in a note.
const NAMES_MAX: usize = 5;

/// Variables of a file, in their order.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Variables {
    /// Names and values.
    pub values: Vec<(String, String)>,
    /// Names of variables whose values other programs would read differently, by what belongs to the value here.
    literal: BTreeMap<&'static str, Vec<String>>,
    /// Names without a value, which are not set here either.
    unset: Vec<String>,
}

/// Reads the variables of a file.
///
/// | line | variable |
/// | --- | --- |
/// | `NAME=a b`, `NAME="a b"`, `NAME=a # b` | all characters after the `=`, as in Docker |
/// | `NAME` | the value that the variable has in our own environment; without one, the line has no effect |
/// | `# text`, `; text`, an empty line | none |
/// | `export NAME="a b"`, `NAME = "a b"` | `a b`, as in a shell |
/// | `NAME='a` and following lines up to `'` | the text between the quotes |
///
/// # Errors
/// Fails if the file cannot be read, or names the first line that is not a variable.
pub fn read(path: &Path) -> Result<Variables> {
    let text = crate::read(path, FILE_MAX)?;
    parse(&text, |name| std::env::var(name).ok())
}

impl Variables {
    /// Returns what the user may not expect. `None`: nothing.
    pub fn note(&self) -> Option<String> {
        let listed = |names: &[String]| {
            let more = if names.len() > NAMES_MAX { " and others" } else { "" };
            names[..names.len().min(NAMES_MAX)].join(", ") + more
        };
        let literal = self.literal.iter();
        let literal = literal.map(|(what, names)| format!("{what} in {}", listed(names)));
        let literal: Vec<String> = literal.collect();
        let literal = (!literal.is_empty()).then(|| {
            format!(
                "values are taken literally, as by `docker run`, including {}. To read a line as a shell does, begin it with \
                 `export`",
                literal.join(", ")
            )
        });
        let unset = (!self.unset.is_empty())
            .then(|| format!("not set here, so not passed on: {}", listed(&self.unset)));
        let notes: Vec<String> = literal.into_iter().chain(unset).collect();
        (!notes.is_empty()).then(|| notes.join(". "))
    }

    fn add_literal(&mut self, name: &str, value: &str) {
        let is_quoted = |quote: char| {
            let inner = value.trim().strip_prefix(quote);
            inner.is_some_and(|inner| inner.ends_with(quote))
        };
        let what = if is_quoted('"') || is_quoted('\'') {
            Some("the quotes")
        } else if value.contains(" #") || value.contains("\t#") {
            Some("the text after #")
        } else {
            (value.trim() != value).then_some("the spaces around them")
        };
        if let Some(what) = what {
            self.literal.entry(what).or_default().push(name.to_owned());
        }
        self.values.push((name.to_owned(), value.to_owned()));
    }
}

/// Parses the text of a file. `here` returns the values of our own variables.
fn parse(text: &str, here: impl Fn(&str) -> Option<String>) -> Result<Variables> {
    let mut variables = Variables::default();
    let mut rest = text;
    let mut number = 1;
    while !rest.is_empty() {
        let length = entry(rest, &here, &mut variables);
        let length = length.with_context(|| format!("line {number}"))?;
        number += rest[..length].matches('\n').count();
        rest = &rest[length..];
    }
    Ok(variables)
}

/// Parses the entry at the beginning of a text, and adds its variable. Returns the length of the entry with the end of
/// its last line.
fn entry(
    text: &str,
    here: impl Fn(&str) -> Option<String>,
    variables: &mut Variables,
) -> Result<usize> {
    let end = text.find('\n').map_or(text.len(), |end| end + 1);
    let line = text[..end].trim();
    if line.is_empty() || line.starts_with(['#', ';']) {
        return Ok(end);
    }
    let exported = line.strip_prefix("export").map(str::trim_start);
    let exported = exported.filter(|rest| rest.len() < line.len() - "export".len());
    // A variable may itself be called `export`.
    let exported = exported.filter(|rest| !rest.starts_with('='));
    let line = exported.unwrap_or(line);
    let Some((name, _)) = line.split_once('=') else {
        check_name(line)?;
        match here(line) {
            Some(value) => variables.values.push((line.to_owned(), value)),
            None => variables.unset.push(line.to_owned()),
        }
        return Ok(end);
    };
    let is_literal = exported.is_none() && !name.ends_with(char::is_whitespace);
    let name = name.trim_end();
    check_name(name)?;
    let equals = text.find('=').unwrap_or_default() + 1;
    let literal = text[equals..end].trim_end_matches('\n');
    if literal.contains('\0') {
        bail!("the value of {name} has a zero byte");
    }
    let behind = &text[equals..];
    let value = behind.trim_start_matches([' ', '\t']);
    let start = equals + behind.len() - value.len();
    let quote = value.chars().next().filter(|c| ['"', '\''].contains(c));
    // Docker would read the other lines of such a value as variables.
    let has_lines = quote.is_some_and(|quote| {
        let is_open = !literal.trim_start()[1..].contains(quote);
        is_open && quoted(name, value, quote, false).is_ok()
    });
    if is_literal && !has_lines {
        variables.add_literal(name, literal);
        return Ok(end);
    }
    let (value, length) = match quote {
        Some(quote) => quoted(name, value, quote, exported.is_some())?,
        None => {
            let value = text[start..end].trim();
            check_plain(name, value, exported.is_some())?;
            (value.to_owned(), end - start)
        }
    };
    variables.values.push((name.to_owned(), value));
    Ok(start + length)
}

fn check_name(name: &str) -> Result<()> {
    if name.is_empty() {
        bail!("there is no name before the `=`: expected NAME=VALUE");
    }
    let odd = |c: char| c.is_whitespace() || c.is_control() || "\"'`$\\".contains(c);
    if name.contains(odd) {
        let name: String = name.chars().take(100).collect();
        bail!("`{name}` is not the name of a variable: expected NAME=VALUE");
    }
    Ok(())
}

/// Refuses values without quotes that mean different things to different programs.
fn check_plain(name: &str, value: &str, exported: bool) -> Result<()> {
    if value.contains(" #") || value.contains("\t#") {
        bail!(
            "the value of {name} contains ` #`: put the value in quotes if the `#` belongs to \
             it, or else the comment on its own line"
        );
    }
    if value.ends_with('\\') {
        bail!("the value of {name} ends with a backslash: put the value in single quotes");
    }
    if exported && value.contains(char::is_whitespace) {
        bail!("the value of {name} contains spaces: put it in quotes");
    }
    match value.chars().find(|c| "$`;&|<>()\\".contains(*c)) {
        Some(c) if exported => Err(shell_syntax(name, c)),
        _ => Ok(()),
    }
}

/// The error for lines with `export`, which are shell code: a shell would not take the character as it is.
fn shell_syntax(name: &str, c: char) -> anyhow::Error {
    anyhow!(
        "the value of {name} contains {c}, which a shell interprets: put the final value in single quotes"
    )
}

/// Parses a value in quotes. Returns it, and its length with the end of its line.
fn quoted(name: &str, text: &str, quote: char, exported: bool) -> Result<(String, usize)> {
    let mut value = String::new();
    let mut chars = text.char_indices().skip(1);
    let close = loop {
        match chars.next() {
            None => bail!("the value of {name} starts with {quote}, but does not end with it"),
            Some((at, c)) if c == quote => break at + 1,
            Some((_, '\\')) if quote == '"' => match chars.next() {
                Some((_, c @ ('"' | '\\' | '$' | '`'))) => value.push(c),
                Some((_, 'n')) => value.push('\n'),
                Some((_, 'r')) => value.push('\r'),
                Some((_, 't')) => value.push('\t'),
                Some((_, '\n')) => {} // the line goes on
                Some((_, c)) => value.extend(['\\', c]),
                None => {}
            },
            Some((_, c @ ('$' | '`'))) if exported && quote == '"' => {
                return Err(shell_syntax(name, c));
            }
            Some((_, c)) => value.push(c),
        }
    };
    let end = text[close..].find('\n').map_or(text.len(), |end| close + end + 1);
    let behind = text[close..end].trim_end();
    let comment = behind.trim_start();
    if !behind.is_empty() && (!comment.starts_with('#') || comment.len() == behind.len()) {
        bail!(
            "the value of {name} continues after the closing {quote}: put the whole value in one \
             pair of quotes"
        );
    }
    Ok((value, end))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<Variables> {
        parse(text, |name| (name == "HOME").then(|| "/home/me".to_owned()))
    }

    #[track_caller]
    fn is(text: &str, expected: &[(&str, &str)]) -> Option<String> {
        let owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
        let expected: Vec<_> = expected.iter().map(owned).collect();
        let read = read(text).expect(text);
        assert_eq!(read.values, expected, "{text}");
        read.note()
    }

    /// The rules of `pkg/kvfile` in Docker.
    #[test]
    fn values_are_literal_as_in_docker() {
        for (text, value) in [
            ("A=b c", "b c"),
            ("  A=b\n", "b"),
            ("A=d=e", "d=e"),
            ("A=", ""),
            ("A=http://a/b#c?d='e'", "http://a/b#c?d='e'"),
            ("A={\"a\": [1, 2]}", "{\"a\": [1, 2]}"),
            ("A=C:\\new\\table\\", "C:\\new\\table\\"),
            ("A=$5 ${B}", "$5 ${B}"),
        ] {
            assert_eq!(is(text, &[("A", value)]), None, "{text}");
        }
        for (text, value, what) in [
            ("A=\"x y\"", "\"x y\"", "the quotes in A"),
            ("A='x'\n", "'x'", "the quotes in A"),
            ("A=\"\"", "\"\"", "the quotes in A"),
            ("A=p #w", "p #w", "the text after # in A"),
            ("A=\"p\" # w", "\"p\" # w", "the text after # in A"),
            ("A= b ", " b ", "the spaces around them in A"),
        ] {
            let note = is(text, &[("A", value)]).expect(text);
            assert!(note.contains(what), "{note}");
        }
        is("# a=b\n\n;c\nA=1\nA=2", &[("A", "1"), ("A", "2")]);
        is("A='tis\nB=don't", &[("A", "'tis"), ("B", "don't")]);
        is("export=1\nexported=3", &[("export", "1"), ("exported", "3")]);
        let note = is("HOME\nNONE", &[("HOME", "/home/me")]);
        assert!(note.unwrap().ends_with("not passed on: NONE"));
    }

    #[test]
    fn lines_that_docker_refuses_are_read_as_by_a_shell() {
        for line in [
            "export LEVEL=3",
            "export  LEVEL=\"3\"\n",
            "LEVEL = 3",
            "LEVEL\t=\t'3'",
            "export LEVEL='3' # of five",
        ] {
            assert_eq!(is(line, &[("LEVEL", "3")]), None);
        }
        is(
            "export A='$5;'\nexport B=\"\\$5\"\nexport HOME",
            &[("A", "$5;"), ("B", "$5"), ("HOME", "/home/me")],
        );
        is(
            r#"export A="say \"x\" for \$5, C:\\dir, \d+""#,
            &[("A", r#"say "x" for $5, C:\dir, \d+"#)],
        );
        let key = "-----BEGIN KEY-----\nMII=\n-----END KEY-----\n";
        for quote in ['"', '\''] {
            let text = format!("KEY={quote}{key}{quote}\nB=1");
            assert_eq!(is(&text, &[("KEY", key), ("B", "1")]), None);
        }
    }

    #[test]
    fn ambiguous_lines_are_refused_with_line_number_and_advice() {
        for (text, line, advice) in [
            ("A=1\nexport B=2 # two", 2, "in quotes"),
            ("export A=b c", 1, "in quotes"),
            ("export A=$HOME/bin", 1, "contains $"),
            ("export A=\"$HOME/bin\"", 1, "contains $"),
            ("export A=b;", 1, "contains ;"),
            ("A=1\nexport B=\"x", 2, "does not end"),
            ("export A=\"b\" \"c\"", 1, "one pair of quotes"),
            ("=1", 1, "NAME=VALUE"),
            ("LEVEL: 3", 1, "NAME=VALUE"),
            ("set A=1", 1, "`set A`"),
            ("$env:A = 1", 1, "`$env:A`"),
            ("\"A\"=1", 1, "NAME=VALUE"),
            ("A=\0", 1, "zero byte"),
        ] {
            let error = format!("{:#}", read(text).expect_err(text));
            assert!(error.starts_with(&format!("line {line}: ")), "{error}");
            assert!(error.contains(advice), "{error}");
        }
    }
}
