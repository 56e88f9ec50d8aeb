//! Differences between two definitions of an app, field by field.

use serde::Serialize;
use serde_json::Value;

use crate::app::App;

/// A field that differs.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Difference {
    /// Path of the field, such as `healthChecks(0)/path`.
    pub field: String,
    /// Value in the first definition; null if it has none.
    pub before: Value,
    /// Value in the second definition; null if it has none.
    pub after: Value,
}

/// Returns the fields in which two definitions differ.
pub fn differences(before: &App, after: &App) -> Vec<Difference> {
    let mut found = Vec::new();
    compare("", &fields(before), &fields(after), &mut found);
    found
}

/// Returns the definition of an app, with whole numbers and without missing fields.
pub(crate) fn fields(app: &App) -> Value {
    let mut json = serde_json::to_value(app.spelled_out()).unwrap_or_default();
    // Checks without `delaySeconds` start at once, unlike those that name Marathon's default.
    let checks = json["healthChecks"].as_array_mut().into_iter().flatten();
    for (check, _) in checks.zip(&app.health_checks).filter(|(_, it)| it.default_delay) {
        check["delaySeconds"] = Value::Null;
    }
    simplify(&mut json, false);
    json
}

/// Removes missing fields, and the decimal points of whole numbers: 128 is easier to read than
/// 128.0. In the items of lists, also removes empty fields.
fn simplify(json: &mut Value, in_list: bool) {
    match json {
        Value::Object(fields) => {
            fields.retain(|_, value| !(value.is_null() || (in_list && is_empty(value))));
            let fields = fields.values_mut();
            fields.for_each(|value| simplify(value, in_list));
        }
        Value::Array(items) => items.iter_mut().for_each(|item| simplify(item, true)),
        Value::Number(number) => {
            let whole = number.as_f64().filter(|it| it.fract() == 0.0 && it.abs() < 1e15);
            if let Some(whole) = whole {
                *json = (whole as i64).into();
            }
        }
        _ => {}
    }
}

fn compare(field: &str, before: &Value, after: &Value, found: &mut Vec<Difference>) {
    match (before, after) {
        _ if before == after => {}
        (Value::Object(old), Value::Object(new)) => {
            let removed = old.keys().filter(|name| !new.contains_key(*name));
            for name in new.keys().chain(removed) {
                let slash = if field.is_empty() { "" } else { "/" };
                let inner = format!("{field}{slash}{name}");
                let value = |of: &serde_json::Map<String, Value>| of.get(name).cloned();
                let (old, new) = (value(old).unwrap_or_default(), value(new).unwrap_or_default());
                compare(&inner, &old, &new, found);
            }
        }
        // Lists of plain values, such as arguments, are easier to compare as a whole.
        (Value::Array(old), Value::Array(new)) if old.iter().chain(new).all(Value::is_object) => {
            for place in 0..old.len().max(new.len()) {
                let inner = format!("{field}({place})");
                let value = |of: &[Value]| of.get(place).cloned().unwrap_or_default();
                compare(&inner, &value(old), &value(new), found);
            }
        }
        _ => found.push(Difference {
            field: field.to_owned(),
            before: some(before),
            after: some(after),
        }),
    }
}

/// Returns a value, or null if it is empty, which means the same as a missing one.
fn some(value: &Value) -> Value {
    match is_empty(value) {
        true => Value::Null,
        false => value.clone(),
    }
}

fn is_empty(value: &Value) -> bool {
    match value {
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.is_empty(),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::app::read_app;
    use crate::path::PathId;

    #[test]
    fn differences_name_single_fields() {
        let app = |json| read_app(json, &PathId::root()).unwrap();
        let before = app(json!({
            "id": "/a", "cmd": "run", "mem": 128, "env": {"LEVEL": "2", "OLD": "x"}, "ports": [],
            "healthChecks": [{"protocol": "COMMAND", "command": {"value": "true"}}],
        }));
        let after = app(json!({
            "id": "/a", "args": ["run", "it"], "mem": 0.5, "env": {"LEVEL": "3"}, "ports": [],
            "healthChecks": [{"protocol": "COMMAND", "command": {"value": "test"}}],
        }));
        let found = differences(&before, &after);
        let found: Vec<_> =
            found.iter().map(|it| format!("{}: {} -> {}", it.field, it.before, it.after)).collect();
        let mut expected = [
            "cmd: \"run\" -> null",
            "args: null -> [\"run\",\"it\"]",
            "mem: 128 -> 0.5",
            "env/LEVEL: \"2\" -> \"3\"",
            "env/OLD: \"x\" -> null",
            "healthChecks(0)/command/value: \"true\" -> \"test\"",
        ];
        let mut found: Vec<&str> = found.iter().map(String::as_str).collect();
        found.sort_unstable();
        expected.sort_unstable();
        assert_eq!(found, expected);
        assert_eq!(differences(&before, &before), []);
    }
}
