//! Finds out which parts of Linux containers this machine supports.

use std::io;
use std::path::PathBuf;

use containers::{Cgroup, Controller, Hierarchies, UserNamespace};
use devices::{Access, Edits, Node, Policy, Rule};
use nix::unistd::{AccessFlags, access, geteuid};

use super::LinuxOptions;
use super::isolation::Isolator;

/// Reason why Linux containers are not available.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Unavailable {
    /// The agent does not run as root.
    #[error(
        "Linux containers require root: start the agent as root, or with --containerizer=posix"
    )]
    Root,
    /// The agent may not create namespaces or mounts.
    #[error("this machine does not allow namespaces and mounts")]
    Namespaces(#[source] io::Error),
    /// The agent does not run as root, and may not create user namespaces.
    #[error("the agent does not run as root: {0}")]
    UserNamespace(String),
    /// The control groups cannot be detected.
    #[error("could not detect the control groups of this machine")]
    Hierarchies(#[source] io::Error),
    /// A controller is missing.
    #[error(
        "this machine has no control groups for {0}: mount them, or remove it from --isolation"
    )]
    Controller(Controller),
    /// No longer returned: version 2 of control groups supports rules for devices.
    #[error("this machine has no control groups for devices")]
    Devices,
    /// The kernel refuses rules for devices.
    #[error("could not restrict access to devices: remove cgroups/devices from --isolation ({0})")]
    DeviceRules(String),
    /// A device file that containers may use does not exist.
    #[error("--allowed_devices: {0}")]
    AllowedDevice(String),
}

/// Returns the control groups of this machine, and the controllers that containers use.
pub(super) fn controllers(
    options: &LinuxOptions,
    is_root: bool,
) -> Result<(Hierarchies, Vec<Controller>), Unavailable> {
    let wanted = [
        (Isolator::Cpu, Controller::Cpu),
        (Isolator::Cpu, Controller::Cpuacct),
        (Isolator::Memory, Controller::Memory),
        (Isolator::Pids, Controller::Pids),
        (Isolator::Cpuset, Controller::Cpuset),
        (Isolator::Devices, Controller::Devices),
        (Isolator::Io, Controller::Io),
    ];
    let wanted = wanted.into_iter();
    let wanted = wanted.filter(|(isolator, _)| options.isolation.has(*isolator));
    let mut wanted: Vec<Controller> = wanted.map(|(_, controller)| controller).collect();
    let hierarchies = match (wanted.is_empty(), is_root) {
        (true, _) => Hierarchies::default(),
        (false, true) => Hierarchies::detect().map_err(Unavailable::Hierarchies)?,
        (false, false) => Hierarchies::delegated(),
    };
    if options.isolation.takes_what_there_is() || options.on_request {
        wanted.retain(|one| hierarchies.get(*one).is_some());
    }
    if options.on_request {
        let writable = |root| access(root, AccessFlags::W_OK).is_ok();
        wanted.retain(|one| hierarchies.get(*one).is_some_and(|(_, root)| writable(root)));
    }
    let mut all = wanted.iter().copied();
    match all.find(|one| hierarchies.get(*one).is_none()) {
        Some(missing) => Err(Unavailable::Controller(missing)),
        None => Ok((hierarchies, wanted)),
    }
}

/// Tests whether this machine supports containers, and returns the user namespace that they need.
/// `None`: the agent runs as root.
pub(super) fn supported() -> Result<Option<UserNamespace>, Unavailable> {
    match geteuid().is_root() {
        true => containers::try_namespaces().map(|()| None).map_err(Unavailable::Namespaces),
        false => UserNamespace::detect().map(Some).map_err(Unavailable::UserNamespace),
    }
}

/// Returns the files of devices that all containers may use.
pub(super) fn allowed_files(allowed: &[(PathBuf, Access)]) -> Result<Vec<Node>, Unavailable> {
    let nodes = allowed.iter();
    let nodes = nodes.map(|(path, access)| Node::of_machine(path.clone(), *access));
    let edits = Edits { nodes: nodes.collect(), ..Edits::default() };
    let resolved = edits.resolve().map_err(Unavailable::AllowedDevice)?;
    Ok(resolved.nodes)
}

/// Returns the rules for devices, and adds their controller. `None`: the kernel does not support
/// them, and the options do not require them.
pub(super) fn device_policy(
    options: &LinuxOptions,
    allowed: &[Node],
    hierarchies: &Hierarchies,
    controllers: &mut Vec<Controller>,
) -> Result<Option<Policy>, Unavailable> {
    let is_required = controllers.contains(&Controller::Devices);
    if controllers.is_empty() || !is_required && !geteuid().is_root() {
        return Ok(None); // without root, devices have no other protection than their file modes
    }
    let exceptions = allowed.iter();
    let exceptions = exceptions.filter_map(|node| Some(Rule::of(node.number?, node.access)));
    let policy = Policy {
        only_usual: options.isolation.has(Isolator::Devices),
        exceptions: exceptions.collect(),
        assigned: options.assigned_devices.clone(),
    };
    match try_device_rules(options, &policy, hierarchies) {
        Ok(()) => {
            if !is_required {
                controllers.push(Controller::Devices);
            }
            Ok(Some(policy))
        }
        Err(error) if is_required && !options.isolation.takes_what_there_is() => {
            Err(Unavailable::DeviceRules(error))
        }
        Err(error) => {
            tracing::warn!(
                error,
                "containers can open all devices that their users can open, such as disks and GPUs \
                 of other tasks: this machine does not let the agent restrict that"
            );
            controllers.retain(|one| *one != Controller::Devices);
            Ok(None)
        }
    }
}

/// Sets rules for devices in a new control group, and removes it again.
fn try_device_rules(
    options: &LinuxOptions,
    policy: &Policy,
    hierarchies: &Hierarchies,
) -> Result<(), String> {
    let name = format!("try-devices-{}", std::process::id());
    let name = options.cgroups_root.join(name);
    let mut group = Cgroup::new(hierarchies, &[Controller::Devices], &name);
    if group.seats.is_empty() {
        return Err("there are no control groups for devices".to_owned());
    }
    let parent = Cgroup::new(hierarchies, &[Controller::Devices], &options.cgroups_root);
    parent.make_parent()?;
    group.limits.devices = Some(policy.rules(&[]));
    let made = group.make();
    let removed = group.remove().map_err(|error| error.to_string());
    if options.on_request {
        parent.remove_if_empty();
    }
    made.and(removed)
}
