//! Query parameters of requests.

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

/// Returns whether labels match a selector. A selector is a list of `a`, `a==b`, `a!=b`, `a in (b,
/// c)` and `a notin (b, c)`, separated by commas.
pub(super) fn selects(selector: &str, labels: &std::collections::BTreeMap<String, String>) -> bool {
    let mut depth = 0_i32;
    let parts = selector.split(|c: char| {
        depth += i32::from(c == '(') - i32::from(c == ')');
        c == ',' && depth == 0
    });
    let holds = |part: &str| {
        let value = |key: &str| labels.get(key.trim()).map(String::as_str);
        let among = |set: &str, value: Option<&str>| {
            let set = set.trim().trim_start_matches('(').trim_end_matches(')');
            set.split(',').any(|item| Some(item.trim()) == value)
        };
        if let Some((key, wanted)) = part.split_once("!=") {
            value(key) != Some(wanted.trim())
        } else if let Some((key, wanted)) = part.split_once("==") {
            value(key) == Some(wanted.trim())
        } else if let Some((key, set)) = part.split_once(" notin ") {
            !among(set, value(key))
        } else if let Some((key, set)) = part.split_once(" in ") {
            among(set, value(key))
        } else {
            value(part).is_some()
        }
    };
    parts.map(str::trim).filter(|part| !part.is_empty()).all(holds)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn label_selectors_match_labels() {
        let labels = [("tier", "web"), ("zone", "eu")].map(|(k, v)| (k.to_owned(), v.to_owned()));
        let labels = labels.into();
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
