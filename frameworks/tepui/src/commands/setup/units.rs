//! Starts the daemons of a machine through systemd.

use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};

use super::MASTER_USER;
use crate::settings::{CLUSTER_FILE, FILE};

pub(super) const MASTER: &str = "tepui-master";
pub(super) const AGENT: &str = "tepui-agent";
pub(super) const SCHEDULERS: &str = "tepui-schedulers";
/// Units for single schedulers, which also read the settings.
const SINGLE: [&str; 3] = ["tepui-services", "tepui-jobs", "tepui-cron"];
/// Maximum time for an agent without tasks to leave its cluster.
const LEAVE: Duration = Duration::from_secs(30);

/// Runs `systemctl`, and returns its output.
fn systemctl(words: &[&str]) -> Result<String> {
    let line = format!("`systemctl {}`", words.join(" "));
    let done = Command::new("systemctl").args(words).stdin(Stdio::null()).output();
    let done = done.with_context(|| format!("could not run {line}"))?;
    ensure!(
        done.status.success(),
        "{line} failed: {}",
        String::from_utf8_lossy(&done.stderr).trim()
    );
    Ok(String::from_utf8_lossy(&done.stdout).into_owned())
}

pub(super) fn is_active(unit: &str) -> bool {
    systemctl(&["is-active", unit]).is_ok()
}

/// Checks that systemd runs, and has the units.
pub(super) fn check() -> Result<()> {
    let otherwise = "add --no-start, which writes the files and prints how to start the daemons";
    // In a chroot, systemctl succeeds without an answer.
    let version = systemctl(&["show", "--property=Version"]).unwrap_or_default();
    ensure!(version.starts_with("Version="), "systemd does not run on this machine: {otherwise}");
    for unit in [MASTER, AGENT, SCHEDULERS] {
        let Ok(text) = systemctl(&["cat", unit]) else {
            bail!(
                "the units of this release are not installed: install its package, or {otherwise}"
            );
        };
        ensure!(
            text.contains(CLUSTER_FILE),
            "the unit {unit} does not read {CLUSTER_FILE}: add `EnvironmentFile=-{CLUSTER_FILE}` before the \
             line for {FILE}"
        );
    }
    Ok(())
}

/// Enables and starts the units of a machine. `is_changed`: running daemons have outdated settings.
/// `leaves_own_cluster`: the agent belongs to the master of this machine, under another address.
pub(super) fn start(is_master: bool, is_changed: bool, leaves_own_cluster: bool) -> Result<()> {
    if leaves_own_cluster {
        // Otherwise the cluster would report the former agent as lost.
        systemctl(&["kill", "--kill-who=main", "--signal=USR1", AGENT])?;
        let until = Instant::now() + LEAVE;
        while is_active(AGENT) && Instant::now() < until {
            sleep(Duration::from_millis(50));
        }
    }
    let units: &[&str] = if is_master { &[MASTER, AGENT, SCHEDULERS] } else { &[AGENT] };
    if !is_master {
        systemctl(&["disable", "--now", MASTER, SCHEDULERS])?;
    }
    systemctl(&[&["enable"], units].concat())?;
    systemctl(&[&[if is_changed { "restart" } else { "start" }], units].concat())?;
    if is_changed {
        systemctl(&[&["try-restart"], &SINGLE[..]].concat())?;
    }
    Ok(())
}

/// Explains how to start the daemons without systemd. `has_user`: the user of masters exists.
pub(super) fn instructions(is_master: bool, has_user: bool) -> String {
    let mut commands = String::new();
    if is_master {
        let directory = "/var/lib/tepui/master";
        let as_user = match has_user {
            true => format!(
                "install -d -m 700 -o {MASTER_USER} {directory} && setpriv --reuid={MASTER_USER} --regid={MASTER_USER} \
                 --init-groups "
            ),
            false => String::new(),
        };
        commands = format!("\n  {as_user}tepui master --work-dir={directory}\n  tepui schedulers");
    }
    format!(
        "the files are written, and no daemon was started. Run these as root, with the variables of {CLUSTER_FILE} and \
         then those of {FILE}, under a supervisor that restarts them:{commands}\n  tepui agent \
         --work-dir=/var/lib/tepui/agent"
    )
}
