//! Rewrites the schemas of `schemars` into equivalent ones that generators of clients understand.
//!
//! Most rules exist for openapi-python-client. It derives the names of classes from the positions of schemas, so a
//! schema that already works must not move.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::components::{Components, UNIONS, children, extract, has_type, referent, unused};

/// Rewrites a schema and all schemas inside it. `components` are the ones that `schemars` has generated.
pub(super) fn simplify(schema: &mut Value, components: &Components) {
    simplify_within(schema, components, &[]);
}

/// `inlined`: the components that were copied into the enclosing schemas. Copying one again would never end.
fn simplify_within(schema: &mut Value, components: &Components, inlined: &[String]) {
    if let Value::Bool(allows_all) = *schema {
        *schema = if allows_all { json!({}) } else { json!({"not": {}}) };
    }
    let mut inlined = inlined.to_vec();
    if schema["type"] == "object" {
        // The generator ignores what is beside a reference, such as the tag of a newtype variant.
        while let Some(name) = referent(schema).filter(|name| !inlined.contains(name))
            && let Some(component) = components.get(&name)
        {
            remove(schema, "$ref");
            merge(schema, component);
            inlined.push(name);
        }
        distribute(schema);
    }
    describe_map_values(schema);
    if has_type(schema, "array") && schema.get("items").or(schema.get("prefixItems")).is_none() {
        schema["items"] = json!({});
    }
    // The generator converts the default of a union to the wrong alternative, or rejects it.
    if schema.get("anyOf").is_some() || schema["type"].is_array() && schema["default"].is_object() {
        remove(schema, "default");
    }
    for keyword in UNIONS {
        let alternatives = schema.get_mut(keyword).and_then(Value::as_array_mut);
        for alternative in alternatives.into_iter().flatten() {
            // A unit variant with a doc comment. Python would raise an error instead of trying the next variant.
            if alternative["type"] == "string"
                && let Some(name) = remove(alternative, "const")
            {
                alternative["allOf"] = json!([{"type": "string", "const": name}]);
            }
        }
    }
    for (_, child) in children(schema) {
        simplify_within(child, components, &inlined);
    }
}

fn remove(schema: &mut Value, keyword: &str) -> Option<Value> {
    schema.as_object_mut()?.remove(keyword)
}

/// Adds the fields of `other` to the schema of an object, as `serde(flatten)` does.
fn merge(schema: &mut Value, other: &Value) {
    if !schema.is_object() || schema["type"] == "null" {
        *schema = json!({});
    }
    for (keyword, added) in other.as_object().into_iter().flatten() {
        match (keyword.as_str(), &mut schema[keyword], added) {
            (_, own @ Value::Null, _) => *own = added.clone(),
            ("properties", Value::Object(own), Value::Object(added)) => {
                for (name, field) in added {
                    own.entry(name).or_insert_with(|| field.clone());
                }
            }
            ("required" | "allOf", Value::Array(own), Value::Array(added)) => {
                own.extend(Vec::from_iter(added.iter().filter(|it| !own.contains(it)).cloned()));
            }
            ("oneOf" | "anyOf" | "$ref", ..) => {
                merge(schema, &json!({"allOf": [{keyword: added}]}))
            }
            _ => {}
        }
    }
}

/// Moves the fields of a struct into each variant of its flattened enum. The generator reads only the variants.
fn distribute(schema: &mut Value) {
    if let Some(Value::Array(parts)) = remove(schema, "allOf") {
        parts.iter().for_each(|part| merge(schema, part));
    }
    let union = UNIONS.into_iter().find_map(|it| Some((it, remove(schema, it)?)));
    if let Some((keyword, Value::Array(mut variants))) = union {
        let notes = ["title", "description"].map(|it| Some((it, remove(schema, it)?)));
        variants.iter_mut().for_each(|variant| merge(variant, schema));
        *schema = notes.into_iter().flatten().chain([(keyword, variants.into())]).collect();
    } else if schema.get("$ref").is_none()
        && let Some(others) = remove(schema, "unevaluatedProperties")
    {
        schema["additionalProperties"] = others;
    }
}

/// Replaces `patternProperties`, with which Python reads a map as empty.
fn describe_map_values(schema: &mut Value) {
    let Some(patterns) = schema["patternProperties"].as_object() else { return };
    let Some(values) = patterns.values().next().cloned() else { return };
    if schema["additionalProperties"] != false || patterns.values().any(|it| *it != values) {
        return;
    }
    // JSON has no leading zeros, also in keys.
    let exact = patterns.keys().map(|pattern| match pattern.as_str() {
        r"^\d+$" => "^(0|[1-9][0-9]*)$",
        r"^-?\d+$" => "^(0|-?[1-9][0-9]*)$",
        other => other,
    });
    let keys = json!({"pattern": Vec::from_iter(exact).join("|")});
    schema["propertyNames"] = match schema["properties"].as_object() {
        Some(fields) => json!({"anyOf": [keys, {"enum": Vec::from_iter(fields.keys())}]}),
        None => keys,
    };
    schema["additionalProperties"] = values;
    remove(schema, "patternProperties");
}

/// Names the objects for which the generator cannot create a class otherwise.
pub(super) fn name_classes(components: &mut Components) {
    let original = components.clone();
    for (name, mut schema) in original.clone() {
        if schema["type"] != "object" {
            for (index, variant) in outermost_objects(&mut schema).into_iter().enumerate() {
                // The generator visits a variant twice, and then takes the objects in it for duplicates.
                for (field, value) in children(variant) {
                    for object in outermost_objects(value) {
                        extract(object, &format!("{name}_{field}"), components);
                    }
                }
                if depends_on(variant, &name, &original, &mut BTreeSet::new()) {
                    let label = label(variant).map_or(index.to_string(), str::to_owned);
                    extract(variant, &format!("{name}_{label}_Variant"), components);
                }
            }
        }
        components.insert(name, schema);
    }
}

/// Gives the Python class of a type named `Response` another name if a method returns it. The module of that method
/// imports the client's own `Response`.
pub(super) fn retitle_response(components: &mut Components, paths: &Value) {
    let is_returned = paths.as_object().into_iter().flatten().any(|(_, path)| {
        let reply = &path["post"]["responses"]["200"]["content"]["application/json"]["schema"];
        depends_on(&mut reply.clone(), "Response", components, &mut BTreeSet::new())
    });
    let title = json!({"title": unused("ResponseModel", components.keys())});
    if is_returned
        && let Some(schema) = components.get_mut("Response")
        && (schema["type"] == "object" || schema["enum"].is_array())
    {
        merge(schema, &title);
    }
}

fn outermost_objects(schema: &mut Value) -> Vec<&mut Value> {
    if schema["type"] == json!(["object", "null"]) {
        // Only a plain object gets a class of its own.
        schema["type"] = "object".into();
        *schema = json!({"anyOf": [schema.take(), {"type": "null"}]});
    }
    if schema["type"] == "object" {
        return vec![schema];
    }
    children(schema).into_iter().flat_map(|(_, child)| outermost_objects(child)).collect()
}

/// Returns the name of a variant: the value of its tag, or its first field.
fn label(variant: &Value) -> Option<&str> {
    let fields = variant["properties"].as_object()?;
    fields.values().find_map(|it| it["const"].as_str()).or(variant["required"][0].as_str())
}

/// Returns true if `schema` leads to the component `target` without passing a named object. The generator can resolve
/// a cycle only at such an object.
fn depends_on(
    schema: &mut Value,
    target: &str,
    components: &Components,
    visited: &mut BTreeSet<String>,
) -> bool {
    match referent(schema) {
        Some(name) if name == target => true,
        Some(name) => components
            .get(&name)
            .filter(|it| it["type"] != "object" && visited.insert(name))
            .is_some_and(|it| depends_on(&mut it.clone(), target, components, visited)),
        None => {
            children(schema).into_iter().any(|(_, it)| depends_on(it, target, components, visited))
        }
    }
}
