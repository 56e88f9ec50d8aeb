//! Merges Compose files, and services with those that they extend. All values are in their long forms.

use std::collections::HashMap;

use serde_json::Value;

use super::values::{Fields, text_of};
use crate::app::Flaw;

/// Fields of services whose values replace those of earlier files as a whole.
const REPLACED: [&str; 2] = ["command", "entrypoint"];

/// Merges a later value into an earlier one. `place`: names of the fields that contain it.
///
/// # Errors
/// Fails if one value is a list or an object, and the other is not.
pub(super) fn merge(earlier: Value, later: Value, place: &mut Vec<String>) -> Result<Value, Flaw> {
    let names: Vec<&str> = place.iter().map(String::as_str).collect();
    let of_service = match names[..] {
        ["services", _, key] if REPLACED.contains(&key) => return Ok(later),
        // A variable without a value gets that of this environment.
        ["services", _, "environment" | "ulimits", _] | ["services", _, "healthcheck", "test"] => {
            return Ok(later);
        }
        ["services", _, "logging"] if has_other_driver(&earlier, &later) => return Ok(later),
        ["services", _, key] => Some(key.to_owned()),
        _ => None,
    };
    match (earlier, later) {
        (earlier, Value::Null) => Ok(earlier),
        (Value::Object(mut all), Value::Object(later)) => {
            for (name, value) in later {
                let value = match all.remove(&name) {
                    Some(earlier) => {
                        place.push(name.clone());
                        let merged = merge(earlier, value, place);
                        place.pop();
                        merged?
                    }
                    None => value,
                };
                all.insert(name, value);
            }
            Ok(Value::Object(all))
        }
        (Value::Array(earlier), Value::Array(later)) => {
            let key = of_service.unwrap_or_default();
            Ok(unique(&key, earlier.into_iter().chain(later)))
        }
        (Value::Null, later) => Ok(later),
        (Value::Array(_) | Value::Object(_), _) | (_, Value::Array(_) | Value::Object(_)) => {
            let error =
                "has another form than in the file before: use the same in both, or `!override`";
            Err(Flaw::new(format!("/{}", place.join("/")), error))
        }
        (_, later) => Ok(later),
    }
}

/// Returns the items of a service's list `key` without repetitions. A later item takes the place of the one that it
/// repeats.
pub(super) fn unique(key: &str, items: impl Iterator<Item = Value>) -> Value {
    let (mut all, mut places) = (Vec::new(), HashMap::new());
    for item in items {
        let place = *places.entry(identity(key, &item)).or_insert(all.len());
        match all.get_mut(place) {
            Some(earlier) => *earlier = item,
            None => all.push(item),
        }
    }
    Value::Array(all)
}

fn has_other_driver(earlier: &Value, later: &Value) -> bool {
    let (earlier, later) = (earlier.get("driver"), later.get("driver"));
    earlier.is_some() && later.is_some() && earlier != later
}

/// Returns the property in which items of a list differ. Of two items with the same one, the later one replaces the
/// other.
fn identity(key: &str, item: &Value) -> String {
    let text = |name: &str| item.get(name).and_then(text_of).unwrap_or_default();
    match key {
        "volumes" | "devices" if item.is_object() => text("target"),
        "env_file" | "label_file" => text("path"),
        "configs" | "secrets" => {
            let target = Some(text("target")).filter(|target| !target.is_empty());
            let target = target.unwrap_or_else(|| text("source"));
            let directory = if key == "secrets" { "/run/secrets/" } else { "/" };
            target.strip_prefix(directory).unwrap_or(&target).to_owned()
        }
        "ports" => {
            // A port for all addresses is published for IPv4 and IPv6 at once.
            let ip = Some(text("host_ip")).filter(|ip| !["0.0.0.0", "::"].contains(&ip.as_str()));
            let port = ["published", "target", "protocol"].map(text).join(" ");
            format!("{} {port}", ip.unwrap_or_default())
        }
        _ => item.to_string(),
    }
}

/// Removes the value at a place, so that a later file replaces it.
pub(super) fn remove(from: &mut Fields, place: &[String]) {
    let (Some(first), rest) = (place.first(), place.get(1..).unwrap_or_default()) else {
        return;
    };
    match from.get_mut(first) {
        Some(Value::Object(inner)) if !rest.is_empty() => remove(inner, rest),
        Some(_) if rest.is_empty() => drop(from.remove(first)),
        Some(_) | None => {}
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn merged(earlier: Value, later: Value) -> Result<Value, String> {
        let file = |service: Value| json!({"services": {"web": service}});
        let merged = merge(file(earlier), file(later), &mut Vec::new());
        let mut merged = merged.map_err(|flaw| flaw.path)?;
        Ok(merged["services"]["web"].take())
    }

    #[test]
    fn fields_are_merged_by_the_rules_of_the_specification() {
        let port = |published: &str| json!({"target": 80, "published": published});
        let volume = |source: &str| json!({"source": source, "target": "/work"});
        let earlier = json!({
            "image": "a", "command": ["echo", "foo"], "dns": ["1.1.1.1"], "environment": {"A": "1", "B": "1"},
            "ulimits": {"nofile": 1},
            "ports": [port("8080")], "volumes": [volume("foo")], "cap_add": ["A"],
            "healthcheck": {"test": ["CMD", "a"], "interval": "1s"},
            "logging": {"driver": "x", "options": {"a": "1"}}, "depends_on": {"db": {"condition": "service_started"}},
        });
        let later = json!({
            "image": "b", "command": ["echo", "bar"], "dns": ["8.8.8.8"], "environment": {"B": null, "C": "2"},
            "ulimits": {"nofile": {"soft": 1, "hard": 2}},
            "ports": [port("8443"), port("8080")], "volumes": [volume("bar")], "cap_add": ["A"],
            "healthcheck": {"test": ["CMD", "b"]}, "logging": {"driver": "y"},
            "depends_on": {"db": {"condition": "service_healthy"}}, "working_dir": null,
        });
        let expected = json!({
            "image": "b", "command": ["echo", "bar"], "dns": ["1.1.1.1", "8.8.8.8"],
            "ulimits": {"nofile": {"soft": 1, "hard": 2}},
            "environment": {"A": "1", "B": null, "C": "2"}, "ports": [port("8080"), port("8443")],
            "volumes": [volume("bar")], "cap_add": ["A"], "healthcheck": {"test": ["CMD", "b"], "interval": "1s"},
            "logging": {"driver": "y"}, "depends_on": {"db": {"condition": "service_healthy"}}, "working_dir": null,
        });
        assert_eq!(merged(earlier, later).unwrap(), expected);
        let error = merged(json!({"deploy": {}}), json!({"deploy": "x"}));
        assert_eq!(error.unwrap_err(), "/services/web/deploy");
    }

    #[test]
    fn values_are_removed_by_their_place() {
        let mut file =
            json!({"services": {"app": {"ports": [1], "environment": {"FOO": "a", "B": "b"}}}});
        let fields = file.as_object_mut().unwrap();
        for place in
            ["services.app.ports", "services.app.environment.FOO", "services.x.y", "volumes"]
        {
            let place: Vec<String> = place.split('.').map(str::to_owned).collect();
            remove(fields, &place);
        }
        assert_eq!(file, json!({"services": {"app": {"environment": {"B": "b"}}}}));
    }
}
