//! The named schemas of a document, and the references between them.

use std::collections::BTreeSet;

use percent_encoding::percent_decode_str;
use serde_json::{Map, Value, json};
use small_code::SortedSet;

/// Beginning of the references to schemas.
pub(super) const SCHEMAS: &str = "#/components/schemas/";
/// The keywords that list alternatives.
pub(super) const UNIONS: [&str; 2] = ["oneOf", "anyOf"];

/// Schemas by their names.
pub(super) type Components = Map<String, Value>;

/// Returns the name of the schema to which `schema` refers.
pub(super) fn referent(schema: &Value) -> Option<String> {
    let name = schema["$ref"].as_str()?.rsplit('/').next()?;
    Some(percent_decode_str(name).decode_utf8_lossy().replace("~1", "/").replace("~0", "~"))
}

/// Returns the schemas directly inside a schema. Each has the name of its property, or an empty one.
pub(super) fn children(schema: &mut Value) -> Vec<(&str, &mut Value)> {
    let mut found = Vec::new();
    for (keyword, value) in schema.as_object_mut().into_iter().flatten() {
        match (keyword.as_str(), value) {
            ("properties" | "patternProperties", Value::Object(fields)) => {
                found.extend(fields.iter_mut().map(|(name, field)| (name.as_str(), field)));
            }
            ("oneOf" | "anyOf" | "allOf" | "prefixItems", Value::Array(all)) => {
                found.extend(all.iter_mut().map(|it| ("", it)));
            }
            ("additionalProperties" | "unevaluatedProperties", value @ Value::Object(_))
            | ("items", value) => found.push(("", value)),
            _ => {}
        }
    }
    found
}

/// Returns the values of the keyword `type`.
pub(super) fn own_types(schema: &Value) -> impl Iterator<Item = &str> {
    let listed = schema["type"].as_array().into_iter().flatten();
    listed.chain([&schema["type"]]).filter_map(Value::as_str)
}

pub(super) fn has_type(schema: &Value, name: &str) -> bool {
    own_types(schema).any(|it| it == name)
}

/// Returns the JSON types that a schema allows, through its references and alternatives.
pub(super) fn types<'a>(schema: &'a Value, components: &'a Components) -> SortedSet<&'a str> {
    let (mut found, mut visited, mut pending) = (SortedSet::new(), SortedSet::new(), vec![schema]);
    while let Some(schema) = pending.pop() {
        if schema.get("type").is_some() {
            found.extend(own_types(schema));
        } else if let Some(name) = referent(schema) {
            pending.extend(components.get(&name).filter(|_| visited.insert(name)));
        } else if let Some(alternatives) = UNIONS.iter().find_map(|it| schema[it].as_array()) {
            pending.extend(alternatives);
        } else {
            found.extend(["array", "boolean", "null", "number", "object", "string"]);
        }
    }
    found
}

/// Returns a name as generators spell it in the names of types.
pub(super) fn pascal_case(name: &str) -> String {
    let words = name.split(|it: char| !it.is_alphanumeric()).map(str::chars);
    words
        .flat_map(|mut word| word.next().map(|it| it.to_ascii_uppercase()).into_iter().chain(word))
        .collect()
}

/// Returns `name`, with a number at its end if a generator would confuse it with one of the `taken` names.
pub(super) fn unused<'a>(name: &str, taken: impl IntoIterator<Item = &'a String>) -> String {
    let taken: BTreeSet<String> = taken.into_iter().map(|it| pascal_case(it)).collect();
    let mut names =
        std::iter::once(name.to_owned()).chain((2..).map(|number| format!("{name}{number}")));
    names.find(|it| !taken.contains(&pascal_case(it))).expect("the numbers do not end")
}

/// Moves a schema to the components, and leaves a reference in its place.
pub(super) fn extract(schema: &mut Value, name: &str, components: &mut Components) {
    let name = unused(&pascal_case(name), components.keys());
    let reference = json!({"$ref": format!("{SCHEMAS}{name}")});
    components.insert(name, std::mem::replace(schema, reference));
}
