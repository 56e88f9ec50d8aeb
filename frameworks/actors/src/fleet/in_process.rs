//! The fleet of a program without a cluster: one host, which has room for all actors and never ends.

use std::time::Duration;

use types::{Offer, Resources, Role};

use super::host::Host;
use super::{ACTORS_MAX, Fleet, Gathering, HostNumber, Limits};

impl Fleet {
    /// Creates a fleet that ignores resources and constraints. Returns it with its host, which has yet to register.
    pub(crate) fn in_process(limits: Limits) -> (Fleet, HostNumber) {
        let mut fleet = Fleet::new(Limits { least: 0, most: 1, idle: Duration::MAX, ..limits });
        let place = Offer {
            id: "none".parse().expect("a valid id"),
            framework_id: "none".parse().expect("a valid id"),
            agent_id: "none".parse().expect("a valid id"),
            hostname: "localhost".to_owned(),
            role: Role::any(),
            resources: Resources::new(),
            attributes: Default::default(),
            executor_ids: Vec::new(),
            agent_address: String::new(),
            unavailability: None,
            request: None,
        };
        let total = Resources::new().cpus(ACTORS_MAX as f64);
        fleet.hosts.insert(0, Host::new(&place, total, Duration::ZERO));
        fleet.uniform_need = Some(Resources::new().cpus(1.0));
        fleet.gathering = Gathering::Over;
        (fleet, 0)
    }
}
