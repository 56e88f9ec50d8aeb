//! Networks that plugins provide, by the Container Network Interface (CNI).
//!
//! Each container has a directory with the configuration of its network, its network namespace and
//! the result of the plugins. The agent needs them to disconnect the container, also after a restart.

mod config;
mod plugin;

use std::fs::{self, File};
use std::io;
use std::net::IpAddr;
use std::os::fd::{AsRawFd as _, BorrowedFd};
use std::path::{Path, PathBuf};

use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sys::statfs::{NSFS_MAGIC, statfs};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

pub use config::{NetworkConfig, names};
use plugin::{Call, Command};

use crate::PublishedPort;

/// Files in the directory of a container.
const NETWORK: &str = "network.json";
const RESULT: &str = "result.json";
const NAMESPACE: &str = "namespace";
/// Latest format of these files that this release reads. The first item in [`NETWORK`] has it as `format`, except in
/// format 1.
const FORMAT: u64 = 1;

/// Connection of a container to a network of plugins.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PluginNetwork {
    /// Id of the container.
    pub container_id: String,
    /// Configuration.
    pub config: NetworkConfig,
    /// Directories with the programs of plugins.
    pub programs: Vec<PathBuf>,
    /// Request of the framework, as JSON of `NetworkInfo`.
    pub request: String,
    /// Directory for the files of this container.
    pub directory: PathBuf,
}

/// Result of the plugins, as far as containers need it.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Outcome {
    ips: Vec<AssignedAddress>,
    dns: Dns,
}

#[derive(Debug, Deserialize)]
struct AssignedAddress {
    /// Address with the length of its prefix, such as `10.1.0.5/16`.
    address: String,
    /// Default gateway of the subnet, if it has one.
    #[serde(default)]
    gateway: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Dns {
    nameservers: Vec<String>,
    domain: String,
    search: Vec<String>,
    options: Vec<String>,
}

impl PluginNetwork {
    /// Connects a network namespace.
    pub(crate) fn connect(
        &self,
        own: BorrowedFd<'_>,
        ports: &[PublishedPort],
    ) -> Result<(), String> {
        let step = |what: &'static str| {
            let path = self.directory.display().to_string();
            move |error: io::Error| format!("could not {what} in {path}: {error}")
        };
        fs::create_dir_all(&self.directory).map_err(step("create files"))?;
        // Written first, so that a connection that is interrupted can be removed.
        let text = serde_json::to_string(&(self, ports)).map_err(|error| error.to_string())?;
        fs::write(self.directory.join(NETWORK), text).map_err(step("write the network"))?;
        let namespace = self.directory.join(NAMESPACE);
        let own = format!("/proc/self/fd/{}", own.as_raw_fd());
        File::create(&namespace)
            .and_then(|_| {
                let none = None::<&str>;
                let own = Some(own.as_str());
                Ok(mount(own, &namespace, none, MsFlags::MS_BIND, none)?)
            })
            .map_err(step("keep the network namespace"))?;
        let result = self.add(ports)?;
        fs::write(self.directory.join(RESULT), result.to_string())
            .map_err(step("write the result of the plugins"))
    }

    /// Calls all plugins to connect the container. Returns the result of the last one.
    fn add(&self, ports: &[PublishedPort]) -> Result<Value, String> {
        let mut previous = None;
        for plugin in &self.config.plugins {
            previous = Some(self.call(Command::Add, plugin, ports, previous.as_ref())?);
        }
        Ok(previous.unwrap_or_else(|| json!({})))
    }

    /// Calls all plugins to disconnect the container, the last one first. A plugin that fails does not keep the others
    /// from releasing what they have assigned. Returns the first error.
    fn remove(&self, ports: &[PublishedPort], result: Option<&Value>) -> Result<(), String> {
        let mut first = Ok(());
        for plugin in self.config.plugins.iter().rev() {
            let removed = self.call(Command::Delete, plugin, ports, result);
            first = first.and(removed.map(drop));
        }
        first
    }

    fn call(
        &self,
        command: Command,
        plugin: &Value,
        ports: &[PublishedPort],
        previous: Option<&Value>,
    ) -> Result<Value, String> {
        let call = Call {
            command,
            network: self,
            config: self.config.of_plugin(plugin, &self.request, ports, previous),
            namespace: Some(self.directory.join(NAMESPACE)).filter(|file| is_namespace(file)),
        };
        call.run()
    }

    /// Returns the result of the plugins. `None`: they have not finished.
    fn outcome(&self) -> Option<Outcome> {
        let text = fs::read(self.directory.join(RESULT)).ok()?;
        serde_json::from_slice(&text).ok()
    }

    /// Returns the address that the plugins have assigned. `None`: none yet.
    pub(crate) fn address(&self) -> Option<IpAddr> {
        let outcome = self.outcome()?;
        let address = &outcome.ips.first()?.address;
        address.split('/').next()?.parse().ok()
    }

    /// Returns the gateway of the first address. `None`: none is known.
    pub(crate) fn gateway(&self) -> Option<IpAddr> {
        let outcome = self.outcome()?;
        outcome.ips.first()?.gateway.parse().ok()
    }

    /// Returns the content of `/etc/resolv.conf` that the plugins request. `None`: they request none.
    pub(crate) fn resolv_conf(&self) -> Option<String> {
        let dns = self.outcome()?.dns;
        if dns.nameservers.is_empty() {
            return None;
        }
        let mut lines: Vec<String> = Vec::new();
        if !dns.domain.is_empty() {
            lines.push(format!("domain {}", dns.domain));
        }
        if !dns.search.is_empty() {
            lines.push(format!("search {}", dns.search.join(" ")));
        }
        if !dns.options.is_empty() {
            lines.push(format!("options {}", dns.options.join(" ")));
        }
        lines.extend(dns.nameservers.iter().map(|server| format!("nameserver {server}")));
        Some(lines.join("\n") + "\n")
    }
}

/// Returns whether a namespace is mounted at a file. It is not after a restart of the machine.
fn is_namespace(file: &Path) -> bool {
    statfs(file).is_ok_and(|found| found.filesystem_type() == NSFS_MAGIC)
}

/// Disconnects an ended container from its network of plugins, and removes its files in `directory`.
/// No effect if it has none. If a plugin fails, the files are kept: the next call repeats all plugins.
///
/// # Errors
/// A plugin has failed, or the files have a later format or cannot be removed. The text contains the reason.
pub fn disconnect(directory: &Path) -> Result<(), String> {
    let namespace = directory.join(NAMESPACE);
    let removed = match fs::read(directory.join(NETWORK)) {
        Ok(text) => {
            // The file was written before the first plugin was called. If it is incomplete, none was.
            let json: Value = serde_json::from_slice(&text).unwrap_or_default();
            if let Some(format) = json[0]["format"].as_u64().filter(|it| *it > FORMAT) {
                return Err(format!(
                    "the files in {} have format {format}, and this release reads up to {FORMAT}: start the later \
                     release that has written them",
                    directory.display()
                ));
            }
            let written: Option<(PluginNetwork, Vec<PublishedPort>)> =
                serde_json::from_slice(&text).ok();
            let result = fs::read(directory.join(RESULT)).ok();
            let result = result.and_then(|result| serde_json::from_slice(&result).ok());
            written.map_or(Ok(()), |(network, ports)| network.remove(&ports, result.as_ref()))
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(format!("could not read {}: {error}", directory.display())),
    };
    let _ = umount2(&namespace, MntFlags::MNT_DETACH); // may not be mounted
    removed?;
    match fs::remove_dir_all(directory) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(format!("could not remove {}: {error}", directory.display()))
        }
        Ok(()) | Err(_) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connection_of_a_later_format_is_kept() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join(NETWORK);
        fs::write(&file, r#"[{"format": 2}]"#).unwrap();
        let error = disconnect(directory.path()).unwrap_err();
        assert!(error.contains("format 2") && file.exists(), "{error}");
    }
}
