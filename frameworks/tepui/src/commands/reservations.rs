//! `tepui admin reservations`: lists reserved resources, and releases them.

use std::collections::BTreeMap;

use anyhow::{Result, bail};
use api::master::{AgentHoldings, HeldResources};
use client::Operator;
use libproc::env::unix_ms;
use mesos_api::convert::{ResourceFormat, resources_for};
use serde::Serialize;
use serde_json::{Value, json};
use small_code::SortedMap;
use types::{Holding, Role};

use crate::client::Client;
use crate::{format, output, table, views};

/// List reserved resources: for whom, by which framework, and when a task last used them. Static
/// reservations of agents are not included
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui admin reservations
  tepui admin reservations db --release               # gives back what is reserved for db and roles below it
  tepui admin reservations db --host=n2 --release

No reservation ends by itself, not even with its framework. Resources that tasks use, and those of volumes, are not
released: see `tepui volumes`.
")]
pub(super) struct Args {
    /// Only reservations for this role and those below it
    role: Option<Role>,
    /// Only reservations on this machine
    #[arg(long)]
    host: Option<String>,
    /// Release the reservations, so that all roles can use the resources
    #[arg(long, requires = "role")]
    release: bool,
    /// Print JSON
    #[arg(long, conflicts_with = "release")]
    json: bool,
}

/// A reservation for `--json`.
#[derive(Debug, Serialize)]
struct ReservationView {
    role: String,
    agent_id: String,
    hostname: String,
    /// Since when the agent is away. `None`: it is connected.
    away_since_ms: Option<u64>,
    resources: BTreeMap<String, Value>,
    /// Principal that made the reservation.
    principal: Option<String>,
    labels: SortedMap<String, Option<String>>,
    /// Framework that made the reservation. `None`: an operator, or unknown.
    framework: Option<String>,
    framework_id: Option<String>,
    framework_ended: bool,
    /// Tasks that use a part of the resources.
    tasks: Vec<String>,
    since_ms: Option<u64>,
    used_ms: Option<u64>,
}

/// Prints or releases the reservations.
///
/// # Errors
/// Fails if the master does not answer, or refuses.
pub(super) async fn run(args: &Args, client: &Client, operator: &Operator) -> Result<()> {
    client.settled().await?;
    let mut agents = client.holdings().await?;
    for agent in &mut agents {
        let is_elsewhere = args.host.as_ref().is_some_and(|host| *host != agent.hostname);
        agent
            .holdings
            .retain(|held| !is_elsewhere && is_selected(&held.holding, args.role.as_ref()));
    }
    agents.retain(|agent| !agent.holdings.is_empty());
    if args.release {
        return release(&agents, operator).await;
    }
    if args.json {
        let all = agents.iter().flat_map(|agent| {
            let held = agent.holdings.iter();
            held.map(|held| ReservationView::of(agent, held))
        });
        return output::json(&all.collect::<Vec<_>>());
    }
    output::line(&listed(&agents, unix_ms()))
}

/// Returns whether a holding is a reservation for a role or one below it.
fn is_selected(holding: &Holding, role: Option<&Role>) -> bool {
    let own = role_of(holding);
    holding.volume().is_none() && role.is_none_or(|role| own.is_some_and(|own| own.is_within(role)))
}

fn role_of(holding: &Holding) -> Option<&Role> {
    holding.resources.iter().next()?.reservation_role()
}

impl ReservationView {
    fn of(agent: &AgentHoldings, held: &HeldResources) -> Self {
        let holding = &held.holding;
        let reservation = holding.resources.iter().next();
        let reservation = reservation.and_then(|first| first.reservations.last());
        let labels = reservation.into_iter().flat_map(|it| it.labels.iter());
        ReservationView {
            role: role_of(holding).map_or_else(String::new, Role::to_string),
            agent_id: agent.agent_id.to_string(),
            hostname: agent.hostname.clone(),
            away_since_ms: agent.away_since_ms,
            resources: views::resources(&holding.resources),
            principal: reservation.and_then(|it| it.principal.clone()),
            labels: labels
                .map(|it| (it.key.clone(), it.value.clone()))
                .collect::<SortedMap<_, _>>(),
            framework: held.framework.clone(),
            framework_id: holding.framework_id.as_ref().map(ToString::to_string),
            framework_ended: held.framework_ended,
            tasks: held.tasks.iter().map(ToString::to_string).collect(),
            since_ms: holding.since_ms,
            used_ms: holding.used_ms,
        }
    }
}

/// Returns the framework that has made a reservation or volume.
pub(super) fn framework(held: &HeldResources) -> String {
    match (&held.framework, held.framework_ended) {
        (Some(name), true) => format!("{name} (ended)"),
        (Some(name), false) => name.clone(),
        (None, true) => "(ended)".to_owned(),
        (None, false) => format::NOTHING.to_owned(),
    }
}

fn listed(agents: &[AgentHoldings], now_ms: u64) -> String {
    let headings = ["ROLE", "HOST", "RESOURCES", "FRAMEWORK", "TASKS", "LAST USED"];
    let mut table = table::new(&headings);
    for agent in agents {
        for held in &agent.holdings {
            let used = match (held.tasks.is_empty(), held.holding.used_ms) {
                (false, _) => "in use".to_owned(),
                (true, Some(at_ms)) => format::ago(now_ms, at_ms),
                (true, None) => "never".to_owned(),
            };
            let host = match agent.away_since_ms {
                Some(_) => format!("{} (away)", agent.hostname),
                None => agent.hostname.clone(),
            };
            table.add_row(vec![
                role_of(&held.holding).map_or_else(String::new, Role::to_string),
                host,
                held.holding.resources.without_reservations().to_string(),
                framework(held),
                held.tasks.len().to_string(),
                used,
            ]);
        }
    }
    table::text(&table)
}

/// Releases the resources that no task uses. Those of one agent are released one reservation after the other.
async fn release(agents: &[AgentHoldings], operator: &Operator) -> Result<()> {
    let (mut released, mut kept) = (0_usize, Vec::new());
    for agent in agents {
        for held in &agent.holdings {
            let what = held.holding.resources.without_reservations();
            let what = format!("{what} on {}", agent.hostname);
            if agent.away_since_ms.is_some() {
                kept.push(format!("{what}: the machine is away"));
                continue;
            }
            let format = ResourceFormat::PostRefinement;
            let call = json!({
                "agent_id": {"value": agent.agent_id.as_str()},
                "resources": resources_for(&held.holding.resources, format, None),
            });
            match operator.call("UNRESERVE_RESOURCES", call).await {
                Ok(()) => {
                    output::line(&format!("released {what}"))?;
                    released += 1;
                }
                Err(error) => {
                    let tasks: Vec<&str> = held.tasks.iter().map(|task| task.as_str()).collect();
                    kept.push(match tasks[..] {
                        [] => format!("{what}: {error}"),
                        _ => format!("{what}: in use by {}", tasks.join(", ")),
                    });
                }
            }
        }
    }
    if !kept.is_empty() {
        bail!("could not release everything:\n  {}", kept.join("\n  "));
    }
    if released == 0 {
        output::line("nothing is reserved")?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use types::{FrameworkId, Reservation, Resources, TaskId};

    use super::*;

    fn held(role: &str, used_ms: Option<u64>) -> HeldResources {
        let plain = Resources::new().cpus(2.0).mem_mib(64);
        let reservation = Reservation::dynamic(Role::new(role).unwrap(), None);
        let total = plain.push_reservation(&reservation).unwrap();
        let framework = FrameworkId::new("f").unwrap();
        let mut holdings = Holding::update(&[], &total, Some(&framework), Some(1));
        let holding = Holding { used_ms, ..holdings.remove(0) };
        HeldResources {
            holding,
            framework: Some("shop".to_owned()),
            framework_ended: true,
            tasks: Vec::new(),
        }
    }

    #[test]
    fn reservations_are_listed_with_their_last_use() {
        let mut used = held("eng/db", None);
        used.tasks = vec![TaskId::new("db.1").unwrap()];
        let agent = AgentHoldings {
            agent_id: "a".parse().unwrap(),
            hostname: "n2".to_owned(),
            away_since_ms: None,
            holdings: vec![held("eng", Some(1_000)), used],
        };
        let table = listed(std::slice::from_ref(&agent), 61_000);
        let rows: Vec<String> = table
            .lines()
            .map(|line| line.split_whitespace().collect::<Vec<_>>().join(" "))
            .collect();
        assert_eq!(rows[1], "eng n2 cpus:2; mem:64 shop (ended) 0 1m ago");
        assert_eq!(rows[2], "eng/db n2 cpus:2; mem:64 shop (ended) 1 in use");
        let role = Role::new("eng/db").unwrap();
        assert!(is_selected(&agent.holdings[1].holding, Some(&role)));
        assert!(!is_selected(&agent.holdings[0].holding, Some(&role)));
        let view = serde_json::to_value(ReservationView::of(&agent, &agent.holdings[0])).unwrap();
        assert_eq!((&view["role"], &view["resources"]["cpus"]), (&json!("eng"), &json!(2)));
    }
}
