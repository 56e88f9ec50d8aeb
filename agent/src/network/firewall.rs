//! Follows the firewall of the machine while containers use the bridge: reports the paths that it blocks, and restores the
//! rules of the agent if another program has deleted them.
//!
//! A test creates interfaces, which other programs notice. So it is only repeated if the firewall has changed or blocks a path.

use std::time::Duration;

use api::master::AgentProblem;
use networks::{Blocked, Bridge, Ruleset};

/// Interval at which the rules of the machine are read.
pub(crate) const INTERVAL: Duration = Duration::from_secs(10);
/// Number of intervals after which a failed test is repeated with unchanged rules. `nft` does not list all firewalls.
const RETEST_INTERVALS: u32 = 6;

/// Result of a test of the bridge.
#[derive(Debug, Clone)]
pub(crate) struct Tested {
    /// Rules of the machine before the test.
    ruleset: Ruleset,
    blocked: Blocked,
}

impl Tested {
    /// Tests a bridge for the first time, which blocks for some seconds if a path fails. `refuses` is false if containers of
    /// the previous agent run already: they keep their rules, and the problem is only reported. `has_earlier`: as for
    /// [`Bridge::test`].
    ///
    /// # Errors
    /// Containers cannot use the bridge. The text contains the reason and the solution.
    pub(super) fn first(
        bridge: &Bridge,
        refuses: bool,
        has_earlier: bool,
    ) -> Result<Tested, String> {
        let ruleset = Ruleset::read().unwrap_or_default();
        let blocked = bridge.test(has_earlier)?;
        match refuses && blocked.prevents_containers(&ruleset) {
            true => Err(blocked.explain(&bridge.names, &ruleset)),
            false => Ok(Tested { ruleset, blocked }),
        }
    }

    /// Returns a problem if the firewall blocks a path that containers use.
    pub(crate) fn problem(&self, bridge: &Bridge, needs_forwarder: bool) -> Option<AgentProblem> {
        let Tested { ruleset, blocked } = self;
        (blocked.inbound || blocked.outbound || needs_forwarder).then(|| AgentProblem {
            code: "firewall".to_owned(),
            text: blocked.explain(&bridge.names, ruleset),
            blocks_tasks: false,
        })
    }
}

/// State of the checks of the firewall.
#[derive(Debug, Default)]
pub(crate) struct FirewallWatch {
    /// Latest test. `None`: no test has allowed containers since the start of the agent.
    tested: Option<Tested>,
    /// True while a check runs. It can create a table, so a stopping agent waits for it.
    is_checking: bool,
    /// Number of intervals so far.
    intervals: u32,
    /// Problem that the master was last told about.
    reported: Option<AgentProblem>,
}

/// Result of a check.
pub(crate) enum Finding {
    Nothing,
    MissingTable,
    Tested(Tested),
}

/// Compares the rules with those of the last test, and repeats the test if needed.
fn check(bridge: &Bridge, last: &Tested, is_retest_due: bool, has_earlier: bool) -> Finding {
    let Some(ruleset) = Ruleset::read() else {
        return Finding::Nothing;
    };
    if !ruleset.has_table(&bridge.names) {
        return Finding::MissingTable;
    }
    if ruleset.has_same_firewall(&last.ruleset) && !(last.blocked.any() && is_retest_due) {
        return Finding::Nothing;
    }
    match bridge.test(has_earlier) {
        Ok(blocked) => Finding::Tested(Tested { ruleset, blocked }),
        Err(error) => {
            tracing::warn!(error, "could not test the firewall: trying again");
            Finding::Nothing
        }
    }
}

impl FirewallWatch {
    pub(super) fn is_tested(&self) -> bool {
        self.tested.is_some()
    }

    pub(super) fn is_checking(&self) -> bool {
        self.is_checking
    }

    /// Returns a future that checks the firewall. `None`: there is no test to compare it with.
    pub(crate) fn check(
        &mut self,
        bridge: Bridge,
        has_earlier: bool,
    ) -> Option<impl Future<Output = Finding> + use<>> {
        let last = self.tested.clone()?;
        self.is_checking = true;
        self.intervals = self.intervals.wrapping_add(1);
        let is_due = self.intervals.is_multiple_of(RETEST_INTERVALS);
        Some(libproc::blocking(move || check(&bridge, &last, is_due, has_earlier)))
    }

    /// Records the result of a check, or the first test.
    pub(crate) fn record(&mut self, finding: Finding) {
        self.is_checking = false;
        if let Finding::Tested(tested) = finding {
            self.tested = Some(tested);
        }
    }

    /// Returns the latest test if it has found a blocked path.
    pub(crate) fn failed_test(&self) -> Option<&Tested> {
        self.tested.as_ref().filter(|tested| tested.blocked.any())
    }

    /// Returns true if this problem differs from that of the previous call, and so has to be reported.
    pub(crate) fn is_news(&mut self, problem: Option<AgentProblem>) -> bool {
        std::mem::replace(&mut self.reported, problem) != self.reported
    }
}
