//! Checks the layers of the master: the state does not know the actor, and neither knows HTTP.

use std::fs;
use std::path::{Path, PathBuf};

/// Modules that contain only state and decisions.
const STATE: &[&str] = &[
    "agents::awaited",
    "agents::backlog",
    "agents::leaving",
    "agents::transitions",
    "cluster",
    "offers::accept",
    "offers::validation",
    "operators::snapshot",
    "registry",
    "reservations::conversion",
    "reservations::need",
    "roles::resources",
    "tasks::reconcile",
    "tasks::status",
];

/// Further modules that the state may import.
const BESIDE: &[&str] = &["ids", "Options"];

/// HTTP modules that read the state of the whole cluster, and check themselves what the client may see. A snapshot
/// contains nothing else.
const READ_ALL: &[&str] = &[
    "http/accept.rs",
    "http/cluster_metrics.rs",
    "http/console/facts.rs",
    "http/console/files.rs",
    "http/console/mod.rs",
    "http/console/usage_history.rs",
    "http/holdings.rs",
    "http/operator.rs",
    "http/proxy/mod.rs",
    "http/scheduler.rs",
    "http/targets.rs",
    "http/terminal/mod.rs",
    "http/v0/machines.rs",
    "http/v0/metrics.rs",
    "http/watching.rs",
];

/// Returns all source files, relative to `src`, with their text.
fn sources() -> Vec<(PathBuf, String)> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let mut folders = vec![root.clone()];
    let mut sources = Vec::new();
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                folders.push(path);
            } else {
                let text = fs::read_to_string(&path).unwrap();
                sources.push((path.strip_prefix(&root).unwrap().to_owned(), text));
            }
        }
    }
    assert!(sources.len() > 50, "{}", sources.len());
    sources
}

/// Returns the paths in the master that a text refers to.
fn imports(text: &str) -> impl Iterator<Item = &str> {
    let after = text.split("crate::").skip(1);
    after.map(|after| {
        let end = after.find(|c: char| !c.is_alphanumeric() && c != '_' && c != ':');
        &after[..end.unwrap_or(after.len())]
    })
}

fn module(path: &Path) -> String {
    path.to_str().unwrap().trim_end_matches(".rs").replace('/', "::")
}

/// Returns whether `name` is one of `modules`, or an item in one of them.
fn is_in(modules: &[&str], name: &str) -> bool {
    let mut rests = modules.iter().filter_map(|module| name.strip_prefix(module));
    rests.any(|rest| rest.is_empty() || rest.starts_with("::"))
}

#[test]
fn only_the_process_imports_http() {
    for (path, text) in sources() {
        let may = is_in(&["http", "process", "lib"], &module(&path));
        let found = imports(&text).any(|name| is_in(&["http"], name));
        assert!(may || !found, "{} imports crate::http", path.display());
    }
}

#[test]
fn state_imports_neither_http_nor_actors() {
    let mut checked = 0;
    for (path, text) in sources() {
        if !is_in(STATE, &module(&path)) {
            continue;
        }
        checked += 1;
        for name in imports(&text) {
            let may = is_in(STATE, name) || is_in(BESIDE, name);
            assert!(may, "{} imports crate::{name}", path.display());
        }
        for forbidden in ["libproc::prelude", "libproc::http"] {
            assert!(!text.contains(forbidden), "{}: {forbidden}", path.display());
        }
    }
    assert!(checked >= STATE.len());
}

#[test]
fn pages_contain_only_what_the_client_may_see() {
    let reads_all = |text: &str| {
        let is_master = text.contains("impl MasterProcess") && text.contains("self.cluster");
        is_master || text.contains("master.cluster") || text.contains("whole_snapshot()")
    };
    let pages = sources().into_iter();
    let pages = pages.filter(|(path, text)| path.starts_with("http") && reads_all(text));
    let mut pages: Vec<_> = pages.map(|(path, _)| path).collect();
    pages.sort();
    let expected: Vec<PathBuf> = READ_ALL.iter().map(PathBuf::from).collect();
    assert_eq!(pages, expected, "use `snapshot(&client)` instead");
}
