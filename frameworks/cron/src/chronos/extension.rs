//! The field `tepui` of a job: the settings for which Chronos has no field, such as secrets.

use std::collections::BTreeMap;
use std::time::Duration;

use sdk::{EveryOption, PublishedPort, TaskOptions, TaskSpec};
use serde::{Deserialize, Serialize};
use types::{Priority, ResourceName, Resources};

use crate::spec::{Spec, default_retries};

/// Name of the field.
pub(super) const FIELD: &str = "tepui";
/// Resources that have fields of their own.
const NAMED: [ResourceName; 4] =
    [ResourceName::CPUS, ResourceName::MEM, ResourceName::DISK, ResourceName::GPUS];

/// Settings that Chronos does not have. Most are those of [`TaskSpec`].
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub(super) struct Extension {
    #[serde(skip_serializing_if = "is_default")]
    secrets: BTreeMap<String, String>,
    /// Without the options of the container, which are its `parameters`.
    #[serde(skip_serializing_if = "is_default")]
    options: TaskOptions,
    /// Resources other than [`NAMED`].
    #[serde(skip_serializing_if = "is_default")]
    resources: Resources,
    #[serde(skip_serializing_if = "is_default")]
    ports: u32,
    #[serde(skip_serializing_if = "is_default")]
    port_names: Vec<Option<String>>,
    #[serde(skip_serializing_if = "is_default")]
    publish: Vec<PublishedPort>,
    #[serde(skip_serializing_if = "is_default")]
    urgency: Priority,
    /// The first and the longest pause before a retry. `None`: a minute each.
    #[serde(skip_serializing_if = "is_default")]
    retry_pauses: Option<[Duration; 2]>,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

impl Extension {
    /// Returns the settings of a job. `None`: it has only those of Chronos.
    pub(super) fn of(spec: &Spec) -> Option<Extension> {
        // All fields are listed, so that a new one cannot be forgotten here.
        let TaskSpec {
            need,
            ports,
            port_names,
            publish,
            secrets,
            urgency,
            options,
            image: _,
            force_pull: _,
            volumes: _,
            network: _,
            env: _,
            constraints: _,
            run_as: _,
            timeout: _,
        } = spec.task.clone();
        let EveryOption { container: _, stop_timeout, pull_secret, volumes } = options.into();
        let options =
            EveryOption { container: Vec::new(), stop_timeout, pull_secret, volumes }.into();
        let [pauses, usual] = [spec.retries, default_retries()].map(|it| [it.first, it.longest]);
        let retry_pauses = (pauses != usual).then_some(pauses);
        let resources = need.filter(|it| !NAMED.contains(&it.name));
        let extension = Extension {
            secrets,
            options,
            resources,
            ports,
            port_names,
            publish,
            urgency,
            retry_pauses,
        };
        (!is_default(&extension)).then_some(extension)
    }

    /// Adds the settings to a job that has those of Chronos.
    ///
    /// # Errors
    /// Fails if a resource is invalid.
    pub(super) fn apply(self, spec: &mut Spec) -> Result<(), String> {
        let Extension {
            secrets,
            mut options,
            resources,
            ports,
            port_names,
            publish,
            urgency,
            retry_pauses,
        } = self;
        let task = &mut spec.task;
        options.container.append(&mut task.options.container);
        (task.secrets, task.options, task.urgency) = (secrets, options, urgency);
        (task.ports, task.port_names, task.publish) = (ports, port_names, publish);
        for resource in resources.iter().cloned() {
            task.need.insert(resource).map_err(|error| format!("{FIELD}/resources: {error}"))?;
        }
        if let Some([first, longest]) = retry_pauses {
            (spec.retries.first, spec.retries.longest) = (first, longest);
        }
        Ok(())
    }
}
