//! Sources of the console, and how they are served.
//!
//! For a fast first screen, the page contains its style and first request, and the scripts that it needs are
//! joined into one. The page refers to the other scripts by build, as in `/console/1f0c…/work.js`.

use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::sync::LazyLock;

macro_rules! files {
    ($($path:literal = $name:literal: $media_type:literal),* $(,)?) => {
        /// The source files. The first one is the page.
        pub(in crate::http::console) const TEXTS: &[(&str, &str, &str)] =
            &[$(($path, $media_type, include_str!(concat!("../../../console/", $name)))),*];
    };
}

files! {
    "/" = "index.html": "text/html; charset=utf-8",
    "/console/style.css" = "style.css": "text/css; charset=utf-8",
    "/console/icon.svg" = "icon.svg": "image/svg+xml",
    "/console/early.js" = "early.js": "text/javascript; charset=utf-8",
    "/console/words.js" = "words.js": "text/javascript; charset=utf-8",
    "/console/api.js" = "api.js": "text/javascript; charset=utf-8",
    "/console/cluster.js" = "cluster.js": "text/javascript; charset=utf-8",
    "/console/dom.js" = "dom.js": "text/javascript; charset=utf-8",
    "/console/links.js" = "links.js": "text/javascript; charset=utf-8",
    "/console/reach.js" = "reach.js": "text/javascript; charset=utf-8",
    "/console/states.js" = "states.js": "text/javascript; charset=utf-8",
    "/console/items.js" = "items.js": "text/javascript; charset=utf-8",
    "/console/programs.js" = "programs.js": "text/javascript; charset=utf-8",
    "/console/problems.js" = "problems.js": "text/javascript; charset=utf-8",
    "/console/history.js" = "history.js": "text/javascript; charset=utf-8",
    "/console/changes.js" = "changes.js": "text/javascript; charset=utf-8",
    "/console/replicas.js" = "replicas.js": "text/javascript; charset=utf-8",
    "/console/tail.js" = "tail.js": "text/javascript; charset=utf-8",
    "/console/now.js" = "now.js": "text/javascript; charset=utf-8",
    "/console/explain.js" = "explain.js": "text/javascript; charset=utf-8",
    "/console/rights.js" = "rights.js": "text/javascript; charset=utf-8",
    "/console/schedulers.js" = "schedulers.js": "text/javascript; charset=utf-8",
    "/console/search.js" = "search.js": "text/javascript; charset=utf-8",
    "/console/main.js" = "main.js": "text/javascript; charset=utf-8",
    "/console/work.js" = "work.js": "text/javascript; charset=utf-8",
    "/console/run.js" = "run.js": "text/javascript; charset=utf-8",
    "/console/item.js" = "item.js": "text/javascript; charset=utf-8",
    "/console/task.js" = "task.js": "text/javascript; charset=utf-8",
    "/console/usage.js" = "usage.js": "text/javascript; charset=utf-8",
    "/console/logs.js" = "logs.js": "text/javascript; charset=utf-8",
    "/console/lines.js" = "lines.js": "text/javascript; charset=utf-8",
    "/console/finding.js" = "finding.js": "text/javascript; charset=utf-8",
    "/console/adding.js" = "adding.js": "text/javascript; charset=utf-8",
    "/console/machines.js" = "machines.js": "text/javascript; charset=utf-8",
    "/console/shares.js" = "shares.js": "text/javascript; charset=utf-8",
    "/console/masters.js" = "masters.js": "text/javascript; charset=utf-8",
    "/console/actors.js" = "actors.js": "text/javascript; charset=utf-8",
    "/console/keys.js" = "keys.js": "text/javascript; charset=utf-8",
    "/console/terminal.js" = "terminal.js": "text/javascript; charset=utf-8",
    "/console/screen.js" = "screen.js": "text/javascript; charset=utf-8",
}
/// Style and script that are inserted into the page.
pub(super) const WITHIN: &[(&str, &str, &str)] = &[
    ("/console/style.css", r#"<link rel="stylesheet" href="console/style.css">"#, "style"),
    ("/console/early.js", r#"<script src="console/early.js"></script>"#, "script"),
];

/// Scripts for the first screen, each after those that it imports. They are served as the last of
/// them, so their top-level names must differ.
const JOINED: &[&str] = &[
    "words",
    "states",
    "api",
    "cluster",
    "dom",
    "reach",
    "links",
    "tail",
    "items",
    "programs",
    "problems",
    "explain",
    "rights",
    "schedulers",
    "history",
    "adding",
    "now",
    "search",
    "main",
];

/// Hash of all sources.
pub(super) static BUILD: LazyLock<String> = LazyLock::new(|| {
    let kept = TEXTS.iter().filter(|(path, ..)| *path != "/");
    let kept: Vec<String> = kept.map(|(path, ..)| served(path)).collect();
    hash(kept)
});

pub(super) fn hash(what: impl Hash) -> String {
    let mut hasher = DefaultHasher::new();
    what.hash(&mut hasher);
    format!("{:016x}", hasher.finish())
}

/// Returns whether a file is served on its own.
pub(super) fn is_apart(path: &str) -> bool {
    let mut others = JOINED[..JOINED.len() - 1].iter();
    !others.any(|name| of_script(name) == path)
        && !WITHIN.iter().any(|(within, ..)| *within == path)
}

/// Returns a file as it is served.
pub(super) fn served(path: &str) -> String {
    match path {
        "/" => {
            let page = WITHIN.iter().fold(written("/").to_owned(), |page, within| {
                let (path, link, element) = within;
                let name = element.split(' ').next().unwrap_or(element);
                page.replace(link, &format!("<{element}>{}</{name}>", served(path)))
            });
            page.replace("\"console/", &format!("\"console/{}/", *BUILD))
        }
        "/console/main.js" => JOINED
            .iter()
            .map(|name| without_imports(&without_comments(written(&of_script(name)))))
            .collect(),
        path if path.ends_with(".js") => {
            let script = without_comments(written(path));
            JOINED.iter().fold(script, |script, name| {
                script.replace(&format!("from './{name}.js'"), "from './main.js'")
            })
        }
        path => written(path).to_owned(),
    }
}

fn of_script(name: &str) -> String {
    format!("/console/{name}.js")
}

/// Returns the source of a file.
fn written(path: &str) -> &'static str {
    let file = TEXTS.iter().find(|(other, ..)| *other == path);
    file.map_or("", |(.., text)| text)
}

/// Removes the imports from a script.
fn without_imports(script: &str) -> String {
    let mut within = false;
    let kept = script.split_inclusive('\n').filter(|line| {
        let imports = within || line.starts_with("import ");
        within = imports && !line.trim_end().ends_with(';');
        !imports
    });
    kept.collect()
}

/// Removes comments from a script, which are a quarter of it. This works line by line, so string
/// literals must not span lines.
fn without_comments(script: &str) -> String {
    let mut short = String::with_capacity(script.len());
    let mut within = false;
    for line in script.lines().map(str::trim) {
        let begins = line.starts_with("/**");
        let ends = line.find("*/").map(|at| at + 2 == line.len());
        if within || (begins && ends != Some(false)) {
            within = ends.is_none();
        } else if !line.is_empty() && !line.starts_with("//") {
            push_without_types(line, &mut short);
            short.push('\n');
        }
    }
    short
}

/// Appends a line without the types within it, such as `/** @type {Task} */`.
fn push_without_types(mut line: &str, to: &mut String) {
    while let Some((before, rest)) = line.split_once("/** @")
        && let Some((_, after)) = rest.split_once("*/")
    {
        to.push_str(before);
        line = after.trim_start();
    }
    to.push_str(line);
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn first_console_script_has_no_imports_and_unique_names() {
        let first = served("/console/main.js");
        assert!(!first.contains("\nimport ") && !first.starts_with("import "));
        let mut names = BTreeSet::new();
        let lines = JOINED.iter().flat_map(|name| written(&of_script(name)).lines());
        for line in lines {
            let line = line.strip_prefix("export ").unwrap_or(line);
            let line = line.strip_prefix("async ").unwrap_or(line);
            let (kind, rest) = line.split_once(' ').unwrap_or_default();
            if matches!(kind, "const" | "let" | "class" | "function") {
                let end = rest.find(|c: char| !c.is_alphanumeric() && c != '_');
                assert!(names.insert(&rest[..end.unwrap_or(rest.len())]), "{line}");
            }
        }
        assert!(names.contains("follow"));
        for (at, name) in JOINED.iter().enumerate() {
            let lines = written(&of_script(name)).lines();
            let imports =
                lines.filter_map(|line| line.strip_suffix(".js';")?.split_once(" from './"));
            for (_, other) in imports {
                let is_before = JOINED[..at].contains(&other);
                assert!(is_before, "{name}.js comes before {other}.js, which it imports");
            }
        }
        let later = served("/console/work.js");
        assert!(later.contains("from './main.js'") && !later.contains("from './api.js'"));
    }

    #[test]
    fn served_scripts_have_no_comments() {
        let script = "// @ts-check\n/** @file What. */\n\n/**\n * More.\n */\nlet a = 1; // one\n  \
                      /** @type {X} */ let b;\n/** @type {X} */ (a).b = '/**';\n";
        assert_eq!(without_comments(script), "let a = 1; // one\nlet b;\n(a).b = '/**';\n");
    }
}
