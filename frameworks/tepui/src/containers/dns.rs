//! Name servers for containers, in the JSON of Mesos.

use agent::containerizer::ContainerDns;
use serde::Deserialize;

use crate::flags;

/// Name servers for the containers of each network.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Servers(pub(super) Vec<ContainerDns>);

/// The value of `--default_container_dns`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, default)]
#[derive(Default)]
struct Flag {
    mesos: Vec<Entry>,
    docker: Vec<Entry>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry {
    /// `CNI` for Mesos; `BRIDGE` or `USER` for Docker.
    #[serde(default)]
    network_mode: String,
    #[serde(default)]
    network_name: Option<String>,
    dns: Dns,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Dns {
    nameservers: Vec<String>,
    #[serde(default)]
    search: Vec<String>,
    #[serde(default)]
    options: Vec<String>,
}

/// Parses the value of the flag.
pub(super) fn parse(value: &str) -> Result<Servers, String> {
    let text = flags::text(value)?;
    if text.is_empty() {
        return Ok(Servers::default());
    }
    let flag: Flag = serde_json::from_str(&text).map_err(|error| error.to_string())?;
    let entries = flag.mesos.into_iter().chain(flag.docker);
    Ok(Servers(entries.map(container_dns).collect()))
}

fn container_dns(entry: Entry) -> ContainerDns {
    let bridge = (entry.network_mode == "BRIDGE").then(|| "bridge".to_owned());
    let Dns { nameservers, search, options } = entry.dns;
    let mut lines: Vec<String> = Vec::new();
    lines.extend((!search.is_empty()).then(|| format!("search {}", search.join(" "))));
    lines.extend((!options.is_empty()).then(|| format!("options {}", options.join(" "))));
    lines.extend(nameservers.iter().map(|server| format!("nameserver {server}")));
    ContainerDns { network: bridge.or(entry.network_name), resolv_conf: lines.join("\n") + "\n" }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_servers_have_the_format_of_mesos() {
        let text = r#"{
            "mesos": [{"network_mode": "CNI", "network_name": "net1", "dns": {"nameservers": ["8.8.8.8"]}}],
            "docker": [{"network_mode": "BRIDGE", "dns": {"nameservers": ["1.1.1.1"], "search": ["a", "b"]}}]
        }"#;
        let Servers(servers) = parse(text).unwrap();
        assert_eq!(servers[0].network.as_deref(), Some("net1"));
        assert_eq!(servers[1].network.as_deref(), Some("bridge"));
        assert_eq!(servers[1].resolv_conf, "search a b\nnameserver 1.1.1.1\n");
        assert_eq!(parse("").unwrap(), Servers::default());
        assert!(parse(r#"{"mesos": [{}]}"#).is_err());
    }
}
