//! Advice for users who type the names of commands and options that they know from Docker, Kubernetes, Nomad, Slurm,
//! Marathon or DC/OS.

use clap::error::{ContextKind, ContextValue, ErrorKind};

/// Names that tepui does not have: the command before them (empty for the first word), the names, and the advice.
const COMMANDS: &[(&str, &[&str], &str)] = &[
    ("", &["version"], "`tepui --version` prints the version"),
    (
        "",
        &["images", "image", "pull", "push", "build"],
        "agents pull images when they start a task: `tepui run --image=NAME`",
    ),
    (
        "",
        &["rm"],
        "`tepui kill TASK` ends a task, and `tepui services remove APP` removes a service",
    ),
    (
        "",
        &["inspect", "describe"],
        "`tepui ps --json` prints tasks, and `tepui services show APP` prints a service",
    ),
    (
        "",
        &["start", "create", "add"],
        "`tepui run` runs a command, and `tepui services run` keeps it running",
    ),
    (
        "",
        &[
            "apply", "edit", "export", "restart", "scale", "rollback", "rollout", "update",
            "remove", "delete",
        ],
        "services have these commands: `tepui services --help`",
    ),
    (
        "",
        &["deploy"],
        "`tepui actors deploy PROGRAM` deploys actors, and `tepui services apply FILE` services",
    ),
    ("", &["down"], "Ctrl-C stops `tepui up`, and `tepui compose down` stops a Compose project"),
    (
        "",
        &["ls", "list", "show"],
        "`tepui ps` lists tasks, and `actors`, `services`, `jobs` and `cron` have `list` and `show`",
    ),
    (
        "",
        &["undeploy", "destroy"],
        "use `tepui actors remove NAME`, `tepui services remove APP` or `tepui compose down`",
    ),
    ("", &["ask"], "`tepui actors ask` sends a request to an actor"),
    (
        "",
        &["backup", "restore"],
        "use `tepui actors` for the data of a program, and `tepui snapshot` for the cluster",
    ),
    (
        "",
        &["init", "join"],
        "`tepui up` starts a cluster on this machine, and `tepui setup` one of several",
    ),
    ("", &["shell", "ssh"], "`tepui exec -it TASK` opens a shell beside a task"),
    ("", &["tail"], "`tepui logs -f TASK` follows the output of a task"),
    (
        "actors",
        &["run", "up", "start", "upgrade", "update", "rollback"],
        "`tepui actors deploy PATH` starts a program, or replaces its version by that executable",
    ),
    ("actors", &["logs"], "`tepui services logs NAME/hosts` prints the output of a program"),
    ("actors", &["status", "ps"], "use `tepui actors list`, or `tepui actors show NAME`"),
    (
        "actors",
        &["stop", "down"],
        "`tepui actors scale NAME 0` stops the hosts, and keeps the data",
    ),
    ("actors", &["call", "send"], "`tepui actors ask` sends a message to an entity"),
    ("", &["submit", "wait"], "jobs have these commands: `tepui jobs --help`"),
    (
        "",
        &["app", "apps", "marathon", "deployment", "deployments", "stack"],
        "`tepui services` has the commands for apps: `tepui services list`",
    ),
    (
        "",
        &["sbatch", "squeue", "scancel", "sacct", "salloc"],
        "`tepui jobs` has the commands of the queue: `submit`, `list`, `kill` and `show`",
    ),
    ("", &["srun"], "`tepui run` runs a command now, and `tepui jobs run` when it is its turn"),
    ("", &["sinfo"], "`tepui agents` lists the machines"),
    (
        "",
        &["drain", "cordon", "uncordon"],
        "`tepui admin drain AGENT` empties an agent, `deactivate` only gives it no new tasks, and `activate` ends both",
    ),
    ("", &["events", "monitor"], "`tepui changes --follow` shows the changes of the cluster"),
    (
        "",
        &["config", "context", "use"],
        "the variable TEPUI_MASTER, or --master, selects the cluster",
    ),
    ("", &["execute", "mesos-execute"], "`tepui run` runs a command"),
    (
        "",
        &["task", "container", "containers", "alloc", "pod", "pods"],
        "tasks have the commands `tepui ps`, `logs`, `exec` and `kill`",
    ),
    (
        "",
        &["stats", "usage"],
        "`tepui ps --usage` shows the memory that tasks use, and `tepui top` the activity of a node",
    ),
    (
        "",
        &["get"],
        "lists have commands of their own: `tepui ps`, `tepui agents`, `tepui services list`",
    ),
    (
        "",
        &["periodic", "schedule", "chronos", "metronome", "crontab"],
        "`tepui cron` runs commands on a schedule",
    ),
    (
        "",
        &["login"],
        "`tepui compose` uses the credentials of `docker login`. So do agents if they, or `tepui up`, are started \
         with MESOS_DOCKER_CONFIG=file://$HOME/.docker/config.json",
    ),
    ("", &["quota", "quotas", "weights", "maintenance"], "operators change these by `tepui admin`"),
    (
        "",
        &["dashboard", "ui"],
        "open the address of the master in a browser, such as http://127.0.0.1:5050/",
    ),
    (
        "compose",
        &["push"],
        "`tepui compose up` sends built images to the cluster, and `docker compose push` to a registry",
    ),
    ("compose", &["images"], "`tepui compose config --images` prints their names"),
    (
        "compose",
        &["kill", "pause"],
        "`tepui compose stop SERVICE` ends a service until `start`, and `down` removes all and keeps their volumes. To send a signal: \
         `tepui compose exec -u 0 SERVICE kill -HUP 1`",
    ),
    (
        "compose",
        &["create", "unpause", "watch"],
        "`tepui compose up` starts services, and applies changes of the file",
    ),
    ("compose", &["top", "stats"], "`tepui ps --usage` shows the memory that tasks use"),
    ("compose", &["export", "commit"], "`tepui compose cp SERVICE:PATH .` copies files"),
    (
        "compose",
        &["attach", "events", "wait"],
        "`tepui compose logs -f SERVICE` follows the output, `tepui services events` the changes, and `up` waits until \
         the services are ready",
    ),
    ("compose", &["volumes"], "`tepui volumes` lists the volumes of all services"),
    ("compose", &["version"], "`tepui --version` prints the version"),
    (
        "services",
        &["stop", "suspend"],
        "`tepui services scale APP 0` ends all instances, and `remove` also the app",
    ),
    ("services", &["ps", "tasks"], "`tepui services show APP` lists the instances"),
    (
        "services",
        &["create", "add", "update", "deploy"],
        "`tepui services apply FILE` creates and changes apps",
    ),
    (
        "services",
        &["get"],
        "`tepui services list` lists apps, and `export APP` prints the definition of one",
    ),
    ("services", &["exec"], "`tepui exec TASK` runs a command beside an instance"),
    (
        "services",
        &["versions", "history"],
        "`tepui services rollback APP` restores the previous definition",
    ),
    ("jobs", &["add", "create"], "`tepui jobs submit` adds a job"),
    ("secrets", &["list", "ls"], "`tepui secrets` without a command lists them"),
    ("uploads", &["list", "ls"], "`tepui uploads` without a command lists them"),
    (
        "secrets",
        &["get", "show"],
        "the values of secrets cannot be read back: only tasks receive them",
    ),
    ("jobs", &["remove", "rm", "delete"], "`tepui jobs kill JOB` cancels a job"),
    (
        "cron",
        &["create", "update", "edit"],
        "`tepui cron add NAME` creates a job, and changes it with --replace",
    ),
    ("cron", &["trigger", "start-now"], "`tepui cron run JOB` runs it now"),
];

/// Options that tepui does not have: the commands, the options, and the advice.
const OPTIONS: &[(&[&str], &[&str], &str)] = &[
    (
        &["run"],
        &["-d", "--detach", "--background"],
        "`tepui run` waits for its command: to keep a program running, use `tepui services run NAME`, and to run a \
      command later or without waiting, `tepui jobs submit`",
    ),
    (&["run"], &["--restart"], "`tepui services run NAME` restarts a program whenever it ends"),
    (
        &["run", "services run"],
        &["--network", "--net"],
        "with -p a container has a network of its own, without it that of its machine",
    ),
    (
        &["services run", "cron add"],
        &["-u", "--user"],
        "--run-as sets the user, and --container-user that of an image",
    ),
    (&["jobs submit"], &["-u"], "--run-as sets the user, and --container-user that of an image"),
    (&["services run"], &["--command", "--cmd"], "write the command after the name of the app"),
    (
        &["services run"],
        &["--entrypoint"],
        "a command line in quotes runs instead of the entrypoint: 'PROGRAM ARGUMENTS'. It needs a shell in the image. \
         Without one, set `entrypoint` in a file for `tepui services apply`",
    ),
    (&["services apply"], &["-f", "--file", "--filename"], "write the file without an option"),
    (&["services scale"], &["--instances", "-n", "--replicas"], "write the number after the app"),
    (
        &["jobs submit"],
        &["-n", "--instances", "--count"],
        "--array=1-5 runs the command five times, and --ranks=5 runs it as one MPI program",
    ),
    (
        &["jobs submit"],
        &["--wait", "-i"],
        "`tepui jobs run` waits for the command and prints its output",
    ),
    (
        &["jobs submit", "jobs run"],
        &["-c", "--cpus-per-task"],
        "--cpus=4 reserves four CPUs for each run",
    ),
    (&["jobs submit", "jobs update"], &["-t"], "--timeout=1h30m limits the time of each attempt"),
    (
        &["jobs submit", "jobs run", "jobs update"],
        &["--time"],
        "--timeout=1h30m limits the time of each attempt",
    ),
    (&["jobs submit", "jobs run"], &["-J", "--job-name"], "--name=NAME sets the name"),
    (
        &["jobs submit", "jobs run"],
        &["-d", "--dependency"],
        "--after=17 waits until job 17 has succeeded, --after=17:any until it has ended",
    ),
    (
        &["jobs submit", "jobs run"],
        &["--partition", "--qos"],
        "--constraint selects agents, and --role the share that the job uses",
    ),
    (
        &["compose up"],
        &["--exit-code-from", "--abort-on-container-exit", "--abort-on-container-failure"],
        "`tepui compose run SERVICE` starts what the service depends on, prints its output and exits with its code. \
         `tepui compose down` then ends the others",
    ),
    (
        &["compose up"],
        &["--no-start"],
        "containers are created when they start: `tepui compose up --dry-run` checks the project, and `pull` its images",
    ),
    (
        &["compose up"],
        &["-V", "--renew-anon-volumes"],
        "after `tepui compose down SERVICE`, delete the volumes of its instances with `tepui volumes NAME --destroy`",
    ),
    (
        &["compose up"],
        &[
            "--attach",
            "--no-attach",
            "--attach-dependencies",
            "--no-color",
            "--no-log-prefix",
            "--timestamps",
        ],
        "`up` prints no output of services: run `tepui compose logs -f` after it",
    ),
    (&["compose up"], &["--watch", "-w"], "run `tepui compose up` again after a change"),
    (
        &["compose rm"],
        &["-v", "--volumes"],
        "run it without -v, which keeps the volumes. `tepui compose down -v` deletes those of the project",
    ),
    (&["cron run"], &["-f", "--follow", "--wait"], "`tepui cron logs -f JOB` follows the run"),
    (
        &["compose exec", "compose cp", "compose port", "compose logs"],
        &["--index"],
        "`tepui compose ps -q SERVICE` lists the tasks, for `tepui exec TASK`, `cp` and `logs`",
    ),
    (
        &["exec", "compose exec"],
        &["-w", "--workdir"],
        "change the directory in the command: sh -c 'cd DIRECTORY && COMMAND'",
    ),
    (
        &["exec", "compose exec"],
        &["-d", "--detach"],
        "a command ends with its connection: add & to run this program in the background",
    ),
    (
        &["compose run"],
        &["-p", "--publish", "-P", "--service-ports", "--use-aliases", "-d", "--detach", "--name"],
        "a container of `run` has no name and no ports, and ends with this program: add a service with a profile to the \
         file, and start it with `tepui compose up SERVICE`",
    ),
    (
        &["compose run"],
        &["-v", "--volume"],
        "add the volume to the service in a second file: `tepui compose -f compose.yaml -f other.yaml run SERVICE`",
    ),
    (&["compose ps"], &["--filter"], "--status=running or --status=exited selects services"),
    (
        &["compose"],
        &["--ansi", "--progress", "--parallel", "--compatibility", "--no-ansi"],
        "leave it out: the output is plain lines, and services start at the same time",
    ),
    (
        &["agents", "node", "nodes"],
        &["drain", "activate", "deactivate", "remove", "eligibility"],
        "operators change agents by `tepui admin`: `tepui admin drain AGENT`",
    ),
    (&["ps"], &["-q", "--quiet"], "--json prints ids for scripts"),
];

/// Advice for `services run` without a name or without a command.
const SERVICE_FORMS: &str =
    "write `tepui services run NAME 'COMMAND'`, or `tepui services run NAME --image=IMAGE`";

/// Options of `tepui compose` that stand before its command, and whose value is the next word.
const COMPOSE_OPTIONS: [&str; 7] =
    ["-f", "--file", "-p", "--project-name", "--profile", "--env-file", "--project-directory"];

/// Adds advice to the error about an unknown command or option. `words` is the command line.
pub(crate) fn advise(error: &mut clap::Error, words: &[String]) {
    let text = |kind| match error.get(kind) {
        Some(ContextValue::String(text)) => Some(text.clone()),
        _ => None,
    };
    let advice = match error.kind() {
        ErrorKind::InvalidSubcommand => {
            let unknown = text(ContextKind::InvalidSubcommand).unwrap_or_default();
            of_command(&before(words, &unknown), &unknown)
        }
        ErrorKind::UnknownArgument => {
            let unknown = text(ContextKind::InvalidArg).unwrap_or_default();
            // By default this says how to pass the option as a value, which is never what was meant.
            error.remove(ContextKind::Suggested);
            of_option(&before(words, &unknown), &unknown)
        }
        ErrorKind::ValueValidation => {
            let value = text(ContextKind::InvalidValue).unwrap_or_default();
            let is_name = text(ContextKind::InvalidArg).is_some_and(|arg| arg == "<APP>");
            (is_name && before(words, &value) == "services run").then(|| match &value {
                command if command.contains(' ') => {
                    "the name of the service is missing: `tepui services run NAME 'COMMAND'`"
                }
                _ => SERVICE_FORMS,
            })
        }
        ErrorKind::MissingRequiredArgument => {
            (before(words, "") == "services run").then_some(SERVICE_FORMS)
        }
        _ => None,
    };
    if let Some(advice) = advice {
        error.remove(ContextKind::SuggestedSubcommand);
        error.remove(ContextKind::SuggestedArg);
        let advice = ContextValue::StyledStrs(vec![advice.into()]);
        error.insert(ContextKind::Suggested, advice);
    }
}

/// Returns the names of the command before an unknown word, such as `services run`.
fn before(words: &[String], unknown: &str) -> String {
    let mut known = words.iter().skip(1).take_while(|word| *word != unknown);
    let mut names = Vec::new();
    while let Some(word) = known.next().filter(|_| names.len() < 2) {
        if names == ["compose"] && COMPOSE_OPTIONS.contains(&word.as_str()) {
            known.next();
        } else if !word.starts_with('-') {
            names.push(word.as_str());
        }
    }
    names.join(" ")
}

fn of_command(parent: &str, unknown: &str) -> Option<&'static str> {
    let mut known = COMMANDS.iter();
    let found = known.find(|(command, names, _)| *command == parent && names.contains(&unknown));
    found.map(|(_, _, advice)| *advice)
}

fn of_option(command: &str, unknown: &str) -> Option<&'static str> {
    let is_of = |names: &&str| {
        let rest = command.strip_prefix(*names);
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(' '))
    };
    let mut known = OPTIONS.iter();
    let found =
        known.find(|(commands, names, _)| names.contains(&unknown) && commands.iter().any(is_of));
    found.map(|(_, _, advice)| *advice)
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;
    use crate::cli::Cli;

    fn error(line: &str) -> String {
        let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
        let mut error = Cli::command().try_get_matches_from(&words).unwrap_err();
        advise(&mut error, &words);
        error.to_string()
    }

    #[test]
    fn names_of_other_programs_get_advice() {
        for (line, advice) in [
            ("tepui version", "tepui --version"),
            ("tepui down", "tepui compose down"),
            ("tepui deploy", "tepui actors deploy"),
            ("tepui undeploy bank", "tepui actors remove"),
            ("tepui actors logs bank", "NAME/hosts"),
            ("tepui actors call bank", "tepui actors ask"),
            ("tepui services run ./server", "NAME 'COMMAND'"),
            ("tepui services run python3 -m http.server", "NAME 'COMMAND'"),
            ("tepui services run --image=nginx", "NAME --image"),
            ("tepui services run nginx:1.27", "NAME --image"),
            ("tepui services stop web", "scale APP 0"),
            ("tepui run -d nginx", "tepui services run"),
            ("tepui run --image=nginx --detach", "tepui services run"),
            ("tepui services scale web --replicas 3", "after the app"),
            ("tepui services run --image=x --entrypoint=sh web", "in quotes"),
            ("tepui jobs submit -N 2 -t 90 make", "--timeout"),
            ("tepui jobs submit --dependency=afterok:1 make", "--after"),
        ] {
            let text = error(line);
            assert!(text.contains(advice), "{line}: {text}");
            assert_eq!(text.matches("tip:").count(), 1, "{line}: {text}");
        }
    }

    #[test]
    fn usual_lines_of_docker_compose_are_accepted_or_get_advice() {
        let lines = include_str!("../tests/clients/compose/habits.txt").lines();
        let is_unhelpful = |line: &&str| {
            let words = format!("tepui compose -f shop.yaml {line}");
            let words: Vec<String> = words.split(' ').map(str::to_owned).collect();
            let Err(mut error) = Cli::command().try_get_matches_from(&words) else {
                return false;
            };
            advise(&mut error, &words);
            error.get(ContextKind::Suggested).is_none()
        };
        assert_eq!(lines.filter(is_unhelpful).collect::<Vec<_>>(), [""; 0]);
    }

    #[test]
    fn service_without_a_name_gets_advice() {
        let words = ["tepui", "services", "run", "python3 -m http.server"].map(str::to_owned);
        let mut error = Cli::command().try_get_matches_from(&words).unwrap_err();
        advise(&mut error, &words);
        assert!(error.to_string().contains("the name of the service is missing"), "{error}");
    }

    #[test]
    fn misspelled_names_keep_their_suggestion() {
        assert!(error("tepui service").contains("'services'"));
        assert!(error("tepui run --instance=2 x").contains("--instances"));
        assert!(!error("tepui ps --zzz").contains("as a value"));
    }

    #[test]
    fn known_commands_and_options_have_no_advice() {
        for (parent, names, _) in COMMANDS {
            for name in *names {
                let text = error(format!("tepui {parent} {name}").replace("  ", " ").as_str());
                assert!(text.contains("unrecognized subcommand"), "{parent} {name}: {text}");
            }
        }
        for (commands, names, _) in OPTIONS {
            for (command, name) in
                commands.iter().flat_map(|it| names.iter().map(move |name| (it, name)))
            {
                let text = error(&format!("tepui {command} {name}"));
                assert!(text.contains("unexpected argument"), "{command} {name}: {text}");
            }
        }
    }
}
