//! `tepui services run`: describes a single app by options.

use std::process::ExitCode;

use anyhow::{Result, ensure};
use api::services::PROXY;
use containers::CHECK_OF_IMAGE;
use services::app::{App, HealthCheck};
use services::path::PathId;
use services::request::Pull;
use services::scheduler::Impossibles;
use small_code::SortIndirect;

use super::apply::{Removal, apply};
use super::change::ChangeFlags;
use super::client::Client;
use super::published;
use crate::commands;
use crate::job_files::JobFiles;
use crate::task_flags::TaskFlags;
use crate::{command_words, flags, hints};

/// Keeps a number of instances of a command running.
///
/// Files with a relative path are copied from this machine. Agents fetch URLs and absolute paths
/// themselves.
#[derive(Debug, clap::Args)]
#[command(mut_arg("cpus", |arg| arg.default_value("1")))]
#[command(mut_arg("ports", |arg| {
    arg.help(
        "Ports for each task: their number, or their names, separated by commas. The agent chooses free ones \
         and sets PORT0, PORT1 and so on, and PORT_NAME [default: 1, if agents have ports]",
    )
}))]
#[command(mut_arg("volumes", |arg| {
    arg.value_name("PATH:PATH[:ro]|NAME:PATH[:ro]|NAME:PATH:SIZE").help(
        "Directory or file of the agent to mount in the container, as for `docker run`: /srv/data:/data[:ro]. Or a \
         volume of `tepui volumes`, on whose machine the instances then run: data:/data[:ro]. Or, with a size, a \
         persistent volume for each instance: data:/var/lib/mysql:10GB. Repeatable",
    )
}))]
#[command(after_help = "\
Examples:
  tepui services run sleeper 'sleep 1000'
  tepui services run shop/web --instances=3 --ports=http --health=/ 'python3 -m http.server $PORT0'
  tepui services run --constraint=hostname:UNIQUE --instances=3 one-each -- sleep 1000
  tepui services run --image=nginx -p 8000:80 --health=/ proxy
  tepui services run --image=registry.example/shop --health=image shop
  tepui services run --secret=PASSWORD=db-password reports -- ./serve
  tepui services run --image=postgres:17 --volume=data:/var/lib/postgresql/data:10GB -p 5432 db
")]
pub(super) struct Args {
    /// Id of the app
    #[arg(value_name = "APP", value_parser = flags::value::<PathId>)]
    app: PathId,
    /// Number of instances
    #[arg(long, short = 'n', aliases = ["count", "replicas"], default_value = "1")]
    instances: u32,
    #[command(flatten)]
    task: TaskFlags,
    /// Path that an instance answers over HTTP on its first port while it is healthy, or `image` for the health check
    /// of the image
    #[arg(long, value_name = "PATH|image")]
    health: Option<String>,
    /// Begin connections to the published ports with a header of the PROXY protocol, which contains the address of the
    /// client
    #[arg(long)]
    proxy_protocol: bool,
    /// App or group that has to run first. Repeatable
    #[arg(long = "after", value_name = "PATH", value_parser = flags::value::<PathId>)]
    dependencies: Vec<PathId>,
    #[command(flatten)]
    change: ChangeFlags,
    /// Command to run: a line for `sh -c`, or a program and its arguments [default: that of the image]
    #[arg(required_unless_present = "image", trailing_var_arg = true, value_name = "COMMAND")]
    command: Vec<String>,
}

pub(super) fn run(args: Args) -> Result<ExitCode> {
    let (app, upload) = app_with_upload(&args)?;
    if let Some(content) = &upload {
        // A scheduler in the role `*` has a second role, for instances with persistent volumes.
        let has_data = app.keeps_data();
        commands::alone(async {
            let client = Client::new(&args.change.services).await?;
            crate::schedulers::upload(&client, content, |roles| {
                let of_data = roles.iter().find(|role| !role.is_any());
                let of_others = roles.iter().find(|role| role.is_any());
                of_data.filter(|_| has_data).or(of_others).or(of_data)
            })
            .await
        })?;
    }
    let app = app.to_json().to_string();
    if args.instances > 1
        && args.task.data_volumes().next().is_some()
        && let Some(port) = args.task.published.iter().find_map(|it| it.host_port)
    {
        published::note_separate_data(&args.app, args.instances, port);
    }
    let pull = match args.task.pull.as_deref() {
        Some("always") => Pull::Always,
        Some("missing") => Pull::Missing,
        Some(_) | None => Pull::Newer,
    };
    apply(app, (Impossibles::Refused, Some(pull)), Removal::Confirmed, &args.change)
}

/// Value of `--health` for the health check of the image.
const IMAGE_HEALTH: &str = "image";

/// Describes the app in the JSON of Marathon.
#[cfg(test)]
pub(super) fn app(args: &Args) -> Result<serde_json::Value> {
    Ok(app_with_upload(args)?.0.to_json())
}

/// Returns the app, and the upload that it needs.
fn app_with_upload(args: &Args) -> Result<(App, Option<sdk::uploads::Content>)> {
    let task = &args.task;
    let command = command_words::command(&args.command, task.image.is_some());
    let files = JobFiles::of(task, &command)?;
    if task.image.is_none() {
        hints::warn_missing_file(&args.command, &task.files);
    }
    let mut spec = task.spec_without_data()?;
    spec.validate(&command)?;
    spec.env.extend(files.variable());
    // Published ports do not limit the instances on a machine: each instance gets a port of its own.
    spec.constraints = task.rules_with(false);
    let command = files.unpacked_by(command);
    let mut app = App::from_spec(args.app.clone(), args.instances, &spec, &command);
    task.data_volumes().for_each(|volume| app.add_data(volume));
    if let Some(container) = &mut app.container {
        // Earlier schedulers replace the instances if secrets do not come last, as they did.
        container.volumes.sort_indirect_by_key(|it| it.secret.is_some());
    }
    (app.uris, app.dependencies) = (files.uris, args.dependencies.clone());
    if app.default_port && !task.ports.is_empty() && !app.is_bridged() {
        (app.default_port, app.port_definitions) = (false, Vec::new()); // --ports=0
    }
    if let Some(path) = &args.health {
        app.health_checks = vec![health_check(path)];
    }
    if args.proxy_protocol {
        let mut published = task.published.iter();
        ensure!(
            published.any(|port| port.host_port.is_some() && !port.udp),
            "--proxy-protocol needs a published port: add one, such as -p 8000:80"
        );
        app.labels.insert(PROXY.to_owned(), "true".to_owned());
    }
    Ok((app, files.upload))
}

/// Returns the check for a value of `--health`.
fn health_check(path: &str) -> HealthCheck {
    if path == IMAGE_HEALTH {
        return HealthCheck::of_image(CHECK_OF_IMAGE);
    }
    HealthCheck {
        path: Some(path.to_owned()),
        port_index: Some(0),
        interval_seconds: 2.0,
        timeout_seconds: 5.0,
        grace_period_seconds: 30.0,
        default_delay: true,
        ..HealthCheck::default()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn agents_know_the_health_checks_of_compose_files() {
        use services::compose::{CHECK_VARIABLES, IMAGE_CHECK, OPTIONAL_IMAGE_CHECK};
        assert_eq!(IMAGE_CHECK, CHECK_OF_IMAGE);
        assert_eq!(OPTIONAL_IMAGE_CHECK, containers::OPTIONAL_CHECK_OF_IMAGE);
        assert_eq!(CHECK_VARIABLES[1], containers::IMAGE_CHECK_VARIABLE);
        let (check, times) = (health_check("image"), containers::HealthCheckTimes::default());
        let ours = [check.interval_seconds, check.timeout_seconds];
        let ours = ours.map(std::time::Duration::from_secs_f64);
        assert_eq!(ours, [times.interval, times.timeout]);
        assert_eq!(check.max_consecutive_failures, times.retries);
    }

    #[test]
    fn published_ports_are_port_mappings() {
        use clap::Parser as _;
        #[derive(clap::Parser)]
        struct Wrapped {
            #[command(flatten)]
            args: Args,
        }
        let words = [
            "run",
            "web",
            "--image=nginx",
            "--ports=api",
            "-v=/srv:/data:ro",
            "-p=127.0.0.1:8080:80",
            "x",
        ];
        let app = app(&Wrapped::parse_from(words).args).unwrap();
        let mappings = &app["container"]["portMappings"];
        assert_eq!(mappings[0]["name"], "api");
        assert_eq!(
            (&mappings[1]["hostPort"], &mappings[1]["containerPort"]),
            (&json!(0), &json!(80))
        );
        assert_eq!(mappings[1]["labels"]["tepui.publish"], json!("127.0.0.1:8080"));
        let volume = json!({"containerPath": "/data", "hostPath": "/srv", "mode": "RO"});
        assert_eq!(app["container"]["volumes"], json!([volume]));
        let app = services::app::read_app(app, &PathId::root()).unwrap();
        assert!(app.is_bridged());
        assert_eq!(app.service().unwrap().ports[0].published, Some(8080));
        assert_eq!(app.health_checks[0].port_index, Some(1));
        assert!(!app.labels.contains_key(PROXY));
        let words = ["run", "web", "-p=80:80", "--proxy-protocol", "--image=nginx"];
        let proxied = self::app(&Wrapped::parse_from(words).args).unwrap();
        assert_eq!(proxied["labels"][PROXY], "true");
        let words = ["run", "web", "--proxy-protocol", "--image=nginx"];
        assert!(self::app(&Wrapped::parse_from(words).args).is_err());
        // Each instance gets a port of its own, so old ones can end when their successors are ready.
        let words = ["run", "web", "-p=80", "-p=8000:81", "--image=nginx"];
        let app = self::app(&Wrapped::parse_from(words).args).unwrap();
        let app = services::app::read_app(app, &PathId::root()).unwrap();
        assert_eq!(app.upgrade_strategy, Default::default());
        let words = ["run", "web", "-p=53:53/udp", "--image=bind9"];
        let app = self::app(&Wrapped::parse_from(words).args).unwrap();
        let app = services::app::read_app(app, &PathId::root()).unwrap();
        let port = app.service().unwrap().ports[0].on_machines();
        assert_eq!(port.unwrap().to_string(), "53/udp");
        assert!(app.health_checks.is_empty());
        let command = "serve ${PORT0}";
        let words = ["run", "web", "--image=a", "-p=9000:80", "--ports=http", command];
        let app = self::app(&Wrapped::parse_from(words).args).unwrap();
        let app = services::app::read_app(app, &PathId::root()).unwrap();
        let names = app.needed_ports().into_iter().map(|port| port.name);
        assert_eq!(names.collect::<Vec<_>>(), [None, Some("http".to_owned())]);
        assert!(!app.is_bridged());
        assert_eq!(app.service().unwrap().ports[0].published, Some(9000));
    }

    #[test]
    fn command_of_the_image_is_the_default() {
        use clap::Parser as _;
        #[derive(Debug, clap::Parser)]
        struct Wrapped {
            #[command(flatten)]
            args: Args,
        }
        let app = app(&Wrapped::parse_from(["run", "--image=nginx", "web"]).args).unwrap();
        let app = services::app::read_app(app, &PathId::root()).unwrap();
        assert_eq!((app.cmd, app.args), (None, None));
        let words = ["run", "--image=nginx", "--health=image", "web"];
        let app = self::app(&Wrapped::parse_from(words).args).unwrap();
        let app = services::app::read_app(app, &PathId::root()).unwrap();
        let check = app.health_checks[0].command.as_ref().unwrap();
        assert!(check.value.contains("TEPUI_HEALTHCHECK"));
        assert!(Wrapped::try_parse_from(["run", "web"]).is_err());
    }
}
