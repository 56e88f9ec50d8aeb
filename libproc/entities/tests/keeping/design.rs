//! Compares the source with DESIGN.md.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

const DESIGN: &str = include_str!("../../DESIGN.md");

fn source() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("src")
}

fn files(path: PathBuf) -> Vec<PathBuf> {
    match fs::read_dir(&path) {
        Ok(entries) => entries.flat_map(|entry| files(entry.unwrap().path())).collect(),
        Err(_) => vec![path],
    }
}

/// Returns the names after `crate::`, without those in comments, macros and tests. A group has the empty name.
fn imports(text: &str) -> BTreeSet<String> {
    let lines = text.split("#[cfg(test)]\nmod tests {").next().unwrap().lines();
    let code: String = lines.filter(|line| !line.trim().starts_with("//")).collect();
    let name =
        |rest: &str| rest.chars().take_while(|it| it.is_alphanumeric() || *it == '_').collect();
    code.replace("$crate::", "").split("crate::").skip(1).map(name).collect()
}

#[test]
fn folders_import_only_those_before_them() {
    assert!(imports("use crate::a::B;\n// crate::c\nuse crate::{d, e};").iter().eq(["", "a"]));
    let rows = DESIGN.lines().filter_map(|line| line.strip_prefix("| `")?.split('`').next());
    let folders: Vec<&str> = rows.collect();
    for file in files(source()) {
        let path = file.strip_prefix(source()).unwrap();
        if path == "lib.rs" || path == "safety.md" {
            continue;
        }
        let own = folders.iter().position(|folder| path.starts_with(folder));
        let allowed =
            &folders[..=own.unwrap_or_else(|| panic!("DESIGN.md lacks the folder of {path:?}"))];
        for name in imports(&fs::read_to_string(&file).unwrap()) {
            assert!(
                allowed.contains(&&*name),
                "{path:?} imports `crate::{name}`, and may import {allowed:?}"
            );
        }
    }
}

#[test]
fn named_files_exist() {
    let named: Vec<&str> = DESIGN.split('`').filter(|word| word.ends_with(".rs")).collect();
    assert!(named.len() > 10, "{named:?}");
    for name in named {
        assert!(source().join(name).exists(), "DESIGN.md names {name}");
    }
}
