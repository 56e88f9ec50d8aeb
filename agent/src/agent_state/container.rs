//! A container: the record of its executor, and everything that the agent is doing for it.

use api::secrets::SecretValues;
use libproc::Timer;
use small_code::SortedMap;
use types::{ContainerId, FrameworkId, TaskUsage, Uri};

use super::Executor;
use crate::checkpoints::Key;
use crate::containerizer::ImageRequest;
use crate::fetcher::jobs::FetchJob;
use crate::helper::Purpose;
use crate::launcher::LaunchRequest;
use crate::nested::Nested;
use crate::secrets::GroupSecrets;

/// A container of an executor, from the admission of its first task until all its processes have
/// exited.
#[derive(Debug)]
pub(crate) struct Container {
    pub(crate) framework_id: FrameworkId,
    /// Record of its executor. It is stored in checkpoints, and remains after the end of the
    /// container until the updates of all tasks are acknowledged.
    pub(crate) executor: Box<Executor>,
    pub(crate) activity: Activity,
}

/// What the agent is doing for a container. It is not stored, and ends with the container.
#[derive(Debug, Default)]
pub(crate) struct Activity {
    /// Launch of the executor, until its process is started.
    pub(crate) launch: Option<Box<Prepared>>,
    /// Ends the executor if it does not register or reconnect in time.
    pub(crate) timeout: Option<Timer>,
    /// Files that are being fetched, by the number of the job.
    pub(crate) fetches: SortedMap<u64, FetchJob>,
    /// Images that are being pulled, by the id under which the container stores them.
    pub(crate) images: SortedMap<ContainerId, Purpose>,
    /// Secrets of tasks in groups, until their executor receives them.
    pub(crate) secrets: GroupSecrets,
    /// Nested containers, and commands that were started in the container.
    pub(crate) nested: Nested,
    /// CPU time and peak memory of those that have exited. `None`: none has, or a control group counts them.
    pub(crate) nested_usage: Option<TaskUsage>,
    /// Last measured disk usage in bytes. `None`: the container has no disk limit, or was not
    /// measured yet.
    pub(crate) disk_used: Option<u64>,
}

/// Settings for the launch of an executor.
#[derive(Debug)]
pub(crate) struct Prepared {
    /// Files to fetch.
    pub(crate) uris: Vec<Uri>,
    /// Image to provision.
    pub(crate) image: Option<ImageRequest>,
    /// Secrets of the executor, once the master has sent them.
    pub(crate) secrets: SecretValues,
    /// Process to start.
    pub(crate) request: LaunchRequest,
}

impl Container {
    pub(super) fn new(framework_id: FrameworkId, executor: Executor) -> Container {
        Container { framework_id, executor: Box::new(executor), activity: Activity::default() }
    }

    /// Returns the key of the executor's record.
    pub(super) fn key(&self) -> Key {
        let executor_id = self.executor.info.executor_id.clone();
        Key::Executor(self.framework_id.clone(), executor_id)
    }

    /// Returns whether the executor still waits for the files or images of a group.
    pub(crate) fn waits_for(&self, purpose: Purpose) -> bool {
        match purpose {
            Purpose::Launch => true,
            Purpose::HandOver(batch) => self.executor.held.contains(&batch),
        }
    }
}

impl Activity {
    /// Returns whether an image for this purpose is being pulled.
    pub(crate) fn pulls_for(&self, purpose: Purpose) -> bool {
        self.images.values().any(|other| *other == purpose)
    }
}
