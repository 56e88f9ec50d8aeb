//! Loads firewall rules with the program `nft`.

use std::io::{ErrorKind, Write as _};
use std::process::{Command, Stdio};

use crate::programs::find;
use crate::{Bridge, Names};

/// Name of the program, which belongs to the package `nftables`.
const PROGRAM: &str = "nft";

/// Returns whether the program `nft` is installed.
pub fn is_installed() -> bool {
    find(PROGRAM).is_some()
}

/// Executes firewall commands in one transaction.
///
/// # Errors
/// `nft` is not installed, or the kernel refuses the rules. The text contains the reason.
pub fn load_rules(commands: &str) -> Result<(), String> {
    let missing = || {
        "the program nft is missing, which connects containers: install the package nftables"
            .to_owned()
    };
    let failed = |error| format!("could not run {PROGRAM}: {error}");
    let mut nft = Command::new(find(PROGRAM).ok_or_else(missing)?);
    nft.args(["-f", "-"]).stdin(Stdio::piped());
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

/// Returns the firewall rules of this machine, without counters and the elements of sets. `None`: `nft` is missing or fails.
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

/// Removes the bridge and the firewall table of an agent. No effect if they do not exist.
///
/// # Errors
/// The kernel refuses it. The text contains the reason.
pub fn remove(names: &Names) -> Result<(), String> {
    let tables = [names.table(), names.probe_table()];
    let unloaded = load_rules(&tables.map(|table| delete_table(&table)).concat());
    Bridge::delete(names).and(unloaded)
}
