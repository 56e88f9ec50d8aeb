//! Definitions of apps, in Marathon's JSON: a command, its number of instances, and the rules for
//! running them.

mod build;
mod check;
mod checks;
mod conditions;
mod constraints;
mod container;
mod disks;
mod endings;
mod external;
mod fields;
mod image_user;
pub(crate) mod mebibytes;
mod networks;
mod pinning;
pub(crate) mod publishing;
mod read;
mod secrets;
mod shown;
mod strategies;
mod volumes;

use std::collections::BTreeMap;

use sdk::Command;
use sdk::placement::Constraint;
use serde::{Deserialize, Serialize};
use small_code::SortIndirect as _;
use types::{Priority, Resources, Uri};

use crate::path::PathId;

pub use check::{Flaw, Flaws};
pub use checks::{CheckCommand, HealthCheck, HealthProtocol, ReadinessCheck};
pub use conditions::{AwaitedState, StartCondition};
pub use container::{
    BRIDGED, Container, Docker, HOST, JOINED, Network, Parameter, PortMapping, Volume,
};
pub use disks::{DiskChoice, DiskKind};
pub use endings::{Completes, Limit, ResourceLimits, Unlimited};
pub(crate) use endings::{ONCE, RESTARTS, UNLESS_LOST};
pub use external::External;
pub(crate) use fields::GROUP;
pub use pinning::PINNED;
pub(crate) use publishing::HOST_IP;
pub use publishing::{NAMES, PORTS, PUBLISH};
pub(crate) use read::checked;
pub(crate) use read::read_member;
pub use read::{read_app, update_app};
pub use secrets::{PullConfig, SecretSource, Variable};
pub use strategies::{Disabled, KillSelection, Patience, UnreachableStrategy, UpgradeStrategy};
pub use volumes::{DataVolume, Persistent};

/// Definition of an app. Durations are in seconds, memory and disk space in MiB.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct App {
    /// ID of the app.
    pub id: PathId,
    /// Shell command, run by `sh -c`.
    pub cmd: Option<String>,
    /// Program and arguments, instead of `cmd`.
    pub args: Option<Vec<String>>,
    /// Program of a container, in place of the entrypoint of its image, which `args` are passed to. Not part of
    /// Marathon's JSON.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub entrypoint: Option<Vec<String>>,
    /// Whether instances are complete when they exit with 0. `None`: they are started again. Not part of Marathon's
    /// JSON.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub completes: Option<Completes>,
    /// User of the operating system to run as. `None`: the agent decides.
    pub user: Option<String>,
    /// Environment variables.
    pub env: BTreeMap<String, Variable>,
    /// Secrets that variables and volumes refer to.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub secrets: BTreeMap<String, SecretSource>,
    /// Number of instances.
    pub instances: u32,
    /// CPUs per instance.
    pub cpus: f64,
    /// Memory per instance.
    #[serde(deserialize_with = "mebibytes::read")]
    pub mem: f64,
    /// Disk space per instance.
    #[serde(deserialize_with = "mebibytes::read")]
    pub disk: f64,
    /// GPUs per instance.
    pub gpus: u32,
    /// Limits above the requested resources.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub resource_limits: Option<ResourceLimits>,
    /// Empty or `//cmd`: other executors are not supported.
    pub executor: String,
    /// Constraints on the agents that instances run on.
    #[serde(with = "constraints")]
    pub constraints: Vec<Constraint>,
    /// URIs to fetch into the sandbox; archives are extracted.
    pub uris: Vec<String>,
    /// Files to fetch into the sandbox, with options for each.
    pub fetch: Vec<Fetch>,
    /// Delay before the app is started again after its first failure.
    pub backoff_seconds: f64,
    /// Factor by which the delay grows with each further failure.
    pub backoff_factor: f64,
    /// Maximum delay.
    pub max_launch_delay_seconds: f64,
    /// Container. `None`: instances run in the agent's file system.
    pub container: Option<Container>,
    /// Networks. Earlier releases stored none for that of the agent.
    pub networks: Vec<Network>,
    /// Health checks, at most one.
    pub health_checks: Vec<HealthCheck>,
    /// Readiness checks, at most one. A deployment waits until they succeed.
    pub readiness_checks: Vec<ReadinessCheck>,
    /// Apps and groups that must run before this app.
    pub dependencies: Vec<PathId>,
    /// Condition on each dependency, under which the first instances start. Without conditions, they wait for their
    /// step of the deployment. Not part of Marathon's JSON.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub start_conditions: BTreeMap<PathId, StartCondition>,
    /// True if instances have a terminal, which keeps a shell running.
    #[serde(skip_serializing_if = "is_false")]
    pub tty: bool,
    /// Limits on the number of instances during an upgrade.
    pub upgrade_strategy: UpgradeStrategy,
    /// Labels.
    pub labels: BTreeMap<String, String>,
    /// Roles of the resources that it accepts, `*` for unreserved ones; all if empty.
    pub accepted_resource_roles: Vec<String>,
    /// Role of the app: always that of the scheduler.
    pub role: Option<String>,
    /// Time between SIGTERM and SIGKILL. `None`: the agent decides.
    pub task_kill_grace_period_seconds: Option<f64>,
    /// Policy for instances whose agent is unreachable.
    pub unreachable_strategy: UnreachableStrategy,
    /// Which instances are ended first when there are too many.
    pub kill_selection: KillSelection,
    /// Ports of each instance.
    pub port_definitions: Vec<PortDefinition>,
    /// True if the listed ports are needed on the agent itself; otherwise they are service ports.
    pub require_ports: bool,
    /// Number of instances that may be stopped to make room for others. The first ones are never stopped. Not part of
    /// Marathon's JSON.
    #[serde(skip_serializing_if = "is_zero")]
    pub preemptible: u32,
    /// True if the other instances start before other tasks of the role, and preemptible tasks are stopped for them.
    /// Not part of Marathon's JSON.
    #[serde(skip_serializing_if = "is_false")]
    pub urgent: bool,
    /// True if the definition lists no ports: it gets one by default. Not part of Marathon's JSON.
    #[serde(skip_serializing_if = "is_false")]
    pub default_port: bool,
}

/// A file to fetch into the sandbox.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Fetch {
    /// URI of the file.
    pub uri: String,
    /// True if the file is an archive to extract.
    #[serde(default = "yes")]
    pub extract: bool,
    /// True if the file is made executable.
    #[serde(default)]
    pub executable: bool,
    /// True if the agent may keep the file in its cache.
    #[serde(default)]
    pub cache: bool,
    /// Name in the sandbox. `None`: the last part of the URI.
    #[serde(default)]
    pub dest_path: Option<String>,
}

/// A port of each instance. The variables `PORT0`, `PORT1` and so on contain the ports that the
/// instance got.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct PortDefinition {
    /// Service port, for load balancers; assigned by the scheduler if 0.
    pub port: u16,
    /// `tcp`, `udp`, or both, separated by a comma.
    pub protocol: String,
    /// Name of the port. The variable `PORT_NAME` contains its number, too.
    pub name: Option<String>,
    /// Labels of the port.
    pub labels: BTreeMap<String, String>,
}

/// A port that an instance needs.
#[derive(Debug, Clone, PartialEq)]
pub struct NeededPort {
    /// Port needed on the agent; `None` for any.
    pub host: Option<u16>,
    /// Port in the container's own network. `None`: the same as on the agent.
    pub container: Option<u16>,
    /// False if only other containers of its network can reach the port, and it needs none on the agent.
    pub published: bool,
    /// Service port.
    pub service: u16,
    /// `tcp`, `udp`, or both, separated by a comma.
    pub protocol: String,
    /// Name of the port.
    pub name: Option<String>,
    /// Labels of the port.
    pub labels: BTreeMap<String, String>,
}

/// Name of the port that an app without listed ports gets, as in Marathon. The variable
/// `PORT_DEFAULT` contains its number.
pub(crate) const DEFAULT_PORT: &str = "default";

fn yes() -> bool {
    true
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde requires this signature")]
fn is_false(value: &bool) -> bool {
    !value
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde requires this signature")]
fn is_zero(value: &u32) -> bool {
    *value == 0
}

impl App {
    /// Returns the priority of an instance. `lasting`: number of running ones that are never stopped to make room.
    pub(crate) fn urgency(&self, lasting: u32) -> Priority {
        match (self.instances.saturating_sub(self.preemptible), self.urgent) {
            (least, _) if lasting >= least && self.preemptible > 0 => Priority::Low,
            (_, true) => Priority::High,
            (_, false) => Priority::Normal,
        }
    }

    /// Returns the resources that an instance needs, except for ports.
    pub fn need(&self) -> Resources {
        let mut need = Resources::new();
        if self.cpus > 0.0 {
            need = need.cpus(self.cpus);
        }
        if self.mem > 0.0 {
            need = need.mem_mib(self.mem.ceil() as u64);
        }
        if self.disk > 0.0 {
            need = need.disk_mib(self.disk.ceil() as u64);
        }
        match self.gpus {
            0 => need,
            gpus => need.gpus(gpus.into()),
        }
    }

    /// Returns the shell command, unless it is blank.
    pub fn line(&self) -> Option<&str> {
        self.cmd.as_deref().filter(|line| !line.trim().is_empty())
    }

    /// Returns the command of an instance.
    pub(crate) fn command(&self) -> Command {
        let words = self.args.clone().unwrap_or_default();
        let has_image = self.docker().is_some();
        match self.line() {
            Some(line) => Command::Shell(line.to_owned()),
            None => match &self.entrypoint {
                Some(entrypoint) => Command::Argv([entrypoint.clone(), words].concat()),
                None if has_image => Command::Image(words),
                None => Command::Argv(words),
            },
        }
    }

    /// Returns the URIs of the files to fetch into the sandbox.
    pub(crate) fn file_uris(&self) -> impl Iterator<Item = &str> {
        let fetch = self.fetch.iter().map(|fetch| &fetch.uri);
        self.uris.iter().chain(fetch).map(String::as_str)
    }

    /// Returns the files to fetch into the sandbox.
    pub fn files(&self) -> Vec<Uri> {
        let uris = self.uris.iter().map(|value| Uri {
            value: value.clone(),
            extract: true,
            ..Uri::default()
        });
        let fetch = self.fetch.iter().map(|fetch| Uri {
            value: fetch.uri.clone(),
            executable: fetch.executable,
            extract: fetch.extract,
            cache: fetch.cache,
            output_file: fetch.dest_path.clone(),
        });
        uris.chain(fetch).collect()
    }

    /// Returns the ports that an instance needs: those of the container, or else of the app.
    pub fn needed_ports(&self) -> Vec<NeededPort> {
        let mapped = self.container.as_ref().map(Container::mappings);
        if let Some(mapped) = mapped.filter(|mapped| !mapped.is_empty()) {
            let (has_network, joins) = (self.has_own_network(), self.joined_network().is_some());
            let port = |mapping: &PortMapping| NeededPort {
                host: mapping.host_port.filter(|port| *port > 0),
                container: Some(mapping.container_port).filter(|port| has_network && *port > 0),
                published: !joins || mapping.host_port.is_some() || mapping.container_port == 0,
                service: mapping.service_port,
                protocol: mapping.protocol.clone(),
                name: mapping.name.clone(),
                labels: mapping.labels.clone(),
            };
            return mapped.iter().map(port).collect();
        }
        if self.joined_network().is_some() {
            return Vec::new(); // definitions are ports of the agent
        }
        let port = |port: &PortDefinition| NeededPort {
            host: (self.require_ports && port.port > 0).then_some(port.port),
            container: None,
            published: true,
            service: port.port,
            protocol: port.protocol.clone(),
            name: port.name.clone(),
            labels: port.labels.clone(),
        };
        self.port_definitions.iter().map(port).collect()
    }

    /// Returns whether the app can run without a port on agents that offer none: it did not ask for
    /// one, and no check uses it.
    pub fn does_without_port(&self) -> bool {
        let looks =
            |check: &HealthCheck| check.port.is_none() && check.protocol != HealthProtocol::Command;
        self.default_port && !self.health_checks.iter().any(looks)
    }

    /// Returns the service ports, for assignment.
    pub(crate) fn service_ports_mut(&mut self) -> Vec<&mut u16> {
        let mapped = self.container.as_mut().map(Container::mappings_mut);
        match mapped.filter(|mapped| !mapped.is_empty()) {
            Some(mapped) => mapped.iter_mut().map(|port| &mut port.service_port).collect(),
            None => {
                let ports = self.port_definitions.iter_mut();
                ports.map(|port| &mut port.port).collect()
            }
        }
    }

    /// Returns the approximate size in bytes of the task that describes an instance.
    pub(crate) fn bytes(&self) -> usize {
        let words = self
            .cmd
            .iter()
            .chain(self.args.iter().flatten())
            .chain(self.entrypoint.iter().flatten())
            .chain(&self.uris);
        let labels = self.labels.iter();
        let labels = labels.map(|(name, value)| name.len() + value.len());
        let secrets = self.secrets.iter();
        let secrets = secrets.map(|(name, secret)| name.len() + secret.source.len());
        let pairs = self.env.iter().map(|(name, value)| name.len() + value.len());
        let pairs = pairs.chain(labels).chain(secrets);
        1_024 + words.map(String::len).sum::<usize>() + pairs.sum::<usize>()
    }

    /// Returns whether instances of this definition can stay when it changes to `other`: only the
    /// number of instances, the apps to deploy before this one or the policies of the scheduler
    /// differ, or one of the two spells out default values.
    pub fn runs_like(&self, other: &App) -> bool {
        let spelled_out = |app: &App| {
            let mut app = app.spelled_out().with_policies_of(self);
            app.instances = 0;
            app.dependencies.clear();
            app.start_conditions.clear();
            app.labels.remove(ONCE); // a complete instance must not run again for it
            if app.container.as_ref().is_some_and(|it| !it.mappings().is_empty()) {
                app.port_definitions.clear(); // the mappings replace them
            }
            if let Some(container) = &mut app.container {
                // The order of secrets has no effect.
                let key = |it: &Volume| it.secret.is_some().then(|| it.container_path.clone());
                container.volumes.sort_indirect_by_key(key);
            }
            // Earlier releases stored the default port without a name.
            if let [port] = app.port_definitions.as_mut_slice() {
                port.name = port.name.take().filter(|name| name != DEFAULT_PORT);
            }
            app
        };
        let performed = |app: &App| {
            let checks = app.health_checks.iter().map(HealthCheck::as_performed);
            spelled_out(&App { health_checks: checks.collect(), ..app.clone() })
        };
        // Definitions of earlier releases have a delay of 0 where they named none.
        let names_no_delay = other.health_checks.iter().all(|check| check.default_delay);
        *self == *other
            || spelled_out(self) == spelled_out(other)
            || (names_no_delay && performed(self) == performed(other))
    }

    /// Returns the definition with the other's values in the fields that only the scheduler reads.
    fn with_policies_of(self, other: &App) -> App {
        App {
            backoff_seconds: other.backoff_seconds,
            backoff_factor: other.backoff_factor,
            max_launch_delay_seconds: other.max_launch_delay_seconds,
            upgrade_strategy: other.upgrade_strategy,
            unreachable_strategy: other.unreachable_strategy,
            kill_selection: other.kill_selection,
            ..self
        }
    }

    /// Returns whether the fields that only the scheduler reads are equal.
    pub(crate) fn has_policies_of(&self, other: &App) -> bool {
        App::default().with_policies_of(self) == App::default().with_policies_of(other)
    }

    /// Returns the definition with the default values that Marathon adds when clients read it.
    pub(crate) fn spelled_out(&self) -> App {
        let mut app = self.clone().with_networks();
        app.default_port = false;
        for check in &mut app.health_checks {
            check.default_delay = false;
            if check.protocol != HealthProtocol::Command && check.port.is_none() {
                check.port_index.get_or_insert(0);
            }
        }
        app
    }
}

impl Default for App {
    /// Returns an app without a command, with one instance of 1 CPU and 128 MiB.
    fn default() -> App {
        App {
            id: PathId::root(),
            cmd: None,
            args: None,
            entrypoint: None,
            completes: None,
            user: None,
            env: BTreeMap::new(),
            secrets: BTreeMap::new(),
            instances: 1,
            cpus: 1.0,
            mem: 128.0,
            disk: 0.0,
            gpus: 0,
            resource_limits: None,
            executor: String::new(),
            constraints: Vec::new(),
            uris: Vec::new(),
            fetch: Vec::new(),
            backoff_seconds: 1.0,
            backoff_factor: 1.15,
            max_launch_delay_seconds: 300.0,
            container: None,
            networks: Vec::new(),
            health_checks: Vec::new(),
            readiness_checks: Vec::new(),
            dependencies: Vec::new(),
            start_conditions: BTreeMap::new(),
            tty: false,
            upgrade_strategy: UpgradeStrategy::default(),
            labels: BTreeMap::new(),
            accepted_resource_roles: Vec::new(),
            role: None,
            task_kill_grace_period_seconds: None,
            unreachable_strategy: UnreachableStrategy::default(),
            kill_selection: KillSelection::default(),
            port_definitions: Vec::new(),
            require_ports: false,
            preemptible: 0,
            urgent: false,
            default_port: false,
        }
    }
}

impl Default for PortDefinition {
    fn default() -> PortDefinition {
        PortDefinition { port: 0, protocol: "tcp".to_owned(), name: None, labels: BTreeMap::new() }
    }
}
