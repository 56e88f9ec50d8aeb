//! Apps with names and published ports: tells the master about them, and refuses a port that is in use.

use std::collections::BTreeMap;
use std::sync::Arc;

use api::services::{
    OtherMachines, PortOfMachines, PortUser, PublishedSummary, ServiceInfo, ServicePort,
    ServiceSummary, TakenPorts,
};
use sdk::NotPublished;
use small_code::{SortedMap, SortedSet};

use super::{Refused, ServiceScheduler};
use crate::app::{App, Flaw, Flaws};
use crate::path::{PathId, entries_in};

/// Apps with names or published ports.
#[derive(Debug, Default)]
pub(super) struct PublishedApps {
    apps: SortedMap<PathId, ServiceInfo>,
    /// The same as a list for the master.
    list: Arc<[ServiceInfo]>,
    /// Why the master does not publish ports. `None`: it does, or has not answered yet.
    refused: Option<NotPublished>,
    /// Ports that daemons and other schedulers have.
    taken: TakenPorts,
    /// Latest reports of the master.
    summaries: SortedMap<String, ServiceSummary>,
}

impl PublishedApps {
    /// Returns the apps for the master.
    pub(super) fn list(&self) -> Arc<[ServiceInfo]> {
        self.list.clone()
    }

    /// Records the definition of an app. `None`: it is removed.
    pub(super) fn set(&mut self, path: &PathId, app: Option<&App>) {
        let service = app.and_then(App::service);
        if self.apps.get(path) == service.as_ref() {
            return;
        }
        match service {
            None => drop(self.apps.remove(path)),
            Some(service) => drop(self.apps.insert(path.clone(), service)),
        }
        self.list = self.apps.values().cloned().collect();
    }

    /// Records the answer of the master.
    pub(super) fn answered(&mut self, answer: Result<(), NotPublished>) {
        self.refused = answer.err();
    }

    /// Records the ports that the master would refuse.
    pub(super) fn set_taken(&mut self, ports: TakenPorts) {
        self.taken = ports;
    }

    /// Returns whether an app of another scheduler publishes a port.
    pub(super) fn is_of_other_scheduler(&self, port: PortOfMachines) -> bool {
        self.taken.user_of(port) == Some(PortUser::Service)
    }

    /// Checks a port of an app against the rest of the cluster. A port that the app has already prevents no change.
    fn check_free(&self, path: &PathId, port: PortOfMachines) -> Result<(), Flaws> {
        let mut had = self.apps.get(path).into_iter().flat_map(|it| &it.ports);
        match self.taken.user_of(port) {
            Some(user) if !had.any(|it| it.on_machines() == Some(port)) => {
                Err(Flaw::new("/", format!("port {port} of {path} {}", user.refusal())).into())
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Records the reports of the master.
    pub(super) fn reported(&mut self, services: Vec<ServiceSummary>) {
        let services = services.into_iter();
        self.summaries =
            services.map(|it| (it.service.info.id.clone(), it)).collect::<SortedMap<_, _>>();
    }

    /// Returns the published ports of an app, and which machines listen on them, as far as the master has reported it.
    fn ports(&self, path: &PathId) -> Vec<PublishedSummary> {
        let known = self.summaries.get(path.as_str());
        let known = known.map_or(&[][..], |summary| &summary.ports);
        let wanted = self.apps.get(path).map_or(&[][..], |info| &info.ports);
        let port = |port: PortOfMachines| {
            let reported = known.iter().find(|it| it.port == port).cloned();
            reported.unwrap_or(PublishedSummary {
                port,
                taken_by: None,
                used_by: None,
                machines: Vec::new(),
                others: OtherMachines::default(),
            })
        };
        let wanted = wanted.iter().filter_map(ServicePort::on_machines);
        wanted.map(port).collect()
    }
}

impl ServiceScheduler {
    /// Returns the ports of an app on which all machines listen.
    pub(crate) fn published_ports(&self, path: &PathId) -> Vec<PublishedSummary> {
        self.published.ports(path)
    }

    /// Returns the ports that these definitions publish, and no stored one does.
    pub(super) fn new_ports<'a>(&self, apps: impl Iterator<Item = &'a App>) -> Vec<PortOfMachines> {
        let ports = apps.filter_map(App::service).flat_map(|it| it.ports);
        let mut new = ports.filter_map(|it| it.on_machines()).collect::<SortedSet<_>>();
        let stored = self.published.apps.values().flat_map(|it| &it.ports);
        for port in stored.filter_map(ServicePort::on_machines) {
            new.remove(&port);
        }
        new.into_iter().collect()
    }

    /// Checks the published ports of new definitions. `None` in `apps` removes an app.
    pub(super) fn check_published(
        &self,
        apps: &BTreeMap<PathId, Option<App>>,
    ) -> Result<(), Refused> {
        let mut taken: SortedMap<PortOfMachines, &PathId> = SortedMap::new();
        // Ports that an app keeps do not prevent other changes of it.
        let stays = |path: &PathId, info: &ServiceInfo| {
            let new = apps.get(path);
            new.is_none_or(|app| app.as_ref().and_then(App::service).as_ref() == Some(info))
        };
        let published = self.published.apps.iter();
        for (path, info) in published.filter(|(path, info)| stays(path, info)) {
            let ports = info.ports.iter().filter_map(ServicePort::on_machines);
            taken.extend(ports.map(|port| (port, path)));
        }
        for (path, app) in entries_in(apps, &PathId::root()) {
            let Some(service) = app.as_ref().and_then(App::service) else {
                continue;
            };
            if self.published.apps.get(path) == Some(&service) {
                continue;
            }
            if let Some(why) = &self.published.refused {
                let why = why.clone();
                return Err(Refused::NotPublished(path.clone(), why));
            }
            for port in service.ports.iter().filter_map(ServicePort::on_machines) {
                self.published.check_free(path, port)?;
                if let Some(app) = taken.insert(port, path).filter(|app| *app != path) {
                    let app = app.clone();
                    return Err(Refused::PortTaken { port, app });
                }
            }
        }
        Ok(())
    }
}
