//! Ports at which the services of a project connect to each other.

use std::collections::{BTreeSet, HashMap};

use serde_json::Value;

use super::project::Project;
use super::values::{Fields, text_of, texts};

/// An index of these references, so that a project is read once, and not once for each service.
#[derive(Debug, Default)]
pub(super) struct Mentions {
    /// For each host name in variables and commands, its ports, as in `db:5432`.
    ports: HashMap<String, BTreeSet<u16>>,
}

impl Mentions {
    /// Reads all services. Invalid values are reported when their service is converted.
    pub(super) fn of(project: &Project) -> Mentions {
        let mut mentions = Mentions::default();
        for service in project.all.values() {
            let list =
                |key: &str| service.get(key).and_then(|it| texts(it, "").ok()).unwrap_or_default();
            let environment = service.get("environment").and_then(Value::as_object);
            let values = environment.into_iter().flat_map(Fields::values).filter_map(text_of);
            for text in values.chain(list("command")).chain(list("entrypoint")) {
                for (host, port) in addresses(&text) {
                    mentions.ports.entry(host.to_owned()).or_default().insert(port);
                }
            }
        }
        mentions
    }

    /// Returns the ports that follow a host name.
    pub(super) fn ports(&self, host: &str) -> impl Iterator<Item = u16> {
        self.ports.get(host).into_iter().flatten().copied()
    }
}

/// Returns the host names with a port in a text.
fn addresses(text: &str) -> impl Iterator<Item = (&str, u16)> {
    let is_name = |c: char| c.is_alphanumeric() || "-_.".contains(c);
    text.match_indices(':').filter_map(move |(place, _)| {
        let host = text[..place].rsplit(|c| !is_name(c)).next()?;
        let port = text[place + 1..].split(|c: char| !c.is_ascii_digit()).next()?;
        Some((host, port.parse().ok().filter(|port| *port > 0)?))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_are_found_after_whole_names() {
        let url = "postgres://u:p@db:5432/app,mydb:1,db.shop:2,db:x,db:0,(db:6)";
        let expected = [("db", 5432), ("mydb", 1), ("db.shop", 2), ("db", 6)];
        assert_eq!(addresses(url).collect::<Vec<_>>(), expected);
    }
}
