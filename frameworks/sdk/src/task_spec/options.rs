//! Further options of a task. New ones go here: unlike `TaskSpec`, this struct can get fields without breaking
//! programs.

use std::time::Duration;

use api::secrets::SecretName;
use mesos_api::ContainerOptions;
use serde::{Deserialize, Serialize};
use types::{MAX_TASK_DURATION, VolumeMount};

use super::BadTaskSpec;
use crate::task::Task;

/// Further options of a task.
///
/// A scheduler refuses messages and stored jobs with a field that it does not know. So fields are only written when
/// they are set.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct TaskOptions {
    /// Options of `docker run` with their values, such as `shm-size` and `1g`, which [`ContainerOptions`] parses. Only
    /// with an image.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub container: Vec<(String, String)>,
    /// Time between the stop signal and SIGKILL. `None`: 10 s with an image, else the agent decides.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stop_timeout: Option<Duration>,
    /// Secret with the credentials for the image, in the format of Docker's `config.json`. `None`: those of the agent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pull_secret: Option<String>,
    /// Named volumes to mount. The task also needs [the constraint](api::claims::NamedVolume::constraint) for their
    /// machine.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub volumes: Vec<VolumeMount>,
}

/// The fields of [`TaskOptions`] as an exhaustive struct. The crates of this repository list them all, so that the
/// compiler asks for a new option wherever options are converted. Not for other programs: later releases add fields.
#[doc(hidden)]
#[derive(Debug)]
pub struct EveryOption {
    pub container: Vec<(String, String)>,
    pub stop_timeout: Option<Duration>,
    pub pull_secret: Option<String>,
    pub volumes: Vec<VolumeMount>,
}

impl From<TaskOptions> for EveryOption {
    fn from(options: TaskOptions) -> EveryOption {
        let TaskOptions { container, stop_timeout, pull_secret, volumes } = options;
        EveryOption { container, stop_timeout, pull_secret, volumes }
    }
}

impl From<EveryOption> for TaskOptions {
    fn from(options: EveryOption) -> TaskOptions {
        let EveryOption { container, stop_timeout, pull_secret, volumes } = options;
        TaskOptions { container, stop_timeout, pull_secret, volumes }
    }
}

impl TaskOptions {
    /// Returns whether no option is set.
    pub fn is_empty(&self) -> bool {
        *self == TaskOptions::default()
    }

    /// Sets an option of the container, in place of its earlier values.
    pub fn set_container(&mut self, name: &str, value: impl Into<String>) {
        self.container.retain(|(other, _)| other != name);
        self.container.push((name.to_owned(), value.into()));
    }

    pub(super) fn validate(&self, has_image: bool) -> Result<(), BadTaskSpec> {
        if !has_image && !self.container.is_empty() {
            return Err(BadTaskSpec::NoImage("`options.container`"));
        }
        let container = self.container.iter();
        ContainerOptions::parse(container.map(|(name, value)| (&**name, &**value)))?;
        if let Some(name) = &self.pull_secret {
            if !has_image {
                return Err(BadTaskSpec::NoImage("`options.pull_secret`"));
            }
            let place = "the image".to_owned();
            let name = name.parse::<SecretName>();
            name.map_err(|why| BadTaskSpec::Secret { place, why })?;
        }
        self.volumes.iter().try_for_each(VolumeMount::validate)?;
        if self.stop_timeout > Some(MAX_TASK_DURATION) {
            return Err(BadTaskSpec::StopTimeout);
        }
        Ok(())
    }

    /// Returns the size of the options of the container in bytes.
    pub(super) fn bytes(&self) -> usize {
        let container = self.container.iter();
        let volumes = self.volumes.iter().map(|it| it.name.len() + it.path.len());
        container.map(|it| it.0.len() + it.1.len()).chain(volumes).sum()
    }

    /// Adds the options to a task.
    pub(super) fn apply(&self, mut task: Task) -> Task {
        // All fields are listed, so that a new one cannot be forgotten here.
        let TaskOptions { container, stop_timeout, pull_secret, volumes } = self;
        task = volumes.iter().fold(task, Task::mount);
        for (name, value) in container {
            task = task.docker_option(name, value);
        }
        if let Some(time) = stop_timeout {
            task = task.kill_grace(*time);
        }
        pull_secret.iter().fold(task, Task::image_secret)
    }
}
