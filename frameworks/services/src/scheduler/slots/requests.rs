//! Requests for the resources of free slots.

use types::{Constraint, Offer, Resources, Siblings, TaskRequest};

use super::start::{Needs, completed};
use super::{Home, SUPPORTS_VOLUMES, at, moves};
use crate::app::{DataVolume, DiskKind};
use crate::deployment::Definition;
use crate::scheduler::ServiceScheduler;

/// Maximum number of agents whose disks are requested for a new volume.
const AGENTS_MAX: usize = 10;

impl ServiceScheduler {
    /// Returns the requests for the free slots of an app. `request`: that of an instance without volumes.
    pub(in crate::scheduler) fn slot_requests(
        &self,
        definition: &Definition,
        request: &TaskRequest,
    ) -> Vec<TaskRequest> {
        let (app, volumes) = (&definition.app, definition.app.data_volumes());
        let mut request = TaskRequest { role: self.slot_role(), count: 0, ..request.clone() };
        request.constraints.push(SUPPORTS_VOLUMES.clone());
        let (mut requests, mut new) = (Vec::new(), 0);
        for slot in moves(app.instances, 0, &self.occupants(definition, false)).start {
            if self.slots.doubt(&app.id, slot).is_some() {
                continue;
            }
            let Ok(machine) = self.machine_for(app, slot) else {
                continue;
            };
            let home = self.slots.home(&app.id, slot);
            let home = home.filter(|it| machine.is_none_or(|machine| *machine == it.agent_id));
            let is_made = |home: &&Home| {
                let held = self.slots.held_by(home);
                home.has_data || volumes.iter().all(|it| home.is_held(it, &held))
            };
            match (home.filter(is_made), machine) {
                (Some(home), _) => requests.extend(self.request_home(home, &volumes, &request)),
                (None, Some(machine)) => {
                    let name = format!("{} {slot}", request.name);
                    let constraints = vec![at(machine)];
                    let there = TaskRequest { name, constraints, count: 1, ..request.clone() };
                    requests.extend(self.request_new(&volumes, &there));
                }
                (None, None) => new += 1,
            }
        }
        let request = TaskRequest { count: new, ..request };
        if new > 0 {
            requests.extend(self.request_new(&volumes, &request));
        }
        requests
    }

    /// Returns the request for a slot whose data is on one machine. `None`: the data is lost.
    fn request_home(
        &self,
        home: &Home,
        volumes: &[DataVolume],
        request: &TaskRequest,
    ) -> Option<TaskRequest> {
        let held = self.slots.held_by(home);
        let needs = Needs { plain: &request.need, volumes };
        let need = match home.missing_volume(volumes, &held).is_none() {
            true => {
                let added = volumes.iter().filter(|it| !home.is_held(it, &held));
                let added: Vec<DataVolume> = added.cloned().collect();
                let need = completed(home, held, needs);
                let machine = self.slots.machines.get(&home.agent_id);
                let free = machine.map_or_else(Resources::new, |it| it.free.clone());
                // The master explains which disk is missing.
                with_space(&need, &added, &free).unwrap_or_else(|| &need + &missing_disks(&added))
            }
            false if self.slots.is_listed(&home.agent_id) => return None,
            // The master has not listed the agent yet.
            false => with_space(&request.need, volumes, &Resources::new())?,
        };
        Some(TaskRequest {
            name: format!("{} {}", request.name, home.slot),
            constraints: vec![at(&home.agent_id)],
            count: 1,
            need,
            ..request.clone()
        })
    }

    /// Returns the requests for slots without data.
    fn request_new(&self, volumes: &[DataVolume], request: &TaskRequest) -> Vec<TaskRequest> {
        if volumes.iter().all(|it| it.disk.kind == DiskKind::Root) {
            let need = with_space(&request.need, volumes, &Resources::new());
            let request = |need| TaskRequest { need, ..request.clone() };
            return need.map(request).into_iter().collect();
        }
        self.request_disks(volumes, request)
    }

    /// Returns the requests for slots whose volumes are on additional disks. Offers only contain these if a request
    /// names them, so there is one for each agent with suitable disks.
    fn request_disks(&self, volumes: &[DataVolume], request: &TaskRequest) -> Vec<TaskRequest> {
        let agents = self.slots.disks.iter();
        let mut agents: Vec<(&Offer, Resources)> = agents
            .filter_map(|agent| {
                let need = with_space(&request.need, volumes, &agent.resources)?;
                Some((agent, need))
            })
            .collect();
        let has_room = |(agent, need): &(&Offer, Resources)| {
            let mut constraints = request.constraints.iter().filter(|it| it.is_of_agent());
            agent.resources.find(need, &request.role).is_some()
                && constraints.all(|it| it.fits(agent, &Siblings::default()))
        };
        let has_any_room = agents.iter().any(has_room);
        if has_any_room {
            agents.retain(has_room);
        }
        // Free resources may be offered to other frameworks at the moment, so the next agents are requested each time
        // that the master has listed its agents.
        if agents.len() > AGENTS_MAX {
            let next = self.slots.surveys * AGENTS_MAX % agents.len();
            agents.rotate_left(next);
            agents.truncate(AGENTS_MAX);
        }
        if has_any_room {
            let requests = agents.into_iter().map(|(agent, need)| TaskRequest {
                name: format!("{} on {}", request.name, agent.agent_id),
                need,
                ..and(request, at(&agent.agent_id))
            });
            return requests.collect();
        }
        // The master explains what the agents lack, or which disk is missing.
        if let [_, ..] = agents[..] {
            let hosts: Vec<&str> = agents.iter().map(|(agent, _)| &*agent.hostname).collect();
            let with_disks = Constraint::new("hostname", "LIKE", Some(&hosts.join("|")));
            return vec![with_disks.map_or_else(|_| request.clone(), |it| and(request, it))];
        }
        vec![TaskRequest { need: &request.need + &missing_disks(volumes), ..request.clone() }]
    }
}

/// Returns disks of the kinds that volumes need, which no agent has.
fn missing_disks(volumes: &[DataVolume]) -> Resources {
    let missing = volumes.iter().filter_map(DataVolume::missing_disk);
    Resources::try_from(missing.collect::<Vec<_>>()).unwrap_or_default()
}

/// Adds a constraint to a request.
fn and(request: &TaskRequest, constraint: Constraint) -> TaskRequest {
    let constraints = request.constraints.iter().cloned();
    TaskRequest { constraints: constraints.chain([constraint]).collect(), ..request.clone() }
}

/// Adds the space of new volumes to the resources that a slot needs. `None`: the agent has no suitable disks.
fn with_space(need: &Resources, volumes: &[DataVolume], free: &Resources) -> Option<Resources> {
    let (mut need, mut free) = (need.clone(), free.clone());
    for volume in volumes {
        let space = Resources::try_from(vec![volume.space(&free)?]).ok()?;
        free -= &space;
        need += space;
    }
    Some(need)
}
