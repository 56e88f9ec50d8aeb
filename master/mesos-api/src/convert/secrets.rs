//! Secrets that tasks and executors refer to by name. Our types do not contain them, so they are part of
//! the opaque fields.

use std::collections::{BTreeMap, BTreeSet};

use super::executor::ExecutorRest;
use super::task::TaskRest;
use super::{FieldError, from_opaque, to_opaque};
use crate::{CommandInfo, ContainerInfo, ContainerType, Environment, Secret, SecretReference};
use crate::{
    SecretType, Variable, VariableType, Volume, VolumeMode, VolumeSource, VolumeSourceType,
};

/// The secrets that a task or an executor uses, by name.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct UsedSecrets {
    /// Secrets for environment variables, by the name of the variable.
    pub variables: BTreeMap<String, String>,
    /// Secrets for files, by their path in the container.
    pub files: BTreeMap<String, String>,
    /// Secret with the credentials for the registry of the image, in the format of Docker's configuration.
    pub image: Option<String>,
}

impl UsedSecrets {
    /// Returns the secrets of a task. `opaque`: its opaque fields.
    pub fn of_task(opaque: &types::Opaque) -> UsedSecrets {
        let rest: TaskRest = from_opaque(opaque);
        UsedSecrets::of(rest.command.as_ref(), rest.container.as_deref())
    }

    /// Returns the secrets of an executor, without those of its tasks.
    pub fn of_executor(executor: &types::ExecutorInfo) -> UsedSecrets {
        let rest: ExecutorRest = from_opaque(&executor.opaque);
        UsedSecrets::of(rest.command.as_ref(), rest.container.as_deref())
    }

    fn of(command: Option<&CommandInfo>, container: Option<&ContainerInfo>) -> UsedSecrets {
        let variables = command.and_then(|command| command.environment.as_ref());
        let variables = variables.into_iter().flat_map(|all| &all.variables);
        let variable = |it: &Variable| Some((it.name.clone(), reference(it.secret.as_ref()?)?));
        let volumes = container.into_iter().flat_map(|container| &container.volumes);
        let file = |it: &Volume| {
            let source = it.source.as_ref()?;
            Some((it.container_path.clone(), reference(source.secret.as_ref()?)?))
        };
        let mesos = container.and_then(|container| container.mesos.as_ref());
        let docker = mesos.and_then(|mesos| mesos.image.as_ref()?.docker.as_ref());
        UsedSecrets {
            variables: variables.filter_map(variable).collect(),
            files: volumes.filter_map(file).collect(),
            image: docker.and_then(|docker| reference(docker.config.as_ref()?)),
        }
    }

    /// Returns whether there are none.
    pub fn is_empty(&self) -> bool {
        self.variables.is_empty() && self.files.is_empty() && self.image.is_none()
    }

    /// Returns the names of the secrets.
    pub fn names(&self) -> BTreeSet<&str> {
        let values = self.variables.values().chain(self.files.values());
        values.chain(&self.image).map(String::as_str).collect()
    }

    /// Adds these secrets to the opaque fields of a task. Credentials need an image.
    ///
    /// # Errors
    /// Fails when the fields are too large.
    pub fn add_to(&self, opaque: &types::Opaque) -> Result<types::Opaque, FieldError> {
        let mut rest: TaskRest = from_opaque(opaque);
        if !self.variables.is_empty() {
            let variables = self.variables.iter().map(|(name, secret)| Variable {
                name: name.clone(),
                kind: VariableType::Secret,
                value: None,
                secret: Some(referring_to(secret)),
            });
            let earlier = rest.command.take();
            rest.command = join(earlier, variables.collect());
        }
        if !self.files.is_empty() {
            let container = rest.container.get_or_insert_with(|| {
                Box::new(ContainerInfo { kind: ContainerType::Mesos, ..ContainerInfo::default() })
            });
            container.volumes.extend(self.files.iter().map(|(path, secret)| Volume {
                mode: VolumeMode::Ro,
                container_path: path.clone(),
                source: Some(Box::new(VolumeSource {
                    kind: Some(VolumeSourceType::Secret),
                    secret: Some(referring_to(secret)),
                    ..VolumeSource::default()
                })),
                ..Volume::default()
            }));
        }
        let mesos = rest.container.as_mut().and_then(|it| it.mesos.as_mut());
        let docker = mesos.and_then(|mesos| mesos.image.as_mut()?.docker.as_mut());
        if let (Some(docker), Some(secret)) = (docker, &self.image) {
            docker.config = Some(referring_to(secret));
        }
        to_opaque(&rest)
    }
}

fn referring_to(name: &str) -> Secret {
    Secret {
        kind: Some(SecretType::Reference),
        reference: Some(SecretReference { name: name.to_owned(), key: None }),
        value: None,
    }
}

/// Returns the name in a secret of type REFERENCE.
fn reference(secret: &Secret) -> Option<String> {
    let name = secret.reference.as_ref().map(|reference| reference.name.clone());
    name.filter(|_| secret.kind == Some(SecretType::Reference))
}

/// Removes the variables that refer to secrets from a command. Returns them in a command of their own, for
/// the opaque fields.
pub(super) fn split(command: &mut Option<CommandInfo>) -> Option<CommandInfo> {
    let variables = &mut command.as_mut()?.environment.as_mut()?.variables;
    let is_reference = |it: &Variable| {
        it.kind == VariableType::Secret && it.secret.as_ref().and_then(reference).is_some()
    };
    if !variables.iter().any(is_reference) {
        return None;
    }
    let all = std::mem::take(variables).into_iter();
    let (secret, plain) = all.partition(is_reference);
    *variables = plain;
    join(None, secret)
}

/// Adds the variables that [`split`] has removed.
pub(super) fn join(command: Option<CommandInfo>, secret: Vec<Variable>) -> Option<CommandInfo> {
    if secret.is_empty() {
        return command;
    }
    let mut command = command.unwrap_or_default();
    let environment = command.environment.get_or_insert_with(Environment::default);
    environment.variables.extend(secret);
    Some(command)
}

/// Returns the variables in the result of [`split`].
pub(super) fn variables(split: Option<CommandInfo>) -> Vec<Variable> {
    let environment = split.and_then(|command| command.environment);
    environment.map(|all| all.variables).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::{Message as _, TaskInfo};

    fn task() -> TaskInfo {
        let secret = |name: &str| json!({"type": "REFERENCE", "reference": {"name": name}});
        let task = json!({
            "name": "t", "task_id": {"value": "t"}, "agent_id": {"value": "S1"}, "resources": [],
            "command": {"value": "true", "environment": {"variables": [
                {"name": "A", "type": "VALUE", "value": "b"},
                {"name": "PASSWORD", "type": "SECRET", "secret": secret("db")},
            ]}},
            "container": {
                "type": "MESOS",
                "mesos": {"image": {"type": "DOCKER", "docker": {"name": "a", "config": secret("hub")}}},
                "volumes": [{"mode": "RO", "container_path": "/run/key",
                             "source": {"type": "SECRET", "secret": secret("shop/key")}}],
            },
        });
        TaskInfo::from_json(task.to_string().as_bytes()).unwrap()
    }

    #[test]
    fn references_survive_the_conversion_of_a_task() {
        let message = task();
        let ours = types::TaskInfo::try_from(message.clone()).unwrap();
        let plain = &ours.command.as_ref().unwrap().environment.0;
        assert_eq!(plain.keys().collect::<Vec<_>>(), ["A"]);
        let used = UsedSecrets::of_task(&ours.opaque);
        assert_eq!(used.variables["PASSWORD"], "db");
        assert_eq!(used.files["/run/key"], "shop/key");
        let names: Vec<&str> = used.names().into_iter().collect();
        assert_eq!(names, ["db", "hub", "shop/key"]);
        assert_eq!(TaskInfo::from(&ours), message);
    }

    #[test]
    fn secrets_are_added_beside_the_image() {
        let used = UsedSecrets {
            variables: BTreeMap::from([("A".to_owned(), "a".to_owned())]),
            files: BTreeMap::from([("/run/b".to_owned(), "b".to_owned())]),
            image: Some("c".to_owned()),
        };
        let opaque = used.add_to(&super::super::in_image("nginx")).unwrap();
        assert_eq!(UsedSecrets::of_task(&opaque), used);
        let container = super::super::container_of_task(&opaque).unwrap();
        assert!(container.mesos.unwrap().image.is_some());
        let none = UsedSecrets::of_task(&types::Opaque::new());
        assert!(none.is_empty() && none.names().is_empty());
    }
}
