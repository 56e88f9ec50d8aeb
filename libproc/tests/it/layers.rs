//! Checks which parts of libproc may import which others.

use std::fs;
use std::path::{Path, PathBuf};

/// Returns the source files outside of `cluster/`, relative to `src`, with their code. `lib.rs`,
/// which joins the two, is returned separately.
fn core() -> (String, Vec<(PathBuf, String)>) {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let mut folders = vec![root.clone()];
    let mut sources = Vec::new();
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).expect("the folder is readable") {
            let path = entry.expect("the folder is readable").path();
            if path.is_dir() {
                if path != root.join("cluster") {
                    folders.push(path);
                }
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                let text = fs::read_to_string(&path).expect("the file is readable");
                let path = path.strip_prefix(&root).expect("it is below the root");
                sources.push((path.to_owned(), code(&text)));
            }
        }
    }
    let lib = sources.iter().position(|(path, _)| path == Path::new("lib.rs"));
    let (_, lib) = sources.swap_remove(lib.expect("there is a lib.rs"));
    (lib, sources)
}

/// Returns a text without its comment lines: documentation may mention everything.
fn code(text: &str) -> String {
    let code = text.lines().filter(|line| !line.trim_start().starts_with("//"));
    code.collect::<Vec<_>>().join("\n")
}

fn names(text: &str) -> impl Iterator<Item = &str> {
    let words = text.split(|c: char| !c.is_alphanumeric() && c != '_');
    words.filter(|word| !word.is_empty())
}

/// Returns the first name of each path in this crate, also of several in braces.
fn imports(text: &str) -> impl Iterator<Item = &str> {
    text.split("crate::").skip(1).flat_map(|after| {
        let end = match after.strip_prefix('{') {
            Some(_) => after.find(';'),
            None => after.find(|c: char| !c.is_alphanumeric() && c != '_'),
        };
        names(&after[..end.unwrap_or(after.len())])
    })
}

#[test]
fn core_does_not_import_clusters() {
    let (lib, core) = core();
    let (_, exported) = lib.split_once("pub use cluster::{").expect("it exports");
    let (exported, _) = exported.split_once("};").expect("the list ends");
    let exported: Vec<&str> = names(exported).chain(["cluster"]).collect();
    assert!(exported.contains(&"Supervisor"), "{exported:?}");
    assert!(core.len() > 80, "{}", core.len());
    for (path, text) in core {
        let found = imports(&text).find(|name| exported.contains(name));
        assert_eq!(found, None, "{} imports it", path.display());
        let conditional = text.contains("feature = \"cluster\"");
        assert!(!conditional, "{} depends on a feature", path.display());
    }
}

#[test]
fn queues_and_turns_know_neither_nodes_nor_sockets() {
    let (_, core) = core();
    let files = ["envelope", "message_queue", "overflow", "table", "turn"];
    for file in files {
        let path = PathBuf::from(file).with_extension("rs");
        let found = core.iter().find(|(other, _)| *other == path);
        let (_, text) = found.unwrap_or_else(|| panic!("{} is missing", path.display()));
        let above = ["net", "node", "transport"];
        let found = imports(text).find(|name| above.contains(name));
        assert_eq!(found, None, "{file} imports it");
    }
}
