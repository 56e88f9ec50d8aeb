//! What the tasks of a program may use. That follows from its hosts' definition and its role. Performs no I/O.

mod options;

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use actors::deployment::{HOSTS, PLATFORM, group};
use actors::member::{Protection, Settings};
use anyhow::{Context as _, Result, bail, ensure};
use api::access::EVERYONE;
use api::programs::program_of_secret;
use api::role_rules::RoleRules;
use durable::tasks::exchange::{LIMIT_VARIABLE, VERSION_VARIABLE};
use durable::tasks::{Task, files};
use jobs::spec::{Command, Spec};
use sdk::TaskSpec;
use sdk::retry::Retries;
use services::app::{App, Variable};
use small_code::SortedMap;
use types::{Resources, Role, Uri};

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Terms {
    pub(crate) program: String,
    pub(crate) user: String,
    pub(crate) is_tls: bool,
    /// Names of the secrets that its hosts get, without its key.
    pub(crate) secrets: BTreeSet<String>,
    /// The nodes of its hosts.
    pub(crate) hosts: Vec<SocketAddr>,
    /// The definitions of these hosts by their versions. Workers are made from them.
    pub(crate) builds: SortedMap<String, Arc<App>>,
    /// Maximum time limit of a task in its role. `None`: unlimited.
    pub(crate) max_timeout: Option<Duration>,
    pub(crate) role: Role,
    /// Whether its tasks may be urgent. `None`: that depends on the rules of its role, which were not read yet.
    pub(crate) allows_urgent: Option<bool>,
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
            hosts: Vec::new(),
            builds: SortedMap::new(),
            max_timeout: None,
            role: Role::any(),
            // The scheduler has checked that the deployer may start urgent hosts.
            allows_urgent: (app.urgent && app.preemptible == 0).then_some(true),
        })
    }

    /// Sets the role. `rules` is `None` until they are read. The master cannot check who may be urgent: it only
    /// sees the credentials of the scheduler.
    pub(crate) fn set_role(&mut self, role: &Role, rules: Option<&RoleRules>) {
        let is_open = |rules: &RoleRules| {
            rules.allow_urgent.as_ref().is_none_or(|names| names.iter().any(|it| it == EVERYONE))
        };
        self.role = role.clone();
        self.max_timeout = rules.and_then(RoleRules::max_limit);
        self.allows_urgent = self.allows_urgent.or(rules.map(is_open));
    }

    /// Returns what the wanted definition or that of a running host permits. So a permission ends with the last host
    /// that has it, and a change that is rolled back takes none away.
    pub(crate) fn during_change<'a>(
        wanted: &'a App,
        running: impl Iterator<Item = &'a App>,
    ) -> Option<Terms> {
        let apps = [wanted].into_iter().chain(running.filter(|app| app.user == wanted.user));
        apps.filter_map(Terms::of).reduce(|mut all, other| {
            all.secrets.extend(other.secrets);
            all.allows_urgent = all.allows_urgent.or(other.allows_urgent);
            all
        })
    }

    /// Returns the job for a worker: the executable, the variables and the secrets of the hosts with this version.
    fn worker(&self, version: &str) -> Result<Spec> {
        let is_own = |app: &&Arc<App>| app.user.as_ref() == Some(&self.user);
        let app = self
            .builds
            .get(version)
            .filter(is_own)
            .context("no host has the version of this worker any more")?;
        let mut spec =
            Spec::new(Command::Shell(app.cmd.clone().context("the hosts have no command")?));
        let TaskSpec { env, secrets, image, mut constraints, .. } = app.task_spec();
        // The others are about the machines of the hosts.
        constraints.retain(|it| PLATFORM.contains(&it.field()));
        spec.task = TaskSpec { env, secrets, image, constraints, ports: 1, ..spec.task };
        let peers = Vec::from_iter(self.hosts.iter().map(SocketAddr::to_string)).join(",");
        spec.task.env.extend([
            ("TEPUI_PEERS".to_owned(), peers),
            (VERSION_VARIABLE.to_owned(), version.to_owned()),
        ]);
        spec.uris = app.files();
        Ok(spec)
    }

    fn command(&self, task: &Task) -> Result<Spec> {
        let mut spec = Spec::new(match &task.argv[..] {
            [shell, option, line] if shell == "sh" && option == "-c" => {
                Command::Shell(line.clone())
            }
            words => Command::Argv(words.to_vec()),
        });
        for name in task.secrets.values().chain(&task.options.pull_secret) {
            ensure!(
                self.secrets.contains(name),
                "the program lacks the secret {name:?}: deploy it with --secret"
            );
        }
        let own = &mut spec.task;
        (own.image, own.env, own.secrets) =
            (task.image.clone(), task.env.clone(), task.secrets.clone());
        for file in &task.files {
            match files::upload_uri(file) {
                Some(value) => spec.uris.push(Uri { value, ..Uri::default() }),
                None => spec.files.push(file.clone()),
            }
        }
        let kept = spec.uris.iter().map(|uri| &uri.value);
        own.require_agents_for(spec.files.iter().chain(kept).map(String::as_str));
        Ok(spec)
    }

    /// Returns the job for a task, or the reason why it cannot run.
    pub(crate) fn job(&self, task: &Task) -> Result<Spec> {
        if let Some(mistake) = task.mistake() {
            bail!(mistake);
        }
        let mut spec = match &task.worker {
            Some(version) => self.worker(version)?,
            None => self.command(task)?,
        };
        let need = Resources::new().cpus(task.cpus).mem_mib(task.mem_mib).disk_mib(task.disk_mib);
        let own = &mut spec.task;
        own.need = need.gpus(task.gpus.into());
        own.timeout = task.timeout.filter(|limit| *limit <= types::MAX_TASK_DURATION);
        // The user has not chosen the limit of a worker, so the role shortens it instead of refusing it.
        if let Some(most) = self.max_timeout.filter(|_| task.worker.is_some()) {
            let limit = own.timeout.map_or(most, |limit| limit.min(most));
            own.timeout = Some(limit);
            own.env.insert(LIMIT_VARIABLE.to_owned(), limit.as_millis().to_string());
        }
        own.run_as = Some(self.user.clone());
        for text in &task.constraints {
            own.constraints.push(text.parse()?);
        }
        (spec.user, spec.priority) = (self.user.clone(), task.priority);
        (spec.retries, spec.at_most_once) = (Retries::up_to(task.retries), task.at_most_once);
        if !task.options.is_empty() {
            // A health check or a mount could read the key of a worker.
            ensure!(task.worker.is_none(), "a worker cannot have the options of a command");
            options::apply(task, &mut spec)?;
        }
        spec.validate()?;
        // The master ignores all requests of a framework if one is invalid.
        spec.task.request("", 1).validate()?;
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
    fn permissions_end_with_the_last_host_that_has_them() {
        let (old, without_tasks) = (hosts(Some(true)), hosts(Some(false)));
        let without_secrets = App { secrets: Default::default(), ..old.clone() };
        let of_other_user = App { user: Some("bob".to_owned()), ..without_secrets.clone() };
        let secrets = |wanted, running| {
            Some(Terms::during_change(wanted, [running].into_iter())?.secrets.len())
        };
        assert_eq!([&without_tasks, &without_secrets].map(|new| secrets(new, &old)), [Some(1); 2]);
        assert_eq!(
            [&without_tasks, &without_secrets].map(|new| secrets(new, new)),
            [None, Some(0)]
        );
        assert_eq!(secrets(&of_other_user, &old), Some(0));
    }

    #[test]
    fn worker_gets_the_command_and_the_key_of_its_hosts_whatever_the_task_says() {
        let terms =
            Terms { builds: [("v1".to_owned(), Arc::new(hosts(Some(true))))].into(), ..terms() };
        let mut task = Task::shell("cat key")
            .env("LD_PRELOAD", "x")
            .secret("S", "other")
            .file("http://x/y")
            .image("z");
        task.worker = Some("v1".to_owned());
        let Spec { command, task: own, files, uris, .. } = terms.job(&task).unwrap();
        assert_eq!(
            (command, files, own.image),
            (Command::Shell("exec ./retz".to_owned()), vec![], None)
        );
        assert_eq!(uris[0].value, "http://files/retz");
        assert_eq!(
            Vec::from_iter(own.secrets.into_values()),
            ["db".to_owned(), key_secret("retz")]
        );
        assert!(!own.env.contains_key("LD_PRELOAD"));
        assert!(terms.job(&task.clone().health_command("cat key")).is_err());
        task.worker = Some("v2".to_owned());
        assert!(terms.job(&task).unwrap_err().to_string().contains("no host has the version"));
    }

    #[test]
    fn restricted_urgency_needs_urgent_hosts() {
        for (names, urgent, preemptible, expected) in [
            (None, false, 0, true),
            (Some("*"), false, 0, true),
            (Some("ada"), false, 0, false), // others may be allowed to run tasks as this Unix user
            (Some("ada"), true, 0, true),
            (Some("ada"), true, 2, false),
        ] {
            let mut terms = Terms::of(&App { urgent, preemptible, ..hosts(Some(true)) }).unwrap();
            let mut rules = RoleRules::default();
            rules.allow_urgent = names.map(|name| vec![name.to_owned()]);
            terms.set_role(&Role::any(), Some(&rules));
            assert_eq!(terms.allows_urgent, Some(expected), "{names:?} {urgent} {preemptible}");
        }
    }

    #[test]
    fn role_shortens_only_the_time_limits_of_workers() {
        let builds = [("v1".to_owned(), Arc::new(hosts(Some(true))))].into();
        let terms = Terms { builds, max_timeout: Some(Duration::from_secs(60)), ..terms() };
        for (worker, wanted, seconds, variable) in [
            (Some("v1"), 4800, 60, Some("60000")),
            (Some("v1"), u64::MAX, 60, Some("60000")),
            (Some("v1"), 30, 30, Some("30000")),
            (None, 4800, 4800, None),
        ] {
            let mut task = Task::shell("true").timeout(Duration::from_secs(wanted));
            task.worker = worker.map(str::to_owned);
            let own = terms.job(&task).unwrap().task;
            assert_eq!(own.timeout, Some(Duration::from_secs(seconds)));
            assert_eq!(own.env.get(LIMIT_VARIABLE).map(String::as_str), variable);
        }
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
