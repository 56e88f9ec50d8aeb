//! Query parameters of requests.

use std::collections::BTreeMap;

use sdk::server::{Query, Refusal};

use crate::scheduler::LeftVolumes;

/// Returns whether the `embed` parameters ask for `what`: `apps.tasks`, `app.tasks` and
/// `group.apps.tasks` all mean `tasks`.
pub(super) fn embeds(query: &Query, what: &str) -> bool {
    let named = |value: &str| value.rsplit_once('.').map_or(value, |(_, what)| what) == what;
    query.all("embed").any(named)
}

/// Parses an optional boolean parameter.
pub(super) fn flag(query: &Query, name: &str) -> Result<Option<bool>, Refusal> {
    let said = query.get(name).map(str::to_ascii_lowercase);
    match said.as_deref() {
        None | Some("") => Ok(None),
        Some("true") => Ok(Some(true)),
        Some("false") => Ok(Some(false)),
        Some(other) => Err(Refusal::bad(format!("{name} must be true or false, not {other}"))),
    }
}

/// Returns what happens to the volumes of removed apps. By default, they are kept.
pub(super) fn left_volumes(query: &Query) -> Result<LeftVolumes, Refusal> {
    Ok(match flag(query, "wipe")? {
        Some(true) => LeftVolumes::Deleted,
        Some(false) | None => LeftVolumes::Kept,
    })
}

/// Options for ending instances.
#[derive(Debug, Clone, Copy)]
pub(super) struct Ending {
    /// Reduces the number of instances instead of replacing them.
    pub(super) scale: bool,
    /// Stops deployments that are changing the same apps.
    pub(super) force: bool,
    /// Deletes the persistent volumes of the instances.
    pub(super) wipe: bool,
}

impl Ending {
    pub(super) fn of(query: &Query) -> Result<Ending, Refusal> {
        let scale = flag(query, "scale")?.unwrap_or(false);
        let wipe = flag(query, "wipe")?.unwrap_or(false);
        if wipe && scale {
            return Err(Refusal::bad("scale and wipe cannot be combined"));
        }
        let force = flag(query, "force")?.unwrap_or(false);
        Ok(Ending { scale, force, wipe })
    }
}

/// Conditions on labels, which all have to hold.
#[derive(Debug, Default)]
pub(super) struct Selector(Vec<LabelCondition>);

#[derive(Debug)]
struct LabelCondition {
    key: String,
    /// `None`: any value.
    values: Option<Vec<String>>,
    is_negated: bool,
}

impl Selector {
    /// Parses a list of `a`, `a==b`, `a!=b`, `a in (b, c)` and `a notin (b, c)`, separated by commas.
    pub(super) fn parse(text: &str) -> Result<Selector, Refusal> {
        let mut depth = 0_i32;
        let parts = text.split(|c: char| {
            depth += i32::from(c == '(') - i32::from(c == ')');
            c == ',' && depth == 0
        });
        let parts = parts.map(str::trim).filter(|part| !part.is_empty());
        let condition = |part: &str| {
            LabelCondition::parse(part).ok_or_else(|| {
                Refusal::bad(format!(
                    "invalid label selector {part:?}: expected a, a==b, a!=b, a in (b, c) or a notin (b, c)"
                ))
            })
        };
        parts.map(condition).collect::<Result<_, _>>().map(Selector)
    }

    pub(super) fn matches(&self, labels: &BTreeMap<String, String>) -> bool {
        self.0.iter().all(|condition| {
            let is_listed = |value| condition.values.as_ref().is_none_or(|it| it.contains(value));
            labels.get(&condition.key).is_some_and(is_listed) != condition.is_negated
        })
    }
}

impl LabelCondition {
    fn parse(text: &str) -> Option<LabelCondition> {
        let operators = [("!=", true), ("==", false), (" notin ", true), (" in ", false)];
        let found = operators.into_iter().find_map(|(operator, is_negated)| {
            text.split_once(operator).map(|(key, value)| (key, operator, value.trim(), is_negated))
        });
        let (key, values, is_negated) = match found {
            None => (text, None, false),
            Some((key, "!=" | "==", value, is_negated)) => {
                (key, Some(vec![value.to_owned()]), is_negated)
            }
            Some((key, _, set, is_negated)) => {
                let set = set.strip_prefix('(')?.strip_suffix(')')?.split(',');
                (key, Some(set.map(|it| it.trim().to_owned()).collect()), is_negated)
            }
        };
        let key = key.trim().to_owned();
        let is_valid = !key.is_empty() && !key.contains(['=', '!', '(', ')']);
        is_valid.then_some(LabelCondition { key, values, is_negated })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn label_selectors_match_labels() {
        let labels = [("tier", "web"), ("zone", "eu")].map(|(k, v)| (k.to_owned(), v.to_owned()));
        let labels: BTreeMap<String, String> = labels.into();
        let selects = |text, labels| Selector::parse(text).unwrap().matches(labels);
        for invalid in ["tier=web", "tier in web", "tier in (web", "==web", "!tier"] {
            assert!(Selector::parse(invalid).is_err(), "{invalid}");
        }
        for yes in ["", "tier", "tier==web", "tier!=db,zone==eu", "tier in (db, web), zone"] {
            assert!(selects(yes, &labels), "{yes}");
        }
        for no in ["rack", "tier==db", "zone!=eu", "tier notin (db,web)", "zone in (us)"] {
            assert!(!selects(no, &labels), "{no}");
        }
    }

    #[test]
    fn invalid_flags_are_rejected() {
        let query = Query::of(Some("a=True&b=false&c=perhaps&scale=true&wipe=true"));
        assert_eq!(flag(&query, "a"), Ok(Some(true)));
        assert_eq!(flag(&query, "b"), Ok(Some(false)));
        assert_eq!(flag(&query, "d"), Ok(None));
        assert!(flag(&query, "c").is_err() && Ending::of(&query).is_err());
    }

    #[test]
    fn embed_accepts_all_prefixes() {
        let query = Query::of(Some("embed=app.tasks&embed=apps.counts"));
        assert!(embeds(&query, "tasks") && embeds(&query, "counts"));
        assert!(!embeds(&query, "failures"));
    }
}
