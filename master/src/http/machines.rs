//! Conversion of machines and maintenance schedules from and to the v1 API.

use mesos_api as v1;
use mesos_api::TimeInfo;
use mesos_api::convert::FieldError;
use mesos_api::maintenance::{ClusterStatus, DrainingMachine, InverseOfferAnswer};
use mesos_api::maintenance::{InverseOfferStatus, Schedule, Window as WindowMessage};
use small_code::SortedMap;
use types::{AgentId, MachineId, Unavailability};

use super::api_error::ApiError;
use crate::agents::machines::machine_of;
use crate::operators::snapshot::Snapshot;
use crate::registry::{Maintenance, Window};

/// Maximum length of a hostname, in bytes.
const MAX_HOSTNAME_BYTES: usize = 255;

/// Converts a maintenance schedule. `field` is its path, for errors.
pub(super) fn schedule_of(
    schedule: Schedule,
    api: &str,
    field: &str,
) -> Result<Maintenance, ApiError> {
    let windows = schedule.windows.into_iter().enumerate();
    let windows = windows.map(|(i, window)| {
        let field = format!("{field}windows[{i}].");
        let unavailability = Unavailability::try_from(window.unavailability);
        let unavailability = unavailability.map_err(|unfit| {
            let field = format!("{field}unavailability.{}", unfit.field);
            let text = unfit.text;
            ApiError::unfit(api, &FieldError { field, text })
        })?;
        let field = format!("{field}machine_ids");
        if window.machine_ids.is_empty() {
            let text = "List of machines in the maintenance window is empty".to_owned();
            return Err(ApiError::unfit(api, &FieldError { field, text }));
        }
        Ok(Window { machines: machines_of(window.machine_ids, api, &field)?, unavailability })
    });
    Ok(Maintenance::Schedule(windows.collect::<Result<_, ApiError>>()?))
}

/// Converts machine ids. `field` is their path, for errors.
pub(super) fn machines_of(
    ids: Vec<v1::MachineId>,
    api: &str,
    field: &str,
) -> Result<Vec<MachineId>, ApiError> {
    let ids = ids.into_iter().enumerate();
    let ids = ids.map(|(i, id)| {
        let wrong = |name: &str, text: String| {
            let field = format!("{field}[{i}]{name}");
            ApiError::unfit(api, &FieldError { field, text })
        };
        let hostname = id.hostname.unwrap_or_default();
        let ip = id.ip.filter(|ip| !ip.is_empty());
        if hostname.is_empty() && ip.is_none() {
            let text = "Both 'hostname' and 'ip' for a machine are empty";
            return Err(wrong("", text.to_owned()));
        }
        if hostname.len() > MAX_HOSTNAME_BYTES {
            let text = format!("is longer than {MAX_HOSTNAME_BYTES} bytes");
            return Err(wrong(".hostname", text));
        }
        let ip = ip.map(|ip| {
            ip.parse().map_err(|_| wrong(".ip", format!("Failed to parse IP address '{ip:.64}'")))
        });
        Ok(MachineId { hostname, ip: ip.transpose()? })
    });
    ids.collect()
}

fn message_of(id: &MachineId) -> v1::MachineId {
    v1::MachineId {
        hostname: Some(id.hostname.clone()).filter(|hostname| !hostname.is_empty()),
        ip: id.ip.map(|ip| ip.to_string()),
    }
}

impl Snapshot {
    /// Returns the maintenance schedule.
    pub(super) fn schedule(&self) -> Schedule {
        let windows = self.machines.windows().iter();
        let windows = windows.map(|window| WindowMessage {
            machine_ids: window.machines.iter().map(message_of).collect(),
            unavailability: window.unavailability.into(),
        });
        Schedule { windows: windows.collect() }
    }

    /// Returns the maintenance state of all machines, with the answers of frameworks.
    pub(super) fn cluster_status(&self) -> ClusterStatus {
        let mut agents: SortedMap<MachineId, Vec<&AgentId>> = SortedMap::new();
        for agent in self.cluster.agents() {
            let machine = machine_of(&agent.info, agent.pid.upid());
            agents.entry(machine).or_default().push(&agent.id);
        }
        let draining = self.machines.draining().map(|id| {
            let agents = agents.get(id).into_iter().flatten();
            let answers = agents.flat_map(|agent| self.leaving.answers(agent));
            let statuses = answers.map(|(framework, answer)| InverseOfferStatus {
                status: if answer.accepted {
                    InverseOfferAnswer::Accept
                } else {
                    InverseOfferAnswer::Decline
                },
                framework_id: framework.into(),
                timestamp: TimeInfo {
                    nanoseconds: i64::try_from(answer.at_ms.saturating_mul(1_000_000))
                        .unwrap_or(i64::MAX),
                },
            });
            DrainingMachine { id: message_of(id), statuses: statuses.collect() }
        });
        ClusterStatus {
            draining_machines: draining.collect(),
            down_machines: self.machines.down().map(message_of).collect(),
        }
    }
}
