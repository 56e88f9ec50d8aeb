//! Calls the program of a plugin.

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{self, Stdio};

use serde_json::Value;

use super::PluginNetwork;
use crate::connection::INTERFACE;

/// Command for a plugin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Command {
    /// Connect a container.
    Add,
    /// Disconnect a container.
    Delete,
}

/// Call of a plugin.
pub(super) struct Call<'a> {
    pub(super) command: Command,
    pub(super) network: &'a PluginNetwork,
    /// Configuration of the plugin.
    pub(super) config: Value,
    /// File of the network namespace. `None`: it no longer exists.
    pub(super) namespace: Option<PathBuf>,
}

impl Call<'_> {
    /// Runs the plugin, and returns its result.
    pub(super) fn run(&self) -> Result<Value, String> {
        let name = self.config["type"].as_str().unwrap_or_default();
        let mut programs = self.network.programs.iter().map(|directory| directory.join(name));
        let program = programs.find(|program| program.is_file()).ok_or_else(|| {
            format!(
                "the CNI plugin {name:?} is missing: install it in one of the directories of \
                 --network_cni_plugins_dir"
            )
        })?;
        let failed = |why: &dyn std::fmt::Display| {
            format!(
                "the CNI plugin {name} of the network {} failed: {why}",
                self.network.config.name
            )
        };
        let paths = std::env::join_paths(&self.network.programs).map_err(|error| failed(&error))?;
        // The calling process has the variables of the task, which must not choose what runs as root.
        let mut running = process::Command::new(program)
            .env_clear()
            .env("PATH", "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin")
            .env(
                "CNI_COMMAND",
                match self.command {
                    Command::Add => "ADD",
                    Command::Delete => "DEL",
                },
            )
            .env("CNI_CONTAINERID", &self.network.container_id)
            .env("CNI_NETNS", self.namespace.as_deref().unwrap_or(Path::new("")))
            .env("CNI_IFNAME", INTERFACE)
            .env("CNI_PATH", paths)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .map_err(|error| failed(&error))?;
        if let Some(mut input) = running.stdin.take() {
            // Fails if the plugin exits early. Its result contains the reason.
            let _ = input.write_all(self.config.to_string().as_bytes());
        }
        let ended = running.wait_with_output().map_err(|error| failed(&error))?;
        let result: Value = serde_json::from_slice(&ended.stdout).unwrap_or_default();
        if ended.status.success() {
            return Ok(result);
        }
        let said = String::from_utf8_lossy(&ended.stderr);
        let why = result["msg"].as_str().unwrap_or_else(|| said.trim());
        let details = result["details"].as_str().filter(|text| !text.is_empty());
        let details = details.map(|text| format!(": {text}")).unwrap_or_default();
        Err(failed(&format!("{why}{details}")))
    }
}
