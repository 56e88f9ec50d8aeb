//! Types specific to Linux: capabilities, limits, namespaces, terminals and devices.

use api::session::Window;

use crate::codec::macros::{enumeration, message};

message! {
    /// A set of Linux capabilities.
    pub struct CapabilityInfo {
        1 capabilities: Vec<Capability>,
    }

    /// System calls allowed in a container.
    pub struct SeccompInfo {
        1 profile_name: Option<String>,
        2 unconfined: Option<bool>,
    }

    /// Properties of a container that are specific to Linux.
    pub struct LinuxInfo {
        /// Deprecated: use `effective_capabilities`.
        1 capability_info: Option<CapabilityInfo>,
        2 bounding_capabilities: Option<CapabilityInfo>,
        3 effective_capabilities: Option<CapabilityInfo>,
        /// Share the process namespace with the enclosing container or the agent.
        4 share_pid_namespace: Option<bool>,
        5 seccomp: Option<SeccompInfo>,
        6 ipc_mode: Option<IpcMode>,
        /// Size in MiB of the container's own shared memory.
        7 shm_size: Option<u32>,
        /// Share the control groups and their limits with the enclosing container.
        8 share_cgroups: bool = true,
    }

    /// Resource limits of a process.
    pub struct RLimitInfo {
        1 rlimits: Vec<RLimit>,
    }

    /// A resource limit of a process.
    pub struct RLimit {
        1 kind "type": Option<RLimitType>,
        /// If both fields are missing, the resource is unlimited.
        2 hard: Option<u64>,
        3 soft: Option<u64>,
    }

    /// A terminal.
    pub struct TtyInfo {
        1 window_size: Option<WindowSize>,
    }

    /// Size of a terminal in characters.
    pub struct WindowSize {
        1 rows: u32,
        2 columns: u32,
    }

    /// A device.
    pub struct Device {
        1 path: Option<String>,
        2 number: Option<DeviceNumber>,
    }

    /// Number of a device.
    pub struct DeviceNumber {
        1 major_number: u64,
        2 minor_number: u64,
    }

    /// Allowed access to a device.
    pub struct DeviceAccess {
        1 device: Device,
        2 access: DeviceAccessMode,
    }

    /// Access modes of a device.
    pub struct DeviceAccessMode {
        1 read: Option<bool>,
        2 write: Option<bool>,
        3 mknod: Option<bool>,
    }

    /// A list of accessible devices.
    pub struct DeviceWhitelist {
        1 allowed_devices: Vec<DeviceAccess>,
    }
}

enumeration! {
    /// A Linux capability.
    pub enum Capability {
        Unknown = 0 "UNKNOWN",
        Chown = 1000 "CHOWN",
        DacOverride = 1001 "DAC_OVERRIDE",
        DacReadSearch = 1002 "DAC_READ_SEARCH",
        Fowner = 1003 "FOWNER",
        Fsetid = 1004 "FSETID",
        Kill = 1005 "KILL",
        Setgid = 1006 "SETGID",
        Setuid = 1007 "SETUID",
        Setpcap = 1008 "SETPCAP",
        LinuxImmutable = 1009 "LINUX_IMMUTABLE",
        NetBindService = 1010 "NET_BIND_SERVICE",
        NetBroadcast = 1011 "NET_BROADCAST",
        NetAdmin = 1012 "NET_ADMIN",
        NetRaw = 1013 "NET_RAW",
        IpcLock = 1014 "IPC_LOCK",
        IpcOwner = 1015 "IPC_OWNER",
        SysModule = 1016 "SYS_MODULE",
        SysRawio = 1017 "SYS_RAWIO",
        SysChroot = 1018 "SYS_CHROOT",
        SysPtrace = 1019 "SYS_PTRACE",
        SysPacct = 1020 "SYS_PACCT",
        SysAdmin = 1021 "SYS_ADMIN",
        SysBoot = 1022 "SYS_BOOT",
        SysNice = 1023 "SYS_NICE",
        SysResource = 1024 "SYS_RESOURCE",
        SysTime = 1025 "SYS_TIME",
        SysTtyConfig = 1026 "SYS_TTY_CONFIG",
        Mknod = 1027 "MKNOD",
        Lease = 1028 "LEASE",
        AuditWrite = 1029 "AUDIT_WRITE",
        AuditControl = 1030 "AUDIT_CONTROL",
        Setfcap = 1031 "SETFCAP",
        MacOverride = 1032 "MAC_OVERRIDE",
        MacAdmin = 1033 "MAC_ADMIN",
        Syslog = 1034 "SYSLOG",
        WakeAlarm = 1035 "WAKE_ALARM",
        BlockSuspend = 1036 "BLOCK_SUSPEND",
        AuditRead = 1037 "AUDIT_READ",
        Perfmon = 1038 "PERFMON",
        Bpf = 1039 "BPF",
        CheckpointRestore = 1040 "CHECKPOINT_RESTORE",
    }

    /// How a container uses shared memory.
    pub enum IpcMode {
        Unknown = 0 "UNKNOWN",
        Private = 1 "PRIVATE",
        ShareParent = 2 "SHARE_PARENT",
    }

    /// Type of a resource limit.
    pub enum RLimitType {
        Unknown = 0 "UNKNOWN",
        As = 1 "RLMT_AS",
        Core = 2 "RLMT_CORE",
        Cpu = 3 "RLMT_CPU",
        Data = 4 "RLMT_DATA",
        Fsize = 5 "RLMT_FSIZE",
        Locks = 6 "RLMT_LOCKS",
        Memlock = 7 "RLMT_MEMLOCK",
        Msgqueue = 8 "RLMT_MSGQUEUE",
        Nice = 9 "RLMT_NICE",
        Nofile = 10 "RLMT_NOFILE",
        Nproc = 11 "RLMT_NPROC",
        Rss = 12 "RLMT_RSS",
        Rtprio = 13 "RLMT_RTPRIO",
        Rttime = 14 "RLMT_RTTIME",
        Sigpending = 15 "RLMT_SIGPENDING",
        Stack = 16 "RLMT_STACK",
    }
}

impl TtyInfo {
    /// Returns the size. `None`: not given.
    pub fn size(&self) -> Option<Window> {
        let size = self.window_size.as_ref()?;
        let length = |length| u16::try_from(length).unwrap_or(u16::MAX);
        Some(Window { rows: length(size.rows), columns: length(size.columns) })
    }
}
