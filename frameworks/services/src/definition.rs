//! Definitions of apps for people to edit.

use serde_json::Value;

use crate::app::App;
use crate::difference::fields;

/// Returns the definition of an app in Marathon's JSON, without fields that have their default value.
pub fn definition(app: &App) -> Value {
    let default = fields(&App::default());
    let mut definition = fields(app);
    if let Value::Object(fields) = &mut definition {
        // A definition without portDefinitions gets a port.
        let is_needed = |name: &str| ["id", "portDefinitions"].contains(&name);
        fields.retain(|name, value| is_needed(name) || default.get(name) != Some(value));
        if app.default_port {
            fields.remove("portDefinitions");
        }
    }
    definition
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::app::read_app;
    use crate::path::PathId;

    #[test]
    fn definition_is_short_and_can_be_applied_again() {
        let read = |json: Value| read_app(json, &PathId::root()).unwrap();
        let short = json!({
            "id": "/shop/web", "cmd": "serve", "instances": 2, "env": {"LEVEL": "3"},
            "portDefinitions": [{"port": 10001, "name": "http", "protocol": "tcp"}],
        });
        assert_eq!(definition(&read(short.clone())), short);
        let shortest = json!({"id": "/a", "cmd": "sleep 1000"});
        assert_eq!(definition(&read(shortest.clone())), shortest);
        let long = read(json!({
            "id": "/db", "args": ["db", "--all"], "cpus": 0.5, "mem": 64, "user": "www",
            "container": {"type": "MESOS", "docker": {"image": "db:1"},
                          "volumes": [{"containerPath": "/data", "hostPath": "/srv", "mode": "RW"}]},
            "healthChecks": [{"protocol": "HTTP", "path": "/"}], "constraints": [["hostname", "UNIQUE"]],
            "upgradeStrategy": {"minimumHealthCapacity": 0.5}, "dependencies": ["/shop"],
        }));
        let again = read(definition(&long));
        assert!(again.runs_like(&long), "{}", definition(&long));
        assert_eq!(again.upgrade_strategy, long.upgrade_strategy);
    }

    #[test]
    fn delay_of_a_check_is_only_exported_if_it_was_named() {
        let read = |json: Value| read_app(json, &PathId::root()).unwrap();
        let with = |check: Value| read(json!({"id": "/a", "cmd": "x", "healthChecks": [check]}));
        let (unnamed, named) = (with(json!({})), with(json!({"delaySeconds": 15})));
        for app in [&unnamed, &named] {
            let [before, after] = [app.clone(), read(definition(app))].map(|it| it.health_checks);
            assert_eq!(after[0].default_delay, before[0].default_delay);
        }
        let found = crate::difference::differences(&unnamed, &named);
        let found: Vec<&str> = found.iter().map(|it| it.field.as_str()).collect();
        assert_eq!(found, ["healthChecks(0)/delaySeconds"]);
    }

    #[test]
    fn saved_apps_run_alike_with_and_without_ports() {
        let read = |json: Value| read_app(json, &PathId::root()).unwrap();
        let mapped = json!([{"containerPort": 80, "hostPort": 0, "servicePort": 10_000}]);
        for (mode, mappings) in
            [("host", json!([])), ("container/bridge", json!([])), ("container/bridge", mapped)]
        {
            let app = read(json!({
                "id": "/db", "portDefinitions": [], "networks": [{"mode": mode}],
                "container": {"type": "MESOS", "docker": {"image": "db"}, "portMappings": mappings},
            }));
            let listed = crate::view::definition_json(&app, crate::version::Version(1));
            for saved in [definition(&app), listed] {
                assert!(read(saved.clone()).runs_like(&app), "{saved}");
            }
        }
    }
}
