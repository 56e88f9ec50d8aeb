//! Parsing of apps, and of partial updates to them.

use sdk::placement::Constraint;
use sdk::server::Form;
use serde_json::{Map, Value, json};

use super::check::{ITEMS_MAX, TOO_LONG};
use super::fields::APP;
use super::{App, DEFAULT_PORT, Flaw, Flaws, JOINED};
use crate::path::PathId;
use crate::version::Version;
use crate::view::definition_json;

/// Fields that exclude each other: an update that sets the first one removes the second.
const EITHER: [(&str, &str); 6] = [
    ("dependencies", "startConditions"),
    ("cmd", "args"),
    ("cmd", "entrypoint"),
    ("args", "cmd"),
    ("entrypoint", "cmd"),
    ("ports", "portDefinitions"),
];

/// Lists whose length is limited.
const LISTS: [&str; 4] = ["constraints", "dependencies", "fetch", "uris"];

/// Parses an app. Relative IDs are resolved against `base`.
///
/// # Errors
/// Returns all errors in the definition.
pub fn read_app(json: Value, base: &PathId) -> Result<App, Flaws> {
    // As in Marathon, the dependencies of an app that is defined alone are relative to the app itself.
    let from = (!base.is_root()).then_some(base);
    read(json, base, from)
}

/// Parses an app of a group. Relative IDs are resolved against the group.
///
/// # Errors
/// Returns all errors in the definition.
pub(crate) fn read_member(json: Value, group: &PathId) -> Result<App, Flaws> {
    read(json, group, Some(group))
}

/// Parses an app. `from`: where relative dependencies start. `None`: at the app itself.
fn read(json: Value, base: &PathId, from: Option<&PathId>) -> Result<App, Flaws> {
    let mut fields = checked(&APP, json)?;
    check_lengths(&fields)?;
    check_networks(&fields)?;
    let Some(id) = fields.get("id").and_then(Value::as_str) else {
        return Err(Flaw::new("/id", "an app needs an ID").into());
    };
    let id = PathId::parse(id, base).map_err(|error| Flaw::new("/id", error))?;
    fields.insert("id".to_owned(), json!(id));
    if !fields.contains_key("ports") && !fields.contains_key("portDefinitions") {
        // Apps that list no ports get one, as in Marathon.
        let port = json!({"name": DEFAULT_PORT});
        fields.insert("portDefinitions".to_owned(), json!([port]));
        fields.insert("defaultPort".to_owned(), json!(true));
    }
    build(fields, from.unwrap_or(&id), None)
}

/// Applies a partial update: fields that it does not contain keep their values.
///
/// # Errors
/// Returns all errors in the resulting definition.
pub fn update_app(app: &App, mut json: Value) -> Result<App, Flaws> {
    let Ok(Value::Object(mut fields)) = serde_json::to_value(app.clone().with_networks()) else {
        return Err(Flaw::new("/", "the current definition cannot be read").into());
    };
    let mut names = Vec::new();
    if let Value::Object(said) = &mut json {
        said.retain(|_, value| !value.is_null());
        names.extend(said.keys().cloned());
        // Unchanged fields are accepted even if a new app could not set them.
        let told = definition_json(app, Version::default());
        said.retain(|name, value| {
            // Fractions of seconds are rounded up for clients, so a whole number may be a change.
            let repeats = told[name] == *value && name != "ports" && !name.ends_with("Seconds");
            !repeats && fields.get(name) != Some(value)
        });
    }
    let changes = checked(&APP, json)?;
    check_lengths(&changes)?;
    check_networks(&changes)?;
    let says = |name: &str| names.iter().any(|said| said == name);
    for (said, other) in EITHER {
        if says(said) && !says(other) {
            fields.remove(other);
        }
    }
    // The network of Docker, from before Marathon 1.5, replaces that of the app.
    let docker = changes.get("container").map(|it| &it["docker"]);
    if docker.is_some_and(|docker| docker["network"].is_string()) {
        fields.remove("networks");
    }
    let ports = changes.contains_key("ports") && !says("portDefinitions");
    if ports || changes.contains_key("portDefinitions") {
        fields.remove("defaultPort");
    }
    fields.extend(changes);
    fields.insert("id".to_owned(), json!(app.id));
    build(fields, &app.id, Some(app))
}

/// Checks an object against a form. Fields that are null count as missing.
pub(crate) fn checked(form: &Form, mut json: Value) -> Result<Map<String, Value>, Flaws> {
    let variables = json.get("env").and_then(Value::as_object).into_iter().flatten();
    let unset = variables.filter(|(_, value)| value.is_null()).map(|(name, _)| {
        Flaw::new(format!("/env/{name}"), "has no value: write \"\" for an empty one, or remove it")
    });
    let mut flaws: Vec<Flaw> = unset.collect();
    flaws.extend(form.check(&mut json).into_iter().map(Flaw::from));
    match json {
        Value::Object(fields) if flaws.is_empty() => Ok(fields),
        _ => Err(Flaws(flaws)),
    }
}

/// Builds an app from checked fields. `from`: where relative dependencies start. `before`: the present definition.
fn build(
    mut fields: Map<String, Value>,
    from: &PathId,
    before: Option<&App>,
) -> Result<App, Flaws> {
    if let Some(Value::Array(ports)) = fields.remove("ports")
        && !fields.contains_key("portDefinitions")
    {
        let ports = ports.into_iter().map(|port| json!({"port": port}));
        fields.insert("portDefinitions".to_owned(), ports.collect());
    }
    if let Some(Value::Array(paths)) = fields.get_mut("dependencies") {
        for (place, path) in paths.iter_mut().enumerate() {
            let text = path.as_str().unwrap_or_default();
            let absolute = PathId::parse(text, from);
            let flaw = |error| Flaw::new(format!("/dependencies({place})"), error);
            *path = json!(absolute.map_err(flaw)?);
        }
    }
    if let Some(Value::Object(conditions)) = fields.get_mut("startConditions") {
        let absolute = |(path, condition): (String, Value)| match PathId::parse(&path, from) {
            Ok(path) => Ok((path.to_string(), condition)),
            Err(error) => Err(Flaw::new(format!("/startConditions/{path}"), error)),
        };
        let all = std::mem::take(conditions).into_iter().map(absolute);
        *conditions = all.collect::<Result<_, _>>()?;
    }
    if let Some(Value::Array(checks)) = fields.get_mut("healthChecks") {
        let checks = checks.iter_mut().filter_map(Value::as_object_mut);
        for check in checks.filter(|check| !check.contains_key("delaySeconds")) {
            check.insert("defaultDelay".to_owned(), json!(true));
        }
    }
    if let Some(Value::Array(constraints)) = fields.get("constraints") {
        check_constraints(constraints)?;
    }
    let residency = fields.remove("residency");
    let has_strategies =
        ["upgradeStrategy", "unreachableStrategy"].map(|it| fields.contains_key(it));
    let unread = |error: serde_json::Error| Flaw::new("/", error);
    let app: App = serde_json::from_value(Value::Object(fields)).map_err(unread)?;
    let app = app.with_data_strategies(has_strategies);
    if residency.is_some() && !app.keeps_data() {
        let text =
            "only apps with a persistent volume stay on their agent: add one to container.volumes";
        return Err(Flaw::new("/residency", text).into());
    }
    app.validate_after(before)?;
    Ok(app.with_networks())
}

/// Rejects lists that are too long before their items are read: the patterns of constraints take time and memory.
fn check_lengths(fields: &Map<String, Value>) -> Result<(), Flaws> {
    let is_long = |name: &&&str| {
        let items = fields.get(**name).and_then(Value::as_array);
        items.is_some_and(|items| items.len() > ITEMS_MAX)
    };
    let flaws = LISTS.iter().filter(is_long);
    let flaws: Vec<Flaw> = flaws.map(|name| Flaw::new(format!("/{name}"), TOO_LONG)).collect();
    match flaws.is_empty() {
        true => Ok(()),
        false => Err(Flaws(flaws)),
    }
}

/// Checks that exactly the networks of the mode `container` have a name, and that an app joins only one.
fn check_networks(fields: &Map<String, Value>) -> Result<(), Flaws> {
    let networks = fields.get("networks").and_then(Value::as_array);
    let networks = networks.map_or(&[][..], Vec::as_slice);
    for (place, network) in networks.iter().enumerate() {
        let path = format!("/networks({place})/name");
        let joins = network["mode"] == JOINED;
        match network["name"].as_str() {
            None | Some("") if joins => {
                return Err(
                    Flaw::new(path, "is missing: expected the name of a CNI network").into()
                );
            }
            Some(_) if !joins => {
                let text = "only a network with the mode container has a name";
                return Err(Flaw::new(path, text).into());
            }
            None | Some(_) if joins && networks.len() > 1 => {
                return Err(Flaw::new("/networks", "an app can join only one network").into());
            }
            None | Some(_) => {}
        }
    }
    Ok(())
}

fn check_constraints(constraints: &[Value]) -> Result<(), Flaws> {
    let flaw = |(place, constraint): (usize, &Value)| {
        let words = constraint.as_array().into_iter().flatten();
        let words: Vec<&str> = words.filter_map(Value::as_str).collect();
        let error = words.join(":").parse::<Constraint>().err()?;
        Some(Flaw::new(format!("/constraints({place})"), error))
    };
    let flaws: Vec<Flaw> = constraints.iter().enumerate().filter_map(flaw).collect();
    match flaws.is_empty() {
        true => Ok(()),
        false => Err(Flaws(flaws)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(json: Value) -> Result<App, Flaws> {
        read_app(json, &PathId::root())
    }

    #[test]
    fn printed_apps_parse_to_the_same_definition() {
        let app = read(json!({
            "id": "shop/web", "cmd": "run", "instances": 3, "ports": [0, 80],
            "constraints": [["hostname", "UNIQUE"], ["rack", "GROUP_BY", 3]],
            "dependencies": ["../db", "/cache"], "storeUrls": [], "user": null,
            "unreachableStrategy": "disabled",
        }))
        .unwrap();
        assert_eq!(app.id.as_str(), "/shop/web");
        assert_eq!(app.dependencies[0].as_str(), "/shop/db");
        assert_eq!(app.port_definitions[1].port, 80);
        let mut told = serde_json::to_value(&app).unwrap();
        assert_eq!(told["constraints"][1], json!(["rack", "GROUP_BY", "3"]));
        told["tasksRunning"] = json!(3);
        told["tasksComplete"] = json!(0);
        assert_eq!(read(told).unwrap(), app);
    }

    #[test]
    fn partial_updates_keep_missing_fields() {
        let app = read(json!({"id": "/a", "cmd": "run", "env": {"X": "y"}, "ports": [0]})).unwrap();
        let args = update_app(&app, json!({"args": ["ls", "/"], "instances": 7})).unwrap();
        assert_eq!((&args.cmd, args.instances), (&None, 7));
        assert_eq!(args.env, app.env);
        let ports = update_app(&app, json!({"ports": [1, 2]})).unwrap();
        assert_eq!(ports.port_definitions.len(), 2);
    }

    #[test]
    fn apps_without_listed_ports_get_one() {
        let ports = |more: Value| {
            let mut app = json!({"id": "/a", "cmd": "run"});
            crate::view::extend(&mut app, more);
            read(app).unwrap().port_definitions.len()
        };
        assert_eq!(ports(json!({})), 1);
        assert_eq!(ports(json!({"ports": []})), 0);
        assert_eq!(ports(json!({"portDefinitions": []})), 0);
        assert_eq!(ports(json!({"ports": [0, 0]})), 2);
    }

    #[test]
    fn only_the_default_port_is_optional() {
        let app = read(json!({"id": "/a", "cmd": "run"})).unwrap();
        assert!(app.does_without_port());
        let change = |change: Value| update_app(&app, change).unwrap().does_without_port();
        assert!(change(json!({"instances": 3})));
        assert!(change(
            json!({"healthChecks": [{"protocol": "COMMAND", "command": {"value": "true"}}]})
        ));
        assert!(!change(json!({"healthChecks": [{"protocol": "TCP"}]})));
        assert!(!change(json!({"ports": [0]})));
        assert!(!change(json!({"portDefinitions": [{"name": "http"}]})));
        assert!(
            !read(json!({"id": "/a", "cmd": "run", "ports": [0]})).unwrap().does_without_port()
        );
    }

    #[test]
    fn app_sent_back_unchanged_stays_the_same() {
        let ports = json!([{"name": "http", "port": 80}]);
        let app = read(json!({"id": "/a", "cmd": "run", "portDefinitions": ports})).unwrap();
        let told = crate::view::definition_json(&app, crate::version::Version(1));
        assert_eq!(told["ports"], json!([80]));
        assert_eq!(update_app(&app, told).unwrap(), app);
        let app = read(json!({"id": "/a", "cmd": "run"})).unwrap();
        let told = crate::view::definition_json(&app, crate::version::Version(1));
        assert_eq!(update_app(&app, told).unwrap(), app);
        let both = json!({"cmd": "run", "args": ["ls"]});
        assert!(update_app(&app, both).is_err(), "a command is a line or words");
    }

    #[test]
    fn printed_defaults_do_not_change_an_app() {
        let app = read(json!({"id": "/a", "cmd": "run", "healthChecks": [{"protocol": "TCP"}]}));
        let app = app.unwrap();
        let told = crate::view::definition_json(&app, crate::version::Version(1));
        assert_eq!(told["healthChecks"][0]["delaySeconds"], 15);
        assert_eq!(told["healthChecks"][0]["portIndex"], 0);
        assert_eq!(told["portDefinitions"][0]["name"], "default");
        let host = json!({"networks": [{"mode": "host"}]});
        assert!(app.runs_like(&update_app(&app, host).unwrap()));
        assert!(app.runs_like(&read(told.clone()).unwrap()));
        let mut unnamed = app.clone();
        unnamed.port_definitions[0].name = None;
        assert!(unnamed.runs_like(&app));
        assert!(update_app(&app, told).unwrap().health_checks[0].default_delay);
        let at_once = json!({"healthChecks": [{"protocol": "TCP", "delaySeconds": 0}]});
        let at_once = update_app(&app, at_once).unwrap();
        assert!(at_once.runs_like(&app) && !app.runs_like(&at_once));
        let slower = json!({"healthChecks": [{"protocol": "TCP", "delaySeconds": 30}]});
        assert!(!app.runs_like(&update_app(&app, slower).unwrap()));
    }

    #[test]
    fn errors_of_the_present_definition_do_not_prevent_changes() {
        let mut app = read(json!({"id": "/a", "cmd": "run"})).unwrap();
        app.labels.insert(crate::app::NAMES.to_owned(), "localhost".to_owned());
        let updated = update_app(&app, json!({"instances": 2})).unwrap();
        assert_eq!((updated.instances, &updated.labels), (2, &app.labels));
        let flaws = update_app(&app, json!({"backoffFactor": 0.5})).unwrap_err().0;
        assert_eq!(flaws[0].path, "/backoffFactor");
        assert_eq!(flaws.len(), 1);
    }

    #[test]
    fn unnamed_networks_mean_the_host_network() {
        let app = |address: Value| read(json!({"id": "/a", "cmd": "run", "ipAddress": address}));
        assert!(app(json!({})).is_ok());
        assert!(app(json!({"groups": ["a"], "labels": {"b": "c"}})).is_ok());
        assert!(app(json!({"networkName": "overlay"})).is_err());
        let ports = json!({"ports": [{"number": 80, "name": "http"}]});
        assert!(app(json!({"discovery": ports})).is_err());
        let labelled =
            json!({"id": "/a", "cmd": "run", "networks": [{"mode": "host", "labels": {"a": "b"}}]});
        assert!(read(labelled).is_ok());
    }

    #[test]
    fn unsupported_old_values_can_be_sent_back() {
        let mut app = read(json!({"id": "/a", "cmd": "run"})).unwrap();
        let overlay = crate::app::Network { mode: "container".to_owned(), name: None };
        app.networks = vec![overlay];
        let mut again = serde_json::to_value(&app).unwrap();
        again["instances"] = json!(2.0);
        assert_eq!(update_app(&app, again).unwrap().instances, 2);
        let other = json!({"networks": [{"mode": "container", "name": ""}]});
        assert!(update_app(&app, other).is_err());
    }

    #[test]
    fn app_joins_one_network_by_name() {
        let app = |networks: Value| read(json!({"id": "/a", "cmd": "run", "networks": networks}));
        let joined = app(json!([{"mode": "container", "name": "overlay"}])).unwrap();
        assert_eq!(joined.joined_network(), Some("overlay"));
        assert!(joined.has_own_network() && !joined.is_bridged());
        assert_eq!(joined.needed_ports(), []);
        for (wrong, path) in [
            (json!([{"mode": "container"}]), "/networks(0)/name"),
            (json!([{"mode": "host", "name": "a"}]), "/networks(0)/name"),
            (
                json!([{"mode": "container", "name": "a"}, {"mode": "container", "name": "b"}]),
                "/networks",
            ),
        ] {
            assert_eq!(app(wrong).unwrap_err().0[0].path, path);
        }
    }

    #[test]
    fn long_lists_are_rejected_before_they_are_read() {
        for (name, item) in [
            // The item is invalid, which would be found first.
            ("constraints", json!(["hostname", "LIKE", "("])),
            ("dependencies", json!("A")),
            ("uris", json!("")),
        ] {
            let list = |length| json!({"id": "/a", name: vec![item.clone(); length]});
            let flaws = read(list(ITEMS_MAX + 1)).unwrap_err().0;
            assert_eq!(flaws, [Flaw::new(format!("/{name}"), TOO_LONG)]);
            assert_ne!(read(list(ITEMS_MAX)).err().map(|it| it.0), Some(flaws));
        }
    }

    #[test]
    fn invalid_fields_are_rejected_with_their_path() {
        let flaw = |mut more: Value| {
            crate::view::extend(&mut more, json!({"id": "/a", "cmd": "x"}));
            read(more).unwrap_err().0.remove(0).path
        };
        assert_eq!(read(json!([])).unwrap_err().0[0].path, "/");
        assert_eq!(read(json!({"cmd": "x"})).unwrap_err().0[0].path, "/id");
        assert_eq!(flaw(json!({"instnaces": 3})), "/instnaces");
        assert_eq!(flaw(json!({"residency": {"x": 1}})), "/residency/x");
        assert_eq!(flaw(json!({"dependencies": ["A"]})), "/dependencies(0)");
        assert_eq!(flaw(json!({"cpus": "many"})), "/cpus");
        assert_eq!(flaw(json!({"env": {"VAT": 19}})), "/env/VAT");
        for (key, field) in [("log-driver", "key"), ("shm-size", "value")] {
            let docker = json!({"image": "i", "parameters": [{"key": key, "value": "abc"}]});
            let path = flaw(json!({"container": {"docker": docker}}));
            assert_eq!(path, format!("/container/docker/parameters(0)/{field}"));
        }
        let near = json!({"constraints": [["a", "UNIQUE"], ["a", "NEAR"]]});
        assert_eq!(flaw(near), "/constraints(1)");
        let check = json!({"protocol": "TCP", "maxConsecutiveFailure": 9});
        let checks = json!({"healthChecks": [check]});
        assert_eq!(flaw(checks), "/healthChecks(0)/maxConsecutiveFailure");
    }
}
