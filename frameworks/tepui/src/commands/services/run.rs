//! `tepui services run`: describes a single app by options.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Result, ensure};
use api::services::{PROXY, TARGET};
use containers::{CHECK_OF_IMAGE, HealthCheckTimes};
use sdk::{Command, PublishedPort, Volume};
use serde_json::{Value, json};
use services::app::{BRIDGED, DataVolume, PUBLISH};
use services::path::PathId;
use services::scheduler::Impossibles;
use types::Priority;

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
    arg.value_name("PATH:PATH[:ro]|NAME:PATH:SIZE").help(
        "Directory or file of the agent to mount in the container, as for `docker run`: /srv/data:/data[:ro]. Or a \
         persistent volume, which keeps its data on one machine: data:/var/lib/mysql:10GB. Repeatable",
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
    /// Path that an instance answers over HTTP on its first port while it is healthy, or `image` for the health check of
    /// the image
    #[arg(long, value_name = "PATH|image")]
    health: Option<String>,
    /// Begin connections to the published ports with a header of the PROXY protocol, which contains the address of the client
    #[arg(long)]
    proxy_protocol: bool,
    /// Time for an instance to end before it is killed, such as 1m for a database [default: 10s with an image
    /// or a persistent volume, else 3s]
    #[arg(long, value_name = "TIME", value_parser = flags::duration)]
    stop_timeout: Option<Duration>,
    /// App or group that has to run first. Repeatable
    #[arg(long = "after", value_name = "PATH", value_parser = flags::value::<PathId>)]
    dependencies: Vec<PathId>,
    #[command(flatten)]
    change: ChangeFlags,
    /// Command to run: a line for `sh -c`, or a program and its arguments [default: that of the image]
    #[arg(
        required_unless_present = "image",
        trailing_var_arg = true,
        value_name = "COMMAND"
    )]
    command: Vec<String>,
}

pub(super) fn run(args: Args) -> Result<ExitCode> {
    let (app, upload) = app_with_upload(&args)?;
    if let Some(content) = &upload {
        // A scheduler in the role `*` has a second role, for instances with persistent volumes.
        let has_data = args.task.data_volumes().next().is_some();
        commands::alone(async {
            let client = Client::new(&args.change.services).await?;
            let sent = crate::desk::upload(&client, content, |roles| {
                let of_data = roles.iter().find(|role| !role.is_any());
                let of_others = roles.iter().find(|role| role.is_any());
                of_data.filter(|_| has_data).or(of_others).or(of_data)
            });
            sent.await.map(|()| ExitCode::SUCCESS)
        })?;
    }
    let app = app.to_string();
    let mut published = args.task.published.iter().filter(|it| is_everywhere(it));
    if args.instances > 1
        && args.task.data_volumes().next().is_some()
        && let Some(port) = published.next().and_then(|it| it.host_port)
    {
        published::note_separate_data(&args.app, args.instances, port);
    }
    apply(app, Impossibles::Refused, Removal::Confirmed, &args.change)
}

/// Value of `--health` for the health check of the image.
const IMAGE_HEALTH: &str = "image";

/// Describes the app in the JSON of Marathon.
#[cfg(test)]
pub(super) fn app(args: &Args) -> Result<Value> {
    Ok(app_with_upload(args)?.0)
}

/// Describes the app in the JSON of Marathon. Also returns the upload that it needs.
fn app_with_upload(args: &Args) -> Result<(Value, Option<sdk::uploads::Content>)> {
    let task = &args.task;
    let command = command_words::command(&args.command, task.image.is_some());
    let files = JobFiles::of(task, &command)?;
    if task.image.is_none() {
        hints::warn_missing_file(&args.command, &task.files);
    }
    let health = args.health.iter().map(|path| {
        if path != IMAGE_HEALTH {
            return json!({
                "protocol": "HTTP", "path": path, "portIndex": 0,
                "intervalSeconds": 2, "timeoutSeconds": 5, "gracePeriodSeconds": 30,
            });
        }
        // Agents replace the command, and times with the default values of Docker, by those of the image.
        let times = HealthCheckTimes::default();
        json!({
            "protocol": "COMMAND", "command": {"value": CHECK_OF_IMAGE}, "delaySeconds": 0,
            "intervalSeconds": times.interval.as_secs(), "gracePeriodSeconds": times.interval.as_secs(),
            "timeoutSeconds": times.timeout.as_secs(), "maxConsecutiveFailures": times.retries,
        })
    });
    // Published ports do not limit the instances on a machine: each instance gets a port of its own.
    let constraints = task.rules_with(false);
    let constraints = constraints.iter().map(ToString::to_string);
    let split = |text: String| text.splitn(3, ':').map(str::to_owned).collect::<Vec<_>>();
    let mut spec = task.spec_without_data()?;
    spec.validate(&command)?;
    spec.env.extend(files.variable());
    let need = &spec.need;
    let mut app = json!({
        "id": args.app,
        "instances": args.instances,
        "cpus": need.total_cpus().as_f64(),
        "mem": need.total_mem_mib().as_f64(),
        "disk": need.total_disk_mib().as_f64(),
        "gpus": need.total_gpus().units(),
        "env": spec.env,
        "uris": files.uris,
        "healthChecks": health.collect::<Vec<_>>(),
        "constraints": constraints.map(split).collect::<Vec<_>>(),
        "dependencies": args.dependencies,
    });
    let ports = task.listed_ports()?;
    let mut checked_port = 0;
    let port = |name: &Option<String>| match name {
        Some(name) => json!({"name": name}),
        None => json!({}),
    };
    let ports = ports.iter().map(port);
    let volumes = spec.volumes.iter().map(mounted);
    let volumes: Vec<Value> = volumes
        .chain(task.data_volumes().flat_map(persistent))
        .collect();
    if let Some(image) = &task.image {
        app["container"] = json!({"type": "MESOS", "docker": {"image": image}, "volumes": volumes});
    } else if !volumes.is_empty() {
        app["container"] = json!({"type": "MESOS", "volumes": volumes});
    }
    for (place, name) in &task.secrets {
        app["secrets"][name.as_str()] = json!({"source": name});
        if !place.contains('/') {
            app["env"][place.as_str()] = json!({"secret": name});
            continue;
        }
        app["container"]["type"] = json!("MESOS");
        let volume = json!({"containerPath": place, "mode": "RO", "secret": name});
        match app["container"]["volumes"].as_array_mut() {
            Some(volumes) => volumes.push(volume),
            None => app["container"]["volumes"] = json!([volume]),
        }
    }
    if !task.published.is_empty() {
        // Such a program needs no network of its own, which would require an agent that runs as root.
        let reads_port = |word: &String| word.contains("$PORT") || word.contains("${PORT");
        let serves_port0 =
            task.published.iter().all(is_everywhere) && args.command.iter().any(reads_port);
        if serves_port0 {
            let published = task.published.iter();
            let published =
                published.map(|port| json!({"protocol": protocol(port), "labels": labels(port)}));
            app["portDefinitions"] = published.chain(ports).collect();
        } else {
            let own = ports.len();
            let published = task.published.iter().map(mapping);
            app["container"]["type"] = json!("MESOS");
            app["container"]["portMappings"] = ports.chain(published).collect();
            app["networks"] = json!([{"mode": BRIDGED}]);
            checked_port = own;
        }
        // Connections only reach instances that are ready, so this checks when they are. Only checks of --health end instances.
        let is_known = serves_port0 || task.image.is_some();
        let accepts = |port: &PublishedPort| is_everywhere(port) && !port.udp;
        if let Some(place) = task.published.iter().position(accepts)
            && args.health.is_none()
            && is_known
        {
            app["healthChecks"] = json!([{
                "protocol": "TCP", "portIndex": checked_port + place, "delaySeconds": 0,
                "intervalSeconds": 1, "timeoutSeconds": 5, "gracePeriodSeconds": 300, "maxConsecutiveFailures": 0,
            }]);
        }
    } else if !task.ports.is_empty() {
        app["portDefinitions"] = ports.collect();
    }
    if args.proxy_protocol {
        let mut published = task.published.iter();
        ensure!(
            published.any(|port| is_everywhere(port) && !port.udp),
            "--proxy-protocol needs a published port: add one, such as -p 8000:80"
        );
        app["labels"][PROXY] = json!("true");
    }
    if let Some(user) = &task.run_as {
        app["user"] = json!(user);
    }
    if let Some(time) = args.stop_timeout {
        app["taskKillGracePeriodSeconds"] = json!(time.as_secs_f64());
    }
    match task.urgency() {
        Priority::Low => app["preemptible"] = json!(args.instances),
        Priority::Normal => {}
        Priority::High => app["urgent"] = json!(true),
    }
    match files.unpacked_by(command) {
        Command::Shell(line) => app["cmd"] = json!(line),
        Command::Image(words) if words.is_empty() => {}
        Command::Image(words) | Command::Argv(words) => app["args"] = json!(words),
    }
    Ok((app, files.upload))
}

/// Describes a mounted directory in the JSON of Marathon.
fn mounted(volume: &Volume) -> Value {
    json!({
        "containerPath": volume.container_path,
        "hostPath": volume.host_path,
        "mode": if volume.read_only { "RO" } else { "RW" },
    })
}

/// Returns whether all machines listen on a published port. Ports that agents choose are only published on the machine of
/// each instance.
fn is_everywhere(port: &PublishedPort) -> bool {
    port.host_port.is_some()
}

/// Describes a persistent volume in the JSON of Marathon, in which another volume says where it is mounted.
fn persistent(volume: &DataVolume) -> Vec<Value> {
    let DataVolume {
        name,
        path,
        size_mib,
        disk: _, // options only name volumes in the work directory
    } = volume;
    let data = json!({"containerPath": name, "persistent": {"type": "root", "size": size_mib}});
    let mount = json!({"containerPath": path, "hostPath": name});
    std::iter::once(data)
        .chain((path != name).then_some(mount))
        .collect()
}

/// Describes a published port in the JSON of Marathon.
fn mapping(port: &PublishedPort) -> Value {
    json!({
        "containerPort": port.container_port,
        "hostPort": 0, // the agent chooses one
        "protocol": protocol(port),
        "labels": labels(port),
    })
}

fn protocol(port: &PublishedPort) -> &'static str {
    if port.udp { "udp" } else { "tcp" }
}

/// Returns the labels of a published port.
fn labels(port: &PublishedPort) -> Value {
    let mut labels = json!({TARGET: port.container_port.to_string()});
    match (port.host_port, port.host_ip) {
        (Some(published), ip) if is_everywhere(port) => {
            let ip = ip.map(|ip| format!("{ip}:")).unwrap_or_default();
            labels[PUBLISH] = json!(format!("{ip}{published}"));
        }
        (_, Some(ip)) => labels["host_ip"] = json!(ip),
        (_, None) => {}
    }
    labels
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn agents_know_the_health_checks_of_compose_files() {
        use services::compose::{CHECK_VARIABLES, IMAGE_CHECK, OPTIONAL_IMAGE_CHECK};
        assert_eq!(IMAGE_CHECK, CHECK_OF_IMAGE);
        assert_eq!(OPTIONAL_IMAGE_CHECK, containers::OPTIONAL_CHECK_OF_IMAGE);
        assert_eq!(CHECK_VARIABLES[1], containers::IMAGE_CHECK_VARIABLE);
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
        assert_eq!(
            mappings[1]["labels"]["tepui.publish"],
            json!("127.0.0.1:8080")
        );
        let volume = json!({"containerPath": "/data", "hostPath": "/srv", "mode": "RO"});
        assert_eq!(app["container"]["volumes"], json!([volume]));
        let app = services::app::read_app(app, &PathId::root()).unwrap();
        assert!(app.is_bridged());
        assert_eq!(app.service().unwrap().ports[0].published, Some(8080));
        assert_eq!(app.health_checks[0].port_index, Some(1));
        assert!(!app.labels.contains_key(PROXY));
        let words = [
            "run",
            "web",
            "-p=80:80",
            "--proxy-protocol",
            "--image=nginx",
        ];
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
        let words = [
            "run",
            "web",
            "--image=a",
            "-p=9000:80",
            "--ports=http",
            command,
        ];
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
