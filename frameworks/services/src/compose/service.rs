//! Converts a service to an app.

use std::collections::BTreeMap;
use std::path::Path;

use api::services::TARGET;
use serde_json::{Value, json};
use small_code::{Collect as _, SortedSet};

use super::converting::{Awaited, Converter, awaited_state};
use super::findings::ignored;
use super::resources::set_resources;
use super::values::{Fields, flag, mebibytes, seconds, text, text_of, texts, whole};
use super::{PROJECT, SERVICE, VOLUMES, health, placement, ports};
use crate::app::publishing::{name_error, port, words};
use crate::app::{
    App, BRIDGED, Completes, Disabled, Flaw, HOST, NAMES, Network, ONCE, PORTS, PUBLISH, RESTARTS,
    UNLESS_LOST,
};
use crate::app::{PortMapping, StartCondition, UnreachableStrategy};
use crate::path::PathId;

/// A service, and where it is in the file.
#[derive(Debug, Clone, Copy)]
pub(super) struct Service<'a> {
    pub(super) name: &'a str,
    pub(super) fields: &'a Fields,
}

impl<'a> Service<'a> {
    /// Returns the value of a key. `None`: it is missing or null.
    pub(super) fn get(&self, key: &str) -> Option<&'a Value> {
        self.inner(&[key])
    }

    /// Returns the value of a key inside of others.
    pub(super) fn inner(&self, keys: &[&str]) -> Option<&'a Value> {
        let (first, rest) = keys.split_first()?;
        let first = self.fields.get(*first)?;
        let found = rest.iter().try_fold(first, |value, key| value.get(*key))?;
        (!found.is_null()).then_some(found)
    }

    /// Returns the path of a key.
    pub(super) fn at(&self, key: &str) -> String {
        format!("/services/{}/{key}", self.name)
    }

    /// Reads the value of a key, unless it is missing.
    pub(super) fn read<T>(
        &self,
        keys: &[&str],
        read: impl Fn(&Value, &str) -> Result<T, Flaw>,
    ) -> Result<Option<T>, Flaw> {
        let value = self.inner(keys);
        value.map(|value| read(value, &self.at(&keys.join("/")))).transpose()
    }

    fn texts(&self, key: &str) -> Result<Vec<String>, Flaw> {
        Ok(self.read(&[key], texts)?.unwrap_or_default())
    }
}

impl Converter<'_> {
    /// Returns the app of a service.
    ///
    /// # Errors
    /// Returns the first value that is invalid or not supported.
    pub(super) fn app(&mut self, name: &str, fields: &Fields) -> Result<App, Flaw> {
        let service = Service { name, fields };
        let awaited = self.awaited.get(name).copied();
        let instances = service.read(&["deploy", "replicas"], whole)?;
        let instances = instances.or(service.read(&["scale"], whole)?).unwrap_or(1);
        let mut env =
            self.project.environment(name, fields, self.files, &mut self.findings.warnings)?;
        for (name, value) in &env {
            self.findings.check_template(&service.at(&format!("environment/{name}")), value);
        }
        let hostname = service.get("hostname").and_then(text_of).unwrap_or_default();
        self.findings.check_template(&service.at("hostname"), &hostname);
        let own_network = self.has_own_network(service)?;
        let published = self.published(service, own_network)?;
        let mounts = self.mounts(service)?;
        let health = service.get("healthcheck").and_then(Value::as_object);
        let health_at = service.at("healthcheck");
        let is_unchecked = health::is_disabled(health, &health_at)?;
        let mut check = health::check(health, awaited == Some(Awaited::Healthy), &health_at)?;
        env.extend(check.iter_mut().flat_map(|check| check.variables.drain(..)));
        let (completes, once) = self.endings(service, awaited)?;
        let delay = service.read(&["deploy", "restart_policy", "delay"], seconds)?;
        let keeps_data = mounts.app.keeps_data();
        let has_fixed_port = published.iter().any(|port| port.host_port != Some(0));
        let start_conditions = self.start_conditions(service)?;
        let mut app = App {
            id: self.id_of(service, name)?,
            instances,
            health_checks: check.into_iter().map(|check| check.check).collect(),
            dependencies: start_conditions.keys().cloned().collect(),
            start_conditions,
            tty: self.has_terminal(service)?,
            constraints: placement::constraints(
                service.inner(&["deploy", "placement"]).unwrap_or(&Value::Null),
                &service.at("deploy/placement"),
                &mut self.findings,
            )?,
            networks: Network::only(if own_network { BRIDGED } else { HOST }),
            // As in Docker, `[""]` is no program, and only clears the entrypoint of the image.
            entrypoint: service
                .read(&["entrypoint"], texts)?
                .map(|it| if it == [""] { Vec::new() } else { it }),
            args: Some(service.texts("command")?).filter(|words| !words.is_empty()),
            task_kill_grace_period_seconds: service.read(&["stop_grace_period"], seconds)?,
            backoff_seconds: delay.unwrap_or(mounts.app.backoff_seconds),
            completes,
            ..mounts.app
        };
        app.set_variables(env);
        app.container_mut().port_mappings = published;
        if app.health_checks.is_empty() && !is_unchecked {
            app.check_published_port();
        }
        set_resources(&mut app, service)?;
        let order = service.inner(&["deploy", "update_config", "order"]);
        if (keeps_data || has_fixed_port) && order.is_some_and(|it| it == "start-first") {
            let at = service.at("deploy/update_config/order");
            let text = "an instance with a volume or a port of its machine ends before its successor starts";
            self.findings.warnings.push(ignored(&at, text));
        }
        if mounts.writes_directory && self.target.is_local {
            // While its agent cannot be reached, an instance may still write.
            app.unreachable_strategy = UnreachableStrategy::Disabled(Disabled::Disabled);
        }
        if !keeps_data {
            let config = service.inner(&["deploy", "update_config"]).and_then(Value::as_object);
            let at = service.at("deploy/update_config");
            let update = config.map(|config| placement::update(config, instances, &at));
            let one_by_one = || {
                let one = json!({"parallelism": 1});
                placement::update(one.as_object()?, instances, &at).ok().flatten()
            };
            let update = update.transpose()?.flatten();
            let update = match mounts.writes_directory {
                true => update.or_else(one_by_one),
                false => update,
            };
            let update = if has_fixed_port { one_by_one() } else { update };
            app.upgrade_strategy = update.unwrap_or_default();
        }
        app.labels = self.labels(service, own_network)?;
        app.labels.extend(restarts(service)?.map(|count| (RESTARTS.to_owned(), count.to_string())));
        app.labels.extend(once.map(|value| (ONCE.to_owned(), value.to_owned())));
        if awaited == Some(Awaited::Healthy) && app.completes == Some(Completes::May) {
            app.labels.insert(super::AWAITED_HEALTHY.to_owned(), "true".to_owned());
        }
        if !mounts.names.is_empty() {
            let names = json!(mounts.names).to_string();
            app.labels.insert(VOLUMES.to_owned(), names);
        }
        let (image, pulls) = self.image(service)?;
        let options = self.parameters(service)?.into_iter();
        let options = options.chain(mounts.parameters);
        let options = options.map(|(name, value)| (name.to_owned(), value));
        app.set_image(image, pulls, options.collect());
        Ok(app)
    }

    /// Returns the id of the app of the service `name`. `from`: the service that needs it.
    fn id_of(&self, from: Service<'_>, name: &str) -> Result<PathId, Flaw> {
        let id = PathId::parse(&self.project.app_of(name), &PathId::root());
        id.map_err(|error| Flaw::new(format!("/services/{}", from.name), error))
    }

    /// Returns the image of a service, and whether it is pulled even if the agent has it.
    fn image(&mut self, service: Service<'_>) -> Result<(String, bool), Flaw> {
        service.read(&["image"], text)?;
        let Some(image) = self.project.image_of(service.name) else {
            let text = "is missing: expected the name of an image, or a `build`";
            return Err(Flaw::new(service.at("image"), text));
        };
        let mut warn = |key: &str, text: &str| {
            let at = service.at(key);
            self.findings.warnings.push(ignored(&at, text));
        };
        let policy = service.read(&["pull_policy"], text)?.unwrap_or_default();
        match policy.as_str() {
            "" | "missing" | "if_not_present" | "always" => {}
            "never" | "build" if service.get("build").is_some() => {}
            "never" => self.findings.warnings.push(Flaw::new(
                service.at("pull_policy"),
                "acts as `missing`: agents pull images that they do not have",
            )),
            "build" => warn("pull_policy", "the service has no `build`"),
            _ => warn("pull_policy", "set always, to pull the image at each start"),
        }
        Ok((image, policy == "always"))
    }

    /// Returns the labels of an app, with the names and ports by which others reach it.
    fn labels(
        &mut self,
        service: Service<'_>,
        own_network: bool,
    ) -> Result<BTreeMap<String, String>, Flaw> {
        let mut labels = self.project.labels_of_files(
            service.name,
            service.fields,
            self.files,
            &mut self.findings.warnings,
        )?;
        for keys in [&["annotations"][..], &["deploy", "labels"], &["labels"]] {
            let own = service.inner(keys).and_then(Value::as_object);
            let own = own.into_iter().flatten();
            labels.extend(
                own.map(|(name, value)| (name.clone(), text_of(value).unwrap_or_default())),
            );
        }
        labels.insert(PROJECT.to_owned(), self.project.name.clone());
        labels.insert(SERVICE.to_owned(), service.name.to_owned());
        let own_names: Vec<String> = words(labels.get(NAMES)).map(str::to_owned).collect();
        if let Some(error) = own_names.iter().find_map(|name| name_error(name)) {
            return Err(Flaw::new(service.at(&format!("labels/{NAMES}")), error));
        }
        if !own_network {
            return Ok(labels);
        }
        let mut names = self.names(service)?;
        names.extend(own_names);
        let all = [&names[..], &[service.name.to_owned()]].concat();
        if let Some((name, why)) = all.iter().find_map(|name| Some((name, name_error(name)?))) {
            let text = format!("other services do not find {name}: {why}");
            self.findings.warnings.push(Flaw::new(service.at("networks"), text));
        }
        names.retain(|name| name_error(name).is_none());
        let mut exposed = SortedSet::new();
        for text in words(labels.get(PORTS)) {
            let wrong = || {
                let at = service.at(&format!("labels/{PORTS}"));
                Flaw::new(at, "expected ports such as 80,443")
            };
            exposed.insert(port(text).ok_or_else(wrong)?);
        }
        for port in service.texts("expose")? {
            let (ports, protocol) = port.split_once('/').unwrap_or((&port, "tcp"));
            let wrong =
                || Flaw::new(service.at("expose"), "expected a port such as 3000 or 8080-8085");
            let range = ports::range(ports).ok_or_else(wrong)?;
            if protocol != "udp" {
                exposed.extend(range);
            }
        }
        let own = service.get("ports").and_then(Value::as_array);
        let own = own.into_iter().flatten().filter(|port| port["protocol"] != "udp");
        exposed.extend(own.filter_map(|port| Some(port["target"].as_u64()? as u16)));
        exposed.extend(all.iter().flat_map(|name| self.mentions.ports(name)));
        exposed.extend(service.read(&["image"], text)?.and_then(|it| ports::usual(&it)));
        let exposed: Vec<String> = exposed.iter().map(ToString::to_string).collect();
        labels.insert(NAMES.to_owned(), names.join(","));
        if !exposed.is_empty() {
            labels.insert(PORTS.to_owned(), exposed.join(","));
        }
        Ok(labels)
    }

    /// Returns the names of a service besides its id.
    fn names(&mut self, service: Service<'_>) -> Result<Vec<String>, Flaw> {
        service.read(&["container_name"], text)?;
        let written = service.read(&["hostname"], text)?;
        service.texts("links")?;
        let networks = service.get("networks").and_then(Value::as_object);
        for (name, network) in networks.into_iter().flatten() {
            texts(&network["aliases"], &service.at(&format!("networks/{name}/aliases")))?;
        }
        let (given, hostname) = self.names.of_service(service.name);
        let hostname = hostname.filter(|name| name_error(name).is_none());
        let mut names = given.chain(hostname).cloned().collect::<SortedSet<_>>();
        let is_taken = |it: &String| {
            name_error(it).is_none() && !names.iter().any(|name| name.eq_ignore_ascii_case(it))
        };
        if let Some(name) = written.filter(is_taken) {
            let text = format!(
                "another service has the name {name} too, and gets the connections of others"
            );
            self.findings.warnings.push(Flaw::new(service.at("hostname"), text));
        }
        names.remove(&self.ids[service.name]);
        Ok(names.into_iter().collect())
    }

    fn start_conditions(
        &self,
        service: Service<'_>,
    ) -> Result<BTreeMap<PathId, StartCondition>, Flaw> {
        let needs = service.get("depends_on").and_then(Value::as_object);
        let condition = |(name, how): (&String, &Value)| {
            let missing = || {
                let text = format!("there is no service {name}");
                Flaw::new(service.at("depends_on"), text)
            };
            self.ids.get(name).ok_or_else(missing)?;
            // An invalid condition has been reported before.
            let state = awaited_state(how).unwrap_or(Awaited::Started);
            let optional = how.get("required") == Some(&Value::Bool(false));
            Ok((self.id_of(service, name)?, StartCondition { state, optional }))
        };
        needs.into_iter().flatten().map(condition).collect()
    }

    /// Returns whether a service has a terminal, whose input stays open.
    fn has_terminal(&mut self, service: Service<'_>) -> Result<bool, Flaw> {
        let has_terminal = service.read(&["tty"], flag)?.unwrap_or_default();
        if service.read(&["stdin_open"], flag)?.unwrap_or_default() && !has_terminal {
            let text = "standard input stays open only with `tty: true`";
            self.findings.warnings.push(ignored(&service.at("stdin_open"), text));
        }
        Ok(has_terminal)
    }

    /// Returns whether a service has a network of its own, as by default.
    fn has_own_network(&self, service: Service<'_>) -> Result<bool, Flaw> {
        let mode = service.read(&["network_mode"], text)?.unwrap_or_default();
        let error = match mode.as_str() {
            "" | "bridge" | "default" => return Ok(true),
            "host" if service.get("ports").is_none() => return Ok(false),
            "host" => "with the network of the machine, `ports` are not published: remove them",
            "none" => {
                "a service without a network is not supported: remove it, and block its connections in the firewall"
            }
            _ => "services do not share their networks: connect to the name of the other service",
        };
        Err(Flaw::new(service.at("network_mode"), error))
    }

    /// Returns the port mappings of a service.
    fn published(
        &mut self,
        service: Service<'_>,
        own_network: bool,
    ) -> Result<Vec<PortMapping>, Flaw> {
        let ports = service.get("ports").and_then(Value::as_array);
        let mut mappings = Vec::new();
        for (place, port) in ports.into_iter().flatten().enumerate().filter(|_| own_network) {
            let at = service.at(&format!("ports({place})"));
            let field =
                |name: &str| port.get(name).and_then(text_of).filter(|text| !text.is_empty());
            let published = field("published").map(|text| {
                let first = text.split('-').next().unwrap_or_default().to_owned();
                if first != text {
                    let text = format!("{first} is published, not another port of the range");
                    self.findings.warnings.push(Flaw::new(&at, text));
                }
                first
            });
            let protocol = field("protocol").unwrap_or_default();
            if !["tcp", "udp"].contains(&protocol.as_str()) {
                return Err(Flaw::new(at, "only tcp and udp are supported"));
            }
            let ip = field("host_ip").filter(|ip| !["0.0.0.0", "::"].contains(&ip.as_str()));
            let mode = field("mode").unwrap_or_default();
            let is_everywhere = mode != "host";
            let number = |text: &str| {
                let number = text.parse::<u16>();
                number.map_err(|_| Flaw::new(&at, "expected a port such as 8000"))
            };
            let target = field("target").unwrap_or_default();
            let labels = match (&published, ip) {
                (Some(_), Some(ip)) if is_everywhere && ip != "127.0.0.1" => {
                    let text = "all machines listen on published ports: remove the address, use 127.0.0.1, or set \
                                `mode: host`";
                    return Err(Flaw::new(at, text));
                }
                (Some(published), ip) if is_everywhere => {
                    let ip = ip.map(|ip| format!("{ip}:")).unwrap_or_default();
                    vec![(PUBLISH, format!("{ip}{published}")), (TARGET, target.clone())]
                }
                (_, ip) => ip.map(|ip| (crate::app::HOST_IP, ip)).into_iter().collect(),
            };
            let labels = labels.into_iter();
            let fixed = published.filter(|_| !is_everywhere);
            mappings.push(PortMapping {
                container_port: number(&target)?,
                host_port: Some(fixed.as_deref().map_or(Ok(0), number)?),
                service_port: 0,
                protocol,
                name: field("name"),
                labels: labels.map(|(name, it)| (name.to_owned(), it)).collect_map(),
            });
        }
        Ok(mappings)
    }

    /// Returns whether exit code 0 completes an instance, and the value of the label [`ONCE`].
    fn endings(
        &mut self,
        service: Service<'_>,
        awaited: Option<Awaited>,
    ) -> Result<(Option<Completes>, Option<&'static str>), Flaw> {
        let mode = service.read(&["deploy", "mode"], text)?;
        let is_job = match mode.as_deref() {
            Some("replicated") | None => false,
            Some("replicated-job") => true,
            Some(_) => {
                let text = "set `replicas`, and `placement.max_replicas_per_node: 1`";
                return Err(Flaw::new(service.at("deploy/mode"), text));
            }
        };
        let condition = service.read(&["deploy", "restart_policy", "condition"], text)?;
        let restart = service.read(&["restart"], text)?;
        let is_restarted = match (condition.as_deref(), restart.as_deref()) {
            (Some("any"), _) | (None, Some("always" | "unless-stopped")) => true,
            (Some("none" | "on-failure"), _) | (None, None | Some("no" | "false" | "")) => false,
            (None, Some(text)) if text.split(':').next() == Some("on-failure") => false,
            (Some(_), _) => {
                let text = "expected none, on-failure or any";
                return Err(Flaw::new(service.at("deploy/restart_policy/condition"), text));
            }
            (None, Some(_)) => {
                let text = "expected \"no\", always, on-failure or unless-stopped";
                return Err(Flaw::new(service.at("restart"), text));
            }
        };
        let must = is_job || awaited == Some(Awaited::Complete);
        let completes = match must {
            true => Some(Completes::Must),
            false => (!is_restarted).then_some(Completes::May),
        };
        let once = match condition.or(restart).as_deref() {
            Some("none" | "no" | "false") => Some("true"),
            None | Some("") => Some(UNLESS_LOST),
            Some(_) => None,
        };
        Ok((completes, once))
    }

    /// Returns the options of `docker run` for a service.
    fn parameters(&mut self, service: Service<'_>) -> Result<Vec<(&'static str, String)>, Flaw> {
        let mut all = Vec::new();
        for (key, option) in [
            ("user", "user"),
            ("working_dir", "workdir"),
            ("hostname", "hostname"),
            ("stop_signal", "stop-signal"),
        ] {
            // An empty text, as from an unset variable, keeps the default.
            let value = service.read(&[key], text)?.filter(|it| !it.is_empty());
            all.extend(value.map(|value| (option, value)));
        }
        for (key, option) in [("init", "init"), ("read_only", "read-only")] {
            let is_set = service.read(&[key], flag)?.unwrap_or_default();
            all.extend(is_set.then(|| (option, "true".to_owned())));
        }
        if let Some(size) = service.read(&["shm_size"], mebibytes)? {
            all.push(("shm-size", format!("{}m", size.ceil())));
        }
        for (key, option) in
            [("cap_add", "cap-add"), ("cap_drop", "cap-drop"), ("extra_hosts", "add-host")]
        {
            all.extend(service.texts(key)?.into_iter().map(|value| (option, value)));
        }
        for option in service.texts("security_opt")? {
            let at = service.at("security_opt");
            match option.split_once([':', '=']).unwrap_or((&option, "")) {
                ("no-new-privileges", _) => all.push(("security-opt", option)),
                (_, "unconfined") | ("label", "disable") => {
                    let text = "agents set this for all tasks: see their option --isolation";
                    self.findings.warnings.push(ignored(&at, text));
                }
                _ => {
                    let text = format!(
                        "{option} is not enforced: remove it. Only no-new-privileges is supported"
                    );
                    return Err(Flaw::new(at, text));
                }
            }
        }
        for mount in service.texts("tmpfs")? {
            let (path, options) = mount.split_once(':').unwrap_or((&mount, ""));
            let mut volumes =
                service.get("volumes").and_then(Value::as_array).into_iter().flatten();
            if volumes
                .any(|it| it["target"].as_str().is_some_and(|it| Path::new(it) == Path::new(path)))
            {
                let text = format!(
                    "{path} is also in `volumes`, whose files it would hide: remove one of the two"
                );
                return Err(Flaw::new(service.at("tmpfs"), text));
            }
            let is_owner = |option: &&str| option.starts_with("uid=") || option.starts_with("gid=");
            let (owner, options): (Vec<&str>, Vec<&str>) = options.split(',').partition(is_owner);
            if !owner.is_empty() {
                let text = "uid and gid have no effect: the directory belongs to root, and all users can write to it unless `mode` is set";
                self.findings.warnings.push(ignored(&service.at("tmpfs"), text));
            }
            let options = options.join(",");
            let colon = if options.is_empty() { "" } else { ":" };
            all.push(("tmpfs", format!("{path}{colon}{options}")));
        }
        let parameters = service.get("sysctls").and_then(Value::as_object);
        for (name, value) in parameters.into_iter().flatten() {
            let value = text(value, &service.at(&format!("sysctls/{name}")))?;
            all.push(("sysctl", format!("{name}={value}")));
        }
        let limits = service.get("ulimits").and_then(Value::as_object);
        for (name, limit) in limits.into_iter().flatten() {
            let at = service.at(&format!("ulimits/{name}"));
            let value = |key: &str| text(limit.get(key).unwrap_or(&Value::Null), &at);
            let limit = match limit {
                Value::Object(_) => format!("{}:{}", value("soft")?, value("hard")?),
                limit => text(limit, &at)?,
            };
            all.push(("ulimit", format!("{name}={limit}")));
        }
        Ok(all)
    }
}

/// Returns the maximum number of restarts after failures. `None`: there is no limit.
fn restarts(service: Service<'_>) -> Result<Option<u32>, Flaw> {
    let of_policy = service.read(&["deploy", "restart_policy", "max_attempts"], text)?;
    let restart = service.read(&["restart"], text)?;
    let (key, count) =
        match (&of_policy, restart.as_deref().and_then(|it| it.strip_prefix("on-failure:"))) {
            (Some(count), _) => ("deploy/restart_policy/max_attempts", count.as_str()),
            (None, Some(count)) => ("restart", count),
            (None, None) => return Ok(None),
        };
    let count = count
        .trim()
        .parse()
        .map_err(|_| Flaw::new(service.at(key), "expected a number of restarts"))?;
    Ok(Some(count).filter(|count| *count > 0))
}
