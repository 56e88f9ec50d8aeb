//! Problems of agents.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use small_code::SortIndirect;

use super::{Facts, Problem, SHARES_USER, SYNC, Severity, Subject, clock, group};
use crate::clock::elapsed;
use crate::master::{AgentState, AgentSummary};

impl Facts {
    pub(super) fn of_agents(&self) -> Vec<Problem> {
        let mut found: Vec<(u8, Problem)> = Vec::new();
        let connected = self.agents.iter().filter(|agent| {
            let missing = [AgentState::Disconnected, AgentState::Unreachable];
            !missing.contains(&agent.state)
        });
        let connected: BTreeSet<SocketAddr> = connected.map(address).collect();
        for agent in &self.agents {
            if agent.state == AgentState::Unreachable && connected.contains(&address(agent)) {
                continue; // its machine has returned with a new agent
            }
            let (id, hostname) = (agent.agent_id.as_str(), &agent.hostname);
            let (condition, aside) = (&agent.condition, &agent.condition.set_aside);
            let since_ms = condition.missing_since_ms.or(aside.as_ref().and_then(|it| it.since_ms));
            let it = Subject {
                name: hostname,
                since_ms: since_ms.unwrap_or(0),
                ..Subject::new("machine", id)
            };
            let lasting =
                since_ms.map(|since_ms| format!(" for {}", elapsed(self.now_ms, since_ms)));
            let lasting = lasting.unwrap_or_default();
            let away = |why: &str, group, text: String| {
                let problem =
                    it.problem(&format!("agent-{why}"), group, format!("agent {hostname} {text}"));
                problem.with_key(format!("away/{why}/{id}"))
            };
            let remedy = format!("Start it, or remove it with `tepui admin gone {id}`");
            match agent.state {
                AgentState::Unreachable => {
                    // The time counts from the first unanswered ping, or after a failover from the loss of the agent.
                    let lasting = lasting.replacen("for", "for more than", 1);
                    let text = format!(
                        "has not answered{lasting}: its tasks are replaced on other machines, except those with volumes on \
                         this one. {remedy}"
                    );
                    found.push((0, away("unreachable", group::MACHINE, text)));
                }
                AgentState::Disconnected if condition.awaited => {
                    let text = format!(
                        "has not registered with this master, which has led{lasting}: its tasks are replaced if it stays \
                         away. {remedy}"
                    );
                    found.push((1, away("awaited", group::AWAITED, text)));
                }
                AgentState::Disconnected => {
                    let text = format!(
                        "has been disconnected{lasting}: if it stays away, its tasks are replaced, except those with volumes \
                         on it. See whether its machine runs"
                    );
                    found.push((2, away("disconnected", group::MACHINE, text)));
                }
                AgentState::Draining | AgentState::Drained | AgentState::Deactivated => {
                    let (state, group) = match agent.state {
                        AgentState::Draining => ("draining", group::DRAINING),
                        AgentState::Drained => ("drained", group::NOTE),
                        _ => ("deactivated", group::NOTE),
                    };
                    let by = aside.as_ref().and_then(|it| it.by.as_ref());
                    let by = by.map_or_else(String::new, |by| format!(", as requested by {by}"));
                    let text = format!(
                        "agent {hostname} has been {state}{lasting}{by}. `tepui admin activate {id}` gives it tasks again"
                    );
                    let notice = it.notice(&format!("agent-{state}"), group, text);
                    found.push((5, notice.with_key(format!("drain/{id}"))));
                }
                AgentState::Active => {}
            }
            let it = Subject { since_ms: 0, ..it };
            let sick = |code: &str, text: String| {
                let problem = it.problem(
                    &format!("agent-{code}"),
                    group::REPAIR,
                    format!("agent {hostname} {text}"),
                );
                problem.with_key(format!("sick/{id}/{code}"))
            };
            for problem in &condition.problems {
                let rank = if problem.blocks_tasks { 3 } else { 4 };
                let mut reported = sick(&problem.code, format!("reports: {}", problem.text));
                if problem.code == SHARES_USER {
                    if self.grants.is_empty() {
                        continue; // the client is not an operator
                    }
                    (reported.severity, reported.group) =
                        (Severity::Notice, group::NOTE.to_owned());
                }
                found.push((rank, reported));
            }
            if let Some(difference) = clock(condition.clock_ahead_ms) {
                let text = format!("has a clock that is {difference} the master's. {SYNC}");
                found.push((4, sick("clock", text)));
            }
        }
        found.sort_indirect_by_key(|(rank, _)| *rank);
        found.into_iter().map(|(_, problem)| problem).collect()
    }
}

fn address(agent: &AgentSummary) -> SocketAddr {
    agent.pid.upid().address()
}
