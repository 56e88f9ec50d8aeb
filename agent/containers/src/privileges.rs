//! Privileges of processes in a container.

use caps::{CapSet, Capability, CapsHashSet};
use nix::sys::prctl;
use serde::{Deserialize, Serialize};

use crate::seccomp;

/// Default capabilities of root in a container: those that programs need within their own file
/// system. Other container engines have the same list.
const USUAL: [Capability; 14] = [
    Capability::CAP_AUDIT_WRITE,
    Capability::CAP_CHOWN,
    Capability::CAP_DAC_OVERRIDE,
    Capability::CAP_FOWNER,
    Capability::CAP_FSETID,
    Capability::CAP_KILL,
    Capability::CAP_MKNOD,
    Capability::CAP_NET_BIND_SERVICE,
    Capability::CAP_NET_RAW,
    Capability::CAP_SETFCAP,
    Capability::CAP_SETGID,
    Capability::CAP_SETPCAP,
    Capability::CAP_SETUID,
    Capability::CAP_SYS_CHROOT,
];

/// Privileges that a process keeps or drops when it enters a container.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Privileges {
    /// Maximum capabilities. `None`: those of the process that starts the container.
    pub bounding: Option<Capabilities>,
    /// Capabilities at the start, even without root. `None`: those of the user.
    pub effective: Option<Capabilities>,
    /// Prevents programs such as `sudo` from gaining privileges.
    pub no_new: bool,
    /// Blocks dangerous system calls. Also prevents gaining privileges.
    pub fewer_calls: bool,
}

/// A set of capabilities: one bit for each number in capabilities(7).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Capabilities(pub u64);

impl Capabilities {
    /// Returns the default capabilities of root in a container.
    pub fn usual() -> Capabilities {
        Capabilities(USUAL.iter().fold(0, |all, one| all | one.bitmask()))
    }

    /// Returns the set without the capability to create devices. With it, only the `devices`
    /// controller protects the disks of the machine.
    #[must_use]
    pub fn without_devices(self) -> Capabilities {
        Capabilities(self.0 & !Capability::CAP_MKNOD.bitmask())
    }

    /// Parses names such as `NET_RAW` or `CAP_NET_RAW`.
    ///
    /// # Errors
    /// One of the names is unknown.
    pub fn named<'a>(names: impl IntoIterator<Item = &'a str>) -> Result<Capabilities, String> {
        let mut all = Capabilities::default();
        for name in names {
            let known: Capability = caps::to_canonical(name)
                .parse()
                .map_err(|_| format!("{name:?} is not a capability"))?;
            all.0 |= known.bitmask();
        }
        Ok(all)
    }

    /// Returns whether the calling thread may raise its hard resource limits.
    pub fn may_raise_limits() -> bool {
        caps::has_cap(None, CapSet::Effective, Capability::CAP_SYS_RESOURCE).unwrap_or(true)
    }

    /// Returns whether `other` is a subset.
    pub fn contains(self, other: Capabilities) -> bool {
        other.0 & !self.0 == 0
    }

    /// Returns the name of a capability that is not a default one, and that only the root of the machine can use.
    /// `None`: all of them also apply in a user namespace that owns no other namespaces.
    pub fn first_of_machine(self) -> Option<String> {
        let own = Capability::CAP_DAC_READ_SEARCH.bitmask() | Capability::CAP_SYS_PTRACE.bitmask();
        let others = Capabilities(self.0 & !Capabilities::usual().0 & !own).set();
        others.into_iter().min_by_key(Capability::index).map(|it| it.to_string())
    }

    fn set(self) -> CapsHashSet {
        let all = caps::all().into_iter();
        all.filter(|one| one.bitmask() & self.0 != 0).collect()
    }
}

impl Privileges {
    /// Drops privileges that only root can drop.
    pub(crate) fn before_user(&self) -> Result<(), String> {
        if let Some(bounding) = self.bounding {
            for capability in caps::all() {
                let kept = capability.bitmask() & bounding.0 != 0;
                // An older kernel may lack some capabilities.
                if !kept && caps::has_cap(None, CapSet::Bounding, capability).unwrap_or(false) {
                    caps::drop(None, CapSet::Bounding, capability)
                        .map_err(|error| format!("could not drop {capability}: {error}"))?;
                }
            }
        }
        match self.effective {
            Some(_) => {
                prctl::set_keepcaps(true).map_err(|errno| format!("keep capabilities: {errno}"))
            }
            None => Ok(()),
        }
    }

    /// Drops the remaining privileges after the change of user.
    pub(crate) fn after_user(&self) -> Result<(), String> {
        if let Some(effective) = self.effective {
            let set = effective.set();
            let step = |error| format!("could not keep capabilities: {error}");
            // Programs inherit ambient capabilities without any support of their own.
            caps::set(None, CapSet::Inheritable, &set).map_err(step)?;
            caps::set(None, CapSet::Ambient, &set).map_err(step)?;
        }
        if self.no_new {
            prctl::set_no_new_privs().map_err(|errno| format!("no new privileges: {errno}"))?;
        }
        match self.fewer_calls {
            true => seccomp::refuse(), // last: it may refuse any of the above
            false => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn capabilities_are_parsed_and_compared() {
        let raw = Capabilities::named(["NET_RAW", "CAP_CHOWN"]).unwrap();
        assert_eq!(raw, Capabilities(1 << 13 | 1));
        assert!(Capabilities::usual().contains(raw));
        let admin = Capabilities::named(["sys_admin"]).unwrap();
        assert!(!Capabilities::usual().contains(admin));
        assert_eq!(admin.first_of_machine().as_deref(), Some("CAP_SYS_ADMIN"));
        assert_eq!(Capabilities::named(["SYS_PTRACE", "CHOWN"]).unwrap().first_of_machine(), None);
        assert!(Capabilities::named(["EVERYTHING"]).unwrap_err().contains("EVERYTHING"));
    }
}
