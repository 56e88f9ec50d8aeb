//! Requests for missing instances.

use std::num::NonZero;

use api::kept_room::KEPT_MAX;
use sdk::placement::{Constraint, Survey};
use small_code::SortIndirect;
use types::TaskRequest;

use super::ServiceScheduler;
use super::launch::is_former;
use crate::app::App;
use crate::path::PathId;

/// Time allowed for the end of a task to reach the scheduler, and for a request to reach the master, in milliseconds.
const TRANSIT_MS: u64 = 1_000;

/// Returns the name of the request for the instances of an app.
pub(crate) fn request_name(app: &PathId) -> String {
    format!("app {app}")
}

impl ServiceScheduler {
    /// Returns the instances to launch as requests, those that have waited longest first.
    pub(super) fn requests(&self) -> Vec<TaskRequest> {
        let due = self.pending.iter().filter_map(|path| self.services.get(path));
        let mut due: Vec<_> = due.filter(|service| service.due > 0).collect();
        due.sort_indirect_by_key(|service| service.due_since_ms);
        let requests = due.into_iter().filter_map(|service| {
            let (aim, definition) = self.aim(&service.path)?;
            let app = &definition.app;
            let members = service.members.iter();
            let mut members = members.filter_map(|id| self.instances.get(id));
            let has_former = members.any(|instance| is_former(instance, aim, definition));
            let lasting = self.lasting(&service.path, definition);
            // Instances that are never stopped come first. The others follow in the next request.
            let least = app.instances.saturating_sub(app.preemptible);
            let count = match least.saturating_sub(lasting) {
                0 => service.due,
                _ if app.preemptible == 0 => service.due,
                missing => service.due.min(missing),
            };
            let request = TaskRequest {
                count,
                priority: app.urgency(lasting),
                since_ms: Some(service.due_since_ms),
                ..self.request(app, has_former)
            };
            Some(match definition.app.keeps_data() {
                true => self.slot_requests(definition, &request),
                false => vec![request],
            })
        });
        requests.flatten().chain(self.release_requests()).collect()
    }

    /// Announces the instances whose delay ends while the master can still keep the room of their predecessors.
    /// `now_ms`: time of the steady clock.
    pub(super) fn delayed_replacements(&self, now_ms: u64) -> impl Iterator<Item = TaskRequest> {
        let latest_ms = now_ms + KEPT_MAX.as_millis() as u64 - TRANSIT_MS;
        let delayed = self.services.values().filter(move |service| {
            service.missing > service.due && service.delayed_until(latest_ms).is_none()
        });
        delayed.map(|service| TaskRequest {
            role: self.role.clone(),
            ..sdk::delayed_replacement(request_name(&service.path))
        })
    }

    /// Returns the request for one instance of an app. `has_former`: there are instances of a former version, which the
    /// master cannot tell from the others. Then only the scheduler compares instances.
    fn request(&self, app: &App, has_former: bool) -> TaskRequest {
        let needed = app.needed_ports();
        let spec = app.task_spec();
        let (mut need, mut any) = (spec.need.clone(), 0);
        for port in needed.iter().filter(|_| !self.runs_without_port(app)) {
            match port.host.map(u64::from) {
                Some(host) if !app.has_own_network() || self.is_managed(host) => {
                    need = need.ports(host..=host);
                }
                Some(_) => {} // the agent checks that it is free
                None => any += u32::from(port.published),
            }
        }
        let constraints = spec.constraints();
        let constraints = constraints.filter(|it| !has_former || !it.is_of_siblings());
        let mut constraints: Vec<Constraint> = constraints.cloned().collect();
        if app.has_own_network() && needed.iter().any(|port| port.host.is_some()) {
            constraints.push(Constraint::per_agent(NonZero::<u32>::MIN)); // two cannot publish the same port
        }
        TaskRequest {
            role: self.role.clone(),
            ports: any,
            constraints,
            spread: true,
            ..TaskRequest::new(request_name(&app.id), need, 1)
        }
    }

    /// Returns whether an app runs without a port: it did not ask for one, and no agent offers any.
    pub(super) fn runs_without_port(&self, app: &App) -> bool {
        let none_has_ports = |survey: &Survey| {
            let mut agents = survey.resources();
            !survey.is_empty() && agents.all(|resources| resources.total_ports().is_empty())
        };
        app.does_without_port() && none_has_ports(&self.survey)
    }

    /// Returns the number of ports that an instance needs from its agent.
    pub(super) fn ports_of(&self, app: &App) -> u32 {
        let needed = app.needed_ports();
        let published = needed.iter().filter(|port| port.published).count() as u32;
        match self.runs_without_port(app) {
            true => 0,
            false => published,
        }
    }

    /// Returns whether agents offer a port, so that an instance has to take it from their resources.
    fn is_managed(&self, port: u64) -> bool {
        self.survey.resources().any(|resources| {
            let ports = resources.total_ports();
            let (first, last) = (ports.as_slice().first(), ports.as_slice().last());
            first.is_some_and(|it| it.begin <= port) && last.is_some_and(|it| port <= it.end)
        })
    }
}
