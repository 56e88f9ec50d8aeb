//! Control groups: resource limits and usage of containers.
//!
//! Control groups are directories and files, which are read and written directly. The existing
//! crates add a D-Bus client or another parser of the process table, which would take memory in
//! every executor.

mod alarms;
mod delegated;
mod details;
mod device_rules;
mod dividing;
mod hierarchy;
mod limits;
mod usage;

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    io::{self, ErrorKind},
    path::{Path, PathBuf},
    thread,
    time::Duration,
};

use devices::Rule;
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use serde::{Deserialize, Serialize};

pub use alarms::{Alarms, MemoryPressure};
pub use details::{DeviceIo, MemoryDetails, StallTimes};
pub use hierarchy::{Controller, Hierarchies, Version};
pub use limits::{Cpuset, Limits, MEMORY_BYTES_MIN};
pub use usage::{Cpu, Memory, Usage};

use usage::{alone, number};

/// Maximum number of attempts to remove a group whose last process is exiting, and the pause
/// between them.
const REMOVALS_MAX: u32 = 150;
const REMOVAL_PAUSE: Duration = Duration::from_millis(2);
/// Maximum number of attempts to create a group together with its parent.
const CREATIONS_MAX: u32 = 10;
/// Files that limit swap space, in both versions. Kernels that do not count swap space lack them.
const SWAP_MOST: [&str; 2] = ["memory.swap.max", "memory.memsw.limit_in_bytes"];
/// File with the memory guarantee of a group in version 2.
const MEMORY_LOW: &str = "memory.low";
/// Files with the memory limit of a group, in both versions.
const MEMORY_MOST: [&str; 3] =
    ["memory.max", "memory.limit_in_bytes", "memory.memsw.limit_in_bytes"];
/// Clock ticks per second: the unit of user and system time in version 1. The same on all Linux
/// systems.
const TICKS_PER_SECOND: u64 = 100;

/// The control group of a container. It has a directory in each hierarchy with a controller that it
/// uses.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cgroup {
    /// Directories of the control group, by controller.
    pub seats: BTreeMap<Controller, ControllerDir>,
    /// Resource limits.
    pub limits: Limits,
}

/// Directory of a control group for one controller.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ControllerDir {
    /// Version of its files.
    pub version: Version,
    /// Path. Several controllers may share a directory.
    pub directory: PathBuf,
}

impl Cgroup {
    /// Returns the group `name` for these controllers, without those that the machine lacks.
    pub fn new(hierarchies: &Hierarchies, controllers: &[Controller], name: &Path) -> Cgroup {
        let seats = controllers.iter().filter_map(|controller| {
            let (version, root) = hierarchies.get(*controller)?;
            let directory = root.join(name);
            Some((*controller, ControllerDir { version, directory }))
        });
        let (seats, limits) = (seats.collect(), Limits::default());
        Cgroup { seats, limits }
    }

    /// Returns a group within this one.
    #[must_use]
    pub fn child(&self, name: &str, limits: Limits) -> Cgroup {
        let seats = self.seats.iter().map(|(controller, seat)| {
            let (version, directory) = (seat.version, seat.directory.join(name));
            (*controller, ControllerDir { version, directory })
        });
        let seats = seats.collect();
        Cgroup { seats, limits }
    }

    /// Returns the directories, without duplicates.
    fn directories(&self) -> BTreeSet<&Path> {
        self.seats.values().map(|seat| seat.directory.as_path()).collect()
    }

    /// Creates a group for other groups, together with its parents, and enables their limits.
    ///
    /// In a container, the topmost group contains the processes of the container itself. Version 2
    /// requires that they move to a group below it first.
    ///
    /// # Errors
    /// A file could not be created or written.
    pub fn make_parent(&self) -> Result<(), String> {
        for (controller, seat) in &self.seats {
            let ControllerDir { version, directory } = seat;
            fs::create_dir_all(directory).map_err(|error| text("make", directory, &error))?;
            match (version, controller) {
                (Version::V2, _) => {}
                // The kernel adds no process to a group without processors and memory nodes.
                (Version::V1, Controller::Cpuset) => inherit_cpuset(directory)?,
                (Version::V1, _) => {}
            }
        }
        self.divide_from_the_top()
    }

    /// Returns the group that contains this one. `None`: it is at the top.
    fn parent(&self) -> Option<Cgroup> {
        let seats = self.seats.iter().map(|(controller, seat)| {
            let (version, directory) = (seat.version, seat.directory.parent()?.to_owned());
            Some((*controller, ControllerDir { version, directory }))
        });
        let (seats, limits) = (seats.collect::<Option<_>>()?, Limits::default());
        Some(Cgroup { seats, limits })
    }

    /// Returns whether the group exists, for at least one controller.
    pub fn exists(&self) -> bool {
        self.directories().iter().any(|directory| directory.exists())
    }

    /// Removes the group if it contains neither processes nor other groups.
    pub fn remove_if_empty(&self) {
        for directory in self.directories() {
            let _ = fs::remove_dir(directory); // fails if it is in use
        }
    }

    /// Creates the group and sets its limits. Its parent is created if necessary.
    ///
    /// # Errors
    /// A file could not be created or written.
    pub fn make(&self) -> Result<(), String> {
        let mut is_new = false;
        for directory in self.directories() {
            let mut made = fs::create_dir(directory);
            // Another process removes the parent whenever it is empty.
            for _ in 0..CREATIONS_MAX {
                let is_orphan = made.as_ref().is_err_and(|it| it.kind() == ErrorKind::NotFound);
                let Some(parent) = self.parent().filter(|_| is_orphan) else { break };
                let prepared = parent.make_parent();
                made = fs::create_dir(directory).map_err(|error| match prepared {
                    Ok(()) => error,
                    Err(why) => io::Error::new(error.kind(), why),
                });
            }
            match made {
                Ok(()) => is_new = true,
                Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
                Err(error) => return Err(text("make", directory, &error)),
            }
        }
        if !is_new {
            return Ok(()); // already in use, perhaps with new limits
        }
        // Another process may have made the parent, and not enabled its limits yet.
        self.parent().map_or(Ok(()), |parent| parent.divide_from_the_top())?;
        for (controller, seat) in &self.seats {
            if (*controller, seat.version) == (Controller::Cpuset, Version::V1) {
                inherit_cpuset(&seat.directory)?;
            }
            self.set(&seat.directory, &self.limits.settings(*controller, seat.version))?;
            if let (Controller::Devices, Version::V2, Some(rules)) =
                (controller, seat.version, &self.limits.devices)
            {
                device_rules::attach(&seat.directory, rules)?;
            }
        }
        self.weigh_io()
    }

    /// Replaces the device rules of an existing group. `assigned` are the rules for all devices that
    /// the group may have had.
    ///
    /// # Errors
    /// A file could not be written, or the kernel refused the rules.
    pub fn allow_devices(&self, rules: &[Rule], assigned: &[Rule]) -> Result<(), String> {
        let seat = self.seats.get(&Controller::Devices);
        let Some(seat) = seat.filter(|seat| seat.directory.exists()) else {
            return Ok(()); // the group gets its rules when it is created
        };
        if seat.version == Version::V2 {
            return device_rules::attach(&seat.directory, rules);
        }
        let write_all = |file: &str, rules: &[Rule]| {
            let mut lines = rules.iter().flat_map(Rule::lines);
            lines.try_for_each(|line| write(&seat.directory.join(file), &line))
        };
        write_all("devices.deny", assigned)?;
        write_all("devices.allow", rules)
    }

    /// Sets the [`limits`](Cgroup::limits) of an existing group.
    ///
    /// Device rules are not written again, since the first one denies all devices. The memory limit
    /// is only raised: below the current usage, the kernel might kill processes.
    ///
    /// # Errors
    /// A file could not be written.
    pub fn limit(&self) -> Result<(), String> {
        for (controller, seat) in &self.seats {
            let mut settings = self.limits.settings(*controller, seat.version);
            settings.retain(|(file, value)| !lowers_memory(&seat.directory.join(file), value));
            if *controller != Controller::Devices {
                self.set(&seat.directory, &settings)?;
            }
        }
        self.weigh_io()
    }

    fn set(&self, directory: &Path, settings: &[(&str, String)]) -> Result<(), String> {
        let apply = |(file, value): &(&str, String)| write(&directory.join(file), value);
        // The limit of memory must not exceed that of memory and swap. If both are raised, they
        // have to be written in the opposite order.
        let mut refused: Vec<_> = settings.iter().filter(|one| apply(one).is_err()).collect();
        refused.retain(|(file, _)| !SWAP_MOST.contains(file) || directory.join(file).exists());
        refused.into_iter().rev().try_for_each(apply)
    }

    /// Guarantees memory for the groups in this one. The kernel only honors that if the parents
    /// have the same guarantee; `above` is the number of parents that belong to the agent.
    ///
    /// # Errors
    /// A file could not be written.
    pub fn guarantee(&self, bytes: u64, above: usize) -> Result<(), String> {
        let Some(seat) = self.seats.get(&Controller::Memory) else {
            return Ok(());
        };
        if seat.version == Version::V1 {
            return Ok(()); // soft limits do not depend on parents
        }
        write(&seat.directory.join(MEMORY_LOW), &bytes.to_string())?;
        for directory in seat.directory.ancestors().skip(1).take(above) {
            let inner = below(directory).into_iter().filter_map(|inner| memory_low(&inner));
            let sum = inner.fold(0, u64::saturating_add);
            write(&directory.join(MEMORY_LOW), &sum.to_string())?;
        }
        Ok(())
    }

    /// Returns the guaranteed memory in bytes. `None`: the kernel does not support guarantees.
    pub fn guaranteed(&self) -> Option<u64> {
        memory_low(&self.seats.get(&Controller::Memory)?.directory)
    }

    /// Sets the weight for block devices. Each I/O scheduler that supports weights has a file of its own.
    fn weigh_io(&self) -> Result<(), String> {
        let (Some(seat), Some(weight)) = (self.seats.get(&Controller::Io), self.limits.io_weight)
        else {
            return Ok(());
        };
        let files = match seat.version {
            Version::V1 => ["blkio.weight", "blkio.bfq.weight"],
            Version::V2 => ["io.weight", "io.bfq.weight"],
        };
        let files = files.iter().map(|file| seat.directory.join(file));
        files.filter(|file| file.exists()).try_for_each(|file| write(&file, &weight.to_string()))
    }

    /// Moves the calling process into the group. The process must have a single thread.
    ///
    /// # Errors
    /// A file could not be written.
    pub fn enter(&self) -> Result<(), String> {
        let mut directories = self.directories().into_iter();
        directories.try_for_each(dividing::enter)
    }

    /// Returns the processes in this group and in those below it.
    pub fn processes(&self) -> BTreeSet<u32> {
        let mut found = BTreeSet::new();
        let mut open: Vec<PathBuf> = self.directories().into_iter().map(Path::to_owned).collect();
        while let Some(directory) = open.pop() {
            let pids = fs::read_to_string(directory.join("cgroup.procs")).unwrap_or_default();
            found.extend(pids.lines().filter_map(|line| line.parse::<u32>().ok()));
            open.extend(below(&directory));
        }
        found.remove(&0); // processes of another namespace
        found
    }

    /// Removes the group and those below it, and kills their processes. No effect if it does not
    /// exist.
    ///
    /// # Errors
    /// A process could not be killed.
    pub fn remove(&self) -> io::Result<()> {
        let mut last = Ok(());
        for round in 0..REMOVALS_MAX {
            let directories = self.directories().into_iter();
            last = directories.map(remove).fold(Ok(()), Result::and);
            if last.is_ok() {
                return last;
            }
            for pid in self.processes() {
                let _ = kill(Pid::from_raw(pid as i32), Signal::SIGKILL); // may have exited
            }
            thread::sleep(REMOVAL_PAUSE * round.min(10));
        }
        last
    }

    /// Returns the names of the groups in this one, in all hierarchies.
    pub fn children(&self) -> BTreeSet<String> {
        let all = self.directories().into_iter().flat_map(below);
        let names = all.filter_map(|path| Some(path.file_name()?.to_str()?.to_owned()));
        names.collect()
    }

    /// Reads the resource usage. All values are missing if the group does not exist.
    pub fn usage(&self) -> Usage {
        Usage {
            memory: self.memory(),
            cpu: self.cpu(),
            pids: self.read(Controller::Pids, "pids.current").and_then(|text| alone(&text)),
            details: self.memory_details(),
            io: self.io(),
            stalls: self.stalls(),
            shortage: None,
        }
    }

    fn read(&self, controller: Controller, file: &str) -> Option<String> {
        fs::read_to_string(self.seats.get(&controller)?.directory.join(file)).ok()
    }

    /// Returns the assigned processors, as `0-3,8`.
    pub fn cpus(&self) -> Option<String> {
        self.read(Controller::Cpuset, "cpuset.cpus")
    }

    /// Returns the maximum number of processes and threads if the group has tried to exceed it.
    pub fn exceeded_process_limit(&self) -> Option<u64> {
        let events = self.read(Controller::Pids, "pids.events")?;
        number(&events, "max").filter(|refused| *refused > 0)?;
        alone(&self.read(Controller::Pids, "pids.max")?)
    }

    /// Reads the memory usage.
    pub fn memory(&self) -> Option<Memory> {
        let read = |file| self.read(Controller::Memory, file);
        let one = |file| read(file).and_then(|text| alone(&text));
        let stat = read("memory.stat")?;
        let limit = self.limits.memory_limit();
        Some(match self.seats.get(&Controller::Memory)?.version {
            Version::V1 => Memory {
                used: one("memory.usage_in_bytes").unwrap_or(0),
                peak: one("memory.max_usage_in_bytes").unwrap_or(0),
                limit,
                kernel: one("memory.kmem.usage_in_bytes").unwrap_or(0),
                oom_kills: read("memory.oom_control")
                    .and_then(|text| number(&text, "oom_kill"))
                    .unwrap_or(0),
                ..Memory::default()
            }
            .with_stat_v1(&stat),
            Version::V2 => Memory {
                used: one("memory.current").unwrap_or(0),
                peak: one("memory.peak").unwrap_or(0),
                limit,
                oom_kills: read("memory.events")
                    .and_then(|text| number(&text, "oom_kill"))
                    .unwrap_or(0),
                ..Memory::default()
            }
            .with_stat_v2(&stat),
        })
    }

    /// Reads only the memory usage and the CPU time.
    pub fn counters(&self) -> Usage {
        Usage { memory: self.memory(), cpu: self.cpu(), ..Usage::default() }
    }

    fn cpu(&self) -> Option<Cpu> {
        let stat = self.read(Controller::Cpu, "cpu.stat").unwrap_or_default();
        let get = |text: &str, key| number(text, key).unwrap_or(0);
        match self.seats.get(&Controller::Cpuacct).or(self.seats.get(&Controller::Cpu))?.version {
            Version::V1 => {
                let times = self.read(Controller::Cpuacct, "cpuacct.stat")?;
                let total = self.read(Controller::Cpuacct, "cpuacct.usage")?;
                let us = 1_000_000 / TICKS_PER_SECOND;
                Some(Cpu {
                    total_us: alone(&total)? / 1_000,
                    user_us: get(&times, "user") * us,
                    system_us: get(&times, "system") * us,
                    periods: get(&stat, "nr_periods"),
                    throttled: get(&stat, "nr_throttled"),
                    throttled_us: get(&stat, "throttled_time") / 1_000,
                })
            }
            Version::V2 => Some(Cpu {
                total_us: number(&stat, "usage_usec")?,
                user_us: get(&stat, "user_usec"),
                system_us: get(&stat, "system_usec"),
                periods: get(&stat, "nr_periods"),
                throttled: get(&stat, "nr_throttled"),
                throttled_us: get(&stat, "throttled_usec"),
            }),
        }
    }
}

/// Returns whether a setting would lower the memory limit.
fn lowers_memory(file: &Path, value: &str) -> bool {
    let name = file.file_name().and_then(|name| name.to_str());
    if !name.is_some_and(|name| MEMORY_MOST.contains(&name)) {
        return false;
    }
    let bytes = |text: &str| text.trim().parse::<u64>().unwrap_or(u64::MAX); // `max` or -1
    fs::read_to_string(file).is_ok_and(|text| bytes(value) < bytes(&text))
}

fn memory_low(directory: &Path) -> Option<u64> {
    alone(&fs::read_to_string(directory.join(MEMORY_LOW)).ok()?)
}

/// Copies processors and memory nodes from the parent, unless the group has its own.
fn inherit_cpuset(directory: &Path) -> Result<(), String> {
    let Some(above) = directory.parent() else {
        return Ok(());
    };
    for file in ["cpuset.cpus", "cpuset.mems"] {
        let own = fs::read_to_string(directory.join(file)).unwrap_or_default();
        if !own.trim().is_empty() {
            continue;
        }
        if fs::read_to_string(above.join(file)).is_ok_and(|text| text.trim().is_empty()) {
            inherit_cpuset(above)?;
        }
        let theirs = fs::read_to_string(above.join(file));
        let theirs = theirs.map_err(|error| text("read", &above.join(file), &error))?;
        write(&directory.join(file), theirs.trim())?;
    }
    Ok(())
}

/// Returns the groups directly in a group.
fn below(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let directories = entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
    directories.map(|entry| entry.path()).collect()
}

fn remove(directory: &Path) -> io::Result<()> {
    match fs::remove_dir(directory) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        Err(_) => {
            below(directory).iter().try_for_each(|path| remove(path))?;
            match fs::remove_dir(directory) {
                Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
                Ok(()) | Err(_) => Ok(()),
            }
        }
        Ok(()) => Ok(()),
    }
}

fn write(file: &Path, value: &str) -> Result<(), String> {
    // Files are never created: the kernel provides all that it supports.
    let written = fs::File::options().write(true).open(file);
    let written = written.and_then(|mut file| io::Write::write_all(&mut file, value.as_bytes()));
    written.map_err(|error| text(&format!("write {value:?} to"), file, &error))
}

fn text(what: &str, path: &Path, error: &io::Error) -> String {
    format!("could not {what} {}: {error}", path.display())
}

#[cfg(test)]
mod tests;
