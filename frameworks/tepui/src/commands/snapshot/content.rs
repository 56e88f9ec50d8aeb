//! What a snapshot contains, in the terms of users. Pure.

use serde::Serialize;
use serde::de::DeserializeOwned;
use small_code::{SortedMap, SortedSet};
use state::{Encoded, Entry, Variable};
use types::FrameworkId;

use super::homes::FOUND;

/// Variable that every used state of a scheduler has.
const LIFE: &str = "life";
/// Prefix of the variables that schedulers store with the masters, followed by the name of the state.
const OF_SCHEDULERS: &str = "kept/";
/// Prefix of the values of a scheduler, within its state.
const VALUES: &str = "kept/";

/// Unit in which amounts of resources and weights are stored.
const THOUSANDTHS: f64 = 1_000.0;

/// Content of a snapshot.
#[derive(Debug, Default, PartialEq, Serialize)]
pub(super) struct Content {
    /// Number of agents that were registered, or were unreachable.
    pub(super) agents: usize,
    /// Number of frameworks.
    pub(super) frameworks: usize,
    /// Quotas by role: guarantees and limits, by resource.
    pub(super) quotas: SortedMap<String, SortedMap<String, SortedMap<String, f64>>>,
    /// Weights by role.
    pub(super) weights: SortedMap<String, f64>,
    /// True if there is a maintenance schedule.
    pub(super) maintenance: bool,
    /// Number of secrets. Their values are encrypted.
    pub(super) secrets: usize,
    /// Number of uploads whose content is included.
    pub(super) uploads: usize,
    /// States of schedulers, by name.
    pub(super) schedulers: SortedMap<String, SchedulerContent>,
    /// Number of variables.
    pub(super) variables: usize,
    /// Size of all values in bytes.
    pub(super) bytes: usize,
}

/// State of a scheduler.
#[derive(Debug, Default, PartialEq, Serialize)]
pub(super) struct SchedulerContent {
    /// Apps of a `services` scheduler.
    pub(super) apps: usize,
    /// Jobs of a job queue.
    pub(super) jobs: usize,
    /// Jobs of a timetable.
    pub(super) cron_jobs: usize,
    /// Number of values that the scheduler has stored, of any kind.
    pub(super) values: usize,
    /// Size of all variables in bytes.
    pub(super) bytes: usize,
}

/// Returns the name that a scheduler has given to a value, such as `app/web`. `None`: the variable is not a value of a
/// scheduler. `of_scheduler`: the snapshot contains the [state of a single one](is_of_scheduler).
pub(super) fn scheduler_value(variable: &str, of_scheduler: bool) -> Option<&str> {
    let own = match of_scheduler {
        true => variable,
        false => variable.strip_prefix(OF_SCHEDULERS)?.split_once('/')?.1,
    };
    own.strip_prefix(VALUES)
}

/// Decodes a value. `None`: it has another type.
pub(super) fn decoded<T: DeserializeOwned>(entry: &Entry) -> Option<T> {
    let variable: Variable<Encoded> = entry.clone().into();
    variable.value()?.decode(&entry.name).ok()
}

/// Returns whether the entries are the state of a single scheduler, and not those of a cluster.
pub(super) fn is_of_scheduler(entries: &[Entry]) -> bool {
    entries.iter().any(|entry| entry.name == LIFE)
}

/// Returns whether a scheduler has stored values that a restore would replace.
pub(super) fn has_work(entries: &[Entry]) -> bool {
    let of_scheduler = is_of_scheduler(entries);
    let mut values = entries.iter().filter_map(|entry| scheduler_value(&entry.name, of_scheduler));
    values.any(|name| !name.starts_with(FOUND))
}

/// Returns the frameworks of schedulers that store their state with the masters, and do not use these ids after a
/// restore: the snapshot has another state for them, or they have no work.
pub(super) fn superseded_frameworks(present: &[Entry], restored: &[Entry]) -> Vec<FrameworkId> {
    let superseded = |entry: &Entry| {
        let (scheduler, "framework-id") =
            entry.name.strip_prefix(OF_SCHEDULERS)?.split_once('/')?
        else {
            return None;
        };
        let id: FrameworkId = decoded(entry)?;
        let values = format!("{OF_SCHEDULERS}{scheduler}/{VALUES}");
        let is_superseded = match restored.iter().find(|it| it.name == entry.name) {
            Some(saved) => decoded::<FrameworkId>(saved).is_some_and(|saved| saved != id),
            None => !present.iter().any(|it| it.name.starts_with(&values)),
        };
        is_superseded.then_some(id)
    };
    present.iter().filter_map(superseded).collect()
}

impl Content {
    /// Describes the entries of a cluster, or of a single scheduler.
    pub(super) fn of(entries: &[Entry]) -> Content {
        let mut content = Content {
            variables: entries.len(),
            bytes: entries.iter().map(|entry| entry.value.len()).sum(),
            ..Content::default()
        };
        if is_of_scheduler(entries) {
            let names = entries.iter().map(|entry| (&*entry.name, entry.value.len()));
            let scheduler = SchedulerContent::of(names);
            content.schedulers.insert(kind(&scheduler).to_owned(), scheduler);
            return content;
        }
        let mut schedulers: SortedMap<&str, Vec<(&str, usize)>> = SortedMap::new();
        for entry in entries {
            let (name, size) = (&*entry.name, entry.value.len());
            if let Some(rest) = name.strip_prefix(OF_SCHEDULERS) {
                let (scheduler, variable) = rest.split_once('/').unwrap_or((rest, ""));
                schedulers.entry(scheduler).or_default().push((variable, size));
            } else if name.starts_with("agents/") {
                content.agents += 1;
            } else if name.starts_with("frameworks/") {
                content.frameworks += 1;
            } else if name == "quotas" {
                content.quotas = by_role(entry);
                let quotas = content.quotas.values_mut().flat_map(SortedMap::values_mut);
                let amounts = quotas.flat_map(SortedMap::values_mut);
                amounts.for_each(|amount| *amount /= THOUSANDTHS);
            } else if name == "weights" {
                content.weights = by_role(entry);
                let weights = content.weights.values_mut();
                weights.for_each(|weight| *weight /= THOUSANDTHS);
            } else if name == "machines" {
                content.maintenance = true;
            } else if name.starts_with("secrets/") {
                content.secrets += 1;
            }
        }
        let schedulers = schedulers.into_iter();
        let describe =
            |(name, variables): (&str, _)| (name.to_owned(), SchedulerContent::of(variables));
        content.schedulers = schedulers.map(describe).collect::<SortedMap<_, _>>();
        content
    }

    /// Describes the content in one line.
    pub(super) fn text(&self) -> String {
        let mut parts = Vec::new();
        let mut add = |count: usize, one: &str, many: &str| {
            if count > 0 {
                parts.push(counted(count, one, many));
            }
        };
        let sum = |count: fn(&SchedulerContent) -> usize| -> usize {
            self.schedulers.values().map(count).sum()
        };
        add(self.agents, "agent", "agents");
        add(self.quotas.len(), "quota", "quotas");
        add(self.weights.len(), "weight", "weights");
        add(self.secrets, "secret", "secrets");
        add(self.uploads, "upload", "uploads");
        add(sum(|scheduler| scheduler.apps), "app", "apps");
        add(sum(|scheduler| scheduler.jobs), "job", "jobs");
        add(sum(|scheduler| scheduler.cron_jobs), "cron job", "cron jobs");
        let others = self.schedulers.values().filter(|scheduler| {
            scheduler.values > 0 && scheduler.apps + scheduler.jobs + scheduler.cron_jobs == 0
        });
        add(others.count(), "other scheduler state", "other scheduler states");
        if self.maintenance {
            parts.push("a maintenance schedule".to_owned());
        }
        match parts.is_empty() {
            true => "no settings".to_owned(),
            false => parts.join(", "),
        }
    }
}

/// Returns the name of the scheduler that uses a state.
fn kind(scheduler: &SchedulerContent) -> &'static str {
    match scheduler {
        SchedulerContent { apps: 1.., .. } => "services",
        SchedulerContent { jobs: 1.., .. } => "jobs",
        SchedulerContent { cron_jobs: 1.., .. } => "cron",
        _ => "scheduler",
    }
}

impl SchedulerContent {
    fn of<'a>(variables: impl IntoIterator<Item = (&'a str, usize)>) -> SchedulerContent {
        let variables: Vec<(&str, usize)> = variables.into_iter().collect();
        let values = variables.iter().filter_map(|(name, _)| name.strip_prefix(VALUES));
        let values = values.collect::<SortedSet<_>>();
        let count = |prefix: &str| values.iter().filter(|name| name.starts_with(prefix)).count();
        // Both have records named `job/…` and `app/…`, but only one of them has each of these.
        let is_cron = values.contains("floor") || count("progress/") > 0;
        let is_services = values.contains("counters") || count("version/") > 0;
        SchedulerContent {
            apps: if is_services { count("app/") } else { 0 },
            jobs: if is_cron { 0 } else { count("job/") },
            cron_jobs: if is_cron { count("job/") } else { 0 },
            values: values.len(),
            bytes: variables.iter().map(|(_, size)| size).sum(),
        }
    }
}

/// Decodes a record with a value for each role. Empty if it has another form.
fn by_role<T: DeserializeOwned>(entry: &Entry) -> SortedMap<String, T> {
    let records: SortedMap<String, SortedMap<String, T>> = decoded(entry).unwrap_or_default();
    records.into_values().next().unwrap_or_default()
}

/// Returns a number with its noun.
pub(super) fn counted(count: usize, one: &str, many: &str) -> String {
    match count {
        1 => format!("1 {one}"),
        _ => format!("{count} {many}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(name: &str) -> Entry {
        Entry { name: name.to_owned(), version: state::Version::fresh(), value: vec![0; 10].into() }
    }

    fn entries(names: &[&str]) -> Vec<Entry> {
        names.iter().map(|name| entry(name)).collect()
    }

    #[test]
    fn content_of_a_cluster_is_counted_by_kind() {
        let content = Content::of(&entries(&[
            "agents/a",
            "agents/b",
            "frameworks/f",
            "kept/cron/kept/job/backup",
            "kept/cron/kept/progress/backup",
            "kept/jobs/kept/app/default",
            "kept/jobs/kept/job/0001",
            "kept/jobs/kept/job/0002",
            "kept/services/kept/app/web",
            "kept/services/kept/version/web/0001",
            "kept/services/life",
            "registry",
            "secrets/shop/key",
        ]));
        let text = "2 agents, 1 secret, 1 app, 2 jobs, 1 cron job";
        assert_eq!(content.text(), text);
        assert_eq!((content.variables, content.bytes), (13, 130));
    }

    #[test]
    fn schedulers_that_have_only_started_have_no_work() {
        let started = ["kept/cron/framework-id", "kept/cron/life", "kept/services/kept/found/a"];
        assert!(!has_work(&entries(&started)));
        assert!(has_work(&entries(&["kept/cron/kept/job/backup"])));
        assert!(has_work(&entries(&["kept/job/backup", "life"])));
    }

    #[test]
    fn state_of_a_scheduler_is_recognised() {
        let state = entries(&["framework-id", "kept/app/web", "kept/counters", "life"]);
        assert!(is_of_scheduler(&state));
        let content = Content::of(&state);
        assert_eq!(content.text(), "1 app");
        assert_eq!(content.schedulers["services"].apps, 1);
    }
}
