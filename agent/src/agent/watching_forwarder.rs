//! Health of the forwarder: replaces one that hangs, and reports if it keeps failing or cannot reach other machines.

use api::master::{AgentProblem, UnreachablePeer};
use forwarder::{Command, PeerFailure, Unreachable, Verdict, Watchdog};
use libproc::Context;

use crate::agent::Agent;

/// Results of the checks of the forwarder.
#[derive(Debug, Default)]
pub(super) struct ForwarderHealth {
    pub(super) watchdog: Watchdog,
    /// Forwarders of other machines that it cannot reach.
    pub(super) unreachable: Vec<Unreachable>,
    /// True while a check is scheduled.
    is_watching: bool,
}

impl ForwarderHealth {
    /// Records that the forwarder has exited, or could not be started.
    pub(super) fn failed(&mut self) {
        self.watchdog.failed();
        self.unreachable.clear();
    }

    /// Forgets earlier failures, because no forwarder is needed.
    pub(super) fn reset(&mut self) {
        self.watchdog = Watchdog::default();
    }

    fn summary(&self) -> (bool, usize) {
        (self.watchdog.is_failing(), self.unreachable.len())
    }
}

impl Agent {
    /// Checks the forwarder at regular intervals, as long as one runs.
    pub(super) fn watch_forwarder(&mut self, ctx: &mut Context<Self>) {
        if !std::mem::replace(&mut self.forwarding.health.is_watching, true) {
            ctx.after(Watchdog::INTERVAL, Self::check_forwarder);
        }
    }

    fn check_forwarder(&mut self, ctx: &mut Context<Self>) {
        let health = &mut self.forwarding.health;
        health.is_watching = false;
        let Some(forwarder) = &self.forwarding.forwarder else {
            return;
        };
        let before = health.summary();
        match health.watchdog.check(|| forwarder.is_busy()) {
            Verdict::Wait => {}
            Verdict::Ping => forwarder.send(Command::Ping),
            Verdict::Kill => {
                tracing::error!("the forwarder does not answer: replacing it");
                forwarder.kill();
            }
        }
        if health.summary() != before {
            self.report_health(ctx);
        }
        self.watch_forwarder(ctx);
    }

    /// Applies a change, and reports it if it adds or solves a problem.
    pub(super) fn change_forwarder_health(
        &mut self,
        ctx: &Context<Self>,
        change: impl FnOnce(&mut ForwarderHealth),
    ) {
        let before = self.forwarding.health.summary();
        change(&mut self.forwarding.health);
        if self.forwarding.health.summary() != before {
            self.report_health(ctx);
        }
    }

    /// Returns a problem if the forwarder hangs or exits repeatedly.
    pub(super) fn forwarder_failure(&self) -> Option<AgentProblem> {
        let is_failing = self.forwarding.health.watchdog.is_failing();
        is_failing.then(|| AgentProblem {
            code: "forwarder".to_owned(),
            text: "its forwarder hangs or exits, so published ports and the names of services do not work there. The \
                   agent starts it again; its log has the reason"
                .to_owned(),
            blocks_tasks: false,
        })
    }

    /// Returns the forwarders that this machine cannot reach, for the master.
    pub(super) fn unreachable_peers(&self) -> Vec<UnreachablePeer> {
        let peers = self.forwarding.health.unreachable.iter();
        let peers = peers.filter_map(|peer| {
            let place = self.places().find(|it| it.forwarder == peer.forwarder)?;
            let is_denied = peer.failure == PeerFailure::Denied;
            Some(UnreachablePeer::new(
                peer.forwarder,
                place.task.clone(),
                is_denied,
            ))
        });
        peers.collect()
    }
}
