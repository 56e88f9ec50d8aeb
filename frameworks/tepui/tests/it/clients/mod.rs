//! Third-party clients of Apache Mesos, unmodified, against a cluster of this build, and a comparison with Docker
//! Compose.
//!
//! Clients are installed below the build directory, and only on request. `TEPUI_TEST_CLIENTS` says
//! what a test does whose client is missing:
//!
//! | value | effect |
//! | --- | --- |
//! | unset | prints NOT TRIED with the reason, and passes |
//! | `install` | downloads the client; if that fails, as above |
//! | `required` | downloads the client; if that fails, the test fails |
//! | `none` | prints NOT TRIED even if the client is installed |

mod chronos;
mod compose;
mod dpark;
mod echo_types;
mod golang;
mod marathon;
mod mesoshttp;
pub(crate) mod mpi;
mod node;
mod oidc;
mod openapi;
mod pymesos;
pub(crate) mod python;
mod toil;
mod typed;

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use serde_json::Value as Json;
use test_rig::{CLIENTS, not_installed};

use crate::support::{Cluster, finish_within};

/// Longest time to download and compile a client.
const INSTALL: Duration = Duration::from_secs(600);
/// Longest time for a client to do its work.
const WORK: Duration = Duration::from_secs(300);
/// Returns the result of `install`, or `None` if the client is unavailable and the test should end.
pub(crate) fn get<T>(client: &str, install: impl FnOnce() -> Result<T, String>) -> Option<T> {
    let wish = std::env::var(CLIENTS).unwrap_or_default();
    let got = match wish.as_str() {
        "none" => Err(format!("{CLIENTS} is none")),
        _ => install(),
    };
    match got {
        Ok(got) => Some(got),
        Err(why) => {
            not_installed(&format!("{client}: {why}"));
            None
        }
    }
}

/// Returns the directory of all clients and a lock on the client `client`, held while the file is open.
/// The lock prevents tests from installing the same client at the same time.
pub(crate) fn place(client: &str) -> Result<(PathBuf, File), String> {
    let place = Path::new(env!("CARGO_TARGET_TMPDIR")).join("clients");
    let lock = || {
        std::fs::create_dir_all(&place)?;
        let turn = File::create(place.join(client).with_added_extension("lock"))?;
        turn.lock()?;
        Ok(turn)
    };
    let turn = lock().map_err(|error: std::io::Error| format!("{}: {error}", place.display()))?;
    Ok((place, turn))
}

/// Installs into `directory` with `make`, unless an earlier run has completed that.
///
/// # Errors
/// If the installation is missing and `TEPUI_TEST_CLIENTS` does not permit downloads, or if `make` fails.
pub(crate) fn once(
    directory: &Path,
    make: impl FnOnce(&Path) -> Result<(), String>,
) -> Result<(), String> {
    let made = directory.join("installed");
    if made.exists() {
        return Ok(());
    }
    if !matches!(std::env::var(CLIENTS).as_deref(), Ok("install" | "required")) {
        return Err(format!("not installed; {CLIENTS}=install downloads it"));
    }
    let _ = std::fs::remove_dir_all(directory); // an incomplete installation, if any
    make(directory)?;
    std::fs::write(made, "").map_err(|error| error.to_string())
}

/// Runs a step of an installation.
pub(crate) fn succeed(command: Command) -> Result<(), String> {
    let shown = format!("{command:?}");
    let done = finish_within(command, INSTALL);
    match done.code {
        Some(0) => Ok(()),
        _ => Err(format!("{shown}: {}", done.stderr)),
    }
}

/// The file of a client's script.
pub(crate) fn script(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/clients").join(name)
}

/// Checks that there is a program of this name.
pub(crate) fn program(name: &str) -> Result<(), String> {
    let paths = std::env::var_os("PATH").unwrap_or_default();
    match std::env::split_paths(&paths).any(|path| path.join(name).is_file()) {
        true => Ok(()),
        false => Err(format!("there is no program `{name}`")),
    }
}

/// Runs a client with the cluster's address behind its words; the JSON it prints comes back.
fn run(client: Command, cluster: &Cluster) -> Json {
    run_at(client, &cluster.master)
}

/// Runs a client with an address behind its words; the JSON it prints comes back.
fn run_at(mut client: Command, address: &str) -> Json {
    client.arg(address);
    let done = finish_within(client, WORK);
    eprintln!("{}", done.stderr);
    done.json()
}
