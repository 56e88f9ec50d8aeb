//! `tepui services list`, `show` and `deployments`: the state of apps.

use std::net::IpAddr;
use std::process::ExitCode;

use anyhow::Result;
use api::work::state;
use libproc::env::unix_ms;
use serde_json::{Value, json};
use services::app::{App, HealthProtocol, NeededPort};
use services::dns::name_of;
use services::path::PathId;
use services::protocol::{Deployments, List, Show};
use services::view::{AppView, DeploymentView};

use super::client::{Client, ServicesFlag};
use crate::table::{self, StatusColor};
use crate::{commands, exit, flags, format, hints, job_files, output};

/// Maximum length of a command in the list of apps, in characters.
const COMMAND_MAX: usize = 40;

/// Lists apps.
///
/// READY counts the instances that can serve requests. An app that has fewer than it should is `degraded`, or
/// `down` without any.
#[derive(Debug, clap::Args)]
pub(super) struct ListArgs {
    /// Show only apps in this group
    #[arg(value_name = "GROUP", default_value = "/", value_parser = flags::value::<PathId>)]
    group: PathId,
    /// Print JSON with the fields of Marathon, and `state`, `ready` and `waits`
    #[arg(long)]
    json: bool,
    /// Exit with 1 if an app has fewer ready instances than it should, and with 2 after a failure
    #[arg(long)]
    exit_code: bool,
    #[command(flatten)]
    services: ServicesFlag,
}

/// Shows an app, its instances, and what it waits for.
#[derive(Debug, clap::Args)]
pub(super) struct ShowArgs {
    /// Id of the app
    #[arg(value_name = "APP", value_parser = flags::value::<PathId>)]
    app: PathId,
    /// Print JSON with the fields of Marathon, and `state`, `ready` and `waits`
    #[arg(long)]
    json: bool,
    /// Exit with 1 if fewer instances are ready than should be, and with 2 after a failure
    #[arg(long)]
    exit_code: bool,
    #[command(flatten)]
    services: ServicesFlag,
}

/// Lists running deployments, and what they wait for.
#[derive(Debug, clap::Args)]
pub(super) struct DeploymentsArgs {
    /// Print JSON with the fields of Marathon
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    services: ServicesFlag,
}

pub(super) fn list(args: &ListArgs) -> Result<ExitCode> {
    let listed = commands::alone(async {
        let client = Client::new(&args.services).await?;
        let group = args.group.clone();
        let apps = client.ask(List { group }).await?;
        match args.json {
            true => output::json(&apps.iter().map(json_of).collect::<Vec<_>>())?,
            false => output::line(&listed(&apps))?,
        }
        Ok(apps)
    });
    exit_code(listed, args.exit_code)
}

pub(super) fn show(args: &ShowArgs) -> Result<ExitCode> {
    let shown = commands::alone(async {
        let client = Client::new(&args.services).await?;
        let app = client.ask(Show { app: args.app.clone() }).await?;
        match args.json {
            true => output::json(&json_of(&app))?,
            false => output::line(&shown(&app, unix_ms()))?,
        }
        Ok(vec![app])
    });
    exit_code(shown, args.exit_code)
}

/// Returns the exit code after these apps were printed. `tells`: it reports missing instances.
fn exit_code(printed: Result<Vec<AppView>>, tells: bool) -> Result<ExitCode> {
    if !tells {
        return printed.map(|_| ExitCode::SUCCESS);
    }
    exit::of_comparison(printed.map(|apps| match apps.iter().any(AppView::lacks_instances) {
        true => ExitCode::from(exit::DIFFERENT),
        false => ExitCode::SUCCESS,
    }))
}

pub(super) fn deployments(args: &DeploymentsArgs) -> Result<ExitCode> {
    commands::alone(async {
        let client = Client::new(&args.services).await?;
        let all = client.ask(Deployments {}).await?;
        match args.json {
            true => output::json(&all.iter().map(DeploymentView::json).collect::<Vec<_>>())?,
            false => output::line(&under_way(&all))?,
        }
        Ok(ExitCode::SUCCESS)
    })
}

pub(in crate::commands) fn json_of(app: &AppView) -> Value {
    let mut json = app.json();
    json["tasks"] = app.tasks_json();
    json["lastTaskFailure"] = app.failure_json();
    json["waits"] = json!(app.waits);
    json["state"] = json!(state_of(app).0);
    json["ready"] = json!(app.ready());
    json["published"] = json!(app.published);
    json
}

pub(in crate::commands) fn state_of(app: &AppView) -> (String, StatusColor) {
    let state = app.status().state;
    let color = match state.as_str() {
        state::RUNNING => StatusColor::Good,
        state::FAILING | state::DOWN | state::DEGRADED => StatusColor::Bad,
        state::SUSPENDED | state::COMPLETE => StatusColor::Over,
        _ => StatusColor::Waiting,
    };
    (state, color)
}

fn listed(apps: &[AppView]) -> String {
    let mut table = table::new(&["APP", "STATE", "READY", "CPUS", "MEM", "COMMAND", "WAITS"]);
    for view in apps {
        let (app, (state, color)) = (&view.app, state_of(view));
        table.add_row(vec![
            app.id.to_string().into(),
            table::state(&state, color),
            format!("{}/{}", view.ready(), app.instances).into(),
            app.cpus.to_string().into(),
            app.mem.to_string().into(),
            format::shortened(&command(view), COMMAND_MAX).into(),
            view.waits.first().map_or(format::NOTHING, String::as_str).into(),
        ]);
    }
    table::text(&table)
}

fn command(view: &AppView) -> String {
    let line = view.app.cmd.clone();
    let line = line.or_else(|| view.app.args.as_ref().map(|words| words.join(" ")));
    let line = line.unwrap_or_default();
    job_files::typed(&line).to_owned()
}

fn shown(view: &AppView, now_ms: u64) -> String {
    let app = &view.app;
    let list = |items: Vec<String>| (!items.is_empty()).then(|| items.join(", "));
    let constraints = app.constraints.iter().map(ToString::to_string).collect();
    let dependencies = app.dependencies.iter().map(ToString::to_string).collect();
    let ports = app.needed_ports();
    let balanced = ports.iter().map(|port| port.service.to_string()).collect();
    let failure = view.failure.as_ref().map(|failure| {
        let ago = format::ago(now_ms, failure.at_ms);
        format!("{} on {}, {ago}", failure.message, failure.hostname)
    });
    // Long names have a shorter form in DNS.
    let whole = app.id.reversed("-").replace('.', "-");
    let name = Some(name_of(&app.id)).filter(|name| *name != whole);
    let published = view.published.iter().map(deploy::published::described).collect();
    let failed = view.failure.as_ref().filter(|_| view.ready() == 0);
    let has_image = app.container.as_ref().is_some_and(|it| it.docker.is_some());
    let hint = failed.and_then(|failure| hints::later(&command(view), has_image, &failure.message));
    let waiting =
        (!view.waits.is_empty()).then(|| hints::waiting_for_gpus(&app.need(), "services"));
    let as_submitter = app.user.as_deref().filter(|_| has_image && !app.has_image_user());
    let denied = failed.zip(as_submitter).and_then(|(it, user)| hints::denied(user, &it.message));
    let hint = denied.or(hint).or(waiting.flatten());
    let rows = [
        ("app", Some(app.id.to_string())),
        ("name in DNS", name),
        ("state", Some(state_of(view).0)),
        ("command", Some(command(view))),
        ("needs", Some(app.need().to_string())),
        ("ready", Some(format!("{} of {}", view.ready(), app.instances))),
        ("ports", list(published)),
        ("port for load balancers", list(balanced)),
        ("constraints", list(constraints)),
        ("after", list(dependencies)),
        ("version", Some(view.version.to_string())),
        ("deployment", view.deployment.map(|id| id.to_string())),
        ("waits", list(view.waits.clone())),
        ("last failure", failure),
        ("hint", hint),
    ];
    let rows = rows.into_iter().filter_map(|(name, value)| Some((name, value?)));
    let rows = table::pairs(&rows.collect::<Vec<_>>());
    match view.tasks.is_empty() {
        true => rows,
        false => format!("{rows}\n\n{}", tasks(view, now_ms)),
    }
}

/// Lists the instances, with an address for each port.
fn tasks(view: &AppView, now_ms: u64) -> String {
    let (schemes, needed) = (schemes(&view.app), view.app.needed_ports());
    let mut table = table::new(&["TASK", "STATE", "HEALTHY", "HOST", "STARTED", "ADDRESS"]);
    for task in &view.tasks {
        let color = if task.ready { StatusColor::Good } else { StatusColor::Waiting };
        let state = task.state.trim_start_matches("TASK_").to_lowercase();
        let healthy = task.healthy.map_or(format::NOTHING, |it| if it { "yes" } else { "no" });
        let host = task.ip.map_or_else(
            || task.host.clone(),
            |ip| match ip {
                IpAddr::V4(ip) => ip.to_string(),
                IpAddr::V6(ip) => format!("[{ip}]"),
            },
        );
        let hosts = needed.iter().map(|it| it.container.and(it.agent_address()).unwrap_or(&host));
        let ports = task.ports.iter().zip(&schemes).zip(hosts);
        let addresses: Vec<String> = ports
            .filter_map(|((port, scheme), host)| Some(format!("{}{host}:{port}", (*scheme)?)))
            .collect();
        let started = task.started_ms.map(|at_ms| format::ago(now_ms, at_ms));
        table.add_row(vec![
            task.id.as_str().into(),
            table::state(&state, color),
            healthy.into(),
            task.host.as_str().into(),
            started.unwrap_or_else(|| format::NOTHING.to_owned()).into(),
            addresses.join(" ").into(),
        ]);
    }
    table::text(&table)
}

/// Returns the URL scheme for each port of an app. Empty for protocols other than HTTP, and `None` for ports that are
/// not published on the agent.
fn schemes(app: &App) -> Vec<Option<&'static str>> {
    let scheme = |(place, port): (usize, &NeededPort)| {
        let checks = app.health_checks.iter();
        // A check without any port uses the first one.
        let mut checked = checks
            .filter(|check| check.port.is_none() && check.port_index.unwrap_or(0) == place as u32);
        let name = port.name.as_deref().unwrap_or_default().to_lowercase();
        match checked.next().map(|check| check.protocol) {
            Some(HealthProtocol::Https | HealthProtocol::MesosHttps) => "https://",
            Some(HealthProtocol::Http | HealthProtocol::MesosHttp) => "http://",
            Some(HealthProtocol::Tcp | HealthProtocol::MesosTcp) => "",
            Some(HealthProtocol::Command) | None if port.protocol == "udp" => "",
            Some(HealthProtocol::Command) | None if name.contains("https") => "https://",
            Some(HealthProtocol::Command) | None => {
                let web = ["default", "http", "web", "www", "ui", "api", "admin"];
                let is_web = name.is_empty() || web.iter().any(|word| name.contains(word));
                if is_web { "http://" } else { "" }
            }
        }
    };
    let ports = app.needed_ports();
    let ports = ports.iter().enumerate();
    ports.map(|port| port.1.published.then(|| scheme(port))).collect()
}

fn under_way(all: &[DeploymentView]) -> String {
    let mut table = table::new(&["DEPLOYMENT", "STEP", "APPS", "WAITS"]);
    for deployment in all {
        let apps: Vec<&str> = deployment.apps.iter().map(PathId::as_str).take(5).collect();
        let waits = deployment.waits.iter().take(3);
        let waits = waits.map(|(app, waits)| format!("{app}: {}", waits.join("; ")));
        table.add_row(vec![
            deployment.id.to_string(),
            format!("{}/{}", deployment.current, deployment.steps.len()),
            apps.join(", "),
            waits.collect::<Vec<_>>().join(", "),
        ]);
    }
    table::text(&table)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn http_ports_have_urls() {
        let schemes = |fields: Value| {
            let mut app = json!({"id": "/a", "cmd": "x"});
            let fields = fields.as_object().cloned().unwrap();
            app.as_object_mut().unwrap().extend(fields);
            let schemes = schemes(&services::app::read_app(app, &PathId::root()).unwrap());
            schemes.into_iter().flatten().collect::<Vec<_>>()
        };
        let ports = |names: &[&str]| {
            let ports = names.iter().map(|name| json!({"name": name}));
            json!({"portDefinitions": ports.collect::<Vec<_>>()})
        };
        assert_eq!(schemes(json!({})), ["http://"]);
        assert_eq!(schemes(ports(&["http-api", "redis"])), ["http://", ""]);
        assert_eq!(schemes(ports(&["https"])), ["https://"]);
        let mut checked = ports(&["main"]);
        checked["healthChecks"] = json!([{"protocol": "HTTP", "portIndex": 0, "path": "/"}]);
        assert_eq!(schemes(checked.clone()), ["http://"]);
        checked["healthChecks"] = json!([{"protocol": "HTTPS"}]);
        assert_eq!(schemes(checked), ["https://"]);
    }
}
