//! Describes the parameters in the path, the query and the headers of a request.

use serde_json::{Value, json};

use super::components::{Components, types};

/// The text of a `Position`.
const POSITION: &str = "^[0-9]{1,19}-[0-9a-f]{1,16}-[0-9a-f]{1,16}$";

fn text(name: &str, place: &str, pattern: &str, description: &str) -> Value {
    let schema = json!({"type": "string", "pattern": pattern});
    json!({"name": name, "in": place, "required": place == "path", "description": description, "schema": schema})
}

/// `single`: the only valid key. `None`: the kind has many entities.
pub(super) fn key(single: Option<&str>) -> Value {
    let Some(single) = single else { return text("key", "path", r"[\s\S]", "Key of the entity") };
    let escape = |it| r"\^$.|?*+()[]{}".contains(it).then_some('\\').into_iter().chain([it]);
    let pattern = format!("^{}$", String::from_iter(single.chars().flat_map(escape)));
    text("key", "path", &pattern, &format!("Key of the entity: always `{single}`"))
}

/// Returns the two ways to make a repeated call take effect once.
pub(super) fn request_ids() -> [Value; 2] {
    let dated = "Instead of Idempotency-Key, for two minutes: MILLISECONDS-RANDOM, with the current Unix time";
    [
        text("Idempotency-Key", "header", r#"[^\s"]"#, "Calls with the same key take effect once"),
        text("request", "query", "^[0-9]{13}-.{8,}$", dated),
    ]
}

pub(super) fn position() -> Value {
    text(
        "Last-Event-ID",
        "header",
        POSITION,
        "Position after which the stored events are sent first",
    )
}

/// Describes an argument of a subscription.
///
/// An array or an object is declared as a string that contains JSON. OpenAPI has `content` for that purpose, but
/// generators drop such a parameter, or do not send it as JSON.
pub(super) fn argument(
    name: &str,
    is_required: bool,
    schema: &Value,
    components: &Components,
) -> Value {
    let mut parameter =
        json!({"name": name, "in": "query", "required": is_required, "schema": schema});
    let mut types = types(schema, components);
    // Clients leave out a parameter that is `null`.
    let needs_null = is_required && types.remove("null");
    if types.remove("array") | types.remove("object") | needs_null {
        types.insert("string");
        let types = if types.len() == 1 { json!("string") } else { json!(types) };
        parameter["description"] = "The value as JSON".into();
        parameter["schema"] =
            json!({"type": types, "contentMediaType": "application/json", "contentSchema": schema});
    }
    parameter
}
