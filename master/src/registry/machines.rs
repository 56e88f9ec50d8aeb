//! Maintenance schedule. A scheduled machine is draining until it is taken down. It leaves the
//! schedule when it is brought up. Pure.

use serde::{Deserialize, Serialize};
use small_code::{SortedMap, SortedSet};
use types::{MachineId, Unavailability};

/// Machines that are unavailable at the same time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Window {
    pub(crate) machines: Vec<MachineId>,
    pub(crate) unavailability: Unavailability,
}

/// Maintenance schedule and machines that are down.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Stored", into = "Stored")]
pub(crate) struct Machines {
    windows: Vec<Window>,
    /// Unavailability by machine, for quick access: each offer needs it.
    scheduled: SortedMap<MachineId, Unavailability>,
    /// Machines that are down. Each of them is in a window.
    down: SortedSet<MachineId>,
}

/// Stored form of the schedule.
#[derive(Serialize, Deserialize)]
struct Stored {
    windows: Vec<Window>,
    down: SortedSet<MachineId>,
}

impl From<Stored> for Machines {
    fn from(Stored { windows, down }: Stored) -> Self {
        let scheduled = by_machine(&windows);
        Self { windows, scheduled, down }
    }
}

impl From<Machines> for Stored {
    fn from(Machines { windows, down, .. }: Machines) -> Self {
        Self { windows, down }
    }
}

fn by_machine(windows: &[Window]) -> SortedMap<MachineId, Unavailability> {
    let times = windows.iter().flat_map(|window| {
        let machines = window.machines.iter();
        machines.map(|id| (id.clone(), window.unavailability))
    });
    times.collect::<SortedMap<_, _>>()
}

/// Maintenance operations.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Maintenance {
    /// Replaces the schedule.
    Schedule(Vec<Window>),
    /// Takes scheduled machines down.
    TakeDown(Vec<MachineId>),
    /// Brings machines up again, and removes them from the schedule.
    BringUp(Vec<MachineId>),
}

impl Maintenance {
    /// Returns the name of the change in the audit log, and the machines.
    pub(crate) fn described(&self) -> (&'static str, String) {
        let (name, machines): (_, Vec<&MachineId>) = match self {
            Maintenance::Schedule(windows) if windows.is_empty() => {
                return ("clear_maintenance", "all machines".to_owned());
            }
            Maintenance::Schedule(windows) => {
                let machines = windows.iter().flat_map(|window| &window.machines);
                ("schedule_maintenance", machines.collect())
            }
            Maintenance::TakeDown(ids) => ("take_down_machine", ids.iter().collect()),
            Maintenance::BringUp(ids) => ("bring_up_machine", ids.iter().collect()),
        };
        let machines: Vec<String> = machines.into_iter().map(MachineId::to_string).collect();
        (name, machines.join(", "))
    }
}

/// The reason why an operation is rejected, in the words of Apache Mesos.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum MachineFault {
    #[error("List of machines in the maintenance window is empty")]
    EmptyWindow,
    #[error("List of machines is empty")]
    NoMachines,
    #[error("Machine '{}' appears more than once in the schedule", json(.0))]
    Twice(MachineId),
    #[error("Machine '{}' is deactivated and cannot be removed from the schedule", json(.0))]
    Down(MachineId),
    #[error("Machine '{}' is not part of a maintenance schedule", json(.0))]
    NotScheduled(MachineId),
    #[error("Machine '{}' is not in DRAINING mode and cannot be brought down", json(.0))]
    NotDraining(MachineId),
    #[error("Machine '{}' is not in DOWN mode and cannot be brought up", json(.0))]
    NotDown(MachineId),
}

fn json(id: &MachineId) -> String {
    let mut fields = serde_json::Map::new();
    if !id.hostname.is_empty() {
        fields.insert("hostname".to_owned(), id.hostname.clone().into());
    }
    if let Some(ip) = id.ip {
        fields.insert("ip".to_owned(), ip.to_string().into());
    }
    serde_json::Value::from(fields).to_string()
}

impl Machines {
    pub(crate) fn windows(&self) -> &[Window] {
        &self.windows
    }

    /// Returns the machines that are down, ordered by id.
    pub(crate) fn down(&self) -> impl Iterator<Item = &MachineId> {
        self.down.iter()
    }

    pub(crate) fn is_down(&self, id: &MachineId) -> bool {
        self.down.contains(id)
    }

    /// Returns the machines that are scheduled but not down, ordered by id.
    pub(crate) fn draining(&self) -> impl Iterator<Item = &MachineId> {
        self.scheduled.keys().filter(|id| !self.is_down(id))
    }

    /// Returns whether no machine is scheduled.
    pub(crate) fn is_empty(&self) -> bool {
        self.windows.is_empty()
    }

    /// Returns when a machine is unavailable.
    pub(crate) fn unavailability(&self, id: &MachineId) -> Option<Unavailability> {
        self.scheduled.get(id).copied()
    }

    /// Applies an operation.
    ///
    /// # Errors
    /// Fails without changing anything if the machines are not in the required state.
    pub(crate) fn apply(&mut self, maintenance: Maintenance) -> Result<(), MachineFault> {
        match maintenance {
            Maintenance::Schedule(windows) => {
                if windows.iter().any(|window| window.machines.is_empty()) {
                    return Err(MachineFault::EmptyWindow);
                }
                let machines = windows.iter().flat_map(|window| &window.machines);
                let scheduled = distinct(machines)?;
                if let Some(id) = self.down.iter().find(|id| !scheduled.contains(id)) {
                    return Err(MachineFault::Down(id.clone()));
                }
                self.windows = windows;
            }
            Maintenance::TakeDown(ids) => {
                for id in some(&ids)? {
                    if self.is_down(id) {
                        return Err(MachineFault::NotDraining(id.clone()));
                    }
                    self.scheduled(id)?;
                }
                self.down.extend(ids);
            }
            Maintenance::BringUp(ids) => {
                let up = some(&ids)?;
                for id in &up {
                    self.scheduled(id)?;
                    if !self.is_down(id) {
                        return Err(MachineFault::NotDown((*id).clone()));
                    }
                }
                for window in &mut self.windows {
                    window.machines.retain(|id| !up.contains(id));
                }
                self.windows.retain(|window| !window.machines.is_empty());
                self.down.retain(|id| !up.contains(id));
            }
        }
        self.scheduled = by_machine(&self.windows);
        Ok(())
    }

    fn scheduled(&self, id: &MachineId) -> Result<Unavailability, MachineFault> {
        let unavailability = self.unavailability(id);
        unavailability.ok_or_else(|| MachineFault::NotScheduled(id.clone()))
    }
}

/// Checks that a list is not empty, and names each machine once.
fn some(ids: &[MachineId]) -> Result<SortedSet<&MachineId>, MachineFault> {
    if ids.is_empty() {
        return Err(MachineFault::NoMachines);
    }
    distinct(ids)
}

fn distinct<'a>(
    ids: impl IntoIterator<Item = &'a MachineId>,
) -> Result<SortedSet<&'a MachineId>, MachineFault> {
    let mut seen = SortedSet::new();
    for id in ids {
        if !seen.insert(id) {
            return Err(MachineFault::Twice(id.clone()));
        }
    }
    Ok(seen)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn machine(name: &str) -> MachineId {
        MachineId { hostname: name.to_owned(), ip: "10.0.0.1".parse().ok() }
    }

    fn window(names: &[&str], start_ns: i64) -> Window {
        Window {
            machines: names.iter().map(|name| machine(name)).collect(),
            unavailability: Unavailability { start_ns, duration: None },
        }
    }

    #[test]
    fn machine_goes_through_maintenance() {
        use Maintenance::{BringUp, Schedule, TakeDown};

        let mut machines = Machines::default();
        let (a, b) = (machine("a"), machine("B"));
        let windows = vec![window(&["a"], 1), window(&["b", "c"], 2)];
        machines.apply(Schedule(windows)).unwrap();
        assert_eq!(machines.unavailability(&b).unwrap().start_ns, 2);
        assert_eq!(machines.draining().count(), 3);
        let early = machines.apply(BringUp(vec![a.clone()]));
        assert_eq!(early, Err(MachineFault::NotDown(a.clone())));

        machines.apply(TakeDown(vec![a.clone()])).unwrap();
        assert!(machines.is_down(&a) && !machines.is_down(&b));
        let both = machines.apply(TakeDown(vec![b.clone(), a.clone()]));
        assert_eq!(both, Err(MachineFault::NotDraining(a.clone())));
        assert!(!machines.is_down(&b), "a rejected operation changes nothing");
        let without = machines.apply(Schedule(vec![window(&["b"], 3)]));
        assert_eq!(without, Err(MachineFault::Down(a.clone())));

        machines.apply(BringUp(vec![a.clone()])).unwrap();
        assert_eq!(machines.unavailability(&a), None);
        assert_eq!(machines.windows(), [window(&["b", "c"], 2)]);
        machines.apply(Schedule(Vec::new())).unwrap();
        assert!(machines.is_empty());
    }

    #[test]
    fn invalid_maintenance_calls_name_the_machine() {
        let mut machines = Machines::default();
        for (maintenance, text) in [
            (
                Maintenance::Schedule(vec![window(&[], 1)]),
                "List of machines in the maintenance window is empty",
            ),
            (
                Maintenance::Schedule(vec![window(&["a"], 1), window(&["A"], 2)]),
                r#"Machine '{"hostname":"A","ip":"10.0.0.1"}' appears more than once in the schedule"#,
            ),
            (Maintenance::TakeDown(vec![]), "List of machines is empty"),
            (
                Maintenance::TakeDown(vec![machine("a")]),
                r#"Machine '{"hostname":"a","ip":"10.0.0.1"}' is not part of a maintenance schedule"#,
            ),
        ] {
            assert_eq!(machines.apply(maintenance).unwrap_err().to_string(), text);
            assert_eq!(machines, Machines::default());
        }
    }
}
