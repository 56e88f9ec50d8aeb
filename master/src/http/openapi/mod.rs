//! The endpoints that Apache Mesos does not have. One declaration adds the route and its description in OpenAPI.

use std::sync::LazyLock;

use api::authentication::Realm;
use libproc::http::{Answer, Request, Respond as _, Response, Routes, StatusCode};
use libproc::prelude::Context;
use serde_json::{Value, json};

use crate::process::MasterProcess;

/// The part of the document that does not depend on routes: the introduction, authentication, and the schemas.
const FRAME: &str = include_str!("frame.json");

type Serve<R> = fn(&mut MasterProcess, Request, &mut Context<MasterProcess>) -> R;

/// Collects the declarations of endpoints.
pub(super) struct Endpoints<'a> {
    /// `None`: only the descriptions are needed.
    routes: Option<&'a mut Routes<MasterProcess>>,
    operations: Vec<Operation>,
    /// Heading of the next operations.
    tag: &'static str,
}

/// The description of a method on a path.
#[derive(Default)]
pub(super) struct Operation {
    method: &'static str,
    path: &'static str,
    summary: &'static str,
    tag: &'static str,
    parameters: Vec<Parameter>,
    /// `None`: the request has no body.
    body: Option<Body>,
    /// Media types of the response, each with the name of its schema. `None`: there is no schema.
    content: Vec<(&'static str, Option<&'static str>)>,
    /// True if the response opens a WebSocket.
    is_web_socket: bool,
    errors: Vec<(u16, &'static str)>,
}

/// The kinds of request bodies that generators of clients support.
#[derive(Clone, Copy)]
enum Body {
    Bytes,
    Json,
}

struct Parameter {
    name: &'static str,
    /// Type in JSON Schema.
    kind: &'static str,
    is_required: bool,
    text: String,
}

impl<'a> Endpoints<'a> {
    pub(super) fn new(routes: Option<&'a mut Routes<MasterProcess>>) -> Self {
        let (operations, tag) = (Vec::new(), "");
        Endpoints { routes, operations, tag }
    }

    /// Sets the heading of the following endpoints: one of the tags in `frame.json`.
    pub(super) fn tag(&mut self, tag: &'static str) {
        self.tag = tag;
    }

    /// Adds and describes a route for GET.
    pub(super) fn get<R: Into<Answer> + 'static>(
        &mut self,
        path: &'static str,
        serve: Serve<R>,
        summary: &'static str,
    ) -> &mut Operation {
        if let Some(routes) = &mut self.routes {
            routes.get(route(path), serve).help(summary);
        }
        self.describe("get", path, summary)
    }

    /// Adds and describes a route for POST.
    pub(super) fn post<R: Into<Answer> + 'static>(
        &mut self,
        path: &'static str,
        serve: Serve<R>,
        summary: &'static str,
    ) -> &mut Operation {
        if let Some(routes) = &mut self.routes {
            routes.post(route(path), serve).help(summary);
        }
        self.describe("post", path, summary)
    }

    /// Adds a route for several operations, each of which needs a call of [`describe`](Self::describe).
    pub(super) fn any(&mut self, path: &'static str, serve: Serve<Answer>, help: &'static str) {
        if let Some(routes) = &mut self.routes {
            routes.any(route(path), serve).help(help);
        }
    }

    /// Describes an operation of a route for [`any`](Self::any) method, or a built-in page of the node.
    pub(super) fn describe(
        &mut self,
        method: &'static str,
        path: &'static str,
        summary: &'static str,
    ) -> &mut Operation {
        self.operations.push_mut(Operation {
            method,
            path,
            summary,
            tag: self.tag,
            ..Operation::default()
        })
    }
}

/// Returns the route that serves a path: `messages` for `/messages/{name}`.
fn route(path: &'static str) -> &'static str {
    let path = path.strip_prefix("/master/").unwrap_or(path);
    let fixed = path.split_once('{').map_or(path, |(fixed, _)| fixed);
    fixed.trim_matches('/')
}

impl Operation {
    /// Adds a required text: a part of the path if that contains `{name}`, else a parameter of the query.
    pub(super) fn needs(&mut self, name: &'static str, text: &str) -> &mut Self {
        self.parameter(name, "string", true, text)
    }

    /// Adds an optional text in the query.
    pub(super) fn text(&mut self, name: &'static str, text: &str) -> &mut Self {
        self.parameter(name, "string", false, text)
    }

    /// Adds an optional whole number in the query.
    pub(super) fn number(&mut self, name: &'static str, text: &str) -> &mut Self {
        self.parameter(name, "integer", false, text)
    }

    fn parameter(
        &mut self,
        name: &'static str,
        kind: &'static str,
        is_required: bool,
        text: &str,
    ) -> &mut Self {
        let text = text.to_owned();
        self.parameters.push(Parameter { name, kind, is_required, text });
        self
    }

    /// Declares that the request has a body of bytes, such as a message in MessagePack.
    pub(super) fn takes_bytes(&mut self) -> &mut Self {
        self.body = Some(Body::Bytes);
        self
    }

    /// Declares that the request can have a body in JSON.
    pub(super) fn takes_json(&mut self) -> &mut Self {
        self.body = Some(Body::Json);
        self
    }

    /// Adds a response in JSON, with one of the schemas in `frame.json`.
    pub(super) fn json(&mut self, schema: &'static str) -> &mut Self {
        self.content.push(("application/json", Some(schema)));
        self
    }

    /// Adds a response without a schema.
    pub(super) fn returns(&mut self, media_type: &'static str) -> &mut Self {
        self.content.push((media_type, None));
        self
    }

    /// Declares that the response opens a WebSocket.
    pub(super) fn web_socket(&mut self) -> &mut Self {
        self.is_web_socket = true;
        self.error(426, "The request is not for a WebSocket with this subprotocol")
    }

    /// Adds an error, beyond those that all endpoints have.
    pub(super) fn error(&mut self, status: u16, text: &'static str) -> &mut Self {
        self.errors.push((status, text));
        self
    }

    fn to_json(&self) -> Value {
        let parameters = self.parameters.iter().map(|it| {
            let is_in_path = self.path.contains(&format!("{{{}}}", it.name));
            let place = if is_in_path { "path" } else { "query" };
            json!({
                "name": it.name, "in": place, "required": it.is_required, "description": it.text,
                "schema": {"type": it.kind},
            })
        });
        let mut success = json!({"description": "Success"});
        for (media_type, schema) in &self.content {
            success["content"][media_type] = match schema {
                Some(name) => json!({"schema": {"$ref": format!("#/components/schemas/{name}")}}),
                None if media_type.starts_with("text/") => json!({"schema": {"type": "string"}}),
                None => json!({}),
            };
        }
        let mut responses = json!({"default": {"$ref": "#/components/responses/Error"}});
        responses[if self.is_web_socket { "101" } else { "200" }] = success;
        for (status, text) in &self.errors {
            responses[status.to_string()] = json!({"description": text, "content": {"text/plain": {"schema": {"type": "string"}}}});
        }
        let words = self.path.split(|it: char| !it.is_alphanumeric()).filter(|it| !it.is_empty());
        let id = words.fold(self.method.to_owned(), |id, word| id + "_" + word);
        let mut operation = json!({
            "operationId": id, "summary": self.summary, "tags": [self.tag],
            "parameters": Value::from_iter(parameters), "responses": responses,
        });
        // Generators leave out an operation whose body has no schema.
        match self.body {
            None => {}
            Some(Body::Json) => {
                operation["requestBody"] = json!({"content": {"application/json": {"schema": {}}}});
            }
            Some(Body::Bytes) => {
                let schema = json!({"type": "string", "format": "binary"});
                let content = json!({"application/octet-stream": {"schema": schema}});
                operation["requestBody"] = json!({"required": true, "content": content});
            }
        }
        operation
    }
}

/// Returns the description of the endpoints that Apache Mesos does not have, as OpenAPI 3.1 in JSON.
pub fn openapi() -> &'static str {
    static DOCUMENT: LazyLock<String> = LazyLock::new(|| {
        let mut endpoints = Endpoints::new(None);
        super::extensions(&mut endpoints);
        let mut document: Value = serde_json::from_str(FRAME).expect("frame.json is valid");
        document["info"]["version"] = api::VERSION.into();
        for operation in &endpoints.operations {
            document["paths"][operation.path][operation.method] = operation.to_json();
        }
        format!("{document:#}\n")
    });
    &DOCUMENT
}

/// Adds `/openapi.json`, and describes the built-in pages of the node.
pub(super) fn endpoints(api: &mut Endpoints<'_>) {
    const TIMEOUT: &str =
        "Time to wait for processes, such as `500ms` (default: 5 s, at most a minute)";
    // Declared as required, because generated clients decode the response as JSON.
    const FORMAT: &str = "`json`. People can use `text` or `html`, or leave it out";
    const INVALID: &str = "A parameter is invalid";
    api.get("/openapi.json", serve, "This description, as OpenAPI").returns("application/json");
    api.describe("get", "/metrics", "Metrics for Prometheus")
        .text("prefix", "Only metrics whose names begin with this text")
        .text("timeout", TIMEOUT)
        .returns("text/plain")
        .returns("application/openmetrics-text")
        .error(400, INVALID);
    api.describe("get", "/processes", "The processes of the node. `/__processes__` is the same")
        .text("prefix", "Only processes whose ids begin with this text")
        .text("sort", "`busy`, `mailbox` or `handled`, the highest first")
        .number("limit", "Maximum number of processes. With `sort` at most 10,000 (default: 1,000)")
        .json("ProcessList")
        .error(400, INVALID);
    api.describe("get", "/processes/{id}", "One process, with its queued messages")
        .needs("id", "Id of the process, such as `master`")
        .json("Process")
        .error(404, "The process does not exist");
    api.describe("get", "/help", "All routes of the node")
        .needs("format", FORMAT)
        .json("Help")
        .returns("text/plain")
        .returns("text/html")
        .error(400, INVALID);
    api.describe("get", "/help/{id}", "The routes and messages of one process")
        .needs("id", "Id of the process")
        .needs("format", FORMAT)
        .json("Help")
        .returns("text/plain")
        .returns("text/html")
        .error(400, INVALID)
        .error(404, "The process does not exist");
}

fn serve(master: &mut MasterProcess, request: Request, _: &mut Context<MasterProcess>) -> Response {
    master.gated(request, Realm::MasterReadOnly, |_, _| {
        Response::with(StatusCode::OK, "application/json", openapi())
    })
}
