//! Nested containers, and clients that wait for their end.

use std::collections::VecDeque;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use executor::ends::{Input, Readers};
use small_code::SortedMap;
use tokio::sync::watch;
use types::TaskId;

use crate::launcher::ExitStatus;
use crate::sandbox::Sandbox;

/// Maximum number of running nested containers, for the whole agent.
pub(crate) const RUNNING_MAX: usize = 1_000;
/// Maximum number of ended containers whose exit status is kept, for each outer container.
const ENDED_MAX: usize = 1_000;
/// Maximum depth of nested containers, as in Apache Mesos.
const DEPTH_MAX: usize = 32;
/// Maximum length of the name of a nested container in bytes.
const NAME_BYTES_MAX: usize = 242;

/// The name of a container: the names of all outer containers, followed by its own.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Name(String);

/// Reason why a container name is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum BadName {
    #[error("'container_id.value' must not be empty")]
    Empty,
    #[error("'container_id.value' has over {NAME_BYTES_MAX} bytes")]
    Long,
    #[error("'container_id.value' contains '/', '.', spaces or control characters")]
    Characters,
    #[error("'container_id' has over {DEPTH_MAX} parents")]
    Deep,
}

impl Name {
    /// Checks and joins the names of a container and those around it, the outermost first.
    ///
    /// # Errors
    /// One of the names is invalid.
    pub(crate) fn new(parts: &[&str]) -> Result<Name, BadName> {
        let bad = |c: char| c.is_control() || c.is_whitespace() || matches!(c, '/' | '\\' | '.');
        if parts.len() > DEPTH_MAX {
            return Err(BadName::Deep);
        }
        for part in parts {
            match *part {
                "" => return Err(BadName::Empty),
                part if part.len() > NAME_BYTES_MAX => return Err(BadName::Long),
                part if part.contains(bad) => return Err(BadName::Characters),
                _ => {}
            }
        }
        Ok(Name(parts.join(".")))
    }

    /// Returns the name of a container that the launcher has started under this id.
    pub(crate) fn launched(container_id: &str) -> Name {
        Name(container_id.to_owned())
    }

    /// Converts an id of the launcher. `None`: the container is not nested.
    pub(crate) fn of_nested(container_id: &str) -> Option<Name> {
        let parts: Vec<&str> = container_id.split('.').collect();
        (parts.len() > 1).then(|| Name::new(&parts).ok())?
    }

    /// Returns the container of the executor, which contains all others.
    pub(crate) fn outermost(&self) -> &str {
        self.0.split('.').next().unwrap_or_default()
    }

    /// Returns the name of the outer container. `None`: there is none.
    pub(crate) fn parent(&self) -> Option<Name> {
        let (parent, _) = self.0.rsplit_once('.')?;
        Some(Name(parent.to_owned()))
    }

    /// Returns the last part of the name.
    pub(crate) fn own(&self) -> &str {
        self.0.rsplit('.').next().unwrap_or_default()
    }

    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Exit status of a container. `None` while it runs.
pub(crate) type End = watch::Receiver<Option<ExitStatus>>;

/// A nested container, or a command that was started in a container.
#[derive(Debug)]
pub(crate) struct Record {
    /// Id of the first process. `None`: not started yet.
    pub(crate) pid: Option<u32>,
    /// Sandbox of the container, or that of the outer one.
    pub(crate) sandbox: PathBuf,
    /// True if the sandbox is its own, and is removed with it.
    pub(crate) own_sandbox: bool,
    /// User of its processes. `None`: that of the agent.
    pub(crate) user: Option<String>,
    /// Input of the container. `None`: the container has none.
    pub(crate) input: Option<Arc<Input>>,
    /// Readers of its output. `None`: it writes to files.
    pub(crate) readers: Option<Readers>,
    end: watch::Sender<Option<ExitStatus>>,
}

impl Record {
    pub(crate) fn new(sandbox: PathBuf, own_sandbox: bool, user: Option<String>) -> Record {
        Record {
            pid: None,
            sandbox,
            own_sandbox,
            user,
            input: None,
            readers: None,
            end: watch::Sender::new(None),
        }
    }

    /// Creates the record of a container that the previous agent has started.
    pub(crate) fn left(sandbox: PathBuf, pid: u32) -> Record {
        let user = Sandbox::at(&sandbox).owner();
        Record { pid: Some(pid), ..Record::new(sandbox, true, user) }
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.end.borrow().is_some()
    }

    /// Returns its exit status, which is set when it exits.
    pub(crate) fn end(&self) -> End {
        self.end.subscribe()
    }
}

/// The nested containers of a container, and clients that wait for its end.
#[derive(Debug, Default)]
pub(crate) struct Nested {
    records: SortedMap<Name, Record>,
    /// Ended containers, the earliest first.
    ended: VecDeque<Name>,
    /// Clients that wait for the end of a task, or of the container itself (`None`).
    awaited: SortedMap<Option<TaskId>, watch::Sender<Option<ExitStatus>>>,
}

impl Nested {
    pub(crate) fn get(&self, name: &Name) -> Option<&Record> {
        self.records.get(name)
    }

    pub(crate) fn get_mut(&mut self, name: &Name) -> Option<&mut Record> {
        self.records.get_mut(name)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Name, &Record)> {
        self.records.iter()
    }

    /// Returns the number of running containers.
    pub(crate) fn running(&self) -> usize {
        self.records.len() - self.ended.len()
    }

    pub(crate) fn add(&mut self, name: Name, record: Record) {
        self.records.insert(name, record);
    }

    pub(crate) fn remove(&mut self, name: &Name) -> Option<Record> {
        self.ended.retain(|ended| ended != name);
        self.records.remove(name)
    }

    /// Handles the exit of a container. Returns false if it is unknown.
    pub(crate) fn ended(&mut self, name: Name, status: ExitStatus) -> bool {
        let Some(record) = self.records.get_mut(&name) else {
            return false;
        };
        record.end.send_replace(Some(status));
        if let Some(input) = record.input.take() {
            input.close();
        }
        self.ended.push_back(name);
        if self.ended.len() > ENDED_MAX
            && let Some(oldest) = self.ended.pop_front()
        {
            self.records.remove(&oldest);
        }
        true
    }

    /// Handles the end of the container around these, and notifies all clients that wait for it or
    /// one of its tasks. Returns the nested containers that are still running.
    pub(crate) fn outer_ended(self, status: Option<ExitStatus>) -> Vec<(Name, Record)> {
        for (task_id, awaited) in self.awaited {
            let status = status.filter(|_| task_id.is_none());
            awaited.send_replace(Some(status.unwrap_or(ExitStatus::Unknown)));
        }
        let records = self.records.into_iter();
        records.filter(|(_, record)| !record.has_ended()).collect()
    }

    /// Handles the end of a task.
    pub(crate) fn task_ended(&mut self, task_id: &TaskId, status: ExitStatus) {
        if self.awaited.is_empty() {
            return;
        }
        if let Some(awaited) = self.awaited.remove(&Some(task_id.clone())) {
            awaited.send_replace(Some(status));
        }
    }

    /// Waits for the end of a running task.
    pub(crate) fn await_task(&mut self, task_id: &TaskId) -> End {
        self.subscribe(Some(task_id.clone()))
    }

    /// Waits for the end of the container around these.
    pub(crate) fn await_outer(&mut self) -> End {
        self.subscribe(None)
    }

    fn subscribe(&mut self, task_id: Option<TaskId>) -> End {
        let awaited = self.awaited.entry(task_id);
        awaited.or_insert_with(|| watch::Sender::new(None)).subscribe()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(text: &str) -> Name {
        Name::new(&text.split('.').collect::<Vec<_>>()).unwrap()
    }

    #[test]
    fn ambiguous_image_names_are_rejected() {
        for (parts, bad) in [
            (vec!["a", ""], BadName::Empty),
            (vec!["a", "b.c"], BadName::Characters),
            (vec!["a", "../b"], BadName::Characters),
            (vec!["a", "b c"], BadName::Characters),
            (vec!["a", "b\0"], BadName::Characters),
            (vec!["a"; DEPTH_MAX + 1], BadName::Deep),
        ] {
            assert_eq!(Name::new(&parts), Err(bad));
        }
        let long = "x".repeat(NAME_BYTES_MAX + 1);
        assert_eq!(Name::new(&[&long]), Err(BadName::Long));
        let nested = name("a.b.c");
        assert_eq!((nested.own(), nested.parent()), ("c", Some(name("a.b"))));
        assert_eq!(Name::of_nested("a.b.c").unwrap().outermost(), "a");
        assert_eq!((Name::of_nested("a"), Name::of_nested("a..b")), (None, None));
    }

    #[test]
    fn running_processes_and_waiting_clients_learn_that_the_container_has_ended() {
        let mut nested = Nested::default();
        for text in ["a.b", "a.b.c", "a.gone"] {
            nested.add(name(text), Record::new(PathBuf::new(), false, None));
        }
        let gone = nested.get(&name("a.gone")).unwrap().end();
        assert!(nested.ended(name("a.gone"), ExitStatus::Exited(3)));
        assert!(!nested.ended(name("a"), ExitStatus::Exited(0)));
        assert_eq!(nested.running(), 2);
        let task_ids = ["first", "second"].map(|id| TaskId::new(id).unwrap());
        let outer = nested.await_outer();
        let [first, second] = [0, 1].map(|at| nested.await_task(&task_ids[at]));
        nested.task_ended(&task_ids[0], ExitStatus::Exited(1));
        let living = nested.outer_ended(Some(ExitStatus::Exited(2)));
        let living: Vec<Name> = living.into_iter().map(|(name, _)| name).collect();
        assert_eq!(living, [name("a.b"), name("a.b.c")]);
        let ends = [gone, outer, first, second].map(|end| *end.borrow());
        assert_eq!(
            ends,
            [
                Some(ExitStatus::Exited(3)),
                Some(ExitStatus::Exited(2)),
                Some(ExitStatus::Exited(1)),
                Some(ExitStatus::Unknown)
            ]
        );
    }

    #[test]
    fn exit_history_is_limited() {
        let mut nested = Nested::default();
        for number in 0..=ENDED_MAX {
            let name = name(&format!("a.{number}"));
            nested.add(name.clone(), Record::new(PathBuf::new(), false, None));
            nested.ended(name, ExitStatus::Exited(0));
        }
        assert!(nested.get(&name("a.0")).is_none() && nested.get(&name("a.1")).is_some());
        assert_eq!(nested.running(), 0);
    }
}
