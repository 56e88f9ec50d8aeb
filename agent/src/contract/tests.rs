//! Tests that every decision is enforced and documented.

use std::collections::BTreeSet;

use mesos_api::Message as _;
use serde_json::{Value, json};
use types::{ExecutorId, ExecutorInfo, FrameworkId, Resources};

use super::*;

/// All that the containers of an agent can have.
const ALL: Abilities = Abilities {
    mounts: true,
    processes: true,
    ipc: true,
    hostname: true,
    capabilities: true,
    cgroups: true,
    networks: true,
    bridge: true,
    devices: true,
};

/// A field that is refused, or of which a value is: the message, the field, where the message is in a
/// task, and the message with that field.
type InvalidField = (&'static str, &'static str, &'static str, Value);

/// A wrong value of every field that has one, for an agent that can do everything.
fn invalid_fields() -> Vec<InvalidField> {
    let docker = |more: Value| merged(json!({"image": "busybox"}), more);
    let volume = |more: Value| merged(json!({"mode": "RW", "container_path": "data"}), more);
    let mapping = json!([{"host_port": 1, "container_port": 1}]);
    let (volumes, source) = ("container.volumes[]", "container.volumes[].source");
    let (network, linux) = ("container.network_infos[]", "container.linux_info");
    let secret = json!({"type": "REFERENCE", "reference": {"name": "not a name"}});
    let http = |more: Value| json!({"type": "HTTP", "http": merged(json!({"port": 80}), more)});
    vec![
        ("ContainerInfo", "volumes", "container", json!({"volumes": [volume(json!({}))]})),
        ("DockerInfo", "image", "container.docker", json!({"image": "Not A Name"})),
        ("DockerInfo", "network", "container.docker", docker(json!({"network": "USER"}))),
        (
            "DockerInfo",
            "port_mappings",
            "container.docker",
            docker(json!({"port_mappings": mapping})),
        ),
        ("DockerInfo", "privileged", "container.docker", docker(json!({"privileged": true}))),
        (
            "DockerInfo",
            "parameters",
            "container.docker",
            docker(json!({"parameters": [{"key": "a", "value": "b"}]})),
        ),
        (
            "DockerInfo",
            "volume_driver",
            "container.docker",
            docker(json!({"volume_driver": "rexray"})),
        ),
        ("Image", "kind", "container.mesos.image", json!({"type": "APPC"})),
        (
            "Image",
            "appc",
            "container.mesos.image",
            json!({"type": "DOCKER", "appc": {"name": "a"}}),
        ),
        ("DockerImage", "name", "container.mesos.image.docker", json!({"name": "a b"})),
        (
            "DockerImage",
            "config",
            "container.mesos.image.docker",
            json!({"name": "a", "config": secret}),
        ),
        ("NetworkInfo", "name", network, json!({"name": "overlay"})),
        (
            "NetworkInfo",
            "ip_addresses",
            network,
            json!({"name": "bridge", "ip_addresses": [{"ip_address": "10.0.0.7"}]}),
        ),
        (
            "NetworkInfo",
            "labels",
            network,
            json!({"name": "bridge", "port_mappings": mapping,
                   "labels": {"labels": [{"key": "host_ip/1/tcp", "value": "here"}]}}),
        ),
        (
            "NetworkInfo",
            "port_mappings",
            network,
            json!({"name": "bridge", "port_mappings": [{"host_port": 0, "container_port": 1}]}),
        ),
        (
            "SeccompInfo",
            "profile_name",
            "container.linux_info.seccomp",
            json!({"profile_name": "a"}),
        ),
        (
            "Volume",
            "image",
            volumes,
            volume(json!({"image": {"type": "DOCKER", "docker": {"name": "a"}}})),
        ),
        ("VolumeSource", "kind", source, json!({"type": "CSI_VOLUME"})),
        (
            "VolumeSource",
            "docker_volume",
            source,
            json!({"type": "HOST_PATH", "docker_volume": {"name": "a"}}),
        ),
        ("VolumeSource", "secret", source, json!({"type": "SECRET", "secret": secret})),
        (
            "Variable",
            "secret",
            "command.environment.variables[]",
            json!({"name": "A", "type": "SECRET", "secret": secret}),
        ),
        (
            "VolumeSource",
            "csi_volume",
            source,
            json!({"type": "HOST_PATH", "csi_volume": {"plugin_name": "a"}}),
        ),
        (
            "MountPropagation",
            "mode",
            "container.volumes[].source.host_path.mount_propagation",
            json!({"mode": "BIDIRECTIONAL"}),
        ),
        (
            "SandboxPath",
            "kind",
            "container.volumes[].source.sandbox_path",
            json!({"type": "PARENT", "path": "a"}),
        ),
        (
            "HealthCheck",
            "delay_seconds",
            "health_check",
            merged(http(json!({})), json!({"delay_seconds": -1})),
        ),
        (
            "HealthCheck",
            "interval_seconds",
            "health_check",
            merged(http(json!({})), json!({"interval_seconds": -1})),
        ),
        (
            "HealthCheck",
            "timeout_seconds",
            "health_check",
            merged(http(json!({})), json!({"timeout_seconds": -1})),
        ),
        (
            "HealthCheck",
            "grace_period_seconds",
            "health_check",
            merged(http(json!({})), json!({"grace_period_seconds": -1})),
        ),
        (
            "HealthCheck",
            "command",
            "health_check",
            json!({"type": "COMMAND", "command": {"value": "true", "user": "other"}}),
        ),
        ("HttpHealthCheck", "scheme", "health_check", http(json!({"scheme": "gopher"}))),
        ("HttpHealthCheck", "port", "health_check", http(json!({"port": 0}))),
        ("TcpHealthCheck", "port", "health_check", json!({"type": "TCP", "tcp": {"port": 65536}})),
        (
            "CheckInfo",
            "delay_seconds",
            "check",
            merged(http(json!({})), json!({"delay_seconds": -1})),
        ),
        (
            "CheckInfo",
            "interval_seconds",
            "check",
            merged(http(json!({})), json!({"interval_seconds": -1})),
        ),
        (
            "CheckInfo",
            "timeout_seconds",
            "check",
            merged(http(json!({})), json!({"timeout_seconds": -1})),
        ),
        (
            "CommandCheck",
            "command",
            "check",
            json!({"type": "COMMAND", "command": {"command": {"value": ""}}}),
        ),
        ("HttpCheck", "port", "check", http(json!({"port": 0}))),
        ("TcpCheck", "port", "check", json!({"type": "TCP", "tcp": {"port": 0}})),
        ("TaskInfo", "health_check", "health_check", json!({"type": "HTTP"})),
        ("TaskInfo", "check", "check", json!({"type": "COMMAND"})),
        ("TaskInfo", "container", "container", json!({"type": "DOCKER"})),
        // Fields that only some agents, or not all tasks, can have.
        ("ContainerInfo", "hostname", "container", json!({"hostname": "a"})),
        (
            "ContainerInfo",
            "rlimit_info",
            "container",
            json!({"rlimit_info": {"rlimits": [{"type": "RLMT_NOFILE", "soft": 2, "hard": 1}]}}),
        ),
        (
            "LinuxInfo",
            "capability_info",
            linux,
            json!({"capability_info": {"capabilities": ["CHOWN"]}}),
        ),
        (
            "LinuxInfo",
            "bounding_capabilities",
            linux,
            json!({"bounding_capabilities": {"capabilities": ["CHOWN"]}}),
        ),
        (
            "LinuxInfo",
            "effective_capabilities",
            linux,
            json!({"effective_capabilities": {"capabilities": ["CHOWN"]}}),
        ),
        ("LinuxInfo", "share_pid_namespace", linux, json!({"share_pid_namespace": true})),
        ("LinuxInfo", "ipc_mode", linux, json!({"ipc_mode": "PRIVATE"})),
        ("LinuxInfo", "shm_size", linux, json!({"shm_size": 1})),
        ("LinuxInfo", "share_cgroups", linux, json!({"share_cgroups": false})),
    ]
}

/// Fields that no task can have wrong here: what would be was refused on the way, or they are an
/// executor's.
const ELSEWHERE: [(&str, &str); 1] = [("ContainerInfo", "tty_info")];

fn merged(mut one: Value, other: Value) -> Value {
    for (name, value) in other.as_object().unwrap() {
        one[name] = value.clone();
    }
    one
}

/// A task with this message at that place of it.
fn task(place: &str, message: Value) -> TaskInfo {
    let mut parts: Vec<&str> = place.split('.').collect();
    let mut inner = message;
    while let Some(part) = parts.pop() {
        let name = part.trim_end_matches("[]");
        let value = match part.ends_with("[]") {
            true => json!([inner]),
            false => inner,
        };
        inner = json!({name: value});
        // Fields that are required beside it.
        match parts.last().copied() {
            Some("container") => inner["type"] = json!("MESOS"),
            Some("image") => inner["type"] = json!("DOCKER"),
            Some("volumes[]") => {
                inner["container_path"] = json!("data");
                inner["mode"] = json!("RW");
            }
            Some("source") => inner["type"] = json!(name.to_ascii_uppercase()),
            _ => {}
        }
        if name == "host_path" && parts.last() == Some(&"source") {
            inner["host_path"]["path"] = json!("/srv");
        }
    }
    if let Some(container) = inner.get_mut("container") {
        container["type"] = container.get("type").cloned().unwrap_or(json!("MESOS"));
    }
    let whole = json!({
        "name": "t", "task_id": {"value": "t"}, "agent_id": {"value": "S1"}, "resources": [],
        "command": {"value": "true"},
    });
    let message = v1::TaskInfo::from_json(merged(whole, inner).to_string().as_bytes());
    message.unwrap().try_into().unwrap()
}

fn as_member(task: &TaskInfo, able: Abilities) -> Result<(), FieldError> {
    let executor = ExecutorInfo {
        framework_id: Some(FrameworkId::new("F").unwrap()),
        ..ExecutorInfo::group(ExecutorId::new("e").unwrap(), Resources::new())
    };
    check_group(&executor, std::slice::from_ref(task), None, able)
}

#[test]
fn every_invalid_field_is_rejected_by_name() {
    let invalid_fields = invalid_fields();
    for (message, field, place, value) in &invalid_fields {
        let task = task(place, value.clone());
        let refusals = [ALL, Abilities::default()]
            .into_iter()
            .flat_map(|able| [check_task(&task, None, able), as_member(&task, able)]);
        let refusals: Vec<FieldError> = refusals.filter_map(Result::err).collect();
        let name = if *field == "kind" { "type" } else { *field };
        let named = refusals.iter().any(|unmet| unmet.field.ends_with(name));
        assert!(named, "{message}.{field}: {refusals:?}");
    }
    let tried: BTreeSet<(&str, &str)> = invalid_fields.iter().map(|it| (it.0, it.1)).collect();
    for (message, field, fate, why) in decisions() {
        let tried = tried.contains(&(message, field)) || ELSEWHERE.contains(&(message, field));
        let can_be_wrong = match fate {
            Treatment::Refused => true,
            Treatment::Checked => !why.starts_with("see "),
            Treatment::Done | Treatment::Silent => false,
        };
        assert!(tried || !can_be_wrong, "{message}.{field} is not tried");
    }
}

#[test]
fn supported_fields_are_accepted() {
    let container = json!({
        "type": "MESOS", "hostname": "a", "tty_info": {},
        "volumes": [
            {"mode": "RO", "container_path": "a", "host_path": "/srv"},
            {"mode": "RW", "container_path": "b", "source": {"type": "HOST_PATH", "host_path":
                {"path": "/srv", "mount_propagation": {"mode": "HOST_TO_CONTAINER"}}}},
            {"mode": "RO", "container_path": "/run/secrets/a", "source": {"type": "SECRET",
                "secret": {"type": "REFERENCE", "reference": {"name": "shop/a"}}}},
            {"mode": "RW", "container_path": "c",
                "source": {"type": "SANDBOX_PATH", "sandbox_path": {"type": "SELF", "path": "c"}}},
        ],
        "mesos": {"image": {"type": "DOCKER", "docker": {"name": "busybox"}, "cached": false}},
        "network_infos": [{
            "labels": {"labels": [{"key": "a"}]}, "groups": ["a"],
            "ip_addresses": [{"ip_address": "10.0.0.7"}],
            "port_mappings": [{"host_port": 31000, "container_port": 8888}],
        }],
        "linux_info": {"effective_capabilities": {"capabilities": ["CHOWN"]}, "shm_size": 1,
            "ipc_mode": "PRIVATE", "share_pid_namespace": true, "seccomp": {"unconfined": true}},
        "rlimit_info": {"rlimits": [{"type": "RLMT_NOFILE"}]},
    });
    let all = task("container", container);
    assert_eq!(check_task(&all, None, ALL), Ok(()));
    for check in [
        json!({"type": "HTTP", "http": {"port": 80, "scheme": "https", "statuses": [200]}}),
        json!({"type": "COMMAND", "command": {"value": "true", "user": "me"}}),
    ] {
        let checked = task("health_check", check);
        assert_eq!(check_task(&checked, Some("me"), Abilities::default()), Ok(()));
    }
    let shared = json!({"type": "SANDBOX_PATH", "sandbox_path": {"type": "PARENT", "path": "a"}});
    assert_eq!(as_member(&task("container.volumes[].source", shared), ALL), Ok(()));
}

#[test]
fn host_names_are_plain_and_short() {
    let long = "a".repeat(65);
    for (name, is_valid) in [("", true), ("ä_b.c-1", true), ("a b", false), (&long, false)] {
        let task = task("container", json!({"type": "MESOS", "hostname": name}));
        assert_eq!(check_task(&task, None, ALL).is_ok(), is_valid, "{name}");
    }
}

#[test]
fn nested_containers_can_only_set_a_terminal() {
    let check = |mut container: Value| {
        container["type"] = json!("MESOS");
        let container = v1::ContainerInfo::from_json(container.to_string().as_bytes());
        check_inner(&container.unwrap())
    };
    let shared = json!({"share_pid_namespace": true});
    let accepted =
        json!({"tty_info": {}, "linux_info": shared, "network_infos": [{}], "mesos": {}});
    assert_eq!(check(accepted), Ok(()));
    for refused in [
        json!({"hostname": "a"}),
        json!({"linux_info": {"shm_size": 1}}),
        json!({"network_infos": [{"name": "bridge"}]}),
    ] {
        assert!(check(refused.clone()).is_err(), "{refused}");
    }
}

#[test]
fn fields_for_custom_executors_are_not_checked() {
    let wrong = task("container.docker", json!({"image": "a", "privileged": true}));
    let command = types::CommandInfo::shell("true");
    let executor = ExecutorInfo::custom(ExecutorId::new("e").unwrap(), command);
    let own = TaskInfo { command: None, executor: Some(executor.clone()), ..wrong.clone() };
    assert_eq!(check_task(&own, None, Abilities::default()), Ok(()));
    let tasks = std::slice::from_ref(&own);
    assert_eq!(check_group(&executor, tasks, None, Abilities::default()), Ok(()));
    let text = check_task(&wrong, None, ALL).unwrap_err().to_string();
    assert!(text.starts_with("container.docker.privileged: "), "{text}");
}

/// The table of the documentation: what is refused, in part or always, and what has no effect.
fn table() -> String {
    let told = decisions().filter_map(|(message, field, fate, why)| {
        let fate = match fate {
            Treatment::Refused => "refused",
            Treatment::Checked if !why.starts_with("see ") || why.contains(';') => "partly",
            Treatment::Silent => "no effect",
            Treatment::Done | Treatment::Checked => return None,
        };
        let field = if field == "kind" { "type" } else { field };
        Some(format!("| {message}.{field} | {fate} | {why} |\n"))
    });
    told.collect()
}

#[test]
fn documentation_lists_every_unsupported_field() {
    let page = include_str!("../../../docs/MESOS-AGENT.md");
    let table = table();
    assert!(page.contains(&table), "docs/MESOS-AGENT.md should have:\n{table}");
}
