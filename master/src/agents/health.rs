//! Problems that agents report about their machines, such as a full disk, and clocks that differ.

use allocator::Command;
use api::clock;
use api::machine::Finding;
use api::master::{AgentProblem, ReportHealth, UnreachablePeer};
use libproc::env::unix_ms;
use libproc::prelude::*;
use types::AgentId;

use crate::cluster::Agent;
use crate::process::MasterProcess;

/// Maximum number of problems that are kept for each agent.
const PROBLEMS_MAX: usize = 16;
/// Maximum length of a code or text, in bytes.
const TEXT_BYTES_MAX: usize = 400;

impl Handler<ReportHealth> for MasterProcess {
    type Result = ();
    fn handle(&mut self, message: ReportHealth, ctx: &mut Context<Self>) {
        let ReportHealth { agent_id, clock_ms, mut problems, unreachable } = message;
        if !self.authorize_agent(&agent_id, "ReportHealth", ctx) {
            return;
        }
        let Some(agent) = self.cluster.agent(&agent_id) else {
            return;
        };
        problems.extend(self.peers_problem(&unreachable));
        let problems = shortened(problems);
        let clock_ahead_ms = Some(clock::ahead_ms(clock_ms, unix_ms()));
        if agent.problems == problems && agent.clock_ahead_ms == clock_ahead_ms {
            return; // keeps the cached pages
        }
        log_changes(agent, &problems, clock_ahead_ms);
        let was_blocked = agent.is_blocked();
        if let Some(agent) = self.cluster.agent_mut(&agent_id) {
            agent.problems = problems;
            agent.clock_ahead_ms = clock_ahead_ms;
        }
        self.offer_if_healthy(agent_id, was_blocked, ctx);
        self.debug_check_invariants();
    }
}

impl MasterProcess {
    /// Returns the problem of an agent that cannot reach other forwarders. Machines whose agent is not connected, or
    /// has lost its address, are left out: they have a problem of their own.
    fn peers_problem(&self, peers: &[UnreachablePeer]) -> Option<AgentProblem> {
        let mut connected = peers.iter().filter_map(|peer| {
            let framework = self.cluster.framework(&peer.task.framework_id)?;
            let task = framework.task(&peer.task.task_id)?;
            let agent = self.cluster.agent(&task.agent_id)?;
            let has_address = agent.problems.iter().all(|problem| problem.code != Finding::ADDRESS);
            (agent.connected && has_address).then_some((peer, &agent.info.hostname))
        });
        let (peer, hostname) = connected.next()?;
        let others = match connected.count() {
            0 => String::new(),
            count => format!(" and {count} more"),
        };
        let (address, port) = (peer.forwarder, peer.forwarder.port());
        let advice = if peer.is_denied {
            "Give both agents the same secret, or certificates that are valid for their addresses"
                .to_owned()
        } else {
            format!(
                "Check the network, and allow the port there: `ufw allow from SUBNET to any port {port} proto tcp`, or \
                 `firewall-cmd --add-port={port}/tcp` with and without --permanent"
            )
        };
        Some(AgentProblem {
            code: "peers".to_owned(),
            text: format!(
                "it cannot reach the forwarder of {hostname} ({address}){others}, so its connections to instances there \
                 fail. {advice}"
            ),
            blocks_tasks: false,
        })
    }

    /// Stops offering an agent that cannot run tasks, and offers it again when it can.
    fn offer_if_healthy(&mut self, id: AgentId, was_blocked: bool, ctx: &Context<Self>) {
        let Some(agent) = self.cluster.agent(&id) else {
            return;
        };
        match (was_blocked, agent.is_blocked()) {
            (false, true) => self.withdraw(&id, ctx),
            (true, false) if self.cluster.is_active(agent) => {
                self.allocator_client.send(Command::ActivateAgent(id));
            }
            _ => {}
        }
    }
}

/// Limits the number and length of problems, and removes line breaks and control characters.
fn shortened(mut problems: Vec<AgentProblem>) -> Vec<AgentProblem> {
    problems.truncate(PROBLEMS_MAX);
    for problem in &mut problems {
        for text in [&mut problem.code, &mut problem.text] {
            text.truncate(text.floor_char_boundary(TEXT_BYTES_MAX));
            *text = text.replace(|c: char| c.is_control(), " ");
        }
    }
    problems
}

fn log_changes(agent: &Agent, problems: &[AgentProblem], clock_ahead_ms: Option<i64>) {
    let (id, hostname) = (&agent.id, &agent.info.hostname);
    for problem in problems.iter().filter(|p| !agent.problems.contains(p)) {
        let AgentProblem { code, text, .. } = problem;
        tracing::warn!(agent = %id, hostname, code, text, "agent reports a problem");
    }
    let is_solved = |old: &&AgentProblem| problems.iter().all(|new| new.code != old.code);
    for AgentProblem { code, .. } in agent.problems.iter().filter(is_solved) {
        tracing::info!(agent = %id, hostname, code, "problem of an agent is solved");
    }
    let ahead_ms = clock_ahead_ms.unwrap_or_default();
    if ahead_ms != 0 && agent.clock_ahead_ms != clock_ahead_ms {
        tracing::warn!(agent = %id, hostname, ahead_s = ahead_ms / 1_000,
            "clocks of agent and master differ: synchronize the clocks of all machines");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reported_problems_fit_on_a_line() {
        let problem = AgentProblem {
            code: "disk-full".to_owned(),
            text: format!("a\n\x1b[31m{}", "ü".repeat(1_000)),
            blocks_tasks: true,
        };
        let short = shortened(vec![problem; 100]);
        assert_eq!(short.len(), PROBLEMS_MAX);
        assert!(short[0].text.starts_with("a  [31mü") && short[0].text.len() <= TEXT_BYTES_MAX);
    }
}
