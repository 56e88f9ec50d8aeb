//! Decision for each key of a Compose file: carried out, ignored with a warning, or refused with the way out. A key
//! that restricts a container is never ignored: the service would lack a protection that its author relies on.

#[cfg(test)]
mod tests;

/// What happens to the value of a key.
#[derive(Debug, Clone, Copy)]
pub(super) enum Decision {
    /// It is carried out. The key needs a line in `keys/effects.txt`, with which a test shows its effect.
    Used,
    /// It has no effect, which a warning reports with this text.
    Ignored(&'static str),
    /// It is refused with this text.
    Refused(&'static str),
    /// An object with these keys.
    Fields(&'static [Key]),
    /// A list, or an object with names of the user, of values with this decision.
    Each(&'static Decision),
}

/// A key with its decision.
pub(super) type Key = (&'static str, Decision);

use Decision::{Each, Ignored, Refused, Used};

/// Reason for keys that containers here do not have.
const NOT_SUPPORTED: Decision =
    Refused("not supported: remove it, or run this service outside of the cluster");
const DNS: Decision =
    Ignored("agents set this for all containers: see their option --default_container_dns");
const NEEDS_DOCKER: Decision =
    Refused("this needs Docker, which agents do not use: run this service outside of the cluster");
const HOOK: Decision = Refused("call it from the command of the service");
const CPU: Decision = Ignored("use `cpus`, or `deploy.resources`");
const MEMORY: Decision = Ignored("use `mem_limit`, or `deploy.resources`");
const CPU_LIMIT: Decision = Refused("this limit is not enforced: replace it with `cpus`");
const PIDS: Decision = Refused(
    "agents set this limit for all tasks: remove it, and start them with --cgroups-pids-max",
);
const ISOLATION: Decision =
    Refused("containers always share the kernel of their machine: remove it");
const METADATA: Decision = Ignored("only services have labels");
const OWNER: Decision = Ignored("the user of the container can read the file");
const OTHER_PROJECTS: Decision =
    Ignored("other projects are found by their name, such as db.shop.tepui");
const DRIVER: Decision = Refused("drivers of Docker are not supported: use `file`");

/// Keys of a file.
pub(super) const FILE: Decision = Decision::Fields(&[
    ("version", Used), // only informative
    ("name", Used),
    ("include", Used),
    ("services", Each(&Decision::Fields(SERVICE))),
    ("networks", Each(&Decision::Fields(NETWORK))),
    ("volumes", Each(&Decision::Fields(VOLUME))),
    ("secrets", Each(&Decision::Fields(SECRET))),
    ("configs", Each(&Decision::Fields(CONFIG))),
    ("models", NEEDS_DOCKER),
]);

const SERVICE: &[Key] = &[
    ("annotations", Used),
    ("attach", Ignored("`tepui compose logs SERVICE` prints the output of a service")),
    ("blkio_config", Refused("limits for the use of disks are not enforced: remove it")),
    ("build", Decision::Fields(BUILD)),
    ("cap_add", Used),
    ("cap_drop", Used),
    ("cgroup", NOT_SUPPORTED),
    ("cgroup_parent", NOT_SUPPORTED),
    ("command", Used),
    ("configs", Each(&Decision::Fields(REFERENCE))),
    ("container_name", Used),
    ("cpu_count", CPU_LIMIT),
    ("cpu_percent", CPU_LIMIT),
    ("cpu_period", CPU),
    ("cpu_quota", CPU_LIMIT),
    ("cpu_rt_period", CPU),
    ("cpu_rt_runtime", CPU),
    ("cpu_shares", CPU),
    ("cpus", Used),
    ("cpuset", CPU_LIMIT),
    ("credential_spec", NOT_SUPPORTED),
    ("depends_on", Each(&Decision::Fields(DEPENDENCY))),
    ("deploy", Decision::Fields(DEPLOY)),
    ("develop", Ignored("`tepui compose up` applies changes of the file")),
    ("device_cgroup_rules", NOT_SUPPORTED),
    ("devices", NOT_SUPPORTED),
    ("dns", DNS),
    ("dns_opt", DNS),
    ("dns_search", DNS),
    ("domainname", Ignored("use `hostname`")),
    ("entrypoint", Used),
    ("env_file", Each(&Decision::Fields(&[("path", Used), ("format", Used), ("required", Used)]))),
    ("environment", Used),
    ("expose", Used),
    ("extends", Used),
    ("external_links", OTHER_PROJECTS),
    ("extra_hosts", Used),
    ("gpus", Each(&Decision::Fields(DEVICES))),
    ("group_add", NOT_SUPPORTED),
    ("healthcheck", Decision::Fields(HEALTH_CHECK)),
    ("hostname", Used),
    ("image", Used),
    ("init", Used),
    ("ipc", NOT_SUPPORTED),
    ("isolation", ISOLATION),
    ("label_file", Used),
    ("labels", Used),
    ("links", Used),
    ("logging", Ignored("`tepui compose logs` prints the output")),
    ("mac_address", Ignored("addresses are assigned by the cluster")),
    ("mem_limit", Used),
    ("mem_reservation", Used),
    ("mem_swappiness", MEMORY),
    ("memswap_limit", Refused("this limit is not enforced: remove it, and set `mem_limit`")),
    ("models", NEEDS_DOCKER),
    ("network_mode", Used),
    ("networks", Each(&Decision::Fields(ATTACHMENT))),
    ("oom_kill_disable", MEMORY),
    ("oom_score_adj", MEMORY),
    ("pid", NOT_SUPPORTED),
    ("pids_limit", PIDS),
    ("platform", Ignored("agents choose the image for their processor")),
    ("ports", Each(&Decision::Fields(PORT))),
    ("post_start", HOOK),
    (
        "pre_start",
        Refused(
            "make it a service of its own, and wait for it with `service_completed_successfully`",
        ),
    ),
    ("pre_stop", HOOK),
    ("privileged", NOT_SUPPORTED),
    ("profiles", Used),
    ("provider", NEEDS_DOCKER),
    ("pull_policy", Used),
    ("pull_refresh_after", Ignored("set `pull_policy: always`")),
    ("read_only", Used),
    ("restart", Used),
    (
        "runtime",
        Refused(
            "agents start all containers in the same way: remove it. For GPUs, set `gpus` with a `count`",
        ),
    ),
    ("scale", Used),
    ("secrets", Each(&Decision::Fields(REFERENCE))),
    ("security_opt", Used),
    ("shm_size", Used),
    ("stdin_open", Used),
    ("stop_grace_period", Used),
    ("stop_signal", Used),
    (
        "storage_opt",
        Refused("this limit is not enforced: remove it, and write to a volume with a `size`"),
    ),
    ("sysctls", Used),
    ("tmpfs", Used),
    ("tty", Used),
    ("ulimits", Used),
    ("use_api_socket", NEEDS_DOCKER),
    ("user", Used),
    ("userns_mode", NOT_SUPPORTED),
    ("uts", NOT_SUPPORTED),
    ("volumes", Each(&Decision::Fields(MOUNT))),
    ("volumes_from", Refused("mount the same named volume in both services")),
    ("working_dir", Used),
];

const DEPENDENCY: &[Key] = &[
    ("condition", Used),
    ("required", Used),
    (
        "restart",
        Ignored("services reconnect by themselves, or are restarted by `tepui compose restart`"),
    ),
];

const REFERENCE: &[Key] =
    &[("source", Used), ("target", Used), ("uid", OWNER), ("gid", OWNER), ("mode", Used)];

const BUILD: &[Key] = &[
    ("additional_contexts", Used),
    ("args", Used),
    ("cache_from", LOCAL_CACHE),
    ("cache_to", LOCAL_CACHE),
    ("context", Used),
    ("dockerfile", Used),
    ("dockerfile_inline", Used),
    ("entitlements", OWN_BUILD),
    ("extra_hosts", Used),
    ("isolation", ISOLATION),
    ("labels", Used),
    ("network", Used),
    ("no_cache", Used),
    ("no_cache_filter", Ignored("use `no_cache`")),
    ("platforms", Ignored("the image is built for the processor of the agents")),
    ("privileged", OWN_BUILD),
    ("provenance", ONLY_IMAGE),
    ("pull", Used),
    ("sbom", ONLY_IMAGE),
    (
        "secrets",
        Each(&Decision::Fields(&[
            ("source", Used),
            ("target", Used),
            ("uid", IN_DOCKERFILE),
            ("gid", IN_DOCKERFILE),
            ("mode", IN_DOCKERFILE),
        ])),
    ),
    ("shm_size", Used),
    ("ssh", Used),
    ("tags", Ignored("the image only gets the name in `image`")),
    ("target", Used),
    ("ulimits", OWN_BUILD),
];
const LOCAL_CACHE: Decision = Ignored("only the cache of the builder on this machine is used");
const ONLY_IMAGE: Decision = Ignored("only the image reaches the cluster");
const IN_DOCKERFILE: Decision = Ignored("set this in `RUN --mount=type=secret`");
const OWN_BUILD: Decision = Ignored(
    "if the build needs it, run `docker compose build`, and then `tepui compose up --no-build`",
);

const DEVICES: &[Key] = &[
    ("capabilities", Used),
    ("count", Used),
    ("device_ids", Refused("the cluster chooses the machine and its GPUs: use `count`")),
    ("driver", Ignored("agents know the driver of their GPUs")),
    ("options", Ignored("agents know the driver of their GPUs")),
];

const HEALTH_CHECK: &[Key] = &[
    ("disable", Used),
    ("interval", Used),
    ("retries", Used),
    ("start_interval", Used),
    ("start_period", Used),
    ("test", Used),
    ("timeout", Used),
];

const ATTACHMENT: &[Key] = &[
    ("aliases", Used),
    ("driver_opts", ADDRESSES),
    ("gw_priority", ADDRESSES),
    ("interface_name", ADDRESSES),
    ("ipv4_address", ADDRESSES),
    ("ipv6_address", ADDRESSES),
    ("link_local_ips", ADDRESSES),
    ("mac_address", ADDRESSES),
    ("priority", ADDRESSES),
];
const ADDRESSES: Decision =
    Ignored("addresses are assigned by the cluster: use the name of the service");

const PORT: &[Key] = &[
    ("app_protocol", Ignored("connections are forwarded as they are")),
    ("host_ip", Used),
    ("mode", Used),
    ("name", Used),
    ("protocol", Used),
    ("published", Used),
    ("target", Used),
];

const MOUNT: &[Key] = &[
    (
        "bind",
        Decision::Fields(&[
            ("create_host_path", Used),
            (
                "propagation",
                Ignored("later mounts of the machine and of the container do not reach each other"),
            ),
            (
                "recursive",
                Refused(
                    "a writable mount includes the mounts below it, and a read-only one does not: remove it",
                ),
            ),
            ("selinux", Used), // containers have no SELinux type of their own, so files need no other label
        ]),
    ),
    ("consistency", Ignored("files are the same everywhere")),
    ("image", NOT_SUPPORTED),
    // Only the short form gives this key, for a word that has no meaning.
    (
        "option",
        Refused("unknown option: expected ro, rw, nocopy, z, Z, or a propagation such as rslave"),
    ),
    ("read_only", Used),
    ("source", Used),
    ("target", Used),
    ("tmpfs", Decision::Fields(&[("size", Used), ("mode", Used)])),
    ("type", Used),
    ("volume", Decision::Fields(&[("labels", METADATA), ("nocopy", Used), ("subpath", Used)])),
];

const DEPLOY: &[Key] = &[
    ("endpoint_mode", Ignored("each service has one address")),
    ("labels", Used),
    ("mode", Used),
    (
        "placement",
        Decision::Fields(&[
            ("constraints", Used),
            ("max_replicas_per_node", Used),
            ("preferences", Each(&Decision::Fields(&[("spread", Used)]))),
        ]),
    ),
    ("replicas", Used),
    (
        "resources",
        Decision::Fields(&[
            ("limits", Decision::Fields(&[("cpus", Used), ("memory", Used), ("pids", PIDS)])),
            (
                "reservations",
                Decision::Fields(&[
                    ("cpus", Used),
                    ("memory", Used),
                    ("devices", Each(&Decision::Fields(DEVICES))),
                    ("generic_resources", Refused("select machines by `placement.constraints`")),
                ]),
            ),
        ]),
    ),
    (
        "restart_policy",
        Decision::Fields(&[
            ("condition", Used),
            ("delay", Used),
            ("max_attempts", Used),
            ("window", Ignored("failed instances are started again, with growing delays")),
        ]),
    ),
    ("rollback_config", Ignored("`tepui services rollback` works as an update")),
    (
        "update_config",
        Decision::Fields(&[
            ("delay", Ignored("an update goes on when the new instances are ready")),
            (
                "failure_action",
                Ignored("a failing update stops: `tepui services rollback` undoes it"),
            ),
            (
                "max_failure_ratio",
                Ignored("a failing update stops: `tepui services rollback` undoes it"),
            ),
            ("monitor", Ignored("an update goes on when the new instances are ready")),
            ("order", Used),
            ("parallelism", Used),
        ]),
    ),
];

const NETWORK: &[Key] = &[
    ("attachable", Used), // all services can connect
    ("driver", Used),
    ("driver_opts", Used),
    ("enable_ipv4", ADDRESSES),
    ("enable_ipv6", ADDRESSES),
    ("external", OTHER_PROJECTS),
    (
        "internal",
        Refused(
            "networks do not isolate services here, so all tasks of the cluster can reach them: remove `internal`, \
             and protect the services with passwords",
        ),
    ),
    ("ipam", ADDRESSES),
    ("labels", METADATA),
    ("name", OTHER_PROJECTS),
];

const VOLUME: &[Key] = &[
    ("driver", Used),
    ("driver_opts", Used),
    ("external", Used),
    ("labels", METADATA),
    ("name", Used),
];

const SECRET: &[Key] = &[
    ("driver", DRIVER),
    ("driver_opts", DRIVER),
    ("environment", Used),
    ("external", Used),
    ("file", Used),
    ("labels", METADATA),
    ("name", Used),
    ("template_driver", DRIVER),
];

const CONFIG: &[Key] = &[
    ("content", Used),
    ("environment", Used),
    ("external", Used),
    ("file", Used),
    ("labels", METADATA),
    ("name", Used),
    ("template_driver", DRIVER),
];
