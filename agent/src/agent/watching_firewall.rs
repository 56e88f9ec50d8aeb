//! Follows the firewall of the machine while containers use the bridge: reports the paths that it blocks, and restores the
//! rules of the agent if another program has deleted them.
//!
//! A test creates interfaces, which other programs notice. So it is only repeated if the firewall has changed or blocks a path.

use std::time::Duration;

use api::master::AgentProblem;
use libproc::Context;
use networks::{Blocked, Bridge, Ruleset};

use crate::agent::Agent;

/// Interval at which the rules of the machine are read.
const INTERVAL: Duration = Duration::from_secs(10);
/// Number of intervals after which a failed test is repeated with unchanged rules. `nft` does not list all firewalls.
const RETEST_INTERVALS: u32 = 6;

/// Result of a test of the bridge.
#[derive(Debug, Clone)]
pub(super) struct Tested {
    /// Rules of the machine before the test.
    ruleset: Ruleset,
    blocked: Blocked,
}

impl Tested {
    /// Tests a bridge for the first time, which blocks for some seconds if a path fails. `refuses` is false if containers of
    /// the previous agent run already: they keep their rules, and the problem is only reported.
    ///
    /// # Errors
    /// Containers cannot use the bridge. The text contains the reason and the solution.
    pub(super) fn first(bridge: &Bridge, refuses: bool) -> Result<Tested, String> {
        let ruleset = Ruleset::read().unwrap_or_default();
        let blocked = bridge.test()?;
        match refuses && blocked.prevents_containers(&ruleset) {
            true => Err(blocked.explain(&bridge.names, &ruleset)),
            false => Ok(Tested { ruleset, blocked }),
        }
    }
}

/// State of the checks of the firewall.
#[derive(Debug, Default)]
pub(super) struct FirewallWatch {
    /// Latest test. `None`: no test has allowed containers since the start of the agent.
    pub(super) tested: Option<Tested>,
    /// True while a check runs. It can create a table, so a stopping agent waits for it.
    pub(super) is_checking: bool,
    /// Number of intervals so far.
    intervals: u32,
    /// Problem that the master was last told about.
    reported: Option<AgentProblem>,
}

/// What a check has found.
enum Finding {
    Nothing,
    MissingTable,
    Tested(Tested),
}

/// Compares the rules with those of the last test, and repeats the test if needed.
fn check(bridge: &Bridge, last: &Tested, is_retest_due: bool) -> Finding {
    let Some(ruleset) = Ruleset::read() else {
        return Finding::Nothing;
    };
    if !ruleset.has_table(&bridge.names) {
        return Finding::MissingTable;
    }
    if ruleset.has_same_firewall(&last.ruleset) && !(last.blocked.any() && is_retest_due) {
        return Finding::Nothing;
    }
    match bridge.test() {
        Ok(blocked) => Finding::Tested(Tested { ruleset, blocked }),
        Err(error) => {
            tracing::warn!(error, "could not test the firewall: trying again");
            Finding::Nothing
        }
    }
}

impl Agent {
    /// Records the first test that allows containers, and checks the firewall from now on.
    pub(super) fn watch_firewall(&mut self, tested: Tested, ctx: &mut Context<Self>) {
        self.networking.firewall.tested = Some(tested);
        self.check_firewall_later(ctx);
    }

    fn check_firewall_later(&mut self, ctx: &mut Context<Self>) {
        self.report_firewall(ctx);
        ctx.after(INTERVAL, Self::check_firewall);
    }

    fn check_firewall(&mut self, ctx: &mut Context<Self>) {
        let bridge = self.used_bridge().filter(|_| self.stopping.is_none());
        let Some((bridge, last)) = bridge.cloned().zip(self.networking.firewall.tested.clone())
        else {
            return self.check_firewall_later(ctx);
        };
        let watch = &mut self.networking.firewall;
        watch.is_checking = true;
        watch.intervals = watch.intervals.wrapping_add(1);
        let is_retest_due = watch.intervals.is_multiple_of(RETEST_INTERVALS);
        let checking = libproc::blocking(move || check(&bridge, &last, is_retest_due));
        ctx.defer(checking, |agent, finding, ctx| {
            agent.networking.firewall.is_checking = false;
            match finding {
                Finding::Nothing => {}
                Finding::Tested(tested) => agent.networking.firewall.tested = Some(tested),
                Finding::MissingTable => {
                    tracing::warn!("another program has deleted the firewall rules of containers: loading them again");
                    agent.load_rules(ctx);
                }
            }
            agent.check_firewall_later(ctx);
            agent.stop_when_empty(ctx);
        });
    }

    /// Reports the health of the machine if the problem with its firewall has changed.
    pub(super) fn report_firewall(&mut self, ctx: &Context<Self>) {
        let problem = self.firewall_problem();
        if problem != self.networking.firewall.reported {
            self.networking.firewall.reported = problem;
            self.report_health(ctx);
        }
    }

    /// Returns a problem if the firewall blocks a path that containers use.
    pub(super) fn firewall_problem(&self) -> Option<AgentProblem> {
        let Tested { ruleset, blocked } = self.networking.firewall.tested.as_ref()?;
        if !blocked.any() {
            return None;
        }
        let bridge = self.used_bridge()?;
        let needs_forwarder = self.services().next().is_some() || self.relays_names();
        (blocked.inbound || blocked.outbound || needs_forwarder).then(|| AgentProblem {
            code: "firewall".to_owned(),
            text: blocked.explain(&bridge.names, ruleset),
            blocks_tasks: false,
        })
    }
}
