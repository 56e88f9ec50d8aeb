//! Sets resource limits, and predicts whether that works.

use containers::{Capabilities, read_text};
use nix::sys::resource::{RLIM_INFINITY, Resource, getrlimit, setrlimit};

use super::{Limit, LimitKind};

/// Setting with the highest limit for open files, which also holds for root.
const OPEN_FILES_MAX: &str = "/proc/sys/fs/nr_open";

fn resource(kind: LimitKind) -> Resource {
    match kind {
        LimitKind::AddressSpace => Resource::RLIMIT_AS,
        LimitKind::Core => Resource::RLIMIT_CORE,
        LimitKind::Cpu => Resource::RLIMIT_CPU,
        LimitKind::Data => Resource::RLIMIT_DATA,
        LimitKind::FileSize => Resource::RLIMIT_FSIZE,
        LimitKind::LockedMemory => Resource::RLIMIT_MEMLOCK,
        LimitKind::OpenFiles => Resource::RLIMIT_NOFILE,
        LimitKind::Locks => Resource::RLIMIT_LOCKS,
        LimitKind::MessageQueues => Resource::RLIMIT_MSGQUEUE,
        LimitKind::Nice => Resource::RLIMIT_NICE,
        LimitKind::PendingSignals => Resource::RLIMIT_SIGPENDING,
        LimitKind::RealtimeCpu => Resource::RLIMIT_RTTIME,
        LimitKind::RealtimePriority => Resource::RLIMIT_RTPRIO,
        LimitKind::ResidentMemory => Resource::RLIMIT_RSS,
        LimitKind::Processes => Resource::RLIMIT_NPROC,
        LimitKind::Stack => Resource::RLIMIT_STACK,
    }
}

impl Limit {
    /// Applies the limit to the calling process.
    pub(super) fn set(self) -> nix::Result<()> {
        let value = |limit: Option<u64>| limit.unwrap_or(RLIM_INFINITY);
        setrlimit(resource(self.kind), value(self.soft), value(self.hard))
    }

    /// Returns why processes of the agent cannot get this limit. `None`: they can.
    pub(crate) fn refusal(self) -> Option<String> {
        let (_, own) = getrlimit(resource(self.kind)).ok()?;
        let (most, remedy) = match self.kind {
            _ if !Capabilities::may_raise_limits() => (own, "that of the agent, in its unit"),
            LimitKind::OpenFiles => {
                (read_text(OPEN_FILES_MAX).ok()?.trim().parse().ok()?, "`sysctl fs.nr_open`")
            }
            _ => return None,
        };
        let kind = self.kind;
        (self.hard.unwrap_or(RLIM_INFINITY) > most).then(|| {
            format!("the ulimit {kind:?} can be at most {most} on this machine: lower it, or raise {remedy}")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_limit_above_the_maximum_is_refused() {
        let files = |hard| Limit { kind: LimitKind::OpenFiles, soft: Some(10), hard }.refusal();
        assert_eq!(files(Some(10)), None);
        assert!(files(None).unwrap().contains("OpenFiles can be at most"));
    }
}
