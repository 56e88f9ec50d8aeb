//! Runs the programs like a user, with small workloads.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use serde_json::Value;

fn run(program: &str, arguments: &[&str]) -> Output {
    let output = Command::new(program).args(arguments).output();
    output.expect("the program starts")
}

fn rows(path: &Path) -> Vec<Value> {
    let page: Value = serde_json::from_slice(&fs::read(path).unwrap()).unwrap();
    page["rows"].as_array().unwrap().clone()
}

#[test]
fn actors_benchmark_writes_a_table_json_and_a_plot() {
    let directory = tempfile::tempdir().unwrap();
    let (json, plot) = (directory.path().join("a.json"), directory.path().join("a.svg"));
    let arguments = [
        ["--rounds", "2"],
        ["--scale", "0.002"],
        ["--patterns", "ask-1,memory"],
        ["--json", json.to_str().unwrap()],
        ["--plot", plot.to_str().unwrap()],
    ];
    let output = run(env!("CARGO_BIN_EXE_actors"), &arguments.concat());
    assert!(output.status.success(), "{output:?}");
    let table = String::from_utf8(output.stdout).unwrap();
    assert!(table.contains("ask-1 (ask)"), "{table}");
    // Two patterns and their baselines, with one and two threads, and two rounds each.
    let rows = rows(&json);
    assert_eq!(rows.len(), 8, "{rows:?}");
    for row in &rows {
        assert_eq!(row["rounds"].as_array().map(Vec::len), Some(2), "{row}");
    }
    assert!(fs::read_to_string(&plot).unwrap().contains("<polyline"));
}

#[test]
fn remote_benchmark_starts_and_stops_its_own_server() {
    let directory = tempfile::tempdir().unwrap();
    let json = directory.path().join("r.json");
    let path = json.to_str().unwrap();
    let what = ["--rounds", "1", "--scale", "0.01", "--cases", "round-trip,one-way-100"];
    let arguments = [&["run"][..], &what, &["--json", path]].concat();
    let output = run(env!("CARGO_BIN_EXE_remote"), &arguments);
    assert!(output.status.success(), "{output:?}");
    let rows = rows(&json);
    let by = |row: &Value| row["by"].as_str().unwrap().to_owned();
    let by: Vec<String> = rows.iter().map(by).collect();
    // Round trips have both baselines, one-way messages only the floor.
    let expected = ["libproc", "floor", "echo", "libproc", "floor"];
    assert_eq!(by, expected, "{rows:?}");
    let page: Value = serde_json::from_slice(&fs::read(json).unwrap()).unwrap();
    assert_eq!(page["tls"], false);
    assert_eq!(page["receiver"]["arbiters"], 1);
    assert_eq!(page["throughput"][0]["bytes"], 100);
}

#[test]
fn load_of_a_member_prints_each_round_and_no_time_per_operation() {
    let mut command = Command::new(env!("CARGO_BIN_EXE_remote"));
    command.args(["run", "--rounds=2", "--seconds=0.01"]).env("TEPUI_TLS_CA", "ca.pem");
    let output = command.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let [table, rounds] = [output.stdout, output.stderr].map(|it| String::from_utf8(it).unwrap());
    assert!(rounds.contains("round 2 of 2, round-trip with raw socket: "), "{rounds}");
    for expected in ["worst round", "p99.9", "only TEPUI_TLS_CA is set"] {
        assert!(table.contains(expected), "{table}");
    }
    assert!(!table.contains("one operation") && !table.contains("ratio"), "{table}");
    assert!(!command.arg("--tls-ca=other.pem").output().unwrap().status.success());
}

#[test]
fn broadcast_benchmark_compares_both_ways_to_send() {
    let directory = tempfile::tempdir().unwrap();
    let json = directory.path().join("b.json");
    let what = ["broadcast", "--rounds=1", "--broadcasts=2", "--json"];
    let arguments = [&what[..], &[json.to_str().unwrap()]].concat();
    let output = run(env!("CARGO_BIN_EXE_remote"), &arguments);
    assert!(output.status.success(), "{output:?}");
    let by: Vec<Value> = rows(&json).iter().map(|row| row["by"].clone()).collect();
    assert_eq!(by, ["per node", "singly"]);
}

#[test]
fn closed_output_is_not_an_error() {
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let mut list = Command::new(env!("CARGO_BIN_EXE_actors"));
    let ended = list.arg("--list").stdout(writer).output().unwrap();
    assert!(ended.status.success(), "{ended:?}");
    assert!(ended.stderr.is_empty(), "{ended:?}");
}

#[test]
fn invalid_arguments_are_rejected() {
    for (arguments, said) in [
        (&["--patterns", "nope"][..], "unknown pattern `nope`"),
        (&["--scale", "0"], "above 0"),
        (&["--rounds", "0"], "rounds"),
        (&["--arbiters", "0"], "arbiters"),
    ] {
        let output = run(env!("CARGO_BIN_EXE_actors"), arguments);
        let error = String::from_utf8(output.stderr).unwrap();
        assert!(!output.status.success(), "{arguments:?}");
        assert!(error.contains(said), "{arguments:?}: {error}");
    }
}
