//! What the tasks of a program may use. Everything here comes from the definition of its hosts. Performs no I/O.

use std::collections::BTreeSet;

use actors::deployment::{HOSTS, group};
use actors::member::{Protection, Settings};
use anyhow::{Result, bail, ensure};
use api::programs::program_of_secret;
use durable::tasks::Task;
use jobs::spec::{Command, Spec};
use sdk::retry::Retries;
use services::app::{App, Variable};
use types::Resources;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Terms {
    pub(crate) program: String,
    pub(crate) user: String,
    pub(crate) is_tls: bool,
    /// Names of the secrets that its hosts get, without its key.
    pub(crate) secrets: BTreeSet<String>,
}

impl Terms {
    /// `None`: the app is not the hosts of a program with `--tasks`.
    pub(crate) fn of(app: &App) -> Option<Terms> {
        let Variable::Text(settings) = app.env.get(Settings::VARIABLE)? else { return None };
        let settings = Settings::from_variable(settings).filter(|settings| settings.tasks)?;
        // Any member can write this variable, but only one app has this id.
        (app.id.as_str() == format!("{}/{HOSTS}", group(&settings.name).ok()?)).then_some(())?;
        let secrets = app.secrets.values().map(|secret| secret.source.clone());
        Some(Terms {
            user: app.user.clone()?,
            is_tls: settings.protection == Protection::Tls,
            secrets: secrets.filter(|name| program_of_secret(name).is_none()).collect(),
            program: settings.name,
        })
    }

    /// Returns the job for a task, or the reason why it cannot run.
    pub(crate) fn job(&self, task: &Task) -> Result<Spec> {
        if let Some(mistake) = task.mistake() {
            bail!(mistake);
        }
        let mut spec = Spec::new(match &task.argv[..] {
            [shell, option, line] if shell == "sh" && option == "-c" => {
                Command::Shell(line.clone())
            }
            words => Command::Argv(words.to_vec()),
        });
        for name in task.secrets.values() {
            ensure!(
                self.secrets.contains(name),
                "the program lacks the secret {name:?}: deploy it with --secret"
            );
        }
        let need = Resources::new().cpus(task.cpus).mem_mib(task.mem_mib).disk_mib(task.disk_mib);
        let own = &mut spec.task;
        (own.need, own.timeout) = (need.gpus(task.gpus.into()), task.timeout);
        (own.image, own.env, own.secrets) =
            (task.image.clone(), task.env.clone(), task.secrets.clone());
        own.run_as = Some(self.user.clone());
        own.constraints =
            task.constraints.iter().map(|text| text.parse()).collect::<Result<_, _>>()?;
        ensure!(
            !own.has_siblings(),
            "a constraint compares several tasks: choose their machines with `#[offers]`"
        );
        own.require_agents_for(task.files.iter().map(String::as_str));
        (spec.user, spec.files, spec.priority) =
            (self.user.clone(), task.files.clone(), task.priority);
        (spec.retries, spec.at_most_once) = (Retries::up_to(task.retries), task.at_most_once);
        spec.validate()?;
        Ok(spec)
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use actors::deployment::{Build, Deployment, HostOptions};
    use api::programs::key_secret;
    use services::app::read_app;
    use services::path::PathId;

    use super::*;

    fn hosts(tasks: Option<bool>) -> App {
        let (mut options, mut build) = (HostOptions::default(), Build::default());
        (options.tasks, options.secrets) = (tasks, vec![("DB".to_owned(), "db".to_owned())]);
        build.uri = "http://files/retz".to_owned();
        let deployment = Deployment::new("retz", "ada", Protection::Secret).unwrap();
        read_app(deployment.hosts(None, &build, &options).unwrap(), &PathId::root()).unwrap()
    }

    pub(crate) fn terms() -> Terms {
        Terms::of(&hosts(Some(true))).unwrap()
    }

    #[test]
    fn only_the_hosts_of_a_program_with_the_flag_have_terms() {
        assert_eq!([None, Some(false)].map(|tasks| Terms::of(&hosts(tasks))), [None, None]);
        assert_eq!(
            Terms::of(&App { id: "/other/hosts".parse().unwrap(), ..hosts(Some(true)) }),
            None
        );
    }

    #[test]
    fn task_gets_the_user_and_only_the_secrets_of_the_deployment() {
        let job = |name: &str| terms().job(&Task::shell("true").secret("S", name));
        assert_eq!(job("db").unwrap().task.run_as.as_deref(), Some("ada"));
        for name in ["other", &key_secret("retz"), &key_secret("bank")] {
            assert!(job(name).unwrap_err().to_string().contains("lacks the secret"), "{name}");
        }
    }
}
