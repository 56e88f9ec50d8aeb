//! Converts the master's description in OpenAPI to Markdown.

use serde_json::Value;
use small_code::SortedMap;

use super::table;

const INTRODUCTION: &str = "\
# HTTP endpoints

The endpoints of a master that Apache Mesos does not have. The master serves this description as OpenAPI 3.1 at `/openapi.json`,
for generators of clients. Other pages describe the APIs of Apache Mesos on the [master](MESOS-MASTER.md) and the
[agent](MESOS-AGENT.md), those of [Marathon](SERVICES.md), [Chronos and Retz](JOBS.md), and how clients
[authenticate](SECURITY.md). Later releases can add fields to responses.
";

pub(super) fn page(document: &Value) -> String {
    let errors = text(&document["components"]["responses"]["Error"]["description"]);
    let mut page = format!("{INTRODUCTION}\n{errors}\n");
    for tag in items(&document["tags"]) {
        page += &format!("\n## {}\n{}\n", text(&tag["name"]), text(&tag["description"]));
        for (path, operations) in entries(&document["paths"]) {
            let operations = entries(operations).filter(|(_, it)| it["tags"][0] == tag["name"]);
            // Methods with the same summary share a section.
            let operations: Vec<_> = operations.collect();
            for same in
                operations.chunk_by(|(_, one), (_, other)| one["summary"] == other["summary"])
            {
                let methods = Vec::from_iter(same.iter().map(|(method, _)| method.to_uppercase()));
                page += &format!("\n### `{} {path}`\n{}", methods.join(", "), operation(same[0].1));
            }
        }
    }
    page += "\n## Schemas\n";
    for (name, schema) in entries(&document["components"]["schemas"]) {
        let description = schema.get("description").map_or_else(|| type_of(schema), text);
        page += &format!("\n### {name}\n{description}.\n");
        let fields = entries(&schema["properties"]).map(|(field, it)| {
            let is_required = items(&schema["required"]).any(|it| it == field);
            let optional = if is_required { "" } else { ", optional" };
            [format!("`{field}`"), type_of(it) + optional, text(&it["description"])]
        });
        page += &table(["field", "type", "meaning"], fields);
    }
    page
}

fn operation(operation: &Value) -> String {
    let mut section = format!("{}.", text(&operation["summary"]));
    for (media_type, _) in entries(&operation["requestBody"]["content"]) {
        section += &format!(" Body: `{media_type}`.");
    }
    for (status, response) in entries(&operation["responses"]) {
        let content = entries(&response["content"]);
        let content = content.map(|(media_type, it)| {
            let schema = it.get("schema").filter(|_| media_type == "application/json");
            schema.map_or_else(|| format!("`{media_type}`"), type_of)
        });
        section += &match (status, Vec::from_iter(content).join(" or ")) {
            ("default", _) => continue,
            ("101", _) => " Opens a WebSocket.".to_owned(),
            ("200", content) if content.is_empty() => continue,
            ("200", content) => format!(" Returns {content}."),
            _ => format!(" {status}: {}.", text(&response["description"])),
        };
    }
    let parameters = items(&operation["parameters"]).map(|it| {
        let required = if it["required"] == true { ", required" } else { "" };
        [
            format!("`{}`", text(&it["name"])),
            type_of(&it["schema"]) + required,
            text(&it["description"]),
        ]
    });
    section + "\n" + &table(["parameter", "type", "meaning"], parameters)
}

fn type_of(schema: &Value) -> String {
    if let Some((_, name)) = schema["$ref"].as_str().and_then(|it| it.rsplit_once('/')) {
        format!("[{name}](#{})", name.to_lowercase())
    } else if let Some(item) = schema.get("items") {
        format!("array of {}", type_of(item))
    } else if let Some(value) =
        schema.get("additionalProperties").filter(|it| it.get("type").is_some())
    {
        format!("object of {}", type_of(value))
    } else if let Some(values) = schema.get("enum") {
        Vec::from_iter(items(values).map(|it| format!("`{}`", text(it)))).join(", ")
    } else if schema["type"].is_array() {
        Vec::from_iter(items(&schema["type"]).map(text)).join(" or ")
    } else {
        text(&schema["type"])
    }
}

/// Returns the fields of an object, sorted by name whichever features `serde_json` has.
fn entries(value: &Value) -> impl Iterator<Item = (&str, &Value)> {
    let fields = value.as_object().into_iter().flatten();
    SortedMap::from_iter(fields.map(|(name, it)| (name.as_str(), it))).into_iter()
}

fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

fn text(value: &Value) -> String {
    value.as_str().expect("the value is a text").to_owned()
}
