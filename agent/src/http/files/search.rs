//! `/files/find`: finds lines in a file, with the lines around them.
//!
//! A request searches up to 4 MiB backwards, from `before` or the end of the file on: the last errors explain the most.
//! To continue, clients send the returned `from` as `before`.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::LazyLock;

use libproc::http::{Answer, Request};
use libproc::prelude::*;
use regex::bytes::{Regex, RegexBuilder};
use serde_json::{Value, json};

use super::{Found as File, later};
use crate::agent::Agent;
use crate::http::{ApiError, Query};
use crate::sandbox::READ_BYTES_MAX;

/// Maximum number of bytes that one request searches.
const PART_BYTES: usize = 4 << 20;
/// Longer lines are split, so that each result has a limited size.
const LINE_BYTES_MAX: usize = 16 << 10;
/// Maximum number of returned lines. Exceeded only by the lines around a single found one.
const LINES_MAX: usize = 1_000;
/// Maximum size of the returned lines in bytes, with the same exception.
const RESULT_BYTES_MAX: usize = 512 << 10;
/// Maximum number of lines before and after each found one.
const AROUND_MAX: u64 = 100;
/// Maximum length of the text to search for, in bytes.
const TEXT_BYTES_MAX: usize = 1_000;

/// Words of lines that report an error. The console has the same patterns in `lines.js`.
const ERRORS: &str = "error|fatal|panic|traceback|exception";
/// Phrases that contain these words, but report no error: `0 errors`, `"error": null`, `errors=0`.
const HARMLESS: &str = r#"\b(?:0|no|zero|without)\s+(?:errors?|exceptions?|panics?)\b|\b(?:errors?|exceptions?)["']?\s*[:=]\s*["']?(?:0|null|none|nil)["']?\s*(?:[,;)}\]|]|$)|\berrors?=0\s"#;

/// Returns a pattern that ignores the case of letters.
fn pattern(text: &str) -> Result<Regex, regex::Error> {
    RegexBuilder::new(text).case_insensitive(true).build()
}

/// The lines to search for.
enum Wanted {
    /// Lines with a text.
    Text(Regex),
    /// Lines that report an error.
    Errors,
}

impl Wanted {
    fn new(text: Option<&str>) -> Result<Wanted, ApiError> {
        let Some(text) = text else {
            return Ok(Wanted::Errors);
        };
        if text.len() > TEXT_BYTES_MAX {
            let error = format!("'text' is longer than {TEXT_BYTES_MAX} bytes.\n");
            return Err(ApiError::bad(error));
        }
        let text = pattern(&regex::escape(text));
        text.map(Wanted::Text)
            .map_err(|error| ApiError::bad(format!("'text' is invalid: {error}.\n")))
    }

    fn matches(&self, line: &[u8]) -> bool {
        static PATTERNS: LazyLock<[Regex; 2]> = LazyLock::new(|| {
            [ERRORS, HARMLESS].map(|text| pattern(text).expect("the patterns are valid"))
        });
        match self {
            Wanted::Text(text) => text.is_match(line),
            Wanted::Errors => {
                let [errors, harmless] = &*PATTERNS;
                errors.is_match(line) && errors.is_match(&harmless.replace_all(line, &b""[..]))
            }
        }
    }
}

/// The part of a file that a request has covered.
#[derive(Debug, PartialEq, Eq)]
struct Covered {
    /// Index of its first line. Earlier lines are left to the next request, if the result would be too large.
    first: usize,
    /// Number of found lines.
    found: usize,
    /// Indices of the lines to return.
    shown: BTreeSet<usize>,
}

/// Splits text into lines, each with its line break.
fn split(data: &[u8]) -> Vec<Range<usize>> {
    let mut lines = Vec::new();
    let mut from = 0;
    while from < data.len() {
        let rest = &data[from..data.len().min(from + LINE_BYTES_MAX)];
        let length = rest.iter().position(|byte| *byte == b'\n');
        let end = from + length.map_or(rest.len(), |length| length + 1);
        lines.push(from..end);
        from = end;
    }
    lines
}

/// Selects found lines with those around them, the last ones first.
fn select(lines: &[Range<usize>], found: &[usize], around: usize) -> Covered {
    let mut shown = BTreeSet::new();
    let mut bytes = 0;
    for (at, line) in found.iter().enumerate().rev() {
        let first = line.saturating_sub(around);
        let near = first..lines.len().min(line + around + 1);
        let added = near.filter(|near| shown.insert(*near));
        bytes += added.map(|near| lines[near].len()).sum::<usize>();
        if at > 0 && (shown.len() > LINES_MAX || bytes > RESULT_BYTES_MAX) {
            let first = first.max(found[at - 1] + 1);
            return Covered { first, found: found.len() - at, shown: shown.split_off(&first) };
        }
    }
    Covered { first: 0, found: found.len(), shown }
}

/// Parameters of a request.
struct Search {
    wanted: Wanted,
    around: usize,
    /// End of the part to search. `None`: the end of the file, whose last lines are returned as well.
    before: Option<u64>,
}

impl Search {
    fn new(query: &Query) -> Result<Search, ApiError> {
        let count = |name: &str| {
            let number = query.number(name)?.map(u64::try_from).transpose();
            number.map_err(|_| ApiError::bad(format!("'{name}' is negative.\n")))
        };
        Ok(Search {
            wanted: Wanted::new(query.get("text").as_deref())?,
            around: count("around")?.unwrap_or(0).min(AROUND_MAX) as usize,
            before: count("before")?,
        })
    }

    fn run(&self, file: &File) -> Result<Value, ApiError> {
        let size = file.read(0, Some(0))?.size;
        let to = self.before.unwrap_or(size).min(size);
        let from = to.saturating_sub(PART_BYTES as u64);
        let data = file.part(from..to)?;
        Ok(self.result(&data, from, size))
    }

    /// Searches text that begins at this offset of a file.
    fn result(&self, data: &[u8], offset: u64, size: u64) -> Value {
        let mut lines = split(data);
        // The first line is probably incomplete: it is left to the next request.
        if offset > 0 && lines.len() > 1 {
            lines.remove(0);
        }
        let is_found = |line: &Range<usize>| {
            let text = data[line.clone()].trim_ascii_end();
            self.wanted.matches(text)
        };
        let found = lines.iter().enumerate();
        let found = found.filter(|(_, line)| is_found(line));
        let found: Vec<usize> = found.map(|(at, _)| at).collect();
        let mut covered = select(&lines, &found, self.around);
        if self.before.is_none() {
            let last = lines.len().saturating_sub(self.around + 1).max(covered.first);
            covered.shown.extend(last..lines.len());
        }
        let at = |position: usize| offset + position as u64;
        let shown = covered.shown.iter().map(|index| {
            let line = &lines[*index];
            let text = String::from_utf8_lossy(&data[line.clone()]);
            json!({
                "offset": at(line.start),
                "end": at(line.end),
                "number": index - covered.first,
                "text": text.trim_end_matches(['\r', '\n']),
                "found": found.binary_search(index).is_ok(),
            })
        });
        json!({
            "size": size,
            "from": at(lines.get(covered.first).map_or(0, |line| line.start)),
            "to": at(data.len()),
            "lines": lines.len() - covered.first,
            "found": covered.found,
            "shown": shown.collect::<Value>(),
        })
    }
}

impl File {
    /// Reads part of a file. The result is shorter if the file was truncated.
    fn part(&self, range: Range<u64>) -> Result<Vec<u8>, ApiError> {
        let mut data = Vec::new();
        while range.start + (data.len() as u64) < range.end {
            let offset = range.start + data.len() as u64;
            let rest = usize::try_from(range.end - offset).unwrap_or(usize::MAX);
            let chunk = self.sandbox.read(&self.below, offset, rest.min(READ_BYTES_MAX));
            let chunk = chunk.map_err(|error| self.refuse(&error))?;
            if chunk.data.is_empty() {
                break;
            }
            data.extend(chunk.data);
        }
        Ok(data)
    }
}

/// `GET /files/find?path=&text=&around=&before=`: without `text`, finds lines that report an error.
pub(in crate::http) fn find(
    agent: &mut Agent,
    request: Request,
    ctx: &mut Context<Agent>,
) -> Answer {
    let query = Query::of(&request);
    let asked = || Ok((agent.found(&query.needed("path")?, &request)?, Search::new(&query)?));
    let (file, search) = match asked() {
        Ok(asked) => asked,
        Err(refusal) => return ApiError::into(refusal),
    };
    later(agent, ctx, move || query.json(&search.run(&file)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn search(text: Option<&str>, around: usize, before: Option<u64>) -> Search {
        Search { wanted: Wanted::new(text).ok().unwrap(), around, before }
    }

    /// Returns the offsets of the returned lines, in brackets if they were found.
    fn shown(result: &Value) -> String {
        let line = |line: &Value| match line["found"] == true {
            true => format!("[{}]", line["offset"]),
            false => line["offset"].to_string(),
        };
        let lines = result["shown"].as_array().unwrap().iter();
        lines.map(line).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn lines_that_report_errors_are_found() {
        let errors = Wanted::Errors;
        for line in [
            "ERROR: 0 bytes free",
            "KeyError: 'a'",
            "java.lang.NullPointerException",
            "thread 'main' panicked at",
            "error: null pointer",
            "errors=3 ",
            "2 errors, 0 exceptions",
        ] {
            assert!(errors.matches(line.as_bytes()), "{line}");
        }
        for line in [
            "done",
            "0 errors",
            "No errors, 3 warnings",
            r#"{"error": null, "id": 7}"#,
            "rows=3 errors=0 time=7",
            "errors: 0",
        ] {
            assert!(!errors.matches(line.as_bytes()), "{line}");
        }
        let text = Wanted::new(Some("Öl (x)")).ok().unwrap();
        assert!(text.matches("mehr öL (X)".as_bytes()) && !text.matches(b"x"));
    }

    #[test]
    fn found_lines_come_with_those_around_them_and_the_end() {
        let text = "a\nb\nerror\nd\ne\nf\ng\nh";
        let result = search(None, 1, None).result(text.as_bytes(), 0, 100);
        assert_eq!(shown(&result), "2 [4] 10 16 18");
        assert_eq!((&result["found"], &result["lines"]), (&json!(1), &json!(8)));
        assert_eq!((&result["from"], &result["to"]), (&json!(0), &json!(19)));
        assert_eq!(result["shown"][1]["text"], "error");
        let earlier = search(Some("E"), 0, Some(100)).result(text.as_bytes(), 50, 100);
        assert_eq!(shown(&earlier), "[54] [62]");
        assert_eq!(earlier["from"], 52, "the first line may be incomplete");
    }

    #[test]
    fn large_results_are_continued_without_a_gap() {
        let text = "error\n".repeat(3_000);
        let (mut before, mut found, mut requests) = (None, 0, 0);
        while before != Some(0) {
            let to = before.unwrap_or(text.len() as u64);
            let result = search(None, 4, before).result(&text.as_bytes()[..to as usize], 0, 0);
            assert_eq!(result["to"], to);
            assert!(result["shown"].as_array().unwrap().len() <= LINES_MAX + 9);
            found += result["found"].as_u64().unwrap();
            before = result["from"].as_u64();
            requests += 1;
        }
        assert_eq!((found, requests), (3_000, 4));
    }

    #[test]
    fn text_without_line_breaks_is_split() {
        let data = vec![b'x'; 3 * LINE_BYTES_MAX];
        assert_eq!(split(&data).len(), 3);
        let result = search(Some("x"), 0, Some(9)).result(&data, 7, 100);
        assert_eq!(result["from"], 7 + LINE_BYTES_MAX);
        assert_eq!(search(None, 4, None).result(b"", 0, 0)["shown"], json!([]));
    }
}
