//! Assignment of service ports: each app gets ports that no other app has.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use small_code::Collect as _;

use super::ServiceScheduler;
use crate::app::App;
use crate::path::PathId;

/// Range of assigned service ports, the same as in Marathon.
const CHOSEN: RangeInclusive<u16> = 10_000..=20_000;

/// Service ports that a change can assign.
pub(super) struct FreePorts {
    /// Ports that the change itself lists.
    named: BTreeSet<u16>,
    /// Ports of all apps, before and after the change.
    taken: BTreeSet<u16>,
    rest: RangeInclusive<u16>,
}

impl ServiceScheduler {
    /// Returns the service ports that neither existing apps nor the change use.
    pub(super) fn free_ports(&self, apps: &BTreeMap<PathId, Option<App>>) -> FreePorts {
        let ports = |app: &App| app.needed_ports().into_iter().map(|port| port.service);
        let named = apps.values().flatten().flat_map(ports).collect_set();
        let there = self.services.values().filter_map(|it| it.wanted.as_ref());
        let taken = there.flat_map(|definition| ports(&definition.app));
        FreePorts { taken: taken.chain(named.iter().copied()).collect_set(), named, rest: CHOSEN }
    }

    /// Assigns the service ports that an app leaves open: its previous ones, or else the lowest
    /// free ones.
    pub(super) fn choose_ports(&self, app: &mut App, free: &mut FreePorts) {
        if app.require_ports {
            return; // these are ports on the agents, not service ports
        }
        let had = self.service(&app.id).and_then(|service| service.wanted.as_ref());
        let had = had.map(|definition| definition.app.needed_ports()).unwrap_or_default();
        for (place, port) in app.service_ports_mut().into_iter().enumerate() {
            if *port > 0 {
                continue;
            }
            let same = had.get(place).map(|port| port.service);
            let same = same.filter(|port| *port > 0 && free.named.insert(*port));
            // 0 if all ports are in use.
            *port = same.or_else(|| free.next()).unwrap_or(0);
        }
    }
}

impl FreePorts {
    fn next(&mut self) -> Option<u16> {
        let taken = &self.taken;
        self.rest.find(|port| !taken.contains(port))
    }
}
