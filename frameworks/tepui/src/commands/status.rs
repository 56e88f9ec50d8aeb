//! `tepui status`: problems, and a summary of the cluster.

use std::net::SocketAddr;
use std::process::ExitCode;
use std::time::Duration;

use actors::deployment::{self, StoreShape};
use anyhow::Result;
use api::master::{FrameworkState, FrameworkSummary};
use api::master::{GetMaster, GetUploads, MasterSummary};
use client::ErrorKind;
use client::Operator;
use election::MasterState;
use futures_util::future::join_all;
use libproc::env::unix_ms;
use serde_json::Value;
use services::scheduler::{AbsentSlot, AppVolume};
use types::{FrameworkId, ResourceName};

use crate::client::{Client, MasterFlag};
use crate::problems::{self, Facts, Program, Service, Unlisted};
use crate::views::MasterView;
use crate::{exit, format, output, table};

/// Maximum time for a scheduler to list its services.
const SCHEDULER: Duration = Duration::from_secs(5);

/// Shows what is out of order in the cluster and what to do about it, the masters, and the resources.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui status
  tepui status --master=10.0.0.1:5050 --json
  tepui status --json | jq -r '.problems[].code'
  until tepui status; do sleep 1; done         # waits for a cluster without problems

Exit codes: 0 all is well, 3 something has failed (lines with `!`), 1 no master answers.
Lines with `-` are the effects of requests, such as draining an agent, and do not count.
")]
pub(crate) struct Args {
    /// Print JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    master: MasterFlag,
}

/// Asks the masters and schedulers for their state, and prints it.
///
/// # Errors
/// Fails if no master answers, or stdout is closed.
pub(crate) fn run(args: &Args) -> Result<ExitCode> {
    super::alone(async {
        let client = Client::new(&args.master).await?;
        let master = client.ask(GetMaster {}).await?;
        let agents = client.agents().await?;
        let frameworks = client.frameworks().await?;
        let operator = Operator::new(&client).await?;
        let (masters, listed, uploads) = tokio::join!(
            client.masters(),
            services(&operator, &frameworks),
            Box::pin(client.ask(GetUploads {}))
        );
        let uploads = uploads.ok().and_then(Result::ok);
        let are_masters_unknown = masters.is_none() && master.masters.len() > 1;
        let masters = masters.unwrap_or_default();
        let now_ms = unix_ms();
        let facts = Facts {
            agents: &agents,
            frameworks: &frameworks,
            masters: &masters,
            master_started_ms: master.started_ms,
            certificate_expires: master.certificate_expires,
            services: &listed.services,
            programs: &listed.programs,
            uploads: uploads.as_ref(),
            undecided: &listed.undecided,
            unlisted: &listed.unlisted,
            are_masters_unknown,
            now_ms,
        };
        let problems = facts.problems();
        let code = match problems::any_failed(&problems) {
            true => ExitCode::from(exit::OUT_OF_ORDER),
            false => ExitCode::SUCCESS,
        };
        if args.json {
            let view = MasterView::from(&master).among(&masters);
            output::json(&view.with_problems(problems))?;
            return Ok(code);
        }
        let lines = problems::lines(&problems);
        if !lines.is_empty() {
            let lines: Vec<_> = lines.iter().map(|line| table::plain(line)).collect();
            output::line(&format!("{}\n", lines.join("\n")))?;
        }
        output::line(&described(&master, &masters, now_ms))?;
        Ok(code)
    })
}

/// The answers of schedulers of services.
#[derive(Default)]
struct Listed {
    services: Vec<Service>,
    programs: Vec<Program>,
    undecided: Vec<AppVolume>,
    unlisted: Vec<(String, Unlisted)>,
}

/// Asks all schedulers of services for their services.
async fn services(operator: &Operator, frameworks: &[FrameworkSummary]) -> Listed {
    let active = frameworks.iter().filter(|framework| {
        framework.state == FrameworkState::Active && problems::desk(framework) == Some("services")
    });
    let active: Vec<_> = active
        .filter_map(|it| Some((it.info.id.as_ref()?, &it.info.name)))
        .collect();
    let answers = join_all(active.iter().map(|(id, _)| services_of(operator, id))).await;
    let mut all = Listed::default();
    for ((_, name), answer) in active.into_iter().zip(answers) {
        match answer {
            Ok(listed) => {
                all.services.extend(listed.services);
                all.programs.extend(listed.programs);
                all.undecided.extend(listed.undecided);
            }
            Err(why) => all.unlisted.push((name.clone(), why)),
        }
    }
    all
}

async fn services_of(operator: &Operator, id: &FrameworkId) -> Result<Listed, Unlisted> {
    let path = format!("/schedulers/{id}/v2/apps?embed=apps.lastTaskFailure&embed=apps.serving");
    let asked = tokio::time::timeout(SCHEDULER, operator.page(&path)).await;
    let answer = asked.map_err(|_| Unlisted::Late)?;
    let answer = answer.map_err(|error| match error.kind() {
        ErrorKind::Forbidden => Unlisted::Forbidden,
        _ => Unlisted::Failed(error.to_string()),
    })?;
    let apps = answer["apps"].as_array();
    let services = apps.and_then(|apps| apps.iter().map(service).collect());
    let unreadable = || Unlisted::Failed("the answer is not a list of apps".to_owned());
    let absent: Vec<AbsentSlot> =
        serde_json::from_value(answer["absentSlots"].clone()).unwrap_or_default();
    let all = apps.map_or(&[][..], Vec::as_slice);
    let programs = join_all(
        all.iter()
            .map(|app| program(operator, id, app, all, &absent)),
    )
    .await;
    Ok(Listed {
        programs: programs.into_iter().flatten().collect(),
        services: services.ok_or_else(unreadable)?,
        undecided: serde_json::from_value(answer["undecidedVolumes"].clone()).unwrap_or_default(),
        unlisted: Vec::new(),
    })
}

/// Asks the replicas of a deployed program for their state. `None`: `app` is not a store, or its first deployment has not
/// started hosts yet.
async fn program(
    operator: &Operator,
    scheduler: &FrameworkId,
    app: &Value,
    all: &[Value],
    absent: &[AbsentSlot],
) -> Option<Program> {
    let name = app["labels"][deployment::LABEL].as_str()?;
    let shape = StoreShape::of_labels(&serde_json::from_value(app["labels"].clone()).ok()?)?;
    let id = app["id"].as_str()?;
    let (group, _) = id.rsplit_once('/')?;
    let hosts = format!("{group}/{}", deployment::HOSTS);
    all.iter().find(|app| app["id"] == hosts.as_str())?;
    let path = format!("/schedulers/{scheduler}/v2/apps{id}");
    let page = tokio::time::timeout(SCHEDULER, operator.page(&path)).await;
    let page = page.ok().and_then(Result::ok).unwrap_or_default();
    let tasks = page["app"]["tasks"].as_array().into_iter().flatten();
    let addresses = tasks.filter_map(|task| {
        let ip = task["ipAddresses"][0]["ipAddress"].as_str()?.parse().ok()?;
        let port = task["ports"][deployment::HTTP_PORT]
            .as_u64()?
            .try_into()
            .ok()?;
        Some(SocketAddr::new(ip, port))
    });
    let addresses: Vec<SocketAddr> = addresses.collect();
    Some(Program {
        name: name.to_owned(),
        group: group.to_owned(),
        replicas: shape.replicas,
        absent: absent
            .iter()
            .filter(|it| it.app.as_str() == id)
            .cloned()
            .collect(),
        state: super::actors::store_state(&addresses).await,
    })
}

/// Reads an app of Marathon's API.
fn service(app: &Value) -> Option<Service> {
    let has_checks = app["healthChecks"]
        .as_array()
        .is_some_and(|all| !all.is_empty());
    // Schedulers of earlier versions only send Marathon's counts.
    let ready = if app["tasksReady"].is_u64() {
        "tasksReady"
    } else if has_checks {
        "tasksHealthy"
    } else {
        "tasksRunning"
    };
    let failure = &app["lastTaskFailure"];
    let is_current = failure["version"] == app["versionInfo"]["lastConfigChangeAt"];
    let message = failure["message"].as_str().filter(|_| is_current);
    Some(Service {
        published: serde_json::from_value(app["published"].clone()).unwrap_or_default(),
        failure: message.map(str::to_owned),
        id: app["id"].as_str()?.to_owned(),
        // Schedulers of earlier versions do not send the number of complete instances.
        ready: app[ready].as_u64()? + app["tasksComplete"].as_u64().unwrap_or_default(),
        instances: app["instances"].as_u64()?,
        deploying: app["deployments"]
            .as_array()
            .is_some_and(|all| !all.is_empty()),
    })
}

fn described(master: &MasterSummary, masters: &[MasterState], now_ms: u64) -> String {
    let info = &master.info;
    let used = |name| format!("{} used", format::share(&master.used, &master.total, name));
    let mut rows = vec![
        ("master", format!("{} on {}", info.address, info.hostname)),
        ("id", info.id.clone()),
        ("version", info.version.clone()),
        ("started", format::ago(now_ms, master.started_ms)),
        ("agents", master.agents.to_string()),
        ("frameworks", master.frameworks.to_string()),
        ("tasks", master.tasks.to_string()),
        ("cpus", used(&ResourceName::CPUS)),
        ("mem MB", used(&ResourceName::MEM)),
        ("disk MB", used(&ResourceName::DISK)),
    ];
    if !masters.is_empty() {
        rows.insert(1, ("masters", described_masters(masters)));
    }
    table::pairs(&rows)
}

/// Describes all masters in one line, with the required majority.
fn described_masters(masters: &[MasterState]) -> String {
    let each = masters
        .iter()
        .map(|master| format!("{} {}", master.name(), master.role.word()));
    let each: Vec<String> = each.collect();
    let (count, quorum) = (masters.len(), masters.len() / 2 + 1);
    format!("{}; {quorum} of {count} are required", each.join(", "))
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use types::{MasterInfo, Resources};

    use super::*;

    #[test]
    fn status_has_a_few_lines() {
        let master = MasterSummary {
            info: MasterInfo {
                id: "m".into(),
                hostname: "box".into(),
                address: "127.0.0.1:5050".into(),
                version: "0.1.0".into(),
                takes_requests: false,
            },
            started_ms: 0,
            agents: 3,
            frameworks: 1,
            tasks: 2,
            total: Resources::new().cpus(6.0),
            used: Resources::new().cpus(0.2),
            certificate_expires: None,
            masters: Vec::new(),
            awaited_agents: 0,
            is_settling: false,
        };
        let text = described(&master, &[], 5_000);
        assert!(
            text.starts_with("master      127.0.0.1:5050 on box\n"),
            "{text}"
        );
        assert!(text.contains("\nstarted     5s ago\n"), "{text}");
        assert!(text.contains("\ncpus        0.2/6 used\n"), "{text}");
    }
    #[test]
    fn services_with_health_checks_are_ready_when_healthy() {
        let mut app = json!({
            "id": "/web", "instances": 3, "tasksRunning": 2, "tasksHealthy": 1, "deployments": [],
        });
        let read = service(&app).unwrap();
        assert_eq!((read.ready, read.instances, read.deploying), (2, 3, false));
        app["healthChecks"] = json!([{"protocol": "HTTP"}]);
        app["deployments"] = json!([{"id": "d"}]);
        let read = service(&app).unwrap();
        assert_eq!((read.ready, read.deploying), (1, true));
        app["tasksReady"] = json!(0);
        assert_eq!(service(&app).unwrap().ready, 0, "a readiness check fails");
        app["tasksReady"] = json!(1);
        app["tasksComplete"] = json!(2);
        assert_eq!(service(&app).unwrap().ready, 3, "complete ones count");
        app["versionInfo"] = json!({"lastConfigChangeAt": "2026-12-23T17:00:00.000Z"});
        app["lastTaskFailure"] = json!({"message": "exit", "version": "2026-12-23T16:00:00.000Z"});
        assert_eq!(
            service(&app).unwrap().failure,
            None,
            "of the previous version"
        );
        app["lastTaskFailure"]["version"] = app["versionInfo"]["lastConfigChangeAt"].clone();
        assert_eq!(service(&app).unwrap().failure.as_deref(), Some("exit"));
    }

    #[test]
    fn masters_are_described_with_their_quorum() {
        use election::MasterRole;
        let one = |port, role| MasterState::new(([127, 0, 0, 1], port).into(), role);
        let masters = [
            one(1, MasterRole::Follows),
            one(2, MasterRole::Leads),
            one(3, MasterRole::Missing),
        ];
        assert_eq!(
            described_masters(&masters),
            "127.0.0.1:1 follows, 127.0.0.1:2 leads, 127.0.0.1:3 does not answer; \
             2 of 3 are required"
        );
    }
}
