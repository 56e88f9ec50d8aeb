//! `tepui admin`: settings of operators, through the operator API of the master.

use std::collections::BTreeMap;
use std::process::ExitCode;

use anyhow::{Result, bail};
use api::master::{AgentState, AgentSummary};
use client::Operator;
use libproc::env::unix_ms;
use serde::Serialize;
use serde_json::{Value, json};
use small_code::Collect as _;
use types::{ResourceLimits, ResourceName, ResourceQuantities, Role, Scalar};

use crate::client::{Client, MasterFlag};
use crate::flags::{self, Weights};
use crate::{ids, output, table, views};

/// Empties agents, takes machines down for maintenance, sets quotas, weights, rules and reservations of
/// roles, and decides who may do what.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui admin drain 1b9d6bcd-S3 --wait       # replaces services, ends all tasks, and gives it nothing more
  tepui admin activate 1b9d6bcd-S3           # it gets tasks again
  tepui admin gone 1b9d6bcd-S3               # its machine is lost: its tasks are replaced at once
  tepui admin down 1b9d6bcd-S3               # takes its machine down: its agents end, and cannot register again
  tepui admin up n1                          # lets the agents of the machine n1 register again
  tepui admin quota                          # shows all quotas
  tepui admin quota web --guarantee='cpus:4;mem:4096' --limit=cpus:16
  tepui admin weights web=2,batch=1
  tepui admin rules physics --default-timeout=1h --max-timeout=2days
  tepui admin reservations                   # what is reserved, for whom, and when it was used last
  tepui admin access                         # who may do what
")]
pub(crate) struct Args {
    #[command(subcommand)]
    what: What,
    #[command(flatten)]
    master: MasterFlag,
}

#[derive(Debug, clap::Subcommand)]
enum What {
    Drain(super::drain::Args),
    /// Give an agent no new tasks. Its tasks continue
    Deactivate {
        /// Agent id, its beginning, or its hostname
        agent: String,
    },
    /// Give tasks to an agent again that was drained or deactivated
    Activate {
        /// Agent id, its beginning, or its hostname
        agent: String,
    },
    /// Remove an agent whose machine will not return. Its tasks are replaced at once. If the machine does
    /// return, its agent gets a new id
    Gone {
        /// Agent id, or its beginning
        agent: String,
    },
    /// Take the machine of an agent down for maintenance. Its agents end
    Down {
        /// Agent id, its beginning, or its hostname
        agent: String,
    },
    /// Let the agents of a machine register again after maintenance
    Up {
        /// Hostname of the machine, as printed by `down`
        machine: String,
    },
    /// Show all quotas, or set or remove the quota of a role. A role without options also removes it, and asks first on
    /// a terminal
    Quota {
        /// Role to set the quota of
        role: Option<Role>,
        /// Resources that are guaranteed to the role, such as cpus:4;mem:4096
        #[arg(long, value_name = "QUANTITIES", requires = "role",
              value_parser = flags::quantities)]
        guarantee: Option<ResourceQuantities>,
        /// Maximum resources of the role, such as cpus:16
        #[arg(long, value_name = "QUANTITIES", requires = "role",
              value_parser = flags::limits)]
        limit: Option<ResourceLimits>,
        /// Set the quota even if the cluster cannot satisfy it now
        #[arg(long)]
        force: bool,
        /// Remove the quota of the role
        #[arg(long, requires = "role", conflicts_with_all = ["guarantee", "limit"])]
        remove: bool,
        /// Print the quotas as JSON
        #[arg(long, conflicts_with = "role")]
        json: bool,
    },
    /// Show or set the weights of roles. A role gets its share in proportion to its weight
    Weights {
        /// Weights to set, such as role=2,other=0.5
        #[arg(value_parser = flags::weights)]
        weights: Option<Weights>,
        /// Print the weights as JSON
        #[arg(long, conflicts_with = "weights")]
        json: bool,
    },
    Rules(super::rules::Args),
    Reservations(super::reservations::Args),
    Access(super::access::Args),
    Token(super::token::Args),
}

/// Sends the request to the master.
///
/// # Errors
/// Fails if the master does not answer, or refuses.
pub(crate) fn run(args: Args) -> Result<ExitCode> {
    super::alone(async {
        let client = Client::new(&args.master).await?;
        let operator = Operator::new(&client).await?;
        let said = match args.what {
            What::Drain(args) => {
                return Box::pin(super::drain::run(&args, &client, &operator)).await;
            }
            What::Reservations(args) => {
                Box::pin(super::reservations::run(&args, &client, &operator)).await?;
                return Ok(ExitCode::SUCCESS);
            }
            What::Rules(args) => {
                Box::pin(super::rules::run(args, &client)).await?;
                return Ok(ExitCode::SUCCESS);
            }
            What::Access(args) => return Box::pin(super::access::run(args, &client)).await,
            What::Token(args) => {
                Box::pin(super::token::run(args, &client)).await?;
                return Ok(ExitCode::SUCCESS);
            }
            What::Deactivate { agent } => {
                let id = find(&client, &agent).await?.agent_id.to_string();
                let call = json!({"agent_id": {"value": id}});
                operator.call("DEACTIVATE_AGENT", call).await?;
                format!("{id} gets no more tasks")
            }
            What::Activate { agent } => {
                let id = find(&client, &agent).await?.agent_id.to_string();
                let call = json!({"agent_id": {"value": id}});
                operator.call("REACTIVATE_AGENT", call).await?;
                format!("{id} gets tasks")
            }
            What::Gone { agent } => {
                let id = find(&client, &agent).await?.agent_id;
                let call = json!({"agent_id": {"value": id.as_str()}});
                operator.call("MARK_AGENT_GONE", call).await?;
                Box::pin(super::volumes::unnamed::abandon(&client, &id)).await?;
                format!(
                    "{id} is removed. To use its machine again, start its agent again, which gets a new id"
                )
            }
            What::Down { agent } => take_down(&operator, &find(&client, &agent).await?).await?,
            What::Up { machine } => bring_up(&operator, &machine).await?,
            What::Quota { role: Some(role), guarantee, limit, force, remove, .. } => {
                let is_removed = guarantee.is_none() && limit.is_none();
                let before = match is_removed {
                    true => quotas(&operator.ask("GET_QUOTA").await?),
                    false => Vec::new(),
                };
                let before = before.iter().find(|quota| quota.role == role.as_str());
                if let (Some(before), false) = (before, remove) {
                    let shown = quotas_listed(std::slice::from_ref(before));
                    if !output::confirm(&format!("{shown}\nThis removes the quota of {role}."))? {
                        return Ok(ExitCode::FAILURE);
                    }
                }
                let (guarantee, limit) = (guarantee.unwrap_or_default(), limit.unwrap_or_default());
                let config = json!({
                    "role": role.as_str(), "guarantees": amounts(guarantee.iter()), "limits": amounts(limit.iter()),
                });
                let call = json!({"force": force, "quota_configs": [config]});
                operator.call("UPDATE_QUOTA", call).await.map_err(with_force_option)?;
                match (is_removed, before) {
                    (false, _) => format!("the quota of {role} is set"),
                    (true, None) => format!("{role} has no quota"),
                    (true, Some(before)) => format!(
                        "the quota of {role} is removed. To set it again:\n  {}",
                        before.command()
                    ),
                }
            }
            What::Quota { role: None, json, .. } => {
                let quotas = quotas(&operator.ask("GET_QUOTA").await?);
                if json {
                    output::json(&quotas)?;
                    return Ok(ExitCode::SUCCESS);
                }
                quotas_listed(&quotas)
            }
            What::Weights { weights: None, json } => {
                let weights = weights(&operator.ask("GET_WEIGHTS").await?);
                if json {
                    output::json(&weights)?;
                    return Ok(ExitCode::SUCCESS);
                }
                weights_listed(&weights)
            }
            What::Weights { weights: Some(Weights(weights)), .. } => {
                let infos = weights.iter().map(|(role, weight)| {
                    json!({"role": role.as_str(), "weight": weight.thousandths() as f64 / 1_000.0})
                });
                let infos: Vec<Value> = infos.collect();
                let call = json!({"weight_infos": infos});
                operator.call("UPDATE_WEIGHTS", call).await?;
                "the weights are set".to_owned()
            }
        };
        output::line(&said)?;
        Ok(ExitCode::SUCCESS)
    })
}

/// Finds an agent by its id, the beginning of its id, or its hostname.
pub(super) async fn find(client: &Client, text: &str) -> Result<AgentSummary> {
    let agents = client.agents().await?;
    on_host(&agents, text)
        .map_or_else(|| ids::find("agent", text, &agents, |agent| agent.agent_id.as_str()), Ok)
        .cloned()
}

/// Returns the agent with this hostname, if there is only one. Connected agents come first: after the
/// loss of its disk, a machine registers a new agent beside the old one.
fn on_host<'a>(agents: &'a [AgentSummary], hostname: &str) -> Option<&'a AgentSummary> {
    let here = agents.iter().filter(|agent| agent.hostname == hostname);
    let is_lost = |agent: &AgentSummary| {
        matches!(agent.state, AgentState::Disconnected | AgentState::Unreachable)
    };
    let (lost, connected): (Vec<&AgentSummary>, Vec<_>) = here.partition(|agent| is_lost(agent));
    match (&connected[..], &lost[..]) {
        ([one], _) | ([], [one]) => Some(one),
        _ => None,
    }
}

/// Adds the machine to the maintenance schedule, unless it is there already, and starts the
/// maintenance.
async fn take_down(operator: &Operator, agent: &AgentSummary) -> Result<String> {
    let ip = agent.pid.upid().address().ip().to_string();
    let machine = json!({"hostname": agent.hostname, "ip": ip});
    let mut schedule = operator.ask("GET_MAINTENANCE_SCHEDULE").await?["schedule"].take();
    let windows = schedule["windows"].as_array().cloned().unwrap_or_default();
    let has = |window: &Value| {
        let mut machines = window["machine_ids"].as_array().into_iter().flatten();
        machines.any(|known| known["hostname"] == machine["hostname"])
    };
    if !windows.iter().any(has) {
        let start = json!({"nanoseconds": unix_ms() * 1_000_000});
        let window = json!({"machine_ids": [machine], "unavailability": {"start": start}});
        schedule["windows"] = json!([windows, vec![window]].concat());
        let call = json!({"schedule": schedule});
        operator.call("UPDATE_MAINTENANCE_SCHEDULE", call).await?;
    }
    let call = json!({"machines": [machine]});
    operator.call("START_MAINTENANCE", call).await?;
    Ok(format!("{} ({ip}) is down for maintenance", agent.hostname))
}

async fn bring_up(operator: &Operator, name: &str) -> Result<String> {
    let status = operator.ask("GET_MAINTENANCE_STATUS").await?["status"].take();
    let down = status["down_machines"].as_array().cloned();
    let mut down = down.unwrap_or_default().into_iter();
    let machine = down.find(|machine| machine["hostname"] == name || machine["ip"] == name);
    let Some(machine) = machine else {
        bail!(
            "no machine `{name}` is down for maintenance: expected the hostname that `tepui admin down` has printed"
        )
    };
    let call = json!({"machines": [machine]});
    operator.call("STOP_MAINTENANCE", call).await?;
    Ok(format!("the agents of {name} can register again"))
}

/// A quota for `--json`.
#[derive(Debug, Serialize)]
struct QuotaView {
    role: String,
    guarantee: BTreeMap<String, Value>,
    limit: BTreeMap<String, Value>,
}

impl QuotaView {
    /// Returns the command that sets this quota.
    fn command(&self) -> String {
        let options = [("guarantee", &self.guarantee), ("limit", &self.limit)];
        let options = options.iter().filter(|(_, all)| !all.is_empty());
        let options = options.map(|(name, all)| format!(" --{name}='{}'", quantities_text(all)));
        // A shell would replace the asterisk by the names of files.
        let role = match self.role.as_str() {
            "*" => "'*'",
            role => role,
        };
        format!("tepui admin quota {role}{}", options.collect::<String>())
    }
}

/// Converts amounts for the operator API.
fn amounts<'a>(all: impl Iterator<Item = (&'a ResourceName, Scalar)>) -> Value {
    let each = all.map(|(name, amount)| (name.to_string(), json!({"value": amount.as_f64()})));
    Value::Object(each.collect())
}

/// Formats quantities as `--guarantee` and `--limit` accept them.
fn quantities_text(quantities: &BTreeMap<String, Value>) -> String {
    let each = quantities.iter();
    let each = each.map(|(name, amount)| format!("{name}:{}", decimal(amount)));
    each.collect::<Vec<_>>().join(";")
}

/// Formats a number as the operator API does: whole numbers end with `.0`.
fn decimal(number: &Value) -> String {
    json!(number.as_f64()).to_string()
}

fn quotas(answer: &Value) -> Vec<QuotaView> {
    let quantities = |quantities: &Value| {
        let all = quantities.as_object().into_iter().flatten();
        let amount = |amount: &Value| views::number(amount["value"].as_f64().unwrap_or_default());
        all.map(|(name, it)| (name.clone(), amount(it))).collect_map()
    };
    let configs = answer["status"]["configs"].as_array();
    let view = |config: &Value| QuotaView {
        role: config["role"].as_str().unwrap_or_default().to_owned(),
        guarantee: quantities(&config["guarantees"]),
        limit: quantities(&config["limits"]),
    };
    configs.into_iter().flatten().map(view).collect()
}

fn quotas_listed(quotas: &[QuotaView]) -> String {
    let mut table = table::new(&["ROLE", "GUARANTEE", "LIMIT"]);
    for quota in quotas {
        let [guarantee, limit] = [&quota.guarantee, &quota.limit].map(quantities_text);
        table.add_row(vec![quota.role.clone(), guarantee, limit]);
    }
    table::text(&table)
}

/// The weight of a role for `--json`.
#[derive(Debug, Serialize)]
struct WeightView {
    role: String,
    weight: Value,
}

fn weights(answer: &Value) -> Vec<WeightView> {
    let infos = answer["weight_infos"].as_array();
    let view = |info: &Value| WeightView {
        role: info["role"].as_str().unwrap_or_default().to_owned(),
        weight: views::number(info["weight"].as_f64().unwrap_or_default()),
    };
    infos.into_iter().flatten().map(view).collect()
}

fn weights_listed(weights: &[WeightView]) -> String {
    let mut table = table::new(&["ROLE", "WEIGHT"]);
    for WeightView { role, weight } in weights {
        table.add_row(vec![role.clone(), decimal(weight)]);
    }
    table::text(&table)
}

/// Names the option `--force` in the refusal of a quota. The operator API has only the text of Apache Mesos, which
/// names a field.
fn with_force_option(error: client::Error) -> anyhow::Error {
    let text = error.to_string();
    let refusal = text.trim_end().strip_suffix(" (use 'force' flag to bypass this check)");
    match refusal.map(|text| text.split_once("): ")) {
        Some(Some((_, why))) => anyhow::anyhow!(
            "the quota is not set: {why}. To set it anyway, add --force. Running tasks continue"
        ),
        Some(None) | None => error.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotas_are_listed_as_they_are_set() {
        let answer = json!({"status": {"configs": [{
            "role": "web", "guarantees": {"cpus": {"value": 4.0}, "mem": {"value": 1.5}}, "limits": {},
        }]}});
        let quotas = quotas(&answer);
        let table = quotas_listed(&quotas);
        let row: Vec<&str> = table.lines().last().unwrap().split_whitespace().collect();
        assert_eq!(row, ["web", "cpus:4.0;mem:1.5"]);
        let command = "tepui admin quota web --guarantee='cpus:4.0;mem:1.5'";
        assert_eq!(quotas[0].command(), command);
        let expected = json!([{"role": "web", "guarantee": {"cpus": 4, "mem": 1.5}, "limit": {}}]);
        assert_eq!(serde_json::to_value(&quotas).unwrap(), expected);
    }
}
