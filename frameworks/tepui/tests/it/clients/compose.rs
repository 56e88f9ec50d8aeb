//! `tepui compose config` beside `docker-compose config`: both accept the same projects, and read the same in them.
//!
//! `tests/clients/compose` has the comparison. Its `examples.txt` lists each intended difference with a reason.

use std::path::PathBuf;
use std::process::Command;

use serde_json::json;
use test_rig::not_tried;

use super::{WORK, once, place, program, script, succeed};
use crate::support::{TestDir, finish_within};

/// The package of conda-forge, and the version that is compared.
const DOCKER_COMPOSE: &str = "docker-compose=5.5.1";

/// Returns the path of the program, or the reason for which it is missing.
fn install() -> Result<PathBuf, String> {
    program("python3")?;
    let name = DOCKER_COMPOSE.replace('=', "-");
    let (place, _turn) = place(&name)?;
    let directory = place.join(name);
    once(&directory, |directory| {
        let mut micromamba = Command::new("micromamba");
        micromamba.args([
            "create",
            "--yes",
            "--quiet",
            "--override-channels",
            "--channel=conda-forge",
            "--prefix",
        ]);
        micromamba.arg(directory).arg(DOCKER_COMPOSE);
        succeed(micromamba)
    })?;
    Ok(directory.join("bin/docker-compose"))
}

/// Compares the projects that `words` select, of which there must be at least `count`.
fn compare(words: &[&str], count: u64) {
    // Debian has no package of micromamba, so `.ci/install` cannot provide it.
    if let Err(why) = program("micromamba") {
        return not_tried(&format!("{DOCKER_COMPOSE}: {why}"));
    }
    let Some(docker_compose) = super::get(DOCKER_COMPOSE, install) else {
        return;
    };
    let place = TestDir::new();
    let mut python = place.command("python3");
    python.arg("-B").arg(script("compose/compare.py"));
    python.arg(env!("CARGO_BIN_EXE_tepui")).arg(docker_compose).args(words);
    let found = finish_within(python, WORK).json();
    assert!(found["differences"] == json!([]), "{found:#}");
    assert!(found["compared"].as_u64() >= Some(count), "{found}");
}

#[test]
fn sample_projects_mean_the_same_as_in_docker_compose() {
    let samples = concat!(env!("CARGO_MANIFEST_DIR"), "/../services/tests/compose");
    compare(&["samples", samples], 12);
}

#[test]
fn examples_differ_from_docker_compose_only_as_intended() {
    compare(&["examples"], 60);
}

#[test]
fn generated_projects_mean_the_same_as_in_docker_compose() {
    let number = |name: &str| Some(std::env::var(name).ok()?.parse::<u64>().expect("a number"));
    let seeds = match number("TEPUI_SEED") {
        Some(seed) => seed..=seed,
        None => 1..=number("TEPUI_SEEDS").unwrap_or(10),
    };
    let seeds: Vec<String> = seeds.map(|seed| seed.to_string()).collect();
    let mut words = vec!["generated"];
    words.extend(seeds.iter().map(String::as_str));
    compare(&words, 3);
}
