//! Linux containers with control groups, namespaces, mounts and limited privileges.

use std::collections::{BTreeSet, HashMap};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use containers::{
    Alarms, Capabilities, Cgroup, Container, Inside, Limits, MappedIds, MemoryPressure, Namespaces,
    Privileges, ProcessPlacement, Usage, UserNamespace,
};
use devices::{Access, Edits, Node, Number, Policy, Rule};
use networks::{Names, Subnet};
use nix::unistd::geteuid;
use sha2::{Digest as _, Sha256};
use types::Scalar;

use super::NetworkOptions;
use super::cluster_state;
use super::cores::Cores;
use super::id_ranges::IdRanges;
use super::isolation::Isolator;
use super::processes::{GENERATIONS, descendants, process_inside};
use super::supported::{Unavailable, allowed_files, controllers, device_policy, supported};
use super::volumes::volumes;
use super::{
    Abilities, ContainerDns, ContainerRequest, ContainerSpec, Containerizer, Demand, Isolation,
    Requirement,
};

/// Bytes in a MiB.
const MIB: u64 = 1 << 20;

/// Length of the host name of a container that requests none: the beginning of its id.
const HOSTNAME_LENGTH: usize = 8;

/// Directories in the work directory that containers must not see: sandboxes, images, checkpoints
/// and the volumes of others.
const KEPT: [&str; 9] = [
    "slaves",
    "containers",
    "checkpoints",
    "networks",
    "launchers",
    "forwarder",
    "fetch",
    "images",
    "volumes",
];

/// Options of Linux containers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LinuxOptions {
    /// Isolators.
    pub isolation: Isolation,
    /// Whether only tasks that request it are isolated, and only explicit limits are enforced.
    /// Other tasks run as with [`Posix`](super::Posix).
    pub on_request: bool,
    /// Parent of all control groups of containers, in each hierarchy.
    pub cgroups_root: PathBuf,
    /// Whether the processors of a task are also its limit. Otherwise, only tasks with an explicit
    /// limit are throttled.
    pub cgroups_enable_cfs: bool,
    /// Whether memory limits include swap.
    pub cgroups_limit_swap: bool,
    /// Maximum number of processes and threads in a container. `u64::MAX`: unlimited.
    pub pids_max: u64,
    /// Capabilities of tasks that request none. `None`: the default ones.
    pub effective_capabilities: Option<Capabilities>,
    /// Maximum capabilities that tasks can request. `None`: the default ones.
    pub bounding_capabilities: Option<Capabilities>,
    /// Files of the machine that are hidden in containers, such as secrets of the cluster. Other
    /// sandboxes, and the state of masters and schedulers, are always hidden.
    pub hidden: Vec<PathBuf>,
    /// Addresses of the bridge and its containers. `None`: a range to which the machine has no
    /// route.
    pub bridge_subnet: Option<Subnet>,
    /// Directory with the configuration of CNI networks. `None`: there are none.
    pub cni_config: Option<PathBuf>,
    /// Directories with CNI plugins.
    pub cni_plugins: Vec<PathBuf>,
    /// Name servers for containers in their own networks. Empty: those of the machine.
    pub dns: Vec<ContainerDns>,
    /// Device files that all containers may use, in addition to the default ones.
    pub allowed_devices: Vec<(PathBuf, Access)>,
    /// Devices that the agent assigns to tasks. Other containers cannot open them.
    pub assigned_devices: Vec<Number>,
}

impl Default for LinuxOptions {
    fn default() -> LinuxOptions {
        LinuxOptions {
            isolation: Isolation::default(),
            on_request: false,
            cgroups_root: "mesos".into(),
            cgroups_enable_cfs: false,
            cgroups_limit_swap: true,
            pids_max: 8192,
            effective_capabilities: None,
            bounding_capabilities: None,
            hidden: Vec::new(),
            bridge_subnet: None,
            cni_config: None,
            cni_plugins: Vec::new(),
            dns: Vec::new(),
            allowed_devices: Vec::new(),
            assigned_devices: Vec::new(),
        }
    }
}

/// Creates Linux containers.
#[derive(Clone, Debug)]
pub struct Linux {
    options: LinuxOptions,
    work_dir: PathBuf,
    /// Parent of the control groups of all containers. `None`: no controllers are used.
    group: Option<Cgroup>,
    /// User namespace of containers. `None`: the agent runs as root, and they need none.
    user_namespace: Option<UserNamespace>,
    /// Rules for devices. `None`: containers may open all devices that their user may open.
    devices: Option<Policy>,
    /// Device files for all containers with an image.
    device_files: Vec<Node>,
    /// Assignment of processors. `None`: all containers share them.
    cores: Option<Arc<Mutex<Cores>>>,
    /// Guaranteed memory of each container in bytes.
    guaranteed: Arc<Mutex<HashMap<String, u64>>>,
    /// Counters of memory pressure events, for containers whose statistics were requested.
    alarms: Arc<Mutex<HashMap<String, Alarms>>>,
    networks: NetworkOptions,
}

impl Linux {
    /// Detects the controllers of the machine. Agents with different work directories use different
    /// control groups.
    ///
    /// # Errors
    /// The machine does not support the options.
    pub fn new(options: LinuxOptions, work_dir: &Path) -> Result<Linux, Unavailable> {
        let is_root = geteuid().is_root();
        let user_namespace = match (options.on_request, is_root) {
            (true, _) => supported()?,
            (false, true) => None,
            (false, false) => return Err(Unavailable::Root),
        };
        let (hierarchies, mut wanted) = controllers(&options, is_root)?;
        let device_files = allowed_files(&options.allowed_devices)?;
        let devices = device_policy(&options, &device_files, &hierarchies, &mut wanted)?;
        let digest = Sha256::digest(work_dir.as_os_str().as_encoded_bytes());
        let agent = digest.iter().take(4);
        let agent = agent.fold(0, |number, byte| number << 8 | u32::from(*byte));
        let name = options.cgroups_root.join(format!("agent-{agent:08x}"));
        let group = Cgroup::new(&hierarchies, &wanted, &name);
        let group = (!wanted.is_empty()).then_some(group);
        if group.is_none() && options.on_request {
            tracing::info!(
                "limits of tasks for CPUs and memory are not enforced: the agent cannot write to the control groups of this \
                 machine"
            );
        }
        let bound = options.isolation.has(Isolator::Cpuset);
        let given = options.hidden.iter().cloned();
        let work_dir = std::fs::canonicalize(work_dir).unwrap_or_else(|_| work_dir.to_owned());
        let own = KEPT.iter().map(|name| work_dir.join(name));
        // Links stay in these paths: they can lead to another file later.
        let hidden = given.map(|path| std::path::absolute(&path).unwrap_or(path));
        let hidden = hidden.chain(own).collect();
        let options = LinuxOptions { hidden, ..options };
        Ok(Linux {
            cores: bound.then(|| Arc::new(Mutex::new(Cores::detect()))),
            alarms: Arc::default(),
            networks: NetworkOptions {
                names: Names::new(agent),
                subnet: options.bridge_subnet,
                cni_config: options.cni_config.clone(),
                cni_plugins: options.cni_plugins.clone(),
                dns: options.dns.clone(),
            },
            guaranteed: Arc::default(),
            devices,
            device_files,
            options,
            work_dir,
            group,
            user_namespace,
        })
    }

    fn has(&self, isolator: Isolator) -> bool {
        self.options.isolation.has(isolator)
    }

    fn limits(&self, demand: &Demand, devices: &[Rule]) -> Limits {
        let bytes = |mib: Scalar| mib.thousandths().saturating_mul(MIB) / 1000;
        let held_back = demand.cpus_limited || self.options.cgroups_enable_cfs;
        let cpus_max = demand.cpus_max.filter(|_| held_back);
        let (cpus_max, mem_mib_max) = match self.options.on_request {
            true if self.options.cgroups_enable_cfs => (cpus_max, demand.mem_mib_limit),
            true => (demand.cpus_limit, demand.mem_mib_limit),
            false => (cpus_max, demand.mem_mib_max),
        };
        Limits {
            cpus: demand.cpus.thousandths(),
            cpus_max: cpus_max.map(Scalar::thousandths),
            memory: bytes(demand.mem_mib),
            memory_max: mem_mib_max.map(bytes),
            count_swap: self.options.cgroups_limit_swap,
            pids_max: Some(self.options.pids_max).filter(|most| *most < u64::MAX),
            devices: self.devices.as_ref().map(|policy| policy.rules(devices)),
            io_weight: Some(io_weight(demand.cpus)),
            only_explicit: self.options.on_request,
            ..Limits::default()
        }
    }

    /// Returns the number of memory pressure events since the first call.
    fn shortage(&self, container_id: &str, cgroup: &Cgroup) -> Option<MemoryPressure> {
        let mut alarms = self.alarms.lock().unwrap_or_else(PoisonError::into_inner);
        if !alarms.contains_key(container_id) {
            // Fails if the container has just exited, or without free file descriptors, which other
            // errors report.
            let alarm = Alarms::set(cgroup).ok().flatten()?;
            alarms.insert(container_id.to_owned(), alarm);
        }
        Some(alarms.get_mut(container_id)?.read())
    }

    /// Changes the guaranteed memory of a container, and updates that of its parents to the total.
    /// `None`: the container has exited.
    fn guarantee(&self, container_id: &str, memory: Option<u64>) {
        let Some(group) = &self.group else { return };
        let mut all = self.guaranteed.lock().unwrap_or_else(PoisonError::into_inner);
        let before = match memory {
            Some(bytes) => all.insert(container_id.to_owned(), bytes),
            None => all.remove(container_id),
        };
        if before == memory {
            return;
        }
        let sum = all.values().fold(0, |sum: u64, one| sum.saturating_add(*one));
        let above = self.options.cgroups_root.components().count();
        if let Err(error) = group.guarantee(sum, above) {
            tracing::debug!(error, "could not guarantee the requested memory of containers");
        }
    }

    fn cores(&self) -> Option<MutexGuard<'_, Cores>> {
        let cores = self.cores.as_ref()?;
        Some(cores.lock().unwrap_or_else(PoisonError::into_inner))
    }

    fn cgroup(&self, container_id: &str, demand: &Demand, devices: &[Rule]) -> Option<Cgroup> {
        let group = self.group.as_ref()?;
        Some(group.child(container_id, self.limits(demand, devices)))
    }

    fn container(&self, asked: &ContainerSpec<'_>) -> Result<Container, String> {
        let request = asked.request.cloned().unwrap_or_default();
        let mapped_ids = self.ids_for_image(asked.user, &request)?;
        let mut namespaces = self.namespaces(&request);
        if asked.network.is_some() {
            (namespaces.net, namespaces.uts) = (true, true);
        }
        let default_name = || asked.container_id.chars().take(HOSTNAME_LENGTH).collect();
        let hostname = request.hostname.clone();
        let hostname = hostname.or_else(|| asked.network.map(|_| default_name()));
        if !request.volumes.is_empty() && !namespaces.mount {
            let text = "volumes require an agent with --isolation=filesystem/linux";
            return Err(text.to_owned());
        }
        let namespaces = Namespaces {
            uts: namespaces.uts || self.options.on_request && hostname.is_some(),
            ..namespaces
        };
        let mut privileges = self.privileges(&request)?;
        // Volumes can replace files that setuid programs trust, and images can contain such programs. With mapped ids,
        // they only switch between users of the container.
        privileges.no_new |= asked.user.is_some() && mapped_ids.is_none();
        let volumes = volumes(&request.volumes, asked.sandbox)?;
        Ok(Container {
            cgroup: self.cgroup(asked.container_id, &asked.demand, &asked.devices.allowed),
            namespaces,
            user_namespace: self.user_namespace,
            mapped_ids,
            hostname,
            image: None,
            program_is_first: false,
            changes: request.changes,
            sandbox: asked.sandbox.to_owned(),
            hidden: [self.options.hidden.clone(), cluster_state::find(&self.work_dir)].concat(),
            volumes: [asked.volumes.clone(), volumes].concat(),
            user: asked.user.map(str::to_owned),
            privileges,
            shm_bytes: request.shm_bytes,
            devices: self.device_edits(asked),
            beside: None,
            secrets: Vec::new(),
            hosts: asked.hosts.clone(),
            network: asked.network.cloned(),
        })
    }

    /// Returns the ids for the users of an image. `None`: the task does not request them, or runs as the user of the
    /// agent, who is the root of containers anyway.
    fn ids_for_image(
        &self,
        user: Option<&str>,
        request: &ContainerRequest,
    ) -> Result<Option<MappedIds>, String> {
        let is_requested = request.changes.image_user || request.changes.user.is_some();
        let Some(user) = user.filter(|_| is_requested && self.user_namespace.is_none()) else {
            return Ok(None);
        };
        let mut capabilities =
            request.bounding_capabilities.iter().chain(&request.effective_capabilities);
        if let Some(name) = capabilities.find_map(|it| it.first_of_machine()) {
            let user = crate::team_ids::user_name(user);
            return Err(format!(
                "the capability {name} has no effect in a container whose root is the user {user}: leave it out, or add \
                 --run-as=root if you may run tasks as root"
            ));
        }
        IdRanges::of(&self.work_dir).assign(user).map(Some)
    }

    /// Returns a container that only has control groups, and the names of services.
    fn limited(&self, asked: &ContainerSpec<'_>, requirement: Requirement) -> Container {
        let cgroup = || self.cgroup(asked.container_id, &asked.demand, &asked.devices.allowed);
        let has_names = asked.hosts.is_some();
        Container {
            cgroup: (requirement == Requirement::Limits).then(cgroup).flatten(),
            namespaces: Namespaces { mount: has_names, ..Namespaces::default() },
            user_namespace: self.user_namespace.filter(|_| has_names),
            sandbox: asked.sandbox.to_owned(),
            user: asked.user.map(str::to_owned),
            hosts: asked.hosts.clone(),
            ..Container::default()
        }
    }

    fn requirement(&self, asked: &ContainerSpec<'_>) -> Requirement {
        match self.options.on_request && asked.network.is_none() {
            // Control groups have the rules for devices.
            true if !asked.devices.allowed.is_empty() => asked.requirement.max(Requirement::Limits),
            true => asked.requirement,
            false => Requirement::Isolation,
        }
    }

    /// Returns the device files of a container, and what else its devices need.
    fn device_edits(&self, asked: &ContainerSpec<'_>) -> Edits {
        let mut edits = Edits::default();
        // Without an image, the container has the device files of the machine.
        if asked.request.is_some_and(|it| it.image.is_some()) {
            edits.nodes.clone_from(&self.device_files);
        }
        edits.merge(&asked.devices.edits);
        edits
    }

    fn namespaces(&self, request: &ContainerRequest) -> Namespaces {
        Namespaces {
            mount: self.has(Isolator::Mounts),
            pid: self.has(Isolator::ProcessIds) && !request.shares_processes,
            ipc: self.has(Isolator::Ipc) && request.shares_memory != Some(true),
            uts: self.has(Isolator::Hostname),
            net: self.has(Isolator::Network),
        }
    }

    fn privileges(&self, request: &ContainerRequest) -> Result<Privileges, String> {
        let no_new = self.has(Isolator::NoNewPrivileges) || request.no_new_privileges;
        let fewer_calls = self.has(Isolator::Seccomp) && request.unconfined != Some(true);
        let effective = request.effective_capabilities;
        let bounding = request.bounding_capabilities;
        if !self.has(Isolator::Capabilities) {
            return match effective.or(bounding) {
                Some(_) => {
                    Err("capabilities require an agent with --isolation=linux/capabilities"
                        .to_owned())
                }
                None => Ok(Privileges { no_new, fewer_calls, ..Privileges::default() }),
            };
        }
        let usual = match self.has(Isolator::Devices) {
            true => Capabilities::usual(),
            false => Capabilities::usual().without_devices(),
        };
        let most = self.options.bounding_capabilities.unwrap_or(usual);
        let effective = effective.or(self.options.effective_capabilities);
        let bounding = match (bounding, effective) {
            (Some(bounding), _) => bounding,
            (None, Some(effective)) if self.options.bounding_capabilities.is_none() => effective,
            (None, _) => most,
        };
        let allowed = self.options.bounding_capabilities.is_none_or(|most| most.contains(bounding));
        if !allowed || effective.is_some_and(|effective| !bounding.contains(effective)) {
            return Err("the requested capabilities are not allowed on this agent".to_owned());
        }
        Ok(Privileges { bounding: Some(bounding), effective, no_new, fewer_calls })
    }
}

/// Returns the I/O weight, which is proportional to the processors and limited to what the kernel
/// accepts. One processor has the kernel's default weight.
fn io_weight(cpus: Scalar) -> u16 {
    u16::try_from(cpus.thousandths() / 10).unwrap_or(u16::MAX).clamp(10, 1000)
}

impl Containerizer for Linux {
    fn begin(&self, living: &BTreeSet<String>) -> Result<(), String> {
        let Some(group) = &self.group else {
            return Ok(());
        };
        if !self.options.on_request {
            // Otherwise made for the first container that needs it.
            let made = group.make_parent();
            made.map_err(|error| {
                format!(
                    "{error}: let the agent write to the control groups, or start it without --containerizer and --isolation"
                )
            })?;
        }
        for left in group.children().difference(living) {
            tracing::warn!(
                container = left,
                "removing the control group of a container that has exited"
            );
            if let Err(error) = self.clean(left) {
                tracing::warn!(container = left, %error, "could not remove the control group of a container");
            }
        }
        for container_id in living {
            let cgroup = group.child(container_id, Limits::default());
            self.guarantee(container_id, cgroup.guaranteed());
        }
        if let Some(mut cores) = self.cores() {
            for container_id in living {
                let cgroup = group.child(container_id, Limits::default());
                if let Some(cpus) = cgroup.cpus() {
                    cores.remember(container_id, &cpus);
                }
            }
        }
        Ok(())
    }

    fn abilities(&self) -> Abilities {
        Abilities {
            mounts: self.has(Isolator::Mounts),
            processes: self.has(Isolator::ProcessIds),
            ipc: self.has(Isolator::Ipc),
            // The tasks of a group share a host name, which user namespaces do not allow.
            hostname: self.has(Isolator::Hostname)
                || self.options.on_request && self.user_namespace.is_none(),
            // By default, tasks of ordinary users must not get rights of root.
            capabilities: self.has(Isolator::Capabilities)
                && (!self.options.on_request || self.options.bounding_capabilities.is_some()),
            cgroups: self.group.is_some(),
            networks: true,
            bridge: self.user_namespace.is_none(),
            devices: self.devices.is_some(),
        }
    }

    fn networks(&self) -> Option<&NetworkOptions> {
        Some(&self.networks)
    }

    fn member(&self, asked: &ContainerSpec<'_>) -> Result<Option<Container>, String> {
        self.container(asked).map(Some)
    }

    fn place(&self, asked: &ContainerSpec<'_>) -> Result<ProcessPlacement, String> {
        let requirement = self.requirement(asked);
        let mut container = match requirement {
            Requirement::Nothing if asked.hosts.is_none() => return Ok(ProcessPlacement::Here),
            Requirement::Limits if self.group.is_none() && asked.hosts.is_none() => {
                return Ok(ProcessPlacement::Here);
            }
            Requirement::Nothing | Requirement::Limits => self.limited(asked, requirement),
            Requirement::Isolation => self.container(asked)?,
        };
        if let (Some(group), Some(_), true) =
            (&self.group, &container.cgroup, self.options.on_request)
        {
            group.make_parent()?;
        }
        if let (Some(cgroup), Some(mut cores)) = (&mut container.cgroup, self.cores()) {
            let wanted = asked.demand.cpus.thousandths();
            cgroup.limits.cpuset = Some(cores.take(asked.container_id, wanted));
        }
        let cgroup = container.cgroup.as_ref();
        self.guarantee(asked.container_id, cgroup.map(|it| it.limits.memory_low()));
        Ok(ProcessPlacement::New(Box::new(container)))
    }

    fn adjust(&self, container_id: &str, demand: &dyn Fn() -> Demand) -> Result<(), String> {
        let Some(group) = &self.group else {
            return Ok(());
        };
        let demand = demand();
        let limits = self.limits(&demand, &[]); // device rules are not changed
        let cgroup = group.child(container_id, limits);
        if self.options.on_request && !cgroup.exists() {
            return match demand.is_limited() {
                true => {
                    Err("the first task of its executor had no limits: set them for all tasks \
                             of the executor"
                        .to_owned())
                }
                false => Ok(()),
            };
        }
        self.guarantee(container_id, Some(cgroup.limits.memory_low()));
        cgroup.limit()
    }

    fn user_namespace(&self) -> Option<UserNamespace> {
        self.user_namespace
    }

    fn mapped_ids(&self, uid: u32) -> Option<MappedIds> {
        IdRanges::of(&self.work_dir).find(uid)
    }

    fn allow_devices(&self, container_id: &str, allowed: &[Rule]) -> Result<(), String> {
        let (Some(group), Some(policy)) = (&self.group, &self.devices) else {
            return Ok(());
        };
        let assigned = policy.assigned.iter();
        let assigned: Vec<Rule> = assigned.map(|number| Rule::of(*number, Access::ALL)).collect();
        let group = group.child(container_id, Limits::default());
        group.allow_devices(&policy.rules(allowed), &assigned)
    }

    fn node_cpus(&self) -> Option<usize> {
        self.cores().map(|cores| cores.largest_node())
    }

    fn isolates(&self, container_id: &str) -> bool {
        let cgroup = self.cgroup(container_id, &Demand::default(), &[]);
        cgroup.is_some_and(|cgroup| cgroup.exists())
    }

    fn usage(&self, container_id: &str) -> Option<Usage> {
        let cgroup = self.cgroup(container_id, &Demand::default(), &[]);
        let cgroup = cgroup.filter(Cgroup::exists)?;
        Some(Usage { shortage: self.shortage(container_id, &cgroup), ..cgroup.usage() })
    }

    fn inside(&self, asked: &ContainerSpec<'_>) -> Option<ProcessPlacement> {
        let requirement = self.requirement(asked);
        let container = match requirement {
            Requirement::Nothing if asked.hosts.is_none() => return Some(ProcessPlacement::Here),
            Requirement::Nothing | Requirement::Limits => self.limited(asked, requirement),
            Requirement::Isolation => self.container(asked).ok()?,
        };
        // The container of an earlier agent may have no control groups to enforce its limits.
        let unlimited = self.options.on_request && !self.isolates(asked.container_id);
        if unlimited && container.namespaces == Namespaces::default() {
            return Some(ProcessPlacement::Here);
        }
        let group = container.cgroup.as_ref();
        let group = group.filter(|_| self.user_namespace.is_none());
        let members = group.map(Cgroup::processes).into_iter().flatten();
        let pid = match container.namespaces == Namespaces::default() {
            true => members.chain(asked.leader).next()?,
            false => {
                // The control group also lists processes that have not entered the namespaces yet.
                let leader = asked.leader.into_iter();
                let family = leader.flat_map(|leader| descendants(leader, GENERATIONS));
                process_inside(family.chain(members), container.namespaces)?
            }
        };
        Some(ProcessPlacement::Inside(Box::new(Inside { pid, container })))
    }

    fn clean(&self, container_id: &str) -> io::Result<()> {
        let mut alarms = self.alarms.lock().unwrap_or_else(PoisonError::into_inner);
        alarms.remove(container_id);
        drop(alarms);
        self.guarantee(container_id, None);
        if let Some(mut cores) = self.cores() {
            cores.give_back(container_id);
        }
        let cgroup = self.cgroup(container_id, &Demand::default(), &[]);
        let removed = cgroup.map_or(Ok(()), |cgroup| cgroup.remove());
        if let (Some(group), true) = (&self.group, self.options.on_request) {
            group.remove_if_empty(); // made again for the next container that needs it
        }
        removed
    }
}
