//! The two apps of a deployed program, in the JSON of `tepui services`. Pure.
//!
//! `/NAME/store` runs the replicas of the store, and no code of the program. `/NAME/hosts` runs its executable, and is
//! the only app if the data is in PostgreSQL. An update starts from the deployed definition, so it keeps all settings
//! that it does not name.

use std::collections::BTreeMap;

use api::programs::{DATABASE_LABEL, KEY_VARIABLE, REPLICAS_LABEL, key_secret};
pub use api::programs::{HOSTS, HTTP_PORT, LABEL};
use entities::ReplicaOptions;
use serde_json::{Value, json};
use types::{Constraint, format_bytes};

use crate::member::{Protection, Settings};

/// Last part of the id of the app that runs the replicas.
pub const STORE: &str = "store";
/// Group with a record for each program that was removed without its data.
pub const REMOVED: &str = "/tepui-removed";
/// Directory of a replica's volume, relative to its sandbox.
pub const DATA: &str = "data";

/// Label of the store with the size in its [`StoreShape`]. Volumes keep their labels after the app is removed.
const SIZE_LABEL: &str = "tepui.actors.store-size";
/// Label of a store that was created for a backup. While it is blank, `deploy` does not let it begin without entities.
pub const RESTORE_LABEL: &str = "tepui.actors.restore";
/// Label for which instances get `TEPUI_PEERS`.
const PEERS_LABEL: &str = "tepui.peers";
/// Label of a port on which all machines listen.
const PUBLISH_LABEL: &str = "tepui.publish";
/// Entry of the program's key among the secrets of an app.
const KEY_ENTRY: &str = "tepui.key";
/// Variables that hosts get from the cluster.
const RESERVED: [&str; 5] = [Settings::VARIABLE, KEY_VARIABLE, "TEPUI_PEERS", "PORT0", "PORT1"];
/// Number of hosts of a new program, and of one that was scaled to 0.
const DEFAULT_HOSTS: u32 = 3;
/// Maximum length of a program's name in bytes.
const NAME_MAX: usize = 100;
/// Keeps hosts on at least two machines. A higher number would block replacements while one of three machines is away.
const SPREAD: [&str; 3] = ["hostname", "GROUP_BY", "2"];
/// Fields of the constraints that follow from an executable.
#[doc(hidden)]
pub const PLATFORM: [&str; 3] = ["@arch", "@glibc", "@uploads"];
/// Minimum memory of a replica in MiB, for the process itself.
const REPLICA_MEM_MIN: u64 = 128;
/// Minimum size of a replica's volume in MiB. The log is only compacted when it has some length.
const VOLUME_MIN: u64 = 64;
const MIB: u64 = 1 << 20;

/// The reason why a program cannot be deployed with these options.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Invalid {
    /// The name cannot be that of a group of apps.
    #[error(
        "invalid name of a program {0:?}: expected up to {NAME_MAX} letters and digits, with `-`, `_` or `.` between them"
    )]
    Name(String),
    /// The cluster sets this variable.
    #[error("the cluster sets the variable {0} of each host: choose another name")]
    ReservedVariable(String),
    /// The number of replicas is even, or too large.
    #[error("--replicas={0}: expected 1, 3 or 5, because more than half of the replicas must run")]
    Replicas(u32),
    /// The size of the store is outside of its limits.
    #[error(
        "--store-size={}: expected {} to {}",
        format_bytes(*.0), format_bytes(ReplicaOptions::SIZE_MIN), format_bytes(ReplicaOptions::SIZE_MAX)
    )]
    Size(u64),
    /// The store exists with this number of replicas.
    #[error("the store has --replicas={0}, which cannot change")]
    OtherReplicas(u32),
    /// The store exists with this size in bytes, which is larger than the requested one.
    #[error("the store has --store-size={}, and cannot get smaller", format_bytes(*.0))]
    Smaller(u64),
}

/// Returns the id of the group with the apps of a program: `/my-bank` for `my_bank`.
///
/// # Errors
/// Fails if the name is invalid.
pub fn group(name: &str) -> Result<String, Invalid> {
    let id = name.to_ascii_lowercase().replace('_', "-");
    let is_word = |word: &str| {
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || c == '-';
        !word.is_empty() && word.trim_matches('-') == word && word.chars().all(is_allowed)
    };
    match id.len() <= NAME_MAX && id.split('.').all(is_word) {
        true => Ok(format!("/{id}")),
        false => Err(Invalid::Name(name.to_owned())),
    }
}

/// The number of replicas of a store, and its size.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct StoreShape {
    /// Number of replicas.
    pub replicas: u32,
    /// Limit on the stored data, in bytes.
    pub size: u64,
}

impl StoreShape {
    /// Reads the labels of a store. `None`: they belong to another app.
    pub fn of_labels(labels: &BTreeMap<String, String>) -> Option<StoreShape> {
        Some(StoreShape {
            replicas: labels.get(REPLICAS_LABEL)?.parse().ok()?,
            size: labels.get(SIZE_LABEL)?.parse().ok()?,
        })
    }

    /// Returns the shape with the options of a user. `before`: that of the existing store.
    ///
    /// # Errors
    /// Fails if a value is invalid, or the existing store cannot change in this way.
    pub fn new(
        before: Option<StoreShape>,
        replicas: Option<u32>,
        size: Option<u64>,
    ) -> Result<StoreShape, Invalid> {
        let replicas = replicas.or(before.map(|it| it.replicas)).unwrap_or(3);
        let size = size.or(before.map(|it| it.size)).unwrap_or(ReplicaOptions::SIZE);
        if ![1, 3, 5].contains(&replicas) {
            return Err(Invalid::Replicas(replicas));
        }
        if !(ReplicaOptions::SIZE_MIN..=ReplicaOptions::SIZE_MAX).contains(&size) {
            return Err(Invalid::Size(size));
        }
        match before {
            Some(it) if it.replicas != replicas => Err(Invalid::OtherReplicas(it.replicas)),
            Some(it) if it.size > size => Err(Invalid::Smaller(it.size)),
            Some(_) | None => Ok(StoreShape { replicas, size }),
        }
    }
}

/// An executable that the masters have.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Build {
    /// URI of its upload.
    pub uri: String,
    /// Constraints on the agents that can run it.
    pub constraints: Vec<Constraint>,
}

/// Time that a new host gets for checking each MiB of its store, which has up to 5,000 entities.
const CHECK_SECONDS_PER_MIB: u64 = 2;

/// Options of hosts. `None` and empty lists keep the deployed value, or select the default.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct HostOptions {
    /// Number of hosts.
    pub hosts: Option<u32>,
    /// CPUs of each host.
    pub cpus: Option<f64>,
    /// Memory of each host in MiB.
    pub mem_mib: Option<f64>,
    /// Port on which all machines listen for HTTP, such as `8000` or `127.0.0.1:8000`.
    pub publish: Option<String>,
    /// Variables to add or change.
    pub env: BTreeMap<String, String>,
    /// Secrets to add or change: a variable or a path with a `/`, and the name of the secret.
    pub secrets: Vec<(String, String)>,
    /// Constraints on agents. They replace the deployed ones.
    pub constraints: Vec<Constraint>,
    /// True if hosts start without checking the stored entities. Applies to this version only.
    pub force: bool,
    /// See [`Settings::needs_data`].
    pub needs_data: bool,
    /// True if the program may start tasks.
    pub tasks: Option<bool>,
    /// True if hosts are urgent. Tasks of the program may then be urgent in a role that restricts this.
    pub urgent: Option<bool>,
    /// True if each host stops before its replacement starts, so that an upgrade needs no further room.
    pub stop_first: Option<bool>,
    /// True if the deployed options are dropped. The published port stays, because clients depend on it.
    pub reset: bool,
    /// Size limit of the store in bytes. The first host of a version reads all of it, so it gets time for that.
    pub store_size: u64,
}

/// The properties that both apps of a program share.
#[derive(Debug, Clone)]
pub struct Deployment {
    name: String,
    group: String,
    user: String,
    protection: Protection,
    /// `None`: the program has replicas.
    database: Option<String>,
}

impl Deployment {
    /// Describes a program whose tasks run as `user`.
    ///
    /// # Errors
    /// Fails if the name is invalid.
    pub fn new(name: &str, user: &str, protection: Protection) -> Result<Deployment, Invalid> {
        Ok(Deployment {
            name: name.to_owned(),
            group: group(name)?,
            user: user.to_owned(),
            protection,
            database: None,
        })
    }

    /// Gives the hosts the URL of a PostgreSQL database, without a password. `None`: they use the replicas of the
    /// store.
    #[must_use]
    pub fn with_database(self, database: Option<String>) -> Deployment {
        Deployment { database, ..self }
    }

    /// Returns the app of the store. `before`: its deployed definition. `constraints` replace the deployed ones, if
    /// there are any.
    pub fn store(
        &self,
        before: Option<Value>,
        shape: StoreShape,
        constraints: &[Constraint],
    ) -> Value {
        let StoreShape { replicas, size } = shape;
        let mut app = before.unwrap_or_else(|| {
            json!({
                "cpus": 0.1,
                // Replicas find no services by name, so they need no namespaces.
                "labels": {"tepui.machine-hosts": ""},
                "container": {"type": "MESOS", "volumes": [{"containerPath": DATA, "persistent": {}}]},
                "portDefinitions": [{"name": "node"}, {"name": "http"}],
                // No health check: a replica that waits for the others must not be killed.
                "readinessChecks": [{"portName": "http", "path": "/ready", "intervalSeconds": 0.5, "timeoutSeconds": 5}],
                "taskKillGracePeriodSeconds": 30,
                "maxLaunchDelaySeconds": 10,
                // One replica at a time.
                "upgradeStrategy": {"minimumHealthCapacity": 1, "maximumOverCapacity": 0},
            })
        });
        self.identify(&mut app, STORE, &HostOptions::default());
        let size_text = format_bytes(size);
        app["cmd"] = json!(format!(
            "exec \"$TEPUI\" actors store --replicas={replicas} --size={size_text} --log-level=info"
        ));
        app["instances"] = json!(replicas);
        app["labels"][REPLICAS_LABEL] = json!(replicas.to_string());
        app["labels"][SIZE_LABEL] = json!(size.to_string());
        raise(&mut app["mem"], (3 * size).div_ceil(MIB).max(REPLICA_MEM_MIN));
        if let Some(persistent) = app.pointer_mut("/container/volumes/0/persistent") {
            raise(&mut persistent["size"], (5 * size).div_ceil(MIB).max(VOLUME_MIN));
        }
        // Agents without uploads have a version without `tepui actors store`.
        let own = vec![json!(["hostname", "UNIQUE"]), words(&Constraint::supports_uploads())];
        let is_own = |constraint: &Value| own.contains(constraint);
        app["constraints"] = json!([chosen(&app, constraints, is_own), own.clone()].concat());
        app
    }

    /// Returns the app of the hosts. `before`: its deployed definition.
    ///
    /// # Errors
    /// Fails if a variable is reserved.
    pub fn hosts(
        &self,
        before: Option<Value>,
        build: &Build,
        options: &HostOptions,
    ) -> Result<Value, Invalid> {
        let places = options.secrets.iter().map(|(place, _)| place);
        let mut names = options.env.keys().chain(places);
        if let Some(name) = names.find(|name| RESERVED.contains(&name.as_str())) {
            return Err(Invalid::ReservedVariable(name.clone()));
        }
        let deployed_port = before.as_ref().and_then(|app| {
            let published = &app["portDefinitions"][HTTP_PORT]["labels"][PUBLISH_LABEL];
            published.as_str().map(str::to_owned)
        });
        let mut app = before.filter(|_| !options.reset).unwrap_or_else(|| {
            json!({
                "instances": DEFAULT_HOSTS,
                "cpus": 0.25,
                "mem": 256,
                "portDefinitions": [{"name": "node"}, {"name": "http"}],
                // Ten failures take a minute if the host is blocked.
                "healthChecks": [{
                    "protocol": "HTTP", "path": "/health", "portIndex": HTTP_PORT, "delaySeconds": 0,
                    "intervalSeconds": 0.5, "timeoutSeconds": 5, "gracePeriodSeconds": 120, "maxConsecutiveFailures": 10,
                }],
                // Handlers get as much stack as `main`.
                "env": {"RUST_MIN_STACK": "8388608"},
                "taskKillGracePeriodSeconds": 60,
                "maxLaunchDelaySeconds": 10,
                // The scheduler then adds one host at a time.
                "upgradeStrategy": {"minimumHealthCapacity": 1, "maximumOverCapacity": 0},
            })
        });
        self.identify(&mut app, HOSTS, options);
        if let Some(grace) = app.pointer_mut("/healthChecks/0/gracePeriodSeconds") {
            raise(grace, options.store_size.div_ceil(MIB) * CHECK_SECONDS_PER_MIB);
        }
        if app["instances"] == 0 {
            app["instances"] = json!(DEFAULT_HOSTS); // only a running host shows that the version works
        }
        app["cmd"] = json!(format!("exec ./{}", self.name));
        let mut fetch = items(&app["fetch"]);
        fetch.retain(|file| file["destPath"] != self.name.as_str());
        fetch.push(
            json!({"uri": build.uri, "destPath": self.name, "executable": true, "extract": false}),
        );
        app["fetch"] = json!(fetch);
        let numbers = [
            ("instances", json!(options.hosts)),
            ("cpus", json!(options.cpus)),
            ("mem", json!(options.mem_mib)),
        ];
        for (field, value) in numbers.into_iter().filter(|(_, value)| !value.is_null()) {
            app[field] = value;
        }
        order_replacements(&mut app, options);
        if let Some(urgent) = options.urgent {
            app["urgent"] = json!(urgent);
        }
        if let Some(published) = options.publish.clone().or(deployed_port)
            && let Some(port) = app["portDefinitions"].get_mut(HTTP_PORT)
        {
            port["labels"][PUBLISH_LABEL] = json!(published);
        }
        for (name, value) in &options.env {
            app["env"][name] = json!(value);
        }
        for (place, name) in &options.secrets {
            add_secret(&mut app, place, name);
        }
        let is_own =
            |it: &Value| *it == json!(SPREAD) || PLATFORM.iter().any(|field| it[0] == *field);
        let mut constraints = chosen(&app, &options.constraints, is_own);
        constraints.extend(build.constraints.iter().map(words));
        constraints.push(words(&Constraint::supports_uploads()));
        app["constraints"] = json!(constraints);
        Ok(app)
    }

    /// Sets the fields by which the tasks of an app belong to this program.
    fn identify(&self, app: &mut Value, part: &str, options: &HostOptions) {
        let mut settings = Settings::new(self.name.as_str(), self.protection);
        (settings.force, settings.needs_data) = (options.force, options.needs_data);
        let deployed = app["env"][Settings::VARIABLE].as_str().and_then(Settings::from_variable);
        settings.tasks = options.tasks.or(deployed.map(|it| it.tasks)).unwrap_or(false);
        settings.database.clone_from(&self.database);
        if self.database.is_some() {
            app["labels"][DATABASE_LABEL] = json!("");
        }
        app["id"] = json!(format!("{}/{part}", self.group));
        app["user"] = json!(self.user);
        app["labels"][LABEL] = json!(self.name);
        app["labels"][PEERS_LABEL] = json!("");
        app["secrets"][KEY_ENTRY] = json!({"source": key_secret(&self.name)});
        app["env"][KEY_VARIABLE] = json!({"secret": KEY_ENTRY});
        app["env"][Settings::VARIABLE] = json!(settings.to_variable());
    }
}

/// Makes [hosts](Deployment::hosts) run on at least two machines. Only for clusters in which two can run them.
pub fn spread(hosts: &mut Value) {
    if let Some(constraints) = hosts["constraints"].as_array_mut() {
        constraints.push(json!(SPREAD));
    }
}

/// Sets the share of hosts that stay ready in an upgrade: all, or all but one. That share depends on their number.
fn order_replacements(hosts: &mut Value, options: &HostOptions) {
    let count = hosts["instances"].as_f64().unwrap_or(1.0).max(1.0);
    let strategy = &mut hosts["upgradeStrategy"];
    let stops_first = strategy["minimumHealthCapacity"].as_f64().is_some_and(|it| it < 1.0);
    let ready =
        match options.stop_first.or((stops_first && options.hosts.is_some()).then_some(true)) {
            Some(true) => (count - 1.0) / count,
            Some(false) => 1.0,
            None => return,
        };
    *strategy = json!({"minimumHealthCapacity": ready, "maximumOverCapacity": 0});
}

fn items(list: &Value) -> Vec<Value> {
    list.as_array().cloned().unwrap_or_default()
}

/// Raises an amount to at least `least`.
fn raise(amount: &mut Value, least: u64) {
    if amount.as_f64().is_none_or(|amount| amount < least as f64) {
        *amount = json!(least);
    }
}

fn words(constraint: &Constraint) -> Value {
    constraint.to_string().splitn(3, ':').collect()
}

/// Returns the constraints of the user: the `given` ones, or else those of the app that this module has not added.
fn chosen(app: &Value, given: &[Constraint], is_own: impl Fn(&Value) -> bool) -> Vec<Value> {
    let mut deployed = items(&app["constraints"]);
    deployed.retain(|constraint| !is_own(constraint));
    match given {
        [] => deployed,
        given => given.iter().map(words).collect(),
    }
}

/// Gives an app a secret in a variable, or in a file if `place` has a `/`.
fn add_secret(app: &mut Value, place: &str, name: &str) {
    app["secrets"][name] = json!({"source": name});
    if !place.contains('/') {
        app["env"][place] = json!({"secret": name});
        return;
    }
    let mut volumes = items(&app["container"]["volumes"]);
    volumes.retain(|volume| volume["containerPath"] != place);
    volumes.push(json!({"containerPath": place, "mode": "RO", "secret": name}));
    app["container"]["type"] = json!("MESOS");
    app["container"]["volumes"] = json!(volumes);
}
