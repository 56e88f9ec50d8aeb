//! Validation of JSON with a table of fields. Unknown fields are rejected at every depth.
//!
//! ```
//! use sdk::server::{Field, Form};
//!
//! const CHECK: &[Field] = &[("path", Form::Text), ("maxFailures", Form::Whole(100))];
//! const APP: Form = Form::Object(&[("id", Form::Text), ("checks", Form::List(&Form::Object(CHECK)))]);
//!
//! let mut app = serde_json::json!({"id": "/a", "checks": [{"maxFailure": 9}]});
//! let errors = APP.check(&mut app);
//! assert_eq!(errors[0].path, "/checks(0)/maxFailure");
//! assert_eq!(errors[0].error, "unknown field: did you mean maxFailures?");
//! ```

use serde_json::{Map, Value};

/// Maximum number of errors for one value.
const ERRORS_MAX: usize = 100;
/// Characters of a wrong value to quote in the error message.
const SHOWN_MAX: usize = 40;

/// Name and type of a field.
pub type Field = (&'static str, Form);

/// Type of a field.
#[derive(Debug, Clone, Copy)]
pub enum Form {
    /// Anything.
    Any,
    /// A string.
    Text,
    /// A string, or a number, which is converted to a string.
    Plain,
    /// One of these strings.
    Word(&'static [&'static str]),
    /// One of these strings. Others are rejected with this reason.
    Only(&'static [&'static str], &'static str),
    /// `true` or `false`.
    Flag,
    /// A number. A string such as `"0.5"` is converted.
    Number,
    /// An integer from 0 to this one. `1.0` and `"1"` are converted to `1`.
    Whole(u64),
    /// A number of MiB. A string with a unit, such as `"1.5GB"`, is converted.
    Mebibytes,
    /// A list.
    List(&'static Form),
    /// An object with arbitrary names, and values of this type.
    Map(&'static Form),
    /// An object with these fields. `null` counts as missing.
    Object(&'static [Field]),
    /// This string, or an object with these fields.
    WordOr(&'static str, &'static [Field]),
    /// A string, or an object with these fields.
    TextOr(&'static [Field]),
    /// This string, or a value of this type.
    Or(&'static str, &'static Form),
    /// A required field.
    Needed(&'static Form),
    /// A field that clients copy from responses. It is removed.
    Told,
    /// A field that is not supported, with the reason. `false`, empty and `null` are accepted.
    Void(&'static str),
}

/// An error in a field.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FieldError {
    /// Path of the field, such as `/healthChecks(0)/path`, or `/` for the whole value.
    pub path: String,
    /// What is wrong, and what is expected.
    pub error: String,
}

impl Form {
    /// Validates a value, and normalizes it. Returns the errors.
    pub fn check(&self, value: &mut Value) -> Vec<FieldError> {
        let mut errors = Vec::new();
        self.walk(value, "", &mut errors);
        errors
    }

    fn walk(&self, value: &mut Value, path: &str, errors: &mut Vec<FieldError>) {
        if let Value::String(text) = value
            && let Some(number) = self.number(text)
        {
            *value = number.into();
        }
        let fits = match (self, &mut *value) {
            (Form::Any, _) => true,
            (Form::Needed(form), _) => return form.walk(value, path, errors),
            (Form::Or(word, _), Value::String(text)) if text == word => true,
            (Form::Or(word, form), _) => {
                let before = errors.len();
                form.walk(value, path, errors);
                for error in &mut errors[before..] {
                    let both = format!("expected {word:?} or ");
                    error.error = error.error.replacen("expected ", &both, 1);
                }
                return;
            }
            (Form::Told, _) => true,
            (Form::Void(reason), value) => {
                if !is_void(value) {
                    tell(errors, path, (*reason).to_owned());
                }
                true
            }
            (Form::Text | Form::Plain | Form::TextOr(_), Value::String(_)) => true,
            (Form::Flag, Value::Bool(_)) => true,
            (Form::Number | Form::Mebibytes, Value::Number(_)) => true,
            (Form::Plain, Value::Number(number)) => {
                let text = whole(number).map_or_else(|| number.to_string(), |n| n.to_string());
                *value = text.into();
                true
            }
            (Form::Whole(most), Value::Number(number)) => match whole(number) {
                Some(number) if number <= *most => {
                    *value = number.into();
                    true
                }
                Some(_) | None => false,
            },
            (Form::Word(words), Value::String(text)) => words.contains(&text.as_str()),
            (Form::Only(words, reason), Value::String(text)) => {
                if !words.contains(&text.as_str()) {
                    tell(errors, path, (*reason).to_owned());
                }
                true
            }
            (Form::WordOr(word, _), Value::String(text)) => text == word,
            (Form::List(form), Value::Array(items)) => {
                for (place, item) in items.iter_mut().enumerate() {
                    form.walk(item, &format!("{path}({place})"), errors);
                }
                true
            }
            (Form::Map(form), Value::Object(values)) => {
                values.retain(|_, value| !value.is_null());
                for (name, value) in values {
                    form.walk(value, &format!("{path}/{name}"), errors);
                }
                true
            }
            (
                Form::Object(fields) | Form::WordOr(_, fields) | Form::TextOr(fields),
                Value::Object(values),
            ) => {
                object(fields, values, path, errors);
                true
            }
            (_, _) => false,
        };
        if !fits {
            let mut error = format!("expected {}, found {}", self.wanted(), shown(value));
            let is_text = matches!(self, Form::Text | Form::TextOr(_));
            if is_text && matches!(value, Value::Number(_) | Value::Bool(_)) {
                error.push_str(": put it in quotes");
            }
            tell(errors, path, error);
        }
    }

    /// Returns the number in a string, if the form expects one.
    fn number(&self, text: &str) -> Option<serde_json::Number> {
        let is_plain = text.chars().all(|c| c.is_ascii_digit() || c == '.');
        match self {
            Form::Number | Form::Whole(_) | Form::Mebibytes if is_plain => {
                let whole = text.parse::<u64>().ok().map(serde_json::Number::from);
                whole.or_else(|| serde_json::Number::from_f64(text.parse().ok()?))
            }
            Form::Mebibytes => {
                let bytes = types::parse_bytes(text).ok()?;
                serde_json::Number::from_f64(bytes as f64 / f64::from(1 << 20))
            }
            _ => None,
        }
    }

    /// Describes the expected values.
    fn wanted(&self) -> String {
        match self {
            Form::Any | Form::Told | Form::Void(_) => "anything".to_owned(),
            Form::Text => "a text".to_owned(),
            Form::Plain => "a text or a number".to_owned(),
            Form::Word([word]) | Form::Only([word], _) => (*word).to_owned(),
            Form::Word(words) | Form::Only(words, _) => format!("one of {}", words.join(", ")),
            Form::Flag => "true or false".to_owned(),
            Form::Number => "a number".to_owned(),
            Form::Mebibytes => "a number of MiB, or a size such as 512MB".to_owned(),
            Form::Whole(most) => format!("a whole number from 0 to {most}"),
            Form::List(_) => "a list".to_owned(),
            Form::Map(_) | Form::Object(_) => "an object".to_owned(),
            Form::WordOr(word, _) => format!("{word:?} or an object"),
            Form::TextOr(_) => "a text or an object".to_owned(),
            Form::Or(word, form) => format!("{word:?} or {}", form.wanted()),
            Form::Needed(form) => form.wanted(),
        }
    }
}

fn object(
    fields: &[Field],
    values: &mut Map<String, Value>,
    path: &str,
    errors: &mut Vec<FieldError>,
) {
    values.retain(|_, value| !value.is_null());
    for (name, value) in values.iter_mut() {
        let at = format!("{path}/{name}");
        match fields.iter().find(|(field, _)| field == name) {
            Some((_, form)) => form.walk(value, &at, errors),
            None => tell(errors, &at, unknown(fields, name)),
        }
    }
    for (name, form) in fields {
        match form {
            Form::Told | Form::Void(_) => drop(values.remove(*name)),
            Form::Needed(form) if !values.contains_key(*name) => {
                let error = format!("is missing: expected {}", form.wanted());
                tell(errors, &format!("{path}/{name}"), error);
            }
            _ => {}
        }
    }
}

fn tell(errors: &mut Vec<FieldError>, path: &str, error: String) {
    if errors.len() < ERRORS_MAX {
        let path = if path.is_empty() { "/" } else { path }.to_owned();
        errors.push(FieldError { path, error });
    }
}

/// Returns the error for an unknown field, with a similar name if there is one.
fn unknown(fields: &[Field], name: &str) -> String {
    let plain = name.to_lowercase();
    let distance = |field: &str| strsim::osa_distance(&field.to_lowercase(), &plain);
    let alike = fields.iter().map(|(field, _)| (distance(field), *field));
    match alike.min() {
        Some((distance, field)) if distance <= 1 + name.len() / 6 => {
            format!("unknown field: did you mean {field}?")
        }
        Some(_) | None => "unknown field".to_owned(),
    }
}

/// Returns a number as an integer, if it is one and not negative.
fn whole(number: &serde_json::Number) -> Option<u64> {
    let exact = |number: f64| {
        let is_whole = (0.0..9e15).contains(&number) && number.fract() == 0.0;
        is_whole.then_some(number as u64)
    };
    number.as_u64().or_else(|| exact(number.as_f64()?))
}

/// Returns whether a value of an unsupported field can be ignored.
fn is_void(value: &Value) -> bool {
    match value {
        Value::Null | Value::Bool(false) => true,
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.is_empty(),
        Value::Bool(true) | Value::Number(_) => false,
    }
}

fn shown(value: &Value) -> String {
    match value {
        Value::Array(_) => "a list".to_owned(),
        Value::Object(_) => "an object".to_owned(),
        value => value.to_string().chars().take(SHOWN_MAX).collect(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const ITEM: &[Field] = &[
        ("uri", Form::Needed(&Form::Text)),
        ("extract", Form::Flag),
        ("secret", Form::Void("there are no secrets")),
    ];
    const JOB: Form = Form::Object(&[
        ("instances", Form::Whole(10)),
        ("cpus", Form::Number),
        ("mem", Form::Mebibytes),
        ("env", Form::Map(&Form::Text)),
        ("fetch", Form::List(&Form::Object(ITEM))),
        ("where", Form::List(&Form::List(&Form::Plain))),
        ("kind", Form::Word(&["A", "B"])),
        ("mode", Form::Only(&["host"], "only the machine's network")),
        ("lost", Form::WordOr("disabled", &[("after", Form::Number)])),
        ("limit", Form::Or("unlimited", &Form::Mebibytes)),
        ("version", Form::Told),
    ]);

    #[test]
    fn valid_form_becomes_json() {
        let mut said = json!({
            "instances": 1.0, "cpus": 1, "env": {"A": "b", "C": null}, "version": {"x": [1]},
            "fetch": [{"uri": "a", "extract": null, "secret": [], "unheard": null}],
            "where": [["rack", "MAX_PER", 2], ["level", "IS", 0.8]], "kind": "A", "mode": "host",
            "lost": "disabled",
        });
        assert_eq!(JOB.check(&mut said), []);
        let expected = json!({
            "instances": 1, "cpus": 1, "env": {"A": "b"}, "fetch": [{"uri": "a"}],
            "where": [["rack", "MAX_PER", "2"], ["level", "IS", "0.8"]], "kind": "A",
            "mode": "host", "lost": "disabled",
        });
        assert_eq!(said, expected);
    }

    #[test]
    fn numbers_in_strings_are_converted() {
        let mut said = json!({"instances": "3", "cpus": "0.5", "mem": "1.5GB"});
        assert_eq!(JOB.check(&mut said), []);
        assert_eq!(said, json!({"instances": 3, "cpus": 0.5, "mem": 1536.0}));
        assert_eq!(JOB.check(&mut json!({"mem": 64})), []);
        let mut limits = [json!({"limit": "1GB"}), json!({"limit": "unlimited"})];
        assert!(limits.iter_mut().all(|limit| JOB.check(limit).is_empty()));
        assert_eq!(limits, [json!({"limit": 1024.0}), json!({"limit": "unlimited"})]);
        let errors = JOB.check(&mut json!({"limit": "all"}));
        assert!(
            errors[0].error.starts_with("expected \"unlimited\" or a number of MiB"),
            "{errors:?}"
        );
        for wrong in [
            json!({"instances": "1.5"}),
            json!({"instances": ""}),
            json!({"cpus": "500m"}),
            json!({"cpus": "-1"}),
            json!({"cpus": "1e3"}),
            json!({"mem": "much"}),
            json!({"mem": "1.2.3"}),
        ] {
            assert_eq!(JOB.check(&mut wrong.clone()).len(), 1, "{wrong}");
        }
    }

    #[test]
    fn form_errors_have_path_and_reason() {
        for (said, path, error) in [
            (json!([]), "/", "expected an object, found a list"),
            (
                json!({"instances": 1.5}),
                "/instances",
                "expected a whole number from 0 to 10, found 1.5",
            ),
            (
                json!({"instances": -1}),
                "/instances",
                "expected a whole number from 0 to 10, found -1",
            ),
            (
                json!({"env": {"VAT": 19}}),
                "/env/VAT",
                "expected a text, found 19: put it in quotes",
            ),
            (
                json!({"fetch": [{"uri": "a"}, {"url": "a"}]}),
                "/fetch(1)/url",
                "unknown field: did you mean uri?",
            ),
            (json!({"fetch": [{}]}), "/fetch(0)/uri", "is missing: expected a text"),
            (
                json!({"fetch": [{"uri": "a", "secret": "x"}]}),
                "/fetch(0)/secret",
                "there are no secrets",
            ),
            (json!({"colour": 1}), "/colour", "unknown field"),
            (json!({"kind": "C"}), "/kind", "expected one of A, B, found \"C\""),
            (json!({"mode": "bridge"}), "/mode", "only the machine's network"),
            (
                json!({"lost": "never"}),
                "/lost",
                "expected \"disabled\" or an object, found \"never\"",
            ),
        ] {
            let errors = JOB.check(&mut said.clone());
            let (path, error) = (path.to_owned(), error.to_owned());
            assert_eq!(errors.first(), Some(&FieldError { path, error }), "{said}");
        }
    }
}
