//! The names by which services find each other.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use small_code::{SortedMap, SortedSet};

use super::project::Project;
use super::values::{text_of, texts};

/// The names in a file. Invalid values are reported when their service is converted.
#[derive(Debug, Default)]
pub(super) struct Names {
    /// For each service, its key, `container_name`, aliases, and names in the `links` of others.
    given: SortedMap<String, BTreeSet<String>>,
    /// For each service, its `hostname`, unless another service has that name too, and comes first.
    hostnames: BTreeMap<String, String>,
}

impl Names {
    /// Reads all services, so that the names of one do not depend on the selection.
    pub(super) fn of(project: &Project) -> Names {
        let mut names = Names::default();
        let list = |value: &Value| texts(value, "").unwrap_or_default();
        for (name, service) in &project.all {
            let networks = service["networks"].as_object().into_iter().flat_map(|it| it.values());
            let own = names.given.entry(name.clone()).or_default();
            own.insert(name.clone());
            own.extend(text_of(&service["container_name"]));
            own.extend(networks.flat_map(|it| list(&it["aliases"])));
            for link in list(&service["links"]) {
                if let Some((other, alias)) = link.split_once(':') {
                    names.given.entry(other.to_owned()).or_default().insert(alias.to_owned());
                }
            }
        }
        let mut taken =
            names.given.values().flatten().map(|it| it.to_lowercase()).collect::<SortedSet<_>>();
        for (name, service) in &project.all {
            let hostname = text_of(&service["hostname"]);
            if let Some(hostname) = hostname.filter(|it| taken.insert(it.to_lowercase())) {
                names.hostnames.insert(name.clone(), hostname);
            }
        }
        names
    }

    /// Returns the names that the file gives to a service, and its `hostname` if that leads to it.
    pub(super) fn of_service(
        &self,
        service: &str,
    ) -> (impl Iterator<Item = &String>, Option<&String>) {
        (self.given.get(service).into_iter().flatten(), self.hostnames.get(service))
    }
}
