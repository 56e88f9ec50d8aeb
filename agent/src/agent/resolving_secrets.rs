//! Secrets of tasks. The agent asks the master for their values while it fetches files, keeps them in
//! memory, and gives them to the process as variables and files.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::Write as _;
use std::path::Path;
use std::time::Duration;

use api::master::{FetchSecrets, NoSecrets};
use api::secrets::{Recipient, Sealed, SecretValue, SecretValues};
use containers::{Place, SecretFile};
use libproc::{AskError, Context};
use mesos_api::convert::UsedSecrets;
use types::{ContainerId, TaskId};

use crate::agent::Agent;
use crate::containerizer::{ImageRequest, remedy};
use crate::helper::{JobId, Purpose};
use crate::launcher::LaunchRequest;

/// Time limit for the answer of the master.
const ANSWER: Duration = Duration::from_secs(10);
/// Pause before the master is asked again, because it does not answer or does not know the agent yet.
const RETRY: Duration = Duration::from_secs(1);

/// Values that a task of a group receives from its executor.
#[derive(Debug, Default)]
pub(super) struct MemberSecrets {
    pub(super) variables: BTreeMap<String, SecretValue>,
    pub(super) files: Vec<SecretFile>,
}

impl Agent {
    /// Asks the master for the secrets of a job, until it answers or the job ends.
    pub(super) fn ask_for_secrets(&mut self, id: JobId, ctx: &mut Context<Self>) {
        let Some(request) = self.secrets_request(&id) else {
            return; // the task was killed
        };
        let recipient = match Recipient::new() {
            Ok(recipient) => recipient,
            Err(error) => return self.fetch_failed(&id, error.to_string(), ctx),
        };
        let request = FetchSecrets {
            public_key: recipient.public_key().to_vec(),
            ..request
        };
        let asked = ctx.ask_within(&self.options.master.clone(), request, ANSWER);
        ctx.defer(asked, move |agent, answer, ctx| {
            agent.secrets_answered(id, recipient, answer, ctx);
        });
    }

    /// Returns the request for the secrets of a job, without a key.
    fn secrets_request(&mut self, id: &JobId) -> Option<FetchSecrets> {
        let agent_id = self.info.id.clone()?;
        let container = self.state.container(&id.container_id)?;
        let job = container.activity.fetches.get(&id.number)?;
        let task_id = self.task_of_job(id)?;
        Some(FetchSecrets {
            agent_id,
            framework_id: container.framework_id.clone(),
            task_id,
            names: job.secrets.iter().cloned().collect(),
            public_key: Vec::new(),
        })
    }

    fn secrets_answered(
        &mut self,
        id: JobId,
        recipient: Recipient,
        answer: Result<Result<Sealed, NoSecrets>, AskError>,
        ctx: &mut Context<Self>,
    ) {
        let failed = match answer {
            Ok(Ok(sealed)) => match sealed.into_values(recipient) {
                Ok(values) => return self.secrets_arrived(&id, values, ctx),
                Err(error) => error.to_string(),
            },
            Ok(Err(NoSecrets::Refused(why))) => why,
            Err(AskError::NotAccepted | AskError::Undecodable) => {
                "the master has an earlier version, which does not support secrets: upgrade it"
                    .to_owned()
            }
            Ok(Err(NoSecrets::NotYet)) | Err(_) => {
                tracing::debug!(container = %id.container_id, "the master has not sent the secrets yet");
                ctx.after(RETRY, move |agent, ctx| agent.ask_for_secrets(id, ctx));
                return;
            }
        };
        let activity = self.state.activity(&id.container_id);
        let job = activity.and_then(|activity| activity.fetches.get(&id.number));
        if let Some(job) = job.filter(|job| job.purpose == Purpose::Launch) {
            explain_in_output(&job.place.sandbox, "secrets", &failed);
        }
        self.fetch_failed(&id, failed, ctx);
    }

    /// Stores the secrets of a job until its process starts, and fetches its files.
    fn secrets_arrived(&mut self, id: &JobId, values: SecretValues, ctx: &mut Context<Self>) {
        let activity = self.state.activity(&id.container_id);
        let Some(job) = activity.and_then(|activity| activity.fetches.get_mut(&id.number)) else {
            return; // the task was killed
        };
        job.secrets.clear();
        let (purpose, has_files) = (job.purpose, !job.is_empty());
        match purpose {
            Purpose::Launch => {
                let activity = self.state.activity(&id.container_id);
                if let Some(prepared) = activity.and_then(|activity| activity.launch.as_mut()) {
                    prepared.secrets = values;
                }
            }
            Purpose::HandOver(batch) => {
                let tasks = self.state.tasks_of_batch(&id.container_id, batch);
                if let Some(activity) = self.state.activity(&id.container_id) {
                    let each = tasks.into_iter().map(|of| (of.task_id, values.clone()));
                    activity.secrets.extend(each);
                }
            }
        }
        match has_files {
            true => self.continue_fetch(id.clone(), ctx),
            false => self.all_fetched(id, ctx),
        }
    }

    /// Returns the names of the secrets that the tasks of a group use.
    pub(super) fn secrets_of_batch(
        &self,
        container_id: &ContainerId,
        batch: u64,
    ) -> BTreeSet<String> {
        let Some(executor) = self.state.executor_in(container_id) else {
            return BTreeSet::new();
        };
        let tasks = self.state.tasks_of_batch(container_id, batch).into_iter();
        let used = tasks.filter_map(|of| executor.settings.secrets_of_task(&of.task_id));
        used.flat_map(names).collect()
    }

    /// Returns whether the secrets of a task were lost, because the agent was restarted after it had
    /// received them.
    pub(super) fn has_lost_secrets(&self, container_id: &ContainerId, task_id: &TaskId) -> bool {
        let container = self.state.container(container_id);
        container.is_some_and(|container| {
            let used = container.executor.settings.secrets_of_task(task_id);
            used.is_some() && !container.activity.secrets.contains_key(task_id)
        })
    }

    /// Returns the variables and files with the secrets of a task of a group.
    ///
    /// # Errors
    /// A value cannot be used as requested.
    pub(super) fn secrets_of_member(
        &self,
        container_id: &ContainerId,
        task_id: &TaskId,
    ) -> Result<MemberSecrets, String> {
        let Some(container) = self.state.container(container_id) else {
            return Ok(MemberSecrets::default());
        };
        let used = container.executor.settings.secrets_of_task(task_id);
        let values = container.activity.secrets.get(task_id);
        let Some((used, values)) = used.zip(values) else {
            return Ok(MemberSecrets::default());
        };
        let variables = variables(used, values)?;
        let variables = variables.map(|(name, text)| (name.to_owned(), SecretValue::new(text)));
        Ok(MemberSecrets {
            variables: variables.collect(),
            files: files(used, values),
        })
    }
}

/// Writes to the output of a task why it cannot start, as the fetcher does.
pub(super) fn explain_in_output(sandbox: &Path, who: &str, why: &str) {
    for (name, text) in [
        ("stdout", String::new()),
        ("stderr", format!("{who}: {why}\n")),
    ] {
        // No process has used the sandbox yet. `create_new` never follows a link.
        let file = File::create_new(sandbox.join(name));
        // The status of the task has the reason, too.
        let _ = file.and_then(|mut file| file.write_all(text.as_bytes()));
    }
}

/// Returns the names of secrets.
pub(super) fn names(used: &UsedSecrets) -> BTreeSet<String> {
    used.names().into_iter().map(str::to_owned).collect()
}

/// Adds the secrets of an executor to the process that is about to be started.
///
/// # Errors
/// A value cannot be used as requested.
pub(super) fn add_to_launch(
    request: &mut LaunchRequest,
    used: &UsedSecrets,
    values: &SecretValues,
) -> Result<(), String> {
    for (name, text) in variables(used, values)? {
        request.environment.insert(name.to_owned(), text.to_owned());
    }
    match (used.files.is_empty(), &mut request.place) {
        (true, _) => Ok(()),
        (false, Place::New(container)) => {
            container.secrets.extend(files(used, values));
            Ok(())
        }
        (false, Place::Here | Place::Inside(_)) => Err(format!(
            "files with secrets require Linux containers: {}",
            remedy()
        )),
    }
}

/// Adds the credentials for the registry to the request for an image, if they are a secret.
pub(super) fn add_credentials(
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
) -> Result<impl Iterator<Item = (&'a str, &'a str)>, String> {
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
    let variables: Vec<_> = variables.collect::<Result<_, String>>()?;
    Ok(variables.into_iter())
}

fn files(used: &UsedSecrets, values: &SecretValues) -> Vec<SecretFile> {
    let files = used.files.iter();
    let files = files.filter_map(|(path, name)| {
        Some(SecretFile {
            target: path.into(),
            content: values.get(name)?.as_bytes().to_vec(),
        })
    });
    files.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::launcher::{Io, What};

    #[test]
    fn values_become_variables_and_files() {
        let used = UsedSecrets {
            variables: BTreeMap::from([("PASSWORD".to_owned(), "db".to_owned())]),
            files: BTreeMap::from([("/run/secrets/db".to_owned(), "db".to_owned())]),
            image: None,
        };
        let values =
            |value: &[u8]| SecretValues::from([("db".to_owned(), SecretValue::new(value))]);
        let mut request = LaunchRequest {
            container_id: "c".to_owned(),
            sandbox: "/".into(),
            user: None,
            environment: BTreeMap::new(),
            limits: Vec::new(),
            outlives_agent: false,
            grace: None,
            io: Io::Files,
            place: Place::New(Box::default()),
            what: What::Builtin { start: Vec::new() },
        };
        add_to_launch(&mut request, &used, &values(b"hunter2")).unwrap();
        assert_eq!(request.environment["PASSWORD"], "hunter2");
        let Place::New(container) = &request.place else {
            panic!("the place has changed");
        };
        assert_eq!(container.secrets[0].content, b"hunter2");
        assert!(!format!("{:?}", container.secrets).contains("hunter2"));
        let refused = add_to_launch(&mut request, &used, &values(&[0xff])).unwrap_err();
        assert!(refused.contains("use it as a file"), "{refused}");
        request.place = Place::Here;
        let refused = add_to_launch(&mut request, &used, &values(b"x")).unwrap_err();
        assert!(refused.contains("Linux containers"), "{refused}");
    }
}
