//! Options of an agent.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use api::authentication::Authentication;
use api::authority::Grants;
use api::master::Mastering;
use devices::{Offered, Registry};
use election::Detector;
use images::Credentials;
use libproc::Pid;
use mesos_api::verbosity::LogSwitch;
use networks::ServiceRange;
use nix::unistd::geteuid;
use small_code::Collect as _;
use types::{
    AgentInfo, Attribute, AttributeValue, Attributes, FaultDomain, ResourceName, Resources, Scalar,
};

use crate::AgentError;
use crate::containerizer::{Containerizer, Posix};
use crate::detect::{Detected, detect, hostname};
use crate::disks::MinFreeDisk;
use crate::environment::own_user;
use crate::fetcher::FetcherSettings;
use crate::identity::MachineIds;
use crate::java_library::{JAVA_LIBRARY, java_library};
use crate::sandbox::LogLimits;

/// Environment variables of the agent that executors inherit.
const INHERITED: [&str; 10] = [
    "PATH",
    "LANG",
    "LC_ALL",
    "TZ",
    "HOME",
    "USER",
    "LOGNAME",
    "SHELL",
    "LD_LIBRARY_PATH",
    JAVA_LIBRARY, // path of the library for frameworks in Java
];
/// Attribute with the number of processors of the largest NUMA node.
const NUMA_CPUS: &str = "numa_cpus";
/// Attribute with the model of the GPUs.
const GPU: &str = "gpu";
/// Search path for programs if the agent has no `PATH`.
const PATH_DEFAULT: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// Options of an agent.
#[derive(Debug, Clone)]
pub struct Options {
    /// Master to register with.
    pub master: Pid<Mastering>,
    /// Detects the leading master, if there are several. The agent registers when it has found one.
    /// `None`: there is a single master.
    pub detector: Option<Detector>,
    /// Directory for sandboxes and checkpoints.
    pub work_dir: PathBuf,
    /// Hostname to advertise. `None` or an empty name: the hostname of the machine.
    pub hostname: Option<String>,
    /// Resources to offer. `None`: detected.
    pub resources: Option<Resources>,
    /// Attributes that frameworks can use in constraints.
    pub attributes: Attributes,
    /// Fault domain of the machine.
    pub domain: Option<FaultDomain>,
    /// Devices that the agent assigns to tasks (default: none).
    pub devices: DeviceOptions,
    /// Initial pause between registration attempts (default: 1 s).
    pub registration_backoff_factor: Duration,
    /// Maximum time for the registration of an executor (default: 1 min).
    pub executor_registration_timeout: Duration,
    /// Maximum time for executors to reconnect to a restarted agent (default: 15 s).
    pub executor_reregistration_timeout: Duration,
    /// Maximum time that executors wait for a new agent (default: 15 min).
    pub recovery_timeout: Duration,
    /// Whether the agent refuses to start if checkpoints are damaged (default: true).
    pub strict: bool,
    /// Id of the current boot of the machine. Detected by default.
    pub boot_id: Option<String>,
    /// Identifiers that distinguish the machine from a copy of its disk. Detected by default.
    pub machine: MachineIds,
    /// Grace period for executors without one of their own (default: 5 s).
    pub executor_shutdown_grace_period: Duration,
    /// Whether tasks of frameworks with checkpoints continue when the agent stops, for the next agent (default: true).
    pub tasks_outlive_agent: bool,
    /// Maximum age of unused sandboxes (default: 1 week).
    pub gc_delay: Duration,
    /// Options of the fetcher, which downloads files into sandboxes.
    pub fetcher: FetcherOptions,
    /// Options of the image store.
    pub images: ImageOptions,
    /// Part of the disk to keep free by removing unused sandboxes, in millionths (default: a
    /// tenth).
    pub gc_disk_headroom_ppm: u32,
    /// Free space that the agent needs on each of its disks to take new tasks (default: 1 GiB, or a
    /// tenth of a small disk). `None`: disks are not checked.
    pub min_free_disk: Option<MinFreeDisk>,
    /// Interval at which the agent reports problems of its machine to the master (default: 1 min).
    /// `None`: it reports none.
    pub health_interval: Option<Duration>,
    /// Limits for log files of tasks (default: 5 files of 10 MiB for each output). `None`:
    /// unlimited.
    pub log_limits: Option<LogLimits>,
    /// Type of containers. By default, process groups.
    pub containerizer: Arc<dyn Containerizer>,
    /// Interval at which disk usage is measured, to end containers that exceed their limit. `None`:
    /// disk usage is not limited.
    pub disk_watch_interval: Option<Duration>,
    /// Whether executors run as the users of their frameworks, which requires root (default: true
    /// for root). Otherwise, tasks for other users are refused.
    pub switch_user: bool,
    /// Process that forwards connections to services. `None`: the agent does not publish ports of services.
    pub forwarder: Option<ForwarderOptions>,
    /// Changes the log level at run time. `None`: not supported.
    pub log: Option<LogSwitch>,
    /// Authentication of HTTP clients (default: none).
    pub authentication: Authentication,
    /// Users as which clients may run commands and write files, besides their own. If empty,
    /// clients on other machines are not restricted.
    pub grants: Arc<Grants>,
    /// Key that signs the tokens of executors. `None`: random.
    pub jwt_secret_key: Option<SecretKey>,
    /// Environment variables of all executors. By default, some of the agent's own.
    pub environment: BTreeMap<String, String>,
    /// Program that tasks find as `TEPUI`. By default, the current one.
    pub executable: Option<PathBuf>,
    /// Seed for ids and pauses. `None`: random.
    pub seed: Option<u64>,
}

/// How to start the process that forwards connections to services.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ForwarderOptions {
    /// Program.
    pub program: PathBuf,
    /// Arguments of the program, which has to call [`forwarder::run`].
    pub arguments: Vec<String>,
    /// Additional environment variables, such as the files with credentials of the cluster.
    pub variables: Vec<(&'static str, String)>,
    /// Address on which the published ports are opened, besides the loopback address.
    pub ip: IpAddr,
    /// Addresses of services for containers on the bridge.
    pub services: ServiceRange,
    /// File of the machine to which the names of services are added, such as `/etc/hosts`. `None`: programs outside of
    /// tasks do not find services by name.
    pub machine_names: Option<PathBuf>,
}

/// Devices of the machine.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct DeviceOptions {
    /// All known devices.
    pub registry: Registry,
    /// Devices that the agent assigns. Its [`resources`](Options::resources) have to include them.
    pub offered: Vec<Offered>,
    /// True if the GPUs among them were found, and not selected by the operator.
    pub found_gpus: bool,
}

impl DeviceOptions {
    /// Returns the models of the devices that the agent assigns.
    pub fn models(&self) -> BTreeSet<&str> {
        let offered = self.offered.iter();
        let devices = offered.filter_map(|offered| self.registry.get(&offered.device).ok());
        devices.filter_map(|device| device.model.as_deref()).collect_set()
    }
}

/// Settings of the fetcher.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FetcherOptions {
    /// Directory of the cache, on the same file system as the work directory. It is emptied at the
    /// start of the agent. `None`: `fetch` in the work directory.
    pub cache_dir: Option<PathBuf>,
    /// Maximum size of the cache in bytes (default: 2 GiB). 0: no cache.
    pub cache_size: u64,
    /// Maximum time that a download may stall (default: 1 min).
    pub stall_timeout: Duration,
    /// Directory for relative paths in URIs. `None`: they are refused.
    pub frameworks_home: Option<PathBuf>,
    /// PEM file with additional certificate authorities.
    pub ca_file: Option<PathBuf>,
}

impl Default for FetcherOptions {
    fn default() -> FetcherOptions {
        FetcherOptions {
            cache_dir: None,
            cache_size: 2 << 30,
            stall_timeout: Duration::from_secs(60),
            frameworks_home: None,
            ca_file: None,
        }
    }
}

impl FetcherOptions {
    pub(crate) fn cache_directory(&self, work_dir: &Path) -> PathBuf {
        let own = self.cache_dir.clone();
        own.unwrap_or_else(|| work_dir.join("fetch"))
    }

    pub(crate) fn ways(&self) -> FetcherSettings {
        FetcherSettings {
            home: self.frameworks_home.clone(),
            ca_file: self.ca_file.clone(),
            stall: self.stall_timeout,
        }
    }
}

/// Options of the image store.
#[derive(Debug, Clone, PartialEq)]
pub struct ImageOptions {
    /// Directory of the store. `None`: `images` in the work directory.
    pub store_dir: Option<PathBuf>,
    /// Default registry: a URL, or a directory of archives.
    pub registry: String,
    /// Credentials for registries.
    pub credentials: Credentials,
    /// Automatic removal of unused images. `None`: they are only removed by an operator.
    pub gc: Option<ImageGc>,
}

/// Automatic removal of unused images.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImageGc {
    /// Part of the disk to keep free, in millionths.
    pub headroom_ppm: u32,
    /// Interval between checks.
    pub interval: Duration,
    /// Names of images that are never removed.
    pub excluded: Vec<String>,
}

impl Default for ImageOptions {
    fn default() -> ImageOptions {
        ImageOptions {
            store_dir: None,
            registry: images::registry::DOCKER_HUB.to_owned(),
            credentials: Credentials::default(),
            gc: None,
        }
    }
}

impl ImageOptions {
    pub(crate) fn store_directory(&self, work_dir: &Path) -> PathBuf {
        let own = self.store_dir.clone();
        own.unwrap_or_else(|| work_dir.join("images"))
    }
}

/// A secret that is not shown in debug output.
#[derive(Clone, PartialEq, Eq)]
pub struct SecretKey(Vec<u8>);

impl SecretKey {
    /// Wraps the bytes of a key.
    pub fn new(bytes: impl Into<Vec<u8>>) -> SecretKey {
        SecretKey(bytes.into())
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        &self.0
    }
}

impl fmt::Debug for SecretKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SecretKey")
    }
}

impl Options {
    /// Returns the default options for an agent of `master` with the work directory `work_dir`.
    pub fn new(master: Pid<Mastering>, work_dir: impl Into<PathBuf>) -> Options {
        Options {
            master,
            detector: None,
            work_dir: work_dir.into(),
            hostname: None,
            resources: None,
            attributes: Attributes::new(),
            domain: None,
            devices: DeviceOptions::default(),
            registration_backoff_factor: Duration::from_secs(1),
            executor_registration_timeout: Duration::from_secs(60),
            executor_reregistration_timeout: Duration::from_secs(15),
            recovery_timeout: Duration::from_secs(15 * 60),
            strict: true,
            boot_id: boot_id(),
            machine: MachineIds::detect(boot_id()),
            executor_shutdown_grace_period: Duration::from_secs(5),
            tasks_outlive_agent: true,
            gc_delay: Duration::from_secs(7 * 24 * 60 * 60),
            fetcher: FetcherOptions::default(),
            images: ImageOptions::default(),
            gc_disk_headroom_ppm: 100_000,
            min_free_disk: Some(MinFreeDisk::default()),
            health_interval: Some(Duration::from_secs(60)),
            log_limits: Some(LogLimits::default()),
            containerizer: Arc::new(Posix),
            disk_watch_interval: None,
            switch_user: geteuid().is_root(),
            forwarder: None,
            log: None,
            authentication: Authentication::default(),
            grants: Arc::default(),
            jwt_secret_key: None,
            environment: inherited(),
            executable: std::env::current_exe().ok(),
            seed: None,
        }
    }

    /// Returns whether the agent can publish ports of containers: with firewall rules if it runs as root, and otherwise
    /// with its forwarder.
    fn publishes_ports(&self) -> bool {
        let abilities = self.containerizer.abilities();
        match abilities.bridge {
            true => abilities.networks && networks::is_installed(),
            false => abilities.networks && self.forwarder.is_some(),
        }
    }

    /// Returns the attributes, with those that the agent adds itself.
    fn all_attributes(&self) -> Attributes {
        let mut attributes: Vec<Attribute> = self.attributes.clone().into();
        let is_said = attributes.iter().any(|one| one.name == NUMA_CPUS);
        let cpus = self.containerizer.node_cpus().filter(|_| !is_said);
        attributes.extend(cpus.map(|cpus| Attribute {
            name: NUMA_CPUS.to_owned(),
            value: AttributeValue::Scalar(Scalar::from_units(cpus as u64)),
        }));
        let models = self.devices.models();
        if let (Some(model), 1) = (models.first(), models.len())
            && !attributes.iter().any(|one| one.name == GPU)
        {
            attributes.push(Attribute {
                name: GPU.to_owned(),
                value: AttributeValue::Text((*model).to_owned()),
            });
        }
        // One more may exceed the maximum number.
        Attributes::try_from(attributes).unwrap_or_else(|_| self.attributes.clone())
    }

    /// Returns the description of the agent that is sent to the master.
    pub(crate) fn info(&self, address: SocketAddr) -> Result<AgentInfo, AgentError> {
        let resources = match &self.resources {
            Some(resources) => resources.clone(),
            None => fill_in(Resources::new(), &self.work_dir)?,
        };
        let hostname = match &self.hostname {
            Some(hostname) if !hostname.trim().is_empty() => hostname.clone(),
            Some(_) | None => hostname().unwrap_or_else(|_| address.ip().to_string()),
        };
        let info = AgentInfo {
            attributes: self.all_attributes(),
            domain: self.domain.clone(),
            platform: Some(crate::platform::platform()),
            checkpoint: false, // set by `recover`
            volumes: false,
            images: self.containerizer.abilities().mounts,
            publishes_ports: self.publishes_ports(),
            forwards: self.forwarder.is_some(),
            shares_gpus: self.devices.found_gpus,
            only_user: (!self.switch_user).then(own_user),
            ..AgentInfo::new(hostname, address.port(), resources)
        };
        info.validate()?;
        Ok(info)
    }
}

/// Adds detected amounts of processors, memory, disk and ports, except for those that `resources`
/// contains.
///
/// # Errors
/// The resources of the machine cannot be detected.
pub fn fill_in(resources: Resources, work_dir: &Path) -> Result<Resources, AgentError> {
    fill_in_but(resources, &[], work_dir)
}

/// Adds detected amounts like [`fill_in`], but not for the resources in `named`, even if
/// `resources` has none of them.
///
/// # Errors
/// As for [`fill_in`].
pub fn fill_in_but(
    resources: Resources,
    named: &[ResourceName],
    work_dir: &Path,
) -> Result<Resources, AgentError> {
    let Detected { cpus, mem_mib, disk_mib, ports } =
        detect(work_dir).map_err(AgentError::Detect)?;
    let missing =
        |name| !named.contains(&name) && !resources.iter().any(|resource| resource.name == name);
    let (no_cpus, no_mem) = (missing(ResourceName::CPUS), missing(ResourceName::MEM));
    let (no_disk, no_ports) = (missing(ResourceName::DISK), missing(ResourceName::PORTS));
    let mut filled = resources;
    if no_cpus {
        filled = filled.cpus(cpus);
    }
    if no_mem {
        filled = filled.mem_mib(mem_mib);
    }
    if no_disk {
        filled = filled.disk_mib(disk_mib);
    }
    if no_ports {
        filled = filled.ports(u64::from(ports.0)..=u64::from(ports.1));
    }
    Ok(filled)
}

/// Returns the id of the current boot, as the Linux kernel reports it.
fn boot_id() -> Option<String> {
    let text = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    Some(text.trim().to_owned())
}

fn inherited() -> BTreeMap<String, String> {
    let set = INHERITED.iter().filter_map(|name| Some((*name, std::env::var(name).ok()?)));
    let mut variables = set.map(|(name, value)| (name.to_owned(), value)).collect_map();
    variables.entry("PATH".to_owned()).or_insert_with(|| PATH_DEFAULT.to_owned());
    if !variables.contains_key(JAVA_LIBRARY)
        && let Some(path) = java_library().and_then(|path| path.into_os_string().into_string().ok())
    {
        variables.insert(JAVA_LIBRARY.to_owned(), path);
    }
    variables
}
