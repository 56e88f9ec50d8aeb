//! Configuration files of networks.

use std::fs;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::PublishedPort;

/// Supported versions of the specification, in ascending order.
const VERSIONS: [&str; 5] = ["0.3.0", "0.3.1", "0.4.0", "1.0.0", "1.1.0"];
/// Plugin of Apache Mesos that publishes ports. It consists of the plugin in its field `delegate`, and of
/// what `portmap` does.
const PORT_MAPPER: &str = "mesos-cni-port-mapper";
/// Capability of plugins that publish ports.
const PORT_MAPPINGS: &str = "portMappings";

/// Configuration of a network.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct NetworkConfig {
    /// Name of the network.
    pub name: String,
    /// Version of the specification that the configuration follows.
    pub(super) version: String,
    /// Configuration of each plugin, in the order in which they are called.
    pub(super) plugins: Vec<Value>,
}

/// Returns the names of all networks with a valid configuration in a directory.
pub fn names(directory: &Path) -> Vec<String> {
    let configs = files(directory).into_iter().filter_map(|(path, text)| parse(&text, &path).ok());
    configs.map(|config| config.name).collect()
}

/// Returns the names and contents of configuration files, in alphabetical order.
fn files(directory: &Path) -> Vec<(PathBuf, String)> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let files = entries.filter_map(|entry| {
        let path = entry.path();
        let extension = path.extension()?.to_str()?;
        let text = matches!(extension, "conf" | "conflist" | "json")
            .then(|| fs::read_to_string(&path).ok())??;
        Some((path, text))
    });
    let mut files: Vec<_> = files.collect();
    files.sort_unstable();
    files
}

/// Parses a configuration. `path` is its file.
fn parse(text: &str, path: &Path) -> Result<NetworkConfig, String> {
    let config: Value = serde_json::from_str(text).map_err(|error| error.to_string())?;
    let name = config["name"].as_str();
    let name = name.ok_or("the field `name` is missing")?.to_owned();
    let version = version(&config)?;
    let mut plugins = match &config["plugins"] {
        Value::Array(plugins) => plugins.clone(),
        _ if config["type"].is_string() => vec![config.clone()],
        _ => Vec::new(),
    };
    let is_list = config["type"].is_null();
    if is_list && config["loadOnlyInlinedPlugins"] != true && is_file_name(&name) {
        // Since version 1.1, other packages can add plugins in a directory with the name of the network.
        for (path, text) in files(&path.with_file_name(&name)) {
            let plugin = serde_json::from_str(&text);
            plugins.push(plugin.map_err(|error| format!("{}: {error}", path.display()))?);
        }
    }
    let plugins: Vec<Value> = plugins.into_iter().flat_map(without_port_mapper).collect();
    if plugins.is_empty() || plugins.iter().any(|plugin| !plugin["type"].is_string()) {
        return Err("a plugin without the field `type`".to_owned());
    }
    Ok(NetworkConfig { name, version, plugins })
}

fn is_file_name(name: &str) -> bool {
    !name.is_empty() && !name.contains('/') && name != "." && name != ".."
}

/// Returns the highest version that the configuration and this agent support.
fn version(config: &Value) -> Result<String, String> {
    let listed = config["cniVersions"].as_array().into_iter().flatten();
    let listed = listed.chain([&config["cniVersion"]]);
    let listed: Vec<&str> = listed.filter_map(Value::as_str).collect();
    let mut supported = VERSIONS.iter().rev();
    match supported.find(|version| listed.contains(version)) {
        Some(version) => Ok((*version).to_owned()),
        None if listed.is_empty() => Ok(VERSIONS[0].to_owned()),
        None => Err(format!(
            "cniVersion {} is not supported: expected {}",
            listed.join(", "),
            VERSIONS.join(", ")
        )),
    }
}

/// Replaces the plugin of Apache Mesos that publishes ports by those that other container runtimes
/// use.
fn without_port_mapper(plugin: Value) -> Vec<Value> {
    if plugin["type"] != PORT_MAPPER {
        return vec![plugin];
    }
    let publish = json!({"type": "portmap", "capabilities": {PORT_MAPPINGS: true}});
    vec![plugin["delegate"].clone(), publish]
}

impl NetworkConfig {
    /// Finds the network `name` in the configuration files of a directory. `None`: there is no such
    /// network.
    ///
    /// # Errors
    /// Its configuration is invalid, or it cannot publish these ports.
    pub fn find(
        directory: &Path,
        name: &str,
        publishes: bool,
    ) -> Result<Option<NetworkConfig>, String> {
        let mut invalid = None;
        for (path, text) in files(directory) {
            let shown = path.display();
            match parse(&text, &path) {
                Ok(config) if config.name == name => {
                    return match publishes && !config.publishes() {
                        true => Err(format!(
                            "the network {name} does not publish ports: add the plugin portmap to {shown}"
                        )),
                        false => Ok(Some(config)),
                    };
                }
                Err(error) if text.contains(&format!("\"{name}\"")) => {
                    invalid = Some(format!("the network {name} is invalid: {shown}: {error}"));
                }
                Ok(_) | Err(_) => {}
            }
        }
        invalid.map_or(Ok(None), Err)
    }

    fn publishes(&self) -> bool {
        self.plugins.iter().any(has_port_mappings)
    }

    /// Returns the configuration for a call of a plugin. `previous`: result of the plugin before it.
    pub(super) fn of_plugin(
        &self,
        plugin: &Value,
        request: &str,
        ports: &[PublishedPort],
        previous: Option<&Value>,
    ) -> Value {
        let mut fields: Map<String, Value> = plugin.as_object().cloned().unwrap_or_default();
        fields.remove("capabilities");
        fields.insert("name".to_owned(), json!(self.name));
        fields.insert("cniVersion".to_owned(), json!(self.version));
        if let Some(previous) = previous {
            fields.insert("prevResult".to_owned(), previous.clone());
        }
        if has_port_mappings(plugin) {
            let ports: Vec<Value> = ports.iter().map(mapping).collect();
            let runtime = json!({PORT_MAPPINGS: ports});
            fields.insert("runtimeConfig".to_owned(), runtime);
        }
        // As in Apache Mesos.
        let request: Value = serde_json::from_str(request).unwrap_or_default();
        let args = fields.entry("args").or_insert_with(|| json!({}));
        args["org.apache.mesos"] = json!({"network_info": request});
        Value::Object(fields)
    }
}

fn has_port_mappings(plugin: &Value) -> bool {
    plugin["capabilities"][PORT_MAPPINGS] == true
}

fn mapping(port: &PublishedPort) -> Value {
    let mut mapping = json!({
        "hostPort": port.host_port,
        "containerPort": port.container_port,
        "protocol": port.protocol,
    });
    if let Some(ip) = port.host_ip {
        mapping["hostIP"] = json!(ip);
    }
    mapping
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Protocol;

    #[test]
    fn single_plugins_and_lists_are_networks() {
        let directory = std::env::temp_dir().join(format!("cni-config-{}", std::process::id()));
        fs::create_dir_all(&directory).unwrap();
        let write = |name: &str, text: Value| {
            fs::write(directory.join(name), text.to_string()).unwrap();
        };
        write("b.conf", json!({"cniVersion": "0.3.1", "name": "one", "type": "bridge"}));
        let publish = json!({"type": "portmap", "capabilities": {"portMappings": true}});
        let plugins = json!([{"type": "bridge"}, publish]);
        write("a.conflist", json!({"cniVersion": "1.0.0", "name": "list", "plugins": plugins}));
        write("c.conf", json!({"cniVersion": "9.0.0", "name": "later", "type": "bridge"}));
        fs::write(directory.join("d.txt"), "{}").unwrap();
        let find = |name: &str, publishes| NetworkConfig::find(&directory, name, publishes);
        assert_eq!(names(&directory), ["list", "one"]);
        assert_eq!(find("list", true).unwrap().unwrap().plugins.len(), 2);
        fs::create_dir_all(directory.join("list")).unwrap();
        write("list/tuning.conf", json!({"type": "tuning"}));
        let plugins = find("list", true).unwrap().unwrap().plugins;
        assert_eq!(plugins[2], json!({"type": "tuning"}));
        assert!(find("one", false).unwrap().is_some());
        assert!(find("one", true).unwrap_err().contains("portmap"));
        assert!(find("later", false).unwrap_err().contains("9.0.0"));
        assert_eq!(find("other", false), Ok(None));
        fs::remove_dir_all(&directory).unwrap();
    }

    #[test]
    fn highest_common_version_is_used() {
        for (config, expected) in [
            (json!({}), Some("0.3.0")),
            (json!({"cniVersion": "1.1.0"}), Some("1.1.0")),
            (
                json!({"cniVersion": "0.3.1", "cniVersions": ["0.4.0", "1.0.0", "0.3.0"]}),
                Some("1.0.0"),
            ),
            (json!({"cniVersion": "1.2.0", "cniVersions": ["1.1.0", "1.2.0"]}), Some("1.1.0")),
            (json!({"cniVersions": ["0.4.0"]}), Some("0.4.0")),
            (json!({"cniVersion": "0.2.0", "cniVersions": ["2.0.0"]}), None),
        ] {
            assert_eq!(version(&config).ok().as_deref(), expected, "{config}");
        }
    }

    #[test]
    fn plugins_get_ports_request_and_previous_result() {
        let delegate = json!({"type": "bridge", "bridge": "cni0"});
        let mapper =
            json!({"cniVersion": "0.3.1", "name": "n", "type": PORT_MAPPER, "delegate": delegate});
        let config = parse(&mapper.to_string(), Path::new("n.conf")).unwrap();
        assert_eq!(config.plugins.len(), 2);
        let port = PublishedPort {
            host_ip: None,
            host_port: 8080,
            container_port: 80,
            protocol: Protocol::Tcp,
        };
        let request = r#"{"name": "n"}"#;
        let previous = json!({"ips": []});
        let told = config.of_plugin(&config.plugins[1], request, &[port], Some(&previous));
        let expected = json!({
            "type": "portmap", "name": "n", "cniVersion": "0.3.1", "prevResult": previous,
            "runtimeConfig": {"portMappings": [{"hostPort": 8080, "containerPort": 80, "protocol": "tcp"}]},
            "args": {"org.apache.mesos": {"network_info": {"name": "n"}}},
        });
        assert_eq!(told, expected);
        let first = config.of_plugin(&config.plugins[0], request, &[port], None);
        assert_eq!((&first["bridge"], &first["runtimeConfig"]), (&json!("cni0"), &Value::Null));
    }
}
