//! Variables in Compose files: `$NAME`, `${NAME:-default}` and other forms.

use std::collections::BTreeSet;

use serde_json::Value;

/// Maximum depth of nested variables.
const DEPTH_MAX: usize = 32;

/// Returns the value of a variable. `None`: it is not set.
pub(super) type Lookup<'a> = &'a dyn Fn(&str) -> Option<String>;

/// Replaces the variables in all texts of a value, but not in names of fields. Adds variables that are not set to
/// `unset`.
///
/// # Errors
/// Returns the place of the first invalid text, and what is wrong there.
pub(super) fn interpolate(
    value: &mut Value,
    at: &str,
    known: Lookup<'_>,
    unset: &mut BTreeSet<String>,
) -> Result<(), (String, String)> {
    match value {
        Value::String(text) if text.contains('$') => {
            *text = substitute(text, known, unset).map_err(|error| (at.to_owned(), error))?;
            Ok(())
        }
        Value::Array(items) => {
            let mut items = items.iter_mut().enumerate();
            items.try_for_each(|(place, item)| {
                interpolate(item, &format!("{at}({place})"), known, unset)
            })
        }
        Value::Object(fields) => {
            let mut fields = fields.iter_mut();
            fields.try_for_each(|(name, value)| {
                interpolate(value, &format!("{at}/{name}"), known, unset)
            })
        }
        _ => Ok(()),
    }
}

/// Replaces the variables in a text.
///
/// # Errors
/// Fails if the syntax of a variable is invalid, or a required one is not set.
pub(super) fn substitute(
    text: &str,
    known: Lookup<'_>,
    unset: &mut BTreeSet<String>,
) -> Result<String, String> {
    nested(text, known, unset, 0)
}

fn nested(
    text: &str,
    known: Lookup<'_>,
    unset: &mut BTreeSet<String>,
    depth: usize,
) -> Result<String, String> {
    if depth > DEPTH_MAX {
        return Err("variables are nested too deeply".to_owned());
    }
    let (mut result, mut rest) = (String::with_capacity(text.len()), text);
    while let Some((before, after)) = rest.split_once('$') {
        result.push_str(before);
        if let Some(after) = after.strip_prefix('$') {
            result.push('$');
            rest = after;
        } else if let Some(inner) = after.strip_prefix('{') {
            let end = end_of_braces(inner).ok_or_else(|| {
                format!("`${{{inner}` has no closing brace: write $$ for a dollar sign")
            })?;
            result.push_str(&braced(&inner[..end], known, unset, depth)?);
            rest = &inner[end + 1..];
        } else {
            let name = &after[..length_of_name(after)];
            match name {
                "" => result.push('$'),
                name => result.push_str(&value_of(name, known, unset)),
            }
            rest = &after[name.len()..];
        }
    }
    result.push_str(rest);
    Ok(result)
}

/// Returns the value of a variable with its operator: the text between the braces.
fn braced(
    text: &str,
    known: Lookup<'_>,
    unset: &mut BTreeSet<String>,
    depth: usize,
) -> Result<String, String> {
    let (name, rest) = text.split_at(length_of_name(text));
    if name.is_empty() {
        return Err(format!("`${{{text}}}` is not a variable: write $$ for a dollar sign"));
    }
    // With a colon, an empty value counts as missing.
    let (operator, counts_empty) = match rest.strip_prefix(':') {
        Some(rest) => (rest, false),
        None => (rest, true),
    };
    let value = known(name).filter(|value| counts_empty || !value.is_empty());
    let mut other = |text| nested(text, known, unset, depth + 1);
    match (operator.chars().next(), value) {
        (None, _) if counts_empty => Ok(value_of(name, known, unset)),
        (Some('-' | '?'), Some(value)) => Ok(value),
        (Some('-'), None) => other(&operator[1..]),
        (Some('+'), Some(_)) => other(&operator[1..]),
        (Some('+'), None) => Ok(String::new()),
        (Some('?'), None) => {
            let why = other(&operator[1..])?;
            let colon = if why.is_empty() { "" } else { ": " };
            Err(format!("the variable {name} is not set{colon}{why}"))
        }
        _ => Err(format!(
            "`${{{text}}}` is not supported: expected ${{{name}}}, or one of the operators :- - :? ? :+ + after the name"
        )),
    }
}

fn value_of(name: &str, known: Lookup<'_>, unset: &mut BTreeSet<String>) -> String {
    known(name).unwrap_or_else(|| {
        unset.insert(name.to_owned());
        String::new()
    })
}

/// Returns the length of the name of a variable at the beginning of a text.
fn length_of_name(text: &str) -> usize {
    let is_inner = |c: char| c.is_ascii_alphanumeric() || c == '_';
    match text.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_') {
        true => text.find(|c| !is_inner(c)).unwrap_or(text.len()),
        false => 0,
    }
}

/// Returns the place of the brace that closes a variable. Braces inside come in pairs.
fn end_of_braces(text: &str) -> Option<usize> {
    let mut open = 1;
    text.char_indices().find_map(|(place, c)| {
        open += match c {
            '{' => 1,
            '}' => -1,
            _ => 0,
        };
        (open == 0).then_some(place)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn substituted(text: &str) -> Result<String, String> {
        let known = |name: &str| match name {
            "FOO" => Some("foo".to_owned()),
            "EMPTY" => Some(String::new()),
            _ => None,
        };
        substitute(text, &known, &mut BTreeSet::new())
    }

    #[test]
    fn variables_have_all_forms_of_the_specification() {
        for (text, expected) in [
            ("$FOO-${FOO}", "foo-foo"),
            ("$FOO_X|${NONE}|$NONE", "||"),
            ("${NONE:-default} ${EMPTY:-default} ${EMPTY-default}", "default default "),
            ("${NONE-default} ${FOO:-default}", "default foo"),
            ("${FOO:+set} ${EMPTY:+set} ${EMPTY+set} ${NONE+set}", "set  set "),
            ("${FOO:?needed} ${EMPTY?needed}", "foo "),
            ("${NONE:-${FOO}} ${NONE:-${EMPTY:-deep}} ${NONE-$FOO}", "foo deep foo"),
            ("${NONE:-{\"a\": {}}}", "{\"a\": {}}"),
            ("${NONE:-a:-b} ${NONE:-http://x?y}", "a:-b http://x?y"),
            ("$$FOO $${FOO} $$$FOO", "$FOO ${FOO} $foo"),
            ("100$ $1 $(pwd) US$", "100$ $1 $(pwd) US$"),
        ] {
            assert_eq!(substituted(text).as_deref(), Ok(expected), "{text}");
        }
    }

    #[test]
    fn invalid_and_missing_variables_are_explained() {
        for (text, expected) in [
            ("${NONE:?set it in .env}", "the variable NONE is not set: set it in .env"),
            ("${EMPTY:?}", "the variable EMPTY is not set"),
            ("${NONE?$FOO}", "the variable NONE is not set: foo"),
            ("${FOO", "no closing brace"),
            ("${}", "is not a variable"),
            ("${1X}", "is not a variable"),
            ("${FOO/a/b}", "is not supported"),
            ("${FOO:}", "is not supported"),
        ] {
            let error = substituted(text).unwrap_err();
            assert!(error.contains(expected), "{text}: {error}");
        }
        let deep = "${A:-".repeat(100) + &"}".repeat(100);
        assert!(substituted(&deep).unwrap_err().contains("too deeply"));
    }

    #[test]
    fn names_of_fields_are_kept_and_unset_variables_are_collected() {
        let mut value = serde_json::json!({"$FOO": ["$FOO", {"a": "${B}${C:-}"}], "n": 1});
        let known = |name: &str| (name == "FOO").then(|| "foo".to_owned());
        let mut unset = BTreeSet::new();
        interpolate(&mut value, "", &known, &mut unset).unwrap();
        assert_eq!(value, serde_json::json!({"$FOO": ["foo", {"a": ""}], "n": 1}));
        assert_eq!(unset, BTreeSet::from(["B".to_owned()]));
        let mut wrong = serde_json::json!({"services": {"web": {"ports": ["80", "${"]}}});
        let (at, _) = interpolate(&mut wrong, "", &known, &mut unset).unwrap_err();
        assert_eq!(at, "/services/web/ports(1)");
    }
}
