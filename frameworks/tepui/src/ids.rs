//! Finds tasks, agents and frameworks by a part of their id.

use anyhow::{Result, bail};

use crate::format::CUT;

/// Maximum number of candidates in an error.
const LISTED_MAX: usize = 5;

/// How well a text matches an id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Fit {
    /// The beginning of the id, or its short form.
    Part,
    /// The whole id.
    Whole,
}

fn fit(id: &str, text: &str) -> Option<Fit> {
    if id == text {
        return Some(Fit::Whole);
    }
    let cut = |(head, tail): (&str, &str)| id.starts_with(head) && id.ends_with(tail);
    let is_short = text.split_once(CUT).is_some_and(cut);
    let part = id.starts_with(text) || is_short || is_instance(id, text) || is_of_app(id, text);
    (part && !text.is_empty()).then_some(Fit::Part)
}

/// Length of the part of a task's id that differs in each `tepui run`.
const MARK: usize = 6;

/// Returns whether a text is the name that `tepui run --instances` prints before the output of a task: `part-2` for the
/// id `part-1f3a6c-2`.
pub(crate) fn is_instance(id: &str, text: &str) -> bool {
    let Some((name, number)) = text.rsplit_once('-') else {
        return false;
    };
    let between = id.strip_prefix(name).and_then(|rest| rest.strip_suffix(number));
    let mark = between.and_then(|mark| mark.strip_prefix('-')?.strip_suffix('-'));
    let is_number = !number.is_empty() && number.bytes().all(|byte| byte.is_ascii_digit());
    let is_mark = |mark: &str| mark.len() == MARK && mark.bytes().all(|it| it.is_ascii_hexdigit());
    !name.is_empty() && is_number && mark.is_some_and(is_mark)
}

/// Returns whether a task belongs to an app that `tepui services` prints by its path: `shop_web.3` to `/shop/web`.
pub(crate) fn is_of_app(id: &str, path: &str) -> bool {
    let name = path.trim_start_matches('/').replace('/', "_");
    let rest = id.strip_prefix(&name).filter(|_| !name.is_empty());
    let number = rest.and_then(|rest| rest.strip_prefix('.'));
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|it| it.is_ascii_digit());
    path.contains('/') && number.is_some_and(is_number)
}

/// Returns the command that lists the items of this kind.
fn listing(what: &str) -> &'static str {
    match what {
        "agent" => "tepui agents",
        "framework" => "tepui frameworks",
        _ => "tepui ps --all",
    }
}

/// Finds the item whose id is `text` or begins with it.
///
/// # Errors
/// Fails if no item matches, or several match equally well.
pub(crate) fn find<'a, T>(
    what: &str,
    text: &str,
    all: &'a [T],
    id: impl Fn(&T) -> &str,
) -> Result<&'a T> {
    let best = all.iter().filter_map(|one| fit(id(one), text)).max();
    let Some(best) = best else { bail!("there is no {what} `{text}`: see `{}`", listing(what)) };
    let mut fitting: Vec<&T> = all.iter().filter(|one| fit(id(one), text) == Some(best)).collect();
    if best == Fit::Part {
        prefer_instance(&mut fitting, text, &id);
    }
    if let [one] = fitting[..] {
        return Ok(one);
    }
    let listed: Vec<String> =
        fitting.iter().take(LISTED_MAX).map(|one| id(one).to_owned()).collect();
    let more = if fitting.len() > LISTED_MAX { ", …" } else { "" };
    bail!(Ambiguous(format!(
        "`{text}` matches {} {what}s: {}{more}. Enter the id of one of them",
        fitting.len(),
        listed.join(", ")
    )))
}

/// Error: several items match equally well.
#[derive(Debug)]
pub(crate) struct Ambiguous(String);

impl std::fmt::Display for Ambiguous {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

/// Of the instances of one `tepui run`, keeps only the one with this name. The text may also be the beginning of all of
/// their ids: `part-1` for `part-1f3a6c-1` and `part-1f3a6c-2`.
fn prefer_instance<T>(fitting: &mut Vec<&T>, text: &str, id: impl Fn(&T) -> &str) {
    let run = |id: &str| id.rsplit_once('-').map(|(run, _)| run.to_owned());
    let named = fitting.iter().find(|one| is_instance(id(one), text));
    let Some(named) = named.copied().filter(|named| {
        let named = run(id(named));
        fitting.iter().all(|one| run(id(one)) == named)
    }) else {
        return;
    };
    *fitting = vec![named];
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn printed_name_of_an_instance_is_found() {
        let found = |text: &str, ids: &[&'static str]| {
            let found = find("task", text, ids, |id| id);
            found.copied().map_err(|error| error.to_string())
        };
        let run = ["part-1f3a6c-1", "part-1f3a6c-2", "part-1f3a6c-12"];
        assert_eq!(found("part-2", &run), Ok(run[1]));
        assert_eq!(found("part-1", &run), Ok(run[0]), "it is also the beginning of all ids");
        assert_eq!(found("part-12", &run), Ok(run[2]));
        assert_eq!(found("a-b-3", &["a-b-000000-3"]), Ok("a-b-000000-3"));
        assert!(found("part-3", &run).is_err());
        let two = ["part-1f3a6c-2", "part-abcdef-2"];
        assert!(found("part-2", &two).unwrap_err().contains("matches 2 tasks"));
        // The beginning of an id of another run.
        let other = ["part-123456", "part-abcdef-1"];
        assert!(found("part-1", &other).is_err());
    }

    const IDS: [&str; 4] =
        ["sleep-1", "sleep-12", "0123456789abcdef-0001", "0123456789abcdef-0002"];

    fn found(text: &str) -> Result<&'static str> {
        find("task", text, &IDS, |id| id).copied()
    }

    #[test]
    fn instance_is_found_by_the_path_of_its_app() {
        let ids = ["shop_web.1", "shop_db.2", "web.3", "web.front"];
        let found = |path: &str| find("task", path, &ids, |id| id).copied().ok();
        assert_eq!([found("/shop/web"), found("shop/db")], [Some(ids[0]), Some(ids[1])]);
        assert_eq!([found("/web"), found("/shop"), found("/")], [Some(ids[2]), None, None]);
    }

    #[test]
    fn complete_id_wins_over_longer_ids() {
        assert_eq!(found("sleep-1").unwrap(), "sleep-1");
        assert_eq!(found("sleep-12").unwrap(), "sleep-12");
    }

    #[test]
    fn id_can_be_abbreviated_in_the_middle() {
        assert_eq!(found("01234567…-0002").unwrap(), IDS[3]);
    }

    #[test]
    fn unknown_and_ambiguous_ids_are_refused() {
        let unknown = found("x").unwrap_err().to_string();
        assert_eq!(unknown, "there is no task `x`: see `tepui ps --all`");
        assert!(found("").is_err());
        let several = found("sleep").unwrap_err().to_string();
        assert_eq!(
            several,
            "`sleep` matches 2 tasks: sleep-1, sleep-12. Enter the id of one of them"
        );
    }
}
