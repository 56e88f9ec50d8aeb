//! The two measured servers. Each file is a whole program, which [`build`] compiles outside the workspace, because the
//! workspace optimizes for size. This executable contains them too, for tests and for machines without cargo.

#[allow(unreachable_pub, reason = "`pub` makes a method callable over HTTP")]
mod bank;
mod baseline;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use anyhow::{Context as _, Result, ensure};

/// Environment variable that makes this executable one of the servers.
pub(super) const VARIABLE: &str = "TEPUI_BENCH_SERVER";

/// Runs the server that this process was started as. `None`: it is not a server.
pub fn serve() -> Option<Result<()>> {
    let is_bank = env::var_os(VARIABLE)? == "bank";
    Some(if is_bank { bank::main().map_err(anyhow::Error::msg) } else { baseline::main() })
}

/// Builds a server with cargo's default release profile, and returns its path.
pub(super) fn build(name: &str) -> Result<PathBuf> {
    let checkout = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let advice = format!("could not build the {name}: pass --{name}=FILE or --built-in");
    let lock = fs::read(checkout.join("Cargo.lock")).context(advice.clone())?;
    let package = checkout.join("target/bank");
    fs::create_dir_all(&package)?;
    fs::write(package.join("Cargo.lock"), lock)?;
    let manifest = include_str!("manifest.toml").replace("CHECKOUT", &checkout.to_string_lossy());
    fs::write(package.join("Cargo.toml"), manifest)?;
    let mut cargo = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.current_dir(&package).args(["build", "--release", "--target-dir=target", "--bin", name]);
    ensure!(cargo.status().is_ok_and(|it| it.success()), advice);
    Ok(package.join("target/release").join(name))
}
