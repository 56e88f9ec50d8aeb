//! Moves this program into a network namespace with loopback only, from which other software reaches no other machine.

use std::os::unix::process::CommandExt as _;
use std::process::Command;
use std::{env, fs};

use anyhow::{Context as _, Result, ensure};

/// Starts this program again in a new namespace, with the option `--isolated`. `is_inside`: that has happened.
pub(super) fn enter(is_inside: bool) -> Result<()> {
    if is_inside {
        let routes = fs::read_to_string("/proc/self/net/route")?;
        let routes6 = fs::read_to_string("/proc/self/net/ipv6_route").unwrap_or_default();
        ensure!(
            routes.lines().count() <= 1 && routes6.lines().all(|it| it.ends_with(" lo")),
            "the network namespace has a route: leave out --isolated"
        );
        return Ok(());
    }
    let mut unshare = Command::new("unshare");
    if !nix::unistd::geteuid().is_root() {
        unshare.arg("--map-root-user");
    }
    unshare
        .args(["--net", "sh", "-c", r#"ip link set lo up && exec "$@""#, "sh"])
        .arg(env::current_exe()?)
        .args(env::args_os().skip(1))
        .arg("--isolated");
    Err(unshare.exec()).context("could not start `unshare`: install util-linux")
}
