//! Description of an instance as a task: command, variables, ports and checks.

use std::time::Duration;

use api::services::{APP, DRAIN, READY, SERVICE, TARGET};
use mesos_api::{
    CheckInfo, CheckType, CommandInfo, ContainerInfo, ContainerType, HealthCheck as Checked,
    HealthCheckType, HttpCheck, HttpHealthCheck, TcpHealthCheck, TtyInfo,
};
use sdk::{Command, Task};
use small_code::{Collect as _, SortedSet};
use types::{DiscoveryInfo, Labels, Port, Priority, Resources, Role, Visibility};

use super::container;
use crate::app::{App, HealthCheck, HealthProtocol, NeededPort, ReadinessCheck};
use crate::instance::{Instance, InstanceId};
use crate::project::PROJECT;

/// Label of an app that is not a service: its plain commands use `/etc/hosts` of the machine, and so need no
/// namespaces.
const MACHINE_HOSTS: &str = "tepui.machine-hosts";
/// Limit on failures for health checks that never end an instance.
const NEVER: u32 = u32::MAX;
/// Maximum time to wait for open connections before the only instance of an app with persistent volumes is stopped.
/// Short, because its successor starts only after it has ended, and new connections have to wait until then.
const DRAIN_ALONE: &str = "1s";
/// Time between SIGTERM and SIGKILL for instances with persistent volumes. Agents use the same for tasks with an
/// image. Their default for other tasks may be too short to write data to disk.
const KILL_GRACE_WITH_DATA: Duration = Duration::from_secs(10);

/// Takes the ports of an instance from the rest of an offer; `None` if some are missing. Containers with their own
/// network can also publish ports that are not among the resources of the agent, which then checks that they are free.
pub(super) fn take_ports(app: &App, left: &Resources, role: &Role) -> Option<Resources> {
    let needed = app.needed_ports();
    let mut taken = Resources::new();
    let is_managed = |port: u64| {
        let offered = left.total_ports();
        let (first, last) = (offered.as_slice().first(), offered.as_slice().last());
        first.is_some_and(|first| first.begin <= port) && last.is_some_and(|last| port <= last.end)
    };
    for port in needed.iter().filter_map(|port| port.host) {
        let port = u64::from(port);
        match left.find(&Resources::new().ports(port..=port), role) {
            Some(found) => taken += found,
            None if app.has_own_network() && !is_managed(port) => {}
            None => return None,
        }
    }
    let any = needed.iter().filter(|port| port.published && port.host.is_none());
    let any = any.count() as u64;
    if any > 0 {
        taken += (left - &taken).take_ports(any)?;
    }
    Some(taken)
}

/// Returns the ports among the resources of an instance, in the order of the app's definition.
pub(super) fn ports(app: &App, used: &Resources) -> Vec<u16> {
    let needed = app.needed_ports();
    let said = |number: u64| needed.iter().any(|port| port.host.map(u64::from) == Some(number));
    let given = used.total_ports();
    let mut rest = given.numbers().filter(|number| !said(*number));
    let port = |port: &NeededPort| match port.host {
        Some(port) => port,
        None if !port.published => port.container.unwrap_or(0),
        None => rest.next().unwrap_or(0) as u16,
    };
    needed.iter().map(port).collect()
}

/// Returns the task of an instance that uses these resources.
pub(super) fn describe(app: &App, id: InstanceId, instance: &Instance, used: &Resources) -> Task {
    let (mut spec, command) = (app.task_spec(), app.command());
    spec.urgency = match (instance.preemptible, app.urgent) {
        (true, _) => Priority::Low,
        (false, true) => Priority::High,
        (false, false) => Priority::Normal,
    };
    if app.keeps_data() {
        let time = &mut spec.options.stop_timeout;
        time.get_or_insert(KILL_GRACE_WITH_DATA);
    }
    let name = app.id.reversed(".");
    let task_id = id.task_id(&app.id);
    // Images of Compose projects have their own PORT and HOST.
    let is_in_project = app.labels.contains_key(PROJECT);
    let mut given = match is_in_project {
        true => Vec::new(),
        false => {
            marathon_variables(app, task_id.as_str(), instance, app.docker().map(|it| &it.image))
        }
    };
    given.extend(instance.slot.map(|slot| ("TEPUI_INSTANCE".to_owned(), slot.to_string())));
    let own = std::mem::replace(&mut spec.env, given.into_iter().collect_map());
    spec.env.extend(own);
    let mut task = match is_in_project {
        true => spec.task_without_port_variables(&command, &app.files(), used),
        false => spec.task(&command, &app.files(), used),
    };
    // Programs have no names such as `--port`: these are options for the program of the image. Without an entrypoint,
    // the first word is the program.
    if let Command::Image(words) = &command
        && words.first().is_some_and(|word| !word.starts_with('-'))
    {
        task = task.entrypoint(words);
    }
    task = task.id(task_id).name(&name);
    if let Some(check) = app.health_checks.first() {
        task = task.health_check(health(check, app, &instance.ports));
    }
    if let Some(check) = app.readiness_checks.first() {
        task = task.check(readiness(check, app, &instance.ports));
    }
    let mut container = container::describe(app, &instance.ports);
    if app.tty {
        let plain = || ContainerInfo { kind: ContainerType::Mesos, ..ContainerInfo::default() };
        container.get_or_insert_with(plain).tty_info = Some(TtyInfo::default());
    }
    if let Some(container) = container {
        task = task.container(container);
    }
    task.limits(app.task_limits()).labels(task_labels(app)).discovery(discovery(
        app,
        name,
        &instance.ports,
    ))
}

/// Returns the variables that Marathon sets for an instance.
fn marathon_variables(
    app: &App,
    task_id: &str,
    instance: &Instance,
    image: Option<&String>,
) -> Vec<(String, String)> {
    let given = [
        ("MARATHON_APP_ID", app.id.to_string()),
        ("MARATHON_APP_VERSION", instance.config.to_string()),
        ("MARATHON_APP_RESOURCE_CPUS", app.cpus.to_string()),
        ("MARATHON_APP_RESOURCE_MEM", app.mem.to_string()),
        ("MARATHON_APP_RESOURCE_DISK", app.disk.to_string()),
        ("MARATHON_APP_RESOURCE_GPUS", app.gpus.to_string()),
        ("MESOS_TASK_ID", task_id.to_owned()),
        ("HOST", instance.place.hostname.clone()),
    ];
    let image = image.map(|image| ("MARATHON_APP_DOCKER_IMAGE", image.clone()));
    let given = given.into_iter().chain(image);
    let given = given.map(|(name, value)| (name.to_owned(), value));
    let given = given.chain(port_variables(app, &instance.ports));
    given.chain(label_variables(app)).collect()
}

/// Returns `PORT`, `PORTS`, and for each port `PORT0`, `PORT_NAME` and `PORT_` with the service
/// port, or with the port of the container if it has its own network.
fn port_variables(app: &App, ports: &[u16]) -> Vec<(String, String)> {
    let mut variables = Vec::new();
    for (place, (port, needed)) in ports.iter().zip(app.needed_ports()).enumerate() {
        variables.push((format!("PORT{place}"), port.to_string()));
        if let Some(name) = &needed.name {
            // Marathon keeps hyphens, but shells cannot read variables whose names contain them.
            let names = SortedSet::from([name.to_uppercase(), variable(name)]);
            let named = names.iter().map(|name| format!("PORT_{name}"));
            variables.extend(named.map(|name| (name, port.to_string())));
        }
        let number = needed.container.unwrap_or(needed.service);
        if number > 0 {
            variables.push((format!("PORT_{number}"), port.to_string()));
        }
    }
    if let Some(first) = ports.first() {
        variables.push(("PORT".to_owned(), first.to_string()));
    }
    let all: Vec<String> = ports.iter().map(ToString::to_string).collect();
    variables.push(("PORTS".to_owned(), all.join(",")));
    variables
}

/// Maximum size of a label that becomes a variable, in bytes; the same as in Marathon.
const LABEL_MAX: usize = 512;

/// Returns `MARATHON_APP_LABELS`, and `MARATHON_APP_LABEL_NAME` for each label.
fn label_variables(app: &App) -> Vec<(String, String)> {
    let fits = |(name, value): &(&String, &String)| name.len() + value.len() < LABEL_MAX;
    let named = app.labels.iter().filter(fits);
    let named: Vec<_> = named.map(|(name, value)| (variable(name), value)).collect();
    let names: Vec<&str> = named.iter().map(|(name, _)| name.as_str()).collect();
    let all = ("MARATHON_APP_LABELS".to_owned(), names.join(" "));
    let each =
        named.iter().map(|(name, value)| (format!("MARATHON_APP_LABEL_{name}"), (*value).clone()));
    std::iter::once(all).chain(each).collect()
}

/// Returns a name in capitals, with an underscore in place of characters that are not allowed in
/// names of shell variables.
fn variable(name: &str) -> String {
    let mut variable = String::new();
    for c in name.chars() {
        match c.is_ascii_alphanumeric() || c == '_' {
            true => variable.push(c.to_ascii_uppercase()),
            false if variable.ends_with('_') => {}
            false => variable.push('_'),
        }
    }
    variable
}

fn health(check: &HealthCheck, app: &App, ports: &[u16]) -> Checked {
    let place = check.port_index.unwrap_or(0) as usize;
    let port = check.port.unwrap_or_else(|| port_inside(app, ports, place));
    let web = |scheme: &str| HttpHealthCheck {
        scheme: Some(scheme.to_owned()),
        port: port.into(),
        path: Some(check.path.clone().unwrap_or_else(|| "/".to_owned())),
        ..HttpHealthCheck::default()
    };
    let (mut http, mut tcp, mut command) = (None, None, None);
    let kind = match check.protocol {
        HealthProtocol::Http | HealthProtocol::MesosHttp => {
            http = Some(web("http"));
            HealthCheckType::Http
        }
        HealthProtocol::Https | HealthProtocol::MesosHttps => {
            http = Some(web("https"));
            HealthCheckType::Http
        }
        HealthProtocol::Tcp | HealthProtocol::MesosTcp => {
            tcp = Some(TcpHealthCheck { port: port.into(), ..TcpHealthCheck::default() });
            HealthCheckType::Tcp
        }
        HealthProtocol::Command => {
            let line = check.command.as_ref().map(|command| command.value.clone());
            command =
                Some(CommandInfo { value: line, user: app.user.clone(), ..CommandInfo::default() });
            HealthCheckType::Command
        }
    };
    let check = check.as_performed();
    Checked {
        delay_seconds: check.delay_seconds,
        interval_seconds: check.interval_seconds,
        timeout_seconds: check.timeout_seconds,
        consecutive_failures: match check.max_consecutive_failures {
            0 => NEVER,
            failures => failures,
        },
        grace_period_seconds: check.grace_period_seconds,
        kind: Some(kind),
        command,
        http,
        tcp,
    }
}

/// Returns the port that an instance listens on, in its own network if it has one. 0: there is no such port.
fn port_inside(app: &App, ports: &[u16], place: usize) -> u16 {
    let needed = app.needed_ports();
    let inside = needed.get(place).and_then(|needed| needed.container);
    inside.or_else(|| ports.get(place).copied()).unwrap_or(0)
}

fn readiness(check: &ReadinessCheck, app: &App, ports: &[u16]) -> CheckInfo {
    let needed = app.needed_ports();
    let place = needed.iter().position(|port| port.name.as_ref() == Some(&check.port_name));
    let port = place.map_or(0, |place| port_inside(app, ports, place));
    CheckInfo {
        kind: Some(CheckType::Http),
        http: Some(HttpCheck { port: port.into(), path: Some(check.path.clone()) }),
        delay_seconds: 0.0,
        interval_seconds: check.interval_seconds,
        timeout_seconds: check.timeout_seconds,
        ..CheckInfo::default()
    }
}

fn task_labels(app: &App) -> Labels {
    let labels = labels(&app.labels);
    let is_alone = app.keeps_data() && app.instances == 1;
    match is_alone && !app.labels.contains_key(DRAIN) {
        true => labels.with(DRAIN, DRAIN_ALONE),
        false => labels,
    }
}

fn labels(words: &std::collections::BTreeMap<String, String>) -> Labels {
    words.iter().fold(Labels::new(), |labels, (key, value)| labels.with(key, value))
}

/// Returns the ports of an instance for service discovery.
fn discovery(app: &App, name: String, ports: &[u16]) -> DiscoveryInfo {
    let port = |(needed, number): (NeededPort, &u16)| {
        let target = needed.service_port().ok().flatten().map(|it| it.port);
        let target = target.filter(|_| !needed.labels.contains_key(TARGET));
        let all = labels(&needed.labels);
        Port {
            number: *number,
            labels: match target {
                Some(target) => all.with(TARGET, target.to_string()),
                None => all,
            },
            name: needed.name,
            protocol: Some(needed.protocol),
            visibility: None,
        }
    };
    let mut own = Labels::new();
    if app.service().is_some() {
        own = own.with(SERVICE, app.id.to_string());
        if let Some(check) = app.readiness_checks.first() {
            let codes = check.http_status_codes_for_ready.iter();
            let codes: Vec<String> = codes.map(ToString::to_string).collect();
            own = own.with(READY, codes.join(","));
        }
    } else if !app.labels.contains_key(MACHINE_HOSTS) {
        own = own.with(APP, app.id.to_string());
    }
    DiscoveryInfo {
        visibility: Visibility::Framework,
        name: Some(name),
        environment: None,
        location: None,
        version: None,
        ports: app.needed_ports().into_iter().zip(ports).map(port).collect(),
        labels: own,
    }
}

#[cfg(test)]
mod tests {

    use std::collections::BTreeMap;

    use serde_json::{Value, json};
    use types::CommandInfo;

    use super::*;
    use crate::app::read_app;
    use crate::instance::{AgentDetails, Health};
    use crate::path::PathId;
    use crate::version::Version;

    /// Returns the command of an app, including its variables.
    fn command(more: Value) -> CommandInfo {
        described(more).command.unwrap()
    }

    /// Returns the task of an instance.
    fn described(mut more: Value) -> types::TaskInfo {
        crate::view::extend(&mut more, json!({"id": "/a", "ports": []}));
        let app = read_app(more, &PathId::root()).unwrap();
        let instance = Instance {
            app: app.id.clone(),
            config: Version(1),
            place: AgentDetails {
                agent_id: types::AgentId::new("agent").unwrap(),
                hostname: "host".to_owned(),
                address: String::new(),
                attributes: types::Attributes::new(),
            },
            ports: Vec::new(),
            launched_ms: 0,
            started_ms: None,
            healthy: None,
            health: Health::default(),
            is_checked: false,
            ready_codes: Vec::new(),
            was_ready: false,
            killing: false,
            unseen_ms: None,
            leaving: false,
            complete: false,
            preemptible: false,
            slot: None,
        };
        let used = Resources::new().ports(31_000..=31_000);
        let task = describe(&app, InstanceId(1), &instance, &used);
        let offer = sdk::testing::offer("agent", Resources::new());
        sdk::Calls::default().describe(task, &offer)
    }

    #[test]
    fn program_in_an_image_without_entrypoint_is_the_first_of_its_args() {
        let container = |args: Value, kind: &str| {
            let docker = json!({"image": "busybox", "forcePullImage": true});
            let container = json!({"type": kind, "docker": docker});
            let task = described(json!({"container": container, "args": args}));
            let container = mesos_api::convert::container_of_task(&task.opaque).unwrap();
            (container.kind, container.docker.and_then(|it| it.force_pull_image))
        };
        // Containers of this type combine commands as `docker run` does.
        let by_docker = (mesos_api::ContainerType::Docker, Some(true));
        assert_eq!(container(json!(["sleep", "1000"]), "MESOS"), by_docker);
        assert_eq!(container(json!(["sleep", "1000"]), "DOCKER"), by_docker);
        let (kind, _) = container(json!(["--port", "1"]), "MESOS");
        assert_eq!(kind, mesos_api::ContainerType::Mesos);
    }

    #[test]
    fn args_are_passed_to_the_program_of_the_image() {
        let container = json!({"type": "MESOS", "docker": {"image": "redis:7"}});
        let runs = |mut more: Value| {
            crate::view::extend(&mut more, json!({"container": container}));
            let command = command(more);
            (command.shell, command.value, command.arguments)
        };
        let words = |words: &[&str]| words.iter().map(|it| (*it).to_owned()).collect::<Vec<_>>();
        assert_eq!(runs(json!({})), (false, String::new(), words(&[])));
        let args = runs(json!({"args": ["--port", "1"]}));
        assert_eq!(args, (false, String::new(), words(&["--port", "1"])));
        assert_eq!(runs(json!({"cmd": "ls"})), (true, "ls".to_owned(), words(&[])));
        let plain = command(json!({"args": ["ls", "/"]}));
        assert_eq!((plain.value.as_str(), plain.arguments), ("ls", words(&["ls", "/"])));
    }

    #[test]
    fn port_names_become_two_variables() {
        let app = json!({"id": "/a", "cmd": "x", "portDefinitions": [{"name": "http-api"}]});
        let app = read_app(app, &PathId::root()).unwrap();
        let variables: BTreeMap<_, _> = port_variables(&app, &[31_000]).into_iter().collect();
        assert_eq!(variables["PORT_HTTP-API"], "31000");
        assert_eq!(variables["PORT_HTTP_API"], "31000");
    }

    #[test]
    fn bridged_app_is_checked_on_its_container_port() {
        let mappings = json!([{"containerPort": 80, "hostPort": 8080, "name": "web"}]);
        let app = json!({"id": "/a", "cmd": "x", "networks": [{"mode": "container/bridge"}],
                         "container": {"type": "MESOS", "portMappings": mappings},
                         "healthChecks": [{"protocol": "HTTP"}]});
        let app = read_app(app, &PathId::root()).unwrap();
        let checked = health(&app.health_checks[0], &app, &[8080]);
        assert_eq!(checked.http.unwrap().port, 80);
        let variables: BTreeMap<_, _> = port_variables(&app, &[8080]).into_iter().collect();
        assert_eq!((&*variables["PORT0"], &*variables["PORT_80"]), ("8080", "8080"));
        let taken = |ports| take_ports(&app, &Resources::new().ports(ports), &Role::any());
        assert_eq!(taken(31_000..=32_000), Some(Resources::new()));
        assert_eq!(taken(8_000..=9_000), Some(Resources::new().ports(8080..=8080)));
    }

    #[test]
    fn port_that_is_not_published_needs_none_of_the_agent() {
        let mappings = json!([{"containerPort": 80}, {"containerPort": 443, "hostPort": 0}]);
        let app = json!({"id": "/a", "cmd": "x", "networks": [{"mode": "container", "name": "n"}],
                         "container": {"type": "MESOS", "portMappings": mappings}});
        let app = read_app(app, &PathId::root()).unwrap();
        let offered = Resources::new().ports(31_000..=32_000);
        let used = take_ports(&app, &offered, &Role::any()).unwrap();
        assert_eq!(used.total_ports().numbers().count(), 1);
        let given = ports(&app, &used);
        assert!(given[0] == 80 && given[1] >= 31_000, "{given:?}");
    }

    #[test]
    fn default_delay_extends_the_grace_period_only() {
        let told = |check: Value| {
            let app = json!({"id": "/a", "cmd": "x", "healthChecks": [check]});
            let app = read_app(app, &PathId::root()).unwrap();
            let told = health(&app.health_checks[0], &app, &[31_000]);
            (told.delay_seconds, told.grace_period_seconds)
        };
        let short = json!({"protocol": "TCP", "gracePeriodSeconds": 5});
        assert_eq!(told(short), (0.0, 15.0));
        let delayed = json!({"protocol": "TCP", "gracePeriodSeconds": 5, "delaySeconds": 3});
        assert_eq!(told(delayed), (3.0, 5.0));
    }

    #[test]
    fn connections_to_the_only_instance_with_the_data_end_soon() {
        let drain = |more: Value| {
            let volumes = json!([{"containerPath": "data", "persistent": {"size": 1}}]);
            let container = json!({"type": "MESOS", "volumes": volumes});
            let mut app = json!({"id": "/a", "cmd": "x", "container": container});
            crate::view::extend(&mut app, more);
            let app = read_app(app, &PathId::root()).unwrap();
            task_labels(&app).get(DRAIN).map(str::to_owned)
        };
        assert_eq!(drain(json!({})).as_deref(), Some(DRAIN_ALONE));
        let longer = drain(json!({"labels": {DRAIN: "30s"}}));
        assert_eq!(longer.as_deref(), Some("30s"));
        assert_eq!(drain(json!({"instances": 2})), None);
        assert_eq!(drain(json!({"container": {"type": "MESOS"}})), None);
    }

    #[test]
    fn service_of_a_project_gets_only_its_own_variables() {
        let app = json!({"cmd": "x", "env": {"A": "1"}, "labels": {PROJECT: "shop"}});
        let names: Vec<String> = command(app).environment.0.into_keys().collect();
        assert_eq!(names, ["A"]);
    }

    #[test]
    fn task_without_a_port_carries_its_app() {
        let label = |labels: Value, name: &str| {
            let discovery = described(json!({"cmd": "x", "labels": labels})).discovery;
            discovery.unwrap().labels.get(name).map(str::to_owned)
        };
        assert_eq!(label(json!({}), APP).as_deref(), Some("/a"));
        assert_eq!(label(json!({}), SERVICE), None);
        assert_eq!(label(json!({MACHINE_HOSTS: ""}), APP), None);
    }

    #[test]
    fn labels_become_variables() {
        let variables = command(json!({"cmd": "x", "labels": {"tier": "web", "a.b": "c"}}));
        let variables = variables.environment.0;
        assert_eq!(variables["MARATHON_APP_LABELS"], "A_B TIER");
        assert_eq!(variables["MARATHON_APP_LABEL_TIER"], "web");
    }
}
