//! Starts PostgreSQL with its default settings, alone or with standbys.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt as _, chown};
use std::os::unix::process::CommandExt as _;

use anyhow::{Context as _, Result, ensure};
use nix::sys::signal::Signal;
use nix::unistd::geteuid;

use super::client::random;
use super::server::{Server, free_port, output};

/// User and group id of PostgreSQL if this process is root, as which it refuses to run.
const NOBODY: u32 = 65_534;

/// Returns the URL and the password. With standbys, there are three copies of the data, and a commit waits until two
/// have flushed it, as in a deployment.
pub(super) async fn start(server: &mut Server, has_standbys: bool) -> Result<(String, String)> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let debian = fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    let mut folders = std::env::split_paths(&path).chain(debian.map(|it| it.path().join("bin")));
    let names = ["initdb", "postgres", "pg_isready"];
    let folder = folders.find(|it| names.iter().all(|name| it.join(name).exists()));
    let folder = folder.context("PostgreSQL is missing: install it, or select other --systems")?;
    let (port, password) = (free_port()?.to_string(), random().to_string());
    let password_file = server.files.path().join("password");
    fs::set_permissions(&server.files, Permissions::from_mode(0o700))?;
    fs::write(&password_file, &password)?;
    if geteuid().is_root() {
        chown(&server.files, Some(NOBODY), None)?;
        chown(&password_file, Some(NOBODY), None)?;
    }
    let tool = |server: &Server, name: &str, line: &str| {
        let mut command = server.command(&folder.join(name));
        command.args(line.split(' ')).envs([("PGHOST", "127.0.0.1"), ("PGUSER", "bank")]);
        command.envs([("PGPORT", &port), ("PGPASSWORD", &password)]);
        if geteuid().is_root() {
            command.uid(NOBODY).gid(NOBODY);
        }
        command
    };
    output(&mut tool(
        server,
        "initdb",
        "-D db -U bank -A scram-sha-256 --pwfile=password -E UTF8",
    ))?;
    let mut primary = tool(server, "postgres", "-D db -h 127.0.0.1");
    primary.args(has_standbys.then_some("--synchronous_standby_names=ANY 1 (*)"));
    server.spawn(primary.args(["-k", ""]), Signal::SIGQUIT)?;
    let mut is_ready = tool(server, "pg_isready", "-d postgres");
    server.wait_for(async || output(&mut is_ready)).await?;
    if has_standbys {
        for name in ["first", "second"] {
            output(&mut tool(server, "pg_basebackup", &format!("-c fast -R -D {name}")))?;
            let mut standby =
                tool(server, "postgres", &format!("-D {name} -h 127.0.0.1 -p {}", free_port()?));
            server.spawn(standby.args(["-k", ""]), Signal::SIGQUIT)?;
        }
        let mut count = tool(server, "psql", "-d postgres -Atc");
        count.arg("SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'quorum'");
        let has_quorum = async || {
            ensure!(output(&mut count)?.trim() == "2", "the standbys have not connected");
            Ok(())
        };
        server.wait_for(has_quorum).await?;
    }
    Ok((format!("postgres://bank@127.0.0.1:{port}/postgres?sslmode=disable"), password))
}
