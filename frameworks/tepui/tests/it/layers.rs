//! Checks that the modules of the program do not import each other in a circle, what its libraries depend on, and which
//! code uses messages of the v1 API.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

/// Code outside of `http` that uses messages of Mesos's v1 API. Other code uses our own types, which these modules and
/// `mesos_api::convert` read from them.
const MESSAGES: &[&str] = &[
    "agent/executor/src/checks/",
    "agent/executor/src/placement.rs",
    "agent/src/contract/",
    "frameworks/java/src/driver/",
    "frameworks/sdk/src/lib.rs",
    "frameworks/sdk/src/published_port.rs",
    "frameworks/sdk/src/task",
    "frameworks/services/src/app/container.rs",
    "frameworks/services/src/app/image_user.rs",
    "frameworks/services/src/scheduler/container.rs",
    "frameworks/services/src/scheduler/task.rs",
    "frameworks/tepui/src/commands/volumes.rs",
    "frameworks/tepui/src/same_task.rs",
    "master/election/src/zookeeper.rs",
    "master/mesos-api/",
    "master/released-api/",
    "master/src/candidate/standby.rs",
    "master/src/cluster/framework.rs",
    "master/src/monitoring/framework_metrics.rs",
];

/// Returns the modules that each module imports, without those that only its tests use.
fn modules() -> BTreeMap<String, BTreeSet<String>> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let main = fs::read_to_string(root.join("lib.rs")).unwrap();
    let (mut modules, mut is_test) = (BTreeMap::new(), false);
    for line in main.lines() {
        if let Some(name) = line.strip_prefix("mod ").filter(|_| !is_test) {
            let name = name.trim_end_matches(';');
            let imports: &mut BTreeSet<String> = modules.entry(layer(name)).or_default();
            for place in [format!("{name}.rs"), name.to_owned()] {
                add_imports(&root.join(place), imports);
            }
            imports.remove(&layer(name));
        }
        is_test = line == "#[cfg(test)]";
    }
    assert!(modules.len() > 30, "{}", modules.len());
    modules
}

/// Returns the name of a module. The command line and the commands refer to each other, and count as one.
fn layer(name: &str) -> String {
    let name = if name == "cli" { "commands" } else { name };
    name.to_owned()
}

fn add_imports(path: &Path, found: &mut BTreeSet<String>) {
    if path.is_dir() {
        for entry in fs::read_dir(path).unwrap() {
            add_imports(&entry.unwrap().path(), found);
        }
    } else if path.exists() && !path.ends_with("tests.rs") {
        found.extend(imports(&code(path)));
    }
}

/// Returns the code of a file, without comments and tests.
fn code(path: &Path) -> String {
    let text = fs::read_to_string(path).unwrap();
    let product = text.split("#[cfg(test)]\nmod tests").next().unwrap();
    let lines = product.lines();
    lines.filter(|line| !line.trim().starts_with("//")).collect()
}

/// Returns the modules that a text imports: `a` and `b` for `crate::{a, b::{C, D}}`.
fn imports(text: &str) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    for after in text.split("crate::").skip(1) {
        let Some(group) = after.strip_prefix('{') else {
            found.insert(layer(name(after)));
            continue;
        };
        let (mut depth, mut begins) = (0, true);
        for (place, letter) in group.char_indices() {
            match letter {
                '{' => depth += 1,
                '}' if depth == 0 => break,
                '}' => depth -= 1,
                ',' if depth == 0 => begins = true,
                letter if begins && letter.is_alphanumeric() => {
                    found.insert(layer(name(&group[place..])));
                    begins = false;
                }
                _ => {}
            }
        }
    }
    found
}

/// Returns the name at the beginning of a text.
fn name(text: &str) -> &str {
    let end = text.find(|letter: char| !letter.is_alphanumeric() && letter != '_');
    &text[..end.unwrap_or(text.len())]
}

#[test]
fn modules_import_only_what_is_below_them() {
    let expected = ["a", "b", "e"].map(str::to_owned);
    assert!(imports("use crate::{a, b::{C, D}}; crate::e::f()").iter().eq(&expected));
    let mut above = modules();
    loop {
        let names: BTreeSet<String> = above.keys().cloned().collect();
        let before = above.len();
        above.retain(|_, imports| !imports.is_disjoint(&names));
        if above.len() == before {
            break;
        }
    }
    assert!(above.is_empty(), "these modules import each other in a circle: {above:#?}");
}

#[test]
fn libraries_of_the_program_keep_their_constraints() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    for (library, forbidden) in [
        ("master/simulation", "clap libproc tokio"),
        ("master/oidc", "clap agent images"),
        ("frameworks/client", "clap anyhow master agent jobs cron services"),
        ("frameworks/deploy", "clap indicatif master"),
        ("frameworks/internal/local", "clap indicatif"),
        ("frameworks/internal/os", "clap api types"),
        ("frameworks/internal/text-file", "clap api types"),
        ("frameworks/internal/test-rig", "libproc api types"),
    ] {
        let manifest = fs::read_to_string(root.join(library).join("Cargo.toml")).unwrap();
        let product = manifest.split("[dev-dependencies]").next().unwrap();
        let (_, dependencies) = product.split_once("[dependencies]").unwrap();
        for used in dependencies.lines().map(name) {
            assert!(!forbidden.split(' ').any(|it| it == used), "{library} depends on {used}");
        }
    }
}

#[test]
fn only_listed_code_uses_messages_of_the_v1_api() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let mut folders =
        ["agent", "frameworks", "libproc", "master"].map(|name| root.join(name)).to_vec();
    let mut used = BTreeSet::new();
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).unwrap() {
            let path = entry.unwrap().path();
            let name = path.file_name().unwrap().to_str().unwrap();
            if path.is_dir() {
                if !["http", "target", "tests"].contains(&name) {
                    folders.push(path);
                }
            } else if name.ends_with(".rs") && name != "tests.rs" {
                let code = code(&path).replace("mesos_api::convert", "");
                let code = code.replace("mesos_api::verbosity", "");
                let messages = ["mesos_api", "container_of_task", "container_of_executor"];
                if messages.iter().any(|it| code.contains(it)) {
                    let path = path.strip_prefix(&root).unwrap().display().to_string();
                    let listed = MESSAGES.iter().find(|listed| path.starts_with(**listed));
                    used.insert(*listed.unwrap_or_else(|| panic!("{path} uses messages")));
                }
            }
        }
    }
    let unused: Vec<_> = MESSAGES.iter().filter(|it| !used.contains(**it)).collect();
    assert!(unused.is_empty(), "remove {unused:?} from the list");
}
