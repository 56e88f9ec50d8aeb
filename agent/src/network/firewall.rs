//! Follows the firewall of the machine while the bridge exists: reports the paths that are blocked or wrongly open, and
//! restores the rules and kernel settings of the agent if another program has changed them.
//!
//! A test creates interfaces, which other programs notice. So it is only repeated if the firewall has changed or blocks
//! a path.

use std::time::Duration;

use api::master::AgentProblem;
use networks::{Blocked, Bridge, Leaks, Ruleset};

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
    leaks: Leaks,
    /// Kernel setting that was disabled during the test. `None`: all were enabled.
    disabled: Option<String>,
    /// True if the bridge was exclusive.
    is_exclusive: bool,
}

impl Tested {
    /// Tests a bridge for the first time, which blocks for some seconds if a path fails. `refuses` is false if
    /// containers of the previous agent run already: they keep their rules, and the problem is only reported.
    /// `has_earlier`: as for [`Bridge::probe`].
    ///
    /// # Errors
    /// Containers cannot use the bridge. The text contains the reason and the solution.
    pub(super) fn first(
        bridge: &Bridge,
        refuses: bool,
        has_earlier: bool,
    ) -> Result<Tested, String> {
        let tested = Tested::new(bridge, Ruleset::read().unwrap_or_default(), has_earlier)?;
        match refuses && tested.blocked.prevents_containers(&tested.ruleset) {
            true => Err(tested.blocked.explain(&bridge.names, &tested.ruleset)),
            false => Ok(tested),
        }
    }

    fn new(bridge: &Bridge, ruleset: Ruleset, has_earlier: bool) -> Result<Tested, String> {
        let (disabled, is_exclusive) = (bridge.disabled_setting(), bridge.is_exclusive());
        let (blocked, leaks) = bridge.probe(has_earlier)?;
        Ok(Tested { ruleset, blocked, leaks, disabled, is_exclusive })
    }

    fn has_failed(&self) -> bool {
        self.blocked.any() || self.leaks.any() || self.disabled.is_some()
    }

    /// Returns a problem if a path that containers use is blocked, or one that must be closed is open.
    pub(crate) fn problem(&self, bridge: &Bridge, needs_forwarder: bool) -> Option<AgentProblem> {
        let Tested { ruleset, blocked, leaks, disabled, .. } = self;
        let text = if let Some(name) = disabled {
            format!(
                "containers are not reachable, because {name} is 0 and the agent cannot keep it enabled. To enable it, \
                 run: sysctl -w {name}=1"
            )
        } else if blocked.inbound || blocked.outbound || blocked.services && needs_forwarder {
            blocked.explain(&bridge.names, ruleset)
        } else {
            leaks.any().then(|| leaks.explain(&bridge.names))?
        };
        Some(AgentProblem { code: "firewall".to_owned(), text, blocks_tasks: false })
    }
}

/// State of the checks of the firewall.
#[derive(Debug, Default)]
pub(crate) struct FirewallWatch {
    /// Latest test. `None`: no test has allowed containers since the start of the agent.
    tested: Option<Tested>,
    /// True while a check runs. It can create a table, so a stopping agent waits for it.
    is_checking: bool,
    /// True if the last check has caused the rules to be loaded again.
    is_restored: bool,
    /// Number of intervals so far.
    intervals: u32,
    /// Problem that the master was last told about.
    reported: Option<AgentProblem>,
}

/// Result of a check.
#[derive(Default)]
pub(crate) struct Finding {
    /// True if the rules or settings of the agent are not as it has left them, so they have to be loaded again.
    pub(crate) is_changed: bool,
    /// `None`: the test was not repeated.
    tested: Option<Tested>,
}

impl From<Tested> for Finding {
    fn from(tested: Tested) -> Finding {
        Finding { is_changed: false, tested: Some(tested) }
    }
}

/// The circumstances of a check.
#[derive(Clone, Copy)]
struct Occasion {
    /// True if containers use the bridge.
    is_used: bool,
    /// As for [`Bridge::probe`].
    has_earlier: bool,
    is_retest_due: bool,
    /// True if the previous check has caused the rules to be loaded again.
    is_restored: bool,
}

/// Compares the rules with those of the last test, and repeats the test if needed. A change to the agent's own rules is
/// first repaired, and then tested by the next check, so only a lasting one is reported.
fn check(bridge: &Bridge, last: &Tested, occasion: Occasion) -> Finding {
    let Some(ruleset) = Ruleset::read() else {
        return Finding::default();
    };
    let is_broken = !ruleset.has_table(&bridge.names) || bridge.disabled_setting().is_some();
    let is_changed = is_broken
        || !ruleset.has_same_filter(&last.ruleset, &bridge.names)
        || bridge.is_exclusive() != last.is_exclusive;
    if is_changed && !occasion.is_restored {
        return Finding { is_changed, tested: None };
    }
    let is_due = is_changed
        || occasion.is_restored && last.has_failed()
        || occasion.is_used && !ruleset.has_same_firewall(&last.ruleset)
        || occasion.is_used && occasion.is_retest_due && last.has_failed();
    let tested = is_due.then(|| Tested::new(bridge, ruleset, occasion.has_earlier)).transpose();
    let tested = tested.unwrap_or_else(|error| {
        tracing::warn!(error, "could not test the firewall: trying again");
        None
    });
    Finding { is_changed: is_broken || tested.as_ref().is_some_and(|it| it.leaks.any()), tested }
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
        is_used: bool,
        has_earlier: bool,
    ) -> Option<impl Future<Output = Finding> + use<>> {
        let last = self.tested.clone()?;
        self.is_checking = true;
        self.intervals = self.intervals.wrapping_add(1);
        let is_retest_due = self.intervals.is_multiple_of(RETEST_INTERVALS);
        let occasion =
            Occasion { is_used, has_earlier, is_retest_due, is_restored: self.is_restored };
        Some(libproc::blocking(move || check(&bridge, &last, occasion)))
    }

    /// Records the result of a check, or the first test.
    pub(crate) fn record(&mut self, finding: Finding) {
        self.is_checking = false;
        self.is_restored = finding.is_changed;
        self.tested = finding.tested.or(self.tested.take());
    }

    /// Returns the latest test if it has found a problem.
    pub(crate) fn failed_test(&self) -> Option<&Tested> {
        self.tested.as_ref().filter(|tested| tested.has_failed())
    }

    /// Returns true if this problem differs from that of the previous call, and so has to be reported.
    pub(crate) fn is_news(&mut self, problem: Option<AgentProblem>) -> bool {
        std::mem::replace(&mut self.reported, problem) != self.reported
    }
}
