//! Machines that join and leave the cluster, in its history.

use std::time::Duration;

use api::audit::{Action, Entry, Identity};
use libproc::prelude::Context;
use small_code::{SortIndirect as _, SortedMap};
use types::AgentId;

use super::PROGRAM;
use crate::process::MasterProcess;

/// Period in which the events of many machines share an entry, for example after a power failure.
const PERIOD: Duration = Duration::from_secs(2);
/// Number of events in a period that get an entry each, at once.
const SINGLE_MAX: usize = 5;
/// Maximum number of names in an entry for several machines.
const NAMED_MAX: usize = 10;

/// What has happened to a machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum MachineEvent {
    /// The agent has registered for the first time.
    Joined,
    /// The agent has registered again after it was lost.
    Returned,
    /// The agent does not answer.
    Lost,
    /// The agent has unregistered, or another one has taken its place.
    Left,
}

impl MachineEvent {
    /// Returns whether an entry of the history is an event that affects the tasks on a machine.
    pub(super) fn affects_tasks(entry: &Entry) -> bool {
        let all = [Self::Returned, Self::Lost, Self::Left];
        all.iter().any(|event| entry.action == event.name())
    }

    fn name(self) -> &'static str {
        match self {
            MachineEvent::Joined => "agent_joined",
            MachineEvent::Returned => "agent_returned",
            MachineEvent::Lost => "agent_lost",
            MachineEvent::Left => "agent_left",
        }
    }
}

/// Events of the current period.
#[derive(Debug, Default)]
pub(crate) struct MachineEvents {
    count: usize,
    /// Events that are added to the history when the period ends.
    late: SortedMap<MachineEvent, Vec<Action>>,
}

impl MachineEvents {
    /// Ends the period, and returns what to add to the history.
    fn end(&mut self) -> Vec<Action> {
        let events = std::mem::take(self).late.into_iter();
        let joined = events.flat_map(|(event, actions)| joined(event, actions));
        joined.collect()
    }
}

/// Replaces the same event of many machines by one that lists them.
fn joined(event: MachineEvent, actions: Vec<Action>) -> Vec<Action> {
    if actions.len() <= SINGLE_MAX {
        return actions;
    }
    let count = actions.len();
    let names = actions.into_iter().map(|it| it.label.unwrap_or(it.on));
    let mut names: Vec<String> = names.collect();
    names.sort_indirect();
    names.truncate(NAMED_MAX);
    let mut listed = names.join(", ");
    if count > NAMED_MAX {
        listed += &format!(" and {} more", count - NAMED_MAX);
    }
    let all = Action::change(event.name(), format!("{count} machines"));
    vec![all.with(listed)]
}

impl MasterProcess {
    /// Adds an event to the history.
    pub(crate) fn machine_event(
        &mut self,
        event: MachineEvent,
        id: &AgentId,
        ctx: &mut Context<Self>,
    ) {
        let action = self.on_agent(event.name(), id);
        let events = &mut self.machine_events;
        events.count += 1;
        if events.count == 1 {
            ctx.after(PERIOD, |master, _| {
                for action in master.machine_events.end() {
                    master.add_own(action);
                }
            });
        }
        if events.count <= SINGLE_MAX {
            self.add_own(action);
        } else {
            events.late.entry(event).or_default().push(action);
        }
    }

    /// Adds to the history that this master leads, if there are several.
    pub(crate) fn begin_history(&self) {
        if self.options.masters.len() > 1 {
            let elected = Action::change("master_elected", &self.info.address);
            self.add_own(elected.labelled(self.info.hostname.as_str()));
        }
    }

    /// Adds an event that no client has requested to the history.
    fn add_own(&self, action: Action) {
        let entry = Entry::new(Identity::default(), PROGRAM, action, Ok(()));
        self.history.add(entry);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_new_machine_affects_no_task() {
        let affects = |name| {
            let action = Action::change(name, "S1");
            MachineEvent::affects_tasks(&Entry::new(Identity::default(), PROGRAM, action, Ok(())))
        };
        assert!(["agent_lost", "agent_left", "agent_returned"].into_iter().all(affects));
        assert!(!affects("agent_joined") && !affects("set_quota"));
    }

    #[test]
    fn many_machines_share_an_entry() {
        let described = |count: usize| {
            let lost =
                |i| Action::change("agent_lost", format!("S{i}")).labelled(format!("n{i:02}"));
            let late = [(MachineEvent::Lost, (0..count).map(lost).collect::<Vec<_>>())];
            let mut events = MachineEvents { count, late: late.into() };
            let actions = events.end();
            assert_eq!((events.count, events.late.len()), (0, 0));
            let text = |it: &Action| (it.on.clone(), it.label.clone(), it.detail.clone());
            actions.iter().map(text).collect::<Vec<_>>()
        };
        let single = |id: &str, name: &str| (id.to_owned(), Some(name.to_owned()), None);
        assert_eq!(described(2), [single("S0", "n00"), single("S1", "n01")]);
        let names = "n00, n01, n02, n03, n04, n05, n06, n07, n08, n09 and 2 more";
        let all = ("12 machines".to_owned(), None, Some(names.to_owned()));
        assert_eq!(described(12), [all]);
    }
}
