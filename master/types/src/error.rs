//! Errors of invalid input.

use thiserror::Error;

/// The reason why a text is not a valid id.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum InvalidId {
    /// The text is empty.
    #[error("an id may not be empty")]
    Empty,
    /// The text is too long.
    #[error("the id is too long: {length} bytes, at most {max} are allowed")]
    TooLong {
        /// Size of the text in bytes.
        length: usize,
        /// Maximum size in bytes.
        max: usize,
    },
    /// The text is `.` or `..`, which cannot be the name of a directory.
    #[error("an id may not be `.` or `..`")]
    Dots,
    /// The text contains a slash, a backslash or a control character.
    #[error("an id may not contain {0:?}")]
    Character(char),
    /// The text is not a valid UUID.
    #[error("invalid update id {0:?}: expected a UUID")]
    Uuid(String),
}

/// The reason why a text is not a valid role.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum InvalidRole {
    /// The role or one of its components is empty.
    #[error("a role may not be empty, nor begin, end or double its slashes")]
    Empty,
    /// The role is too long.
    #[error("the role is too long: {length} bytes, at most {max} are allowed")]
    TooLong {
        /// Size of the role in bytes.
        length: usize,
        /// Maximum size in bytes.
        max: usize,
    },
    /// The role has too many components.
    #[error("a role may have at most {max} levels")]
    TooDeep {
        /// Maximum number of components.
        max: usize,
    },
    /// A component is `.` or `..`, or `*` is used within a path.
    #[error("a component of a role may not be {0:?}")]
    Component(String),
    /// A component starts with a dash.
    #[error("a component of a role may not begin with `-`")]
    Dash,
    /// The role contains white space or a control character.
    #[error("a role may not contain {0:?}")]
    Character(char),
}

/// The reason why a text or a JSON document cannot be parsed.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum ParseError {
    /// The text is too long.
    #[error("the text is too long: {length} bytes, at most {max} are allowed")]
    TooLong {
        /// Size of the text in bytes.
        length: usize,
        /// Maximum size in bytes.
        max: usize,
    },
    /// The text contains too many items.
    #[error("the text contains too many items: at most {max} are allowed")]
    TooMany {
        /// Maximum number of items.
        max: usize,
    },
    /// The text does not have the expected format.
    #[error("expected {expected}, found {found:?}")]
    Expected {
        /// Description of the expected format.
        expected: &'static str,
        /// Beginning of the invalid part.
        found: String,
    },
    /// A number is not finite, negative or too large.
    #[error("the number {0:?} is out of range")]
    OutOfRange(String),
    /// The text contains an invalid role.
    #[error(transparent)]
    Role(#[from] InvalidRole),
    /// The JSON document does not have the expected structure.
    #[error("the JSON document is invalid: {0}")]
    Json(String),
    /// The text describes invalid resources.
    #[error(transparent)]
    Resource(#[from] ResourceError),
}

impl ParseError {
    /// Creates an error that quotes up to 40 characters of the invalid text.
    pub(crate) fn expected(expected: &'static str, found: &str) -> Self {
        Self::Expected { expected, found: found.chars().take(40).collect() }
    }

    /// Returns an error if `text` has more than `max` bytes.
    pub(crate) fn limit(text: &str, max: usize) -> Result<(), Self> {
        if text.len() > max {
            return Err(Self::TooLong { length: text.len(), max });
        }
        Ok(())
    }
}

/// The reason why resources, or an operation on them, are invalid.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum ResourceError {
    /// The name of a resource is empty, too long, or contains a reserved character.
    #[error(
        "invalid resource name {0:?}: expected 1 to 128 bytes without white space, brackets, colons, commas and semicolons"
    )]
    Name(String),
    /// The type of the value does not match the name of the resource.
    #[error("{name} cannot be {found}")]
    Type {
        /// Name of the resource.
        name: String,
        /// Type of the value.
        found: &'static str,
    },
    /// The number of GPUs is not whole.
    #[error("gpus must be a whole number")]
    FractionalGpus,
    /// The role of a refined reservation is not below the previous role.
    #[error(
        "cannot refine a reservation for role {base} with role {refined}: expected a role below {base}"
    )]
    Refinement {
        /// Role of the previous reservation.
        base: String,
        /// Role of the refined reservation.
        refined: String,
    },
    /// A static reservation refines another one, or would be created at run time.
    #[error("only the first reservation of a resource can be static")]
    StaticRefinement,
    /// A reservation has the role `*`.
    #[error("resources cannot be reserved for the role *")]
    ReservedToAny,
    /// A text of a resource is too long.
    #[error("a text of the resource {name} is too long: {length} bytes, at most {max} are allowed")]
    TooLong {
        /// Name of the resource.
        name: String,
        /// Size of the text in bytes.
        length: usize,
        /// Maximum size in bytes.
        max: usize,
    },
    /// The id of a persistent volume cannot be used as the name of a directory.
    #[error("the id of a persistent volume is invalid")]
    VolumeId(#[source] InvalidId),
    /// The container path of a volume is empty or leads out of its directory.
    #[error("invalid volume path {0:?}: expected a path that does not lead out of the sandbox")]
    VolumePath(String),
    /// A resource other than `disk` has a disk description.
    #[error("the resource {0} must not have disk properties: only disk can")]
    DiskInfo(String),
    /// Two persistent volumes of the same role have the same id.
    #[error("the persistent volume {0:?} is listed twice")]
    DuplicateVolume(String),
    /// A resource is shared, but is not a persistent volume.
    #[error("the resource {0} cannot be shared: only persistent volumes can")]
    Shared(String),
    /// A revocable resource is reserved or persistent.
    #[error("the resource {0} cannot be both revocable and reserved or persistent")]
    Revocable(String),
    /// Some resources of a name are revocable and others are not.
    #[error("{0} must be either revocable or not: do not mix both")]
    MixedRevocable(String),
    /// The list contains too many resources.
    #[error("too many resources: at most {max} are allowed")]
    TooMany {
        /// Maximum number of resources.
        max: usize,
    },
    /// The operation cannot be applied to this kind of resource.
    #[error("the operation {operation} is not supported for {resource}")]
    Operation {
        /// Name of the operation.
        operation: &'static str,
        /// The resource.
        resource: String,
    },
    /// The operation requires resources that are not available.
    #[error("{missing} is not available: there is only {available}")]
    NotContained {
        /// Required resources.
        missing: String,
        /// Available resources.
        available: String,
    },
}

/// The reason why a task, executor, framework or agent is invalid.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum InvalidInfo {
    /// The resources are invalid.
    #[error("the resources are invalid")]
    Resources(#[from] ResourceError),
    /// A task has both a command and an executor, or neither.
    #[error("a task must have either a command or an executor")]
    CommandOrExecutor,
    /// The command of a task is empty, and the task has no image with a program of its own.
    #[error("the task has no command: set a script, a program or an image")]
    NoCommand,
    /// The task has no resources. Such tasks could be launched without limit.
    #[error("the task uses no resources")]
    NoResources,
    /// The task is for another agent than the offer.
    #[error("the task is for agent {named}, but the offer is from agent {offered}")]
    Agent {
        /// Agent named in the task.
        named: String,
        /// Agent of the offer.
        offered: String,
    },
    /// Only custom executors can launch single tasks.
    #[error("'ExecutorInfo.type' must be 'CUSTOM'")]
    NotCustom,
    /// The built-in executor for task groups has a command.
    #[error("'ExecutorInfo.command' must not be set for 'DEFAULT' executor")]
    DefaultCommand,
    /// The task group is empty.
    #[error("the group has no tasks")]
    EmptyGroup,
    /// The executor of a task group has too few resources.
    #[error("Executor '{executor}' uses less {what} ({used}) than the minimum required ({min})")]
    SmallExecutor {
        /// Id of the executor.
        executor: String,
        /// CPUs or memory.
        what: &'static str,
        /// Requested amount.
        used: String,
        /// Minimum amount.
        min: &'static str,
    },
    /// A custom executor has no command.
    #[error("a custom executor must have a command")]
    ExecutorCommand,
    /// The executor belongs to another framework.
    #[error("the executor belongs to framework {named}, not to {expected}")]
    ExecutorFramework {
        /// Framework named in the executor.
        named: String,
        /// Framework that launches it.
        expected: String,
    },
    /// A resource limit is lower than the request, or not supported for this resource.
    #[error(
        "invalid limit for {0}: only cpus and mem can have limits, which must not be lower than the request"
    )]
    Limit(String),
    /// A text is too long.
    #[error("{what} is too long: {length} bytes, at most {max} are allowed")]
    TooLong {
        /// Name of the field.
        what: &'static str,
        /// Size in bytes.
        length: usize,
        /// Maximum size in bytes.
        max: usize,
    },
    /// A list is too long.
    #[error("too many {what}: {length}, at most {max} are allowed")]
    TooMany {
        /// Name of the field.
        what: &'static str,
        /// Number of items.
        length: usize,
        /// Maximum number of items.
        max: usize,
    },
    /// A duration is too long.
    #[error("{what} is longer than {max_seconds} seconds")]
    TooLate {
        /// Name of the field.
        what: &'static str,
        /// Maximum duration in seconds.
        max_seconds: u64,
    },
    /// The framework has several roles without the capability `MULTI_ROLE`.
    #[error("the framework has {0} roles: more than one requires the capability MULTI_ROLE")]
    Roles(usize),
    /// The framework lists a role twice.
    #[error("the role {0} is listed twice")]
    DuplicateRole(String),
}

impl InvalidInfo {
    /// Returns an error if `length` exceeds `max` bytes.
    pub(crate) fn limit(what: &'static str, length: usize, max: usize) -> Result<(), Self> {
        if length > max {
            return Err(Self::TooLong { what, length, max });
        }
        Ok(())
    }
}
