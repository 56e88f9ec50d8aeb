//! Values of secrets, which the agent keeps only in memory, and how they become the variables and files of a process.

use std::collections::BTreeSet;

use api::agent::TaskOf;
use api::secrets::{SecretValue, SecretValues};
use containers::{ProcessPlacement, SecretFile};
use executor::OwnContainer;
use mesos_api::convert::UsedSecrets;
use small_code::{Collect as _, SortedMap};
use types::{TaskId, TaskInfo};

use crate::containerizer::{ImageRequest, remedy};
use crate::launcher::LaunchRequest;

/// Secrets of the tasks in the groups of a container, until their executor receives them. Lost if the agent is
/// restarted.
#[derive(Debug, Default)]
pub(crate) struct GroupSecrets(SortedMap<TaskId, SecretValues>);

impl GroupSecrets {
    pub(crate) fn insert(&mut self, group: Vec<TaskOf>, values: &SecretValues) {
        let each = group.into_iter().map(|of| (of.task_id, values.clone()));
        self.0.extend(each);
    }

    pub(crate) fn get(&self, task_id: &TaskId) -> Option<&SecretValues> {
        self.0.get(task_id)
    }

    pub(crate) fn remove(&mut self, group: &[TaskInfo]) {
        for task in group {
            self.0.remove(&task.task_id);
        }
    }
}

/// Returns the names of secrets.
pub(crate) fn names(used: &UsedSecrets) -> BTreeSet<String> {
    used.names().into_iter().map(str::to_owned).collect_set()
}

/// Adds the secrets of an executor to the process that is about to be started.
///
/// # Errors
/// A value cannot be used as requested.
pub(crate) fn add_to_launch(
    request: &mut LaunchRequest,
    used: &UsedSecrets,
    values: &SecretValues,
) -> Result<(), String> {
    for (name, text) in variables(used, values)? {
        request.environment.insert(name.to_owned(), text.to_owned());
    }
    match (used.files.is_empty(), &mut request.place) {
        (true, _) => Ok(()),
        (false, ProcessPlacement::New(container)) => {
            container.secrets.extend(files(used, values));
            Ok(())
        }
        (false, ProcessPlacement::Here | ProcessPlacement::Inside(_)) => {
            Err(format!("files with secrets require Linux containers: {}", remedy()))
        }
    }
}

/// Adds the secrets of a task in a group to the settings that its executor receives.
///
/// # Errors
/// A value cannot be used as requested.
pub(crate) fn add_to_member(
    own: &mut OwnContainer,
    used: &UsedSecrets,
    values: &SecretValues,
) -> Result<(), String> {
    let secret = |(name, text): (&str, &str)| (name.to_owned(), SecretValue::new(text));
    own.secret_variables = variables(used, values)?.into_iter().map(secret).collect_map();
    own.secret_files = files(used, values);
    Ok(())
}

/// Adds the credentials for the registry to the request for an image, if they are a secret.
pub(crate) fn add_credentials(
    image: &mut ImageRequest,
    used: Option<&UsedSecrets>,
    values: Option<&SecretValues>,
) {
    let name = used.and_then(|used| used.image.as_ref());
    if let Some(value) = name.and_then(|name| values?.get(name)) {
        let text = String::from_utf8_lossy(value.as_bytes());
        image.credentials = Some(text.into_owned());
    }
}

/// Returns the environment variables with their values.
fn variables<'a>(
    used: &'a UsedSecrets,
    values: &'a SecretValues,
) -> Result<Vec<(&'a str, &'a str)>, String> {
    let variables = used.variables.iter().map(|(variable, name)| {
        let text = values.get(name).and_then(SecretValue::as_variable);
        let text = text.ok_or_else(|| {
            format!(
                "the secret {name} is not a text, so it cannot be the value of the variable {variable}: use \
                 it as a file"
            )
        })?;
        Ok((variable.as_str(), text))
    });
    variables.collect()
}

fn files(used: &UsedSecrets, values: &SecretValues) -> Vec<SecretFile> {
    let files = used.files.iter();
    let files = files.filter_map(|(path, name)| {
        Some(SecretFile { target: path.into(), content: values.get(name)?.as_bytes().to_vec() })
    });
    files.collect()
}

#[cfg(test)]
mod tests {

    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn values_become_variables_and_files() {
        let used = UsedSecrets {
            variables: BTreeMap::from([("PASSWORD".to_owned(), "db".to_owned())]),
            files: BTreeMap::from([("/run/secrets/db".to_owned(), "db".to_owned())]),
            image: None,
        };
        let values =
            |value: &[u8]| SecretValues::from([("db".to_owned(), SecretValue::new(value))]);
        let mut request = LaunchRequest::helper("/".as_ref(), &BTreeMap::new());
        request.place = ProcessPlacement::New(Box::default());
        add_to_launch(&mut request, &used, &values(b"hunter2")).unwrap();
        assert_eq!(request.environment["PASSWORD"], "hunter2");
        let ProcessPlacement::New(container) = &request.place else {
            panic!("the place has changed");
        };
        assert_eq!(container.secrets[0].content, b"hunter2");
        assert!(!format!("{:?}", container.secrets).contains("hunter2"));
        let refused = add_to_launch(&mut request, &used, &values(&[0xff])).unwrap_err();
        assert!(refused.contains("use it as a file"), "{refused}");
        request.place = ProcessPlacement::Here;
        let refused = add_to_launch(&mut request, &used, &values(b"x")).unwrap_err();
        assert!(refused.contains("Linux containers"), "{refused}");
    }
}
