//! Suppresses and revives offers according to the demand of a framework. Pure.

use std::time::Duration;

use crate::calls::Call;

/// Minimum time between two revivals. Further demand waits for the next one.
const SPACING: Duration = Duration::from_millis(50);

/// Time between a change and the report of waiting reasons to the master.
const GATHERING: Duration = Duration::from_secs(1);

/// The waiting reasons that the master knows.
#[derive(Debug, Default)]
pub(crate) struct Waits {
    told: Vec<String>,
    looking: bool,
}

impl Waits {
    /// Returns when to send the reasons, unless that is already scheduled or there are none.
    pub(crate) fn look(&mut self, demand: Option<u64>) -> Option<Duration> {
        let waits = demand.is_some_and(|demand| demand > 0);
        let due = !self.looking && (waits || !self.told.is_empty());
        self.looking |= due;
        due.then_some(GATHERING)
    }

    /// Returns the reasons to send, if they have changed.
    pub(crate) fn found(&mut self, waits: Vec<String>) -> Option<Vec<String>> {
        self.looking = false;
        (waits != self.told).then(|| {
            self.told.clone_from(&waits);
            waits
        })
    }

    /// Forgets what was sent, because the master has changed.
    pub(crate) fn forget(&mut self) {
        self.told.clear();
    }
}

/// The demand that the master knows.
#[derive(Debug, Default)]
pub(crate) struct Demand {
    /// Last demand. `None`: there was none yet.
    last: Option<u64>,
    revived_ms: Option<u64>,
    /// True if a revival is scheduled.
    waits: bool,
}

/// What follows from a demand.
#[derive(Debug, PartialEq)]
pub(crate) enum DemandAction {
    /// Nothing.
    Same,
    /// Send this call to the master.
    Call(Call),
    /// Call [`look_again`](Demand::look_again) after this time.
    Later(Duration),
}

impl Demand {
    /// Returns the demand of a framework that has subscribed without offers.
    pub(crate) fn suppressed() -> Demand {
        Demand { last: Some(0), ..Demand::default() }
    }

    /// Compares the demand after a turn with the last one.
    pub(crate) fn look(&mut self, now_ms: u64, demand: Option<u64>) -> DemandAction {
        let Some(demand) = demand else {
            return DemandAction::Same;
        };
        let last = self.last.replace(demand);
        match last {
            // A new subscription gets offers anyway.
            None if demand > 0 => DemandAction::Same,
            Some(0) if demand == 0 => DemandAction::Same,
            _ if demand == 0 => DemandAction::Call(Call::Suppress { roles: Vec::new() }),
            Some(last) if demand > last && !self.waits => self.revive(now_ms),
            Some(_) | None => DemandAction::Same,
        }
    }

    /// Continues after [`DemandAction::Later`].
    pub(crate) fn look_again(&mut self, now_ms: u64) -> DemandAction {
        self.waits = false;
        match self.last {
            Some(demand) if demand > 0 => self.revive(now_ms),
            Some(_) | None => DemandAction::Same,
        }
    }

    fn revive(&mut self, now_ms: u64) -> DemandAction {
        let spacing = SPACING.as_millis() as u64;
        let since = self.revived_ms.and_then(|at| now_ms.checked_sub(at));
        if let Some(since) = since.filter(|since| *since < spacing) {
            self.waits = true;
            return DemandAction::Later(Duration::from_millis(spacing - since));
        }
        self.revived_ms = Some(now_ms);
        DemandAction::Call(Call::Revive { roles: Vec::new() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const REVIVE: DemandAction = DemandAction::Call(Call::Revive { roles: Vec::new() });
    const SUPPRESS: DemandAction = DemandAction::Call(Call::Suppress { roles: Vec::new() });

    #[test]
    fn growing_demand_revives_offers() {
        let mut demand = Demand::default();
        assert_eq!(demand.look(0, Some(3)), DemandAction::Same);
        assert_eq!(demand.look(1, Some(2)), DemandAction::Same);
        assert_eq!(demand.look(2, Some(0)), SUPPRESS);
        assert_eq!(demand.look(3, Some(0)), DemandAction::Same);
        assert_eq!(demand.look(1_000, Some(1)), REVIVE);
        assert_eq!(demand.look(2_000, Some(2)), REVIVE);
    }

    #[test]
    fn simultaneous_demand_changes_are_merged() {
        let mut demand = Demand::default();
        assert_eq!(demand.look(0, Some(0)), SUPPRESS);
        assert_eq!(demand.look(1_000, Some(1)), REVIVE);
        let later = DemandAction::Later(Duration::from_millis(40));
        assert_eq!(demand.look(1_010, Some(2)), later);
        assert_eq!(demand.look(1_011, Some(3)), DemandAction::Same);
        assert_eq!(demand.look_again(1_050), REVIVE);
        assert_eq!(demand.look(1_060, Some(0)), SUPPRESS);
    }

    #[test]
    fn waiting_reasons_are_reported_after_changes_and_failovers() {
        let mut waits = Waits::default();
        let big = || vec!["big waits for room".to_owned()];
        assert_eq!((waits.look(None), waits.look(Some(0))), (None, None));
        assert_eq!(waits.look(Some(1)), Some(GATHERING));
        assert_eq!(waits.look(Some(2)), None, "an evaluation is scheduled");
        assert_eq!(waits.found(big()), Some(big()));
        assert_eq!(waits.look(Some(1)), Some(GATHERING));
        assert_eq!(waits.found(big()), None);
        waits.forget();
        assert_eq!(waits.found(big()), Some(big()));
        assert_eq!(waits.look(Some(0)), Some(GATHERING), "the framework revives");
        assert_eq!(waits.found(Vec::new()), Some(Vec::new()));
        assert_eq!(waits.look(Some(0)), None);
    }

    #[test]
    fn clock_set_back_does_not_delay_demand() {
        let mut demand = Demand::default();
        demand.look(3_600_000, Some(0));
        assert_eq!(demand.look(3_600_010, Some(1)), REVIVE);
        assert_eq!(demand.look(10, Some(2)), REVIVE);
    }

    #[test]
    fn unset_demand_changes_nothing() {
        assert_eq!(Demand::default().look(0, None), DemandAction::Same);
    }
}
