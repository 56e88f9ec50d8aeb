//! Reports problems of the machine, and the time of its clock, to the master.

use std::time::Duration;

use api::certificates::expires_soon;
use api::machine::check_address;
use api::master::{AgentProblem, ReportHealth};
use libproc::{Context, env};

use crate::agent::Agent;

/// Interval at which the agent checks that its machine still has its address.
const ADDRESS_CHECK: Duration = Duration::from_secs(10);

impl Agent {
    /// Reports the loss of the agent's address from now on, unless health is not reported.
    pub(crate) fn watch_address(&mut self, ctx: &mut Context<Self>) {
        // A machine behind NAT never has the address that it advertises.
        if self.options.health_interval.is_some()
            && check_address(ctx.node().address().ip()).is_none()
        {
            ctx.after(ADDRESS_CHECK, Self::recheck_address);
        }
    }

    fn recheck_address(&mut self, ctx: &mut Context<Self>) {
        let problem = check_address(ctx.node().address().ip()).map(|finding| AgentProblem {
            code: finding.code().to_owned(),
            text: finding.to_string(),
            blocks_tasks: false,
        });
        if problem != self.address_problem {
            self.address_problem = problem;
            self.report_health(ctx);
        }
        ctx.after(ADDRESS_CHECK, Self::recheck_address);
    }

    /// Reports the health of the machine at regular intervals, unless that is disabled.
    pub(crate) fn report_health_regularly(&mut self, ctx: &mut Context<Self>) {
        let Some(interval) = self.options.health_interval else {
            return;
        };
        self.report_health(ctx);
        self.report_routes(ctx);
        self.examine_volumes(ctx);
        ctx.after(interval, Self::report_health_regularly);
    }

    /// Reports the health of the machine, if a master has registered the agent.
    pub(crate) fn report_health(&self, ctx: &Context<Self>) {
        let Some(agent_id) = self.info.id.clone() else {
            return;
        };
        if self.options.health_interval.is_none() || !self.registration.is_registered() {
            return;
        }
        let full = self.disk_watch.full();
        let problems = full.map(|full| AgentProblem {
            code: full.code().to_owned(),
            text: full.to_string(),
            blocks_tasks: true,
        });
        let now_ms = env::unix_ms();
        let expires = ctx.node().security().certificate_expires();
        let expires = expires.and_then(|expires| expires_soon(expires, now_ms));
        let certificate = expires.map(|time| AgentProblem {
            code: "certificate".to_owned(),
            text: format!(
                "its certificate {time}. Replace the files: `tepui certs --help`. They are read again without a restart"
            ),
            blocks_tasks: false,
        });
        let deleted = self.checkpoints.are_deleted().then(|| AgentProblem {
            code: "state-deleted".to_owned(),
            text: format!(
                "files in its work directory {} were deleted, so its tasks end when it restarts. Drain it \
                 (`tepui admin drain --help`), and then restart it",
                self.options.work_dir.display()
            ),
            blocks_tasks: false,
        });
        let state = &self.state;
        let volumes = self.volumes.problems(state.total(), state.holdings());
        let message = ReportHealth {
            agent_id,
            clock_ms: now_ms,
            problems: problems
                .into_iter()
                .chain(self.address_problem.clone())
                .chain(certificate)
                .chain(deleted)
                .chain(self.forwarding.problems())
                .chain(self.firewall_problem())
                .chain(volumes)
                .chain(self.separation_problem())
                .collect(),
            unreachable: self.forwarding.unreachable_peers(),
        };
        ctx.tell(&self.options.master, message);
    }
}
