//! `tepui run`: runs a command on the cluster as if it ran here.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Result, anyhow, bail};
use api::master::PlanTasks;
use clap::builder::RangedU64ValueParser;
use libproc::env;
use libproc::security::LocalUser;
use nix::unistd::User;
use rand::Rng as _;
use sdk::Command;
use types::{FrameworkCapability, FrameworkInfo, Resources, Role, TaskRequest, Uri};

use crate::client::{Client, MASTER_LOST, MasterFlag};
use crate::commands::script;
use crate::file_names::{self, Writer};
use crate::flags;
use crate::named_volumes;
use crate::rights::{self, ClientRights};
use crate::run::attachments::Attachments;
use crate::run::printer::{Printer, Style};
use crate::run::runner::RunSpec;
use crate::run::session::CommandRun;
use crate::task_flags::TaskFlags;
use crate::{command_words, exit, hints, output};

/// Maximum number of instances of a command.
const INSTANCES_MAX: u64 = 100_000;
/// Maximum length of a task name, in bytes.
const NAME_MAX: usize = 100;
/// Time that tasks continue after this program is disconnected. Short network failures do
/// not end them.
pub(super) const FAILOVER: Duration = Duration::from_secs(10);

/// Runs a command on the cluster, prints its output, and exits with its exit code.
///
/// A single word is run by `sh -c`; several words are a program and its arguments. The command
/// starts in an empty directory: --file brings files there. Its standard input is empty unless -i
/// is set.
///
/// With several instances, each line of output begins with the name of its task, and the exit code is the first
/// that is not zero. Ctrl-C ends the tasks. If this program is killed, its tasks end too.
/// If the master does not reply for 75 seconds, this program gives up and exits with 125.
///
/// Exit codes: that of the command; 128 + N if signal N ended it; 124 if it reached its time limit; 125 if it
/// never ran or was lost.
#[derive(Debug, clap::Args)]
#[command(mut_arg("mem", |arg| arg.default_value("32")))]
#[command(after_help = "\
Examples:
  tepui run -- echo hello
  tepui run 'echo $HOSTNAME; ls | wc -l'
  tepui run --cpus=2 --mem=1024 --env=LEVEL=3 -- ./crunch --input=/data/a
  tepui run --env=HOME --env-file=settings.env --constraint=rack:LIKE:r1 -- ./crunch
  tepui run < script.sh
  tepui run -i -- sort < words               # reads what comes in here
  tepui run -it -- sh                        # a shell where there is room
  tepui run --file=data.csv -- wc -l data.csv
  tepui run -n3 --per-agent=1 --file=count.py --file=data -- python3 count.py data
  tepui run --ports=http 'python3 -m http.server $PORT0'
  tepui run --image=busybox:1.36 -- echo hello
  tepui run --image=nginx -p 8000:80
  tepui run --image=redis:8 --entrypoint -- redis-server --port 7000
  tepui run -it --image=python:3.13
  tepui run --image=busybox:1.36 --read-only --tmpfs=/run -- ls /run
  tepui run --secret=PASSWORD=db-password -- ./report
  tepui run --instances=10 --name=worker -- sleep 1
  tepui run --plan -n4 --cpus=8 --urgent -- ./migrate     # what would happen
  tepui run --max-completion-time=1mins --json -- make test
")]
pub(crate) struct Args {
    #[command(flatten)]
    task: TaskFlags,
    /// Another resource for each task, such as gpu-share:1. Repeatable
    #[arg(long = "resource", value_name = "NAME:AMOUNT", value_parser = flags::resources)]
    resources: Vec<Resources>,
    /// Number of tasks that run the command
    #[arg(long, short = 'n', aliases = ["count", "replicas"], default_value = "1", value_name = "COUNT",
          value_parser = RangedU64ValueParser::<u64>::new().range(1..=INSTANCES_MAX))]
    instances: u64,
    /// Connect the standard input of the command to this one
    #[arg(long, short)]
    interactive: bool,
    /// Give the command a terminal. It ends with this program, and its output is not in the logs of the task
    #[arg(long, short, conflicts_with = "json")]
    tty: bool,
    /// Name of the tasks [default: the program]
    #[arg(long)]
    name: Option<String>,
    /// Role whose share of the cluster the tasks use [default: the one role that your grants allow, or *]
    #[arg(long, env = rights::ROLE, value_parser = flags::value::<Role>)]
    role: Option<Role>,
    /// Run a single word as a program, not as a line for `sh -c`
    #[arg(long)]
    argv: bool,
    /// Pass the command to the entrypoint of the image, as `docker run` does [default if it begins with `-`], or to
    /// this program instead
    #[arg(long, requires = "image", value_name = "PROGRAM", num_args = 0..=1, require_equals = true)]
    entrypoint: Option<Option<String>>,
    /// Time limit for each task, such as 90secs [default: that of the role, or none]
    #[arg(long, value_name = "DURATION", alias = "timeout", value_parser = flags::duration)]
    max_completion_time: Option<Duration>,
    /// Keep the tasks running while their agent restarts
    #[arg(long)]
    checkpoint: bool,
    /// Wait for more agents, even if none of those that exist can ever run the task
    #[arg(long)]
    wait: bool,
    /// Only say where the tasks would start now, and which preemptible ones would be stopped for them
    #[arg(long)]
    plan: bool,
    /// Print JSON: one object for each state change, each piece of output, and the end
    #[arg(long)]
    json: bool,
    /// Use the v1 HTTP API of the master instead of actor messages
    #[arg(long)]
    http: bool,
    /// User of the command: of the image, as a name or UID[:GID], or of the agents, if this machine knows the name
    #[arg(long, short, value_name = "USER[:GROUP]", conflicts_with = "container_user")]
    user: Option<String>,
    /// Accepted because containers are always removed.
    #[arg(long, hide = true)]
    rm: bool,
    #[command(flatten)]
    master: MasterFlag,
    /// Command to run [default: that of the image, or else the script on standard input]
    #[arg(trailing_var_arg = true, value_name = "COMMAND")]
    command: Vec<String>,
}

/// Runs the command to its end.
///
/// # Errors
/// Fails if there is no master, or no agent can run the command.
pub(crate) fn run(mut args: Args) -> Result<ExitCode> {
    args.task.check()?;
    check_memory(&args)?;
    args.assign_user(|name| User::from_name(name).is_ok_and(|user| user.is_some()));
    check_feeding(&args)?;
    if args.command.is_empty() && args.task.image.is_none() {
        args.command = vec![script::from_stdin()?];
        args.name.get_or_insert_with(|| script::NAME.to_owned());
        args.argv = false;
    }
    let (mut work, attachments) = (work(&args)?, attachments(&args));
    if args.task.image.is_none() {
        let has_ports = work.spec.offered_ports() > 0 || work.spec.env.contains_key("PORT0");
        hints::warn_missing_port(&args.command, has_ports);
    }
    if args.plan {
        return plan(&args, &work);
    }
    let style = match (args.json, args.instances) {
        (true, _) => Style::Json,
        (false, 1) => Style::Plain,
        (false, _) => Style::Marked { colours: output::has_colours() },
    };
    let mut info = FrameworkInfo::new(format!("run {}", work.name));
    let is_own_program =
        args.task.image.is_some() && (args.command.is_empty() || uses_entrypoint(&args));
    let wants_image_user = is_own_program && !args.task.chooses_user();
    // Agents with shared GPUs often have other GPUs too.
    if !args.task.gpus.is_zero() || !args.resources.is_empty() {
        info.capabilities.insert(FrameworkCapability::GpuResources);
    }
    info = sdk::without_successor(info, FAILOVER);
    info.checkpoint = args.checkpoint;
    let json = args.json;
    let ran = exit::of_command(super::alone(async {
        let client = Client::patient(&args.master, MASTER_LOST).await?;
        // The master may not run yet. The framework waits for it, and reports its errors.
        let rights = ClientRights::of(&client).await;
        let has_master = rights.is_ok();
        let rights = rights.unwrap_or_default();
        let role = rights.role(args.role.as_ref())?;
        if has_master {
            super::rules::apply(&client, &role, &mut work.spec).await?;
        }
        info.user = args.task.run_as.clone().or_else(|| client.submitter());
        info.principal = client.principal();
        match &info.user {
            Some(user) if wants_image_user => {
                hints::warn_image_user(user, LocalUser::listening_at(client.leader()));
            }
            None if wants_image_user && !rights.is_only_root(&role) => hints::warn_granted_user(),
            _ => {}
        }
        named_volumes::place_for(&client, &mut work.spec, (&role, info.user.as_deref())).await?;
        let info = info.role(role);
        let master = match args.http {
            true => client.http_master().await?.into(),
            false => client.line(),
        };
        let session = CommandRun::start(client, master, work, info, style)?;
        let session = session.attachments(attachments);
        session.run(args.wait).await
    }));
    if let (Err(error), true) = (&ran, json) {
        Printer::new(Style::Json, String::new()).end(exit::code_of(error))?;
    }
    ran
}

/// Prints where the tasks would start.
fn plan(args: &Args, work: &RunSpec) -> Result<ExitCode> {
    let count = u32::try_from(work.instances)?;
    super::alone(async {
        let client = Client::new(&args.master).await?;
        let role = ClientRights::of(&client).await?.role(args.role.as_ref())?;
        let mut spec = work.spec.clone();
        super::rules::apply(&client, &role, &mut spec).await?;
        named_volumes::place_for(&client, &mut spec, (&role, client.submitter().as_deref()))
            .await?;
        let request = TaskRequest { role, ..spec.request(format!("run {}", work.name), count) };
        let plan = client.ask(PlanTasks { request }).await?.map_err(|error| anyhow!(error))?;
        if args.json {
            output::json(&plan)?;
        } else {
            output::line(&plan.to_string())?;
        }
        Ok(ExitCode::SUCCESS)
    })
}

/// Refuses `-m` with a size, as for `docker run`.
fn check_memory(args: &Args) -> Result<()> {
    let master = args.master.master.as_deref().unwrap_or_default();
    match args.task.image.is_some() && flags::megabytes(master).is_ok() {
        true => Err(exit::error(
            exit::USAGE,
            format!("-m {master}: -m is the address of the master. Set --mem={master}"),
        )),
        false => Ok(()),
    }
}

/// Refuses combinations of options that cannot work.
fn check_feeding(args: &Args) -> Result<()> {
    let refuse = |why: &str| Err(exit::error(exit::USAGE, why));
    if (args.interactive || args.tty) && args.instances > 1 {
        return refuse("-i and -t need a single task: leave out --instances");
    }
    // On a terminal, the command is started beside the task. Otherwise, a shell in the task starts it.
    let has_own_program = args.command.is_empty() || uses_entrypoint(args);
    if has_own_program && !args.tty && !attachments(args).is_nothing() {
        return refuse(match args.command.is_empty() {
            true => "-i and --file need a command: add it after `--`, or a terminal with -t",
            false => "-i and --file need a program of the image: name it, without --entrypoint",
        });
    }
    if args.command.is_empty() && args.tty && args.task.image.is_none() {
        return refuse("-t needs a command: add it after `--`");
    }
    let files = attachments(args).files;
    for file in &files {
        if let Err(error) = std::fs::metadata(file) {
            return refuse(&format!("--file={}: {error}", file.display()));
        }
    }
    let named = files.iter().map(|it| (it.as_path(), archives::name_of(it)));
    let checked = file_names::check(&named.collect::<Vec<_>>(), &args.task.mounts(), Writer::Task);
    checked.or_else(|error| refuse(&error.to_string()))
}

/// Returns the files, input and terminal of this machine that the command needs.
fn attachments(args: &Args) -> Attachments {
    let here = args.task.files.iter().filter(|file| !is_url(file));
    Attachments {
        files: here.map(PathBuf::from).collect(),
        input: args.interactive,
        terminal: args.tty,
        download: None,
    }
}

/// Returns whether the command consists of arguments for the entrypoint of the image.
fn uses_entrypoint(args: &Args) -> bool {
    let of_image = || {
        matches!(
            command_words::command(&args.command, args.task.image.is_some()),
            Command::Image(_)
        )
    };
    match &args.entrypoint {
        Some(program) => program.is_none(),
        None => !args.command.is_empty() && of_image(),
    }
}

fn is_url(file: &str) -> bool {
    file.contains("://")
}

impl Args {
    /// Decides whether `--user` is a user of the image or of the agents. `is_known` tells whether this machine has a
    /// user.
    fn assign_user(&mut self, is_known: impl Fn(&str) -> bool) {
        let Some(user) = self.user.take() else { return };
        let task = &mut self.task;
        if task.image.is_some() && (task.run_as.is_some() || task.image_user || !is_known(&user)) {
            task.container_user = Some(user);
        } else {
            task.run_as.get_or_insert(user);
        }
    }

    /// Returns the tasks that the options describe.
    #[cfg(test)]
    pub(crate) fn work(&self) -> Result<RunSpec> {
        work(self)
    }
}

fn work(args: &Args) -> Result<RunSpec> {
    let command = match &args.command[..] {
        words if uses_entrypoint(args) => Command::Image(words.to_vec()),
        words if let Some(Some(program)) = &args.entrypoint => {
            let program = Some(program).filter(|program| !program.is_empty());
            Command::Argv(program.into_iter().chain(words).cloned().collect())
        }
        [] => Command::Image(Vec::new()),
        [script] if !args.argv => Command::Shell(script.clone()),
        words => Command::Argv(words.to_vec()),
    };
    let name = match (&args.name, &args.task.image) {
        (Some(name), _) => name.clone(),
        (None, Some(image)) if args.command.is_empty() => image_name(image),
        (None, _) => default_name(&args.command),
    };
    if name.len() > NAME_MAX || types::TaskId::new(name.as_str()).is_err() {
        bail!("`{name}` is not a valid task name: use up to {NAME_MAX} bytes, without slashes");
    }
    let mut spec = args.task.spec()?;
    spec.need = [&spec.need].into_iter().chain(&args.resources).sum();
    spec.timeout = args.max_completion_time;
    spec.validate(&command)?;
    let urls = args.task.files.iter().filter(|file| is_url(file));
    let file = |url: &String| Uri { value: url.clone(), extract: true, ..Uri::default() };
    Ok(RunSpec {
        name,
        spec,
        command: attachments(args).awaited(command.clone()),
        wanted: command,
        typed: (args.command.clone(), args.task.files.clone()),
        uses_entrypoint: args.entrypoint == Some(None),
        files: urls.map(file).collect(),
        instances: args.instances as usize,
        mark: format!("{:06x}", env::rng().random_range(0..1 << 24)),
        service: None,
    })
}

/// Derives a task name from the program of a command.
pub(super) fn default_name(command: &[String]) -> String {
    let mut name = Command::Argv(command.to_vec()).program_name();
    name.truncate(NAME_MAX);
    name
}

/// Derives a task name from an image: `nginx` for `docker.io/library/nginx:1.27`.
fn image_name(image: &str) -> String {
    let last = image.rsplit('/').next().unwrap_or(image);
    let name = last.split([':', '@']).next().unwrap_or(last);
    default_name(&[name.to_owned()])
}

#[cfg(test)]
mod tests {
    use clap::Parser;
    use types::Resources;

    use super::*;

    #[derive(Parser)]
    struct Wrapped {
        #[command(flatten)]
        args: Args,
    }

    fn work_of(words: &[&str]) -> Result<RunSpec> {
        work(&Wrapped::parse_from([&["run"], words].concat()).args)
    }

    #[test]
    fn custom_resources_of_agents_can_have_any_name() {
        assert!(Wrapped::try_parse_from(["run", "--resource=gpu:1", "true"]).is_ok());
    }

    #[test]
    fn single_word_is_run_by_a_shell() {
        let command = |words: &[&str]| work_of(words).unwrap().command;
        let words = |words: &[&str]| words.iter().map(ToString::to_string).collect();
        let pipe = "echo $A | cat";
        assert_eq!(command(&[pipe]), Command::Shell(pipe.to_owned()));
        let named = command(&["--", "echo", "--name"]);
        assert_eq!(named, Command::Argv(words(&["echo", "--name"])));
        assert_eq!(command(&["--argv", "true"]), Command::Argv(words(&["true"])));
        let started = work_of(&["--image=10.0.0.1:5000/a/redis:8"]).unwrap();
        assert_eq!(started.name, "redis");
        let port = command(&["--image=redis", "--", "--port", "1"]);
        assert_eq!(port, Command::Image(words(&["--port", "1"])));
    }

    #[test]
    fn entrypoint_is_that_of_the_image_or_given() {
        let command = |words: &[&str]| {
            let work = work_of(&[&["--image=redis"], words].concat());
            work.unwrap().command
        };
        let words = |line: &str| line.split(' ').map(str::to_owned).collect();
        let of_image = command(&["--entrypoint", "--", "a", "b"]);
        assert_eq!(of_image, Command::Image(words("a b")));
        for (given, expected) in [
            (&["--entrypoint=sh", "--", "-c", "b"][..], "sh -c b"),
            (&["--entrypoint=sh"][..], "sh"),
            (&["--entrypoint=", "a", "b"][..], "a b"),
        ] {
            assert_eq!(command(given), Command::Argv(words(expected)));
        }
    }

    #[test]
    fn user_belongs_to_the_image_or_the_machine() {
        for (line, is_of_image) in [
            ("run -upostgres --image=a", true),
            ("run -upostgres", false),
            ("run -uwww --image=a", false),
            ("run -uwww --image=a --run-as=root", true),
            ("run -uwww --image=a --image-user", true),
        ] {
            let mut args = Wrapped::parse_from(line.split(' ')).args;
            args.assign_user(|name| name == "www");
            assert_eq!(args.task.container_user.is_some(), is_of_image, "{line}");
            assert!(is_of_image || args.task.run_as.is_some(), "{line}");
        }
    }

    #[test]
    fn size_is_not_a_master() {
        let refused = |words: &[&str]| {
            let args = Wrapped::parse_from([&["run"], words].concat()).args;
            check_memory(&args).map_err(|error| error.to_string())
        };
        let error = refused(&["--image=x", "-m", "64m", "ls"]).unwrap_err();
        assert!(error.contains("--mem=64m"), "{error}");
        assert_eq!(refused(&["--image=x", "-m", "n1:5050", "ls"]), Ok(()));
    }

    #[test]
    fn flags_after_the_command_belong_to_it() {
        let work = work_of(&["--env=A=b", "ls", "--cpus", "7"]).unwrap();
        assert_eq!(work.command.words(), ["ls", "--cpus", "7"]);
        assert_eq!(work.spec.env["A"], "b");
        assert_eq!(work.spec.need, Resources::new().cpus(0.1).mem_mib(32));
    }

    #[test]
    fn unknown_flag_is_not_a_command() {
        assert!(Wrapped::try_parse_from(["run", "--instance=2", "ls"]).is_err());
        let instances = |flag| work_of(&[flag, "ls"]).unwrap().instances;
        assert_eq!([instances("-n=2"), instances("-n2")], [2, 2]);
        assert_eq!(work_of(&["--", "-x"]).unwrap().command.line(), "-x");
    }

    #[test]
    fn stdin_needs_a_single_instance() {
        let refused = |words: &[&str]| {
            let args = Wrapped::parse_from([&["run"], words].concat()).args;
            check_feeding(&args).map_err(|error| exit::code_of(&error))
        };
        assert_eq!(refused(&["-i", "cat"]), Ok(()));
        assert_eq!(refused(&["-i", "-n2", "cat"]), Err(exit::USAGE));
        assert_eq!(refused(&["-i", "--image=x"]), Err(exit::USAGE));
        assert_eq!(refused(&["-it", "--image=x"]), Ok(()));
        assert_eq!(refused(&["-it"]), Err(exit::USAGE));
        assert_eq!(refused(&["--file=/no/such", "cat"]), Err(exit::USAGE));
        assert_eq!(refused(&["--file=http://a/b", "cat"]), Ok(()));
        assert_eq!(work_of(&["-i", "/bin/cat"]).unwrap().name, "cat");
    }

    #[test]
    fn task_has_the_name_of_its_program() {
        let name = |words: &[&str]| work_of(words).unwrap().name;
        assert_eq!(name(&["/usr/bin/env", "x"]), "env");
        assert_eq!(name(&["sleep 1; true"]), "sleep");
        assert_eq!(name(&["A=b; C=d\tmake x"]), "make");
        assert_eq!(name(&["$(x)"]), "x");
        assert_eq!(name(&["../.."]), "task");
        assert_eq!(name(&["--name=mine", "x"]), "mine");
        assert_eq!(name(&["--image=host:5000/web/nginx:1.27"]), "nginx");
        assert_eq!(name(&["--image=nginx", "sh"]), "sh");
        assert!(work_of(&["--name=a/b", "x"]).is_err());
    }
}
