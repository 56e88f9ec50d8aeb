//! Validation of tasks against their offer. Pure: the size of a task is determined by encoding it.

use std::time::Duration;

use api::authority::NotAllowed;
use api::claims::{NamedVolume, Refusal, VolumeState};
use api::role_rules::{BrokenRule, RoleRules, TaskTerms};
use api::uploads::UploadRefusal;
use libproc::fits_in_a_message;
use mesos_api::convert::TaskMount;
use small_code::{SortedMap, SortedSet};
use types::{Ability, AgentId, Operation, Resource, VolumeMount};
use types::{CommandInfo, Offer, PRIORITY_LABEL, Priority, TaskInfo, UploadDigest};
use types::{ExecutorId, ExecutorInfo, InvalidInfo, MAX_TASK_DATA_BYTES, Resources, Role, TaskId};

use crate::cluster::{Agent, Executor, Framework};
use crate::registry::Catalog;

/// Space for everything that is sent with a task and its framework, in bytes: ids, the role, and
/// the resources of the agent.
const BESIDE_BYTES: usize = 1 << 20;

/// The reason why a task is rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum TaskError {
    /// The task contradicts itself or the offer.
    #[error("the task is invalid: {0}")]
    Invalid(#[from] InvalidInfo),
    /// The framework may not run tasks as this user.
    #[error(transparent)]
    User(#[from] NotAllowed),
    /// The task breaks a rule of its role.
    #[error(transparent)]
    Rule(#[from] BrokenRule),
    /// The task id is in use.
    #[error("the framework already has a task {0}")]
    Duplicate(TaskId),
    /// The resources are guaranteed to other roles, and the task cannot be stopped when they are needed.
    #[error(
        "the offered resources are guaranteed to other roles: only tasks with the label {PRIORITY_LABEL} = low can use \
         them"
    )]
    Lent,
    /// Others need the resources before the task ends.
    #[error(
        "others need the offered resources later: only tasks with a max_completion_time of at most {} can use them",
        time(.0)
    )]
    TooSlow(Duration),
    /// The offer does not have enough resources left.
    #[error("the task needs {needed}, but the offer has only {left} left")]
    TooLarge {
        /// Resources of the task, and of its executor if that has to be started.
        needed: Resources,
        /// Resources that are left in the offer.
        left: Resources,
    },
    /// A task of a group is invalid.
    #[error("Task '{0}' is invalid: {1}")]
    Member(TaskId, Box<TaskError>),
    /// The offer does not have enough resources left for a group.
    #[error(
        "Total resources {needed} required by task group and its executor are more than available \
         {left}"
    )]
    GroupTooLarge {
        /// Resources of the group, and of its executor if that has to be started.
        needed: Resources,
        /// Resources that are left in the offer.
        left: Resources,
    },
    /// The task is too large to be sent to its agent.
    #[error("the {0} is larger than the 16 MiB that can be sent to an agent")]
    TooLong(&'static str),
    /// The agent cannot fetch the uploads of the task.
    #[error(
        "the task uses uploads, which the earlier version of this agent does not support: upgrade it"
    )]
    NoUploads,
    /// A URI begins like that of an upload.
    #[error(
        "invalid URI {0:?}: expected cluster://DIGEST/NAME, with a digest from `tepui uploads --json`"
    )]
    UploadUri(String),
    /// The role of the task does not have an upload.
    #[error(transparent)]
    Upload(UploadRefusal),
    /// The description of a named volume is invalid.
    #[error("{0}")]
    Mount(String),
    /// The task cannot mount a named volume.
    #[error(transparent)]
    Volume(Box<Refusal>),
    /// A different executor with this id is running.
    #[error("the executor {0} differs from the running one with this id")]
    OtherExecutor(ExecutorId),
}

fn time(duration: &Duration) -> String {
    types::format_duration(*duration)
}

impl TaskError {
    /// Returns whether the framework lacks a permission.
    pub(crate) fn is_unauthorized(&self) -> bool {
        match self {
            TaskError::User(_) => true,
            TaskError::Member(_, fault) => fault.is_unauthorized(),
            _ => false,
        }
    }

    /// Returns whether the same task may be valid in a moment: the agent has not reported its volumes yet.
    pub(crate) fn is_temporary(&self) -> bool {
        match self {
            TaskError::Volume(refusal) => {
                matches!(**refusal, Refusal::NotReady { state: VolumeState::Away, .. })
            }
            TaskError::Member(_, fault) => fault.is_temporary(),
            _ => false,
        }
    }
}

/// The named volumes of the cluster.
pub(crate) trait NamedVolumes {
    /// Returns the volume that a task of a role gets for a mount.
    fn find(&self, role: &Role, mount: &VolumeMount) -> Result<NamedVolume, Refusal>;

    /// Returns the name of a persistent volume of an agent. `None`: it has none.
    fn name_of(&self, agent_id: &AgentId, resource: &Resource) -> Option<&str>;

    /// Returns the name of a volume that an operation would destroy. `None`: it destroys no named volume.
    fn destroyed_by(&self, agent_id: &AgentId, operation: &Operation) -> Option<&str> {
        let Operation::Destroy { volumes } = operation else {
            return None;
        };
        volumes.iter().find_map(|volume| self.name_of(agent_id, volume))
    }
}

/// Conditions for the use of offered resources.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Conditions {
    /// True if the resources are guaranteed to other roles.
    pub(crate) is_lent: bool,
    /// Maximum time limit of tasks. `None`: any task can use the resources.
    pub(crate) time_limit: Option<Duration>,
}

impl Conditions {
    /// Returns the conditions for the resources of several offers.
    pub(crate) fn of<'a>(offers: impl Iterator<Item = &'a Offer>) -> Self {
        let requests = offers.filter_map(|offer| offer.request.as_ref());
        requests.fold(Self::default(), |all, tasks| Self {
            is_lent: all.is_lent || tasks.lent,
            time_limit: all.time_limit.into_iter().chain(tasks.time_limit).min(),
        })
    }
}

/// Context in which a task is validated.
pub(crate) struct ValidationContext<'a> {
    pub(crate) framework: &'a Framework,
    pub(crate) agent: &'a Agent,
    pub(crate) uploads: &'a Catalog,
    pub(crate) volumes: &'a dyn NamedVolumes,
    /// Role of the offer.
    pub(crate) role: &'a Role,
    /// Rules of that role.
    pub(crate) rules: &'a RoleRules,
    pub(crate) left: Resources,
    pub(crate) conditions: Conditions,
    pub(crate) launched: SortedSet<TaskId>,
    pub(crate) started: SortedMap<ExecutorId, ExecutorInfo>,
}

/// Resources that a valid task needs.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Need {
    pub(crate) resources: Resources,
    /// Its executor, if that has to be started.
    pub(crate) executor: Option<ExecutorInfo>,
}

impl ValidationContext<'_> {
    /// Checks a task against the rules of its role, and gives it the default time limit.
    pub(crate) fn apply_rules(&self, task: &mut TaskInfo) -> Result<(), TaskError> {
        let mut terms = TaskTerms::default();
        terms.time_limit = task.max_completion_time;
        terms.grace_period = task.kill_policy.map(|policy| policy.grace_period);
        terms.priority = Priority::of(&task.labels);
        task.max_completion_time = self.framework.check_rules((self.role, self.rules), terms)?;
        Ok(())
    }

    /// Checks that a task on lent resources can be stopped, and that others get the resources in time.
    fn check_conditions(&self, task: &TaskInfo) -> Result<(), TaskError> {
        let Conditions { is_lent, time_limit } = self.conditions;
        if is_lent && Priority::of(&task.labels) != Priority::Low {
            return Err(TaskError::Lent);
        }
        let is_slow = |most: &Duration| task.max_completion_time.is_none_or(|time| time > *most);
        match time_limit.filter(is_slow) {
            Some(most) => Err(TaskError::TooSlow(most)),
            None => Ok(()),
        }
    }

    /// Validates a task. Returns what it needs.
    pub(crate) fn validate(&self, task: &TaskInfo) -> Result<Need, TaskError> {
        task.validate(&self.framework.id, &self.agent.id)?;
        self.check_user(task.command.as_ref())?;
        self.check_user(task.executor.as_ref().and_then(|e| e.command.as_ref()))?;
        if self.framework.may_run(&task.task_id) || self.launched.contains(&task.task_id) {
            return Err(TaskError::Duplicate(task.task_id.clone()));
        }
        self.check_uploads(task.command.as_ref())?;
        self.check_conditions(task)?;
        if !fits_in_a_message(&(&self.framework.info, task), BESIDE_BYTES) {
            return Err(TaskError::TooLong("task"));
        }
        let executor = match &task.executor {
            Some(executor) => self.new_executor(executor)?,
            None => None,
        };
        let charge = executor.as_ref().map(Executor::charge).unwrap_or_default();
        let resources = &task.resources + &charge;
        if !self.left.contains(&resources) {
            return Err(TaskError::TooLarge { needed: resources, left: self.left.clone() });
        }
        Ok(Need { resources, executor })
    }

    /// Validates all tasks of a group. Returns what they need together.
    pub(crate) fn validate_group(
        &self,
        executor: &ExecutorInfo,
        tasks: &[TaskInfo],
    ) -> Result<Need, TaskError> {
        let mut names = SortedSet::new();
        for task in tasks {
            let member =
                |fault: TaskError| TaskError::Member(task.task_id.clone(), Box::new(fault));
            task.validate_in_group(executor, &self.agent.id)
                .map_err(|error| member(error.into()))?;
            self.check_user(task.command.as_ref()).map_err(member)?;
            self.check_uploads(task.command.as_ref()).map_err(member)?;
            self.check_conditions(task).map_err(member)?;
            let taken = self.framework.may_run(&task.task_id)
                || self.launched.contains(&task.task_id)
                || !names.insert(&task.task_id);
            if taken {
                return Err(member(TaskError::Duplicate(task.task_id.clone())));
            }
        }
        if tasks.is_empty() {
            return Err(InvalidInfo::EmptyGroup.into());
        }
        executor.validate_for_group(&self.framework.id)?;
        self.check_user(executor.command.as_ref())?;
        let data = tasks.iter().map(|task| task.data.len()).sum::<usize>() + executor.data.len();
        if data > MAX_TASK_DATA_BYTES {
            return Err(TaskError::Invalid(InvalidInfo::TooLong {
                what: "the data of the group",
                length: data,
                max: MAX_TASK_DATA_BYTES,
            }));
        }
        if !fits_in_a_message(&(&self.framework.info, executor, tasks), BESIDE_BYTES) {
            return Err(TaskError::TooLong("group"));
        }
        let uses: Resources = tasks.iter().map(|task| &task.resources).sum();
        let all = &uses + &executor.resources;
        all.validate().map_err(InvalidInfo::from)?;
        let executor = self.new_executor(executor)?;
        let charge = executor.as_ref().map(Executor::charge).unwrap_or_default();
        let resources = uses + &charge;
        if !self.left.contains(&resources) {
            return Err(TaskError::GroupTooLarge { needed: resources, left: self.left.clone() });
        }
        Ok(Need { resources, executor })
    }

    /// Checks the named volumes of a task, and adds their roles and ids to it. So the agent mounts exactly these.
    pub(crate) fn resolve_volumes(&self, task: &mut TaskInfo) -> Result<(), TaskError> {
        let mut mounts = TaskMount::of_task(&task.opaque).map_err(TaskError::Mount)?;
        if mounts.is_empty() {
            return Ok(());
        }
        let user = task.command.as_ref().and_then(|command| command.user.as_deref());
        let user = user.filter(|user| !user.is_empty()).or(self.framework.info.user.as_deref());
        for one in &mut mounts {
            let volume = self.volume_for(&one.mount, user.filter(|user| !user.is_empty()));
            let volume = volume.map_err(|refusal| TaskError::Volume(Box::new(refusal)))?;
            (one.role, one.mount.id) = (Some(volume.role), Some(volume.id));
        }
        let resolved = TaskMount::set_in(&task.opaque, &mounts);
        task.opaque = resolved.map_err(|error| TaskError::Mount(error.to_string()))?;
        Ok(())
    }

    fn volume_for(&self, mount: &VolumeMount, user: Option<&str>) -> Result<NamedVolume, Refusal> {
        let volume = self.volumes.find(self.role, mount)?;
        volume.check_user(user)?;
        let (name, host) = (volume.name().to_owned(), volume.hostname.clone());
        if volume.agent_id != self.agent.id && volume.state != VolumeState::Duplicate {
            return Err(Refusal::Elsewhere { name, host });
        }
        volume.check_ready()?;
        if !self.agent.info.abilities.has(Ability::NamedVolumes) {
            return Err(Refusal::Unsupported { host: Some(host) });
        }
        Ok(volume)
    }

    /// Checks that the role may use the uploads of a command. Agents rely on this for uploads that they have cached.
    fn check_uploads(&self, command: Option<&CommandInfo>) -> Result<(), TaskError> {
        let uris = command.iter().flat_map(|command| &command.uris);
        for uri in uris.filter(|uri| uri.is_upload()) {
            let invalid = || TaskError::UploadUri(uri.value.chars().take(200).collect());
            let digest = UploadDigest::in_uri(&uri.value).ok_or_else(invalid)?;
            if self.uploads.for_task(digest, self.role).is_none() {
                let role = self.role.clone();
                return Err(TaskError::Upload(UploadRefusal::Unknown { role, digest }));
            }
            if !self.agent.info.uploads {
                return Err(TaskError::NoUploads);
            }
        }
        Ok(())
    }

    /// Checks the user of a command. Without one, it is the user of the framework. Some agents run
    /// all commands as one user.
    fn check_user(&self, command: Option<&CommandInfo>) -> Result<(), TaskError> {
        let (requester, role) = (&self.framework.requester, Some(self.role));
        if let Some(only) = &self.agent.info.only_user {
            requester.check_in(role, Some(only))?;
        }
        let own = self.framework.info.user.as_deref();
        let user = command.and_then(|command| command.user.as_deref());
        match user.filter(|user| !user.is_empty()) {
            None if requester.can_change() => Ok(requester.check_in(role, own)?),
            None => Ok(()),
            user if user == own && !requester.can_change() => Ok(()),
            user => Ok(requester.check_in(role, user)?),
        }
    }

    /// Returns the executor if it has to be started. If it is running, it must be the same.
    fn new_executor(&self, executor: &ExecutorInfo) -> Result<Option<ExecutorInfo>, TaskError> {
        let executor =
            ExecutorInfo { framework_id: Some(self.framework.id.clone()), ..executor.clone() };
        let id = &executor.executor_id;
        let running = self.framework.executor(&self.agent.id, id);
        let running = running.map(|running| &running.info);
        match running.or_else(|| self.started.get(id)) {
            Some(running) if *running == executor => Ok(None),
            Some(_) => Err(TaskError::OtherExecutor(id.clone())),
            None => {
                self.check_uploads(executor.command.as_ref())?;
                Ok(Some(executor))
            }
        }
    }
}
