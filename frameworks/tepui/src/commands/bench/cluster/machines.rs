//! Decides which agents take part.

use anyhow::{Result, bail};
use api::master::{AgentState, AgentSummary};
use small_code::SortedMap;
use types::{AgentId, AgentProperties, Constraint, Resources, Siblings};

use crate::views::agent_state;

/// An agent that the user has selected.
#[derive(Debug)]
pub(super) struct Machine {
    pub(super) id: AgentId,
    /// The hostname, or the agent's address if several agents have that hostname.
    pub(super) name: String,
    /// Why it cannot run a probe. `None`: it can.
    pub(super) obstacle: Option<String>,
}

/// The options that select machines.
#[derive(Debug, clap::Args)]
pub(super) struct Selection {
    /// Hostnames, addresses or ids of the agents to measure [default: all]
    #[arg(value_name = "MACHINE", value_delimiter = ',')]
    machines: Vec<String>,
    /// Measure only the agents that satisfy this rule, such as rack:IS:r1. Repeatable
    #[arg(long = "constraint", value_name = "FIELD:OPERATOR:VALUE")]
    constraints: Vec<Constraint>,
}

impl Selection {
    /// Returns the selected agents. A probe requires the resources `need`, and an agent that satisfies `platform`.
    pub(super) fn of(
        &self,
        agents: &[AgentSummary],
        need: &Resources,
        platform: &[Constraint],
    ) -> Result<Vec<Machine>> {
        if let Some(rule) = self.constraints.iter().find(|it| !it.is_of_agent()) {
            bail!(
                "the constraint {rule} compares tasks: select machines with IS, LIKE, UNLIKE or AT_LEAST"
            );
        }
        let address = |agent: &AgentSummary| agent.pid.upid().address().to_string();
        let has_name = |agent: &AgentSummary, name: &str| {
            [agent.hostname.as_str(), agent.agent_id.as_str(), &address(agent)].contains(&name)
        };
        if let Some(name) =
            self.machines.iter().find(|name| !agents.iter().any(|it| has_name(it, name)))
        {
            bail!("the cluster has no machine {name:?}: see `tepui agents`");
        }
        let mut counts = SortedMap::<&str, u32>::new();
        for agent in agents {
            *counts.entry(&agent.hostname).or_default() +=
                u32::from(agent.state == AgentState::Active);
        }
        let selected = agents.iter().filter(|agent| {
            let is_named = self.machines.iter().any(|name| has_name(agent, name));
            (is_named || self.machines.is_empty()) && violated(agent, &self.constraints).is_none()
        });
        let machine = |agent: &AgentSummary| Machine {
            id: agent.agent_id.clone(),
            name: if counts[&*agent.hostname] > 1 {
                address(agent)
            } else {
                agent.hostname.clone()
            },
            obstacle: obstacle(agent, need, platform),
        };
        Ok(selected.map(machine).collect())
    }
}

fn violated<'a>(agent: &AgentSummary, rules: &'a [Constraint]) -> Option<&'a Constraint> {
    let AgentSummary { agent_id: id, hostname, attributes, .. } = agent;
    rules.iter().find(|it| {
        !it.fits_agent(AgentProperties { id, hostname, attributes }, &Siblings::default())
    })
}

fn obstacle(agent: &AgentSummary, need: &Resources, platform: &[Constraint]) -> Option<String> {
    if agent.state != AgentState::Active {
        return Some(format!("it is {}", agent_state(agent)));
    }
    if let Some(rule) = violated(agent, platform) {
        return Some(format!("it cannot run this executable, which requires {rule}"));
    }
    let free = agent.total.unreserved() - agent.used.unreserved();
    (!free.contains(need)).then(|| format!("it does not have {need} free"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn select(machines: &[&str], constraints: &[&str]) -> Result<Vec<String>> {
        let agents = [
            (1, "twin", AgentState::Active, "cpus:1", "cpu:x86"),
            (2, "twin", AgentState::Active, "cpus:1", "cpu:x86"),
            (3, "full", AgentState::Active, "cpus:2", "cpu:x86"),
            (4, "old", AgentState::Draining, "cpus:1", "cpu:x86"),
            (5, "pi", AgentState::Active, "cpus:1", "cpu:arm"),
        ];
        let agents = agents.map(|(number, hostname, state, used, attributes)| AgentSummary {
            agent_id: format!("S{number}").parse().unwrap(),
            hostname: hostname.to_owned(),
            pid: format!("agent@10.0.0.1:{number}").parse().unwrap(),
            state,
            total: "cpus:2;cpus(other):8".parse().unwrap(),
            used: used.parse().unwrap(),
            offered: Resources::new(),
            attributes: attributes.parse().unwrap(),
            tasks: 0,
            registered_ms: 0,
            condition: Default::default(),
        });
        let selection = Selection {
            machines: machines.iter().map(ToString::to_string).collect(),
            constraints: constraints.iter().map(|it| it.parse().unwrap()).collect(),
        };
        let all = selection.of(&agents, &"cpus:1".parse()?, &["cpu:IS:x86".parse()?])?;
        Ok(all.into_iter().map(|it| it.obstacle.unwrap_or(it.name)).collect())
    }

    #[test]
    fn unusable_machines_have_a_reason() {
        let expected = [
            "10.0.0.1:1",
            "10.0.0.1:2",
            "it does not have cpus:1 free",
            "it is draining",
            "it cannot run this executable, which requires cpu:IS:x86",
        ];
        assert_eq!(select(&[], &[]).unwrap(), expected);
    }

    #[test]
    fn names_and_constraints_select_machines() {
        let selected = select(&["S2", "10.0.0.1:2", "pi"], &["hostname:LIKE:t.*"]);
        assert_eq!(selected.unwrap(), ["10.0.0.1:2"]);
        assert!(select(&["twin", "tiwn"], &[]).unwrap_err().to_string().contains("tiwn"));
        assert!(select(&[], &["hostname:UNIQUE"]).is_err());
    }
}
