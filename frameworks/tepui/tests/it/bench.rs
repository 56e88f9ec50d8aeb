//! `tepui bench` as `cargo install` leaves it: without the separate program `tepui-bench`.

use std::process::{Command, Output};

/// Runs `tepui bench` in a place where it can neither find nor build the separate program.
fn bench_alone(line: &str) -> Output {
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let program = directory.path().join("tepui");
    let built = env!("CARGO_BIN_EXE_tepui");
    if std::fs::hard_link(built, &program).is_err() {
        std::fs::copy(built, &program).unwrap(); // on another mount, or of another user
    }
    let mut command = Command::new(program);
    command.env_clear().env("PATH", directory.path());
    command.arg("bench").args(line.split(' ')).output().unwrap()
}

#[test]
fn benchmarks_of_messages_run_without_a_second_program() {
    for (line, row, baseline) in [
        ("actors --patterns=ring --rounds=1 --scale=0.002", "ring", "tokio"),
        ("remote --cases=round-trip --rounds=1 --scale=0.01", "round-trip", "raw socket"),
    ] {
        let output = bench_alone(line);
        assert!(output.status.success(), "{output:?}");
        let table = String::from_utf8(output.stdout).unwrap();
        let is_ours = |line: &str| line.starts_with("libproc") && line.contains(row);
        assert!(table.lines().any(is_ours), "{table}");
        let (_, compared) = table.split_once(&format!("Compared with {baseline}")).expect(&table);
        let ratio = compared.lines().find(|line| line.starts_with(row)).unwrap().rsplit(' ').next();
        assert!(ratio.unwrap().parse::<f64>().unwrap() > 0.0, "{table}");
        assert_eq!(table.contains("not representative"), cfg!(debug_assertions), "{table}");
    }
}

#[test]
fn help_does_not_start_a_build() {
    for (line, expected) in [
        ("--help", "remote"),
        ("actors --help", "--patterns"),
        ("help", "does not exist yet"),
        ("tasks --help", "does not exist yet"),
    ] {
        let output = bench_alone(line);
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.success() && text.contains(expected), "{line}: {output:?}");
    }
}

#[test]
fn mistyped_name_does_not_start_a_build() {
    let output = bench_alone("taks --rounds=1");
    let text = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && text.contains("expected one of actors, "), "{output:?}");
}
