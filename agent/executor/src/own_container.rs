//! Settings for the containers of single tasks in a group, where they differ from that of their
//! executor. The agent sends them to its own executor.

use std::collections::BTreeMap;

use api::secrets::SecretValue;
use containers::{Container, Image, Privileges, SANDBOX, SecretFile, Volume};
use devices::{Edits, Rule};
use serde::{Deserialize, Serialize};
use types::TaskId;

use crate::environment::USER_NAMES;

/// Search path for programs in an image that sets none, as in other container engines.
const PATH: (&str, &str) = ("PATH", "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin");
/// Variables of the user on the machine, which do not apply in an image.
const AT_HOME: [&str; 2] = ["HOME", "SHELL"];

type Variables = BTreeMap<String, String>;

/// Settings for containers, by task.
pub type OwnContainers = BTreeMap<TaskId, OwnContainer>;

/// Settings for the container of one task.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct OwnContainer {
    /// Image. `None`: that of the executor.
    pub image: Option<Image>,
    /// Additional volumes.
    pub volumes: Vec<Volume>,
    /// Privileges. `None`: those of the executor.
    pub privileges: Option<Privileges>,
    /// Size of `/dev/shm` in bytes. `None`: that of the executor.
    pub shm_bytes: Option<u64>,
    /// Device files of the task, and the rules for devices of the whole container. `None`: those of
    /// the executor.
    #[serde(default)]
    pub devices: Option<(Edits, Vec<Rule>)>,
    /// Variables for the devices of the task.
    #[serde(default)]
    pub variables: Variables,
    /// Variables that describe the machine. They are removed in an image.
    pub machine: Variables,
    /// Environment variables with secrets.
    #[serde(default)]
    pub secret_variables: BTreeMap<String, SecretValue>,
    /// Files with secrets.
    #[serde(default)]
    pub secret_files: Vec<SecretFile>,
}

impl OwnContainer {
    /// Applies these settings to the container of the executor.
    pub(crate) fn within(&self, container: Container) -> Container {
        let OwnContainer {
            image,
            volumes,
            privileges,
            shm_bytes,
            devices,
            variables: _,
            machine: _,
            secret_variables: _,
            secret_files,
        } = self.clone();
        let no_new = container.privileges.no_new;
        let privileges = privileges.map(|own| Privileges { no_new: own.no_new || no_new, ..own });
        Container {
            image: image.or(container.image),
            volumes: [container.volumes, volumes].concat(),
            privileges: privileges.unwrap_or(container.privileges),
            shm_bytes: shm_bytes.or(container.shm_bytes),
            secrets: [container.secrets, secret_files].concat(),
            devices: devices.map_or(container.devices, |(edits, _)| edits),
            ..container
        }
    }

    /// Applies these settings to the variables of the executor.
    pub(crate) fn variables(&self, mut variables: Variables) -> Variables {
        if let Some(image) = &self.image {
            variables.retain(|name, _| !AT_HOME.contains(&name.as_str()));
            for name in USER_NAMES.into_iter().filter(|it| image.environment.contains_key(*it)) {
                variables.remove(name);
            }
            surround(&mut variables, &self.machine, &image.environment);
        }
        let secrets = self.secret_variables.iter();
        let secrets =
            secrets.filter_map(|(name, value)| Some((name.clone(), value.as_variable()?)));
        variables.extend(secrets.map(|(name, value)| (name, value.to_owned())));
        variables.extend(self.variables.clone());
        variables
    }
}

/// Merges the variables of an image into those of a task. They replace variables of the machine,
/// whose languages and time zones the image may not have, but not those that were set for the task.
pub fn surround(task: &mut Variables, machine: &Variables, image: &Variables) {
    task.retain(|name, value| machine.get(name) != Some(value));
    let path = (PATH.0.to_owned(), PATH.1.to_owned());
    let all = image.clone().into_iter().chain([path]);
    for (name, value) in all {
        task.entry(name).or_insert(value);
    }
    task.insert("MESOS_SANDBOX".to_owned(), SANDBOX.to_owned());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn image_tasks_get_the_environment_of_the_image() {
        let set = |all: &[(&str, &str)]| -> Variables {
            let all = all.iter();
            all.map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
        };
        let machine = set(&[("PATH", "/usr/bin"), ("JAVA_HOME", "/opt/java")]);
        let own = OwnContainer {
            image: Some(Image {
                environment: set(&[
                    ("PATH", "/bin"),
                    ("GREETING", "hi"),
                    ("MESOS_TASK", "x"),
                    ("USER", "git"),
                ]),
                ..Image::default()
            }),
            machine: machine.clone(),
            ..OwnContainer::default()
        };
        let given = [("HOME", "/root"), ("MESOS_TASK", "t"), ("USER", "shop")];
        let variables = own.variables([machine, set(&given)].into_iter().flatten().collect());
        let expected = [
            ("GREETING", "hi"),
            ("MESOS_SANDBOX", SANDBOX),
            ("MESOS_TASK", "t"),
            ("PATH", "/bin"),
            ("USER", "git"),
        ];
        assert_eq!(variables, set(&expected));
        let mut variables = set(&[("LANG", "de_DE.UTF-8")]);
        surround(&mut variables, &set(&[("LANG", "de_DE.UTF-8")]), &set(&[]));
        assert_eq!(variables, set(&[PATH, ("MESOS_SANDBOX", SANDBOX)]));
        let plain = OwnContainer::default();
        assert_eq!(plain.variables(set(&given)), set(&given));
    }
}
