//! Describes the public methods of a program in OpenAPI 3.1.

mod components;
mod parameters;
mod portable;
mod strict;
#[cfg(test)]
mod tests;

use std::any::Any;
use std::collections::BTreeMap;
use std::marker::PhantomData;

use entities::__private::Method;
use schemars::generate::SchemaSettings;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde_json::{Map, Value, json};

use crate::methods::reply::is_unwrapped;
use crate::serving::entity_kinds::EntityKinds;
use components::{Components, SCHEMAS, pascal_case, referent, unused};

/// Describes the reply of a method that returns a promise. The status 202 is not declared as a response, because
/// generators would add its body to the type of the reply, also for the clients that never receive it.
const PROMISED: &str = "The result of the promise. With the header `Prefer: wait=25`, the status is 202 if there is \
    no result after 25 seconds: then repeat the call with the same `request` or Idempotency-Key";

/// Returns the schema of a type. `None`: the type does not implement `JsonSchema`.
pub type Described = Option<fn(&mut SchemaGenerator) -> Schema>;

/// Has the constant `SCHEMA` for `T`, and `OK` and `ERR` for the parts of a `Result`. See
/// [`probes`](crate::__private::probes).
pub struct Schemas<T>(PhantomData<T>);

impl<T: JsonSchema> Schemas<T> {
    pub const SCHEMA: Described = Some(SchemaGenerator::subschema_for::<T>);
}

impl<T: JsonSchema, E> Schemas<Result<T, E>> {
    pub const OK: Described = Some(SchemaGenerator::subschema_for::<T>);
}

impl<T, E: JsonSchema> Schemas<Result<T, E>> {
    pub const ERR: Described = Some(SchemaGenerator::subschema_for::<E>);
}

pub trait WithoutSchema {
    const SCHEMA: Described = None;
    const OK: Described = None;
    const ERR: Described = None;
}

impl<T> WithoutSchema for Schemas<T> {}

/// An argument of a method.
pub struct Argument {
    /// Its name in JSON.
    pub name: &'static str,
    pub schema: Described,
    /// True if it has a default.
    pub is_optional: bool,
}

/// A public method.
pub struct Operation {
    pub name: &'static str,
    pub docs: &'static [&'static str],
    pub arguments: Vec<Argument>,
    /// The whole reply, and its `Ok` and `Err`.
    pub reply: [Described; 3],
    pub event: Described,
}

/// Called by the generated code.
pub fn add(operations: &mut dyn Any, operation: Operation) {
    operations
        .downcast_mut::<Vec<Operation>>()
        .expect("`document` passes this type")
        .push(operation);
}

/// Collects the schemas of the values that move in one direction. A type can have other fields in each.
struct Direction {
    generator: SchemaGenerator,
    warnings: Vec<String>,
}

impl Direction {
    fn new(settings: SchemaSettings, path: &'static str) -> Direction {
        let settings = settings.with(|settings| {
            (settings.definitions_path, settings.meta_schema) = (path.into(), None)
        });
        Direction { generator: settings.into_generator(), warnings: Vec::new() }
    }

    fn schema(&mut self, described: Described, what: std::fmt::Arguments<'_>) -> Value {
        let Some(describe) = described else {
            let advice = "derive `JsonSchema` for its type, and do not use `serde(with)`";
            self.warnings.push(format!("{what} is described as any value: {advice}"));
            return json!({});
        };
        let schema = describe(&mut self.generator).to_value();
        self.adapt(schema)
    }

    fn adapt(&self, mut schema: Value) -> Value {
        portable::simplify(&mut schema, self.generator.definitions());
        if self.generator.contract().is_deserialize() {
            strict::restrict(&mut schema);
        }
        schema
    }

    fn components(&self) -> Components {
        let all = self.generator.definitions().clone().into_iter();
        all.map(|(name, schema)| (name, self.adapt(schema))).collect()
    }
}

/// Returns the schemas of both directions, and points the references in `paths` at them.
fn join(requests: &Direction, responses: &Direction, paths: &mut Value) -> Components {
    let (mut all, mut suffixes) = (responses.components(), BTreeMap::new());
    for (name, schema) in requests.components() {
        let unique = unused(&format!("{name}Input"), all.keys());
        suffixes.insert(name.clone(), unique[name.len()..].to_owned());
        all.insert(unique, schema);
    }
    all.values_mut().chain([&mut *paths]).for_each(|value| rename(value, &suffixes));
    portable::name_classes(&mut all);
    portable::retitle_response(&mut all, paths);
    all
}

/// Points the references to the schemas of requests at their names in the document.
fn rename(value: &mut Value, suffixes: &BTreeMap<String, String>) {
    if let Some(encoded) = value["$ref"].as_str().and_then(|it| it.strip_prefix("#/requests/"))
        && let Some(suffix) = referent(value).and_then(|name| suffixes.get(&name))
    {
        value["$ref"] = format!("{SCHEMAS}{encoded}{suffix}").into();
    }
    match value {
        Value::Object(fields) => fields.values_mut().for_each(|it| rename(it, suffixes)),
        Value::Array(values) => values.iter_mut().for_each(|it| rename(it, suffixes)),
        _ => {}
    }
}

/// Numbers the operations whose ids are taken, as with `User::session_count` and `UserSession::count`.
fn number_duplicates(paths: &mut Map<String, Value>) {
    let operations = paths.values_mut().filter_map(Value::as_object_mut).flat_map(Map::values_mut);
    let ids = Vec::from_iter(operations.map(|it| &mut it["operationId"]));
    let mut taken = Vec::from_iter(ids.iter().filter_map(|id| id.as_str()).map(pascal_case));
    for (index, id) in ids.into_iter().enumerate() {
        if let Value::String(id) = id
            && taken[..index].contains(&taken[index])
        {
            *id = unused(id, &taken);
            taken.push(id.clone());
        }
    }
}

/// Returns true if a schema accepts `null`, as that of an `Option` does. Such an argument may be missing.
fn is_nullable(schema: &Value) -> bool {
    let any = |value: &Value, test: fn(&Value) -> bool| {
        value.as_array().is_some_and(|all| all.iter().any(test))
    };
    any(&schema["type"], |it| it == "null") || any(&schema["anyOf"], |it| it["type"] == "null")
}

fn content(description: &str, media_type: &str, schema: Value) -> Value {
    json!({"description": description, "content": {media_type: {"schema": schema}}})
}

fn object(fields: Value) -> Value {
    let names: Vec<&String> = fields.as_object().into_iter().flat_map(Map::keys).collect();
    json!({"type": "object", "required": names, "properties": fields})
}

fn operation(
    (kind, single): (&str, Option<&str>),
    method: Method,
    described: &Operation,
    requests: &mut Direction,
    responses: &mut Direction,
) -> Value {
    let (name, [whole, ok, err]) = (format!("{kind}/{}", method.name), described.reply);
    let value = responses
        .schema(if is_unwrapped(method) { ok } else { whole }, format_args!("the reply of {name}"));
    let mut failure = object(json!({"error": {"type": "string"}}));
    if method.describe_error.is_some() {
        failure["properties"]["details"] =
            responses.schema(err, format_args!("the error of {name}"));
    }
    let docs: Vec<&str> =
        described.docs.iter().map(|line| line.strip_prefix(' ').unwrap_or(line)).collect();
    let mut operation = json!({
        "operationId": format!("{kind}_{}", method.name), "tags": [kind], "description": docs.join("\n"),
        "responses": {"default": content("An error of the method or of the runtime", "application/json", failure)},
    });
    let arguments =
        described.arguments.iter().map(|Argument { name: argument, schema, is_optional }| {
            let may_be_missing = *is_optional || schema.is_none();
            let schema =
                requests.schema(*schema, format_args!("the argument `{argument}` of {name}"));
            (*argument, !may_be_missing && !is_nullable(&schema), schema)
        });
    let (arguments, mut parameters) = (Vec::from_iter(arguments), vec![parameters::key(single)]);
    if method.is_subscription {
        parameters.push(parameters::position());
        parameters.extend(arguments.iter().map(|(name, is_required, schema)| {
            parameters::argument(name, *is_required, schema, requests.generator.definitions())
        }));
        let event = responses.schema(described.event, format_args!("an event of {kind}"));
        let updates = json!({"oneOf": [
            object(json!({
                "type": {"const": "snapshot"}, "value": value, "position": {"type": "string"},
                "is_resumed": {"type": "boolean"},
            })),
            object(json!({"type": {"const": "event"}, "value": event, "position": {"type": ["string", "null"]}})),
        ]});
        operation["responses"]["200"] =
            content("The updates of the subscription", "text/event-stream", updates);
    } else {
        if !method.is_read {
            parameters.extend(parameters::request_ids());
        }
        if !arguments.is_empty() {
            let required: Vec<&str> = arguments
                .iter()
                .filter(|(_, is_required, _)| *is_required)
                .map(|it| it.0)
                .collect();
            let properties: Map<_, _> =
                arguments.into_iter().map(|(name, _, schema)| (name.to_owned(), schema)).collect();
            let body = json!({
                "type": "object", "required": required, "properties": properties, "additionalProperties": false,
            });
            operation["requestBody"] = content("The arguments", "application/json", body);
            operation["requestBody"]["required"] = true.into();
        }
        let description = if method.promised.is_some() { PROMISED } else { "The reply" };
        operation["responses"]["200"] = content(description, "application/json", value);
    }
    operation["parameters"] = parameters.into();
    if method.is_anonymous {
        operation["security"] = json!([]);
    }
    operation
}

/// Returns the document of a program, and a warning for each value that it cannot describe.
pub(crate) fn document(name: &str, kinds: &EntityKinds) -> (Value, Vec<String>) {
    let mut requests =
        Direction::new(SchemaSettings::draft2020_12().for_deserialize(), "/requests");
    let mut responses =
        Direction::new(SchemaSettings::draft2020_12().for_serialize(), "/components/schemas");
    let mut paths = Map::new();
    for kind in kinds.iter() {
        let Some(methods) = kind.methods else {
            responses
                .warnings
                .push(format!("{} is left out, because it does not use `#[entity]`", kind.name));
            continue;
        };
        let mut operations = Vec::<Operation>::new();
        (kind.describe)(&mut operations);
        for described in &operations {
            let Some(method) = methods.iter().find(|method| method.name == described.name) else {
                continue;
            };
            let verb = if method.is_subscription { "get" } else { "post" };
            let entity = (kind.name, kind.single.as_deref());
            let operation = operation(entity, *method, described, &mut requests, &mut responses);
            paths.insert(
                format!("/{}/{{key}}/{}", kind.name, method.name),
                json!({verb: operation}),
            );
        }
    }
    number_duplicates(&mut paths);
    let mut paths = Value::Object(paths);
    let schemas = join(&requests, &responses, &mut paths);
    let mut warnings = [requests.warnings, responses.warnings].concat();
    warnings.dedup();
    let document = json!({
        "openapi": "3.1.0", "info": {"title": name, "version": "1"}, "paths": paths, "security": [{"token": []}, {}],
        "components": {"schemas": schemas, "securitySchemes": {"token": {"type": "http", "scheme": "bearer"}}},
    });
    (document, warnings)
}

/// Text in JSON.
macro_rules! text_schema {
    ($([$($parameter:ident),*] $ty:ty),*) => { $(
        impl<$($parameter),*> JsonSchema for $ty {
            fn inline_schema() -> bool {
                true
            }

            fn schema_name() -> std::borrow::Cow<'static, str> {
                String::schema_name()
            }

            fn json_schema(generator: &mut SchemaGenerator) -> Schema {
                String::json_schema(generator)
            }
        }
    )* };
}

text_schema!([T, E] crate::methods::promise::Promise<T, E>, [] crate::methods::index::Cursor);
