//! Isolation of containers, configured by the names of Mesos isolators.

use std::fmt;
use std::str::FromStr;

use small_code::SortedSet;

/// Isolators of a Linux container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Isolation {
    isolators: SortedSet<Isolator>,
    /// True with `cgroups/all`: uses all controllers that the machine has.
    all_groups: bool,
}

/// An isolator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Isolator {
    Cpu,
    Memory,
    Pids,
    Cpuset,
    Devices,
    Io,
    Mounts,
    ProcessIds,
    Ipc,
    Hostname,
    Network,
    Disk,
    Capabilities,
    NoNewPrivileges,
    Seccomp,
}

/// Names of isolators. `None`: the name is accepted, but nothing has to be done for it.
const WORDS: [(&str, Option<Isolator>); 28] = [
    ("cgroups/blkio", Some(Isolator::Io)),
    ("cgroups/cpu", Some(Isolator::Cpu)),
    ("cgroups/cpuset", Some(Isolator::Cpuset)),
    ("cgroups/devices", Some(Isolator::Devices)),
    ("cgroups/mem", Some(Isolator::Memory)),
    ("cgroups/pids", Some(Isolator::Pids)),
    ("disk/du", Some(Isolator::Disk)),
    ("disk/xfs", Some(Isolator::Disk)),
    ("docker/runtime", None),
    ("environment_secret", None),
    ("filesystem/linux", Some(Isolator::Mounts)),
    ("filesystem/posix", None),
    ("gpu/nvidia", None),
    ("linux/capabilities", Some(Isolator::Capabilities)),
    ("linux/devices", None),
    ("linux/nnp", Some(Isolator::NoNewPrivileges)),
    ("linux/seccomp", Some(Isolator::Seccomp)),
    ("namespaces/ipc", Some(Isolator::Ipc)),
    ("namespaces/net", Some(Isolator::Network)),
    ("namespaces/pid", Some(Isolator::ProcessIds)),
    ("namespaces/uts", Some(Isolator::Hostname)),
    ("network/cni", None),
    ("posix/cpu", None),
    ("posix/disk", Some(Isolator::Disk)),
    ("posix/mem", None),
    ("posix/rlimits", None),
    ("volume/host_path", None),
    ("volume/sandbox_path", None),
];

/// Default isolators.
const USUAL: &str = "cgroups/cpu,cgroups/mem,cgroups/pids,disk/du,filesystem/linux,\
                     linux/capabilities,namespaces/ipc,namespaces/pid";

/// Name for all available controllers.
const ALL_GROUPS: &str = "cgroups/all";

fn is_group(word: &str) -> bool {
    word.starts_with("cgroups/")
}

/// The isolator is not supported.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("unknown isolator {0:?}: expected one of {known}", known = known())]
pub struct UnknownIsolator(String);

fn known() -> String {
    let words = WORDS.iter().map(|(word, _)| *word);
    words.chain([ALL_GROUPS]).collect::<Vec<_>>().join(", ")
}

impl Isolation {
    /// Returns whether the disk usage of containers is measured.
    pub fn measures_disk(&self) -> bool {
        self.has(Isolator::Disk)
    }

    /// Returns whether an isolator requires Linux containers.
    pub fn needs_linux(&self) -> bool {
        let mut all = self.isolators.iter();
        all.any(|isolator| *isolator != Isolator::Disk)
    }

    pub(crate) fn has(&self, isolator: Isolator) -> bool {
        self.isolators.contains(&isolator)
    }

    /// Returns whether all available controllers are used and none is required, as with
    /// `cgroups/all`.
    pub(crate) fn takes_what_there_is(&self) -> bool {
        self.all_groups
    }
}

impl Default for Isolation {
    fn default() -> Isolation {
        USUAL.parse().expect("these are words of ours")
    }
}

impl FromStr for Isolation {
    type Err = UnknownIsolator;

    fn from_str(text: &str) -> Result<Isolation, UnknownIsolator> {
        let (mut all, mut all_groups) = (SortedSet::new(), false);
        for word in text.split(',').map(str::trim).filter(|word| !word.is_empty()) {
            if word == ALL_GROUPS {
                let groups = WORDS.iter().filter(|(word, _)| is_group(word));
                all.extend(groups.filter_map(|(_, isolator)| *isolator));
                all_groups = true;
                continue;
            }
            let known = WORDS.iter().find(|(known, _)| *known == word);
            let (_, isolator) = known.ok_or_else(|| UnknownIsolator(word.to_owned()))?;
            all.extend(*isolator);
        }
        // These need a new /proc or /dev/shm, which would replace those of the machine without a
        // mount namespace.
        if all.contains(&Isolator::ProcessIds) || all.contains(&Isolator::Ipc) {
            all.insert(Isolator::Mounts);
        }
        Ok(Isolation { isolators: all, all_groups })
    }
}

impl fmt::Display for Isolation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let words = self.isolators.iter().filter_map(|isolator| {
            let mut words = WORDS.iter();
            let (word, _) = words.find(|(_, known)| known.as_ref() == Some(isolator))?;
            Some(*word)
        });
        let words = words.filter(|word| !(self.all_groups && is_group(word)));
        let all: Vec<&str> =
            self.all_groups.then_some(ALL_GROUPS).into_iter().chain(words).collect();
        f.write_str(&all.join(","))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn isolation_flag_accepts_the_names_of_mesos() {
        let isolation: Isolation = "posix/cpu, cgroups/mem,namespaces/pid".parse().unwrap();
        let has = |isolator| isolation.has(isolator);
        assert!(has(Isolator::Memory) && has(Isolator::ProcessIds) && has(Isolator::Mounts));
        assert!(!has(Isolator::Cpu));
        assert_eq!(isolation.to_string().parse(), Ok(isolation));
        let groups: Isolation = "cgroups/all".parse().unwrap();
        assert!(groups.has(Isolator::Io) && !groups.has(Isolator::Disk));
        assert!(groups.takes_what_there_is() && groups.to_string() == "cgroups/all");
    }

    #[test]
    fn unknown_isolator_error_lists_the_known_ones() {
        let error = "cgroups/mem,network/ports".parse::<Isolation>().unwrap_err();
        let text = error.to_string();
        assert!(text.contains("network/ports") && text.contains("namespaces/net"));
    }
}
