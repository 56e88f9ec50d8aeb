//! Fields of apps and groups, from Marathon's documentation. A definition with an unknown field or
//! an unsupported feature is rejected with the path of the field.

use sdk::server::{Field, Form};

use super::check::INSTANCES_MAX;
use super::container::{BRIDGED, HOST, JOINED};

const TEXTS: Form = Form::List(&Form::Text);
const WORDS: Form = Form::Map(&Form::Text);
const PORT: Form = Form::Whole(u16::MAX as u64);
const COUNT: Form = Form::Whole(u32::MAX as u64);

/// A reference to an entry in `secrets`.
const SECRET: &[Field] = &[("secret", Form::Needed(&Form::Text))];
const SECRET_SOURCE: &[Field] = &[("source", Form::Needed(&Form::Text))];
const NETWORKS: &str =
    "expected host, container/bridge, or container with the name of a CNI network";
const JOIN: &str =
    "to join a CNI network, set networks to [{\"mode\": \"container\", \"name\": \"NAME\"}]";

const LIMITS: &[Field] = &[
    ("cpus", Form::Or("unlimited", &Form::Number)),
    ("mem", Form::Or("unlimited", &Form::Mebibytes)),
];

/// Fields of an app.
pub(super) const APP: Form = Form::Object(&[
    ("id", Form::Text),
    ("cmd", Form::Text),
    ("args", TEXTS),
    ("entrypoint", TEXTS),
    ("completes", Form::Word(&["MAY", "MUST"])),
    ("user", Form::Text),
    ("env", Form::Map(&Form::TextOr(SECRET))),
    ("instances", Form::Whole(INSTANCES_MAX as u64)),
    ("cpus", Form::Number),
    ("mem", Form::Mebibytes),
    ("disk", Form::Mebibytes),
    ("gpus", COUNT),
    ("resourceLimits", Form::Object(LIMITS)),
    ("executor", Form::Text),
    ("constraints", Form::List(&Form::List(&Form::Plain))),
    ("uris", TEXTS),
    ("fetch", Form::List(&Form::Object(FETCH))),
    ("backoffSeconds", Form::Number),
    ("backoffFactor", Form::Number),
    ("maxLaunchDelaySeconds", Form::Number),
    ("container", Form::Object(CONTAINER)),
    ("networks", Form::List(&Form::Object(NETWORK))),
    ("healthChecks", Form::List(&Form::Object(HEALTH_CHECK))),
    ("readinessChecks", Form::List(&Form::Object(READINESS_CHECK))),
    ("dependencies", TEXTS),
    ("startConditions", Form::Map(&Form::Object(START_CONDITION))),
    ("tty", Form::Flag),
    ("upgradeStrategy", Form::Object(UPGRADE)),
    ("labels", WORDS),
    ("acceptedResourceRoles", TEXTS),
    ("role", Form::Text),
    ("taskKillGracePeriodSeconds", Form::Number),
    ("unreachableStrategy", Form::WordOr("disabled", UNREACHABLE)),
    ("killSelection", Form::Word(&["YOUNGEST_FIRST", "OLDEST_FIRST"])),
    ("portDefinitions", Form::List(&Form::Object(PORT_DEFINITION))),
    ("ports", Form::List(&PORT)),
    ("requirePorts", Form::Flag),
    ("preemptible", Form::Whole(INSTANCES_MAX as u64)),
    ("urgent", Form::Flag),
    // Read-only fields, which clients may send back.
    ("deployments", Form::Told),
    ("lastTaskFailure", Form::Told),
    ("readinessCheckResults", Form::Told),
    ("ready", Form::Told),
    ("state", Form::Told),
    ("taskStats", Form::Told),
    ("tasks", Form::Told),
    ("published", Form::Told),
    ("tasksComplete", Form::Told),
    ("tasksHealthy", Form::Told),
    ("tasksRunning", Form::Told),
    ("tasksStaged", Form::Told),
    ("tasksStats", Form::Told),
    ("tasksUnhealthy", Form::Told),
    ("version", Form::Told),
    ("versionInfo", Form::Told),
    ("waits", Form::Told),
    // Fields of Marathon that are not supported here.
    ("check", Form::Void("not supported: use healthChecks or readinessChecks")),
    (
        "executorResources",
        Form::Void("not supported: apps run as commands without an executor of their own"),
    ),
    ("ipAddress", Form::Object(IP_ADDRESS)),
    ("residency", Form::Object(RESIDENCY)),
    ("secrets", Form::Map(&Form::Object(SECRET_SOURCE))),
    ("storeUrls", Form::Void("not supported: list the files in fetch")),
    ("taskRateLimit", Form::Void("not supported: set backoffSeconds and backoffFactor")),
]);

const START_CONDITION: &[Field] = &[
    ("state", Form::Needed(&Form::Word(&["STARTED", "HEALTHY", "COMPLETE"]))),
    ("optional", Form::Flag),
];

const EXTERNAL: &[Field] = &[
    ("name", Form::Needed(&Form::Text)),
    (
        "provider",
        Form::Needed(&Form::Only(
            &["tepui"],
            "only the provider tepui is supported: its volumes are directories that stay on one machine",
        )),
    ),
    ("size", Form::Whole(1_000_000_000)),
    ("subpath", Form::Text),
    ("noCopy", Form::Flag),
    ("mustExist", Form::Flag),
    ("upload", Form::Text),
    ("options", Form::Void("the provider tepui has no options: set size, subpath or noCopy")),
];

/// What happens to instances with persistent volumes whose agent is away.
const RESIDENCY: &[Field] = &[
    (
        "taskLostBehavior",
        Form::Only(
            &["WAIT_FOREVER"],
            "only WAIT_FOREVER is supported: an instance on another agent would start without its data",
        ),
    ),
    ("relaunchEscalationTimeoutSeconds", Form::Told),
];

const PERSISTENT: &[Field] = &[
    ("type", Form::Word(&["root", "path", "mount"])),
    ("size", Form::Needed(&Form::Whole(1_000_000_000))),
    ("maxSize", Form::Whole(1_000_000_000)),
    ("constraints", Form::List(&Form::List(&Form::Plain))),
    ("profileName", Form::Void("storage profiles are not supported")),
];

const CONTAINER: &[Field] = &[
    ("type", Form::Word(&["MESOS", "DOCKER"])),
    ("docker", Form::Object(DOCKER)),
    ("volumes", Form::List(&Form::Object(VOLUME))),
    ("portMappings", Form::List(&Form::Object(PORT_MAPPING))),
    (
        "linuxInfo",
        Form::Void("not supported: the isolation of containers is configured on the agents"),
    ),
];

const DOCKER: &[Field] = &[
    ("image", Form::Needed(&Form::Text)),
    ("network", Form::Only(&["HOST", "BRIDGE"], JOIN)),
    ("portMappings", Form::List(&Form::Object(PORT_MAPPING))),
    ("parameters", Form::List(&Form::Object(PARAMETER))),
    ("privileged", Form::Void("privileged containers are not supported")),
    ("forcePullImage", Form::Flag),
    ("credential", NO_CREDENTIALS),
    ("pullConfig", Form::Object(SECRET)),
];

const PARAMETER: &[Field] =
    &[("key", Form::Needed(&Form::Text)), ("value", Form::Needed(&Form::Text))];

const NO_CREDENTIALS: Form =
    Form::Void("use pullConfig, or configure credentials on the agents with --docker-config");

const VOLUME: &[Field] = &[
    ("containerPath", Form::Needed(&Form::Text)),
    ("hostPath", Form::Text),
    ("mode", Form::Word(&["RO", "RW"])),
    ("persistent", Form::Object(PERSISTENT)),
    ("external", Form::Object(EXTERNAL)),
    ("secret", Form::Text),
];

const PORT_MAPPING: &[Field] = &[
    ("containerPort", PORT),
    ("hostPort", PORT),
    ("servicePort", PORT),
    ("protocol", PROTOCOL),
    ("name", Form::Text),
    ("labels", WORDS),
    (
        "networkNames",
        Form::Void("an app joins one network, which all of its ports belong to: remove this field"),
    ),
];

const PROTOCOL: Form = Form::Word(&["tcp", "udp", "udp,tcp", "tcp,udp"]);

const NETWORK: &[Field] = &[
    ("mode", Form::Needed(&Form::Only(&[HOST, BRIDGED, JOINED], NETWORKS))),
    ("name", Form::Text),
    ("labels", Form::Told), // ignored on the host's network, as in Marathon
];

/// Fields of the deprecated `ipAddress`. Without the name of a network it is the address of the
/// agent, as in Apache Mesos.
const IP_ADDRESS: &[Field] = &[
    ("networkName", Form::Void(JOIN)),
    (
        "discovery",
        Form::Object(&[(
            "ports",
            Form::Void("not supported: list the ports in container.portMappings"),
        )]),
    ),
    ("groups", Form::Told),
    ("labels", Form::Told),
];

const FETCH: &[Field] = &[
    ("uri", Form::Needed(&Form::Text)),
    ("extract", Form::Flag),
    ("executable", Form::Flag),
    ("cache", Form::Flag),
    ("destPath", Form::Text),
];

const PORT_DEFINITION: &[Field] =
    &[("port", PORT), ("protocol", PROTOCOL), ("name", Form::Text), ("labels", WORDS)];

const HEALTH_CHECK: &[Field] = &[
    (
        "protocol",
        Form::Word(&["HTTP", "HTTPS", "TCP", "COMMAND", "MESOS_HTTP", "MESOS_HTTPS", "MESOS_TCP"]),
    ),
    ("path", Form::Text),
    ("portIndex", PORT),
    ("port", PORT),
    ("command", Form::Object(&[("value", Form::Needed(&Form::Text))])),
    ("gracePeriodSeconds", Form::Number),
    ("intervalSeconds", Form::Number),
    ("timeoutSeconds", Form::Number),
    ("maxConsecutiveFailures", COUNT),
    ("delaySeconds", Form::Number),
    ("ignoreHttp1xx", Form::Flag),
    ("ipProtocol", Form::Only(&["IPv4"], "only IPv4 is supported")),
];

const READINESS_CHECK: &[Field] = &[
    ("name", Form::Text),
    ("protocol", Form::Only(&["HTTP"], "only HTTP is supported")),
    ("path", Form::Text),
    ("portName", Form::Text),
    ("intervalSeconds", Form::Number),
    ("timeoutSeconds", Form::Number),
    ("httpStatusCodesForReady", Form::List(&Form::Whole(999))),
    ("preserveLastResponse", Form::Void("not supported: responses are not stored")),
];

const UPGRADE: &[Field] =
    &[("minimumHealthCapacity", Form::Number), ("maximumOverCapacity", Form::Number)];

const UNREACHABLE: &[Field] =
    &[("inactiveAfterSeconds", Form::Number), ("expungeAfterSeconds", Form::Number)];

/// Fields of a group. Its apps and groups are checked when they are read.
pub(crate) const GROUP: Form = Form::Object(&[
    ("id", Form::Text),
    ("apps", Form::List(&Form::Any)),
    ("groups", Form::List(&Form::Any)),
    ("dependencies", TEXTS),
    ("version", Form::Told),
    ("pods", Form::Void("pods are not supported: define their containers as apps")),
    ("enforceRole", Form::Void("all apps run in the role of this scheduler: remove this field")),
]);

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// Returns an app that sets every supported field.
    fn everything() -> Value {
        let words = json!({"a": "b"});
        json!({
            "id": "/a", "args": ["run"], "entrypoint": ["sh"], "user": "nobody", "instances": 1, "cpus": 1.5,
            "resourceLimits": {"cpus": "unlimited", "mem": 512},
            "env": {"a": "b", "c": {"secret": "s"}}, "secrets": {"s": {"source": "db"}},
            "constraints": [["hostname", "UNIQUE"]], "uris": ["u"],
            "fetch": [{"uri": "u", "extract": true, "executable": true, "cache": true, "destPath": "d"}],
            "container": {
                "type": "MESOS", "docker": {"image": "i", "network": "HOST", "forcePullImage": true,
                                             "parameters": [{"key": "init", "value": "true"}]},
                "volumes": [{"containerPath": "c", "hostPath": "/h", "mode": "RO"},
                            {"containerPath": "/s", "secret": "s"},
                            {"containerPath": "data", "persistent": {
                                "type": "mount", "size": 1, "maxSize": 2, "constraints": [["path", "LIKE", "/a"]]}}],
                "portMappings": [{"containerPort": 0, "hostPort": 0, "servicePort": 0,
                                  "protocol": "tcp", "name": "n", "labels": words}],
            },
            "networks": [{"mode": "host"}],
            "healthChecks": [{"protocol": "COMMAND", "command": {"value": "true"}, "path": "/"}],
            "readinessChecks": [{"portName": "n"}], "dependencies": ["/b"], "labels": words,
            "unreachableStrategy": "disabled", "residency": {"taskLostBehavior": "WAIT_FOREVER"},
            "taskKillGracePeriodSeconds": 1, "killSelection": "OLDEST_FIRST", "requirePorts": false,
        })
    }

    #[test]
    fn all_printed_fields_are_accepted() {
        let app = crate::app::read_app(everything(), &crate::path::PathId::root()).unwrap();
        let mut told = crate::view::definition_json(&app, crate::version::Version(1));
        assert_eq!(APP.check(&mut told), [], "a field of App is not in the table");
    }

    #[test]
    fn unsupported_features_are_rejected_with_their_path() {
        let refused = |more: Value, path: &str| {
            let misfits = APP.check(&mut more.clone());
            assert_eq!(misfits.first().map(|it| it.path.as_str()), Some(path), "{more}");
        };
        let external =
            json!({"containerPath": "data", "external": {"name": "a", "provider": "dvdi"}});
        refused(
            json!({"container": {"type": "MESOS", "volumes": [external]}}),
            "/container/volumes(0)/external/provider",
        );
        let docker = |more: &str, value: Value| json!({"container": {"type": "DOCKER", "docker": {"image": "i", more: value}}});
        refused(docker("network", json!("USER")), "/container/docker/network");
        refused(docker("privileged", json!(true)), "/container/docker/privileged");
        refused(
            docker("parameters", json!([{"key": "init"}])),
            "/container/docker/parameters(0)/value",
        );
        refused(json!({"networks": [{"mode": "overlay"}]}), "/networks(0)/mode");
        refused(json!({"networks": [{}]}), "/networks(0)/mode");
        refused(json!({"secrets": {"a": {"from": "b"}}}), "/secrets/a/from");
        refused(json!({"env": {"PASSWORD": {"value": "a"}}}), "/env/PASSWORD/value");
    }
}
