//! Excludes the values that the gateway refuses from the schemas of requests.

use serde_json::{Value, json};

use super::components::{children, has_type};

/// Adds the ranges of numbers, and forbids unknown fields. Limits that the schema already has are kept.
pub(super) fn restrict(schema: &mut Value) {
    let is_composed = ["$ref", "allOf", "anyOf", "oneOf"].iter().any(|it| schema.get(it).is_some());
    let is_struct = has_type(schema, "object") && schema["properties"].is_object() && !is_composed;
    let limits = match schema["format"].as_str() {
        Some("int32") => json!({"minimum": i32::MIN, "maximum": i32::MAX}),
        Some("int64" | "int") => json!({"minimum": i64::MIN, "maximum": i64::MAX}),
        Some("uint32") => json!({"maximum": u32::MAX}),
        Some("uint64" | "uint") => json!({"maximum": u64::MAX}),
        Some("float") => json!({"minimum": f32::MIN, "maximum": f32::MAX}),
        _ if is_struct => json!({"additionalProperties": false}),
        _ => Value::Null,
    };
    if let (Value::Object(keywords), Value::Object(limits)) = (&mut *schema, limits) {
        for (keyword, limit) in limits {
            keywords.entry(keyword).or_insert(limit);
        }
    }
    children(schema).into_iter().for_each(|(_, child)| restrict(child));
}
