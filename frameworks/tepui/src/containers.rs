//! Options for the containers of tasks, named as those of Mesos.

mod dns;

use std::env;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use agent::containerizer::{
    Capabilities, Containerizer, Isolation, Linux, LinuxOptions, Posix, Subnet, remedy,
};
use anyhow::Result;
use clap::{ArgAction, Args, ValueEnum};
use libproc::text::Chain;

use crate::device_flags::Devices;
use crate::flags;
use dns::Servers;

/// Options for the containers of tasks.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Containers")]
pub(crate) struct ContainerFlags {
    /// Isolation of tasks: process groups, or Linux containers, which require root [default: Linux
    /// containers for tasks that request images, volumes or limits, if this machine supports them]
    #[arg(long, env = "MESOS_CONTAINERIZER", alias = "launcher", value_enum)]
    containerizer: Option<Kind>,
    /// Isolators for all tasks, such as cgroups/cpu,cgroups/mem,namespaces/pid [default for Linux containers:
    /// cgroups/cpu,cgroups/mem,cgroups/pids,disk/du,filesystem/linux,linux/capabilities,namespaces/ipc,namespaces/pid]
    #[arg(long, value_name = "LIST", env = "MESOS_ISOLATION",
          value_parser = flags::value::<Isolation>)]
    isolation: Option<Isolation>,
    /// Parent of the control groups of containers
    #[arg(long, value_name = "PATH", env = "MESOS_CGROUPS_ROOT", default_value = "mesos")]
    cgroups_root: PathBuf,
    /// Limit tasks to the CPUs that they requested, even if other CPUs are idle
    #[arg(long, value_name = "BOOL", env = "MESOS_CGROUPS_ENABLE_CFS", num_args = 0..=1,
          default_value_t = false, default_missing_value = "true", require_equals = true,
          action = ArgAction::Set)]
    cgroups_enable_cfs: bool,
    /// Count swap space as memory of the task
    #[arg(long, value_name = "BOOL", env = "MESOS_CGROUPS_LIMIT_SWAP", num_args = 0..=1,
          default_value_t = true, default_missing_value = "true", require_equals = true,
          action = ArgAction::Set)]
    cgroups_limit_swap: bool,
    /// Maximum number of processes and threads in a container [default: 8192 if all tasks run in
    /// Linux containers]
    #[arg(long, value_name = "NUMBER", env = "MESOS_CGROUPS_PIDS_MAX",
          value_parser = flags::value::<u64>)]
    cgroups_pids_max: Option<u64>,
    /// Capabilities of tasks that request none, such as NET_RAW,CHOWN, or JSON [default: those of
    /// their user]
    #[arg(long, value_name = "LIST", env = "MESOS_EFFECTIVE_CAPABILITIES",
          value_parser = capabilities)]
    effective_capabilities: Option<Capabilities>,
    /// Maximum capabilities of tasks
    #[arg(long, value_name = "LIST", env = "MESOS_BOUNDING_CAPABILITIES",
          value_parser = capabilities)]
    bounding_capabilities: Option<Capabilities>,
    /// Interval between two measurements of the disk usage of tasks
    #[arg(long, value_name = "DURATION", env = "MESOS_CONTAINER_DISK_WATCH_INTERVAL",
          default_value = "15secs", value_parser = flags::duration)]
    container_disk_watch_interval: Duration,
    /// End tasks that use more disk than they requested [default: true if disk/du is isolated]
    #[arg(long, value_name = "BOOL", env = "MESOS_ENFORCE_CONTAINER_DISK_QUOTA", num_args = 0..=1,
          default_missing_value = "true", require_equals = true)]
    enforce_container_disk_quota: Option<bool>,
    #[command(flatten)]
    networks: NetworkFlags,
}

/// Options for networks of containers, named as those of Mesos.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Networks")]
struct NetworkFlags {
    /// Addresses for containers that publish ports, such as 10.88.0.0/16 [default: a range to which
    /// this machine has no route]
    #[arg(long, value_name = "ADDRESS/BITS", env = "TEPUI_BRIDGE_SUBNET",
          value_parser = flags::value::<Subnet>)]
    bridge_subnet: Option<Subnet>,
    /// Name servers for containers with a network of their own, as JSON of Mesos [default: those of
    /// this machine]
    #[arg(long, value_name = "JSON", env = "MESOS_DEFAULT_CONTAINER_DNS", value_parser = dns::parse)]
    default_container_dns: Option<Servers>,
    /// Directory with the configuration of CNI networks, which tasks request by name
    #[arg(long, value_name = "DIRECTORY", env = "MESOS_NETWORK_CNI_CONFIG_DIR")]
    network_cni_config_dir: Option<PathBuf>,
    /// Directories with CNI plugins, separated by colons
    #[arg(
        long,
        value_name = "DIRECTORIES",
        env = "MESOS_NETWORK_CNI_PLUGINS_DIR",
        default_value = "/usr/lib/cni:/opt/cni/bin"
    )]
    network_cni_plugins_dir: String,
}

/// The kinds of containers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Kind {
    /// A process group in a sandbox. Works for every user on every machine.
    Posix,
    /// Own control groups, namespaces and mounts.
    Linux,
}

impl ContainerFlags {
    /// Creates the containerizer. `hidden` files are invisible in containers, and `devices` are
    /// assigned to them.
    ///
    /// # Errors
    /// Fails if this machine does not support the options.
    pub(crate) fn load(
        self,
        work_dir: &Path,
        hidden: Vec<PathBuf>,
        devices: &Devices,
    ) -> Result<(Arc<dyn Containerizer>, Option<Duration>)> {
        let isolated = Isolated::by(self.containerizer, self.isolation.as_ref());
        let isolation = self.isolation.unwrap_or_default();
        let limited = isolated == Isolated::All;
        let watch = self
            .enforce_container_disk_quota
            .unwrap_or(limited && isolation.measures_disk())
            .then_some(self.container_disk_watch_interval);
        if isolated == Isolated::None {
            tracing::info!(
                "containerizer: posix, as requested. To support images, volumes and limits: start \
                 the agent without --containerizer and --isolation"
            );
            return Ok((Arc::new(Posix), watch));
        }
        let on_request = isolated == Isolated::OnRequest;
        let pids_max = match on_request {
            true => u64::MAX,
            false => LinuxOptions::default().pids_max,
        };
        let options = LinuxOptions {
            isolation,
            on_request,
            cgroups_root: self.cgroups_root,
            cgroups_enable_cfs: self.cgroups_enable_cfs,
            cgroups_limit_swap: self.cgroups_limit_swap,
            pids_max: self.cgroups_pids_max.unwrap_or(pids_max),
            effective_capabilities: self.effective_capabilities,
            bounding_capabilities: self.bounding_capabilities,
            hidden,
            bridge_subnet: self.networks.bridge_subnet,
            cni_config: self.networks.network_cni_config_dir,
            cni_plugins: env::split_paths(&self.networks.network_cni_plugins_dir).collect(),
            dns: self.networks.default_container_dns.unwrap_or_default().0,
            allowed_devices: devices.allowed.clone(),
            assigned_devices: devices.assigned.clone(),
        };
        match Linux::new(options, work_dir) {
            Ok(linux) => {
                if on_request {
                    tracing::info!(
                        "containerizer: linux for tasks that request images, volumes or limits, \
                         because this machine supports it; posix for others"
                    );
                }
                Ok((Arc::new(linux), watch))
            }
            Err(error) if isolated == Isolated::All => Err(anyhow::Error::new(error).context(
                "cannot isolate tasks: to run them without isolation, use --containerizer=posix",
            )),
            Err(error) => {
                tracing::info!(
                    "containerizer: posix, without images, volumes and limits, because {}. To support them: {}",
                    Chain(&error),
                    remedy()
                );
                Ok((Arc::new(Posix), watch))
            }
        }
    }
}

/// Tasks that run in Linux containers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Isolated {
    None,
    /// Tasks that request images, volumes or limits, if this machine supports it.
    OnRequest,
    All,
}

impl Isolated {
    fn by(containerizer: Option<Kind>, isolation: Option<&Isolation>) -> Isolated {
        match (containerizer, isolation) {
            (Some(Kind::Linux), _) => Isolated::All,
            (Some(Kind::Posix), _) => Isolated::None,
            // Options written for Apache Mesos name the isolators, but not the containerizer.
            (None, Some(isolation)) if isolation.needs_linux() => Isolated::All,
            (None, Some(_)) => Isolated::None,
            (None, None) => Isolated::OnRequest,
        }
    }
}

/// Parses capabilities: by name, or in the JSON of Mesos, `{"capabilities": ["NET_RAW"]}`.
fn capabilities(value: &str) -> Result<Capabilities, String> {
    let text = flags::text(value)?;
    let words = text.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
    let names = words.filter(|word| !word.is_empty() && *word != "capabilities");
    Capabilities::named(names)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn isolators_apply_to_all_tasks_and_the_default_only_on_request() {
        let by = |containerizer, isolation: &str| {
            let isolation: Isolation = isolation.parse().unwrap();
            Isolated::by(containerizer, Some(&isolation))
        };
        assert_eq!(Isolated::by(None, None), Isolated::OnRequest);
        assert_eq!(Isolated::by(Some(Kind::Posix), None), Isolated::None);
        assert_eq!(by(None, "cgroups/mem"), Isolated::All);
        assert_eq!(by(None, "posix/cpu,posix/mem"), Isolated::None);
        assert_eq!(by(Some(Kind::Linux), "posix/cpu"), Isolated::All);
    }

    #[test]
    fn capabilities_are_a_list_or_json() {
        let expected = Capabilities::named(["NET_RAW", "CHOWN"]);
        assert_eq!(capabilities("NET_RAW,CAP_CHOWN"), expected);
        assert_eq!(capabilities(r#"{"capabilities": ["NET_RAW", "CHOWN"]}"#), expected);
        assert_eq!(capabilities("{}"), Ok(Capabilities::default()));
        assert!(capabilities("ALL").is_err());
    }
}
