//! Counters of each framework, under the names of Apache Mesos: `master/frameworks/NAME/ID/…`.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use small_code::SortedMap;
use types::{FrameworkId, Role, TaskState};

use crate::cluster::Framework;

/// Names for the two answers to an inverse offer, which are one message.
pub(crate) const ACCEPT_INVERSE: &str = "AcceptInverseOffers";
pub(crate) const DECLINE_INVERSE: &str = "DeclineInverseOffers";

/// Calls of schedulers, and their messages.
const CALLS: [(&str, &str); 17] = [
    ("subscribe", "Subscribe"),
    ("teardown", "Teardown"),
    ("accept", "Accept"),
    ("decline", "Decline"),
    ("accept_inverse_offers", ACCEPT_INVERSE),
    ("decline_inverse_offers", DECLINE_INVERSE),
    ("revive", "Revive"),
    ("kill", "Kill"),
    ("shutdown", "ShutdownExecutor"),
    ("acknowledge", "Acknowledge"),
    ("acknowledge_operation_status", "AcknowledgeOperationStatus"),
    ("reconcile", "Reconcile"),
    ("reconcile_operations", "ReconcileOperations"),
    ("message", "ToExecutor"),
    ("request", "Request"),
    ("suppress", "Suppress"),
    ("update_framework", "UpdateFramework"),
];

/// Events for schedulers, and their messages. Heartbeats are sent by the HTTP connection and not counted.
const EVENTS: [(&str, &str); 11] = [
    ("subscribed", "Subscribed"),
    ("offers", "Offers"),
    ("inverse_offers", "InverseOffers"),
    ("rescind", "Rescind"),
    ("rescind_inverse_offer", "RescindInverseOffer"),
    ("update", "Update"),
    ("update_operation_status", "UpdateOperation"),
    ("message", "FromExecutor"),
    ("failure", "Failure"),
    ("error", "Rejected"),
    ("heartbeat", ""),
];

/// Operations on offers.
const OPERATIONS: [&str; 10] = [
    "LAUNCH",
    "LAUNCH_GROUP",
    "RESERVE",
    "UNRESERVE",
    "CREATE",
    "DESTROY",
    "GROW_VOLUME",
    "SHRINK_VOLUME",
    "CREATE_DISK",
    "DESTROY_DISK",
];

/// States of tasks.
const STATES: [TaskState; 14] = [
    TaskState::Staging,
    TaskState::Starting,
    TaskState::Running,
    TaskState::Killing,
    TaskState::Unreachable,
    TaskState::Unknown,
    TaskState::Finished,
    TaskState::Failed,
    TaskState::Killed,
    TaskState::Error,
    TaskState::Lost,
    TaskState::Dropped,
    TaskState::Gone,
    TaskState::GoneByOperator,
];

/// Counters of all frameworks that have not ended.
#[derive(Debug, Default, Clone)]
pub(crate) struct FrameworkMetrics(SortedMap<FrameworkId, Counters>);

/// Number of events that each framework was sent, by the name of the message.
#[derive(Debug, Default, Clone)]
pub(crate) struct EventCounts(SortedMap<FrameworkId, SortedMap<&'static str, u64>>);

/// Counters of a framework since it subscribed with this master.
#[derive(Debug, Default, Clone)]
pub(crate) struct Counters {
    calls: SortedMap<&'static str, u64>,
    operations: SortedMap<&'static str, u64>,
    tasks_ended: SortedMap<TaskState, u64>,
    suppressed: BTreeSet<Role>,
    pub(crate) offers_sent: u64,
    pub(crate) offers_accepted: u64,
    pub(crate) offers_declined: u64,
    pub(crate) offers_rescinded: u64,
}

impl Counters {
    /// Counts a call, by the name of its message.
    pub(crate) fn called(&mut self, message: &'static str) {
        *self.calls.entry(message).or_default() += 1;
    }

    /// Counts an operation on offers, by its name in the API.
    pub(crate) fn operated(&mut self, operation: &'static str) {
        *self.operations.entry(operation).or_default() += 1;
    }

    /// Counts the end of a task.
    pub(crate) fn ended(&mut self, state: TaskState) {
        *self.tasks_ended.entry(state).or_default() += 1;
    }

    /// Records the roles without offers.
    pub(crate) fn suppress(&mut self, roles: impl IntoIterator<Item = Role>) {
        self.suppressed.extend(roles);
    }

    /// Records the roles with offers. No roles means all.
    pub(crate) fn revive(&mut self, roles: &[Role]) {
        self.suppressed.retain(|role| !roles.is_empty() && !roles.contains(role));
    }
}

impl EventCounts {
    /// Counts an event.
    pub(crate) fn sent(&mut self, id: &FrameworkId, message: &'static str) {
        match self.0.get_mut(id) {
            Some(counts) => *counts.entry(message).or_default() += 1,
            None => drop(self.0.insert(id.clone(), [(message, 1)].into())),
        }
    }

    /// Drops the counts of a framework that has ended.
    pub(crate) fn remove(&mut self, id: &FrameworkId) {
        self.0.remove(id);
    }
}

impl FrameworkMetrics {
    /// Returns the counters of a framework. `None`: it has not subscribed with this master.
    pub(crate) fn get(&self, id: &FrameworkId) -> Option<&Counters> {
        self.0.get(id)
    }

    /// Returns the counters of a framework, for changes.
    pub(crate) fn of(&mut self, id: &FrameworkId) -> &mut Counters {
        if !self.0.contains_key(id) {
            self.0.insert(id.clone(), Counters::default());
        }
        self.0.get_mut(id).expect("it was just added")
    }

    /// Drops the counters of a framework that has ended.
    pub(crate) fn remove(&mut self, id: &FrameworkId) {
        self.0.remove(id);
    }

    /// Returns whether a framework has a role for which it has not suppressed offers.
    pub(crate) fn wants_offers(&self, framework: &Framework) -> bool {
        let counters = self.0.get(&framework.id);
        let mut roles = framework.info.roles.iter();
        roles.any(|role| counters.is_none_or(|counters| !counters.suppressed.contains(role)))
    }

    /// Adds the metrics of a framework.
    pub(crate) fn add(
        &self,
        framework: &Framework,
        events: &EventCounts,
        values: &mut SortedMap<String, f64>,
    ) {
        let none = Counters::default();
        let counters = self.0.get(&framework.id).unwrap_or(&none);
        let prefix = prefix_of(framework);
        let mut put = |name: &str, value: u64| {
            values.insert(format!("{prefix}{name}"), value as f64);
        };
        put("subscribed", u64::from(framework.is_active()));
        let Counters { offers_sent, offers_accepted, offers_declined, offers_rescinded, .. } =
            counters;
        put("offers/sent", *offers_sent);
        put("offers/accepted", *offers_accepted);
        put("offers/declined", *offers_declined);
        put("offers/rescinded", *offers_rescinded);
        let nothing = SortedMap::new();
        let events = events.0.get(&framework.id).unwrap_or(&nothing);
        for (kind, names, counts) in
            [("calls", &CALLS[..], &counters.calls), ("events", &EVENTS[..], events)]
        {
            let count = |message: &str| counts.get(message).copied().unwrap_or(0);
            put(kind, names.iter().map(|(_, message)| count(message)).sum());
            for (name, message) in names {
                put(&format!("{kind}/{name}"), count(message));
            }
        }
        put("operations", counters.operations.values().sum());
        for name in OPERATIONS {
            let count = counters.operations.get(name).copied().unwrap_or(0);
            put(&format!("operations/{}", name.to_lowercase()), count);
        }
        for state in STATES {
            let (kind, count) = match (state.is_terminal(), state) {
                (true, _) => ("terminal", counters.tasks_ended.get(&state).copied()),
                (false, TaskState::Unreachable) => {
                    ("active", Some(framework.unreachable_tasks().count() as u64))
                }
                (false, _) => ("active", framework.sums().states.get(&state).copied()),
            };
            let name = mesos_api::TaskState::from(state).as_str().to_lowercase();
            put(&format!("tasks/{kind}/{name}"), count.unwrap_or(0));
        }
        for role in &framework.info.roles {
            let suppressed = u64::from(counters.suppressed.contains(role));
            put(&format!("roles/{role}/suppressed"), suppressed);
        }
    }
}

fn prefix_of(framework: &Framework) -> String {
    let name = encoded(&framework.info.name);
    format!("master/frameworks/{name}/{}/", framework.id)
}

/// Encodes a name as libprocess does for URLs.
fn encoded(name: &str) -> String {
    let mut text = String::new();
    for byte in name.bytes() {
        if byte.is_ascii_graphic() && !br##"$&+,/:;=?@"<>#%{}|\^~[]`"##.contains(&byte) {
            text.push(byte.into());
        } else {
            write!(text, "%{byte:02X}").expect("a string has room");
        }
    }
    text
}

#[cfg(test)]
mod tests {

    use api::master::FrameworkState;
    use types::FrameworkInfo;

    use super::*;

    #[test]
    fn metrics_have_the_names_of_apache_mesos() {
        let id: FrameworkId = "f-1".parse().unwrap();
        let info = FrameworkInfo::new("my jobs/é");
        let framework = Framework::new(id.clone(), info, FrameworkState::Recovered);
        let mut metrics = FrameworkMetrics::default();
        let counters = metrics.of(&id);
        counters.called("Accept");
        counters.called("Kill");
        counters.operated("LAUNCH");
        counters.ended(TaskState::Failed);
        counters.suppress([Role::any()]);
        let mut events = EventCounts::default();
        events.sent(&id, "Offers");
        let mut values = SortedMap::new();
        metrics.add(&framework, &events, &mut values);
        let value =
            |name: &str| values[&format!("master/frameworks/my%20jobs%2F%C3%A9/f-1/{name}")];
        for (name, expected) in [
            ("subscribed", 0.0),
            ("calls", 2.0),
            ("calls/accept", 1.0),
            ("calls/decline", 0.0),
            ("events/offers", 1.0),
            ("operations/launch", 1.0),
            ("tasks/terminal/task_failed", 1.0),
            ("tasks/active/task_running", 0.0),
            ("roles/*/suppressed", 1.0),
        ] {
            assert_eq!(value(name), expected, "{name}");
        }
        metrics.of(&id).revive(&[]);
        metrics.remove(&id);
        events.remove(&id);
        values.clear();
        metrics.add(&framework, &events, &mut values);
        assert!(values.values().all(|value| *value == 0.0), "{values:?}");
    }
}
