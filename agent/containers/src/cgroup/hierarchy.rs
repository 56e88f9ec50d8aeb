//! Detects the control groups of a machine: version 2, version 1, or a mix of both.

use std::{collections::BTreeMap, fmt, fs, io, path::Path, path::PathBuf};

use serde::{Deserialize, Serialize};

use crate::read_text;

/// A controller of control groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Controller {
    /// Shares and quotas of processor time.
    Cpu,
    /// Accounting of processor time; part of `Cpu` in version 2.
    Cpuacct,
    /// Assignment of processors and memory nodes.
    Cpuset,
    /// Memory.
    Memory,
    /// Number of processes and threads.
    Pids,
    /// Access to devices. In version 2 it has no files: the kernel runs a program.
    Devices,
    /// I/O on block devices.
    Io,
}

impl Controller {
    /// All controllers.
    pub const ALL: [Controller; 7] = [
        Controller::Cpu,
        Controller::Cpuacct,
        Controller::Cpuset,
        Controller::Memory,
        Controller::Pids,
        Controller::Devices,
        Controller::Io,
    ];

    /// Returns the name in version 1.
    fn name_v1(self) -> &'static str {
        match self {
            Controller::Cpu => "cpu",
            Controller::Cpuacct => "cpuacct",
            Controller::Cpuset => "cpuset",
            Controller::Memory => "memory",
            Controller::Pids => "pids",
            Controller::Devices => "devices",
            Controller::Io => "blkio",
        }
    }

    /// Returns the name in version 2. `None`: there is no such controller.
    pub(super) fn name_v2(self) -> Option<&'static str> {
        match self {
            Controller::Cpu | Controller::Cpuacct => Some("cpu"),
            Controller::Cpuset => Some("cpuset"),
            Controller::Memory => Some("memory"),
            Controller::Pids => Some("pids"),
            Controller::Io => Some("io"),
            Controller::Devices => None,
        }
    }
}

impl fmt::Display for Controller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name_v1())
    }
}

/// Version of control groups. File names depend on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Version {
    /// Separate hierarchies for controllers.
    V1,
    /// One hierarchy for all controllers.
    V2,
}

/// Directories of the controllers on this machine.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Hierarchies(pub(super) BTreeMap<Controller, (Version, PathBuf)>);

impl Hierarchies {
    /// Detects the controllers of this machine.
    ///
    /// # Errors
    /// The list of mounts cannot be read.
    pub fn detect() -> io::Result<Hierarchies> {
        let mounts = read_text("/proc/self/mountinfo")?;
        let read = |root: &Path| fs::read_to_string(root.join("cgroup.controllers"));
        Ok(Hierarchies::of(&mounts, |root| read(root).unwrap_or_default()))
    }

    /// Returns the controllers, given the content of `/proc/<pid>/mountinfo`, see proc(5), and a
    /// function that reads `cgroup.controllers` of version 2. Each controller is in one version
    /// only.
    pub(super) fn of(mountinfo: &str, controllers: impl Fn(&Path) -> String) -> Hierarchies {
        let (mut found, mut unified) = (BTreeMap::new(), None);
        for line in mountinfo.lines() {
            let Some((kind, at, options)) = mount(line) else {
                continue;
            };
            let (version, names) = match kind {
                "cgroup" => (Version::V1, options.to_owned()),
                "cgroup2" => (Version::V2, controllers(&at).replace(char::is_whitespace, ",")),
                _ => continue,
            };
            let names: Vec<&str> = names.split(',').collect();
            for controller in Controller::ALL {
                let name = match version {
                    Version::V1 => Some(controller.name_v1()),
                    Version::V2 => controller.name_v2(),
                };
                if name.is_some_and(|name| names.contains(&name)) {
                    found.entry(controller).or_insert((version, at.clone()));
                }
            }
            if version == Version::V2 {
                unified = Some(at);
            }
        }
        if let Some(at) = unified {
            let rules = found.entry(Controller::Devices);
            rules.or_insert((Version::V2, at));
        }
        Hierarchies(found)
    }

    /// Returns the version and the directory of a controller.
    pub fn get(&self, controller: Controller) -> Option<(Version, &Path)> {
        let (version, root) = self.0.get(&controller)?;
        Some((*version, root))
    }
}

/// Parses the type, the path and the options of a mount. In a container, the mount may show only a
/// part of the hierarchy.
pub(super) fn mount(line: &str) -> Option<(&str, PathBuf, &str)> {
    let (before, after) = line.split_once(" - ")?;
    let at = before.split(' ').nth(4)?;
    let mut after = after.split(' ');
    let (kind, _source, options) = (after.next()?, after.next()?, after.next()?);
    // Special characters are escaped as octal numbers.
    let at = at.replace("\\040", " ").replace("\\134", "\\");
    Some((kind, PathBuf::from(at), options))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(mountinfo: &str, controllers: &str) -> Vec<(Controller, Version, String)> {
        let Hierarchies(found) = Hierarchies::of(mountinfo, |_| controllers.to_owned());
        let found = found.into_iter();
        found
            .map(|(controller, (version, at))| (controller, version, at.display().to_string()))
            .collect()
    }

    #[test]
    fn unified_hierarchy_has_the_controllers_of_its_root() {
        let mounts = "25 1 0:22 / /sys rw shared:7 - sysfs sysfs rw\n\
                      30 25 0:26 / /sys/fs/cgroup rw,nosuid shared:9 - cgroup2 cgroup2 rw,nsdelegate";
        let root = || "/sys/fs/cgroup".to_owned();
        let expected = [
            Controller::Cpu,
            Controller::Cpuacct,
            Controller::Memory,
            Controller::Pids,
            Controller::Devices,
        ]
        .map(|controller| (controller, Version::V2, root()));
        assert_eq!(of(mounts, "cpu hugetlb memory pids\n"), expected);
    }

    #[test]
    fn cgroup_controllers_are_split_between_both_versions() {
        let mounts = "32 23 0:29 / /sys/fs/cgroup rw - tmpfs tmpfs rw,mode=755\n\
                      33 32 0:30 / /sys/fs/cgroup/cpu,cpuacct rw - cgroup cgroup rw,cpu,cpuacct\n\
                      36 32 0:33 / /sys/fs/cgroup/my\\040memory rw - cgroup cgroup rw,memory\n\
                      41 32 0:38 / /sys/fs/cgroup/systemd rw - cgroup cgroup rw,name=systemd\n\
                      42 32 0:39 / /sys/fs/cgroup/unified rw - cgroup2 cgroup2 rw";
        let expected = [
            (Controller::Cpu, Version::V1, "/sys/fs/cgroup/cpu,cpuacct"),
            (Controller::Cpuacct, Version::V1, "/sys/fs/cgroup/cpu,cpuacct"),
            (Controller::Memory, Version::V1, "/sys/fs/cgroup/my memory"),
            (Controller::Pids, Version::V2, "/sys/fs/cgroup/unified"),
            (Controller::Devices, Version::V2, "/sys/fs/cgroup/unified"),
        ];
        let expected = expected.map(|(one, two, at)| (one, two, at.to_owned()));
        assert_eq!(of(mounts, "pids"), expected);
    }

    #[test]
    fn invalid_mount_lines_are_skipped() {
        assert_eq!(of("22 28 0:21 / /proc rw - proc proc rw\n\nnonsense\n - - -", ""), []);
    }
}
