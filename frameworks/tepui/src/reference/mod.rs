//! Generates the reference pages of the manual, and compares them with the files in `docs`.

mod commands;
mod http;

use std::path::Path;

use clap::CommandFactory as _;

/// Command that writes the pages.
const RECORD: &str = "TEPUI_RECORD=1 cargo test -p tepui --lib reference";

fn compare(name: &str, text: &str) {
    let text = format!("<!-- Generated from the program. To update: {RECORD} -->\n{text}");
    let package = std::env::var_os("CARGO_MANIFEST_DIR").expect("cargo sets the variable");
    let path = Path::new(&package).join("../../docs").join(name);
    if std::env::var_os("TEPUI_RECORD").is_some() {
        std::fs::write(&path, &text).unwrap();
    }
    let stored = std::fs::read_to_string(&path).unwrap_or_default();
    let first = stored.lines().zip(text.lines()).find(|(old, new)| old != new);
    let difference = first.map_or_else(String::new, |(old, new)| format!("\n- {old}\n+ {new}"));
    assert!(stored == text, "docs/{name} differs from the program. Run `{RECORD}`.{difference}");
}

#[test]
fn page_of_commands_matches_the_program() {
    compare("COMMANDS.md", &commands::page(crate::cli::Cli::command()));
}

#[test]
fn page_of_endpoints_matches_the_program() {
    compare("HTTP.md", &http::page(&serde_json::from_str(master::openapi()).unwrap()));
}

/// Returns a table, or nothing if there are no rows. The result begins with an empty line.
fn table<const N: usize>(head: [&str; N], rows: impl IntoIterator<Item = [String; N]>) -> String {
    let row = |cells: [String; N]| {
        format!("| {} |\n", cells.map(|it| it.replace('|', "\\|")).join(" | "))
    };
    let rows: String = rows.into_iter().map(row).collect();
    match rows.is_empty() {
        true => rows,
        false => format!("\n| {} |\n|{}\n{rows}", head.join(" | "), " --- |".repeat(N)),
    }
}
