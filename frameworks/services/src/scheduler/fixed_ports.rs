//! Ports that instances need on their own machine. Refuses those that the definitions rule out. Agents report the ones
//! that other tasks and programs use. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use api::services::{PortOfMachines, PortUser, ServicePort};
use small_code::{Collect as _, SortedMap, SortedSet};

use super::draft::Draft;
use super::{Change, Refused, ServiceScheduler};
use crate::app::{App, Flaw, Flaws};
use crate::path::PathId;
use crate::request::Note;

fn published_ports(app: &App) -> Vec<PortOfMachines> {
    let ports = app.service().into_iter().flat_map(|it| it.ports);
    ports.filter_map(|it: ServicePort| it.on_machines()).collect()
}

fn refusal(port: PortOfMachines, app: &App, why: &str) -> Refused {
    Flaws::from(Flaw::new("/", format!("port {port} of {} {why}", app.id))).into()
}

impl ServiceScheduler {
    fn stored_app(&self, path: &PathId) -> Option<&App> {
        Some(&*self.service(path)?.wanted.as_ref()?.app)
    }

    /// Checks the ports that apps get by a change. `None` in `apps` removes an app. Ports that an app keeps prevent no
    /// change.
    pub(super) fn check_fixed_ports(
        &self,
        apps: &BTreeMap<PathId, Option<App>>,
    ) -> Result<(), Refused> {
        let (mut new_fixed, mut new_published) = (Vec::new(), Vec::new());
        for app in apps.values().flatten() {
            let stored = self.stored_app(&app.id);
            let had =
                stored.filter(|it| it.instances > 0).map(App::fixed_ports).unwrap_or_default();
            let fixed = app.fixed_ports().into_iter();
            let fixed = fixed.filter(|it| app.instances > 0 && !had.contains(it));
            new_fixed.extend(fixed.map(|(ip, port)| (app, ip, port)));
            let had = stored.map(published_ports).unwrap_or_default();
            let published = published_ports(app).into_iter().filter(|it| !had.contains(it));
            new_published.extend(published.map(|port| (app, port)));
        }
        if new_fixed.is_empty() && new_published.is_empty() {
            return Ok(());
        }
        let kept = self.services.keys().filter(|path| !apps.contains_key(*path));
        let after = kept.filter_map(|path| self.stored_app(path)).chain(apps.values().flatten());
        let mut publishers = SortedMap::new();
        let mut users: SortedMap<PortOfMachines, Vec<(Option<Ipv4Addr>, &App)>> = SortedMap::new();
        for app in after {
            publishers.extend(published_ports(app).into_iter().map(|port| (port, &app.id)));
            for (ip, port) in app.fixed_ports().into_iter().filter(|_| app.instances > 0) {
                users.entry(port).or_default().push((ip, app));
            }
        }
        for (app, port) in new_published {
            if let Some((_, user)) =
                users.get(&port).into_iter().flatten().find(|it| it.0.is_none())
            {
                let why = format!("is used by {} on its machines: choose another port", user.id);
                return Err(refusal(port, app, &why));
            }
        }
        for (app, ip, port) in new_fixed {
            if let Some(other) = publishers.get(&port).filter(|_| ip.is_none()) {
                return Err(Refused::PortTaken { port, app: (*other).clone() });
            }
            if ip.is_none() && self.published.is_of_other_scheduler(port) {
                return Err(refusal(port, app, &PortUser::Service.refusal()));
            }
            if !app.has_own_network() && !self.is_offered(port.number) {
                let why = "is not among the ports of any agent: choose one of those, or give the app a network of its own";
                return Err(refusal(port, app, why));
            }
            let rivals = users.get(&port).into_iter().flatten();
            let rivals = rivals.filter(|(its, other)| *its == ip && other.id != app.id);
            let rivals: Vec<&App> = rivals.map(|(_, other)| *other).collect();
            if let Some(rival) = rivals.first().filter(|_| !self.has_machine(app, &rivals, apps)) {
                let why = format!(
                    "is also needed by {}, and no other machine is left for it: choose another port",
                    rival.id
                );
                return Err(refusal(port, app, &why));
            }
        }
        Ok(())
    }

    /// Returns whether an agent has a port among its resources. True while no agents are known.
    fn is_offered(&self, port: u16) -> bool {
        let port = u64::from(port);
        self.survey.is_empty()
            || self.survey.resources().any(|resources| {
                let ports = resources.total_ports();
                ports.as_slice().iter().any(|it| it.begin <= port && port <= it.end)
            })
    }

    /// Returns whether a machine is left for an app beside others with the same port. Those that are not `changed` keep
    /// theirs.
    fn has_machine(
        &self,
        app: &App,
        rivals: &[&App],
        changed: &BTreeMap<PathId, Option<App>>,
    ) -> bool {
        let mut machines = SortedSet::from_iter(self.agents_for(app, usize::MAX));
        let mut taken = 0;
        for rival in rivals {
            let its = self.agents_for(rival, usize::MAX);
            let instances = if changed.contains_key(&rival.id) { 1 } else { rival.instances };
            taken += its.len().min(instances as usize);
            machines.extend(its);
        }
        machines.is_empty() || taken < machines.len()
    }

    /// Returns the ports of the instances that a change replaces, or that are ending anyway.
    pub(super) fn released_ports(&self, change: &Change) -> BTreeSet<u16> {
        if change.apps.values().flatten().all(|app| app.fixed_ports().is_empty()) {
            return BTreeSet::new();
        }
        let ending = self.instances.values().filter(|it| {
            it.killing || change.apps.contains_key(&it.app) || self.stored_app(&it.app).is_none()
        });
        ending.flat_map(|it| it.ports.iter().copied()).collect_set()
    }

    /// Warns about ports and numbers of instances that will not be as the apps of a draft ask.
    pub(super) fn note_ports(&self, draft: &mut Draft) {
        for app in draft.change.apps.values().flatten() {
            let mut warn = |text: String| draft.notes.push(Note::warning(&app.id, text));
            // The conversion of a project has its own warning, with the place in the file.
            for ip in app.replaced_addresses().into_iter().filter(|_| draft.group.is_none()) {
                warn(format!("machines listen on 127.0.0.1, not on {ip}"));
            }
            if let Some(text) = self.lack_of_machines(app) {
                warn(text);
            }
        }
    }
}
