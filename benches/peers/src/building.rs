//! Builds the peers for which this machine has the tools, and reports what is missing.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use crate::peers::{Made, Peer};

/// Builds `peers`. Returns those that could not be built, with the reason.
pub fn build<'p>(peers: &[&'p Peer], here: &Path, target: &Path) -> BTreeMap<&'p str, String> {
    let mut built: Vec<(Made, Result<(), String>)> = Vec::new();
    let mut missing = BTreeMap::new();
    for peer in peers {
        let known = built.iter().position(|(made, _)| *made == peer.made);
        let place = known.unwrap_or_else(|| {
            built.push((peer.made, make(peer.made, here, target)));
            built.len() - 1
        });
        if let Err(reason) = &built[place].1 {
            missing.insert(peer.name, reason.clone());
        }
    }
    missing
}

fn make(made: Made, here: &Path, target: &Path) -> Result<(), String> {
    match made {
        Made::Cargo(package) => {
            // Build each package separately, because cargo unifies the features of packages in one
            // build. ractor, for example, sends other messages if its cluster feature is enabled.
            let mut cargo = Command::new(env!("CARGO"));
            cargo.args(["build", "--release", "--locked", "--package", package]);
            cargo.arg("--manifest-path").arg(here.join("Cargo.toml"));
            cargo.arg("--target-dir").arg(target);
            // `cargo run` has set these for this program. The build script of ring watches them, so a build that
            // inherits them and one that does not would invalidate each other.
            for (name, _) in std::env::vars_os() {
                if name.to_str().is_some_and(describes_a_package) {
                    cargo.env_remove(name);
                }
            }
            // Some dependencies contain a toolchain file, which rustup would follow.
            cargo.envs(option_env!("RUSTUP_TOOLCHAIN").map(|ours| ("RUSTUP_TOOLCHAIN", ours)));
            run(&mut cargo, &format!("could not build {package}"))
        }
        Made::Erlang => {
            directory(&target.join("erlang"))?;
            let mut erlc = Command::new("erlc");
            erlc.arg("-o").arg(target.join("erlang"));
            erlc.arg(here.join("erlang").join("beam_peer.erl"));
            run(&mut erlc, "Erlang is missing: run apt-get install erlang-base")
        }
        Made::Caf => {
            directory(&target.join("caf"))?;
            let mut compiler = Command::new("c++");
            compiler.args(["-std=c++17", "-O2", "-o"]).arg(target.join("caf").join("peer"));
            compiler.arg(here.join("caf").join("peer.cpp")).args(["-lcaf_io", "-lcaf_core"]);
            compiler.arg("-lpthread");
            run(&mut compiler, "CAF 0.17 is missing: run apt-get install g++ libcaf-dev")
        }
    }
}

/// Returns whether cargo sets this environment variable for the program that it runs.
fn describes_a_package(variable: &str) -> bool {
    variable.starts_with("CARGO_PKG_") || variable.starts_with("CARGO_MANIFEST_")
}

fn directory(path: &Path) -> Result<(), String> {
    fs::create_dir_all(path)
        .map_err(|error| format!("could not create {}: {error}", path.display()))
}

/// Runs `command`, and shows its output. Returns `lack` as the error if it fails.
fn run(command: &mut Command, lack: &str) -> Result<(), String> {
    let ended = command.stdin(Stdio::null()).status();
    match ended {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => Err(format!("{lack} ({status})")),
        Err(error) => Err(format!("{lack} ({error})")),
    }
}
