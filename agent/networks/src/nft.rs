//! Loads firewall rules with the program `nft`.

use std::io::{ErrorKind, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::programs::find;
use crate::{Bridge, Names, forwarding};

/// Name of the program, which belongs to the package `nftables`.
const PROGRAM: &str = "nft";

/// Returns whether the program `nft` is installed.
pub fn is_installed() -> bool {
    nft_path().is_some()
}

/// Returns the path of the program `nft`, according to the `PATH` of this process. `None`: it is not installed.
pub fn nft_path() -> Option<PathBuf> {
    std::path::absolute(find(PROGRAM)?).ok()
}

/// Executes firewall commands in one transaction.
///
/// # Errors
/// `nft` is not installed, or the kernel refuses the rules. The text contains the reason.
pub fn load_rules(commands: &str) -> Result<(), String> {
    load_rules_with(nft_path().as_deref(), commands)
}

/// Like [`load_rules`], for a process whose variables a task has set. They must not choose what runs as root.
pub(crate) fn load_rules_with(program: Option<&Path>, commands: &str) -> Result<(), String> {
    let missing = || {
        "the program nft is missing, which connects containers: install the package nftables"
            .to_owned()
    };
    let failed = |error| format!("could not run {PROGRAM}: {error}");
    let mut nft = Command::new(program.ok_or_else(missing)?);
    nft.env_clear().current_dir("/").args(["-f", "-"]).stdin(Stdio::piped());
    let mut running = nft.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().map_err(failed)?;
    if let Some(mut input) = running.stdin.take() {
        match input.write_all(commands.as_bytes()) {
            // It has exited early. Its standard error contains the reason.
            Err(error) if error.kind() != ErrorKind::BrokenPipe => return Err(failed(error)),
            Ok(()) | Err(_) => {}
        }
    }
    let ended = running.wait_with_output().map_err(failed)?;
    if ended.status.success() {
        return Ok(());
    }
    let said = String::from_utf8_lossy(&ended.stderr);
    let said = said.lines().next().unwrap_or("no reason was given");
    Err(format!("{PROGRAM} could not load the firewall rules: {said}"))
}

/// Returns the firewall rules of this machine, without counters and the elements of sets. `None`: `nft` is missing or
/// fails.
pub(crate) fn list_rules() -> Option<String> {
    let mut nft = Command::new(find(PROGRAM)?);
    let listed = nft.args(["-s", "-t", "list", "ruleset"]).output().ok()?;
    let text = String::from_utf8_lossy(&listed.stdout);
    listed.status.success().then(|| text.into_owned())
}

/// Returns the commands that delete a table, also if it does not exist.
pub(crate) fn delete_table(table: &str) -> String {
    format!("table ip {table}\ndelete table ip {table}\n")
}

/// Removes the bridge and the firewall table of an agent, and disables the forwarding that only they needed. No effect
/// if they do not exist.
///
/// # Errors
/// The kernel refuses it. The text contains the reason.
pub fn remove(names: &Names) -> Result<(), String> {
    let disabled = forwarding::end(names);
    let tables = [names.table(), names.probe_table()];
    let unloaded = load_rules(&tables.map(|table| delete_table(&table)).concat());
    Bridge::delete(names).and(unloaded).and(disabled)
}
