//! Runs Restate with the service and the settings of `benches/peers/restate`. The ports are fixed, because the network
//! namespace is new.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use nix::sys::signal::Signal;

use super::Args;
use super::client::Endpoint;
use super::server::Server;

/// Port of the service, and ports of the first node. Those of the other nodes follow.
const SERVICE: u16 = 19_080;
const FABRIC: u16 = 19_100;
const ADMIN: u16 = 19_200;
const INGRESS: u16 = 19_300;

/// Returns the executable of the server that npm has installed. Fails if the service cannot run.
pub(super) fn executable(directory: &Path) -> Result<PathBuf> {
    let arch = match std::env::consts::ARCH {
        "aarch64" => "arm64",
        _ => "x64",
    };
    let package = format!("node_modules/@restatedev/restate-server-linux-{arch}");
    let server = directory.join(package).join("bin/restate-server");
    ensure!(
        server.is_file(),
        "{} is missing: run `npm install` in benches/peers/restate, and name that directory",
        server.display()
    );
    // With a version that is too old, the service starts, and Restate repeats its failing requests for ever.
    let check = "process.exit(parseInt(process.versions.node) < 26 ? 1 : 0)";
    let node = Command::new("node").args(["-e", check]).status();
    ensure!(
        node.is_ok_and(|it| it.success()),
        "the service for Restate needs Node 26 or later: add it to the PATH"
    );
    Ok(server)
}

/// Starts a cluster whose log confirms a record when a majority of the nodes has flushed it.
pub(super) async fn start(server: &mut Server, args: &Args) -> Result<()> {
    let directory = args.restate.as_ref().context("--restate is missing")?.canonicalize()?;
    let mut service = server.command(Path::new("node"));
    service.arg(directory.join("bank.js")).arg(SERVICE.to_string());
    service.env("NODE_ENV", "production").env("RESTATE_LOGGING", "ERROR");
    server.spawn(&mut service, Signal::SIGKILL)?;
    for number in 0..args.replicas {
        let mut node = server.command(&executable(&directory)?);
        node.arg("--config-file")
            .arg(directory.join("restate.toml"))
            .args(["--no-logo", "--node-name", &format!("n{number}")])
            .arg(format!("--bind-port={}", FABRIC + number))
            .arg(format!("--auto-provision={}", number == 0));
        let address = |port| format!("127.0.0.1:{}", port + number);
        node.envs([
            ("DO_NOT_TRACK", "1".to_owned()),
            ("RESTATE_DISABLE_TELEMETRY", "true".to_owned()),
            ("RESTATE_DEFAULT_REPLICATION", (args.replicas / 2 + 1).to_string()),
            ("RESTATE_ADMIN__BIND_ADDRESS", address(ADMIN)),
            ("RESTATE_INGRESS__BIND_ADDRESS", address(INGRESS)),
            ("RESTATE_METADATA_CLIENT__ADDRESSES", format!(r#"["http://127.0.0.1:{FABRIC}"]"#)),
        ]);
        server.spawn(&mut node, Signal::SIGKILL)?;
    }
    let (admin, uri) =
        (Endpoint::local(ADMIN), format!(r#"{{"uri":"http://127.0.0.1:{SERVICE}"}}"#));
    server.wait_for(async || admin.connect().await?.post("/deployments", "", &uri).await).await?;
    for number in 0..args.replicas {
        server.wait_for(async || Endpoint::local(INGRESS + number).ping().await).await?;
    }
    server.endpoint = Endpoint::local(INGRESS);
    Ok(())
}
