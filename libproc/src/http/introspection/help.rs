//! `/help`: the routes of a node and its processes, as text, HTML or JSON.

use std::fmt::Write as _;
use std::time::Duration;

use http::request::Parts;
use serde::Serialize;
use small_code::SortIndirect as _;
use tokio::sync::oneshot;

use super::super::route::{Call, RouteLine, What};
use super::super::{Respond, Response, StatusCode};
use super::processes::batches;
use super::query::{ApiError, Query, percent_decode, refused};
use super::{PAGES, Page, wants_html};
use crate::node::Node;

/// Maximum processes listed per type. All processes of a type have the same routes.
const LISTED: usize = 100;
/// Maximum time to wait for the routes of a process during its turn.
const TIMEOUT: Duration = Duration::from_secs(1);

/// The content of a help page.
#[derive(Serialize)]
struct HelpPage {
    title: String,
    /// Built-in pages. Empty on the page of a single process.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    node: Vec<RouteLine>,
    processes: Vec<ProcessHelp>,
    /// Number of processes not listed because there are many of the same type.
    processes_left_off: usize,
    /// Id of the process that handles paths without a process id.
    front: Option<String>,
}

/// The routes of a process.
#[derive(Serialize)]
struct ProcessHelp {
    id: String,
    kind: &'static str,
    /// Accepted messages. Shown only on the process's own page.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    accepts: Vec<&'static str>,
    /// With complete paths.
    routes: Vec<RouteLine>,
}

pub(super) async fn all(node: &Node, query: &Query, request: &Parts) -> Page {
    let (kinds, processes_left_off) = kinds(node).await;
    let mut processes = Vec::new();
    for Kind { name: kind, ids, routes, .. } in kinds {
        let routes = routes.unwrap_or_default();
        let of =
            |id: String| ProcessHelp { routes: below(&id, &routes), accepts: Vec::new(), id, kind };
        processes.extend(ids.into_iter().map(of));
    }
    processes.retain(|process| !process.routes.is_empty());
    processes.sort_indirect_by(|one, other| one.id.cmp(&other.id));
    let ours = |(path, help): (&str, &'static str)| RouteLine {
        method: "GET".to_owned(),
        path: format!("/{path}"),
        help,
    };
    let page = HelpPage {
        title: format!("Node {}", node.address()),
        node: PAGES.map(ours).into(),
        processes,
        processes_left_off,
        front: node.front_id(),
    };
    respond(&page, query, request)
}

/// Returns the help page of one process, or of a route and everything below it.
pub(super) async fn one(node: &Node, rest: &str, query: &Query, request: &Parts) -> Page {
    let (id, route) = rest.split_once('/').unwrap_or((rest, ""));
    let id = percent_decode(id);
    let Some((kind, accepts)) = node.kind(&id) else {
        let text = "no such process; see /help";
        return Err(ApiError::new(StatusCode::NOT_FOUND, text));
    };
    let mut routes = match node.route_list(&id) {
        Some(routes) => routes(),
        None => ask(node, &id).await.ok_or_else(|| {
            let text = "the process did not answer; try again";
            ApiError::new(StatusCode::SERVICE_UNAVAILABLE, text)
        })?,
    };
    routes.retain(|line| {
        let below = line.path.strip_prefix(route);
        below.is_some_and(|below| route.is_empty() || below.is_empty() || below.starts_with('/'))
    });
    if routes.is_empty() && !route.is_empty() {
        let text = format!("no such route; see /help/{id}");
        return Err(ApiError::new(StatusCode::NOT_FOUND, text));
    }
    let page = HelpPage {
        title: format!("Process {id}@{}", node.address()),
        node: Vec::new(),
        processes: vec![ProcessHelp { routes: below(&id, &routes), id, kind, accepts }],
        processes_left_off: 0,
        front: None,
    };
    respond(&page, query, request)
}

/// Processes of one type, which have the same routes.
struct Kind {
    name: &'static str,
    ids: Vec<String>,
    /// Number of processes not in `ids`.
    left_off: usize,
    /// `None` until one of the processes has returned them.
    routes: Option<Vec<RouteLine>>,
}

/// Returns process types with routes, or whose routes are unknown, and the number of processes not
/// listed.
async fn kinds(node: &Node) -> (Vec<Kind>, usize) {
    let mut kinds: Vec<Kind> = Vec::new();
    for batch in batches(node) {
        for (id, kind, list) in node.route_lists(batch) {
            let known = kinds.iter().position(|known| known.name == kind);
            let at = known.unwrap_or_else(|| {
                kinds.push(Kind { name: kind, ids: Vec::new(), left_off: 0, routes: None });
                kinds.len() - 1
            });
            let entry = &mut kinds[at];
            if entry.routes.is_none() {
                entry.routes = list.map(|list| list());
            }
            if entry.routes.as_ref().is_some_and(Vec::is_empty) {
                continue;
            }
            if entry.ids.len() < LISTED {
                entry.ids.push(id);
            } else {
                entry.left_off += 1;
            }
        }
        tokio::task::yield_now().await;
    }
    for kind in &mut kinds {
        if let (None, Some(id)) = (&kind.routes, kind.ids.first()) {
            kind.routes = ask(node, id).await;
        }
    }
    let has_routes = |kind: &Kind| kind.routes.as_ref().is_some_and(|routes| !routes.is_empty());
    kinds.retain(has_routes);
    let left_off = kinds.iter().map(|kind| kind.left_off).sum();
    (kinds, left_off)
}

/// Asks a process for its routes with a message, because it currently has a turn.
async fn ask(node: &Node, id: &str) -> Option<Vec<RouteLine>> {
    let (sender, list) = oneshot::channel();
    let call = Call { path: String::new(), what: What::List(sender), context: None };
    node.call(node.find(id)?, call);
    tokio::time::timeout(TIMEOUT, list).await.ok()?.ok()
}

fn below(id: &str, routes: &[RouteLine]) -> Vec<RouteLine> {
    let whole =
        |line: &RouteLine| RouteLine { path: format!("/{id}/{}", line.path), ..line.clone() };
    routes.iter().map(whole).collect()
}

fn respond(page: &HelpPage, query: &Query, request: &Parts) -> Page {
    let html = "text/html; charset=utf-8";
    match query.get("format") {
        Some("json") => Ok(Response::json(page)),
        Some("html") => Ok(Response::with(StatusCode::OK, html, page.html())),
        Some("text") => Ok(Response::text(page.text())),
        None if wants_html(request) => Ok(Response::with(StatusCode::OK, html, page.html())),
        None => Ok(Response::text(page.text())),
        Some(_) => Err(refused("`format` must be text, html or json")),
    }
}

impl HelpPage {
    fn lines(&self) -> impl Iterator<Item = &RouteLine> {
        let of_processes = self.processes.iter().flat_map(|process| &process.routes);
        self.node.iter().chain(of_processes)
    }

    /// Returns additional notes for the page.
    fn notes(&self) -> Vec<String> {
        let accepts = self.processes.iter().filter(|process| !process.accepts.is_empty());
        let accepts = accepts.map(|ProcessHelp { id, kind, accepts, .. }| {
            format!("{id} is a {kind} and accepts {}.", accepts.join(", "))
        });
        let front = self.front.iter().map(|id| {
            format!("Paths without a process id are handled by {id}: /x is the same as /{id}/x.")
        });
        let more = (self.processes_left_off > 0).then(|| {
            let count = self.processes_left_off;
            format!(
                "{count} more processes are not listed; they have the same routes as others \
                of their type."
            )
        });
        accepts.chain(front).chain(more).collect()
    }

    fn text(&self) -> String {
        let name = |line: &RouteLine| format!("{} {}", line.method, line.path);
        let width = self.lines().map(|line| name(line).chars().count()).max().unwrap_or(0);
        let mut text = format!("{}\n\n", self.title);
        for line in self.lines() {
            let whole = format!("{:width$}  {}", name(line), line.help);
            // Writing to a string cannot fail.
            let _ = writeln!(text, "{}", whole.trim_end());
        }
        for (index, note) in self.notes().iter().enumerate() {
            let _ = writeln!(text, "{}{note}", if index == 0 { "\n" } else { "" });
        }
        text
    }

    fn html(&self) -> String {
        let title = escaped(&self.title);
        let mut html = format!(
            "<!doctype html>\n<meta charset=\"utf-8\">\n<title>{title}</title>\n\
             <h1>{title}</h1>\n<table>\n"
        );
        for RouteLine { method, path, help } in self.lines() {
            let shown = escaped(path);
            let path = if method == "GET" && !path.contains('<') {
                format!("<a href=\"{shown}\">{shown}</a>")
            } else {
                shown
            };
            let help = escaped(help);
            // Writing to a string cannot fail.
            let _ = writeln!(html, "<tr><td>{method}<td>{path}<td>{help}</tr>");
        }
        html.push_str("</table>\n");
        for note in self.notes() {
            let _ = writeln!(html, "<p>{}</p>", escaped(&note));
        }
        html
    }
}

/// Escapes text for HTML. Process ids may contain anything.
fn escaped(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            '&' => escaped.push_str("&amp;"),
            '<' => escaped.push_str("&lt;"),
            '>' => escaped.push_str("&gt;"),
            '"' => escaped.push_str("&quot;"),
            '\'' => escaped.push_str("&#39;"),
            c => escaped.push(c),
        }
    }
    escaped
}
